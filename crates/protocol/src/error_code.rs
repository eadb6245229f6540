//! Kafka's error codes.

use std::fmt;

/// An error code as it stands in responses. Unknown numbers are kept as they are.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct ErrorCode(pub i16);

/// What a client can do about an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorClass {
    /// No error.
    Ok,
    /// Try again as is.
    Retriable,
    /// Look up the metadata (or the coordinator) again, then try again.
    Refresh,
    /// Abort the transaction first.
    Abortable,
    /// Start again with a new identity (KIP-1050).
    Recoverable,
    /// The set-up or the rights are wrong.
    Configuration,
    /// None of these.
    Fatal,
}

include!(concat!(env!("OUT_DIR"), "/error_codes.rs"));

impl ErrorCode {
    /// Returns Kafka's name, unless the number is unknown.
    pub fn name(self) -> Option<&'static str> {
        self.entry().map(|(name, _)| *name)
    }

    /// Returns the code of a name.
    pub fn from_name(name: &str) -> Option<Self> {
        let index = ERRORS.iter().position(|(known, _)| *known == name)?;
        i16::try_from(index).ok().map(|index| Self(index - 1))
    }

    /// Returns what a client can do about it. Unknown errors are fatal.
    pub fn class(self) -> ErrorClass {
        self.entry().map_or(ErrorClass::Fatal, |(_, class)| *class)
    }

    /// Returns whether this is an error.
    pub fn is_error(self) -> bool {
        self != Self::NONE
    }

    /// Returns whether the same request may succeed later, perhaps after a refresh of the metadata.
    pub fn is_retriable(self) -> bool {
        matches!(self.class(), ErrorClass::Retriable | ErrorClass::Refresh)
    }

    /// Returns `Err` with this code, unless it is [`NONE`](Self::NONE).
    pub fn check(self) -> Result<(), Self> {
        if self.is_error() { Err(self) } else { Ok(()) }
    }

    /// Returns the code's row of the table, which begins at code -1.
    fn entry(self) -> Option<&'static (&'static str, ErrorClass)> {
        usize::try_from(i32::from(self.0) + 1)
            .ok()
            .and_then(|index| ERRORS.get(index))
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => f.write_str(name),
            None => write!(f, "error {}", self.0),
        }
    }
}

impl fmt::Debug for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for ErrorCode {}
