//! The assigned partitions, their positions and their prefetched records: sans-IO.
//!
//! A partition passes through up to three steps before it is fetched: its committed offset is looked up, if
//! it is to start there; the offset of a point in time is looked up, if there is none; then it has an offset
//! to fetch from.
//!
//! A dispatcher is the task that reads the consumer for partition streams, whose records are acknowledged in any
//! order. It lists the acknowledged records behind a stored offset in that offset's metadata.
//!
//! Invariants:
//! - `position` is the offset of the record to be delivered next, `fetch_offset` that of the batch to be
//!   fetched next; `position` ≤ `fetch_offset`, and what lies between is in the buffer.
//! - An error, a reset or the end of a partition waits in the buffer behind the records that were fetched before it.
//! - `fetched_epoch` is the epoch of the leader that wrote what is before `fetch_offset`, `leader_epoch` that
//!   of what is before `position`.
//! - An answer is taken only by the state that asked for it: every seek makes a new `version`.
//! - `buffered_bytes` of all partitions together is what the buffer holds.

mod by_record;
mod dispatch;
mod divergence;
mod ends;
mod topic_id;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::Uuid;

pub(super) use self::dispatch::Progress;
pub(super) use self::divergence::EpochEnd;
use self::ends::End;
pub(super) use self::ends::EndCheck;
use crate::TopicPartition;
use crate::admin::{ListedOffset, OffsetSpec};
use crate::config::AutoOffsetReset;
use crate::consumer::records::UnreadRecords;
use crate::consumer::{ConsumeError, CorruptBatch};
use crate::group::offsets::GroupOffset;
use crate::metrics::ConsumerMetrics;

/// Where to start reading a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartAt {
    /// At the group's committed offset; without one, as `auto.offset.reset` says.
    Committed,
    /// At the oldest record.
    Earliest,
    /// Behind the newest record.
    Latest,
    /// At the first record not older than this, in milliseconds since 1970; behind the newest if there is
    /// none.
    Timestamp(i64),
    /// At this offset.
    Offset(i64),
}

/// One entry of the buffer.
#[derive(Debug, Clone)]
pub(super) struct BufferEntry {
    pub(super) partition: TopicPartition,
    version: u64,
    pub(super) content: Content,
}

#[derive(Debug, Clone)]
pub(super) enum Content {
    /// A batch in a response's frame, and the offset behind it.
    Batch {
        frame: Arc<Vec<u8>>,
        range: Range<usize>,
        next_offset: i64,
        leader_epoch: i32,
    },
    /// The rest of a batch that the application takes record by record.
    Rest(UnreadRecords),
    /// Nothing to deliver up to this offset: control batches, aborted records.
    Skip { next_offset: i64, leader_epoch: i32 },
    /// The end of the partition.
    End { offset: i64 },
    /// An error. The partition is not read any further before a seek.
    Failed(ConsumeError),
    /// The fetch offset is out of range, so another start is to be looked up.
    Restart(OffsetSpec),
}

/// The data of one partition in one answer.
#[derive(Debug, Clone, Default)]
pub(super) struct PartitionData {
    pub(super) contents: Vec<Content>,
    /// What is wrong with the batch behind the contents.
    pub(super) corrupt: Option<CorruptBatch>,
    pub(super) high_watermark: i64,
    /// The end for this consumer: the high watermark, or the last stable offset.
    pub(super) end_offset: i64,
    /// The epoch of the leader that answered, or a later one.
    pub(super) leader_epoch: i32,
}

/// What to deliver next.
#[derive(Debug, Clone)]
pub(super) enum Delivery {
    Batch {
        partition: TopicPartition,
        frame: Arc<Vec<u8>>,
        range: Range<usize>,
        from_offset: i64,
    },
    Rest(UnreadRecords),
    End {
        partition: TopicPartition,
        offset: i64,
    },
    Failed(ConsumeError),
}

/// A look-up of the committed offset that a partition waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CommittedLookup {
    pub(super) partition: TopicPartition,
    pub(super) version: u64,
}

/// A look-up of an offset in the log that a partition waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Lookup {
    pub(super) partition: TopicPartition,
    pub(super) version: u64,
    pub(super) spec: OffsetSpec,
}

