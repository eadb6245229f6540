//! The client's side of a login.

use std::fmt;

use thiserror::Error;

use super::{Mechanism, oauthbearer, plain, scram};

/// What a client logs in with.
/// The credentials that a client logs in with.
#[derive(Clone, PartialEq, Eq)]
pub enum Login {
    /// By PLAIN.
    Plain {
        /// The user.
        user: String,
        /// The password.
        password: String,
    },
    /// By SCRAM.
    Scram {
        /// The hash function.
        hash: scram::Hash,
        /// The user, or the id of a delegation token.
        user: String,
        /// The password, or the token's HMAC in base64.
        password: String,
        /// Whether this is a delegation token.
        is_token: bool,
    },
    /// By OAUTHBEARER.
    OauthBearer {
        /// The token.
        token: String,
        /// Names and values for the server beside it.
        extensions: Vec<(String, String)>,
    },
}

/// Passwords never reach a log.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Login({}", self.mechanism())?;
        match self {
            Self::Plain { user, .. } | Self::Scram { user, .. } => write!(f, " {user})"),
            Self::OauthBearer { .. } => write!(f, ")"),
        }
    }
}

/// A login that the client ends.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ClientError {
    /// The server did not follow the protocol.
    #[error("the server sent an invalid SASL message: {0}")]
    Invalid(&'static str),
    /// The server does not know the credential, so it may be an impostor.
    #[error("the server could not prove that it knows the credential")]
    NotTheServer,
    /// SCRAM has no empty passwords.
    #[error(transparent)]
    Password(#[from] scram::EmptyPassword),
    /// The server refused, with this reason.
    #[error("the server refused the login: {0}")]
    Refused(String),
}

/// The client of one login.
#[derive(Debug)]
pub enum Client {
    /// PLAIN and accepted tokens: one message, and an empty answer.
    Single,
    /// SCRAM.
    Scram(scram::Client),
    /// OAUTHBEARER.
    OauthBearer(oauthbearer::Client),
}

impl Login {
    /// Returns the mechanism that it is for.
    pub const fn mechanism(&self) -> Mechanism {
        match self {
            Self::Plain { .. } => Mechanism::Plain,
            Self::Scram { hash, .. } => Mechanism::Scram(*hash),
            Self::OauthBearer { .. } => Mechanism::OauthBearer,
        }
    }

    /// Begins a login. Returns the client and its first message. `nonce` is random, printable and
    /// without commas.
    pub fn start(&self, nonce: &str) -> (Client, Vec<u8>) {
        match self {
            Self::Plain { user, password } => (Client::Single, plain::message(user, password)),
            Self::Scram {
                hash,
                user,
                password,
                is_token,
            } => {
                let (client, message) =
                    scram::Client::start(*hash, user, password, *is_token, nonce);
                (Client::Scram(client), message)
            }
            Self::OauthBearer { token, extensions } => (
                Client::OauthBearer(oauthbearer::Client),
                oauthbearer::first_message(token, extensions),
            ),
        }
    }
}

impl Client {
    /// Takes the server's answer. Returns the next message, or `None` when the login is complete.
    pub fn respond(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, ClientError> {
        match self {
            Self::Single if challenge.is_empty() => Ok(None),
            Self::Single => Err(ClientError::Invalid("unexpected second SASL/PLAIN message")),
            Self::Scram(client) => client.respond(challenge),
            Self::OauthBearer(client) => client.respond(challenge),
        }
    }
}
