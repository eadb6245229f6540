//! Runs a [`Reader`] as a source connector with one task.
//!
//! The worker may cancel a `poll` at any time. A reader therefore runs in a tokio task of its own and hands
//! its batches over through a bounded channel. It learns of progress by counts, since the worker acknowledges
//! records in order.

use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::gauges::{ReaderMetrics, SourceGauges};
use crate::config::{Config, ConfigDef, Report, Settings};
use crate::limits::BATCHES_AHEAD;
use crate::{
    Context, Error, MetricSource, Problem, RecordMetadata, SourceConnector, SourceConnectorContext,
    SourceRecord, SourceTask, SourceTaskContext,
};

/// An idle `poll` returns after this time, so that the worker can commit.
const IDLE: Duration = Duration::from_secs(1);

/// A source that is a plain loop: it reads, and sends what it has read to an [`Outbox`].
///
/// Unlike [`SourceTask::poll`], `run` is cancelled only when the task stops, so it may hold records across an
/// `await`. The connector has one task. Register it with [`Plugin::reader`](crate::Plugin::reader); the
/// [crate's example](crate) is one.
pub trait Reader: Sized + Send + 'static {
    /// Returns the settings that the connector accepts, besides those that Connect has for every
    /// connector.
    fn config() -> ConfigDef;

    /// Checks the settings. Validation calls it too, so it changes nothing and connects to nothing.
    fn new(config: &Config) -> Result<Self, Error>;

    /// Inspects the other system for `klamm connect validate`, and changes nothing there.
    fn check(self) -> impl Future<Output = Result<Vec<Problem>, Error>> + Send {
        async { Ok(Vec::new()) }
    }

    /// Whether the source offsets say exactly where to resume.
    fn is_resumable(_settings: &Settings) -> bool {
        true
    }

    /// Reads from the stored offsets on. An error fails the task after the batches that were sent before it.
    fn run(
        self,
        context: SourceTaskContext,
        outbox: Outbox,
    ) -> impl Future<Output = Result<(), Error>> + Send;
}

/// The channel through which a reader sends records to the worker.
///
/// Progress is reported in counts of records, since the worker acknowledges them in the order of
/// sending.
pub struct Outbox {
    batches: mpsc::Sender<Vec<SourceRecord>>,
    sent: u64,
    delivered: watch::Receiver<u64>,
    awaited: Arc<AtomicU64>,
    stored: watch::Receiver<u64>,
    gauges: SourceGauges,
}

impl Outbox {
    /// Returns how many records were sent.
    pub fn sent(&self) -> u64 {
        self.sent
    }

    /// Returns how many of the sent records have their source offsets stored. The source may forget them.
    pub fn stored(&self) -> u64 {
        *self.stored.borrow()
    }

    /// Returns a future that waits until the records sent so far are in their topics, or were dropped by a
    /// transform. It does not borrow the outbox, and fails if the task stops first.
    pub fn delivery(&self) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        let sent = self.sent;
        let mut delivered = self.delivered.clone();
        self.awaited.store(sent, Ordering::Relaxed);
        async move {
            // After the task's end, `wait_for` overlooks a count that was not announced.
            drop(delivered.wait_for(|count| *count >= sent).await);
            if *delivered.borrow() >= sent {
                Ok(())
            } else {
                Err(stopping())
            }
        }
    }

    /// Waits for room and sends the records as one batch. It fails if the task is stopping. If it is
    /// cancelled, nothing was sent.
    pub async fn send(&mut self, records: Vec<SourceRecord>) -> Result<(), Error> {
        let count = records.len() as u64;
        if count > 0 {
            self.batches.send(records).await.map_err(|_| stopping())?;
            self.sent += count;
        }
        Ok(())
    }

    /// Waits until the offsets of all sent records are stored, and asks the worker to commit them early.
    #[doc(hidden)]
    pub async fn store(&mut self) -> Result<(), Error> {
        // A commit has only the records that were delivered before it, so more than one may be needed.
        while *self.stored.borrow_and_update() < self.sent {
            self.gauges.want_commit();
            self.stored.changed().await.map_err(|_| stopping())?;
        }
        Ok(())
    }

    /// Waits until `send` would not wait.
    pub async fn ready(&self) {
        drop(self.batches.reserve().await);
    }
}