/// A partition that may be fetched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fetchable {
    pub(super) partition: TopicPartition,
    pub(super) version: u64,
    pub(super) offset: i64,
    /// The epoch of the leader that wrote the batch before the offset; −1 if it is unknown. A
    /// leader of an earlier epoch may lack that batch.
    pub(super) fetched_epoch: i32,
}

/// The partitions that are due for a fetch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Fetchables {
    pub(super) ready: Vec<Fetchable>,
    /// Partitions that have enough in the buffer. Their brokers are not asked for the others meanwhile: a
    /// long poll for those would hold up the next fetch of these.
    pub(super) full: Vec<TopicPartition>,
}

/// The step that a partition has reached on its way to being fetched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    NeedsCommitted,
    NeedsOffset(OffsetSpec),
    Ready,
}

#[derive(Debug)]
struct PartitionState {
    step: Step,
    /// New with each seek and assignment, and never used twice by one consumer.
    version: u64,
    /// No request may begin: one is in flight, or the partition waits for a seek or a reset.
    is_blocked: bool,
    retry_at_ms: i64,
    position: i64,
    /// The offset that an automatic commit stores: the position when the application last asked for more.
    /// It is never above a known `position`.
    processed: i64,
    /// Only a stored offset raises `processed`; a new start can only lower it.
    is_store_manual: bool,
    /// The offset that the coordinator is known to have. A commit leaves the partition out while it is there.
    committed: i64,
    /// The offset that a dispatcher has stored. It is above `position` if an earlier owner of the
    /// partition has acknowledged the records between.
    acknowledged_to: i64,
    /// The metadata beside the stored offset and beside `committed`. Only a dispatcher's is committed.
    metadata: String,
    committed_metadata: String,
    fetch_offset: i64,
    leader_epoch: i32,
    fetched_epoch: i32,
    is_paused: bool,
    /// The partition is not fetched, but its buffer is delivered.
    is_held: bool,
    buffered_bytes: usize,
    high_watermark: Option<i64>,
    /// When a fetch last confirmed `high_watermark`.
    fetched_at_ms: Option<i64>,
    end: End,
    /// The id of the topic that the position is in, once a broker has confirmed it, and that of the last fetch.
    topic_id: Uuid,
    asked_topic_id: Uuid,
    /// The topic that the position has left, until the application has seen something of the new one.
    former_topic_id: Option<Uuid>,
}

/// An offset that is not known yet. It is below all real ones.
const UNKNOWN: i64 = -1;
/// The leader epoch of a position that no batch or look-up has given one.
const NO_EPOCH: i32 = -1;

impl PartitionState {
    /// `stored` is `Some` if the application stores offsets itself. It has the offset that was stored before a seek, or
    /// `UNKNOWN`.
    fn new(start: StartAt, version: u64, stored: Option<i64>) -> Self {
        let mut state = Self {
            step: Step::NeedsCommitted,
            version,
            is_blocked: false,
            retry_at_ms: 0,
            position: UNKNOWN,
            processed: stored.unwrap_or(UNKNOWN),
            is_store_manual: stored.is_some(),
            committed: UNKNOWN,
            acknowledged_to: UNKNOWN,
            metadata: String::new(),
            committed_metadata: String::new(),
            fetch_offset: UNKNOWN,
            leader_epoch: NO_EPOCH,
            fetched_epoch: NO_EPOCH,
            is_paused: false,
            is_held: false,
            buffered_bytes: 0,
            high_watermark: None,
            fetched_at_ms: None,
            end: End::default(),
            topic_id: Uuid::ZERO,
            asked_topic_id: Uuid::ZERO,
            former_topic_id: None,
        };
        match start {
            StartAt::Committed => {}
            StartAt::Earliest => state.step = Step::NeedsOffset(OffsetSpec::Earliest),
            StartAt::Latest => state.step = Step::NeedsOffset(OffsetSpec::Latest),
            StartAt::Timestamp(ms) => state.step = Step::NeedsOffset(OffsetSpec::Timestamp(ms)),
            StartAt::Offset(offset) => state.start_from(offset, NO_EPOCH),
        }
        state
    }

