//! Signatures of JSON Web Tokens (RFC 7518), by the PEM keys that TLS reads too.

use rustls::SignatureScheme;

use super::store::{StoreError, StoreOptions};
use super::x509::asn1;
use super::{pem, provider, rare};

/// The size of each of the two numbers in an ES256 signature.
const P256_NUMBER_BYTES: usize = 32;

/// How a token is signed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Algorithm {
    /// RSA with PKCS #1 padding and SHA-256.
    Rs256,
    /// ECDSA on P-256 with SHA-256.
    Es256,
}

/// Why a key cannot sign.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The key cannot be decrypted.
    #[error("the key is encrypted, and its passphrase is missing or wrong")]
    Passphrase,
    /// The text has no key.
    #[error("it contains no private key in PEM format")]
    Missing,
    /// The key is of another kind.
    #[error(
        "the key does not match the algorithm: RS256 needs RSA of 2048 to 4096 bits, and ES256 needs P-256"
    )]
    Unfit,
    /// The key has a form that this build does not read.
    #[error("{0}")]
    Unusable(&'static str),
}

impl Algorithm {
    /// Returns its name in a token's header.
    pub fn name(self) -> &'static str {
        match self {
            Self::Rs256 => "RS256",
            Self::Es256 => "ES256",
        }
    }

    /// Signs a message with the first private key of a PEM file.
    ///
    /// # Errors
    /// When the key cannot be read, or does not fit this algorithm.
    pub fn sign(
        self,
        key_file: &[u8],
        passphrase: Option<&str>,
        message: &[u8],
    ) -> Result<Vec<u8>, KeyError> {
        let opening = StoreOptions {
            wants_key: true,
            store_password: None,
            key_password: passphrase,
        };
        let store = pem::parse(&with_labels(key_file, passphrase.is_some()), opening);
        let store = store.map_err(|error| match error {
            StoreError::KeyPassword | StoreError::StorePassword => KeyError::Passphrase,
            StoreError::Unusable(reason) => KeyError::Unusable(reason),
            StoreError::File(_) | StoreError::Malformed(_) => KeyError::Missing,
        })?;
        // `with_labels` turns an empty file into an empty key.
        let key = store
            .key
            .filter(|key| !key.secret_der().is_empty())
            .ok_or(KeyError::Missing)?;

        let scheme = match self {
            Self::Rs256 => SignatureScheme::RSA_PKCS1_SHA256,
            Self::Es256 => SignatureScheme::ECDSA_NISTP256_SHA256,
        };
        // `rare` reads the keys that ring refuses, such as Java's P-256 keys without their public half.
        let signature = provider::signing_key(&key)
            .or_else(|| rare::signing_key(&key))
            .and_then(|key| key.choose_scheme(&[scheme])?.sign(message).ok())
            .ok_or(KeyError::Unfit)?;
        match self {
            Self::Rs256 => Ok(signature),
            Self::Es256 => side_by_side(&signature).ok_or(KeyError::Unfit),
        }
    }
}

/// Kafka also reads a key that is only Base64, without the lines around it.
fn with_labels(key_file: &[u8], is_encrypted: bool) -> Vec<u8> {
    if key_file.contains(&b'-') {
        return key_file.to_vec();
    }
    let kind = if is_encrypted { "ENCRYPTED" } else { "" };
    let begin = format!("-----BEGIN {kind} PRIVATE KEY-----");
    [begin.as_bytes(), key_file, "-----END".as_bytes()].concat()
}

/// Turns the two DER integers of an ECDSA signature into numbers of a fixed width.
fn side_by_side(der: &[u8]) -> Option<Vec<u8>> {
    let mut signature = Vec::new();
    for number in asn1::sequence(der).ok()? {
        let digits = number.value();
        let digits = digits.strip_prefix(&[0]).unwrap_or(digits);
        let padding = P256_NUMBER_BYTES.checked_sub(digits.len())?;
        signature.resize(signature.len() + padding, 0);
        signature.extend_from_slice(digits);
    }
    Some(signature)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One signature in 128 has a short number, so a test with real keys would seldom meet it.
    #[test]
    fn short_numbers_are_padded_and_sign_bytes_dropped() {
        let der = [&[0x30, 38, 2, 1, 7, 2, 33, 0][..], &[0xff; 32]].concat();
        let expected = [&[0; 31][..], &[7], &[0xff; 32]].concat();
        assert_eq!(side_by_side(&der), Some(expected));
    }
}
