//! How far share groups have come in their partitions, for the metrics of their lag.

use super::ShareStateShard;
use super::state::{SharePartitionState, ShareStateKey};

/// The delivery states of finished records: acknowledged and archived.
const FINISHED: [i8; 2] = [2, 4];

/// A share group's progress in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareProgress {
    /// The first offset that is not known to be finished.
    pub first_unfinished_offset: i64,
    /// How many later records are finished.
    pub finished_count: i64,
}

impl ShareStateShard {
    /// Returns the progress of each share partition that has begun.
    pub fn progress(&self) -> impl Iterator<Item = (&ShareStateKey, ShareProgress)> {
        self.states
            .iter()
            .filter(|(_, state)| state.start_offset >= 0)
            .map(|(key, state)| (&**key, state.progress()))
    }
}

impl SharePartitionState {
    /// The stored start offset is the one from before the last write, so it often names a finished record.
    fn progress(&self) -> ShareProgress {
        let finished_count = i64::from(self.delivery_complete_count.max(0));

        let mut first_unfinished_offset = self.start_offset;
        for batch in &self.batches {
            if batch.first_offset > first_unfinished_offset
                || !FINISHED.contains(&batch.delivery_state)
            {
                break;
            }
            first_unfinished_offset = batch.last_offset + 1;
        }

        // Aborted records are counted as finished, but have no batch.
        let stored_end = self
            .batches
            .last()
            .map_or(self.start_offset, |last| last.last_offset + 1);
        if finished_count >= stored_end - self.start_offset {
            first_unfinished_offset = stored_end;
        }

        let passed_count = first_unfinished_offset - self.start_offset;
        ShareProgress {
            first_unfinished_offset,
            finished_count: (finished_count - passed_count).max(0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ShareStateBatch;

    fn progress(delivery_complete_count: i32, batches: &[(i64, i64, i8)]) -> (i64, i64) {
        let batches =
            batches.iter().map(
                |&(first_offset, last_offset, delivery_state)| ShareStateBatch {
                    first_offset,
                    last_offset,
                    delivery_state,
                    delivery_count: 1,
                },
            );
        let state = SharePartitionState {
            start_offset: 10,
            delivery_complete_count,
            batches: batches.collect(),
            ..SharePartitionState::default()
        };
        let progress = state.progress();
        (progress.first_unfinished_offset, progress.finished_count)
    }

    #[test]
    fn the_oldest_record_is_the_first_that_is_not_finished() {
        assert_eq!(progress(0, &[]), (10, 0));
        assert_eq!(progress(5, &[(10, 14, 2)]), (15, 0));
        assert_eq!(
            progress(6, &[(10, 11, 2), (12, 12, 0), (13, 16, 4)]),
            (12, 4)
        );
        assert_eq!(progress(4, &[(11, 14, 2)]), (10, 4), "a member holds 10");
        assert_eq!(
            progress(5, &[(10, 11, 2), (13, 14, 2)]),
            (15, 0),
            "12 is aborted"
        );
    }
}
