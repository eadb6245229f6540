//! Where records enter a task: one queue for each partition that a source reads.
//!
//! The first record of a queue is read ahead, since its timestamp decides which queue is next. What
//! cannot be read is skipped or fails the task, as the deserialization handler says.

use std::collections::VecDeque;
use std::sync::Arc;

use super::failure;
use super::flow::Flow;
use super::graph::{Source, TaskGraph};
use crate::config::TimeLimits;
use crate::error::{BoxError, OperatorError, ProcessResult, SerdeError};
use crate::record::{Headers, Record};
use crate::serde::{SerdeContext, SharedSerde, to_bytes};
use crate::task::state::{Blob, StoreBuilder, StoreKind};

/// A record as it was read from a topic.
#[derive(Clone, Debug)]
pub(crate) struct RawRecord {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
    /// The timestamp.
    pub timestamp: i64,
    /// The key.
    pub key: Option<Blob>,
    /// The value.
    pub value: Option<Blob>,
    /// The headers.
    pub headers: Headers,
}

/// Gives a record its timestamp, from the record and the highest valid timestamp of its partition
/// (−1: none yet). A negative answer skips the record.
pub type TimestampFn<K, V> = Arc<dyn Fn(&Record<'_, K, V>, i64) -> i64 + Send + Sync>;

/// What to do about a record's timestamp.
pub enum TimestampExtractor<K, V> {
    /// Fail on records without a valid timestamp.
    FailOnInvalid,
    /// Skip them.
    SkipInvalid,
    /// Give them the highest timestamp of their partition so far.
    UsePartitionTime,
    /// Ignore timestamps, and take the time at which a record is processed.
    WallClock,
    /// Ask this function.
    Custom(TimestampFn<K, V>),
}

impl<K, V> Clone for TimestampExtractor<K, V> {
    fn clone(&self) -> Self {
        match self {
            Self::FailOnInvalid => Self::FailOnInvalid,
            Self::SkipInvalid => Self::SkipInvalid,
            Self::UsePartitionTime => Self::UsePartitionTime,
            Self::WallClock => Self::WallClock,
            Self::Custom(extract) => Self::Custom(extract.clone()),
        }
    }
}

impl<K, V> TimestampExtractor<K, V> {
    fn extract(
        &self,
        record: &Record<'_, K, V>,
        partition_time: i64,
        now: i64,
    ) -> Result<i64, OperatorError> {
        let timestamp = record.timestamp;
        match self {
            Self::Custom(extract) => Ok(extract(record, partition_time)),
            Self::WallClock => Ok(now),
            Self::SkipInvalid => Ok(timestamp),
            Self::FailOnInvalid | Self::UsePartitionTime if timestamp >= 0 => Ok(timestamp),
            Self::UsePartitionTime if partition_time >= 0 => Ok(partition_time),
            Self::FailOnInvalid | Self::UsePartitionTime => {
                Err(OperatorError::InvalidTimestamp(timestamp))
            }
        }
    }
}

/// Where a source's timestamps come from, and how they advance the watermark.
pub(crate) struct EventTime<K, V> {
    pub extractor: TimestampExtractor<K, V>,
    pub limits: TimeLimits,
}

impl<K, V> Default for EventTime<K, V> {
    fn default() -> Self {
        Self {
            extractor: TimestampExtractor::FailOnInvalid,
            limits: TimeLimits::default(),
        }
    }
}

/// How far a queue has come. Skipped records and those beyond the horizon are left out.
#[derive(Clone, Copy)]
pub(crate) struct QueueTime {
    pub processed: u64,
    /// The highest timestamp of the processed records.
    pub highest: i64,
    /// The timestamp of the next record, if it has been read.
    pub next: Option<i64>,
}

/// Reads the records of a source; makes a queue for each partition.
pub(crate) trait Reader: Send + Sync {
    fn queue(&self) -> Box<dyn Queue>;

    fn time_limits(&self) -> TimeLimits;

    /// Rewrites a record's key and value with a store's serdes. They stay as they are for a store
    /// of other types.
    fn rewrite(&self, record: &mut RawRecord, store: &StoreBuilder) -> Result<(), SerdeError>;
}

/// Records of one partition that wait.
pub(crate) trait Queue {
    fn push(&mut self, record: RawRecord);

    /// Number of records that wait.
    fn len(&self) -> usize;

    /// Reads the first record that can be read, and returns its timestamp.
    fn head(&mut self, graph: &TaskGraph, node: usize) -> ProcessResult<Option<i64>>;

    /// Sends the record that `head` has read into the topology.
    fn process(&mut self, graph: &TaskGraph, node: usize) -> ProcessResult;

    /// The offset of the first record that is not processed yet. A commit must not pass it.
    fn next_offset(&self) -> Option<i64>;

    /// The highest timestamp that was processed; −1 before the first.
    fn partition_time(&self) -> i64;

    fn time_limits(&self) -> TimeLimits;

    /// Returns its progress, given the highest timestamp that may advance the watermark.
    fn time(&self, horizon: i64) -> QueueTime;

    /// Continues with the partition time of an earlier run.
    fn resume(&mut self, partition_time: i64);
}

pub(crate) struct TypedReader<K, V> {
    key: SharedSerde<K>,
    value: SharedSerde<V>,
    timestamps: EventTime<K, V>,
    /// Turns a record into what the operators below see; changes of tables are taken apart.
    to_flow: fn(Record<'_, K, V>) -> Flow<'_>,
}

impl<K: 'static, V: 'static> TypedReader<K, V> {
    pub(crate) fn new(
        key: SharedSerde<K>,
        value: SharedSerde<V>,
        timestamps: EventTime<K, V>,
    ) -> Self {
        Self {
            key,
            value,
            timestamps,
            to_flow: Flow::of,
        }
    }

    /// Reads an internal topic, whose timestamps are Streams' own.
    pub(crate) fn internal(
        key: SharedSerde<K>,
        value: SharedSerde<V>,
        to_flow: fn(Record<'_, K, V>) -> Flow<'_>,
    ) -> Self {
        Self {
            key,
            value,
            timestamps: EventTime::default(),
            to_flow,
        }
    }

    fn read(&self, raw: &RawRecord) -> Result<(Option<K>, Option<V>), SerdeError> {
        let mut context = SerdeContext::of_key(&raw.topic, &raw.headers);
        let key = raw
            .key
            .as_deref()
            .map(|key| self.key.deserialize_in(&context, key))
            .transpose()?;
        context.turn_to_value();
        let value = raw
            .value
            .as_deref()
            .map(|value| self.value.deserialize_in(&context, value));
        Ok((key, value.transpose()?))
    }
}

impl<K: 'static, V: 'static> Reader for TypedReader<K, V> {
    fn queue(&self) -> Box<dyn Queue> {
        Box::new(TypedQueue {
            reader: Self {
                key: self.key.clone(),
                value: self.value.clone(),
                timestamps: EventTime {
                    extractor: self.timestamps.extractor.clone(),
                    limits: self.timestamps.limits,
                },
                to_flow: self.to_flow,
            },
            waiting: VecDeque::new(),
            head: None,
            partition_time: -1,
            credible_time: -1,
            credible_records: 0,
        })
    }

    fn time_limits(&self) -> TimeLimits {
        self.timestamps.limits
    }

    fn rewrite(&self, record: &mut RawRecord, store: &StoreBuilder) -> Result<(), SerdeError> {
        let (Some(keys), Some(values), StoreKind::KeyValue { .. } | StoreKind::Versioned { .. }) = (
            store.key_serde.downcast_ref::<SharedSerde<K>>(),
            store.value_serde.downcast_ref::<SharedSerde<V>>(),
            store.kind,
        ) else {
            return Ok(());
        };

        let (key, value) = self.read(record)?;
        let key = key.map(|key| to_bytes(&**keys, &key)).transpose()?;
        let value = value.map(|value| to_bytes(&**values, &value)).transpose()?;
        record.key = key.as_deref().map(Blob::from);
        record.value = value.as_deref().map(Blob::from);
        Ok(())
    }
}

struct Head<K, V> {
    raw: RawRecord,
    key: Option<K>,
    value: Option<V>,
    timestamp: i64,
}

struct TypedQueue<K, V> {
    reader: TypedReader<K, V>,
    waiting: VecDeque<RawRecord>,
    /// The deserialized record that comes before all of `waiting`.
    head: Option<Head<K, V>>,
    /// The highest timestamp that was processed. The head does not count yet.
    partition_time: i64,
    /// The same without the records that were beyond the horizon.
    credible_time: i64,
    credible_records: u64,
}

impl<K: 'static, V: 'static> TypedQueue<K, V> {
    /// Makes the record the head, unless it is to be skipped.
    fn accept(&mut self, graph: &TaskGraph, node: usize, raw: RawRecord) -> ProcessResult {
        let (key, value) = match self.reader.read(&raw) {
            Ok(parts) => parts,
            Err(error) => return unreadable(graph, node, &raw, Box::new(error)),
        };

        let timestamp = raw.timestamp;
        let headers = &raw.headers;
        // The schema's id is part of a key's bytes, so equal keys with different ids may be on different
        // partitions. The task warns if it sees that.
        let context = SerdeContext::of_key(&raw.topic, headers);
        if let Some(prefix) = raw
            .key
            .as_deref()
            .and_then(|key| self.reader.key.schema_prefix(&context, key))
        {
            graph.note_key_schema(node, &raw.topic, prefix);
        }

        let record = Record {
            key: key.as_ref(),
            value: value.as_ref(),
            timestamp,
            headers,
        };
        let extracted = self.reader.timestamps.extractor.extract(
            &record,
            self.partition_time,
            graph.wall_clock.get(),
        );
        let timestamp = match extracted {
            Ok(timestamp) => timestamp,
            Err(error) => return Err(graph.fatal(node, source_of(&raw), Box::new(error))),
        };

        if timestamp < 0 {
            // The warning names the task's current record, so this one takes that place for a moment.
            let before = graph.source.replace(source_of(&raw));
            graph
                .context(node, timestamp, headers)
                .drop_record("the record has no valid timestamp");
            graph.source.replace(before);
        } else {
            self.head = Some(Head {
                raw,
                key,
                value,
                timestamp,
            });
        }
        Ok(())
    }
}

fn source_of(raw: &RawRecord) -> Source {
    Source {
        topic: Some(raw.topic.clone()),
        partition: raw.partition,
        offset: raw.offset,
        key: raw.key.clone(),
        value: raw.value.clone(),
    }
}

fn unreadable(graph: &TaskGraph, node: usize, raw: &RawRecord, error: BoxError) -> ProcessResult {
    // Records are read ahead, so the task's current record is another one. It is put back
    // afterwards.
    let before = graph.source.replace(source_of(raw));
    let context = graph.context(node, raw.timestamp, &raw.headers);
    let result = failure::ask(
        &context,
        &*graph.config.deserialization_handler(),
        (None, None),
        "",
        error,
    );
    graph.source.replace(before);
    result
}

impl<K: 'static, V: 'static> Queue for TypedQueue<K, V> {
    fn push(&mut self, record: RawRecord) {
        self.waiting.push_back(record);
    }

    fn len(&self) -> usize {
        self.waiting.len() + usize::from(self.head.is_some())
    }

    fn head(&mut self, graph: &TaskGraph, node: usize) -> ProcessResult<Option<i64>> {
        while self.head.is_none() {
            let Some(raw) = self.waiting.pop_front() else {
                return Ok(None);
            };
            self.accept(graph, node, raw)?;
        }
        Ok(self.head.as_ref().map(|head| head.timestamp))
    }

    fn process(&mut self, graph: &TaskGraph, node: usize) -> ProcessResult {
        // The task calls this only after `head` has found a record.
        let Some(Head {
            raw,
            key,
            value,
            timestamp,
        }) = self.head.take()
        else {
            return Ok(());
        };
        self.partition_time = self.partition_time.max(timestamp);

        let RawRecord {
            topic,
            partition,
            offset,
            key: raw_key,
            value: raw_value,
            headers,
            ..
        } = raw;
        // Errors, dead letters and processors take the record's origin and raw bytes from here.
        graph.source.replace(Source {
            topic: Some(topic),
            partition,
            offset,
            key: raw_key,
            value: raw_value,
        });

        let context = graph.context(node, timestamp, &headers);
        let now_ms = graph.present();
        if timestamp <= now_ms || timestamp <= self.time_limits().horizon(&graph.config, now_ms) {
            self.credible_time = self.credible_time.max(timestamp);
            self.credible_records += 1;
        } else {
            context.note_future_record();
        }

        let record = Record {
            key: key.as_ref(),
            value: value.as_ref(),
            timestamp,
            headers: &headers,
        };
        let flow = (self.reader.to_flow)(record);
        context.forward(flow)
    }

    fn next_offset(&self) -> Option<i64> {
        self.head
            .as_ref()
            .map(|head| &head.raw)
            .or(self.waiting.front())
            .map(|raw| raw.offset)
    }

    fn partition_time(&self) -> i64 {
        self.partition_time
    }

    fn time_limits(&self) -> TimeLimits {
        self.reader.timestamps.limits
    }

    fn time(&self, horizon: i64) -> QueueTime {
        let next = self.head.as_ref().map(|head| head.timestamp);
        QueueTime {
            processed: self.credible_records,
            highest: self.credible_time,
            next: next.filter(|next| *next <= horizon),
        }
    }

    fn resume(&mut self, partition_time: i64) {
        self.partition_time = partition_time;
    }
}
