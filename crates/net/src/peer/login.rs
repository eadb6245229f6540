//! SASL on an outgoing connection: SaslHandshake, then SaslAuthenticate until the mechanism is done.
//!
//! A server may limit the session's life. The connection then logs in again before its first request in the
//! last part of that life (KIP-368). An idle connection sends nothing: the server also accepts a new login
//! after the session has ended.

use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use klamm_protocol::{ApiKey, ErrorCode};
use tokio::time::Instant;

use super::{Link, PeerError};
use crate::BoxFuture;
use crate::tls::TlsConnector;

/// The part of a session's life after which it is renewed.
const RENEWAL_FACTOR: f64 = 0.8;
/// Servers refuse to renew a session more often.
const RENEWAL_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// How outgoing connections are secured. The default is PLAINTEXT.
#[derive(Clone, Default)]
pub struct LinkSecurity {
    /// Encrypts them.
    pub tls: Option<TlsConnector>,
    /// Logs in on them.
    pub sasl: Option<Arc<dyn Authenticator>>,
}

/// The credentials for one SASL mechanism.
pub trait Authenticator: Send + Sync {
    /// Returns the mechanism's name on the wire.
    fn mechanism(&self) -> &'static str;

    /// Begins a login at `host`, after fetching a token or a ticket if one is needed.
    fn begin<'a>(&'a self, host: &'a str) -> BoxFuture<'a, Result<StartedExchange, LoginError>>;
}

/// An exchange and its first message.
pub type StartedExchange = (Box<dyn Exchange>, Vec<u8>);

/// The client's side of one login.
pub trait Exchange: Send {
    /// Takes the server's message. Returns the next one to send; `None` once the login is complete.
    ///
    /// # Errors
    /// When the server's message is not acceptable.
    fn respond(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, LoginError>;
}

/// Why a login cannot continue at the client's side.
#[derive(Debug, Clone, thiserror::Error)]
pub enum LoginError {
    /// Another attempt with the same credentials would fail too.
    #[error("{0}")]
    Refused(String),
    /// The identity provider cannot be reached at the moment.
    #[error("{0}")]
    Unavailable(String),
}

impl Link {
    /// Returns whether [`Link::log_in`] has to run before the next request.
    pub fn is_login_due(&self) -> bool {
        self.login_due.is_some_and(|due| Instant::now() >= due)
    }

    /// Logs in, if the connection uses SASL. No request may be in flight.
    ///
    /// # Errors
    /// When either side refuses, or the connection fails. It is unusable then.
    pub async fn log_in(&mut self, timeout: Duration) -> Result<(), PeerError> {
        let Some(sasl) = self.sasl.clone() else {
            return Ok(());
        };
        let ended = tokio::time::timeout(timeout, Box::pin(self.authenticate(&*sasl))).await;
        ended.unwrap_or_else(|_| Err(PeerError::timed_out(&self.peer, timeout)))
    }

    /// Runs one login. `set_up` sends a single request and waits for its response.
    async fn authenticate(&mut self, sasl: &dyn Authenticator) -> Result<(), PeerError> {
        let begun = sasl.begin(&self.peer.host).await;
        let (mut exchange, first) = begun.map_err(|error| self.login_failed(error))?;
        self.choose_mechanism(sasl.mechanism()).await?;
        let version = self.version_of(ApiKey::SaslAuthenticate)?;

        let mut next = Some(first);
        while let Some(message) = next {
            // The session begins after this moment, so a renewal that counts from here is never late.
            let sent_at = Instant::now();
            let response = self
                .set_up(
                    &SaslAuthenticateRequest {
                        auth_bytes: message.into(),
                    },
                    version,
                )
                .await?;
            if response.error_code.is_error() {
                let sasl_message = response.error_message.map(String::from);
                let reason = sasl_message
                    .clone()
                    .unwrap_or_else(|| response.error_code.to_string());
                return Err(PeerError::Authentication {
                    peer: self.peer.clone(),
                    reason: format!(
                        "the server refused the {} login: {reason}",
                        sasl.mechanism()
                    ),
                    sasl_message,
                });
            }

            self.login_due = renewal(sent_at, response.session_lifetime_ms);
            next = exchange
                .respond(&response.auth_bytes)
                .map_err(|error| self.login_failed(error))?;
        }
        Ok(())
    }

    async fn choose_mechanism(&mut self, mechanism: &str) -> Result<(), PeerError> {
        let version = self.version_of(ApiKey::SaslHandshake)?;
        let response = self
            .set_up(
                &SaslHandshakeRequest {
                    mechanism: mechanism.into(),
                },
                version,
            )
            .await?;

        let offered = response.mechanisms.join(", ");
        let reason = match response.error_code {
            ErrorCode::NONE => return Ok(()),
            ErrorCode::UNSUPPORTED_SASL_MECHANISM => {
                format!(
                    "the server does not offer {mechanism}; set sasl.mechanism to one of {offered}"
                )
            }
            ErrorCode::ILLEGAL_SASL_STATE if offered.is_empty() => {
                "the server's listener does not use SASL; check security.protocol".to_owned()
            }
            code => format!("the server refused the SASL handshake with {code}"),
        };
        Err(self.refused(reason))
    }

    fn login_failed(&self, error: LoginError) -> PeerError {
        match error {
            LoginError::Refused(reason) => self.refused(reason),
            LoginError::Unavailable(reason) => PeerError::NoCredentials {
                peer: self.peer.clone(),
                reason,
            },
        }
    }
}

/// Returns when a session that began at `start` is to be renewed; `None` if its life is not
/// limited.
fn renewal(start: Instant, lifetime_ms: i64) -> Option<Instant> {
    let lifetime = Duration::from_millis(u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0)?);
    start.checked_add(lifetime.mul_f64(RENEWAL_FACTOR).max(RENEWAL_INTERVAL_MIN))
}
