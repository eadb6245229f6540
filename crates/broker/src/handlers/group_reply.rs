//! Calls the group coordinator for a handler, and answers when the coordinator does.

use klamm_coordinator::{RequestContext as ShardContext, Response as GroupResponse, Shard, Step};

use crate::broker::Broker;
use crate::coordinators::driver::moment;
use crate::coordinators::groups::{Caller, Reply};
use crate::requests::RequestContext;
use crate::response::{HandlerResult, Outcome, RequestError, Responder, Response};

/// Hands a request to the shard of its group.
pub(crate) fn call<'a>(
    context: &RequestContext<'_>,
    group_id: &str,
    input: impl FnOnce(&mut Shard, &ShardContext<'_>) -> Step<'a>,
) -> Reply {
    let client_host = format!("/{}", context.peer.address.ip());
    let caller = Caller {
        api_version: context.version,
        client_id: context.client_id,
        client_host: &client_host,
        now: moment(context.broker.environment()),
    };
    context.broker.coordinators().groups().call(
        &caller,
        context.broker.coordinators().group_partition(group_id),
        input,
    )
}

/// A client whose request is carried out in several calls.
pub(crate) struct OwnedCaller {
    api_version: i16,
    client_id: String,
    client_host: String,
}

impl OwnedCaller {
    pub(crate) fn of(context: &RequestContext<'_>) -> Self {
        Self {
            api_version: context.version,
            client_id: context.client_id.to_owned(),
            client_host: format!("/{}", context.peer.address.ip()),
        }
    }

    /// Hands a request to the shard of its group.
    pub(crate) fn call<'a>(
        &self,
        broker: &Broker,
        group_id: &str,
        input: impl FnOnce(&mut Shard, &ShardContext<'_>) -> Step<'a>,
    ) -> Reply {
        let caller = Caller {
            api_version: self.api_version,
            client_id: &self.client_id,
            client_host: &self.client_host,
            now: moment(broker.environment()),
        };
        broker.coordinators().groups().call(
            &caller,
            broker.coordinators().group_partition(group_id),
            input,
        )
    }
}

/// Answers with the reply itself.
pub(crate) fn respond(context: &RequestContext<'_>, reply: Reply) -> HandlerResult {
    let responder = context.responder();
    match reply {
        Reply::Now(response) => Ok(Outcome::Respond(encode(&responder, &response)?)),
        Reply::Later(receiver) => Ok(Outcome::Later(Box::pin(async move {
            let response = receiver.await.map_err(|_| RequestError::Stopping)?;
            encode(&responder, &response)
        }))),
    }
}

/// Waits for the coordinator's response.
pub(crate) async fn wait(reply: Reply) -> Result<GroupResponse, RequestError> {
    match reply {
        Reply::Now(response) => Ok(response),
        Reply::Later(receiver) => receiver.await.map_err(|_| RequestError::Stopping),
    }
}

fn encode(responder: &Responder, response: &GroupResponse) -> Result<Response, RequestError> {
    match response {
        GroupResponse::JoinGroup(response) => responder.encode(response),
        GroupResponse::SyncGroup(response) => responder.encode(response),
        GroupResponse::Heartbeat(response) => responder.encode(response),
        GroupResponse::LeaveGroup(response) => responder.encode(response),
        GroupResponse::OffsetCommit(response) => responder.encode(response),
        GroupResponse::OffsetDelete(response) => responder.encode(response),
        GroupResponse::ConsumerGroupHeartbeat(response) => responder.encode(response),
        _ => unreachable!("these are parts of an answer, put together by their handlers"),
    }
}
