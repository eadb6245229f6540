//! ListOffsets v1–11: the offset that belongs to a time, or to one of the special times below zero.
//!
//! A consumer gets offsets up to the high watermark, a follower up to the log end. A new leader gives
//! consumers no end offset until its high watermark has reached the start of its epoch. Otherwise the end
//! offset could go backwards. Any other replica id shows uncommitted offsets, and so needs CLUSTER_ACTION.
//!
//! A sole in-sync replica first lets its running sync finish. A consumer's offsets then cover what `acks=1` has just
//! acknowledged, as they do on a single Kafka broker.
//!
//! Every question that reads the log is answered on a helper thread, one partition after the other.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use klamm_log::{Log, RecordPosition, StorageError};
use klamm_protocol::messages::ListOffsetsRequest;
use klamm_protocol::messages::list_offsets_request::ListOffsetsPartition;
use klamm_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use klamm_protocol::{ErrorCode, Reader};
use klamm_security::acl::Operation;
use tokio::time::Instant;

use crate::broker::Broker;
use crate::environment::Help;
use crate::limits::SYNC_WAIT_MS;
use crate::replicas::partition::{Isolation, Partition, SyncingEnd};
use crate::requests::RequestContext;
use crate::response::{HandlerResult, RequestError};
use crate::security::authorization::Resource;
use crate::tier::{Tier, TierError};

/// From this version on answers tell the leader epoch.
const LEADER_EPOCH_SINCE: i16 = 4;
/// From this version on a leader that does not know the end yet has an error of its own for that.
const NOT_AVAILABLE_SINCE: i16 = 5;
/// The time that stands for the end.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// The replica id of a consumer, which sees only what its isolation level allows.
const CONSUMER: i32 = -1;
/// The replica id of a tool that may ask any replica, not only the leader.
const DEBUGGER: i32 = -2;

/// How much of the log is visible: a consumer's isolation level, or `None` for the whole log.
type View = Option<Isolation>;

/// A special time, and the first version that knows it.
struct SpecialTimestamp {
    timestamp: i64,
    since: i16,
    find: fn(&Log, View) -> Result<TimestampAndOffset, StorageError>,
}

const SPECIALS: &[SpecialTimestamp] = &[
    SpecialTimestamp {
        timestamp: LATEST,
        since: 0,
        find: latest,
    },
    SpecialTimestamp {
        timestamp: EARLIEST,
        since: 0,
        find: earliest,
    },
    SpecialTimestamp {
        timestamp: MAX_TIMESTAMP,
        since: 7,
        find: max_timestamp,
    },
    SpecialTimestamp {
        timestamp: EARLIEST_LOCAL,
        since: 8,
        find: earliest_local,
    },
    SpecialTimestamp {
        timestamp: LATEST_TIERED,
        since: 9,
        find: nothing_tiered,
    },
    SpecialTimestamp {
        timestamp: EARLIEST_PENDING_UPLOAD,
        since: 11,
        find: nothing_tiered,
    },
];

/// An offset with its time and leader epoch, each −1 where it has none.
struct TimestampAndOffset {
    timestamp: i64,
    offset: i64,
    leader_epoch: i32,
}

