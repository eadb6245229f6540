//! The REST proxy, inside a node or alone.

use std::path::Path;

use klamm_config::Listener;
use klamm_config::load::LoadedConfig;
use klamm_net::Secrets;
use klamm_rest::{Config, ConfigError, Server};
use tokio::sync::oneshot;

use super::listeners;
use super::settings::{Configurable, read_properties, text};
use super::thread::{Reporter, ServiceHandle};
use crate::error::{Context, Error};
use crate::notices::note;

/// The setting that names the brokers.
pub const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";

impl Configurable for Config {
    type Refusal = ConfigError;

    fn set_one(&mut self, name: &str, value: &str) -> Result<(), ConfigError> {
        self.set(name, value)
    }

    fn is_unknown(error: &ConfigError) -> bool {
        matches!(error, ConfigError::Unknown(_))
    }

    fn follow_secrets(&mut self, secrets: Secrets) {
        self.follow(secrets);
    }
}

/// The proxy that `klamm.rest.listener` asks for. It never gets the node's login or key store for its clients.
pub(super) struct OfNode {
    config: Config,
    /// The listener that it dials, unless its file names the brokers.
    listener: Option<Listener>,
}

impl OfNode {
    /// Derives the proxy's settings from the node's, and lets its own file override them. `None` if the node has no
    /// proxy.
    pub(super) fn configured(loaded: &LoadedConfig) -> Result<Option<Self>, Error> {
        const NAME: &str = "klamm.rest.listener";
        let layers = &loaded.layers;
        let Some(address) = text(layers, NAME) else {
            return Ok(None);
        };

        let listener =
            listeners::listener_of_callers(loaded, "klamm.rest.broker.listener.name")?.clone();
        // The first part is for the proxy's HTTP port. The second has the protocol, the mechanisms and the trust store
        // of the broker's listener, under the prefix `client.`.
        let mut settings = [
            listeners::of_port(layers, "rest", address),
            listeners::without_login(layers, &listener, "client."),
        ]
        .concat();
        if let Some(url) = super::registry::url_of_own(layers) {
            settings.push(("schema.registry.url".to_owned(), url.clone()));
            // The node's registry shows the node's certificate by default, so it gets the listener's trust store.
            if url.contains("https://") {
                let trust =
                    listeners::without_login(layers, &listener, "schema.registry.").into_iter();
                settings.extend(trust.filter(|(name, _)| name.starts_with("schema.registry.ssl.")));
            }
        }

        let mut config = Config::default();
        for (name, value) in &settings {
            config.set(name, value).context(|| NAME.to_owned())?;
        }
        let file = text(layers, "klamm.rest.config.file").map(Path::new);
        config.set_from_file(file)?;

        let own = file.map(read_properties).transpose()?.unwrap_or_default();
        let names_brokers = own
            .iter()
            .any(|property| property.key.trim_start_matches("client.") == BOOTSTRAP_SERVERS);
        let listener = (!names_brokers).then_some(listener);
        Ok(Some(Self { config, listener }))
    }

    /// Returns once the proxy listens or has failed. Neither depends on the cluster.
    pub(super) async fn start(mut self, server: &klamm_broker::Server) -> ServiceHandle {
        let reporter = Reporter::new("rest", Some(server.observer()));
        let broker = self
            .listener
            .as_ref()
            .map(|listener| listeners::address_of(listener, server.addresses()));
        let (report, listening) = oneshot::channel();
        let running =
            ServiceHandle::spawn("the REST proxy", reporter, move |mut stopped| async move {
                if let Some(broker) = broker {
                    self.config
                        .set(BOOTSTRAP_SERVERS, &broker)
                        .context(|| "the REST proxy".to_owned())?;
                }
                // `serve` polls this only once the ports are open. A failure drops it, which ends the wait too.
                let stop = async {
                    let _ = report.send(());
                    let _ = stopped.changed().await;
                };
                serve(self.config, stop).await
            });

        let _ = listening.await;
        running
    }
}

/// Starts the proxy, serves until `stop`, and then stops it.
pub async fn serve(config: Config, stop: impl Future) -> Result<(), Error> {
    let server = Server::start(config).await.map_err(Error::new)?;
    note(&format!("the REST proxy serves {}", server.urls()));
    stop.await;
    server.stop().await;
    Ok(())
}
