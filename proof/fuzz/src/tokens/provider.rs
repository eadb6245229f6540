//! An identity provider with a key for each algorithm. Its keys and signatures are the same in every process, so that
//! a stored input means the same in the next run.

use std::sync::LazyLock;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use klamm_net::tls::verify_es512;
use klamm_security::sasl::oauthbearer::Jwks;
use p521::ecdsa::signature::hazmat::PrehashSigner;
use ring::digest::{SHA512, digest};
use ring::rand::SecureRandom;
use ring::signature::{
    self, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair, RsaEncoding, RsaKeyPair,
    RsaPublicKeyComponents,
};
use rsa::BoxedUint;
use rsa::pkcs8::EncodePrivateKey;
use serde_json::{Value, json};

pub(super) const ALGORITHMS: [&str; 10] = [
    "EdDSA", "ES256", "ES384", "ES512", "RS256", "RS384", "RS512", "PS256", "PS384", "PS512",
];

pub(super) static PROVIDER: LazyLock<Provider> = LazyLock::new(Provider::new);
pub(super) static KEYS: LazyLock<Jwks> = LazyLock::new(|| {
    let keys = ALGORITHMS.map(|algorithm| PROVIDER.public_key(algorithm));
    Jwks::parse(&json!({ "keys": keys }).to_string(), verify_es512).expect("a key set")
});

pub(super) struct Provider {
    ed25519: Ed25519KeyPair,
    p256: EcdsaKeyPair,
    p384: EcdsaKeyPair,
    p521: p521::ecdsa::SigningKey,
    rsa: RsaKeyPair,
}

impl Provider {
    fn new() -> Self {
        Self {
            ed25519: Ed25519KeyPair::from_seed_unchecked(&[1; 32]).expect("a key"),
            p256: ecdsa_key(&signature::ECDSA_P256_SHA256_FIXED_SIGNING),
            p384: ecdsa_key(&signature::ECDSA_P384_SHA384_FIXED_SIGNING),
            p521: p521::ecdsa::SigningKey::from_slice(&[1; 66]).expect("a key"),
            rsa: rsa_key(),
        }
    }

    /// Returns the member of a key set for an algorithm, which is also its id.
    pub(super) fn public_key(&self, algorithm: &str) -> Value {
        let mut key = match algorithm {
            "EdDSA" => {
                let x = BASE64.encode(self.ed25519.public_key());
                json!({"kty": "OKP", "crv": "Ed25519", "x": x})
            }
            "ES256" => point("P-256", self.p256.public_key().as_ref()),
            "ES384" => point("P-384", self.p384.public_key().as_ref()),
            "ES512" => point(
                "P-521",
                self.p521.verifying_key().to_sec1_point(false).as_bytes(),
            ),
            _ => {
                let parts = RsaPublicKeyComponents::<Vec<u8>>::from(self.rsa.public());
                json!({"kty": "RSA", "n": BASE64.encode(parts.n), "e": BASE64.encode(parts.e)})
            }
        };
        key["kid"] = algorithm.into();
        key["alg"] = algorithm.into();
        key["use"] = "sig".into();
        key
    }

    /// Returns a token with these two parts, whatever they say.
    pub(super) fn token(&self, algorithm: &str, header: &[u8], claims: &[u8]) -> String {
        let signed = format!("{}.{}", BASE64.encode(header), BASE64.encode(claims));
        let signature = self.sign(algorithm, signed.as_bytes());
        format!("{signed}.{}", BASE64.encode(signature))
    }

    fn sign(&self, algorithm: &str, message: &[u8]) -> Vec<u8> {
        let by_curve = |key: &EcdsaKeyPair| {
            let signature = key.sign(&no_randomness(), message).expect("a signature");
            signature.as_ref().to_vec()
        };
        let by_rsa = |padding: &'static dyn RsaEncoding| {
            let mut signature = vec![0; self.rsa.public().modulus_len()];
            let signed = self
                .rsa
                .sign(padding, &no_randomness(), message, &mut signature);
            signed.expect("a signature");
            signature
        };

        match algorithm {
            "EdDSA" => self.ed25519.sign(message).as_ref().to_vec(),
            "ES256" => by_curve(&self.p256),
            "ES384" => by_curve(&self.p384),
            "ES512" => {
                let signed = self.p521.sign_prehash(digest(&SHA512, message).as_ref());
                let signature: p521::ecdsa::Signature = signed.expect("a signature");
                signature.to_bytes().to_vec()
            }
            "RS256" => by_rsa(&signature::RSA_PKCS1_SHA256),
            "RS384" => by_rsa(&signature::RSA_PKCS1_SHA384),
            "RS512" => by_rsa(&signature::RSA_PKCS1_SHA512),
            "PS256" => by_rsa(&signature::RSA_PSS_SHA256),
            "PS384" => by_rsa(&signature::RSA_PSS_SHA384),
            "PS512" => by_rsa(&signature::RSA_PSS_SHA512),
            other => panic!("the provider has no key for {other}"),
        }
    }
}

#[expect(
    deprecated,
    reason = "ring's trait is sealed, and has no other source that repeats itself"
)]
fn no_randomness() -> impl SecureRandom {
    ring::test::rand::FixedByteRandom { byte: 1 }
}

fn ecdsa_key(algorithm: &'static EcdsaSigningAlgorithm) -> EcdsaKeyPair {
    let document = EcdsaKeyPair::generate_pkcs8(algorithm, &no_randomness()).expect("a key");
    EcdsaKeyPair::from_pkcs8(algorithm, document.as_ref(), &no_randomness()).expect("a key")
}

/// A search for primes is slow, so these are the first above 3 * 2^1022 and above 7 * 2^1021.
fn rsa_key() -> RsaKeyPair {
    let prime = |top: u8, offset: u16| {
        BoxedUint::from_be_slice_vartime(&[&[top][..], &[0; 125], &offset.to_be_bytes()].concat())
    };
    let key = rsa::PrivateKey::from_p_q(prime(0xe0, 309), prime(0xc0, 1037), 65_537_u64.into());
    let document = key.expect("two primes").to_pkcs8_der().expect("a key");
    RsaKeyPair::from_pkcs8(document.as_bytes()).expect("a key")
}

/// `uncompressed` is one byte for the form, and both coordinates.
fn point(curve: &str, uncompressed: &[u8]) -> Value {
    let (x, y) = uncompressed[1..].split_at(uncompressed.len() / 2);
    json!({"kty": "EC", "crv": curve, "x": BASE64.encode(x), "y": BASE64.encode(y)})
}
