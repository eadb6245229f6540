//! Envelope v0: a broker hands on what its client asked for and only the active controller can do (KIP-590).
//!
//! The request inside is carried out as if it had come to this listener, for the client that it comes from.
//! Errors of the envelope itself are told apart from those of the request: the broker acts on the former and
//! hands on the latter.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use klamm_protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use klamm_protocol::{ErrorCode, Reader, frame};

use crate::handlers::forwarding;
use crate::requests::RequestContext;
use crate::response::{HandlerResult, RequestError};
use crate::security::forwarded;
use crate::security::peer::Peer;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let envelope: EnvelopeRequest<'_> = context.decode(&mut body)?;
    let client = match unwrap_client(context.peer, &envelope) {
        Ok(client) => Arc::new(client),
        Err(error_code) => return context.respond(&failed(error_code)),
    };

    let carried_out = forwarding::carry_out(
        context.broker,
        &client,
        &envelope.request_data,
        context.received_at(),
    );
    context.respond_after(async move {
        Ok(match carried_out.await {
            Ok(response) if forwarding::is_refused(&response) => failed(ErrorCode::NOT_CONTROLLER),
            Ok(response) => {
                let response_data = Some(response.bytes[frame::PREFIX_LEN..].to_vec().into());
                EnvelopeResponse {
                    response_data,
                    error_code: ErrorCode::NONE,
                }
            }
            Err(fault) => failed(error_code(&fault)),
        })
    })
}

fn failed(error_code: ErrorCode) -> EnvelopeResponse<'static> {
    EnvelopeResponse {
        response_data: None,
        error_code,
    }
}

/// Returns the client that the envelope was written for.
fn unwrap_client(broker: &Peer, envelope: &EnvelopeRequest<'_>) -> Result<Peer, ErrorCode> {
    let ip = client_ip(&envelope.client_host_address).ok_or(ErrorCode::INVALID_REQUEST)?;
    let principal = envelope.request_principal.as_deref().unwrap_or_default();
    let session =
        forwarded::decode(principal).ok_or(ErrorCode::PRINCIPAL_DESERIALIZATION_FAILURE)?;

    Ok(Peer {
        connection_id: broker.connection_id,
        address: SocketAddr::new(ip, 0),
        listener: broker.listener.clone(),
        role: broker.role,
        is_enveloped: true,
        is_on_spare_thread: false,
        session,
        muted_until: Default::default(),
        is_hold_released: Default::default(),
        software: Default::default(),
        heartbeats_of: Default::default(),
        refused_first_batches: Default::default(),
        fetch_queue: Default::default(),
        meter: Default::default(),
    })
}

fn client_ip(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
        .ok()
}

/// Returns the envelope's error code for a request that could not be carried out at all.
fn error_code(fault: &RequestError) -> ErrorCode {
    match fault {
        RequestError::Header(_)
        | RequestError::UnsupportedVersion { .. }
        | RequestError::Body { .. } => ErrorCode::UNSUPPORTED_VERSION,
        RequestError::NotServed(_) | RequestError::NotAllowed(_) => ErrorCode::INVALID_REQUEST,
        RequestError::NotAuthenticated(_)
        | RequestError::SessionExpired
        | RequestError::LoginFailed(_) => ErrorCode::ILLEGAL_SASL_STATE,
        RequestError::NotController
        | RequestError::CutOff
        | RequestError::Fault
        | RequestError::Stopping => ErrorCode::NOT_CONTROLLER,
        RequestError::OverLimit { .. } => ErrorCode::INVALID_REQUEST,
        RequestError::Answer { .. } | RequestError::Unacknowledged(_) | RequestError::Heavy => {
            ErrorCode::UNKNOWN_SERVER_ERROR
        }
    }
}
