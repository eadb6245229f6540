//! Sessions: the cluster checks each password or token, and a random cookie stands for it afterwards.
//!
//! Passwords and tokens stay in memory, since every new connection to a broker needs them.
//!
//! With a session secret, the cookie of single sign-on also holds the tokens, sealed. A console that gets such a
//! cookie resumes the session, or takes the newer tokens from it. A refresh token may work only once, so tokens are
//! then refreshed only for a request whose answer can still bring the browser the new cookie, never within a stream.
//!
//! A grant holds the tokens that the OpenID provider has issued for a session. Sealed means encrypted and
//! authenticated with the session secret.

use std::collections::HashMap;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::http::request::Parts;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use klamm_client::{Admin, AdminConfig, AdminError, ClientConfig, ConnectError, RequestError};
use parking_lot::Mutex;
use ring::rand::{SystemRandom, generate};
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::audit::{TARGET, peer, quoted};
use super::seal::Seal;
use crate::cluster::User;
use crate::limits::{
    CALL_TIMEOUT, COOKIE_BYTES_MAX, COOKIES_OF_SESSION_MAX, ENDED_SESSIONS_MAX,
    LOGIN_CHECK_INTERVAL, LOGINS_MAX, REFRESH_RETRY_PAUSE, REFUSED_LOGIN_PAUSE, SESSION_LIFE,
    SESSIONS_MAX, SESSIONS_OF_USER_MAX,
};
use crate::openid::{Grant, Provider, refused};
use crate::problem::{Problem, Result};
use crate::{Access, Config, PASSWORD_MECHANISMS, ServerError};

/// A cookie's value. It is compared as one number, so timing tells nothing about its digits.
pub(crate) type Token = u128;

type SharedGrant = Arc<tokio::sync::Mutex<Grant>>;

pub(crate) struct Sessions {
    client: ClientConfig,
    mechanisms: Vec<&'static str>,
    provider: Option<Arc<Provider>>,
    /// The one user of a console without a login.
    pub(crate) everybody: Option<Arc<User>>,
    /// Browsers send a cookie to all ports of a host, so the name holds the port.
    cookie_name: String,
    seal: Option<Seal>,
    open: Mutex<HashMap<Token, Session>>,
    /// The sealed sessions that were logged out here, each with the time at which it would have ended.
    ended: Mutex<HashMap<Token, Instant>>,
    logins: Semaphore,
}

#[derive(Clone)]
pub(crate) struct Session {
    pub(crate) user: Arc<User>,
    pub(crate) grant: Option<SharedGrant>,
    /// The Kafka user, or the provider's subject.
    owner: String,
    ends: Instant,
    checked: Instant,
}

/// The state of a stream's session.
pub(crate) enum SessionState {
    Valid(Arc<User>),
    /// The browser has to ask again, so that its tokens can be refreshed.
    Stale,
    Ended,
}

/// A cookie to set; one without a value is deleted.
pub(crate) struct Cookie {
    pub(crate) name: String,
    pub(crate) value: Option<String>,
}

impl Sessions {
    pub(crate) fn new(config: &Config, cookie_name: String) -> Result<Self, ServerError> {
        let client = ClientConfig {
            client_id: "klamm-console".to_owned(),
            default_api_timeout_ms: CALL_TIMEOUT.as_millis() as u64,
            // This is also the time that a broker gets for a change, and a produced record for its delivery.
            request_timeout_ms: 3 * CALL_TIMEOUT.as_millis() as u64,
            // A new client fails at once if every address refuses the connection.
            refusal_timeout_ms: Some(0),
            ..config.client.clone()
        };

        let has_sasl = client
            .security
            .get("security.protocol")
            .is_some_and(|protocol| protocol.starts_with("SASL_"));
        let check_passwords = |all: &[&str]| {
            !all.is_empty()
                && all
                    .iter()
                    .all(|mechanism| PASSWORD_MECHANISMS.contains(mechanism))
        };

        let mut mechanisms = Vec::new();
        let mut provider = None;
        let mut everybody = None;
        let mut seal = None;
        match &config.access {
            Access::Shared => everybody = Some(User::new(None, client.clone(), None)),
            Access::Login(all) if has_sasl && check_passwords(all) => mechanisms.clone_from(all),
            Access::Login(_) => return Err(ServerError::Login),
            Access::OpenId(settings) if has_sasl => {
                provider = Some(Arc::new(Provider::new(
                    settings,
                    config.public_url.as_deref(),
                )?));
                // The purpose goes into the key, so a cookie is not valid for another cluster or client with the
                // same secret.
                let purpose = format!("{cookie_name} {} {}", settings.issuer, settings.client_id);
                seal = settings
                    .session_secret
                    .as_ref()
                    .map(|secret| Seal::new(secret, &purpose))
                    .transpose()?;
            }
            Access::OpenId(_) => {
                let reason = "the cluster has to check the tokens, so security.protocol must be SASL_SSL or SASL_PLAINTEXT";
                return Err(ServerError::OpenId(reason.to_owned()));
            }
        }

        let logins = Semaphore::new(LOGINS_MAX);
        Ok(Self {
            client,
            mechanisms,
            provider,
            everybody,
            cookie_name,
            seal,
            open: Mutex::default(),
            ended: Mutex::default(),
            logins,
        })
    }

