//! Errors of user code and of operators: who is asked, and where dead letters go.
//!
//! An error below an operator reaches the nearest operator above that has not handled it. The
//! handler decides: resume skips this branch alone, the operators above go on with the rest; fail
//! ends the task. Dead letters hold the source record as it was read, and are sent in both cases.

use std::any::Any;

use super::context::Context;
use super::flow::Flow;
use super::output::{Output, Partitioning};
use crate::error::{BoxError, OperatorError, ProcessError, ProcessResult, Raised, SerdeError, TaskError};
use crate::record::Headers;

/// What a handler decides.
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
        (Decision::Fail, dead_letters(self.dead_letter_topic.as_deref(), context, error))
    }
}

impl ErrorHandler for LogAndContinue {
    fn handle(&self, context: &ErrorContext<'_>, error: &BoxError) -> (Decision, Vec<DeadLetter>) {
        let (topic, partition, offset) = (context.topic, context.partition, context.offset);
        tracing::warn!(node = context.node, topic, partition, offset, %error, "skipped a record");
        (Decision::Resume, dead_letters(self.dead_letter_topic.as_deref(), context, error))
    }
}

fn dead_letters(topic: Option<&str>, context: &ErrorContext<'_>, error: &BoxError) -> Vec<DeadLetter> {
    topic.map(|topic| DeadLetter::of_source(topic, context, error)).into_iter().collect()
}

impl DeadLetter {
    /// The source record as it was read, with Kafka's headers that tell what happened.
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

/// What Kafka calls bytes that cannot be read.
const SERIALIZATION_EXCEPTION: &str = "org.apache.kafka.common.errors.SerializationException";

/// The error and its causes, one a line.
fn chain(error: &BoxError) -> String {
    let causes = std::iter::successors(Some(&**error as &dyn std::error::Error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join("\ncaused by: ")
}

/// What the operator was doing.
pub(crate) enum Failed<'r> {
    Record(Flow<'r>),
    Punctuation,
}

/// Asks the processing error handler about an error.
pub(crate) fn handle(context: &Context<'_>, failed: Failed<'_>, error: ProcessError) -> ProcessResult {
    let (error_type, error) = match error.into_raised() {
        Raised::Here(error_type, error) => (error_type, error),
        Raised::Fatal(error) => return Err(ProcessError::fatal(error)),
    };
    if matches!(error.downcast_ref(), Some(OperatorError::Storage(_))) {
        // Skipping records because the disk fails would lose them all.
        return Err(context.graph.fatal(context.node, context.graph.source.borrow().clone(), error));
    }
    let (key, value) = match failed {
        Failed::Record(flow) => (flow.key, flow.value),
        Failed::Punctuation => (None, None),
    };
    let handler = &*context.graph.config.processing_handler();
    ask(context, handler, (key, value), error_type, error)
}

/// Asks a handler and does what it says.
pub(crate) fn ask(
    context: &Context<'_>,
    handler: &dyn ErrorHandler,
    (key, value): (Option<&dyn Any>, Option<&dyn Any>),
    error_type: &'static str,
    error: BoxError,
) -> ProcessResult {
    let graph = context.graph;
    let source = graph.source.borrow().clone();
    let (decision, letters) = handler.handle(
        &ErrorContext {
            node: context.node_name(),
            task: graph.id.to_string(),
            topic: source.topic.as_deref(),
            partition: source.partition,
            offset: source.offset,
            timestamp: context.timestamp,
            headers: context.headers,
            key,
            value,
            error_type: if error.is::<SerdeError>() { SERIALIZATION_EXCEPTION } else { error_type },
            source_key: source.key.as_deref(),
            source_value: source.value.as_deref(),
        },
        &error,
    );
    letters.iter().for_each(|letter| send(context, letter));
    match decision {
        Decision::Resume => {
            context.drop_record("its processing failed");
            Ok(())
        }
        Decision::Fail => Err(ProcessError::fatal(TaskError {
            task: graph.id.to_string(),
            node: Some(context.node_name().to_owned()),
            origin: source.origin(),
            cause: error,
        })),
    }
}

fn send(context: &Context<'_>, letter: &DeadLetter) {
    context.graph.send(Output {
        topic: &letter.topic.as_str().into(),
        partitioning: &Partitioning::Producer,
        key: letter.key.as_deref(),
        value: letter.value.as_deref(),
        timestamp: Some(letter.timestamp),
        headers: &letter.headers,
    });
}
