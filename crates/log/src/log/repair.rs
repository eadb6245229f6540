//! Splices the batches of another replica into a hole, or gives the hole up.
//!
//! Replicas roll and compact on their own, so they exchange offsets and not files. The batches
//! become a segment between the two that surround the hole.
//!
//! Two rules keep a splice from resurrecting a deleted key. It is rejected if one log has removed a
//! tombstone or a marker for records that the other may still have. And the result only counts as
//! compacted as far as both logs were, so the cleaner applies the remaining tombstones again.

use std::ops::Range;
use std::sync::Arc;

use klamm_layout::epochs::EpochStart;
use klamm_records::{AnyBatch, BatchBuilder, any_batches};

use super::damage::{DamageKind, DamagedRange};
use super::{Generation, Log, Offer, floor};
use crate::error::StorageError;
use crate::scan::BatchEntry;
use crate::segment::{Replacements, SegmentWriter};

/// Offsets that a log wants from another replica. It lapses when the log is truncated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hole {
    /// The offsets.
    pub offsets: Range<i64>,
    /// The base offset of the segment that fills it. It is lower if the log starts within the hole.
    base_offset: i64,
    /// Whether it is known to have had records.
    pub had_records: bool,
    /// Whether the producer state was built without its records.
    is_gap: bool,
    generation: Generation,
}

/// A checked batch of an [`Offer`], and its bytes.
type OfferedBatch<'o> = (BatchEntry, &'o [u8]);

/// The outcome of applying an [`Offer`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Filled {
    /// The log has these offsets again.
    Repaired(Range<i64>),
    /// The other replica has no records of the hole below this offset.
    Lacking(i64),
    /// The other replica has another history.
    Diverged,
    /// The two logs together could bring back a deleted key or an aborted record.
    Unsafe,
    /// The other replica does not know yet that its records are committed.
    Uncommitted,
    /// The batches are less compacted than the log, so [`Log::compacted_to`] was lowered. The caller
    /// must checkpoint that before it tries again.
    MarkedDirty,
    /// The log has changed since the hole was named.
    Outdated,
}

/// Inspects and repairs a log, and serves the repairs of other replicas.
#[derive(Clone, Copy, Debug)]
pub struct LogRepair<'a> {
    pub(super) log: &'a Log,
}

