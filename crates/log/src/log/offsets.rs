//! The offsets that readers see without a lock.

use std::sync::atomic::{AtomicI64, Ordering};

use crate::producers::ProducerStates;
use crate::sync::switch_point;

/// No transaction is open.
const NONE_UNSTABLE: i64 = i64::MAX;

/// A log's start, end, high watermark and last stable offset.
///
/// Only [`raise_high_watermark`](Self::raise_high_watermark) may be called without the log's lock.
#[derive(Debug)]
pub(super) struct LogOffsets {
    start: AtomicI64,
    /// The highest start that may be stored. It is below `start` until the records that made the start move
    /// are durable.
    storable_start: AtomicI64,
    /// Stored after the batches and their segment are visible, so every offset below it can be
    /// read.
    end: AtomicI64,
    high_watermark: AtomicI64,
    /// The first offset of the oldest transaction whose end is not committed, or `NONE_UNSTABLE`.
    /// It is copied from the producer state before the log end passes that offset.
    first_unstable: AtomicI64,
}

impl LogOffsets {
    pub(super) fn new(start: i64, end: i64) -> Self {
        Self {
            start: AtomicI64::new(start),
            storable_start: AtomicI64::new(start),
            end: AtomicI64::new(end),
            high_watermark: AtomicI64::new(start),
            first_unstable: AtomicI64::new(NONE_UNSTABLE),
        }
    }

    #[inline]
    pub(super) fn start(&self) -> i64 {
        load(&self.start)
    }

    #[inline]
    pub(super) fn end(&self) -> i64 {
        load(&self.end)
    }

    #[inline]
    pub(super) fn high_watermark(&self) -> i64 {
        load(&self.high_watermark)
    }

    #[inline]
    pub(super) fn last_stable(&self) -> i64 {
        self.high_watermark().min(load(&self.first_unstable))
    }

    pub(super) fn has_unstable(&self) -> bool {
        load(&self.first_unstable) != NONE_UNSTABLE
    }

    pub(super) fn storable_start(&self) -> i64 {
        load(&self.storable_start)
    }

    /// Sets the start of a log that was emptied, so that nothing has to be synced for it.
    pub(super) fn set_start(&self, offset: i64) {
        store(&self.start, offset);
        store(&self.storable_start, offset);
    }

    /// Raises the start in memory only.
    pub(super) fn raise_start(&self, offset: i64) {
        store(&self.start, offset);
    }

    /// Allows the start to be stored, as far as it is at or below `offset`.
    pub(super) fn raise_storable_start(&self, offset: i64) {
        let offset = offset.min(self.start()).max(self.storable_start());
        store(&self.storable_start, offset);
    }

    pub(super) fn set_end(&self, offset: i64) {
        store(&self.end, offset);
    }

    /// Returns the old and the new high watermark if it moved.
    pub(super) fn raise_high_watermark(&self, offset: i64) -> Option<(i64, i64)> {
        switch_point();
        let old = self.high_watermark.fetch_max(offset, Ordering::AcqRel);
        (offset > old).then_some((old, offset))
    }

    /// Raises the high watermark, and the last stable offset with it.
    pub(super) fn commit(&self, producers: &mut ProducerStates, offset: i64) -> Option<(i64, i64)> {
        let moved = self.raise_high_watermark(offset)?;
        if self.has_unstable() {
            self.complete_transactions(producers, offset);
        }
        Some(moved)
    }

    /// Sets the high watermark, even to a lower offset.
    pub(super) fn set_high_watermark(&self, producers: &mut ProducerStates, offset: i64) {
        store(&self.high_watermark, offset);
        self.complete_transactions(producers, offset);
    }

    /// Lets the last stable offset pass the transactions whose markers lie below `offset`.
    pub(super) fn complete_transactions(&self, producers: &mut ProducerStates, offset: i64) {
        producers.on_high_watermark(offset);
        self.publish_first_unstable(producers);
    }

    pub(super) fn publish_first_unstable(&self, producers: &ProducerStates) {
        let first = producers.first_unstable_offset();
        let first = first.map_or(NONE_UNSTABLE, |offset| offset.max(self.start()));
        store(&self.first_unstable, first);
    }
}

#[inline]
fn load(offset: &AtomicI64) -> i64 {
    switch_point();
    offset.load(Ordering::Acquire)
}

fn store(offset: &AtomicI64, value: i64) {
    switch_point();
    offset.store(value, Ordering::Release);
}
