//! The level of what the process logs, as Kafka's tools see and set it: that of the logger `root` (KIP-412).

use std::fmt;

use parking_lot::Mutex;
use tracing::level_filters::LevelFilter;

/// The one logger that has a level.
pub(crate) const ROOT: &str = "root";

/// Kafka's words for levels. Nothing is logged as fatal here: FATAL is shown as ERROR afterwards.
const LEVELS: [(&str, LevelFilter); 6] = [
    ("TRACE", LevelFilter::TRACE),
    ("DEBUG", LevelFilter::DEBUG),
    ("INFO", LevelFilter::INFO),
    ("WARN", LevelFilter::WARN),
    ("ERROR", LevelFilter::ERROR),
    ("FATAL", LevelFilter::ERROR),
];

/// Changes what is logged.
type Apply = Box<dyn Fn(LevelFilter) + Send + Sync>;

/// The lowest level that the process logs. A change lasts until the process ends.
pub struct LogLevel {
    current: Mutex<LevelFilter>,
    apply: Apply,
}

impl LogLevel {
    /// Takes the level at the start, and the function that applies a new level.
    pub fn new(current: LevelFilter, apply: impl Fn(LevelFilter) + Send + Sync + 'static) -> Self {
        Self {
            current: Mutex::new(current),
            apply: Box::new(apply),
        }
    }

    /// Kafka's word for the level.
    pub(crate) fn name(&self) -> &'static str {
        let current = *self.current.lock();
        LEVELS
            .iter()
            .find(|(_, level)| *level == current)
            .map_or("OFF", |(name, _)| name)
    }

    /// Logs from this level on.
    pub(crate) fn set(&self, level: LevelFilter) {
        let mut current = self.current.lock();
        (self.apply)(level);
        *current = level;
    }
}

/// The level of this name; `None` where Kafka knows none.
pub(crate) fn named(name: &str) -> Option<LevelFilter> {
    LEVELS
        .iter()
        .find(|(known, _)| *known == name)
        .map(|(_, level)| *level)
}

/// The names of all levels, for messages.
pub(crate) fn names() -> String {
    LEVELS.map(|(name, _)| name).join(", ")
}

/// For processes whose log is not the broker's: the level can be set, and nothing changes.
impl Default for LogLevel {
    fn default() -> Self {
        Self::new(LevelFilter::INFO, |_| {})
    }
}

impl fmt::Debug for LogLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LogLevel({})", self.name())
    }
}
