//! The answers of a build without the cargo feature `pkcs12`, which brings a dozen ciphers, hashes and curves.

use std::sync::Arc;

use rustls::pki_types::PrivateKeyDer;
use rustls::sign::SigningKey;

use super::store::{Store, StoreError, StoreOptions};
use super::x509::signature::{Curve, Hash};

const SIGNATURE: &str = "its signature algorithm requires the cargo feature `pkcs12`";

pub(super) fn parse(_: &[u8], _: StoreOptions<'_>) -> Result<Store, StoreError> {
    Err(StoreError::Unusable(
        "PKCS#12 needs the cargo feature `pkcs12`",
    ))
}

pub(super) fn decrypt_key(_: &[u8], _: &str) -> Result<Vec<u8>, StoreError> {
    Err(StoreError::Unusable(
        "an encrypted key needs the cargo feature `pkcs12`",
    ))
}

pub(super) fn verify_ecdsa(
    _: &[u8],
    _: Curve,
    _: Hash,
    _: &[u8],
    _: &[u8],
) -> Result<bool, String> {
    Err(SIGNATURE.to_owned())
}

pub(super) fn verify_pss(_: &[u8], _: Hash, _: usize, _: &[u8], _: &[u8]) -> Result<bool, String> {
    Err(SIGNATURE.to_owned())
}

pub(super) fn signing_key(_: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
    None
}
