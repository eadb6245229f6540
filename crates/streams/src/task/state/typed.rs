//! A table's store as operators use it: values with timestamps, with one version of each key or
//! many.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use super::builder::StoreKind;
use super::slot::StoreSlot;
use super::versions;
use crate::error::{OperatorError, ProcessResult, SerdeError};
use crate::serde::{Serde, SharedSerde, to_bytes};
use crate::task::Context;

/// Result of a put: the value came too late for the store.
pub(crate) const NOT_PUT: i64 = i64::MIN;
/// Result of a put: the value is the key's newest.
pub(crate) const VALID_TO_UNDEFINED: i64 = -1;

/// Typed access to a timestamped or versioned store. Buffers are reused from one record to the
/// next.
pub(crate) struct TableStore<K, V> {
    pub slot: Rc<StoreSlot>,
    key: SharedSerde<K>,
    value: SharedSerde<V>,
    buffers: RefCell<(Vec<u8>, Vec<u8>)>,
}

impl<K: 'static, V: 'static> TableStore<K, V> {
    /// Opens a store that is connected to the operator.
    pub(crate) fn open(context: &Context<'_>, name: &str) -> Result<Self, OperatorError> {
        let slot = context.store(name)?.clone();
        let (key, value) = serdes(&slot)?;
        Ok(Self {
            slot,
            key,
            value,
            buffers: RefCell::default(),
        })
    }

    pub(crate) fn is_versioned(&self) -> bool {
        matches!(self.slot.spec.kind, StoreKind::Versioned { .. })
    }

    /// Returns the key's newest value and its timestamp.
    pub(crate) fn get(&self, key: &K) -> ProcessResult<Option<(V, i64)>> {
        let (mut bytes, spare) = self.buffers.take();
        bytes.clear();
        self.key.serialize(key, &mut bytes)?;

        let found = if self.is_versioned() {
            let latest = versions::latest(&self.slot, &bytes)?;
            latest
                .map(|(time, value)| Ok((self.value.deserialize(&value)?, time)))
                .transpose()
        } else {
            let mut found = Ok(None);
            self.slot
                .read(&bytes, &mut |row| found = self.decode(row).map(Some))?;
            found
        };

        self.buffers.replace((bytes, spare));
        Ok(found?)
    }

    /// Returns the value that was valid at a time; the newest one if the store has no versions.
    pub(crate) fn get_as_of(&self, key: &K, time: i64) -> ProcessResult<Option<(V, i64)>> {
        let StoreKind::Versioned { retention_ms } = self.slot.spec.kind else {
            return self.get(key);
        };
        let found = versions::as_of(&self.slot, &to_bytes(&*self.key, key)?, time, retention_ms)?;
        Ok(found
            .map(|found| {
                Ok::<_, SerdeError>((self.value.deserialize(&found.value)?, found.valid_from))
            })
            .transpose()?)
    }

    /// Puts a value. Returns up to when it is valid, or [`NOT_PUT`] or [`VALID_TO_UNDEFINED`].
    pub(crate) fn put(
        &self,
        context: &Context<'_>,
        key: &K,
        value: Option<&V>,
        timestamp: i64,
    ) -> ProcessResult<i64> {
        let (mut key_bytes, mut row) = self.buffers.take();
        key_bytes.clear();
        row.clear();
        self.key.serialize(key, &mut key_bytes)?;
        if let Some(value) = value {
            // The row begins with its timestamp if the store's format has one. Operators store no headers.
            self.slot
                .spec
                .values
                .write_prefix(timestamp, crate::record::Headers::NONE, &mut row);
            self.value.serialize(value, &mut row)?;
        }

        let row_or_none = value.map(|_| &row[..]);
        let valid_to = match self.slot.spec.kind {
            StoreKind::Versioned { retention_ms } => put_version(
                &self.slot,
                context,
                &key_bytes,
                row_or_none,
                (timestamp, retention_ms),
            )?,
            _ => {
                // This writes the changelog too. Without versions, the last put is the newest whatever its timestamp.
                self.slot.write(context, &key_bytes, row_or_none)?;
                VALID_TO_UNDEFINED
            }
        };

        self.buffers.replace((key_bytes, row));
        Ok(valid_to)
    }

    pub(crate) fn decode_key(&self, key: &[u8]) -> Result<K, SerdeError> {
        self.key.deserialize(key)
    }

    /// Reads a row into a value and its timestamp.
    pub(crate) fn decode(&self, row: &[u8]) -> Result<(V, i64), SerdeError> {
        decode_row(&self.slot, &*self.value, row)
    }
}

/// Puts a version and writes its changelog record, even if the value came too late.
pub(crate) fn put_version(
    slot: &StoreSlot,
    context: &Context<'_>,
    key: &[u8],
    value: Option<&[u8]>,
    (timestamp, retention_ms): (i64, i64),
) -> ProcessResult<i64> {
    let valid_to = versions::put(slot, key, value, timestamp, retention_ms)?;
    if valid_to == NOT_PUT {
        context.drop_record("the record's timestamp is too old for the store's retention period");
    }
    slot.log_row(&context.at(timestamp, context.headers), key, value);
    Ok(valid_to)
}

/// The serdes with which a store was built.
pub(crate) fn serdes<K: 'static, V: 'static>(
    slot: &StoreSlot,
) -> Result<(SharedSerde<K>, SharedSerde<V>), OperatorError> {
    let key = slot.spec.key_serde.downcast_ref::<SharedSerde<K>>();
    let value = slot.spec.value_serde.downcast_ref::<SharedSerde<V>>();
    match (key, value) {
        (Some(key), Some(value)) => Ok((Arc::clone(key), Arc::clone(value))),
        _ => Err(OperatorError::StoreHoldsOther {
            store: slot.spec.name.clone(),
            wanted: std::any::type_name::<(K, V)>(),
        }),
    }
}

/// Reads a row of any format into a value and its timestamp (−1 if the store keeps none).
pub(crate) fn decode_row<V>(
    slot: &StoreSlot,
    serde: &dyn Serde<V>,
    row: &[u8],
) -> Result<(V, i64), SerdeError> {
    let parts = slot.spec.values.read(row);
    let parts = parts.ok_or_else(|| {
        SerdeError::Unreadable(format!("damaged row in store {}", slot.spec.name))
    })?;
    let value = serde
        .deserialize(parts.value)
        .map_err(|error| unreadable_row(slot, &error))?;
    Ok((value, parts.timestamp.unwrap_or(-1)))
}

/// Adds the store's name to an error, since the task's error names only the input record, which is
/// not at fault.
pub(super) fn unreadable_row(slot: &StoreSlot, error: &SerdeError) -> SerdeError {
    SerdeError::Unreadable(format!(
        "a row in store {} cannot be read; has its type changed? {error}",
        slot.spec.name
    ))
}
