//! Errors of user code and of operators: which handler is asked, and where dead letters go.
//!
//! An error below an operator reaches the nearest operator above that has not handled it. The
//! handler decides: resume skips this branch alone, the operators above go on with the rest; fail
//! ends the task. Dead letters hold the source record as it was read, and are sent in both cases.

use std::any::Any;

use super::context::Context;
use super::flow::Flow;
use super::output::{Output, Partitioning};
use crate::error::{
    BoxError, ErrorOrigin, OperatorError, ProcessError, ProcessResult, SerdeError, TaskError,
};
use crate::error_handler::{DeadLetter, Decision, ErrorContext, ErrorHandler};
use crate::serde::outage;

/// What Kafka calls bytes that cannot be read.
pub(crate) const SERIALIZATION_EXCEPTION: &str =
    "org.apache.kafka.common.errors.SerializationException";

/// What the operator was doing.
pub(crate) enum FailedStep<'r> {
    Record(Flow<'r>),
    Punctuation,
}

/// Asks the processing error handler about an error.
pub(crate) fn handle(
    context: &Context<'_>,
    failed: FailedStep<'_>,
    error: ProcessError,
) -> ProcessResult {
    let (error_type, error) = match error.into_raised() {
        ErrorOrigin::Here(error_type, error) => (error_type, error),
        ErrorOrigin::Fatal(error) => return Err(ProcessError::fatal(error)),
    };
    if matches!(error.downcast_ref(), Some(OperatorError::Storage(_))) {
        // Skipping records because the disk fails would lose them all.
        return Err(context.graph.fatal(
            context.node,
            context.graph.source.borrow().clone(),
            error,
        ));
    }

    let (key, value) = match failed {
        FailedStep::Record(flow) => (flow.key, flow.value),
        FailedStep::Punctuation => (None, None),
    };
    let handler = &*context.graph.config.processing_handler();
    ask(context, handler, (key, value), error_type, error)
}

/// Asks a handler and does what it says.
///
/// `key` and `value` are deserialized, if there are any. `error_type` names the error for the handler. A
/// serde's error always gets Kafka's name instead.
pub(crate) fn ask(
    context: &Context<'_>,
    handler: &dyn ErrorHandler,
    (key, value): (Option<&dyn Any>, Option<&dyn Any>),
    error_type: &'static str,
    error: BoxError,
) -> ProcessResult {
    let graph = context.graph;
    let source = graph.source.borrow().clone();
    if let Some(failure) = outage::take_failure() {
        // A serde has given up on its service, such as a schema registry. Every record would fail like this one,
        // so no handler may skip it.
        return Err(graph.fatal(context.node, source, Box::new(failure)));
    }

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
            error_type: if error.is::<SerdeError>() {
                SERIALIZATION_EXCEPTION
            } else {
                error_type
            },
            source_key: source.key.as_deref(),
            source_value: source.value.as_deref(),
        },
        &error,
    );

    for letter in &letters {
        send(context, letter);
    }
    match decision {
        Decision::Resume => {
            context.drop_record("processing failed, and the error handler chose to skip it");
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