    /// Returns the mechanisms of the login form; none if the console has no such form.
    pub(crate) fn mechanisms(&self) -> &[&'static str] {
        &self.mechanisms
    }

    pub(crate) fn provider(&self) -> Option<&Provider> {
        self.provider.as_deref()
    }

    /// Returns the session that a request's cookie names, after resuming it if it is sealed.
    pub(crate) async fn token(&self, request: &Parts) -> Result<Option<Token>> {
        if self.seal.is_none() {
            return Ok(cookie(request, &self.cookie_name)
                .and_then(|text| Token::from_str_radix(&text, 16).ok()));
        }

        let Some((token, stored)) = self.unseal(request) else {
            return Ok(None);
        };
        let ends = Grant::instant(&stored["ends_ms"]);
        if ends <= Instant::now() || self.ended.lock().contains_key(&token) {
            return Ok(None);
        }

        if let Some(Session {
            user,
            grant: Some(grant),
            ..
        }) = self.session(token)
        {
            let mut grant = grant.lock().await;
            // Another console may have put newer tokens into the cookie. Connections keep the rights of the token
            // that they logged in with, so they are replaced.
            if grant.catch_up(&stored) {
                user.reconnect(grant.expires);
            }
        } else if let Some(grant) = Grant::restore(&stored) {
            // This console does not have the session, and the cookie's tokens are valid or can be refreshed.
            let user = quoted(&grant.name);
            self.begin_with_grant(token, ends, grant)?;
            tracing::info!(target: TARGET, "console session resumed user={user} host={}", peer(request));
        }
        Ok(Some(token))
    }

    /// Returns the cookies that stand for a session, or without one those that end it.
    pub(crate) async fn cookies(&self, token: Option<Token>) -> Vec<Cookie> {
        let Some(seal) = &self.seal else {
            return vec![Cookie {
                name: self.cookie_name.clone(),
                value: token.map(|token| format!("{token:032x}")),
            }];
        };

        let mut text = String::new();
        if let Some(token) = token
            && let Some(Session {
                grant: Some(grant),
                ends,
                ..
            }) = self.session(token)
        {
            // Sealing fails only if the system gives no random bytes. The empty text then deletes the cookies.
            let mut stored = grant.lock().await.stored();
            stored["session"] = format!("{token:x}").into();
            stored["ends_ms"] = Grant::wall_ms(ends).into();
            text = seal.close(&stored).unwrap_or_default();
            // A session that is too large for its cookies loses its least needed members first.
            for member in Grant::OPTIONAL {
                if text.len() > COOKIES_OF_SESSION_MAX * COOKIE_BYTES_MAX {
                    stored[member] = Value::Null;
                    text = seal.close(&stored).unwrap_or_default();
                }
            }
        }

        // The text is Base64, so it can be cut anywhere. Names that get no piece are deleted, so that no rest of a
        // longer text stays.
        let mut pieces = text
            .as_bytes()
            .chunks(COOKIE_BYTES_MAX)
            .map(|piece| String::from_utf8_lossy(piece).into_owned());
        self.piece_names()
            .map(|name| Cookie {
                name,
                value: pieces.next(),
            })
            .collect()
    }

