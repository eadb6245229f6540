//! TLS 1.2 and 1.3 by rustls, configured by Kafka's `ssl.*` settings.
//!
//! A [`TlsAcceptor`] secures accepted connections and a [`TlsConnector`] dialled ones. Both are immutable. To
//! reload, compare [`StoreDigest`]s and build a new one, as a [`RenewingAcceptor`] does; open connections keep the certificates that they
//! began with.
//!
//! `trust` decides who gets in: with webpki (`web`), and with the rules that Java has beside it (`java`).
//!
//! Invariants:
//! - Sessions are never resumed, so every connection's certificate is checked against the present trust store
//!   and time.
//! - Renegotiation is refused, and a handshake message has at most 64 KiB.

#[cfg(not(feature = "pkcs12"))]
mod absent;
mod acceptor;
#[cfg(feature = "pkcs12")]
mod ber;
mod check;
mod connector;
#[cfg(feature = "pkcs12")]
mod encryption;
mod java;
mod jks;
#[doc(hidden)]
pub mod jws;
mod pem;
#[cfg(feature = "pkcs12")]
mod pkcs12;
mod process;
mod provider;
#[cfg(feature = "pkcs12")]
mod rare;
mod reloading;
mod renewal;
mod store;
mod suites;
mod trust;
#[doc(hidden)]
pub mod unstable;
mod verifiers;
mod web;
mod x509;

#[cfg(not(feature = "pkcs12"))]
use self::{absent as encryption, absent as pkcs12, absent as rare};
pub use crate::stream::TlsStream;
pub use crate::tls_failure::TlsFailure;
pub use acceptor::TlsAcceptor;
pub use check::{Chain, Judge};
pub use connector::TlsConnector;
pub use java::CHECK_REVOCATION;
pub use process::{install_provider, machine_config, machine_roots};
pub(crate) use provider::provider;
#[cfg(feature = "pkcs12")]
pub use rare::verify_es512;
pub use renewal::RenewingAcceptor;
pub use store::StoreDigest;
pub use x509::names::CertificateNames;
