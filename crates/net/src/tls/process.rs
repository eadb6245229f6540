//! What libraries that run TLS themselves, such as HTTP clients, need from the process and the machine.

use rustls::RootCertStore;

/// Makes Klamm's provider of cryptography the default of the process, unless the program has chosen one.
pub fn install_provider() {
    let _ = super::suites::provider().install_default();
}

/// Returns the machine's root certificates as DER. Those that rustls cannot read are left out, because one
/// of them would make a library refuse them all.
pub fn machine_roots() -> Vec<Vec<u8>> {
    let roots = rustls_native_certs::load_native_certs().certs;
    let usable = roots.into_iter().filter(|root| RootCertStore::empty().add(root.clone()).is_ok());
    usable.map(|root| root.to_vec()).collect()
}
