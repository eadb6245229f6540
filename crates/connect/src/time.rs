//! The wall clock, and pauses between attempts.

use std::time::Duration;

use crate::limits::{RETRY_PAUSE, RETRY_PAUSE_MAX};

/// Returns the milliseconds since 1970, as records have them.
pub fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

/// Pauses that double up to a limit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Backoff {
    pub(crate) pause: Duration,
    pub(crate) max: Duration,
}

impl Default for Backoff {
    fn default() -> Self {
        Self {
            pause: RETRY_PAUSE,
            max: RETRY_PAUSE_MAX,
        }
    }
}

impl Backoff {
    pub(crate) fn next(&mut self) -> Duration {
        let pause = self.pause.min(self.max);
        self.pause = pause.saturating_mul(2);
        pause
    }
}
