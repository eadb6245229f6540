//! The name that authentication gives to a client.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use thiserror::Error;

/// A principal: its type, which is usually `User`, and its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal {
    /// `User`, as a rule.
    pub kind: Arc<str>,
    /// The user's name, or a certificate's distinguished name.
    pub name: Arc<str>,
}

/// The text is not of the form `Type:name`.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("'{0}' is not a valid principal: use TYPE:NAME, as in User:alice")]
pub struct InvalidPrincipal(pub String);

impl Principal {
    /// The type of every principal that Kafka itself makes.
    pub const USER: &'static str = "User";

    /// Returns the principal of a user.
    pub fn user(name: &str) -> Self {
        Self {
            kind: Self::USER.into(),
            name: name.into(),
        }
    }

    /// Returns the principal of a client that has not logged in.
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}

impl FromStr for Principal {
    type Err = InvalidPrincipal;

    fn from_str(text: &str) -> Result<Self, InvalidPrincipal> {
        match text.split_once(':') {
            Some((kind, name)) if !kind.is_empty() => Ok(Self {
                kind: kind.into(),
                name: name.into(),
            }),
            _ => Err(InvalidPrincipal(text.to_owned())),
        }
    }
}
