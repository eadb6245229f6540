//! Snapshots of a client's metrics. Totals count from the client's creation, so rates are their
//! differences.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::topic_partition::TopicPartition;

/// The metrics of a [`Producer`](crate::Producer) and all its clones.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerMetrics {
    /// Records that the brokers have acknowledged.
    pub delivered_records: u64,
    /// Records that were accepted and then given up.
    pub failed_records: u64,
    /// Records that wait for their acknowledgement now.
    pub unacknowledged_records: usize,
    /// The part of `buffer.memory` that these take.
    pub buffered_bytes: usize,
    /// Batches that the brokers have acknowledged.
    pub delivered_batches: u64,
    /// The sum of their times from the first `send` to the acknowledgement.
    pub batch_latency_total: Duration,
    /// Batches that were queued again after an error.
    pub retried_batches: u64,
    /// Attempts to connect that failed, and requests that got no answer.
    pub connection_errors: u64,
}

/// The metrics of a [`Consumer`](crate::Consumer).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsumerMetrics {
    /// How many offsets each assigned partition is behind the high watermark of its last fetch; `None` before the
    /// first. With a manual offset store, and with [`Partitions`](crate::Partitions), a record counts until it is
    /// stored or acknowledged. A partition that cannot be reached, or that the application has paused, keeps its
    /// last high watermark.
    pub lags: BTreeMap<TopicPartition, Option<i64>>,
    /// The age of the oldest of these high watermarks; `None` before the first fetch. An idle partition is
    /// fetched every `fetch.max.wait.ms`, so a lag that is much older may be too low.
    pub lag_age: Option<Duration>,
    /// The bytes of all batches that were fetched.
    pub fetched_bytes: u64,
    /// The bytes of those that are not delivered yet.
    pub buffered_bytes: usize,
    /// Commits that the coordinator has accepted.
    pub commits: u64,
    /// The sum of their times, with all retries.
    pub commit_latency_total: Duration,
    /// Commits that were refused or got no answer.
    pub failed_commits: u64,
    /// Calls of the handler of [`Consumer::run`](crate::Consumer::run) that failed and were to be retried.
    pub retries: u64,
    /// Records that [`Consumer::run`](crate::Consumer::run) has written as dead letters.
    pub dead_letters: u64,
    /// Attempts to connect that failed, and requests that got no answer.
    pub connection_errors: u64,
}
