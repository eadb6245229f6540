//! OffsetFetch v1–10: the committed offsets of one group, or from v8 on of many. v10 names topics by id.
//!
//! A client may be told of its coordinator before that broker knows of it, or has loaded the offsets. librdkafka
//! does not repeat this request for assigned partitions, and would never read them. So it waits here instead.

use std::time::Duration;

use klamm_coordinator::Response as GroupResponse;
use klamm_metadata::image::MetadataImage;
use klamm_protocol::messages::OffsetFetchRequest;
use klamm_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use klamm_protocol::messages::offset_fetch_response::{
    OffsetFetchResponse, OffsetFetchResponseGroup, OffsetFetchResponsePartition,
    OffsetFetchResponsePartitions, OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use klamm_protocol::{ErrorCode, Reader, Uuid};
use klamm_security::acl::Operation;
use tokio::time::{Instant, sleep};

use crate::broker::Broker;
use crate::coordinators::groups::Reply;
use crate::handlers::group_reply::{self, OwnedCaller};
use crate::limits::METADATA_WAIT_MS_MAX;
use crate::requests::RequestContext;
use crate::response::{HandlerResult, RequestError};
use crate::security::authorization::Resource;
use crate::security::peer::Peer;

/// From this version on a request names many groups.
const GROUPS_SINCE: i16 = 8;
/// From this version on topics are named by id.
const TOPIC_IDS_SINCE: i16 = 10;
/// From this version on the answer for a group has an error of its own.
const GROUP_ERROR_SINCE: i16 = 2;
/// How often a request that came early is tried again.
const EARLY_POLL: Duration = Duration::from_millis(10);

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: OffsetFetchRequest<'_> = context.decode(&mut body)?;
    let require_stable = request.require_stable;
    let image = context.broker.image();
    let groups = if context.version >= GROUPS_SINCE {
        request.groups
    } else {
        vec![only_group(request)]
    };

    // Each repeat of a group or a partition is answered again, so too many of them are refused.
    context.check_repeats(groups.iter().map(|group| &group.group_id))?;
    for group in &groups {
        let topics = group.topics.iter().flatten();
        context.check_repeats(topics.flat_map(|topic| {
            topic
                .partition_indexes
                .iter()
                .map(move |index| (topic.topic_id, &topic.name, index))
        }))?;
    }

    // The wait of the module's head returns from within the loop, so it can answer only a single group.
    let may_wait = groups.len() == 1 && context.peer.is_librdkafka();
    let mut replies = Vec::with_capacity(groups.len());
    let mut asked = Vec::new();
    for mut group in groups {
        // These versions have no field for the group's error, so each requested partition carries
        // it.
        if context.version < GROUP_ERROR_SINCE {
            let topics = group.topics.iter().flatten();
            asked = topics
                .map(|topic| (topic.name.to_string(), topic.partition_indexes.clone()))
                .collect();
        }

        if let Err(error_code) =
            context.check(Operation::Describe, Resource::Group(&group.group_id))
        {
            let group_id = group.group_id.into_owned().into();
            let refused = OffsetFetchResponseGroup {
                group_id,
                error_code,
                ..Default::default()
            };
            replies.push((Reply::Now(GroupResponse::OffsetFetch(refused)), Vec::new()));
            continue;
        }

        let mut unknown = if context.version >= TOPIC_IDS_SINCE {
            take_unknown(&image, &mut group)
        } else {
            Vec::new()
        };
        unknown.extend(take_refused(context, &mut group));
        let reply = group_reply::call(context, &group.group_id, |shard, caller| {
            shard.offset_fetch(caller, &group, require_stable)
        });

        if may_wait && is_early(context.broker, &reply) {
            let broker = context.broker.clone();
            let peer = context.peer.clone();
            let version = context.version;
            let caller = OwnedCaller::of(context);
            let group = group.into_static();
            return context.respond_later(async move {
                let response = ask_again(&broker, &caller, &group, require_stable).await?;
                let groups = Vec::from_iter(group_of((&broker, &peer), response, unknown));
                Ok(put_together(&broker.image(), version, groups, &asked))
            });
        }
        replies.push((reply, unknown));
    }

    respond(context, replies, asked)
}

