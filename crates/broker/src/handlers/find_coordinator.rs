//! FindCoordinator v0–6: the coordinator of a group, a transactional id or a share partition. v4 and later
//! ask for many at once.
//!
//! The topic that they live in is created by the first request that needs it.

use std::collections::BTreeSet;

use klamm_coordinator::ShareStateKey;
use klamm_metadata::MetadataImage;
use klamm_protocol::messages::FindCoordinatorRequest;
use klamm_protocol::messages::find_coordinator_response::{Coordinator, FindCoordinatorResponse};
use klamm_protocol::{ApiKey, ErrorCode, Reader};
use klamm_security::acl::Operation;

use crate::broker::Broker;
use crate::internal_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use crate::requests::{RequestContext, access};
use crate::response::{HandlerResult, Outcome};
use crate::security::authorization::Resource;
use crate::security::peer::Peer;

/// From this version on a request names many keys.
const KEYS_SINCE: i16 = 4;
/// From this version on a key may be that of a share partition.
const SHARE_SINCE: i16 = 6;
/// The key type of groups.
const GROUP: i8 = 0;
/// The key type of transactional ids.
const TRANSACTION: i8 = 1;
/// The key type of share partitions.
const SHARE: i8 = 2;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: FindCoordinatorRequest<'_> = context.decode(&mut body)?;
    // A client without rights, or without a valid key, must not cause the topic to be created.
    let topic = match topic_of(request.key_type) {
        Some(topic) if may_find_any(context, &request) => Some(topic),
        _ => None,
    };
    let missing = topic.filter(|name| context.broker.image().topics.by_name(name).is_none());
    // A leader is lost if this broker's fetch connection to it has just ended. An answer that could name it waits for
    // the election, since some clients pause for a second when they are sent to a dead broker again.
    let names_any =
        move |image: &MetadataImage, leaders: &BTreeSet<i32>| is_led_by(image, topic, leaders);
    let is_settled = !context.broker.replicas().names_lost_leader(names_any);
    if missing.is_none() && is_settled {
        return context.respond(&answer(
            context.broker,
            context.peer,
            context.version,
            &request,
            None,
        ));
    }

    let broker = context.broker.clone();
    let peer = context.peer.clone();
    let responder = context.responder();
    let request = request.into_static();
    let Some(missing) = missing else {
        // The wait changes nothing, so later requests of the connection may be handled meanwhile.
        return Ok(Outcome::Later(Box::pin(async move {
            broker.replicas().wait_for_successors(names_any).await;
            responder.encode(&answer(&broker, &peer, responder.version, &request, None))
        })));
    };

    // Later requests of the connection may need the topic, so they wait for its creation.
    Ok(Outcome::BlocksConnection(Box::pin(async move {
        let failures = broker
            .coordinators()
            .create_topics_automatically(vec![missing.to_owned()])
            .await;
        let reason = failures
            .first()
            .map(|topic| format!("{} was not created: {}", topic.name, topic.reason));
        responder.encode(&answer(&broker, &peer, responder.version, &request, reason))
    })))
}

/// Returns the right that looking for a key needs.
fn right(key_type: i8, key: &str) -> (Operation, Resource<'_>) {
    match key_type {
        TRANSACTION => (Operation::Describe, Resource::TransactionalId(key)),
        SHARE => (Operation::ClusterAction, Resource::Cluster),
        _ => (Operation::Describe, Resource::Group(key)),
    }
}

fn may_find_any(context: &RequestContext<'_>, request: &FindCoordinatorRequest<'_>) -> bool {
    let only = (context.version < KEYS_SINCE).then_some(&request.key);
    let mut rights = request
        .coordinator_keys
        .iter()
        .chain(only)
        .filter(|key| is_valid(context.version, request.key_type, key))
        .map(|key| right(request.key_type, key));
    rights.any(|(operation, resource)| {
        context
            .broker
            .security()
            .may_see(context.peer, operation, resource)
    })
}

/// Whether a key can have a coordinator. Only the keys of share partitions have a format.
fn is_valid(version: i16, key_type: i8, key: &str) -> bool {
    key_type != SHARE
        || (version >= SHARE_SINCE && ShareStateKey::from_coordinator_key(key).is_some())
}

/// Returns the topic in which coordinators of this kind keep their state.
fn topic_of(key_type: i8) -> Option<&'static str> {
    match key_type {
        GROUP => Some(CONSUMER_OFFSETS),
        SHARE => Some(SHARE_GROUP_STATE),
        TRANSACTION => Some(TRANSACTION_STATE),
        _ => None,
    }
}

/// Whether one of these brokers leads a partition of the coordinators' topic.
fn is_led_by(image: &MetadataImage, topic: Option<&str>, leaders: &BTreeSet<i32>) -> bool {
    let topic = topic.and_then(|name| image.topics.by_name(name));
    topic.is_some_and(|topic| {
        topic
            .partitions()
            .any(|(_, partition)| leaders.contains(&partition.leader))
    })
}

