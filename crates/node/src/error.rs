//! The error of a node that cannot start or go on.

use std::fmt::{self, Display};

use klamm_config::load::LoadError;

/// Says what went wrong, in sentences for the operator. No caller decides by its cause.
#[derive(Debug)]
pub struct Error(String);

impl Error {
    pub(crate) fn new(message: impl Display) -> Self {
        Self(message.to_string())
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Error {}

impl From<LoadError> for Error {
    /// Gives each problem a line, so that the operator fixes the file once.
    fn from(error: LoadError) -> Self {
        let problems: Vec<String> = error.problems.iter().map(ToString::to_string).collect();
        Self(problems.join("\nklamm: "))
    }
}

/// Adds what was being done to an error, as `what: error`.
#[cfg(feature = "services")]
pub(crate) trait Context<T> {
    fn context(self, what: impl FnOnce() -> String) -> Result<T, Error>;
}

#[cfg(feature = "services")]
impl<T, E: Display> Context<T> for Result<T, E> {
    fn context(self, what: impl FnOnce() -> String) -> Result<T, Error> {
        self.map_err(|error| Error(format!("{}: {error}", what())))
    }
}
