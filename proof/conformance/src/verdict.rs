//! What came of a check, and the expectations that decide it.

use std::fmt::{self, Debug, Display, Formatter};
use std::io;
use std::time::Duration;

use klamm_harness::process::{self, Server};
use klamm_harness::waiting::{Sighting, TimedOut, Wait};

/// Between two looks, most of which run a tool.
pub(crate) const LOOK: Duration = Duration::from_millis(200);

/// Why a check did not pass.
#[derive(Debug)]
pub(crate) enum Fault {
    Failed {
        expected: String,
        came: String,
    },
    /// This machine or this run lacks what the check needs. It fails the check unless `skips` allows it.
    Skipped(String),
}

pub(crate) type Verdict<T = ()> = Result<T, Fault>;

impl Fault {
    pub(crate) fn failed(expected: impl Into<String>, came: impl Into<String>) -> Self {
        Self::Failed {
            expected: expected.into(),
            came: came.into(),
        }
    }

    /// Adds the broker's last words to a failure.
    pub(crate) fn with_log_of(self, broker: &Server) -> Self {
        match self {
            Self::Failed { expected, came } => {
                Self::failed(expected, format!("{came}\nbroker: {}", broker.tail()))
            }
            skipped => skipped,
        }
    }
}

impl Display for Fault {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed { expected, came } => write!(out, "expected {expected}, came {came}"),
            Self::Skipped(reason) => out.write_str(reason),
        }
    }
}

impl From<TimedOut> for Fault {
    fn from(wait: TimedOut) -> Self {
        Self::failed(
            format!("{} within {} s", wait.what, wait.patience.as_secs()),
            wait.last.unwrap_or_else(|| "the time ran out".to_owned()),
        )
    }
}

impl From<process::Error> for Fault {
    fn from(error: process::Error) -> Self {
        match error {
            process::Error::Io(error) => error.into(),
            process::Error::TimedOut(wait) => wait.into(),
            failed => Self::failed("the node to be formatted and to run", failed.to_string()),
        }
    }
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        Self::failed(
            "the check's own files and processes to work",
            error.to_string(),
        )
    }
}

/// Passes if both are equal; `what` says what they are.
pub(crate) fn expect_equal<T: Debug + PartialEq>(what: &str, came: T, expected: T) -> Verdict {
    if came == expected {
        return Ok(());
    }
    Err(Fault::failed(
        format!("{what}: {expected:?}"),
        format!("{came:?}"),
    ))
}

/// Passes if the text holds all of these.
pub(crate) fn expect_all(text: &str, expected: &[&str]) -> Verdict {
    match expected.iter().find(|part| !text.contains(**part)) {
        None => Ok(()),
        Some(missing) => Err(Fault::failed(format!("output with {missing:?}"), text)),
    }
}

/// Passes if the text holds none of these.
pub(crate) fn expect_none(text: &str, unwanted: &[&str]) -> Verdict {
    match unwanted.iter().find(|part| text.contains(**part)) {
        None => Ok(()),
        Some(found) => Err(Fault::failed(format!("output without {found:?}"), text)),
    }
}

/// Passes if the condition holds; `came` is asked only if not.
pub(crate) fn expect(holds: bool, expected: &str, came: impl FnOnce() -> String) -> Verdict {
    if holds {
        Ok(())
    } else {
        Err(Fault::failed(expected, came()))
    }
}

/// Passes once a look finds something. A fault of the look ends the wait at once.
pub(crate) fn wait_until<S: Sighting>(
    what: &str,
    look: impl FnMut() -> Verdict<S>,
) -> Verdict<S::Found> {
    Wait::new(what).every(LOOK).until(look)
}

/// The lines of a table whose whitespace-separated columns are wanted, not its layout.
pub(crate) fn rows(text: &str) -> Vec<Vec<&str>> {
    text.lines()
        .map(|line| line.split_whitespace().collect())
        .collect()
}
