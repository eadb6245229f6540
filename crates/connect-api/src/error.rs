//! Errors of connectors, converters and transforms.
//!
//! An error has the name of the Java exception that Kafka Connect would throw, because dead-letter headers,
//! statuses and tools that read them contain it. What follows an error is decided by its kind:
//! [retriable](Error::retriable), [data](Error::data), [halt](Error::halt) or any other.

use std::fmt;
use std::time::Duration;

use crate::limits::WAIT_MAX;
use crate::wording::INVALID_VALUE;

/// Why something failed. Made of a message with [`Error::new`], or of another error with `?` and
/// [`Context::context`].
#[derive(Debug, Clone, PartialEq)]
pub struct Error {
    class: &'static str,
    message: Option<String>,
    cause: Option<Box<Error>>,
    restart: Restart,
}

/// When the failed work may be tried again.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Restart {
    AnyTime,
    AfterMs(u32),
    ByOperator,
}

const CONNECT: &str = "org.apache.kafka.connect.errors.ConnectException";
const DATA: &str = "org.apache.kafka.connect.errors.DataException";
const RETRIABLE: &str = "org.apache.kafka.connect.errors.RetriableException";
const CONFIG: &str = "org.apache.kafka.common.config.ConfigException";

impl Error {
    /// Returns an error for a failure that an immediate retry would not fix.
    pub fn new(message: impl Into<String>) -> Self {
        Self::of_class(CONNECT, message)
    }

    /// Returns an error for a transient failure. A sink's `put` is called again with the same
    /// records, and a source's `poll` is called again.
    pub fn retriable(message: impl Into<String>) -> Self {
        Self::of_class(RETRIABLE, message)
    }

    /// Returns an error for a record with bad content.
    pub fn data(message: impl Into<String>) -> Self {
        Self::of_class(DATA, message)
    }

    /// Returns an error for a state in which continuing would lose, change or expose data. The
    /// worker does not restart the task by itself, so the message has to say how to continue.
    pub fn halt(message: impl Into<String>) -> Self {
        Self {
            restart: Restart::ByOperator,
            ..Self::new(message)
        }
    }

    /// Returns an error for a setting that is missing or wrong.
    pub fn config(message: impl Into<String>) -> Self {
        Self::of_class(CONFIG, message)
    }

    /// Returns an error for a setting with an invalid value.
    pub fn invalid_value(name: &str, value: &str, message: impl fmt::Display) -> Self {
        Self::config(format!(
            "{INVALID_VALUE} {value} for configuration {name}: {message}"
        ))
    }

    /// Returns an error with the name of a Java exception, package included.
    // Inlining this into every error path would only add machine code.
    #[inline(never)]
    pub fn of_class(class: &'static str, message: impl Into<String>) -> Self {
        Self {
            class,
            message: Some(message.into()),
            cause: None,
            restart: Restart::AnyTime,
        }
    }

    /// Returns this error with a cause.
    #[must_use]
    // Inlining this into every error path would only add machine code.
    #[inline(never)]
    pub fn caused_by(mut self, cause: impl Into<Self>) -> Self {
        self.cause = Some(Box::new(cause.into()));
        self
    }

    /// Sets the time that the other system has asked to wait, capped at an hour. Neither a
    /// [`Writer`](crate::Writer)'s retry nor the restart of a task comes earlier.
    #[must_use]
    pub fn retry_after(self, wait: Duration) -> Self {
        match self.restart {
            Restart::ByOperator => self,
            _ => Self {
                restart: Restart::AfterMs(wait.min(WAIT_MAX).as_millis() as u32),
                ..self
            },
        }
    }

    /// Returns the longest [`retry_after`](Self::retry_after) of this error and its causes.
    pub fn wait(&self) -> Duration {
        let ms = self.chain().map(|error| {
            if let Restart::AfterMs(ms) = error.restart {
                ms
            } else {
                0
            }
        });
        Duration::from_millis(ms.max().unwrap_or(0).into())
    }

    /// Whether this error or one of its causes is a [`halt`](Self::halt).
    pub fn is_halt(&self) -> bool {
        self.chain()
            .any(|error| error.restart == Restart::ByOperator)
    }

    /// Returns this error, and then its causes.
    pub fn chain(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |error| error.cause())
    }

    /// Whether the failed work may succeed when it is retried.
    pub fn is_retriable(&self) -> bool {
        self.class == RETRIABLE
    }

    /// Whether a record is at fault, and not the connector or the other system.
    pub fn is_data(&self) -> bool {
        self.class == DATA
    }

    /// Returns the name of the Java exception, package included.
    pub fn class(&self) -> &'static str {
        self.class
    }

    /// Returns the message alone, without the causes.
    pub fn message(&self) -> &str {
        self.message.as_deref().unwrap_or("null")
    }

    /// Returns the direct cause.
    pub fn cause(&self) -> Option<&Self> {
        self.cause.as_deref()
    }

    /// Returns the trace that a status shows: one line for each error of the chain.
    pub fn trace(&self) -> String {
        let mut trace = format!("{}: {}", self.class, self.message());
        let mut next = self.cause();
        while let Some(cause) = next {
            trace.push_str(&format!(
                "\nCaused by: {}: {}",
                cause.class,
                cause.message()
            ));
            next = cause.cause();
        }
        trace
    }
}

/// Prints the message, and then the causes after colons.
impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = self.message().to_owned();
        for cause in self.chain().skip(1) {
            if !text.ends_with(cause.message()) {
                text = format!(
                    "{}: {}",
                    text.trim_end_matches(['.', ':', ' ']),
                    cause.message()
                );
            }
        }
        f.write_str(&text)
    }
}

impl std::error::Error for Error {}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Self::of_class("java.io.IOException", error.to_string())
    }
}

impl From<Box<dyn std::error::Error + Send + Sync>> for Error {
    fn from(error: Box<dyn std::error::Error + Send + Sync>) -> Self {
        match error.downcast::<Self>() {
            Ok(error) => *error,
            Err(error) => Self::new(whole_text(error.as_ref())),
        }
    }
}

/// An error's message with those of its sources that it does not repeat itself.
fn whole_text(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(source) = next {
        let more = source.to_string();
        if !text.contains(&more) {
            text = format!("{text}: {more}");
        }
        next = source.source();
    }
    text
}

/// Adds a description of the failed work to an error of any kind.
///
/// ```
/// use klamm_connect_api::{Context, Error};
///
/// fn port(text: &str) -> Result<u16, Error> {
///     text.parse::<u16>().context(format!("{text} is not a port"))
/// }
/// assert_eq!(port("http").unwrap_err().to_string(), "http is not a port: invalid digit found in string");
/// ```
pub trait Context<T> {
    /// Puts this message before the error's own.
    fn context(self, message: impl Into<String>) -> Result<T, Error>;

    /// Like [`context`](Self::context), but the error is retriable.
    fn retriable(self, message: impl Into<String>) -> Result<T, Error>;
}

impl<T, E: Into<Box<dyn std::error::Error + Send + Sync>>> Context<T> for Result<T, E> {
    fn context(self, message: impl Into<String>) -> Result<T, Error> {
        self.map_err(|error| Error::new(message).caused_by(error.into()))
    }

    fn retriable(self, message: impl Into<String>) -> Result<T, Error> {
        self.map_err(|error| Error::retriable(message).caused_by(error.into()))
    }
}
