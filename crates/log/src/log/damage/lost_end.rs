//! Handles a log that ends below offsets which it knows were committed.
//!
//! A follower fetches them again. A leader must not reuse them, so it covers them with an empty
//! batch, like one that compaction leaves. Followers and consumers need no rule of their own for
//! it. The batch has the new leader's epoch and begins at the old log end, so a replica with
//! another history is truncated there as usual.
//!
//! Release 0.3.0 reused lost offsets. Its records stay, and the batch covers the rest of the loss.

use std::ops::Range;

use klamm_records::{AcceptedBatch, BatchBuilder, BatchHeader};

use super::{DamageKind, DamageTracker, DamagedRange};
use crate::bounds::BATCH_OFFSETS_MAX;
use crate::error::StorageError;
use crate::log::batches::Batches;
use crate::log::{AppendError, LockedState};
use crate::producers::Rules;

impl DamageTracker<'_> {
    /// Stores that the log has had the committed records below `end_offset`, and has to fetch some
    /// of them again.
    pub fn note_short(&self, end_offset: i64, cause: &str) -> Result<(), StorageError> {
        let offsets = self.log.log_end_offset()..end_offset;
        if offsets.is_empty() {
            return Ok(());
        }
        let short = DamagedRange::new(DamageKind::Short, offsets, cause);
        self.change(&self.log.lock(), |list| list.add(short))
    }

    /// Notes that the log is no longer short: a follower has all that its leader has, or a mirror
    /// copies the rest again. It does not wait for the disk.
    pub fn forget_short(&self) {
        self.forget(|range| range.kind == DamageKind::Short);
    }

    /// Drops the losses that begin at offsets which a follower has just fetched. This replica had
    /// given them up as a leader, but only the present leader knows whether they are lost. It does
    /// not wait for the disk.
    pub fn forget_losses_in(&self, fetched: &Range<i64>) {
        self.forget(|range| {
            range.kind == DamageKind::Lost
                && range.overlaps(fetched)
                && range.offsets.start >= fetched.start
        });
    }

    /// Whether the log ends below an offset that it knows was committed.
    pub fn has_lost_end(&self) -> bool {
        self.log.damage().is_short() || !self.lost_end().is_empty()
    }

    /// Gives up the committed offsets that a short log has not got back, because the replica leads.
    /// Returns that loss if it is new. It does not wait for the disk.
    pub fn settle_end(&self) -> Option<DamagedRange> {
        if self.log.damage.is_empty() {
            return None;
        }

        let _state = self.log.lock();
        self.log.damage.change(|list| {
            let short = list.of_kind(DamageKind::Short).last()?.clone();
            list.retain(|range| range.kind != DamageKind::Short);

            // A second power loss may take only the empty batch of the first.
            let mut offsets = self.log.log_end_offset()..short.offsets.end;
            for known in list.of_kind(DamageKind::Lost) {
                if known.offsets.contains(&offsets.start) {
                    offsets.start = known.offsets.end;
                }
            }
            if offsets.is_empty() {
                return None;
            }

            let loss = DamagedRange::new(DamageKind::Lost, offsets, short.cause);
            list.add(loss.clone());
            Some(loss)
        })
    }

    /// Moves the log end past all lost offsets. Call it after [`settle_end`](Self::settle_end).
    /// Waits for the disk.
    ///
    /// # Errors
    /// Returns the errors of an append. The leader's next append then tries again.
    pub fn skip_lost_offsets(&self, leader_epoch: i32, now_ms: i64) -> Result<(), AppendError> {
        let mut state = self.log.writer().lock_for_append(leader_epoch)?;
        self.skip_lost_offsets_locked(&mut state, leader_epoch, now_ms)
    }

    /// Every append of a leader begins with this.
    pub(in crate::log) fn skip_lost_offsets_locked(
        &self,
        state: &mut LockedState,
        leader_epoch: i32,
        now_ms: i64,
    ) -> Result<(), AppendError> {
        let lost = self.lost_end();
        if lost.is_empty() {
            return Ok(());
        }

        // The loss is stored first, because the batch hides it from the next startup. A failure
        // must not block writes, and `save` tries again.
        let _ = self.change(state, |_| {});

        // If one batch cannot cover all offsets, a second one takes the last of them.
        let first = lost.start..lost.end.min(lost.start + BATCH_OFFSETS_MAX);
        let last = (first.end < lost.end).then(|| lost.end - 1..lost.end);
        for offsets in std::iter::once(first).chain(last) {
            let empty = [empty_batch(&offsets)];
            let batches = Batches::stamped(&empty, offsets.start, leader_epoch)?;
            let writer = self.log.writer();
            writer.append(state, &batches, Rules::REPLICATION, now_ms)?;
        }
        Ok(())
    }

    /// Returns the end of the committed records that the log lacks, if that may not be stored.
    pub(crate) fn unsaved_short_end(&self) -> Option<i64> {
        let end = self.log.damage().short_end()?;
        if self.is_unsaved() { Some(end) } else { None }
    }

    /// Turns the lost end of an only replica into a hole, which tiered storage may still fill.
    pub(crate) fn pass_lost_end(&self, now_ms: i64) -> Result<(), StorageError> {
        let log = self.log;
        // The lock comes first, so that no append passes the lost end after it was looked at.
        let mut state = log.lock();
        let damage = log.damage();
        let Some(short) = damage.of_kind(DamageKind::Short).last() else {
            return Ok(());
        };
        if state.is_closed || log.is_failed() {
            return Ok(());
        }

        let offsets = log.log_end_offset()..short.offsets.end;
        let hole = DamagedRange::new(DamageKind::Missing, offsets, &short.cause);

        // The hole is stored first. Startup drops it again if no segment follows it.
        self.change(&state, |list| list.add_gap(hole.clone()))
            .and_then(|()| log.segments.active().file().handle_or_create())
            .and_then(|_| log.writer().roll(&mut state, hole.offsets.end, now_ms))
            .inspect_err(|_| self.forget(|range| *range == hole))
    }

    /// Returns the offsets from the log end to the end of the last loss.
    fn lost_end(&self) -> Range<i64> {
        let damage = &self.log.damage;
        if damage.is_empty() {
            return 0..0;
        }
        let loss_end = damage.list.lock().end_of(DamageKind::Lost);
        self.log.log_end_offset()..loss_end.unwrap_or(0)
    }

    fn forget(&self, is_meant: impl Fn(&DamagedRange) -> bool) {
        let damage = &self.log.damage;
        if !damage.is_empty() && damage.list.lock().iter().any(&is_meant) {
            damage.change(|list| list.retain(|range| !is_meant(range)));
        }
    }
}

fn empty_batch(offsets: &Range<i64>) -> AcceptedBatch<'static> {
    let header = BatchHeader {
        base_offset: offsets.start,
        last_offset_delta: (offsets.end - 1 - offsets.start) as i32,
        ..BatchHeader::default()
    };
    BatchBuilder::rewriting(&header).finish()
}
