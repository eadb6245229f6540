//! The callers of an HTTP port, each logged in to the cluster with its own password or token.
//!
//! The port has no users and no rules of its own: the cluster decides who a caller is and what it may do. A
//! login is repeated every [`LOGIN_AGE_MAX`], since a connection outlives the password that opened it.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use axum::http::request::Parts;
use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_client::{Admin, AdminConfig, AdminError, ClientConfig};
use klamm_http::budget::Spent;
use klamm_http::server::charge_connection;
use klamm_net::{HeldToken, SettingError};
use klamm_security::sasl::oauthbearer::{expiry_ms, text_claim};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::audit::Audit;
use crate::limits::{CALLER_IDLE_MAX, CALLERS_MAX, LOGIN_AGE_MAX, LOGIN_TIMEOUT_MS, LOGINS_MAX};

/// The mechanisms that take a password, in the order in which they are tried if none is named.
pub const PASSWORD_MECHANISMS: [&str; 3] = ["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN"];

/// The reason of a refused login in the audit log.
const EXPIRED: &str = "the token has expired";

/// The callers of one port, each with a `T` that the port keeps for it.
pub struct Callers<T> {
    client: ClientConfig,
    mechanisms: Vec<&'static str>,
    name_claim: String,
    /// By the value of the header `Authorization`.
    known: Mutex<HashMap<String, KnownCaller<T>>>,
    logins: Semaphore,
    audit: Audit,
}

struct KnownCaller<T> {
    used: Instant,
    /// Locked during a login, so that a burst of requests makes only one.
    login: Arc<tokio::sync::Mutex<Option<Session<T>>>>,
}

struct Session<T> {
    caller: Arc<Caller<T>>,
    checked: Instant,
}

/// A caller whose credentials the cluster has accepted.
pub struct Caller<T> {
    /// The user's name; `None` for a token that lacks the claim for it.
    pub name: Option<String>,
    /// Settings for further clients of this caller.
    pub client: ClientConfig,
    /// A client that is logged in as this caller.
    pub admin: Admin,
    /// What the port keeps for this caller.
    pub state: T,
}

/// Why a request has no caller.
#[derive(Debug, Clone, thiserror::Error)]
pub enum NoCaller {
    /// The request has no credentials, or wrong ones.
    #[error("Unauthorized")]
    Refused,
    /// The cluster cannot be asked.
    #[error("The cluster cannot verify the credentials: {0}")]
    Unavailable(String),
}

enum Credentials {
    Password { user: String, password: String },
    Token(String),
}

impl<T: Default> Callers<T> {
    /// `client` leads to the listener at which callers log in; its own credentials are never used. Its
    /// `sasl.mechanism` may list several. `name_claim` is the claim of a token that names its user, and `port` names
    /// the port in the audit log.
    ///
    /// # Errors
    /// If the listener asks for no login, so that any password would be accepted.
    pub fn new(
        mut client: ClientConfig,
        name_claim: &str,
        port: &'static str,
    ) -> Result<Self, SettingError> {
        const PROTOCOL: &str = "security.protocol";
        if !client
            .security
            .get(PROTOCOL)
            .is_some_and(|protocol| protocol.starts_with("SASL_"))
        {
            return Err(SettingError::new(
                PROTOCOL,
                "HTTP clients can be authenticated only through a SASL_SSL or SASL_PLAINTEXT listener",
            ));
        }

        // The plural is librdkafka's name. Only mechanisms for passwords count, since a token always uses OAUTHBEARER.
        let named = [
            client.security.list("sasl.mechanism"),
            client.security.list("sasl.mechanisms"),
        ]
        .concat();
        let known = |name: &&str| {
            PASSWORD_MECHANISMS
                .into_iter()
                .find(|mechanism| mechanism.eq_ignore_ascii_case(name))
        };
        let named: Vec<_> = named.iter().filter_map(known).collect();
        let mechanisms = if named.is_empty() {
            PASSWORD_MECHANISMS.into()
        } else {
            named
        };

        // The port's own credentials are cleared, so that no caller can get in by them.
        for name in AdminConfig::names()
            .into_iter()
            .filter(|name| name.starts_with("sasl."))
        {
            client.security.set(name, "");
        }

        // An HTTP request waits for the login, so that fails at once if all brokers refuse connections.
        client.default_api_timeout_ms = client.default_api_timeout_ms.min(LOGIN_TIMEOUT_MS);
        client.refusal_timeout_ms = Some(0);

        let name_claim = name_claim.to_owned();
        let logins = Semaphore::new(LOGINS_MAX);
        Ok(Self {
            client,
            mechanisms,
            name_claim,
            known: Mutex::default(),
            logins,
            audit: Audit::new(port),
        })
    }

