//! The provider and the root certificates for libraries that run TLS themselves, such as HTTP
//! clients.

use std::sync::Arc;

use rustls::{ClientConfig, RootCertStore};

use super::provider;

/// Makes Klamm's provider of cryptography the default of the process, unless the program has chosen one.
/// Only the binary's own parts call this; a user's library never does.
pub fn install_provider() {
    let _ = provider().install_default();
}

/// Returns the machine's root certificates as DER. Those that rustls cannot read are left out, because one
/// of them would make a library refuse them all.
pub fn machine_roots() -> Vec<Vec<u8>> {
    let roots = rustls_native_certs::load_native_certs().certs;
    let usable = roots
        .into_iter()
        .filter(|root| RootCertStore::empty().add(root.clone()).is_ok());
    usable.map(|root| root.to_vec()).collect()
}

/// Returns the configuration of a client that trusts the machine's root certificates.
pub fn machine_config() -> ClientConfig {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let builder = ClientConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions();
    builder
        .expect("the provider has suites of both versions")
        .with_root_certificates(roots)
        .with_no_client_auth()
}
