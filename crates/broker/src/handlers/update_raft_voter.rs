//! UpdateRaftVoter v0, on the controller listener: a voter says where it listens and what it supports
//! (KIP-853).
//!
//! The leader first connects to the new endpoint. With unreachable endpoints in the log, the voters could never elect
//! another leader.

use klamm_protocol::messages::{UpdateRaftVoterRequest, UpdateRaftVoterResponse};
use klamm_protocol::{ErrorCode, Reader};
use klamm_quorum::message::EpochInfo;
use klamm_quorum::wire::{check_cluster_id, updated_voter};

use super::add_raft_voter::{change_deadline, query_kraft_versions};
use crate::broker::Broker;
use crate::controller::ReplicaRequest;
use crate::requests::RequestContext;
use crate::response::{HandlerResult, RequestError};

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: UpdateRaftVoterRequest<'_> = context.decode(&mut body)?;
    let listener = context.broker.controller_listener();
    let checked = check_cluster_id(request.cluster_id.as_deref(), context.broker.cluster_id())
        .and_then(|()| updated_voter(&request, listener));
    let voter = match checked {
        Ok(voter) => voter,
        Err(error) => return context.respond(&refusal(context.broker, error)),
    };

    let epoch = request.current_leader_epoch;
    let broker = context.broker.clone();
    let listener = context.peer.listener.clone();
    context.respond_later(async move {
        // Static voters are reached at their configured addresses, and the log stores none.
        if broker.controller().kraft_version() > 0 {
            let queried = query_kraft_versions(&broker, &voter.endpoints, change_deadline(&broker));
            // The voter retries, and the dialer warns of an address that stays unreachable.
            if let Err(reason) = queried.await {
                tracing::debug!(
                    "voter {} keeps its former endpoints: {reason}",
                    voter.key.id
                );
                return Ok(refusal(&broker, ErrorCode::REQUEST_TIMED_OUT));
            }
        }

        let asked = broker
            .controller()
            .ask_replica(|reply| ReplicaRequest::UpdateVoter(voter, epoch, reply))
            .await;
        let told = asked.map_err(|_| RequestError::Stopping)?;
        Ok(told
            .answer
            .to_update_response(told.leader.on(&listener).as_ref()))
    })
}

fn refusal(broker: &Broker, error: ErrorCode) -> UpdateRaftVoterResponse<'static> {
    let active = broker.controller().active_controller().borrow().clone();
    let (epoch, leader_id) =
        active.map_or((-1, None), |active| (active.epoch, Some(active.node_id)));
    let info = EpochInfo {
        error,
        epoch,
        leader_id,
    };
    info.to_update_response(None)
}
