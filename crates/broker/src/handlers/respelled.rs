//! MirrorCommit v0 and ListRecordTimes v0, two of Klamm's extensions. Each differs from one of Kafka's requests in
//! a single field, so that request's handler serves it, with its rights and its errors.

use klamm_protocol::extensions::old_spellings::{list_record_times, mirror_commit};
use klamm_protocol::extensions::{ListRecordTimesRequest, MirrorCommitRequest};
use klamm_protocol::{Decode, Encode, IntoStatic, Reader, Request, Writer, frame, header};

use super::{list_offsets, offset_commit};
use crate::requests::RequestContext;
use crate::response::{HandlerResult, Outcome, RequestError, Responder};

/// Commits a group's offsets for an exact mirror, unless the mirror's epoch is stale.
pub(super) fn commit(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: MirrorCommitRequest<'_> = context.decode(&mut body)?;
    serve_as(
        context,
        &mirror_commit::request(&request),
        offset_commit::handle,
        mirror_commit::read_response,
    )
}

/// Returns the offset and the time of the first batch that a consumer at an offset has yet to read.
pub(super) fn list_times(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: ListRecordTimesRequest<'_> = context.decode(&mut body)?;
    let old = list_record_times::request(&request);
    serve_as(
        context,
        &old,
        list_offsets::handle,
        list_record_times::read_response,
    )
}

/// Runs `handler` on Kafka's request in its newest version, and answers with what `read` makes of the response.
fn serve_as<R: Request + 'static, M: Encode + 'static>(
    context: &RequestContext<'_>,
    request: &R,
    handler: fn(&RequestContext<'_>, Reader<'_>) -> HandlerResult,
    read: fn(R::Response<'static>) -> M,
) -> HandlerResult {
    let api = R::KEY;
    let version = R::VERSIONS.max;
    // Handlers take and return bytes, so the request is encoded here, and its response is decoded below.
    let mut body = Writer::new();
    request
        .encode(&mut body, version)
        .map_err(|error| RequestError::Answer { api, error })?;

    let responder = Responder {
        api,
        version,
        ..context.responder()
    };
    let inner = RequestContext::resume(
        context.broker,
        context.peer,
        context.client_id,
        responder,
        context.now_ms,
    );
    let outcome = handler(&inner, Reader::new(body.as_bytes()))?;
    let blocks_connection = matches!(outcome, Outcome::BlocksConnection(_));

    let answer = async move {
        let response = outcome.response(api, responder.received_at).await?;
        let mut reader = Reader::new(response.bytes.get(frame::PREFIX_LEN..).unwrap_or_default());
        let decoded = header::decode_response(&mut reader, api, version)
            .and_then(|_| R::Response::decode(&mut reader, version));
        Ok(read(
            decoded
                .map_err(|error| RequestError::Body { api, error })?
                .into_static(),
        ))
    };

    // The connection's later requests wait for this one exactly if they would wait for Kafka's.
    if blocks_connection {
        context.respond_after(answer)
    } else {
        context.respond_later(answer)
    }
}
