//! What the serdes of one registry share.

use std::sync::Arc;

use klamm_serdes::{Client, Deserializer};
use parking_lot::Mutex;

use crate::kept_prefix::KeptPrefixes;

/// A registry's client, and the rules for its subjects.
#[derive(Clone)]
pub(crate) struct Access {
    pub client: Client,
    /// Deserializers that no thread uses now. Each keeps the schemas that it has met.
    pub idle_readers: Arc<Mutex<Vec<Deserializer>>>,
    /// Whether the deserializers give logical types as strings to types that take anything.
    pub has_logical_types: bool,
    pub kept_prefixes: Arc<KeptPrefixes>,
    /// The one subject for all topics and stores, if the application has chosen one.
    pub subject: Option<String>,
    /// Whether schemas are registered, or only looked up.
    pub registers: bool,
    /// Whether a Protobuf record may name another message than its serde.
    pub reads_any_message: bool,
}

impl Access {
    pub(crate) fn new_reader(&self) -> Deserializer {
        let reader = Deserializer::new(self.client.clone());
        if self.has_logical_types {
            reader.with_logical_types()
        } else {
            reader
        }
    }
}
