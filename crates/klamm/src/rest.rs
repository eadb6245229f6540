//! `klamm rest`, and the REST proxy inside `klamm start`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use clap::Args;
use klamm_config::Listener;
use klamm_config::load::Loaded;
use klamm_rest::{Config, ConfigError, Server};

use crate::arguments::key_value;
use crate::beside::{self, Configurable, Running, read_properties, text};
use crate::failure::{Context, Failure, note};
use crate::signals::server_asked_to_stop;

const EXAMPLES: &str = "\
Examples:
  # on 127.0.0.1:8082, for the broker on 127.0.0.1:9092
  klamm rest
  # callers log in with their own passwords or tokens
  klamm rest -b broker:9093 --set client.security.protocol=SASL_SSL
  klamm rest --config kafka-rest.properties
  # inside the broker instead
  klamm start --set klamm.rest.listener=127.0.0.1:8082

If the cluster asks for no login, everyone who reaches the port can read and
write records.";

const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";

/// Run a proxy that produces and consumes over HTTP, with Confluent's REST API
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Rest {
    /// A kafka-rest.properties
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// A setting, several times if need be
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = key_value)]
    set: Vec<(String, String)>,

    /// The address to serve HTTP on [default: 127.0.0.1:8082]
    #[arg(short, long, value_name = "HOST:PORT")]
    listen: Option<String>,

    /// The brokers [env: KLAMM_BOOTSTRAP] [default: 127.0.0.1:9092]
    #[arg(short, long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
}

impl Rest {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        serve(self.config()?, server_asked_to_stop()).await
    }

    /// Flags count over the file, and the file over the environment.
    fn config(&self) -> Result<Config, Failure> {
        let mut config = Config::default();
        config.set_from_environment(&[
            ("KLAMM_BOOTSTRAP", BOOTSTRAP_SERVERS),
            ("KLAMM_REGISTRY", "schema.registry.url"),
        ])?;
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

/// The proxy that `klamm.rest.listener` asks for. It never gets the node's login or key store for its clients.
pub(crate) struct OfNode {
    config: Config,
    /// The listener that it dials, unless its file names the brokers.
    listener: Option<Listener>,
}

impl OfNode {
    pub(crate) fn configured(loaded: &Loaded) -> Result<Option<Self>, Failure> {
        const NAME: &str = "klamm.rest.listener";
        let layers = &loaded.layers;
        let Some(address) = text(layers, NAME) else { return Ok(None) };
        let listener = beside::listener_of_callers(loaded, "klamm.rest.broker.listener.name")?.clone();
        let mut settings =
            [beside::of_port(layers, "rest", address), beside::without_login(layers, &listener, "client.")]
                .concat();
        if let Some(inside) = text(layers, "klamm.registry.listener") {
            let url = if inside.contains("://") { inside.to_owned() } else { format!("http://{inside}") };
            settings.push(("schema.registry.url".to_owned(), url));
            if inside.contains("https://") {
                let trust = beside::without_login(layers, &listener, "schema.registry.").into_iter();
                settings.extend(trust.filter(|(name, _)| name.starts_with("schema.registry.ssl.")));
            }
        }
        let mut config = Config::default();
        settings.iter().try_for_each(|(name, value)| config.set(name, value)).context(|| NAME.to_owned())?;
        let file = text(layers, "klamm.rest.config.file").map(Path::new);
        config.set_from_file(file)?;
        let own = file.map(read_properties).transpose()?.unwrap_or_default();
        let names_brokers = own.iter().any(|it| it.key.trim_start_matches("client.") == BOOTSTRAP_SERVERS);
        let listener = Some(listener).filter(|_| !names_brokers);
        Ok(Some(Self { config, listener }))
    }

    pub(crate) fn start(mut self, bound: &[(String, SocketAddr)]) -> Running {
        let broker = self.listener.as_ref().map(|listener| beside::address_of(listener, bound));
        Running::spawn("the REST proxy", move |mut stopped| async move {
            if let Some(broker) = broker {
                self.config.set(BOOTSTRAP_SERVERS, &broker).context(|| "the REST proxy".to_owned())?;
            }
            serve(self.config, stopped.changed()).await
        })
    }
}

async fn serve(config: Config, stop: impl Future) -> Result<(), Failure> {
    let server = Server::start(config).await.map_err(|error| Failure::new(error.to_string()))?;
    note(&format!("the REST proxy serves {}", server.urls()));
    stop.await;
    server.stop().await;
    Ok(())
}
