//! Moving the log start and deleting segments: by age, by size, and below the log start.
//!
//! A flaw is a range of offsets that a log lacks or doubts. It is a hole while another replica may still fill it, and
//! `Lost` if none can.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Flaw, FlawKind, LockedState, Log, start_mark};
use crate::error::StorageError;
use crate::segment::Segment;

/// Segments that were taken out of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeletedSegments {
    /// How many.
    pub count: usize,
    /// Bytes of their batches.
    pub bytes: u64,
    /// The log start after the deletion.
    pub log_start_offset: i64,
}

/// Files of a deleted segment, which stay a while for readers that still have it.
#[derive(Debug)]
pub(super) struct Deletion {
    pub(super) due_ms: i64,
    pub(super) segment: Arc<Segment>,
}

impl Log {
    /// Raises the log start to `offset`, at most to the high watermark. Returns whether it moved.
    /// The next [`delete_old_segments`](Self::delete_old_segments) deletes the segments below it.
    pub fn advance_log_start(&self, offset: i64) -> bool {
        let mut state = self.lock();
        self.advance_log_start_locked(&mut state, offset.min(self.high_watermark()))
    }

    pub(super) fn advance_log_start_locked(&self, state: &mut LockedState, offset: i64) -> bool {
        if offset <= self.log_start_offset() {
            return false;
        }
        self.log_start_offset.store(offset, Ordering::Release);
        self.high_watermark.fetch_max(offset, Ordering::AcqRel);
        self.epochs.write().truncate_from_start(offset);
        state.producers.on_log_start(offset);
        self.publish_first_unstable(state);
        true
    }

    /// Takes segments out of the log that the settings allow to delete: all below the log start, and with
    /// `cleanup.policy=delete` those that are too old or exceed the size. Nothing above the high watermark
    /// goes. The files are renamed now and removed by [`remove_deleted_files`](Self::remove_deleted_files)
    /// when their time has come.
    pub fn delete_old_segments(&self, now_ms: i64) -> Result<DeletedSegments, StorageError> {
        self.delete_old_segments_up_to(i64::MAX, now_ms)
    }

    /// Does what [`Self::delete_old_segments`] does, as if the log start were at most `start`.
    pub fn delete_old_segments_up_to(
        &self,
        start: i64,
        now_ms: i64,
    ) -> Result<DeletedSegments, StorageError> {
        let mut state = self.lock();
        let count = self.deletable(start, now_ms)?;
        let result = self.delete_first(&mut state, count, /* stay_remote */ false, now_ms);
        result.map_err(|error| self.failed(error))
    }

    /// Returns how many of the oldest segments may be deleted. It stops at the first that must
    /// stay, so that no hole arises.
    fn deletable(&self, start_max: i64, now_ms: i64) -> Result<usize, StorageError> {
        let segments = self.segments.load();
        let config = self.config.load();
        let start = self.log_start_offset();
        let high_watermark = self.high_watermark();
        let mut excess = match config.retention_bytes {
            limit if limit >= 0 => self.size() as i64 - limit,
            _ => 0,
        };
        // Tiered storage applies retention to a log with remote records.
        let expires = config.delete && !self.is_remote(start);

        let mut count = 0;
        for (number, segment) in segments.iter().enumerate() {
            let next_base = segments.get(number + 1).map(|next| next.base_offset());
            let size = segment.size() as i64;
            let has_uncommitted =
                high_watermark < next_base.unwrap_or_else(|| self.log_end_offset());
            // An empty active segment would only be replaced by an equal one.
            if has_uncommitted || next_base.is_none() && size == 0 {
                break;
            }

            let is_below_start = next_base.is_some_and(|base| base <= start.min(start_max));
            let is_excess = expires && config.retention_bytes >= 0 && excess >= size;
            let is_old = expires
                && config.retention_ms >= 0
                && (self.stands_for_flaw(segment)
                    || self.age_ms(segment, now_ms)? > config.retention_ms);
            if !(is_below_start || is_excess || is_old) {
                if expires && config.retention_ms >= 0 && next_base.is_some() {
                    self.warn_of_future(segment, now_ms)?;
                }
                break;
            }

            excess -= size;
            count += 1;
        }

        // Missing records may be younger than the segment before them. So that segment stays, and keeps the log start
        // below them, until the segment behind them expires too.
        let new_start = segments.get(count).map(|kept| kept.base_offset());
        let would_pass_flaw = self.flaws().iter().any(|flaw| {
            (flaw.kind.is_hole() || flaw.kind == FlawKind::Lost)
                && Some(flaw.offsets.end) == new_start
        });
        Ok(count.saturating_sub(usize::from(would_pass_flaw)))
    }

    /// Whether an empty segment only keeps the place of missing records, and so has no age of its own.
    fn stands_for_flaw(&self, segment: &Segment) -> bool {
        let begins_here = |flaw: &Flaw| flaw.offsets.start == segment.base_offset();
        segment.size() == 0 && self.flaws().iter().any(begins_here)
    }

    /// Warns, once for each segment, that timestamps in the future keep it and all later segments
    /// from expiring.
    fn warn_of_future(&self, segment: &Segment, now_ms: i64) -> Result<(), StorageError> {
        let ahead_ms = segment.max_timestamp()?.timestamp.saturating_sub(now_ms);
        let base_offset = segment.base_offset();
        if ahead_ms > 0 && self.kept_by_future.swap(base_offset, Ordering::Relaxed) != base_offset {
            tracing::warn!(
                "{} has records with times up to {} s in the future: it is not deleted before retention.ms has passed since then, \
                 nor is anything behind it",
                segment.file().path().display(),
                ahead_ms / 1000,
            );
        }
        Ok(())
    }