/// Whether this broker may be about to coordinate the group that it has refused.
fn is_early(broker: &Broker, reply: &Reply) -> bool {
    let Reply::Now(GroupResponse::OffsetFetch(group)) = reply else {
        return false;
    };
    matches!(
        group.error_code,
        ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
    ) && !broker.is_cut_off()
}

/// Asks until the group is served here, for as long as metadata may take to arrive.
async fn ask_again(
    broker: &Broker,
    caller: &OwnedCaller,
    group: &OffsetFetchRequestGroup<'_>,
    require_stable: bool,
) -> Result<GroupResponse, RequestError> {
    let deadline = Instant::now() + Duration::from_millis(METADATA_WAIT_MS_MAX);
    loop {
        sleep(EARLY_POLL).await;
        let reply = caller.call(broker, &group.group_id, |shard, caller| {
            shard.offset_fetch(caller, group, require_stable)
        });
        if !is_early(broker, &reply) || Instant::now() >= deadline {
            return group_reply::wait(reply).await;
        }
    }
}

/// Returns the group of a request from before v8, in the shape of later ones.
fn only_group(request: OffsetFetchRequest<'_>) -> OffsetFetchRequestGroup<'_> {
    let topics = request.topics.map(|topics| {
        topics
            .into_iter()
            .map(|topic| OffsetFetchRequestTopics {
                name: topic.name,
                partition_indexes: topic.partition_indexes,
                ..OffsetFetchRequestTopics::default()
            })
            .collect()
    });
    OffsetFetchRequestGroup {
        group_id: request.group_id,
        topics,
        ..OffsetFetchRequestGroup::default()
    }
}

/// Gives topics that are named by id their names, and takes out those that do not exist.
fn take_unknown(
    image: &MetadataImage,
    group: &mut OffsetFetchRequestGroup<'_>,
) -> Vec<OffsetFetchResponseTopics<'static>> {
    let Some(topics) = &mut group.topics else {
        return Vec::new();
    };

    let unknown: Vec<_> = topics
        .extract_if(.., |topic| image.topics.by_id(topic.topic_id).is_none())
        .collect();
    for topic in topics.iter_mut() {
        if let Some(known) = image.topics.by_id(topic.topic_id) {
            topic.name = known.name.to_string().into();
        }
    }

    unknown
        .iter()
        .map(|topic| failed_topic(topic, ErrorCode::UNKNOWN_TOPIC_ID))
        .collect()
}

/// Takes out topics that the client may not see.
fn take_refused(
    context: &RequestContext<'_>,
    group: &mut OffsetFetchRequestGroup<'_>,
) -> Vec<OffsetFetchResponseTopics<'static>> {
    let Some(topics) = &mut group.topics else {
        return Vec::new();
    };
    let is_refused = |topic: &mut OffsetFetchRequestTopics<'_>| {
        !context.authorize(Operation::Describe, Resource::Topic(&topic.name))
    };
    let refused: Vec<_> = topics.extract_if(.., is_refused).collect();
    refused
        .iter()
        .map(|topic| failed_topic(topic, ErrorCode::TOPIC_AUTHORIZATION_FAILED))
        .collect()
}

fn failed_topic(
    topic: &OffsetFetchRequestTopics<'_>,
    error_code: ErrorCode,
) -> OffsetFetchResponseTopics<'static> {
    let partitions =
        topic
            .partition_indexes
            .iter()
            .map(|&partition_index| OffsetFetchResponsePartitions {
                partition_index,
                committed_offset: -1,
                committed_leader_epoch: -1,
                metadata: Some("".into()),
                error_code,
            });
    let name = topic.name.to_string().into();
    OffsetFetchResponseTopics {
        name,
        topic_id: topic.topic_id,
        partitions: partitions.collect(),
    }
}

/// A topic and its partitions, as they were asked for.
type RequestedTopic = (String, Vec<i32>);

