//! The session of a connection: its principal and the state of its authentication.
//!
//! On a listener with SASL a client asks for ApiVersions, if it likes, chooses a mechanism by
//! SaslHandshake, and exchanges messages by SaslAuthenticate. Anything else before that ends the
//! connection, and so does a login that fails. A session whose credential ends has to log in again, as
//! the same user and by the same mechanism (KIP-368).

use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::{ApiKey, ErrorCode};
use klamm_security::sasl::{Identity, Mechanism, Refusal, Server, Step, claimed_user};
use klamm_security::{Groups, Principal};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Security;
use super::credentials::ListenerCredentials;
use super::listener_security::ListenerSecurity;
use super::revocation::StoredCredential;
use crate::response::{HandlerResult, Outcome, RequestError, Response};
use crate::security::peer::Peer;

/// The shortest time between two renewals of a session. The first renewal may come at once, as in Kafka.
const RELOGIN_AFTER: Duration = Duration::from_secs(1);

/// The session of one connection.
#[derive(Debug)]
pub(crate) struct Session(Mutex<SessionState>);

#[derive(Debug)]
enum SessionState {
    /// The client is known, or need not be.
    Open(Client),
    /// It has to log in, and has not begun.
    Closed,
    /// It is logging in.
    LoggingIn(Login),
}

/// The identity of a client.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    pub(crate) principal: Arc<Principal>,
    /// The groups that the token of its last login names.
    pub(crate) groups: Groups,
    /// Whether it logged in by a delegation token.
    pub(crate) by_delegation_token: bool,
    /// `None` if its login did not use the metadata.
    pub(super) credential: Option<StoredCredential>,
    /// Whether it has sent a request that only nodes send, and had the permission to.
    pub(super) has_sent_node_request: bool,
    /// How it logged in, and from when it may do so again; `None` if it did not.
    login: Option<(Mechanism, Instant)>,
    expires: Option<Instant>,
}

#[derive(Debug)]
struct Login {
    server: Server,
    mechanism: Mechanism,
    /// Whether its messages come without headers.
    is_raw: bool,
    /// The client's previous identity, if it logs in again.
    previous: Option<Client>,
    begun_at: Instant,
    /// The user that its first message names, or the id of its delegation token.
    claimed_user: Option<String>,
    /// Whether the audit log has its failure. A refused token is answered by a challenge first.
    has_failed: bool,
}

/// Whether a request may be handled as the session stands.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// It may.
    Granted,
    /// It is answered with this error, and the connection ends.
    Refused(ErrorCode),
}

/// The result of one message of a login.
pub(crate) struct LoginStep {
    /// The answer's bytes.
    pub(crate) bytes: Vec<u8>,
    /// How long the session may last, 0 without limit.
    pub(crate) lifetime_ms: i64,
}

impl Client {
    fn unauthenticated(principal: Principal) -> Self {
        Self {
            principal: Arc::new(principal),
            groups: Groups::default(),
            by_delegation_token: false,
            credential: None,
            has_sent_node_request: false,
            login: None,
            expires: None,
        }
    }
}

impl Session {
    /// The session of a connection that was just accepted. `principal` is who the client is by its
    /// certificate, or anonymous.
    pub(crate) fn begin(listener: Option<&ListenerSecurity>, principal: Principal) -> Self {
        let needs_login = listener.is_some_and(|listener| listener.protocol.has_sasl());
        let state = if needs_login {
            SessionState::Closed
        } else {
            SessionState::Open(Client::unauthenticated(principal))
        };
        Self(Mutex::new(state))
    }

    /// The session of a client that another broker has authenticated.
    pub(crate) fn forwarded(
        principal: Principal,
        groups: Groups,
        by_delegation_token: bool,
    ) -> Self {
        let client = Client {
            groups,
            by_delegation_token,
            ..Client::unauthenticated(principal)
        };
        Self(Mutex::new(SessionState::Open(client)))
    }

    /// Returns the client's identity; anonymous until its first login is complete.
    pub(crate) fn client(&self) -> Client {
        match &*self.0.lock() {
            SessionState::Open(client)
            | SessionState::LoggingIn(Login {
                previous: Some(client),
                ..
            }) => client.clone(),
            _ => Client::unauthenticated(Principal::anonymous()),
        }
    }

