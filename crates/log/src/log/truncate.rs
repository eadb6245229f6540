//! Truncation, for a follower that has diverged from its leader or starts over.
//!
//! A response to a consumer must not change while it is sent from the file. Consumers read below
//! the high watermark, so a truncation below it leaves the old file to them and continues in a
//! copy. Above it the file is cut in place. That happens at most changes of leader, and only
//! followers read there, which verify the checksum, offset and epoch of every batch.

use std::sync::Arc;

use super::damage::{DamageKind, DamagedRange};
use super::flush::Exclusion;
use super::{LockedState, Log, floor};
use crate::error::{COPY_FOR_TRUNCATION, KEEP_IN_TRASH, STORE_EPOCHS, StorageError};
use crate::files::trash::{Cut, CutCause};
use crate::producers::ProducerStates;
use crate::segment::{Appender, Segment, ShortenedCopy};
use crate::sync::MutexGuard;
use klamm_layout::epochs::LEADER_EPOCH_CHECKPOINT;

/// Holds the slow part of a truncation until that has happened, or is called off.
#[derive(Debug)]
pub struct PreparedTruncation<'a>(&'a Log);

impl Drop for PreparedTruncation<'_> {
    fn drop(&mut self) {
        *self.0.prepared.lock() = None;
    }
}

/// Removes records from the end of a log.
#[derive(Clone, Copy, Debug)]
pub struct Truncator<'a> {
    pub(super) log: &'a Log,
}

