//! RestoreOffsets v0, one of Klamm's extensions: the second step of an undelete. The groups get their offsets before
//! the topic is back, so that no running consumer finds it without them.
//!
//! A group that another broker coordinates is answered with NOT_COORDINATOR, so one request serves all brokers.

use klamm_coordinator::Response as GroupResponse;
use klamm_protocol::extensions::restore_offsets_request::RestoredGroup;
use klamm_protocol::extensions::restore_offsets_response::GroupResult;
use klamm_protocol::extensions::{RestoreOffsetsRequest, RestoreOffsetsResponse};
use klamm_protocol::messages::OffsetCommitRequest;
use klamm_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use klamm_protocol::{ErrorCode, Reader};

use super::group_reply;
use crate::requests::RequestContext;
use crate::response::HandlerResult;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: RestoreOffsetsRequest<'_> = context.decode(&mut body)?;

    let mut replies = Vec::with_capacity(request.groups.len());
    for group in &request.groups {
        let commit = commit_of(&request, group);
        let reply = group_reply::call(context, &group.group_id, |shard, caller| {
            shard.restore_offsets(caller, &commit)
        });
        replies.push((group.group_id.to_string(), reply));
    }

    context.respond_later(async move {
        let mut response = RestoreOffsetsResponse::default();
        for (group_id, reply) in replies {
            response.groups.push(GroupResult {
                group_id: group_id.into(),
                error_code: first_error(group_reply::wait(reply).await?),
            });
        }
        Ok(response)
    })
}

fn commit_of<'r>(
    request: &'r RestoreOffsetsRequest<'_>,
    group: &'r RestoredGroup<'_>,
) -> OffsetCommitRequest<'r> {
    let partitions = group
        .partitions
        .iter()
        .map(|restored| OffsetCommitRequestPartition {
            partition_index: restored.partition_index,
            committed_offset: restored.offset,
            committed_leader_epoch: restored.leader_epoch,
            committed_metadata: Some((*restored.metadata).into()),
        });
    let topic = OffsetCommitRequestTopic {
        name: (*request.topic_name).into(),
        topic_id: request.topic_id,
        partitions: partitions.collect(),
    };
    OffsetCommitRequest {
        group_id: (*group.group_id).into(),
        topics: vec![topic],
        ..OffsetCommitRequest::default()
    }
}

fn first_error(response: GroupResponse) -> ErrorCode {
    let GroupResponse::OffsetCommit(response) = response else {
        return ErrorCode::UNKNOWN_SERVER_ERROR;
    };
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let mut codes = partitions.map(|partition| partition.error_code);
    codes
        .find(|code| code.is_error())
        .unwrap_or(ErrorCode::NONE)
}