/// Builds the response. `not_created` says why the coordinators' topic could not be created, and replaces the message
/// of each `COORDINATOR_NOT_AVAILABLE`.
fn answer(
    broker: &Broker,
    peer: &Peer,
    version: i16,
    request: &FindCoordinatorRequest<'_>,
    not_created: Option<String>,
) -> FindCoordinatorResponse<'static> {
    let find = |key: &str| {
        let found = coordinator(broker, peer, version, request.key_type, key);
        match &not_created {
            Some(reason) if found.error_code == ErrorCode::COORDINATOR_NOT_AVAILABLE => {
                Coordinator {
                    error_message: Some(reason.clone().into()),
                    ..found
                }
            }
            _ => found,
        }
    };

    if version >= KEYS_SINCE {
        let coordinators = request
            .coordinator_keys
            .iter()
            .map(|key| find(key))
            .collect();
        return FindCoordinatorResponse {
            coordinators,
            ..FindCoordinatorResponse::default()
        };
    }

    let found = find(&request.key);
    FindCoordinatorResponse {
        error_code: found.error_code,
        error_message: found.error_message,
        node_id: found.node_id,
        host: found.host,
        port: found.port,
        ..FindCoordinatorResponse::default()
    }
}

fn coordinator(
    broker: &Broker,
    peer: &Peer,
    version: i16,
    key_type: i8,
    key: &str,
) -> Coordinator<'static> {
    let (operation, resource) = right(key_type, key);
    let found = match key_type {
        GROUP | TRANSACTION | SHARE
            if !broker
                .security()
                .may(peer, ApiKey::FindCoordinator, operation, resource) =>
        {
            let has_message = version < KEYS_SINCE || key_type == SHARE;
            Err((
                resource.refusal(),
                if has_message {
                    access::reason(resource.refusal())
                } else {
                    ""
                },
            ))
        }
        GROUP => leader(
            broker,
            peer,
            CONSUMER_OFFSETS,
            broker.coordinators().group_partition(key),
        ),
        SHARE if version >= SHARE_SINCE => match ShareStateKey::from_coordinator_key(key) {
            Some(key) => {
                let partition = broker
                    .coordinators()
                    .share_states()
                    .partition_for(&key.coordinator_key(), &broker.image());
                leader(broker, peer, SHARE_GROUP_STATE, partition)
            }
            None => Err((
                ErrorCode::INVALID_REQUEST,
                "a share coordinator key must have the form groupId:topicId:partition",
            )),
        },
        SHARE => Err((
            ErrorCode::INVALID_REQUEST,
            "finding a share coordinator requires FindCoordinator version 6 or later",
        )),
        TRANSACTION => leader(
            broker,
            peer,
            TRANSACTION_STATE,
            broker.coordinators().transaction_partition(key),
        ),
        _ => Err((
            ErrorCode::INVALID_REQUEST,
            "the key type must be 0 (group), 1 (transaction) or 2 (share)",
        )),
    };

    let found = found.unwrap_or_else(|(error_code, message)| Coordinator {
        node_id: -1,
        port: -1,
        error_code,
        error_message: Some(message.into()),
        ..Coordinator::default()
    });
    Coordinator {
        key: key.to_owned().into(),
        ..found
    }
}

/// Returns the leader of a partition of the coordinators' topic.
fn leader(
    broker: &Broker,
    peer: &Peer,
    topic: &str,
    partition: i32,
) -> Result<Coordinator<'static>, (ErrorCode, &'static str)> {
    const UNAVAILABLE: (ErrorCode, &str) = (
        ErrorCode::COORDINATOR_NOT_AVAILABLE,
        "the coordinator's partition has no leader yet",
    );

    let image = broker.image();
    let topic = image.topics.by_name(topic).ok_or(UNAVAILABLE)?;
    let partition = topic.partition(partition).ok_or(UNAVAILABLE)?;
    let leader = image
        .cluster
        .broker(partition.leader)
        .filter(|leader| !leader.fenced)
        .ok_or(UNAVAILABLE)?;
    // A broker that is cut off from its cluster never names itself, since it has probably been replaced.
    if broker.is_shunned(leader.id) {
        return Err((
            ErrorCode::COORDINATOR_NOT_AVAILABLE,
            "this broker has lost contact with the cluster; try another broker",
        ));
    }

    let endpoint = leader.endpoint(&peer.listener).ok_or(UNAVAILABLE)?;
    Ok(Coordinator {
        node_id: leader.id,
        host: endpoint.host.clone().into(),
        port: i32::from(endpoint.port),
        ..Coordinator::default()
    })
}
