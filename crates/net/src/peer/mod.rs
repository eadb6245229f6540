//! Outgoing connections to Kafka nodes: dialling, TLS, agreeing on versions, logging in, one request at a
//! time.
//!
//! [`Link::dial`] gives a connection that is ready for use. Brokers call each other over it one
//! request at a time ([`PeerConnection`]); a client that has many requests in flight at once uses
//! [`Link::stream`].
//!
//! Invariants:
//! - A connection carries one request at a time. After an error it is unusable: a late answer
//!   could be taken for that of the next request.
//! - Every wait has an end.

mod connection;
mod error;
mod link;
mod login;
#[cfg(test)]
mod tests;
mod versions;

pub use connection::{Answer, PeerConnection};
pub use error::{PeerAddress, PeerError, Unreadable};
pub use link::{Link, decode};
pub use login::{Authenticator, Begun, Exchange, LinkSecurity, LoginError};
pub use versions::{Features, Versions, api_versions_request};
