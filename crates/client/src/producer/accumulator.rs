//! Records waiting to be sent, and every decision about them: sans-IO.
//!
//! `append` puts a record into its partition's open batch. `drain` hands out, for each node that
//! can take a request, at most one batch of each partition it leads. `settle` takes a batch back
//! with the broker's answer, and acknowledges it, retries it or gives it up.
//!
//! Invariants:
//! - A partition's batches are handed out in the order of their ordinals; a batch to be retried goes in front
//!   again.
//! - With idempotence a retry is handed out only while nothing else of its partition is in flight.
//! - A batch that was handed out keeps its sequence until the broker has said that it is not in the log.
//! - A batch that is too large for its topic is split in two, with the same sequence numbers,
//!   until one record is left.
//! - `buffered_bytes` is the sum over all batches that are not settled. Only a single batch can
//!   take it above `buffer.memory`.

mod settle;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use klamm_protocol::{ErrorCode, Uuid};
use klamm_records::NewRecord;

use super::batch::Batch;
use super::delivery::{BatchAck, Delivery, DeliveryError};
use super::partitioner::{StickyPartition, partition_for_key};
use super::phase::Phase;
use super::sequence::{ProducerIdentity, Sequences};
use crate::metrics::ProducerMetrics;

/// What the accumulator needs to know of the settings.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) batch_size: usize,
    pub(crate) linger_ms: i64,
    pub(crate) buffer_memory: usize,
    pub(crate) max_request_size: usize,
    pub(crate) delivery_timeout_ms: i64,
    pub(crate) retries: u32,
    pub(crate) retry_backoff_ms: i64,
    pub(crate) retry_backoff_max_ms: i64,
    /// Batches of one partition that may be in flight.
    pub(crate) partition_in_flight_max: usize,
    pub(crate) idempotent: bool,
    pub(crate) ignore_keys: bool,
    pub(crate) transactional: bool,
}

/// Why a record was not appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AppendError {
    /// The topic's partitions are not known yet.
    UnknownTopic,
    /// The topic has fewer partitions.
    NoSuchPartition { count: i32 },
    /// The record can never be sent.
    TooLarge { size: usize, max: usize },
    /// `buffer.memory` is used up.
    Full,
    /// A transactional producer has no open transaction.
    NoTransaction { state: &'static str },
    /// Nothing sends batches any more.
    Closed,
}

/// A record that was appended.
#[derive(Debug)]
pub(crate) struct AppendResult {
    pub(crate) delivery: Delivery,
    /// A batch was begun or filled: the sender has something to reconsider.
    pub(crate) wake_sender: bool,
}

/// What the sender is to do now.
#[derive(Debug, Default)]
pub(crate) struct DrainResult {
    /// Batches by the node that leads their partitions.
    pub(crate) by_node: BTreeMap<i32, Vec<Batch>>,
    /// When to drain again if nothing else happens.
    pub(crate) next_ms: Option<i64>,
    /// Something is due whose partition has no known leader.
    pub(crate) leader_unknown: bool,
    /// A batch is due and the producer has no id.
    pub(crate) needs_identity: bool,
    /// Some batches were given up: there is room again.
    pub(crate) freed: bool,
}

/// The broker's answer for a batch, or its absence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Answer {
    Acknowledged(BatchAck),
    Refused {
        code: ErrorCode,
        message: Option<String>,
    },
    /// No answer: the connection was lost, or the request never left.
    Lost {
        reason: String,
    },
}

/// The result of settling a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SettleOutcome {
    Acknowledged,
    Retried,
    GivenUp,
}

#[derive(Debug)]
struct Topic {
    name: Arc<str>,
    /// Zero until it is known, and on brokers without topic ids.
    id: Uuid,
    partition_count: i32,
    /// Indexes into `queues`, by partition. A former topic of this name may have left more than `partition_count`.
    queues: Vec<usize>,
    sticky: StickyPartition,
    /// The partitions that records without a key prefer; empty if they may go to any.
    nearby: Vec<i32>,
}

