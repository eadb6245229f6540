//! Fills the holes of a suspect replica with the batches that the remote store has.
//!
//! Invariant: the repair of a tiered partition gives no offsets up before this has found that the store lacks them.

use std::sync::Arc;

use klamm_log::remote::{SegmentReader, StoreError};
use klamm_log::{Filled, Hole, Offer};
use klamm_replica::tier::Span;

use super::{Tier, TierError};
use crate::limits::REPAIR_FETCH_BYTES;
use crate::replicas::partition::Partition;
use crate::replicas::repair;

impl Tier {
    /// Repairs from the first hole on, until the store lacks some offsets. The catalog must be current.
    pub(super) async fn repair(&self, partition: &Partition) -> Result<(), TierError> {
        while let Some(hole) = partition.log().holes().into_iter().next() {
            let start = hole.offsets.start;
            let span = self.look(partition, |remote, lineage| {
                remote.spans(start, lineage).next()
            });
            let Some(span) = span else {
                // The store may have the rest of the hole, as when its start has just expired there.
                let copied = self.look(partition, |remote, lineage| {
                    remote.first_copied_from(start, lineage)
                });
                let end = copied.unwrap_or(i64::MAX).min(hole.offsets.end);
                partition.note_missing_in_tier(start..end);
                return Ok(());
            };

            let offsets = start..span.offsets.end.min(hole.offsets.end);
            if !self.fill(partition, hole, &span).await? {
                partition.note_missing_in_tier(offsets);
                return Ok(());
            }
        }
        Ok(())
    }

    /// Returns false if the store's copy is of no use for the start of the hole.
    async fn fill(
        &self,
        partition: &Partition,
        hole: Hole,
        span: &Span,
    ) -> Result<bool, TierError> {
        // An empty mount point has no objects either.
        self.recognize_store().await?;
        let offer = match self.offer(partition, &hole, span).await {
            Ok(Some(offer)) => offer,
            Ok(None) => return Ok(false),
            Err(error @ (StoreError::Missing(_) | StoreError::Damaged { .. })) => {
                tracing::warn!("{}: {error}", partition.name());
                return Ok(false);
            }
            Err(error) => return Err(error.into()),
        };

        let log = Arc::clone(&partition.log());
        let now_ms = self.now_ms();
        let filled = self
            .on_disk(move || log.fill(&hole, &offer, now_ms))
            .await?;
        partition.check_log();
        match filled? {
            Filled::Repaired(offsets) => {
                repair::tell_of_repair(&self.replicas, partition, &offsets, "tiered storage");
                Ok(true)
            }
            Filled::Outdated => Err(TierError::Outdated),
            Filled::Lacking(_) | Filled::Diverged | Filled::Unsafe => Ok(false),
        }
    }

    /// Returns the store's first batches of a hole. `None` if it has none, or they are damaged.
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

        let batches = found.pieces.concat();
        let is_intact = klamm_records::any_batches(&batches)
            .all(|batch| batch.is_ok_and(|batch| batch.check_crc().is_ok()));
        if !is_intact {
            return Ok(None);
        }

        // A span is of this log's history, and has only committed records.
        let log = partition.log();
        let witness_offset = hole.offsets.end.min(log.log_end_offset() - 1);
        Ok(Some(Offer {
            batches,
            end_offset: found.end_offset,
            witness_offset,
            witness_epoch: log.epoch_for_offset(witness_offset).unwrap_or(-1),
            high_watermark: found.end_offset,
            ..Offer::default()
        }))
    }
}
