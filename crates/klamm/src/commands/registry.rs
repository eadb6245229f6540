//! `klamm registry`, and how other commands find a registry.

use std::path::PathBuf;

use clap::Args;
use klamm_node::services::registry::{BOOTSTRAP_SERVERS, serve};
use klamm_node::services::settings::{Configurable, read_properties};
use klamm_registry::{Client, Config, Server};

use crate::signals::server_asked_to_stop;
use crate::terminal::arguments::key_value;
use crate::terminal::failure::{Context, Failure};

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

/// Run a schema registry with Confluent's REST API
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Registry {
    /// A schema-registry.properties
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// A setting; may be repeated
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
    /// The schema registry; several nodes are separated by commas [default: http://127.0.0.1:8081]
    #[arg(
        long,
        value_name = "URL",
        env = "KLAMM_REGISTRY",
        hide_env_values = true
    )]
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
        let address = Self {
            registry,
            registry_config,
        };
        if address.is_named() {
            address.client().map(Some)
        } else {
            Ok(None)
        }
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
        let all = settings
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        Client::from_properties(all).context(|| path.display().to_string())
    }

    /// Returns the settings of a client. The last one of a name counts.
    pub(crate) fn settings(&self) -> Result<Vec<(String, String)>, Failure> {
        let url = |url: &str| ("schema.registry.url".to_owned(), url.to_owned());
        let file = self
            .registry_config
            .as_deref()
            .map(read_properties)
            .transpose()?;
        let file = file
            .iter()
            .flatten()
            .map(|property| (property.key.clone(), property.value.clone()));

        Ok([url(DEFAULT_URL)]
            .into_iter()
            .chain(file)
            .chain(self.registry.as_deref().map(url))
            .collect())
    }
}
