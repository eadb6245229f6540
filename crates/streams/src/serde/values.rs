//! The value serde of a store, which notes that it can read the store's rows.
//!
//! Values may be written differently each time, so their bytes are never compared.

use super::evidence::{Evidence, Mismatch, SharedEvidence, StoreSerde};
use super::{Serde, SharedSerde, to_bytes};
use crate::error::SerdeError;

pub(crate) struct ObservedValues<V> {
    serde: SharedSerde<V>,
    evidence: SharedEvidence,
}

impl<V> ObservedValues<V> {
    pub(crate) fn new(serde: SharedSerde<V>) -> Self {
        Self {
            serde,
            evidence: SharedEvidence::default(),
        }
    }
}

impl<V> Serde<V> for ObservedValues<V> {
    fn serialize(&self, value: &V, bytes: &mut Vec<u8>) -> Result<(), SerdeError> {
        self.serde.serialize(value, bytes)
    }

    fn deserialize(&self, bytes: &[u8]) -> Result<V, SerdeError> {
        let value = self.serde.deserialize(bytes);
        if value.is_ok() {
            self.evidence.add(Evidence::Reversible);
        }
        value
    }
}

impl<V> StoreSerde for ObservedValues<V> {
    fn format(&self) -> Option<&'static str> {
        self.serde.built_in_format()
    }

    fn evidence(&self) -> &SharedEvidence {
        &self.evidence
    }

    fn test(&self, bytes: &[u8]) -> Result<(), Mismatch> {
        let value = self.serde.deserialize(bytes)?;

        // A type such as `serde_json::Value` accepts a row that lacks a required field. Writing it
        // validates it against the new schema.
        let own_schema = self.serde.stored_prefix()?;
        if own_schema.is_some_and(|prefix| !bytes.starts_with(&prefix)) {
            to_bytes(&*self.serde, &value).map_err(Mismatch::Unresolved)?;
        }
        Ok(())
    }
}