impl TimestampAndOffset {
    const NONE: Self = Self {
        timestamp: -1,
        offset: -1,
        leader_epoch: -1,
    };
}

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: ListOffsetsRequest<'_> = context.decode(&mut body)?;
    let asker = Requester {
        view: (request.replica_id == CONSUMER)
            .then(|| Isolation::from_wire(request.isolation_level)),
        needs_leader: request.replica_id != DEBUGGER,
        version: context.version,
    };
    let duplicates = duplicates(&request);
    let is_consumer = request.replica_id == CONSUMER;
    let is_node = !is_consumer && context.authorize(Operation::ClusterAction, Resource::Cluster);

    let mut response = ListOffsetsResponse::default();
    let mut questions = Vec::new();
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in &topic.partitions {
            let partition = if duplicates.contains(&(&*topic.name, asked.partition_index)) {
                Err(ErrorCode::INVALID_REQUEST)
            } else if is_consumer {
                context.partition(Operation::Describe, &topic.name, asked.partition_index)
            } else if is_node {
                context
                    .broker
                    .replicas()
                    .partition_by_name(&topic.name, asked.partition_index)
            } else {
                Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
            };
            let found = partition.and_then(|partition| {
                let question = Question {
                    place: (response.topics.len(), partitions.len()),
                    syncing_end: (is_consumer && asked.timestamp != EARLIEST)
                        .then(|| partition.acks().syncing_end())
                        .flatten(),
                    partition,
                    asked: asked.clone(),
                    asker,
                };
                // A question that waits for the disk gets its answer later.
                let found = if question.waits_for_disk() {
                    TimestampAndOffset::NONE
                } else {
                    question.find_locally()?
                };
                // `search` overwrites the entries of these questions in the response.
                if question.waits_for_disk()
                    || question.may_be_remote(context.broker.tier(), &found)
                {
                    questions.push(question);
                }
                Ok(found)
            });
            partitions.push(answer(asked.partition_index, found, context.version));
        }
        response.topics.push(ListOffsetsTopicResponse {
            name: topic.name.to_string().into(),
            partitions,
        });
    }

    if questions.is_empty() {
        return context.respond(&response);
    }

    let waits_for_disk = questions.iter().any(Question::waits_for_disk);
    let answered = search(
        context.broker.clone(),
        questions,
        response,
        request.timeout_ms,
    );
    // A search must not find the records that its connection produces after it. `respond_after` holds the connection's
    // later requests back, and `respond_later` does not.
    if waits_for_disk {
        context.respond_after(answered)
    } else {
        context.respond_later(answered)
    }
}

/// Puts the answers that take a search into the response: first those of the local logs, then those of the tier.
async fn search(
    broker: Arc<Broker>,
    questions: Vec<Question>,
    mut response: ListOffsetsResponse<'static>,
    timeout_ms: i32,
) -> Result<ListOffsetsResponse<'static>, RequestError> {
    let sync_deadline = Instant::now() + Duration::from_millis(SYNC_WAIT_MS);
    let mut remote = Vec::new();
    for question in questions {
        // `handle` has passed such a question on only because it needs tiered storage.
        if !question.waits_for_disk() {
            remote.push(question);
            continue;
        }

        if let Some(end) = question.syncing_end {
            question.partition.acks().synced(end, sync_deadline).await;
        }
        let found = if question.reads_log() {
            let searched = question.clone();
            let find = move || searched.find_locally();
            let found = broker.environment().helped(Help::Read, find).await;
            found.map_err(|_| RequestError::Stopping)?
        } else {
            question.find_locally()
        };
        match found {
            Ok(found) if question.may_be_remote(broker.tier(), &found) => remote.push(question),
            found => question.answer(found, &mut response),
        }
    }

    let searches = remote
        .iter()
        .map(|question| question.ask_tier(broker.tier().cloned(), timeout_ms));
    let found = join_all(searches).await;
    for (question, found) in remote.iter().zip(found) {
        question.answer(found, &mut response);
    }
    Ok(response)
}

/// The offset lookup for one partition.
#[derive(Clone)]
struct Question {
    /// The numbers of the topic and the partition in the response.
    place: (usize, usize),
    partition: Arc<Partition>,
    asked: ListOffsetsPartition,
    asker: Requester,
    /// Set if the answer waits for the leader's running sync.
    syncing_end: Option<SyncingEnd>,
}

impl Question {
    fn waits_for_disk(&self) -> bool {
        self.syncing_end.is_some() || self.reads_log()
    }

    /// Whether the answer is in the log's files, and so may take a wait for the disk.
    fn reads_log(&self) -> bool {
        matches!(self.asked.timestamp, 0.. | MAX_TIMESTAMP)
    }

