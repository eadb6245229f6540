//! Outgoing connections to Kafka nodes: dialling, TLS, agreeing on versions, logging in, and requests.
//!
//! [`Link::dial`] gives a connection that is ready for use. Brokers call each other over it with a
//! [`PeerConnection`]; a client uses [`Link::stream`].
//!
//! Invariants:
//! - Answers come in the order of their requests. After an error a connection is unusable: a late answer
//!   could be taken for that of the next request.
//! - Every wait has an end.

mod connection;
mod error;
mod link;
mod login;
#[cfg(test)]
mod tests;
mod versions;

pub use connection::{Answer, InFlightRequest, PeerConnection};
pub use error::{PeerAddress, PeerError, Unreadable};
pub use link::{Link, decode};
pub use login::{Authenticator, Exchange, LinkSecurity, LoginError, StartedExchange};
pub use versions::{Features, Versions, api_versions_request};