    fn start_from(&mut self, offset: i64, epoch: i32) {
        self.step = Step::Ready;
        self.leader_epoch = epoch;
        self.fetched_epoch = epoch;
        self.position = offset;
        self.fetch_offset = offset;
        self.acknowledged_to = UNKNOWN;
        self.metadata.clear();

        let has_stored = self.is_store_manual && self.processed != UNKNOWN;
        self.processed = if has_stored {
            self.processed.min(offset)
        } else {
            offset
        };
    }

    /// Returns the offset before which all records are processed.
    fn done_to(&self) -> i64 {
        self.processed.max(self.acknowledged_to)
    }

    fn is_free(&self, now_ms: i64) -> bool {
        !self.is_blocked && self.retry_at_ms <= now_ms
    }
}

/// What the positions need to know of the settings.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    pub(super) reset: AutoOffsetReset,
    /// Whether ends of partitions are told.
    pub(super) tells_ends: bool,
    /// A partition with this many bytes in the buffer is not fetched.
    pub(super) partition_bytes_max: usize,
    /// With this many bytes in the buffer nothing is fetched.
    pub(super) bytes_max: usize,
}

/// The assigned partitions.
#[derive(Debug)]
pub(super) struct Positions {
    states: BTreeMap<TopicPartition, PartitionState>,
    buffer: VecDeque<BufferEntry>,
    buffered_bytes: usize,
    fetched_bytes: u64,
    next_version: u64,
    limits: Limits,
    /// Partitions whose position has moved since the application last asked for more.
    unprocessed: Vec<TopicPartition>,
    /// See [`Positions::take_has_work`].
    has_work: bool,
    /// Only offsets that the application has stored count as processed.
    pub(super) is_store_manual: bool,
    /// The most metadata that a commit carries for a partition; 0 without a dispatcher.
    metadata_bytes_max: usize,
}

impl Positions {
    pub(super) fn new(limits: Limits) -> Self {
        Self {
            states: BTreeMap::new(),
            buffer: VecDeque::new(),
            buffered_bytes: 0,
            fetched_bytes: 0,
            next_version: 0,
            limits,
            unprocessed: Vec::new(),
            has_work: false,
            is_store_manual: false,
            metadata_bytes_max: 0,
        }
    }

    /// Adds a partition, or moves one that is there.
    pub(super) fn start(&mut self, partition: TopicPartition, start: StartAt) {
        self.next_version += 1;
        let processed = self
            .states
            .get(&partition)
            .map_or(UNKNOWN, |before| before.processed);
        let mut state = PartitionState::new(
            start,
            self.next_version,
            self.is_store_manual.then_some(processed),
        );
        if let Some(before) = self.states.get(&partition) {
            state.is_paused = before.is_paused;
            state.committed = before.committed;
            state.committed_metadata = before.committed_metadata.clone();
        }

        self.drop_buffered(&partition);
        self.states.insert(partition, state);
    }

    /// Starts a partition at an offset whose leader epoch may be known.
    pub(super) fn resume(&mut self, partition: &TopicPartition, at: &GroupOffset) {
        self.start(partition.clone(), StartAt::Offset(at.offset));
        if let Some(state) = self.states.get_mut(partition) {
            state.start_from(at.offset, at.leader_epoch.unwrap_or(NO_EPOCH));
        }
    }

    /// Returns the leader epoch of the batch before a partition's position, if that is `offset`.
    pub(super) fn epoch_before(&self, partition: &TopicPartition, offset: i64) -> Option<i32> {
        let state = self.states.get(partition)?;
        (state.position == offset && state.leader_epoch >= 0).then_some(state.leader_epoch)
    }

    pub(super) fn remove(&mut self, partition: &TopicPartition) {
        self.drop_buffered(partition);
        self.states.remove(partition);
    }

    fn drop_buffered(&mut self, partition: &TopicPartition) {
        if let Some(state) = self.states.get_mut(partition) {
            self.buffered_bytes -= std::mem::take(&mut state.buffered_bytes);
            self.buffer
                .retain(|fetched| fetched.partition != *partition);
        }
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.states.keys()
    }

    pub(super) fn contains(&self, partition: &TopicPartition) -> bool {
        self.states.contains_key(partition)
    }

    /// Returns false if the partition is not assigned.
    pub(super) fn set_paused(&mut self, partition: &TopicPartition, is_paused: bool) -> bool {
        let Some(state) = self.states.get_mut(partition) else {
            return false;
        };
        state.is_paused = is_paused;
        true
    }

