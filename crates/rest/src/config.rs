//! The settings of a proxy, under the names of Confluent's `kafka-rest.properties`.

use std::time::Duration;

use klamm_client::{AdminConfig, ClientConfig, ConsumerConfig, ProducerConfig};
use klamm_net::{Secrets, SecuritySettings};
use klamm_text::endpoint::HostPort;

use crate::limits;

pub(crate) const AUTHENTICATION: &str = "klamm.authentication";
pub(crate) const CONSUMERS: &str = "klamm.consumers.max";
pub(crate) const STREAMS: &str = "klamm.streams.max";

/// The settings of a REST proxy.
#[derive(Clone)]
pub struct Config {
    /// Whether each has TLS, and its address; never empty.
    pub(crate) listeners: Vec<(bool, HostPort)>,
    pub(crate) advertised_url: Option<String>,
    pub(crate) tls: SecuritySettings,
    pub(crate) allowed_hosts: Vec<String>,
    pub(crate) allowed_origins: Vec<String>,
    /// Whether callers log in; `None` leaves it to the client's settings.
    pub(crate) has_logins: Option<bool>,
    pub(crate) name_claim: String,
    /// Whether a JSON key is written as Confluent's proxy writes it, and not as it was sent.
    pub(crate) rewrites_json_keys: bool,
    pub(crate) client: AdminConfig,
    pub(crate) registry: Vec<(String, String)>,
    /// The sources of the settings that can be rotated.
    pub(crate) secrets: Vec<Secrets>,
    pub(crate) request_bytes_max: usize,
    pub(crate) response_bytes_max: usize,
    pub(crate) requests_per_second: usize,
    pub(crate) bytes_per_second: usize,
    pub(crate) consumers_max: usize,
    pub(crate) streams_max: usize,
    pub(crate) read_timeout: Duration,
    pub(crate) instance_timeout: Duration,
    producer: Vec<(String, String)>,
    consumer: Vec<(String, String)>,
}

/// Why a setting is refused.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The proxy has no such setting.
    #[error("{0} is not a setting of Klamm's REST proxy")]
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
        let owned = |all: &[(&str, &str)]| {
            all.iter()
                .map(|&(name, value)| (name.into(), value.into()))
                .collect()
        };
        Self {
            listeners: vec![(
                /* has_tls */ false,
                HostPort {
                    host: "127.0.0.1".to_owned(),
                    port: 8082,
                },
            )],
            advertised_url: None,
            tls: SecuritySettings::default(),
            allowed_hosts: Vec::new(),
            allowed_origins: Vec::new(),
            has_logins: None,
            name_claim: "sub".to_owned(),
            rewrites_json_keys: true,
            client: AdminConfig::from_properties(limits::CLIENT).expect("the defaults are valid"),
            registry: owned(&[("schema.registry.url", "http://127.0.0.1:8081")]),
            secrets: Vec::new(),
            request_bytes_max: limits::REQUEST_BYTES_MAX,
            response_bytes_max: limits::RESPONSE_BYTES_MAX,
            requests_per_second: limits::REQUESTS_PER_SECOND,
            bytes_per_second: limits::BYTES_PER_SECOND,
            consumers_max: limits::CONSUMERS_MAX,
            streams_max: limits::STREAMS_MAX,
            read_timeout: Duration::from_secs(1),
            instance_timeout: Duration::from_secs(300),
            producer: owned(&limits::PRODUCER),
            consumer: owned(&limits::CONSUMER),
        }
    }
}

