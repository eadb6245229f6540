//! Takes a request frame to its handler.

use std::sync::Arc;

use klamm_protocol::header::{self, RequestHeader};
use klamm_protocol::{ApiKey, Decode, ErrorCode, Reader};
use tokio::time::Instant;

use crate::broker::Broker;
use crate::handlers::served::{ApiEntry, find};
use crate::handlers::{self, faulted, forwarding, heavy};
use crate::metrics::shortened;
use crate::requests::{RequestContext, access, changes, request_quota};
use crate::response::{HandlerResult, Outcome, RequestError};
use crate::security::authentication::{self, Admission};
use crate::security::peer::Peer;

/// The version of the request header whose fields begin every later version too.
const FIXED_HEADER_VERSION: i16 = 1;

/// The requests with which a follower gets the last records of a leader whose workers hang.
const RESCUE: [ApiKey; 4] = [
    ApiKey::ApiVersions,
    ApiKey::SaslHandshake,
    ApiKey::SaslAuthenticate,
    ApiKey::Fetch,
];

/// Handles one request frame, whose last bytes were read at `received_at`.
///
/// # Errors
/// When the connection must be closed.
pub(crate) fn handle(
    broker: &Arc<Broker>,
    peer: &Arc<Peer>,
    frame: &[u8],
    received_at: Instant,
) -> HandlerResult {
    // After SaslHandshake v0, the messages of a login have no request header.
    if peer.session.awaits_raw_message() {
        return authentication::answer_raw(broker.security(), peer, frame, received_at);
    }

    let mut reader = Reader::request(frame);
    let (api, header) = header::decode_request(&mut reader)
        .or_else(|error| header_of_newer_api_versions(frame).ok_or(RequestError::Header(error)))?;
    // The spare thread stands in for hanging workers. It serves only these requests, and only during the rescue.
    if peer.is_on_spare_thread && !(broker.condition().is_rescuing() && RESCUE.contains(&api)) {
        return Err(RequestError::CutOff);
    }
    let entry = find(api, peer.role).ok_or(RequestError::NotServed(api))?;
    broker.metrics().received(api, header.request_api_version);

    // Another request in the middle of a login gets an error, and `Outcome::Last` then ends the connection.
    if let Admission::Refused(error_code) = peer.session.admit(api)? {
        let context =
            RequestContext::new(broker, peer, &header, api, /* now_ms */ 0, received_at);
        let refuse = entry.denial().ok_or(RequestError::NotAuthenticated(api))?;
        return Ok(match refuse(&context, reader, error_code)? {
            Outcome::Respond(response) => Outcome::Last(response),
            other => other,
        });
    }

    let version = header.request_api_version;
    let now_ms = broker.environment().clock.now_ms();
    // The client cannot know the served versions yet, so it gets its error in version 0.
    if api == ApiKey::ApiVersions && !is_served(broker, api, version) {
        let header = RequestHeader {
            request_api_version: 0,
            ..header
        };
        let context = RequestContext::new(broker, peer, &header, api, now_ms, received_at);
        return handlers::api_versions::handle_unknown_version(&context);
    }
    check_version(broker, api, version)?;

    let context = RequestContext::new(broker, peer, &header, api, now_ms, received_at);
    // The connection's traffic is counted by user and client id, and the user is known only after the login.
    if !peer.session.awaits_login() {
        let name = || {
            (
                shortened(&peer.session.client().principal.name).into(),
                shortened(context.client_id).into(),
            )
        };
        peer.meter.received(frame.len(), name);
    }

    // A test may inject a fault, such as an error, a delay or a lost response.
    if let Some(faults) = broker.faults()
        && let Some(verdict) = faulted::verdict(faults, &context, &header, &reader)
    {
        let serve = |context, body| begin_on_worker(context, entry, frame, body);
        return faulted::carry_out(verdict, context, reader, entry.denial(), serve);
    }
    if heavy::would_delay_quorum(peer.role, api) && !heavy::is_heavy(broker, api, frame.len()) {
        return Ok(heavy::hand_to_control(&context, frame, handle_admitted));
    }
    begin_on_worker(context, entry, frame, reader)
}

/// Returns the header of an ApiVersions request that is newer than this node. Its layout is known only up to the
/// client id, which is enough to tell the client the versions that it may use.
fn header_of_newer_api_versions(frame: &[u8]) -> Option<(ApiKey, RequestHeader<'_>)> {
    let api = ApiKey::ApiVersions;
    let header = RequestHeader::decode(&mut Reader::request(frame), FIXED_HEADER_VERSION).ok()?;
    let is_newer =
        header.request_api_key == api.as_i16() && header.request_api_version > api.versions().max;
    is_newer.then_some((api, header))
}

