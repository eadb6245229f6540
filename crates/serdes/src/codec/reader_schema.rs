//! The schema that a program's types were written for, against which other versions are resolved.

use std::sync::Arc;

use prost_reflect::FileDescriptor;

use super::Codec;
use crate::{Client, Error, Schema};

/// The schema of a program's own types, for [`Deserializer::deserialize_with`](crate::Deserializer::deserialize_with).
/// It need not be registered. Clones share it.
#[derive(Clone)]
pub struct ReaderSchema(pub(super) Arc<Codec<FileDescriptor>>);

impl ReaderSchema {
    /// Parses a schema. The registry is asked only for the schemas that it refers to.
    pub async fn new(client: &Client, schema: &Schema) -> Result<Self, Error> {
        Ok(Self(Arc::new(Codec::load(client, "", schema).await?)))
    }
}

impl std::fmt::Debug for ReaderSchema {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReaderSchema").finish_non_exhaustive()
    }
}
