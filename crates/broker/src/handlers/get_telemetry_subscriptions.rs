//! GetTelemetrySubscriptions v0: the metrics that a client is to push, and its instance id (KIP-714).

use klamm_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
};
use klamm_protocol::{ErrorCode, Reader, Uuid};
use klamm_records::Compression;

use crate::handlers::api_versions::has_telemetry;
use crate::handlers::push_telemetry::is_reserved;
use crate::requests::RequestContext;
use crate::response::HandlerResult;

/// In Kafka's order of preference.
const CODECS: [Compression; 4] = [
    Compression::Zstd,
    Compression::Lz4,
    Compression::Gzip,
    Compression::Snappy,
];

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: GetTelemetrySubscriptionsRequest = context.decode(&mut body)?;
    let known = Some(request.client_instance_id).filter(|id| !id.is_zero());
    let refuse = |error_code| {
        context.respond(&GetTelemetrySubscriptionsResponse {
            error_code,
            ..Default::default()
        })
    };
    if !has_telemetry(context.broker) {
        return refuse(ErrorCode::UNSUPPORTED_VERSION);
    }
    if known.is_some_and(is_reserved) {
        return refuse(ErrorCode::INVALID_REQUEST);
    }

    let client_instance_id = known.unwrap_or_else(|| Uuid::from_u128(context.broker.random_u128()));
    let subscription = context
        .broker
        .metrics()
        .clients()
        .subscription(&context.pusher(), client_instance_id);

    context.respond(&GetTelemetrySubscriptionsResponse {
        client_instance_id,
        subscription_id: subscription.id(),
        accepted_compression_types: CODECS.map(|codec| codec.id() as i8).into(),
        push_interval_ms: subscription.interval_ms,
        telemetry_max_bytes: context.broker.config().telemetry_max_bytes,
        delta_temporality: false,
        requested_metrics: subscription.prefixes.into_iter().map(Into::into).collect(),
        ..Default::default()
    })
}
