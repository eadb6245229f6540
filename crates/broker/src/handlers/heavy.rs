//! Requests that would hold a worker's other connections up are handled on one thread of their own.
//!
//! They wait for each other there, so only one at a time takes memory for its decoded form. Their connection
//! handles no later request before the answer, which keeps the order of effects.

use std::sync::Arc;

use klamm_protocol::ApiKey;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::broker::Broker;
use crate::limits::LIGHT_RECORDS_BYTES_MAX;
use crate::requests::RequestContext;
use crate::response::{HandlerResult, LaterResponse, Outcome, RequestError};
use crate::security::peer::Peer;

/// Handles a frame that arrived at the given time.
type Handle = fn(&Arc<Broker>, &Arc<Peer>, &[u8], Instant) -> HandlerResult;

/// Whether a request of this size is heavy, whatever it holds.
pub(super) fn is_heavy(broker: &Broker, api: ApiKey, frame_bytes: usize) -> bool {
    match api {
        ApiKey::Produce | ApiKey::Fetch | ApiKey::MirrorWrite => {
            frame_bytes > LIGHT_RECORDS_BYTES_MAX
        }
        // Their answers grow with the node's partitions, connections or users.
        ApiKey::DescribeNode | ApiKey::DescribeScramKeys => true,
        // It reads logs.
        ApiKey::ListRecordTimes => true,
        _ => frame_bytes > broker.environment().bounds().light_frame_bytes_max,
    }
}

/// Has a copy of the frame handled on the thread for heavy requests.
pub(super) fn hand_over(context: &RequestContext<'_>, frame: &[u8], handle: Handle) -> Outcome {
    let broker = context.broker.clone();
    let peer = context.peer.clone();
    let frame = frame.to_vec();
    let api = context.responder().api;
    let received_at = context.received_at();
    let handle = move || handle(&broker, &peer, &frame, received_at);
    Outcome::BlocksConnection(run(context.broker, api, received_at, handle))
}

/// Runs a handler on the thread for heavy requests, and waits there for its response.
pub(super) fn run(
    broker: &Broker,
    api: ApiKey,
    received_at: Instant,
    handle: impl FnOnce() -> HandlerResult + Send + 'static,
) -> LaterResponse {
    let (mut respond, response) = oneshot::channel();
    let task = move || async move {
        let answer = async move { handle()?.response(api, received_at).await };
        let answer = tokio::select! {
            biased;
            answer = answer => answer,
            () = respond.closed() => return,
        };
        let _ = respond.send(answer);
    };

    broker
        .environment()
        .executors
        .spawn_heavy(Box::new(move || Box::pin(task())));
    Box::pin(async move { response.await.unwrap_or(Err(RequestError::Stopping)) })
}
