//! How commands find a cluster: the options every client command has, made into clients.

mod client_file;
mod property;

use std::env;
use std::path::PathBuf;

use clap::Args;
use klamm_client::{Admin, AdminConfig, ConsumerConfig, ProducerConfig};

use crate::connection::property::{Origin, Properties, Property, wrong_setting};
use crate::terminal::arguments::key_value;
use crate::terminal::failure::Failure;

/// Which cluster, and how to talk to it.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Connection")]
pub(crate) struct Connection {
    /// Brokers to learn the cluster from; several are separated by commas
    /// [env: KLAMM_BOOTSTRAP] [default: 127.0.0.1:9092]
    #[arg(short = 'b', long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,

    /// A properties file of client settings, as Kafka's tools take it
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,

    /// A client setting under Kafka's name, which overrides the file
    #[arg(long, value_name = "NAME=VALUE", value_parser = key_value)]
    property: Vec<(String, String)>,

    /// Whether it waits for a broker as long as Kafka's clients do.
    #[arg(skip)]
    is_patient: bool,
}

/// The variable that names brokers if neither the command line nor a file does.
pub(crate) const BOOTSTRAP_VARIABLE: &str = "KLAMM_BOOTSTRAP";
const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:9092";
/// The port of a broker that is named without one.
const DEFAULT_PORT: u16 = 9092;

/// How long all addresses may refuse connections before a command fails. A broker that was just
/// started needs less time.
const REFUSAL_TIMEOUT_MS: u64 = 1_500;

/// Shorter timeouts for a user who waits: a quarter of Kafka's defaults. The file and the flags
/// override them.
const PATIENCE: [(&str, &str); 2] = [
    ("default.api.timeout.ms", "15000"),
    ("max.block.ms", "15000"),
];

impl Connection {
    /// Returns a connection that gives up after a second, for an answer that is of no use later.
    pub(crate) fn for_a_moment(
        bootstrap_server: Option<String>,
        command_config: Option<String>,
    ) -> Self {
        let patience = ("default.api.timeout.ms".to_owned(), "1000".to_owned());
        Self::patient(
            bootstrap_server,
            command_config.map(PathBuf::from),
            vec![patience],
        )
        .impatient()
    }

    /// Returns a connection that waits as long as Kafka's clients do, for scripts that start beside
    /// their broker.
    pub(crate) fn patient(
        bootstrap_server: Option<String>,
        command_config: Option<PathBuf>,
        property: Vec<(String, String)>,
    ) -> Self {
        Self {
            bootstrap_server,
            command_config,
            property,
            is_patient: true,
        }
    }

    pub(crate) fn impatient(self) -> Self {
        Self {
            is_patient: false,
            ..self
        }
    }

    pub(crate) fn admin(&self) -> Result<Admin, Failure> {
        let properties = self.properties(&AdminConfig::names(), &[])?;
        self.admin_of(&properties)
    }

    /// Returns a client, and its settings for further ones that keep trying while all addresses refuse.
    pub(crate) fn admin_with_config(&self) -> Result<(Admin, AdminConfig), Failure> {
        let properties = self.properties(&AdminConfig::names(), &[])?;
        Ok((self.admin_of(&properties)?, admin_config(&properties)?))
    }

    /// Returns the settings of all kinds of client as they were given, for a server, which waits as long as Kafka's
    /// clients do.
    pub(crate) fn server_settings(&self) -> Result<Vec<(String, String)>, Failure> {
        let known = [ProducerConfig::names(), ConsumerConfig::names()].concat();
        let properties = Self {
            is_patient: true,
            ..self.clone()
        }
        .properties(&known, &[])?;
        Ok(properties
            .into_iter()
            .map(|property| (property.name, property.value))
            .collect())
    }

    /// Returns a client that asks controllers instead of brokers.
    pub(crate) fn controllers_admin(&self, controllers: &str) -> Result<Admin, Failure> {
        let asked = ("bootstrap.controllers", controllers.to_owned());
        let mut properties = self.properties(&AdminConfig::names(), &[asked])?;
        properties.retain(|property| property.name != "bootstrap.servers");
        self.admin_of(&properties)
    }

    /// `options` are settings that the command's own options stand for.
    pub(crate) fn producer_config(
        &self,
        options: &[(&str, String)],
    ) -> Result<ProducerConfig, Failure> {
        let properties = self.properties(&ProducerConfig::names(), options)?;
        let config = ProducerConfig::from_properties(pairs(&properties));
        let mut config = config.map_err(|error| wrong_setting(error, &properties))?;
        config.client.refusal_timeout_ms = self.refusal_timeout_ms(&properties);
        Ok(config)
    }

