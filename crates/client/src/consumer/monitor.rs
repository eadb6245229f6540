//! The metrics and the health of a consumer, for other tasks than the one that reads it.

use std::fmt;
use std::sync::{Arc, Weak};

use super::{Consumer, ConsumerShared};
use crate::RequestError;
use crate::clock::now_ms;
use crate::metrics::ConsumerMetrics;

/// Watches a [`Consumer`] from another task, such as a health check. It goes on working after
/// [`Consumer::run`] and [`Consumer::into_partitions`], and does not keep the consumer alive.
#[derive(Clone)]
pub struct ConsumerMonitor(Weak<ConsumerShared>);

impl Consumer {
    /// Returns the latest failure of a broker's address that has not answered since. The client retries by
    /// itself; this tells a health check or a time-out why it waits.
    pub fn last_error(&self) -> Option<RequestError> {
        self.shared.cluster.last_error()
    }

    /// Returns the consumer's current metrics.
    pub fn metrics(&self) -> ConsumerMetrics {
        self.shared.metrics()
    }

    /// Returns a handle with which other tasks get the metrics and the last error.
    pub fn monitor(&self) -> ConsumerMonitor {
        ConsumerMonitor(Arc::downgrade(&self.shared))
    }
}

impl ConsumerMonitor {
    /// Returns [`Consumer::metrics`]; `None` once the consumer has ended.
    pub fn metrics(&self) -> Option<ConsumerMetrics> {
        let shared = self
            .0
            .upgrade()
            .filter(|shared| !shared.state.lock().has_ended)?;
        Some(shared.metrics())
    }

    /// Returns [`Consumer::last_error`].
    pub fn last_error(&self) -> Option<RequestError> {
        self.0.upgrade()?.cluster.last_error()
    }

    pub(crate) fn count_retry(&self) {
        if let Some(shared) = self.0.upgrade() {
            shared.state.lock().retries += 1;
        }
    }

    pub(crate) fn count_dead_letter(&self) {
        if let Some(shared) = self.0.upgrade() {
            shared.state.lock().dead_letters += 1;
        }
    }
}

impl ConsumerShared {
    fn metrics(&self) -> ConsumerMetrics {
        let state = self.state.lock();
        ConsumerMetrics {
            commits: state.commits.accepted,
            commit_latency_total: state.commits.latency_total,
            failed_commits: state.commits.failed,
            retries: state.retries,
            dead_letters: state.dead_letters,
            connection_errors: self.cluster.connection_errors(),
            ..state.positions.metrics(now_ms())
        }
    }
}

impl fmt::Debug for ConsumerMonitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsumerMonitor").finish_non_exhaustive()
    }
}
