//! The serde itself: which subject a value is written under, and where a record names its schema.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use klamm_serdes::{Client, Error, KEY_HEADER, Payload, Schema, Serializer, VALUE_HEADER};
use klamm_streams::{Serde, SerdeContext, SerdeError};
use parking_lot::RwLock;

use crate::access::Access;
use crate::calls;
use crate::format::Format;
use crate::kept_prefix::{KeptPrefix, is_version_of};

pub(crate) struct RegistrySerde<F> {
    access: Access,
    schema: Schema,
    format: F,
    /// The subject for stores, which have no topic. It is named after the schema, so it never has another
    /// version. The id in the bytes is the same under every subject.
    store_subject: String,
    /// By subject.
    writers: RwLock<BTreeMap<String, Arc<Writer>>>,
}

/// The serde's schema as one subject has it.
struct Writer {
    serializer: Serializer,
    /// The bytes that name the schema before a key or value.
    own_prefix: Vec<u8>,
    /// The prefix of an earlier schema, if stored keys have one. All serdes of this schema share it.
    kept_prefix: Arc<KeptPrefix>,
    subject: String,
    /// Whether the kept prefix names a version of the subject. It is asked at the first key.
    has_kept_version: OnceLock<bool>,
}

/// The use of the bytes, which decides the schema id before them.
#[derive(Clone, Copy)]
enum Purpose {
    /// They go to a store or a repartition topic.
    Internal,
    OutputKey,
    OutputValue,
}

impl Writer {
    fn internal_prefix(&self) -> &[u8] {
        self.kept_prefix.get().unwrap_or(&self.own_prefix)
    }

    /// An output topic that has keys with the earlier id goes on with it, or equal keys would reach
    /// other partitions, and compaction would keep both. A newer topic's subject lacks that id.
    fn output_key_prefix(&self, client: &Client) -> Result<&[u8], SerdeError> {
        let kept = self.internal_prefix();
        if kept == self.own_prefix {
            return Ok(kept);
        }

        let has_kept_version = match self.has_kept_version.get() {
            Some(known) => *known,
            None => {
                let found = is_version_of(client, kept, &self.subject)?;
                *self.has_kept_version.get_or_init(|| found)
            }
        };
        Ok(if has_kept_version {
            kept
        } else {
            &self.own_prefix
        })
    }
}

impl<F> RegistrySerde<F> {
    pub(crate) fn new(access: Access, schema: Schema, format: F) -> Self {
        let store_subject = format!("klamm-streams-store-{}", schema.guid());
        Self {
            access,
            schema,
            format,
            store_subject,
            writers: RwLock::default(),
        }
    }

    fn write<T>(
        &self,
        subject: &str,
        purpose: Purpose,
        value: &T,
        bytes: &mut Vec<u8>,
    ) -> Result<(), SerdeError>
    where
        F: Format<T>,
    {
        let writer = self.writer(subject)?;
        let written = self
            .format
            .write(&writer.serializer, value)
            .map_err(|error| {
                SerdeError::Unwritable(format!(
                    "cannot write {}: {error}",
                    std::any::type_name::<T>()
                ))
            })?;

        let prefix = match purpose {
            Purpose::Internal => writer.internal_prefix(),
            Purpose::OutputKey => writer.output_key_prefix(&self.access.client)?,
            Purpose::OutputValue => &writer.own_prefix,
        };
        bytes.extend_from_slice(prefix);
        bytes.extend_from_slice(&written[writer.own_prefix.len()..]);
        Ok(())
    }

    fn writer<T>(&self, subject: &str) -> Result<Arc<Writer>, SerdeError>
    where
        F: Format<T>,
    {
        // The application may have chosen one subject for all topics and stores.
        let subject = self.access.subject.as_deref().unwrap_or(subject);
        if let Some(writer) = self.writers.read().get(subject) {
            return Ok(Arc::clone(writer));
        }

        // `wait_out` retries while the registry is unavailable. `adapt` prepares the serializer for the type `T`.
        let serializer = calls::wait_out(async || {
            let writer = self
                .resolve(subject)
                .await
                .and_then(|writer| self.format.adapt(writer));
            writer.map_err(|error| {
                calls::outage(
                    &error,
                    &format!("cannot use the schema for subject {subject}"),
                )
            })
        })?;
        let writer = Arc::new(Writer {
            own_prefix: serializer.id_prefix(),
            kept_prefix: self.access.kept_prefixes.of(&serializer),
            serializer,
            subject: subject.to_owned(),
            has_kept_version: OnceLock::new(),
        });

        self.writers
            .write()
            .insert(subject.to_owned(), Arc::clone(&writer));
        Ok(writer)
    }

    async fn resolve(&self, subject: &str) -> Result<Serializer, Error> {
        let client = &self.access.client;
        if self.access.registers {
            return Serializer::register(client, subject, &self.schema).await;
        }
        Serializer::new(client, &client.look_up(subject, &self.schema).await?).await
    }
}

impl<T, F: Format<T>> Serde<T> for RegistrySerde<F> {
    fn serialize(&self, value: &T, bytes: &mut Vec<u8>) -> Result<(), SerdeError> {
        self.write(&self.store_subject, Purpose::Internal, value, bytes)
    }

    fn serialize_in(
        &self,
        context: &mut SerdeContext<'_>,
        value: &T,
        bytes: &mut Vec<u8>,
    ) -> Result<(), SerdeError> {
        let header = header_name(context);
        if context.headers().last(header).is_some() {
            // It came with the input record, and would make readers take these bytes for another schema's.
            context.headers_mut().remove(header);
        }
        let part = if context.is_key() { "key" } else { "value" };
        let purpose = if context.is_internal() {
            Purpose::Internal
        } else if context.is_key() {
            Purpose::OutputKey
        } else {
            Purpose::OutputValue
        };
        self.write(
            &format!("{}-{part}", context.topic()),
            purpose,
            value,
            bytes,
        )
    }

    fn deserialize(&self, bytes: &[u8]) -> Result<T, SerdeError> {
        self.format
            .read(&self.access, &self.schema, Payload::new(bytes))
    }

    fn deserialize_in(&self, context: &SerdeContext<'_>, bytes: &[u8]) -> Result<T, SerdeError> {
        self.format.read(
            &self.access,
            &self.schema,
            Payload {
                bytes,
                header: header(context),
            },
        )
    }

    fn schema_prefix<'b>(&self, context: &SerdeContext<'_>, bytes: &'b [u8]) -> Option<&'b [u8]> {
        let payload = Payload {
            bytes,
            header: header(context),
        };
        let length = payload.schema_prefix()?.len();
        bytes.get(..length)
    }

    fn stored_prefix(&self) -> Result<Option<Vec<u8>>, SerdeError> {
        let writer = self.writer(&self.store_subject)?;
        Ok(Some(writer.internal_prefix().to_vec()))
    }

    fn keep_prefix(&self, earlier: &[u8]) -> Result<(), SerdeError> {
        let writer = self.writer(&self.store_subject)?;
        writer.kept_prefix.keep(
            &self.access.client,
            &writer.serializer,
            &self.schema,
            earlier,
        )
    }
}

fn header<'c>(context: &'c SerdeContext<'_>) -> Option<&'c [u8]> {
    context
        .headers()
        .last(header_name(context))?
        .value
        .as_deref()
}

fn header_name(context: &SerdeContext<'_>) -> &'static str {
    if context.is_key() {
        KEY_HEADER
    } else {
        VALUE_HEADER
    }
}
