//! The object sink: files of JSON lines, Avro or Parquet in S3 or a local folder, with each record exactly
//! once.
//!
//! Records wait in memory, by partition. The store itself says where a partition continues (`journal.rs`), so
//! any error simply fails the task: the restart reads the lost buffers from the topic again.

#[cfg(feature = "avro")]
mod avro;
mod folders;
mod format;
mod journal;
#[cfg(feature = "parquet")]
mod parquet;
mod schemas;
mod shape;
mod store;

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use klamm_connect_api::config::{Config, ConfigDef, Report, Setting, Settings};
use klamm_connect_api::data::Value;
use klamm_connect_api::{
    Context, Error, Offsets, SinkConnector, SinkConnectorContext, SinkRecord, SinkTask, SinkTaskContext,
    TopicPartition,
};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};

use self::folders::Folders;
use self::format::{Draft, Format};
use self::journal::Journal;
use self::schemas::Schemas;
use self::shape::Shape;
use self::store::Location;
use crate::blocking;

pub(crate) struct ObjectSink(Config);

impl SinkConnector for ObjectSink {
    type Task = ObjectTask;

    fn config() -> ConfigDef {
        Location::config()
            .define(
                Setting::string("format")
                    .default("json")
                    .one_of(&["json", "avro", "parquet"])
                    .doc("json, avro or parquet."),
            )
            .and(Folders::config())
            .define(
                Setting::int("flush.size")
                    .default("100000")
                    .at_least(1)
                    .doc("A partition is written when so many records wait."),
            )
            .define(
                Setting::long("rotate.interval.ms")
                    .default("60000")
                    .at_least(1)
                    .doc("The longest time that a record waits."),
            )
            .define(
                Setting::long("buffer.bytes")
                    .default("67108864")
                    .at_least(1)
                    .doc("Memory for the waiting records of a task."),
            )
    }

    async fn start(config: Config, _: SinkConnectorContext) -> Result<Self, Error> {
        Ok(Self(config))
    }

    async fn task_configs(&self, max_tasks: usize) -> Result<Vec<Settings>, Error> {
        Ok(vec![self.0.settings().clone(); max_tasks])
    }

    async fn validate(settings: &Settings, report: &mut Report) {
        report.check_with(Self::config(), settings, |config| {
            Location::new(config).and(Format::new(config)).and(Folders::new(config))
        });
    }

    async fn alter_offsets(
        settings: &Settings,
        offsets: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> Result<bool, Error> {
        let config = Config::new(Self::config(), settings.clone())?;
        let (store, connector) = (Location::new(&config)?.open().await?, config.get::<String>("name")?);
        for (partition, offset) in offsets {
            Journal::recover(&store, &connector, partition).await?.commit(*offset, Vec::new()).await?;
        }
        Ok(true)
    }

    async fn reset_offsets(settings: &Settings) -> Result<(), Error> {
        let config = Config::new(Self::config(), settings.clone())?;
        let (store, connector) = (Location::new(&config)?.open().await?, config.get::<String>("name")?);
        Journal::reset_all(&store, &connector).await
    }
}

pub(crate) struct ObjectTask {
    context: SinkTaskContext,
    store: Arc<dyn ObjectStore>,
    format: Format,
    folders: Folders,
    records_max: usize,
    wait_max: Duration,
    bytes_max: usize,
    schemas: Schemas,
    journals: BTreeMap<TopicPartition, Journal>,
    buffers: BTreeMap<TopicPartition, Buffer>,
}

/// The records of one partition since its last commit.
struct Buffer {
    /// By folder.
    drafts: BTreeMap<String, Vec<Draft>>,
    since: Instant,
    next_offset: i64,
    records: usize,
    bytes: usize,
}

impl SinkTask for ObjectTask {
    async fn start(config: Config, context: SinkTaskContext) -> Result<Self, Error> {
        let store = Location::new(&config)?.open().await?;
        Ok(Self {
            schemas: Schemas::new(&store, &context),
            context,
            store,
            format: Format::new(&config)?,
            folders: Folders::new(&config)?,
            records_max: config.get("flush.size")?,
            wait_max: config.get("rotate.interval.ms")?,
            bytes_max: config.get("buffer.bytes")?,
            journals: BTreeMap::new(),
            buffers: BTreeMap::new(),
        })
    }

    async fn open(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        for partition in partitions {
            let mut journal = Journal::recover(&self.store, self.context.connector(), partition).await?;
            journal.claim(self.context.topic_id(&partition.topic))?;
            self.context.seek(journal.next_offset().map(|offset| (partition.clone(), offset)));
            self.journals.insert(partition.clone(), journal);
        }
        Ok(())
    }

