//! Log truncation (KIP-320): the leader's log diverges from the records that were read.
//!
//! A fetch names the leader epoch of the batch before its offset. A leader whose log has another batch there
//! answers with the offset at which the logs diverge, and without records.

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
        let is_asked = self
            .states
            .get(partition)
            .is_some_and(|state| state.version == version);
        if !is_asked {
            return;
        }

        self.retry(partition, version, 0);
        let EpochEnd { epoch, end_offset } = end;
        match self.states.get_mut(partition) {
            Some(state) if state.fetch_offset <= end_offset => {
                state.fetched_epoch = epoch;
                return;
            }
            _ => self.drop_buffered(partition),
        }

        let Some(state) = self.states.get_mut(partition) else {
            return;
        };
        state.fetch_offset = state.position;
        state.fetched_epoch = state.leader_epoch;
        state.end.forget();
        if state.position <= end_offset {
            return;
        }

        if self.limits.reset == AutoOffsetReset::None {
            return self.out_of_range(partition, version, now_ms);
        }
        let processed = state.processed.min(end_offset);
        state.start_from(end_offset, epoch);
        state.processed = processed;
    }
}
