//! The driver's fetches: which broker is asked for which partitions, and what its answer changes.
//!
//! `positions` has the assigned partitions with their offsets and prefetched records. A partition gets a new `version`
//! with each seek, and `positions` ignores an answer for an older one. `read_replicas` has the followers that leaders
//! have named to fetch from (KIP-392).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use klamm_protocol::{ErrorCode, Uuid};

use super::{Driver, Event};
use crate::cluster::{Metadata, NamedLeader};
use crate::config::AutoOffsetReset;
use crate::connection::Response;
use crate::consumer::fetch::{
    self, FetchAnswer, FetchFailure, FetchOptions, PartitionAnswer, fetch_failure,
};
use crate::consumer::fetch_session::{FetchSession, PartitionFetch};
use crate::consumer::positions::Fetchable;
use crate::consumer::{ConsumeError, ConsumerShared};
use crate::{RequestError, TopicPartition};

/// The longest wait of a fetch while partitions are about to be resumed.
const BRIEF_POLL_MS: i32 = 20;
/// How many responses of a broker are in memory at once.
const FRAMES_PER_NODE: usize = 2;
/// A time for the next fetch that has always passed.
const AT_ONCE_MS: i64 = 0;

#[derive(Default)]
pub(super) struct Node {
    session: FetchSession,
    is_fetching: bool,
    /// The latest responses. Once the application has dropped one's records, its buffer serves another.
    frames: [Arc<Vec<u8>>; FRAMES_PER_NODE],
}

impl Node {
    fn take_unused_buffer(&mut self) -> Vec<u8> {
        let mut unused = self.frames.iter_mut().filter_map(Arc::get_mut);
        unused
            .find(|buffer| !buffer.is_empty())
            .map(std::mem::take)
            .unwrap_or_default()
    }

    fn keep(&mut self, frame: &Arc<Vec<u8>>) {
        self.frames.rotate_left(1);
        self.frames[1] = Arc::clone(frame);
    }
}

impl Driver {
    /// Starts a fetch from each broker that has partitions to fetch and no fetch in flight.
    pub(super) fn fetch(&mut self, now: i64) {
        let metadata = self.shared.cluster.metadata();
        self.note_new_topics(&metadata);
        let fetchables = self.shared.state.lock().positions.fetchable(now);

        let replicas = &self.read_replicas;
        let source = |partition: &TopicPartition| {
            replicas
                .of(partition, &metadata, now)
                .or_else(|| metadata.leader(&partition.topic, partition.partition))
        };
        // A full partition has enough records in the buffer. Its broker is not asked meanwhile, since a long poll for
        // the other partitions would delay the full one's next fetch.
        let held_up: Vec<i32> = fetchables.full.iter().filter_map(source).collect();

        let mut by_node: BTreeMap<i32, Vec<Fetchable>> = BTreeMap::new();
        for fetchable in fetchables.ready {
            let TopicPartition { topic, partition } = &fetchable.partition;
            let topic_id = metadata.topic(topic).map_or(Uuid::ZERO, |known| known.id);
            // This is false if the position was read under another topic id. A zero id is unknown, and matches any.
            let is_in_topic = self
                .shared
                .state
                .lock()
                .positions
                .is_in_topic(&fetchable.partition, topic_id);
            if !is_in_topic {
                if self.former_topic_ids.contains(&topic_id) {
                    // The metadata is from a broker that lags behind.
                    self.wants_refresh = true;
                } else if let Some(former) = begin_new_topic(&self.shared, &fetchable) {
                    self.former_topic_ids.insert(former);
                }
                continue;
            }

            // A deposed leader may not know that it is, and have less than was read already. So a leader whose
            // epoch is below that of the fetched records is not asked (KIP-320).
            let known_epoch = metadata
                .partition(topic, *partition)
                .map_or(-1, |known| known.leader_epoch);
            match source(&fetchable.partition) {
                Some(node) if known_epoch >= fetchable.fetched_epoch => {
                    by_node.entry(node).or_default().push(fetchable);
                }
                _ => self.wants_refresh = true,
            }
        }

        for (node, asked) in by_node {
            let is_fetching = self.nodes.get(&node).is_some_and(|node| node.is_fetching);
            if !is_fetching && !held_up.contains(&node) {
                self.fetch_from(node, asked, &metadata, now);
            }
        }

        // A broker whose partitions are paused or gone must not keep its buffers.
        for (id, node) in &mut self.nodes {
            if !node.is_fetching && !held_up.contains(id) {
                node.frames = Default::default();
            }
        }
    }

