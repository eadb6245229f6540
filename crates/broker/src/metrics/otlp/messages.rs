//! The messages of the OpenTelemetry protocol, with the fields that Klamm reads or writes.

use prost::Message;

use crate::metrics::exposition::shortened;

pub(crate) const TEMPORALITY_CUMULATIVE: i32 = 2;
pub(crate) const SPAN_KIND_SERVER: i32 = 2;
pub(crate) const STATUS_ERROR: i32 = 2;

/// Declares messages with a line for each field: number, Protobuf type, name and Rust type.
macro_rules! messages {
    ($($name:ident { $($tag:tt ($($kind:tt)*) $field:ident: [$($type:tt)*],)* })*) => {$(
        #[derive(Clone, PartialEq, Message)]
        pub(crate) struct $name {
            $(#[prost($($kind)*, tag = $tag)] pub(crate) $field: $($type)*,)*
        }
    )*};
}

// The members of a `oneof` are optional fields here, which is the same on the wire.
messages! {
    AnyValue {
        1 (string, optional) string: [Option<String>],
        2 (bool, optional) boolean: [Option<bool>],
        3 (int64, optional) integer: [Option<i64>],
    }
    KeyValue {
        1 (string) key: [String],
        2 (message, required) value: [AnyValue],
    }
    Resource {
        1 (message, repeated) attributes: [Vec<KeyValue>],
    }
    Scope {
        1 (string) name: [String],
    }
    // The answer to an export of metrics or of traces.
    ExportResponse {
        1 (message, optional) partial_success: [Option<PartialSuccess>],
    }
    PartialSuccess {
        1 (int64) rejected: [i64],
        2 (string) message: [String],
    }

    MetricsData {
        1 (message, repeated) resources: [Vec<ResourceMetrics>],
    }
    ResourceMetrics {
        1 (message, required) resource: [Resource],
        2 (message, repeated) scopes: [Vec<ScopeMetrics>],
    }
    ScopeMetrics {
        1 (message, optional) scope: [Option<Scope>],
        2 (message, repeated) metrics: [Vec<Metric>],
    }
    Metric {
        1 (string) name: [String],
        2 (string) description: [String],
        3 (string) unit: [String],
        5 (message, optional) gauge: [Option<Numbers>],
        7 (message, optional) sum: [Option<Numbers>],
        9 (message, optional) histogram: [Option<Histogram>],
    }
    // Gauge and Sum. A gauge has only the first field.
    Numbers {
        1 (message, repeated) points: [Vec<NumberPoint>],
        2 (int32) temporality: [i32],
        3 (bool) is_monotonic: [bool],
    }
    NumberPoint {
        2 (fixed64) start_ns: [u64],
        3 (fixed64) time_ns: [u64],
        4 (double, optional) double: [Option<f64>],
        6 (sfixed64, optional) integer: [Option<i64>],
        7 (message, repeated) attributes: [Vec<KeyValue>],
    }
    Histogram {
        1 (message, repeated) points: [Vec<HistogramPoint>],
        2 (int32) temporality: [i32],
    }
    HistogramPoint {
        2 (fixed64) start_ns: [u64],
        3 (fixed64) time_ns: [u64],
        4 (fixed64) count: [u64],
        5 (double, optional) sum: [Option<f64>],
        6 (fixed64, repeated) bucket_counts: [Vec<u64>],
        7 (double, repeated) bounds: [Vec<f64>],
        9 (message, repeated) attributes: [Vec<KeyValue>],
    }

    TracesData {
        1 (message, repeated) resources: [Vec<ResourceSpans>],
    }
    ResourceSpans {
        1 (message, required) resource: [Resource],
        2 (message, repeated) scopes: [Vec<ScopeSpans>],
    }
    ScopeSpans {
        1 (message, optional) scope: [Option<Scope>],
        2 (message, repeated) spans: [Vec<Span>],
    }
    Span {
        1 (bytes = "vec") trace_id: [Vec<u8>],
        2 (bytes = "vec") span_id: [Vec<u8>],
        4 (bytes = "vec") parent_span_id: [Vec<u8>],
        5 (string) name: [String],
        6 (int32) kind: [i32],
        7 (fixed64) start_ns: [u64],
        8 (fixed64) end_ns: [u64],
        9 (message, repeated) attributes: [Vec<KeyValue>],
        15 (message, optional) status: [Option<Status>],
    }
    Status {
        2 (string) message: [String],
        3 (int32) code: [i32],
    }
}

impl KeyValue {
    pub(crate) fn new(key: &str, value: impl ToString) -> Self {
        Self {
            key: key.to_owned(),
            value: AnyValue {
                string: Some(value.to_string()),
                ..AnyValue::default()
            },
        }
    }

    /// Returns the value as a label. `None` if the value is no string, integer or boolean.
    pub(crate) fn text(&self) -> Option<String> {
        let AnyValue {
            string,
            boolean,
            integer,
        } = &self.value;
        let string = string.as_deref().map(|string| shortened(string).to_owned());
        string
            .or(integer.map(|integer| integer.to_string()))
            .or(boolean.map(|boolean| boolean.to_string()))
    }
}
