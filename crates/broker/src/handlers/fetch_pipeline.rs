//! Fetch from a follower that keeps several in flight, one of Klamm's extensions (docs/decisions/043-pipelined-fetches.md).
//!
//! The request joins its connection's queue. In its turn it is served as any other Fetch, with the changes of all requests
//! that have arrived by then.
//!
//! An answer goes on where the one before it has ended. The follower numbers each such series of answers for a
//! partition, a *run*. A *stepwise* partition gets its next answer only after the last one is acknowledged. The
//! *window* limits the bytes of records that are under way.

use std::time::Duration;

use klamm_protocol::ApiKey;
use klamm_protocol::messages::FetchRequest;
use klamm_replica::{PipelineEntry, SessionRequest};
use tokio::time::Instant;

use crate::handlers::fetch;
use crate::handlers::fetch_plan::find_all;
use crate::replicas::fetch_queue::{Arrival, NamedPartition, fetches_max};
use crate::replicas::partition::Reader;
use crate::requests::RequestContext;
use crate::response::{HandlerResult, Outcome, Responder};

/// Whether the request is from a follower that asks for pipelining, and this broker allows it.
pub(super) fn is_meant(
    context: &RequestContext<'_>,
    request: &FetchRequest<'_>,
    session: &SessionRequest,
) -> bool {
    request.klamm_pipeline.fetches > 0
        && session.privileged
        && session.by_id
        && fetches_max(context.broker.replicas()) > 1
}

pub(super) fn handle(
    context: &RequestContext<'_>,
    request: &FetchRequest<'_>,
    reader: Reader,
    mut session: SessionRequest,
) -> HandlerResult {
    let arrival = arrival(context, request, reader, &mut session);
    let queue = context.peer.fetch_queue.get_or_init(Default::default);
    let mut turn = queue.join(context.broker.replicas(), arrival);
    // Replication does not count against `request_percentage`.
    context.is_exempt.set(true);

    let broker = context.broker.clone();
    let peer = context.peer.clone();
    let responder = context.responder();
    let wait = Duration::from_millis(request.max_wait_ms.max(0) as u64);
    // The request borrows from its frame, so only its limits are kept. The partitions come from the queue.
    let mut limits = FetchRequest {
        min_bytes: request.min_bytes,
        max_bytes: request.max_bytes,
        ..FetchRequest::default()
    };

    Ok(Outcome::Later(Box::pin(async move {
        let begun = turn.begin(wait).await;
        limits.max_wait_ms = begun.wait.as_micros().div_ceil(1000) as i32;
        session.partitions = begun.changes.partitions;
        session.forgotten = begun.changes.forgotten;

        // The metrics leave out the time in the queue, which the follower has chosen.
        let received_at = Instant::now();
        let responder = Responder {
            received_at,
            ..responder
        };
        let now_ms = broker.environment().clock.now_ms();
        // The client id stays empty, since no client quota applies to a follower.
        let context = RequestContext::resume(&broker, &peer, "", responder, now_ms);
        let outcome = fetch::serve(&context, &limits, begun.reader, session, Some(turn))?;
        outcome.response(ApiKey::Fetch, received_at).await
    })))
}

/// Converts the request into an entry for the queue. It takes the partitions out of `session`.
fn arrival(
    context: &RequestContext<'_>,
    request: &FetchRequest<'_>,
    reader: Reader,
    session: &mut SessionRequest,
) -> Arrival {
    let is_first = !session.is_incremental();
    // A late request of a session that the follower has replaced says nothing of its present log.
    let replicas = context.broker.replicas();
    let is_session_current = is_first || replicas.fetch_sessions().contains(session.session_id);

    let positions = std::mem::take(&mut session.partitions);
    let found = find_all(context.broker, context.peer, reader, &positions);
    let on_wire = request.topics.iter().flat_map(|topic| &topic.partitions);
    let mut partitions = Vec::with_capacity(positions.len());
    for (((key, wanted), found), on_wire) in positions.into_iter().zip(found).zip(on_wire) {
        partitions.push(NamedPartition {
            key,
            named: PipelineEntry {
                wanted,
                run: on_wire.klamm_run,
                is_stepwise: on_wire.klamm_is_stepwise,
            },
            // The queue takes a position as an acknowledgement only if it gets the partition.
            partition: if is_session_current { found.ok() } else { None },
        });
    }

    // The queue lets only the latest `waiting_max` fetches wait for records, so 0 has all answered at once. A fetch
    // without a wait needs that. So does one that has left its worker for the thread of heavy requests, since its
    // connection handles no later request until it is answered.
    let pipeline = &request.klamm_pipeline;
    let holds_connection = !is_first && !context.is_on_worker();
    let may_wait = request.max_wait_ms > 0 && !holds_connection;
    Arrival {
        reader,
        received_at: context.received_at(),
        is_first,
        waiting_max: if may_wait { pipeline.fetches as u64 } else { 0 },
        taken_answers: pipeline.taken_answers,
        window_bytes: pipeline.window_bytes.max(0) as usize,
        partitions,
        forgotten: std::mem::take(&mut session.forgotten),
    }
}