    /// Forgets the leader epochs of topics that were deleted and created again.
    fn note_new_topics(&mut self, metadata: &Metadata) {
        if std::mem::replace(&mut self.generation, metadata.generation) == metadata.generation {
            return;
        }

        let mut state = self.shared.state.lock();
        for (name, id) in &mut self.topic_ids {
            let Some(topic) = metadata.topic(name).filter(|topic| topic.id != *id) else {
                continue;
            };
            state.positions.forget_epochs(name);
            *id = topic.id;
        }
    }

    /// Starts a fetch of these partitions from one broker.
    fn fetch_from(&mut self, node: i32, mut asked: Vec<Fetchable>, metadata: &Metadata, now: i64) {
        let mut state = self.shared.state.lock();
        let config = &self.shared.config;
        let mut options = FetchOptions {
            max_wait_ms: config.fetch_max_wait_ms.min(if state.polls_briefly {
                BRIEF_POLL_MS
            } else {
                i32::MAX
            }),
            // After a follower has failed, the rack is left out for a while, so that leaders serve the fetches.
            names_rack: config.may_read_followers() && self.read_replicas.are_wanted(now),
            max_bytes: config.fetch_max_bytes,
            partition_max_bytes: config.max_partition_fetch_bytes,
        };
        // The dispatcher of partition streams limits the memory of all responses together. That is divided among the
        // brokers that can be asked, which are no more than the assigned partitions.
        if let Some(dispatch) = &state.dispatch {
            let sizes = dispatch.fetch_sizes;
            let brokers = metadata.brokers.len().min(state.positions.entry_count());
            let response_bytes = sizes.responses_bytes / (FRAMES_PER_NODE * brokers.max(1));
            let at_most = |bytes: usize| i32::try_from(bytes.max(1)).unwrap_or(i32::MAX);
            options.max_bytes = at_most(response_bytes).min(options.max_bytes);
            options.partition_max_bytes =
                at_most(sizes.partition_bytes).min(options.partition_max_bytes);
        }

        // `fetching` blocks a partition until the answer. It returns false if the application has moved or removed
        // the partition since the lock was last held.
        asked.retain(|fetchable| {
            state
                .positions
                .fetching(&fetchable.partition, fetchable.version)
        });
        drop(state);
        if asked.is_empty() {
            return;
        }

        // `note_new_topics` compares later metadata with these ids.
        let topics = asked
            .iter()
            .filter_map(|fetchable| metadata.topic(&fetchable.partition.topic));
        self.topic_ids
            .extend(topics.map(|topic| (Arc::clone(&topic.name), topic.id)));

        let tells_ends = self.shared.config.enable_partition_eof;
        let wanted = asked
            .iter()
            .map(|fetchable| {
                (
                    fetchable.partition.clone(),
                    partition_fetch(fetchable, metadata, tells_ends),
                )
            })
            .collect();

        let entry = self.nodes.entry(node).or_default();
        entry.is_fetching = true;
        let session = entry.session.request(wanted);
        let buffer = entry.take_unused_buffer();
        let shared = Arc::clone(&self.shared);
        self.requests.push(node, async move {
            let result = match shared.cluster.broker_for_fetches(node).await {
                Ok(connection) => {
                    fetch::fetch(&connection, &shared.config, options, session, buffer).await
                }
                Err(error) => Err(error.into()),
            };
            Event::Fetched {
                node,
                asked,
                result,
            }
        });
    }

