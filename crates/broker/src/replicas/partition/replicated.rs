//! The offset below which every assigned replica has all records. Compaction removes tombstones and
//! transaction markers only there, since a replica that misses one keeps deleted or aborted records for good.
//!
//! The leader knows the offset from its followers' fetches, and tells it in its answers to them. It is kept in
//! memory only, so a replica that has just started removes nothing.

use std::sync::atomic::Ordering::Relaxed;

use klamm_records::batches;

use super::{FetchedRecords, Partition};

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

    /// Returns each follower outside the ISR, with the number of offsets in which compaction waits for it.
    pub(crate) fn held_back_offsets(&self) -> Vec<(i32, i64)> {
        let high_watermark = self.high_watermark();
        let log_start = self.log_start_offset();
        let count = |(id, offset): (i32, i64)| {
            (
                id,
                high_watermark - offset.max(log_start).min(high_watermark),
            )
        };
        self.as_leader(|leader| leader.held_below(high_watermark).map(count).collect())
            .unwrap_or_default()
    }

    /// Returns what an answer to a follower says of it.
    pub(super) fn replicated_offset_to_tell(&self) -> i64 {
        if self.settings.load().log.compact {
            self.replicated_offset_as_leader().unwrap_or(0)
        } else {
            UNTOLD
        }
    }

    pub(crate) fn note_replicated_offset(&self, told: i64) {
        self.told_replicated_offset.store(told, Relaxed);
    }

    /// Whether compaction has overtaken this follower at a leader that does not wait for replicas. A tombstone or a
    /// marker may be gone then, while this log still has the records that it was meant for.
    ///
    /// A first copy has no such records, unless it takes longer than `delete.retention.ms`.
    pub(crate) fn may_have_missed_tombstones(&self, fetched: FetchedRecords<'_>) -> bool {
        let log = self.log();
        if self.told_replicated_offset.load(Relaxed) != UNTOLD || !log.config().compact {
            return false;
        }

        let mut next_offset = log.log_end_offset();
        if next_offset >= fetched.high_watermark {
            self.is_first_copy.store(false, Relaxed);
            return false;
        }
        if next_offset <= log.log_start_offset() {
            self.is_first_copy.store(true, Relaxed);
        }

        // Above the high watermark nothing is compacted here. An exact mirror copies holes to there.
        let has_hole = batches(fetched.records).flatten().any(|batch| {
            let header = batch.header();
            let expected = std::mem::replace(&mut next_offset, header.next_offset());
            let is_thinned = i64::from(header.count) < header.next_offset() - header.base_offset;
            expected < fetched.high_watermark && (header.base_offset > expected || is_thinned)
        });
        has_hole && !self.is_first_copy.load(Relaxed)
    }

    fn replicated_offset_as_leader(&self) -> Option<i64> {
        self.as_leader(|leader| leader.replicated_offset(self.high_watermark()))
    }
}