    pub(super) fn position(&self, partition: &TopicPartition) -> Option<i64> {
        self.states
            .get(partition)
            .map(|state| state.position)
            .filter(|position| *position >= 0)
    }

    pub(super) fn high_watermark(&self, partition: &TopicPartition) -> Option<i64> {
        self.states.get(partition)?.high_watermark
    }

    /// Notes that a fetch of this partition was answered. An answer leaves out the partitions without news.
    pub(super) fn note_answered(&mut self, partition: &TopicPartition, now_ms: i64) {
        if let Some(state) = self.states.get_mut(partition) {
            state.fetched_at_ms = Some(now_ms);
        }
    }

    /// Returns the lags and the bytes.
    pub(super) fn metrics(&self, now_ms: i64) -> ConsumerMetrics {
        let lag = |state: &PartitionState| {
            // With a manual store the position runs ahead of workers that may hang.
            let done_to = if state.is_store_manual {
                state.done_to()
            } else {
                state.position
            };
            state.high_watermark.map(|end| (end - done_to).max(0))
        };

        let oldest_ms = self
            .states
            .values()
            .filter_map(|state| state.fetched_at_ms)
            .min();
        ConsumerMetrics {
            lags: self
                .states
                .iter()
                .map(|(partition, state)| (partition.clone(), lag(state)))
                .collect(),
            lag_age: oldest_ms.map(|at_ms| Duration::from_millis((now_ms - at_ms).max(0) as u64)),
            fetched_bytes: self.fetched_bytes,
            buffered_bytes: self.buffered_bytes,
            ..ConsumerMetrics::default()
        }
    }

    /// Returns the partitions whose committed offset is to be looked up now, and blocks them until
    /// the answer.
    pub(super) fn take_uncommitted(&mut self, now_ms: i64) -> Vec<CommittedLookup> {
        let mut lookups = Vec::new();
        for (partition, state) in &mut self.states {
            if state.step == Step::NeedsCommitted && state.is_free(now_ms) {
                state.is_blocked = true;
                lookups.push(CommittedLookup {
                    partition: partition.clone(),
                    version: state.version,
                });
            }
        }
        lookups
    }

    /// Takes the answer to a look-up of committed offsets. Returns the partitions that have none
    /// and no policy to fall back to; they wait for a seek.
    pub(super) fn committed(
        &mut self,
        asked: &[CommittedLookup],
        offsets: &BTreeMap<TopicPartition, GroupOffset>,
        now_ms: i64,
    ) -> Vec<TopicPartition> {
        let mut stuck = Vec::new();
        for CommittedLookup { partition, version } in asked {
            let Some(state) = self
                .states
                .get_mut(partition)
                .filter(|state| state.version == *version)
            else {
                continue;
            };

            if let Some(offset) = offsets.get(partition) {
                state.start_from(offset.offset, offset.leader_epoch.unwrap_or(NO_EPOCH));
                state.committed = offset.offset;
                state.metadata.clone_from(&offset.metadata);
                state.committed_metadata.clone_from(&offset.metadata);
            } else if let Some(spec) = reset_spec(self.limits.reset, now_ms) {
                state.step = Step::NeedsOffset(spec);
            } else {
                stuck.push(partition.clone());
                continue;
            }
            state.is_blocked = false;
        }
        stuck
    }

    /// Returns the offsets to be looked up now, and blocks their partitions until the answer.
    pub(super) fn take_lookups(&mut self, now_ms: i64) -> Vec<Lookup> {
        let mut lookups = Vec::new();
        for (partition, state) in &mut self.states {
            if let Step::NeedsOffset(spec) = state.step
                && state.is_free(now_ms)
            {
                state.is_blocked = true;
                lookups.push(Lookup {
                    partition: partition.clone(),
                    version: state.version,
                    spec,
                });
            }
        }
        lookups
    }

    /// Takes the answer to a look-up.
    pub(super) fn found(&mut self, lookup: &Lookup, listed: &ListedOffset) {
        let Some(state) = self
            .states
            .get_mut(&lookup.partition)
            .filter(|state| state.version == lookup.version)
        else {
            return;
        };
        state.is_blocked = false;
        match listed.offset {
            Some(offset) => state.start_from(offset, listed.leader_epoch),
            // No record is that young: begin with the next one.
            None => state.step = Step::NeedsOffset(OffsetSpec::Latest),
        }
    }