impl LogRepair<'_> {
    /// Returns the holes. None while a segment is unverified, since its inspection may widen them.
    pub fn holes(&self) -> Vec<Hole> {
        if self.log.damage().end_of(DamageKind::Unverified).is_some() {
            return Vec::new();
        }
        self.known_holes()
    }

    /// Returns the hole before the first local record, as after the removal of the oldest segments.
    pub fn leading_hole(&self) -> Option<Hole> {
        let hole = self.holes().into_iter().next()?;
        let segments = self.log.segments.load();
        let first = segments.iter().find(|segment| segment.size() > 0);
        first
            .is_none_or(|first| first.base_offset() >= hole.offsets.end)
            .then_some(hole)
    }

    fn known_holes(&self) -> Vec<Hole> {
        // The generation is read first, so that a truncation outdates the result.
        let generation = self.log.rewrites.generation();
        let damage = self.log.damage();
        let hole_of = |range: &DamagedRange| Hole {
            offsets: range.offsets.start.max(self.log.log_start_offset())..range.offsets.end,
            base_offset: range.offsets.start,
            had_records: range.is_reported,
            is_gap: damage.is_gap(range),
            generation,
        };
        damage.of_kind(DamageKind::Missing).map(hole_of).collect()
    }

    /// Fills the start of a hole with what another replica offers. Waits for the disk.
    pub fn fill(&self, hole: &Hole, offer: &Offer, now_ms: i64) -> Result<Filled, StorageError> {
        if offer.is_lacking {
            // This log would give the hole up silently, and the other replica would then take it for compacted.
            if offer.is_known_loss && !hole.had_records {
                self.log.damage_tracker().confirm_hole(hole.offsets.start)?;
            }
            return Ok(Filled::Lacking(offer.end_offset));
        }
        if self.has_other_history(hole, offer) {
            return Ok(Filled::Diverged);
        }
        if self.could_revive(hole, offer) {
            return Ok(Filled::Unsafe);
        }
        let (batches, end_offset) = match self.usable_batches(hole, offer) {
            Ok(usable) => usable,
            Err(refusal) => return Ok(refusal),
        };

        let _rewriting = self.log.rewrites.lock();
        if self.log.has_left() || !self.holes().contains(hole) {
            return Ok(Filled::Outdated);
        }
        let clean_to = offer.compacted_to.max(hole.offsets.start);
        if !batches.is_empty() && clean_to < self.log.compacted_to() {
            self.log.compaction.truncate_to(clean_to);
            // A round that is planned already would skip the tombstones.
            self.log.cleaner().interrupt_compaction();
            return Ok(Filled::MarkedDirty);
        }

        // Without batches, compaction has removed all these records from the other replica.
        if !batches.is_empty() && !self.write_segment(hole, &batches, now_ms)? {
            return Ok(Filled::Outdated);
        }

        let mut state = self.log.lock();
        if !self.log.is_in_generation(&state, hole.generation) {
            return Ok(Filled::Outdated);
        }
        let filled = hole.base_offset..end_offset;
        {
            let _revision = self.log.segments.begin_revision();
            self.merge_epochs(&batches, filled.clone());
            // The segment before the hole gives up the aborts that `write_segment` has copied into the new one.
            self.log.drop_later_aborts(&mut state, filled.start)?;
            if hole.is_gap {
                self.log
                    .rebuild_producers(&mut state, filled.start, now_ms)?;
            } else {
                self.log
                    .index_transactions(&mut state, filled.clone(), now_ms)?;
            }
        }
        self.log.epochs.save(&self.log.home, /* sync */ true)?;

        // The hole shrinks last, when its records are durable. It is dropped once it is empty.
        self.log.damage_tracker().change(&state, |damage| {
            damage.resolve(DamageKind::Missing, &filled)
        })?;
        Ok(Filled::Repaired(hole.offsets.start..end_offset))
    }

    /// Lets reads pass over the missing offsets within `offsets`, from the start of their hole on. Returns the losses.
    ///
    /// If no batch follows them, an empty one takes their last offset. Followers and consumers could otherwise never
    /// reach the log's end.
    pub fn give_up_offsets(
        &self,
        offsets: Range<i64>,
        now_ms: i64,
    ) -> Result<Vec<DamagedRange>, StorageError> {
        if self.log.damage().first_missing_offset().is_none() {
            return Ok(Vec::new());
        }

        // The holes are read under this lock, or the empty batch could replace the segment of a repair.
        let _rewriting = self.log.rewrites.lock();
        if self.log.has_left() {
            return self.log.damage_tracker().store_as_lost(offsets);
        }

        let is_at_end = |hole: &Hole| {
            let end = hole.offsets.end;
            end == self.log.log_end_offset() && offsets.start < end && end <= offsets.end
        };
        // An operator may give offsets up before an inspection, which moves no hole's end.
        let last_hole = self.known_holes().pop();
        if let Some(hole) = last_hole.filter(is_at_end) {
            let last_offset = hole.offsets.end - 1;
            let bytes = BatchBuilder::new(last_offset)
                .partition_leader_epoch(self.log.epoch_for_offset(last_offset).unwrap_or(-1))
                .build();
            let entry = BatchEntry::parse(/* position */ 0, &bytes)
                .expect("the builder makes a valid batch");
            if self.write_segment(&hole, &[(entry, &bytes)], now_ms)? {
                // The new segment has taken over the aborts whose markers are lost.
                let mut state = self.log.lock();
                let _revision = self.log.segments.begin_revision();
                self.log.drop_later_aborts(&mut state, hole.base_offset)?;
            }
        }
        self.log.damage_tracker().store_as_lost(offsets)
    }

    fn has_other_history(&self, hole: &Hole, offer: &Offer) -> bool {
        // The offer's witness lies behind this log's end if the hole is the last thing in it.
        if offer.witness_offset >= self.log.log_end_offset() {
            let last = any_batches(&offer.batches).map_while(Result::ok).last();
            return last.is_some_and(|batch| match batch {
                AnyBatch::V2(batch) => {
                    let header = batch.header();
                    self.log.epoch_for_offset(header.base_offset)
                        != Some(header.partition_leader_epoch)
                }
                AnyBatch::Legacy(_) => false,
            });
        }

        let epoch_at = |offset| self.log.epoch_for_offset(offset).unwrap_or(-1);
        let own_epoch = epoch_at(offer.witness_offset);
        // Epochs that were rebuilt from the batches seem to begin right after the gap in which they began.
        let end = hole.offsets.end;
        if hole.is_gap && offer.witness_offset < end && epoch_at(end - 1) != epoch_at(end) {
            return !(own_epoch..=epoch_at(end)).contains(&offer.witness_epoch);
        }
        own_epoch != offer.witness_epoch
    }

    /// Whether one log has removed a tombstone or a marker while the other may still have the records that it was for.
    fn could_revive(&self, hole: &Hole, offer: &Offer) -> bool {
        let Range { start, end } = hole.offsets;
        let own_purged = self.log.purged_offset();

        // The offer's old records, with their tombstone behind the hole.
        let revives_offered = own_purged > end && offer.compacted_to < own_purged;
        // This log's old records, with their tombstone in the hole.
        let revives_own = offer.purged_offset > start
            && start > self.log.log_start_offset()
            && self.log.compacted_to() < end.min(offer.purged_offset);
        revives_offered || revives_own
    }

    /// Returns the offer's batches that fit the hole, and the offset up to which they close it.
    fn usable_batches<'o>(
        &self,
        hole: &Hole,
        offer: &'o Offer,
    ) -> Result<(Vec<OfferedBatch<'o>>, i64), Filled> {
        // The leader epochs within a gap are a guess. So only committed records count, unless the witness lies after
        // the gap, or is from the same leader as the batch there.
        let end = hole.offsets.end;
        let is_from_same_leader = end < self.log.log_end_offset()
            && self.log.epoch_for_offset(end) == Some(offer.witness_epoch);
        let is_proven = !hole.is_gap || offer.witness_offset == end || is_from_same_leader;
        let limit = if is_proven {
            offer.end_offset
        } else {
            offer.end_offset.min(offer.high_watermark)
        };
        let limit = limit.min(end);

        let mut batches = Vec::new();
        let mut end_offset = hole.offsets.start;
        for batch in any_batches(&offer.batches) {
            // A damaged offer says nothing about what the other replica has, so it only counts as outdated.
            let batch = batch
                .ok()
                .filter(|batch| batch.check_crc().is_ok())
                .ok_or(Filled::Outdated)?;
            let entry =
                BatchEntry::parse(/* position */ 0, batch.bytes()).map_err(|_| Filled::Outdated)?;
            // Replicas with the same history have the same batch boundaries.
            if entry.base_offset < hole.base_offset {
                return Err(Filled::Diverged);
            }
            if entry.next_offset() > limit {
                break;
            }
            end_offset = entry.next_offset();
            batches.push((entry, batch.bytes()));
        }

        // An offer ends where its replica lacks records, so compaction has removed the offsets that it skips, whatever
        // `cleanup.policy` is now.
        let is_whole = limit == offer.end_offset.min(end);
        if is_whole {
            end_offset = limit;
        }
        if end_offset > hole.offsets.start {
            return Ok((batches, end_offset));
        }

        // A high watermark lags after a start, and says nothing about what the replica lacks.
        if !is_whole {
            return Err(Filled::Uncommitted);
        }
        Err(Filled::Lacking(end))
    }

    /// Makes the batches a segment of the log. Returns false if the log has changed.
    fn write_segment(
        &self,
        hole: &Hole,
        batches: &[OfferedBatch<'_>],
        now_ms: i64,
    ) -> Result<bool, StorageError> {
        let mut replacements = Replacements::default();
        let segment = replacements.add(&self.log.home, hole.base_offset)?;
        let mut writer = SegmentWriter::new(&segment, self.log.config(), now_ms)?;
        for (entry, bytes) in batches {
            writer.push(bytes, entry.last_offset, entry.max_timestamp)?;
        }

        // The segment before the hole has kept the aborts whose markers were missing.
        let segments = self.log.segments.load_full();
        let before = &segments[floor(&segments, hole.base_offset)];
        let mut aborted = before.transaction_index().entries().unwrap_or_default();
        aborted.retain(|entry| entry.last_offset >= hole.base_offset);
        writer.finish(&aborted)?;

        // A segment at the hole's start is an empty one that keeps the log's start, or is from an interrupted repair.
        let old = segments
            .iter()
            .find(|old| old.base_offset() == hole.base_offset)
            .map(Arc::clone);
        self.replace_segments(
            old.as_slice(),
            replacements,
            |_| {},
            hole.generation,
            now_ms,
        )
    }

    /// Takes the leader epochs within `offsets` from the batches, since a recovery may have rebuilt them without.
    fn merge_epochs(&self, batches: &[OfferedBatch<'_>], offsets: Range<i64>) {
        let starts = batches.iter().filter_map(|(entry, _)| {
            Some(EpochStart {
                epoch: entry.leader_epoch()?,
                start_offset: entry.base_offset,
            })
        });
        let mut epochs = self.log.epochs.write();
        let unknown: Vec<EpochStart> = starts
            .filter(|start| epochs.epoch_for_offset(start.start_offset) != Some(start.epoch))
            .collect();
        if unknown.is_empty() {
            return;
        }

        let known = std::mem::take(&mut *epochs);
        let mut all: Vec<EpochStart> = known.entries().iter().copied().chain(unknown).collect();
        all.sort_by_key(|start| start.start_offset);
        for start in all {
            epochs.assign(start.epoch, start.start_offset);
        }
        epochs.truncate_from_start(self.log.log_start_offset().min(offsets.start));
    }
}