#[derive(Debug, Default)]
struct Queue {
    /// Closed batches, those to be retried in front.
    closed: VecDeque<Batch>,
    open: Option<Batch>,
    /// Batches that `drain` has handed out and `settle` has not taken back.
    in_flight: usize,
    sequences: Sequences,
    /// The producer id of the last acknowledged batch, which the partition's log therefore knows.
    known_producer_id: Option<i64>,
    /// Whether the queue's index is in `active`, where it must stand only once.
    is_active: bool,
}

#[derive(Debug)]
pub(crate) struct Accumulator {
    limits: Limits,
    topics: HashMap<Arc<str>, Topic>,
    queues: Vec<Queue>,
    /// Queues that hold a batch, in the order in which they take their turn.
    active: VecDeque<usize>,
    /// Batches that are not settled, by ordinal; the parts of a split one count singly.
    incomplete: BTreeMap<u64, usize>,
    next_ordinal: u64,
    /// Batches below this do not wait for `linger.ms`.
    flush_below: u64,
    buffered_bytes: usize,
    /// A record has found `buffer.memory` full. No batch lingers then, since only sending makes room.
    waiting_for_room: bool,
    identity: Option<ProducerIdentity>,
    /// The phase of a transactional producer; `None` for other producers.
    phase: Option<Phase>,
    seed: u64,
    is_closed: bool,
    /// The metrics, except the buffered bytes and the connection errors.
    counts: ProducerMetrics,
    /// Why the last connection to a leader failed, for batches that expire unsent.
    pub(crate) obstacle: Option<String>,
    /// The first failure of a batch since the producer took it last.
    pub(crate) first_failure: Option<DeliveryError>,
    /// Returns the partition of a key, given the number of partitions.
    pub(crate) partitioner: fn(&[u8], i32) -> i32,
}

impl Accumulator {
    /// `seed` decides where records without a key begin.
    pub(crate) fn new(limits: Limits, seed: u64) -> Self {
        Self {
            limits,
            topics: HashMap::new(),
            queues: Vec::new(),
            active: VecDeque::new(),
            incomplete: BTreeMap::new(),
            next_ordinal: 0,
            flush_below: 0,
            buffered_bytes: 0,
            waiting_for_room: false,
            identity: None,
            phase: limits.transactional.then_some(Phase::Uninitialized),
            seed,
            is_closed: false,
            counts: ProducerMetrics::default(),
            obstacle: None,
            first_failure: None,
            partitioner: partition_for_key,
        }
    }

    /// Sets a topic's partition count. The count falls only with a new `id`: a topic cannot lose
    /// partitions, but a broker that lags behind may name fewer.
    pub(crate) fn set_partition_count(&mut self, topic: &str, id: Uuid, count: i32) {
        // No partition could be chosen for a record, so such an answer is ignored.
        if count <= 0 {
            return;
        }

        let seed = self
            .seed
            .wrapping_add((self.topics.len() as u64).wrapping_mul(SEED_STEP));
        let name: Arc<str> = Arc::from(topic);
        let entry = self
            .topics
            .entry(Arc::clone(&name))
            .or_insert_with(|| Topic {
                name,
                id,
                partition_count: count,
                queues: Vec::new(),
                sticky: StickyPartition::new(seed, count),
                nearby: Vec::new(),
            });

        let is_new_topic = std::mem::replace(&mut entry.id, id) != id;
        if is_new_topic && count < entry.partition_count {
            entry.partition_count = count;
            // The sticky partition may be one that the new topic lacks.
            entry.sticky = StickyPartition::new(seed, count);
        }
        entry.partition_count = entry.partition_count.max(count);

        while entry.queues.len() < count as usize {
            entry.queues.push(self.queues.len());
            self.queues.push(Queue::default());
        }
    }

    /// Sends a topic's records without a key only to these partitions, unless there are none.
    pub(crate) fn set_nearby(&mut self, topic: &str, partitions: Vec<i32>) {
        if let Some(topic) = self.topics.get_mut(topic) {
            topic.nearby = partitions;
        }
    }

