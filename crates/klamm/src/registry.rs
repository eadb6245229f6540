//! `klamm registry`, the registry inside `klamm start`, and how other commands find a registry.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use klamm_config::load::Loaded;
use klamm_config::{Listener, SecurityProtocol};
use klamm_registry::{Client, Config, ConfigError, Server, ServerError};

use crate::arguments::key_value;
use crate::beside::{self, Configurable, Running, read_properties, text};
use crate::failure::{Context, Failure, note};
use crate::signals::server_asked_to_stop;
use crate::validation;

const EXAMPLES: &str = "\
Examples:
  # on 127.0.0.1:8081, for the broker on 127.0.0.1:9092
  klamm registry
  # the file of Confluent's registry, as it is
  klamm registry --config schema-registry.properties
  klamm registry --set schema.compatibility.level=full_transitive
  # inside the broker instead
  klamm start --set klamm.registry.listener=127.0.0.1:8081

Without klamm.authorization=acls or authentication.method=BASIC, everyone who
reaches the port can change schemas.";

const DEFAULT_URL: &str = "http://127.0.0.1:8081";
const BOOTSTRAP_SERVERS: &str = "kafkastore.bootstrap.servers";
const SERVERS_OF_CALLERS: &str = "klamm.callers.bootstrap.servers";
const AUTHORIZATION: &str = "klamm.authorization";
/// Between attempts of a broker's registry to open its topic.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Run a schema registry with Confluent's REST API
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Registry {
    /// A schema-registry.properties
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// A setting, several times if need be
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = key_value)]
    set: Vec<(String, String)>,

    /// The address to serve HTTP on [default: 127.0.0.1:8081]
    #[arg(short, long, value_name = "HOST:PORT")]
    listen: Option<String>,

    /// The brokers that store the schemas [env: KLAMM_BOOTSTRAP] [default: 127.0.0.1:9092]
    #[arg(short, long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
}

impl Registry {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        serve(Server::start(self.config()?).await.map_err(failure)?, server_asked_to_stop()).await
    }

    /// Flags count over the file, and the file over the environment.
    fn config(&self) -> Result<Config, Failure> {
        let mut config = Config::default();
        config.set_from_environment(&[("KLAMM_BOOTSTRAP", BOOTSTRAP_SERVERS)])?;
        config.set_from_file(self.config.as_deref())?;
        let flags = [("listeners", &self.listen), (BOOTSTRAP_SERVERS, &self.bootstrap_server)];
        config.set_from_flags(&flags, &self.set)?;
        Ok(config)
    }
}

impl Configurable for Config {
    type Error = ConfigError;

    fn set_one(&mut self, name: &str, value: &str) -> Result<(), ConfigError> {
        self.set(name, value)
    }

    fn is_unknown(error: &ConfigError) -> bool {
        matches!(error, ConfigError::Unknown(_))
    }
}

/// The registry that `klamm.registry.listener` asks for. It is a client of its own broker.
pub(crate) struct InBroker {
    config: Config,
    /// The listener at which it stores its schemas, unless its file names the brokers.
    store: Option<Listener>,
    /// The listener at which its callers log in, unless its file names it.
    callers: Option<Listener>,
    /// Whether the broker validates its records with this registry.
    validates: bool,
}

impl InBroker {
    pub(crate) fn configured(loaded: &Loaded) -> Result<Option<Self>, Failure> {
        const NAME: &str = "klamm.registry.listener";
        const CALLERS: &str = "klamm.registry.broker.listener.name";
        let Loaded { layers, node, broker, .. } = loaded;
        let Some(address) = text(layers, NAME) else { return Ok(None) };
        let file = text(layers, "klamm.registry.config.file").map(Path::new);
        let own = file.map(read_properties).transpose()?.unwrap_or_default();
        let in_file =
            |name: &str| own.iter().rfind(|property| property.key == name).map(|it| it.value.trim());
        let mut settings = beside::of_port(layers, "registry", address);
        // The first broker of a new cluster must not create the topic with a single replica.
        let replicas = broker.offsets_topic_replication_factor.to_string();
        settings.push(("kafkastore.topic.replication.factor".to_owned(), replicas));

        let open = node.broker_listeners.iter().find(|it| it.protocol == SecurityProtocol::Plaintext);
        let between_brokers =
            node.advertised_broker_listeners.iter().find(|it| it.name == node.inter_broker_listener);
        let store = open.or(between_brokers).ok_or_else(|| Failure::new(format!("{NAME} needs a broker")))?;
        let store = Some(store).filter(|_| in_file(BOOTSTRAP_SERVERS).is_none());
        if let Some(secured) = store.filter(|_| open.is_none()) {
            settings.extend(beside::with_own_login(layers, secured, "kafkastore.")?);
        }

        // A registry that logs in as the node must not lend those rights to everybody.
        let has_own_users =
            in_file("authentication.method").is_some_and(|it| it.eq_ignore_ascii_case("basic"));
        let by_default = !has_own_users && (open.is_none() || text(layers, CALLERS).is_some());
        let checks_rights = in_file(AUTHORIZATION).map_or(by_default, |it| it.eq_ignore_ascii_case("acls"));
        let is_chosen_here = checks_rights && in_file(SERVERS_OF_CALLERS).is_none();
        let callers = is_chosen_here.then(|| beside::listener_of_callers(loaded, CALLERS)).transpose()?;
        if let Some(listener) = callers {
            if !listener.protocol.has_sasl() {
                let remedy = format!("or set {AUTHORIZATION}=none in klamm.registry.config.file");
                return Err(Failure::new(format!("{CALLERS} has to name a listener with SASL; {remedy}")));
            }
            settings.extend(beside::without_login(layers, listener, "klamm.callers."));
        }
        if checks_rights {
            settings.push((AUTHORIZATION.to_owned(), "acls".to_owned()));
        } else if !has_own_users && text(layers, "authorizer.class.name").is_some() {
            tracing::warn!(
                "the schema registry checks no rights, although the broker has ACLs; see {CALLERS}"
            );
        }

        let mut config = Config::default();
        settings.iter().try_for_each(|(name, value)| config.set(name, value)).context(|| NAME.to_owned())?;
        config.set_from_file(file)?;
        let validates = text(layers, validation::URL).is_none();
        Ok(Some(Self { config, store: store.cloned(), callers: callers.cloned(), validates }))
    }

