//! The user of a request: a caller with its own login, or everybody behind the proxy's one client.

use std::net::IpAddr;
use std::sync::Arc;

use klamm_callers::{Caller, Callers};
use klamm_client::{Admin, Producer};
use klamm_http::budget::{Budget, Share};
use klamm_net::SettingError;
use parking_lot::Mutex;

use crate::Config;
use crate::config::AUTHENTICATION;
use crate::problem::{KAFKA_ERROR, Problem, Result};
use crate::serializers::Serializers;

pub(crate) enum Users {
    Everybody(Arc<Caller<CallerResources>>),
    Callers(Box<Callers<CallerResources>>),
}

/// The things that are kept for one caller between its requests.
#[derive(Default)]
pub(crate) struct CallerResources {
    producer: Mutex<Option<Arc<Producer>>>,
    /// Sends the records of refused batches again. It holds the records of one request at a time.
    pub(crate) second_producer: tokio::sync::Mutex<Option<Producer>>,
    pub(crate) serializers: Serializers,
}

#[derive(Clone)]
pub(crate) struct User {
    pub(crate) caller: Arc<Caller<CallerResources>>,
    /// The same for all tokens of one user, and empty where nobody logs in.
    pub(crate) owner: String,
    /// The name under which its rate counts: the owner, or else its address.
    pub(crate) account: String,
    pub(crate) authorization: Option<String>,
    pub(crate) host: IpAddr,
}

impl Users {
    /// Follows `klamm.authentication`. Without it, callers log in if the client uses SASL. A client with credentials of
    /// its own needs the setting, so that nobody gets their rights by accident.
    pub(crate) fn new(config: &Config) -> std::result::Result<Self, SettingError> {
        let client = &config.client.client;
        let security = &config.client.client.security;
        let is_set = |name: &&str| security.get(name).is_some();
        let has_sasl = security
            .get("security.protocol")
            .is_some_and(|protocol| protocol.starts_with("SASL_"));
        let logins = [
            "sasl.jaas.config",
            "sasl.username",
            "sasl.oauthbearer.token.endpoint.url",
        ];
        let certificates = ["ssl.keystore.location", "ssl.keystore.key"];
        let own = if has_sasl { &logins[..] } else { &certificates }
            .iter()
            .copied()
            .find(is_set);

        match (config.has_logins, own) {
            (None, Some(name)) => {
                let choice = "set this to `none` to let all HTTP clients use these credentials, or to \
                    `callers` to make each client authenticate";
                Err(SettingError::new(
                    AUTHENTICATION,
                    format!("client.{name} holds the proxy's own credentials; {choice}"),
                ))
            }
            (has_logins, _) if has_logins.unwrap_or(has_sasl) => {
                let port_in_audit_log = "rest";
                let callers = Callers::new(client.clone(), &config.name_claim, port_in_audit_log);
                let needs =
                    |error: SettingError| format!("{}; set client.{}", error.reason, error.name);
                Ok(Self::Callers(Box::new(callers.map_err(|error| {
                    SettingError::new(AUTHENTICATION, needs(error))
                })?)))
            }
            _ => {
                let client = client.clone();
                let admin = Admin::new(config.client.clone());
                Ok(Self::Everybody(Arc::new(Caller {
                    name: None,
                    client,
                    admin,
                    state: CallerResources::default(),
                })))
            }
        }
    }

    pub(crate) async fn identify(&self, authorization: Option<&str>, host: IpAddr) -> Result<User> {
        let callers = match self {
            Self::Callers(callers) => callers,
            Self::Everybody(caller) => {
                let caller = caller.clone();
                let owner = String::new();
                let account = host.to_string();
                return Ok(User {
                    caller,
                    owner,
                    account,
                    authorization: None,
                    host,
                });
            }
        };

        let caller = callers.identify(authorization, host).await?;
        let owner = caller.account();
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
        self.identify(user.authorization.as_deref(), user.host)
            .await
            .map(drop)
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
        Ok(kept
            .insert(Arc::new(
                producer.map_err(|error| Problem::new(KAFKA_ERROR, error))?,
            ))
            .clone())
    }

    /// Makes the next request use a new producer, since one that got no producer id stays failed.
    pub(crate) fn drop_producer(&self) {
        self.caller.state.producer.lock().take();
    }

    pub(crate) fn registry(&self, registry: &klamm_serdes::Client) -> klamm_serdes::Client {
        self.authorization.as_ref().map_or_else(
            || registry.clone(),
            |header| registry.with_authorization(header),
        )
    }

    /// Takes a share of a budget, whose size is this setting.
    pub(crate) fn take(&self, budget: &Budget, setting: &str) -> Result<Share> {
        let owner = Some(self.owner.as_str()).filter(|owner| !owner.is_empty());
        budget
            .take(owner)
            .map_err(|spent| Problem::new(429, format!("{spent}; see {setting}")))
    }
}
