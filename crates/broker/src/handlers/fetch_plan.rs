//! Works out who sends a Fetch, and which partitions it reads.

use std::collections::HashMap;
use std::sync::Arc;

use klamm_protocol::messages::fetch_request::FetchRequest;
use klamm_protocol::{ApiKey, ErrorCode};
use klamm_replica::{FetchParams, FetchPlan, PartitionKey, SessionRequest, TopicKey};
use klamm_security::acl::Operation;

use crate::broker::Broker;
use crate::limits::SESSION_UNKNOWN_PARTITIONS_MAX;
use crate::replicas::parking::SessionFetch;
use crate::replicas::partition::{Isolation, Partition, Reader};
use crate::requests::RequestContext;
use crate::security::authorization::Resource;
use crate::security::peer::Peer;

/// From this version on followers say of which incarnation they are.
const REPLICA_STATE_SINCE: i16 = 15;
/// From this version on consumers know that a follower may answer them.
const FOLLOWER_READS_SINCE: i16 = 11;
/// From this version on topics are named by id.
const TOPIC_IDS_SINCE: i16 = 13;
/// From this version on requests have sessions; older ones are served without.
const SESSIONS_SINCE: i16 = 7;

/// A partition of a plan, or why it is not served.
pub(super) type PartitionLookup = Result<Arc<Partition>, ErrorCode>;

/// Returns who sends the request. A follower names its broker id, and from version 15 on its
/// incarnation.
pub(super) fn reader(request: &FetchRequest<'_>, version: i16) -> Reader {
    let (replica_id, broker_epoch) = match version {
        ..REPLICA_STATE_SINCE => (request.replica_id, -1),
        _ => (
            request.replica_state.replica_id,
            request.replica_state.replica_epoch,
        ),
    };
    match replica_id {
        0.. => Reader::Follower {
            replica_id,
            broker_epoch,
        },
        _ => Reader::Consumer {
            isolation: Isolation::from_wire(request.isolation_level),
            from_follower: version >= FOLLOWER_READS_SINCE,
        },
    }
}

/// Returns what the request asks of its session.
pub(super) fn session_request(
    context: &RequestContext<'_>,
    request: &FetchRequest<'_>,
    reader: Reader,
) -> SessionRequest {
    let by_id = context.version >= TOPIC_IDS_SINCE;
    let key = |id, name: &str| {
        if by_id {
            TopicKey::Id(id)
        } else {
            TopicKey::Name(name.into())
        }
    };

    let mut partitions = Vec::with_capacity(
        request
            .topics
            .iter()
            .map(|topic| topic.partitions.len())
            .sum(),
    );
    for topic in &request.topics {
        let topic_key = key(topic.topic_id, &topic.topic);
        for partition in &topic.partitions {
            let wanted = FetchParams {
                fetch_offset: partition.fetch_offset,
                max_bytes: partition.partition_max_bytes,
                current_leader_epoch: partition.current_leader_epoch,
                last_fetched_epoch: partition.last_fetched_epoch,
                log_start_offset: partition.log_start_offset,
                high_watermark: partition.high_watermark,
            };
            partitions.push((
                PartitionKey {
                    topic: topic_key.clone(),
                    partition: partition.partition,
                },
                wanted,
            ));
        }
    }

    let gone = request.forgotten_topics_data.iter();
    let forgotten = gone
        .flat_map(|topic| {
            let topic_key = key(topic.topic_id, &topic.topic);
            topic.partitions.iter().map(move |&partition| PartitionKey {
                topic: topic_key.clone(),
                partition,
            })
        })
        .collect();

    // An older request is served as one with id 0 and epoch −1, which asks for no session (KIP-227).
    let has_session = context.version >= SESSIONS_SINCE;
    SessionRequest {
        session_id: if has_session { request.session_id } else { 0 },
        session_epoch: if has_session {
            request.session_epoch
        } else {
            -1
        },
        // Privileged sessions are evicted last. Any client can name a replica id, so the right is checked too.
        privileged: matches!(reader, Reader::Follower { .. })
            && context.broker.security().may_see(
                context.peer,
                Operation::ClusterAction,
                Resource::Cluster,
            ),
        by_id,
        partitions,
        forgotten,
    }
}

