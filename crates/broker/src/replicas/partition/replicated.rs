//! The offset below which every assigned replica has all records. Compaction removes tombstones and
//! transaction markers only there, since a replica that misses one keeps deleted or aborted records for good.
//!
//! The leader knows the offset from its followers' fetches, and tells it in its answers to them. It is kept in
//! memory only, so a replica that has just started removes nothing.

use std::sync::atomic::Ordering::Relaxed;

use super::Partition;

/// In an answer to a follower, the leader does not say: it is Apache Kafka or an older release, or the topic is
/// not compacted.
pub(super) const UNTOLD: i64 = -1;

impl Partition {
    /// Returns the offset below which every replica has all records. `is_isr_whole` says whether the metadata
    /// has all replicas in sync.
    pub(crate) fn replicated_offset(&self, is_isr_whole: impl FnOnce() -> bool) -> i64 {
        if let Some(offset) = self.replicated_offset_as_leader() {
            return offset;
        }
        // Read before the ISR, which may shrink and let it pass a replica.
        let high_watermark = self.high_watermark();
        // The leader's word comes only with news of the partition, and the metadata may lag. Both must agree.
        match self.told_replicated_offset.load(Relaxed) {
            _ if !is_isr_whole() => 0,
            UNTOLD => high_watermark,
            told => told.min(high_watermark),
        }
    }

    /// Returns what an answer to a follower says of it.
    pub(super) fn replicated_offset_to_tell(&self) -> i64 {
        match self.settings.load().log.compact {
            true => self.replicated_offset_as_leader().unwrap_or(0),
            false => UNTOLD,
        }
    }

    pub(crate) fn note_replicated_offset(&self, told: i64) {
        self.told_replicated_offset.store(told, Relaxed);
    }

    fn replicated_offset_as_leader(&self) -> Option<i64> {
        self.as_leader(|leader| leader.replicated_offset(self.high_watermark()))
    }
}
