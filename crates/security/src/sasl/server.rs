//! The broker's side of a login.

use std::sync::Arc;

use thiserror::Error;

use super::oauthbearer::{AcceptedToken, TokenRefusal};
use super::scram::{self, ScramCredential};
use super::{Mechanism, oauthbearer, plain};
use crate::Groups;

/// The credentials that a server checks logins against.
pub trait Credentials {
    /// Returns whether a user has this password; for PLAIN.
    fn is_password(&self, user: &str, password: &str) -> bool;

    /// Returns a user's SCRAM credential.
    fn scram(&self, hash: scram::Hash, user: &str) -> Option<Arc<ScramCredential>>;

    /// Returns a delegation token that has not expired, as a credential of SCRAM.
    fn delegation_token(&self, hash: scram::Hash, token_id: &str) -> Option<TokenLogin>;

    /// Returns the key from which SCRAM derives a salt for a name without a credential. It must be the
    /// same on all nodes, as a real user's salt is, and unknown to clients that cannot authenticate.
    fn decoy_key(&self) -> &[u8];

    /// Checks a bearer token.
    fn bearer_token(&self, token: &str, now_ms: i64) -> Result<AcceptedToken, TokenRefusal>;
}

/// A delegation token, for a login by SCRAM.
#[derive(Clone, Debug)]
pub struct TokenLogin {
    /// The user that the token logs in as.
    pub owner: Arc<str>,
    /// The credential made from the token's HMAC.
    pub credential: Arc<ScramCredential>,
    /// When the token expires.
    pub expires_ms: i64,
}

/// The user that has logged in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The user's name.
    pub user: Arc<str>,
    /// When the credential ends, if it does; the connection has to log in again before that.
    pub expires_ms: Option<i64>,
    /// Whether a delegation token was used. Such a client may not create further tokens.
    pub by_delegation_token: bool,
    /// The groups that a bearer token names.
    pub groups: Groups,
}

impl Identity {
    /// Returns a user without groups whose credential does not expire.
    pub fn user(name: &str) -> Self {
        Self {
            user: name.into(),
            expires_ms: None,
            by_delegation_token: false,
            groups: Groups::default(),
        }
    }
}

/// The server's next step after a message of the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this, and wait for the next message.
    Challenge(Vec<u8>),
    /// Send this; the client is authenticated.
    Done(Vec<u8>, Identity),
}

/// A login that failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    /// The client is told this reason.
    #[error("{0}")]
    Told(String),
    /// The client is told no more than that its credentials are invalid; the text is for the log.
    #[error("{0}")]
    Untold(&'static str),
    /// The same with a text that is not a constant.
    #[error("{0}")]
    Logged(String),
}

impl Refusal {
    /// Returns the message that the client gets.
    pub fn message(&self, mechanism: Mechanism) -> String {
        match self {
            Self::Told(message) => message.clone(),
            Self::Untold(_) | Self::Logged(_) => format!(
                "Authentication failed during authentication due to invalid credentials with SASL mechanism {mechanism}"
            ),
        }
    }
}

/// The server of a login by GSSAPI. It needs the system's Kerberos library, so the caller supplies it.
pub trait Acceptor: std::fmt::Debug + Send {
    /// Takes the client's next message.
    fn respond(&mut self, message: &[u8]) -> Result<Step, Refusal>;
}

/// The server of one login.
#[derive(Debug)]
pub enum Server {
    /// PLAIN.
    Plain,
    /// SCRAM.
    Scram(scram::Server),
    /// OAUTHBEARER.
    OauthBearer(oauthbearer::Server),
    /// GSSAPI. Without an acceptor every client is refused.
    Gssapi(Option<Box<dyn Acceptor>>),
}

impl Server {
    /// Returns a server of a mechanism. `nonce` is random, printable and without commas; SCRAM
    /// sends it.
    pub fn new(mechanism: Mechanism, nonce: String) -> Self {
        match mechanism {
            Mechanism::Plain => Self::Plain,
            Mechanism::Scram(hash) => Self::Scram(scram::Server::new(hash, nonce)),
            Mechanism::OauthBearer => Self::OauthBearer(oauthbearer::Server::default()),
            Mechanism::Gssapi => Self::Gssapi(None),
        }
    }

    /// Takes the client's next message.
    pub fn respond(
        &mut self,
        message: &[u8],
        credentials: &dyn Credentials,
        now_ms: i64,
    ) -> Result<Step, Refusal> {
        match self {
            Self::Plain => plain::respond(message, credentials),
            Self::Scram(server) => server.respond(message, credentials),
            Self::OauthBearer(server) => server.respond(message, credentials, now_ms),
            Self::Gssapi(acceptor) => acceptor
                .as_mut()
                .ok_or(Refusal::Untold("there is no keytab"))?
                .respond(message),
        }
    }
}

/// Returns the user that the first message of a login names, whether or not it exists.
pub fn claimed_user(mechanism: Mechanism, first: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(first).ok()?;
    match mechanism {
        // With fewer parts the second could be the password.
        Mechanism::Plain => match text.splitn(4, '\0').collect::<Vec<_>>()[..] {
            [_, user, _] => Some(user.to_owned()),
            _ => None,
        },
        Mechanism::Scram(_) => {
            // The server passes over a reserved attribute before the name, so it must not hide the name here.
            let mut attributes = text.split(',').skip(2);
            let name = attributes.find(|attribute| !attribute.starts_with("m="))?;
            scram::unescape_name(name.strip_prefix("n=")?)
        }
        Mechanism::OauthBearer | Mechanism::Gssapi => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reserved_attribute_does_not_hide_the_user() {
        let mechanism = Mechanism::Scram(scram::Hash::Sha256);
        for first in ["n,,n=a=2Cb,r=nonce", "n,,m=x,n=a=2Cb,r=nonce"] {
            let user = claimed_user(mechanism, first.as_bytes());
            assert_eq!(user.as_deref(), Some("a,b"), "{first}");
        }
    }
}