    /// Returns a segment's age by its largest timestamp, or without one by the last change of its
    /// file.
    fn age_ms(&self, segment: &Segment, now_ms: i64) -> Result<i64, StorageError> {
        let timestamp = segment.max_timestamp()?.timestamp;
        if timestamp >= 0 {
            return Ok(now_ms.saturating_sub(timestamp));
        }
        let path = segment.file().path();
        let modified_ms = self
            .home
            .on("look at", &path, |disk| disk.metadata(&path))?
            .modified_ms;
        Ok(now_ms.saturating_sub(modified_ms))
    }

    /// Takes the oldest `count` segments out of the log. With `stay_remote` their records are in tiered storage, so the
    /// log start stays.
    pub(super) fn delete_first(
        &self,
        state: &mut LockedState,
        count: usize,
        stay_remote: bool,
        now_ms: i64,
    ) -> Result<DeletedSegments, StorageError> {
        // The files of a closed log must stay as its checkpoints and its summary describe them.
        let count = if state.is_closed { 0 } else { count };
        let mut segments = self.segments.load_full();
        // A log always has a segment, whose name keeps the log end offset.
        if count > 0 && count == segments.len() {
            self.roll(state, self.log_end_offset(), now_ms)?;
            segments = self.segments.load_full();
        }

        let (deleted, kept) = segments.split_at(count);
        let bytes = deleted.iter().map(|segment| segment.size()).sum();
        if count > 0 {
            // The log start moves before the segments go, so a fetch of their offsets is out of
            // range and not an error of the disk.
            if !stay_remote {
                self.advance_log_start_locked(state, kept[0].base_offset());
            }
            if self.config.load().is_tiered {
                // After a crash, the first epoch tells deleted records from remote ones.
                self.save_epochs(/* sync */ true)?;
            }
            // Klamm's list of the segments and its mark of the first one are changed first. Otherwise the next start
            // would take the deleted segments for lost ones.
            self.unlist(state, i64::MIN..kept[0].base_offset())?;
            start_mark::raise(&self.home, deleted[0].base_offset(), kept[0].base_offset())?;
            self.segments.store(Arc::new(kept.to_vec()));
        }

        let due_ms = now_ms.saturating_add(self.config.load().file_delete_delay_ms);
        // The files are only renamed here. Responses that are being sent may still read them.
        for segment in deleted {
            segment.mark_deleted()?;
            state.snapshots.remove(&self.home, segment.base_offset())?;
            state.deletions.push(Deletion {
                due_ms,
                segment: Arc::clone(segment),
            });
        }

        Ok(DeletedSegments {
            count,
            bytes,
            log_start_offset: self.log_start_offset(),
        })
    }

    /// Removes the files of deleted segments whose delay is over; returns when the next are due.
    pub fn remove_deleted_files(&self, now_ms: i64) -> Result<Option<i64>, StorageError> {
        let due = {
            let mut state = self.lock();
            if state.deletions.is_empty() {
                return Ok(None);
            }
            let (due, later) = std::mem::take(&mut state.deletions)
                .into_iter()
                .partition(|deletion| deletion.due_ms <= now_ms);
            state.deletions = later;
            let due: Vec<Deletion> = due;
            due
        };

        due.iter()
            .try_for_each(|deletion| deletion.segment.remove_files())?;

        Ok(self
            .lock()
            .deletions
            .iter()
            .map(|deletion| deletion.due_ms)
            .min())
    }

    /// Ends all changes for good, before the folder goes to the trash. It waits for a round of compaction, which stops
    /// at its next batch, and for a repair. It does not wait for the sync of a running flush, which may take seconds and
    /// writes only under the folder's present name. Reads go on.
    pub(crate) fn end_work(&self) {
        self.home.leave();
        self.end_appends();
        drop(self.rewriting.lock());
    }

    /// Whether the log was deleted, moved or set aside. Its errors say nothing about the disk then, since its files
    /// may be gone.
    pub fn has_left(&self) -> bool {
        self.home.has_left()
    }

    /// Waits until nothing writes to the folder, and closes the files. The folder can then be removed, or opened again.
    pub(crate) fn release(&self) {
        self.end_work();
        let _exclusion = self.flush.exclude();
        let state = self.lock();
        let deleted = state.deletions.iter().map(|deletion| &deletion.segment);
        for segment in self.segments.load().iter().chain(deleted) {
            segment.close_files();
        }
    }

    /// Refuses appends from now on; reads go on.
    pub(crate) fn end_appends(&self) {
        self.lock().is_closed = true;
    }

    /// Accepts appends again after [`Self::end_appends`].
    pub(crate) fn resume_appends(&self) {
        self.lock().is_closed = false;
    }

    pub(crate) fn sync_names(&self) -> Result<(), StorageError> {
        self.home.sync_names()
    }

    /// The folder was made just now: the next flush makes its name durable as well.
    pub(crate) fn folder_is_new(&self) {
        self.home.folder_changed();
    }

    /// Renames the log's folder. Open files and readers are not disturbed.
    pub fn rename(&self, to: &std::path::Path) -> Result<(), StorageError> {
        let _exclusion = self.leave_journal_for_rename();
        let _state = self.lock();
        // A flush stores the leader epochs under this lock, and must not write to the former name.
        let _epochs = self.epochs.write();
        self.home.rename(to).map_err(|error| self.failed(error))
    }
}
