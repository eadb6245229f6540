//! The times that the two sides of a stream-stream join share within a task.

use std::cell::Cell;

/// The times that decide when an unmatched record of an outer join is emitted.
#[derive(Debug)]
pub(crate) struct JoinClock {
    /// The highest timestamp that either side has seen; −1 before the first record.
    pub stream_time: Cell<i64>,
    /// The timestamp of the oldest record that is known to wait for a partner, or `i64::MAX`.
    pub min_time: Cell<i64>,
    /// The wall-clock time before which the waiting records are not scanned again.
    pub next_look: Cell<i64>,
    /// All records whose windows this time has closed are forwarded.
    pub swept_time: Cell<i64>,
}

impl Default for JoinClock {
    fn default() -> Self {
        Self {
            stream_time: Cell::new(-1),
            min_time: Cell::new(i64::MAX),
            next_look: Cell::new(0),
            swept_time: Cell::new(-1),
        }
    }
}
