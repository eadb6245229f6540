//! MirrorWrite v0, one of Klamm's extensions: a [`MirrorWrite`] for each partition of an exact mirror's copy.
//!
//! The answer has the log end offset, and leaves once that is committed. A mirror writes markers
//! and removes records, so it needs the rights to write to the topic and to delete from it.
//!
//! A request that inflates to much, or whose log needs its indexes from the disk, leaves the worker as a Produce does.
//!
//! An *exact mirror* copies a topic from another cluster with the same offsets, and the topic here is its *copy*. The
//! topic's *mirror epoch* fences a mirror that has missed a change of the topic's role.

use std::sync::Arc;
use std::time::Duration;

use klamm_metadata::mirror_state::MirrorState;
use klamm_protocol::extensions::mirror_write_request::PartitionWrite;
use klamm_protocol::extensions::mirror_write_response::{PartitionResult, TopicResults};
use klamm_protocol::extensions::{MirrorWriteRequest, MirrorWriteResponse};
use klamm_protocol::{ErrorCode, Reader, Records, Uuid};
use klamm_records::{BatchHeader, MirrorAction, MirrorWrite};
use klamm_security::acl::Operation;
use tokio::time::{Instant, timeout_at};

use super::heavy;
use super::produce::Thread;
use crate::broker::Broker;
use crate::environment::Help;
use crate::limits::{
    HELPED_INFLATED_BYTES_MAX, INFLATION_EXPECTED, LIGHT_ELEMENTS_MAX, LIGHT_INFLATED_BYTES_MAX,
};
use crate::replicas::partition::{MirrorEnd, Partition};
use crate::requests::{RequestContext, request_quota};
use crate::response::{HandlerResult, Outcome, RequestError, Responder, Response};
use crate::security::client_quotas::Quota;
use crate::security::peer::Peer;

/// The log start offset of a write that deletes no records. It is below that of every log.
const KEEP_LOG_START: i64 = -1;

/// The part of a write that has to wait.
enum WriteRemainder {
    Commit {
        end: MirrorEnd,
        log_start_offset: i64,
    },
    Truncate {
        mirror_epoch: i32,
        offset: i64,
        end_offset: i64,
    },
}

/// The limits on the writes of one request, and their usage so far.
struct WriteBudget {
    /// The bytes of batches that the request may still have.
    bytes: usize,
    /// The bytes that this thread may decompress.
    inflated_max: usize,
    inflated: usize,
    batches: usize,
    /// Whether a log has to load its indexes before it is appended to.
    needs_disk: bool,
}

type WriteProgress = Result<(Arc<Partition>, WriteRemainder), ErrorCode>;

pub(super) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    serve(context, &context.decode(&mut body)?)
}

fn serve(context: &RequestContext<'_>, request: &MirrorWriteRequest<'_>) -> HandlerResult {
    if let Some(started) = start(context, request, Thread::of(context)) {
        return context.respond_later(async move { Ok(started.end().await) });
    }

    let moved = OffloadedRequest {
        broker: context.broker.clone(),
        peer: context.peer.clone(),
        client_id: context.client_id.to_owned(),
        responder: context.responder(),
        request: request.clone().into_static(),
    };
    Ok(Outcome::BlocksConnection(Box::pin(moved.answer())))
}

/// A request that has left its worker before any effect. Later requests of its connection wait for its appends, and
/// not for their replication.
struct OffloadedRequest {
    broker: Arc<Broker>,
    peer: Arc<Peer>,
    client_id: String,
    responder: Responder,
    request: MirrorWriteRequest<'static>,
}

impl OffloadedRequest {
    /// Loads the logs' indexes, and appends on a helper thread. Writes that are too much for a helper begin again on
    /// the thread for heavy requests.
    async fn answer(self) -> Result<Response, RequestError> {
        let broker = self.broker.clone();
        let responder = self.responder;
        for topic in &self.request.topics {
            for data in &topic.partitions {
                let found = broker
                    .replicas()
                    .partition_by_id(topic.topic_id, data.index);
                // `start` reports a partition that is not here.
                if let Ok(partition) = found {
                    partition.appender().prepare().await;
                }
            }
        }

        let append = move || {
            let started = self.start_on_helper();
            (self, started)
        };
        let helped = broker.environment().helped(Help::Compute, append).await;
        let (moved, started) = helped.map_err(|_| RequestError::Stopping)?;
        let Some(started) = started else {
            let handle = move || serve(&moved.context(), &moved.request);
            return heavy::run(&broker, responder.api, responder.received_at, handle).await;
        };

        // The appends are done, so the connection may go on. The request's bytes are freed before the wait for the
        // commit, which many requests may be in at a time.
        moved.peer.release_hold();
        drop(moved);
        responder.encode(&started.end().await)
    }

    fn start_on_helper(&self) -> Option<PendingWrites> {
        let context = self.context();
        let began = Instant::now();
        let started = start(&context, &self.request, Thread::Helper);
        request_quota::charge(&context, began.elapsed());
        started
    }

