//! A node's metrics and traces in the OpenTelemetry protocol (OTLP). Sending them is the caller's part.
//!
//! OpenTelemetry's SDK is not used, because it cannot export histograms that were counted elsewhere.

pub(crate) mod messages;
mod points;
mod spans;

use std::sync::{Arc, Weak};

use prost::Message;

use self::messages::{
    ExportResponse, KeyValue, MetricsData, Resource, ResourceMetrics, ResourceSpans, Scope,
    ScopeMetrics, ScopeSpans, TracesData,
};
pub(super) use self::points::Points;
pub use self::spans::Sampling;
pub(crate) use self::spans::Spans;
use super::exposition::Page;
use super::scrape;
use crate::environment::TaskThread;
use crate::metrics::Metrics;

/// The source of a node's OTLP export requests.
pub struct Telemetry {
    metrics: Weak<Metrics>,
    resource: Resource,
    spans: Option<Arc<Spans>>,
}

impl Telemetry {
    pub(crate) fn new(
        metrics: &Arc<Metrics>,
        resource: &[(String, String)],
        sampling: Option<Sampling>,
    ) -> Self {
        let attributes = resource
            .iter()
            .map(|(key, value)| KeyValue::new(key, value))
            .collect();
        let spans = sampling.map(|sampling| {
            metrics
                .spans
                .get_or_init(|| Arc::new(Spans::new(sampling)))
                .clone()
        });
        Self {
            metrics: Arc::downgrade(metrics),
            resource: Resource { attributes },
            spans,
        }
    }

    /// Returns everything on `/metrics` as an `ExportMetricsServiceRequest`; `None` if the node is gone.
    /// This blocks for as long as a scrape takes.
    pub fn metrics(&self) -> Option<Vec<u8>> {
        let metrics = self.metrics.upgrade()?;
        let now_ms = metrics.node().environment().clock.now_ms();
        let page = Page::with_points(Points::new(metrics.started_ms, now_ms));

        let (filled, scraped) = std::sync::mpsc::channel();
        let environment = metrics.node().environment().clone();
        environment.spawn(TaskThread::Control, move || async move {
            _ = filled.send(scrape::fill(metrics, page).await)
        });
        let page = scraped.recv().ok()?.ok()?;

        let scopes = vec![ScopeMetrics {
            scope: scope(),
            metrics: page.into_points()?.finish(),
        }];
        let resources = vec![ResourceMetrics {
            resource: self.resource.clone(),
            scopes,
        }];
        Some(MetricsData { resources }.encode_to_vec())
    }

    /// Takes the spans that have ended as an `ExportTraceServiceRequest`; `None` if there are none.
    pub fn take_spans(&self) -> Option<Vec<u8>> {
        let spans = Some(self.spans.as_ref()?.take()).filter(|spans| !spans.is_empty())?;
        let resources = vec![ResourceSpans {
            resource: self.resource.clone(),
            scopes: vec![ScopeSpans {
                scope: scope(),
                spans,
            }],
        }];
        Some(TracesData { resources }.encode_to_vec())
    }

    /// Returns what a collector's answer to an export rejects; `None` if it took everything.
    pub fn rejection(answer: &[u8]) -> Option<String> {
        let partial = ExportResponse::decode(answer)
            .ok()?
            .partial_success
            .filter(|partial| partial.rejected > 0)?;
        Some(format!(
            "the collector rejected {} data points or spans: {:?}",
            partial.rejected, partial.message
        ))
    }
}

fn scope() -> Option<Scope> {
    Some(Scope {
        name: "klamm".to_owned(),
    })
}

fn nanoseconds(milliseconds: i64) -> u64 {
    (milliseconds.max(0) as u64).saturating_mul(1_000_000)
}
