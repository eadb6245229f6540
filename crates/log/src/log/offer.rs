//! Reads the batches that another replica needs for its repair.

use std::ops::Range;

use klamm_records::any_batches;

use super::{DamageKind, DamagedRange, LogRepair, ReadError, Slice, floor};
use crate::disk;
use crate::error::StorageError;
use crate::scan::BatchEntry;

/// A replica's data for the offsets that another replica is missing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offer {
    /// Its batches from the first offset on.
    pub batches: Vec<u8>,
    /// The batches are all that it has below this offset. If `is_lacking`, it has nothing below it.
    pub end_offset: i64,
    /// The replica lacks the first offset too.
    pub is_lacking: bool,
    /// It knows that it has lost records at that offset.
    pub is_known_loss: bool,
    /// It awaits a repair of its own.
    pub has_holes: bool,
    /// It is a follower, and that repair cannot continue before the leader's.
    pub awaits_leader: bool,
    /// The offset behind the hole, or the replica's last offset if that is lower.
    pub witness_offset: i64,
    /// The leader epoch of that offset, or −1. Logs with the same epoch at an offset are equal up to there.
    pub witness_epoch: i32,
    /// The replica's high watermark.
    pub high_watermark: i64,
    /// The offset up to which its log is compacted.
    pub compacted_to: i64,
    /// The offset below which it has removed tombstones or markers.
    pub purged_offset: i64,
}