impl Config {
    /// Changes a setting. Those of the Kafka clients have the prefix `client.`, `producer.` or `consumer.`.
    ///
    /// # Errors
    /// If there is no such setting, or the value cannot be used.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), ConfigError> {
        match self.try_set(name, value.trim()) {
            Ok(true) => Ok(()),
            Ok(false) => Err(ConfigError::Unknown(name.to_owned())),
            Err(problem) => Err(ConfigError::Invalid {
                name: name.to_owned(),
                problem,
            }),
        }
    }

    /// Makes the `client.*` and `schema.registry.*` settings that came from `secrets` follow their rotation.
    #[doc(hidden)]
    pub fn follow(&mut self, secrets: Secrets) {
        self.client.client.security.follow(&secrets, "client.");
        self.secrets.push(secrets);
    }

    /// Whether the registry's address is still the default one.
    pub(crate) fn has_default_registry(&self) -> bool {
        let urls = self
            .registry
            .iter()
            .filter(|(name, _)| name == "schema.registry.url");
        urls.count() == 1
    }

    /// Returns whether the name is known.
    fn try_set(&mut self, name: &str, value: &str) -> Result<bool, String> {
        let items = || {
            value
                .split(',')
                .map(str::trim)
                .filter(|item| !item.is_empty())
        };
        let count = || {
            value
                .parse()
                .ok()
                .filter(|count| *count > 0)
                .ok_or(format!("{value} is not a positive number"))
        };
        let time = || count().map(|ms: usize| Duration::from_millis(ms as u64));

        match (name, value.to_ascii_lowercase().as_str()) {
            ("listeners", _) => {
                self.listeners = value.split(',').map(listener).collect::<Result<_, _>>()?
            }
            ("advertised.listeners", _) => {
                self.advertised_url = items().next().map(|url| url.trim_end_matches('/').into())
            }
            ("klamm.allowed.hosts", _) => self.allowed_hosts = items().map(str::to_owned).collect(),
            ("klamm.allowed.origins", _) => {
                self.allowed_origins = items().map(str::to_owned).collect()
            }
            (AUTHENTICATION, choice @ ("callers" | "none")) => {
                self.has_logins = Some(choice == "callers")
            }
            (AUTHENTICATION, _) => return Err(format!("{value} is not one of callers, none")),
            ("klamm.callers.name.claim", _) => self.name_claim = value.to_owned(),
            ("klamm.json.keys", choice @ ("confluent" | "verbatim")) => {
                self.rewrites_json_keys = choice == "confluent"
            }
            ("klamm.json.keys", _) => {
                return Err(format!("{value} is not one of confluent, verbatim"));
            }
            ("authentication.method", "none") => {}
            // Ignoring these would leave the port open.
            (
                "authentication.method"
                | "rest.servlet.initializor.classes"
                | "kafka.rest.resource.extension.class",
                _,
            ) => {
                return Err(
                    "in Klamm's REST proxy, clients authenticate as the Kafka cluster's users; remove this setting, \
                     and set client.security.protocol"
                        .into(),
                );
            }
            // The TLS settings take the choice under the broker's name for it.
            ("ssl.client.authentication", choice @ ("none" | "requested" | "required")) => {
                self.tls.set("ssl.client.auth", choice)
            }
            ("ssl.client.authentication" | "ssl.client.auth", _) => {
                return Err(
                    "set ssl.client.authentication to NONE, REQUESTED or REQUIRED".to_owned(),
                );
            }
            ("klamm.request.max.bytes", _) => self.request_bytes_max = count()?,
            ("klamm.requests.per.second", _) => self.requests_per_second = count()?,
            ("klamm.bytes.per.second", _) => self.bytes_per_second = count()?,
            (CONSUMERS, _) => self.consumers_max = count()?,
            (STREAMS, _) => self.streams_max = count()?,
            ("consumer.request.max.bytes", _) => self.response_bytes_max = count()?,
            ("consumer.request.timeout.ms", _) => self.read_timeout = time()?,
            ("consumer.instance.timeout.ms", _) => self.instance_timeout = time()?,
            ("bootstrap.servers", _) => {
                // A prefix such as `PLAINTEXT://` is dropped.
                let servers: Vec<_> = items()
                    .map(|server| server.split_once("://").map_or(server, |(_, rest)| rest))
                    .collect();
                self.client
                    .set(name, &servers.join(","))
                    .map_err(|error| error.to_string())?;
            }
            _ if name.starts_with("schema.registry.") => {
                self.registry.push((name.to_owned(), value.to_owned()))
            }
            _ => return self.try_set_client(name, value),
        }
        Ok(true)
    }

    /// Returns whether the name is known. Producers and consumers are made for each caller, so their settings are only
    /// checked here, on a default configuration, and kept as text.
    fn try_set_client(&mut self, name: &str, value: &str) -> Result<bool, String> {
        // All clients take their servers and their security from `client.*`.
        let is_shared = |own: &str| {
            ["sasl.", "ssl.", "security.", "bootstrap."]
                .iter()
                .any(|prefix| own.starts_with(prefix))
        };
        let shown = |error: klamm_client::ConfigError| error.to_string();

        match name.split_once('.').unwrap_or_default() {
            // Without a client's prefix, these are for the proxy's own HTTPS listeners.
            ("ssl", _) if AdminConfig::names().contains(&name) => self.tls.set(name, value),
            ("client", own) if AdminConfig::names().contains(&own) => {
                self.client.set(own, value).map_err(shown)?
            }
            ("producer" | "consumer", own) if is_shared(own) => {
                return Err(format!("use client.{own} instead"));
            }
            ("producer", "transactional.id") | ("consumer", "group.id" | "group.instance.id") => {
                return Err(
                    "this setting cannot apply to the whole proxy, because HTTP clients cannot share its value"
                        .to_owned(),
                );
            }
            ("producer", own) if ProducerConfig::names().contains(&own) => {
                ProducerConfig::default().set(own, value).map_err(shown)?;
                self.producer.push((own.to_owned(), value.to_owned()));
            }
            ("consumer", own) if ConsumerConfig::names().contains(&own) => {
                ConsumerConfig::default().set(own, value).map_err(shown)?;
                self.consumer.push((own.to_owned(), value.to_owned()));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    pub(crate) fn producer(
        &self,
        client: &ClientConfig,
    ) -> Result<ProducerConfig, klamm_client::ConfigError> {
        let mut config = ProducerConfig {
            client: client.clone(),
            ..ProducerConfig::default()
        };
        for (name, value) in &self.producer {
            config.set(name, value)?;
        }
        config.validate().map(|()| config)
    }

    pub(crate) fn consumer(
        &self,
        client: &ClientConfig,
    ) -> Result<ConsumerConfig, klamm_client::ConfigError> {
        let mut config = ConsumerConfig {
            client: client.clone(),
            ..ConsumerConfig::default()
        };
        for (name, value) in &self.consumer {
            config.set(name, value)?;
        }
        Ok(config)
    }
}

fn listener(url: &str) -> Result<(bool, HostPort), String> {
    let (scheme, address) = url.trim().split_once("://").unwrap_or(("http", url.trim()));
    match (
        scheme.to_ascii_lowercase().as_str(),
        address.trim_end_matches('/').parse(),
    ) {
        (scheme @ ("http" | "https"), Ok(address)) => Ok((scheme == "https", address)),
        _ => Err(format!(
            "{url} is not of the form http://host:port or https://host:port"
        )),
    }
}
