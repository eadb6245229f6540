//! Session stores.
//!
//! Key: the record's key, 8 bytes of session end, 8 bytes of session start. A session is kept by
//! its end.

use std::ops::Bound;

use super::blob::Blob;
use super::rows::Segments;
use super::slot::{Contents, StoreSlot, storage};
use crate::error::OperatorError;
use crate::windows::Window;

/// A row of a session store, taken apart.
pub(crate) struct SessionEntry {
    pub key: Blob,
    pub window: Window,
    pub row: Blob,
}

pub(crate) fn row_key(key: &[u8], window: Window) -> Blob {
    let mut suffix = [0; 16];
    suffix[..8].copy_from_slice(&window.end.to_be_bytes());
    suffix[8..].copy_from_slice(&window.start.to_be_bytes());
    Blob::with_suffix(key, suffix)
}

/// Splits a store's key into the record's key and the session.
pub(crate) fn split(row_key: &[u8]) -> Option<(&[u8], Window)> {
    let (rest, start) = row_key.split_last_chunk()?;
    let (key, end) = rest.split_last_chunk()?;
    Some((
        key,
        Window {
            start: i64::from_be_bytes(*start),
            end: i64::from_be_bytes(*end),
        },
    ))
}

/// A key's sessions that end at `end_min` or later and start at `start_max` or earlier, in the
/// order of their ends.
pub(crate) fn find(
    slot: &StoreSlot,
    key: &[u8],
    end_min: i64,
    start_max: i64,
) -> Result<Vec<SessionEntry>, OperatorError> {
    let low = row_key(
        key,
        Window {
            start: 0,
            end: end_min.max(0),
        },
    );
    let high = row_key(
        key,
        Window {
            start: i64::MAX,
            end: i64::MAX,
        },
    );
    let keys = (Bound::Included(&low[..]), Bound::Included(&high[..]));
    let mut found = scan(slot, (end_min.max(0), i64::MAX), keys, Segments::earliest)?;
    found.retain(|found| *found.key == *key && found.window.start <= start_max);
    Ok(found)
}

/// All keys' sessions that end within the times, in the order of their ends, then starts, then
/// keys.
pub(crate) fn ended(
    slot: &StoreSlot,
    times: (i64, i64),
) -> Result<Vec<SessionEntry>, OperatorError> {
    by_end(slot, times, Segments::earliest_closed)
}

/// Returns what [`ended`] returns, and also the sessions past the retention that are still there.
pub(crate) fn closed(
    slot: &StoreSlot,
    times: (i64, i64),
) -> Result<Vec<SessionEntry>, OperatorError> {
    by_end(slot, times, |_| 0)
}

fn by_end(
    slot: &StoreSlot,
    times: (i64, i64),
    earliest: fn(&Segments) -> i64,
) -> Result<Vec<SessionEntry>, OperatorError> {
    let mut found = scan(slot, times, (Bound::Unbounded, Bound::Unbounded), earliest)?;
    found.sort_by(|a, b| {
        (a.window.end, a.window.start, &a.key).cmp(&(b.window.end, b.window.start, &b.key))
    });
    Ok(found)
}

/// All sessions that are kept.
pub(crate) fn all(slot: &StoreSlot) -> Result<Vec<SessionEntry>, OperatorError> {
    scan(
        slot,
        (0, i64::MAX),
        (Bound::Unbounded, Bound::Unbounded),
        Segments::earliest,
    )
}

fn scan(
    slot: &StoreSlot,
    (from, to): (i64, i64),
    keys: (Bound<&[u8]>, Bound<&[u8]>),
    earliest: fn(&Segments) -> i64,
) -> Result<Vec<SessionEntry>, OperatorError> {
    let mut found = Vec::new();
    if let Contents::Segments(segments) = &*slot.contents.borrow() {
        let from = from.max(earliest(segments));
        let mut visit = |row_key: &[u8], row: &[u8]| {
            if let Some((key, window)) = split(row_key)
                && (from..=to).contains(&window.end)
            {
                found.push(SessionEntry {
                    key: key.into(),
                    window,
                    row: row.into(),
                });
            }
        };
        segments
            .scan((from, to), keys, /* backwards */ false, &mut visit)
            .map_err(storage)?;
    }
    Ok(found)
}
