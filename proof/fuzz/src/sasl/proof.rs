//! The proofs of SCRAM after section 3 of RFC 5802, apart from the code that they judge.

use std::num::NonZeroU32;

use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_security::sasl::scram::Hash;
use ring::{digest, hmac, pbkdf2};

/// The keys of one password.
pub(super) struct Keys {
    client: hmac::Tag,
    stored: hmac::Key,
    server: hmac::Key,
}

impl Keys {
    pub(super) fn new(hash: Hash, password: &str, salt: &[u8], iterations: NonZeroU32) -> Self {
        let (derivation, mac) = match hash {
            Hash::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256),
            Hash::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, hmac::HMAC_SHA512),
        };
        let mut salted = vec![0; mac.digest_algorithm().output_len()];
        pbkdf2::derive(
            derivation,
            iterations,
            salt,
            password.as_bytes(),
            &mut salted,
        );

        let salted = hmac::Key::new(mac, &salted);
        let client = hmac::sign(&salted, b"Client Key");
        let stored = digest::digest(mac.digest_algorithm(), client.as_ref());
        Self {
            client,
            stored: hmac::Key::new(mac, stored.as_ref()),
            server: hmac::Key::new(mac, hmac::sign(&salted, b"Server Key").as_ref()),
        }
    }

    /// Returns the client's final message.
    pub(super) fn client_final(&self, exchange: &Exchange<'_>) -> String {
        let signature = hmac::sign(&self.stored, exchange.covered().as_bytes());
        let pairs = self.client.as_ref().iter().zip(signature.as_ref());
        let proof: Vec<_> = pairs.map(|(key, signature)| key ^ signature).collect();
        format!(
            "{},p={}",
            exchange.without_proof,
            BASE64_STANDARD.encode(proof)
        )
    }

    /// Returns the server's final message.
    pub(super) fn server_final(&self, exchange: &Exchange<'_>) -> String {
        let signature = hmac::sign(&self.server, exchange.covered().as_bytes());
        format!("v={}", BASE64_STANDARD.encode(signature))
    }
}

/// The messages that both proofs cover.
pub(super) struct Exchange<'a> {
    pub(super) client_first: &'a str,
    pub(super) server_first: &'a str,
    /// The client's final message up to its proof.
    pub(super) without_proof: &'a str,
}

impl Exchange<'_> {
    fn covered(&self) -> String {
        format!(
            "{},{},{}",
            bare(self.client_first),
            self.server_first,
            self.without_proof
        )
    }
}

/// Returns the client's first message without its header.
pub(super) fn bare(client_first: &str) -> &str {
    client_first
        .splitn(3, ',')
        .nth(2)
        .expect("a header of two parts")
}

/// Returns the value of a message's first attribute with this name.
pub(super) fn attribute<'a>(message: &'a str, name: &str) -> Option<&'a str> {
    let mut attributes = message.split(',');
    attributes.find_map(|attribute| attribute.strip_prefix(name)?.strip_prefix('='))
}