    /// Lets a partition's look-up or fetch be repeated at `at_ms`.
    pub(super) fn retry(&mut self, partition: &TopicPartition, version: u64, at_ms: i64) {
        if let Some(state) = self
            .states
            .get_mut(partition)
            .filter(|state| state.version == version)
        {
            state.is_blocked = false;
            state.retry_at_ms = at_ms;
        }
    }

    /// Returns the partitions to fetch now; none while the buffer is full.
    pub(super) fn fetchable(&self, now_ms: i64) -> Fetchables {
        let mut fetchables = Fetchables::default();
        // The buffered records of paused partitions must not hold up the others.
        let paused = self.states.values().filter(|state| state.is_paused);
        let waiting: usize = paused.map(|state| state.buffered_bytes).sum();
        if self.buffered_bytes - waiting >= self.limits.bytes_max {
            return fetchables;
        }

        for (partition, state) in &self.states {
            if state.step != Step::Ready || state.is_paused || !state.is_free(now_ms) {
                continue;
            }
            let partition = partition.clone();
            if state.buffered_bytes >= self.limits.partition_bytes_max {
                fetchables.full.push(partition);
            } else if !state.is_held {
                let PartitionState {
                    version,
                    fetch_offset: offset,
                    fetched_epoch,
                    ..
                } = *state;
                fetchables.ready.push(Fetchable {
                    partition,
                    version,
                    offset,
                    fetched_epoch,
                });
            }
        }
        fetchables
    }

    /// Forgets the leader epochs of a topic that was created again, since they restart at 0.
    pub(super) fn forget_epochs(&mut self, topic: &str) {
        let of_topic = self
            .states
            .iter_mut()
            .filter(|(partition, _)| *partition.topic == *topic);
        for (_, state) in of_topic {
            state.leader_epoch = NO_EPOCH;
            state.fetched_epoch = NO_EPOCH;
            state.end.forget();
        }
    }

    /// Blocks a partition for the fetch that is about to be sent. Returns false if the partition
    /// has moved meanwhile, since the answer would be dropped.
    pub(super) fn fetching(&mut self, partition: &TopicPartition, version: u64) -> bool {
        match self.states.get_mut(partition) {
            Some(state) if state.version == version => {
                state.is_blocked = true;
                true
            }
            _ => false,
        }
    }

    /// Puts the data of a fetch into the buffer.
    pub(super) fn fetched(
        &mut self,
        partition: &TopicPartition,
        version: u64,
        data: PartitionData,
    ) {
        let Some(state) = self
            .states
            .get_mut(partition)
            .filter(|state| state.version == version)
        else {
            return;
        };

        state.is_blocked = false;
        state.retry_at_ms = 0;
        state.high_watermark = Some(data.high_watermark);
        // An answer without an error confirms the topic id that the fetch named.
        state.topic_id = state.asked_topic_id;

        for content in data.contents {
            if let Content::Batch { range, .. } = &content {
                state.buffered_bytes += range.len();
                self.buffered_bytes += range.len();
                self.fetched_bytes += range.len() as u64;
            }
            // An answer's first batch may end before the fetch offset, which must not move back.
            state.fetch_offset = state.fetch_offset.max(next_offset(&content));
            state.fetched_epoch = leader_epoch(&content).unwrap_or(state.fetched_epoch);
            self.buffer.push_back(BufferEntry {
                partition: partition.clone(),
                version,
                content,
            });
        }

        if let Some(source) = data.corrupt {
            let error = ConsumeError::Corrupt {
                partition: partition.clone(),
                offset: state.fetch_offset,
                source,
            };
            self.failed(partition, version, error);
            return;
        }

        // If ends are told and the fetch has reached a confirmed one, it goes into the buffer behind the records.
        state.end.note_fetched(data.end_offset, data.leader_epoch);
        self.tell_end(partition);
    }

    /// Stops fetching a partition. `error` is delivered behind the records that were fetched, and
    /// the partition then waits for a seek.
    pub(super) fn failed(&mut self, partition: &TopicPartition, version: u64, error: ConsumeError) {
        self.end_with(partition, version, Content::Failed(error));
    }

