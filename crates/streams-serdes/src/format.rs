//! The two ways in which a Rust type meets its schema: through serde, or as code that prost has generated.

use klamm_serdes::{Deserializer, Error, Payload, Serializer};
use klamm_streams::SerdeError;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::access::Access;
use crate::calls;

/// Confluent's error code for an id that names no schema.
const SCHEMA_NOT_FOUND: u32 = 40403;

pub(crate) trait Format<T>: Send + Sync + 'static {
    /// Prepares the serializer of a schema for the type.
    fn adapt(&self, serializer: Serializer) -> Result<Serializer, Error> {
        Ok(serializer)
    }

    fn write(&self, serializer: &Serializer, value: &T) -> Result<Vec<u8>, Error>;

    fn read(&self, access: &Access, payload: Payload<'_>) -> Result<T, SerdeError>;
}

/// For types of the crate `serde`, which are read with their writer's schema.
pub(crate) struct Reflected;

impl<T: Serialize + DeserializeOwned> Format<T> for Reflected {
    fn write(&self, serializer: &Serializer, value: &T) -> Result<Vec<u8>, Error> {
        serializer.serialize(value)
    }

    fn read(&self, access: &Access, payload: Payload<'_>) -> Result<T, SerdeError> {
        read_with(access, async |reader| reader.deserialize(payload).await)
    }
}

/// For Protobuf messages. The writer's schema only tells which message a record holds.
pub(crate) struct Generated {
    pub message: String,
}

impl<M: prost::Message + Default> Format<M> for Generated {
    fn adapt(&self, serializer: Serializer) -> Result<Serializer, Error> {
        serializer.with_message(&self.message)
    }

    fn write(&self, serializer: &Serializer, message: &M) -> Result<Vec<u8>, Error> {
        serializer.serialize_message(message)
    }

    fn read(&self, access: &Access, payload: Payload<'_>) -> Result<M, SerdeError> {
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
    let mut reader = idle.unwrap_or_else(|| Deserializer::new(access.client.clone()));
    let read = calls::wait_out(async || match read(&mut reader).await {
        Err(error) if !is_records_fault(&error) => {
            Err(calls::outage(&error, "cannot fetch a record's schema"))
        }
        read => Ok(read),
    });
    access.idle_readers.lock().push(reader);
    read?.map_err(|error| unreadable::<T>(&error))
}

/// Returns whether the record is at fault. Treating any other refusal as such, such as that of a
/// login, would make every record look bad.
fn is_records_fault(error: &Error) -> bool {
    matches!(
        error,
        Error::NoSchemaId
            | Error::Value(..)
            | Error::Refused {
                code: SCHEMA_NOT_FOUND,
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
