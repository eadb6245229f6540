//! Records as tests write and read them.

use klamm_client::partition_for_key;

use crate::error::SerdeError;
use crate::record::{Headers, Record};
use crate::serde::{HasSerde, SerdeContext};
use crate::task::state::Blob;
use crate::task::{Output, Partitioning, RawRecord};

/// A record for a test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestRecord<K, V> {
    /// The key.
    pub key: Option<K>,
    /// The value.
    pub value: Option<V>,
    /// Milliseconds since the epoch.
    pub timestamp: i64,
    /// The headers.
    pub headers: Headers,
}

impl<K, V> TestRecord<K, V> {
    /// A record with key and value.
    pub fn new(key: K, value: V, timestamp: i64) -> Self {
        Self {
            key: Some(key),
            value: Some(value),
            timestamp,
            headers: Headers::default(),
        }
    }

    /// Returns the record as a processor takes it.
    pub fn as_record(&self) -> Record<'_, K, V> {
        Record {
            key: self.key.as_ref(),
            value: self.value.as_ref(),
            timestamp: self.timestamp,
            headers: &self.headers,
        }
    }
}

impl<K: HasSerde, V: HasSerde> TestRecord<K, V> {
    pub(super) fn to_raw(&self, topic: &str) -> Result<RawRecord, SerdeError> {
        let mut context = SerdeContext::of_key(topic, &self.headers);
        let key = write(&mut context, self.key.as_ref())?;
        context.turn_to_value();
        let value = write(&mut context, self.value.as_ref())?;
        let timestamp = self.timestamp;
        let headers = context.headers().clone();
        Ok(RawRecord {
            topic: topic.into(),
            partition: 0,
            offset: 0,
            timestamp,
            key,
            value,
            headers,
        })
    }

    pub(super) fn read(record: &ProducedRecord) -> Result<Self, SerdeError> {
        let topic = &*record.topic;
        let headers = &record.headers;
        Ok(Self {
            key: read(&SerdeContext::of_key(topic, headers), record.key.as_deref())?,
            value: read(
                &SerdeContext::of_value(topic, headers),
                record.value.as_deref(),
            )?,
            timestamp: record.timestamp.unwrap_or(-1),
            headers: record.headers.clone(),
        })
    }
}

/// A record that the topology has sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducedRecord {
    /// The topic.
    pub topic: String,
    /// The partition, if the topology chose one.
    pub partition: Option<i32>,
    /// The key.
    pub key: Option<Vec<u8>>,
    /// The value.
    pub value: Option<Vec<u8>>,
    /// The timestamp; `None` stands for the time of sending.
    pub timestamp: Option<i64>,
    /// The headers.
    pub headers: Headers,
}

impl ProducedRecord {
    pub(super) fn new(output: &Output<'_>, partitions: i32) -> Self {
        Self {
            topic: output.topic.to_string(),
            partition: match output.partitioning {
                Partitioning::Producer => None,
                Partitioning::KeyPrefix(length) => {
                    let key = output.key.unwrap_or_default();
                    Some(partition_for_key(
                        key.get(..*length).unwrap_or(key),
                        partitions,
                    ))
                }
                Partitioning::Exact(partition) => Some(*partition),
            },
            key: output.key.map(<[u8]>::to_vec),
            value: output.value.map(<[u8]>::to_vec),
            timestamp: output.timestamp,
            headers: output.headers.clone(),
        }
    }

    pub(super) fn to_raw(&self, now: i64) -> RawRecord {
        RawRecord {
            topic: self.topic.as_str().into(),
            partition: 0,
            offset: 0,
            timestamp: self.timestamp.unwrap_or(now),
            key: self.key.as_deref().map(Into::into),
            value: self.value.as_deref().map(Into::into),
            headers: self.headers.clone(),
        }
    }
}

fn write<T: HasSerde>(
    context: &mut SerdeContext<'_>,
    part: Option<&T>,
) -> Result<Option<Blob>, SerdeError> {
    let Some(part) = part else { return Ok(None) };
    let mut bytes = Vec::new();
    T::serde().serialize_in(context, part, &mut bytes)?;
    Ok(Some(Blob::from(&bytes[..])))
}

fn read<T: HasSerde>(
    context: &SerdeContext<'_>,
    bytes: Option<&[u8]>,
) -> Result<Option<T>, SerdeError> {
    bytes
        .map(|bytes| T::serde().deserialize_in(context, bytes))
        .transpose()
}
