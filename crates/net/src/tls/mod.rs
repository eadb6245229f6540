//! TLS 1.2 and 1.3 by rustls, configured by Kafka's `ssl.*` settings.
//!
//! A [`TlsAcceptor`] secures accepted connections and a [`TlsConnector`] dialled ones. Both are immutable. To
//! reload, compare [`StoreDigest`]s and build a new one; open connections keep the certificates that they
//! began with.
//!
//! Invariants:
//! - Sessions are never resumed, so every connection's certificate is checked against the present trust store
//!   and time.
//! - Renegotiation is refused, and a handshake message has at most 64 KiB.

mod acceptor;
mod certificate;
mod connector;
mod error;
mod jks;
mod pem;
mod pkcs12;
mod process;
mod store;
mod stream;
mod suites;
mod trust;

pub use acceptor::TlsAcceptor;
pub use certificate::CertificateNames;
pub use connector::TlsConnector;
pub use error::TlsFailure;
pub use process::{install_provider, machine_roots};
pub use store::StoreDigest;
pub use stream::TlsStream;
pub(crate) use suites::provider;