fn stopping() -> Error {
    Error::new("the task is stopping")
}

/// The connector that runs a [`Reader`].
pub struct ReaderConnector<R>(Config, PhantomData<fn() -> R>);

impl<R: Reader> SourceConnector for ReaderConnector<R> {
    type Task = ReaderTask<R>;

    fn config() -> ConfigDef {
        R::config()
    }

    async fn start(config: Config, _: SourceConnectorContext) -> Result<Self, Error> {
        Ok(Self(config, PhantomData))
    }

    async fn task_configs(&self, _: usize) -> Result<Vec<Settings>, Error> {
        Ok(vec![self.0.settings().clone()])
    }

    async fn validate(settings: &Settings, report: &mut Report) {
        report.check_with(R::config(), settings, R::new);
    }

    async fn check(config: Config) -> Result<Vec<Problem>, Error> {
        R::new(&config)?.check().await
    }

    fn exactly_once_support(settings: &Settings) -> Option<bool> {
        Some(R::is_resumable(settings))
    }
}

/// The task that runs a [`Reader`]. Tests can start and poll it as a worker does.
pub struct ReaderTask<R> {
    batches: mpsc::Receiver<Vec<SourceRecord>>,
    delivered: watch::Sender<u64>,
    /// The highest count that the reader has waited for. Higher ones wake nobody, and are not announced. It is set
    /// before `delivered` is read, and read under its lock, so no waiter misses its count.
    awaited: Arc<AtomicU64>,
    stored: watch::Sender<u64>,
    /// A set of one, which aborts the reader when it is dropped.
    running: JoinSet<Result<(), Error>>,
    metrics: Arc<ReaderMetrics>,
    reader: PhantomData<R>,
}

impl<R: Reader> SourceTask for ReaderTask<R> {
    async fn start(config: Config, context: SourceTaskContext) -> Result<Self, Error> {
        let (sender, batches) = mpsc::channel(BATCHES_AHEAD);
        // Both count records: those that the worker has acknowledged, and those whose source offsets it has stored.
        let delivered = watch::Sender::new(0);
        let stored = watch::Sender::new(0);
        let awaited = Arc::default();
        let outbox = Outbox {
            batches: sender,
            sent: 0,
            delivered: delivered.subscribe(),
            awaited: Arc::clone(&awaited),
            stored: stored.subscribe(),
            gauges: context.gauges().clone(),
        };

        let metrics = Arc::new(ReaderMetrics {
            connector: context.connector().to_owned(),
            task: context.task().to_string(),
            gauges: context.gauges().clone(),
        });

        // Collecting the future into the set spawns it.
        let running = JoinSet::from_iter([R::new(&config)?.run(context, outbox)]);
        Ok(Self {
            batches,
            delivered,
            awaited,
            stored,
            running,
            metrics,
            reader: PhantomData,
        })
    }

    async fn poll(&mut self) -> Result<Vec<SourceRecord>, Error> {
        tokio::select! {
            biased;
            Some(batch) = self.batches.recv() => Ok(batch),
            Some(ended) = self.running.join_next() => match ended.context("the reader panicked")? {
                // Only a restart of the task can retry.
                Err(error) if error.is_retriable() => Err(Error::new(error.to_string()).retry_after(error.wait())),
                ended => ended.map(|()| Vec::new()),
            },
            () = tokio::time::sleep(IDLE) => Ok(Vec::new()),
        }
    }

    fn commit_record(&mut self, _: &SourceRecord, _: Option<RecordMetadata>) {
        self.delivered.send_if_modified(|count| {
            *count += 1;
            *count <= self.awaited.load(Ordering::Relaxed)
        });
    }

    fn metrics(&self) -> Option<Arc<dyn MetricSource>> {
        Some(self.metrics.clone())
    }

    async fn commit(&mut self) -> Result<(), Error> {
        self.stored.send_replace(*self.delivered.borrow());
        Ok(())
    }

    async fn stop(&mut self) {
        self.running.shutdown().await;
    }
}
