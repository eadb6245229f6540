//! A span for each sampled request, from its arrival to its answer.
//!
//! Kafka's requests carry no trace context, but the records of instrumented producers do, in the header
//! `traceparent`. A Produce request with such records appears in their traces.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use klamm_protocol::messages::ProduceRequest;
use klamm_protocol::{ApiKey, Decode, ErrorCode, Reader, header};
use klamm_records::{Batch, DecompressLimits, Headers};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::messages::{KeyValue, SPAN_KIND_SERVER, STATUS_ERROR, Span, Status};
use super::nanoseconds;
use crate::limits::{SPANS_QUEUED_MAX, TRACED_BATCH_BYTES_MAX, TRACES_PER_REQUEST_MAX};
use crate::metrics::Metrics;
use crate::metrics::exposition::shortened;
use crate::response::{LaterResponse, Outcome};
use crate::security::peer::Peer;

/// Decides which requests are traced.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Sampling {
    /// The share of requests that begin a trace of their own, from 0 to 1.
    pub ratio: f64,
    /// Whether Produce requests join the sampled traces of their records.
    pub follows_parents: bool,
}

/// The spans that wait for their export.
pub(crate) struct Spans {
    sampling: Sampling,
    requests: AtomicU64,
    ended: Mutex<Vec<Span>>,
}

impl Spans {
    pub(super) fn new(sampling: Sampling) -> Self {
        Self {
            sampling,
            requests: AtomicU64::new(0),
            ended: Mutex::default(),
        }
    }

    pub(super) fn take(&self) -> Vec<Span> {
        std::mem::take(&mut self.ended.lock())
    }

    /// Returns the outcome of a request, which ends the request's spans once the answer is there.
    pub(crate) fn trace(
        self: &Arc<Self>,
        metrics: &Metrics,
        peer: &Peer,
        frame: &[u8],
        received_at: Instant,
        outcome: Outcome,
    ) -> Outcome {
        let Some(spans) = self.begin(metrics, peer, frame, received_at) else {
            return outcome;
        };

        let queue = self.clone();
        let no_errors = Vec::new();
        let later = |spans, answer: LaterResponse| -> LaterResponse {
            Box::pin(async move {
                answer
                    .await
                    .inspect(|response| queue.end(spans, received_at, &response.error_codes))
            })
        };

        let errors = match outcome {
            Outcome::Later(answer) => return Outcome::Later(later(spans, answer)),
            Outcome::BlocksConnection(answer) => {
                return Outcome::BlocksConnection(later(spans, answer));
            }
            Outcome::Respond(ref response) | Outcome::Last(ref response) => &response.error_codes,
            Outcome::Silent => &no_errors,
        };
        self.end(spans, received_at, errors);
        outcome
    }

    /// Returns the request's spans, without their ends. `None` if it is not sampled or cannot be read.
    fn begin(
        &self,
        metrics: &Metrics,
        peer: &Peer,
        frame: &[u8],
        received_at: Instant,
    ) -> Option<Vec<Span>> {
        let mut body = Reader::new(frame);
        let (api, header) = header::decode_request(&mut body).ok()?;

        let mut spans = Vec::new();
        if api == ApiKey::Produce && self.sampling.follows_parents {
            spans = children(
                metrics,
                &ProduceRequest::decode(&mut body, header.request_api_version).ok()?,
            );
        }
        // A request that joins no producer's trace may begin one of its own.
        if spans.is_empty() && self.samples_next() {
            spans.push(Span {
                trace_id: metrics.node().random_u128().to_be_bytes().into(),
                ..Span::default()
            });
        }

        for span in &mut spans {
            span.span_id = (metrics.node().random_u128() as u64).to_be_bytes().into();
            span.name = api.name().to_owned();
            span.kind = SPAN_KIND_SERVER;
            let now_ns = nanoseconds(metrics.node().environment().clock.now_ms());
            span.start_ns = now_ns.saturating_sub(received_at.elapsed().as_nanos() as u64);
            span.attributes.extend([
                KeyValue::new("messaging.system", "kafka"),
                KeyValue::new(
                    "messaging.client.id",
                    shortened(header.client_id.as_deref().unwrap_or_default()),
                ),
                KeyValue::new("client.address", peer.address.ip()),
                KeyValue::new("kafka.listener", &peer.listener),
            ]);
        }
        Some(spans).filter(|spans| !spans.is_empty())
    }

