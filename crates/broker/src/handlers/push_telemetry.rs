//! PushTelemetry v0: a client's metrics (KIP-714). `telemetry.max.bytes` also bounds their decompressed size.

use klamm_protocol::messages::{PushTelemetryRequest, PushTelemetryResponse};
use klamm_protocol::{ErrorCode, Reader, Uuid};
use klamm_records::{Compression, RecordError};

use crate::handlers::api_versions::has_telemetry;
use crate::requests::RequestContext;
use crate::response::HandlerResult;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let error_code = push(context, &context.decode(&mut body)?)
        .err()
        .unwrap_or(ErrorCode::NONE);
    context.respond(&PushTelemetryResponse {
        error_code,
        throttle_time_ms: 0,
    })
}

fn push(context: &RequestContext<'_>, request: &PushTelemetryRequest<'_>) -> Result<(), ErrorCode> {
    if !has_telemetry(context.broker) {
        return Err(ErrorCode::UNSUPPORTED_VERSION);
    }

    let clients = context.broker.metrics().clients();
    let instance = request.client_instance_id;
    if is_reserved(instance) {
        return Err(ErrorCode::INVALID_REQUEST);
    }

    // The subscription is looked up for each push. Another id tells the client that it has to fetch it again.
    let subscription = clients.subscription(&context.pusher(), instance);
    if request.subscription_id != subscription.id() {
        return Err(ErrorCode::UNKNOWN_SUBSCRIPTION_ID);
    }
    let now_ms = context.broker.environment().clock.monotonic_ms();
    if !request.terminating && clients.is_too_early(instance, &subscription, now_ms) {
        return Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED);
    }

    let codec = Compression::from_id(request.compression_type as u8)
        .ok_or(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE)?;
    let bytes_max = context.broker.config().telemetry_max_bytes as usize;
    if request.metrics.len() > bytes_max {
        return Err(ErrorCode::TELEMETRY_TOO_LARGE);
    }
    // A subscription without prefixes covers no metric, so nothing of the push would be kept.
    if request.metrics.is_empty() || subscription.prefixes.is_empty() {
        return Ok(());
    }

    // After INVALID_RECORD, a client never pushes again.
    let metrics = codec
        .decompress(&request.metrics, bytes_max)
        .map_err(|error| match error {
            RecordError::BatchTooLarge { .. } => ErrorCode::TELEMETRY_TOO_LARGE,
            _ => ErrorCode::INVALID_RECORD,
        })?;
    clients.push(&context.pusher(), instance, &subscription, &metrics)
}

/// Whether no client may have this instance id. Kafka reserves 0 and 1.
pub(super) fn is_reserved(instance: Uuid) -> bool {
    instance.as_u128() <= 1
}
