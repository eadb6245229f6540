//! Private keys, and the signatures of handshakes.

use std::sync::Arc;

use ring::rand::SystemRandom;
use ring::signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair, RsaEncoding, RsaKeyPair};
use rustls::crypto::KeyProvider;
use rustls::pki_types::{AlgorithmIdentifier, PrivateKeyDer, SubjectPublicKeyInfoDer, alg_id};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};
use x509_cert::der::Tag;

use super::{BY_RSA, Ring};
use crate::tls::x509::asn1;

/// Returns a key that is RSA, ECDSA on P-256 or P-384, or Ed25519.
pub(in crate::tls) fn signing_key(der: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
    let bytes = der.secret_der();
    let pair = match der {
        PrivateKeyDer::Pkcs1(_) => RsaKeyPair::from_der(bytes).ok().map(Pair::Rsa),
        PrivateKeyDer::Sec1(_) => ecdsa(|curve| as_pkcs8(curve, bytes)),
        _ => (RsaKeyPair::from_pkcs8(bytes).ok().map(Pair::Rsa))
            .or_else(|| ecdsa(|_| Some(bytes.to_vec())))
            .or_else(|| {
                Ed25519KeyPair::from_pkcs8_maybe_unchecked(bytes)
                    .ok()
                    .map(Pair::Ed25519)
            }),
    };
    Some(Arc::new(Key(Arc::new(pair?))))
}

impl KeyProvider for Ring {
    fn load_private_key(&self, der: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        let reason = "the key is not RSA of 2048 to 4096 bits, ECDSA P-256 or P-384, or Ed25519";
        signing_key(&der).ok_or_else(|| Error::General(reason.to_owned()))
    }
}

fn ecdsa(pkcs8: impl Fn(AlgorithmIdentifier) -> Option<Vec<u8>>) -> Option<Pair> {
    let curves = [
        (
            alg_id::ECDSA_P256,
            SignatureScheme::ECDSA_NISTP256_SHA256,
            &signature::ECDSA_P256_SHA256_ASN1_SIGNING,
        ),
        (
            alg_id::ECDSA_P384,
            SignatureScheme::ECDSA_NISTP384_SHA384,
            &signature::ECDSA_P384_SHA384_ASN1_SIGNING,
        ),
    ];

    curves.into_iter().find_map(|(curve, scheme, algorithm)| {
        let pair =
            EcdsaKeyPair::from_pkcs8(algorithm, &pkcs8(curve)?, &SystemRandom::new()).ok()?;
        Some(Pair::Ecdsa {
            pair,
            curve,
            scheme,
        })
    })
}

/// Wraps a key of SEC 1 as RFC 5958 says, because ring reads only that form.
fn as_pkcs8(curve: AlgorithmIdentifier, key: &[u8]) -> Option<Vec<u8>> {
    let fields = [
        asn1::encode(Tag::Integer, &[0])?,
        asn1::encode(Tag::Sequence, curve.as_ref())?,
        asn1::encode(Tag::OctetString, key)?,
    ];
    asn1::encode(Tag::Sequence, &fields.concat())
}

/// ring's key pairs print only their public halves.
#[derive(Debug)]
enum Pair {
    Rsa(RsaKeyPair),
    Ecdsa {
        pair: EcdsaKeyPair,
        curve: AlgorithmIdentifier,
        scheme: SignatureScheme,
    },
    Ed25519(Ed25519KeyPair),
}

#[derive(Debug)]
struct Key(Arc<Pair>);

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let own = match &*self.0 {
            Pair::Rsa(_) => BY_RSA,
            Pair::Ecdsa { scheme, .. } => std::slice::from_ref(scheme),
            Pair::Ed25519(_) => &[SignatureScheme::ED25519],
        };
        let scheme = *own.iter().find(|scheme| offered.contains(scheme))?;
        Some(Box::new(SchemeSigner {
            pair: Arc::clone(&self.0),
            scheme,
        }))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(match &*self.0 {
            Pair::Rsa(pair) => public_key_to_spki(&alg_id::RSA_ENCRYPTION, pair.public_key()),
            Pair::Ecdsa { pair, curve, .. } => public_key_to_spki(curve, pair.public_key()),
            Pair::Ed25519(pair) => public_key_to_spki(&alg_id::ED25519, pair.public_key()),
        })
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match *self.0 {
            Pair::Rsa(_) => SignatureAlgorithm::RSA,
            Pair::Ecdsa { .. } => SignatureAlgorithm::ECDSA,
            Pair::Ed25519(_) => SignatureAlgorithm::ED25519,
        }
    }
}

#[derive(Debug)]
struct SchemeSigner {
    pair: Arc<Pair>,
    scheme: SignatureScheme,
}

impl Signer for SchemeSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let random = SystemRandom::new();
        let signed = match &*self.pair {
            Pair::Rsa(pair) => rsa_padding(self.scheme).and_then(|padding| {
                let mut signature = vec![0; pair.public().modulus_len()];
                pair.sign(padding, &random, message, &mut signature)
                    .ok()
                    .map(|()| signature)
            }),
            Pair::Ecdsa { pair, .. } => pair
                .sign(&random, message)
                .ok()
                .map(|signature| signature.as_ref().to_vec()),
            Pair::Ed25519(pair) => Some(pair.sign(message).as_ref().to_vec()),
        };
        signed.ok_or_else(|| Error::General(format!("the key cannot sign with {:?}", self.scheme)))
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}

fn rsa_padding(scheme: SignatureScheme) -> Option<&'static dyn RsaEncoding> {
    Some(match scheme {
        SignatureScheme::RSA_PSS_SHA512 => &signature::RSA_PSS_SHA512,
        SignatureScheme::RSA_PSS_SHA384 => &signature::RSA_PSS_SHA384,
        SignatureScheme::RSA_PSS_SHA256 => &signature::RSA_PSS_SHA256,
        SignatureScheme::RSA_PKCS1_SHA512 => &signature::RSA_PKCS1_SHA512,
        SignatureScheme::RSA_PKCS1_SHA384 => &signature::RSA_PKCS1_SHA384,
        SignatureScheme::RSA_PKCS1_SHA256 => &signature::RSA_PKCS1_SHA256,
        _ => return None,
    })
}
