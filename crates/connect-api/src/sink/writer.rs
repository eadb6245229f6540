//! Runs a [`Writer`] as a sink connector, with batches, retries and the dead-letter queue.

use std::marker::PhantomData;
use std::time::Duration;

use klamm_client::unstable::Backoff;

use crate::config::{Config, ConfigDef, Report, Setting, Settings};
use crate::limits::{BACKOFF_MAX, WRITE_BYTES};
use crate::{
    Error, Offsets, Problem, SinkConnector, SinkConnectorContext, SinkRecord, SinkTask,
    SinkTaskContext, TopicPartition,
};

/// A sink that writes one batch at a time. Register it with [`Plugin::writer`](crate::Plugin::writer); the
/// [crate's example](crate) has one.
///
/// Its connector has the settings `batch.size`, `write.timeout.ms`, `max.retries` and `retry.backoff.ms`, which
/// [`Writer::config`] may define with other defaults. An offset is committed only if the records before it are durable or were reported. The kind of an error
/// decides what follows:
///
/// | Error | Consequence |
/// |---|---|
/// | [retriable](Error::retriable) | the batch is repeated with back-off; after `max.retries` the task fails, so that its status shows why |
/// | [data](Error::data) | the batch is halved until the bad record is alone, and that one is reported |
/// | other | the task fails |
pub trait Writer: Sized + Send + 'static {
    /// The most tasks that may write at once.
    const TASKS_MAX: usize = usize::MAX;

    /// Returns the settings that the connector accepts, besides those that Connect has for every
    /// connector.
    fn config() -> ConfigDef;

    /// Checks the settings. Validation calls it too, so it changes nothing and connects to nothing.
    fn new(config: &Config) -> Result<Self, Error>;

    /// Inspects the other system for `klamm connect validate`, and changes nothing there.
    fn check(self) -> impl Future<Output = Result<Vec<Problem>, Error>> + Send {
        async { Ok(Vec::new()) }
    }

    /// Hands over the task's context before `connect`, for a writer that sets warnings.
    fn attach(&mut self, _context: &SinkTaskContext) {}

    /// Connects when the task starts, so that a wrong password shows before the first record.
    fn connect(&mut self) -> impl Future<Output = Result<(), Error>> + Send {
        async { Ok(()) }
    }

    /// Writes the records durably and in order. After a data error, writing them again must do no harm.
    ///
    /// The future is dropped after `write.timeout.ms`, and the batch is repeated. What the dropped write has
    /// sent may still take effect, so fence it where a late write could replace a newer one.
    /// [`SinkTaskContext::confirm_assignment`] extends such a fence to a worker that was paused and replaced.
    fn write(&mut self, records: &[SinkRecord]) -> impl Future<Output = Result<(), Error>> + Send;
}

/// The connector that runs a [`Writer`].
pub struct WriterConnector<W>(Config, PhantomData<fn() -> W>);

impl<W: Writer> SinkConnector for WriterConnector<W> {
    type Task = WriterTask<W>;

    fn config() -> ConfigDef {
        // Defining the writer's own settings again lets their defaults replace the common ones.
        with_common_settings(W::config()).and(W::config())
    }

    async fn start(config: Config, _: SinkConnectorContext) -> Result<Self, Error> {
        Ok(Self(config, PhantomData))
    }

    async fn task_configs(&self, max_tasks: usize) -> Result<Vec<Settings>, Error> {
        Ok(vec![self.0.settings().clone(); max_tasks.min(W::TASKS_MAX)])
    }

    async fn validate(settings: &Settings, report: &mut Report) {
        report.check_with(Self::config(), settings, W::new);
    }

    async fn check(config: Config) -> Result<Vec<Problem>, Error> {
        W::new(&config)?.check().await
    }
}

/// Adds the settings that every writer has. It is not generic, so that it is compiled once.
fn with_common_settings(definition: ConfigDef) -> ConfigDef {
    definition
        .define(
            Setting::int("batch.size")
                .default("1000")
                .at_least(1)
                .doc("The maximum number of records per write."),
        )
        .define(
            Setting::long("write.timeout.ms")
                .default("60000")
                .at_least(1)
                .doc("The timeout for one write."),
        )
        .define(
            Setting::int("max.retries")
                .default("5")
                .at_least(0)
                .doc("Retries before the task fails."),
        )
        .define(
            Setting::long("retry.backoff.ms")
                .default("500")
                .at_least(1)
                .doc("The initial retry backoff, which doubles after each retry."),
        )
}

/// The task that runs a [`Writer`]. Tests can start it and put records as a worker does.
pub struct WriterTask<W> {
    writer: W,
    state: TaskState,
}

/// The part of a task that does not depend on the type of its writer, so that its code is compiled once.
struct TaskState {
    context: SinkTaskContext,
    batch_size: usize,
    timeout: Duration,
    backoff: Duration,
    retries_max: u32,
    retries: u32,
    /// The progress of a `put` that failed halfway. A retry skips these records.
    written: Offsets,
    /// A final error halfway through a `put`, with the first offsets that are not written. The next `put`
    /// returns it, so that the records before it can be committed. Otherwise each restart of the task would
    /// write them again.
    failure: Option<(Error, Offsets)>,
}

