//! PKCS#12 stores and encrypted PKCS#8 keys. They need a dozen ciphers and hashes, hence the cargo feature
//! `pkcs12`.

use super::store::{Opening, Store, StoreError};

#[cfg(feature = "pkcs12")]
pub(super) fn parse(bytes: &[u8], opening: Opening<'_>) -> Result<Store, StoreError> {
    use p12_keystore::error::Error;
    use p12_keystore::{Certificate, KeyStore, Pkcs12Archive, Pkcs12ImportPolicy};

    let password = opening.store_password.unwrap_or_default();
    let refused = |error| match error {
        Error::MacError(_) | Error::UnpadError | Error::Pkcs5Error(_) => StoreError::StorePassword,
        Error::UnsupportedEncryptionScheme | Error::UnsupportedMacAlgorithm => StoreError::Unusable(
            "its encryption is not supported; write it again with `keytool -importkeystore`",
        ),
        _ => StoreError::Malformed("PKCS#12"),
    };
    let der = |certificate: &Certificate| certificate.as_der().to_vec().into();
    if !opening.wants_key {
        let Pkcs12Archive { keys, certs, .. } =
            Pkcs12Archive::from_pkcs12(bytes, password).map_err(refused)?;
        // As in Java, a key's own certificate is trusted, and the rest of its chain is not.
        let trusted = certs.iter().filter(|bag| keys.is_empty() || bag.trusted || bag.local_key_id.is_some());
        return Ok(Store { key: None, certificates: trusted.map(|bag| der(&bag.cert)).collect() });
    }
    let store = KeyStore::from_pkcs12(bytes, password, Pkcs12ImportPolicy::Strict).map_err(refused)?;
    let Some((_, chain)) = store.private_key_chain() else { return Ok(Store::default()) };
    let key = rustls::pki_types::PrivateKeyDer::Pkcs8(chain.key().as_der().to_vec().into());
    Ok(Store { key: Some(key), certificates: chain.certs().iter().map(der).collect() })
}

#[cfg(feature = "pkcs12")]
pub(super) fn decrypt_key(der: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    let encrypted = pkcs8::EncryptedPrivateKeyInfoRef::try_from(der).map_err(|_| {
        StoreError::Unusable("the key's encryption is not supported; convert it with `openssl pkcs8 -topk8`")
    })?;
    Ok(encrypted.decrypt(password).map_err(|_| StoreError::KeyPassword)?.as_bytes().to_vec())
}

#[cfg(not(feature = "pkcs12"))]
pub(super) fn parse(_: &[u8], _: Opening<'_>) -> Result<Store, StoreError> {
    Err(StoreError::Unusable("PKCS#12 needs the cargo feature `pkcs12`"))
}

#[cfg(not(feature = "pkcs12"))]
pub(super) fn decrypt_key(_: &[u8], _: &str) -> Result<Vec<u8>, StoreError> {
    Err(StoreError::Unusable("an encrypted key needs the cargo feature `pkcs12`"))
}