    /// Returns the caller with this header `Authorization`.
    ///
    /// # Errors
    /// If the cluster refuses the credentials, or cannot be asked.
    pub async fn identify(
        &self,
        header: Option<&str>,
        host: IpAddr,
    ) -> Result<Arc<Caller<T>>, NoCaller> {
        let header = header.ok_or(NoCaller::Refused)?;
        let credentials = Credentials::parse(header).ok_or(NoCaller::Refused)?;
        let name = || credentials.name(&self.name_claim);
        // A broker accepts such a token for its clock skew and then hangs up, which a client would retry.
        if credentials.time_left() == Some(Duration::ZERO) {
            self.known().remove(header);
            self.audit.failed_login(name().as_deref(), host, EXPIRED);
            return Err(NoCaller::Refused);
        }

        let login = self.entry(header);
        let mut session = login.lock().await;
        let is_fresh = |session: &&Session<T>| session.checked.elapsed() < LOGIN_AGE_MAX;
        if let Some(fresh) = session.as_ref().filter(is_fresh) {
            return Ok(fresh.caller.clone());
        }

        let checked = Instant::now();
        let name = name();
        let outcome = until_expiry(credentials.time_left(), self.log_in(&credentials)).await;
        let failure = match outcome {
            Some(Ok((client, admin))) => {
                let new = || {
                    Arc::new(Caller {
                        name,
                        client,
                        admin,
                        state: T::default(),
                    })
                };
                // A repeated login only proves the credentials. The caller keeps its client and its state.
                let caller = session.take().map_or_else(new, |old| old.caller);
                return Ok(session.insert(Session { caller, checked }).caller.clone());
            }
            Some(Err(error)) => Some(error),
            // The token has expired during the login.
            None => None,
        };

        *session = None;
        self.known().remove(header);
        let reason = match failure {
            Some(error) if !is_refusal(&error) => {
                return Err(NoCaller::Unavailable(error.to_string()));
            }
            Some(error) => error.to_string(),
            None => EXPIRED.to_owned(),
        };
        self.audit.failed_login(name.as_deref(), host, &reason);
        Err(NoCaller::Refused)
    }

    /// Returns the port's audit log.
    pub fn audit(&self) -> &Audit {
        &self.audit
    }

    /// Closes the connections of callers that have not been seen for a while.
    pub fn forget_idle(&self) {
        self.known()
            .retain(|_, entry| entry.used.elapsed() < CALLER_IDLE_MAX);
    }

    fn entry(&self, header: &str) -> Arc<tokio::sync::Mutex<Option<Session<T>>>> {
        let mut known = self.known();
        let used = Instant::now();
        if let Some(entry) = known.get_mut(header) {
            entry.used = used;
            return entry.login.clone();
        }

        if known.len() >= CALLERS_MAX {
            let oldest = known
                .iter()
                .min_by_key(|(_, entry)| entry.used)
                .map(|(header, _)| header.clone());
            known.remove(&oldest.unwrap_or_default());
        }
        known
            .entry(header.to_owned())
            .or_insert(KnownCaller {
                used,
                login: Arc::default(),
            })
            .login
            .clone()
    }

    async fn log_in(&self, credentials: &Credentials) -> Result<(ClientConfig, Admin), AdminError> {
        let _turn = self.logins.acquire().await;
        let mechanisms = match credentials {
            Credentials::Password { .. } => &self.mechanisms[..],
            Credentials::Token(_) => &["OAUTHBEARER"],
        };

        let mut others = mechanisms.iter().peekable();
        loop {
            let client = credentials.applied_to(&self.client, others.next().unwrap_or(&"PLAIN"));
            let admin = Admin::new(AdminConfig {
                client: client.clone(),
            });
            match admin.describe_cluster(false).await {
                Err(error) if is_refusal(&error) && others.peek().is_some() => {}
                result => return result.map(|_| (client, admin)),
            }
        }
    }

    fn known(&self) -> MutexGuard<'_, HashMap<String, KnownCaller<T>>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> Caller<T> {
    /// Returns the name under which this caller's budgets count. It is the same for all tokens of one user, and
    /// may hold a token, so it must not be shown.
    pub fn account(&self) -> String {
        // The cluster may name a token's user by another claim, so tokens and passwords never share an account.
        match (&self.name, self.client.security.held_token()) {
            (Some(name), None) => format!("password {name}"),
            (Some(name), Some(_)) => format!("token {name}"),
            (None, token) => {
                format!(
                    "nameless {}",
                    token
                        .map(|token| token.get().to_string())
                        .unwrap_or_default()
                )
            }
        }
    }

    /// Counts a request in this caller's budget of connections.
    ///
    /// # Errors
    /// If the caller has too many requests under way.
    pub fn charge(&self, request: &Parts) -> Result<(), Spent> {
        charge_connection(&request.extensions, Some(&self.account()))
    }

