//! HTTP clients that use the same cryptography and root certificates as the rest of Klamm.

use rustls::RootCertStore;

use crate::tls::{self, TlsConnector};

/// Returns a builder for a client that trusts the machine's root certificates.
///
/// The client also builds on a machine without any, such as an empty container: `http://` works there, and
/// `https://` fails at the handshake. Add further authorities with `tls_certs_merge`.
pub fn client_builder() -> reqwest::ClientBuilder {
    // This fails only if the program has chosen a provider already, which is then used.
    let _ = tls::provider().install_default();
    let roots = rustls_native_certs::load_native_certs().certs;
    // One unreadable certificate would make reqwest refuse them all.
    let usable = roots.into_iter().filter(|root| RootCertStore::empty().add(root.clone()).is_ok());
    reqwest::Client::builder()
        .tls_certs_only(usable.filter_map(|root| reqwest::Certificate::from_der(&root).ok()))
}

/// Returns a builder for a client that uses the trust store and the key store of `ssl.*` settings.
pub fn client_builder_with(tls: &TlsConnector) -> reqwest::ClientBuilder {
    reqwest::Client::builder().tls_backend_preconfigured(rustls::ClientConfig::clone(&tls.config()))
}
