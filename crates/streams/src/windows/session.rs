//! Sessions: times of activity, separated by gaps.

use std::time::Duration;

use super::millis;

/// Records of a key that follow each other within the gap form a session. Both ends belong to it.
#[derive(Clone, Copy, Debug)]
pub struct SessionWindows {
    pub(crate) gap_ms: i64,
    pub(crate) grace_ms: i64,
}

impl SessionWindows {
    /// Sessions that end when nothing comes for longer than this.
    pub fn of_inactivity_gap(gap: Duration) -> Self {
        Self {
            gap_ms: millis(gap),
            grace_ms: 0,
        }
    }

    /// Accepts late records until stream time is this long after the session's end and gap.
    pub fn grace(self, grace: Duration) -> Self {
        Self {
            grace_ms: millis(grace),
            ..self
        }
    }
}
