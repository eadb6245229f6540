//! The times that the two sides of a stream-stream join share within a task.

use std::cell::Cell;

/// What both sides know of time.
#[derive(Debug)]
pub(crate) struct JoinClock {
    pub stream_time: Cell<i64>,
    /// Time of the oldest record that may wait for a partner.
    pub min_time: Cell<i64>,
    pub next_look: Cell<i64>,
}

impl Default for JoinClock {
    fn default() -> Self {
        Self { stream_time: Cell::new(-1), min_time: Cell::new(i64::MAX), next_look: Cell::new(0) }
    }
}
