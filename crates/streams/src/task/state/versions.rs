//! The history of a key.
//!
//! All versions of a key lie in one row, the oldest first, deletes among them: each is 8 bytes of
//! time, the length of the value (−1: deleted) and the value. Versions that are no longer valid
//! within the retention are cut off when the key is written next.

use super::slot::{Contents, StoreSlot, storage};
use super::typed::{NOT_PUT, VALID_TO_UNDEFINED};
use super::values::read_nullable;
use crate::error::OperatorError;

/// The key under which a store notes its highest time. No real key is empty, since `row_key` adds a
/// byte.
const OBSERVED: &[u8] = b"";

/// A value and the time for which it is valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version<V> {
    /// The value.
    pub value: V,
    /// From when it is valid.
    pub valid_from: i64,
    /// Up to when, not included; `None`: it is the newest.
    pub valid_to: Option<i64>,
}

/// The time from which a version is valid, and its value; `None` for a delete.
type StoredVersion = (i64, Option<Vec<u8>>);

/// A key's version.
pub(crate) type KeyVersion = (Vec<u8>, Version<Vec<u8>>);

fn observed(slot: &StoreSlot) -> Result<i64, OperatorError> {
    let mut time = -1;
    slot.read(OBSERVED, &mut |row| {
        time = row.try_into().map_or(-1, i64::from_be_bytes)
    })?;
    Ok(time)
}

fn entries(slot: &StoreSlot, key: &[u8]) -> Result<Vec<StoredVersion>, OperatorError> {
    let mut entries = Some(Vec::new());
    slot.read(&row_key(key), &mut |row| entries = decode(row))?;
    entries.ok_or_else(|| {
        OperatorError::Corrupt(format!("damaged history in store {}", slot.spec.name))
    })
}

/// Keys get a byte in front, so that none is empty.
fn row_key(key: &[u8]) -> Vec<u8> {
    [&[1], key].concat()
}

/// Undoes [`row_key`]; `None` for the row of the store's highest time.
pub(super) fn record_key(row_key: &[u8]) -> Option<&[u8]> {
    row_key.get(1..)
}

fn decode(mut row: &[u8]) -> Option<Vec<StoredVersion>> {
    let mut entries = Vec::new();
    while let Some((time, rest)) = row.split_first_chunk() {
        let (value, rest) = read_nullable(rest)?;
        entries.push((i64::from_be_bytes(*time), value.map(<[u8]>::to_vec)));
        row = rest;
    }
    row.is_empty().then_some(entries)
}

fn encode(entries: &[StoredVersion]) -> Vec<u8> {
    let mut row = Vec::new();
    for (time, value) in entries {
        row.extend_from_slice(&time.to_be_bytes());
        row.extend_from_slice(
            &value
                .as_ref()
                .map_or(-1, |value| value.len() as i32)
                .to_be_bytes(),
        );
        row.extend_from_slice(value.as_deref().unwrap_or_default());
    }
    row
}

/// Puts a value into a key's history. Returns up to when it is valid, or [`NOT_PUT`] or
/// [`VALID_TO_UNDEFINED`].
pub(crate) fn put(
    slot: &StoreSlot,
    key: &[u8],
    value: Option<&[u8]>,
    timestamp: i64,
    retention_ms: i64,
) -> Result<i64, OperatorError> {
    let observed = observed(slot)?;
    // The retention counts back from the store's highest timestamp. Behind a repartition topic the
    // watermark limits that, since a slower upstream task may still send older records.
    if timestamp < observed.min(slot.watermark()).saturating_sub(retention_ms) {
        return Ok(NOT_PUT);
    }

    let mut entries = entries(slot, key)?;
    let position = entries.partition_point(|(time, _)| *time < timestamp);
    // A version with the same timestamp is replaced.
    if entries
        .get(position)
        .is_some_and(|(time, _)| *time == timestamp)
    {
        entries.remove(position);
    }
    let valid_to = entries
        .get(position)
        .map_or(VALID_TO_UNDEFINED, |(time, _)| *time);
    entries.insert(position, (timestamp, value.map(<[u8]>::to_vec)));

    let observed = observed.max(timestamp);
    cut_off(&mut entries, observed.min(slot.watermark()), retention_ms);

    let mut contents = slot.contents.borrow_mut();
    // A versioned store always has this kind of contents.
    let Contents::Rows(table, _) = &mut *contents else {
        return Ok(NOT_PUT);
    };
    table
        .put(&row_key(key), Some(&encode(&entries)))
        .map_err(storage)?;
    table
        .put(OBSERVED, Some(&observed.to_be_bytes()))
        .map_err(storage)?;
    Ok(valid_to)
}