    /// Returns new cookies if those of a request lack the latest tokens.
    pub(crate) async fn renewed_cookies(&self, request: &Parts) -> Vec<Cookie> {
        if let Some((token, stored)) = self.unseal(request)
            && let Some(grant) = self.session(token).and_then(|session| session.grant)
        {
            let is_ahead = grant.lock().await.is_ahead_of(&stored);
            if is_ahead {
                return self.cookies(Some(token)).await;
            }
        }
        Vec::new()
    }

    /// Looks at the session of a stream. `delay` lies between 0 and 1, and differs from stream to stream, so that
    /// the pages of one browser do not ask several consoles for a refresh at once.
    pub(crate) async fn standing(&self, token: Option<Token>, delay: f64) -> Result<SessionState> {
        let now = Instant::now();
        if self.seal.is_none() {
            return Ok(self
                .user(token, now)
                .await?
                .map_or(SessionState::Ended, SessionState::Valid));
        }

        let session = token
            .and_then(|token| self.session(token))
            .filter(|session| now < session.ends);
        let Some(Session {
            user,
            grant: Some(grant),
            ..
        }) = session
        else {
            return Ok(SessionState::Ended);
        };

        let grant = grant.lock().await;
        let due = grant.stale + (grant.expires - grant.stale).mul_f64(delay / 2.0);
        Ok(if now < due {
            SessionState::Valid(user)
        } else {
            SessionState::Stale
        })
    }

    /// Returns the user of a request; `None` if the visitor has to log in.
    pub(crate) async fn user(
        &self,
        token: Option<Token>,
        now: Instant,
    ) -> Result<Option<Arc<User>>> {
        self.open.lock().retain(|_, session| now < session.ends);
        let found = token.and_then(|token| Some((token, self.session(token)?)));
        let Some((token, session)) = found else {
            return Ok(self.everybody.clone());
        };

        let mut ending = None;
        if let Some((provider, grant)) = self.provider.clone().zip(session.grant) {
            // A provider may take each refresh token only once, so a visitor who leaves must not cut this short.
            let task = tokio::spawn(keep_fresh(provider, grant, session.user.clone(), now));
            ending = task.await.map_err(Problem::unavailable)??;
        } else if now - session.checked >= LOGIN_CHECK_INTERVAL {
            // Open connections outlive a changed password, so the login is tried again.
            ending = refusal(&session.user.client)
                .await?
                .map(|error| error.to_string());
            self.open
                .lock()
                .entry(token)
                .and_modify(|session| session.checked = now);
        }

        let Some(reason) = ending else {
            return Ok(Some(session.user));
        };
        // This is no logout: another console may have given the browser tokens that work.
        if self.open.lock().remove(&token).is_some() {
            let user = quoted(session.user.name.as_deref().unwrap_or_default());
            tracing::info!(target: TARGET, "console session ended user={user} reason={}", quoted(&reason));
        }
        Ok(None)
    }

    pub(crate) async fn log_in(
        &self,
        name: &str,
        password: &str,
        mechanism: &str,
    ) -> Result<Token> {
        if name.is_empty() || password.is_empty() || !self.mechanisms.contains(&mechanism) {
            return Err(Problem::invalid(
                "Enter a user, a password and a mechanism.",
            ));
        }

        let client = self.client_of(name, password, mechanism);
        let _turn = self.logins.acquire().await;
        if let Some(reason) = refusal(&client).await? {
            return Err(refuse(
                name,
                &reason.to_string(),
                "The cluster rejected the login. Check user, password and mechanism.",
            )
            .await);
        }

        let basic = format!("Basic {}", STANDARD.encode(format!("{name}:{password}")));
        let token = random()?;
        let user = User::new(Some(name.to_owned()), client, Some(basic));
        self.begin(
            token,
            Session::new(user, name, Instant::now() + SESSION_LIFE),
        )
        .map(|()| token)
    }