    /// Notes that the client is a node, if its session depends on a stored credential and `is_node_request` says so.
    pub(crate) fn note_node_request(&self, is_node_request: impl FnOnce() -> bool) {
        // `is_node_request` reads the session, so the lock is not held during that call.
        let is_unknown = matches!(
            &*self.0.lock(),
            SessionState::Open(client) if client.credential.is_some() && !client.has_sent_node_request
        );
        if is_unknown
            && is_node_request()
            && let SessionState::Open(client) = &mut *self.0.lock()
        {
            client.has_sent_node_request = true;
        }
    }

    /// Whether the client still has to log in.
    pub(crate) fn awaits_login(&self) -> bool {
        !matches!(&*self.0.lock(), SessionState::Open(_))
    }

    /// Whether the next frame is a message of a login without a header.
    pub(crate) fn awaits_raw_message(&self) -> bool {
        matches!(
            &*self.0.lock(),
            SessionState::LoggingIn(Login { is_raw: true, .. })
        )
    }

    /// Whether a request of this kind may be handled now.
    pub(crate) fn admit(&self, api: ApiKey) -> Result<Admission, RequestError> {
        let is_login = matches!(api, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
        match &*self.0.lock() {
            SessionState::Open(client)
                if is_login || client.expires.is_none_or(|end| Instant::now() < end) =>
            {
                Ok(Admission::Granted)
            }
            SessionState::Open(_) => Err(RequestError::SessionExpired),
            SessionState::Closed if matches!(api, ApiKey::ApiVersions | ApiKey::SaslHandshake) => {
                Ok(Admission::Granted)
            }
            SessionState::Closed => Err(RequestError::NotAuthenticated(api)),
            SessionState::LoggingIn(_) if api == ApiKey::SaslAuthenticate => Ok(Admission::Granted),
            SessionState::LoggingIn(_) => Ok(Admission::Refused(ErrorCode::ILLEGAL_SASL_STATE)),
        }
    }

    /// Begins a login by a mechanism that the listener has. False if the client cannot log in now.
    pub(crate) fn choose(&self, mechanism: Mechanism, server: Server, is_raw: bool) -> bool {
        let mut state = self.0.lock();
        let previous = match &*state {
            SessionState::Closed => None,
            SessionState::Open(client) => match client.login {
                Some((_, renewable_at)) if Instant::now() >= renewable_at => Some(client.clone()),
                _ => return false,
            },
            SessionState::LoggingIn(_) => return false,
        };

        *state = SessionState::LoggingIn(Login {
            server,
            mechanism,
            is_raw,
            previous,
            begun_at: Instant::now(),
            claimed_user: None,
            has_failed: false,
        });
        true
    }

    /// Takes a message of the login. `None` if the client is not logging in, or its listener has been removed. The
    /// error is the message for the client.
    pub(crate) fn authenticate(
        &self,
        security: &Security,
        peer: &Peer,
        message: &[u8],
    ) -> Option<Result<LoginStep, String>> {
        let mut state = self.0.lock();
        let SessionState::LoggingIn(login) = &mut *state else {
            return None;
        };

        let listener = &*security.listener(&peer.listener)?;
        let now_ms = security.node().environment().clock.now_ms();
        let credentials = ListenerCredentials {
            security,
            listener,
            token_refusal: Default::default(),
        };
        let mechanism = login.mechanism;
        if login.claimed_user.is_none() {
            login.claimed_user = claimed_user(mechanism, message);
        }

        let step = match login.server.respond(message, &credentials, now_ms) {
            Ok(Step::Done(bytes, identity)) => login
                .finish(identity, listener, now_ms)
                .and_then(|(client, lifetime_ms)| {
                    // The credential was looked up at the first message, and may have been deleted since.
                    if security.has_credential(&client) {
                        Ok((client, lifetime_ms))
                    } else {
                        Err(Refusal::Untold("the credential was deleted"))
                    }
                })
                .map(|client| (bytes, Some(client))),
            Ok(Step::Challenge(bytes)) => Ok((bytes, None)),
            Err(refusal) => Err(refusal),
        };

        // A refused bearer token gets a challenge before its error, so `respond` leaves the reason in `credentials`.
        let failure = credentials
            .token_refusal
            .take()
            .or(step.as_ref().err().map(Refusal::to_string));
        if let Some(reason) = failure
            && !login.has_failed
        {
            login.has_failed = true;
            security.audit().failed_login(
                peer,
                mechanism.name(),
                login.claimed_user.as_deref(),
                &reason,
            );
        }

        Some(match step {
            Ok((bytes, None)) => Ok(LoginStep {
                bytes,
                lifetime_ms: 0,
            }),
            Ok((bytes, Some((client, lifetime_ms)))) => {
                let deed = if login.previous.is_some() {
                    "renewed its session"
                } else {
                    "logged in"
                };
                tracing::debug!(
                    "{} has {deed} as {} by {mechanism}",
                    peer.address,
                    client.principal
                );
                *state = SessionState::Open(client);
                Ok(LoginStep { bytes, lifetime_ms })
            }
            Err(refusal) => {
                *state = SessionState::Closed;
                Err(refusal.message(mechanism))
            }
        })
    }
}

impl Login {
    /// Returns the client, and how many milliseconds its session may last; 0 without a limit.
    fn finish(
        &self,
        identity: Identity,
        listener: &ListenerSecurity,
        now_ms: i64,
    ) -> Result<(Client, i64), Refusal> {
        let principal = listener.logins.principal(self.mechanism, &identity.user).ok_or_else(|| {
            Refusal::Told(format!(
                "Authentication failed: no rule of sasl.kerberos.principal.to.local.rules maps {}",
                identity.user
            ))
        })?;

        if let Some(previous) = &self.previous {
            if *previous.principal != principal {
                return Err(Refusal::Told(format!(
                    "Cannot change principals during re-authentication from {} to {principal}",
                    previous.principal
                )));
            }
            if previous
                .login
                .is_some_and(|(mechanism, _)| mechanism != self.mechanism)
            {
                return Err(Refusal::Told(
                    "Cannot change the mechanism during re-authentication".to_owned(),
                ));
            }
        }

        // The session ends with its credential or after `connections.max.reauth.ms`, whichever is first.
        let of_credential = identity
            .expires_ms
            .map(|expires_ms| (expires_ms - now_ms).max(0));
        let of_listener = listener.logins.session_ms_max.get(&self.mechanism).copied();
        let pause = if self.previous.is_some() {
            RELOGIN_AFTER
        } else {
            Duration::ZERO
        };
        let lifetime_ms = [of_credential, of_listener].into_iter().flatten().min();
        let credential = match self.mechanism {
            Mechanism::Scram(_) if identity.by_delegation_token => {
                let token_id = self.claimed_user.as_deref().unwrap_or_default();
                Some(StoredCredential::Token(token_id.into()))
            }
            Mechanism::Scram(_) => Some(StoredCredential::OfUser),
            Mechanism::Plain | Mechanism::OauthBearer | Mechanism::Gssapi => None,
        };
        let previous = self.previous.as_ref();
        let client = Client {
            principal: Arc::new(principal),
            groups: identity.groups,
            credential,
            has_sent_node_request: previous.is_some_and(|client| client.has_sent_node_request),
            by_delegation_token: identity.by_delegation_token,
            login: Some((self.mechanism, self.begun_at + pause)),
            expires: lifetime_ms.map(|limit| Instant::now() + Duration::from_millis(limit as u64)),
        };
        Ok((client, lifetime_ms.unwrap_or(0)))
    }
}

/// Answers a message of a login that comes without a request header, as after SaslHandshake v0.
///
/// # Errors
/// When the login fails: there is no other way to tell the client.
pub(crate) fn answer_raw(
    security: &Arc<Security>,
    peer: &Arc<Peer>,
    message: &[u8],
    received_at: Instant,
) -> HandlerResult {
    let step = peer.session.authenticate(security, peer, message);
    let step = step.ok_or(RequestError::NotAuthenticated(ApiKey::SaslAuthenticate))?;
    let step = step.map_err(RequestError::LoginFailed)?;
    let size = i32::try_from(step.bytes.len()).unwrap_or(i32::MAX);
    Ok(Outcome::Respond(Response {
        bytes: [&size.to_be_bytes()[..], &step.bytes].concat(),
        slices: Vec::new(),
        api: ApiKey::SaslAuthenticate,
        received_at,
        error_codes: Vec::new(),
    }))
}
