//! Checks a segment's bytes before they are sent, since many consumers check no CRC.
//!
//! A batch's CRC leaves out its base offset and its leader epoch. Those are checked against its neighbours.
//!
//! Bytes that this process has just appended are trusted until their segment is closed or they leave the page cache,
//! so readers at the tail pay one comparison. All other bytes are checked once, and again after they have left it.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use super::{Segment, SegmentEnd};
use crate::bounds::{CHECK_READ_BYTES, CHECKED_RANGES_MAX};
use crate::disk::waiting;
use crate::error::StorageError;
use crate::scan::{BatchEntry, Batches, Headers};

/// The parts of a segment that need no check.
#[derive(Debug)]
pub(super) struct CheckedRanges {
    /// The bytes from here on were appended by this process.
    trusted_from: AtomicU64,
    /// Each range begins and ends between two batches. The one that grew last comes last.
    ranges: Mutex<Vec<Range<u64>>>,
    /// A survey has found that the leader epochs are out of order because a leader wrote them so.
    has_odd_epochs: AtomicBool,
}

impl CheckedRanges {
    /// Returns the state of a segment whose first `size` bytes come from the disk.
    pub(super) fn nothing_of(size: u64) -> Self {
        Self {
            trusted_from: AtomicU64::new(size),
            ranges: Mutex::default(),
            has_odd_epochs: AtomicBool::new(false),
        }
    }

    /// Returns the first position in `bytes` that needs a check. `None` if there is none.
    fn first_unchecked(&self, bytes: &Range<u64>) -> Option<u64> {
        let end = bytes.end.min(self.trusted_from.load(Ordering::Relaxed));
        if bytes.start >= end {
            return None;
        }

        let ranges = self.ranges.lock();
        let covering = ranges.iter().find(|range| range.contains(&bytes.start));
        let start = covering.map_or(bytes.start, |range| range.end);
        (start < end).then_some(start)
    }

    fn note(&self, mut bytes: Range<u64>) {
        let mut ranges = self.ranges.lock();
        let noted = bytes.clone();
        for touching in ranges.extract_if(.., |range| {
            range.start <= noted.end && noted.start <= range.end
        }) {
            bytes = bytes.start.min(touching.start)..bytes.end.max(touching.end);
        }

        if ranges.len() == CHECKED_RANGES_MAX {
            ranges.remove(0);
        }
        ranges.push(bytes);
    }
}

impl Segment {
    /// Whether all bytes from `position` on were appended by this process, and need no check.
    pub(crate) fn is_trusted_from(&self, position: u64) -> bool {
        position >= self.checked.trusted_from.load(Ordering::Relaxed)
    }

    /// Has these bytes checked again before they are sent, because they will come from the device.
    pub(crate) fn forget_checks(&self, bytes: Range<u64>) {
        self.checked
            .trusted_from
            .fetch_max(bytes.end, Ordering::Relaxed);
        self.checked
            .ranges
            .lock()
            .retain(|range| range.end <= bytes.start || bytes.end <= range.start);
    }

    /// Stops taking the order of the leader epochs for damage.
    pub(crate) fn accept_odd_epochs(&self) {
        self.checked.has_odd_epochs.store(true, Ordering::Relaxed);
    }

    /// Checks the batches in `bytes`, unless that was done before. `epoch_max` gives the log's latest leader epoch.
    /// An error of `visit` fails the check.
    pub(crate) fn check_once(
        &self,
        bytes: Range<u64>,
        epoch_max: impl FnOnce() -> Option<i32>,
        visit: impl FnMut(&BatchEntry) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let Some(start) = self.checked.first_unchecked(&bytes) else {
            return Ok(());
        };
        waiting::allow_check(bytes.end - start).map_err(|e| self.log.error("read", e))?;

        self.check(start..bytes.end, u64::MAX, epoch_max(), visit)?;
        self.checked.note(start..bytes.end);
        Ok(())
    }

