//! Carries out the verdicts of a test's [`Faults`].

use klamm_protocol::header::RequestHeader;
use klamm_protocol::{ApiKey, Reader, Writer};

use crate::faults::{ClientRequest, Faults, Verdict, is_of_broker};
use crate::handlers::produce;
use crate::requests::RequestContext;
use crate::requests::refusals::Refusal;
use crate::response::{HandlerResult, Outcome, RequestError, Response};
use crate::security::peer::ListenerRole;

/// Returns the verdict on a client's request.
pub(super) fn verdict(
    faults: &dyn Faults,
    context: &RequestContext<'_>,
    header: &RequestHeader<'_>,
    body: &Reader<'_>,
) -> Option<Verdict> {
    let peer = context.peer;
    let image = context.broker.image();
    if peer.role != ListenerRole::Broker
        || peer.session.awaits_login()
        || is_of_broker(context.client_id, &image)
    {
        return None;
    }

    faults.judge(&ClientRequest {
        api: context.responder().api,
        header,
        body: body.clone(),
        listener: &peer.listener,
        cluster_id: context.broker.cluster_id(),
        image: &image,
    })
}

/// Does what a verdict says. `serve` carries the request out.
/// `refusal` answers it with an error, if its API has such an answer. `RequestError::Fault` closes the connection.
pub(super) fn carry_out<'c, 'b>(
    verdict: Verdict,
    context: RequestContext<'c>,
    body: Reader<'b>,
    refusal: Option<Refusal>,
    serve: impl FnOnce(RequestContext<'c>, Reader<'b>) -> HandlerResult,
) -> HandlerResult {
    let api = context.responder().api;
    let received_at = context.received_at();

    match verdict {
        Verdict::Answer(frame) => answer(&context, body, frame),
        Verdict::Refuse(code) => refusal.ok_or(RequestError::Fault)?(&context, body, code),
        Verdict::Cut => Err(RequestError::Fault),
        Verdict::Delay(delay) => {
            let outcome = serve(context, body)?;
            // The delayed answer holds later requests back only if the real one does. A request without an answer,
            // and the last answer of a failed login, are not delayed.
            let later = match outcome {
                Outcome::Silent | Outcome::Last(_) => return Ok(outcome),
                Outcome::BlocksConnection(_) => Outcome::BlocksConnection,
                Outcome::Respond(_) | Outcome::Later(_) => Outcome::Later,
            };
            Ok(later(Box::pin(async move {
                let response = outcome.response(api, received_at).await;
                tokio::time::sleep(delay).await;
                response
            })))
        }
        Verdict::LoseResponse(lost) => {
            let outcome = serve(context, body)?;
            // Later requests wait, so that only this one is carried out without the client's knowledge.
            Ok(Outcome::BlocksConnection(Box::pin(async move {
                let response = outcome.response(api, received_at).await?;
                // Only a success is lost, and `lost` tells the test of it.
                if !response.error_codes.is_empty() {
                    return Ok(response);
                }
                lost();
                Err(RequestError::Fault)
            })))
        }
    }
}

fn answer(context: &RequestContext<'_>, mut body: Reader<'_>, mut frame: Writer) -> HandlerResult {
    let api = context.responder().api;
    if api == ApiKey::Produce {
        // A producer's later batches must not overtake these, as after any other refusal.
        produce::note_refused(context, &context.decode(&mut body)?);
    }

    Ok(Outcome::Respond(Response {
        error_codes: frame.take_error_codes(),
        bytes: frame.into_bytes(),
        slices: Vec::new(),
        api,
        received_at: context.received_at(),
    }))
}
