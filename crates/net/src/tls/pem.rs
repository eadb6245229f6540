//! Keys, certificates and revocation lists in PEM.
//!
//! A value of a properties file has lost its line breaks, so line-based parsers cannot read it. Here white
//! space means nothing.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::PrivateKeyDer;

use super::encryption::decrypt_key;
use super::store::{Store, StoreError, StoreOptions};

const MALFORMED: StoreError = StoreError::Malformed("PEM");

pub(super) fn parse(bytes: &[u8], opening: StoreOptions<'_>) -> Result<Store, StoreError> {
    // PEM is printable ASCII. Dropping all else also drops byte order marks and the zero bytes of UTF-16.
    let text: String = bytes
        .iter()
        .copied()
        .filter(u8::is_ascii_graphic)
        .map(char::from)
        .collect();
    let (_, blocks) = text
        .split_once("-----BEGIN")
        .ok_or(StoreError::Malformed("PEM, PKCS#12 or JKS"))?;

    let mut store = Store::default();
    for block in blocks.split("-----BEGIN") {
        let (label, rest) = block.split_once("-----").ok_or(MALFORMED)?;
        let (body, _) = rest.split_once("-----END").ok_or(MALFORMED)?;
        if label == "CERTIFICATE" {
            store.certificates.push(decode(body)?.into());
        } else if label == "X509CRL" {
            store.revocation_lists.push(decode(body)?);
        } else if label.ends_with("PRIVATEKEY") && opening.wants_key && store.key.is_none() {
            store.key = Some(key(label, body, opening.key_password)?);
        }
    }
    Ok(store)
}

fn key(
    label: &str,
    body: &str,
    password: Option<&str>,
) -> Result<PrivateKeyDer<'static>, StoreError> {
    if body.starts_with("Proc-Type") {
        return Err(StoreError::Unusable(
            "the key has OpenSSL's old encryption; convert it with `openssl pkcs8 -topk8`",
        ));
    }

    let der = decode(body)?;
    Ok(match label {
        "RSAPRIVATEKEY" => PrivateKeyDer::Pkcs1(der.into()),
        "ECPRIVATEKEY" => PrivateKeyDer::Sec1(der.into()),
        "ENCRYPTEDPRIVATEKEY" => PrivateKeyDer::Pkcs8(
            decrypt_key(&der, password.ok_or(StoreError::KeyPassword)?)?.into(),
        ),
        _ => PrivateKeyDer::Pkcs8(der.into()),
    })
}

fn decode(body: &str) -> Result<Vec<u8>, StoreError> {
    STANDARD.decode(body).map_err(|_| MALFORMED)
}
