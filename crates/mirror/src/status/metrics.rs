//! The latest status of each flow as metrics. MirrorMaker has none of these, so they have Klamm's prefix.

use std::collections::BTreeMap;

use klamm_connect::{MetricSource, Samples};
use klamm_exact::{FlowStatus, Skipped};
use parking_lot::Mutex;

#[derive(Default)]
pub(crate) struct StatusMetrics(Mutex<BTreeMap<String, FlowStatus>>);

impl StatusMetrics {
    pub(crate) fn publish(&self, status: FlowStatus) {
        self.0.lock().insert(status.flow.clone(), status);
    }
}

impl MetricSource for StatusMetrics {
    fn collect(&self, samples: &mut Samples) {
        for status in self.0.lock().values() {
            collect(status, samples);
        }
    }
}

/// Adds the samples of one flow, whose name is `SOURCE->TARGET`. An unknown value gets no sample.
fn collect(status: &FlowStatus, samples: &mut Samples) {
    let (source, target) = status.flow.split_once("->").unwrap_or_default();
    let mut add = |name: &str, help, labels: &[(&str, &str)], value: Option<f64>| {
        if let Some(value) = value {
            let labels = [&[("source", source), ("target", target)], labels].concat();
            samples.add(&format!("klamm_mirror_{name}"), help, &labels, value);
        }
    };
    let count = |count: i64| count as f64;
    let seconds = |ms: i64| ms as f64 / 1000.0;

    add(
        "problems",
        "Number of problems that klamm mirror status reports.",
        &[],
        Some(status.problems.len() as f64),
    );

    for topic in &status.topics {
        let labels = [("topic", topic.remote_topic.as_str())];
        add(
            "lag_records",
            "Mirror lag: the number of offsets that are not copied yet.",
            &labels,
            topic.lag_records.map(count),
        );
        add(
            "lag_seconds",
            "The age of the oldest record not copied yet.",
            &labels,
            topic.lag_ms.map(seconds),
        );
    }

    for group in &status.groups {
        let labels = [("group", group.group.as_str())];
        let written = group.last_checkpoint_ms.map(seconds);
        add(
            "last_checkpoint_timestamp_seconds",
            "The time of the newest checkpoint.",
            &labels,
            written,
        );
        add(
            "repeated_records",
            "Records that the group would consume again after a failover.",
            &labels,
            group.repeated_records.map(count),
        );
    }

    for Skipped { kind, name, reason } in &status.skipped {
        add(
            "skipped",
            "1 for a topic or group that is not mirrored.",
            &[("kind", kind), ("name", name), ("reason", reason)],
            Some(1.0),
        );
    }
}
