//! A share partition's records as ranges, for people and for copies of the group's state.
//!
//! A record is described as finished only once that is stored, so a copy never skips a record that this leader may
//! still deliver again.

use super::in_flight::Run;
use super::partition::SharePartition;
use super::record_state::RecordState;

/// Consecutive records in one state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DescribedRange {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset.
    pub last_offset: i64,
    /// Finished records are all `Archived`, however they have ended.
    pub state: RecordState,
    /// How often the records were delivered; 0 for finished ones.
    pub delivery_count: i16,
    /// The time that is left of their back-off.
    pub wait_ms: i64,
}

impl SharePartition {
    /// Returns the records from the start offset on that were ever delivered, in the order of their offsets.
    #[must_use]
    pub fn describe(&self, now_ms: i64) -> Vec<DescribedRange> {
        let mut ranges = Vec::new();
        let mut end_offset = self.start_offset;
        for (first, run) in self.in_flight.iter() {
            // The offsets between two runs are not in the log.
            if end_offset < first {
                push(&mut ranges, DescribedRange::finished(end_offset, first - 1));
            }
            end_offset = run.last + 1;

            let is_untouched = run.state == RecordState::Available && run.delivery_count == 0;
            if !is_untouched {
                push(&mut ranges, DescribedRange::of(first, run, now_ms));
            }
        }
        ranges
    }

    /// Returns whether so many records are in flight that no new one is delivered.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.room_for_new() <= 0
    }
}

impl DescribedRange {
    fn finished(first_offset: i64, last_offset: i64) -> Self {
        Self {
            first_offset,
            last_offset,
            state: RecordState::Archived,
            delivery_count: 0,
            wait_ms: 0,
        }
    }

    fn of(first_offset: i64, run: &Run, now_ms: i64) -> Self {
        if run.is_finished() {
            return Self::finished(first_offset, run.last);
        }

        // A change that is not stored yet may be undone, and its member then holds the records again.
        let is_provisional = run.write.is_some();
        let until_ms = if is_provisional {
            None
        } else {
            run.waits_until_ms
        };
        Self {
            first_offset,
            last_offset: run.last,
            state: if is_provisional {
                RecordState::Acquired
            } else {
                run.state
            },
            delivery_count: run.delivery_count,
            wait_ms: until_ms.map_or(0, |until_ms| (until_ms - now_ms).max(0)),
        }
    }

    fn is_continued_by(&self, next: &Self) -> bool {
        self.last_offset + 1 == next.first_offset
            && self.state == next.state
            && self.delivery_count == next.delivery_count
            && self.wait_ms == next.wait_ms
    }
}

fn push(ranges: &mut Vec<DescribedRange>, range: DescribedRange) {
    match ranges.last_mut() {
        Some(last) if last.is_continued_by(&range) => last.last_offset = range.last_offset,
        _ => ranges.push(range),
    }
}
