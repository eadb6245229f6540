//! Why a value cannot be written into a row, and in which field it is.

use std::fmt;

use klamm_connect_api::Error;

use crate::format::schema::Type;

/// A field's name comes from a record, and may have any length.
const NAME_BYTES_MAX: usize = 200;

pub(super) struct Misfit {
    /// The names of the field and of the structs around it, the innermost first.
    path: Vec<String>,
    reason: Reason,
}

enum Reason {
    /// The column has this type, which cannot hold the value exactly.
    Type(String),
    Other(String),
}

impl Misfit {
    pub(super) fn new(reason: impl Into<String>) -> Self {
        Self {
            path: Vec::new(),
            reason: Reason::Other(reason.into()),
        }
    }

    pub(super) fn of_type(column: &Type) -> Self {
        Self {
            path: Vec::new(),
            reason: Reason::Type(column.to_string()),
        }
    }

    /// Returns this misfit as that of the enclosing struct, in which the value is the field `name`.
    pub(super) fn in_field(mut self, name: &str) -> Self {
        let shown = &name[..name.floor_char_boundary(NAME_BYTES_MAX)];
        self.path.push(shown.to_owned());
        self
    }

    /// Returns the error for a sink without a rescue column. It names that setting if the value has the wrong type.
    pub(super) fn advising_rescue(self) -> Error {
        match self.reason {
            Reason::Type(_) => Error::data(format!(
                "{self}. Set rescue.column to keep such values in a separate JSON column"
            )),
            Reason::Other(_) => self.into(),
        }
    }
}

impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.path.is_empty() {
            let names: Vec<_> = self.path.iter().rev().map(String::as_str).collect();
            write!(f, "field {}: ", names.join("."))?;
        }

        match &self.reason {
            Reason::Type(column) => {
                write!(f, "a column of type {column} cannot hold the value exactly")
            }
            Reason::Other(reason) => f.write_str(reason),
        }
    }
}

impl From<Misfit> for Error {
    fn from(misfit: Misfit) -> Self {
        Self::data(misfit.to_string())
    }
}
