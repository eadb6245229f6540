//! The serde itself: which subject a value is written under, and where a record names its schema.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_serdes::{Error, KEY_HEADER, Payload, Schema, Serializer, VALUE_HEADER};
use klamm_streams::{Serde, SerdeContext, SerdeError};
use parking_lot::RwLock;

use crate::access::Access;
use crate::calls;
use crate::format::Format;

pub(crate) struct RegistrySerde<F> {
    access: Access,
    schema: Schema,
    format: F,
    /// The subject for stores, which have no topic. It is named after the schema, so it never has another
    /// version. The id in the bytes is the same under every subject.
    store_subject: String,
    /// By subject.
    writers: RwLock<BTreeMap<String, Arc<Serializer>>>,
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

    fn write<T>(&self, subject: &str, value: &T, bytes: &mut Vec<u8>) -> Result<(), SerdeError>
    where
        F: Format<T>,
    {
        let writer = self.writer(self.access.subject.as_deref().unwrap_or(subject))?;
        let written = self.format.write(&writer, value).map_err(|error| {
            SerdeError::Unwritable(format!(
                "cannot write {}: {error}",
                std::any::type_name::<T>()
            ))
        })?;
        bytes.extend_from_slice(&written);
        Ok(())
    }

    fn writer<T>(&self, subject: &str) -> Result<Arc<Serializer>, SerdeError>
    where
        F: Format<T>,
    {
        if let Some(writer) = self.writers.read().get(subject) {
            return Ok(Arc::clone(writer));
        }

        let writer = Arc::new(calls::wait_out(async || {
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
        })?);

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
        self.write(&self.store_subject, value, bytes)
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
        self.write(&format!("{}-{part}", context.topic()), value, bytes)
    }

    fn deserialize(&self, bytes: &[u8]) -> Result<T, SerdeError> {
        self.format.read(&self.access, Payload::new(bytes))
    }

    fn deserialize_in(&self, context: &SerdeContext<'_>, bytes: &[u8]) -> Result<T, SerdeError> {
        self.format.read(
            &self.access,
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
