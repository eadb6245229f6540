//! The client's side of SCRAM.

use std::fmt;
use std::num::NonZeroU32;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use subtle::ConstantTimeEq;

use super::credential::{client_key, server_key, xor};
use super::message::{ServerFirst, escape_name};
use super::{Hash, ITERATIONS_MIN, KeyCache};
use crate::sasl::ClientError;

/// More iterations than any server needs. The server chooses the number, and the client pays for it.
const ITERATIONS_ACCEPTED_MAX: u32 = 1_000_000;

/// The client of one exchange.
pub struct Client {
    hash: Hash,
    keys: KeyCache,
    state: ClientStage,
}

enum ClientStage {
    Start {
        password: String,
        nonce: String,
        bare: String,
    },
    Proved {
        signature: Vec<u8>,
    },
    Over,
}

/// Passwords never reach a log.
impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Client({})", self.hash.mechanism_name())
    }
}

impl Client {
    pub(in crate::sasl) fn start(
        hash: Hash,
        user: &str,
        password: &str,
        is_token: bool,
        nonce: &str,
    ) -> (Self, Vec<u8>) {
        let extension = if is_token { ",tokenauth=true" } else { "" };
        let bare = format!("n={},r={nonce}{extension}", escape_name(user));
        let message = format!("n,,{bare}").into_bytes();
        let state = ClientStage::Start {
            password: password.to_owned(),
            nonce: nonce.to_owned(),
            bare,
        };
        let keys = KeyCache::default();
        (Self { hash, keys, state }, message)
    }

    /// Makes this exchange reuse the keys of earlier ones, and keep its own for later ones.
    pub fn share_keys(&mut self, keys: &KeyCache) {
        self.keys = keys.clone();
    }

    pub(in crate::sasl) fn respond(
        &mut self,
        challenge: &[u8],
    ) -> Result<Option<Vec<u8>>, ClientError> {
        let text =
            std::str::from_utf8(challenge).map_err(|_| ClientError::Invalid("it is not UTF-8"))?;
        match std::mem::replace(&mut self.state, ClientStage::Over) {
            ClientStage::Start {
                password,
                nonce,
                bare,
            } => self.prove(text, &password, &nonce, &bare).map(Some),
            ClientStage::Proved { signature } => check_server(text, &signature).map(|()| None),
            ClientStage::Over => Err(ClientError::Invalid(
                "the SCRAM exchange is already complete",
            )),
        }
    }

    /// Returns the client's final message with the proof of RFC 5802, and keeps the signature that the server must
    /// send. `text` is the server's first message, and `bare` the client's without its header.
    fn prove(
        &mut self,
        text: &str,
        password: &str,
        nonce: &str,
        bare: &str,
    ) -> Result<Vec<u8>, ClientError> {
        let first =
            ServerFirst::parse(text).ok_or(ClientError::Invalid("salt or nonce is missing"))?;
        // The server must append a part of its own to the client's nonce.
        if !first.nonce.starts_with(nonce) || first.nonce.len() == nonce.len() {
            return Err(ClientError::Invalid(
                "the server's nonce does not match the client's",
            ));
        }
        if !(ITERATIONS_MIN..=ITERATIONS_ACCEPTED_MAX).contains(&first.iterations) {
            return Err(ClientError::Invalid(
                "the number of iterations is too small or too large",
            ));
        }

        // The check above has excluded zero.
        let iterations = NonZeroU32::new(first.iterations).unwrap_or(NonZeroU32::MIN);
        let salted = self
            .keys
            .salted_password(self.hash, password, &first.salt, iterations)?;
        // `biws` is the header `n,,` in base64: no channel binding and no authorization id.
        let without_proof = format!("c=biws,r={}", first.nonce);
        let auth_message = format!("{bare},{text},{without_proof}");
        let key = client_key(self.hash, &salted);
        let signature = self
            .hash
            .hmac(&self.hash.digest(&key), auth_message.as_bytes());
        let expected = self
            .hash
            .hmac(&server_key(self.hash, &salted), auth_message.as_bytes());

        self.state = ClientStage::Proved {
            signature: expected,
        };
        Ok(format!(
            "{without_proof},p={}",
            STANDARD.encode(xor(&key, &signature))
        )
        .into_bytes())
    }
}

fn check_server(text: &str, expected: &[u8]) -> Result<(), ClientError> {
    if let Some(error) = text.strip_prefix("e=") {
        return Err(ClientError::Refused(error.to_owned()));
    }
    let signature = text
        .strip_prefix("v=")
        .and_then(|text| text.split(',').next());
    let signature = signature.and_then(|text| STANDARD.decode(text).ok());
    let signature = signature.ok_or(ClientError::Invalid("the signature is missing"))?;
    if bool::from(signature.ct_eq(expected)) {
        Ok(())
    } else {
        Err(ClientError::NotTheServer)
    }
}