    /// Returns whether the caller's token has expired since the login.
    pub fn has_expired(&self) -> bool {
        self.time_left() == Some(Duration::ZERO)
    }

    /// Waits for a call to the cluster, but no longer than the caller's token is valid.
    ///
    /// # Errors
    /// If the cluster no longer accepts the caller, or cannot be asked.
    pub async fn ask<A>(
        &self,
        call: impl Future<Output = Result<A, AdminError>>,
    ) -> Result<A, NoCaller> {
        match until_expiry(self.time_left(), call).await {
            Some(Ok(answer)) => Ok(answer),
            Some(Err(error)) if !is_refusal(&error) => {
                Err(NoCaller::Unavailable(error.to_string()))
            }
            Some(Err(_)) | None => Err(NoCaller::Refused),
        }
    }

    fn time_left(&self) -> Option<Duration> {
        time_left(&self.client.security.held_token()?.get())
    }
}

/// Returns the address that a request comes from.
pub fn host_of(request: &Parts) -> IpAddr {
    request
        .extensions
        .get::<SocketAddr>()
        .map_or(Ipv4Addr::UNSPECIFIED.into(), SocketAddr::ip)
}

/// Returns the header `WWW-Authenticate` for a refused request with this header `Authorization`. Clients get a
/// new token when they see `invalid_token` (RFC 6750).
pub fn challenge(authorization: Option<&[u8]>) -> &'static str {
    const BEARER: &[u8] = b"bearer ";
    match authorization.and_then(|header| header.get(..BEARER.len())) {
        Some(scheme) if scheme.eq_ignore_ascii_case(BEARER) => {
            "Bearer realm=\"Klamm\", error=\"invalid_token\""
        }
        _ => "Basic realm=\"Klamm\", charset=\"UTF-8\"",
    }
}

fn is_refusal(error: &AdminError) -> bool {
    matches!(error, AdminError::Request(cause) if cause.is_authentication())
}

/// Returns the time until a token expires; `None` for a token that does not say.
fn time_left(token: &str) -> Option<Duration> {
    let expires = Duration::from_millis(expiry_ms(token)?.max(0).unsigned_abs());
    Some(expires.saturating_sub(UNIX_EPOCH.elapsed().unwrap_or_default()))
}

/// Waits for a call; `None` if the time is over first.
async fn until_expiry<A>(time_left: Option<Duration>, call: impl Future<Output = A>) -> Option<A> {
    match time_left {
        Some(time_left) => tokio::time::timeout(time_left, call).await.ok(),
        None => Some(call.await),
    }
}

impl Credentials {
    fn parse(header: &str) -> Option<Self> {
        let (scheme, text) = header
            .split_once(' ')
            .map(|(scheme, text)| (scheme, text.trim()))?;
        // Other characters could add parts to the message of a login.
        if text.is_empty()
            || !text
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-_~+/.=".contains(&byte))
        {
            return None;
        }

        if scheme.eq_ignore_ascii_case("bearer") {
            return Some(Self::Token(text.to_owned()));
        }
        if !scheme.eq_ignore_ascii_case("basic") {
            return None;
        }
        let bytes = BASE64_STANDARD.decode(text).ok()?;

        // Clients send UTF-8 or ISO 8859-1.
        let text = String::from_utf8(bytes)
            .unwrap_or_else(|error| error.as_bytes().iter().copied().map(char::from).collect());
        // A control character could add parts too: PLAIN separates them by NUL.
        if text.contains(char::is_control) {
            return None;
        }
        let (user, password) = text.split_once(':')?;
        (!user.is_empty() && !password.is_empty()).then(|| Self::Password {
            user: user.into(),
            password: password.into(),
        })
    }

    fn name(&self, claim: &str) -> Option<String> {
        match self {
            Self::Password { user, .. } => Some(user.clone()),
            Self::Token(token) => text_claim(token, claim),
        }
    }

    fn time_left(&self) -> Option<Duration> {
        match self {
            Self::Password { .. } => None,
            Self::Token(token) => time_left(token),
        }
    }

    fn applied_to(&self, client: &ClientConfig, mechanism: &str) -> ClientConfig {
        let mut client = client.clone();
        client.security.set("sasl.mechanism", mechanism);
        match self {
            Self::Token(token) => client.security.hold_token(HeldToken::new(token)),
            Self::Password { user, password } => {
                let [user, password] =
                    [user, password].map(|text| text.replace('\\', "\\\\").replace('"', "\\\""));
                let module =
                    format!("LoginModule required username=\"{user}\" password=\"{password}\";");
                client.security.set("sasl.jaas.config", &module);
            }
        }
        client
    }
}
