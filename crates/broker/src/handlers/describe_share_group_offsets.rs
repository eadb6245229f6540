//! DescribeShareGroupOffsets v0–1: the start offsets of share groups in partitions, and their lag.
//!
//! Partitions that a group has not consumed have offset −1, as have those that do not exist.

use std::sync::Arc;
use std::time::Duration;

use klamm_coordinator::assignor::Partitions;
use klamm_coordinator::{ShareStateKey, ShareStateReply};
use klamm_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use klamm_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
};
use klamm_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use klamm_protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, ListOffsetsRequest,
};
use klamm_protocol::{ErrorCode, Reader, Uuid};
use klamm_security::acl::Operation;

use crate::broker::Broker;
use crate::coordinators::group_protocols::GroupProtocol;
use crate::coordinators::share_state::ShareStateRequest;
use crate::requests::{RequestContext, access};
use crate::response::HandlerResult;
use crate::security::authorization::Resource;

/// Stands for an offset or a lag that is not known.
const UNKNOWN: i64 = -1;
/// The time by which ListOffsets asks for a partition's end.
const LATEST: i64 = -1;

/// A topic by name, with its id if it exists or the error if it is refused, and the partitions asked for.
type RequestedTopic = (String, Result<Option<Uuid>, ErrorCode>, Vec<i32>);

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: DescribeShareGroupOffsetsRequest<'_> = context.decode(&mut body)?;
    context.check_repeats(request.groups.iter().map(|group| &group.group_id))?;
    let groups: Vec<_> = request
        .groups
        .iter()
        .map(|group| (group.group_id.to_string(), asked_of(context, group)))
        .collect();

    let broker = context.broker.clone();
    context.respond_later(async move {
        let mut described = Vec::with_capacity(groups.len());
        for (group_id, topics) in groups {
            described.push(match topics {
                Ok(topics) => describe(&broker, group_id, topics).await,
                Err(error_code) => DescribeShareGroupOffsetsResponseGroup {
                    group_id: group_id.into(),
                    error_code,
                    ..DescribeShareGroupOffsetsResponseGroup::default()
                },
            });
        }
        Ok(DescribeShareGroupOffsetsResponse {
            groups: described,
            ..Default::default()
        })
    })
}

/// Returns the partitions that a request names, or all that the group has consumed.
fn asked_of(
    context: &RequestContext<'_>,
    group: &DescribeShareGroupOffsetsRequestGroup<'_>,
) -> Result<Vec<RequestedTopic>, ErrorCode> {
    // Share groups may be turned off in this cluster.
    if GroupProtocol::Share.refusal(context.broker).is_some() {
        return Err(ErrorCode::UNSUPPORTED_VERSION);
    }
    context.check(Operation::Describe, Resource::Group(&group.group_id))?;

    let broker = context.broker;
    let image = broker.image();
    if let Some(topics) = &group.topics {
        let asked = topics.iter().map(|topic| {
            let id = image
                .topics
                .by_name(&topic.topic_name)
                .map(|known| known.id);
            let id = context
                .check(Operation::Describe, Resource::Topic(&topic.topic_name))
                .map(|()| id);
            (topic.topic_name.to_string(), id, topic.partitions.clone())
        });
        return Ok(asked.collect());
    }

    let index = broker.coordinators().group_partition(&group.group_id);
    let consumed: Partitions = broker
        .coordinators()
        .groups()
        .read(index, |shard| shard.share_group_partitions(&group.group_id))?;
    // Deleted topics, and those that the client may not describe, are left out.
    let existing = consumed.into_iter().filter_map(|(topic_id, partitions)| {
        let topic = image
            .topics
            .by_id(topic_id)
            .filter(|topic| context.may_list(Resource::Topic(&topic.name)))?;
        Some((
            topic.name.to_string(),
            Ok(Some(topic_id)),
            partitions.into_iter().collect(),
        ))
    });
    Ok(existing.collect())
}

