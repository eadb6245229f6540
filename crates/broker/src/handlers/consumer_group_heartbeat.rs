//! ConsumerGroupHeartbeat v0–1: a member of a consumer group joins, stays or leaves, and learns what it is to read (KIP-848).

use klamm_protocol::Reader;
use klamm_protocol::messages::ConsumerGroupHeartbeatRequest;

use crate::connections::request::{HandlerResult, RequestContext};
use crate::handlers::group_reply;
use crate::security::authorization::Resource;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: ConsumerGroupHeartbeatRequest<'_> = context.decode(&mut body)?;
    let random = context.broker.random_u128();
    let reply = group_reply::call(context, &request.group_id, |shard, caller| {
        shard.consumer_group_heartbeat(
            caller,
            &request,
            &|topic| context.may_list(Resource::Topic(topic)),
            random,
        )
    });
    group_reply::respond(context, reply)
}
