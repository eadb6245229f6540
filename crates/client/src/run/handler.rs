//! One call of the application's handler, with its span, trace context and timeout.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use futures_core::future::BoxFuture;
use tracing::Span;

use super::failure::HandlerError;
use crate::{ConsumerRecord, Error, ErrorKind, TraceContext, trace_context};

type HandlerResult = Result<(), HandlerError>;
type Function = Box<dyn Fn(&[ConsumerRecord]) -> BoxFuture<'static, HandlerResult> + Send + Sync>;
type SpanFactory = Box<dyn Fn(&ConsumerRecord, u32) -> Span + Send + Sync>;

pub(super) struct Handler {
    /// It gets at least one record, and more only in a run of batches.
    function: Function,
    pub(super) timeout: Option<Duration>,
    pub(super) span: SpanFactory,
}

impl Handler {
    pub(super) fn new(function: Function) -> Self {
        Self {
            function,
            timeout: None,
            span: Box::new(default_span),
        }
    }

    /// Calls the handler once. A panic or a timeout counts as its error.
    pub(super) async fn call(&self, records: &[ConsumerRecord]) -> HandlerResult {
        let context = match records {
            [record] => TraceContext::from_headers(record.headers()),
            // The records of a batch belong to different traces.
            _ => None,
        };
        let mut handling = pin!(trace_context::scope(
            context,
            self.call_with_timeout(records)
        ));
        std::future::poll_fn(|cx| {
            catch_unwind(AssertUnwindSafe(|| handling.as_mut().poll(cx)))
                .unwrap_or_else(|panic| Poll::Ready(Err(HandlerError::panicked(&*panic))))
        })
        .await
    }

    async fn call_with_timeout(&self, records: &[ConsumerRecord]) -> HandlerResult {
        let handling = (self.function)(records);
        let Some(timeout) = self.timeout else {
            return handling.await;
        };
        tokio::time::timeout(timeout, handling)
            .await
            .unwrap_or_else(|_| {
                let message = format!("the handler timed out after {timeout:?}");
                Err(Error::new(ErrorKind::TimedOut, message).into())
            })
    }
}

fn default_span(record: &ConsumerRecord, attempt: u32) -> Span {
    tracing::info_span!(
        "handle",
        topic = record.topic(),
        partition = record.partition(),
        offset = record.offset(),
        attempt,
        trace_id = TraceContext::from_headers(record.headers())
            .as_ref()
            .map(TraceContext::trace_id),
    )
}
