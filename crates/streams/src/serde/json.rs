//! JSON for all types that the crate `serde` can write and read.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{HasSerde, Serde, SharedSerde};
use crate::error::SerdeError;

pub(crate) const JSON_FORMAT: &str = "JSON";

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

    fn built_in_format(&self) -> Option<&'static str> {
        Some(JSON_FORMAT)
    }
}

/// Makes any serde type a key or a value, with the bytes that [`JsonSerde`] writes for `T`.
///
/// Tuples of two to four elements and `serde_json::Value` are JSON without this wrapper.
///
/// ```
/// use std::collections::BTreeSet;
/// use klamm_streams::{Json, StreamsBuilder};
///
/// let builder = StreamsBuilder::new();
/// builder.stream::<String, String>("visits").group_by_key().aggregate(
///     || Json(BTreeSet::new()),
///     |_user, page, mut pages| {
///         pages.insert(page.clone());
///         pages
///     },
///     "pages",
/// );
/// # builder.build().unwrap();
/// ```
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Json<T>(pub T);

impl<T> Deref for Json<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for Json<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

/// Makes JSON the default format of a type with these parameters.
macro_rules! has_json_serde {
    ($type:ty $(, $parameter:ident)*) => {
        impl<$($parameter: Serialize + DeserializeOwned + 'static),*> HasSerde for $type {
            fn serde() -> SharedSerde<Self> {
                JsonSerde::shared()
            }
        }
    };
}

has_json_serde!(Json<T>, T);
// The orphan rule keeps applications from implementing the trait for these.
has_json_serde!(serde_json::Value);
has_json_serde!((A, B), A, B);
has_json_serde!((A, B, C), A, B, C);
has_json_serde!((A, B, C, D), A, B, C, D);