    fn find_locally(&self) -> Result<TimestampAndOffset, ErrorCode> {
        find(&self.partition, &self.asked, &self.asker)
    }

    /// Whether the local log, which has found this, cannot answer alone (KIP-1075).
    fn may_be_remote(&self, tier: Option<&Tier>, found: &TimestampAndOffset) -> bool {
        let concerns_tier = match self.asked.timestamp {
            // A follower's other partitions would wait behind its question.
            EARLIEST => {
                self.asker.view.is_some()
                    && tier.is_some()
                    && self.partition.log().is_remote(found.offset)
            }
            0.. | MAX_TIMESTAMP | LATEST_TIERED | EARLIEST_PENDING_UPLOAD => true,
            _ => false,
        };
        concerns_tier && self.partition.config().remote_storage_enable
    }

    fn answer(
        &self,
        found: Result<TimestampAndOffset, ErrorCode>,
        response: &mut ListOffsetsResponse<'_>,
    ) {
        let (topic_at, partition_at) = self.place;
        response.topics[topic_at].partitions[partition_at] =
            answer(self.asked.partition_index, found, self.asker.version);
    }

    async fn ask_tier(
        &self,
        tier: Option<Tier>,
        timeout_ms: i32,
    ) -> Result<TimestampAndOffset, ErrorCode> {
        let tier = tier.ok_or(ErrorCode::KAFKA_STORAGE_ERROR)?;
        let timeout_ms = if timeout_ms > 0 {
            timeout_ms.into()
        } else {
            tier.config().list_offsets_timeout_ms
        };

        let found = tokio::time::timeout(
            Duration::from_millis(timeout_ms as u64),
            self.find_in_tier(&tier),
        )
        .await;
        found
            .map_err(|_| ErrorCode::REQUEST_TIMED_OUT)?
            .unwrap_or_else(|error| {
                tracing::warn!(
                    "{}: cannot look up an offset in tiered storage: {error}",
                    self.partition.name()
                );
                Err(ErrorCode::KAFKA_STORAGE_ERROR)
            })
    }

    async fn find_in_tier(
        &self,
        tier: &Tier,
    ) -> Result<Result<TimestampAndOffset, ErrorCode>, TierError> {
        let partition = &self.partition;
        let log = Arc::clone(&self.partition.log());
        Ok(match self.asked.timestamp {
            EARLIEST => Ok(at_offset(&log, tier.log_start_offset(partition).await?)),
            EARLIEST_PENDING_UPLOAD => Ok(at_offset(&log, tier.copied_to(partition).await?)),
            LATEST_TIERED => Ok(at_offset(&log, tier.last_copied(partition).await?)),
            MAX_TIMESTAMP => {
                let found = tier.max_timestamp_record(partition).await?;
                Ok(visible(&log, found, self.asker.view))
            }
            time => {
                let found = tier.offset_for_timestamp(partition, time).await?;
                Ok(visible(&log, found, self.asker.view))
            }
        })
    }
}

/// Returns the partitions that the request names more than once.
fn duplicates<'r>(request: &'r ListOffsetsRequest<'_>) -> HashSet<(&'r str, i32)> {
    let mut seen = HashSet::new();
    let mut duplicates = HashSet::new();
    for topic in &request.topics {
        for asked in &topic.partitions {
            let partition = (&*topic.name, asked.partition_index);
            if !seen.insert(partition) {
                duplicates.insert(partition);
            }
        }
    }
    duplicates
}

/// The sender of a request: what it may see, whether it needs the leader, and its version.
#[derive(Clone, Copy)]
struct Requester {
    view: View,
    needs_leader: bool,
    version: i16,
}

