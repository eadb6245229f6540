//! The error of a value that does not fit its schema or its Rust type.

use std::fmt;

/// Why a value cannot be written or read. Its text begins with the path to the part at fault.
#[derive(Debug)]
pub struct ValueError {
    reason: String,
    /// The field that a struct was given twice, if that is the fault.
    repeated_field: Option<&'static str>,
}

impl ValueError {
    /// Returns an error with this reason.
    pub fn new(reason: impl fmt::Display) -> Self {
        Self {
            reason: reason.to_string(),
            repeated_field: None,
        }
    }

    /// Puts the name of the enclosing field or item in front.
    pub(crate) fn within(self, part: impl fmt::Display) -> Self {
        Self {
            reason: format!("{part}: {}", self.reason),
            ..self
        }
    }

    pub(crate) fn repeated_field(&self) -> Option<&'static str> {
        self.repeated_field
    }
}

impl fmt::Display for ValueError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

impl std::error::Error for ValueError {}

impl serde::ser::Error for ValueError {
    fn custom<T: fmt::Display>(reason: T) -> Self {
        Self::new(reason)
    }
}

impl serde::de::Error for ValueError {
    fn custom<T: fmt::Display>(reason: T) -> Self {
        Self::new(reason)
    }

    fn duplicate_field(field: &'static str) -> Self {
        Self {
            reason: format!("duplicate field `{field}`"),
            repeated_field: Some(field),
        }
    }
}
