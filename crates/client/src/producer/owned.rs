//! A record that owns its parts, for channels, streams and sinks.

use std::sync::Arc;

use klamm_records::Header;

use super::{Delivery, Producer, ProducerRecord, SendError};
use crate::ConsumerRecord;

/// A [`ProducerRecord`] that borrows nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[must_use]
pub struct OwnedRecord {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition; `None` leaves it to the partitioner.
    pub partition: Option<i32>,
    /// Milliseconds since 1970; `None` is the time of sending.
    pub timestamp_ms: Option<i64>,
    /// The key.
    pub key: Option<Vec<u8>>,
    /// The value; none is a tombstone on compacted topics.
    pub value: Option<Vec<u8>>,
    /// Names and values of the headers, in order.
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl OwnedRecord {
    /// Returns a record without key, value and headers.
    pub fn new(topic: impl Into<Arc<str>>) -> Self {
        Self {
            topic: topic.into(),
            ..Self::default()
        }
    }

    /// Copies key, value, headers and timestamp of a consumed record, for another topic.
    pub fn copy_of(record: &ConsumerRecord, topic: impl Into<Arc<str>>) -> Self {
        let record = record.as_record();
        Self {
            timestamp_ms: Some(record.timestamp),
            key: record.key.map(Vec::from),
            value: record.value.map(Vec::from),
            headers: record
                .headers
                .map(|header| (header.key.into(), header.value.map(Vec::from)))
                .collect(),
            ..Self::new(topic)
        }
    }

    /// Sets the key.
    pub fn key(self, key: impl Into<Vec<u8>>) -> Self {
        Self {
            key: Some(key.into()),
            ..self
        }
    }

    /// Sets the value.
    pub fn value(self, value: impl Into<Vec<u8>>) -> Self {
        Self {
            value: Some(value.into()),
            ..self
        }
    }

    /// Adds a header.
    pub fn header(mut self, name: &str, value: impl Into<Vec<u8>>) -> Self {
        self.headers.push((name.into(), Some(value.into())));
        self
    }
}

impl Producer {
    /// Accepts a record, as [`Producer::send`] does.
    pub async fn send_owned(&self, record: &OwnedRecord) -> Result<Delivery, SendError> {
        let headers: Vec<_> = record
            .headers
            .iter()
            .map(|(key, value)| Header {
                key,
                value: value.as_deref(),
            })
            .collect();
        let borrowed = ProducerRecord {
            topic: &record.topic,
            partition: record.partition,
            timestamp_ms: record.timestamp_ms,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        };
        self.send(borrowed).await
    }
}
