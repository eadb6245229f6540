//! The object sink's task: it collects each partition's records, and writes them when they are due.
//!
//! A draft is the records of one future file, and its shape is their schema. A partition's journal publishes its
//! files and its next offset in one atomic commit.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use klamm_connect_api::config::Config;
use klamm_connect_api::data::Value;
use klamm_connect_api::{
    Context, Error, Offsets, SinkRecord, SinkTask, SinkTaskContext, TopicPartition,
};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};

use super::columns::Columns;
use super::format::{Draft, Format};
use super::journal::Journal;
use super::schemas::Schemas;
use super::shape::Shape;
use super::{Destination, Layout, Plan};
use crate::blocking;

pub(crate) struct Task<L> {
    context: SinkTaskContext,
    store: Arc<dyn ObjectStore>,
    format: Format,
    layout: L,
    records_max: usize,
    wait_max: Duration,
    bytes_max: usize,
    schemas: Schemas,
    columns: Columns,
    journals: BTreeMap<TopicPartition, Journal>,
    buffers: BTreeMap<TopicPartition, Buffer>,
}

/// The records of one partition since its last commit.
struct Buffer {
    /// By folder.
    drafts: BTreeMap<String, Vec<Draft>>,
    /// The destination of the first record.
    first: Option<Destination>,
    since: Instant,
    next_offset: i64,
    records: usize,
    bytes: usize,
}

impl<L: Layout> SinkTask for Task<L> {
    async fn start(config: Config, context: SinkTaskContext) -> Result<Self, Error> {
        let (
            layout,
            Plan {
                location,
                format,
                wait_max,
            },
        ) = L::new(&config)?;
        let store = location.open().await?;
        Ok(Self {
            schemas: Schemas::new(&store, &context, format.is_parquet()),
            columns: Columns::new(&store, context.connector()),
            context,
            store,
            format,
            layout,
            records_max: config.get("flush.size")?,
            wait_max,
            bytes_max: config.get("buffer.bytes")?,
            journals: BTreeMap::new(),
            buffers: BTreeMap::new(),
        })
    }

    async fn open(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        for partition in partitions {
            let mut journal =
                Journal::recover(&self.store, self.context.connector(), partition).await?;
            journal.claim(self.context.topic_id(&partition.topic))?;
            self.context.seek(
                journal
                    .next_offset()
                    .map(|offset| (partition.clone(), offset)),
            );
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
            self.journals
                .get(&partition)?
                .next_offset()
                .map(|offset| (partition, offset))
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

impl<L: Layout> Task<L> {
    /// Buffers a record, and writes its partition if that has `flush.size` records.
    async fn add(&mut self, record: SinkRecord) -> Result<(), Error> {
        let partition = record.origin();
        // `None` is a tombstone that is skipped. An error is the record's fault, and is reported further down.
        let mut prepared = self.layout.place(&record).and_then(|place| {
            place
                .map(|place| Ok((place, self.format.prepare(&record.value)?)))
                .transpose()
        });

        // A field that the source has renamed gets the name that its column has in earlier files.
        if let Ok(Some((_, (shape @ Shape::Struct(_), value)))) = &mut prepared {
            self.columns.name(&record, shape, value).await?;
        }

        // `parts` says whether the record has to begin new files, as with a rotation by the records' times.
        let first = self
            .buffers
            .get(&partition)
            .and_then(|buffer| buffer.first.as_ref());
        if let (Some(first), Ok(Some((place, _)))) = (first, &prepared)
            && self.layout.parts(first, place)
        {
            self.write(&partition).await?;
        }

        let empty = || Buffer {
            drafts: BTreeMap::new(),
            first: None,
            since: Instant::now(),
            next_offset: 0,
            records: 0,
            bytes: 0,
        };
        let buffer = self.buffers.entry(partition.clone()).or_insert_with(empty);
        // The next commit also moves past records that are skipped or rejected.
        buffer.next_offset = record.offset + 1;
        match prepared {
            Ok(Some((place, (shape, value)))) => buffer.add(place, record.offset, shape, value),
            Ok(None) => {}
            Err(error) => self.context.reject(&record, error).await?,
        }

        if buffer.records >= self.records_max {
            self.write(&partition).await
        } else {
            Ok(())
        }
    }

    /// Returns a partition that has waited long enough, or the largest one if memory is short.
    fn next_due(&self) -> Option<TopicPartition> {
        let is_full = self
            .buffers
            .values()
            .map(|buffer| buffer.bytes)
            .sum::<usize>()
            > self.bytes_max;
        let due = self
            .buffers
            .iter()
            .filter(|(_, buffer)| is_full || buffer.since.elapsed() >= self.wait_max);
        due.max_by_key(|(_, buffer)| buffer.bytes)
            .map(|(partition, _)| partition.clone())
    }

    /// Encodes a partition's buffered records as files, and publishes them.
    ///
    /// No error here may be retriable, since the buffer is gone and a repeated `put` brings only its own records. The
    /// task fails instead, and the next one reads from the journal's offset.
    async fn write(&mut self, partition: &TopicPartition) -> Result<(), Error> {
        let (Some(buffer), Some(journal)) = (
            self.buffers.remove(partition),
            self.journals.get_mut(partition),
        ) else {
            return Err(Error::new(format!(
                "got records of {partition}, which is not assigned"
            )));
        };

        let mut files = Vec::new();
        for (folder, drafts) in buffer.drafts {
            for mut draft in drafts {
                if self.format.has_schema() {
                    // All files of a topic share one schema, and each folder begins with its topic.
                    let topic = folder.split('/').next().unwrap_or(&folder);
                    self.schemas.conform(topic, &mut draft).await?;
                }

                let name =
                    self.layout
                        .file_stem(partition, draft.first_offset, journal.next_number());
                let format = self.format.clone();
                let bytes = blocking(move || format.encode(&draft))
                    .await?
                    .context(format!("could not encode {name}"))?;
                files.push((
                    free_path(
                        &*self.store,
                        &format!("{folder}/{name}"),
                        &self.format.extension,
                    )
                    .await?,
                    bytes,
                ));
            }
        }

        journal.commit(Some(buffer.next_offset), files).await?;
        // The group's offset follows that of the journal, through `pre_commit`.
        self.context.request_commit();
        Ok(())
    }
}

/// Returns a path that no object has. Another connector, or this one before a reset, may have taken
/// the usual name, and publishing overwrites.
async fn free_path(store: &dyn ObjectStore, stem: &str, extension: &str) -> Result<String, Error> {
    let path = format!("{stem}{extension}");
    match store
        .head(&Path::parse(&path).context(format!("{path} is not a valid path"))?)
        .await
    {
        Err(object_store::Error::NotFound { .. }) => Ok(path),
        // If the store cannot tell, a name of its own is safe too.
        _ => Ok(format!(
            "{stem}+{:016x}{extension}",
            RandomState::new().hash_one(stem)
        )),
    }
}

impl Buffer {
    /// A record whose types contradict those of the files so far begins another file.
    fn add(&mut self, place: Destination, offset: i64, shape: Shape, value: Value) {
        self.first.get_or_insert_with(|| place.clone());
        self.records += 1;
        self.bytes += value.memory_size();
        let drafts = self.drafts.entry(place.folder).or_default();
        match drafts.iter_mut().rfind(|draft| draft.shape.admits(&shape)) {
            Some(draft) => {
                draft.shape.merge(shape);
                draft.values.push(value);
            }
            None => drafts.push(Draft {
                first_offset: offset,
                shape,
                values: vec![value],
            }),
        }
    }
}