impl<'a> Truncator<'a> {
    /// Makes the copy that [`truncate_to`](Self::truncate_to) would make, which may take seconds. Call it before
    /// taking locks that others wait for. It changes nothing in the log.
    pub fn prepare_truncation(&self, offset: i64) -> PreparedTruncation<'a> {
        if offset < self.log.high_watermark()
            && let Some(_exclusion) = self.exclude_flushes_if_open()
        {
            // The truncation meets the same error, and reports it.
            let copy = self.copy_below(offset).unwrap_or_default();
            *self.log.prepared.lock() = copy;
        }
        PreparedTruncation(self.log)
    }

    /// Removes all records from `offset` on, so that the next record gets that offset. Returns
    /// whether anything was removed. Indexes, leader epochs and producer state are truncated too. A
    /// closed log stays as it is.
    ///
    /// # Errors
    /// The log is as it was if [`StorageError::postpones_truncation`]; otherwise it must not be used any more.
    pub fn truncate_to(&self, offset: i64, now_ms: i64) -> Result<bool, StorageError> {
        self.truncate(offset, /* keeps_committed */ false, now_ms)
    }

    /// Like [`truncate_to`](Self::truncate_to), but keeps the removed records in the trash if any
    /// of them is committed.
    pub fn truncate_keeping_committed(
        &self,
        offset: i64,
        now_ms: i64,
    ) -> Result<bool, StorageError> {
        self.truncate(offset, /* keeps_committed */ true, now_ms)
    }

    fn truncate(
        &self,
        offset: i64,
        keeps_committed: bool,
        now_ms: i64,
    ) -> Result<bool, StorageError> {
        let Some(exclusion) = self.exclude_flushes_if_open() else {
            return Ok(false);
        };

        let wanted_offset = offset;
        let offset = self.before_hole(offset)?;
        if offset < self.log.log_end_offset() {
            // The directory's journal must not replay the removed records after a crash.
            self.log.journal_writer().leave_journal(&exclusion)?;
        }

        let mut state = self.log.lock();
        let is_committed = offset < self.log.high_watermark();
        // The copy may take seconds. The exclusion keeps compaction and other truncations out meanwhile.
        let copy = if is_committed {
            drop(state);
            let copied = self.copy_below(offset);
            state = self.log.lock();
            match copied {
                // The segment was deleted meanwhile, or the folder renamed.
                Err(error) if error.is_not_found() => self.copy_below(offset)?,
                copied => copied?,
            }
        } else {
            None
        };
        // A deletion or a move closes the log without waiting for the exclusion.
        if state.is_closed {
            return Ok(false);
        }

        // The producer state at a remote offset is not known here, so the replica starts over.
        let offset = if self.log.is_remote(offset) {
            self.log.log_start_offset()
        } else {
            offset
        };
        self.log.compaction.truncate_to(offset);
        if offset >= self.log.log_end_offset() {
            // No record goes, but an epoch that has begun at the log end does.
            self.log
                .epochs
                .write()
                .truncate_from_end(self.log.log_end_offset());
            return Ok(false);
        }

        self.check_room_for_epochs(offset)?;
        // An error here is marked as one that has changed nothing, so the caller may try again.
        let producers = self
            .read_for_cut(&mut state, offset, now_ms)
            .map_err(|error| error.before_truncation())?;
        let committed_end = self.log.high_watermark().min(wanted_offset);
        // This is the last step that can postpone the truncation, so a retry keeps nothing twice.
        if keeps_committed && is_committed {
            self.keep_from(&state, offset, now_ms)
                .map_err(|error| StorageError {
                    operation: KEEP_IN_TRASH,
                    ..error
                })?;
        }

        // This makes a running compaction, repair or upload give up.
        self.log.rewrites.interrupt(&state);
        // The recovery point is lowered before any file changes, since what is appended above it
        // later is not flushed.
        exclusion.set_recovery_point(self.log.recovery_point().min(offset));
        // A journal entry that is still being synced must not raise the durable offset over the cut.
        self.log.journaled.note_cut(offset);
        state.is_changed = true;

        let first = self.log.segments.load()[0].base_offset();
        let _revision = if is_committed {
            Some(self.log.segments.begin_revision())
        } else {
            None
        };
        let result = if offset < first {
            self.start_at(&mut state, offset, offset, now_ms)
        } else {
            self.cut(&mut state, offset, copy, producers, now_ms)
        };
        result.map_err(|error| self.log.failed(error))?;

        self.log.damage_tracker().truncate(&state, offset);
        if is_committed {
            self.allow_gap_at_end(&state)
                .map_err(|error| self.log.failed(error))?;
        }

        // The cut was lowered, and has taken committed records that were meant to stay. The log counts as short of them
        // until it has fetched them again.
        if offset < committed_end {
            let short = DamagedRange::new(
                DamageKind::Short,
                offset..committed_end,
                "a truncation reached a range of missing offsets",
            );
            // After an error the range holds in memory, and is stored later.
            let _ = self
                .log
                .damage_tracker()
                .change(&state, |damage| damage.add(short));
        }
        Ok(true)
    }

    /// Compaction may have removed the last offsets that a truncation leaves. They are below the
    /// high watermark, so the next startup would take them for lost.
    fn allow_gap_at_end(&self, state: &LockedState) -> Result<(), StorageError> {
        let active = self.log.segments.active();
        // A scrub or a read reports a batch that cannot be read.
        let Ok(batches_end) = active.find_next_offset() else {
            return Ok(());
        };

        let end_offset = self.log.log_end_offset();
        if batches_end < end_offset {
            self.log.manifest().allow_gap(state, &active, end_offset)?;
        }
        Ok(())
    }

    /// Returns the start of the hole that `offset` lies in, or else `offset`. Appends would close the hole without
    /// its records.
    ///
    /// # Errors
    /// If the cut would have to read an unverified segment.
    fn before_hole(&self, offset: i64) -> Result<i64, StorageError> {
        let mut damage = self.log.damage();
        damage.retain(|range| range.offsets.start < offset && offset < range.offsets.end);

        if let Some(doubt) = damage
            .iter()
            .find(|range| range.kind == DamageKind::Unverified)
        {
            return Err(StorageError::awaiting_repair(
                &self.log.dir(),
                doubt.to_string(),
            ));
        }
        let hole = damage
            .iter()
            .find(|range| range.kind == DamageKind::Missing);
        Ok(hole.map_or(offset, |hole| hole.offsets.start))
    }

    /// Reads all that a cut at `offset` needs, so that damage is met before anything has changed. Returns the
    /// producers there.
    fn read_for_cut(
        &self,
        state: &mut LockedState,
        offset: i64,
        now_ms: i64,
    ) -> Result<ProducerStates, StorageError> {
        let segments = self.log.segments.load_full();
        let segment = &segments[floor(&segments, offset)];
        if offset > segment.base_offset() && segment.size() > 0 {
            segment.locate(offset, segment.size())?;
            segment.transaction_index().entries()?;
        }

        let mut repairs = Vec::new();
        let loader = self.log.loader(&segments, now_ms);
        let producers = loader.load(&mut state.snapshots, offset, &mut repairs)?;
        for repair in repairs {
            tracing::warn!(dir = %self.log.dir().display(), "{repair}");
        }
        Ok(producers)
    }

    /// Keeps the records from `offset` on in the trash. The argument proves that the log is locked.
    fn keep_from(&self, _: &LockedState, offset: i64, now_ms: i64) -> Result<(), StorageError> {
        let mut cut = Cut {
            cause: CutCause::Truncation,
            offsets: offset.max(self.log.local_log_start_offset())..self.log.log_end_offset(),
            base_offsets: Vec::new(),
            first_bytes: Vec::new(),
        };
        if cut.offsets.start >= self.log.high_watermark() {
            return Ok(());
        }

        let segments = self.log.segments.load();
        for segment in &segments[floor(&segments, cut.offsets.start)..] {
            if segment.size() > 0
                && segment.file().size()? > 0
                && let Some(position) = segment.position_of_cut(offset)?
            {
                if cut.base_offsets.is_empty() {
                    cut.first_bytes.push(position..segment.size());
                }
                cut.base_offsets.push(segment.base_offset());
            }
        }
        if cut.base_offsets.is_empty() {
            return Ok(());
        }
        let reason = "they were truncated below the high watermark";
        self.log.home.keep_in_trash(cut, reason, now_ms)
    }

    /// `None` if the log is closed. A helper thread may get to a truncation after a clean stop, and the next start would
    /// trust the checkpoints and the summary of the log as it was.
    fn exclude_flushes_if_open(&self) -> Option<Exclusion<'a>> {
        let exclusion = self.log.flush.exclude();
        let is_open = !self.log.lock().is_closed;
        is_open.then_some(exclusion)
    }

    /// Begins the removal of all records, after which the log ends at `offset`. `None` if the log is closed.
    pub(super) fn begin_emptying(
        &self,
        offset: i64,
    ) -> Result<Option<(Exclusion<'a>, MutexGuard<'a, LockedState>)>, StorageError> {
        let Some(exclusion) = self.exclude_flushes_if_open() else {
            return Ok(None);
        };

        self.log.journal_writer().leave_journal(&exclusion)?;
        let mut state = self.log.lock();
        // A deletion or a move closes the log without waiting for the exclusion.
        if state.is_closed {
            return Ok(None);
        }

        exclusion.set_recovery_point(offset);
        self.log.journaled.note_cut(i64::MIN);
        self.log.rewrites.interrupt(&state);
        state.is_changed = true;
        Ok(Some((exclusion, state)))
    }

    fn copy_below(&self, offset: i64) -> Result<Option<ShortenedCopy>, StorageError> {
        let segments = self.log.segments.load_full();
        if offset < segments[0].base_offset() {
            return Ok(None);
        }
        let segment = &segments[floor(&segments, offset)];
        // A copy for another truncation is removed here, because the new one takes its name.
        if let Some(copy) = self
            .log
            .prepared
            .lock()
            .take()
            .filter(|copy| copy.is_for(segment, offset))
        {
            return Ok(Some(copy));
        }

        let copied = segment.copy_below(&self.log.home, offset);
        copied.map_err(|error| match error.unreadable_file() {
            // The caller tries again if the file was renamed meanwhile.
            Some(_) if !error.is_not_found() => error.before_truncation(),
            _ => StorageError {
                operation: COPY_FOR_TRUNCATION,
                path: segment.file().path(),
                ..error
            },
        })
    }

    /// Removes everything; the log is empty at `offset` and begins at `log_start_offset`, which is not above
    /// it.
    pub fn truncate_fully_and_start_at(
        &self,
        offset: i64,
        log_start_offset: i64,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let Some((_exclusion, mut state)) = self.begin_emptying(offset)? else {
            return Ok(());
        };
        self.log
            .compaction
            .set_compacted_to(log_start_offset.min(offset));
        let _revision = self.log.segments.begin_revision();
        self.start_at(&mut state, offset, log_start_offset.min(offset), now_ms)
            .map_err(|error| self.log.failed(error))
    }

    /// Truncates the log at an offset within its local segments. `producers` is the state at that offset.
    fn cut(
        &self,
        state: &mut LockedState,
        offset: i64,
        copy: Option<ShortenedCopy>,
        producers: ProducerStates,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        // This comes first, or the next startup would report the truncated segments as lost.
        self.log.manifest().withdraw_from(state, offset)?;

        let segments = self.log.segments.load_full();
        let (kept, removed) = segments.split_at(floor(&segments, offset) + 1);
        let mut kept = kept.to_vec();
        // New reads stop seeing the later segments before their files are removed.
        self.log.segments.publish(kept.clone());
        // The last segment is removed first, so that a crash in between leaves no hole.
        removed
            .iter()
            .rev()
            .try_for_each(|segment| segment.remove_files())?;
        // `kept` always ends with the segment that holds the offset. Readers keep the old object, so the log gets a new
        // one for the same files.
        if let Some(cut) = kept.pop() {
            let (end, largest) = cut.truncate_to(offset, copy)?;
            kept.push(Arc::new(Segment::existing(
                &self.log.home,
                cut.base_offset(),
                end,
                Some(largest),
            )));
        }

        self.log.segments.publish(kept);
        self.log.offsets.set_end(offset);
        state.appender = Appender::new(now_ms);
        if offset < self.log.log_start_offset() {
            self.log.offsets.set_start(offset);
        }

        let epochs_changed = self.log.epochs.write().truncate_from_end(offset);
        state.snapshots.retain(&self.log.home, |at| at <= offset)?;
        state.producers = producers;
        // This clamps the high watermark to the new end, and publishes the reloaded producers' last
        // stable offset.
        self.log
            .set_high_watermark_locked(state, self.log.high_watermark());

        // Both are synced now. After a power loss, epochs and snapshots of the removed records must
        // not come back and describe new ones.
        if epochs_changed {
            self.replace_saved_epochs()?;
        }
        self.log.home.sync_names()
    }

    /// Fails before anything is changed if a tiered log could not store the epochs that a truncation leaves it.
    fn check_room_for_epochs(&self, offset: i64) -> Result<(), StorageError> {
        let loses_epoch = self
            .log
            .epochs
            .read()
            .latest()
            .is_some_and(|latest| latest.start_offset >= offset);
        let is_emptied = offset < self.log.segments.load()[0].base_offset();
        if !loses_epoch || is_emptied || !self.log.config.load().is_tiered {
            return Ok(());
        }

        self.log.epochs.write().note_unsaved();
        self.log
            .epochs
            .save(&self.log.home, /* sync */ true)
            .map_err(|error| StorageError {
                operation: STORE_EPOCHS,
                ..error
            })
    }

    /// Leaves no epoch of a removed record in the checkpoint. A full disk removes the file, and the next start takes
    /// the epochs from the batches. That does not work for a tiered log, whose first batches may be gone.
    fn replace_saved_epochs(&self) -> Result<(), StorageError> {
        let can_rebuild =
            !self.log.config.load().is_tiered || self.log.epochs.read().entries().is_empty();
        match self.log.epochs.save(&self.log.home, /* sync */ true) {
            Err(error) if error.is_full() && can_rebuild => {
                self.log.epochs.write().note_unsaved();
                self.log.home.name_changed();
                self.log.home.remove_file(LEADER_EPOCH_CHECKPOINT)
            }
            saved => saved,
        }
    }

    /// Removes all segments, and leaves the log empty at `offset`.
    pub(super) fn start_at(
        &self,
        state: &mut LockedState,
        offset: i64,
        log_start_offset: i64,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        self.log.manifest().withdraw_all(state, log_start_offset)?;
        // The last segment is removed first, so that a crash in between leaves no hole.
        let removed = self.log.segments.load_full();
        removed
            .iter()
            .rev()
            .try_for_each(|segment| segment.remove_files())?;

        let segment = Segment::empty(&self.log.home, offset);
        match segment.file().handle_or_create() {
            // The first append creates it too. After a crash before that, the log is empty at an earlier offset.
            Err(error) if error.is_full() => {}
            created => drop(created?),
        }
        self.log.segments.publish(vec![Arc::new(segment)]);
        self.log.offsets.set_end(offset);
        self.log.offsets.set_start(log_start_offset);

        state.snapshots.retain(&self.log.home, |_| false)?;
        // The empty producer state needs no snapshot, so the next one is taken above this offset.
        state.snapshots.set_last_offset(offset);
        state.producers = ProducerStates::starting_at(offset);
        state.appender = Appender::new(now_ms);
        self.log.set_high_watermark_locked(state, offset);
        // The damaged ranges of all removed segments end with them.
        self.log.damage_tracker().truncate(state, i64::MIN);

        self.log.epochs.write().clear();
        self.replace_saved_epochs()?;
        self.log.home.sync_names()
    }
}
