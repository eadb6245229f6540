//! Sessions: the cluster checks each password or token, and a random cookie stands for it afterwards.
//!
//! Passwords and tokens stay in memory, since every new connection to a broker needs them.

use std::collections::HashMap;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::http::request::Parts;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use klamm_client::{Admin, AdminConfig, AdminError, ClientConfig};
use parking_lot::Mutex;
use ring::rand::{SystemRandom, generate};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::audit::{TARGET, quoted};
use crate::cluster::User;
use crate::limits::{
    CALL_TIMEOUT, LOGIN_CHECK_INTERVAL, LOGINS_MAX, REFRESH_RETRY_PAUSE, REFUSED_LOGIN_PAUSE, SESSION_LIFE,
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
    pub(crate) cookie_name: String,
    open: Mutex<HashMap<Token, Session>>,
    logins: Semaphore,
}

#[derive(Clone)]
pub(crate) struct Session {
    pub(crate) user: Arc<User>,
    pub(crate) grant: Option<SharedGrant>,
    /// The Kafka user, or the provider's subject.
    owner: String,
    began: Instant,
    checked: Instant,
}

impl Sessions {
    pub(crate) fn new(config: &Config, cookie_name: String) -> Result<Self, ServerError> {
        let client = ClientConfig {
            client_id: "klamm-console".to_owned(),
            default_api_timeout_ms: CALL_TIMEOUT.as_millis() as u64,
            request_timeout_ms: 3 * CALL_TIMEOUT.as_millis() as u64,
            refusal_timeout_ms: Some(0),
            ..config.client.clone()
        };
        let has_sasl = client.security.get("security.protocol").is_some_and(|it| it.starts_with("SASL_"));
        let check_passwords =
            |all: &[&str]| !all.is_empty() && all.iter().all(|it| PASSWORD_MECHANISMS.contains(it));
        let (mut mechanisms, mut provider, mut everybody) = (Vec::new(), None, None);
        match &config.access {
            Access::Shared => everybody = Some(User::new(None, client.clone(), None)),
            Access::Login(all) if has_sasl && check_passwords(all) => mechanisms.clone_from(all),
            Access::Login(_) => return Err(ServerError::Login),
            Access::OpenId(settings) if has_sasl => {
                provider = Some(Arc::new(Provider::new(settings, config.public_url.as_deref())?));
            }
            Access::OpenId(_) => {
                let reason = "the cluster has to check the tokens, so security.protocol must be SASL_SSL or SASL_PLAINTEXT";
                return Err(ServerError::OpenId(reason.to_owned()));
            }
        }
        let logins = Semaphore::new(LOGINS_MAX);
        Ok(Self { client, mechanisms, provider, everybody, cookie_name, open: Mutex::default(), logins })
    }

    /// Returns the mechanisms of the login form; none if the console has no such form.
    pub(crate) fn mechanisms(&self) -> &[&'static str] {
        &self.mechanisms
    }

    pub(crate) fn provider(&self) -> Option<&Provider> {
        self.provider.as_deref()
    }

    pub(crate) fn token(&self, request: &Parts) -> Option<Token> {
        Token::from_str_radix(&cookie(request, &self.cookie_name)?, 16).ok()
    }

    /// Returns the user of a request; `None` if the visitor has to log in.
    pub(crate) async fn user(&self, token: Option<Token>, now: Instant) -> Result<Option<Arc<User>>> {
        self.open.lock().retain(|_, session| now - session.began < SESSION_LIFE);
        let found = token.and_then(|token| Some((token, self.open.lock().get(&token)?.clone())));
        let Some((token, session)) = found else { return Ok(self.everybody.clone()) };
        let mut ending = None;
        if let Some((provider, grant)) = self.provider.clone().zip(session.grant) {
            // A provider may take each refresh token only once, so a visitor who leaves must not cut this short.
            let task = tokio::spawn(keep_fresh(provider, grant, session.user.clone(), now));
            ending = task.await.map_err(Problem::unavailable)??;
        } else if now - session.checked >= LOGIN_CHECK_INTERVAL {
            ending = refusal(&session.user.client).await?;
            self.open.lock().entry(token).and_modify(|session| session.checked = now);
        }
        let Some(reason) = ending else { return Ok(Some(session.user)) };
        if self.log_out(token).is_some() {
            let user = quoted(session.user.name.as_deref().unwrap_or_default());
            tracing::info!(target: TARGET, "console session ended user={user} reason={}", quoted(&reason));
        }
        Ok(None)
    }

    pub(crate) async fn log_in(&self, name: &str, password: &str, mechanism: &str) -> Result<Token> {
        if name.is_empty() || password.is_empty() || !self.mechanisms.contains(&mechanism) {
            return Err(Problem::invalid("Fill in user, password and mechanism."));
        }
        let client = self.client_of(name, password, mechanism);
        self.prove(name, &client, "The cluster refused the login. Check user, password and mechanism.")
            .await?;
        let basic = format!("Basic {}", STANDARD.encode(format!("{name}:{password}")));
        self.begin(User::new(Some(name.to_owned()), client, Some(basic)), name.to_owned(), None)
    }