    /// Checks the batches in `bytes`, but begins no further one after `bytes_max`. Returns where it has stopped.
    pub(crate) fn check(
        &self,
        bytes: Range<u64>,
        bytes_max: u64,
        epoch_max: Option<i32>,
        mut visit: impl FnMut(&BatchEntry) -> Result<(), StorageError>,
    ) -> Result<u64, StorageError> {
        let end = self.end();
        let file = self.handle()?;
        let mut batches =
            Batches::new(&*file, bytes.start, bytes.end).reading_at_a_time(CHECK_READ_BYTES);
        let mut previous = None;
        let mut position = bytes.start;

        while position - bytes.start < bytes_max {
            // `skip_batch` verifies the CRC without keeping the batch's bytes.
            let Some(batch) = batches.skip_batch().map_err(|e| self.scan_error(e))? else {
                break;
            };
            self.check_order(previous.as_ref(), &batch, end, epoch_max)?;
            visit(&batch)?;
            position = batch.end();
            previous = Some(batch);
        }

        // Only its successor shows that the last batch claims too high an offset. A successor that cannot be read
        // fails its own check.
        let next = Headers::new(&*file, position, end.size).next_batch();
        match next.map_err(|e| self.scan_error(e)) {
            Ok(Some(next)) => self.check_order(previous.as_ref(), &next, end, epoch_max)?,
            // This thread must not wait for the disk, so the check has to be repeated on another one.
            Err(error) if error.would_wait() => return Err(error),
            Ok(None) | Err(_) => {}
        }
        Ok(position)
    }

    /// Visits the batches from the position `start` on that end at or before `end_offset`. Their CRCs and the order of
    /// their offsets are checked. The batch at `end_offset` is not read, since it may be a torn write.
    pub(crate) fn for_each_checked(
        &self,
        start: u64,
        end_offset: i64,
        mut visit: impl FnMut(&BatchEntry) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let size = self.size();
        if start >= size {
            return Ok(());
        }

        let out_of_order = |batch: &BatchEntry| {
            let what = format!(
                "the batch at byte {} has out-of-order offset {}",
                batch.position, batch.base_offset
            );
            Err(StorageError::damaged("read", &self.log.path(), what))
        };
        let file = self.handle()?;
        let mut batches = Batches::new(&*file, start, size).reading_at_a_time(CHECK_READ_BYTES);
        let mut next_offset = self.base_offset;

        while next_offset < end_offset
            && let Some(batch) = batches.skip_batch().map_err(|e| self.scan_error(e))?
        {
            if batch.base_offset < next_offset {
                return out_of_order(&batch);
            }
            next_offset = batch.next_offset();

            if next_offset <= end_offset {
                visit(&batch)?;
                continue;
            }

            // Only its successor shows that a wrong base offset has put this batch behind the end.
            let successor = Headers::new(&*file, batch.end(), size).next_batch();
            if matches!(successor, Ok(Some(successor)) if successor.base_offset < next_offset) {
                return out_of_order(&batch);
            }
        }
        Ok(())
    }

    /// Checks what a batch's CRC leaves out: its offset and its leader epoch.
    pub(crate) fn check_order(
        &self,
        previous: Option<&BatchEntry>,
        batch: &BatchEntry,
        end: SegmentEnd,
        epoch_max: Option<i32>,
    ) -> Result<(), StorageError> {
        let offset_min = previous.map_or(self.base_offset, BatchEntry::next_offset);
        if batch.base_offset < offset_min || batch.next_offset() > end.next_offset {
            let what = format!("has out-of-order offset {}", batch.base_offset);
            return Err(self.damaged_batch(batch, &what));
        }

        let Some(epoch) = batch.claimed_epoch() else {
            return Ok(());
        };
        let is_out_of_order = epoch < 0
            || previous.and_then(BatchEntry::leader_epoch) > Some(epoch)
            || epoch_max.is_some_and(|epoch_max| epoch > epoch_max);
        if is_out_of_order {
            return self.refuse_epoch(batch, epoch);
        }
        Ok(())
    }

    /// Fails for a batch whose leader epoch is out of order, unless a survey has accepted the segment's epochs.
    pub(crate) fn refuse_epoch(&self, batch: &BatchEntry, epoch: i32) -> Result<(), StorageError> {
        if self.checked.has_odd_epochs.load(Ordering::Relaxed) {
            return Ok(());
        }
        let what = format!("has out-of-order leader epoch {epoch}");
        Err(self.damaged_batch(batch, &what))
    }

    fn damaged_batch(&self, batch: &BatchEntry, what: &str) -> StorageError {
        let what = format!("the batch at byte {} {what}", batch.position);
        StorageError::damaged("read", &self.log.path(), what)
    }
}
