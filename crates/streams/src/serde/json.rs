//! JSON for all types that the crate `serde` can write and read.

use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Serde, SharedSerde};
use crate::error::SerdeError;

/// Plain JSON, without the header of a schema registry.
///
/// If values hold floating-point numbers, turn on the feature `float_roundtrip` of `serde_json`. Without it a
/// number that is read back may differ in its last digit.
///
/// ```
/// use klamm_streams::{HasSerde, JsonSerde, SharedSerde};
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Order {
///     cents: i64,
/// }
///
/// impl HasSerde for Order {
///     fn serde() -> SharedSerde<Self> {
///         JsonSerde::shared()
///     }
/// }
///
/// assert_eq!(Order::serde().deserialize(br#"{"cents": 250}"#)?.cents, 250);
/// # Ok::<_, klamm_streams::SerdeError>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct JsonSerde;

impl JsonSerde {
    /// Returns the serde for a type.
    pub fn shared<T: Serialize + DeserializeOwned>() -> SharedSerde<T> {
        Arc::new(Self)
    }
}

impl<T: Serialize + DeserializeOwned> Serde<T> for JsonSerde {
    fn serialize(&self, value: &T, bytes: &mut Vec<u8>) -> Result<(), SerdeError> {
        serde_json::to_writer(bytes, value).map_err(|error| {
            SerdeError::Unwritable(format!(
                "cannot write {} as JSON: {error}",
                std::any::type_name::<T>()
            ))
        })
    }

    fn deserialize(&self, bytes: &[u8]) -> Result<T, SerdeError> {
        serde_json::from_slice(bytes).map_err(|error| {
            SerdeError::Unreadable(format!(
                "cannot read {} from JSON: {error}",
                std::any::type_name::<T>()
            ))
        })
    }
}
