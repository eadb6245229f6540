//! Finds the aborted transactions that a `read_committed` fetch must return.
//!
//! A marker may be in any later segment, so in a log without aborts the search reaches the log end.
//! Each segment view remembers its longest run of empty transaction indexes, which later searches skip.
//! A roll keeps that run, and a large log finds it when it is opened.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};

use klamm_layout::names::{FileKind, parse_file_name};

use super::{Log, floor};
use crate::bounds::ABORT_SURVEY_SEGMENTS_MIN;
use crate::error::StorageError;
use crate::index::AbortedTransaction;
use crate::segment::Segment;

/// Remembering a shorter run would save nothing.
const RUN_SEGMENTS_MIN: usize = 3;

/// Consecutive segments of a view whose transaction indexes are empty.
#[derive(Clone, Debug, Default)]
pub(super) struct AbortFreeRun {
    positions: Range<usize>,
    /// The log's transaction index version from before the indexes were read. The run is valid only
    /// while that is unchanged.
    version: u64,
}

/// Finds the segments without a transaction index in one directory listing. Otherwise the first
/// search would look up the file of each. Call it before other threads can use the log.
pub(super) fn survey(log: &Log) {
    if log.segments.count() < ABORT_SURVEY_SEGMENTS_MIN {
        return;
    }
    // The survey only saves time. Without it, a search looks up the files and reports any error.
    let Ok(entries) = log.home.disk().list(&log.home.path()) else {
        return;
    };
    let indexed_offsets: BTreeSet<i64> = entries
        .iter()
        .filter_map(|entry| parse_file_name(&entry.name))
        .filter(|(_, kind, _)| *kind == FileKind::TransactionIndex)
        .map(|(base_offset, ..)| base_offset)
        .collect();

    let segments = log.segments.load();
    let version = log.home.transaction_index_version();
    let mut run_start = 0;
    let mut longest: Range<usize> = 0..0;
    for (position, segment) in segments.iter().enumerate() {
        let end = position + 1;
        let is_empty = !indexed_offsets.contains(&segment.base_offset())
            && segment.transaction_index().note_missing_file();
        if !is_empty {
            run_start = end;
        } else if end - run_start > longest.len() {
            longest = run_start..end;
        }
    }

    *segments.abort_free.lock() = AbortFreeRun {
        positions: longest,
        version,
    };
}

/// Returns the aborted transactions with records among `offsets`, in the order of their markers.
pub(super) fn find(
    log: &Log,
    offsets: Range<i64>,
) -> Result<Vec<AbortedTransaction>, StorageError> {
    let segments = log.segments.load();
    let version = log.home.transaction_index_version();
    let mut position = floor(&segments, offsets.start);

    let mut known = 0..0;
    if segments.len() - position >= RUN_SEGMENTS_MIN {
        let run = segments.abort_free.lock().clone();
        if run.version == version {
            known = run.positions;
        }
    }

    let mut found = Vec::new();
    let mut run_start = position;
    let mut longest = known.clone();
    while let Some(segment) = segments.get(position) {
        if known.contains(&position) {
            run_start = run_start.min(known.start);
            position = known.end;
        } else if segment.transaction_index().is_empty()? {
            position += 1;
        } else if collect(segment, &offsets, &mut found)?.is_break() {
            break;
        } else {
            position += 1;
            run_start = position;
        }

        if position - run_start > longest.len() {
            longest = run_start..position;
        }
    }

    if longest != known && longest.len() >= RUN_SEGMENTS_MIN {
        *segments.abort_free.lock() = AbortFreeRun {
            positions: longest,
            version,
        };
    }
    Ok(found)
}

/// Adds the entries of one segment, and breaks if no later segment can have any.
fn collect(
    segment: &Segment,
    offsets: &Range<i64>,
    found: &mut Vec<AbortedTransaction>,
) -> Result<ControlFlow<()>, StorageError> {
    segment
        .transaction_index()
        .visit_from(offsets.start, |entry| {
            if entry.first_offset < offsets.end {
                found.push(entry);
            }
            // Every transaction that began below the end of `offsets` had ended by this marker.
            if entry.last_stable_offset >= offsets.end {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::AbortFreeRun;
    use crate::log::segment_list::SegmentList;
    use crate::log::segment_list::tests::empty_segments;

    #[test]
    fn a_roll_keeps_the_run_and_a_deletion_forgets_it() {
        let all = empty_segments(5);
        let list = SegmentList::new(all[..4].to_vec());
        *list.load().abort_free.lock() = AbortFreeRun {
            positions: 1..4,
            version: 7,
        };

        list.push(Arc::clone(&all[4]));
        let run = list.load().abort_free.lock().clone();
        assert_eq!((run.positions, run.version), (1..4, 7));

        list.publish(all[1..].to_vec());
        let run = list.load().abort_free.lock().clone();
        assert!(run.positions.is_empty());
    }
}
