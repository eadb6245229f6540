//! The tasks of a run: one for each partition, which owns one for each record that is being handled.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use futures_core::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;

use super::exclusion::Exclusion;
use super::failure::{DeadLetters, FailedRecord, HandlerError};
use crate::backoff::Backoff;
use crate::partitions::Order;
use crate::{Ack, ConsumerMonitor, ConsumerRecord, Error, ErrorKind, PartitionStream};

type Handled = Result<(), HandlerError>;
pub(super) type Handler = Box<dyn Fn(ConsumerRecord) -> BoxFuture<'static, Handled> + Send + Sync>;

/// The parts that all tasks of a run share.
pub(super) struct Worker {
    pub(super) handler: Handler,
    /// One for each record that may be handled at once. Partitions get them in turn.
    pub(super) permits: Arc<Semaphore>,
    pub(super) order: Order,
    pub(super) exclusion: Arc<Exclusion>,
    pub(super) retries: u32,
    pub(super) backoff: Backoff,
    pub(super) dead_letters: Option<DeadLetters>,
    pub(super) monitor: ConsumerMonitor,
    /// Takes the first error that ends the run.
    pub(super) failed: mpsc::Sender<Error>,
}

impl Worker {
    /// Handles the records of a stream, until it has ended and they have finished or are cancelled.
    pub(super) async fn serve(self: Arc<Self>, mut stream: PartitionStream) {
        let mut tasks = JoinSet::new();
        while let Some((record, ack)) = stream.recv().await {
            let permit = tokio::select! {
                biased;
                () = ack.stream_ended() => break,
                permit = Arc::clone(&self.permits).acquire_owned() => permit,
            };
            let permit = permit.expect("the semaphore is never closed");

            while tasks.try_join_next().is_some() {}
            tasks.spawn(Arc::clone(&self).handle(record, ack, permit));
        }

        // Dropping the set cancels the tasks that are left.
        tokio::select! {
            biased;
            () = stream.cancelled() => {}
            () = async { while tasks.join_next().await.is_some() {} } => {}
        }
    }

    /// The permit is taken before the lock, so the holder of a lock never waits for a permit.
    async fn handle(
        self: Arc<Self>,
        record: ConsumerRecord,
        ack: Ack,
        _permit: OwnedSemaphorePermit,
    ) {
        let Some(claim) = self.exclusion.claim(&record, self.order) else {
            return self.call_with_retries(record, ack).await;
        };

        let _exclusive = tokio::select! {
            biased;
            exclusive = claim.lock() => exclusive,
            // The partition's next owner gets the record.
            () = ack.stream_ended() => return,
        };
        self.call_with_retries(record, ack).await;
    }

    async fn call_with_retries(&self, record: ConsumerRecord, ack: Ack) {
        let mut backoff = self.backoff;
        let mut attempts: u32 = 0;
        loop {
            let Err(error) = self.call(record.clone()).await else {
                return ack.done();
            };
            attempts = attempts.saturating_add(1);
            let is_last = error.is_permanent() || attempts > self.retries;
            let failure = FailedRecord::new(&record, attempts, error);
            if is_last {
                // The box keeps the rare path out of every record's task.
                return Box::pin(self.give_up(&record, ack, failure)).await;
            }

            let pause = backoff.next();
            tracing::warn!("{failure}; trying again in {pause:?}");
            self.monitor.count_retry();
            // A stream that ends waits for no retry. The partition's next owner gets the record.
            if tokio::time::timeout(pause, ack.stream_ended())
                .await
                .is_ok()
            {
                return;
            }
        }
    }

    /// Calls the handler once. A panic counts as its error.
    async fn call(&self, record: ConsumerRecord) -> Handled {
        let mut handling = pin!(async { (self.handler)(record).await });
        std::future::poll_fn(|cx| {
            catch_unwind(AssertUnwindSafe(|| handling.as_mut().poll(cx)))
                .unwrap_or_else(|panic| Poll::Ready(Err(HandlerError::panicked(&*panic))))
        })
        .await
    }

    /// Acknowledges a failed record once its dead letter is in the log, or else ends the run.
    async fn give_up(&self, record: &ConsumerRecord, ack: Ack, mut failure: FailedRecord) {
        if let Some(dead_letters) = &self.dead_letters {
            match dead_letters.write(record, &failure).await {
                Ok(()) => {
                    tracing::warn!("{failure}; it is a dead letter in `{}`", dead_letters.topic);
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