/// The coordinator's reply for a group, and the group's topics that were refused here.
type PendingGroup = (Reply, Vec<OffsetFetchResponseTopics<'static>>);

/// Answers when all groups have. Before v2 a response has no place for the group's error, so each
/// partition in `asked` gets it.
fn respond(
    context: &RequestContext<'_>,
    replies: Vec<PendingGroup>,
    asked: Vec<RequestedTopic>,
) -> HandlerResult {
    let broker = context.broker.clone();
    let peer = context.peer.clone();
    let version = context.version;

    if replies
        .iter()
        .all(|(reply, _)| matches!(reply, Reply::Now(_)))
    {
        let groups = replies
            .into_iter()
            .filter_map(|(reply, unknown)| match reply {
                Reply::Now(response) => group_of((&broker, &peer), response, unknown),
                Reply::Later(_) => None,
            });
        return context.respond(&put_together(
            &broker.image(),
            version,
            groups.collect(),
            &asked,
        ));
    }

    context.respond_later(async move {
        let mut groups = Vec::with_capacity(replies.len());
        for (reply, unknown) in replies {
            groups.extend(group_of(
                (&broker, &peer),
                group_reply::wait(reply).await?,
                unknown,
            ));
        }
        Ok(put_together(&broker.image(), version, groups, &asked))
    })
}

/// Returns a group's answer, without topics that the client has not named and may not see.
fn group_of(
    (broker, peer): (&Broker, &Peer),
    response: GroupResponse,
    unknown: Vec<OffsetFetchResponseTopics<'static>>,
) -> Option<OffsetFetchResponseGroup<'static>> {
    let GroupResponse::OffsetFetch(mut group) = response else {
        return None;
    };
    group.topics.retain(|topic| {
        broker
            .security()
            .may_see(peer, Operation::Describe, Resource::Topic(&topic.name))
    });
    group.topics.extend(unknown);
    Some(group)
}

fn put_together(
    image: &MetadataImage,
    version: i16,
    mut groups: Vec<OffsetFetchResponseGroup<'static>>,
    asked: &[RequestedTopic],
) -> OffsetFetchResponse<'static> {
    if version >= TOPIC_IDS_SINCE {
        for group in &mut groups {
            name_by_id(image, group);
        }
    }

    if version >= GROUPS_SINCE {
        return OffsetFetchResponse {
            groups,
            ..OffsetFetchResponse::default()
        };
    }

    // A request before v8 has exactly one group, whose fields are those of the response itself.
    let group = groups.into_iter().next().unwrap_or_default();
    let error_code = group.error_code;
    let topics = if version < GROUP_ERROR_SINCE && error_code.is_error() {
        asked
            .iter()
            .map(|asked| old_failed_topic(asked, error_code))
            .collect()
    } else {
        group.topics.into_iter().map(old_topic).collect()
    };
    OffsetFetchResponse {
        topics,
        error_code,
        ..OffsetFetchResponse::default()
    }
}

/// Offsets of topics that are gone, or are other topics of the same name, are left out.
fn name_by_id(image: &MetadataImage, group: &mut OffsetFetchResponseGroup<'static>) {
    group.topics.retain_mut(|topic| {
        if topic.topic_id.is_zero() {
            topic.topic_id = image
                .topics
                .by_name(&topic.name)
                .map_or(Uuid::ZERO, |known| known.id);
        }
        !topic.topic_id.is_zero()
    });
}

fn old_failed_topic(
    (name, indexes): &RequestedTopic,
    error_code: ErrorCode,
) -> OffsetFetchResponseTopic<'static> {
    let partitions = indexes
        .iter()
        .map(|&partition_index| OffsetFetchResponsePartition {
            partition_index,
            committed_offset: -1,
            committed_leader_epoch: -1,
            metadata: Some("".into()),
            error_code,
        });
    OffsetFetchResponseTopic {
        name: name.clone().into(),
        partitions: partitions.collect(),
    }
}

fn old_topic(topic: OffsetFetchResponseTopics<'static>) -> OffsetFetchResponseTopic<'static> {
    let partitions = topic
        .partitions
        .into_iter()
        .map(|partition| OffsetFetchResponsePartition {
            partition_index: partition.partition_index,
            committed_offset: partition.committed_offset,
            committed_leader_epoch: partition.committed_leader_epoch,
            metadata: partition.metadata,
            error_code: partition.error_code,
        });
    OffsetFetchResponseTopic {
        name: topic.name,
        partitions: partitions.collect(),
    }
}
