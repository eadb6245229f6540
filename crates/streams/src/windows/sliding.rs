//! Windows that move with the records.

use std::time::Duration;

use super::millis;

/// Each record has a window that ends with it, and one that starts just after it if others follow.
/// Both ends belong to a window.
#[derive(Clone, Copy, Debug)]
pub struct SlidingWindows {
    pub(crate) difference_ms: i64,
    pub(crate) grace_ms: i64,
}

impl SlidingWindows {
    /// Windows of records that are at most this far apart.
    pub fn of_difference(difference: Duration) -> Self {
        Self {
            difference_ms: millis(difference),
            grace_ms: 0,
        }
    }

    /// Accepts late records until stream time is this long after the window's end.
    pub fn grace(self, grace: Duration) -> Self {
        Self {
            grace_ms: millis(grace),
            ..self
        }
    }
}
