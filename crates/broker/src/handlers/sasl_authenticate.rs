//! SaslAuthenticate v0–2: a message of a login. From v1 on answers say how long the session may last.

use klamm_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use klamm_protocol::{ErrorCode, Reader};

use crate::requests::RequestContext;
use crate::response::HandlerResult;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: SaslAuthenticateRequest<'_> = context.decode(&mut body)?;
    let refusal = |error_code, message: String| SaslAuthenticateResponse {
        error_code,
        error_message: Some(message.into()),
        ..Default::default()
    };

    match context.peer.session.authenticate(
        context.broker.security(),
        context.peer,
        &request.auth_bytes,
    ) {
        Some(Ok(step)) => context.respond(&SaslAuthenticateResponse {
            auth_bytes: step.bytes.into(),
            session_lifetime_ms: step.lifetime_ms,
            ..Default::default()
        }),
        Some(Err(message)) => {
            context.respond_last(&refusal(ErrorCode::SASL_AUTHENTICATION_FAILED, message))
        }
        None => {
            let message =
                "the client is already authenticated, and has not started re-authentication"
                    .to_owned();
            context.respond(&refusal(ErrorCode::ILLEGAL_SASL_STATE, message))
        }
    }
}
