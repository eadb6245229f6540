//! Publishes the clients' snapshots through the `metrics` facade.
//!
//! A task copies them at an interval, so sending and reading cost the same with and without a recorder.

use std::collections::BTreeSet;
use std::time::Duration;

use ::metrics::{Gauge, counter, gauge};

use crate::{Consumer, ConsumerMetrics, Producer, ProducerMetrics, TopicPartition};

impl Producer {
    /// Publishes [`Producer::metrics`] to the recorder of the `metrics` crate at this interval, until the producer
    /// has ended. The names begin with `klamm_producer_`, and have the label `client` with the value `name`.
    /// Must be called within a tokio runtime.
    pub fn export_metrics(&self, name: &str, interval: Duration) {
        let snapshot = self.weak_metrics();
        let name = name.to_owned();
        tokio::spawn(async move {
            while let Some(metrics) = snapshot() {
                publish_producer(&name, &metrics);
                tokio::time::sleep(interval).await;
            }
            publish_producer_gauges(&name, &ProducerMetrics::default());
        });
    }
}

impl Consumer {
    /// Publishes [`Consumer::metrics`] to the recorder of the `metrics` crate at this interval, until the consumer
    /// has ended. The names begin with `klamm_consumer_`, and have the label `client` with the value `name`.
    /// Must be called within a tokio runtime.
    pub fn export_metrics(&self, name: &str, interval: Duration) {
        let monitor = self.monitor();
        let name = name.to_owned();
        tokio::spawn(async move {
            let mut published = BTreeSet::new();
            while let Some(metrics) = monitor.metrics() {
                publish_consumer(&name, &metrics);
                publish_consumer_gauges(&name, &metrics, &mut published);
                tokio::time::sleep(interval).await;
            }
            publish_consumer_gauges(&name, &ConsumerMetrics::default(), &mut published);
        });
    }
}

fn publish_producer(client: &str, metrics: &ProducerMetrics) {
    let total =
        |name: &'static str, value| counter!(name, "client" => client.to_owned()).absolute(value);
    total(
        "klamm_producer_delivered_records_total",
        metrics.delivered_records,
    );
    total(
        "klamm_producer_failed_records_total",
        metrics.failed_records,
    );
    total(
        "klamm_producer_delivered_batches_total",
        metrics.delivered_batches,
    );
    total(
        "klamm_producer_batch_latency_milliseconds_total",
        metrics.batch_latency_total.as_millis() as u64,
    );
    total(
        "klamm_producer_retried_batches_total",
        metrics.retried_batches,
    );
    total(
        "klamm_producer_connection_errors_total",
        metrics.connection_errors,
    );
    publish_producer_gauges(client, metrics);
}

fn publish_producer_gauges(client: &str, metrics: &ProducerMetrics) {
    gauge_of(client, "klamm_producer_unacknowledged_records")
        .set(metrics.unacknowledged_records as f64);
    gauge_of(client, "klamm_producer_buffered_bytes").set(metrics.buffered_bytes as f64);
}

fn publish_consumer(client: &str, metrics: &ConsumerMetrics) {
    let total =
        |name: &'static str, value| counter!(name, "client" => client.to_owned()).absolute(value);
    total("klamm_consumer_fetched_bytes_total", metrics.fetched_bytes);
    total("klamm_consumer_commits_total", metrics.commits);
    total(
        "klamm_consumer_commit_latency_milliseconds_total",
        metrics.commit_latency_total.as_millis() as u64,
    );
    total(
        "klamm_consumer_failed_commits_total",
        metrics.failed_commits,
    );
    total("klamm_consumer_retries_total", metrics.retries);
    total("klamm_consumer_dead_letters_total", metrics.dead_letters);
    total(
        "klamm_consumer_connection_errors_total",
        metrics.connection_errors,
    );
}

/// `published` has the partitions whose lag this client has published and not cleared.
fn publish_consumer_gauges(
    client: &str,
    metrics: &ConsumerMetrics,
    published: &mut BTreeSet<TopicPartition>,
) {
    gauge_of(client, "klamm_consumer_buffered_bytes").set(metrics.buffered_bytes as f64);
    gauge_of(client, "klamm_consumer_lag_age_seconds")
        .set(metrics.lag_age.unwrap_or_default().as_secs_f64());

    // The facade cannot remove a gauge. With 0 a revoked partition counts only at its new owner.
    for revoked in published.extract_if(.., |partition| !metrics.lags.contains_key(partition)) {
        lag_of(client, &revoked).set(0.0);
    }
    for (partition, lag) in &metrics.lags {
        if let Some(lag) = lag {
            lag_of(client, partition).set(*lag as f64);
            published.insert(partition.clone());
        }
    }
}

fn gauge_of(client: &str, name: &'static str) -> Gauge {
    gauge!(name, "client" => client.to_owned())
}

fn lag_of(client: &str, partition: &TopicPartition) -> Gauge {
    let topic = partition.topic.to_string();
    let index = partition.partition.to_string();
    gauge!("klamm_consumer_lag", "client" => client.to_owned(), "topic" => topic, "partition" => index)
}
