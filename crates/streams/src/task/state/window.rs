//! Window stores.
//!
//! Key: the record's key, 8 bytes of window start, 4 bytes of sequence number, which is 0 unless a
//! window holds several values of a key.

use std::ops::Bound;

use super::blob::Blob;
use super::builder::StoreKind;
use super::rows::Segments;
use super::slot::{Contents, StoreSlot, storage};
use crate::error::{OperatorError, ProcessResult};
use crate::task::Context;

/// A row of a window store, taken apart.
pub(crate) struct WindowEntry {
    pub key: Blob,
    pub start: i64,
    pub row: Blob,
}

pub(crate) fn row_key(key: &[u8], start: i64, sequence: i32) -> Blob {
    let mut suffix = [0; 12];
    suffix[..8].copy_from_slice(&start.to_be_bytes());
    suffix[8..].copy_from_slice(&sequence.to_be_bytes());
    Blob::with_suffix(key, suffix)
}

/// Splits a store's key into the record's key and the window's start.
pub(crate) fn split(row_key: &[u8]) -> Option<(&[u8], i64)> {
    let (rest, _) = row_key.split_last_chunk::<4>()?;
    let (key, start) = rest.split_last_chunk()?;
    Some((key, i64::from_be_bytes(*start)))
}

/// Puts a row. In stores with several values for a window, null deletes nothing, but is still
/// written to the changelog.
pub(crate) fn put(
    slot: &StoreSlot,
    context: &Context<'_>,
    key: &[u8],
    start: i64,
    row: Option<&[u8]>,
) -> ProcessResult {
    let StoreKind::Window(settings) = slot.spec.kind else {
        return Ok(());
    };
    let sequence = if settings.duplicates {
        slot.next_sequence()
    } else {
        0
    };
    let row_key = row_key(key, start, sequence);

    if settings.duplicates && row.is_none() {
        slot.log_row(context, &row_key, None);
        return Ok(());
    }
    slot.write(context, &row_key, row)
}

/// A key's rows whose windows start within the times, in order, or backwards.
pub(crate) fn fetch(
    slot: &StoreSlot,
    key: &[u8],
    (from, to): (i64, i64),
    backwards: bool,
) -> Result<Vec<WindowEntry>, OperatorError> {
    let from = from.max(0);
    let low = row_key(key, from, 0);
    let high = row_key(key, to, i32::MAX);
    let keys = (Bound::Included(&low[..]), Bound::Included(&high[..]));
    let mut found = scan(slot, (from, to), keys, backwards, Segments::earliest)?;
    found.retain(|found| *found.key == *key);
    Ok(found)
}

/// All keys' rows whose windows start within the times, in the order of time, then key.
pub(crate) fn fetch_all(
    slot: &StoreSlot,
    times: (i64, i64),
) -> Result<Vec<WindowEntry>, OperatorError> {
    by_start(slot, times, Segments::earliest)
}

/// Returns what [`fetch_all`] returns, and also the rows past the retention that are still there.
pub(crate) fn closed(
    slot: &StoreSlot,
    times: (i64, i64),
) -> Result<Vec<WindowEntry>, OperatorError> {
    by_start(slot, times, |_| 0)
}

fn by_start(
    slot: &StoreSlot,
    times: (i64, i64),
    earliest: fn(&Segments) -> i64,
) -> Result<Vec<WindowEntry>, OperatorError> {
    let mut found = scan(
        slot,
        times,
        (Bound::Unbounded, Bound::Unbounded),
        /* backwards */ false,
        earliest,
    )?;
    found.sort_by(|a, b| (a.start, &a.key).cmp(&(b.start, &b.key)));
    Ok(found)
}

fn scan(
    slot: &StoreSlot,
    (from, to): (i64, i64),
    keys: (Bound<&[u8]>, Bound<&[u8]>),
    backwards: bool,
    earliest: fn(&Segments) -> i64,
) -> Result<Vec<WindowEntry>, OperatorError> {
    let mut found = Vec::new();
    if let Contents::Segments(segments) = &*slot.contents.borrow() {
        let from = from.max(earliest(segments));
        let mut visit = |row_key: &[u8], row: &[u8]| {
            if let Some((key, start)) = split(row_key)
                && (from..=to).contains(&start)
            {
                found.push(WindowEntry {
                    key: key.into(),
                    start,
                    row: row.into(),
                });
            }
        };
        segments
            .scan((from, to), keys, backwards, &mut visit)
            .map_err(storage)?;
    }
    Ok(found)
}