    /// Handles an offset that the broker does not have. Behind the records that were fetched, the
    /// partition restarts as `auto.offset.reset` says. With `none` it delivers an error.
    pub(super) fn out_of_range(&mut self, partition: &TopicPartition, version: u64, now_ms: i64) {
        let error = || {
            Content::Failed(ConsumeError::NoOffset {
                partition: partition.clone(),
            })
        };
        let content = reset_spec(self.limits.reset, now_ms).map_or_else(error, Content::Restart);
        self.end_with(partition, version, content);
    }

    /// Puts a partition's last entry into the buffer. The partition is not fetched meanwhile.
    fn end_with(&mut self, partition: &TopicPartition, version: u64, content: Content) {
        if let Some(state) = self
            .states
            .get_mut(partition)
            .filter(|state| state.version == version)
        {
            state.is_blocked = true;
            state.end.forget();
            self.buffer.push_back(BufferEntry {
                partition: partition.clone(),
                version,
                content,
            });
        }
    }

    /// Moves a partition back to `offset`, because its last delivery cannot be read. It waits for a
    /// seek.
    pub(super) fn halt(&mut self, partition: &TopicPartition, offset: i64) {
        self.start(partition.clone(), StartAt::Offset(offset));
        if let Some(state) = self.states.get_mut(partition) {
            state.is_blocked = true;
        }
    }

    /// Marks everything delivered as processed, since the application asks for more.
    pub(super) fn note_processed(&mut self) {
        if self.is_store_manual {
            self.unprocessed.clear();
            return;
        }
        for partition in self.unprocessed.drain(..) {
            if let Some(state) = self.states.get_mut(&partition) {
                state.processed = state.position;
            }
        }
    }

    /// Takes the next thing to deliver out of the buffer. Paused partitions keep theirs.
    pub(super) fn next(&mut self) -> Option<Delivery> {
        let mut at = 0;
        while at < self.buffer.len() {
            let fetched = &self.buffer[at];
            let state = self.states.get_mut(&fetched.partition);
            // An entry is dropped if its partition was removed or has moved since.
            let Some(state) = state.filter(|state| state.version == fetched.version) else {
                self.buffer.remove(at);
                continue;
            };
            if state.is_paused {
                at += 1;
                continue;
            }
            // This cannot fail, since `at` is in range.
            let Some(fetched) = self.buffer.remove(at) else {
                break;
            };

            // A fetch returns whole batches, so the first may begin before the position.
            let from_offset = state.position;
            state.position = state.position.max(next_offset(&fetched.content));
            state.leader_epoch = leader_epoch(&fetched.content).unwrap_or(state.leader_epoch);
            // Looking only at the last entry is cheap, and a duplicate does no harm.
            if self.unprocessed.last() != Some(&fetched.partition) {
                self.unprocessed.push(fetched.partition.clone());
            }

            match fetched.content {
                Content::Skip { .. } => {}
                Content::Rest(unread) => return Some(Delivery::Rest(unread)),
                Content::End { offset } => {
                    return Some(Delivery::End {
                        partition: fetched.partition,
                        offset,
                    });
                }
                Content::Failed(error) => {
                    state.former_topic_id = None;
                    return Some(Delivery::Failed(error));
                }
                Content::Restart(spec) => {
                    state.step = Step::NeedsOffset(spec);
                    state.is_blocked = false;
                    self.has_work = true;
                }
                Content::Batch { frame, range, .. } => {
                    state.former_topic_id = None;
                    state.buffered_bytes -= range.len();
                    self.buffered_bytes -= range.len();
                    let has_room = state.buffered_bytes < self.limits.partition_bytes_max;
                    self.has_work |= has_room && !state.is_blocked;
                    let partition = fetched.partition;
                    return Some(Delivery::Batch {
                        partition,
                        frame,
                        range,
                        from_offset,
                    });
                }
            }
        }
        None
    }

    /// Returns whether a delivery has made room for a fetch or needs a look-up, since the last
    /// call.
    pub(super) fn take_has_work(&mut self) -> bool {
        std::mem::take(&mut self.has_work)
    }

