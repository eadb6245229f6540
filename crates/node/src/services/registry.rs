//! The schema registry, inside a node or alone.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use klamm_broker::Observer;
use klamm_config::load::LoadedConfig;
use klamm_config::{Layers, Listener, SecurityProtocol};
use klamm_net::{Secrets, SettingError};
use klamm_registry::{Config, ConfigError, Server, ServerError};

use super::settings::{Configurable, Settings, read_properties, text};
use super::thread::{Reporter, ServiceHandle};
use super::{listeners, validation};
use crate::error::{Context, Error};
use crate::notices::note;

/// The setting that names the brokers which store the schemas.
pub const BOOTSTRAP_SERVERS: &str = "kafkastore.bootstrap.servers";
const STORE_PREFIX: &str = "kafkastore.";
const SERVERS_OF_CALLERS: &str = "klamm.callers.bootstrap.servers";
const AUTHORIZATION: &str = "klamm.authorization";
/// Between attempts of a broker's registry to open its topic.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

impl Configurable for Config {
    type Refusal = ConfigError;

    fn set_one(&mut self, name: &str, value: &str) -> Result<(), ConfigError> {
        self.set(name, value)
    }

    fn follow_secrets(&mut self, secrets: Secrets) {
        self.follow(secrets);
    }

    fn is_unknown(error: &ConfigError) -> bool {
        matches!(error, ConfigError::Unknown(_))
    }
}

/// The registry that `klamm.registry.listener` asks for. It is a client of its own broker.
pub(super) struct OfNode {
    config: Config,
    /// The listener at which it stores its schemas, unless its file names the brokers.
    store: Option<Listener>,
    /// The listener at which its callers log in, unless its file names it.
    callers: Option<Listener>,
    /// The settings that it has from the node's own login.
    node_login: Settings,
    /// Whether the broker validates its records with this registry.
    validates: bool,
}

impl OfNode {
    /// Derives the registry's settings from the node's, and lets its own file override them. `None` if the node has no
    /// registry. Callers are the registry's HTTP clients, whose logins and ACLs the broker can check.
    pub(super) fn configured(loaded: &LoadedConfig) -> Result<Option<Self>, Error> {
        const NAME: &str = "klamm.registry.listener";
        const CALLERS: &str = "klamm.registry.broker.listener.name";
        let LoadedConfig {
            layers,
            node,
            broker,
            ..
        } = loaded;
        let Some(address) = text(layers, NAME) else {
            return Ok(None);
        };

        let file = text(layers, "klamm.registry.config.file").map(Path::new);
        let own = file.map(read_properties).transpose()?.unwrap_or_default();
        let in_file = |name: &str| {
            own.iter()
                .rfind(|property| property.key == name)
                .map(|property| property.value.trim())
        };

        // These are the address, the allowed hosts and the TLS stores of the registry's own port.
        let mut settings = listeners::of_port(layers, "registry", address);
        // The first broker of a new cluster must not create the topic with a single replica.
        let replicas = broker.offsets_topic_replication_factor.to_string();
        settings.push(("kafkastore.topic.replication.factor".to_owned(), replicas));

        // Schemas are stored through a PLAINTEXT listener, preferably the inter-broker one. Without any, the registry
        // logs in as the node on the inter-broker listener.
        let is_open = true;
        let open = node
            .broker_listeners
            .iter()
            .filter(|listener| listener.protocol == SecurityProtocol::Plaintext)
            .min_by_key(|listener| listeners::is_second_choice(loaded, listener, is_open));
        let between_brokers = node
            .advertised_broker_listeners
            .iter()
            .find(|listener| listener.name == node.inter_broker_listener);
        let store = open
            .or(between_brokers)
            .ok_or_else(|| Error::new(format!("{NAME} needs a broker")))?;
        let store = in_file(BOOTSTRAP_SERVERS).is_none().then_some(store);
        let node_login = match store {
            Some(secured) if open.is_none() => {
                listeners::with_own_login(layers, secured, STORE_PREFIX)?
            }
            _ => Settings::new(),
        };
        settings.extend(node_login.iter().cloned());

        // A registry that logs in as the node must not lend those rights to everybody.
        let has_own_users = in_file("authentication.method")
            .is_some_and(|method| method.eq_ignore_ascii_case("basic"));
        let by_default = !has_own_users && (open.is_none() || text(layers, CALLERS).is_some());
        let checks_rights = in_file(AUTHORIZATION).map_or(by_default, |authorization| {
            authorization.eq_ignore_ascii_case("acls")
        });

        let is_chosen_here = checks_rights && in_file(SERVERS_OF_CALLERS).is_none();
        let callers = is_chosen_here
            .then(|| listeners::listener_of_callers(loaded, CALLERS))
            .transpose()?;
        if let Some(listener) = callers {
            if !listener.protocol.has_sasl() {
                let remedy = format!("or set {AUTHORIZATION}=none in klamm.registry.config.file");
                return Err(Error::new(format!(
                    "{CALLERS} must name a listener with SASL; {remedy}"
                )));
            }
            settings.extend(listeners::without_login(layers, listener, "klamm.callers."));
        }

        if checks_rights {
            settings.push((AUTHORIZATION.to_owned(), "acls".to_owned()));
        } else if !has_own_users && text(layers, "authorizer.class.name").is_some() {
            tracing::warn!(
                "the schema registry does not check permissions, although the broker has ACLs; to enforce them, set \
                 {CALLERS} to a SASL listener"
            );
        }

        let mut config = Config::default();
        for (name, value) in &settings {
            config.set(name, value).context(|| NAME.to_owned())?;
        }
        config.set_from_file(file)?;
        // The broker validates with this registry unless its settings name another.
        let validates = text(layers, validation::URL).is_none();
        Ok(Some(Self {
            config,
            store: store.cloned(),
            callers: callers.cloned(),
            node_login,
            validates,
        }))
    }

