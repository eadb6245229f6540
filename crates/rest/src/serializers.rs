//! The serializers that a caller keeps, by the schema that its requests name.

use std::collections::HashMap;
use std::sync::Arc;

use klamm_serdes::Serializer;
use klamm_text::subject::SubjectStrategy;
use parking_lot::Mutex;
use serde_json::value::RawValue;
use tokio::time::Instant;

use crate::format::Format;
use crate::problem::{Problem, Result, UNFIT_VALUE};

/// The serializers that one caller has used lately.
#[derive(Default)]
pub(crate) struct Serializers(
    pub(crate) Mutex<HashMap<SchemaRequest, (Arc<ResolvedSchema>, Instant)>>,
);

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct SchemaRequest {
    pub(crate) topic: String,
    pub(crate) is_key: bool,
    /// Overrides the strategy.
    pub(crate) subject: Option<String>,
    pub(crate) strategy: SubjectStrategy,
    pub(crate) schema: SchemaSelector,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum SchemaSelector {
    Id(i32),
    Version(i32),
    /// It is registered if need be.
    Text(Format, String),
    Latest,
}

pub(crate) struct ResolvedSchema {
    pub(crate) format: Format,
    pub(crate) subject: String,
    pub(crate) id: i32,
    pub(crate) version: i32,
    pub(crate) serializer: Serializer,
}

impl ResolvedSchema {
    pub(crate) fn encode(&self, data: &RawValue) -> Result<Vec<u8>> {
        let unfit = |error| {
            Problem::new(
                UNFIT_VALUE,
                format!("Conversion of JSON to Object failed: {error}"),
            )
        };
        self.serializer.serialize_json(data.get()).map_err(unfit)
    }
}
