//! A worker's metrics in Prometheus's text format, named after Kafka Connect's JMX groups and attributes.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_http::exposition::Kind;

use super::Herder;
use crate::job::Job;
use crate::metrics::Counters;
use crate::store::statuses::JobState;
use crate::{Plugin, Samples};

/// The states that have a task count, by their word in the metric's name. `None` counts all tasks.
const COUNTED_STATES: [(&str, Option<JobState>); 6] = [
    ("total", None),
    ("running", Some(JobState::Running)),
    ("paused", Some(JobState::Paused)),
    ("failed", Some(JobState::Failed)),
    ("unassigned", Some(JobState::Unassigned)),
    ("restarting", Some(JobState::Restarting)),
];

impl Herder {
    /// Adds a worker's metrics. `labels` tell it from other workers of the process.
    pub(crate) fn collect_metrics(&self, labels: &[(&str, &str)], samples: &mut Samples) {
        // A job is a connector or a task that runs on this worker. Only a task has a number.
        let (tasks, connectors): (Vec<_>, Vec<_>) = self
            .metrics
            .jobs()
            .into_iter()
            .partition(|(job, _)| job.task.is_some());

        let role = self.role.borrow();
        let worker = [
            (
                "worker_connector_count",
                Kind::Gauge,
                "Connectors on this worker.",
                connectors.len(),
            ),
            (
                "worker_task_count",
                Kind::Gauge,
                "Tasks on this worker.",
                tasks.len(),
            ),
            (
                "coordinator_assigned_connectors",
                Kind::Gauge,
                "Connectors that the group has assigned to this worker.",
                connectors.len(),
            ),
            (
                "coordinator_assigned_tasks",
                Kind::Gauge,
                "Tasks that the group has assigned to this worker.",
                tasks.len(),
            ),
            (
                "worker_rebalance_completed_rebalances_total",
                Kind::Counter,
                "Completed rebalances.",
                role.rebalances as usize,
            ),
            (
                "worker_rebalance_epoch",
                Kind::Gauge,
                "The group's generation.",
                role.generation as usize,
            ),
            (
                "worker_rebalance_rebalancing",
                Kind::Gauge,
                "1 during a rebalance.",
                role.is_rebalancing.into(),
            ),
            (
                "worker_rebalance_leader",
                Kind::Gauge,
                "1 on the leader.",
                role.is_leader.into(),
            ),
        ];
        drop(role);

        for (name, kind, help, value) in worker {
            samples
                .family(&format!("kafka_connect_{name}"), kind, help)
                .sample(labels, &value);
        }

        self.collect_task_counts(&tasks, labels, samples);
        for (job, _) in &connectors {
            self.collect_plugin(&job.connector, labels, samples);
        }

        // The families of counters and of statuses are declared even if no job adds a sample to them.
        Counters::declare(samples);
        for (name, jobs) in [
            ("kafka_connect_connector_status", connectors),
            ("kafka_connect_connector_task_status", tasks),
        ] {
            const HELP: &str = "1 for the present state.";
            samples.family(name, Kind::Gauge, HELP);
            for (job, counters) in jobs {
                let task = job.task.map(|task| task.to_string());
                let state = self
                    .statuses
                    .state()
                    .jobs
                    .get(&job)
                    .map(|status| format!("{:?}", status.state).to_lowercase());

                let mut labels = [labels, &[("connector", &job.connector)]].concat();
                if let Some(task) = &task {
                    labels.push(("task", task));
                    counters.collect(&labels, samples);
                } else if counters.source.gaps().is_some_and(|gaps| gaps > 0) {
                    // A gap is a place where a source's topics lack changes of its database. Tasks report their
                    // gaps, and a connector does so only while it has no tasks.
                    counters.collect_gaps(&labels, samples);
                }
                if let Some(state) = &state {
                    labels.push(("status", state));
                    samples.gauge(name, HELP, &labels, 1.0);
                }
            }
        }
    }

    /// Adds a connector's class, type and version, each as the label of a metric with that name.
    fn collect_plugin(&self, connector: &str, labels: &[(&str, &str)], samples: &mut Samples) {
        let Ok(stored) = self.connector(connector) else {
            return;
        };
        let class = stored.settings.get("connector.class");
        let class = class.map_or("", |class| class.trim());
        let plugin = self.plugins.connector(class);

        for (name, value) in [
            ("connector_class", plugin.map_or(class, Plugin::class)),
            (
                "connector_type",
                plugin.map_or("unknown", Plugin::type_name),
            ),
            (
                "connector_version",
                plugin.map_or("unknown", Plugin::plugin_version),
            ),
        ] {
            let labels = [labels, &[("connector", connector), (name, value)]].concat();
            let name = format!("kafka_connect_connector_{name}");
            samples.gauge(
                &name,
                "Connector information, given in the labels; the value is always 1.",
                &labels,
                1.0,
            );
        }
    }

    /// Counts each connector's tasks on this worker, by state. Strimzi's alert on failed tasks reads these.
    fn collect_task_counts(
        &self,
        tasks: &[(Job, Arc<Counters>)],
        labels: &[(&str, &str)],
        samples: &mut Samples,
    ) {
        let mut by_connector = BTreeMap::<&str, Vec<JobState>>::new();
        for (job, _) in tasks {
            let state = self
                .statuses
                .state()
                .jobs
                .get(job)
                .map(|status| status.state);
            let states = by_connector.entry(&job.connector).or_default();
            states.push(state.unwrap_or(JobState::Unassigned));
        }

        for (name, wanted) in COUNTED_STATES {
            let name = format!("kafka_connect_worker_connector_{name}_task_count");
            let help = "The connector's tasks on this worker that are in this state.";
            for (connector, states) in &by_connector {
                let is_counted = |state: &&JobState| wanted.is_none_or(|wanted| wanted == **state);
                let count = states.iter().filter(is_counted).count();
                let labels = [labels, &[("connector", connector)]].concat();
                samples.gauge(&name, help, &labels, count as f64);
            }
        }
    }
}
