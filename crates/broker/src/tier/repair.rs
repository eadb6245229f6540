//! Fills the holes of a suspect replica with the batches that the remote store has.
//!
//! Invariant: the repair of a tiered partition gives no offsets up before this has found that the store lacks them.
//!
//! A hole is a range of offsets that the local log has lost to damage. A span is a range of offsets with the remote
//! segment that has them. An `Offer` has batches for a hole, which the log checks before it takes them.

use std::sync::Arc;

use klamm_layout::store::StoreError;
use klamm_log::remote::SegmentReader;
use klamm_log::{Filled, Hole, Offer};
use klamm_records::{AnyBatch, any_batches};
use klamm_replica::tier::Span;

use super::{Tier, TierError};
use crate::limits::REPAIR_FETCH_BYTES;
use crate::replicas::partition::Partition;
use crate::replicas::repair;

impl Tier {
    /// Repairs each hole from its start on, until the store lacks some offsets. The catalog must be current.
    pub(super) async fn repair(&self, partition: &Partition) -> Result<(), TierError> {
        let mut missing = Vec::new();
        let mut passed_to = i64::MIN;
        loop {
            let holes = partition.log().repair().holes();
            let Some(hole) = holes.into_iter().find(|hole| hole.offsets.end > passed_to) else {
                return Ok(());
            };

            // A later hole may be filled while an earlier one waits for a replica that is down.
            let offsets = hole.offsets.clone();
            if self.lacks_space_for(partition, &hole).await {
                passed_to = offsets.end;
            } else if let Some(end_offset) = self.repair_start(partition, hole).await? {
                missing.push(offsets.start..end_offset.min(offsets.end));
                passed_to = offsets.end;
            }
            // Each repair makes the partition forget these.
            partition.repairs().note_missing_in_tier(missing.clone());
        }
    }

    /// Whether the store has the start of a hole, and the disk has no space for it.
    async fn lacks_space_for(&self, partition: &Partition, hole: &Hole) -> bool {
        let is_stored = self.look(partition, |remote, lineage| {
            remote.spans(hole.offsets.start, lineage).next().is_some()
        });
        is_stored && repair::spare_bytes_for(&self.replicas, partition, hole).await == 0
    }

    /// Fills the start of a hole. If the store cannot, returns the offset up to which it lacks the records.
    async fn repair_start(
        &self,
        partition: &Partition,
        hole: Hole,
    ) -> Result<Option<i64>, TierError> {
        let start = hole.offsets.start;
        let span = self.look(partition, |remote, lineage| {
            remote.spans(start, lineage).next()
        });
        let Some(span) = span else {
            // The store may have the rest of the hole, as when its start has just expired there.
            let copied = self.look(partition, |remote, lineage| {
                remote.first_copied_from(start, lineage)
            });
            return Ok(Some(copied.unwrap_or(i64::MAX)));
        };

        let lacking_to = self.fill(partition, hole, &span).await?;
        Ok(lacking_to.map(|end_offset| end_offset.min(span.offsets.end)))
    }

    /// Fills the start of a hole from one span, and returns `None`. If the span cannot, returns the offset up to which
    /// it lacks the records, which may lie after its end.
    async fn fill(
        &self,
        partition: &Partition,
        hole: Hole,
        span: &Span,
    ) -> Result<Option<i64>, TierError> {
        // A missing object proves a loss only in the cluster's own store, and not in an empty mount point.
        self.recognize_store().await?;
        let offer = match self.offer(partition, &hole, span).await {
            Ok(Some(offer)) => offer,
            Ok(None) => return Ok(Some(span.offsets.end)),
            Err(error @ (StoreError::Missing(_) | StoreError::Damaged { .. })) => {
                tracing::warn!("{}: {error}", partition.name());
                return Ok(Some(span.offsets.end));
            }
            Err(error) => return Err(error.into()),
        };

        let log = Arc::clone(&partition.log());
        let now_ms = self.now_ms();
        let filled = self
            .on_disk(move || log.repair().fill(&hole, &offer, now_ms))
            .await?;
        // The log's invariants are checked even after a failure.
        partition.check_log();
        match filled? {
            Filled::Repaired(offsets) => {
                repair::tell_of_repair(&self.replicas, partition, &offsets, "tiered storage");
                Ok(None)
            }
            Filled::MarkedDirty => {
                let log = Arc::clone(&partition.log());
                let dirs = Arc::clone(self.replicas.log_dirs());
                self.on_disk(move || dirs.checkpointer().checkpoint_cut(&log))
                    .await??;
                Ok(None)
            }
            Filled::Outdated => Err(TierError::Outdated),
            Filled::Lacking(end_offset) => Ok(Some(end_offset)),
            // The batches are of another history, or could bring back a deleted key or an aborted record.
            Filled::Diverged | Filled::Unsafe | Filled::Uncommitted => Ok(Some(span.offsets.end)),
        }
    }

    /// Returns the store's first batches of a hole, up to a damaged one. `None` if it has none.
    async fn offer(
        &self,
        partition: &Partition,
        hole: &Hole,
        span: &Span,
    ) -> Result<Option<Offer>, StoreError> {
        let objects = self.objects(partition, &span.segment);
        let offsets = hole.offsets.start..span.offsets.end.min(hole.offsets.end);
        let mut reader = SegmentReader::new(&objects, &self.state.cache);
        let Some(found) = reader.batches(offsets, REPAIR_FETCH_BYTES as u64).await? else {
            return Ok(None);
        };

        let mut batches = found.pieces.concat();
        let mut length = 0;
        let mut end_offset = hole.offsets.start;
        for batch in any_batches(&batches)
            .map_while(Result::ok)
            .take_while(is_intact)
        {
            // The store cannot tell compaction from a loss, or from damage to a base offset.
            if matches!(&batch, AnyBatch::V2(batch) if batch.header().base_offset > end_offset) {
                break;
            }
            length += batch.bytes().len();
            end_offset = batch.last_offset() + 1;
        }

        if length == 0 {
            // The damage may be in the batch's own last offset, so the next intact batch says where it ends.
            let next = any_batches(&batches).map_while(Result::ok).find(is_intact);
            let lacking_to = match next {
                Some(AnyBatch::V2(batch)) => batch.header().base_offset.min(found.end_offset),
                _ => found.end_offset,
            };
            return Ok(Some(Offer {
                is_lacking: true,
                // At least the first offset is lacking, whatever the damaged bytes say.
                end_offset: lacking_to.max(hole.offsets.start + 1),
                ..Offer::default()
            }));
        }
        batches.truncate(length);

        // The log compares the witness's leader epoch (-1 for none) with its own, to detect another history. A span is
        // of this log's history and has only committed records, so the witness is taken from the log itself.
        let log = partition.log();
        let witness_offset = hole.offsets.end.min(log.log_end_offset() - 1);
        Ok(Some(Offer {
            batches,
            end_offset,
            witness_offset,
            witness_epoch: log.epoch_for_offset(witness_offset).unwrap_or(-1),
            high_watermark: end_offset,
            ..Offer::default()
        }))
    }
}

fn is_intact(batch: &AnyBatch<'_>) -> bool {
    batch.check_crc().is_ok()
}
