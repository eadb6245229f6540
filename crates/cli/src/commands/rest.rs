//! `klamm rest`: the REST proxy in a process of its own.

use std::path::PathBuf;

use clap::Args;
use klamm_node::services::rest::{BOOTSTRAP_SERVERS, serve};
use klamm_node::services::settings::Configurable;
use klamm_rest::Config;

use crate::signals::server_asked_to_stop;
use crate::terminal::arguments::key_value;
use crate::terminal::failure::Failure;

const EXAMPLES: &str = "\
Examples:
  # on 127.0.0.1:8082, for the broker on 127.0.0.1:9092
  klamm rest
  # clients authenticate with their own passwords or tokens
  klamm rest -b broker:9093 --set client.security.protocol=SASL_SSL
  klamm rest --config kafka-rest.properties
  # run it inside the broker instead
  klamm start --set klamm.rest.listener=127.0.0.1:8082

If the cluster does not require authentication, anyone who can reach the port
can read and write records.";

/// Run an HTTP proxy for records, with Confluent's REST API
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Rest {
    /// A kafka-rest.properties file
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// A REST proxy setting that overrides the file; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = key_value)]
    set: Vec<(String, String)>,

    /// The address to serve HTTP on [default: 127.0.0.1:8082]
    #[arg(short, long, value_name = "HOST:PORT")]
    listen: Option<String>,

    /// Bootstrap servers [env: KLAMM_BOOTSTRAP] [default: 127.0.0.1:9092]
    #[arg(short, long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
}

impl Rest {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        klamm_node::process::raise_open_files_limit();
        Ok(serve(self.config()?, server_asked_to_stop()).await?)
    }

    /// Returns the proxy's settings. Flags override the file, and the file overrides the
    /// environment.
    fn config(&self) -> Result<Config, Failure> {
        let mut config = Config::default();
        config.set_from_environment(&[
            ("KLAMM_BOOTSTRAP", BOOTSTRAP_SERVERS),
            ("KLAMM_REGISTRY", "schema.registry.url"),
        ])?;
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