impl<W: Writer> SinkTask for WriterTask<W> {
    async fn start(config: Config, context: SinkTaskContext) -> Result<Self, Error> {
        let mut writer = W::new(&config)?;
        writer.attach(&context);
        writer.connect().await?;

        let state = TaskState::new(&config, context)?;
        Ok(Self { writer, state })
    }

    async fn put(&mut self, mut records: Vec<SinkRecord>) -> Result<(), Error> {
        self.state.resume(&mut records)?;

        let mut rest = records.as_slice();
        if let Err(error) = self.write_all(&mut rest).await {
            let done = &records[..records.len() - rest.len()];
            self.state.note_failure(error, done, rest)?;
        }

        self.state.written.clear();
        Ok(())
    }

    async fn pre_commit(&mut self, mut offsets: Offsets) -> Result<Offsets, Error> {
        if let Some((_, unwritten)) = &self.state.failure {
            offsets.extend(unwritten.clone());
        }
        Ok(offsets)
    }

    async fn close(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        self.state
            .written
            .retain(|partition, _| !partitions.contains(partition));
        Ok(())
    }
}

impl<W: Writer> WriterTask<W> {
    /// Leaves in `rest` the records that are not written.
    async fn write_all(&mut self, rest: &mut &[SinkRecord]) -> Result<(), Error> {
        let Self { writer, state } = self;
        let mut count = state.batch_size;
        while !rest.is_empty() {
            let batch = first_batch(rest, count);
            let late =
                |_| Error::retriable("the destination did not respond within write.timeout.ms");
            match tokio::time::timeout(state.timeout, writer.write(batch))
                .await
                .map_err(late)?
            {
                Ok(()) => count = state.batch_size.min(count * 2),
                Err(error) if !error.is_data() => return Err(error),
                Err(error) if batch.len() == 1 => state.context.reject(&batch[0], error).await?,
                Err(_) => {
                    count = batch.len() / 2;
                    continue;
                }
            }

            state.retries = 0;
            *rest = &rest[batch.len()..];
        }
        Ok(())
    }
}

impl TaskState {
    fn new(config: &Config, context: SinkTaskContext) -> Result<Self, Error> {
        Ok(Self {
            context,
            batch_size: config.get("batch.size")?,
            timeout: config.get("write.timeout.ms")?,
            backoff: config.get("retry.backoff.ms")?,
            retries_max: config.get("max.retries")?,
            retries: 0,
            written: Offsets::new(),
            failure: None,
        })
    }

    /// Removes the records that an earlier `put` has written, or returns the error that it has put off.
    fn resume(&self, records: &mut Vec<SinkRecord>) -> Result<(), Error> {
        if let Some((error, _)) = &self.failure {
            return Err(error.clone());
        }

        // A retry brings the same records again. `origin` is the partition that a record was consumed from.
        records.retain(|record| {
            self.written
                .get(&record.origin())
                .is_none_or(|next| record.offset >= *next)
        });
        Ok(())
    }

    /// Notes how far a failed `put` has come. Returns its error, unless that is put off.
    fn note_failure(
        &mut self,
        error: Error,
        done: &[SinkRecord],
        rest: &[SinkRecord],
    ) -> Result<(), Error> {
        self.written.extend(
            done.iter()
                .map(|record| (record.origin(), record.offset + 1)),
        );

        let error = self.count_retry(error);
        // A final error is put off until the next `put` only if there is progress to commit first.
        if error.is_retriable() || self.written.is_empty() {
            return Err(error);
        }

        let mut unwritten = Offsets::new();
        for record in rest {
            unwritten.entry(record.origin()).or_insert(record.offset);
        }
        self.failure = Some((error, unwritten));
        Ok(())
    }

    /// Tells the worker how long to pause before a retry. After `max.retries` it makes the error final instead.
    fn count_retry(&mut self, error: Error) -> Error {
        if !error.is_retriable() {
            return error;
        }
        if self.retries >= self.retries_max {
            return Error::new(format!("{error} (after {} retries)", self.retries))
                .retry_after(error.wait());
        }

        let pause = Backoff::new(self.backoff, BACKOFF_MAX).pause_after(self.retries);
        self.context.retry_after(pause.max(error.wait()));
        self.retries += 1;
        error
    }
}

/// Returns the leading records that fit into one write, and at least one record.
fn first_batch(records: &[SinkRecord], count_max: usize) -> &[SinkRecord] {
    let mut bytes = 0;
    let mut count = 0;
    for record in records.iter().take(count_max) {
        bytes += record.value.value.memory_size();
        if bytes > WRITE_BYTES {
            break;
        }
        count += 1;
    }
    &records[..count.max(1)]
}
