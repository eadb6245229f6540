//! Produce v13 from an exact mirror: each partition's records are a [`MirrorWrite`].
//!
//! The answer's base offset is the log end offset, and leaves once that is committed. A mirror writes markers
//! and removes records, so it needs the rights to write to the topic and to delete from it.

use std::sync::Arc;

use klamm_metadata::mirror_state::MirrorState;
use klamm_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest};
use klamm_protocol::messages::produce_response::{
    PartitionProduceResponse, ProduceResponse, TopicProduceResponse,
};
use klamm_protocol::{ErrorCode, Uuid};
use klamm_records::{MirrorAction, MirrorWrite};
use klamm_security::acl::Operation;
use tokio::time::{Instant, timeout_at};

use super::produce;
use crate::replicas::partition::{MirrorEnd, Partition};
use crate::requests::RequestContext;
use crate::response::HandlerResult;

/// The part of a write that has to wait.
enum Rest {
    Commit { end: MirrorEnd, log_start_offset: i64 },
    Truncate { mirror_epoch: i32, offset: i64, end_offset: i64 },
}

type Begun = Result<(Arc<Partition>, Rest), ErrorCode>;

pub(super) fn handle(context: &RequestContext<'_>, request: &ProduceRequest<'_>) -> HandlerResult {
    let mut bytes_left = context.broker.config().socket_request_max_bytes.max(0) as usize;
    let mut topics = Vec::with_capacity(request.topic_data.len());
    for topic in &request.topic_data {
        let published = published_epoch(context, topic.topic_id);
        let partitions = topic.partition_data.iter().map(|data| {
            (
                data.index,
                published.and_then(|epoch| begin(context, topic.topic_id, epoch, data, &mut bytes_left)),
            )
        });
        topics.push((topic.topic_id, partitions.collect::<Vec<_>>()));
    }
    let (deadline, throttle_time_ms) = (produce::deadline(request), produce::throttle(context, request));
    context.respond_later(async move {
        let mut responses = Vec::with_capacity(topics.len());
        for (topic_id, partitions) in topics {
            let mut partition_responses = Vec::with_capacity(partitions.len());
            for (index, begun) in partitions {
                partition_responses.push(answer(index, finish(begun, deadline).await));
            }
            responses.push(TopicProduceResponse { topic_id, partition_responses, ..Default::default() });
        }
        Ok(ProduceResponse { responses, throttle_time_ms, ..Default::default() })
    })
}

/// Returns the mirror epoch in the published image. Logs enter a state's leader epoch before it is published,
/// so no append of an earlier state can follow.
fn published_epoch(context: &RequestContext<'_>, topic_id: Uuid) -> Result<i32, ErrorCode> {
    let image = context.broker.image();
    let topic = image.topics.by_id(topic_id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
    context.check_topic_id(Operation::Describe, topic_id)?;
    MirrorState::of(&image, &topic.name).map(|state| state.epoch).ok_or(ErrorCode::FENCED_LEADER_EPOCH)
}

fn begin(
    context: &RequestContext<'_>,
    topic_id: Uuid,
    published_epoch: i32,
    data: &PartitionProduceData<'_>,
    bytes_left: &mut usize,
) -> Begun {
    let partition = context.broker.replicas().partition_by_id(topic_id, data.index)?;
    let bytes = data.records.as_ref().and_then(|records| records.as_bytes()).unwrap_or_default();
    if !MirrorWrite::is_probe(bytes) {
        context.check_topic_id(Operation::Write, topic_id)?;
        context.check_topic_id(Operation::Delete, topic_id)?;
    }
    let Ok(MirrorWrite { mirror_epoch, action }) = MirrorWrite::decode(bytes, *bytes_left) else {
        *bytes_left = 0;
        return Err(ErrorCode::INVALID_RECORD);
    };
    if let MirrorAction::Append { batches, .. } = &action {
        *bytes_left = bytes_left.saturating_sub(batches.len());
    }
    let rest = match action {
        _ if mirror_epoch != published_epoch => return Err(ErrorCode::FENCED_LEADER_EPOCH),
        MirrorAction::Probe => {
            Rest::Commit { end: partition.probe_for_mirror(mirror_epoch)?, log_start_offset: -1 }
        }
        MirrorAction::Truncate { end_offset, offset } => Rest::Truncate { mirror_epoch, offset, end_offset },
        MirrorAction::Append { end_offset, log_start_offset, batches } => {
            let end = partition.append_for_mirror(mirror_epoch, end_offset, &batches, context.now_ms)?;
            let records =
                klamm_records::batches(&batches).flatten().map(|batch| batch.header().count.max(0) as u64);
            context.broker.metrics().produced(partition.traffic(), records.sum(), batches.len() as u64);
            Rest::Commit { end, log_start_offset }
        }
    };
    Ok((partition, rest))
}

/// Returns the log start offset and the log end offset.
async fn finish(begun: Begun, deadline: Instant) -> Result<(i64, i64), ErrorCode> {
    let (partition, rest) = begun?;
    let (end, log_start_offset) = match rest {
        Rest::Commit { end, log_start_offset } => (end, log_start_offset),
        Rest::Truncate { mirror_epoch, offset, end_offset } => {
            (partition.truncate_for_mirror(mirror_epoch, (offset, end_offset), deadline).await?, -1)
        }
    };
    let committed = timeout_at(deadline, partition.commits(end.end_offset, end.leader_epoch)).await;
    committed.unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT))?;
    if log_start_offset > partition.log_start_offset() {
        partition.delete_records(log_start_offset.min(end.end_offset))?;
    }
    Ok((partition.log_start_offset(), end.end_offset))
}

fn answer(index: i32, offsets: Result<(i64, i64), ErrorCode>) -> PartitionProduceResponse<'static> {
    let (log_start_offset, base_offset) = offsets.unwrap_or((-1, -1));
    let error_code = offsets.err().unwrap_or_default();
    PartitionProduceResponse { index, error_code, base_offset, log_start_offset, ..Default::default() }
}
