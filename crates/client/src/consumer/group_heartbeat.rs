//! Requests and responses of ConsumerGroupHeartbeat.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use klamm_protocol::messages::consumer_group_heartbeat_response::Assignment;
use klamm_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use klamm_protocol::{ApiKey, ErrorCode, Uuid};

use super::ConsumerShared;
use super::group::assigned::{Beat, Beaten};
use crate::cluster::Metadata;
use crate::{RequestError, TopicPartition};

/// The epoch with which a member leaves permanently.
const LEAVING_EPOCH: i32 = -1;
/// The epoch with which a static member leaves for a while.
const AWAY_EPOCH: i32 = -2;
/// The last version in which the coordinator gives an id to a member that has none.
const NAMES_MEMBERS_UNTIL: i16 = 0;

/// Sends a heartbeat. A broker that does not know this protocol counts as answering
/// `UNSUPPORTED_VERSION`.
pub(super) async fn send(
    shared: &ConsumerShared,
    group: &str,
    beat: Beat,
) -> Result<Beaten, RequestError> {
    match try_send(shared, group, beat).await {
        Err(RequestError::Unsupported { .. }) => Ok(Beaten {
            code: ErrorCode::UNSUPPORTED_VERSION,
            ..Beaten::default()
        }),
        other => other,
    }
}

async fn try_send(
    shared: &ConsumerShared,
    group: &str,
    beat: Beat,
) -> Result<Beaten, RequestError> {
    let coordinator = shared.cluster.group_coordinator(group).await?;
    let connection = coordinator.connection().await?;
    let newest = connection.version_of(ApiKey::ConsumerGroupHeartbeat)?;
    let version = if beat.identity.member_id.is_empty() {
        NAMES_MEMBERS_UNTIL
    } else {
        newest
    };

    let request = request(shared, group, &beat);
    let response = connection.call_version(&request, version).await?;
    coordinator.answered(response.error_code);
    beaten(shared, response).await
}

/// Builds a heartbeat. The protocol takes null, and a timeout of −1, for "unchanged". `beat` has topics only if the
/// coordinator may not know them, as at a join, and the timeout and the assignor are sent along with them.
fn request<'b>(
    shared: &'b ConsumerShared,
    group: &'b str,
    beat: &'b Beat,
) -> ConsumerGroupHeartbeatRequest<'b> {
    let config = &shared.config;
    let names = beat.topics.as_ref();
    ConsumerGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: beat.identity.member_id.as_str().into(),
        member_epoch: beat.identity.generation,
        instance_id: config.group_instance_id.as_deref().map(Into::into),
        rebalance_timeout_ms: if names.is_some() {
            config.max_poll_interval_ms
        } else {
            -1
        },
        subscribed_topic_names: names
            .map(|names| names.iter().map(|name| Cow::from(name.as_str())).collect()),
        server_assignor: if names.is_some() {
            config.group_remote_assignor.as_deref().map(Into::into)
        } else {
            None
        },
        topic_partitions: beat
            .owned
            .as_ref()
            .map(|owned| with_ids(&shared.cluster.metadata(), owned)),
        ..ConsumerGroupHeartbeatRequest::default()
    }
}

/// Groups partitions by topic id. A topic whose id is no longer known is deleted, and is left out.
fn with_ids(metadata: &Metadata, owned: &[TopicPartition]) -> Vec<TopicPartitions> {
    let mut topics: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
    for partition in owned {
        if let Some(topic) = metadata.topic(&partition.topic) {
            topics
                .entry(topic.id)
                .or_default()
                .push(partition.partition);
        }
    }
    topics
        .into_iter()
        .map(|(topic_id, partitions)| TopicPartitions {
            topic_id,
            partitions,
        })
        .collect()
}

async fn beaten(
    shared: &ConsumerShared,
    response: ConsumerGroupHeartbeatResponse<'static>,
) -> Result<Beaten, RequestError> {
    if response.error_code.is_error()
        && let Some(reason) = response.error_message.as_deref()
    {
        tracing::debug!("heartbeat rejected: {reason}");
    }

    let mut answer = Beaten {
        code: response.error_code,
        member_id: response.member_id.map(Cow::into_owned),
        epoch: response.member_epoch,
        interval_ms: response.heartbeat_interval_ms.into(),
        assigned: None,
    };

    if let Some(assignment) = response.assignment {
        answer.assigned = named(shared, &assignment).await?;
        if answer.assigned.is_none() {
            // The topic is newer than the metadata. The retry makes the coordinator repeat the
            // assignment.
            answer.code = ErrorCode::UNKNOWN_TOPIC_ID;
        }
    }
    Ok(answer)
}

/// Returns the assigned partitions by name; `None` if a topic cannot be found.
async fn named(
    shared: &ConsumerShared,
    assignment: &Assignment,
) -> Result<Option<Vec<TopicPartition>>, RequestError> {
    let known = names_of(&shared.cluster.metadata(), assignment);
    if known.is_some() {
        return Ok(known);
    }

    let topics: Vec<Arc<str>> = shared
        .state
        .lock()
        .topics
        .iter()
        .map(|topic| topic.as_str().into())
        .collect();
    let metadata = shared.cluster.fetch_topics(&topics).await?;
    Ok(names_of(&metadata, assignment))
}

fn names_of(metadata: &Metadata, assignment: &Assignment) -> Option<Vec<TopicPartition>> {
    let mut named = Vec::new();
    for topic in &assignment.topic_partitions {
        let name = metadata.topic_name(topic.topic_id)?;
        named.extend(
            topic
                .partitions
                .iter()
                .map(|partition| TopicPartition::new(name, *partition)),
        );
    }
    Some(named)
}

/// Tells the coordinator that a member leaves. A static member is expected back.
pub(super) async fn leave(
    shared: &ConsumerShared,
    group: &str,
    member_id: &str,
) -> Result<(), RequestError> {
    let coordinator = shared.cluster.group_coordinator(group).await?;
    let connection = coordinator.connection().await?;

    let instance_id = shared.config.group_instance_id.as_deref();
    let request = ConsumerGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: member_id.into(),
        member_epoch: if instance_id.is_some() {
            AWAY_EPOCH
        } else {
            LEAVING_EPOCH
        },
        instance_id: instance_id.map(Into::into),
        ..ConsumerGroupHeartbeatRequest::default()
    };
    coordinator.answered(connection.call(&request).await?.error_code);
    Ok(())
}
