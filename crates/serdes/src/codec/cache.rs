//! The writers' schemas that a deserializer and its clones have fetched.
//!
//! A cached schema never waits for the registry, even while another schema is being fetched.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use klamm_formats::footprint;
use prost_reflect::FileDescriptor;

use super::Codec;
use crate::limits::{CACHED_SCHEMAS_MAX, REFERENCE_BYTES};
use crate::{Client, Error, SchemaId};

#[derive(Default)]
pub(super) struct Cache {
    entries: Mutex<Entries>,
    /// Held during a fetch, so that a thousand handlers request a new schema only once.
    fetching: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Entries {
    codecs: HashMap<SchemaId, Arc<Codec<FileDescriptor>>>,
    /// An estimate of the memory of `codecs`.
    bytes: usize,
}

/// The schema with which a value was written.
pub(super) struct Writer {
    pub(super) id: SchemaId,
    pub(super) codec: Arc<Codec<FileDescriptor>>,
}

impl Cache {
    /// Returns a schema, and fetches it unless it is cached. Cancel safe.
    pub(super) async fn load(
        &self,
        client: &Client,
        id: SchemaId,
        bytes_max: Option<usize>,
    ) -> Result<Writer, Error> {
        if let Some(writer) = self.get(id) {
            return Ok(writer);
        }
        let _turn = self.fetching.lock().await;
        if let Some(writer) = self.get(id) {
            return Ok(writer);
        }

        let schema = client.schema(id).await?;
        let codec = Arc::new(Codec::load(client, "", &schema).await?);

        let mut entries = self.entries();
        let is_heavy = bytes_max.is_some_and(|max| entries.bytes > max);
        if is_heavy || entries.codecs.len() >= CACHED_SCHEMAS_MAX {
            *entries = Entries::default();
        }
        entries.bytes +=
            footprint::of_schema(&schema.text) + schema.references.len() * REFERENCE_BYTES;
        entries.codecs.insert(id, Arc::clone(&codec));
        Ok(Writer { id, codec })
    }

    fn get(&self, id: SchemaId) -> Option<Writer> {
        let codec = Arc::clone(self.entries().codecs.get(&id)?);
        Some(Writer { id, codec })
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::FutureExt;
    use futures_util::future::join_all;
    use klamm_records::ValueDecoder;

    use super::*;
    use crate::client::local::LocalAnswer;
    use crate::{Deserializer, Payload};

    /// In this registry, schema 1 is Avro's `long`, a request for 2 hangs, and any other fails.
    fn deserializer(requests: Arc<AtomicUsize>) -> Deserializer {
        let client = Client::local(Arc::new(move |request| {
            requests.fetch_add(1, Ordering::Relaxed);
            Box::pin(async move {
                tokio::task::yield_now().await;
                let (status, body) = match request.target.split('?').next() {
                    Some("/schemas/ids/1") => (200, r#"{"schema": "\"long\""}"#),
                    Some("/schemas/ids/2") => std::future::pending().await,
                    _ => (503, "offline"),
                };
                LocalAnswer {
                    status,
                    body: body.to_owned(),
                }
            })
        }));
        Deserializer::new(client.unwrap())
    }

    async fn read(mut deserializer: Deserializer, id: u8, value: u8) -> Result<i64, Error> {
        deserializer
            .deserialize(Payload::new(&[0, 0, 0, 0, id, value]))
            .await
    }

    #[tokio::test]
    async fn clones_fetch_a_schema_once_and_then_wait_for_no_other_fetch() {
        let requests = Arc::<AtomicUsize>::default();
        let shared = deserializer(Arc::clone(&requests));
        for value in join_all((0..10).map(|_| read(shared.clone(), 1, 14))).await {
            assert_eq!(value.unwrap(), 7);
        }
        assert_eq!(requests.load(Ordering::Relaxed), 1);

        let mut hanging = Box::pin(read(shared.clone(), 2, 14));
        assert!(hanging.as_mut().now_or_never().is_none());
        assert_eq!(read(shared, 1, 14).now_or_never().unwrap().unwrap(), 7);
    }

    #[tokio::test]
    async fn an_outage_is_retriable_and_a_malformed_value_is_not() {
        let shared = deserializer(Arc::default());
        for (id, expected) in [(3, true), (1, false)] {
            let error = read(shared.clone(), id, 0xff).await.unwrap_err();
            assert_eq!(
                ValueDecoder::<i64>::is_retriable(&shared, &error),
                expected,
                "{error}"
            );
        }
    }
}
