//! The settings of a registry node, under the names of Confluent's `schema-registry.properties`.

use std::str::FromStr;
use std::time::Duration;

use klamm_client::AdminConfig;
use klamm_config::endpoint::HostPort;

use crate::api::LEVELS;

/// The settings of a registry node.
#[derive(Clone)]
pub struct Config {
    pub(crate) listener: HostPort,
    pub(crate) host_name: Option<String>,
    pub(crate) topic: String,
    pub(crate) replication_factor: Option<i16>,
    pub(crate) group_id: String,
    pub(crate) is_eligible: bool,
    pub(crate) session_timeout: Duration,
    pub(crate) compatibility: String,
    pub(crate) is_mode_mutable: bool,
    pub(crate) validates_fields: bool,
    pub(crate) validates_new_schemas: bool,
    /// Settings of the Kafka clients; the last of a name counts.
    client: Vec<(String, String)>,
}

/// Why a setting is not taken.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The registry has no such setting.
    #[error("{0} is not a setting of Klamm's schema registry")]
    Unknown(String),
    /// The value cannot be used.
    #[error("{name}: {problem}")]
    Invalid {
        /// The setting.
        name: String,
        /// The problem with its value.
        problem: String,
    },
}

impl Default for Config {
    fn default() -> Self {
        let client = [
            ("bootstrap.servers", "127.0.0.1:9092"),
            ("client.id", "schema-registry"),
            ("default.api.timeout.ms", "15000"),
        ];
        Self {
            listener: HostPort { host: "127.0.0.1".to_owned(), port: 8081 },
            host_name: None,
            topic: "_schemas".to_owned(),
            replication_factor: None,
            group_id: "schema-registry".to_owned(),
            is_eligible: true,
            session_timeout: Duration::from_secs(10),
            compatibility: "BACKWARD".to_owned(),
            is_mode_mutable: true,
            validates_fields: false,
            validates_new_schemas: true,
            client: client.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        }
    }
}

impl Config {
    /// Changes a setting. Settings of the Kafka clients have the prefix `kafkastore.`.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), ConfigError> {
        let invalid = |problem: String| ConfigError::Invalid { name: name.to_owned(), problem };
        let value = value.trim();
        let flag = || parsed(&value.to_lowercase(), "true or false").map_err(invalid);
        match name {
            "listeners" => self.listener = listener(value).map_err(invalid)?,
            "host.name" => self.host_name = Some(value.to_owned()),
            "kafkastore.topic" => self.topic = value.to_owned(),
            "kafkastore.topic.replication.factor" => {
                self.replication_factor = Some(parsed(value, "a number").map_err(invalid)?)
            }
            "schema.registry.group.id" => self.group_id = value.to_owned(),
            "leader.eligibility" | "master.eligibility" => self.is_eligible = flag()?,
            "schema.validate.fields" => self.validates_fields = flag()?,
            "schema.validate.new.schemas" => self.validates_new_schemas = flag()?,
            "mode.mutability" => self.is_mode_mutable = flag()?,
            "kafkagroup.session.timeout.ms" => {
                self.session_timeout = Duration::from_millis(parsed(value, "a number").map_err(invalid)?)
            }
            "schema.compatibility.level" | "avro.compatibility.level" => {
                self.compatibility = level(value).map_err(invalid)?
            }
            "kafkastore.bootstrap.servers" => {
                let servers =
                    value.split(',').map(|server| server.split_once("://").map_or(server, |(_, rest)| rest));
                self.client.push(("bootstrap.servers".to_owned(), servers.collect::<Vec<_>>().join(",")));
            }
            // Ignoring it would open a registry that its operator believes to be closed.
            "authentication.method" if !value.eq_ignore_ascii_case("NONE") => {
                return Err(invalid(
                    "the registry has no authentication; put a proxy in front of it".to_owned(),
                ));
            }
            _ => match name.strip_prefix("kafkastore.").filter(|name| AdminConfig::names().contains(name)) {
                Some(name) => self.client.push((name.to_owned(), value.to_owned())),
                None => return Err(ConfigError::Unknown(name.to_owned())),
            },
        }
        Ok(())
    }

    pub(crate) fn client(&self) -> impl Iterator<Item = (&str, &str)> {
        self.client.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

fn parsed<T: FromStr>(value: &str, wanted: &str) -> Result<T, String> {
    value.parse().map_err(|_| format!("{value} is not {wanted}"))
}

fn level(value: &str) -> Result<String, String> {
    let level = LEVELS.into_iter().find(|level| level.eq_ignore_ascii_case(value));
    level.map(str::to_owned).ok_or_else(|| format!("{value} is not one of {}", LEVELS.join(", ")))
}

fn listener(value: &str) -> Result<HostPort, String> {
    let address = value.strip_prefix("http://").unwrap_or(value).trim_end_matches('/');
    if address.contains(['/', ',']) {
        return Err(format!(
            "{value} is not one http:// address; for HTTPS put a proxy in front of the registry"
        ));
    }
    parsed(address, "of the form host:port")
}