    /// Opens a session for the tokens of the OpenID provider, if the cluster takes them.
    pub(crate) async fn admit(&self, provider: &Provider, mut grant: Grant) -> Result<Token> {
        let client = self.client_of_grant(&grant);
        let _turn = self.logins.acquire().await;
        let mut reason = refusal(&client).await?;
        if reason.is_some() && provider.fall_back(&mut grant)? {
            reason = refusal(&client).await?;
        }
        if let Some(reason) = reason {
            let explanation = provider.explain(&grant, &reason);
            return Err(refuse(&grant.name, &reason.to_string(), &explanation).await);
        }

        let token = random()?;
        self.begin_with_grant(token, Instant::now() + SESSION_LIFE, grant)
            .map(|()| token)
    }

    pub(crate) fn log_out(&self, token: Token) -> Option<Session> {
        let session = self.open.lock().remove(&token)?;
        if self.seal.is_some() {
            let mut ended = self.ended.lock();
            let first = ended
                .iter()
                .min_by_key(|(_, ends)| **ends)
                .map(|(token, _)| *token);
            if let Some(first) = first
                && ended.len() >= ENDED_SESSIONS_MAX
            {
                ended.remove(&first);
            }
            ended.insert(token, session.ends);
        }
        Some(session)
    }

    fn session(&self, token: Token) -> Option<Session> {
        self.open.lock().get(&token).cloned()
    }

    /// Returns the session and the grant in a request's sealed cookies.
    fn unseal(&self, request: &Parts) -> Option<(Token, Value)> {
        let seal = self.seal.as_ref()?;
        let stored = seal.open(
            &self
                .piece_names()
                .filter_map(|name| cookie(request, &name))
                .collect::<String>(),
        )?;
        Some((
            Token::from_str_radix(stored["session"].as_str()?, 16).ok()?,
            stored,
        ))
    }

    fn piece_names(&self) -> impl Iterator<Item = String> {
        (0..COOKIES_OF_SESSION_MAX).map(|index| format!("{}.{index}", self.cookie_name))
    }

    fn client_of_grant(&self, grant: &Grant) -> ClientConfig {
        let mut client = self.client_of("", "", "OAUTHBEARER");
        client.security.set("sasl.login.callback.handler.class", "");
        client.security.hold_token(grant.token.clone());
        client
    }

    fn begin_with_grant(&self, token: Token, ends: Instant, grant: Grant) -> Result<()> {
        let user = User::new(Some(grant.name.clone()), self.client_of_grant(&grant), None);
        user.reconnect(grant.expires);
        let session = Session::new(user, &grant.subject, ends);
        self.begin(
            token,
            Session {
                grant: Some(Arc::new(grant.into())),
                ..session
            },
        )
    }

    /// Returns client settings in which the visitor's credentials have replaced any others.
    fn client_of(&self, name: &str, password: &str, mechanism: &str) -> ClientConfig {
        let [name, password] =
            [name, password].map(|text| text.replace('\\', "\\\\").replace('"', "\\\""));
        let module = format!("LoginModule required username=\"{name}\" password=\"{password}\";");
        let mut client = self.client.clone();
        client.security.set("sasl.jaas.config", &module);
        client.security.set("sasl.mechanism", mechanism);
        client.security.set("sasl.username", "");
        client.security.set("sasl.password", "");
        client
    }

    /// Sessions with the same credentials share their connections and history.
    fn begin(&self, token: Token, mut new: Session) -> Result<()> {
        let mut open = self.open.lock();
        let own: Vec<_> = open
            .iter()
            .filter(|(_, session)| session.owner == new.owner)
            .collect();
        if let Some((_, twin)) = own
            .iter()
            .find(|(_, session)| session.user.client == new.user.client)
        {
            new.user = twin.user.clone();
        }

        let oldest = own
            .iter()
            .min_by_key(|(_, session)| session.ends)
            .map(|(token, _)| **token);
        if let Some(oldest) = oldest
            && own.len() >= SESSIONS_OF_USER_MAX
        {
            open.remove(&oldest);
        }
        if open.len() >= SESSIONS_MAX {
            return Err(Problem::unavailable(
                "The console has too many sessions. Try again later.",
            ));
        }

        // Two requests may resume one session at once, and must not both spend its refresh token.
        open.entry(token).or_insert(new);
        Ok(())
    }
}

impl Session {
    fn new(user: Arc<User>, owner: &str, ends: Instant) -> Self {
        Self {
            user,
            grant: None,
            owner: owner.to_owned(),
            ends,
            checked: Instant::now(),
        }
    }
}

