//! The tasks of a run: one for each partition, which owns one for each unfinished record or batch.
//!
//! A concurrency slot and the lock of a key are held for one attempt. Between attempts a record
//! holds only its [`Ack`], which blocks the later records of its key or partition.

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use klamm_net::Backoff;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tracing::{Instrument, Span};

use super::control::RunControl;
use super::dead_letters::DeadLetters;
use super::exclusion::Exclusion;
use super::failure::FailedRecord;
use super::handler::Handler;
use super::last_attempts::LastAttempts;
use crate::partitions::Order;
use crate::{Ack, ConsumerMonitor, ConsumerRecord, Error, ErrorKind, PartitionStream};

type Slot = OwnedSemaphorePermit;

/// The parts that all tasks of a run share.
pub(super) struct Worker {
    pub(super) handler: Handler,
    /// `None` unless the handler accepts batches.
    pub(super) batch_records_max: Option<usize>,
    /// One for each concurrent call of the handler. Partitions and due retries get them in turn.
    pub(super) slots: Arc<Semaphore>,
    pub(super) control: RunControl,
    pub(super) order: Order,
    pub(super) exclusion: Arc<Exclusion>,
    pub(super) retries: u32,
    pub(super) backoff: Backoff,
    pub(super) last_attempts: LastAttempts,
    pub(super) dead_letters: Option<DeadLetters>,
    pub(super) monitor: ConsumerMonitor,
    /// Takes the first error that ends the run.
    pub(super) failed: mpsc::Sender<Error>,
}

/// The result of an attempt.
enum Outcome {
    Handled,
    /// The failure is logged in the attempt's span, which has its trace ID.
    Failed(Box<FailedRecord>, Span),
    /// The stream ended before the attempt began. The partition's next owner gets the records.
    Abandoned,
}

impl Worker {
    /// Handles the records of a stream, until it has ended and they have finished or are cancelled.
    pub(super) async fn serve(self: Arc<Self>, mut stream: PartitionStream) {
        // Dropping the set cancels the tasks that are left.
        let mut tasks = JoinSet::new();
        while let Some((record, ack)) = stream.recv().await {
            // Waiting here keeps a backlog in its compact batches instead of in tasks.
            let Some(slot) = while_reading(&ack, self.slot()).await else {
                break;
            };

            let worker = Arc::clone(&self);
            if let Some(records_max) = self.batch_records_max {
                let fetched = std::iter::from_fn(|| stream.try_recv());
                let batch = std::iter::once((record, ack)).chain(fetched);
                let (records, acks) = batch.take(records_max).unzip();
                tasks.spawn(worker.handle_batch(records, acks, slot).in_current_span());
                // The stream of a run of batches is unordered, so this wait keeps the order.
                join_all(&mut tasks, &stream).await;
            } else {
                while tasks.try_join_next().is_some() {}
                tasks.spawn(worker.handle(record, ack, Some(slot)).in_current_span());
            }
        }
        join_all(&mut tasks, &stream).await;
    }

    /// Waits until the run is not paused, and then for a free slot.
    async fn slot(&self) -> Slot {
        self.control.resumed().await;
        let slot = Arc::clone(&self.slots).acquire_owned().await;
        slot.expect("the semaphore is never closed")
    }

    async fn handle(self: Arc<Self>, record: ConsumerRecord, ack: Ack, slot: Option<Slot>) {
        match self.retry(slice::from_ref(&record), &ack, slot).await {
            Outcome::Handled => ack.done(),
            Outcome::Failed(failure, span) => {
                // The box keeps the rare path out of every record's task.
                Box::pin(self.give_up(&record, ack, *failure).instrument(span)).await;
            }
            Outcome::Abandoned => {}
        }
    }

