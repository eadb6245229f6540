//! A handler's errors, with their causes.

use std::any::Any;
use std::error::Error as StdError;
use std::fmt;

use crate::{ConsumerRecord, Error, TopicPartition};

type Cause = Box<dyn StdError + Send + Sync>;

/// Bounds the walk along an error's sources, in case they form a cycle.
const CAUSES_MAX: usize = 64;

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

    /// Returns whether the record fails without a retry.
    pub fn is_permanent(&self) -> bool {
        self.is_permanent
    }

    pub(super) fn panicked(panic: &(dyn Any + Send)) -> Self {
        let formatted = panic.downcast_ref::<String>().map(String::as_str);
        let message = formatted.or_else(|| panic.downcast_ref::<&str>().copied());
        format!("the handler panicked: {}", message.unwrap_or("no message")).into()
    }
}

impl<E: Into<Box<dyn StdError + Send + Sync>>> From<E> for HandlerError {
    fn from(cause: E) -> Self {
        let cause: Cause = cause.into();
        let is_permanent = chain(&*cause).any(|link| link.is::<PermanentCause>());
        Self {
            cause,
            is_permanent,
        }
    }
}

impl fmt::Display for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.cause, f)
    }
}

/// An error that is not retried, for handlers with another error type than [`HandlerError`]. It is
/// recognised anywhere among an error's sources, so context may be added to it.
///
/// ```
/// # use klamm_client::*;
/// fn quantity(text: &str) -> anyhow::Result<u32> {
///     Ok(text.parse().map_err(PermanentError::new)?)
/// }
///
/// assert!(HandlerError::from(quantity("many").unwrap_err()).is_permanent());
/// ```
#[derive(Debug, thiserror::Error)]
#[error("permanent failure")]
pub struct PermanentError(#[source] PermanentCause);

/// The marker is one level down, because a boxed `anyhow::Error` hides its outermost type.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct PermanentCause(#[source] Cause);

impl PermanentError {
    /// Marks an error or a text as permanent.
    pub fn new(cause: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Self(PermanentCause(cause.into()))
    }
}

/// The record that has ended a [`Run`](crate::Run), from [`Error::downcast_ref`]. Its source is the
/// handler's last error.
#[derive(Debug)]
pub struct FailedRecord {
    partition: TopicPartition,
    offset: i64,
    pub(super) attempts: u32,
    pub(super) is_permanent: bool,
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
            is_permanent: error.is_permanent,
            cause: error.cause,
            unwritten: None,
        }
    }

    /// Returns the handler's error followed by its causes, on one line.
    pub(super) fn causes(&self) -> String {
        let mut line = self.cause.to_string();
        for cause in chain(&*self.cause).skip(1) {
            let text = cause.to_string();
            // Many errors print their source themselves.
            if !line.ends_with(&text) {
                line = format!("{line}: {text}");
            }
        }
        line
    }
}

impl fmt::Display for FailedRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}: offset {} failed in attempt {}: {}",
            self.partition,
            self.offset,
            self.attempts,
            self.causes()
        )?;
        if let Some(error) = &self.unwritten {
            write!(f, "; its dead-letter record was not written: {error}")?;
        }
        Ok(())
    }
}

impl StdError for FailedRecord {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        Some(&*self.cause)
    }
}

/// Returns an error and its sources, the outermost first.
fn chain<'e>(
    error: &'e (dyn StdError + 'static),
) -> impl Iterator<Item = &'e (dyn StdError + 'static)> {
    std::iter::successors(Some(error), |&link| link.source()).take(CAUSES_MAX)
}
