//! Flushing with group commit: all callers that arrive during a flush share the next one.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use super::Log;

use crate::error::StorageError;
use crate::segment::{Segment, SegmentEnd};
use crate::sync::{Mutex, MutexGuard, rank};

/// The result of a flush.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FlushOutcome {
    /// Everything below is on the device now.
    pub recovery_point: i64,
    /// Whether this call did the work, and not another one.
    pub did_sync: bool,
}

#[derive(Debug)]
pub(super) struct FlushState {
    recovery_point: AtomicI64,
    /// Held during a flush, and during a change that must not overlap with one, such as a
    /// truncation. Otherwise the flush could raise the recovery point over records that were
    /// written after it.
    running: Mutex<(), rank::LogFlush>,
}

impl FlushState {
    pub(super) fn new(recovery_point: i64) -> Self {
        let recovery_point = AtomicI64::new(recovery_point);
        Self {
            recovery_point,
            running: Mutex::default(),
        }
    }

    pub(super) fn recovery_point(&self) -> i64 {
        self.recovery_point.load(Ordering::Acquire)
    }

    /// Waits until no flush is under way, and keeps others out.
    pub(super) fn exclude(&self) -> Exclusion<'_> {
        Exclusion {
            state: self,
            _running: self.running.lock(),
        }
    }
}

/// No flush runs while this lives.
pub(super) struct Exclusion<'a> {
    state: &'a FlushState,
    _running: MutexGuard<'a, ()>,
}

impl Exclusion<'_> {
    pub(super) fn set_recovery_point(&self, offset: i64) {
        self.state.recovery_point.store(offset, Ordering::Release);
    }
}

/// Syncs a log's own files.
#[derive(Clone, Copy, Debug)]
pub struct Flusher<'a> {
    pub(super) log: &'a Log,
}

impl Flusher<'_> {
    /// Makes everything below `offset` durable and blocks until it is. Callers that come while another one
    /// syncs wait for it, and one of them then syncs for all. A failed sync ends all changes to the log: what
    /// the device has is unknown.
    pub fn flush(&self, offset: i64) -> Result<FlushOutcome, StorageError> {
        let offset = offset.min(self.log.log_end_offset());
        let done = |recovery_point| FlushOutcome {
            recovery_point,
            did_sync: false,
        };
        if self.log.recovery_point() >= offset {
            return Ok(done(self.log.recovery_point()));
        }

        let exclusion = self.log.flush.exclude();
        // The flush that this call has waited for may have covered the offset. A log in the trash is written no more.
        if self.log.recovery_point() >= offset || self.log.has_left() {
            return Ok(done(self.log.recovery_point()));
        }

        // The flush covers the whole log, not only what was asked for. The end is read before the
        // sync, because later appends may miss it.
        let (segment, end, end_offset) = self.active_with_ends();
        match self.sync_range(self.log.recovery_point(), end_offset) {
            // The folder has gone to the trash during the sync, which is no failure of the disk.
            Err(error) if error.is_not_found() && self.log.has_left() => {
                return Ok(done(self.log.recovery_point()));
            }
            synced => synced.map_err(|error| self.log.failed(error))?,
        }

        exclusion.set_recovery_point(end_offset);
        // The directory's journal, which can stand in for later flushes, needs only the bytes behind this end.
        self.log.journaled.note_flush(&segment, end);
        Ok(FlushOutcome {
            recovery_point: end_offset,
            did_sync: true,
        })
    }

    /// Offsets that are appended but not durable.
    pub fn unflushed_records(&self) -> i64 {
        self.log.log_end_offset() - self.log.durable_offset()
    }

    /// Syncs everything that a recovery relies on for the offsets from `from` to `to`: segments,
    /// producer snapshots, file names and leader epochs.
    pub(super) fn sync_range(&self, from: i64, to: i64) -> Result<(), StorageError> {
        self.sync_segments(from, to)?;
        self.sync_snapshots()?;
        self.log.home.sync_names()?;
        self.log.epochs.save(&self.log.home, /* sync */ true)
    }

    pub(super) fn sync_segments(&self, from: i64, to: i64) -> Result<(), StorageError> {
        let segments = self.log.segments.load_full();
        // The segment that ends there may have been finished after its last sync, and its indexes with it.
        let first = super::floor(&segments, from - 1);
        let is_due = |segment: &&Arc<Segment>| segment.base_offset() < to;
        let due = Vec::from_iter(segments[first..].iter().filter(is_due).cloned());
        // Holding the view during the syncs would force a later roll to copy the segment list.
        drop(segments);
        due.iter().try_for_each(|segment| segment.sync())
    }

    fn sync_snapshots(&self) -> Result<(), StorageError> {
        let unsynced = self.log.lock().snapshots.take_unsynced();
        unsynced
            .into_iter()
            .try_for_each(|offset| super::snapshots::sync(&self.log.home, offset))
    }

    /// Returns the active segment with its end, and the log end offset, all of one moment.
    pub(super) fn active_with_ends(&self) -> (Arc<Segment>, SegmentEnd, i64) {
        let _state = self.log.lock();
        let segment = self.log.segments.active();
        let end = segment.end();
        (segment, end, self.log.log_end_offset())
    }
}