    /// A batch that fails permanently is split up, so that only its bad records are given up.
    async fn handle_batch(
        self: Arc<Self>,
        records: Vec<ConsumerRecord>,
        acks: Vec<Ack>,
        slot: Slot,
    ) {
        let mut slot = Some(slot);
        let count = records.len();
        if count > 1 {
            match self.retry(&records, &acks[0], slot.take()).await {
                Outcome::Handled => return acks.into_iter().for_each(Ack::done),
                Outcome::Failed(failure, span) => span.in_scope(|| {
                    tracing::warn!(
                        "{failure}; handling the {count} records of its batch one by one"
                    );
                }),
                Outcome::Abandoned => return,
            }
        }

        for (record, ack) in records.into_iter().zip(acks) {
            Arc::clone(&self).handle(record, ack, slot.take()).await;
        }
    }

    /// Returns the outcome of the last attempt. The first attempt uses `slot`, if there is one.
    async fn retry(
        &self,
        records: &[ConsumerRecord],
        ack: &Ack,
        mut slot: Option<Slot>,
    ) -> Outcome {
        let mut backoff = self.backoff;
        let mut backoff_total = Duration::ZERO;
        let mut attempt: u32 = 1;
        loop {
            let delay = backoff.next_pause();
            // The box keeps a task small during its backoff, since thousands may be waiting.
            match Box::pin(self.attempt(records, ack, slot.take(), attempt)).await {
                Outcome::Failed(failure, span)
                    if !failure.is_permanent && attempt <= self.retries =>
                {
                    span.in_scope(|| tracing::warn!("{failure}; trying again in {delay:?}"));
                }
                last => return last,
            }

            self.monitor.count_retry();
            backoff_total = backoff_total.saturating_add(delay);
            let wait = async {
                if attempt == self.retries {
                    Box::pin(self.last_attempts.wait(delay, backoff_total, &self.control)).await;
                } else {
                    tokio::time::sleep(delay).await;
                }
            };
            if while_reading(ack, wait).await.is_none() {
                return Outcome::Abandoned;
            }
            attempt = attempt.saturating_add(1);
        }
    }

    async fn attempt(
        &self,
        records: &[ConsumerRecord],
        ack: &Ack,
        mut slot: Option<Slot>,
        attempt: u32,
    ) -> Outcome {
        let first = &records[0];
        let claim = self.exclusion.claim(first, self.order);
        let admission = async {
            loop {
                // The slot comes first, so the holder of a lock never waits for a slot.
                let slot = match slot.take() {
                    Some(slot) => slot,
                    None => self.slot().await,
                };
                let lock = match &claim {
                    Some(claim) => Some(claim.lock().await),
                    None => None,
                };
                // A run that was paused meanwhile releases the lock, which other runs may need.
                if !self.control.is_paused() {
                    return (slot, lock);
                }
            }
        };
        let Some(_slot_and_lock) = while_reading(ack, admission).await else {
            return Outcome::Abandoned;
        };

        let span = (self.handler.span)(first, attempt);
        match self.handler.call(records).instrument(span.clone()).await {
            Ok(()) => {
                self.last_attempts.note_success();
                Outcome::Handled
            }
            Err(error) => Outcome::Failed(Box::new(FailedRecord::new(first, attempt, error)), span),
        }
    }

    /// Acknowledges a failed record once its dead letter is in the log, or else ends the run.
    async fn give_up(&self, record: &ConsumerRecord, ack: Ack, mut failure: FailedRecord) {
        if let Some(dead_letters) = &self.dead_letters {
            match dead_letters.write(record, &failure).await {
                Ok(()) => {
                    self.monitor.count_dead_letter();
                    return ack.done();
                }
                Err(error) => failure.unwritten = Some(error),
            }
        }

        // The error comes before the end of the record, which a stop may be waiting for.
        let error = Error::caused_by(ErrorKind::Usage, failure);
        if let Err(later) = self.failed.try_send(error) {
            tracing::warn!("{}", later.into_inner());
        }
        ack.stop_partition();
    }
}

/// Awaits `work`; `None` if the record's stream ends first.
async fn while_reading<T>(ack: &Ack, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        () = ack.stream_ended() => None,
        output = work => Some(output),
    }
}

/// Waits until all tasks have finished, or the stream is cancelled.
async fn join_all(tasks: &mut JoinSet<()>, stream: &PartitionStream) {
    tokio::select! {
        biased;
        () = stream.cancelled() => {}
        () = async { while tasks.join_next().await.is_some() {} } => {}
    }
}