/// Lets the session cache decide which partitions are served.
pub(super) fn plan(
    context: &RequestContext<'_>,
    request: SessionRequest,
    reader: Reader,
) -> Result<(FetchPlan, Option<SessionFetch>), ErrorCode> {
    let partitions_max = session_partitions_max(context, &request, reader);
    let replicas = context.broker.replicas();
    replicas
        .parking()
        .begin(replicas, request, reader, partitions_max)
}

/// Returns the size up to which the request may open or grow a session that is not privileged.
///
/// It is 0 if the client may not read all that it lists. Otherwise a client without permissions could fill the session
/// cache, and evict the sessions of others.
fn session_partitions_max(
    context: &RequestContext<'_>,
    request: &SessionRequest,
    reader: Reader,
) -> usize {
    let image = context.broker.image();
    let security = context.broker.security();
    let may_read = |topic: &TopicKey| {
        let name = match topic {
            TopicKey::Name(name) => Some(&**name),
            TopicKey::Id(id) => image.topics.by_id(*id).map(|topic| &*topic.name),
        };
        name.is_some_and(|name| {
            security.may_see(context.peer, Operation::Read, Resource::Topic(name))
        })
    };

    let is_allowed = match reader {
        Reader::Follower { .. } => request.privileged,
        Reader::Consumer { .. } if security.authorizer().is_none() => true,
        Reader::Consumer { .. } => request
            .partitions
            .chunk_by(|(key, _), (next, _)| key.topic == next.topic)
            .all(|of_topic| may_read(&of_topic[0].0.topic)),
    };
    if !is_allowed {
        return 0;
    }

    let configured = context.broker.config().max_partitions_per_fetch_session as usize;
    configured.min(image.topics.partition_count() + SESSION_UNKNOWN_PARTITIONS_MAX)
}

/// Finds the partitions of a plan, each as far as the client may read it. Followers need a broker's rights.
pub(super) fn find_all(
    broker: &Broker,
    peer: &Peer,
    reader: Reader,
    planned: &[(PartitionKey, FetchParams)],
) -> Vec<PartitionLookup> {
    let is_guarded = broker.security().authorizer().is_some();
    let may = |operation, resource: Resource<'_>| {
        let is_allowed = broker
            .security()
            .may(peer, ApiKey::Fetch, operation, resource);
        if is_allowed {
            Ok(())
        } else {
            Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
        }
    };

    let mut may_follow = None;
    let mut may_read = |topic: &TopicKey| match (reader, topic) {
        (Reader::Follower { .. }, _) => {
            *may_follow.get_or_insert_with(|| may(Operation::ClusterAction, Resource::Cluster))
        }
        (_, TopicKey::Name(name)) => may(Operation::Read, Resource::Topic(name)),
        // An id that the image lacks is refused, because its partitions may be here before their name is.
        (_, TopicKey::Id(id)) => match broker.image().topics.by_id(*id) {
            Some(topic) => may(Operation::Read, Resource::Topic(&topic.name)),
            None => Err(ErrorCode::UNKNOWN_TOPIC_ID),
        },
    };

    // The authorizer is asked once for each topic, and not for each partition.
    let mut verdicts: HashMap<&TopicKey, Result<(), ErrorCode>> = HashMap::new();
    // Most waits end with one parked partition that joins the plan.
    let mut found = Vec::with_capacity(planned.len() + 1);
    for (key, _) in planned {
        let verdict = if is_guarded {
            *verdicts
                .entry(&key.topic)
                .or_insert_with(|| may_read(&key.topic))
        } else {
            Ok(())
        };
        found.push(verdict.and_then(|()| match &key.topic {
            TopicKey::Id(id) => broker.replicas().partition_by_id(*id, key.partition),
            TopicKey::Name(name) => broker.replicas().partition_by_name(name, key.partition),
        }));
    }
    found
}