    /// Handles the outcome of a fetch from the broker `id`.
    pub(super) fn fetched(
        &mut self,
        id: i32,
        asked: &[Fetchable],
        result: Result<Response, RequestError>,
        now: i64,
    ) {
        let metadata = self.shared.cluster.metadata();
        let read = result.and_then(|response| {
            let broker = response.broker().clone();
            let decoded = fetch::read(response, asked, &self.shared.config, &metadata);
            let api = klamm_protocol::ApiKey::Fetch;
            decoded.map_err(|source| RequestError::Decode {
                broker,
                api,
                source,
            })
        });

        let node = self.nodes.entry(id).or_default();
        node.is_fetching = false;
        match read {
            // `answered` advances the fetch session. At an error of the whole response it resets it, and returns false.
            Ok(answer) if node.session.answered(answer.code, answer.session_id) => {
                node.keep(&answer.frame);
                self.take_in(id, asked, answer, now);
            }
            Ok(answer) => {
                let is_session_error = [
                    ErrorCode::FETCH_SESSION_ID_NOT_FOUND,
                    ErrorCode::INVALID_FETCH_SESSION_EPOCH,
                    ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR,
                ]
                .contains(&answer.code);
                // The session has been reset, so a full request can follow at once.
                let at = if is_session_error {
                    now
                } else {
                    self.retry_at(now)
                };
                self.fetch_again(asked, at);
            }
            Err(error) => {
                // The broker may or may not have seen the request, so the next one is a full fetch.
                node.session.lost();
                self.shared.note_failure(&error);
                // The partitions that were fetched from a follower return to their leaders.
                for fetchable in asked {
                    self.read_replicas.failed(&fetchable.partition, id, now);
                }
                self.wants_refresh = true;
                self.fetch_again(asked, self.retry_at(now));
            }
        }
    }

    /// Unblocks these partitions for another fetch at the time `at`.
    fn fetch_again(&self, asked: &[Fetchable], at: i64) {
        let mut state = self.shared.state.lock();
        for fetchable in asked {
            state
                .positions
                .retry(&fetchable.partition, fetchable.version, at);
        }
    }

    /// Hands the answer for each partition that was asked for to the positions.
    fn take_in(&mut self, node: i32, asked: &[Fetchable], answer: FetchAnswer, now: i64) {
        let mut answers: HashMap<TopicPartition, PartitionAnswer> =
            answer.partitions.into_iter().collect();
        for fetchable in asked {
            match answers.remove(&fetchable.partition) {
                // An incremental answer leaves out the partitions without news. That still confirms their high
                // watermarks, whose age `note_answered` resets.
                None => {
                    self.shared
                        .state
                        .lock()
                        .positions
                        .note_answered(&fetchable.partition, now);
                    self.fetch_again(std::slice::from_ref(fetchable), AT_ONCE_MS);
                }
                Some(PartitionAnswer::Data(data)) => {
                    let mut state = self.shared.state.lock();
                    state.positions.note_answered(&fetchable.partition, now);
                    state
                        .positions
                        .fetched(&fetchable.partition, fetchable.version, data);
                }
                Some(PartitionAnswer::Redirected(replica)) => {
                    self.redirected(fetchable, replica, now)
                }
                // After any error from a follower, the leader is asked again. `failed` is false for a leader.
                Some(_) if self.read_replicas.failed(&fetchable.partition, node, now) => {
                    self.fetch_again(std::slice::from_ref(fetchable), AT_ONCE_MS);
                }
                Some(PartitionAnswer::Diverged(end)) => {
                    tracing::info!(partition = %fetchable.partition, ?end, "the leader's log was truncated below the consumer's position");
                    let mut state = self.shared.state.lock();
                    state
                        .positions
                        .diverged(&fetchable.partition, fetchable.version, end, now);
                }
                Some(PartitionAnswer::Refused { code, leader }) => {
                    self.refused(fetchable, code, leader, now)
                }
            }
        }
        self.shared.ready.notify_waiters();
    }

