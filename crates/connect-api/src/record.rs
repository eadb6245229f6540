//! Records on their way between connectors and topics.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use klamm_client::{ProducerRecord, Records};

use crate::TopicPartition;
use crate::data::{Map, SchemaAndValue};

/// No topic can have this name.
const NO_TOPIC: &str = "\0";

/// A record with decoded key, value and headers. Transforms work on this form.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Record {
    /// Its topic.
    pub topic: Arc<str>,
    /// Its partition. `None` leaves the choice to the producer, by the key.
    pub partition: Option<i32>,
    /// Its key.
    pub key: SchemaAndValue,
    /// Its value.
    pub value: SchemaAndValue,
    /// Milliseconds since 1970. `None` means now.
    pub timestamp_ms: Option<i64>,
    /// Its headers, in their order. A name may occur more than once.
    pub headers: Vec<Header>,
}

/// A header of a record.
#[derive(Debug, Clone, PartialEq)]
pub struct Header {
    /// Its name.
    pub key: String,
    /// Its value.
    pub value: SchemaAndValue,
}

/// A record that a source connector brings.
///
/// ```
/// use klamm_connect_api::SourceRecord;
/// use klamm_connect_api::data::Map;
///
/// let from = Map::from([("filename", "a.log".into())]);
/// let record = SourceRecord::new("lines", "first line").at(from, Map::from([("position", 11.into())]));
/// assert_eq!(&*record.topic, "lines");
/// ```
#[derive(Debug, Clone, PartialEq, Default)]
pub struct SourceRecord {
    /// The record itself; its fields can be used as if they were this one's.
    pub record: Record,
    /// The part of the source that it comes from. Empty if the source cannot resume where it
    /// stopped.
    pub source_partition: Map,
    /// The position in that part at which to resume after this record.
    pub source_offset: Map,
    /// The fetched records that this one stands for; see [`SourceRecord::of_batch`].
    pub batch: Option<SourceBatch>,
}

/// A fetched batch; see [`SourceRecord::of_batch`].
#[derive(Debug, Clone)]
pub struct SourceBatch(pub(crate) Arc<Records>);

impl SourceBatch {
    #[doc(hidden)]
    pub fn records(&self) -> &Records {
        &self.0
    }
}

impl PartialEq for SourceBatch {
    fn eq(&self, other: &Self) -> bool {
        self.0.partition() == other.0.partition() && self.0.iter().eq(other.0.iter())
    }
}

impl SourceRecord {
    /// Returns a record for this topic without a key.
    pub fn new(topic: impl Into<Arc<str>>, value: impl Into<SchemaAndValue>) -> Self {
        let record = Record {
            topic: topic.into(),
            value: value.into(),
            ..Record::default()
        };
        Self {
            record,
            ..Self::default()
        }
    }

    /// Returns a record that goes to no topic. Its offset is stored once the records before it are in their
    /// topics, so a source can note progress that brought no data.
    pub fn offset_only(partition: Map, offset: Map) -> Self {
        Self::new(NO_TOPIC, SchemaAndValue::null()).at(partition, offset)
    }

    /// Whether the record was made by [`SourceRecord::offset_only`].
    pub fn is_offset_only(&self) -> bool {
        &*self.topic == NO_TOPIC
    }

    /// Returns this record with a key.
    #[must_use]
    pub fn key(mut self, key: impl Into<SchemaAndValue>) -> Self {
        self.record.key = key.into();
        self
    }

    /// Sets the position in the source at which to resume after this record. Connect stores it once
    /// the record is in its topic; the next start of the task finds it with
    /// [`SourceTaskContext::offset`](crate::SourceTaskContext).
    #[must_use]
    pub fn at(mut self, partition: Map, offset: Map) -> Self {
        self.source_partition = partition;
        self.source_offset = offset;
        self
    }
}

