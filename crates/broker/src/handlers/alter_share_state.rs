//! AlterShareState v0, one of Klamm's extensions: AlterShareGroupOffsets with the records behind each start offset
//! that are finished, were delivered before, or wait for their dead letters.
//!
//! Nothing changes unless the whole request is allowed and makes sense. A mirror names the topic's id and its mirror
//! epoch, so that it cannot move a group after a promotion.

use klamm_coordinator::{Response as GroupResponse, ShareStateBatch};
use klamm_metadata::mirror_state::MirrorState;
use klamm_protocol::extensions::alter_share_state_request::{AlteredPartition, AlteredTopic};
use klamm_protocol::extensions::alter_share_state_response::{PartitionResult, TopicResult};
use klamm_protocol::extensions::{AlterShareStateRequest, AlterShareStateResponse};
use klamm_protocol::messages::AlterShareGroupOffsetsRequest;
use klamm_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use klamm_protocol::{ErrorCode, Reader, Uuid};
use klamm_replica::share::RecordState;
use klamm_security::acl::Operation;

use super::describe_share_state::topic_id;
use super::group_reply;
use crate::coordinators::group_protocols::GroupProtocol;
use crate::coordinators::share_groups::{Ranges, StartingRanges};
use crate::requests::RequestContext;
use crate::response::HandlerResult;

/// The ranges end within this many offsets of the start offset, since finished records are counted in 32 bits.
const SPAN_MAX: i64 = i32::MAX as i64;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: AlterShareStateRequest<'_> = context.decode(&mut body)?;
    context.check_repeats(request.topics.iter().map(|topic| &topic.name))?;
    let refuse = |error_code, message: String| {
        context.respond(&AlterShareStateResponse {
            error_code,
            error_message: Some(message.into()),
            ..AlterShareStateResponse::default()
        })
    };
    // Share groups may be turned off in this cluster.
    if let Some(reason) = GroupProtocol::Share.refusal(context.broker) {
        return refuse(ErrorCode::UNSUPPORTED_VERSION, reason.to_string());
    }

    let mut ranges = StartingRanges::new();
    for topic in &request.topics {
        if let Err(error_code) = check_topic(context, topic, &mut ranges) {
            return refuse(
                error_code,
                format!(
                    "the requested share state for topic {} was rejected",
                    topic.name
                ),
            );
        }
    }
    // A partition with only a start offset needs no second write at its share coordinator.
    ranges.retain(|_, ranges| !ranges.batches.is_empty());

    let offsets = start_offsets(&request);
    let reply = group_reply::call(context, &request.group_id, |shard, caller| {
        shard.alter_share_group_offsets(caller, &offsets)
    });

    let broker = context.broker.clone();
    context.respond_after(async move {
        // The group's coordinator answers this call with no other variant.
        let GroupResponse::AlterShareGroupOffsets(altered) = group_reply::wait(reply).await? else {
            return Ok(AlterShareStateResponse {
                error_code: ErrorCode::UNKNOWN_SERVER_ERROR,
                ..AlterShareStateResponse::default()
            });
        };
        // The group's coordinator decides first. Only then do the share coordinators get the
        // states.
        let (altered, start) = *altered;
        let errors = match start {
            Some(start) => {
                broker
                    .coordinators()
                    .start_share_states_with(&start, &ranges)
                    .await
            }
            None => Default::default(),
        };

        let topics = altered.responses.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                let index = partition.partition_index;
                let failure = errors.get(&(topic.topic_id, index)).copied();
                PartitionResult {
                    index,
                    error_code: failure.unwrap_or(partition.error_code),
                }
            });
            TopicResult {
                partitions: partitions.collect(),
                name: topic.topic_name,
            }
        });
        Ok(AlterShareStateResponse {
            error_code: altered.error_code,
            error_message: altered.error_message,
            topics: topics.collect(),
            ..AlterShareStateResponse::default()
        })
    })
}

