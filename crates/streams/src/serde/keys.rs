//! Notices a key serde that is not deterministic.
//!
//! Stores and partitions find a key by its bytes. With a serde that writes equal keys differently, as one for
//! a `HashMap` does, one key would silently become several.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use super::{Serde, SharedSerde, to_bytes};
use crate::error::SerdeError;
use crate::limits::KEYS_CHECKED;

/// The methods of a key serde that do not depend on the key's type.
pub(crate) trait KeySchema: Send + Sync {
    fn prefix(&self) -> Result<Option<Vec<u8>>, SerdeError>;
    fn keep(&self, earlier: &[u8]) -> Result<(), SerdeError>;
}

impl<K> KeySchema for SharedSerde<K> {
    fn prefix(&self) -> Result<Option<Vec<u8>>, SerdeError> {
        self.stored_prefix()
    }

    fn keep(&self, earlier: &[u8]) -> Result<(), SerdeError> {
        self.keep_prefix(earlier)
    }
}

/// The key serde of a store. It checks the first keys, and refuses all keys after one has failed the check.
pub(crate) struct CheckedKeys<K> {
    serde: SharedSerde<K>,
    store: String,
    checked: AtomicU32,
    has_failed: AtomicBool,
}

impl<K> CheckedKeys<K> {
    pub(crate) fn new(serde: SharedSerde<K>, store: &str) -> Self {
        Self {
            serde,
            store: store.to_owned(),
            checked: AtomicU32::new(0),
            has_failed: AtomicBool::new(false),
        }
    }

    /// Returns whether two keys that are read from these bytes are written differently. The key itself is not
    /// compared, since a serde may drop parts of it. A serde that cannot read is not judged.
    fn differs(&self, bytes: &[u8]) -> bool {
        let rewrite = || to_bytes(&*self.serde, &self.serde.deserialize(bytes)?);
        matches!((rewrite(), rewrite()), (Ok(first), Ok(second)) if first != second)
    }
}

impl<K> Serde<K> for CheckedKeys<K> {
    fn serialize(&self, key: &K, bytes: &mut Vec<u8>) -> Result<(), SerdeError> {
        let start = bytes.len();
        self.serde.serialize(key, bytes)?;

        if self.checked.load(Ordering::Relaxed) < KEYS_CHECKED {
            self.checked.fetch_add(1, Ordering::Relaxed);
            self.has_failed
                .fetch_or(self.differs(&bytes[start..]), Ordering::Relaxed);
        }

        if self.has_failed.load(Ordering::Relaxed) {
            return Err(SerdeError::Unwritable(format!(
                "the key serde of store {} writes equal keys as different bytes, so they would count as \
                 different keys; give {} a fixed order, such as a BTreeMap in place of a HashMap",
                self.store,
                std::any::type_name::<K>()
            )));
        }
        Ok(())
    }

    fn deserialize(&self, bytes: &[u8]) -> Result<K, SerdeError> {
        self.serde.deserialize(bytes)
    }

    fn partition_prefix(&self, bytes: &[u8]) -> Option<usize> {
        self.serde.partition_prefix(bytes)
    }

    fn stored_prefix(&self) -> Result<Option<Vec<u8>>, SerdeError> {
        self.serde.stored_prefix()
    }

    fn keep_prefix(&self, earlier: &[u8]) -> Result<(), SerdeError> {
        self.serde.keep_prefix(earlier)
    }
}
