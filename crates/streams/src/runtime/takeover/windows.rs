//! Notices other windows in a store whose description does not specify their type.
//!
//! A row's key has the start of its window but not the end, and its timestamp is that of a record in
//! the window. So the rows of longer windows have timestamps beyond the new end, and those of shorter
//! ones start where no new window does. Tumbling windows do fit hopping and sliding ones, but lack the
//! additional rows that those create.

use std::collections::BTreeSet;

use super::changelog::{Changelog, LoggedRow};
use crate::runtime::StreamsError;
use crate::task::state::{StoreBuilder, window};
use crate::windows::Windows;

/// The places that are read, in offsets before the changelog's end. The last rows of a busy store
/// alone may all be of one window, which fits both sizes by chance.
const SAMPLE_DISTANCES: [i64; 8] = [0, 300, 1_000, 3_000, 10_000, 50_000, 250_000, 1_000_000];
/// A burst of late records can fill a sample with one window and hide its neighbours. So a partial
/// sample must lack the neighbours of this many windows.
const ISOLATED_WINDOWS_MIN: usize = 3;

/// Describes windows, except for their size. The text is stored, so it must never change.
pub(super) fn type_of(windows: Windows) -> String {
    match windows {
        Windows::Time(time) if time.advance_ms == time.size_ms => "tumbling".to_owned(),
        Windows::Time(time) => format!("hopping by {} ms", time.advance_ms),
        Windows::Sliding(_) => "sliding".to_owned(),
        Windows::Unlimited(unlimited) => format!("unlimited from {}", unlimited.start_ms),
    }
}

/// Returns why the stored rows are not of the windows that this version gives the store.
/// `is_described` says that the store has a description with the right size.
pub(super) async fn conflict(
    changelog: &mut Changelog,
    store: &StoreBuilder,
    is_described: bool,
) -> Result<Option<String>, StreamsError> {
    let Some(windows) = store.windows else {
        return Ok(None);
    };

    let mut rows = Vec::new();
    for distance in SAMPLE_DISTANCES {
        if distance < changelog.length() {
            let sample = changelog.sample(distance).await?;
            rows.extend(sample.iter().rev().filter_map(WindowRow::of));
        }
    }

    let finding = misfit(&rows, windows, is_described)
        .or_else(|| missing_windows(&rows, windows, changelog.fits_one_sample()));
    let Some(Finding { reason, is_proven }) = finding else {
        return Ok(None);
    };
    let reason = format!(
        "{reason}, but the topology now needs windows of {} ms, {}",
        windows.size_ms(),
        type_of(windows)
    );
    if !is_proven {
        tracing::warn!(
            store = store.name,
            "the store's window type may have changed: {reason}. If so, the open windows miss earlier records"
        );
    }
    Ok(is_proven.then_some(reason))
}

struct WindowRow {
    start: i64,
    /// `None` for a deletion, which has the time of its cause.
    timestamp: Option<i64>,
}

impl WindowRow {
    fn of(row: &LoggedRow) -> Option<Self> {
        let (_, start) = window::split(&row.key)?;
        Some(Self {
            start,
            timestamp: row.value.is_some().then_some(row.timestamp),
        })
    }

    /// Returns whether the window has a record at least this long after its start.
    fn reaches(&self, offset_ms: i64) -> bool {
        self.timestamp >= Some(self.start.saturating_add(offset_ms))
    }
}

struct Finding {
    reason: String,
    is_proven: bool,
}

/// Finds a row that these windows cannot have written. The newest row comes first.
fn misfit(rows: &[WindowRow], windows: Windows, is_described: bool) -> Option<Finding> {
    let fits = |start: i64, timestamp: i64| match windows {
        Windows::Time(time) => time
            .windows_for(timestamp)
            .any(|window| window.start == start),
        Windows::Sliding(sliding) => timestamp <= start.saturating_add(sliding.difference_ms),
        Windows::Unlimited(unlimited) => start == unlimited.start_ms,
    };
    let live = || {
        rows.iter()
            .filter_map(|row| Some((row.start, row.timestamp?)))
    };
    let (_, newest) = live().next()?;
    let (start, timestamp) = live().find(|(start, timestamp)| !fits(*start, *timestamp))?;

    Some(Finding {
        reason: format!(
            "the store has a window that starts at {start} and contains a record with timestamp {timestamp}"
        ),
        // A described store may still have rows from before a change that was accepted, so only the
        // windows of its newest record are proof.
        is_proven: timestamp == newest || (!is_described && matches!(windows, Windows::Time(_))),
    })
}

/// Finds that the rows lack windows which their records would have created.
fn missing_windows(rows: &[WindowRow], windows: Windows, is_complete: bool) -> Option<Finding> {
    let live = || rows.iter().filter(|row| row.timestamp.is_some());
    live().next()?;

    let (reason, isolated): (_, BTreeSet<i64>) = match windows {
        Windows::Time(time) if time.advance_ms < time.size_ms => {
            let starts = BTreeSet::from_iter(rows.iter().map(|row| row.start));
            let has_next = |start: &i64| starts.contains(&start.saturating_add(time.advance_ms));
            if starts.iter().any(has_next) {
                return None;
            }
            // A record's earlier windows may have been closed, but not its later ones.
            let isolated = live().filter(|row| row.reaches(time.advance_ms));
            (
                "the stored windows do not overlap, as hopping windows would",
                isolated.map(|row| row.start).collect(),
            )
        }
        Windows::Sliding(sliding) => {
            // Each record ends a window, unless that would start before the epoch.
            if live().any(|row| row.start == 0 || row.reaches(sliding.difference_ms)) {
                return None;
            }
            (
                "none of the stored windows ends at a record's timestamp, as sliding windows would",
                live().map(|row| row.start).collect(),
            )
        }
        Windows::Time(_) | Windows::Unlimited(_) => return None,
    };

    let needed = if is_complete { 1 } else { ISOLATED_WINDOWS_MIN };
    Some(Finding {
        reason: reason.to_owned(),
        is_proven: isolated.len() >= needed,
    })
}
