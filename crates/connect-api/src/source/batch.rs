//! Record batches that a source task has fetched from another Kafka cluster.

use std::sync::Arc;

use klamm_client::Records;

use crate::data::{Map, Schema, SchemaAndValue};
use crate::{Header, Record, RecordMetadata, SourceBatch, SourceRecord};

/// A record of a [`SourceBatch`] that is in its topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Copied {
    /// Its offset in the partition that it was fetched from.
    pub source_offset: i64,
    /// The partition, offset and timestamp of the copy.
    pub copy: RecordMetadata,
}

impl SourceRecord {
    /// Returns a record that stands for all records of a batch. Each goes to the same partition of `topic`,
    /// with the source offset `{"offset": its offset}`.
    ///
    /// With `ByteArrayConverter` and no transforms, their bytes go straight to the producer. The task learns
    /// of them through [`SourceTask::commit_copies`](crate::SourceTask::commit_copies).
    pub fn of_batch(records: Records, topic: Arc<str>, source_partition: Map) -> Self {
        let record = Record {
            topic,
            partition: Some(records.partition().partition),
            ..Record::default()
        };
        Self {
            record,
            source_partition,
            source_offset: Map::new(),
            batch: Some(SourceBatch(Arc::new(records))),
        }
    }
}

/// Returns a fetched record as transforms see it, with the topic and partition of `place`.
pub fn unpack(place: &Record, read: &klamm_client::Record<'_>) -> Record {
    let schema = Schema::bytes().optional();
    let data = |bytes: Option<&[u8]>| SchemaAndValue::new(schema.clone(), bytes);
    Record {
        topic: Arc::clone(&place.topic),
        partition: place.partition,
        key: data(read.key),
        value: data(read.value),
        timestamp_ms: (read.timestamp >= 0).then_some(read.timestamp),
        headers: read
            .headers
            .map(|header| Header {
                key: header.key_str().into_owned(),
                value: data(header.value),
            })
            .collect(),
    }
}
