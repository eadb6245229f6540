//! The keys that an identity provider publishes (RFC 7517), and signatures checked by them.

use base64::Engine;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, ED25519, RSA_PKCS1_2048_8192_SHA256,
    RSA_PKCS1_2048_8192_SHA384, RSA_PKCS1_2048_8192_SHA512, RSA_PSS_2048_8192_SHA256,
    RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512, RsaParameters, RsaPublicKeyComponents,
    UnparsedPublicKey, VerificationAlgorithm,
};
use serde_json::Value;
use thiserror::Error;

use super::claims::BASE64;

/// The most keys of one set that are kept.
const KEYS_MAX: usize = 256;

/// Checks an ES512 signature, which ring cannot. Takes the key as a point, the message and the signature.
pub type Es512 = fn(&[u8], &[u8], &[u8]) -> bool;

/// A set of public keys.
#[derive(Clone, Debug, Default)]
pub struct Jwks {
    keys: Vec<Key>,
}

#[derive(Clone, Debug)]
struct Key {
    id: Option<String>,
    algorithm: Option<String>,
    material: Material,
}

#[derive(Clone, Debug)]
enum Material {
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    /// The name of the signature algorithm that uses the curve, and the point or key on it.
    Curve(&'static str, Vec<u8>),
    P521(Es512, Vec<u8>),
}

/// The text is no set of keys.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum JwksError {
    /// It is not JSON with a list `keys`.
    #[error("this is not a JSON object with a list named 'keys'")]
    Malformed,
    /// No key in it can check a signature.
    #[error("the key set has no RSA, P-256, P-384, P-521 or Ed25519 signing key")]
    Empty,
}

impl Jwks {
    /// Reads a set. Keys of other kinds and uses are passed over, as the standard demands.
    pub fn parse(text: &str, es512: Es512) -> Result<Self, JwksError> {
        let set: Value = serde_json::from_str(text).map_err(|_| JwksError::Malformed)?;
        let list = set
            .get("keys")
            .and_then(Value::as_array)
            .ok_or(JwksError::Malformed)?;
        let keys: Vec<_> = list
            .iter()
            .filter_map(|key| Key::parse(key, es512))
            .take(KEYS_MAX)
            .collect();
        if keys.is_empty() {
            Err(JwksError::Empty)
        } else {
            Ok(Self { keys })
        }
    }

    /// Returns whether the set has no key.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns whether one of the keys made the signature. `None` if no key has this id, so that
    /// the set may be out of date.
    pub(super) fn verify(
        &self,
        algorithm: &str,
        key_id: Option<&str>,
        signed: &[u8],
        signature: &[u8],
    ) -> Option<bool> {
        let has_id = |key: &&Key| key_id.is_none() || key.id.as_deref() == key_id;
        let mut keys = self.keys.iter().filter(has_id).peekable();
        keys.peek()?;
        Some(keys.any(|key| key.verify(algorithm, signed, signature)))
    }
}

impl Key {
    fn parse(key: &Value, es512: Es512) -> Option<Self> {
        let text = |name| key.get(name).and_then(Value::as_str);
        let bytes = |name| text(name).and_then(|text| BASE64.decode(text).ok());
        if text("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }

        // Some providers drop leading zeros, which every second coordinate of P-521 has.
        let coordinate = |name, size: usize| {
            let bytes = bytes(name)?;
            Some([vec![0; size.checked_sub(bytes.len())?], bytes].concat())
        };
        // The first byte 4 marks an uncompressed point. `size` is the length of a coordinate in bytes.
        let point = |size| Some([vec![4], coordinate("x", size)?, coordinate("y", size)?].concat());

        let material = match (text("kty")?, text("crv")) {
            ("RSA", _) => Material::Rsa {
                modulus: bytes("n")?,
                exponent: bytes("e")?,
            },
            ("EC", Some("P-256")) => Material::Curve("ES256", point(32)?),
            ("EC", Some("P-384")) => Material::Curve("ES384", point(48)?),
            ("EC", Some("P-521")) => Material::P521(es512, point(66)?),
            ("OKP", Some("Ed25519")) => Material::Curve("EdDSA", bytes("x")?),
            _ => return None,
        };

        Some(Self {
            id: text("kid").map(str::to_owned),
            algorithm: text("alg").map(str::to_owned),
            material,
        })
    }

    fn verify(&self, algorithm: &str, signed: &[u8], signature: &[u8]) -> bool {
        if self
            .algorithm
            .as_deref()
            .is_some_and(|own| own != algorithm)
        {
            return false;
        }

        match &self.material {
            Material::Rsa { modulus, exponent } => rsa(algorithm).is_some_and(|parameters| {
                // Providers written in Java often keep the sign byte, which ring refuses.
                let modulus = modulus.strip_prefix(&[0]).unwrap_or(modulus);
                let key = RsaPublicKeyComponents {
                    n: modulus,
                    e: exponent.as_slice(),
                };
                key.verify(parameters, signed, signature).is_ok()
            }),
            Material::P521(verify, key) => algorithm == "ES512" && verify(key, signed, signature),
            Material::Curve(name, key) => {
                let check = |by: &'static dyn VerificationAlgorithm| {
                    UnparsedPublicKey::new(by, key)
                        .verify(signed, signature)
                        .is_ok()
                };
                *name == algorithm && curve(name).is_some_and(check)
            }
        }
    }
}

fn rsa(algorithm: &str) -> Option<&'static RsaParameters> {
    Some(match algorithm {
        "RS256" => &RSA_PKCS1_2048_8192_SHA256,
        "RS384" => &RSA_PKCS1_2048_8192_SHA384,
        "RS512" => &RSA_PKCS1_2048_8192_SHA512,
        "PS256" => &RSA_PSS_2048_8192_SHA256,
        "PS384" => &RSA_PSS_2048_8192_SHA384,
        "PS512" => &RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

fn curve(algorithm: &str) -> Option<&'static dyn VerificationAlgorithm> {
    Some(match algorithm {
        "ES256" => &ECDSA_P256_SHA256_FIXED,
        "ES384" => &ECDSA_P384_SHA384_FIXED,
        "EdDSA" => &ED25519,
        _ => return None,
    })
}