    /// `options` are settings that the command's own options stand for.
    pub(crate) fn consumer_config(
        &self,
        options: &[(&str, String)],
    ) -> Result<ConsumerConfig, Failure> {
        let properties = self.properties(&ConsumerConfig::names(), options)?;
        let config = ConsumerConfig::from_properties(pairs(&properties));
        let mut config = config.map_err(|error| wrong_setting(error, &properties))?;
        config.client.refusal_timeout_ms = self.refusal_timeout_ms(&properties);
        Ok(config)
    }

    /// Returns the settings in the order in which they are applied: Klamm's defaults, the file, the
    /// options, and `--property`. The last one of a name wins.
    fn properties(
        &self,
        known: &[&str],
        options: &[(&str, String)],
    ) -> Result<Properties, Failure> {
        let patience = PATIENCE
            .iter()
            .filter(|(name, _)| known.contains(name) && !self.is_patient);
        let mut properties: Properties = patience
            .map(|(name, ms)| Property::new(name, *ms, Origin::Default))
            .collect();
        if let Some(path) = &self.command_config {
            properties.extend(client_file::read(path, known)?);
        }
        self.add_servers(&mut properties);

        let option = |(name, value): &(&str, String)| Property::new(name, value, Origin::Option);
        properties.extend(options.iter().map(option));
        let property =
            |(name, value): &(String, String)| Property::new(name, value, Origin::Property);
        properties.extend(self.property.iter().map(property));
        Ok(properties)
    }

    /// Adds the bootstrap servers. The flag overrides the file, the file the environment, and the
    /// environment the default.
    fn add_servers(&self, properties: &mut Properties) {
        let names_servers = |property: &Property| property.name.starts_with("bootstrap.");
        let servers = match (&self.bootstrap_server, env::var(BOOTSTRAP_VARIABLE)) {
            (Some(servers), _) => {
                properties.retain(|property| !names_servers(property));
                Property::new("bootstrap.servers", with_ports(servers), Origin::Option)
            }
            _ if properties.iter().any(names_servers) => return,
            (None, Ok(servers)) if !servers.is_empty() => Property::new(
                "bootstrap.servers",
                with_ports(&servers),
                Origin::Environment(BOOTSTRAP_VARIABLE),
            ),
            _ => Property::new("bootstrap.servers", DEFAULT_BOOTSTRAP, Origin::Default),
        };
        properties.push(servers);
    }

    fn admin_of(&self, properties: &Properties) -> Result<Admin, Failure> {
        let mut config = admin_config(properties)?;
        config.client.refusal_timeout_ms = self.refusal_timeout_ms(properties);
        Ok(Admin::new(config))
    }

    /// Returns how long all addresses may refuse connections. There is no such limit if the user
    /// has set `default.api.timeout.ms`, which then also covers a broker that has yet to start.
    fn refusal_timeout_ms(&self, properties: &Properties) -> Option<u64> {
        let is_own = |property: &Property| {
            property.name == "default.api.timeout.ms" && property.origin != Origin::Default
        };
        (!self.is_patient && !properties.iter().any(is_own)).then_some(REFUSAL_TIMEOUT_MS)
    }
}

fn admin_config(properties: &Properties) -> Result<AdminConfig, Failure> {
    AdminConfig::from_properties(pairs(properties))
        .map_err(|error| wrong_setting(error, properties))
}

fn pairs(properties: &Properties) -> impl Iterator<Item = (&str, &str)> {
    properties
        .iter()
        .map(|property| (property.name.as_str(), property.value.as_str()))
}

/// Adds Kafka's usual port to the servers that have none.
pub(crate) fn with_ports(servers: &str) -> String {
    let has_port = |server: &str| {
        server
            .rsplit_once(']')
            .map_or(server, |(_, port)| port)
            .contains(':')
    };
    let server = |server: &str| match server.trim() {
        server if server.is_empty() || has_port(server) => server.to_owned(),
        server => format!("{server}:{DEFAULT_PORT}"),
    };
    servers.split(',').map(server).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_without_a_port_get_kafkas() {
        let table = [
            ("h", "h:9092"),
            ("h:1,i", "h:1,i:9092"),
            ("[::1]", "[::1]:9092"),
            ("[::1]:5, j", "[::1]:5,j:9092"),
            ("h:", "h:"),
            ("", ""),
        ];
        for (servers, expected) in table {
            assert_eq!(with_ports(servers), expected, "{servers}");
        }
    }
}
