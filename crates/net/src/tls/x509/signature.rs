//! Public keys, and the signatures of certificates, revocation lists and handshakes.
//!
//! ring checks all that it can. [`rare`] has the rest.

use ring::signature::{self as ring_signature, UnparsedPublicKey, VerificationAlgorithm};
use rustls::SignatureScheme;
use x509_cert::der::asn1::{AnyRef, BitStringRef, ObjectIdentifier, UintRef};
use x509_cert::der::{self, Decode, Encode};

use super::asn1::{self, malformed};
use crate::tls::rare;

const RSA: &str = "1.2.840.113549.1.1.1";
const RSA_PSS: &str = "1.2.840.113549.1.1.10";
const MGF1: &str = "1.2.840.113549.1.1.8";
const ELLIPTIC: &str = "1.2.840.10045.2.1";
const ED25519: &str = "1.3.101.112";
const RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;

/// The schemes that a peer may sign a handshake with, the preferred first.
const SCHEMES: [(SignatureScheme, Algorithm, Option<Curve>); 10] = [
    (
        SignatureScheme::ECDSA_NISTP384_SHA384,
        Algorithm::Ecdsa(Hash::Sha384),
        Some(Curve::P384),
    ),
    (
        SignatureScheme::ECDSA_NISTP256_SHA256,
        Algorithm::Ecdsa(Hash::Sha256),
        Some(Curve::P256),
    ),
    (SignatureScheme::ED25519, Algorithm::Ed25519, None),
    (
        SignatureScheme::RSA_PSS_SHA512,
        Algorithm::Pss(Hash::Sha512, 64),
        None,
    ),
    (
        SignatureScheme::RSA_PSS_SHA384,
        Algorithm::Pss(Hash::Sha384, 48),
        None,
    ),
    (
        SignatureScheme::RSA_PSS_SHA256,
        Algorithm::Pss(Hash::Sha256, 32),
        None,
    ),
    (
        SignatureScheme::RSA_PKCS1_SHA512,
        Algorithm::Pkcs1(Hash::Sha512),
        None,
    ),
    (
        SignatureScheme::RSA_PKCS1_SHA384,
        Algorithm::Pkcs1(Hash::Sha384),
        None,
    ),
    (
        SignatureScheme::RSA_PKCS1_SHA256,
        Algorithm::Pkcs1(Hash::Sha256),
        None,
    ),
    (
        SignatureScheme::ECDSA_NISTP521_SHA512,
        Algorithm::Ecdsa(Hash::Sha512),
        Some(Curve::P521),
    ),
];

/// A certificate or a revocation list, as far as its signature goes.
#[derive(Debug)]
pub(crate) struct SignedObject {
    pub(crate) message: Vec<u8>,
    /// The encoded `AlgorithmIdentifier`.
    pub(crate) algorithm: Vec<u8>,
    pub(crate) signature: Vec<u8>,
}

#[derive(Debug)]
pub(crate) struct PublicKey {
    kind: KeyKind,
    pub(crate) bytes: Vec<u8>,
}

