//! PushTelemetry v0: a client's metrics (KIP-714). `telemetry.max.bytes` also bounds their decompressed size.

use klamm_protocol::messages::{PushTelemetryRequest, PushTelemetryResponse};
use klamm_protocol::{ErrorCode, Reader};
use klamm_records::Compression;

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
    let clients = context.broker.metrics().clients();
    let instance = request.client_instance_id;
    // Kafka reserves the ids 0 and 1.
    if instance.as_u128() <= 1 {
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

    let metrics = codec
        .decompress(&request.metrics, bytes_max)
        .map_err(|_| ErrorCode::INVALID_RECORD)?;
    clients.push(&context.pusher(), instance, &subscription, &metrics)
}
