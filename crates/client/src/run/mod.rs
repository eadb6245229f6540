//! A consumer as one function: [`Consumer::run`] owns the tasks that call it.
//!
//! It is a user of [`Partitions`], which keeps the order, the memory and the commits. `worker` has
//! the tasks, `exclusion` keeps a key from running twice at once, `handler` makes one call, and
//! `failure`, `last_attempts` and `dead_letters` deal with a record whose handler fails.

mod control;
pub(crate) mod dead_letters;
mod exclusion;
mod failure;
mod handler;
mod last_attempts;
mod typed;
mod worker;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_core::future::BoxFuture;
use klamm_net::Backoff;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tracing::{Instrument, Span};

pub use self::control::RunControl;
use self::dead_letters::DeadLetters;
use self::exclusion::Exclusion;
pub use self::failure::{FailedRecord, HandlerError, PermanentError};
use self::handler::Handler;
use self::last_attempts::LastAttempts;
pub use self::typed::Nullable;
use self::worker::Worker;
use crate::partitions::{Order, PROCESS_BUDGET};
use crate::{
    ConsumeError, Consumer, ConsumerRecord, Error, ErrorKind, PartitionOptions, Partitions,
    Producer,
};

const CONCURRENCY: usize = 1024;
const RETRIES: u32 = 10;
const BACKOFF_FIRST_MS: u64 = 100;
const BACKOFF_MAX_MS: u64 = 10_000;
/// Kubernetes kills a pod 30 s after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(25);

/// A consumer with its handler, from [`Consumer::run`]. Await it to run until an error, or call
/// [`Run::until`].
#[must_use = "no records are consumed until this `Run` is awaited"]
pub struct Run {
    consumer: Consumer,
    handler: Handler,
    /// `None` unless the handler accepts batches.
    batch_records_max: Option<usize>,
    control: RunControl,
    options: PartitionOptions,
    order: Order,
    memory_bytes: Option<usize>,
    concurrency: usize,
    retries: u32,
    backoff: Backoff,
    dead_letters: Option<DeadLetters>,
    stop_timeout: Duration,
}

impl Consumer {
    /// Calls `handler` for each record, in tasks of its own, and commits the records for which it
    /// returns `Ok`. Subscribe or assign first. The records of a partition are handled one after
    /// the other, unless [`Run`] is told otherwise.
    ///
    /// A handler that fails or panics is called again. A revocation or a stop lets running handlers
    /// finish, and cancels them after a time by dropping their futures. It repeats no record that
    /// was handled. Commits are made every `auto.commit.interval.ms`, whatever `enable.auto.commit` says.
    ///
    /// Use [`run_cloned`](Self::run_cloned) for an async closure that captures values, or for
    /// another error type.
    ///
    /// ```
    /// # use klamm_client::*;
    /// # async fn bill(_: &ConsumerRecord) -> std::io::Result<()> { Ok(()) }
    /// # async fn example(consumer: Consumer) -> Result<(), Error> {
    /// consumer.subscribe(["orders"])?;
    /// let billing = consumer.run(async |order| Ok(bill(&order).await?));
    /// billing.ordered_by_key().until(tokio::signal::ctrl_c()).await
    /// # }
    /// ```
    pub fn run<H, F>(self, handler: H) -> Run
    where
        H: Fn(ConsumerRecord) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), HandlerError>> + Send + 'static,
    {
        let handler = Handler::new(Box::new(move |records| {
            Box::pin(handler(records[0].clone()))
        }));
        Run::new(self, handler)
    }

    /// Like [`run`](Self::run), but clones the handler for each call and accepts any error type.
    ///
    /// An async closure may therefore capture producers, connection pools and other handles. A
    /// change to a captured value lasts for one call, so put shared or large state into an `Arc`.
    ///
    /// ```
    /// # use klamm_client::*;
    /// # async fn example(consumer: Consumer, producer: Producer) -> Result<(), Error> {
    /// let archiving = consumer.run_cloned(async move |order| {
    ///     producer.send_owned(&OwnedRecord::copy_of(&order, "archive")).await?.await?;
    ///     anyhow::Ok(())
    /// });
    /// archiving.await
    /// # }
    /// ```
    pub fn run_cloned<H, F, E>(self, handler: H) -> Run
    where
        H: FnOnce(ConsumerRecord) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<HandlerError>,
    {
        self.run(move |record| {
            let handler = handler.clone();
            async move { handler(record).await.map_err(Into::into) }
        })
    }

    /// Like [`run_cloned`](Self::run_cloned), but passes up to `records_max` records of one
    /// partition at a time, in order. A batch has the records that are already fetched, and never
    /// waits for more. A partition's batches run one after the other; no other order is supported.
    ///
    /// A failed batch is retried as a whole. If it fails permanently, each of its records is handled
    /// as a batch of one, with its own retries. So the handler should be atomic or idempotent.
    pub fn run_batches<H, F, E>(self, records_max: usize, handler: H) -> Run
    where
        H: FnOnce(Vec<ConsumerRecord>) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<HandlerError>,
    {
        let handler = Handler::new(Box::new(move |records| {
            let handling = handler.clone()(records.to_vec());
            Box::pin(async move { handling.await.map_err(Into::into) })
        }));
        Run {
            batch_records_max: Some(records_max.max(1)),
            ..Run::new(self, handler)
        }
    }
}

