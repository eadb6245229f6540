//! The broker's side of SCRAM.
//!
//! The client sees the text of a `Refusal::Told`. That of a `Refusal::Untold` is only for the log.
//!
//! A name without a credential gets a challenge too, and fails like a wrong password. Otherwise anyone could find
//! out which users and tokens exist.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::message::{ClientFinal, ClientFirst, ServerFirst, unescape_name};
use super::{Hash, ITERATIONS_MIN, ScramCredential};
use crate::sasl::server::{Credentials, Identity, Refusal, Step};

/// The length of the salts that Klamm's client makes.
const DECOY_SALT_BYTES: usize = 24;

/// The server of one exchange.
#[derive(Debug)]
pub struct Server {
    hash: Hash,
    state: ServerStage,
}

#[derive(Debug)]
enum ServerStage {
    /// No message has come yet. `nonce` is the server's part of the nonce.
    Start { nonce: String },
    /// The client has named its user.
    Challenged(ChallengeState),
    /// Done or failed.
    Over,
}

#[derive(Debug)]
struct ChallengeState {
    /// The refusal of a name whose `credential` is a decoy.
    identity: Result<Identity, Refusal>,
    credential: Arc<ScramCredential>,
    client_nonce: String,
    /// The client's part and the server's.
    nonce: String,
    /// Both first messages, which the proof covers.
    messages: String,
}

impl Server {
    pub(in crate::sasl) fn new(hash: Hash, nonce: String) -> Self {
        Self {
            hash,
            state: ServerStage::Start { nonce },
        }
    }

    pub(in crate::sasl) fn respond(
        &mut self,
        message: &[u8],
        credentials: &dyn Credentials,
    ) -> Result<Step, Refusal> {
        match std::mem::replace(&mut self.state, ServerStage::Over) {
            ServerStage::Start { nonce } => self.challenge(message, &nonce, credentials),
            ServerStage::Challenged(challenged) => self.verify(message, challenged),
            ServerStage::Over => Err(Refusal::Untold("the SCRAM exchange is already complete")),
        }
    }

    fn challenge(
        &mut self,
        message: &[u8],
        server_nonce: &str,
        credentials: &dyn Credentials,
    ) -> Result<Step, Refusal> {
        let first = ClientFirst::parse(message)
            .ok_or(Refusal::Untold("the first SCRAM message is invalid"))?;
        let user = unescape_name(first.name).ok_or(Refusal::Untold("the user name is invalid"))?;
        let (identity, credential) = match self.look_up(&user, first.is_token, credentials) {
            Ok((identity, credential)) => (Ok(identity), credential),
            Err(refusal) => (Err(refusal), self.decoy(&user, credentials)),
        };

        if !first.authorization_id.is_empty() && first.authorization_id != user {
            return Err(Refusal::Told(
                "Authentication failed: Client requested an authorization id that is different from username"
                    .to_owned(),
            ));
        }
        if credential.iterations < ITERATIONS_MIN {
            return Err(Refusal::Untold(
                "the stored credential has too few iterations",
            ));
        }

        let nonce = format!("{}{server_nonce}", first.nonce);
        let answer = ServerFirst::write(&nonce, &credential.salt, credential.iterations);
        // `bare` is the client's message without its GS2 header.
        let messages = format!("{},{answer}", first.bare);
        let client_nonce = first.nonce.to_owned();
        self.state = ServerStage::Challenged(ChallengeState {
            identity,
            credential,
            client_nonce,
            nonce,
            messages,
        });
        Ok(Step::Challenge(answer.into_bytes()))
    }

    fn look_up(
        &self,
        user: &str,
        is_token: bool,
        credentials: &dyn Credentials,
    ) -> Result<(Identity, Arc<ScramCredential>), Refusal> {
        if is_token {
            let token = credentials.delegation_token(self.hash, user);
            let token = token.ok_or(Refusal::Untold(
                "the delegation token is unknown or has expired",
            ))?;
            let expires_ms = Some(token.expires_ms);
            return Ok((
                Identity {
                    expires_ms,
                    by_delegation_token: true,
                    ..Identity::user(&token.owner)
                },
                token.credential,
            ));
        }

        let credential = credentials.scram(self.hash, user);
        let credential = credential.ok_or(Refusal::Untold(
            "the user has no credential for this mechanism",
        ))?;
        Ok((Identity::user(user), credential))
    }

    /// Returns a credential that no password matches. A name always gets the same one.
    fn decoy(&self, user: &str, credentials: &dyn Credentials) -> Arc<ScramCredential> {
        let key = self.hash.hmac(credentials.decoy_key(), user.as_bytes());
        Arc::new(ScramCredential {
            salt: key[..DECOY_SALT_BYTES].to_vec(),
            stored_key: key.clone(),
            server_key: key,
            iterations: ITERATIONS_MIN,
        })
    }

    fn verify(&self, message: &[u8], challenged: ChallengeState) -> Result<Step, Refusal> {
        let ChallengeState {
            identity,
            credential,
            client_nonce,
            nonce,
            messages,
        } = challenged;
        let last = ClientFinal::parse(message)
            .ok_or(Refusal::Untold("the final SCRAM message is invalid"))?;
        // librdkafka before 2.6.1 puts its own nonce before the whole one. The proof still covers the server's.
        if last.nonce != nonce && last.nonce.strip_prefix(&client_nonce) != Some(nonce.as_str()) {
            return Err(Refusal::Untold(
                "the final SCRAM message has the wrong nonce",
            ));
        }

        let auth_message = format!("{messages},{}", last.without_proof);
        // A decoy is checked too, so that its refusal takes as long.
        let is_proven = credential.proves(self.hash, &last.proof, &auth_message);
        let identity = identity?;
        if !is_proven {
            return Err(Refusal::Untold("the password is wrong"));
        }

        let signature = self
            .hash
            .hmac(&credential.server_key, auth_message.as_bytes());
        Ok(Step::Done(
            format!("v={}", STANDARD.encode(signature)).into_bytes(),
            identity,
        ))
    }
}