/// Checks the rights, the epochs and the ranges of a topic, and adds the ranges to `all`.
fn check_topic(
    context: &RequestContext<'_>,
    topic: &AlteredTopic<'_>,
    all: &mut StartingRanges,
) -> Result<(), ErrorCode> {
    let id = topic_id(context, Operation::Read, &topic.name)?;
    if topic.topic_id != Uuid::ZERO && topic.topic_id != id {
        return Err(ErrorCode::UNKNOWN_TOPIC_ID);
    }

    let mirror_epoch =
        MirrorState::of(&context.broker.image(), &topic.name).map(|state| state.epoch);
    for partition in &topic.partitions {
        if partition.mirror_epoch >= 0 && mirror_epoch != Some(partition.mirror_epoch) {
            return Err(ErrorCode::FENCED_LEADER_EPOCH);
        }

        let ranges = ranges_of(partition).ok_or(ErrorCode::INVALID_REQUEST)?;
        if all.insert((id, partition.index), ranges).is_some() {
            return Err(ErrorCode::INVALID_REQUEST);
        }
    }
    Ok(())
}

/// Returns `None` for ranges that the partition's leader could not load.
fn ranges_of(partition: &AlteredPartition) -> Option<Ranges> {
    if partition.start_offset < 0 {
        return None;
    }
    let offset_end = partition.start_offset.checked_add(SPAN_MAX)?;

    let mut batches = Vec::with_capacity(partition.ranges.len());
    let mut finished_count = 0;
    let mut next_offset = partition.start_offset;
    for range in &partition.ranges {
        let state = RecordState::from_id(range.delivery_state)?;
        let is_in_order = next_offset <= range.first_offset
            && (range.first_offset..offset_end).contains(&range.last_offset);
        // The next delivery adds one to the count. No record can be acquired, since the group has no members.
        let has_count = (0..i16::MAX).contains(&range.delivery_count);
        if !is_in_order || !has_count || state == RecordState::Acquired {
            return None;
        }

        next_offset = range.last_offset + 1;
        if state.is_terminal() {
            finished_count += (next_offset - range.first_offset) as i32;
        }
        batches.push(ShareStateBatch {
            first_offset: range.first_offset,
            last_offset: range.last_offset,
            delivery_state: range.delivery_state,
            delivery_count: range.delivery_count,
        });
    }
    Some(Ranges {
        batches,
        finished_count,
    })
}

fn start_offsets<'r>(request: &'r AlterShareStateRequest<'_>) -> AlterShareGroupOffsetsRequest<'r> {
    let topics = request.topics.iter().map(|topic| {
        let partitions =
            topic
                .partitions
                .iter()
                .map(|partition| AlterShareGroupOffsetsRequestPartition {
                    partition_index: partition.index,
                    start_offset: partition.start_offset,
                });
        AlterShareGroupOffsetsRequestTopic {
            topic_name: (*topic.name).into(),
            partitions: partitions.collect(),
        }
    });
    AlterShareGroupOffsetsRequest {
        group_id: (*request.group_id).into(),
        topics: topics.collect(),
    }
}

#[cfg(test)]
mod tests {
    use klamm_protocol::extensions::alter_share_state_request::AlteredRange;

    use super::*;

    fn finished_count(ranges: &[(i64, i64, i8)]) -> Option<i32> {
        let ranges =
            ranges.iter().map(
                |&(first_offset, last_offset, delivery_state)| AlteredRange {
                    first_offset,
                    last_offset,
                    delivery_state,
                    delivery_count: 1,
                },
            );
        let partition = AlteredPartition {
            start_offset: 10,
            ranges: ranges.collect(),
            ..AlteredPartition::default()
        };
        ranges_of(&partition).map(|ranges| ranges.finished_count)
    }

    #[test]
    fn only_ranges_that_a_leader_can_load_are_stored() {
        assert_eq!(
            finished_count(&[(10, 10, 0), (11, 19, 4), (30, 30, 3)]),
            Some(9)
        );
        for refused in [
            &[(9, 10, 4)][..],
            &[(12, 11, 4)],
            &[(10, 12, 4), (12, 13, 4)],
            &[(10, 10, 1)],
            &[(10, 10, 5)],
            &[(10, i64::MAX, 4)],
        ] {
            assert_eq!(finished_count(refused), None, "{refused:?}");
        }
    }
}
