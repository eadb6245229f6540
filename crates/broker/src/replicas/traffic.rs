//! Counters of the records that go in and out.

use std::sync::atomic::{AtomicU64, Ordering};

/// Counters of records. On cache lines of their own, because other threads count beside them.
#[derive(Debug, Default)]
#[repr(align(64))]
pub(crate) struct Traffic {
    messages_in: AtomicU64,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
}

/// What some counters said at one time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct TrafficSample {
    pub(crate) messages_in: u64,
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
}

impl Traffic {
    pub(crate) fn add_in(&self, records: u64, bytes: u64) {
        self.messages_in.fetch_add(records, Ordering::Relaxed);
        self.bytes_in.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn add_out(&self, bytes: u64) {
        self.bytes_out.fetch_add(bytes, Ordering::Relaxed);
    }

    fn sample(&self) -> TrafficSample {
        TrafficSample {
            messages_in: self.messages_in.load(Ordering::Relaxed),
            bytes_in: self.bytes_in.load(Ordering::Relaxed),
            bytes_out: self.bytes_out.load(Ordering::Relaxed),
        }
    }
}

impl TrafficSample {
    /// The sum of several counters.
    pub(crate) fn of<'t>(counters: impl IntoIterator<Item = &'t Traffic>) -> Self {
        counters.into_iter().map(Traffic::sample).fold(Self::default(), |sum, one| Self {
            messages_in: sum.messages_in + one.messages_in,
            bytes_in: sum.bytes_in + one.bytes_in,
            bytes_out: sum.bytes_out + one.bytes_out,
        })
    }
}
