//! The fetches that a follower has in flight on one connection, on the leader's side.
//! The queue drives a [`Pipeline`], the state machine that knows what has been sent.
//!
//! A fetch *names* a partition by listing it with its *position*, the end of the follower's log. The position is
//! *counted* on arrival: the leader takes it as the follower's progress, for the high watermark and the ISR.
//!
//! A fetch's *turn* begins when the one before it is answered. Its *plan* lists the partitions and offsets to read.
//! Only the fetch whose turn it is reads logs and waits for records, and it does so as any other fetch of a session.
//!
//! Locks are taken in this order: the queue's, a partition's, a session's.
//!
//! An answer goes on where the one before it has ended, and such a series for a partition is a *run*. The follower's
//! *window* limits the bytes of records in the answers that it has not *taken* (processed) yet.
//!
//! A *refusal* is an error or a diverging epoch for a partition, and ends its run. The partition is then *held*:
//! answers leave it out until the follower begins a new run. A partition that the follower fetches *stepwise* is also
//! held after each answer with records, until these are acknowledged.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::messages::fetch_response::{KlammOffer, KlammRun};
use klamm_replica::{EpochEnd, FetchParams, PartitionKey, Pipeline, PipelineEntry, SessionChanges};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout_at};

use crate::limits::FOLLOWER_SILENCE_MS;
use crate::replicas::Replicas;
use crate::replicas::parking::{SessionFetch, WaitEnder};
use crate::replicas::partition::{FetchedPartition, Partition, Reader};

/// The queue of one connection.
#[derive(Default)]
pub(crate) struct FetchQueue {
    state: Mutex<QueuedFetches>,
    /// Wakes the fetch that waits for room in the window.
    changed: Notify,
}

#[derive(Default)]
struct QueuedFetches {
    pipeline: Pipeline,
    /// The number of the latest fetch, counted from 1.
    last_number: u64,
    /// The fetches up to this number are answered without a wait.
    hurried_through: u64,
    /// The sender of the latest fetch, and when it arrived.
    last_heard: Option<(Reader, Instant)>,
    /// Closes when the latest fetch has been answered.
    last_answered: Option<oneshot::Receiver<()>>,
    /// The number of the fetch that has been planned and is not answered yet, and the handle that ends its wait.
    waiting: Option<(u64, WaitEnder)>,
}

/// A fetch that has just arrived.
pub(crate) struct Arrival {
    pub(crate) reader: Reader,
    pub(crate) received_at: Instant,
    /// Whether it begins a session.
    pub(crate) is_first: bool,
    /// How many of the latest fetches may wait, this one included.
    pub(crate) waiting_max: u64,
    /// How many answers of this session the follower has taken.
    pub(crate) taken_answers: i64,
    pub(crate) window_bytes: usize,
    pub(crate) partitions: Vec<NamedPartition>,
    pub(crate) forgotten: Vec<PartitionKey>,
}

/// A partition that a fetch names.
pub(crate) struct NamedPartition {
    pub(crate) key: PartitionKey,
    pub(crate) named: PipelineEntry,
    /// The local replica. `None` if its lookup failed or the session is outdated. The position is not counted then.
    pub(crate) partition: Option<Arc<Partition>>,
}

/// A fetch's place in the queue. The next one begins when this is dropped.
pub(crate) struct Turn {
    queue: Arc<FetchQueue>,
    number: u64,
    reader: Reader,
    received_at: Instant,
    is_first: bool,
    /// Whether the session has accepted the fetch.
    is_planned: bool,
    earlier_answered: Option<oneshot::Receiver<()>>,
    _answered: oneshot::Sender<()>,
}

/// The parameters of a queued fetch once its turn has come.
pub(crate) struct ActiveFetch {
    /// The follower, as the latest fetch identifies it.
    pub(crate) reader: Reader,
    /// How long it may still wait for records.
    pub(crate) wait: Duration,
    pub(crate) changes: SessionChanges,
}

/// Returns how many fetches a follower may have in flight. A connection must be able to read them all, since the last one
/// may hold the acknowledgement that producers wait for.
pub(crate) fn fetches_max(replicas: &Replicas) -> usize {
    let bounds = replicas.node().environment().bounds();
    bounds
        .fetches_in_flight_max
        .min(bounds.requests_in_flight_max)
}