    fn redirected(&mut self, asked: &Fetchable, replica: i32, now: i64) {
        let until_ms = now.saturating_add(self.shared.config.client.metadata_max_age_ms);
        self.read_replicas.name(&asked.partition, replica, until_ms);
        if self
            .read_replicas
            .of(&asked.partition, &self.shared.cluster.metadata(), now)
            .is_none()
        {
            // The leader knows more than the metadata. It serves the partition itself for a while.
            self.read_replicas.failed(&asked.partition, replica, now);
            self.wants_refresh = true;
        }
        self.fetch_again(std::slice::from_ref(asked), AT_ONCE_MS);
    }

    /// Handles a partition's error. `leader` is the current leader, if the answer names it (KIP-951).
    fn refused(
        &mut self,
        asked: &Fetchable,
        code: ErrorCode,
        leader: Option<NamedLeader>,
        now: i64,
    ) {
        let partition = &asked.partition;
        // A leader that is new to the cached metadata can be asked at once, without a refresh.
        let is_moved = leader.is_some_and(|NamedLeader { id, epoch }| {
            self.shared
                .cluster
                .note_leader(&partition.topic, partition.partition, id, epoch)
        });

        match fetch_failure(code) {
            FetchFailure::Later { .. } if is_moved => {
                self.fetch_again(std::slice::from_ref(asked), AT_ONCE_MS)
            }
            FetchFailure::Later { refresh } => {
                self.wants_refresh |= refresh;
                self.fetch_again(std::slice::from_ref(asked), self.retry_at(now));
            }
            FetchFailure::OutOfRange => {
                // With `none` the application gets an error instead.
                if self.shared.config.auto_offset_reset != AutoOffsetReset::None {
                    let offset = asked.offset;
                    tracing::warn!(%partition, "offset {offset} is out of range; resetting according to \
                         auto.offset.reset, which may skip or repeat records");
                }
                self.shared
                    .state
                    .lock()
                    .positions
                    .out_of_range(partition, asked.version, now);
            }
            FetchFailure::Fatal => {
                let error = ConsumeError::Partition {
                    partition: partition.clone(),
                    code,
                };
                self.shared
                    .state
                    .lock()
                    .positions
                    .failed(partition, asked.version, error);
            }
        }
    }
}

/// Moves a partition whose topic was created again. Returns the id of the former topic, unless the application has
/// moved the partition meanwhile.
fn begin_new_topic(shared: &ConsumerShared, fetchable: &Fetchable) -> Option<Uuid> {
    let Fetchable {
        partition, offset, ..
    } = fetchable;
    let former = shared
        .state
        .lock()
        .positions
        .start_in_new_topic(partition, fetchable.version)?;

    tracing::warn!(%partition, "the topic was deleted and created again; discarding offset {offset} of the old topic");
    shared.ready.notify_waiters();
    shared.wake.notify_one();
    Some(former)
}

fn partition_fetch(fetchable: &Fetchable, metadata: &Metadata, tells_ends: bool) -> PartitionFetch {
    let TopicPartition { topic, partition } = &fetchable.partition;
    PartitionFetch {
        // A new `start` makes the fetch a full one, whose answer names the partition's end again after a seek.
        start: if tells_ends { fetchable.version } else { 0 },
        topic_id: metadata.topic(topic).map_or(Uuid::ZERO, |topic| topic.id),
        offset: fetchable.offset,
        current_leader_epoch: metadata
            .partition(topic, *partition)
            .map_or(-1, |known| known.leader_epoch),
        last_fetched_epoch: fetchable.fetched_epoch,
    }
}
