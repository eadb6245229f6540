//! Writes the dead-letter record of a failed record, and shortens it if it is too large.

use std::sync::Arc;

use klamm_records::Headers;

use super::failure::FailedRecord;
use crate::{ConsumerRecord, Error, ErrorKind, OwnedRecord, Producer};

/// Marks a shortened dead-letter record. Share groups write the same header.
const SHORTENED_HEADER: &str = "klamm-dlq-value-refused";
/// Marks a share group's dead-letter record whose original was deleted before it was copied.
const DELETED_HEADER: &str = "klamm-dlq-record-deleted";

/// An error's text may quote the entire record.
const MESSAGE_CHARS_MAX: usize = 1000;
/// The limit once the value alone has not made enough room.
const SHORT_MESSAGE_CHARS_MAX: usize = 100;

/// Returns whether a dead-letter record lacks part of its original, and so must not be redriven.
pub fn is_incomplete_dead_letter(mut headers: Headers<'_>) -> bool {
    let marks = [SHORTENED_HEADER, DELETED_HEADER].map(str::as_bytes);
    headers.any(|header| marks.contains(&header.key))
}

/// The topic for records that have failed permanently.
pub(super) struct DeadLetters {
    pub(super) producer: Producer,
    pub(super) topic: Arc<str>,
    pub(super) group: Option<String>,
}

/// The parts of the original that are left out. Each level includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Omission {
    Nothing,
    Value,
    Headers,
    /// The key goes last, because a compacted topic requires one.
    Key,
}

impl DeadLetters {
    /// Waits until the dead-letter record is in the log.
    ///
    /// Only an attempt shows what fits: that depends on the producer, the topic and compression.
    pub(super) async fn write(
        &self,
        record: &ConsumerRecord,
        failure: &FailedRecord,
    ) -> Result<(), Error> {
        let mut omission = Omission::Nothing;
        while let Err(error) = self.send(&self.build(record, failure, omission)).await {
            match omission.next() {
                Some(next) if error.kind() == ErrorKind::TooLarge => omission = next,
                _ => return Err(error),
            }
        }

        let topic = &self.topic;
        tracing::warn!(
            "{failure}; wrote the record to the dead-letter topic `{topic}`{}",
            omission.note()
        );
        Ok(())
    }

    async fn send(&self, dead_letter: &OwnedRecord) -> Result<(), Error> {
        self.producer.send_owned(dead_letter).await?.await?;
        Ok(())
    }

    fn build(
        &self,
        record: &ConsumerRecord,
        failure: &FailedRecord,
        omission: Omission,
    ) -> OwnedRecord {
        let mut copy = OwnedRecord::copy_of(record, Arc::clone(&self.topic));
        // With the timestamp of an old record, retention could delete the copy at once.
        copy.timestamp_ms = None;

        let mut chars_max = MESSAGE_CHARS_MAX;
        if omission >= Omission::Key {
            copy.key = None;
        }
        if omission >= Omission::Headers {
            copy.headers.clear();
            chars_max = SHORT_MESSAGE_CHARS_MAX;
        }
        if omission >= Omission::Value {
            // A null value would be a tombstone, which compaction deletes.
            copy = copy.value("").header(SHORTENED_HEADER, "true");
        }

        copy = copy
            .header("__dlq.errors.topic", record.topic())
            .header("__dlq.errors.partition", record.partition().to_string())
            .header("__dlq.errors.offset", record.offset().to_string())
            .header("__dlq.errors.delivery.count", failure.attempts.to_string())
            .header(
                "__dlq.errors.message",
                abridged(failure.causes(), chars_max),
            );
        match &self.group {
            Some(group) => copy.header("__dlq.errors.group", group.as_str()),
            None => copy,
        }
    }
}

impl Omission {
    fn next(self) -> Option<Self> {
        match self {
            Self::Nothing => Some(Self::Value),
            Self::Value => Some(Self::Headers),
            Self::Headers => Some(Self::Key),
            Self::Key => None,
        }
    }

    fn note(self) -> &'static str {
        match self {
            Self::Nothing => "",
            Self::Value => " without its value, because it is too large",
            Self::Headers => " without its value and headers, because it is too large",
            Self::Key => " without its key, value and headers, because it is too large",
        }
    }
}

/// Removes the middle of a long text, because the root cause is at its end.
fn abridged(text: String, chars_max: usize) -> String {
    let count = text.chars().count();
    if count <= chars_max {
        return text;
    }
    let kept = (chars_max - 1) / 2;
    let start = text.chars().take(kept);
    let end = text.chars().skip(count - kept);
    start.chain(['…']).chain(end).collect()
}