/// Begins a request that [`handle`] has admitted before.
///
/// # Errors
/// As [`handle`].
pub(crate) fn handle_admitted(
    broker: &Arc<Broker>,
    peer: &Arc<Peer>,
    frame: &[u8],
    received_at: Instant,
) -> HandlerResult {
    let mut reader = Reader::request(frame);
    let (api, header) = header::decode_request(&mut reader).map_err(RequestError::Header)?;
    let entry = find(api, peer.role).ok_or(RequestError::NotServed(api))?;
    let now_ms = broker.environment().clock.now_ms();
    let context = RequestContext::new(broker, peer, &header, api, now_ms, received_at);
    begin_on_worker(context, entry, frame, reader)
}

/// Begins an admitted request, or hands it to the thread for heavy ones.
fn begin_on_worker(
    context: RequestContext<'_>,
    entry: &ApiEntry,
    frame: &[u8],
    body: Reader<'_>,
) -> HandlerResult {
    let context = context.on_worker();
    let is_heavy = heavy::is_heavy(context.broker, entry.api, frame.len())
        && !context.peer.session.awaits_login();
    match context
        .leave_worker_if(is_heavy)
        .and_then(|()| begin(&context, entry, frame, body))
    {
        Err(RequestError::Heavy) => Ok(heavy::hand_over(&context, frame, handle_heavy)),
        handled => handled,
    }
}

/// Goes on with a request that was admitted on its worker.
fn handle_heavy(
    broker: &Arc<Broker>,
    peer: &Arc<Peer>,
    frame: &[u8],
    received_at: Instant,
) -> HandlerResult {
    let mut reader = Reader::request(frame);
    let (api, header) = header::decode_request(&mut reader).map_err(RequestError::Header)?;
    let entry = find(api, peer.role).ok_or(RequestError::NotServed(api))?;
    let now_ms = broker.environment().clock.now_ms();
    begin(
        &RequestContext::new(broker, peer, &header, api, now_ms, received_at),
        entry,
        frame,
        reader,
    )
}

/// Serves a request here, or sends it on to the active controller.
fn begin(
    context: &RequestContext<'_>,
    entry: &ApiEntry,
    frame: &[u8],
    body: Reader<'_>,
) -> HandlerResult {
    request_quota::metered(context, || match (entry.preparation, entry.refusal) {
        (Some(prepare), _) => prepare(context, body),
        (None, Some(_)) => {
            let forwarded =
                forwarding::forward(context.broker, context.peer, frame, context.received_at());
            Ok(Outcome::BlocksConnection(forwarded))
        }
        (None, None) => serve(context, entry, body),
    })
}

/// Carries out a request on this node, without forwarding it.
///
/// # Errors
/// As [`handle`], and where only an active controller could.
pub(crate) fn run(
    broker: &Arc<Broker>,
    peer: &Arc<Peer>,
    frame: &[u8],
    received_at: Instant,
) -> HandlerResult {
    let mut reader = Reader::request(frame);
    let (api, header) = header::decode_request(&mut reader).map_err(RequestError::Header)?;
    let entry = find(api, peer.role).ok_or(RequestError::NotServed(api))?;
    check_version(broker, api, header.request_api_version)?;
    let now_ms = broker.environment().clock.now_ms();
    serve(
        &RequestContext::new(broker, peer, &header, api, now_ms, received_at),
        entry,
        reader,
    )
}

/// Answers a request that only the active controller carries out with an error.
///
/// # Errors
/// As [`handle`].
pub(crate) fn refuse(
    broker: &Arc<Broker>,
    peer: &Arc<Peer>,
    frame: &[u8],
    received_at: Instant,
    error_code: ErrorCode,
) -> HandlerResult {
    let mut reader = Reader::request(frame);
    let (api, header) = header::decode_request(&mut reader).map_err(RequestError::Header)?;
    let refusal = find(api, peer.role)
        .and_then(|entry| entry.refusal)
        .ok_or(RequestError::NotServed(api))?;
    let now_ms = broker.environment().clock.now_ms();
    refusal(
        &RequestContext::new(broker, peer, &header, api, now_ms, received_at),
        reader,
        error_code,
    )
}

/// Runs the handler, if the client may send the request at all.
fn serve(context: &RequestContext<'_>, entry: &ApiEntry, body: Reader<'_>) -> HandlerResult {
    match access::check(context, &body)? {
        Ok(()) => changes::audited(context, body, entry.handler),
        Err(error_code) => {
            entry.denial().ok_or(RequestError::NotAllowed(entry.api))?(context, body, error_code)
        }
    }
}

fn check_version(broker: &Broker, api: ApiKey, version: i16) -> Result<(), RequestError> {
    if is_served(broker, api, version) {
        Ok(())
    } else {
        Err(RequestError::UnsupportedVersion { api, version })
    }
}

fn is_served(broker: &Broker, api: ApiKey, version: i16) -> bool {
    let is_unstable_served = broker.config().unstable_api_versions_enable;
    version >= api.versions().min && version <= api.advertised_versions(is_unstable_served).max
}
