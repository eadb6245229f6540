//! Handlers that decide about a record which cannot be read, processed or produced, and their dead letters.

use std::any::Any;

use crate::error::BoxError;
use crate::record::Headers;

/// An error handler's decision about a record that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Skip the record and go on.
    Resume,
    /// End the task.
    Fail,
}

/// A record for a dead-letter topic.
#[derive(Clone, Debug)]
pub struct DeadLetter {
    /// The topic.
    pub topic: String,
    /// The key.
    pub key: Option<Vec<u8>>,
    /// The value.
    pub value: Option<Vec<u8>>,
    /// The timestamp.
    pub timestamp: i64,
    /// The headers.
    pub headers: Headers,
}

/// An error, and the record that caused it.
pub struct ErrorContext<'e> {
    /// The operator.
    pub node: &'e str,
    /// The task.
    pub task: String,
    /// Topic of the source record; `None` below a punctuator.
    pub topic: Option<&'e str>,
    /// Its partition, or −1.
    pub partition: i32,
    /// Its offset, or −1.
    pub offset: i64,
    /// Timestamp of the record that the operator got.
    pub timestamp: i64,
    /// Its headers.
    pub headers: &'e Headers,
    /// Its key, of the operator's type.
    pub key: Option<&'e dyn Any>,
    /// Its value, of the operator's type.
    pub value: Option<&'e dyn Any>,
    /// Name of the error's type; for unreadable bytes, Kafka's name of it, which tools look for.
    pub error_type: &'e str,
    /// The source record's key as it was read.
    pub source_key: Option<&'e [u8]>,
    /// The source record's value as it was read.
    pub source_value: Option<&'e [u8]>,
}

/// Decides what becomes of a record that could not be read, processed or produced.
pub trait ErrorHandler: Send + Sync {
    /// Returns the decision, and records for dead-letter topics.
    fn handle(&self, context: &ErrorContext<'_>, error: &BoxError) -> (Decision, Vec<DeadLetter>);
}

/// Logs the error and fails, as Kafka's handlers of this name do.
#[derive(Clone, Debug, Default)]
pub struct LogAndFail {
    /// Where the source record goes, if anywhere.
    pub dead_letter_topic: Option<String>,
}

/// Logs the error and goes on with the next record.
#[derive(Clone, Debug, Default)]
pub struct LogAndContinue {
    /// Where the source record goes, if anywhere.
    pub dead_letter_topic: Option<String>,
}

impl ErrorHandler for LogAndFail {
    fn handle(&self, context: &ErrorContext<'_>, error: &BoxError) -> (Decision, Vec<DeadLetter>) {
        tracing::error!(node = context.node, task = context.task, %error, "failed on a record");
        (
            Decision::Fail,
            dead_letters(self.dead_letter_topic.as_deref(), context, error),
        )
    }
}

impl ErrorHandler for LogAndContinue {
    fn handle(&self, context: &ErrorContext<'_>, error: &BoxError) -> (Decision, Vec<DeadLetter>) {
        let topic = context.topic;
        let partition = context.partition;
        let offset = context.offset;
        tracing::warn!(node = context.node, topic, partition, offset, %error, "skipped a record");
        (
            Decision::Resume,
            dead_letters(self.dead_letter_topic.as_deref(), context, error),
        )
    }
}

fn dead_letters(
    topic: Option<&str>,
    context: &ErrorContext<'_>,
    error: &BoxError,
) -> Vec<DeadLetter> {
    topic
        .map(|topic| DeadLetter::of_source(topic, context, error))
        .into_iter()
        .collect()
}

impl DeadLetter {
    /// Returns the source record as it was read, with Kafka's headers that tell what happened.
    pub fn of_source(topic: &str, context: &ErrorContext<'_>, error: &BoxError) -> Self {
        let mut headers = context.headers.clone();
        let mut add = |name: &str, value: Option<&str>| {
            headers.add(format!("__streams.errors.{name}"), value.map(str::as_bytes));
        };
        add("exception", Some(context.error_type));
        add("message", Some(&error.to_string()));
        add("stacktrace", Some(&chain(error)));
        add("topic", context.topic);
        add("partition", Some(&context.partition.to_string()));
        add("offset", Some(&context.offset.to_string()));

        Self {
            topic: topic.to_owned(),
            key: context.source_key.map(<[u8]>::to_vec),
            value: context.source_value.map(<[u8]>::to_vec),
            timestamp: context.timestamp,
            headers,
        }
    }
}

/// Returns the error and its causes, one on each line.
fn chain(error: &BoxError) -> String {
    let causes = std::iter::successors(Some(&**error as &dyn std::error::Error), |error| {
        error.source()
    });
    causes
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join("\ncaused by: ")
}
