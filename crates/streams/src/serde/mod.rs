//! How keys and values become bytes.
//!
//! A type that implements [`HasSerde`] knows its usual format; a [`Serde`] given to an operator
//! overrides it. The built-in formats are those of Kafka's own serdes, byte for byte. Serdes never
//! see null: a null key or value is null on the topic too.

mod context;
mod evidence;
mod json;
mod keys;
mod list;
mod numbers;
pub(crate) mod outage;
mod text;
mod values;
mod windowed;

use std::sync::Arc;

use crate::error::SerdeError;

pub use self::context::SerdeContext;
pub(crate) use self::evidence::{Evidence, Mismatch, StoreSerde};
pub(crate) use self::json::JSON_FORMAT;
pub use self::json::{Json, JsonSerde};
pub(crate) use self::keys::{CheckedKeys, KeySchema};
pub use self::list::{FixedSize, List};
pub(crate) use self::list::{read_list, write_list};
pub use self::outage::Outage;
pub use self::text::Uuid;
pub(crate) use self::values::ObservedValues;
pub use self::windowed::{SessionWindowed, TimeWindowed};

/// Writes and reads values of a type.
///
/// The serde of a key must be deterministic: equal keys get equal bytes, since stores and partitions find a key
/// by them. A `HashMap` or `HashSet` in a key breaks that. A store checks its first keys, and fails if it sees
/// a violation. Values have no such rule.
pub trait Serde<T>: Send + Sync {
    /// Appends the value's bytes.
    fn serialize(&self, value: &T, bytes: &mut Vec<u8>) -> Result<(), SerdeError>;

    /// Reads a value from all of the bytes.
    fn deserialize(&self, bytes: &[u8]) -> Result<T, SerdeError>;

    /// Appends the bytes of a record that a sink writes. Stores have no topic, and call [`Serde::serialize`].
    fn serialize_in(
        &self,
        _context: &mut SerdeContext<'_>,
        value: &T,
        bytes: &mut Vec<u8>,
    ) -> Result<(), SerdeError> {
        self.serialize(value, bytes)
    }

    /// Reads a value of a record that a source reads. Stores have no topic, and call [`Serde::deserialize`].
    fn deserialize_in(&self, _context: &SerdeContext<'_>, bytes: &[u8]) -> Result<T, SerdeError> {
        self.deserialize(bytes)
    }

    /// Returns the number of leading bytes that choose the partition; `None` if all of them do. A
    /// windowed key is placed by its key alone, so that all windows of a key are on one partition.
    fn partition_prefix(&self, _bytes: &[u8]) -> Option<usize> {
        None
    }

    /// Returns the leading bytes that name the schema of a key that a source reads; `None` if the format has no
    /// schemas. A task warns if its joined topics have keys of several schemas, since those choose other partitions.
    fn schema_prefix<'b>(&self, _context: &SerdeContext<'_>, _bytes: &'b [u8]) -> Option<&'b [u8]> {
        None
    }

    /// Returns the leading bytes that name the schema of all that [`Serde::serialize`] writes; `None`
    /// if the format has no schemas. They are part of a store's description.
    fn stored_prefix(&self) -> Result<Option<Vec<u8>>, SerdeError> {
        Ok(None)
    }

    /// Goes on with the keys that an earlier version has stored. `earlier` is such a key, or its
    /// prefix.
    ///
    /// Stores and partitions find a key by its bytes, so afterwards the serde must write the earlier
    /// prefix, both in [`Serde::serialize`] and to [internal topics](SerdeContext::is_internal). It
    /// is called before an instance processes its first record.
    ///
    /// # Errors
    /// If the two schemas give equal keys different bytes. The instance is then refused with this
    /// reason.
    fn keep_prefix(&self, _earlier: &[u8]) -> Result<(), SerdeError> {
        Ok(())
    }

    /// Returns the name of one of this crate's formats, which a store's description keeps. A round
    /// trip cannot tell all of them apart: the bytes of a small number are also valid text.
    #[doc(hidden)]
    fn built_in_format(&self) -> Option<&'static str> {
        None
    }
}

/// A serde that several operators and stores can share.
pub type SharedSerde<T> = Arc<dyn Serde<T>>;

/// A type with a usual format.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no serde of its own",
    note = "for JSON, wrap the value in `klamm_streams::Json`",
    note = "or implement `HasSerde`, if the type is defined in your crate",
    note = "or pass a serde with `stream_with`, `group_by_key_with` or `to_with`"
)]
pub trait HasSerde: Sized + 'static {
    /// Returns the serde of this type's usual format.
    fn serde() -> SharedSerde<Self>;
}

/// A serde made of the type itself, for types that implement `Format`.
pub(crate) struct Own;

/// Bytes of one of Kafka's built-in serdes.
pub(crate) trait Format: Sized + 'static {
    /// The name of Kafka's serde; `None` if the bytes may have any format.
    const NAME: Option<&'static str>;

    fn write(&self, bytes: &mut Vec<u8>);
    fn read(bytes: &[u8]) -> Result<Self, SerdeError>;
}

impl<T: Format> Serde<T> for Own {
    fn serialize(&self, value: &T, bytes: &mut Vec<u8>) -> Result<(), SerdeError> {
        value.write(bytes);
        Ok(())
    }

    fn deserialize(&self, bytes: &[u8]) -> Result<T, SerdeError> {
        T::read(bytes)
    }

    fn built_in_format(&self) -> Option<&'static str> {
        T::NAME
    }
}

/// Gives types with a built-in format their serde.
macro_rules! has_own_serde {
    ($($type:ty),*) => {
        $(impl $crate::serde::HasSerde for $type {
            fn serde() -> $crate::serde::SharedSerde<Self> {
                std::sync::Arc::new($crate::serde::Own)
            }
        })*
    };
}
pub(crate) use has_own_serde;

/// Returns the bytes of a value in a new vector.
pub(crate) fn to_bytes<T>(serde: &dyn Serde<T>, value: &T) -> Result<Vec<u8>, SerdeError> {
    let mut bytes = Vec::new();
    serde.serialize(value, &mut bytes)?;
    Ok(bytes)
}