    pub(crate) fn start(self, broker: &klamm_broker::Server) -> Running {
        let (bound, slot) = (broker.addresses().to_vec(), self.validates.then(|| broker.schemas()));
        Running::spawn("the schema registry", move |mut stopped| async move {
            let server = tokio::select! {
                server = self.open(&bound) => server?,
                _ = stopped.changed() => return Ok(()),
            };
            if let Some(slot) = slot {
                validation::connect(&slot, vec![server.local_client().map_err(failure)?]);
            }
            serve(server, stopped.changed()).await
        })
    }

    /// Waits for the rest of the cluster, which may still be starting.
    async fn open(mut self, bound: &[(String, SocketAddr)]) -> Result<Server, Failure> {
        for (name, listener) in [(BOOTSTRAP_SERVERS, &self.store), (SERVERS_OF_CALLERS, &self.callers)] {
            let Some(listener) = listener else { continue };
            let own = bound.iter().find(|(name, _)| *name == listener.name && !listener.protocol.has_tls());
            let address = own.map_or_else(|| beside::address_of(listener, bound), |(_, it)| it.to_string());
            self.config.set(name, &address).map_err(failure)?;
        }
        loop {
            match Server::start(self.config.clone()).await {
                Err(error @ ServerError::Cluster(_)) => tracing::warn!("{error}; trying again"),
                started => return started.map_err(failure),
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

async fn serve(mut server: Server, stop: impl Future) -> Result<(), Failure> {
    note(&format!("the schema registry serves {}", server.urls()));
    let result = tokio::select! {
        error = server.failed() => Err(failure(error)),
        _ = stop => Ok(()),
    };
    server.stop().await;
    result
}

fn failure(error: impl ToString) -> Failure {
    Failure::new(error.to_string())
}

#[derive(Args, Debug)]
pub(crate) struct RegistryAddress {
    /// The schema registry; several nodes are separated by commas [default: http://127.0.0.1:8081]
    #[arg(long, value_name = "URL", env = "KLAMM_REGISTRY", hide_env_values = true)]
    #[allow(rustdoc::bare_urls, reason = "a help text")]
    registry: Option<String>,

    /// A file with schema.registry.url, basic.auth.user.info and schema.registry.ssl.*
    #[arg(long, value_name = "FILE")]
    registry_config: Option<PathBuf>,
}

impl RegistryAddress {
    /// Returns a client only if a URL or a file is given.
    pub(crate) fn named(
        registry: Option<String>,
        registry_config: Option<PathBuf>,
    ) -> Result<Option<Client>, Failure> {
        let address = Self { registry, registry_config };
        address.is_named().then(|| address.client()).transpose()
    }

    pub(crate) fn is_named(&self) -> bool {
        self.registry.is_some() || self.registry_config.is_some()
    }

    pub(crate) fn client(&self) -> Result<Client, Failure> {
        let settings = self.settings()?;
        let Some(path) = &self.registry_config else {
            return Client::new(self.registry.as_deref().unwrap_or(DEFAULT_URL))
                .map_err(|error| Failure::usage(format!("--registry: {error}")));
        };
        let all = settings.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        Client::from_properties(all).context(|| path.display().to_string())
    }

    /// Returns the settings of a client. The last one of a name counts.
    pub(crate) fn settings(&self) -> Result<Vec<(String, String)>, Failure> {
        let url = |url: &str| ("schema.registry.url".to_owned(), url.to_owned());
        let file = self.registry_config.as_deref().map(read_properties).transpose()?;
        let file = file.iter().flatten().map(|property| (property.key.clone(), property.value.clone()));
        Ok([url(DEFAULT_URL)].into_iter().chain(file).chain(self.registry.as_deref().map(url)).collect())
    }
}
