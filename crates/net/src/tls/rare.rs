//! Signatures that Java has and ring lacks: P-521, ECDSA with SHA-512, and RSA-PSS with any salt.
//!
//! RSA is used for public keys only. Private RSA keys stay with ring, whose operations take constant time.

use std::sync::Arc;

use p521::ecdsa::signature::hazmat::{PrehashSigner, PrehashVerifier};
use pkcs8::DecodePrivateKey;
use ring::digest::{self, Digest};
use rsa::pkcs1::DecodeRsaPublicKey;
use rustls::pki_types::{PrivateKeyDer, SubjectPublicKeyInfoDer, alg_id};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{SignatureAlgorithm, SignatureScheme};
use x509_cert::der::{Tag, TagNumber};

use super::x509::asn1;
use super::x509::signature::{Curve, Hash};

/// Returns whether a P-521 key, as an uncompressed point, made an ES512 signature (RFC 7518).
pub fn verify_es512(key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    p521::ecdsa::Signature::from_slice(signature).is_ok_and(|signature| {
        verify_ecdsa(
            key,
            Curve::P521,
            Hash::Sha512,
            message,
            signature.to_der().as_bytes(),
        ) == Ok(true)
    })
}

pub(super) fn verify_ecdsa(
    key: &[u8],
    curve: Curve,
    hash: Hash,
    message: &[u8],
    signature: &[u8],
) -> Result<bool, String> {
    let hashed = hashed(hash, message);
    macro_rules! verify {
        ($curve:ident) => {
            $curve::ecdsa::VerifyingKey::from_sec1_bytes(key).and_then(|key| {
                key.verify_prehash(
                    hashed.as_ref(),
                    &$curve::ecdsa::Signature::from_der(signature)?,
                )
            })
        };
    }

    let verified = match curve {
        Curve::P256 => verify!(p256),
        Curve::P384 => verify!(p384),
        Curve::P521 => verify!(p521),
    };
    Ok(verified.is_ok())
}

/// Returns whether an RSA key made a PSS signature; a key that cannot be read made none. It never fails. The `Result`
/// is for the function that replaces this one in a build without the feature `pkcs12`.
pub(super) fn verify_pss(
    key: &[u8],
    hash: Hash,
    salt_bytes: usize,
    message: &[u8],
    signature: &[u8],
) -> Result<bool, String> {
    let Ok(key) = rsa::PublicKey::from_pkcs1_der(key) else {
        return Ok(false);
    };

    let hashed = hashed(hash, message);
    let hashed = hashed.as_ref();
    let verified = match hash {
        Hash::Sha256 => key.verify(
            rsa::Pss::<sha2::Sha256>::new_with_salt(salt_bytes),
            hashed,
            signature,
        ),
        Hash::Sha384 => key.verify(
            rsa::Pss::<sha2::Sha384>::new_with_salt(salt_bytes),
            hashed,
            signature,
        ),
        Hash::Sha512 => key.verify(
            rsa::Pss::<sha2::Sha512>::new_with_salt(salt_bytes),
            hashed,
            signature,
        ),
    };
    Ok(verified.is_ok())
}

/// Returns a private key if it is on P-521, or if it lacks its public half.
pub(super) fn signing_key(key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
    if let Some(whole) = with_public_half(key.secret_der()) {
        return super::provider::signing_key(&PrivateKeyDer::Sec1(whole.into()));
    }

    let key = match key {
        PrivateKeyDer::Sec1(key) => p521::SecretKey::from_sec1_der(key.secret_sec1_der()).ok()?,
        key => DecodePrivateKey::from_pkcs8_der(key.secret_der()).ok()?,
    };
    Some(Arc::new(P521Key(key.into())))
}

/// Java writes keys on P-256 and P-384 without their public half, which ring demands.
fn with_public_half(der: &[u8]) -> Option<Vec<u8>> {
    macro_rules! complete {
        ($curve:ident) => {
            $curve::SecretKey::from_pkcs8_der(der).ok().and_then(|key| {
                let pair = $curve::ecdsa::SigningKey::from(key);
                let public = pair.verifying_key().to_sec1_point(false);
                as_sec1(&pair.to_bytes(), public.as_bytes())
            })
        };
    }
    complete!(p256).or_else(|| complete!(p384))
}

/// Writes a key pair as RFC 5915 says.
fn as_sec1(private: &[u8], public: &[u8]) -> Option<Vec<u8>> {
    let public_tag = Tag::ContextSpecific {
        constructed: true,
        number: TagNumber(1),
    };
    // A bit string begins with the number of its unused bits.
    let public = asn1::encode(Tag::BitString, &[&[0][..], public].concat())?;
    let fields = [
        asn1::encode(Tag::Integer, &[1])?,
        asn1::encode(Tag::OctetString, private)?,
        asn1::encode(public_tag, &public)?,
    ];
    asn1::encode(Tag::Sequence, &fields.concat())
}

fn hashed(hash: Hash, message: &[u8]) -> Digest {
    let algorithm = match hash {
        Hash::Sha256 => &digest::SHA256,
        Hash::Sha384 => &digest::SHA384,
        Hash::Sha512 => &digest::SHA512,
    };
    digest::digest(algorithm, message)
}

#[derive(Debug, Clone)]
struct P521Key(p521::ecdsa::SigningKey);

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered
            .contains(&self.scheme())
            .then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(public_key_to_spki(
            &alg_id::ECDSA_P521,
            self.0.verifying_key().to_sec1_point(false).as_bytes(),
        ))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let signed: Result<p521::ecdsa::Signature, _> =
            self.0.sign_prehash(hashed(Hash::Sha512, message).as_ref());
        let signature =
            signed.map_err(|_| rustls::Error::General("the P-521 key cannot sign".to_owned()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}
