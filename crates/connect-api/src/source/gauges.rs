//! How much of its source a task has read, for the worker's metrics.

use std::sync::Arc;

use parking_lot::Mutex;

/// The figures that a source task sets. The worker keeps them when the task fails. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct SourceGauges(Arc<Mutex<Figures>>);

#[derive(Debug, Default)]
struct Figures {
    gaps: Option<usize>,
    read_until_ms: Option<i64>,
}

impl SourceGauges {
    /// Sets the number of places where the topics are known to lack changes.
    pub fn set_gaps(&self, count: usize) {
        self.0.lock().gaps = Some(count);
    }

    /// Sets the time up to which the task has read all changes. It is a time and no lag, so that the lag of a task
    /// that hangs keeps growing.
    pub fn set_read_until(&self, time_ms: i64) {
        self.0.lock().read_until_ms = Some(time_ms);
    }

    /// `None` for a task that does not look for gaps.
    pub fn gaps(&self) -> Option<usize> {
        self.0.lock().gaps
    }

    /// `None` until the task has said how far it has read.
    pub fn lag_ms(&self, now_ms: i64) -> Option<i64> {
        self.0.lock().read_until_ms.map(|time_ms| now_ms.saturating_sub(time_ms).max(0))
    }
}
