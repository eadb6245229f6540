//! Runs a [`Reader`] as a source connector with one task.
//!
//! The worker may cancel a `poll` at any time. A reader therefore runs in a tokio task of its own and hands
//! its batches over through a bounded channel. It learns of progress by counts, since the worker acknowledges
//! records in order.

use std::marker::PhantomData;
use std::time::Duration;

use klamm_connect::config::{Config, ConfigDef, Report, Settings};
use klamm_connect::{
    Context, Error, RecordMetadata, SourceConnector, SourceConnectorContext, SourceRecord, SourceTask,
    SourceTaskContext,
};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::limits::BATCHES_AHEAD;

/// An idle `poll` returns after this time, so that the worker can commit.
const IDLE: Duration = Duration::from_secs(1);

pub(crate) trait Reader: Sized + Send + 'static {
    fn config() -> ConfigDef;

    /// Checks the settings. Validation calls it too, so it changes nothing and connects to nothing.
    fn new(config: &Config) -> Result<Self, Error>;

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

/// A reader's way to the worker.
pub(crate) struct Outbox {
    batches: mpsc::Sender<Vec<SourceRecord>>,
    /// Records that were sent.
    pub(crate) sent: u64,
    /// Records that are in their topics.
    pub(crate) delivered: watch::Receiver<u64>,
    /// Records whose source offsets are stored.
    pub(crate) stored: watch::Receiver<u64>,
}

impl Outbox {
    /// Waits for room and sends the records as one batch.
    pub(crate) async fn send(&mut self, records: Vec<SourceRecord>) -> Result<(), Error> {
        let count = records.len() as u64;
        if count > 0 {
            self.batches.send(records).await.map_err(|_| Error::new("the task is stopping"))?;
            self.sent += count;
        }
        Ok(())
    }

    /// Waits until `send` would not wait.
    pub(crate) async fn ready(&self) {
        drop(self.batches.reserve().await);
    }
}

pub(crate) struct Source<R>(Config, PhantomData<fn() -> R>);

impl<R: Reader> SourceConnector for Source<R> {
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
        crate::validate(R::config(), settings, report, R::new);
    }

    fn exactly_once_support(settings: &Settings) -> Option<bool> {
        Some(R::is_resumable(settings))
    }
}

pub(crate) struct ReaderTask<R> {
    batches: mpsc::Receiver<Vec<SourceRecord>>,
    delivered: watch::Sender<u64>,
    stored: watch::Sender<u64>,
    /// A set of one, which aborts the reader when it is dropped.
    running: JoinSet<Result<(), Error>>,
    reader: PhantomData<R>,
}

impl<R: Reader> SourceTask for ReaderTask<R> {
    async fn start(config: Config, context: SourceTaskContext) -> Result<Self, Error> {
        let (sender, batches) = mpsc::channel(BATCHES_AHEAD);
        let (delivered, stored) = (watch::Sender::new(0), watch::Sender::new(0));
        let outbox =
            Outbox { batches: sender, sent: 0, delivered: delivered.subscribe(), stored: stored.subscribe() };
        let running = JoinSet::from_iter([R::new(&config)?.run(context, outbox)]);
        Ok(Self { batches, delivered, stored, running, reader: PhantomData })
    }

    async fn poll(&mut self) -> Result<Vec<SourceRecord>, Error> {
        tokio::select! {
            biased;
            Some(batch) = self.batches.recv() => Ok(batch),
            Some(ended) = self.running.join_next() => match ended.context("the reader panicked")? {
                // Only a restart of the task can retry.
                Err(error) if error.is_retriable() => Err(Error::new(error.to_string())),
                ended => ended.map(|()| Vec::new()),
            },
            () = tokio::time::sleep(IDLE) => Ok(Vec::new()),
        }
    }

    fn commit_record(&mut self, _: &SourceRecord, _: Option<RecordMetadata>) {
        self.delivered.send_modify(|count| *count += 1);
    }

    async fn commit(&mut self) -> Result<(), Error> {
        self.stored.send_replace(*self.delivered.borrow());
        Ok(())
    }

    async fn stop(&mut self) {
        self.running.shutdown().await;
    }
}

/// Replaces the characters that a topic's name cannot have by underscores.
pub(crate) fn topic_name(name: &str) -> String {
    name.replace(|c: char| !c.is_ascii_alphanumeric() && !".-".contains(c), "_")
}
