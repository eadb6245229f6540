//! How much of its source a task has read, for the worker's metrics, and whether it waits for a commit.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::{MetricSource, Samples};

/// The figures that a source task sets. The worker keeps them when the task fails. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct SourceGauges(Arc<Mutex<Figures>>);

#[derive(Debug, Default)]
struct Figures {
    gaps: Option<usize>,
    read_until_ms: Option<i64>,
    lag_bytes: Option<u64>,
    wants_commit: bool,
    copy_facts: Option<serde_json::Value>,
}

/// The metrics that a reader adds to the worker's.
pub(super) struct ReaderMetrics {
    pub(super) connector: String,
    pub(super) task: String,
    pub(super) gauges: SourceGauges,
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

    /// Sets the size of the source's log after the task's position.
    pub fn set_lag_bytes(&self, bytes: u64) {
        self.0.lock().lag_bytes = Some(bytes);
    }

    /// Sets the states of the tables of a database's copy, for the task's status.
    #[doc(hidden)]
    pub fn set_copy_facts(&self, facts: serde_json::Value) {
        self.0.lock().copy_facts = Some(facts);
    }

    /// Returns the facts that were set since the last call.
    #[doc(hidden)]
    pub fn take_copy_facts(&self) -> Option<serde_json::Value> {
        self.0.lock().copy_facts.take()
    }

    pub(super) fn want_commit(&self) {
        self.0.lock().wants_commit = true;
    }

    /// Returns whether the task has asked since the last call for a commit before the next regular one.
    pub fn take_commit_wish(&self) -> bool {
        std::mem::take(&mut self.0.lock().wants_commit)
    }

    /// `None` for a task that does not look for gaps.
    pub fn gaps(&self) -> Option<usize> {
        self.0.lock().gaps
    }

    /// `None` until the task has said how far it has read.
    pub fn lag_ms(&self, now_ms: i64) -> Option<i64> {
        self.0
            .lock()
            .read_until_ms
            .map(|time_ms| now_ms.saturating_sub(time_ms).max(0))
    }
}

impl MetricSource for ReaderMetrics {
    fn collect(&self, samples: &mut Samples) {
        if let Some(bytes) = self.gauges.0.lock().lag_bytes {
            let help = "Bytes of the database's log that the task has not read yet.";
            let labels = [("connector", self.connector.as_str()), ("task", &self.task)];
            samples.gauge(
                "kafka_connect_source_task_lag_bytes",
                help,
                &labels,
                bytes as f64,
            );
        }
    }
}
