//! The failure of a command: one line for the user, and an exit code for a script.

use std::fmt::{self, Display};
use std::io;

use crate::logging;
use crate::terminal::printable::printable_lines;
use crate::terminal::rights;

/// The end of a command that failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The command line asks for something that does not exist or contradicts itself: exit code 2.
    Usage(String),
    /// Everything else: exit code 1.
    Failed(String),
    /// The reader of standard output has closed it. This is no error, so the exit code is 0.
    OutputClosed,
    /// `--dry-run` has shown what the command would do, and ends it. The exit code is 0.
    DryRun,
}

impl Failure {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self::Failed(message.into())
    }

    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self::Usage(message.into())
    }

    /// For errors of writing to standard output.
    pub(crate) fn from_output(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::OutputClosed,
            _ => Self::Failed(format!("cannot write to standard output: {error}")),
        }
    }

    /// Returns the failure that a command's own callback has handed to a library, with its exit code.
    pub(crate) fn recover(error: Box<dyn std::error::Error + Send + Sync>) -> Self {
        match error.downcast() {
            Ok(failure) => *failure,
            Err(other) => Self::new(other.to_string()),
        }
    }

    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::OutputClosed | Self::DryRun => 0,
            Self::Failed(_) => 1,
            Self::Usage(_) => 2,
        }
    }
}

impl From<klamm_node::Error> for Failure {
    fn from(error: klamm_node::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

impl std::error::Error for Failure {}

impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Usage(message) | Self::Failed(message) => f.write_str(message),
            Self::OutputClosed => f.write_str("standard output was closed"),
            Self::DryRun => f.write_str("nothing was changed"),
        }
    }
}

/// Prints a line on standard error.
pub(crate) fn note(text: &str) {
    let text = rights::named_in(text);
    logging::write_notice(&printable_lines(&text));
}

/// Adds what was being done to an error, as `what: error`.
pub(crate) trait Context<T> {
    fn context(self, what: impl FnOnce() -> String) -> Result<T, Failure>;
}

impl<T, E: Display> Context<T> for Result<T, E> {
    fn context(self, what: impl FnOnce() -> String) -> Result<T, Failure> {
        self.map_err(|error| Failure::new(format!("{}: {error}", what())))
    }
}