    /// Sets the identity that partitions number their batches with.
    pub(crate) fn set_identity(&mut self, identity: ProducerIdentity) {
        self.identity = Some(identity);
    }

    pub(crate) fn identity(&self) -> Option<ProducerIdentity> {
        self.identity
    }

    /// Restarts the sequences of all partitions at 0, with this identity. No batch may be in
    /// flight.
    pub(crate) fn begin_epoch(&mut self, identity: ProducerIdentity) {
        self.identity = Some(identity);
        for queue in &mut self.queues {
            queue.sequences = Sequences::default();
        }
    }

    pub(crate) fn phase(&self) -> Option<&Phase> {
        self.phase.as_ref()
    }

    pub(crate) fn set_phase(&mut self, phase: Phase) {
        self.phase = Some(phase);
    }

    /// Notes that the open transaction has something to commit.
    pub(crate) fn note_use(&mut self) {
        if let Some(Phase::Open { is_used }) = &mut self.phase {
            *is_used = true;
        }
    }

    /// Fails the open transaction for this reason, so that it can only be aborted.
    pub(crate) fn fail_transaction(&mut self, reason: &str) {
        if let Some(phase) = &mut self.phase {
            phase.fail(reason);
        }
    }

    pub(crate) fn metrics(&self) -> ProducerMetrics {
        ProducerMetrics {
            buffered_bytes: self.buffered_bytes,
            ..self.counts
        }
    }

    /// Returns the sorted names of the topics that records were sent to.
    pub(crate) fn topics(&self) -> Vec<Arc<str>> {
        let mut topics: Vec<_> = self.topics.keys().cloned().collect();
        topics.sort_unstable();
        topics
    }

    /// Returns the sorted names of the topics that have a batch waiting.
    pub(crate) fn waiting_topics(&self) -> Vec<Arc<str>> {
        let queues = self.active.iter().map(|index| &self.queues[*index]);
        let firsts = queues.filter_map(|queue| queue.closed.front().or(queue.open.as_ref()));
        BTreeSet::from_iter(firsts.map(|batch| Arc::clone(&batch.topic)))
            .into_iter()
            .collect()
    }

    /// Puts a record into its partition's open batch.
    pub(crate) fn append(
        &mut self,
        topic: &str,
        partition: Option<i32>,
        record: &NewRecord<'_>,
        now_ms: i64,
    ) -> Result<AppendResult, AppendError> {
        if self.is_closed {
            return Err(AppendError::Closed);
        }
        match &self.phase {
            None | Some(Phase::Open { .. }) => {}
            Some(phase) => {
                return Err(AppendError::NoTransaction {
                    state: phase.name(),
                });
            }
        }
        let bytes = self.check_size(record)?;

        let topic = self
            .topics
            .get_mut(topic)
            .ok_or(AppendError::UnknownTopic)?;
        let count = topic.partition_count;
        let sticky = partition.is_none() && (record.key.is_none() || self.limits.ignore_keys);
        let partition = match (partition, record.key) {
            (Some(partition), _) => partition,
            (None, Some(key)) if !sticky => (self.partitioner)(key, count),
            (None, _) if topic.nearby.is_empty() => topic.sticky.current(),
            // Here the sticky value is an index into `nearby`. It may have been chosen among more partitions.
            (None, _) => topic.nearby[topic.sticky.current() as usize % topic.nearby.len()],
        };
        if !(0..count).contains(&partition) {
            return Err(AppendError::NoSuchPartition { count });
        }
        let index = topic.queues[partition as usize];

        // An empty buffer takes any record, so that one above `buffer.memory` does not wait for ever.
        if self.buffered_bytes > 0 && self.buffered_bytes + bytes > self.limits.buffer_memory {
            self.waiting_for_room = true;
            return Err(AppendError::Full);
        }

        if sticky {
            let choices = if topic.nearby.is_empty() {
                count
            } else {
                topic.nearby.len() as i32
            };
            // The sticky partition changes to another of the choices after `batch.size` bytes.
            topic.sticky.record(bytes, self.limits.batch_size, choices);
        }
        let name = Arc::clone(&topic.name);
        self.note_use();
        self.counts.unacknowledged_records += 1;
        Ok(self.append_to(index, name, partition, record, now_ms))
    }

