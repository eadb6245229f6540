//! The metrics of MirrorMaker's tasks, named as the Prometheus JMX exporter names them.
//!
//! As in Kafka, rates, averages and extremes cover the last 30 to 60 seconds.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_client::TopicPartition;
use klamm_connect::{Error, MetricSource, Samples, SourceTaskContext, now_ms};
use parking_lot::Mutex;

use crate::Flow;

const WINDOW_MS: i64 = 30_000;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Metric {
    Bytes,
    RecordAge,
    ReplicationLatency,
    CheckpointLatency,
}

/// The count, sum and extremes of some measured values.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Summary {
    count: u64,
    sum: f64,
    min: i64,
    max: i64,
    last: i64,
}

impl Summary {
    pub(crate) fn of(value: i64) -> Self {
        Self {
            count: 1,
            sum: value as f64,
            min: value,
            max: value,
            last: value,
        }
    }

    pub(crate) fn repeated(value: i64, count: u64) -> Self {
        Self {
            count,
            sum: value as f64 * count as f64,
            ..Self::of(value)
        }
    }

    #[inline]
    pub(crate) fn and(self, later: Self) -> Self {
        match (self.count, later.count) {
            (0, _) => later,
            (_, 0) => self,
            _ => Self {
                count: self.count + later.count,
                sum: self.sum + later.sum,
                min: self.min.min(later.min),
                max: self.max.max(later.max),
                last: later.last,
            },
        }
    }
}

#[derive(Default)]
struct Sensor {
    total: Summary,
    /// The number of the present window since 1970.
    window: i64,
    present: Summary,
    previous: Summary,
}

impl Sensor {
    fn record(&mut self, values: Summary, now_ms: i64) {
        let window = now_ms / WINDOW_MS;
        if window != self.window {
            self.previous = if window == self.window + 1 {
                self.present
            } else {
                Summary::default()
            };
            self.window = window;
            self.present = Summary::default();
        }

        self.total = self.total.and(values);
        self.present = self.present.and(values);
    }

    /// Returns the name, help and value of each attribute.
    fn read(&mut self, metric: Metric, now_ms: i64) -> Vec<(String, &'static str, f64)> {
        // Recording nothing advances the windows to the present.
        self.record(Summary::default(), now_ms);
        let recent = self.previous.and(self.present);
        // `recent` covers the whole previous window and the elapsed part of the present one.
        let seconds = (WINDOW_MS + now_ms % WINDOW_MS) as f64 / 1000.0;

        let meter = |name, help, total, recent: f64| {
            vec![
                (format!("{name}_count"), help, total),
                (format!("{name}_rate"), help, recent / seconds),
            ]
        };

        // Without a recent value the extremes are NaN, and so is the average, as 0 / 0.
        let known = |value: i64| {
            if recent.count == 0 {
                f64::NAN
            } else {
                value as f64
            }
        };
        let spread = [
            ("", self.total.last as f64),
            ("_min", known(recent.min)),
            ("_max", known(recent.max)),
            ("_avg", recent.sum / recent.count as f64),
        ];
        let times = |name, help| {
            Vec::from(spread.map(|(suffix, value)| (format!("{name}_ms{suffix}"), help, value)))
        };

        match metric {
            Metric::Bytes => meter(
                "byte",
                "Bytes of fetched values.",
                self.total.sum,
                recent.sum,
            ),
            Metric::RecordAge => times(
                "record_age",
                "The age of records when they are fetched from the source \
                cluster.",
            ),
            Metric::CheckpointLatency => {
                times("checkpoint_latency", "The time to write a checkpoint.")
            }
            // Each copied record has one latency, so this sensor also counts the records.
            Metric::ReplicationLatency => [
                meter(
                    "record",
                    "Copied records.",
                    self.total.count as f64,
                    recent.count as f64,
                ),
                times(
                    "replication_latency",
                    "The age of records when the target cluster acknowledges them.",
                ),
            ]
            .concat(),
        }
    }
}

/// A metric of a partition, and of a group if it is about checkpoints.
type SensorKey = (Metric, TopicPartition, Option<String>);

/// The sensors of one task, by remote partition and group.
pub(crate) struct TaskMetrics {
    /// A prefix of names and the labels that go with it, for each of `metric.names.formats`.
    formats: Vec<(String, Vec<(&'static str, String)>)>,
    sensors: Mutex<BTreeMap<SensorKey, Sensor>>,
}

impl TaskMetrics {
    pub(crate) fn new(
        flow: &Flow,
        class: &str,
        context: &SourceTaskContext,
    ) -> Result<Arc<Self>, Error> {
        Self::of_task(
            flow,
            class,
            context.connector(),
            &context.task().to_string(),
        )
    }

    /// Returns a task's metrics, without sensors yet. `class` is the name of the connector's class.
    pub(crate) fn of_task(
        flow: &Flow,
        class: &str,
        connector: &str,
        task: &str,
    ) -> Result<Arc<Self>, Error> {
        let clusters = [
            ("source", flow.source.clone()),
            ("target", flow.target.clone()),
        ];
        let task = [
            ("connector", connector.to_owned()),
            ("task", task.to_owned()),
        ];
        let format = |name: &String| match name.as_str() {
            "new" => (
                "kafka_connect_plugins".to_owned(),
                [task.clone(), clusters.clone()].concat(),
            ),
            // The only other valid format is `legacy`.
            _ => (
                format!("kafka_connect_mirror_{}", class.to_lowercase()),
                clusters.to_vec(),
            ),
        };

        let formats = flow
            .config
            .get::<Vec<String>>("metric.names.formats")?
            .iter()
            .map(format)
            .collect();
        Ok(Arc::new(Self {
            formats,
            sensors: Mutex::default(),
        }))
    }

    /// Drops the sensors of all other partitions.
    pub(crate) fn retain(&self, is_kept: impl Fn(&TopicPartition) -> bool) {
        self.sensors
            .lock()
            .retain(|(_, partition, _), _| is_kept(partition));
    }

    pub(crate) fn record(
        &self,
        metric: Metric,
        partition: &TopicPartition,
        group: Option<&str>,
        values: Summary,
    ) {
        let key = (metric, partition.clone(), group.map(str::to_owned));
        self.sensors
            .lock()
            .entry(key)
            .or_default()
            .record(values, now_ms());
    }
}

impl MetricSource for TaskMetrics {
    fn collect(&self, samples: &mut Samples) {
        let now = now_ms();
        let readings: Vec<_> = self
            .sensors
            .lock()
            .iter_mut()
            .map(|(key @ (metric, ..), sensor)| (key.clone(), sensor.read(*metric, now)))
            .collect();

        for ((_, partition, group), attributes) in readings {
            let index = partition.partition.to_string();
            for (prefix, labels) in &self.formats {
                let mut labels: Vec<_> = labels
                    .iter()
                    .map(|(name, value)| (*name, value.as_str()))
                    .collect();
                labels.extend(group.as_deref().map(|group| ("group", group)));
                labels.extend([("topic", &*partition.topic), ("partition", &index)]);
                for (name, help, value) in &attributes {
                    samples.add(&format!("{prefix}_{name}"), help, &labels, *value);
                }
            }
        }
    }
}
