//! The user of a request: a caller with its own login, or everybody behind the proxy's one client.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use klamm_client::{Admin, Producer};
use klamm_net::SettingError;
use klamm_registry::unstable::{Caller, Callers};
use parking_lot::Mutex;

use crate::Config;
use crate::config::AUTHENTICATION;
use crate::problem::{KAFKA_ERROR, Problem, Result};
use crate::serializers::Serializers;

pub(crate) enum Users {
    Everybody(Arc<Caller<Kept>>),
    Callers(Box<Callers<Kept>>),
}

/// The things that are kept for one caller between its requests.
#[derive(Default)]
pub(crate) struct Kept {
    producer: Mutex<Option<Arc<Producer>>>,
    pub(crate) serializers: Serializers,
}

#[derive(Clone)]
pub(crate) struct User {
    pub(crate) caller: Arc<Caller<Kept>>,
    /// The same for all tokens of one user, and empty where nobody logs in.
    pub(crate) owner: String,
    /// The name under which its rate counts: the owner, or else its address.
    pub(crate) account: String,
    pub(crate) authorization: Option<String>,
    pub(crate) host: IpAddr,
}

/// Counts the streams of each owner.
#[derive(Default)]
pub(crate) struct Streams(Arc<Mutex<HashMap<String, usize>>>);

/// A place among the streams, which is free again when this is dropped.
pub(crate) struct StreamPlace(Streams, String);

impl Users {
    pub(crate) fn new(config: &Config) -> std::result::Result<Self, SettingError> {
        let (client, security) = (&config.client.client, &config.client.client.security);
        let is_set = |name: &&str| security.get(name).is_some();
        let has_sasl = security.get("security.protocol").is_some_and(|it| it.starts_with("SASL_"));
        let logins = ["sasl.jaas.config", "sasl.username", "sasl.oauthbearer.token.endpoint.url"];
        let certificates = ["ssl.keystore.location", "ssl.keystore.key"];
        let own = if has_sasl { &logins[..] } else { &certificates }.iter().copied().find(is_set);
        match (config.has_logins, own) {
            (None, Some(name)) => {
                let choice = "set it to none to give its rights to everybody, or to callers";
                Err(SettingError::new(
                    AUTHENTICATION,
                    format!("client.{name} is the proxy's own login; {choice}"),
                ))
            }
            (has_logins, _) if has_logins.unwrap_or(has_sasl) => {
                let callers = Callers::new(client.clone(), &config.name_claim, "rest");
                let needs = |error: SettingError| format!("{}; set client.{}", error.reason, error.name);
                Ok(Self::Callers(Box::new(
                    callers.map_err(|it| SettingError::new(AUTHENTICATION, needs(it)))?,
                )))
            }
            _ => {
                let (client, admin) = (client.clone(), Admin::new(config.client.clone()));
                Ok(Self::Everybody(Arc::new(Caller { name: None, client, admin, state: Kept::default() })))
            }
        }
    }

    pub(crate) async fn identify(&self, authorization: Option<&str>, host: IpAddr) -> Result<User> {
        let callers = match self {
            Self::Callers(callers) => callers,
            Self::Everybody(caller) => {
                let (caller, owner, account) = (caller.clone(), String::new(), host.to_string());
                return Ok(User { caller, owner, account, authorization: None, host });
            }
        };
        let caller = callers.identify(authorization, host).await?;
        // The cluster may name a token's user by another claim, so tokens and passwords never share an owner.
        let owner = match (&caller.name, caller.client.security.held_token()) {
            (Some(name), None) => format!("password {name}"),
            (Some(name), Some(_)) => format!("token {name}"),
            (None, _) => format!("nameless {}", authorization.unwrap_or_default()),
        };
        Ok(User {
            caller,
            account: owner.clone(),
            owner,
            authorization: authorization.map(str::to_owned),
            host,
        })
    }

    /// Fails once the cluster no longer accepts the credentials with which a stream began.
    pub(crate) async fn confirm(&self, user: &User) -> Result<()> {
        self.identify(user.authorization.as_deref(), user.host).await.map(drop)
    }

    pub(crate) fn forget_idle(&self) {
        if let Self::Callers(callers) = self {
            callers.forget_idle();
        }
    }
}

impl User {
    pub(crate) fn producer(&self, config: &Config) -> Result<Arc<Producer>> {
        let mut kept = self.caller.state.producer.lock();
        if let Some(producer) = &*kept {
            return Ok(producer.clone());
        }
        let producer = config.producer(&self.caller.client).and_then(Producer::new);
        Ok(kept.insert(Arc::new(producer.map_err(|error| Problem::new(KAFKA_ERROR, error))?)).clone())
    }

    /// Makes the next request use a new producer, since one that got no producer id stays failed.
    pub(crate) fn drop_producer(&self) {
        self.caller.state.producer.lock().take();
    }

    pub(crate) fn registry(&self, registry: &klamm_registry::Client) -> klamm_registry::Client {
        self.authorization.as_ref().map_or_else(|| registry.clone(), |it| registry.with_authorization(it))
    }

    /// Returns how many of `all` places this user may take.
    pub(crate) fn share_of(&self, all: usize) -> usize {
        if self.owner.is_empty() { all } else { all.div_ceil(2) }
    }
}

impl Streams {
    pub(crate) fn enter(&self, user: &User, streams_max: usize) -> Result<StreamPlace> {
        let mut counts = self.0.lock();
        let own = counts.get(&user.owner).copied().unwrap_or(0);
        if counts.values().sum::<usize>() >= streams_max || own >= user.share_of(streams_max) {
            return Err(Problem::new(429, "Too many streams are open; see klamm.streams.max"));
        }
        counts.insert(user.owner.clone(), own + 1);
        Ok(StreamPlace(Self(self.0.clone()), user.owner.clone()))
    }
}

impl Drop for StreamPlace {
    fn drop(&mut self) {
        let mut counts = self.0.0.lock();
        counts.entry(self.1.clone()).and_modify(|count| *count -= 1);
        counts.retain(|_, count| *count > 0);
    }
}
