//! Prometheus samples as OTLP data points.

use super::messages::{
    Histogram, HistogramPoint, KeyValue, Metric, NumberPoint, Numbers, TEMPORALITY_CUMULATIVE,
};
use super::nanoseconds;
use crate::metrics::exposition::{Kind, Label};

/// Collects the families of one scrape.
#[derive(Debug)]
pub(in crate::metrics) struct Points {
    metrics: Vec<Metric>,
    /// The histogram whose `_count`, its last sample, is still to come.
    open: HistogramPoint,
    start_ns: u64,
    time_ns: u64,
}

impl Points {
    pub(super) fn new(started_ms: i64, now_ms: i64) -> Self {
        let start_ns = nanoseconds(started_ms);
        let time_ns = nanoseconds(now_ms);
        Self {
            metrics: Vec::new(),
            open: HistogramPoint::default(),
            start_ns,
            time_ns,
        }
    }

    pub(in crate::metrics) fn family(&mut self, name: &str, kind: Kind, help: &str) {
        let mut metric = Metric {
            name: name.to_owned(),
            description: help.to_owned(),
            ..Metric::default()
        };
        // A metric gets only a unit that its name ends in. A receiver for Prometheus would append any other to the
        // name.
        metric.unit = match name.trim_end_matches("_total").rsplit('_').next() {
            Some("bytes") => "By".to_owned(),
            Some("seconds") => "s".to_owned(),
            _ => String::new(),
        };

        let temporality = TEMPORALITY_CUMULATIVE;
        match kind {
            Kind::Gauge => metric.gauge = Some(Numbers::default()),
            Kind::Counter => {
                metric.sum = Some(Numbers {
                    points: Vec::new(),
                    temporality,
                    is_monotonic: true,
                })
            }
            Kind::Histogram => {
                metric.histogram = Some(Histogram {
                    points: Vec::new(),
                    temporality,
                })
            }
        }
        self.metrics.push(metric);
    }

    /// Adds a sample to the last family. A histogram comes as its `_bucket` samples, its `_sum` and its `_count`, which
    /// together make one point.
    pub(in crate::metrics) fn sample(&mut self, suffix: &str, labels: &[Label<'_>], value: f64) {
        let Self {
            start_ns, time_ns, ..
        } = *self;
        let Some(metric) = self.metrics.last_mut() else {
            return;
        };
        let attributes = labels
            .iter()
            .map(|(name, value)| KeyValue::new(name, value))
            .collect();

        match (
            metric.gauge.as_mut().or(metric.sum.as_mut()),
            &mut metric.histogram,
            suffix,
        ) {
            (Some(numbers), ..) => {
                numbers.points.push(NumberPoint {
                    start_ns,
                    time_ns,
                    double: Some(value),
                    integer: None,
                    attributes,
                });
            }
            (_, Some(histogram), "_count") => {
                histogram.points.push(HistogramPoint {
                    start_ns,
                    time_ns,
                    attributes,
                    ..std::mem::take(&mut self.open)
                });
            }
            (.., "_sum") => self.open.sum = Some(value),
            _ => self.bucket(labels, value as u64),
        }
    }

    /// A bucket of Prometheus includes the smaller ones; one of OTLP does not.
    fn bucket(&mut self, labels: &[Label<'_>], cumulative: u64) {
        let bound = labels
            .iter()
            .find(|(name, _)| *name == "le")
            .and_then(|(_, bound)| bound.parse::<f64>().ok());
        self.open
            .bounds
            .extend(bound.filter(|bound| bound.is_finite()));
        self.open
            .bucket_counts
            .push(cumulative.saturating_sub(self.open.count));
        self.open.count = cumulative;
    }

    /// Returns the families that have samples; some receivers refuse the others.
    pub(super) fn finish(mut self) -> Vec<Metric> {
        self.metrics.retain(|metric| {
            metric
                .gauge
                .iter()
                .chain(&metric.sum)
                .any(|numbers| !numbers.points.is_empty())
                || metric
                    .histogram
                    .iter()
                    .any(|histogram| !histogram.points.is_empty())
        });
        self.metrics
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_buckets_count_each_observation_once() {
        let mut points = Points::new(1, 2);
        points.family("unused", Kind::Gauge, "");
        points.family("took", Kind::Histogram, "");
        for _ in 0..2 {
            for (bound, count) in [("0.5", 1.0), ("2", 4.0), ("+Inf", 6.0)] {
                points.sample("_bucket", &[("api", "Fetch"), ("le", bound)], count);
            }
            points.sample("_sum", &[("api", "Fetch")], 9.5);
            points.sample("_count", &[("api", "Fetch")], 6.0);
        }
        let point = HistogramPoint {
            start_ns: 1_000_000,
            time_ns: 2_000_000,
            count: 6,
            sum: Some(9.5),
            bucket_counts: vec![1, 3, 2],
            bounds: vec![0.5, 2.0],
            attributes: vec![KeyValue::new("api", "Fetch")],
        };
        assert_eq!(
            points.finish().remove(0).histogram.unwrap().points,
            [point.clone(), point]
        );
    }
}
