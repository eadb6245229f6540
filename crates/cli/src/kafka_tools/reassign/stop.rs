//! The two ways in which `kafka-reassign-partitions` fails.

use crate::terminal::failure::Failure;

pub(super) enum Stop {
    /// Kafka's tool has this text for the case, and prints nothing else.
    Refused(String),
    /// Kafka's tool prints `Error:` and a stack trace.
    Failed(Failure),
}

impl<E: Into<Failure>> From<E> for Stop {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}