    /// Returns the most bytes that the record takes in a batch, or an error if no request can hold
    /// it.
    fn check_size(&self, record: &NewRecord<'_>) -> Result<usize, AppendError> {
        let headers: usize = record
            .headers
            .iter()
            .map(|header| {
                header.key.len() + header.value.map_or(0, <[u8]>::len) + HEADER_OVERHEAD_MAX
            })
            .sum();
        let content =
            record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len) + headers;
        let size = content + RECORD_OVERHEAD_MAX;

        let max = self.limits.max_request_size;
        let in_batch = size + klamm_records::BatchHeader::SIZE;
        if in_batch > max {
            Err(AppendError::TooLarge {
                size: in_batch,
                max,
            })
        } else {
            Ok(size)
        }
    }

    /// Appends a record to the queue with this index. Begins a new batch if the open one has no room.
    fn append_to(
        &mut self,
        index: usize,
        topic: Arc<str>,
        partition: i32,
        record: &NewRecord<'_>,
        now_ms: i64,
    ) -> AppendResult {
        let queue = &mut self.queues[index];
        let mut wake_sender = false;
        if queue
            .open
            .as_ref()
            .is_some_and(|open| !open.has_room(record, self.limits.batch_size))
        {
            queue.closed.extend(queue.open.take());
            wake_sender = true;
        }

        let batch = queue.open.get_or_insert_with(|| {
            let ordinal = self.next_ordinal;
            self.next_ordinal += 1;
            // A batch has one part until it is split.
            self.incomplete.insert(ordinal, 1);
            wake_sender = true;
            Batch::new(topic, partition, index, ordinal, now_ms)
        });
        let before = batch.buffered_bytes;
        let delivery = batch.append(record);
        self.buffered_bytes += batch.buffered_bytes - before;
        wake_sender |= batch.buffered_bytes >= self.limits.batch_size;

        if !queue.is_active {
            queue.is_active = true;
            self.active.push_back(index);
        }
        AppendResult {
            delivery,
            wake_sender,
        }
    }

    /// Lets everything appended so far go without waiting for `linger.ms`. Returns the mark for
    /// [`Accumulator::is_flushed`].
    pub(crate) fn begin_flush(&mut self) -> u64 {
        self.flush_below = self.next_ordinal;
        // What follows must not join a batch that counts as flushed.
        for index in &self.active {
            let queue = &mut self.queues[*index];
            queue.closed.extend(queue.open.take());
        }
        self.flush_below
    }

    /// Returns whether all batches below the mark are settled.
    pub(crate) fn is_flushed(&self, mark: u64) -> bool {
        self.incomplete
            .keys()
            .next()
            .is_none_or(|first| *first >= mark)
    }

    /// Hands out what is due at `now_ms`. `leader_of` names a partition's leader, `can_take` says whether a
    /// node may be given another request.
    pub(crate) fn drain(
        &mut self,
        now_ms: i64,
        leader_of: impl Fn(&str, i32) -> Option<i32>,
        can_take: impl Fn(i32) -> bool,
    ) -> DrainResult {
        let mut drained = DrainResult::default();
        // The batches have no transaction to go into once it has failed or is aborted, or the producer is fenced.
        if self.phase.as_ref().is_some_and(Phase::drops_waiting) && !self.active.is_empty() {
            self.drop_waiting(&DeliveryError::Aborted);
            drained.freed = true;
        }

        // These are the bytes of each node's request so far.
        let mut sizes: BTreeMap<i32, usize> = BTreeMap::new();
        let mut served = Vec::new();
        // Each queue is visited once, though `requeue` appends to `active` meanwhile.
        for _ in 0..self.active.len() {
            let Some(index) = self.active.pop_front() else {
                break;
            };
            self.expire(index, now_ms, &mut drained);
            if let Some(due_ms) = self.due_ms(index) {
                if due_ms > now_ms {
                    drained.next_ms = earliest(drained.next_ms, due_ms);
                } else if self.drain_queue(index, &leader_of, &can_take, &mut sizes, &mut drained) {
                    served.push(index);
                    continue;
                }
            }
            self.requeue(index, &mut drained);
        }

        // Queues that were served go behind the others, so that each has its turn.
        for index in served {
            self.requeue(index, &mut drained);
        }
        drained
    }

    /// Puts a queue that still holds a batch back into `active`, and wakes the sender by the time
    /// that batch expires.
    fn requeue(&mut self, index: usize, drained: &mut DrainResult) {
        let queue = &mut self.queues[index];
        let oldest = queue.closed.front().or(queue.open.as_ref());
        queue.is_active = oldest.is_some();
        if let Some(batch) = oldest {
            drained.next_ms = earliest(
                drained.next_ms,
                batch.created_ms + self.limits.delivery_timeout_ms,
            );
            self.active.push_back(index);
        }
    }

    /// Returns the time at which the queue's first batch is due. `None` if the queue is empty or
    /// must wait for its in-flight batches.
    fn due_ms(&mut self, index: usize) -> Option<i64> {
        let is_room_needed = self.waiting_for_room;
        let limits = self.limits;
        let flush_below = self.flush_below;
        let queue = &mut self.queues[index];

        let is_retry = queue.closed.front().is_some_and(|batch| batch.attempts > 0);
        // The batches behind a failed one come back as out of order. Waiting for them restores the queue's order
        // before anything is sent again. Sequences are broken if a batch that was given up has left a hole in them.
        let is_recovering = is_retry || queue.sequences.is_broken();
        // A log takes any sequence from a producer that it does not know. If it refused the first batch, a later one
        // could overtake it.
        let is_unknown = queue.known_producer_id != self.identity.map(|identity| identity.id);
        let goes_alone = is_recovering || is_unknown;
        let in_flight_max = if goes_alone && limits.idempotent {
            1
        } else {
            limits.partition_in_flight_max
        };
        if queue.in_flight >= in_flight_max {
            return None;
        }

        // A closed batch does not linger. Its `retry_at_ms` is 0 unless it has failed.
        if let Some(batch) = queue.closed.front() {
            return Some(batch.retry_at_ms);
        }
        let open = queue.open.as_ref()?;
        let is_due = is_room_needed
            || open.ordinal < flush_below
            || open.buffered_bytes >= limits.batch_size;
        Some(if is_due {
            i64::MIN
        } else {
            open.created_ms + limits.linger_ms
        })
    }

    /// Hands out the queue's first batch if its leader can take it. Returns whether it did.
    fn drain_queue(
        &mut self,
        index: usize,
        leader_of: &impl Fn(&str, i32) -> Option<i32>,
        can_take: &impl Fn(i32) -> bool,
        sizes: &mut BTreeMap<i32, usize>,
        drained: &mut DrainResult,
    ) -> bool {
        let queue = &mut self.queues[index];
        let Some(first) = queue.closed.front().or(queue.open.as_ref()) else {
            return false;
        };
        let Some(node) = leader_of(&first.topic, first.partition) else {
            drained.leader_unknown = true;
            return false;
        };

        // A request's first batch always fits, so that no batch waits for ever.
        let size = sizes.entry(node).or_default();
        let fits = *size == 0 || *size + first.size() <= self.limits.max_request_size;
        if !fits || !can_take(node) {
            return false;
        }

        let first_size = first.size();
        // The sequence is given last, when the batch is sure to leave. One that expires unsent then leaves no hole.
        if self.limits.idempotent && !self.number_first(index) {
            drained.needs_identity |= self.identity.is_none();
            return false;
        }
        *size += first_size;

        let queue = &mut self.queues[index];
        let batch = queue.closed.pop_front().or_else(|| queue.open.take());
        // This is `first` from above, so it is always there.
        let Some(mut batch) = batch else { return false };
        batch.attempts += 1;
        queue.in_flight += 1;
        drained.by_node.entry(node).or_default().push(batch);
        true
    }

    /// Gives the queue's first batch its sequence, if it has none. Returns false while it cannot have one.
    fn number_first(&mut self, index: usize) -> bool {
        let queue = &mut self.queues[index];
        // A waiting batch with a sequence may be in the log. Under a new epoch it would be there twice.
        let is_first_undecided = queue
            .closed
            .front()
            .is_some_and(|batch| batch.sequence.is_some());
        // The next epoch of a transactional producer belongs to its next transaction.
        let may_start_over = self.phase.is_none() && queue.in_flight == 0;
        if queue.sequences.is_broken() && may_start_over && !is_first_undecided {
            if queue.sequences.start_over().is_none() {
                self.identity = None;
            }
            // The first batch is not in the log, so none behind it is.
            for batch in &mut queue.closed {
                batch.sequence = None;
            }
        }

        let Some(identity) = self.identity else {
            return false;
        };
        let Some(first) = queue.closed.front_mut().or(queue.open.as_mut()) else {
            return false;
        };
        if first.sequence.is_none() {
            first.sequence = queue.sequences.assign(identity, first.count);
        }
        first.sequence.is_some()
    }

    /// Gives up the queue's batches that have waited for longer than the delivery timeout.
    fn expire(&mut self, index: usize, now_ms: i64, drained: &mut DrainResult) {
        let timeout_ms = self.limits.delivery_timeout_ms;
        let overdue = |batch: &mut Batch| batch.created_ms + timeout_ms <= now_ms;
        loop {
            let queue = &mut self.queues[index];
            let batch = queue.closed.pop_front_if(overdue);
            let none_before = queue.closed.is_empty();
            let batch = batch.or_else(|| {
                if none_before {
                    queue.open.take_if(overdue)
                } else {
                    None
                }
            });
            let Some(batch) = batch else { return };

            drained.freed = true;
            self.give_up_timed_out(&batch, now_ms);
        }
    }

    fn give_up_timed_out(&mut self, batch: &Batch, now_ms: i64) {
        let last = match &self.obstacle {
            Some(obstacle) if batch.attempts == 0 => obstacle,
            _ => &batch.last_failure,
        };
        let error = DeliveryError::TimedOut {
            topic: Arc::clone(&batch.topic),
            partition: batch.partition,
            after_ms: now_ms - batch.created_ms,
            last: last.clone(),
        };
        self.give_up(batch, error);
    }

    fn give_up(&mut self, batch: &Batch, error: DeliveryError) {
        if let Some(sequence) = batch.sequence {
            self.queues[batch.queue].sequences.given_up(sequence);
        }
        self.fail_transaction(&error.to_string());
        self.counts.failed_records += batch.count as u64;

        // The transaction has failed before the batch counts as flushed, so no commit can pass over it.
        self.release(batch);
        if error != DeliveryError::Aborted {
            self.first_failure.get_or_insert_with(|| error.clone());
        }
        batch.fail(error);
    }

    fn release(&mut self, batch: &Batch) {
        self.counts.unacknowledged_records -= batch.count as usize;
        self.buffered_bytes -= batch.buffered_bytes;
        if let Some(parts) = self.incomplete.get_mut(&batch.ordinal) {
            *parts -= 1;
            if *parts == 0 {
                self.incomplete.remove(&batch.ordinal);
            }
        }
        self.waiting_for_room = false;
    }

    /// Gives up all waiting batches, because the cluster gives no producer id.
    pub(crate) fn give_up_waiting(&mut self, reason: &str, code: Option<ErrorCode>) {
        self.drop_waiting(&DeliveryError::NoProducerId {
            reason: reason.to_owned(),
            code,
        });
    }

    /// Gives up the waiting batches of a topic that can never be sent: all of them if the cluster has a `refusal`
    /// for it, and otherwise those for partitions that only a former topic of this name had.
    pub(crate) fn give_up_undeliverable(&mut self, topic: &str, refusal: Option<ErrorCode>) {
        let Some(topic) = self.topics.get(topic) else {
            return;
        };
        let first_partition = if refusal.is_some() {
            0
        } else {
            topic.partition_count as usize
        };
        let code = refusal.unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);

        let mut waiting = Vec::new();
        for index in &topic.queues[first_partition..] {
            let queue = &mut self.queues[*index];
            waiting.extend(queue.closed.drain(..).chain(queue.open.take()));
        }

        for batch in waiting {
            let topic = Arc::clone(&batch.topic);
            let partition = batch.partition;
            self.give_up(
                &batch,
                DeliveryError::Refused {
                    topic,
                    partition,
                    code,
                    message: None,
                },
            );
        }
    }

    fn drop_waiting(&mut self, error: &DeliveryError) {
        for index in std::mem::take(&mut self.active) {
            let queue = &mut self.queues[index];
            queue.is_active = false;
            let waiting: Vec<Batch> = queue.closed.drain(..).chain(queue.open.take()).collect();
            for batch in waiting {
                self.give_up(&batch, error.clone());
            }
        }
    }

    /// Fails everything that is still here. Nothing is accepted or handed out after it.
    pub(crate) fn close(&mut self) {
        self.is_closed = true;
        self.counts.failed_records +=
            std::mem::take(&mut self.counts.unacknowledged_records) as u64;
        if !self.incomplete.is_empty() {
            self.fail_transaction("the producer has ended");
            self.first_failure.get_or_insert(DeliveryError::Closed);
        }

        // A batch fails its deliveries when it is dropped.
        for queue in &mut self.queues {
            *queue = Queue::default();
        }
        self.active.clear();
        self.incomplete.clear();
        self.buffered_bytes = 0;
    }

    /// Panics if an invariant is broken.
    pub(crate) fn check_invariants(&self) {
        let active: BTreeSet<_> = self.active.iter().copied().collect();
        for (index, queue) in self.queues.iter().enumerate() {
            let ordinals: Vec<_> = queue
                .closed
                .iter()
                .chain(queue.open.as_ref())
                .map(Batch::place)
                .collect();
            assert!(
                ordinals.is_sorted(),
                "queue {index} is out of order: {ordinals:?}"
            );
            assert_eq!(queue.is_active, active.contains(&index), "queue {index}");
            assert!(
                queue.is_active || ordinals.is_empty(),
                "queue {index} is forgotten"
            );
        }

        let queued: usize = self
            .queues
            .iter()
            .flat_map(|queue| queue.closed.iter().chain(queue.open.as_ref()))
            .map(|batch| batch.buffered_bytes)
            .sum();
        assert!(queued <= self.buffered_bytes);
    }

    /// Returns about how many entries [`Self::check_invariants`] visits.
    pub(crate) fn entry_count(&self) -> usize {
        self.queues.len() + self.incomplete.len()
    }
}

/// Length, attributes, timestamp delta, offset delta, key length, value length and header count at their
/// longest.
const RECORD_OVERHEAD_MAX: usize = 5 + 1 + 10 + 5 + 5 + 5 + 5;
/// The lengths of a header's key and value at their longest.
const HEADER_OVERHEAD_MAX: usize = 5 + 5;
/// An odd number with evenly spread bits. It makes each topic visit its partitions in another order.
const SEED_STEP: u64 = 0x9e37_79b9_7f4a_7c15;

fn earliest(current: Option<i64>, candidate_ms: i64) -> Option<i64> {
    Some(current.map_or(candidate_ms, |current| current.min(candidate_ms)))
}

#[cfg(test)]
mod tests;