    async fn put(&mut self, records: Vec<SinkRecord>) -> Result<(), Error> {
        for record in records {
            self.add(record).await?;
        }
        while let Some(partition) = self.next_due() {
            self.write(&partition).await?;
        }
        Ok(())
    }

    async fn pre_commit(&mut self, offsets: Offsets) -> Result<Offsets, Error> {
        let stored = offsets.into_keys().filter_map(|partition| {
            self.journals.get(&partition)?.next_offset().map(|offset| (partition, offset))
        });
        Ok(stored.collect())
    }

    async fn close(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        for partition in partitions {
            self.journals.remove(partition);
            self.buffers.remove(partition);
        }
        Ok(())
    }
}

impl ObjectTask {
    async fn add(&mut self, record: SinkRecord) -> Result<(), Error> {
        let partition = record.origin();
        let empty = || Buffer {
            drafts: BTreeMap::new(),
            since: Instant::now(),
            next_offset: 0,
            records: 0,
            bytes: 0,
        };
        let buffer = self.buffers.entry(partition.clone()).or_insert_with(empty);
        buffer.next_offset = record.offset + 1;
        if record.value.value.is_null() {
            return Ok(());
        }
        match self.folders.of(&record).and_then(|folder| Ok((folder, self.format.prepare(&record.value)?))) {
            Ok((folder, (shape, value))) => buffer.add(folder, record.offset, shape, value),
            Err(error) => self.context.reject(&record, error).await?,
        }
        if buffer.records >= self.records_max { self.write(&partition).await } else { Ok(()) }
    }

    /// Returns a partition that has waited long enough, or the largest one if memory is short.
    fn next_due(&self) -> Option<TopicPartition> {
        let is_full = self.buffers.values().map(|buffer| buffer.bytes).sum::<usize>() > self.bytes_max;
        let due =
            self.buffers.iter().filter(|(_, buffer)| is_full || buffer.since.elapsed() >= self.wait_max);
        due.max_by_key(|(_, buffer)| buffer.bytes).map(|(partition, _)| partition.clone())
    }

    async fn write(&mut self, partition: &TopicPartition) -> Result<(), Error> {
        let (Some(buffer), Some(journal)) =
            (self.buffers.remove(partition), self.journals.get_mut(partition))
        else {
            return Err(Error::new(format!("got records of {partition}, which is not assigned")));
        };
        let (format, mut files) = (self.format, Vec::new());
        for (folder, drafts) in buffer.drafts {
            for mut draft in drafts {
                if format != Format::Json {
                    self.schemas
                        .conform(folder.split('/').next().unwrap_or(&folder), &mut draft.shape)
                        .await?;
                }
                // With the commit's number, a reset of offsets cannot overwrite an older file.
                let name = format!(
                    "{}+{}+{:010}+{}",
                    partition.topic,
                    partition.partition,
                    draft.first_offset,
                    journal.next_number()
                );
                let bytes = blocking(move || format.encode(&draft))
                    .await?
                    .context(format!("could not encode {name}"))?;
                files.push((free_path(&*self.store, &format!("{folder}/{name}"), format).await?, bytes));
            }
        }
        journal.commit(Some(buffer.next_offset), files).await?;
        self.context.request_commit();
        Ok(())
    }
}

/// Another connector with this store counts its commits from 1 too, and publishing overwrites.
async fn free_path(store: &dyn ObjectStore, stem: &str, format: Format) -> Result<String, Error> {
    let path = format!("{stem}.{}", format.extension());
    match store.head(&Path::parse(&path).context(format!("{path} is no path"))?).await {
        Err(object_store::Error::NotFound { .. }) => Ok(path),
        // If the store cannot tell, a name of its own is safe too.
        _ => Ok(format!("{stem}+{:016x}.{}", RandomState::new().hash_one(stem), format.extension())),
    }
}

impl Buffer {
    /// A record whose types contradict those of the files so far begins another file.
    fn add(&mut self, folder: String, offset: i64, shape: Shape, value: Value) {
        self.records += 1;
        self.bytes += value.memory_size();
        let drafts = self.drafts.entry(folder).or_default();
        match drafts.iter_mut().rfind(|draft| draft.shape.admits(&shape)) {
            Some(draft) => {
                draft.shape.merge(shape);
                draft.values.push(value);
            }
            None => drafts.push(Draft { first_offset: offset, shape, values: vec![value] }),
        }
    }
}
