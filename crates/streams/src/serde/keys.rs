//! Notices a key serde that is not deterministic, or not reversible.
//!
//! Stores and partitions find a key by its bytes. With a serde that writes equal keys differently, as one for
//! a `HashMap` does, one key would silently become several.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use super::evidence::{Evidence, Mismatch, SharedEvidence, StoreSerde};
use super::{Serde, SharedSerde, outage, to_bytes};
use crate::error::SerdeError;
use crate::limits::KEYS_CHECKED;

/// The methods of a key serde that do not depend on the key's type.
pub(crate) trait KeySchema: StoreSerde {
    fn prefix(&self) -> Result<Option<Vec<u8>>, SerdeError>;
    fn keep(&self, earlier: &[u8]) -> Result<(), SerdeError>;

    /// Notes that the stored keys fail the round trip. If the first key of this version passes it,
    /// another serde must have written them, and the task fails with this reason.
    fn reject_if_reversible(&self, reason: String);
}

/// The key serde of a store. It checks the first keys, and refuses all keys after one has failed the check.
pub(crate) struct CheckedKeys<K> {
    serde: SharedSerde<K>,
    store: String,
    checked: AtomicU32,
    evidence: SharedEvidence,
    /// Why the stored keys do not fit, if startup could not tell whether the serde has changed.
    stored_mismatch: OnceLock<String>,
    failure: OnceLock<Failure>,
}

enum Failure {
    NotDeterministic,
    Changed(String),
}

impl<K> CheckedKeys<K> {
    pub(crate) fn new(serde: SharedSerde<K>, store: &str) -> Self {
        Self {
            serde,
            store: store.to_owned(),
            checked: AtomicU32::new(0),
            evidence: SharedEvidence::default(),
            stored_mismatch: OnceLock::new(),
            failure: OnceLock::new(),
        }
    }

    fn rewrite(&self, bytes: &[u8]) -> Result<Vec<u8>, SerdeError> {
        to_bytes(&*self.serde, &self.serde.deserialize(bytes)?)
    }

    /// Checks the bytes of a key that this serde has just written.
    fn check(&self, bytes: &[u8]) -> Option<Failure> {
        // Two copies are compared with each other, since a serde may drop parts of the key itself.
        match (self.rewrite(bytes), self.rewrite(bytes)) {
            (Ok(first), Ok(second)) if first != second => {
                self.evidence.add(Evidence::Lossy);
                return Some(Failure::NotDeterministic);
            }
            (Ok(first), _) if first == bytes => self.evidence.add(Evidence::Reversible),
            _ if outage::has_failure() => {}
            _ => self.evidence.add(Evidence::Lossy),
        }

        let reason = self.stored_mismatch.get()?;
        (self.evidence.get() == Evidence::Reversible).then(|| Failure::Changed(reason.clone()))
    }
}

impl<K> StoreSerde for CheckedKeys<K> {
    fn format(&self) -> Option<&'static str> {
        self.serde.built_in_format()
    }

    fn evidence(&self) -> &SharedEvidence {
        &self.evidence
    }

    fn test(&self, bytes: &[u8]) -> Result<(), Mismatch> {
        let rewritten = self.rewrite(bytes)?;
        if rewritten == bytes {
            return Ok(());
        }
        Err(Mismatch::Rewritten {
            stored: bytes.len(),
            rewritten: rewritten.len(),
        })
    }
}

impl<K> KeySchema for CheckedKeys<K> {
    fn prefix(&self) -> Result<Option<Vec<u8>>, SerdeError> {
        self.stored_prefix()
    }

    fn keep(&self, earlier: &[u8]) -> Result<(), SerdeError> {
        self.keep_prefix(earlier)
    }

    fn reject_if_reversible(&self, reason: String) {
        self.stored_mismatch.get_or_init(|| reason);
        // Queries during startup may have used up the checks.
        self.checked.store(0, Ordering::Relaxed);
    }
}

impl<K> Serde<K> for CheckedKeys<K> {
    fn serialize(&self, key: &K, bytes: &mut Vec<u8>) -> Result<(), SerdeError> {
        let start = bytes.len();
        self.serde.serialize(key, bytes)?;

        if self.checked.load(Ordering::Relaxed) < KEYS_CHECKED {
            self.checked.fetch_add(1, Ordering::Relaxed);
            if let Some(failure) = self.check(&bytes[start..]) {
                self.failure.get_or_init(|| failure);
            }
        }

        match self.failure.get() {
            None => Ok(()),
            Some(Failure::NotDeterministic) => Err(SerdeError::Unwritable(format!(
                "the key serde of store {} writes equal keys as different bytes, so they would count as \
                 different keys; give {} a fixed order, such as a BTreeMap in place of a HashMap",
                self.store,
                std::any::type_name::<K>()
            ))),
            Some(Failure::Changed(reason)) => Err(outage::give_up(format!(
                "this application version cannot reuse the existing data of store {}: {reason}",
                self.store
            ))),
        }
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