#[derive(Debug, PartialEq)]
enum KeyKind {
    Rsa,
    /// An RSA key for PSS alone, perhaps only with the given parameters.
    Pss(Option<Algorithm>),
    Elliptic(Curve),
    Ed25519,
    Unsupported(String),
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Curve {
    P256,
    P384,
    P521,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Algorithm {
    Pkcs1(Hash),
    /// With the bytes of salt.
    Pss(Hash, usize),
    Ecdsa(Hash),
    Ed25519,
}

/// Returns the schemes that this build can check.
pub(crate) fn schemes() -> Vec<SignatureScheme> {
    let known = SCHEMES
        .iter()
        .filter(|(_, _, curve)| cfg!(feature = "pkcs12") || *curve != Some(Curve::P521));
    known.map(|(scheme, ..)| *scheme).collect()
}

impl SignedObject {
    /// Also returns the fields that are signed.
    pub(crate) fn parse(bytes: &[u8]) -> der::Result<(Self, Vec<AnyRef<'_>>)> {
        let [body, algorithm, signature] = asn1::sequence(bytes)?[..] else {
            return Err(malformed());
        };
        let signed = Self {
            message: body.to_der()?,
            algorithm: algorithm.to_der()?,
            signature: bits(signature)?,
        };
        Ok((signed, asn1::items(body)?))
    }

    /// Returns whether the key made the signature, or why that cannot be told.
    pub(crate) fn is_by(&self, key: &PublicKey) -> Result<bool, String> {
        let algorithm = AnyRef::from_der(&self.algorithm).and_then(identifier);
        let (id, parameters) =
            algorithm.map_err(|_| "its signature algorithm cannot be read".to_owned())?;
        key.verify(
            Algorithm::named(&id, parameters)?,
            &self.message,
            &self.signature,
        )
    }
}

impl PublicKey {
    pub(crate) fn parse(info: AnyRef<'_>) -> der::Result<Self> {
        let [algorithm, key] = asn1::items(info)?[..] else {
            return Err(malformed());
        };
        let (id, parameters) = identifier(algorithm)?;
        let curve = parameters.and_then(|curve| asn1::decode::<ObjectIdentifier>(curve).ok());
        let kind = match (id.as_str(), curve.map(|curve| curve.to_string()).as_deref()) {
            (RSA, _) => KeyKind::Rsa,
            (RSA_PSS, _) => match parameters.map(Algorithm::pss).transpose() {
                Ok(only) => KeyKind::Pss(only),
                Err(_) => KeyKind::Unsupported("RSA-PSS with unusual parameters".to_owned()),
            },
            (ELLIPTIC, Some("1.2.840.10045.3.1.7")) => KeyKind::Elliptic(Curve::P256),
            (ELLIPTIC, Some("1.3.132.0.34")) => KeyKind::Elliptic(Curve::P384),
            (ELLIPTIC, Some("1.3.132.0.35")) => KeyKind::Elliptic(Curve::P521),
            (ELLIPTIC, _) => KeyKind::Unsupported("on an unsupported curve".to_owned()),
            (ED25519, _) => KeyKind::Ed25519,
            ("1.3.101.113", _) => KeyKind::Unsupported("Ed448".to_owned()),
            ("1.2.840.10040.4.1", _) => KeyKind::Unsupported("DSA".to_owned()),
            (other, _) => KeyKind::Unsupported(format!("of the kind {other}")),
        };

        Ok(Self {
            kind,
            bytes: bits(key)?,
        })
    }

    /// Checks that the key is strong, and of a kind whose signatures can be checked.
    pub(crate) fn check(&self) -> Result<(), String> {
        match &self.kind {
            KeyKind::Rsa | KeyKind::Pss(_) => {
                match self.rsa_bits().map_err(|_| "its RSA key cannot be read")? {
                    bits if RSA_BITS.contains(&bits) => Ok(()),
                    bits if bits < *RSA_BITS.start() => Err(format!(
                        "its RSA key has {bits} bits, which is too weak; it needs at least 2048"
                    )),
                    bits => Err(format!(
                        "its RSA key has {bits} bits, and at most 8192 are supported"
                    )),
                }
            }
            KeyKind::Elliptic(_) | KeyKind::Ed25519 => Ok(()),
            KeyKind::Unsupported(kind) => Err(format!(
                "its key is {kind}; RSA, P-256, P-384, P-521 and Ed25519 are supported"
            )),
        }
    }

    /// Checks that the key can also sign a handshake.
    pub(crate) fn check_for_handshakes(&self) -> Result<(), String> {
        match self.kind {
            KeyKind::Pss(_) => {
                Err("its key is restricted to RSA-PSS, which is supported only for CAs".to_owned())
            }
            _ => self.check(),
        }
    }

    /// Returns whether this key signed a handshake. TLS 1.3 ties each hash to one curve, and has no PKCS#1.
    pub(crate) fn signed_handshake(
        &self,
        scheme: SignatureScheme,
        is_tls_13: bool,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let Some((_, algorithm, curve)) = SCHEMES.into_iter().find(|(known, ..)| *known == scheme)
        else {
            return false;
        };

        let fits_tls_13 = !matches!(algorithm, Algorithm::Pkcs1(_))
            && curve.is_none_or(|curve| self.kind == KeyKind::Elliptic(curve));
        (fits_tls_13 || !is_tls_13) && self.verify(algorithm, message, signature) == Ok(true)
    }

    fn rsa_bits(&self) -> der::Result<usize> {
        let modulus = *asn1::sequence(&self.bytes)?.first().ok_or_else(malformed)?;
        let bytes = modulus.decode_as::<UintRef<'_>>()?.as_bytes();
        Ok(bytes.len() * 8
            - bytes
                .first()
                .map_or(0, |first| first.leading_zeros() as usize))
    }

    /// Returns whether this key made the signature, which it has not if the algorithm is for another kind of key. Fails
    /// if this build lacks the algorithm.
    fn verify(
        &self,
        algorithm: Algorithm,
        message: &[u8],
        signature: &[u8],
    ) -> Result<bool, String> {
        use Hash::{Sha256, Sha384, Sha512};
        let by_ring: &'static dyn VerificationAlgorithm = match (&self.kind, algorithm) {
            (KeyKind::Pss(Some(only)), _) if *only != algorithm => return Ok(false),
            (KeyKind::Rsa, Algorithm::Pkcs1(Sha256)) => &ring_signature::RSA_PKCS1_2048_8192_SHA256,
            (KeyKind::Rsa, Algorithm::Pkcs1(Sha384)) => &ring_signature::RSA_PKCS1_2048_8192_SHA384,
            (KeyKind::Rsa, Algorithm::Pkcs1(Sha512)) => &ring_signature::RSA_PKCS1_2048_8192_SHA512,
            (KeyKind::Rsa | KeyKind::Pss(_), Algorithm::Pss(hash, salt_bytes)) => {
                // ring supports only a salt as long as the hash.
                match (hash, salt_bytes) {
                    (Sha256, 32) => &ring_signature::RSA_PSS_2048_8192_SHA256,
                    (Sha384, 48) => &ring_signature::RSA_PSS_2048_8192_SHA384,
                    (Sha512, 64) => &ring_signature::RSA_PSS_2048_8192_SHA512,
                    _ => {
                        return rare::verify_pss(&self.bytes, hash, salt_bytes, message, signature);
                    }
                }
            }
            (KeyKind::Elliptic(curve), Algorithm::Ecdsa(hash)) => match (curve, hash) {
                (Curve::P256, Sha256) => &ring_signature::ECDSA_P256_SHA256_ASN1,
                (Curve::P256, Sha384) => &ring_signature::ECDSA_P256_SHA384_ASN1,
                (Curve::P384, Sha256) => &ring_signature::ECDSA_P384_SHA256_ASN1,
                (Curve::P384, Sha384) => &ring_signature::ECDSA_P384_SHA384_ASN1,
                _ => return rare::verify_ecdsa(&self.bytes, *curve, hash, message, signature),
            },
            (KeyKind::Ed25519, Algorithm::Ed25519) => &ring_signature::ED25519,
            _ => return Ok(false),
        };

        Ok(UnparsedPublicKey::new(by_ring, &self.bytes)
            .verify(message, signature)
            .is_ok())
    }
}

impl Algorithm {
    fn named(id: &str, parameters: Option<AnyRef<'_>>) -> Result<Self, String> {
        Ok(match (id, parameters) {
            ("1.2.840.113549.1.1.11", _) => Self::Pkcs1(Hash::Sha256),
            ("1.2.840.113549.1.1.12", _) => Self::Pkcs1(Hash::Sha384),
            ("1.2.840.113549.1.1.13", _) => Self::Pkcs1(Hash::Sha512),
            ("1.2.840.10045.4.3.2", _) => Self::Ecdsa(Hash::Sha256),
            ("1.2.840.10045.4.3.3", _) => Self::Ecdsa(Hash::Sha384),
            ("1.2.840.10045.4.3.4", _) => Self::Ecdsa(Hash::Sha512),
            (ED25519, _) => Self::Ed25519,
            (RSA_PSS, Some(parameters)) => Self::pss(parameters).map_err(
                |_| "it is signed by RSA-PSS, but not with one of SHA-256, SHA-384 and SHA-512 throughout",
            )?,
            ("1.2.840.113549.1.1.5" | "1.3.14.3.2.29" | "1.2.840.10045.4.1" | "1.2.840.10040.4.3", _) => {
                return Err(too_weak("SHA-1"));
            }
            ("1.2.840.113549.1.1.4", _) => return Err(too_weak("MD5")),
            ("1.2.840.113549.1.1.14" | "1.2.840.10045.4.3.1", _) => return Err(unsupported("SHA-224")),
            (other, _) => return Err(unsupported(&format!("the algorithm {other}"))),
        })
    }

