//! SaslHandshake v0–1: the mechanism that a client wants to log in by. After v0 the login's messages come
//! without headers.

use klamm_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};
use klamm_protocol::{ErrorCode, Reader};

use crate::requests::RequestContext;
use crate::response::HandlerResult;

/// From this version on messages of the login are requests.
const REQUESTS_SINCE: i16 = 1;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: SaslHandshakeRequest<'_> = context.decode(&mut body)?;
    let listener = context.broker.security().listener(&context.peer.listener);
    let logins = listener.as_ref().map(|listener| &listener.logins);
    let enabled = logins
        .map(|logins| &logins.mechanisms[..])
        .unwrap_or_default();
    let mechanisms = enabled
        .iter()
        .map(|mechanism| mechanism.name().into())
        .collect();
    let answer = |error_code| SaslHandshakeResponse {
        error_code,
        mechanisms,
    };

    // A listener without mechanisms does not use SASL.
    if enabled.is_empty() {
        return context.respond(&answer(ErrorCode::ILLEGAL_SASL_STATE));
    }
    let wanted = request
        .mechanism
        .parse()
        .ok()
        .filter(|mechanism| enabled.contains(mechanism));
    let Some((mechanism, logins)) = wanted.zip(logins) else {
        // The connection is closed after this answer.
        return context.respond_last(&answer(ErrorCode::UNSUPPORTED_SASL_MECHANISM));
    };

    // This is the server's nonce for SCRAM.
    let nonce = format!("{:032x}", context.broker.random_u128());
    let is_raw = context.version < REQUESTS_SINCE;
    // `choose` begins the login. It refuses while one is under way, or if the client may not log in again now.
    if context
        .peer
        .session
        .choose(mechanism, logins.server(mechanism, nonce), is_raw)
    {
        context.respond(&answer(ErrorCode::NONE))
    } else {
        context.respond(&answer(ErrorCode::ILLEGAL_SASL_STATE))
    }
}