async fn describe(
    broker: &Arc<Broker>,
    group_id: String,
    asked: Vec<RequestedTopic>,
) -> DescribeShareGroupOffsetsResponseGroup<'static> {
    let mut topics = Vec::with_capacity(asked.len());
    for (name, topic_id, indexes) in asked {
        let mut partitions = Vec::with_capacity(indexes.len());
        for partition_index in indexes {
            let mut described = DescribeShareGroupOffsetsResponsePartition {
                partition_index,
                start_offset: UNKNOWN,
                error_code: topic_id.err().unwrap_or_default(),
                error_message: topic_id
                    .err()
                    .map(|error_code| access::reason(error_code).into()),
                ..DescribeShareGroupOffsetsResponsePartition::default()
            };
            if let Ok(Some(topic_id)) = topic_id {
                let key = ShareStateKey {
                    group_id: group_id.clone(),
                    topic_id,
                    partition: partition_index,
                };
                describe_partition(broker, &key, &name, &mut described).await;
            }
            partitions.push(described);
        }
        topics.push(DescribeShareGroupOffsetsResponseTopic {
            topic_name: name.into(),
            topic_id: topic_id.ok().flatten().unwrap_or(Uuid::ZERO),
            partitions,
        });
    }

    DescribeShareGroupOffsetsResponseGroup {
        group_id: group_id.into(),
        topics,
        ..DescribeShareGroupOffsetsResponseGroup::default()
    }
}

/// Fills in a partition's offset and lag. A partition whose state is missing or cannot be read is reported as
/// unknown, not as an error.
async fn describe_partition(
    broker: &Arc<Broker>,
    key: &ShareStateKey,
    topic: &str,
    described: &mut DescribeShareGroupOffsetsResponsePartition<'static>,
) {
    let summary = broker
        .coordinators()
        .ask_share_coordinator(key, ShareStateRequest::ReadSummary)
        .await;
    let Ok(ShareStateReply::Summary {
        leader_epoch,
        start_offset,
        delivery_complete_count,
        ..
    }) = summary
    else {
        return;
    };

    described.start_offset = start_offset;
    described.leader_epoch = leader_epoch;
    // A negative value is unknown, and so is the lag then.
    if start_offset < 0 || delivery_complete_count < 0 {
        return;
    }

    match end_offset(broker, key.topic_id, topic, key.partition).await {
        Ok(end_offset) => {
            // Records at or above the start offset whose delivery is complete do not count as lag.
            described.lag = end_offset - start_offset - i64::from(delivery_complete_count)
        }
        Err(error_code) => {
            // A partition with an error has the protocol's defaults in its other fields.
            described.error_code = error_code;
            described.start_offset = 0;
            described.leader_epoch = 0;
        }
    }
}

/// Returns a partition's high watermark, and asks its leader if that is another broker.
async fn end_offset(
    broker: &Broker,
    topic_id: Uuid,
    topic: &str,
    index: i32,
) -> Result<i64, ErrorCode> {
    if let Ok(partition) = broker.replicas().partition_by_id(topic_id, index)
        && partition.leadership().is_here
    {
        return Ok(partition.high_watermark());
    }

    let endpoint = {
        let image = broker.image();
        let state = image
            .topics
            .by_id(topic_id)
            .and_then(|topic| topic.partition(index));
        let leader = state.and_then(|state| image.cluster.broker(state.leader));
        leader
            .and_then(|leader| leader.endpoint(broker.inter_broker_listener()))
            .cloned()
    };
    let endpoint = endpoint.ok_or(ErrorCode::LEADER_NOT_AVAILABLE)?;

    let partition = ListOffsetsPartition {
        partition_index: index,
        timestamp: LATEST,
        ..ListOffsetsPartition::default()
    };
    let topic = ListOffsetsTopic {
        name: topic.into(),
        partitions: vec![partition],
    };
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![topic],
        ..ListOffsetsRequest::default()
    };

    let patience = Duration::from_millis(broker.config().request_timeout_ms.max(1) as u64);
    let response = broker
        .replicas()
        .peers()
        .call(&endpoint.host, endpoint.port, &request, patience)
        .await;
    let response = response.map_err(|_| ErrorCode::LEADER_NOT_AVAILABLE)?;
    let mut answers = response.topics.iter().flat_map(|topic| &topic.partitions);
    let answer = answers.next().ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
    answer.error_code.check().map(|()| answer.offset)
}