    /// Returns the offsets to commit: behind all delivered records, or only behind the processed
    /// ones.
    pub(super) fn to_commit(&self, only_processed: bool) -> BTreeMap<TopicPartition, GroupOffset> {
        let only_processed = only_processed || self.is_store_manual;
        let offset = |state: &PartitionState| {
            if only_processed {
                state.done_to()
            } else {
                state.position
            }
        };

        // A dispatcher's metadata can change while its offset waits for one slow record.
        let has_news = |state: &PartitionState| {
            let has_acknowledgements = self.metadata_bytes_max > 0
                && self.metadata_to_commit(state) != state.committed_metadata;
            offset(state) != state.committed || has_acknowledgements
        };
        let changed = self
            .states
            .iter()
            .filter(|(_, state)| offset(state) >= 0 && has_news(state));
        changed
            .map(|(partition, state)| {
                let leader_epoch = Some(state.leader_epoch).filter(|epoch| *epoch >= 0);
                (
                    partition.clone(),
                    GroupOffset {
                        offset: offset(state),
                        leader_epoch,
                        metadata: self.metadata_to_commit(state).to_owned(),
                    },
                )
            })
            .collect()
    }

    /// Notes that this offset has been committed.
    pub(super) fn note_committed(&mut self, partition: &TopicPartition, offset: &GroupOffset) {
        if let Some(state) = self.states.get_mut(partition) {
            state.committed = offset.offset;
            state.committed_metadata.clone_from(&offset.metadata);
        }
    }

    /// Makes the next commit repeat the offsets that have not moved.
    pub(super) fn forget_commits(&mut self) {
        for state in self.states.values_mut() {
            state.committed = UNKNOWN;
        }
    }

    /// Returns when the next delayed look-up or fetch is due.
    pub(super) fn next_ms(&self, now_ms: i64) -> Option<i64> {
        let waiting = self
            .states
            .values()
            .filter(|state| !state.is_blocked && !state.is_paused);
        let end_checks = self
            .states
            .values()
            .filter_map(|state| state.end.check_at_ms());
        waiting
            .map(|state| state.retry_at_ms)
            .chain(end_checks)
            .filter(|at| *at > now_ms)
            .min()
    }

    /// Panics if an invariant is broken.
    pub(super) fn check_invariants(&self) {
        for (partition, state) in &self.states {
            assert!(state.position <= state.fetch_offset, "{partition}");
            // A stored offset is kept while the position of a seek is looked up.
            let keeps_stored = state.is_store_manual && state.position == UNKNOWN;
            assert!(
                keeps_stored || state.processed <= state.position,
                "{partition}"
            );
        }
        let sum: usize = self.states.values().map(|state| state.buffered_bytes).sum();
        assert_eq!(sum, self.buffered_bytes);
    }

    /// Returns about how many entries [`Self::check_invariants`] visits.
    pub(super) fn entry_count(&self) -> usize {
        self.states.len()
    }
}

/// Returns the offset behind a content; `UNKNOWN` if it does not move the position.
fn next_offset(content: &Content) -> i64 {
    match content {
        Content::Batch { next_offset, .. } | Content::Skip { next_offset, .. } => *next_offset,
        Content::Rest(unread) => unread.batch().next_offset(),
        Content::End { offset } => *offset,
        Content::Failed(_) | Content::Restart(_) => UNKNOWN,
    }
}

/// Returns the epoch of the leader that wrote a content; `None` if it is not from the log.
fn leader_epoch(content: &Content) -> Option<i32> {
    match content {
        Content::Batch { leader_epoch, .. } | Content::Skip { leader_epoch, .. } => {
            Some(*leader_epoch)
        }
        Content::Rest(_) | Content::End { .. } | Content::Failed(_) | Content::Restart(_) => None,
    }
}

fn reset_spec(reset: AutoOffsetReset, now_ms: i64) -> Option<OffsetSpec> {
    match reset {
        AutoOffsetReset::Earliest => Some(OffsetSpec::Earliest),
        AutoOffsetReset::Latest => Some(OffsetSpec::Latest),
        AutoOffsetReset::ByDuration { ms } => Some(OffsetSpec::Timestamp(now_ms - ms)),
        AutoOffsetReset::None => None,
    }
}

#[cfg(test)]
mod tests;
