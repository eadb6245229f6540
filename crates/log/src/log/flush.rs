//! Flushing with group commit: all callers that arrive during a flush share the next one.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::{Condvar, Mutex};

use super::Log;
use crate::bounds::SCAN_BYTES;
use crate::error::StorageError;
use crate::segment::Segment;

/// What a flush achieved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flushed {
    /// Everything below is on the device now.
    pub recovery_point: i64,
    /// Whether this call did the work, and not another one.
    pub did_sync: bool,
}

#[derive(Debug)]
pub(super) struct FlushState {
    recovery_point: AtomicI64,
    /// True during a flush, and during a change that must not overlap with one, such as a
    /// truncation. Otherwise the flush could raise the recovery point over records that were
    /// written after it.
    is_busy: Mutex<bool>,
    idle: Condvar,
}

impl FlushState {
    pub(super) fn new(recovery_point: i64) -> Self {
        let recovery_point = AtomicI64::new(recovery_point);
        Self {
            recovery_point,
            is_busy: Mutex::new(false),
            idle: Condvar::new(),
        }
    }

    pub(super) fn recovery_point(&self) -> i64 {
        self.recovery_point.load(Ordering::Acquire)
    }

    /// Waits until no flush is under way, and keeps others out.
    pub(super) fn exclude(&self) -> Exclusion<'_> {
        let mut is_busy = self.is_busy.lock();
        while *is_busy {
            self.idle.wait(&mut is_busy);
        }
        *is_busy = true;
        Exclusion(self)
    }
}

/// No flush runs while this lives.
pub(super) struct Exclusion<'a>(&'a FlushState);

impl Exclusion<'_> {
    pub(super) fn set_recovery_point(&self, offset: i64) {
        self.0.recovery_point.store(offset, Ordering::Release);
    }
}

impl Drop for Exclusion<'_> {
    fn drop(&mut self) {
        *self.0.is_busy.lock() = false;
        self.0.idle.notify_all();
    }
}

impl Log {
    /// Makes everything below `offset` durable and blocks until it is. Callers that come while another one
    /// syncs wait for it, and one of them then syncs for all. A failed sync ends all changes to the log: what
    /// the device has is unknown.
    pub fn flush(&self, offset: i64) -> Result<Flushed, StorageError> {
        let offset = offset.min(self.log_end_offset());
        let done = |recovery_point| Flushed {
            recovery_point,
            did_sync: false,
        };
        if self.recovery_point() >= offset {
            return Ok(done(self.recovery_point()));
        }

        let exclusion = self.flush.exclude();
        // The flush that this call has waited for may have covered the offset. A log in the trash is written no more.
        if self.recovery_point() >= offset || self.has_left() {
            return Ok(done(self.recovery_point()));
        }

        // The flush covers the whole log, not only what was asked for. The end is read before the
        // sync, because later appends may miss it.
        let (segment, end, end_offset) = self.active_with_ends();
        match self.sync_range(self.recovery_point(), end_offset) {
            // The folder has gone to the trash during the sync, which is no failure of the disk.
            Err(error) if error.is_not_found() && self.has_left() => {
                return Ok(done(self.recovery_point()));
            }
            synced => synced.map_err(|error| self.failed(error))?,
        }

        exclusion.set_recovery_point(end_offset);
        // The directory's journal, which can stand in for later flushes, needs only the bytes behind this end.
        self.journaled.note_flush(&segment, end);
        Ok(Flushed {
            recovery_point: end_offset,
            did_sync: true,
        })
    }

    /// Offsets that are appended but not durable.
    pub fn unflushed_records(&self) -> i64 {
        self.log_end_offset() - self.durable_offset()
    }

    /// Syncs everything that a recovery relies on for the offsets from `from` to `to`: segments,
    /// producer snapshots, file names and leader epochs.
    pub(super) fn sync_range(&self, from: i64, to: i64) -> Result<(), StorageError> {
        self.sync_segments(from, to)?;
        self.sync_snapshots()?;
        self.home.sync_names()?;
        self.save_epochs(/* sync */ true)
    }

    pub(super) fn sync_segments(&self, from: i64, to: i64) -> Result<(), StorageError> {
        let segments = self.segments.load_full();
        // The segment that ends there may have been finished after its last sync, and its indexes with it.
        let first = super::floor(&segments, from - 1);
        let is_due = |segment: &&Arc<Segment>| segment.base_offset() < to;
        segments[first..]
            .iter()
            .filter(is_due)
            .try_for_each(|segment| segment.sync())
    }

    fn sync_snapshots(&self) -> Result<(), StorageError> {
        let unsynced = self.lock().snapshots.take_unsynced();
        unsynced
            .into_iter()
            .try_for_each(|offset| super::snapshots::sync(&self.home, offset))
    }

    /// Ends all changes, and gives the files their final form. With `sync`, everything is durable
    /// on return. Without it, the caller must sync the whole volume before the stop counts as
    /// clean. Returns whether anything was written since the log was opened.
    pub fn close(&self, sync: bool) -> Result<bool, StorageError> {
        let exclusion = self.flush.exclude();
        let mut guard = self.lock();
        let state = &mut *guard;
        if std::mem::replace(&mut state.is_closed, true) {
            return Ok(false);
        }

        let is_changed = state.is_changed;
        if is_changed {
            self.active().finish(&mut state.appender)?;
        }
        // This stores a checksum of the last segment's transaction index, so that the next start notices its damage.
        self.store_active_entry(state)?;
        // A stop with many logs closes them without `sync`. A tiny log without producers then gets no snapshot, since
        // its batches are read as quickly.
        if sync || state.producers.len() > 0 || self.size() > SCAN_BYTES as u64 {
            state.snapshots.take(&self.home, &state.producers)?;
        }

        let has_unsynced = is_changed || state.snapshots.has_unsynced();
        // `sync_range` takes the lock itself. No append can come in between, since the log is
        // closed.
        drop(guard);
        let end_offset = self.log_end_offset();
        if sync && (has_unsynced || self.recovery_point() < end_offset) {
            self.sync_range(self.recovery_point(), end_offset)
                .map_err(|error| self.failed(error))?;
        } else if !self.epochs.read().is_saved_below(end_offset) {
            // Epochs without records are not worth a write: the next start drops them.
            self.save_epochs(sync)?;
        }

        exclusion.set_recovery_point(end_offset);
        for segment in self.segments.load().iter() {
            segment.close_files();
        }
        Ok(is_changed)
    }

    /// Whether something was written since the log was opened.
    pub fn is_changed(&self) -> bool {
        self.lock().is_changed
    }
}
