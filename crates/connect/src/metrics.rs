//! A worker's metrics in Prometheus's text format, named after Kafka Connect's JMX groups and attributes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use crate::herder::Herder;
use crate::job::Job;

macro_rules! counters {
    ($($variant:ident $name:literal $help:literal,)*) => {
        #[derive(Clone, Copy)]
        pub(crate) enum Counter {
            $($variant,)*
        }

        const COUNTERS: &[(Counter, &str, &str)] = &[$((Counter::$variant, $name, $help),)*];
    };
}

counters! {
    Starts "task_startup_attempts_total" "Starts of the task, automatic restarts included.",
    Failures "task_failures_total" "Times that the task has failed.",
    Commits "task_offset_commits_total" "Completed offset commits.",
    CommitFailures "task_offset_commit_failures_total" "Offset commits of a sink that failed.",
    Polled "source_task_source_record_poll_total" "Records polled from the source.",
    Written "source_task_source_record_write_total" "Records acknowledged by the broker.",
    Read "sink_task_sink_record_read_total" "Records consumed.",
    Sent "sink_task_sink_record_send_total" "Records accepted by the sink.",
    Lag "sink_task_sink_record_lag_max" "The largest lag of the task's partitions.",
    Partitions "sink_task_partition_count" "Partitions assigned to the task.",
    RecordErrors "task_error_record_errors_total" "Records that could not be processed.",
    Skipped "task_error_records_skipped_total" "Records skipped under errors.tolerance=all.",
    Retries "task_error_retries_total" "Retried operations.",
    ErrorsLogged "task_error_errors_logged_total" "Errors written to the log.",
    DeadLetters "task_error_deadletterqueue_produce_requests_total" "Records sent to the dead-letter queue.",
}

/// The counters of one job since it came to this worker or was reconfigured.
#[derive(Default)]
pub(crate) struct Counters([AtomicUsize; COUNTERS.len()]);

impl Counters {
    pub(crate) fn add(&self, counter: Counter, count: usize) {
        self.0[counter as usize].fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn set(&self, counter: Counter, value: usize) {
        self.0[counter as usize].store(value, Ordering::Relaxed);
    }

    pub(crate) fn get(&self, counter: Counter) -> usize {
        self.0[counter as usize].load(Ordering::Relaxed)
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

pub(crate) fn render(herder: &Herder) -> String {
    let (tasks, connectors): (Vec<_>, Vec<_>) =
        herder.metrics.jobs().into_iter().partition(|(job, _)| job.task.is_some());
    let role = herder.role.borrow();
    let worker = [
        ("worker_connector_count", "Connectors on this worker.", connectors.len()),
        ("worker_task_count", "Tasks on this worker.", tasks.len()),
        ("worker_rebalance_completed_rebalances_total", "Completed rebalances.", role.rebalances as usize),
        ("worker_rebalance_epoch", "The group's generation.", role.generation as usize),
        ("worker_rebalance_rebalancing", "1 during a rebalance.", role.is_rebalancing.into()),
        ("worker_rebalance_leader", "1 on the leader.", role.is_leader.into()),
    ];
    drop(role);
    let mut text = worker.map(|(name, help, value)| family(name, help, vec![format!(" {value}")])).concat();
    for (name, jobs) in [("connector_status", &connectors), ("connector_task_status", &tasks)] {
        let sample = |(job, _): &(Job, _)| {
            let state = format!("{:?}", herder.statuses.state().jobs.get(job)?.state).to_lowercase();
            Some(format!("{{{},status=\"{state}\"}} 1", labels(job)))
        };
        text += &family(name, "1 for the present state.", jobs.iter().filter_map(sample).collect());
    }
    for (counter, name, help) in COUNTERS {
        let samples =
            tasks.iter().map(|(job, counters)| format!("{{{}}} {}", labels(job), counters.get(*counter)));
        text += &family(name, help, samples.collect());
    }
    text
}

fn family(name: &str, help: &str, samples: Vec<String>) -> String {
    let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
    let head = format!("# HELP kafka_connect_{name} {help}\n# TYPE kafka_connect_{name} {kind}\n");
    samples.iter().fold(head, |text, sample| text + "kafka_connect_" + name + sample + "\n")
}

fn labels(job: &Job) -> String {
    let name = job.connector.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    format!("connector=\"{name}\"{}", job.task.map(|task| format!(",task=\"{task}\"")).unwrap_or_default())
}
