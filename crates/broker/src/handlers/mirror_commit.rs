//! MirrorCommit v0, one of Klamm's extensions: an exact mirror commits a group's offsets in its copies.
//!
//! It needs the permissions of an OffsetCommit. A mirror that has missed the promotion of a copy is fenced, because
//! its offsets would set back the groups that have failed over.

use klamm_coordinator::{RequestContext as ShardContext, Response as GroupResponse};
use klamm_metadata::MetadataImage;
use klamm_metadata::mirror_state::MirrorState;
use klamm_protocol::extensions::mirror_commit_request::TopicOffsets;
use klamm_protocol::extensions::mirror_commit_response::{PartitionResult, TopicResults};
use klamm_protocol::extensions::{MirrorCommitRequest, MirrorCommitResponse};
use klamm_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use klamm_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};
use klamm_protocol::{ErrorCode, Reader};
use klamm_security::acl::Operation;

use super::{group_reply, offset_commit};
use crate::requests::RequestContext;
use crate::response::HandlerResult;
use crate::security::authorization::Resource;

pub(super) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: MirrorCommitRequest<'_> = context.decode(&mut body)?;
    let image = context.broker.image();
    let of_group = context.check(Operation::Read, Resource::Group(&request.group_id));

    // The commit names no member, which a coordinator accepts only for an empty group.
    let mut commit = OffsetCommitRequest {
        group_id: request.group_id.clone(),
        ..OffsetCommitRequest::default()
    };
    let mut rejected = Vec::new();
    let by_id = true;
    for topic in &request.topics {
        let offsets = offsets_to_commit(topic);
        let allowed = of_group
            .and_then(|()| offset_commit::may_read(context, &image, by_id, &offsets))
            .and_then(|()| check_mirror_epoch(&image, topic));
        if let Err(error_code) = allowed {
            rejected.push(offset_commit::refuse_topic(&offsets, error_code));
            continue;
        }

        let (known, missing) = offset_commit::resolve(&image, by_id, offsets);
        commit.topics.extend(known);
        rejected.extend(missing);
    }

    if commit.topics.is_empty() {
        return context.respond(&response(&OffsetCommitResponse {
            topics: rejected,
            ..OffsetCommitResponse::default()
        }));
    }

    let reply = group_reply::call(context, &commit.group_id, |shard, caller| {
        // The coordinator chooses its error codes by the version of OffsetCommit.
        let caller = ShardContext {
            api_version: offset_commit::TOPIC_IDS_SINCE,
            ..*caller
        };
        shard.offset_commit(&caller, &commit)
    });
    context.respond_later(async move {
        let committed = match group_reply::wait(reply).await? {
            GroupResponse::OffsetCommit(committed) => committed,
            _ => OffsetCommitResponse::default(),
        };
        Ok(response(&offset_commit::merge(committed, rejected)))
    })
}

/// Fails unless the topic is a copy with the mirror epoch of every offset. A topic that does not exist passes, and
/// gets its own error later.
fn check_mirror_epoch(image: &MetadataImage, offsets: &TopicOffsets<'_>) -> Result<(), ErrorCode> {
    let Some(topic) = image.topics.by_id(offsets.topic_id) else {
        return Ok(());
    };
    let epoch = MirrorState::of(image, &topic.name).map(|state| state.epoch);
    let mut partitions = offsets.partitions.iter();
    if partitions.all(|partition| Some(partition.mirror_epoch) == epoch) {
        Ok(())
    } else {
        Err(ErrorCode::FENCED_LEADER_EPOCH)
    }
}

/// The offsets get no leader epoch, since the source's would make consumers suspect a truncation.
fn offsets_to_commit(topic: &TopicOffsets<'_>) -> OffsetCommitRequestTopic<'static> {
    let partitions = topic
        .partitions
        .iter()
        .map(|partition| OffsetCommitRequestPartition {
            partition_index: partition.index,
            committed_offset: partition.offset,
            committed_leader_epoch: -1,
            committed_metadata: Some(partition.metadata.to_string().into()),
        });
    OffsetCommitRequestTopic {
        topic_id: topic.topic_id,
        partitions: partitions.collect(),
        name: "".into(),
    }
}

fn response(committed: &OffsetCommitResponse<'_>) -> MirrorCommitResponse {
    let topics = committed.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| PartitionResult {
            index: partition.partition_index,
            error_code: partition.error_code,
        });
        TopicResults {
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
        }
    });
    MirrorCommitResponse {
        throttle_time_ms: committed.throttle_time_ms,
        topics: topics.collect(),
    }
}
