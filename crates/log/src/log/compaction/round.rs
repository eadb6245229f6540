//! How a round of compaction reads its segments: checked, and within the limits that its caller sets.

use std::cell::Cell;
use std::ops::{ControlFlow, Range};

use klamm_records::AnyBatch;

use super::CompactionError;
use crate::bounds::{COMPACTION_PACE_BYTES, COMPACTION_WRITE_BYTES};
use crate::error::StorageError;
use crate::log::Generation;
use crate::log::Log;
use crate::scan::{BatchEntry, Batches};
use crate::segment::Segment;

/// The resource limits of a compaction round.
#[derive(Clone, Copy)]
pub struct CleanerLimits<'a> {
    /// The memory for keys. What does not fit is left to the next round.
    pub map_bytes: u64,
    /// How full the table of keys may get.
    pub load_factor: f64,
    /// The bytes that are read, and written, at a time.
    pub buffer_bytes: usize,
    /// Gets the bytes that were read and written since its last call. It may sleep for a moment.
    pub throttle: &'a dyn Fn(u64) -> Pace,
}

impl CleanerLimits<'_> {
    /// Returns limits with this memory for keys, and without a throttle.
    pub fn unthrottled(map_bytes: u64) -> Self {
        Self {
            map_bytes,
            load_factor: 0.9,
            buffer_bytes: COMPACTION_WRITE_BYTES,
            throttle: &|_| Pace::GoOn,
        }
    }
}

/// A throttle's answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// The round may go on.
    GoOn,
    /// The round has to ask again.
    Wait,
    /// The round has to end.
    Stop,
}

/// A round that is running.
pub(super) struct Round<'a> {
    log: &'a Log,
    pub(super) limits: CleanerLimits<'a>,
    /// The log's generation when the round was planned.
    generation: Generation,
    /// The bytes that the throttle has not been told of.
    untold_bytes: Cell<u64>,
}

impl<'a> Round<'a> {
    pub(super) fn new(log: &'a Log, limits: CleanerLimits<'a>, generation: Generation) -> Self {
        Self {
            log,
            limits,
            generation,
            untold_bytes: Cell::new(0),
        }
    }

    /// Calls `visit` with each batch in `bytes` of a segment, until it breaks. Each batch is checked first: a rewrite
    /// would make a wrong base offset look right.
    pub(super) fn walk(
        &self,
        segment: &Segment,
        bytes: Range<u64>,
        mut visit: impl FnMut(&BatchEntry, AnyBatch<'_>) -> Result<ControlFlow<()>, CompactionError>,
    ) -> Result<ControlFlow<()>, CompactionError> {
        if bytes.is_empty() {
            return Ok(ControlFlow::Continue(()));
        }

        let end = segment.end();
        let epoch_max = self.log.latest_epoch();
        let file = segment.handle()?;
        let mut batches = Batches::new(&*file, bytes.start, bytes.end)
            .reading_at_a_time(self.limits.buffer_bytes);
        let mut previous = None;

        while let Some((entry, batch)) = batches.next_batch().map_err(|e| segment.scan_error(e))? {
            segment.check_order(previous.as_ref(), &entry, end, epoch_max)?;
            let batch = AnyBatch::parse(batch)
                .map_err(|error| StorageError::damaged("read", &segment.file().path(), error))?;
            self.count(entry.size)?;

            if visit(&entry, batch)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
            previous = Some(entry);
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Counts bytes that were read or written, and waits if the throttle says so.
    pub(super) fn count(&self, bytes: u64) -> Result<(), CompactionError> {
        // A deletion waits for the round, so the round ends at once.
        if self.log.has_left() || !self.log.config().compact {
            return Err(CompactionError::Interrupted);
        }

        self.untold_bytes.set(self.untold_bytes.get() + bytes);
        if self.untold_bytes.get() >= COMPACTION_PACE_BYTES {
            self.pace()?;
        }
        Ok(())
    }

    /// Tells the throttle of all bytes so far, and waits until it allows more.
    pub(super) fn pace(&self) -> Result<(), CompactionError> {
        loop {
            match (self.limits.throttle)(self.untold_bytes.take()) {
                Pace::GoOn => return Ok(()),
                Pace::Wait if self.is_wanted() => {}
                Pace::Wait | Pace::Stop => return Err(CompactionError::Interrupted),
            }
        }
    }

    /// Whether the round can still replace segments. A deletion and a repair wait for its end.
    fn is_wanted(&self) -> bool {
        !self.log.has_left()
            && self.log.config().compact
            && self.log.damage().first_suspect_offset().is_none()
            && self.log.is_in_generation(&self.log.lock(), self.generation)
    }
}