fn find(
    partition: &Partition,
    asked: &ListOffsetsPartition,
    asker: &Requester,
) -> Result<TimestampAndOffset, ErrorCode> {
    if asker.needs_leader {
        partition
            .leadership()
            .check_leader(asked.current_leader_epoch)?
    } else {
        partition
            .leadership()
            .check_replica(asked.current_leader_epoch)?
    }

    let log = partition.log();
    let end_is_known = asker.view.is_none() || partition.leader().knows_committed_end();
    let not_available = match asker.version {
        ..NOT_AVAILABLE_SINCE => ErrorCode::LEADER_NOT_AVAILABLE,
        _ => ErrorCode::OFFSET_NOT_AVAILABLE,
    };

    if asked.timestamp >= 0 {
        let at_time = log
            .reader()
            .offset_for_timestamp(asked.timestamp)
            .map_err(|error| partition.storage_errors().note_failed_search(&error))?;
        let found = visible(&log, at_time, asker.view);
        // The record may be committed, but above the high watermark that this new leader has so far.
        return if found.offset < 0 && !end_is_known {
            Err(not_available)
        } else {
            Ok(found)
        };
    }

    let special = SPECIALS
        .iter()
        .find(|special| special.timestamp == asked.timestamp && special.since <= asker.version);
    let special = special.ok_or(ErrorCode::UNSUPPORTED_VERSION)?;
    if special.timestamp == LATEST && !end_is_known {
        return Err(not_available);
    }
    (special.find)(&log, asker.view)
        .map_err(|error| partition.storage_errors().note_failed_search(&error))
}

/// Returns the end offset of the visible part of the log.
fn visible_end(log: &Log, view: View) -> i64 {
    match view {
        Some(Isolation::ReadUncommitted) => log.high_watermark(),
        Some(Isolation::ReadCommitted) => log.last_stable_offset(),
        None => log.log_end_offset(),
    }
}

fn latest(log: &Log, view: View) -> Result<TimestampAndOffset, StorageError> {
    let leader_epoch = log.latest_epoch().unwrap_or(-1);
    Ok(TimestampAndOffset {
        timestamp: -1,
        offset: visible_end(log, view),
        leader_epoch,
    })
}

fn earliest(log: &Log, _: View) -> Result<TimestampAndOffset, StorageError> {
    let leader_epoch = log.reader().earliest_epoch().unwrap_or(-1);
    Ok(TimestampAndOffset {
        timestamp: -1,
        offset: log.log_start_offset(),
        leader_epoch,
    })
}

fn max_timestamp(log: &Log, view: View) -> Result<TimestampAndOffset, StorageError> {
    Ok(visible(log, log.reader().max_timestamp_record()?, view))
}

fn earliest_local(log: &Log, _: View) -> Result<TimestampAndOffset, StorageError> {
    Ok(at_offset(log, log.local_log_start_offset()))
}

fn at_offset(log: &Log, offset: i64) -> TimestampAndOffset {
    TimestampAndOffset {
        timestamp: -1,
        offset,
        leader_epoch: log.epoch_for_offset(offset).unwrap_or(-1),
    }
}

/// The answer for a topic that is not tiered.
fn nothing_tiered(_: &Log, _: View) -> Result<TimestampAndOffset, StorageError> {
    Ok(TimestampAndOffset::NONE)
}

fn visible(log: &Log, found: Option<RecordPosition>, view: View) -> TimestampAndOffset {
    match found {
        Some(at) if at.offset < visible_end(log, view) => TimestampAndOffset {
            timestamp: at.timestamp,
            offset: at.offset,
            leader_epoch: at.leader_epoch.unwrap_or(-1),
        },
        _ => TimestampAndOffset::NONE,
    }
}

fn answer(
    partition_index: i32,
    found: Result<TimestampAndOffset, ErrorCode>,
    version: i16,
) -> ListOffsetsPartitionResponse {
    let (error_code, found) = match found {
        Ok(found) => (ErrorCode::NONE, found),
        Err(error_code) => (error_code, TimestampAndOffset::NONE),
    };
    ListOffsetsPartitionResponse {
        partition_index,
        error_code,
        timestamp: found.timestamp,
        offset: found.offset,
        leader_epoch: if version >= LEADER_EPOCH_SINCE {
            found.leader_epoch
        } else {
            -1
        },
    }
}