    /// Multiples of the golden ratio spread evenly, and do not fall in step with a client's requests.
    fn samples_next(&self) -> bool {
        let position = self
            .requests
            .fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
        (position as f64 / u64::MAX as f64) < self.sampling.ratio
    }

    fn end(&self, spans: Vec<Span>, received_at: Instant, errors: &[ErrorCode]) {
        let status = errors.first().map(|error| Status {
            message: error.to_string(),
            code: STATUS_ERROR,
        });
        let took_ns = received_at.elapsed().as_nanos() as u64;
        let mut ended = self.ended.lock();
        for span in spans.into_iter().take(SPANS_QUEUED_MAX - ended.len()) {
            ended.push(Span {
                end_ns: span.start_ns + took_ns,
                status: status.clone(),
                ..span
            });
        }
    }
}

/// Returns a span for each record with a sampled `traceparent`.
fn children(metrics: &Metrics, request: &ProduceRequest<'_>) -> Vec<Span> {
    let limits = DecompressLimits {
        record_bytes_max: TRACED_BATCH_BYTES_MAX,
        batch_bytes_max: TRACED_BATCH_BYTES_MAX,
    };
    let hosted = metrics.replicas().hosted();
    let mut spans = Vec::new();

    let partitions = request.topic_data.iter().flat_map(|topic| {
        topic
            .partition_data
            .iter()
            .map(move |partition| (topic, partition))
    });
    for (topic, partition) in partitions.take(TRACES_PER_REQUEST_MAX) {
        // Produce names topics by id from v13 on, and by name before.
        let name = hosted
            .by_id(topic.topic_id)
            .map_or(&*topic.name, |hosted| hosted.name());
        let batch = partition
            .records
            .as_ref()
            .and_then(|records| Batch::parse(records.as_bytes()?).ok());
        // A batch that cannot be read within the limits is only not traced.
        let Some(Ok(mut records)) = batch.map(|batch| batch.records(limits)) else {
            continue;
        };

        while spans.len() < TRACES_PER_REQUEST_MAX
            && let Ok(Some(record)) = records.next_record()
        {
            let parent = Headers::last(&record.headers, "traceparent")
                .and_then(|header| sampled_parent(header.value?));
            spans.extend(parent.map(|(trace_id, span_id)| Span {
                trace_id: trace_id.to_be_bytes().into(),
                parent_span_id: span_id.to_be_bytes().into(),
                attributes: vec![
                    KeyValue::new("messaging.destination.name", shortened(name)),
                    KeyValue::new("messaging.destination.partition.id", partition.index),
                ],
                ..Span::default()
            }));
        }
    }
    spans
}

/// Returns the trace id and span id of a W3C `traceparent`; `None` if it is malformed or not sampled.
fn sampled_parent(header: &[u8]) -> Option<(u128, u64)> {
    let mut fields = std::str::from_utf8(header).ok()?.split('-');
    let mut hex = |digits| {
        u128::from_str_radix(fields.next().filter(|field| field.len() == digits)?, 16).ok()
    };
    let version = hex(2)?;
    let trace_id = hex(32)?;
    let span_id = hex(16)?;
    let flags = hex(2)?;
    (version != 0xff && trace_id != 0 && span_id != 0 && flags & 1 == 1)
        .then_some((trace_id, span_id as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sampled_parents_are_followed() {
        let parent = |trace: u8, flags| {
            sampled_parent(format!("00-{trace:032x}-{:016x}-{flags}", 9).as_bytes())
        };
        assert_eq!(parent(200, "01"), Some((200, 9)));
        assert_eq!(
            [
                parent(200, "00"),
                parent(0, "01"),
                parent(200, "1"),
                sampled_parent(b"\xff-")
            ],
            [None; 4]
        );
    }

    #[test]
    fn the_ratio_holds_and_the_queue_is_bounded() {
        let spans = Spans::new(Sampling {
            ratio: 0.1,
            follows_parents: true,
        });
        assert!((98..=102).contains(&(0..1000).filter(|_| spans.samples_next()).count()));
        spans.end(
            vec![Span::default(); SPANS_QUEUED_MAX + 1],
            Instant::now(),
            &[],
        );
        assert_eq!(spans.take().len(), SPANS_QUEUED_MAX);
    }
}
