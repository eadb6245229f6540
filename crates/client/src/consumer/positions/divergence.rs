//! Log truncation (KIP-320): the leader's log diverges from the records that were read.
//!
//! A fetch names the leader epoch of the batch before its offset. A leader whose log has another batch there
//! answers with the offset at which the logs diverge, and without records.
//!
//! A partition's `position` is the offset to deliver next, and `fetch_offset` the one to fetch next. The records
//! between them are buffered. `leader_epoch` and `fetched_epoch` are the epochs of the batches before these offsets.

use super::Positions;
use crate::TopicPartition;
use crate::config::AutoOffsetReset;

/// The largest epoch of the leader's log that is not above the one named, and where it ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EpochEnd {
    pub(crate) epoch: i32,
    pub(crate) end_offset: i64,
}

impl Positions {
    /// Handles a leader's log that diverges from the one that was fetched. The buffered records are
    /// dropped, unless all lie before `end`. If even the position is past `end`, the leader has
    /// other records in place of some that were delivered. The partition then continues at `end`,
    /// or reports an error with `auto.offset.reset=none`.
    pub(crate) fn diverged(
        &mut self,
        partition: &TopicPartition,
        version: u64,
        end: EpochEnd,
        now_ms: i64,
    ) {
        // A seek since the fetch has changed the version, and the answer is then obsolete.
        let is_asked = self
            .states
            .get(partition)
            .is_some_and(|state| state.version == version);
        if !is_asked {
            return;
        }

        // The partition may be fetched again at once.
        self.retry(partition, version, /* at_ms */ 0);
        let EpochEnd { epoch, end_offset } = end;
        match self.states.get_mut(partition) {
            // Nothing that was fetched is cut off. Only the epoch that the fetch named has to be corrected.
            Some(state) if state.fetch_offset <= end_offset => {
                state.fetched_epoch = epoch;
                return;
            }
            _ => self.drop_buffered(partition),
        }

        // The state is still there. It is only borrowed again after `drop_buffered`.
        let Some(state) = self.states.get_mut(partition) else {
            return;
        };
        state.fetch_offset = state.position;
        state.fetched_epoch = state.leader_epoch;
        // The partition's known end was that of the former log.
        state.end.forget();
        if state.position <= end_offset {
            return;
        }

        if self.limits.reset == AutoOffsetReset::None {
            return self.out_of_range(partition, version, now_ms);
        }
        // `start_from` may count all records before the new start as processed, and a commit would then skip some.
        let processed = state.processed.min(end_offset);
        state.start_from(end_offset, epoch);
        state.processed = processed;
    }
}
