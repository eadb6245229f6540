//! StreamsGroupHeartbeat v0–1: a member of a streams group joins, stays or leaves, and learns which tasks it
//! is to run (KIP-1071). The topics that its application keeps to itself are created on the way.

use std::sync::Arc;
use std::time::Duration;

use klamm_coordinator::Response as GroupResponse;
use klamm_metadata::topic_name;
use klamm_protocol::messages::create_topics_request::CreatableTopic;
use klamm_protocol::messages::streams_group_heartbeat_request::{Subtopology, Topology};
use klamm_protocol::messages::streams_group_heartbeat_response::Status;
use klamm_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use klamm_protocol::{ApiKey, ErrorCode, Reader};
use tokio::sync::oneshot;

use crate::broker::Broker;
use crate::coordinators::group_protocols::GroupProtocol;
use crate::environment::TaskThread;
use crate::handlers::group_reply;
use crate::internal_topics;
use crate::requests::RequestContext;
use crate::response::HandlerResult;
use crate::security::peer::Peer;

/// The status code of a group whose internal topics do not exist.
const MISSING_INTERNAL_TOPICS: i8 = 3;
/// How long a heartbeat waits for the controller to refuse internal topics.
const REFUSAL_WAIT: Duration = Duration::from_millis(250);

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    // Streams groups may be turned off.
    if let Some(reason) = GroupProtocol::Streams.refusal(context.broker) {
        let error_code = ErrorCode::UNSUPPORTED_VERSION;
        let error_message = Some(reason.into());
        return context.respond(&StreamsGroupHeartbeatResponse {
            error_code,
            error_message,
            ..Default::default()
        });
    }

    let request: StreamsGroupHeartbeatRequest<'_> = context.decode(&mut body)?;
    if let Some(reason) = request.topology.as_ref().and_then(unusable_topic) {
        return context.respond(&StreamsGroupHeartbeatResponse {
            error_code: ErrorCode::STREAMS_INVALID_TOPOLOGY,
            error_message: Some(reason.into()),
            ..StreamsGroupHeartbeatResponse::default()
        });
    }

    // The member needs Describe on every topic of its topology.
    let named = request
        .topology
        .iter()
        .flat_map(|topology| topology.subtopologies.iter().flat_map(topics));
    if let Err(error_code) = context.check_visible(named) {
        return context.respond(&StreamsGroupHeartbeatResponse {
            error_code,
            ..StreamsGroupHeartbeatResponse::default()
        });
    }

    let reply = group_reply::call(context, &request.group_id, |shard, caller| {
        shard.streams_group_heartbeat(caller, &request)
    });
    let broker = context.broker.clone();
    let peer = context.peer.clone();
    context.respond_later(async move {
        Ok(finish(&broker, &peer, group_reply::wait(reply).await?).await)
    })
}

/// Returns why one of the topology's topics cannot be used, if there is such a topic.
fn unusable_topic(topology: &Topology<'_>) -> Option<String> {
    topology
        .subtopologies
        .iter()
        .flat_map(topics)
        .find_map(|name| {
            let is_internal = internal_topics::is_internal(name);
            let internal = is_internal
                .then(|| format!("topic {name} is reserved for the brokers' internal use"));
            internal.or_else(|| topic_name::reason_invalid(name))
        })
}

fn topics<'t>(subtopology: &'t Subtopology<'_>) -> impl Iterator<Item = &'t str> {
    let names = subtopology
        .source_topics
        .iter()
        .chain(&subtopology.repartition_sink_topics);
    let infos = subtopology
        .repartition_source_topics
        .iter()
        .chain(&subtopology.state_changelog_topics);
    names
        .map(|name| &**name)
        .chain(infos.map(|topic| &*topic.name))
}

/// Returns the response, and begins to create the missing topics. A later heartbeat finds them.
async fn finish(
    broker: &Arc<Broker>,
    peer: &Peer,
    response: GroupResponse,
) -> StreamsGroupHeartbeatResponse<'static> {
    let GroupResponse::StreamsGroupHeartbeat(answer) = response else {
        unreachable!("a heartbeat is answered as one")
    };
    let (mut response, missing) = *answer;
    if !missing.is_empty()
        && let Err(detail) = create(broker, peer, missing).await
    {
        let statuses = response.status.get_or_insert_default();
        statuses.retain(|status| status.status_code != MISSING_INTERNAL_TOPICS);
        statuses.push(Status {
            status_code: MISSING_INTERNAL_TOPICS,
            status_detail: detail.into(),
        });
    }
    response
}

/// Begins to create internal topics. The error is the text for the member; the next heartbeat tries again.
async fn create(
    broker: &Arc<Broker>,
    peer: &Peer,
    missing: Vec<CreatableTopic<'static>>,
) -> Result<(), String> {
    let names = missing.iter().map(|topic| &*topic.name);
    let refused: Vec<_> = names
        .filter(|name| {
            !broker
                .security()
                .may_create(peer, ApiKey::StreamsGroupHeartbeat, name)
        })
        .collect();
    if !refused.is_empty() {
        return Err(format!(
            "Internal topics are missing, and creating them requires the CREATE permission: {}.",
            refused.join(", ")
        ));
    }

    // The creation has a task of its own, so that it goes on when the heartbeat stops waiting for it.
    let controller = broker.controller_client().clone();
    let (sender, failures) = oneshot::channel();
    broker
        .environment()
        .spawn(TaskThread::Control, move || async move {
            drop(sender.send(controller.create_topics(missing).await));
        });

    let Ok(Ok(failures)) = tokio::time::timeout(REFUSAL_WAIT, failures).await else {
        return Ok(());
    };
    match failures.first() {
        Some(topic) => Err(format!(
            "Internal topic {} cannot be created: {}",
            topic.name, topic.reason
        )),
        None => Ok(()),
    }
}
