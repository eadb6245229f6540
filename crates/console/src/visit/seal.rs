//! Encrypts a session into the text of a cookie, so that consoles with one secret need no store in common.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use ring::rand::{SystemRandom, generate};
use serde_json::Value;

use crate::ServerError;
use crate::limits::SESSION_SECRET_BYTES_MIN;

/// A new form of the content gets a new label, and older cookies then lead to the login.
const LABEL: &str = "klamm console session 1";

pub(super) struct Seal(LessSafeKey);

impl Seal {
    /// `purpose` names the cluster and the client, so that a cookie opens nothing else that has this secret.
    pub(super) fn new(secret: &str, purpose: &str) -> Result<Self, ServerError> {
        if secret.len() < SESSION_SECRET_BYTES_MIN {
            return Err(ServerError::OpenId(format!(
                "klamm.console.oidc.session.secret needs at least {SESSION_SECRET_BYTES_MIN} random characters"
            )));
        }

        let key = hmac::sign(
            &hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()),
            format!("{LABEL} {purpose}").as_bytes(),
        );
        Ok(Self(LessSafeKey::new(
            UnboundKey::new(&AES_256_GCM, key.as_ref()).expect("SHA-256 gives 32 bytes"),
        )))
    }

    /// `None` if the system gives no random bytes.
    pub(super) fn close(&self, content: &Value) -> Option<String> {
        let nonce: [u8; NONCE_LEN] = generate(&SystemRandom::new()).ok()?.expose();
        let mut bytes = content.to_string().into_bytes();
        self.0
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::empty(),
                &mut bytes,
            )
            .ok()?;
        Some(URL_SAFE_NO_PAD.encode([&nonce[..], &bytes].concat()))
    }

    /// `None` if the text was changed, or closed with another seal.
    pub(super) fn open(&self, text: &str) -> Option<Value> {
        let mut bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
        serde_json::from_slice(
            self.0
                .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), sealed)
                .ok()?,
        )
        .ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_secret_and_purpose_open_an_unchanged_text() {
        let seal = |letter: &str, purpose| {
            Seal::new(&letter.repeat(SESSION_SECRET_BYTES_MIN), purpose).unwrap()
        };
        let text = seal("a", "eu").close(&"content".into()).unwrap();
        assert_eq!(seal("a", "eu").open(&text).unwrap(), "content");
        assert!(seal("b", "eu").open(&text).is_none() && seal("a", "us").open(&text).is_none());
        assert!((0..text.len()).all(|length| seal("a", "eu").open(&text[..length]).is_none()));
        assert!(Seal::new("short", "eu").is_err());
    }
}