impl LogRepair<'_> {
    /// Returns what this log has of `offsets`, up to about `bytes_max`. The bytes are checked even if they were before.
    /// Waits for the disk.
    pub fn offer(&self, offsets: Range<i64>, bytes_max: usize) -> Result<Offer, ReadError> {
        // The asking replica compares its own leader epoch at this offset, to refuse batches of another history.
        let witness_offset = offsets.end.min(self.log.log_end_offset() - 1);
        let damage = self.log.damage();
        let is_known_loss = |range: &DamagedRange| {
            matches!(range.kind, DamageKind::Missing | DamageKind::Lost)
                && range.is_reported
                && range.offsets.contains(&offsets.start)
        };
        let mut offer = Offer {
            is_known_loss: damage.iter().any(is_known_loss),
            has_holes: damage.first_suspect_offset().is_some(),
            witness_offset,
            witness_epoch: self.log.epoch_for_offset(witness_offset).unwrap_or(-1),
            high_watermark: self.log.high_watermark(),
            ..Offer::default()
        };
        if let Some(end_offset) = self.lacks_until(offsets.start) {
            return Ok(Offer {
                end_offset,
                is_lacking: true,
                ..offer
            });
        }

        let segments = self.log.segments.load_full();
        let segment = &segments[floor(&segments, offsets.start)];
        segment.forget_checks(0..segment.size());
        let intact_to = self.first_damage_from(offsets.start);
        let slice = self.read_up_to(intact_to, offsets.clone(), bytes_max)?;
        if let Some(data) = &slice.data {
            offer.batches.resize(data.length, 0);
            disk::read_exact_at(&*data.file, &mut offer.batches, data.position)
                .map_err(|error| segment.file().error("read", error))?;
            offer.end_offset = slice.end_offset;
        } else {
            // No checksum covers a base offset, so the next batch may only seem to lie beyond the range.
            self.read_up_to(intact_to, offsets.start..i64::MAX, /* bytes_max */ 1)?;
            // An offer without any offset would say that this log lacks them all.
            if intact_to == offsets.start {
                return Err(ReadError::Storage(StorageError::awaiting_repair(
                    &self.log.dir(),
                    "a repair is in progress".to_owned(),
                )));
            }
            // No batch lies in the range, as far as this log reaches and is intact.
            offer.end_offset = offsets.end.min(offer.witness_offset + 1).min(intact_to);
        }

        // The batches are at least as compacted as the log was before the read, and at most as purged as it is now.
        offer.compacted_to = self.compacted_before(segment);
        offer.purged_offset = self.log.purged_offset();
        // The losses are looked up after the read, which may have passed offsets that were given up meanwhile.
        self.end_at_loss(&mut offer, offsets.start);
        Ok(offer)
    }

    /// Reads like a follower, but returns no batches if a gap leads up to the damage at `intact_to`.
    fn read_up_to(
        &self,
        intact_to: i64,
        offsets: Range<i64>,
        bytes_max: usize,
    ) -> Result<Slice, ReadError> {
        let Range { start, end } = offsets;
        let read = self.log.read(
            start, end, bytes_max, /* min_one_batch */ true, /* hint */ None,
        );
        // The read may have met other damage, if a repair or a scrub has run meanwhile.
        let has_reached_damage = || {
            (start + 1..i64::MAX).contains(&intact_to) && self.first_damage_from(start) == intact_to
        };
        match read {
            Err(ReadError::Storage(error)) if error.awaits_repair() && has_reached_damage() => {
                Ok(Slice::empty(
                    start, /* hint */ None, /* has_more */ false,
                ))
            }
            read => read,
        }
    }

    /// Returns the first offset from `offset` on that awaits a repair, or else `i64::MAX`.
    fn first_damage_from(&self, offset: i64) -> i64 {
        let damage = self.log.damage();
        let ahead = damage
            .iter()
            .filter(|range| range.stops_reads() && range.offsets.end > offset);
        let starts = ahead.map(|range| range.offsets.start.max(offset));
        starts.min().unwrap_or(i64::MAX)
    }

    /// Ends an offer at the first lost offset that it has no record for. The other replica would take that offset for
    /// one that compaction has removed, and neither ask a third replica nor name a loss.
    fn end_at_loss(&self, offer: &mut Offer, start_offset: i64) {
        let mut kept_bytes = 0;
        let mut next_offset = start_offset;
        let mut lost = None;
        for batch in any_batches(&offer.batches).map_while(Result::ok) {
            let Ok(entry) = BatchEntry::parse(/* position */ 0, batch.bytes()) else {
                break;
            };
            // The empty batch with which `give_up_offsets` ends a loss stands for no record.
            let is_empty = entry.header.is_some_and(|header| header.count == 0);
            let gap_end = if is_empty && entry.base_offset == entry.last_offset {
                entry.next_offset()
            } else {
                entry.base_offset
            };
            lost = self.first_lost_in(next_offset..gap_end);
            if lost.is_some() {
                break;
            }
            kept_bytes += batch.bytes().len();
            next_offset = entry.next_offset();
        }
        let Some(lost) = lost.or_else(|| self.first_lost_in(next_offset..offer.end_offset)) else {
            return;
        };

        // Otherwise an offer without batches says that compaction has removed the offsets before the loss.
        offer.batches.truncate(kept_bytes);
        offer.is_lacking = kept_bytes == 0 && lost.start == start_offset;
        offer.end_offset = if offer.is_lacking {
            lost.end
        } else {
            lost.start
        };
    }

    /// Returns the first of these offsets that belong to a loss, accepted or not.
    fn first_lost_in(&self, offsets: Range<i64>) -> Option<Range<i64>> {
        if offsets.is_empty() {
            return None;
        }

        self.log
            .damage()
            .of_kind(DamageKind::Lost)
            .map(|loss| loss.offsets.start.max(offsets.start)..loss.offsets.end.min(offsets.end))
            .find(|lost| !lost.is_empty())
    }

    /// Returns the offset up to which the log is compacted, if `segment` is still part of it.
    fn compacted_before(&self, segment: &crate::segment::Segment) -> i64 {
        let compacted_to = self.log.compacted_to();
        if self.log.segments.contains(segment) {
            compacted_to
        } else {
            0
        }
    }

    /// Returns the end of the offsets from `offset` on that the log is known to lack.
    fn lacks_until(&self, offset: i64) -> Option<i64> {
        if offset >= self.log.log_end_offset() {
            return Some(i64::MAX);
        }
        if offset < self.log.local_log_start_offset() {
            return Some(self.log.local_log_start_offset());
        }
        // Release 0.3.0 gave lost offsets to new records, so a loss alone proves nothing.
        self.log
            .damage()
            .of_kind(DamageKind::Missing)
            .find(|hole| hole.offsets.contains(&offset))
            .map(|hole| hole.offsets.end)
    }
}