impl FetchQueue {
    /// Counts the positions that a fetch names, and puts it at the end of the queue.
    pub(crate) fn join(self: &Arc<Self>, replicas: &Replicas, arrival: Arrival) -> Turn {
        let mut state = self.state.lock();
        if arrival.is_first {
            state.pipeline = Pipeline::default();
        }
        state
            .pipeline
            .note_taken(arrival.taken_answers, arrival.window_bytes);
        for key in arrival.forgotten {
            state.pipeline.forget(key);
        }

        let mut is_outdated = false;
        for NamedPartition {
            key,
            named,
            partition,
        } in arrival.partitions
        {
            if let Some(partition) = &partition {
                let sent_end = state.pipeline.sent_end_offset(&key, &named);
                count(replicas, partition, arrival.reader, &named.wanted, sent_end);
            }
            // `name` notes the position. It returns true if the fetch that waits does not serve this run, and so has to
            // make way for the next one.
            is_outdated |= state.pipeline.name(key, named);
        }

        state.last_number += 1;
        state.last_heard = Some((arrival.reader, arrival.received_at));
        let number = state.last_number;
        // All but the latest `waiting_max` fetches are answered without a wait.
        state.hurry_through(number.saturating_sub(arrival.waiting_max));
        if let Some((_, waiting)) = &state.waiting
            && is_outdated
        {
            waiting.end_wait();
        }
        self.changed.notify_one();

        // The turns form a chain: each waits until the one before it drops its sender.
        let (answered, last_answered) = oneshot::channel();
        Turn {
            queue: self.clone(),
            number,
            reader: arrival.reader,
            received_at: arrival.received_at,
            is_first: arrival.is_first,
            is_planned: false,
            earlier_answered: state.last_answered.replace(last_answered),
            _answered: answered,
        }
    }

    /// Has all queued fetches answered without a wait, because the connection reads no further one until then.
    pub(crate) fn hurry(&self) {
        let mut state = self.state.lock();
        let last_number = state.last_number;
        state.hurry_through(last_number);
        self.changed.notify_one();
    }
}

impl fmt::Debug for FetchQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FetchQueue").finish_non_exhaustive()
    }
}

impl QueuedFetches {
    fn hurry_through(&mut self, number: u64) {
        self.hurried_through = self.hurried_through.max(number);
        if let Some((waiting_number, waiting)) = &self.waiting
            && *waiting_number <= self.hurried_through
        {
            waiting.end_wait();
        }
    }
}

impl Turn {
    /// Waits until the earlier fetches are answered and the window has room. `wait` is the request's own, which begins
    /// with the turn. So an idle follower gets as many answers as one with a single fetch.
    pub(crate) async fn begin(&mut self, wait: Duration) -> ActiveFetch {
        if let Some(earlier_answered) = self.earlier_answered.take() {
            let _ = earlier_answered.await;
        }

        let (_, heard_at) = self.last_heard();
        let silent_from = heard_at + Duration::from_millis(FOLLOWER_SILENCE_MS);
        let deadline = Instant::now().min(silent_from) + wait;
        while self.lacks_room() && Instant::now() < deadline {
            let _ = timeout_at(deadline, self.queue.changed.notified()).await;
        }

        let (reader, _) = self.last_heard();
        let mut state = self.queue.state.lock();
        let wait = if self.number <= state.hurried_through {
            Duration::ZERO
        } else {
            deadline.saturating_duration_since(Instant::now())
        };
        ActiveFetch {
            reader,
            wait,
            changes: state.pipeline.take_changes(),
        }
    }

    /// Moves the session's plan to where the earlier answers have ended, and removes the held partitions from it.
    /// If the window is full, it removes all.
    pub(crate) fn continue_runs(
        &mut self,
        planned: &mut Vec<(PartitionKey, FetchParams)>,
        session: Option<&SessionFetch>,
    ) {
        self.is_planned = true;
        let mut state = self.queue.state.lock();
        planned.retain_mut(|(key, wanted)| {
            let next = state.pipeline.next_read(key, *wanted);
            *wanted = next.unwrap_or(*wanted);
            next.is_some()
        });

        let Some(session) = session else { return };
        let ender = session.wait_ender();
        // The first answer tells the follower how many fetches it may have in flight. It sends no more until then.
        if self.is_first || self.number <= state.hurried_through {
            ender.end_wait();
        }
        state.waiting = Some((self.number, ender));
    }

