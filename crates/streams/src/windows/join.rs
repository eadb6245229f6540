//! How far apart records may be that are joined.

use std::time::Duration;

use super::millis;

/// Two records join if the right one is at most `before` older and at most `after` newer than the
/// left one.
#[derive(Clone, Copy, Debug)]
pub struct JoinWindows {
    pub(crate) before_ms: i64,
    pub(crate) after_ms: i64,
    pub(crate) grace_ms: i64,
    /// Whether left and outer results wait until the window is closed.
    pub(crate) waits: bool,
}

/// How late records may be with [`JoinWindows::eager`].
const EAGER_GRACE_MS: i64 = 24 * 60 * 60 * 1000;

impl JoinWindows {
    /// Records at most this far apart, whichever is first.
    pub fn of_difference(difference: Duration) -> Self {
        let difference = millis(difference);
        Self {
            before_ms: difference,
            after_ms: difference,
            grace_ms: 0,
            waits: true,
        }
    }

    /// The windows of Kafka's deprecated `JoinWindows.of`, for applications that must keep their
    /// behaviour. Left and outer joins send a result without a partner at once, and another one
    /// when the partner comes.
    pub fn eager(difference: Duration) -> Self {
        let windows = Self::of_difference(difference);
        Self {
            grace_ms: (EAGER_GRACE_MS - windows.size_ms()).max(0),
            waits: false,
            ..windows
        }
    }

    /// How much older than the left record the right one may be.
    pub fn before(self, before: Duration) -> Self {
        Self {
            before_ms: millis(before),
            ..self
        }
    }

    /// How much newer than the left record the right one may be.
    pub fn after(self, after: Duration) -> Self {
        Self {
            after_ms: millis(after),
            ..self
        }
    }

    /// Accepts late records until stream time is this long after the window's end.
    pub fn grace(self, grace: Duration) -> Self {
        Self {
            grace_ms: millis(grace),
            ..self
        }
    }

    pub(crate) fn size_ms(self) -> i64 {
        self.before_ms.saturating_add(self.after_ms)
    }

    /// How long the stores of both sides keep records.
    pub(crate) fn retention_ms(self) -> i64 {
        self.size_ms().saturating_add(self.grace_ms)
    }
}
