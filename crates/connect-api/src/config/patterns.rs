//! Java's regular expressions as settings, and their failures as the exceptions of Kafka Connect.

use klamm_text::pattern::{MatchError, Pattern, PatternError};
use regex::Regex;

use super::Setting;
use crate::Error;
use crate::data::java_text::illegal_argument;

/// A required pattern for topic names.
pub(crate) fn setting(name: &str) -> Setting {
    Setting::string(name).doc("Regular expression that the whole topic name must match.").check_any(
        |pattern| {
            let pattern = pattern.ok_or(
                "Invalid regex: Cannot invoke \"String.isEmpty()\" because \"this.pattern\" is null",
            )?;
            Pattern::new(pattern).map(drop).map_err(|error| format!("Invalid regex: {error}"))
        },
    )
}

/// Compiles a pattern in Java's syntax that matches only whole texts. A `Regex` cannot backtrack, so
/// look-around and back-references are refused; [`Pattern`] has them.
pub fn whole(pattern: &str) -> Result<Regex, Error> {
    let refused = || {
        Error::config(format!(
            "{pattern} uses lookaround or a similar construct, which is not supported here"
        ))
    };
    Pattern::new(pattern)?.to_whole_regex().ok_or_else(refused)
}

impl From<PatternError> for Error {
    fn from(error: PatternError) -> Self {
        Self::config(error.to_string())
    }
}

impl From<MatchError> for Error {
    fn from(error: MatchError) -> Self {
        match error {
            MatchError::NoGroup(_) => {
                Self::of_class("java.lang.IndexOutOfBoundsException", error.to_string())
            }
            MatchError::Replacement(problem) => illegal_argument(problem),
            _ => Self::new(error.to_string()),
        }
    }
}
