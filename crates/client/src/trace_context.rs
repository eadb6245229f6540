//! W3C trace context in record headers, and its propagation from a handler to a producer.

use std::sync::Arc;

use klamm_records::{Header, Headers};

const TRACEPARENT: &str = "traceparent";
const TRACESTATE: &str = "tracestate";

tokio::task_local! {
    static CURRENT: Option<TraceContext>;
}

/// The headers `traceparent` and `tracestate`, which place a record in a distributed trace.
///
/// The handler of a [`Run`](crate::Run) has its record's context as the [current](Self::current)
/// one, and [`Producer::with_trace_context`](crate::Producer::with_trace_context) passes it on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceContext {
    traceparent: Arc<str>,
    tracestate: Option<Arc<str>>,
}

impl TraceContext {
    /// Returns the context with these header values; `None` if `traceparent` is malformed.
    pub fn new(traceparent: &str, tracestate: Option<&str>) -> Option<Self> {
        let mut fields = traceparent.split('-');
        let mut hex = |digits: usize| {
            let field = fields.next().filter(|field| field.len() == digits)?;
            let is_hex = field
                .bytes()
                .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
            if !is_hex {
                return None;
            }
            u128::from_str_radix(field, 16).ok()
        };
        let version = hex(2)?;
        let trace_id = hex(32)?;
        let parent_id = hex(16)?;
        let _flags = hex(2)?;

        // Only a future version may have more fields.
        let fits_version = version != 0xff && (version > 0 || fields.next().is_none());
        (fits_version && trace_id != 0 && parent_id != 0).then(|| Self {
            traceparent: traceparent.into(),
            tracestate: tracestate.map(Arc::from),
        })
    }

    /// Returns a record's context; `None` if it has no valid `traceparent`.
    pub fn from_headers(headers: Headers<'_>) -> Option<Self> {
        let text = |name| str::from_utf8(Headers::last(&headers, name)?.value?).ok();
        Self::new(text(TRACEPARENT)?, text(TRACESTATE))
    }

    /// Returns the context of the calling handler's record, or of the enclosing
    /// [`scope`](Self::scope). A spawned task does not inherit it.
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Clone::clone).ok().flatten()
    }

    /// Runs `work` with this context as the current one.
    pub fn scope<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        scope(Some(self), work)
    }

    /// Returns the value of `traceparent`.
    pub fn traceparent(&self) -> &str {
        &self.traceparent
    }

    /// Returns the value of `tracestate`, if there is one.
    pub fn tracestate(&self) -> Option<&str> {
        self.tracestate.as_deref()
    }

    /// Returns the trace ID as 32 hexadecimal digits.
    pub fn trace_id(&self) -> &str {
        self.traceparent.split('-').nth(1).unwrap_or_default()
    }

    /// Returns `headers` with this context added; `None` if they have a context already.
    pub(crate) fn added_to<'h>(&'h self, headers: &[Header<'h>]) -> Option<Vec<Header<'h>>> {
        if headers
            .iter()
            .any(|header| header.key == TRACEPARENT.as_bytes())
        {
            return None;
        }

        let header = |name: &'h str, value: &'h str| Header {
            key: name.as_bytes(),
            value: Some(value.as_bytes()),
        };
        let mut all = headers.to_vec();
        all.push(header(TRACEPARENT, self.traceparent()));
        all.extend(self.tracestate().map(|state| header(TRACESTATE, state)));
        Some(all)
    }
}

/// Runs `work` with this current context, or without any.
pub(crate) fn scope<F: Future>(
    context: Option<TraceContext>,
    work: F,
) -> impl Future<Output = F::Output> {
    CURRENT.scope(context, work)
}
