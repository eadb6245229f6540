//! A handler's errors, and the dead letters of records that have failed for good.

use std::any::Any;
use std::error::Error as StdError;
use std::fmt;
use std::sync::Arc;

use crate::{ConsumerRecord, Error, OwnedRecord, Producer, TopicPartition};

type Cause = Box<dyn StdError + Send + Sync>;

/// An error's text may hold the whole record, and must not make its dead letter too large.
const MESSAGE_CHARS_MAX: usize = 1000;

/// Why the handler of [`Consumer::run`](crate::Consumer::run) has failed. Any error or text
/// converts into it with `?`, and the record is then retried.
#[derive(Debug)]
pub struct HandlerError {
    cause: Cause,
    is_permanent: bool,
}

impl HandlerError {
    /// Returns an error that no retry can cure, such as that of a malformed record.
    pub fn permanent(cause: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Self {
            cause: cause.into(),
            is_permanent: true,
        }
    }

    pub(super) fn panicked(panic: &(dyn Any + Send)) -> Self {
        let formatted = panic.downcast_ref::<String>().map(String::as_str);
        let message = formatted.or_else(|| panic.downcast_ref::<&str>().copied());
        format!("the handler panicked: {}", message.unwrap_or("no message")).into()
    }

    pub(super) fn is_permanent(&self) -> bool {
        self.is_permanent
    }
}

impl<E: Into<Box<dyn StdError + Send + Sync>>> From<E> for HandlerError {
    fn from(cause: E) -> Self {
        Self {
            cause: cause.into(),
            is_permanent: false,
        }
    }
}

impl fmt::Display for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.cause, f)
    }
}

/// The record that has ended a [`Run`](crate::Run), from [`Error::downcast_ref`]. Its source is the
/// handler's last error.
#[derive(Debug)]
pub struct FailedRecord {
    partition: TopicPartition,
    offset: i64,
    attempts: u32,
    cause: Cause,
    /// Why the dead letter could not be written.
    pub(super) unwritten: Option<Error>,
}

impl FailedRecord {
    /// Returns the record's partition.
    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// Returns the record's offset.
    pub fn offset(&self) -> i64 {
        self.offset
    }

    pub(super) fn new(record: &ConsumerRecord, attempts: u32, error: HandlerError) -> Self {
        Self {
            partition: record.topic_partition().clone(),
            offset: record.offset(),
            attempts,
            cause: error.cause,
            unwritten: None,
        }
    }
}

impl fmt::Display for FailedRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}: offset {} failed in attempt {}: {}",
            self.partition, self.offset, self.attempts, self.cause
        )?;
        if let Some(error) = &self.unwritten {
            write!(f, "; its dead letter was not written: {error}")?;
        }
        Ok(())
    }
}

impl StdError for FailedRecord {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        Some(&*self.cause)
    }
}

/// The topic for records that have failed for good.
pub(super) struct DeadLetters {
    pub(super) producer: Producer,
    pub(super) topic: Arc<str>,
    pub(super) group: Option<String>,
}

impl DeadLetters {
    /// Waits until the record's dead letter is in the log.
    pub(super) async fn write(
        &self,
        record: &ConsumerRecord,
        failure: &FailedRecord,
    ) -> Result<(), Error> {
        let message = failure.cause.to_string();
        let message = String::from_iter(message.chars().take(MESSAGE_CHARS_MAX));
        let mut letter = OwnedRecord::copy_of(record, Arc::clone(&self.topic))
            .header("__dlq.errors.topic", record.topic())
            .header("__dlq.errors.partition", record.partition().to_string())
            .header("__dlq.errors.offset", record.offset().to_string())
            .header("__dlq.errors.delivery.count", failure.attempts.to_string())
            .header("__dlq.errors.message", message);
        if let Some(group) = &self.group {
            letter = letter.header("__dlq.errors.group", group.as_str());
        }

        // With the timestamp of an old record, retention could delete the letter at once.
        letter.timestamp_ms = None;
        self.producer.send_owned(&letter).await?.await?;
        Ok(())
    }
}