impl Run {
    fn new(consumer: Consumer, handler: Handler) -> Self {
        Self {
            consumer,
            handler,
            batch_records_max: None,
            control: RunControl::new(),
            options: PartitionOptions::default().buffer_bytes(usize::MAX),
            order: Order::Partition,
            memory_bytes: None,
            concurrency: CONCURRENCY,
            retries: RETRIES,
            backoff: Backoff::from_millis(BACKOFF_FIRST_MS, BACKOFF_MAX_MS),
            dead_letters: None,
            stop_timeout: STOP_TIMEOUT,
        }
    }

    /// Handles the records of different keys at the same time, and those of one key in a partition
    /// one after the other. Records without a key never wait.
    ///
    /// A key never runs twice at once in this process: neither in two partitions or topics, nor in
    /// two runs with the same `group.id` and `bootstrap.servers`. A record that waits for a retry
    /// blocks its key only in its own partition.
    pub fn ordered_by_key(mut self) -> Self {
        self.order = Order::Key;
        self
    }

    /// Handles all records at the same time, up to the [concurrency](Run::concurrency).
    pub fn unordered(mut self) -> Self {
        self.order = Order::Unordered;
        self
    }

    /// Limits the concurrent calls of the handler, over all partitions. A record that waits for a
    /// retry does not count. The default is 1024.
    pub fn concurrency(mut self, records: usize) -> Self {
        self.concurrency = records.clamp(1, Semaphore::MAX_PERMITS);
        self
    }

    /// Limits the memory for the fetched and unfinished records of all runs in this process, each of
    /// which gets an equal part. The default is 64 MiB. If several runs set it, the lowest holds.
    ///
    /// [`PartitionOptions::memory_bytes`] says how a run divides its part.
    pub fn memory_bytes(mut self, bytes: usize) -> Self {
        self.memory_bytes = Some(bytes);
        self
    }

    /// See [`PartitionOptions::metadata_bytes`].
    pub fn metadata_bytes(mut self, bytes: usize) -> Self {
        self.options = self.options.metadata_bytes(bytes);
        self
    }

    /// Sets how often a failed record is handled again. The default is 10, and `u32::MAX` never
    /// gives up. The count begins again when the partition is assigned again.
    ///
    /// While no call succeeds, last attempts are spaced out, so that an outage gives up only
    /// [`concurrency`](Run::concurrency) records in the time of one record's retries.
    pub fn retries(mut self, retries: u32) -> Self {
        self.retries = retries;
        self
    }

    /// Sets the pause before the first retry, which doubles up to `max`. The defaults are 100 ms and 10 s.
    pub fn backoff(mut self, first: Duration, max: Duration) -> Self {
        self.backoff = Backoff::new(first, max);
        self
    }

    /// Cancels a call of the handler after this time by dropping its future, and retries it like
    /// any other failure. A handler that blocks its thread cannot be cancelled. There is no limit
    /// by default.
    pub fn handler_timeout(mut self, timeout: Duration) -> Self {
        self.handler.timeout = Some(timeout);
        self
    }

    /// Replaces the span of each call. The function gets the record, or a batch's first, and the
    /// attempt's number, from 1.
    ///
    /// The default is `handle` at the info level, with the fields `topic`, `partition`, `offset`,
    /// `attempt` and `trace_id`. Its parent is the span in which the run is awaited.
    pub fn span(
        mut self,
        span: impl Fn(&ConsumerRecord, u32) -> Span + Send + Sync + 'static,
    ) -> Self {
        self.handler.span = Box::new(span);
        self
    }

    /// Returns a handle that pauses and resumes this run, even before it has started.
    pub fn control(&self) -> RunControl {
        self.control.clone()
    }

    /// Writes a record that has failed for good to `topic`, and goes on with the next. Without
    /// this, or if that write fails, the run ends with an error.
    ///
    /// The dead letter has the record's key, value and headers. The headers `__dlq.errors.topic`,
    /// `partition`, `offset`, `group`, `delivery.count` and `message` are added, as in share groups.
    ///
    /// If that is too large, it is written with an empty value and the header
    /// `klamm-dlq-value-refused`. If necessary, the record's headers and then its key are left out too.
    pub fn dead_letters(mut self, producer: Producer, topic: impl Into<Arc<str>>) -> Self {
        self.dead_letters = Some(DeadLetters {
            producer,
            topic: topic.into(),
            group: self.consumer.config().group_id.clone(),
        });
        self
    }

