//! `klamm registry`, and how other commands find a registry.

use std::path::PathBuf;

use base64::prelude::{BASE64_STANDARD, Engine};
use clap::Args;
use klamm_node::services::registry::{BOOTSTRAP_SERVERS, serve};
use klamm_node::services::settings::Configurable;
use klamm_registry::{Client, Config, Server};

use crate::connection::service::{Address, Login, Service, registry_file, resolved_registry_file};
use crate::connection::{Connection, Profile, choice};
use crate::signals::server_asked_to_stop;
use crate::terminal::arguments::key_value;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::question;

const EXAMPLES: &str = "\
Examples:
  # on 127.0.0.1:8081, for the broker on 127.0.0.1:9092
  klamm registry
  # use an existing Confluent Schema Registry configuration
  klamm registry --config schema-registry.properties
  klamm registry --set schema.compatibility.level=full_transitive
  # run it inside the broker instead
  klamm start --set klamm.registry.listener=127.0.0.1:8081

Without klamm.authorization=acls or authentication.method=BASIC, anyone who can
reach the port can change schemas.";

/// Run a schema registry with Confluent's REST API
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Registry {
    /// A schema-registry.properties file
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// A registry setting that overrides the file; may be repeated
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
        klamm_node::process::raise_open_files_limit();
        let server = Server::start(self.config()?)
            .await
            .map_err(|error| Failure::new(error.to_string()))?;
        Ok(serve(server, server_asked_to_stop()).await?)
    }

    /// Returns the registry's settings. Flags override the file, and the file overrides the
    /// environment.
    fn config(&self) -> Result<Config, Failure> {
        let mut config = Config::default();
        config.set_from_environment(&[("KLAMM_BOOTSTRAP", BOOTSTRAP_SERVERS)])?;
        config.set_from_file(self.config.as_deref())?;
        let flags = [
            ("listeners", &self.listen),
            (BOOTSTRAP_SERVERS, &self.bootstrap_server),
        ];
        config
            .set_from_flags(&flags, &self.set)
            .map_err(|error| Failure::usage(error.to_string()))?;
        Ok(config)
    }
}

#[derive(Args, Debug)]
pub(crate) struct RegistryAddress {
    /// The schema registry's URL, or several separated by commas [env: KLAMM_REGISTRY] [default: the profile's, or
    /// http://127.0.0.1:8081]
    #[arg(long, value_name = "URL")]
    #[allow(rustdoc::bare_urls, reason = "a help text")]
    registry: Option<String>,

    /// A file with schema.registry.url, basic.auth.user.info and schema.registry.ssl.*
    #[arg(long, value_name = "FILE")]
    registry_config: Option<PathBuf>,

    /// The cluster whose registry is meant. `None` stands for that of the command line.
    #[arg(skip)]
    cluster: Option<Connection>,
}

impl RegistryAddress {
    pub(crate) fn of_profile(profile: &Profile) -> Self {
        Self::of(None, None, Connection::of_profile(profile))
    }

    pub(crate) fn of(
        registry: Option<String>,
        registry_config: Option<PathBuf>,
        cluster: Connection,
    ) -> Self {
        Self {
            registry,
            registry_config,
            cluster: Some(cluster),
        }
    }

    /// Returns a client only if a URL or a file is given.
    pub(crate) fn named(
        registry: Option<String>,
        registry_config: Option<PathBuf>,
    ) -> Result<Option<Client>, Failure> {
        let alone = Connection::patient(None, None, Vec::new());
        Self::of(registry, registry_config, alone).client_if_named(false)
    }

    /// Returns why the cluster's registry does not respond. `None` if it does, or if nothing names one.
    pub(crate) async fn outage(cluster: &Connection) -> Option<String> {
        let named =
            Self::of(None, None, cluster.clone()).client_if_named(/* lends_login */ false);
        match named {
            Ok(client) => client?.outage().await,
            Err(failure) => Some(failure.to_string()),
        }
    }

