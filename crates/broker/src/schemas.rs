//! The seam between the broker and a schema registry, for topics that validate their records.
//!
//! The broker finds the id in each record, and remembers the answers. All that needs HTTP or a schema language
//! is behind [`Schemas`].

use std::sync::Arc;

use klamm_net::BoxFuture;
use klamm_text::subject::SubjectStrategy;
use parking_lot::Mutex;

/// A schema registry.
pub trait Schemas: Send + Sync {
    /// Asks the registry. The future is polled on a worker, so the work has to happen elsewhere.
    fn look_up(&self, question: Question) -> BoxFuture<'static, Answer>;
}

/// Asks whether the keys or values of a topic may use a schema.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Question {
    /// The topic.
    pub topic: Arc<str>,
    /// Whether it is about keys.
    pub is_key: bool,
    /// How the subject is named.
    pub strategy: SubjectStrategy,
    /// Whether the bytes have to fit the schema too.
    pub checks_content: bool,
    /// The schema.
    pub id: SchemaId,
}

/// The id by which a record refers to its schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SchemaId {
    /// The number that follows magic byte 0.
    Id(i32),
    /// The hash that follows magic byte 1.
    Guid([u8; 16]),
}

/// The registry's answer to a [`Question`].
#[derive(Clone)]
pub enum Answer {
    /// The records may use the schema if they pass the check. Without `checks_content` the check
    /// takes next to no time.
    Registered(Option<Check>),
    /// The records may not use the schema, for this reason.
    Refused(String),
    /// The registry cannot tell, for this reason.
    Unavailable(String),
}

/// Takes the header that names the schema, if the record has one, and the key or value. Fails with the reason.
pub type Check = Arc<dyn Fn(Option<&[u8]>, &[u8]) -> Result<(), String> + Send + Sync>;

/// The slot for a broker's registry. While it is empty, topics that validate give a retriable
/// error.
#[derive(Clone, Default)]
pub struct SchemasSlot(Arc<Mutex<Option<Arc<dyn Schemas>>>>);

impl SchemasSlot {
    /// Makes the broker ask this registry from now on.
    pub fn fill(&self, schemas: Arc<dyn Schemas>) {
        *self.0.lock() = Some(schemas);
    }

    /// Makes the broker ask the registry of an earlier run of its node, if that had one.
    pub fn fill_from(&self, earlier: &Self) {
        let schemas = earlier.0.lock().clone();
        if let Some(schemas) = schemas {
            self.fill(schemas);
        }
    }

    pub(crate) fn look_up(&self, question: Question) -> BoxFuture<'static, Answer> {
        match self.0.lock().clone() {
            Some(schemas) => schemas.look_up(question),
            None => Box::pin(async {
                Answer::Unavailable("this broker is not connected to a schema registry".to_owned())
            }),
        }
    }
}
