//! OffsetCommit v2–10: stores the offsets of a group. v10 names topics by id.
//!
//! Topics and partitions that do not exist are answered here; the coordinator sees those that do, with name
//! and id.

use std::collections::HashMap;

use klamm_coordinator::Response as GroupResponse;
use klamm_metadata::image::MetadataImage;
use klamm_protocol::messages::OffsetCommitRequest;
use klamm_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use klamm_protocol::messages::offset_commit_response::{
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use klamm_protocol::{ErrorCode, Reader};
use klamm_security::acl::Operation;

use crate::coordinators::groups::Reply;
use crate::handlers::group_reply;
use crate::requests::RequestContext;
use crate::response::HandlerResult;
use crate::security::authorization::Resource;

/// From this version on topics are named by id.
pub(super) const TOPIC_IDS_SINCE: i16 = 10;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let mut request: OffsetCommitRequest<'_> = context.decode(&mut body)?;

    let image = context.broker.image();
    let asked = std::mem::take(&mut request.topics);
    // This collects all answers that are given here: for unknown and unauthorized topics.
    let mut unknown = Vec::new();
    let of_group = context.check(Operation::Read, Resource::Group(&request.group_id));
    for topic in asked {
        let by_id = context.version >= TOPIC_IDS_SINCE;
        if let Err(error) = of_group.and_then(|()| may_read(context, &image, by_id, &topic)) {
            unknown.push(refuse_topic(&topic, error));
            continue;
        }
        let (known, missing) = resolve(&image, by_id, topic);
        request.topics.extend(known);
        unknown.extend(missing);
    }

    if request.topics.is_empty() && !unknown.is_empty() {
        return context.respond(&OffsetCommitResponse {
            topics: unknown,
            ..OffsetCommitResponse::default()
        });
    }

    let reply = group_reply::call(context, &request.group_id, |shard, caller| {
        shard.offset_commit(caller, &request)
    });
    if unknown.is_empty() {
        return group_reply::respond(context, reply);
    }
    respond_with(context, reply, unknown)
}

/// Whether the client may read the topic. One that is named by an id that does not exist has no name to
/// check.
pub(super) fn may_read(
    context: &RequestContext<'_>,
    image: &MetadataImage,
    by_id: bool,
    topic: &OffsetCommitRequestTopic<'_>,
) -> Result<(), ErrorCode> {
    let name = if by_id {
        image.topics.by_id(topic.topic_id).map(|topic| &*topic.name)
    } else {
        Some(&*topic.name)
    };
    match name {
        Some(name) => context.check(Operation::Read, Resource::Topic(name)),
        None => Ok(()),
    }
}

/// Returns the answer for a topic whose offsets are not stored.
pub(super) fn refuse_topic(
    topic: &OffsetCommitRequestTopic<'_>,
    error: ErrorCode,
) -> OffsetCommitResponseTopic<'static> {
    let indexes: Vec<i32> = topic
        .partitions
        .iter()
        .map(|partition| partition.partition_index)
        .collect();
    refused(topic, &indexes, error)
}

/// Splits a topic into the part that exists, with name and id, and the answer for the rest.
pub(super) fn resolve<'r>(
    image: &MetadataImage,
    by_id: bool,
    mut asked: OffsetCommitRequestTopic<'r>,
) -> (
    Option<OffsetCommitRequestTopic<'r>>,
    Option<OffsetCommitResponseTopic<'static>>,
) {
    let topic = if by_id {
        image.topics.by_id(asked.topic_id)
    } else {
        image.topics.by_name(&asked.name)
    };
    let Some(topic) = topic else {
        let error = if by_id {
            ErrorCode::UNKNOWN_TOPIC_ID
        } else {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        };
        let indexes: Vec<i32> = asked
            .partitions
            .iter()
            .map(|partition| partition.partition_index)
            .collect();
        return (None, Some(refused(&asked, &indexes, error)));
    };

    if by_id {
        asked.name = topic.name.to_string().into();
    }
    asked.topic_id = topic.id;

    let count = topic.partition_count();
    let missing: Vec<i32> = asked
        .partitions
        .extract_if(.., |partition| {
            usize::try_from(partition.partition_index).map_or(true, |index| index >= count)
        })
        .map(|partition| partition.partition_index)
        .collect();
    let unknown = (!missing.is_empty())
        .then(|| refused(&asked, &missing, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    ((!asked.partitions.is_empty()).then_some(asked), unknown)
}

fn refused(
    asked: &OffsetCommitRequestTopic<'_>,
    indexes: &[i32],
    error_code: ErrorCode,
) -> OffsetCommitResponseTopic<'static> {
    let partitions = indexes
        .iter()
        .map(|&partition_index| OffsetCommitResponsePartition {
            partition_index,
            error_code,
        });
    OffsetCommitResponseTopic {
        name: asked.name.to_string().into(),
        topic_id: asked.topic_id,
        partitions: partitions.collect(),
    }
}

/// Returns the answer to a commit that does not reach the coordinator.
pub(super) fn refuse(
    request: &OffsetCommitRequest<'_>,
    error_code: ErrorCode,
) -> OffsetCommitResponse<'static> {
    let topics = request.topics.iter().map(|topic| {
        let indexes: Vec<i32> = topic
            .partitions
            .iter()
            .map(|partition| partition.partition_index)
            .collect();
        refused(topic, &indexes, error_code)
    });
    OffsetCommitResponse {
        topics: topics.collect(),
        ..OffsetCommitResponse::default()
    }
}

fn respond_with(
    context: &RequestContext<'_>,
    reply: Reply,
    unknown: Vec<OffsetCommitResponseTopic<'static>>,
) -> HandlerResult {
    context.respond_later(async move {
        let mut response = OffsetCommitResponse::default();
        if let GroupResponse::OffsetCommit(committed) = group_reply::wait(reply).await? {
            response = committed;
        }
        Ok(merge(response, unknown))
    })
}

/// Adds what was answered here to what the coordinator answers.
pub(super) fn merge(
    mut response: OffsetCommitResponse<'static>,
    unknown: Vec<OffsetCommitResponseTopic<'static>>,
) -> OffsetCommitResponse<'static> {
    // Reversed, so that the map keeps the first place of a topic that is there twice.
    let known = response.topics.iter().enumerate().rev();
    let mut places: HashMap<_, _> = known
        .map(|(place, topic)| ((topic.name.clone(), topic.topic_id), place))
        .collect();

    for topic in unknown {
        let end = response.topics.len();
        match *places
            .entry((topic.name.clone(), topic.topic_id))
            .or_insert(end)
        {
            place if place < end => response.topics[place].partitions.extend(topic.partitions),
            _ => response.topics.push(topic),
        }
    }
    response
}