/// Like Kafka's segments, this keeps old versions a while longer than it must.
const KEPT_LONGER_MS: i64 = 2000;

fn cut_off(entries: &mut Vec<StoredVersion>, observed: i64, retention_ms: i64) {
    let oldest = observed
        .saturating_sub(retention_ms)
        .saturating_sub(retention_ms.max(KEPT_LONGER_MS));
    // A version is valid until the next one begins, so its successor's time decides.
    let expired = entries
        .iter()
        .skip(1)
        .take_while(|(valid_from, _)| *valid_from < oldest)
        .count();
    entries.drain(..expired);
}

/// The newest version, if the key is not deleted.
pub(crate) fn latest(
    slot: &StoreSlot,
    key: &[u8],
) -> Result<Option<(i64, Vec<u8>)>, OperatorError> {
    let newest = entries(slot, key)?.pop();
    Ok(newest.and_then(|(time, value)| Some((time, value?))))
}

/// The version that was valid at a time, and up to when.
pub(crate) fn as_of(
    slot: &StoreSlot,
    key: &[u8],
    time: i64,
    retention_ms: i64,
) -> Result<Option<Version<Vec<u8>>>, OperatorError> {
    let mut entries = entries(slot, key)?;
    let after = entries.partition_point(|(from, _)| *from <= time);
    let valid_to = entries.get(after).map(|(from, _)| *from);
    let observed = observed(slot)?.min(slot.watermark());
    let is_expired = time < observed.saturating_sub(retention_ms) && valid_to.is_some();
    if after == 0 || is_expired {
        return Ok(None);
    }

    let (valid_from, value) = entries.swap_remove(after - 1);
    Ok(value.map(|value| Version {
        value,
        valid_from,
        valid_to,
    }))
}

/// All versions of a key.
pub(crate) fn of_key(slot: &StoreSlot, key: &[u8]) -> Result<Vec<Version<Vec<u8>>>, OperatorError> {
    Ok(versions(&entries(slot, key)?).collect())
}

fn versions(entries: &[StoredVersion]) -> impl Iterator<Item = Version<Vec<u8>>> {
    entries
        .iter()
        .enumerate()
        .filter_map(|(i, (valid_from, value))| {
            let valid_to = entries.get(i + 1).map(|(from, _)| *from);
            Some(Version {
                value: value.clone()?,
                valid_from: *valid_from,
                valid_to,
            })
        })
}

/// All versions of all keys.
pub(crate) fn all(slot: &StoreSlot) -> Result<Vec<KeyVersion>, OperatorError> {
    let mut found = Vec::new();
    let contents = slot.contents.borrow();
    let Contents::Rows(table, _) = &*contents else {
        return Ok(found);
    };

    let mut visit = |key: &[u8], row: &[u8]| {
        let Some((_, key)) = key.split_first() else {
            return true;
        };
        let entries = decode(row).unwrap_or_default();
        found.extend(versions(&entries).map(|version| (key.to_vec(), version)));
        true
    };
    table
        .scan(
            std::ops::Bound::Unbounded,
            std::ops::Bound::Unbounded,
            /* backwards */ false,
            &mut visit,
        )
        .map_err(storage)?;
    drop(contents);
    Ok(found)
}
