//! GSSAPI (RFC 4752) with Kerberos, through the system's library and only with the cargo feature `gssapi`.
//!
//! The library finds its files by the environment: `KRB5_CONFIG`, `KRB5_KTNAME` for a server's keytab, and
//! `KRB5CCNAME` or `KRB5_CLIENT_KTNAME` for a client's tickets.

#[cfg(not(feature = "gssapi"))]
mod absent;
#[cfg(feature = "gssapi")]
mod system;

use klamm_security::sasl::Acceptor;

#[cfg(not(feature = "gssapi"))]
use self::absent as library;
pub(crate) use self::library::initiator;
pub use self::library::service;
#[cfg(feature = "gssapi")]
use self::system as library;

/// A server's Kerberos identity.
pub trait Service: Send + Sync {
    /// Returns the realm of names that have none.
    fn default_realm(&self) -> &str;

    /// Begins the server's side of a login. It names the user by the whole Kerberos principal.
    fn accept(&self) -> Box<dyn Acceptor>;
}