    /// Whether a flag, a file, the profile or the variable names a registry.
    pub(crate) fn is_named(&self) -> bool {
        // A fault in the naming counts, so that the caller asks for the client and hears of it.
        !matches!(self.address(), Ok(None))
    }

    /// Fails if no registry is named, and the default one may be another cluster's.
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        match self.client_if_known()? {
            Some(client) => Ok(client),
            None => self.connect(&self.address_or_default()?),
        }
    }

    /// Returns a client of the named registry, or of the default one beside the default broker.
    pub(crate) fn client_if_known(&self) -> Result<Option<Client>, Failure> {
        match self.client_if_named(true)? {
            None if Service::Registry.is_beside_default(&self.cluster())? => self
                .connect(&Address::at(Service::Registry.default_url()))
                .map(Some),
            named => Ok(named),
        }
    }

    /// With `lends_login`, a registry that asks for a login, and has none of its own, gets that of the brokers.
    pub(crate) fn client_if_named(&self, lends_login: bool) -> Result<Option<Client>, Failure> {
        let Some(mut address) = self.address()? else {
            return Ok(None);
        };
        if !lends_login {
            address.login = None;
        }
        self.connect(&address).map(Some)
    }

    /// Returns the settings of a client, without the login at the brokers. The last one of a name counts.
    #[cfg(feature = "iceberg")]
    pub(crate) fn settings(&self) -> Result<Vec<(String, String)>, Failure> {
        Ok(settings_of(&self.address_or_default()?))
    }

    fn cluster(&self) -> Connection {
        self.cluster.clone().unwrap_or_else(choice::chosen)
    }

    /// `--registry-config` overrides the other files. Its URL yields only to the flag and the variable.
    fn address(&self) -> Result<Option<Address>, Failure> {
        let cluster = self.cluster();
        let flag = self.registry.as_deref().filter(|url| !url.is_empty());
        let Some(path) = &self.registry_config else {
            return Service::Registry.named(flag, &cluster);
        };

        let file = registry_file(path)?;
        let own_url = file
            .iter()
            .rfind(|(name, _)| name == Service::Registry.setting());
        let own_url = own_url.map(|(_, url)| url.trim());
        let of_variable = if own_url.is_some() {
            Service::Registry.of_variable(&cluster)
        } else {
            None
        };
        let url = flag.or(of_variable.as_deref()).or(own_url);

        let mut address = match Service::Registry.named(url, &cluster)? {
            Some(address) => address,
            None => Address::at(Service::Registry.own_default("--registry", &cluster)?),
        };
        address.settings.extend(file);
        Ok(Some(address))
    }

    fn address_or_default(&self) -> Result<Address, Failure> {
        match self.address()? {
            Some(address) => Ok(address),
            None => Service::Registry
                .own_default("--registry", &self.cluster())
                .map(Address::at),
        }
    }

    fn connect(&self, address: &Address) -> Result<Client, Failure> {
        Client::new(&address.url)
            .map_err(|error| Failure::usage(format!("--registry: {error}")))?;
        let mut settings = settings_of(address);
        let mut sources = self.cluster().secrets();
        if let Some(path) = &self.registry_config
            && let Some((resolved, secrets)) = resolved_registry_file(path)?
        {
            settings.extend(resolved);
            sources.push(secrets);
        }

        let pairs = settings
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        let client = Client::following(pairs, &sources, "");
        let client = client.context(|| match &self.registry_config {
            Some(path) => path.display().to_string(),
            None => "the settings of the schema registry".to_owned(),
        })?;

        question::concerns("Schema registry", &address.shown());
        Ok(match &address.login {
            Some(Login { user, password }) => {
                let credentials = BASE64_STANDARD.encode(format!("{user}:{password}"));
                client.with_authorization(&format!("Basic {credentials}"))
            }
            None => client,
        })
    }
}

fn settings_of(address: &Address) -> Vec<(String, String)> {
    let url = (Service::Registry.setting().to_owned(), address.url.clone());
    address.settings.iter().cloned().chain([url]).collect()
}
