//! The two ways in which a Rust type meets its schema: through serde, or as code that prost has generated.

use std::sync::OnceLock;

use klamm_serdes::{Deserializer, Error, Payload, ReaderSchema, Schema, Serializer};
use klamm_streams::SerdeError;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::access::Access;
use crate::calls::{self, is_records_fault};

pub(crate) trait Format<T>: Send + Sync + 'static {
    /// Prepares the serializer of a schema for the type.
    fn adapt(&self, serializer: Serializer) -> Result<Serializer, Error> {
        Ok(serializer)
    }

    fn write(&self, serializer: &Serializer, value: &T) -> Result<Vec<u8>, Error>;

    fn read(&self, access: &Access, own: &Schema, payload: Payload<'_>) -> Result<T, SerdeError>;
}

/// For types of the crate `serde`, which are read with their writer's schema and resolved against their own.
#[derive(Default)]
pub(crate) struct ReflectedFormat {
    /// Set at the first read; to `None` if the serde's own schema cannot be used.
    reader: OnceLock<Option<ReaderSchema>>,
}

impl ReflectedFormat {
    /// A serde that only reads has never needed a valid schema, so one without it goes on reading.
    fn reader(&self, access: &Access, own: &Schema) -> Result<Option<&ReaderSchema>, SerdeError> {
        if let Some(reader) = self.reader.get() {
            return Ok(reader.as_ref());
        }

        let parsed =
            calls::wait_out(
                async || match ReaderSchema::new(&access.client, own).await {
                    Err(error) if !is_schemas_fault(&error) => Err(calls::outage(
                        &error,
                        "cannot fetch the references of a serde's schema",
                    )),
                    parsed => Ok(parsed),
                },
            )?;
        if let Err(error) = &parsed {
            tracing::warn!(
                %error,
                "a serde's own schema cannot be used, so records are read without its defaults and \
                 aliases; correct the schema"
            );
        }
        Ok(self.reader.get_or_init(|| parsed.ok()).as_ref())
    }
}

impl<T: Serialize + DeserializeOwned> Format<T> for ReflectedFormat {
    fn write(&self, serializer: &Serializer, value: &T) -> Result<Vec<u8>, Error> {
        serializer.serialize(value)
    }

    fn read(&self, access: &Access, own: &Schema, payload: Payload<'_>) -> Result<T, SerdeError> {
        let own = self.reader(access, own)?;
        read_with(access, async |reader| match own {
            Some(own) => reader.deserialize_with(payload, own).await,
            None => reader.deserialize(payload).await,
        })
    }
}

/// For Protobuf messages. The writer's schema only tells which message a record holds.
pub(crate) struct GeneratedFormat {
    pub message: String,
}

impl<M: prost::Message + Default> Format<M> for GeneratedFormat {
    fn adapt(&self, serializer: Serializer) -> Result<Serializer, Error> {
        serializer.with_message(&self.message)
    }

    fn write(&self, serializer: &Serializer, message: &M) -> Result<Vec<u8>, Error> {
        serializer.serialize_message(message)
    }

    fn read(&self, access: &Access, _: &Schema, payload: Payload<'_>) -> Result<M, SerdeError> {
        if access.reads_any_message {
            return payload
                .to_message()
                .map_err(|error| unreadable::<M>(&error));
        }
        read_with(access, async |reader| {
            reader.deserialize_message(payload, &self.message).await
        })
    }
}

fn read_with<T>(
    access: &Access,
    read: impl AsyncFn(&mut Deserializer) -> Result<T, Error>,
) -> Result<T, SerdeError> {
    // A thread that waits for a schema holds no lock, so the others go on.
    let idle = access.idle_readers.lock().pop();
    let mut reader = idle.unwrap_or_else(|| access.new_reader());
    let read = calls::wait_out(async || match read(&mut reader).await {
        Err(error) if !is_records_fault(&error) => {
            Err(calls::outage(&error, "cannot fetch a record's schema"))
        }
        read => Ok(read),
    });
    access.idle_readers.lock().push(reader);
    read?.map_err(|error| unreadable::<T>(&error))
}

/// Returns whether a schema is not valid, or has a reference that this login cannot fetch.
fn is_schemas_fault(error: &Error) -> bool {
    matches!(
        error,
        Error::Schema(_)
            | Error::Refused {
                code: 40300..40500,
                ..
            }
    )
}

fn unreadable<T>(error: &Error) -> SerdeError {
    SerdeError::Unreadable(format!(
        "cannot read {}: {error}",
        std::any::type_name::<T>()
    ))
}
