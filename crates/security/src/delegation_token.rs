//! Delegation tokens: a random id, and the HMAC that proves it came from this cluster.
//!
//! A token's holder logs in by SCRAM: the id is the user, and the HMAC in base64 is the password.

use std::num::NonZeroU32;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::hmac;

use crate::sasl::scram::{Hash, ITERATIONS_MIN, ScramCredential};

/// Returns the HMAC of a token's id by `delegation.token.secret.key`.
pub fn token_hmac(secret: &str, token_id: &str) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA512, secret.as_bytes());
    hmac::sign(&key, token_id.as_bytes()).as_ref().to_vec()
}

/// Returns the credential that a login with the token is checked by.
pub fn token_credential(secret: &str, token_id: &str, hash: Hash, salt: &[u8]) -> ScramCredential {
    let password = STANDARD.encode(token_hmac(secret, token_id));
    let iterations = NonZeroU32::new(ITERATIONS_MIN).unwrap_or(NonZeroU32::MIN);
    ScramCredential::from_password(hash, &password, salt, iterations)
        .expect("an HMAC is never empty")
}