    /// Opens a session for the tokens of the OpenID provider, if the cluster takes them.
    pub(crate) async fn admit(&self, grant: Grant) -> Result<Token> {
        let mut client = self.client_of("", "", "OAUTHBEARER");
        client.security.set("sasl.login.callback.handler.class", "");
        client.security.hold_token(grant.access_token.clone());
        let advice = "The cluster refused your token. Check the brokers' sasl.oauthbearer.* settings, and that the \
                      provider issues signed access tokens for their audience.";
        self.prove(&grant.name, &client, advice).await?;
        let user = User::new(Some(grant.name.clone()), client, None);
        user.reconnect(grant.expires);
        self.begin(user, grant.subject.clone(), Some(Arc::new(grant.into())))
    }

    pub(crate) fn log_out(&self, token: Token) -> Option<Session> {
        self.open.lock().remove(&token)
    }

    async fn prove(&self, name: &str, client: &ClientConfig, advice: &str) -> Result<()> {
        let _turn = self.logins.acquire().await;
        let Some(reason) = refusal(client).await? else { return Ok(()) };
        tracing::warn!("the console's login of {:?} failed: {reason}", crate::text::cut(name, 100));
        tokio::time::sleep(REFUSED_LOGIN_PAUSE).await;
        Err(refused(advice))
    }

    /// Returns client settings in which the visitor's credentials have replaced any others.
    fn client_of(&self, name: &str, password: &str, mechanism: &str) -> ClientConfig {
        let [name, password] = [name, password].map(|text| text.replace('\\', "\\\\").replace('"', "\\\""));
        let module = format!("LoginModule required username=\"{name}\" password=\"{password}\";");
        let mut client = self.client.clone();
        client.security.set("sasl.jaas.config", &module);
        client.security.set("sasl.mechanism", mechanism);
        client.security.set("sasl.username", "");
        client.security.set("sasl.password", "");
        client
    }

    /// Sessions with the same credentials share their connections and history.
    fn begin(&self, user: Arc<User>, owner: String, grant: Option<SharedGrant>) -> Result<Token> {
        let token = random()?;
        let mut open = self.open.lock();
        let own: Vec<_> = open.iter().filter(|(_, session)| session.owner == owner).collect();
        let twin = own.iter().find(|(_, session)| session.user.client == user.client);
        let user = twin.map_or(user, |(_, session)| session.user.clone());
        let oldest = own.iter().min_by_key(|(_, session)| session.began).map(|(token, _)| **token);
        if let Some(oldest) = oldest.filter(|_| own.len() >= SESSIONS_OF_USER_MAX) {
            open.remove(&oldest);
        }
        if open.len() >= SESSIONS_MAX {
            return Err(Problem::unavailable("The console has too many sessions. Try again later."));
        }
        open.insert(token, Session { user, grant, owner, began: Instant::now(), checked: Instant::now() });
        Ok(token)
    }
}

pub(crate) fn random() -> Result<Token> {
    let bytes =
        generate(&SystemRandom::new()).map_err(|_| Problem::unavailable("The system gave no random bytes."));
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
        Err(problem) if problem.status == StatusCode::UNAUTHORIZED => return Ok(Some(problem.text)),
        Err(problem) if Instant::now() >= grant.expires => return Err(problem),
        Err(_) => grant.stale = grant.expires.min(Instant::now() + REFRESH_RETRY_PAUSE),
    }
    Ok(None)
}

/// Logs in on a new connection. Returns the reason if the cluster refuses.
async fn refusal(client: &ClientConfig) -> Result<Option<String>> {
    match Admin::new(AdminConfig { client: client.clone() }).describe_features().await {
        Ok(_) => Ok(None),
        Err(AdminError::Request(error)) if error.is_authentication() => Ok(Some(error.to_string())),
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn cookie(request: &Parts, name: &str) -> Option<String> {
    let cookies = String::from_utf8_lossy(request.headers.get("cookie")?.as_bytes());
    let mut pairs = cookies.split(';').filter_map(|cookie| cookie.trim().split_once('='));
    Some(pairs.find(|(known, _)| *known == name)?.1.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_session_ends_with_its_password_its_life_or_too_many_newer_ones() {
        let broker = klamm_embedded::Broker::start_with(&[
            ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"),
            ("inter.broker.listener.name", "PLAINTEXT"),
            ("sasl.enabled.mechanisms", "PLAIN"),
            ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
            (
                "listener.name.plaintext.plain.sasl.jaas.config",
                "PlainLoginModule required username=a password=new user_a=new;",
            ),
        ]);
        let mut client = AdminConfig::new(broker.as_ref().unwrap().bootstrap_servers()).unwrap().client;
        client.security.set("security.protocol", "SASL_PLAINTEXT");
        let sessions =
            Sessions::new(&Config::new("", client, Access::Login(vec!["PLAIN"])), String::new()).unwrap();
        let begin = |password| {
            sessions
                .begin(User::new(None, sessions.client_of("a", password, "PLAIN"), None), "a".into(), None)
                .ok()
        };
        let lives =
            async |token, after| sessions.user(token, Instant::now() + after).await.unwrap().is_some();

        assert!(!lives(begin("old"), LOGIN_CHECK_INTERVAL).await);
        let tokens = ["new"; SESSIONS_OF_USER_MAX + 1].map(begin);
        assert!(!lives(tokens[0], LOGIN_CHECK_INTERVAL).await);
        assert!(lives(tokens[1], LOGIN_CHECK_INTERVAL).await);
        assert!(!lives(tokens[1], SESSION_LIFE).await);
    }
}