    /// Counts the unchanged positions of planned partitions again, so that an idle follower stays in the ISR.
    pub(crate) fn count_unnamed<'p>(
        &self,
        replicas: &Replicas,
        reader: Reader,
        served: impl Iterator<Item = (&'p PartitionKey, &'p FetchParams, &'p Arc<Partition>)>,
    ) {
        let mut state = self.queue.state.lock();
        for (key, wanted, partition) in served {
            if state.pipeline.must_count(key) {
                count(replicas, partition, reader, wanted, None);
            }
        }
    }

    /// Advances or ends a partition's run by `fetched`, the result of a read at the position `wanted`.
    ///
    /// `partition` is `None` if the lookup of the local replica failed. Returns the answer's field with the run's
    /// number and the offsets that were read, by which the follower checks that the records continue its log.
    pub(crate) fn note_partition(
        &self,
        key: &PartitionKey,
        wanted: &FetchParams,
        partition: Option<&Arc<Partition>>,
        fetched: &FetchedPartition,
    ) -> KlammRun {
        let mut state = self.queue.state.lock();
        let mut next_offset = wanted.fetch_offset;
        // For a follower, only an error or a diverging epoch is urgent. The run ends, or each answer would repeat it.
        if fetched.is_urgent() {
            state.pipeline.note_refusal(key);
        } else if let Some(partition) = partition
            && fetched.slice.is_some()
        {
            next_offset = fetched.next_offset;
            // A truncation since the read may falsify this epoch. The follower then drops the next answer.
            let epoch = partition.log().epoch_for_offset(next_offset - 1);
            let end = EpochEnd {
                epoch: epoch.unwrap_or(-1),
                end_offset: next_offset,
            };
            state.pipeline.note_records(key, end);
        }

        KlammRun {
            number: state.pipeline.run(key),
            fetch_offset: wanted.fetch_offset,
            last_fetched_epoch: wanted.last_fetched_epoch,
            next_offset,
        }
    }

    /// Moves a partition of the session to `wanted`, from where this turn has read, if the follower has acknowledged
    /// that position meanwhile. The partition can then be parked, and the next turn need not read it.
    pub(crate) fn apply_acknowledgement(
        &self,
        session: &SessionFetch,
        key: &PartitionKey,
        wanted: FetchParams,
    ) {
        let is_taken = self
            .queue
            .state
            .lock()
            .pipeline
            .take_acknowledgement(key, wanted);
        if is_taken {
            session.set_wanted(key, wanted);
        }
    }

    /// Charges an answer's records to the window. Returns the answer's field that tells the follower how many fetches
    /// it may have in flight, and how long this one has spent on the leader.
    pub(crate) fn note_answer(&self, replicas: &Replicas, record_bytes: usize) -> KlammOffer {
        self.queue.state.lock().pipeline.note_answer(record_bytes);
        KlammOffer {
            fetches_max: fetches_max(replicas) as i32,
            held_micros: self.received_at.elapsed().as_micros() as i64,
        }
    }

    fn last_heard(&self) -> (Reader, Instant) {
        let last_heard = self.queue.state.lock().last_heard;
        last_heard.unwrap_or((self.reader, self.received_at))
    }

    fn lacks_room(&self) -> bool {
        let state = self.queue.state.lock();
        state.pipeline.is_full() && self.number > state.hurried_through
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut state = self.queue.state.lock();
        state.waiting.take_if(|(number, _)| *number == self.number);
        // If the session has rejected the fetch, its changes are lost, and the follower has to begin a new session.
        if !self.is_planned {
            state.pipeline = Pipeline::default();
        }
    }
}

/// Tells the partition of a follower's position, and proposes the change of the ISR that follows from it.
fn count(
    replicas: &Replicas,
    partition: &Arc<Partition>,
    reader: Reader,
    wanted: &FetchParams,
    sent_end_offset: Option<i64>,
) {
    if let Some(proposal) = partition
        .reader()
        .count_position(reader, wanted, sent_end_offset)
    {
        replicas.isr_changes().propose(partition.clone(), proposal);
    }
}
