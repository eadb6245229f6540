//! Rates, ratios and averages over the last 30 to 60 seconds, as Kafka has them, derived from totals.

use std::collections::BTreeMap;

use klamm_http::exposition::Kind;
use tokio::time::Instant;

use super::metrics::{Metric, NODE, OWN, STATE, TASK, THREAD};
use crate::limits::METRICS_SAMPLE;

/// A metric's group and name.
type Name = (&'static str, &'static str);
type Values = BTreeMap<(Name, Vec<(&'static str, String)>), f64>;

/// A metric, and the total whose growth per second it is.
const RATES: &[(Name, Name)] = &[
    ((THREAD, "process-rate"), (THREAD, "process-total")),
    ((THREAD, "commit-rate"), (THREAD, "commit-total")),
    ((THREAD, "punctuate-rate"), (THREAD, "punctuate-total")),
    (
        (THREAD, "task-created-rate"),
        (THREAD, "task-created-total"),
    ),
    ((THREAD, "task-closed-rate"), (THREAD, "task-closed-total")),
    ((THREAD, "process-ratio"), (OWN, "process-seconds-total")),
    ((THREAD, "commit-ratio"), (OWN, "commit-seconds-total")),
    ((TASK, "process-rate"), (TASK, "process-total")),
    (
        (TASK, "dropped-records-rate"),
        (TASK, "dropped-records-total"),
    ),
    ((NODE, "process-rate"), (NODE, "process-total")),
    ((STATE, "get-rate"), (OWN, "store-gets-total")),
    ((STATE, "put-rate"), (OWN, "store-puts-total")),
];

/// A metric in milliseconds, the total of its seconds, and the total of its events.
const AVERAGES: &[(Name, Name, Name)] = &[
    (
        (THREAD, "process-latency-avg"),
        (OWN, "process-seconds-total"),
        (THREAD, "process-total"),
    ),
    (
        (THREAD, "commit-latency-avg"),
        (OWN, "commit-seconds-total"),
        (THREAD, "commit-total"),
    ),
    (
        (TASK, "record-lateness-avg"),
        (OWN, "lateness-seconds-total"),
        (TASK, "process-total"),
    ),
    (
        (NODE, "record-e2e-latency-avg"),
        (OWN, "e2e-latency-seconds-total"),
        (TASK, "process-total"),
    ),
];

/// The values at the start of a sample.
struct Sample {
    started_at: Instant,
    values: Values,
}

/// The last two samples.
pub(super) struct Rates {
    older: Sample,
    newer: Sample,
}

impl Rates {
    pub(super) fn new(now: Instant) -> Self {
        let empty = || Sample {
            started_at: now,
            values: Values::new(),
        };
        Self {
            older: empty(),
            newer: empty(),
        }
    }

    /// Adds the derived metrics to the totals.
    pub(super) fn derive(&mut self, metrics: &mut Vec<(Kind, Metric)>, now: Instant) {
        let values: Values = metrics
            .iter()
            .map(|(_, metric)| {
                (
                    ((metric.group, metric.name), metric.tags.clone()),
                    metric.value,
                )
            })
            .collect();

        let since = self.older.started_at;
        let before = &self.older.values;
        for (total, tags) in values.keys() {
            let growth = |name: Name| {
                let key = (name, tags.clone());
                let value = values.get(&key).copied().unwrap_or(0.0);
                // The totals of a task start again with the task.
                value
                    - before
                        .get(&key)
                        .filter(|earlier| **earlier <= value)
                        .unwrap_or(&0.0)
            };
            let mut add = |(group, name), value| {
                metrics.push((
                    Kind::Gauge,
                    Metric {
                        group,
                        name,
                        tags: tags.clone(),
                        value,
                    },
                ))
            };

            // Both divisors are at least 1, since no time may have passed or no event may have happened.
            for (rate, _) in RATES.iter().filter(|(_, source)| source == total) {
                add(*rate, growth(*total) / (now - since).as_secs_f64().max(1.0));
            }
            for (average, _, events) in AVERAGES.iter().filter(|(_, source, _)| source == total) {
                add(*average, 1000.0 * growth(*total) / growth(*events).max(1.0));
            }
        }

        // Growth counts from the older sample, so it covers between one and two sample lengths.
        if now - self.newer.started_at >= METRICS_SAMPLE {
            let newest = Sample {
                started_at: now,
                values,
            };
            self.older = std::mem::replace(&mut self.newer, newest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_forgets_what_is_older_than_two_samples() {
        let start = Instant::now();
        let mut rates = Rates::new(start);
        for (samples, rate) in [(1, 20.0), (2, 10.0), (3, 0.0)] {
            let mut metrics = vec![(
                Kind::Counter,
                Metric {
                    group: THREAD,
                    name: "commit-total",
                    tags: Vec::new(),
                    value: 600.0,
                },
            )];
            rates.derive(&mut metrics, start + samples * METRICS_SAMPLE);
            assert_eq!(
                (metrics[1].1.name, metrics[1].1.value),
                ("commit-rate", rate)
            );
        }
    }
}
