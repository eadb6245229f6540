//! ShareGroupHeartbeat v1: a member of a share group joins, stays, learns its partitions, or leaves.
//!
//! Partitions that the group has not consumed yet get their state in the background, and are assigned when
//! they have it.

use klamm_coordinator::Response as GroupResponse;
use klamm_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use klamm_protocol::{ErrorCode, Reader};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::coordinators::group_protocols::GroupProtocol;
use crate::coordinators::groups::Reply;
use crate::handlers::group_reply;
use crate::requests::RequestContext;
use crate::response::{HandlerResult, RequestError};

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    // Share groups may be turned off.
    if let Some(reason) = GroupProtocol::Share.refusal(context.broker) {
        let error_code = ErrorCode::UNSUPPORTED_VERSION;
        let error_message = Some(reason.into());
        return context.respond(&ShareGroupHeartbeatResponse {
            error_code,
            error_message,
            ..Default::default()
        });
    }

    let request: ShareGroupHeartbeatRequest<'_> = context.decode(&mut body)?;
    let reply = group_reply::call(context, &request.group_id, |shard, caller| {
        shard.share_group_heartbeat(caller, &request)
    });

    let coordinators = context.broker.coordinators();
    let partition = coordinators.group_partition(&request.group_id);
    let groups = coordinators.groups();
    // Share groups have no regular expressions, so the job looks up no topic for the member.
    groups.start_job(partition, &request.group_id, &request.member_id, |_| false);

    if let Reply::Now(GroupResponse::ShareGroupHeartbeat(beat)) = &reply
        && let (response, None) = &**beat
    {
        return context.respond(response);
    }

    // The states are initialised even if the member does not wait for its answer.
    let (sender, answered) = oneshot::channel();
    let broker = context.broker.clone();
    let environment = context.broker.environment();
    let worker = environment.worker_for(partition.unsigned_abs() as usize, Instant::now());
    environment.spawn(worker, move || async move {
        if let Ok(GroupResponse::ShareGroupHeartbeat(beat)) = group_reply::wait(reply).await {
            // `start` names the partitions whose share state has to be initialised.
            let (response, start) = *beat;
            let _ = sender.send(response);
            if let Some(start) = start {
                broker
                    .coordinators()
                    .start_missing_share_states(&start)
                    .await;
            }
        }
    });

    context.respond_later(async move { answered.await.map_err(|_| RequestError::Stopping) })
}
