//! The supported SASL mechanisms.

use std::fmt;
use std::str::FromStr;

use super::scram::Hash;

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mechanism {
    /// The password itself: only over TLS.
    Plain,
    /// Proof of the password, without sending it.
    Scram(Hash),
    /// A token of an identity provider.
    OauthBearer,
    /// A Kerberos ticket.
    Gssapi,
}

impl Mechanism {
    /// Every mechanism.
    pub const ALL: &[Self] = &[
        Self::Plain,
        Self::Scram(Hash::Sha256),
        Self::Scram(Hash::Sha512),
        Self::OauthBearer,
        Self::Gssapi,
    ];

    /// Returns the name on the wire and in settings.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(hash) => hash.mechanism_name(),
            Self::OauthBearer => "OAUTHBEARER",
            Self::Gssapi => "GSSAPI",
        }
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Mechanism {
    type Err = ();

    fn from_str(name: &str) -> Result<Self, ()> {
        Self::ALL
            .iter()
            .copied()
            .find(|mechanism| mechanism.name() == name)
            .ok_or(())
    }
}
