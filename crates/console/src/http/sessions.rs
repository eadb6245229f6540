//! Sessions: the cluster checks each password, and a random cookie stands for it afterwards.
//!
//! Passwords stay in memory, since every new connection to a broker needs them.

use std::collections::HashMap;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::http::request::Parts;
use klamm_client::{Admin, AdminConfig, AdminError, ClientConfig};
use parking_lot::Mutex;
use ring::rand::{SystemRandom, generate};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::cluster::User;
use crate::limits::{
    CALL_TIMEOUT, LOGIN_CHECK_INTERVAL, LOGINS_MAX, REFUSED_LOGIN_PAUSE, SESSION_LIFE, SESSIONS_MAX,
    SESSIONS_OF_USER_MAX,
};
use crate::problem::{Problem, Result};
use crate::{Access, Config, PASSWORD_MECHANISMS, ServerError};

/// A cookie's value. It is compared as one number, so timing tells nothing about its digits.
pub(super) type Token = u128;

pub(super) struct Sessions {
    client: ClientConfig,
    mechanisms: Vec<&'static str>,
    /// The one user of a console without a login.
    everybody: Option<Arc<User>>,
    /// Browsers send a cookie to all ports of a host, so the name holds the port.
    cookie_name: String,
    open: Mutex<HashMap<Token, Session>>,
    logins: Semaphore,
}

#[derive(Clone)]
struct Session {
    user: Arc<User>,
    began: Instant,
    checked: Instant,
}

impl Sessions {
    pub(super) fn new(config: &Config, port: u16) -> Result<Self, ServerError> {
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
        let (mechanisms, everybody) = match &config.access {
            Access::Shared => (Vec::new(), Some(User::new(None, client.clone()))),
            Access::Login(mechanisms) if has_sasl && check_passwords(mechanisms) => {
                (mechanisms.clone(), None)
            }
            Access::Login(_) => return Err(ServerError::Login),
        };
        let (cookie_name, logins) = (format!("klamm-{port}"), Semaphore::new(LOGINS_MAX));
        Ok(Self { client, mechanisms, everybody, cookie_name, open: Mutex::default(), logins })
    }

    /// Returns the mechanisms of the login form; none if the console has no login.
    pub(super) fn mechanisms(&self) -> &[&'static str] {
        &self.mechanisms
    }

    pub(super) fn token(&self, request: &Parts) -> Option<Token> {
        let cookies = String::from_utf8_lossy(request.headers.get("cookie")?.as_bytes());
        let mut pairs = cookies.split(';').filter_map(|cookie| cookie.trim().split_once('='));
        Token::from_str_radix(pairs.find(|(name, _)| *name == self.cookie_name)?.1, 16).ok()
    }

    /// Returns a value for `Set-Cookie`; without a token it deletes the cookie.
    pub(super) fn cookie(&self, token: Option<Token>, is_secure: bool) -> String {
        let value = token.map_or("; Max-Age=0".to_owned(), |token| format!("{token:032x}"));
        let secure = if is_secure { "; Secure" } else { "" };
        format!("{}={value}; Path=/; HttpOnly; SameSite=Lax{secure}", self.cookie_name)
    }

    /// Returns the user of a request; `None` if the visitor has to log in.
    pub(super) async fn user(&self, token: Option<Token>, now: Instant) -> Result<Option<Arc<User>>> {
        self.open.lock().retain(|_, session| now - session.began < SESSION_LIFE);
        let found = token.and_then(|token| Some((token, self.open.lock().get(&token)?.clone())));
        let Some((token, session)) = found else { return Ok(self.everybody.clone()) };
        if now - session.checked >= LOGIN_CHECK_INTERVAL {
            if refusal(&session.user.client).await?.is_some() {
                self.log_out(token);
                return Ok(None);
            }
            self.open.lock().entry(token).and_modify(|session| session.checked = now);
        }
        Ok(Some(session.user))
    }

    pub(super) async fn log_in(&self, name: &str, password: &str, mechanism: &str) -> Result<Token> {
        if name.is_empty() || password.is_empty() || !self.mechanisms.contains(&mechanism) {
            return Err(Problem::invalid("Fill in user, password and mechanism."));
        }
        let client = self.client_of(name, password, mechanism);
        let _turn = self.logins.acquire().await;
        if let Some(reason) = refusal(&client).await? {
            tracing::warn!("the console's login of {:?} failed: {reason}", crate::view::text::cut(name, 100));
            tokio::time::sleep(REFUSED_LOGIN_PAUSE).await;
            let text = "The cluster refused the login. Check user, password and mechanism.";
            return Err(Problem::new(StatusCode::UNAUTHORIZED, text));
        }
        self.begin(name, client)
    }

    pub(super) fn log_out(&self, token: Token) {
        self.open.lock().remove(&token);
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
    fn begin(&self, name: &str, client: ClientConfig) -> Result<Token> {
        let random = generate(&SystemRandom::new())
            .map_err(|_| Problem::unavailable("The system gave no random bytes."));
        let token = Token::from_ne_bytes(random?.expose());
        let mut open = self.open.lock();
        let own: Vec<_> = open.iter().filter(|(_, session)| session.user.client == client).collect();
        let user =
            own.first().map_or_else(|| User::new(Some(name.to_owned()), client), |(_, it)| it.user.clone());
        let oldest = own.iter().min_by_key(|(_, session)| session.began).map(|(token, _)| **token);
        if let Some(oldest) = oldest.filter(|_| own.len() >= SESSIONS_OF_USER_MAX) {
            open.remove(&oldest);
        }
        if open.len() >= SESSIONS_MAX {
            return Err(Problem::unavailable("The console has too many sessions. Try again later."));
        }
        open.insert(token, Session { user, began: Instant::now(), checked: Instant::now() });
        Ok(token)
    }
}

/// Logs in on a new connection. Returns the reason if the cluster refuses.
async fn refusal(client: &ClientConfig) -> Result<Option<String>> {
    match Admin::new(AdminConfig { client: client.clone() }).describe_features().await {
        Ok(_) => Ok(None),
        Err(AdminError::Request(error)) if error.is_authentication() => Ok(Some(error.to_string())),
        Err(error) => Err(error.into()),
    }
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
        let sessions = Sessions::new(&Config::new("", client, Access::Login(vec!["PLAIN"])), 0).unwrap();
        let begin = |password| sessions.begin("a", sessions.client_of("a", password, "PLAIN")).ok();
        let lives =
            async |token, after| sessions.user(token, Instant::now() + after).await.unwrap().is_some();

        assert!(!lives(begin("old"), LOGIN_CHECK_INTERVAL).await);
        let tokens = ["new"; SESSIONS_OF_USER_MAX + 1].map(begin);
        assert!(!lives(tokens[0], LOGIN_CHECK_INTERVAL).await);
        assert!(lives(tokens[1], LOGIN_CHECK_INTERVAL).await);
        assert!(!lives(tokens[1], SESSION_LIFE).await);
    }
}