    fn context(&self) -> RequestContext<'_> {
        let now_ms = self.broker.environment().clock.now_ms();
        RequestContext::resume(
            &self.broker,
            &self.peer,
            &self.client_id,
            self.responder,
            now_ms,
        )
    }
}

/// The writes of a request whose appends are done.
struct PendingWrites {
    /// The id of each topic, with the index and the write of each of its partitions.
    topics: Vec<(Uuid, Vec<(i32, WriteProgress)>)>,
    deadline: Instant,
    throttle_time_ms: i32,
}

/// Reads the writes and appends them. `None` if they are too much for this thread; nothing has had an effect then.
fn start(
    context: &RequestContext<'_>,
    request: &MirrorWriteRequest<'_>,
    thread: Thread,
) -> Option<PendingWrites> {
    let mut room = WriteBudget {
        bytes: context.broker.config().socket_request_max_bytes.max(0) as usize,
        inflated_max: match thread {
            Thread::Worker => LIGHT_INFLATED_BYTES_MAX,
            Thread::Helper => HELPED_INFLATED_BYTES_MAX,
            Thread::Heavy => usize::MAX,
        },
        inflated: 0,
        batches: 0,
        needs_disk: false,
    };
    let is_on_worker = thread == Thread::Worker;
    if is_on_worker && expected_inflation(request) > room.inflated_max {
        return None;
    }

    // All writes are read before the first has an effect, because only then their weight is known.
    let mut writes = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let published = published_epoch(context, topic.topic_id);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for data in &topic.partitions {
            partitions.push((
                data.index,
                published.and_then(|epoch| read(context, topic.topic_id, epoch, data, &mut room)),
            ));

            let holds_worker = room.batches > LIGHT_ELEMENTS_MAX || room.needs_disk;
            if room.inflated > room.inflated_max || is_on_worker && holds_worker {
                return None;
            }
        }
        writes.push((topic.topic_id, partitions));
    }

    let mut topics = Vec::with_capacity(writes.len());
    for (topic_id, partitions) in writes {
        let begun = partitions.into_iter().map(|(index, write)| {
            (
                index,
                write.and_then(|(partition, write)| begin(context, partition, write)),
            )
        });
        topics.push((topic_id, begun.collect::<Vec<_>>()));
    }

    Some(PendingWrites {
        topics,
        deadline: Instant::now() + Duration::from_millis(request.timeout_ms.max(0) as u64),
        throttle_time_ms: throttle(context, request),
    })
}

impl PendingWrites {
    /// Waits until each write is committed or has failed.
    async fn end(self) -> MirrorWriteResponse {
        let mut responses = Vec::with_capacity(self.topics.len());
        for (topic_id, partitions) in self.topics {
            let mut partition_responses = Vec::with_capacity(partitions.len());
            for (index, begun) in partitions {
                partition_responses.push(answer(index, finish(begun, self.deadline).await));
            }
            responses.push(TopicResults {
                topic_id,
                partitions: partition_responses,
            });
        }

        MirrorWriteResponse {
            throttle_time_ms: self.throttle_time_ms,
            topics: responses,
        }
    }
}

/// Returns about how many bytes the compressed writes inflate to.
fn expected_inflation(request: &MirrorWriteRequest<'_>) -> usize {
    let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    let writes = partitions.filter_map(|data| data.write.as_ref()?.as_bytes());
    let compressed = writes.filter(|bytes| MirrorWrite::is_compressed(bytes));
    compressed
        .map(<[u8]>::len)
        .sum::<usize>()
        .saturating_mul(INFLATION_EXPECTED)
}

/// Counts the writes' bytes against the client's quota for producing.
fn throttle(context: &RequestContext<'_>, request: &MirrorWriteRequest<'_>) -> i32 {
    let Some(account) = context.account(Quota::Produce) else {
        return 0;
    };
    let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    account.charge(
        partitions
            .filter_map(|data| data.write.as_ref())
            .map(Records::len)
            .sum::<usize>() as f64,
    )
}

/// Returns the mirror epoch in the published image. Logs enter a state's leader epoch before it is published,
/// so no append of an earlier state can follow.
fn published_epoch(context: &RequestContext<'_>, topic_id: Uuid) -> Result<i32, ErrorCode> {
    let image = context.broker.image();
    let topic = image
        .topics
        .by_id(topic_id)
        .ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
    context.check_topic_id(Operation::Describe, topic_id)?;
    MirrorState::of(&image, &topic.name)
        .map(|state| state.epoch)
        .ok_or(ErrorCode::FENCED_LEADER_EPOCH)
}

