//! How a replica with missing offsets follows its leader.

use std::sync::atomic::Ordering::Relaxed;

use klamm_log::Log;

use super::Partition;

/// What a follower does about a hole in its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GapPolicy {
    /// It has just started, and is in no ISR. It asks from the hole on, and so stays out until the hole is repaired.
    /// Under a leader that serves no repairs, it truncates there and fetches again.
    Wait,
    /// It follows at its log end while the hole is repaired. It may be in the ISR, and the records behind the hole
    /// were acknowledged on that basis.
    Keep,
    /// It leaves the ISR, truncates and fetches again, because no repair can join the two logs.
    Refetch,
}

impl Partition {
    pub(crate) fn gap_policy(&self) -> GapPolicy {
        *self.gap_policy.lock()
    }

    pub(crate) fn set_gap_policy(&self, policy: GapPolicy) {
        *self.gap_policy.lock() = policy;
    }

    /// Returns the offset of a hole from which this follower asks its leader, in place of its log end.
    pub(super) fn gap_to_ask_from(&self, log: &Log) -> Option<i64> {
        log.first_missing_offset()
            .filter(|_| self.gap_policy() != GapPolicy::Keep)
    }

    /// Whether this follower asks its leader from a hole.
    pub(crate) fn has_gap(&self) -> bool {
        self.gap_to_ask_from(&self.log.load()).is_some()
    }

    /// Notes that segments were replaced, and wakes the requests that have waited for them.
    pub(crate) fn note_repair(&self) {
        self.hints.clear();
        self.wake_all();
    }

    /// Notes that the coordinator of this partition, which began to lead in `leader_epoch`, cannot replay a record.
    pub(crate) fn note_load_failure(&self, leader_epoch: i32, cause: String) {
        *self.load_failure.lock() = Some((leader_epoch, cause));
    }

    /// Returns why the coordinator of this partition serves nobody, for as long as this broker leads it.
    pub(crate) fn load_failure(&self) -> Option<String> {
        let (leader_epoch, cause) = self.load_failure.lock().clone()?;
        self.leadership().lasts_since(leader_epoch).then_some(cause)
    }

    /// Notes that tiered storage lacks some of the offsets below `end_offset`, and so cannot replace them.
    pub(crate) fn note_missing_in_tier(&self, end_offset: i64) {
        self.missing_in_tier_below.store(end_offset, Relaxed);
    }

    /// Whether tiered storage may have the offsets below `end_offset`. Their segments are then evicted.
    pub(crate) fn may_be_in_tier(&self, end_offset: i64) -> bool {
        self.log().config().is_tiered && end_offset > self.missing_in_tier_below.load(Relaxed)
    }
}
