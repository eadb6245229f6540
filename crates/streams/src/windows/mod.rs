//! Windows: how records are grouped in time.

mod join;
mod session;
mod sliding;
mod time;

use std::fmt;
use std::time::Duration;

pub use self::join::JoinWindows;
pub use self::session::SessionWindows;
pub use self::sliding::SlidingWindows;
pub use self::time::{TimeWindows, UnlimitedWindows};

/// A span of time in milliseconds. The end belongs to sliding windows and sessions, but not to time
/// windows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Window {
    /// Its start.
    pub start: i64,
    /// Its end.
    pub end: i64,
}

/// A key in a window.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Windowed<K> {
    /// The key.
    pub key: K,
    /// The window.
    pub window: Window,
}

impl<K: fmt::Display> fmt::Display for Windowed<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "[{}@{}/{}]",
            self.key, self.window.start, self.window.end
        )
    }
}

/// Windows of fixed size, for [`KGroupedStream::windowed_by`](crate::KGroupedStream::windowed_by).
#[derive(Clone, Copy, Debug)]
pub enum Windows {
    /// Tumbling and hopping windows.
    Time(TimeWindows),
    /// Windows around each record.
    Sliding(SlidingWindows),
    /// One window that never closes.
    Unlimited(UnlimitedWindows),
}

impl From<TimeWindows> for Windows {
    fn from(windows: TimeWindows) -> Self {
        Self::Time(windows)
    }
}

impl From<SlidingWindows> for Windows {
    fn from(windows: SlidingWindows) -> Self {
        Self::Sliding(windows)
    }
}

impl From<UnlimitedWindows> for Windows {
    fn from(windows: UnlimitedWindows) -> Self {
        Self::Unlimited(windows)
    }
}

/// When a windowed aggregation sends its results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EmitStrategy {
    /// After each update.
    #[default]
    OnWindowUpdate,
    /// Once, when the window is closed.
    OnWindowClose,
}

/// Returns the milliseconds of a duration, at most `i64::MAX`.
pub(crate) fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