/// Checks the rights for one partition's write, and inflates it.
fn read<'r>(
    context: &RequestContext<'_>,
    topic_id: Uuid,
    published_epoch: i32,
    data: &'r PartitionWrite<'_>,
    room: &mut WriteBudget,
) -> Result<(Arc<Partition>, MirrorWrite<'r>), ErrorCode> {
    let partition = context
        .broker
        .replicas()
        .partition_by_id(topic_id, data.index)?;
    let bytes = data
        .write
        .as_ref()
        .and_then(|records| records.as_bytes())
        .unwrap_or_default();
    // A probe only asks for the log end. It needs Describe, which `published_epoch` has checked.
    if !MirrorWrite::is_probe(bytes) {
        context.check_topic_id(Operation::Write, topic_id)?;
        context.check_topic_id(Operation::Delete, topic_id)?;
    }

    let bytes_max = room
        .bytes
        .min(room.inflated_max.saturating_sub(room.inflated));
    let Ok(write) = MirrorWrite::decode(bytes, bytes_max) else {
        // The write may only have been too large for this thread. With the room used up, `start` moves the request to
        // the next thread. Only on the last one, which has no such limit, does the client get the error.
        room.bytes = 0;
        room.inflated = usize::MAX;
        return Err(ErrorCode::INVALID_RECORD);
    };

    if let MirrorAction::Append { batches, .. } = &write.action {
        room.bytes = room.bytes.saturating_sub(batches.len());
        if MirrorWrite::is_compressed(bytes) {
            room.inflated = room.inflated.saturating_add(batches.len());
        }
        room.batches += count_batches(batches);
        room.needs_disk |= !partition.log().writer().is_ready_for_appends();
    }
    if write.mirror_epoch == published_epoch {
        Ok((partition, write))
    } else {
        Err(ErrorCode::FENCED_LEADER_EPOCH)
    }
}

/// Counts batches by their lengths alone, up to one more than a worker takes.
fn count_batches(mut bytes: &[u8]) -> usize {
    let next = || {
        let length = u32::from_be_bytes(*bytes.get(size_of::<i64>()..)?.first_chunk()?);
        bytes = bytes.get(BatchHeader::LOG_OVERHEAD + length as usize..)?;
        Some(())
    };
    std::iter::from_fn(next)
        .take(LIGHT_ELEMENTS_MAX + 1)
        .count()
}

/// Does the part of a write that needs no wait, and returns the rest. `end_offset` is where the mirror expects the log
/// to end.
fn begin(
    context: &RequestContext<'_>,
    partition: Arc<Partition>,
    write: MirrorWrite<'_>,
) -> WriteProgress {
    let MirrorWrite {
        mirror_epoch,
        action,
    } = write;
    let rest = match action {
        MirrorAction::Probe => WriteRemainder::Commit {
            end: partition.mirror().probe(mirror_epoch)?,
            log_start_offset: KEEP_LOG_START,
        },
        MirrorAction::Truncate { end_offset, offset } => WriteRemainder::Truncate {
            mirror_epoch,
            offset,
            end_offset,
        },
        MirrorAction::Append {
            end_offset,
            log_start_offset,
            batches,
        } => {
            let end =
                partition
                    .mirror()
                    .append(mirror_epoch, end_offset, &batches, context.now_ms)?;
            let records = klamm_records::batches(&batches)
                .flatten()
                .map(|batch| batch.header().count.max(0) as u64);
            let named_rack = "";
            let distance = context
                .broker
                .distance_to_client(context.peer.address, named_rack);
            context.broker.metrics().produced(
                partition.traffic(),
                distance,
                records.sum(),
                batches.len() as u64,
            );
            WriteRemainder::Commit {
                end,
                log_start_offset,
            }
        }
    };
    Ok((partition, rest))
}

/// Carries out the rest of a write, and waits until the log's end is committed. Returns the log start offset and the
/// log end offset.
async fn finish(begun: WriteProgress, deadline: Instant) -> Result<(i64, i64), ErrorCode> {
    let (partition, rest) = begun?;
    let (end, log_start_offset) = match rest {
        WriteRemainder::Commit {
            end,
            log_start_offset,
        } => (end, log_start_offset),
        WriteRemainder::Truncate {
            mirror_epoch,
            offset,
            end_offset,
        } => (
            partition
                .mirror()
                .truncate(mirror_epoch, (offset, end_offset), deadline)
                .await?,
            KEEP_LOG_START,
        ),
    };

    let committed = timeout_at(
        deadline,
        partition
            .acks()
            .committed_up_to(end.end_offset, end.leader_epoch),
    )
    .await;
    committed.unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT))?;

    // Only committed records can be deleted, so the log start moves last, and not beyond the committed end.
    if log_start_offset > partition.log_start_offset() {
        partition
            .leader()
            .delete_records(log_start_offset.min(end.end_offset))?;
    }
    Ok((partition.log_start_offset(), end.end_offset))
}

fn answer(index: i32, offsets: Result<(i64, i64), ErrorCode>) -> PartitionResult {
    let (log_start_offset, log_end_offset) = offsets.unwrap_or((-1, -1));
    let error_code = offsets.err().unwrap_or_default();
    PartitionResult {
        index,
        error_code,
        log_start_offset,
        log_end_offset,
    }
}
