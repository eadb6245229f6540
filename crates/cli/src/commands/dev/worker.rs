//! The Connect worker of `klamm dev`, and the settings that a user gives it.

use std::path::PathBuf;

use clap::Args;
use klamm_connect::config::Settings;
use klamm_connect::{Worker, read_properties};

use super::{CLIENT_ID, Dev};
use crate::commands::connect::plugins_for;
use crate::terminal::arguments::key_value;
use crate::terminal::failure::{Context, Failure, note};

/// Kafka's providers under their usual names, so that `${env:NAME}` works as it is.
const PROVIDERS: [(&str, &str); 3] = [
    ("env", "EnvVarConfigProvider"),
    ("file", "FileConfigProvider"),
    ("directory", "DirectoryConfigProvider"),
];

#[derive(Args, Clone, Debug)]
pub(super) struct WorkerOptions {
    /// A Kafka Connect worker's properties file
    #[arg(long, value_name = "FILE")]
    connect_config: Option<PathBuf>,

    /// A setting of the Connect worker; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = key_value)]
    connect_set: Vec<(String, String)>,
}

impl WorkerOptions {
    /// Returns the user's settings. `--connect-set` overrides the file.
    pub(super) fn read(&self) -> Result<Settings, Failure> {
        let file = self.connect_config.as_deref().map(read_properties);
        let mut settings = file.transpose()?.unwrap_or_default();
        settings.extend(self.connect_set.iter().cloned());

        // The file of another cluster's worker must not make this one join that cluster.
        settings.retain(|name, _| {
            let is_own = name.ends_with("bootstrap.servers")
                || name == "listeners"
                || name.starts_with("rest.advertised.");
            if is_own {
                note(&format!(
                    "the Connect worker setting {name} is ignored, since klamm dev chooses the worker's addresses"
                ));
            }
            !is_own
        });
        Ok(settings)
    }
}

impl Dev {
    pub(super) async fn start_worker(
        &self,
        broker: &str,
        given: &Settings,
    ) -> Result<Worker, Failure> {
        let listener = format!("http://{}", self.bound(self.connect_port));
        let providers = PROVIDERS.map(|(name, _)| name).join(",");
        let defaults = [
            ("bootstrap.servers", broker),
            ("listeners", &listener),
            ("rest.advertised.host.name", self.advertised_host()),
            ("client.id", CLIENT_ID),
            ("config.providers", &providers),
            // The worker of a run that was killed does not come back for its connectors.
            ("scheduled.rebalance.max.delay.ms", "0"),
        ];

        let defaults = defaults.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut settings = Settings::from(defaults);
        settings.extend(PROVIDERS.map(|(name, class)| {
            let class = format!("org.apache.kafka.common.config.provider.{class}");
            (format!("config.providers.{name}.class"), class)
        }));
        settings.extend(given.clone());

        let plugins = plugins_for(&settings)?;
        Worker::distributed(settings, plugins)
            .await
            .context(|| "Connect (--connect-port)".to_owned())
    }
}
