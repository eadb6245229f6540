//! A consumed record as the output formats see it.

use std::borrow::Cow;

use klamm_client::{Record, RecordError, Records};
use klamm_records::TimestampType;
use klamm_registry::Payload;

use crate::terminal::failure::Failure;

/// Who set a record's timestamp.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum TimestampSource {
    Create,
    LogAppend,
}

/// One record with its position. It borrows from the fetched batch.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ConsumedRecord<'a> {
    pub(crate) topic: &'a str,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    /// Milliseconds since 1970, −1 where the record has none.
    pub(crate) timestamp_ms: i64,
    pub(crate) timestamp_source: TimestampSource,
    /// In a name that is not UTF-8, U+FFFD replaces the invalid bytes.
    pub(crate) headers: Vec<(Cow<'a, str>, Option<&'a [u8]>)>,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
}

impl<'a> ConsumedRecord<'a> {
    pub(crate) fn new(batch: &'a Records, record: &Record<'a>) -> Self {
        let timestamp_source = match batch.header().attributes.timestamp_type() {
            TimestampType::CreateTime => TimestampSource::Create,
            TimestampType::LogAppendTime => TimestampSource::LogAppend,
        };
        let headers = record
            .headers
            .map(|header| (header.key_str(), header.value));
        Self {
            topic: &batch.partition().topic,
            partition: batch.partition().partition,
            offset: record.offset,
            timestamp_ms: record.timestamp,
            timestamp_source,
            headers: headers.collect(),
            key: record.key,
            value: record.value,
        }
    }

    /// Returns the record's position, for messages.
    pub(crate) fn place(&self) -> String {
        format!("{}-{}, offset {}", self.topic, self.partition, self.offset)
    }

    /// Returns the key or the value, with the header of this name that may name its schema.
    pub(super) fn payload(&self, bytes: Option<&'a [u8]>, header: &str) -> Option<Payload<'a>> {
        let header = self.headers.iter().rev().find(|(name, _)| name == header);
        Some(Payload {
            bytes: bytes?,
            header: header.and_then(|(_, value)| *value),
        })
    }
}

pub(crate) fn damaged(batch: &Records, error: &RecordError) -> Failure {
    Failure::new(format!(
        "{}: a batch cannot be read: {error}",
        batch.partition()
    ))
}