/// Logs the cluster's reason, and returns the advice for the visitor after a pause that slows guessing down.
async fn refuse(name: &str, reason: &str, advice: &str) -> Problem {
    tracing::warn!(
        "console login failed for {:?}: {reason}",
        crate::text::cut(name, 100)
    );
    tokio::time::sleep(REFUSED_LOGIN_PAUSE).await;
    refused(advice)
}

pub(crate) fn random() -> Result<Token> {
    let bytes = generate(&SystemRandom::new())
        .map_err(|_| Problem::unavailable("The system's random number generator failed."));
    Ok(Token::from_ne_bytes(bytes?.expose()))
}

/// Refreshes tokens that are near their end. Returns the reason if the session is over.
async fn keep_fresh(
    provider: Arc<Provider>,
    grant: SharedGrant,
    user: Arc<User>,
    now: Instant,
) -> Result<Option<String>> {
    let mut grant = grant.lock().await;
    if now < grant.stale {
        return Ok(None);
    }
    match provider.refresh(&mut grant).await {
        Ok(()) => user.reconnect(grant.expires),
        Err(problem) if problem.status == StatusCode::UNAUTHORIZED => {
            return Ok(Some(problem.text));
        }
        Err(problem) if Instant::now() >= grant.expires => return Err(problem),
        Err(_) => grant.stale = grant.expires.min(Instant::now() + REFRESH_RETRY_PAUSE),
    }
    Ok(None)
}

/// Logs in on a new connection. Returns the reason if the cluster refuses.
async fn refusal(client: &ClientConfig) -> Result<Option<ConnectError>> {
    match Admin::new(AdminConfig {
        client: client.clone(),
    })
    .describe_features()
    .await
    {
        Ok(_) => Ok(None),
        Err(AdminError::Request(RequestError::Connect(error))) if error.is_authentication() => {
            Ok(Some(error))
        }
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn cookie(request: &Parts, name: &str) -> Option<String> {
    // A proxy that speaks HTTP/2 to the browser may pass each cookie on in a header of its own.
    let headers: Vec<_> = request
        .headers
        .get_all("cookie")
        .iter()
        .map(|header| String::from_utf8_lossy(header.as_bytes()))
        .collect();
    let cookies = headers.iter().flat_map(|header| header.split(';'));
    let mut pairs = cookies.filter_map(|cookie| cookie.trim().split_once('='));
    let (_, value) = pairs.find(|(known, _)| *known == name)?;
    Some(value.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_session_ends_with_its_password_its_life_or_too_many_newer_ones() {
        let broker = klamm_embedded::Broker::start_with(&[
            (
                "listener.security.protocol.map",
                "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            ),
            ("inter.broker.listener.name", "PLAINTEXT"),
            ("sasl.enabled.mechanisms", "PLAIN"),
            ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
            (
                "listener.name.plaintext.plain.sasl.jaas.config",
                "PlainLoginModule required username=a password=new user_a=new;",
            ),
        ]);
        let mut client = AdminConfig::new(broker.as_ref().unwrap().bootstrap_servers())
            .unwrap()
            .client;
        client.security.set("security.protocol", "SASL_PLAINTEXT");
        let sessions = Sessions::new(
            &Config::new("", client, Access::Login(vec!["PLAIN"])),
            String::new(),
        )
        .unwrap();
        let begin = |password| {
            let (token, user) = (
                random().unwrap(),
                User::new(None, sessions.client_of("a", password, "PLAIN"), None),
            );
            sessions
                .begin(
                    token,
                    Session::new(user, "a", Instant::now() + SESSION_LIFE),
                )
                .unwrap();
            Some(token)
        };
        let lives = async |token, after| {
            sessions
                .user(token, Instant::now() + after)
                .await
                .unwrap()
                .is_some()
        };

        assert!(!lives(begin("old"), LOGIN_CHECK_INTERVAL).await);
        let tokens = ["new"; SESSIONS_OF_USER_MAX + 1].map(begin);
        assert!(!lives(tokens[0], LOGIN_CHECK_INTERVAL).await);
        assert!(lives(tokens[1], LOGIN_CHECK_INTERVAL).await);
        assert!(!lives(tokens[1], SESSION_LIFE).await);
    }
}
