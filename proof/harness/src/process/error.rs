//! What can go wrong with a process. Each error carries the process's own last words.

use std::fmt::{self, Debug, Display, Formatter};
use std::io;
use std::process::ExitStatus;

use crate::waiting::TimedOut;

/// A process could not be run, or did not do what it was asked.
#[derive(thiserror::Error)]
pub enum Error {
    /// The system refused a file, a port or a signal.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The program could not be started.
    #[error("cannot run {command}: {source}")]
    Spawn {
        /// The command line.
        command: String,
        /// The system's reason.
        source: io::Error,
    },
    /// A command failed, or a server ended by itself.
    #[error("{command} ended with {status}:\n{said}")]
    Ended {
        /// The command line.
        command: String,
        /// How it ended.
        status: ExitStatus,
        /// Its output, or the end of its log.
        said: String,
    },
    /// A server did not start or stop in time.
    #[error(transparent)]
    TimedOut(#[from] TimedOut),
}

/// `unwrap` shows this form, so a log keeps its lines.
impl Debug for Error {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        Display::fmt(self, out)
    }
}
