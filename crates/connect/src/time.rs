//! The wall clock, and pauses between attempts.

use klamm_client::unstable::Backoff;

use crate::limits::{RETRY_PAUSE, RETRY_PAUSE_MAX};

/// Returns the milliseconds since 1970, as records have them.
pub fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

/// Returns the pauses between the attempts of a worker's own steps.
pub(crate) fn retry_backoff() -> Backoff {
    Backoff::within(RETRY_PAUSE, RETRY_PAUSE_MAX)
}