    /// Reads `RSASSA-PSS-params` (RFC 4055). Its default hash is SHA-1, so both hashes must be named.
    fn pss(parameters: AnyRef<'_>) -> der::Result<Self> {
        let fields = asn1::items(parameters)?;
        let named = |number| {
            identifier(AnyRef::from_der(
                asn1::field(&fields, number).ok_or_else(malformed)?,
            )?)
        };
        let (hash, _) = named(0)?;
        let (mask, mask_hash) = named(1)?;
        // The defaults are a salt of 20 bytes and the trailer 1.
        let salt_bytes = asn1::field(&fields, 2)
            .map_or(Ok(20), u16::from_der)?
            .into();
        let trailer = asn1::field(&fields, 3).map_or(Ok(1), u8::from_der)?;

        if mask != MGF1 || identifier(mask_hash.ok_or_else(malformed)?)?.0 != hash || trailer != 1 {
            return Err(malformed());
        }
        match hash.as_str() {
            "2.16.840.1.101.3.4.2.1" => Ok(Self::Pss(Hash::Sha256, salt_bytes)),
            "2.16.840.1.101.3.4.2.2" => Ok(Self::Pss(Hash::Sha384, salt_bytes)),
            "2.16.840.1.101.3.4.2.3" => Ok(Self::Pss(Hash::Sha512, salt_bytes)),
            _ => Err(malformed()),
        }
    }
}

fn too_weak(hash: &str) -> String {
    format!("it is signed with {hash}, which is too weak; have it issued with SHA-256")
}

fn unsupported(algorithm: &str) -> String {
    format!("it is signed with {algorithm}, which is not supported; have it issued with SHA-256")
}

/// Reads an `AlgorithmIdentifier`: its id, and its parameters.
fn identifier(algorithm: AnyRef<'_>) -> der::Result<(String, Option<AnyRef<'_>>)> {
    let fields = asn1::items(algorithm)?;
    let id: ObjectIdentifier = asn1::decode(*fields.first().ok_or_else(malformed)?)?;
    Ok((id.to_string(), fields.get(1).copied()))
}

fn bits(value: AnyRef<'_>) -> der::Result<Vec<u8>> {
    Ok(value
        .decode_as::<BitStringRef<'_>>()?
        .as_bytes()
        .ok_or_else(malformed)?
        .to_vec())
}
