//! Windows aligned to the epoch, and the one without end.

use std::time::Duration;

use super::{Window, millis};

/// Tumbling windows, or hopping ones if they advance by less than their size. The end does not
/// belong to a window.
#[derive(Clone, Copy, Debug)]
pub struct TimeWindows {
    pub(crate) size_ms: i64,
    pub(crate) advance_ms: i64,
    pub(crate) grace_ms: i64,
}

impl TimeWindows {
    /// Windows that close when stream time reaches their end.
    pub fn of_size(size: Duration) -> Self {
        Self {
            size_ms: millis(size),
            advance_ms: millis(size),
            grace_ms: 0,
        }
    }

    /// Starts a window this long after the last one, so that windows overlap.
    pub fn advance_by(self, advance: Duration) -> Self {
        Self {
            advance_ms: millis(advance),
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

    /// The windows of a record, the oldest first.
    pub(crate) fn windows_for(self, timestamp: i64) -> impl Iterator<Item = Window> {
        let first =
            (timestamp - self.size_ms + self.advance_ms).max(0) / self.advance_ms * self.advance_ms;
        let starts =
            std::iter::successors(Some(first), move |start| start.checked_add(self.advance_ms));
        let starts = starts.take_while(move |start| *start <= timestamp);
        starts.map(move |start| Window {
            start,
            end: start.saturating_add(self.size_ms),
        })
    }

    pub(crate) fn error(self) -> Option<String> {
        if self.size_ms <= 0 {
            return Some("window size must be larger than zero".to_owned());
        }
        let fits = 0 < self.advance_ms && self.advance_ms <= self.size_ms;
        (!fits).then(|| {
            format!(
                "windows of {} ms cannot advance by {} ms",
                self.size_ms, self.advance_ms
            )
        })
    }
}

/// One window from a start on, which never closes. Earlier records are not counted.
#[derive(Clone, Copy, Debug, Default)]
pub struct UnlimitedWindows {
    pub(crate) start_ms: i64,
}

impl UnlimitedWindows {
    /// Counts records from this time on, in milliseconds since the epoch.
    pub fn starting_at(start_ms: i64) -> Self {
        Self { start_ms }
    }
}
