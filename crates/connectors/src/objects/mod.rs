//! The object sink: files of JSON lines, Avro or Parquet in S3 or a local folder, with each record exactly
//! once.
//!
//! Records wait in memory, by partition. The store itself says where a partition continues (`journal.rs`), so
//! any error simply fails the task: the restart reads the lost buffers from the topic again. A [`Layout`] names
//! the settings and the files: `own.rs` for the short names, `confluent.rs` for Confluent's class name.

#[cfg(feature = "avro")]
mod avro;
mod aws;
mod columns;
mod confluent;
mod fitting;
mod folders;
mod format;
mod journal;
mod own;
#[cfg(feature = "parquet")]
mod parquet;
mod partitioner;
mod schemas;
mod shape;
mod store;
mod task;

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::time::Duration;

use klamm_connect_api::config::{Config, ConfigDef, Report, Setting, Settings};
use klamm_connect_api::{
    Error, Problem, SinkConnector, SinkConnectorContext, SinkRecord, TopicPartition,
};

use self::format::Format;
use self::journal::Journal;
use self::store::Location;
use self::task::Task;

pub(crate) type ObjectSink = Connector<own::Own>;
pub(crate) type S3Sink = Connector<confluent::Confluent>;

/// The settings of a sink, and the names of its files.
pub(crate) trait Layout: Sized + Send + Sync + 'static {
    fn config() -> ConfigDef;

    /// Checks the settings, and connects to nothing.
    fn new(config: &Config) -> Result<(Self, Plan), Error>;

    /// Returns where a record goes. `None` skips the record.
    fn place(&self, record: &SinkRecord) -> Result<Option<Destination>, Error>;

    /// Returns a file's name without its extension.
    fn file_stem(&self, partition: &TopicPartition, first_offset: i64, commit: u64) -> String;

    /// Whether the files that began with the record `first` must be written before the record
    /// `next` is added.
    fn parts(&self, _first: &Destination, _next: &Destination) -> bool {
        false
    }
}

/// The store and the format of the files, and the longest time that a record waits for its file.
pub(crate) struct Plan {
    location: Location,
    format: Format,
    wait_max: Duration,
}

/// The folder of a record.
#[derive(Clone)]
pub(crate) struct Destination {
    /// It begins with the topic.
    folder: String,
    /// The time that chose the folder, if the layout divides files by it.
    time_ms: Option<i64>,
}

pub(crate) struct Connector<L>(Config, PhantomData<L>);

impl<L: Layout> SinkConnector for Connector<L> {
    type Task = Task<L>;

    fn config() -> ConfigDef {
        let memory = Setting::long("buffer.bytes")
            .default("67108864")
            .at_least(1);
        L::config().define(memory.doc("Memory for the buffered records of a task."))
    }

    async fn start(config: Config, _: SinkConnectorContext) -> Result<Self, Error> {
        Ok(Self(config, PhantomData))
    }

    async fn task_configs(&self, max_tasks: usize) -> Result<Vec<Settings>, Error> {
        Ok(vec![self.0.settings().clone(); max_tasks])
    }

    async fn validate(settings: &Settings, report: &mut Report) {
        report.check_with(Self::config(), settings, L::new);
    }

    async fn check(config: Config) -> Result<Vec<Problem>, Error> {
        let (_, plan) = L::new(&config)?;
        plan.location.check().await?;
        Ok(Vec::new())
    }

    async fn alter_offsets(
        settings: &Settings,
        offsets: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> Result<bool, Error> {
        let config = Config::new(Self::config(), settings.clone())?;
        let (_, plan) = L::new(&config)?;
        let store = plan.location.open().await?;
        let connector = config.get::<String>("name")?;

        for (partition, offset) in offsets {
            Journal::recover(&store, &connector, partition)
                .await?
                .commit(*offset, Vec::new())
                .await?;
        }
        Ok(true)
    }

    async fn reset_offsets(settings: &Settings) -> Result<(), Error> {
        let config = Config::new(Self::config(), settings.clone())?;
        let (_, plan) = L::new(&config)?;
        let store = plan.location.open().await?;
        let connector = config.get::<String>("name")?;
        Journal::reset_all(&store, &connector).await
    }
}
