//! The counters of a worker's tasks, named after Kafka Connect's JMX groups and attributes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use klamm_client::unstable::{ClientKind, Traffic};
use klamm_http::exposition::Kind;
use parking_lot::Mutex;
use serde_json::Value;

use crate::job::Job;
use crate::time::now_ms;
use crate::unstable::SourceGauges;
use crate::{MetricSource, Samples};

macro_rules! counters {
    ($($variant:ident $kind:ident $name:literal $help:literal,)*) => {
        #[derive(Clone, Copy)]
        pub(crate) enum Counter {
            $($variant,)*
        }

        const COUNTERS: &[(Counter, Kind, &str, &str)] = &[$((Counter::$variant, Kind::$kind, $name, $help),)*];
    };
}

counters! {
    Starts Counter "task_startup_attempts_total" "Starts of the task, automatic restarts included.",
    Failures Counter "task_failures_total" "Number of task failures.",
    Commits Counter "task_offset_commits_total" "Completed offset commits.",
    CommitFailures Counter "task_offset_commit_failures_total" "Failed offset commits of a sink task.",
    Polled Counter "source_task_source_record_poll_total" "Records polled from the source.",
    Written Counter "source_task_source_record_write_total" "Records acknowledged by the broker.",
    Read Counter "sink_task_sink_record_read_total" "Records consumed.",
    Sent Counter "sink_task_sink_record_send_total" "Records accepted by the sink.",
    Lag Gauge "sink_task_sink_record_lag_max" "The largest lag of the task's partitions.",
    Partitions Gauge "sink_task_partition_count" "Partitions assigned to the task.",
    RecordErrors Counter "task_error_record_errors_total" "Records that could not be processed.",
    Skipped Counter "task_error_records_skipped_total" "Records skipped under errors.tolerance=all.",
    Retries Counter "task_error_retries_total" "Retried operations.",
    ErrorsLogged Counter "task_error_errors_logged_total" "Errors written to the log.",
    DeadLetters Counter "task_error_deadletterqueue_produce_requests_total" "Records sent to the dead-letter queue.",
}

/// The counters of one job since it came to this worker or was reconfigured.
#[derive(Default)]
pub(crate) struct Counters {
    values: [AtomicUsize; COUNTERS.len()],
    /// The metrics that the task keeps itself.
    pub(crate) own: Mutex<Option<Arc<dyn MetricSource>>>,
    /// The figures that a source task may report: its lag behind its database, and its gaps.
    pub(crate) source: SourceGauges,
    /// `None` for a task that reports no tables.
    waiting_tables: Mutex<Option<usize>>,
}

impl Counters {
    pub(crate) fn add(&self, counter: Counter, count: usize) {
        self.values[counter as usize].fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn set(&self, counter: Counter, value: usize) {
        self.values[counter as usize].store(value, Ordering::Relaxed);
    }

    pub(crate) fn get(&self, counter: Counter) -> usize {
        self.values[counter as usize].load(Ordering::Relaxed)
    }

    /// Counts the tables that wait in the facts of a copy's source, or of a sink that writes tables.
    pub(crate) fn note_facts(&self, facts: Option<&Value>) {
        let tables =
            facts.and_then(|facts| facts.get("copy").unwrap_or(facts)["tables"].as_array());
        let is_waiting = |table: &&Value| table["state"] == "waiting" || table["error"].is_string();
        *self.waiting_tables.lock() = tables.map(|tables| tables.iter().filter(is_waiting).count());
    }

    /// Adds the families, which a worker without tasks has too.
    pub(crate) fn declare(samples: &mut Samples) {
        for (_, kind, name, help) in COUNTERS {
            samples.family(&format!("kafka_connect_{name}"), *kind, help);
        }
    }

    /// Adds a task's samples. The gauges that only some connectors report are left out for the others.
    pub(crate) fn collect(&self, labels: &[(&str, &str)], samples: &mut Samples) {
        for (counter, kind, name, help) in COUNTERS {
            samples
                .family(&format!("kafka_connect_{name}"), *kind, help)
                .sample(labels, &self.get(*counter));
        }

        // Kafka counts every failed attempt here, including those that are retried.
        let failures = self.get(Counter::RecordErrors) + self.get(Counter::Retries);
        let help = "Failed attempts to process a record.";
        samples.gauge(
            "kafka_connect_task_error_total_record_failures",
            help,
            labels,
            failures as f64,
        );

        self.collect_gaps(labels, samples);
        if let Some(lag_ms) = self.source.lag_ms(now_ms()) {
            let help = "Source lag: how far behind its database the task is, in seconds.";
            samples.gauge(
                "kafka_connect_source_task_lag_seconds",
                help,
                labels,
                lag_ms as f64 / 1000.0,
            );
        }

        if let Some(count) = *self.waiting_tables.lock() {
            let help =
                "Tables that cannot be read or written; the task continues with the other tables.";
            samples.gauge(
                "kafka_connect_task_waiting_tables",
                help,
                labels,
                count as f64,
            );
        }

        // The task's own metrics bring their own labels.
        if let Some(source) = &*self.own.lock() {
            source.collect(samples);
        }
    }

    pub(crate) fn collect_gaps(&self, labels: &[(&str, &str)], samples: &mut Samples) {
        if let Some(gaps) = self.source.gaps() {
            let help = "Number of tables whose capture has stopped, plus gaps (changes missing from the topics) that \
                no operator has accepted.";
            samples.gauge("kafka_connect_source_task_gaps", help, labels, gaps as f64);
        }
    }
}

/// Adds the connections and bytes of all Kafka clients in this process.
pub(crate) fn collect_clients(samples: &mut Samples) {
    for (kind, client) in [
        (ClientKind::Admin, "admin_client"),
        (ClientKind::Producer, "producer"),
        (ClientKind::Consumer, "consumer"),
    ] {
        let traffic = Traffic::of(kind);
        for (name, kind, help, value) in [
            (
                "connection_count",
                Kind::Gauge,
                "Open connections to brokers.",
                traffic.connections(),
            ),
            (
                "incoming_byte_total",
                Kind::Counter,
                "Bytes received from brokers.",
                traffic.incoming_bytes(),
            ),
            (
                "outgoing_byte_total",
                Kind::Counter,
                "Bytes sent to brokers.",
                traffic.outgoing_bytes(),
            ),
        ] {
            samples
                .family(&format!("kafka_{client}_{name}"), kind, help)
                .sample(&[], &value);
        }
    }
}

#[derive(Default)]
pub(crate) struct Metrics(Mutex<BTreeMap<Job, Arc<Counters>>>);

impl Metrics {
    pub(crate) fn register(&self, job: &Job) -> Arc<Counters> {
        Arc::clone(self.0.lock().entry(job.clone()).or_default())
    }

    pub(crate) fn remove(&self, job: &Job) {
        self.0.lock().remove(job);
    }

    pub(crate) fn jobs(&self) -> BTreeMap<Job, Arc<Counters>> {
        self.0.lock().clone()
    }
}