    pub(super) fn start(mut self, broker: &klamm_broker::Server) -> ServiceHandle {
        self.config
            .follow(node_secrets(&self.node_login, broker.observer()));
        let reporter = Reporter::new("registry", Some(broker.observer()));
        let bound = broker.addresses().to_vec();
        let slot = self.validates.then(|| broker.schemas());
        ServiceHandle::spawn(
            "the schema registry",
            reporter.clone(),
            move |mut stopped| async move {
                let server = tokio::select! {
                    server = self.open(&bound, &reporter) => server?,
                    _ = stopped.changed() => return Ok(()),
                };
                reporter.works();
                if let Some(slot) = slot {
                    validation::connect(&slot, vec![server.local_client().map_err(Error::new)?]);
                }
                serve(server, stopped.changed()).await
            },
        )
    }

    /// Waits for the rest of the cluster, which may still be starting.
    async fn open(
        mut self,
        bound: &[(String, SocketAddr)],
        reporter: &Reporter,
    ) -> Result<Server, Error> {
        for (name, listener) in [
            (BOOTSTRAP_SERVERS, &self.store),
            (SERVERS_OF_CALLERS, &self.callers),
        ] {
            let Some(listener) = listener else { continue };
            let own = bound
                .iter()
                .find(|(name, _)| *name == listener.name && !listener.protocol.has_tls());
            let address = own.map_or_else(
                || listeners::address_of(listener, bound),
                |(_, address)| address.to_string(),
            );
            self.config.set(name, &address).map_err(Error::new)?;
        }

        loop {
            match Server::start(self.config.clone()).await {
                Err(error @ ServerError::Cluster(_)) => {
                    tracing::warn!("{error}; trying again");
                    reporter.fails(&error);
                }
                started => return started.map_err(Error::new),
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

/// Returns the source of the node's login, which config providers and stored settings can change.
fn node_secrets(login: &Settings, node: Observer) -> Secrets {
    let is_secret = |name: &str| name.contains(".sasl.") || name.contains(".ssl.");
    let initial = login.iter().filter(|(name, _)| is_secret(name)).cloned();
    let initial = BTreeMap::from_iter(initial);
    let names = Vec::from_iter(initial.keys().cloned());
    Secrets::new(initial, move || {
        let current = node
            .own_security()
            .map_err(|reason| SettingError::new(klamm_login::JAAS, reason))?;
        let value = |name: &String| {
            let value = current.get(name.strip_prefix(STORE_PREFIX)?)?;
            Some((name.clone(), value.to_owned()))
        };
        Ok(names.iter().filter_map(value).collect())
    })
}

/// Returns the URL of the registry inside a node. `None` if its settings ask for none.
pub fn url_of_own(layers: &Layers) -> Option<String> {
    let address = text(layers, "klamm.registry.listener")?;
    let scheme = if address.contains("://") {
        ""
    } else {
        "http://"
    };
    Some(format!("{scheme}{address}"))
}

/// Serves until `stop`, or until the registry fails, and then stops it.
pub async fn serve(mut server: Server, stop: impl Future) -> Result<(), Error> {
    note(&format!("the schema registry serves {}", server.urls()));
    let result = tokio::select! {
        error = server.failed() => Err(Error::new(error)),
        _ = stop => Ok(()),
    };
    server.stop().await;
    result
}