    /// Sets how long running handlers may finish at a revocation, before they are cancelled. The
    /// default is 30 s, and half of `max.poll.interval.ms` is the most.
    pub fn drain_timeout(mut self, timeout: Duration) -> Self {
        self.options = self.options.drain_timeout(timeout);
        self
    }

    /// Limits the time of a stop. Running handlers are cancelled after three quarters of it. The
    /// default is 25 s.
    pub fn stop_timeout(mut self, timeout: Duration) -> Self {
        self.stop_timeout = timeout;
        self
    }

    /// Handles records until `stop` ends. Then it lets the running handlers finish, commits and
    /// leaves the group. Dropping the future cancels the handlers, and commits in the background.
    ///
    /// # Errors
    /// - A record has failed for good and is no dead letter. The kind is [`ErrorKind::Usage`], and
    ///   the error holds a [`FailedRecord`].
    /// - The consumer cannot continue: it lacks a subscription or a permission, or a batch is damaged.
    /// - The stop had to cancel handlers, or its commit failed.
    /// - A run of batches was given another order than by partition.
    ///
    /// The run stops in the same way after the first two, and no commit passes a failed record.
    pub async fn until(self, stop: impl Future) -> Result<(), Error> {
        let stream_order = match (self.batch_records_max, self.order) {
            (None, order) => order,
            // The stream must hand out all records of a batch before any is acknowledged.
            (Some(_), Order::Partition) => Order::Unordered,
            (Some(_), Order::Key | Order::Unordered) => {
                let message = "run_batches always processes records in partition order; remove the call to \
                    ordered_by_key or unordered";
                return Err(Error::new(ErrorKind::Usage, message.to_owned()));
            }
        };

        // Only the first error that ends the run is kept.
        let (failed, mut failures) = mpsc::channel(1);
        let worker = Arc::new(Worker {
            handler: self.handler,
            batch_records_max: self.batch_records_max,
            control: self.control,
            slots: Arc::new(Semaphore::new(self.concurrency)),
            order: self.order,
            exclusion: Exclusion::of(self.consumer.config()),
            retries: self.retries,
            backoff: self.backoff,
            last_attempts: LastAttempts::new(self.concurrency),
            dead_letters: self.dead_letters,
            monitor: self.consumer.monitor(),
            failed,
        });

        // A stream would count the records that wait for a retry, so only the slots limit the calls.
        let options = self.options.ordered(stream_order).in_flight_max(usize::MAX);
        // The run takes its part of the memory that all runs of this process share.
        let allowance = PROCESS_BUDGET.join(self.memory_bytes);
        let mut partitions = self.consumer.into_partitions_with(options, Some(allowance));

        let mut tasks = JoinSet::new();
        let error = tokio::select! {
            biased;
            error = failures.recv() => error,
            _ = stop => None,
            error = serve(&mut partitions, &worker, &mut tasks) => Some(error),
        };

        // This waits for the running handlers, commits and leaves the group. A handler that is still running
        // afterwards is cancelled when `tasks` is dropped.
        let closed = partitions.close_within(self.stop_timeout).await;
        // A record may also fail for good while the run stops.
        let Some(error) = error.or_else(|| failures.try_recv().ok()) else {
            return Ok(closed?);
        };
        if let Err(unclosed) = closed {
            tracing::warn!("{unclosed}");
        }
        Err(error)
    }
}

impl IntoFuture for Run {
    type Output = Result<(), Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.until(std::future::pending::<()>()))
    }
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Run")
            .field("order", &self.order)
            .field("concurrency", &self.concurrency)
            .finish_non_exhaustive()
    }
}

/// Starts a task for each assigned partition. Returns the first error that waiting does not cure.
async fn serve(
    partitions: &mut Partitions,
    worker: &Arc<Worker>,
    tasks: &mut JoinSet<()>,
) -> Error {
    loop {
        match partitions.next().await {
            Ok(stream) => {
                while tasks.try_join_next().is_some() {}
                tasks.spawn(Arc::clone(worker).serve(stream).in_current_span());
            }
            Err(error) if passes(&error) && worker.control.is_paused() => {
                tracing::warn!("{error}; record processing is paused");
            }
            Err(error) if passes(&error) => tracing::warn!("{error}"),
            Err(error) => return error,
        }
    }
}

/// Returns whether all partitions go on after this error.
fn passes(error: &Error) -> bool {
    let waits_for_application = matches!(
        error.downcast_ref(),
        Some(ConsumeError::Partition { .. } | ConsumeError::Group { .. })
    );
    let is_passing = matches!(
        error.kind(),
        ErrorKind::Rebalanced | ErrorKind::Unavailable | ErrorKind::TimedOut
    );
    is_passing && !waits_for_application
}