/// A record for a sink connector.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct SinkRecord {
    /// The record itself; its fields can be used as if they were this one's.
    pub record: Record,
    /// Its offset in the topic that it was read from.
    pub offset: i64,
    /// The topic that it was read from, even if transforms have changed its topic.
    pub original_topic: Arc<str>,
    /// The partition that it was read from.
    pub original_partition: i32,
    /// Whether the timestamp is that of the broker's append, not the producer's.
    pub is_log_append_time: bool,
    /// The record as it was read, for the dead-letter queue.
    pub(crate) raw: Option<Arc<RawRecord>>,
    leader_epoch: Option<i32>,
}

/// A record's bytes, as a topic holds them.
#[derive(Debug, Clone, PartialEq, Default)]
#[allow(missing_docs)]
pub struct RawRecord {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(String, Option<Vec<u8>>)>,
    pub timestamp_ms: Option<i64>,
}

#[allow(missing_docs)]
impl RawRecord {
    pub fn headers(&self) -> Vec<klamm_client::Header<'_>> {
        self.headers
            .iter()
            .map(|(key, value)| klamm_client::Header {
                key: key.as_bytes(),
                value: value.as_deref(),
            })
            .collect()
    }

    pub fn to_topic<'a>(
        &'a self,
        topic: &'a str,
        headers: &'a [klamm_client::Header<'a>],
    ) -> ProducerRecord<'a> {
        let key = self.key.as_deref();
        let value = self.value.as_deref();
        ProducerRecord {
            topic,
            partition: None,
            timestamp_ms: self.timestamp_ms,
            key,
            value,
            headers,
        }
    }

    pub fn copy_of(read: &klamm_client::Record<'_>) -> Self {
        Self {
            key: read.key.map(Vec::from),
            value: read.value.map(Vec::from),
            headers: read
                .headers
                .map(|header| (header.key_str().into_owned(), header.value.map(Vec::from)))
                .collect(),
            timestamp_ms: (read.timestamp >= 0).then_some(read.timestamp),
        }
    }
}

impl SinkRecord {
    /// Returns a record as if it were read at this offset, for tests of connectors.
    pub fn new(topic: &str, partition: i32, offset: i64, value: impl Into<SchemaAndValue>) -> Self {
        let topic: Arc<str> = topic.into();
        let record = Record {
            topic: Arc::clone(&topic),
            partition: Some(partition),
            value: value.into(),
            ..Record::default()
        };
        Self {
            record,
            offset,
            original_topic: topic,
            original_partition: partition,
            ..Self::default()
        }
    }

    /// Returns the partition that the record was read from.
    pub fn origin(&self) -> TopicPartition {
        TopicPartition {
            topic: Arc::clone(&self.original_topic),
            partition: self.original_partition,
        }
    }

    #[doc(hidden)]
    pub fn consumed(
        record: Record,
        origin: &TopicPartition,
        offset: i64,
        is_log_append_time: bool,
        raw: Option<Arc<RawRecord>>,
    ) -> Self {
        let original_topic = Arc::clone(&origin.topic);
        let original_partition = origin.partition;
        Self {
            record,
            offset,
            original_topic,
            original_partition,
            is_log_append_time,
            raw,
            leader_epoch: None,
        }
    }

    /// Returns the epoch of the leader that appended the record; `None` for batches from before Kafka 0.11. A sink
    /// that keeps offsets itself stores it for [`SinkTaskContext::epoch_ends`](crate::SinkTaskContext::epoch_ends).
    pub fn leader_epoch(&self) -> Option<i32> {
        self.leader_epoch
    }

    /// Sets the leader epoch of the record's batch, which is negative if there is none.
    #[must_use]
    pub fn in_leader_epoch(self, epoch: i32) -> Self {
        Self {
            leader_epoch: (epoch >= 0).then_some(epoch),
            ..self
        }
    }

    #[doc(hidden)]
    pub fn raw(&self) -> Option<&RawRecord> {
        self.raw.as_deref()
    }
}

macro_rules! deref_to_record {
    ($($outer:ty),*) => {
        $(
            impl Deref for $outer {
                type Target = Record;

                fn deref(&self) -> &Record {
                    &self.record
                }
            }

            impl DerefMut for $outer {
                fn deref_mut(&mut self) -> &mut Record {
                    &mut self.record
                }
            }
        )*
    };
}

deref_to_record!(SourceRecord, SinkRecord);
