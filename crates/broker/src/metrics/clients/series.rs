//! From the OTLP metrics of a push to Prometheus series.
//!
//! Names and labels come from the client. They are rewritten so that a client can neither break the page
//! nor pose as the broker.

use std::collections::BTreeMap;

use prost::{DecodeError, Message};

use super::Subscription;
use crate::limits::{CLIENT_LABELS_MAX, CLIENT_SERIES_MAX};
use crate::metrics::exposition::{Kind, shortened};
use crate::metrics::otlp::messages::{KeyValue, MetricsData, TEMPORALITY_CUMULATIVE};

/// The broker adds labels with this prefix, so a client's own are dropped.
const OWN_LABELS: &str = "client_";

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Series {
    pub(super) name: String,
    pub(super) labels: Vec<(String, String)>,
    pub(super) kind: Kind,
    pub(super) value: f64,
}

impl Series {
    pub(super) fn key(&self) -> (&str, &[(String, String)]) {
        (&self.name, &self.labels)
    }

    /// Returns roughly the memory that the series takes.
    pub(super) fn bytes(&self) -> usize {
        let labels = self
            .labels
            .iter()
            .map(|label| size_of_val(label) + label.0.len() + label.1.len());
        size_of::<Self>() + self.name.len() + labels.sum::<usize>()
    }
}

/// Returns the subscribed sums and gauges that have a value, each series once.
pub(super) fn decode(
    bytes: &[u8],
    subscription: &Subscription,
) -> Result<Vec<Series>, DecodeError> {
    let mut series = Vec::new();
    for pushed in MetricsData::decode(bytes)?.resources {
        let metrics = pushed.scopes.iter().flat_map(|scope| &scope.metrics);
        for metric in metrics.filter(|metric| subscription.covers(&metric.name)) {
            let Some(numbers) = metric.sum.as_ref().or(metric.gauge.as_ref()) else {
                continue;
            };
            // A Prometheus counter is a total that only rises. A sum of deltas is not, so it is shown as a gauge.
            let is_counter = numbers.is_monotonic && numbers.temporality == TEMPORALITY_CUMULATIVE;
            let kind = if is_counter {
                Kind::Counter
            } else {
                Kind::Gauge
            };

            for point in numbers.points.iter().take(CLIENT_SERIES_MAX - series.len()) {
                let value = point.double.or(point.integer.map(|integer| integer as f64));
                let Some(value) = value.filter(|value| value.is_finite()) else {
                    continue;
                };

                let labels = labels(pushed.resource.attributes.iter().chain(&point.attributes));
                series.push(Series {
                    name: name(&metric.name),
                    labels,
                    kind,
                    value,
                });
            }
        }
    }

    // Different names can be rewritten to the same one, and a page must not have a series twice.
    series.sort_by(|a, b| a.key().cmp(&b.key()));
    series.dedup_by(|a, b| a.key() == b.key());
    series.shrink_to_fit();
    Ok(series)
}

fn name(metric: &str) -> String {
    let prefix = if metric.starts_with("org.apache.kafka.") {
        ""
    } else {
        "client_"
    };
    prefix.to_owned() + &identifier(metric)
}

fn labels<'a>(attributes: impl Iterator<Item = &'a KeyValue>) -> Vec<(String, String)> {
    let labels = attributes.take(CLIENT_LABELS_MAX).filter_map(|attribute| {
        let name = identifier(&attribute.key);
        let value = attribute.text()?;
        let is_free = name.starts_with(|first: char| first.is_ascii_alphabetic())
            && !name.starts_with(OWN_LABELS);
        (is_free && !value.is_empty()).then_some((name, value))
    });
    labels.collect::<BTreeMap<_, _>>().into_iter().collect()
}

fn identifier(text: &str) -> String {
    shortened(text).replace(|character: char| !character.is_ascii_alphanumeric(), "_")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::metrics::otlp::messages::{
        Metric, NumberPoint, Numbers, ResourceMetrics, ScopeMetrics,
    };

    fn push(name: &str, keys: &[&str], values: &[f64]) -> Vec<u8> {
        let attributes: Vec<_> = keys.iter().map(|key| KeyValue::new(key, "v")).collect();
        let point = |it: &f64| NumberPoint {
            double: Some(*it),
            attributes: attributes.clone(),
            ..Default::default()
        };
        let gauge = Some(Numbers {
            points: values.iter().map(point).collect(),
            ..Default::default()
        });
        let scopes = vec![ScopeMetrics {
            scope: None,
            metrics: vec![Metric {
                name: name.into(),
                gauge,
                ..Default::default()
            }],
        }];
        MetricsData {
            resources: vec![ResourceMetrics {
                scopes,
                ..Default::default()
            }],
        }
        .encode_to_vec()
    }

    fn to(prefix: &str) -> Subscription {
        Subscription {
            prefixes: [prefix.to_owned()].into(),
            interval_ms: 100,
        }
    }

    #[test]
    fn a_client_cannot_pose_as_the_broker_or_break_the_page() {
        let keys = ["a.b", "a_b", "__name__", "client.id", "1", ""];
        let bytes = push("process_threads 1\n", &keys, &[f64::NAN, 2.0, 3.0]);
        let (name, labels) = (
            "client_process_threads_1_".into(),
            vec![("a_b".into(), "v".into())],
        );
        assert_eq!(
            decode(&bytes, &to("*")),
            Ok(vec![Series {
                name,
                labels,
                kind: Kind::Gauge,
                value: 2.0
            }])
        );
        assert_eq!(decode(&bytes, &to("org.")), Ok(vec![]));
    }

    proptest! {
        #[test]
        fn damaged_pushes_give_valid_names_or_an_error(name in ".{0,300}", at: prop::sample::Index, byte: u8) {
            let mut bytes = push(&name, &[&name], &[1.0]);
            *at.get_mut(&mut bytes) = byte;
            for series in decode(&bytes, &to("*")).unwrap_or_default() {
                let names = series.labels.iter().map(|label| &label.0).chain([&series.name]);
                prop_assert!(names.flat_map(|it| it.bytes()).all(|it| it.is_ascii_alphanumeric() || it == b'_'));
            }
        }
    }
}
