//! Hands ring's cryptography to rustls.
//!
//! rustls has such a provider behind its feature `ring`. Cargo would turn that on for the whole program, and a
//! program that has chosen aws-lc could then no longer build its own configurations
//! (`docs/decisions/024-tls-provider.md`). No primitive is implemented here.

mod ciphers;
mod exchange;
mod hashes;
mod keys;

use ring::rand::{SecureRandom as _, SystemRandom};
use rustls::crypto::tls12::PrfUsingHmac;
use rustls::crypto::tls13::HkdfUsingHmac;
use rustls::crypto::{
    CipherSuiteCommon, CryptoProvider, GetRandomFailed, KeyExchangeAlgorithm, SecureRandom,
    WebPkiSupportedAlgorithms,
};
use rustls::{
    CipherSuite, SignatureScheme, SupportedCipherSuite, Tls12CipherSuite, Tls13CipherSuite,
};
use webpki::ring as checks;

use self::ciphers::{AES_128, AES_256, CHACHA20};
use self::hashes::{SHA256, SHA384};
pub(super) use self::keys::signing_key;

/// Returns the one provider of cryptography.
pub(crate) fn provider() -> CryptoProvider {
    CryptoProvider {
        cipher_suites: SUITES.to_vec(),
        kx_groups: vec![&exchange::P384, &exchange::X25519, &exchange::P256],
        signature_verification_algorithms: SIGNATURES,
        secure_random: &Ring,
        key_provider: &Ring,
    }
}

#[derive(Debug)]
struct Ring;

impl SecureRandom for Ring {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        SystemRandom::new().fill(bytes).map_err(|_| GetRandomFailed)
    }
}

// Macros, because the suites must be statics that refer to temporaries.
macro_rules! common {
    ($name:ident, $cipher:ident, $hash:ident) => {
        CipherSuiteCommon {
            suite: CipherSuite::$name,
            hash_provider: &$hash,
            confidentiality_limit: $cipher.records_max,
        }
    };
}

macro_rules! tls13 {
    ($name:ident, $cipher:ident, $hash:ident) => {
        SupportedCipherSuite::Tls13(&Tls13CipherSuite {
            common: common!($name, $cipher, $hash),
            hkdf_provider: &HkdfUsingHmac(&$hash),
            aead_alg: &$cipher,
            quic: None,
        })
    };
}

macro_rules! tls12 {
    ($name:ident, $schemes:expr, $cipher:ident, $hash:ident) => {
        SupportedCipherSuite::Tls12(&Tls12CipherSuite {
            common: common!($name, $cipher, $hash),
            prf_provider: &PrfUsingHmac(&$hash),
            kx: KeyExchangeAlgorithm::ECDHE,
            sign: $schemes,
            aead_alg: &$cipher,
        })
    };
}

/// All suites, the preferred first.
pub(super) static SUITES: [SupportedCipherSuite; 9] = [
    tls13!(TLS13_AES_256_GCM_SHA384, AES_256, SHA384),
    tls13!(TLS13_AES_128_GCM_SHA256, AES_128, SHA256),
    tls13!(TLS13_CHACHA20_POLY1305_SHA256, CHACHA20, SHA256),
    tls12!(
        TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
        BY_CURVES,
        AES_256,
        SHA384
    ),
    tls12!(
        TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
        BY_CURVES,
        AES_128,
        SHA256
    ),
    tls12!(
        TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
        BY_CURVES,
        CHACHA20,
        SHA256
    ),
    tls12!(
        TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
        BY_RSA,
        AES_256,
        SHA384
    ),
    tls12!(
        TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
        BY_RSA,
        AES_128,
        SHA256
    ),
    tls12!(
        TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
        BY_RSA,
        CHACHA20,
        SHA256
    ),
];

const BY_CURVES: &[SignatureScheme] = &[
    SignatureScheme::ED25519,
    SignatureScheme::ECDSA_NISTP521_SHA512,
    SignatureScheme::ECDSA_NISTP384_SHA384,
    SignatureScheme::ECDSA_NISTP256_SHA256,
];

const BY_RSA: &[SignatureScheme] = &[
    SignatureScheme::RSA_PSS_SHA512,
    SignatureScheme::RSA_PSS_SHA384,
    SignatureScheme::RSA_PSS_SHA256,
    SignatureScheme::RSA_PKCS1_SHA512,
    SignatureScheme::RSA_PKCS1_SHA384,
    SignatureScheme::RSA_PKCS1_SHA256,
];

/// A scheme of TLS 1.2 does not name the curve, so it has two checks. TLS 1.3 uses only the first.
pub(super) static SIGNATURES: WebPkiSupportedAlgorithms = WebPkiSupportedAlgorithms {
    all: webpki::ALL_VERIFICATION_ALGS,
    mapping: &[
        (
            SignatureScheme::ECDSA_NISTP384_SHA384,
            &[checks::ECDSA_P384_SHA384, checks::ECDSA_P256_SHA384],
        ),
        (
            SignatureScheme::ECDSA_NISTP256_SHA256,
            &[checks::ECDSA_P256_SHA256, checks::ECDSA_P384_SHA256],
        ),
        (SignatureScheme::ED25519, &[checks::ED25519]),
        (
            SignatureScheme::RSA_PSS_SHA512,
            &[checks::RSA_PSS_2048_8192_SHA512_LEGACY_KEY],
        ),
        (
            SignatureScheme::RSA_PSS_SHA384,
            &[checks::RSA_PSS_2048_8192_SHA384_LEGACY_KEY],
        ),
        (
            SignatureScheme::RSA_PSS_SHA256,
            &[checks::RSA_PSS_2048_8192_SHA256_LEGACY_KEY],
        ),
        (
            SignatureScheme::RSA_PKCS1_SHA512,
            &[checks::RSA_PKCS1_2048_8192_SHA512],
        ),
        (
            SignatureScheme::RSA_PKCS1_SHA384,
            &[checks::RSA_PKCS1_2048_8192_SHA384],
        ),
        (
            SignatureScheme::RSA_PKCS1_SHA256,
            &[checks::RSA_PKCS1_2048_8192_SHA256],
        ),
    ],
};
