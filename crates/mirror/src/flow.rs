//! One direction between two clusters: its filters, its topic names, and the settings of its clients.

use std::fmt;
use std::time::Duration;

use klamm_client::unstable::Secrets;
use klamm_client::{
    Admin, AdminConfig, AutoOffsetReset, ClientConfig, ConfigError, ConsumerConfig, ProducerConfig,
};
use klamm_connect::config::{Config, Settings};
use klamm_connect::{Context, Error};
use klamm_exact::{Bandwidth, Filter};
use klamm_text::pattern::Pattern;

use crate::limits::{INTERVAL_MAX, INTERVAL_MIN};
use crate::{ReplicationPolicy, settings};

/// One end of a flow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The cluster that is read.
    Source,
    /// The cluster that is written.
    Target,
}

/// The checked settings of a flow. It is displayed as `A->B`.
#[derive(Clone)]
pub struct Flow {
    /// The source cluster's alias.
    pub source: String,
    /// The target cluster's alias.
    pub target: String,
    /// The connectors' settings, with MirrorMaker's defaults.
    pub config: Config,
    /// `topics` and `topics.exclude`.
    pub topics: Filter,
    /// `groups` and `groups.exclude`.
    pub groups: Filter,
    /// `config.properties.exclude`.
    pub topic_configs: Filter,
    /// The naming of remote topics.
    pub policy: ReplicationPolicy,
    /// The settings of the flow's worker; empty inside a connector.
    pub(crate) worker: Settings,
    /// The TLS and SASL settings that come from config providers. `None` inside a connector, which gets their current
    /// values when it restarts.
    pub(crate) secrets: Option<Secrets>,
    /// The names that the file gives the source and the target. `source.cluster.alias` and
    /// `target.cluster.alias` may give them other aliases. Empty inside a connector.
    pub(crate) clusters: [String; 2],
}

impl Flow {
    /// Checks the settings of any of the three connectors.
    pub(crate) fn new(settings: &Settings) -> Result<Self, Error> {
        let config = Config::new(settings::all(), settings.clone())?;
        for (name, class) in settings::FIXED_CLASSES {
            let given: String = config.get(name)?;
            if given != class {
                return Err(Error::invalid_value(
                    name,
                    &given,
                    "Java classes cannot be loaded; remove this setting",
                ));
            }
        }

        Ok(Self {
            source: config.get("source.cluster.alias")?,
            target: config.get("target.cluster.alias")?,
            topics: filter(&config, "topics")?,
            groups: filter(&config, "groups")?,
            topic_configs: filter(&config, "config.properties")?,
            policy: ReplicationPolicy::new(&config)?,
            worker: Settings::new(),
            secrets: None,
            clusters: Default::default(),
            config,
        })
    }

    /// Returns an admin client.
    pub fn admin(&self, side: Side) -> Result<Admin, Error> {
        self.admin_config(side).map(Admin::new)
    }

    /// Returns the settings of an admin client.
    pub fn admin_config(&self, side: Side) -> Result<AdminConfig, Error> {
        let mut config = AdminConfig::default();
        config.client.default_api_timeout_ms = self.config.get("admin.timeout.ms")?;

        // An exact mirror fetches through its admin client.
        let mut consumer = self.config.with_prefix("consumer.");
        consumer.extend(self.config.with_prefix("source.consumer."));
        if let Some(rack) = consumer.get("client.rack")
            && side == Side::Source
        {
            config
                .set("client.rack", rack)
                .context("the consumer's rack")?;
        }

        self.configure(side, "admin", &mut |name, value| config.set(name, value))?;
        self.add_secrets(side, "admin", &mut config.client);
        Ok(config)
    }

    /// Returns the settings of a consumer without a group.
    pub fn consumer_config(&self, side: Side) -> Result<ConsumerConfig, Error> {
        let mut config = ConsumerConfig {
            auto_offset_reset: AutoOffsetReset::Earliest,
            ..ConsumerConfig::default()
        };
        self.configure(side, "consumer", &mut |name, value| config.set(name, value))?;
        self.add_secrets(side, "consumer", &mut config.client);
        Ok(ConsumerConfig {
            group_id: None,
            enable_auto_commit: false,
            allow_auto_create_topics: false,
            ..config
        })
    }

    /// Returns the settings of a producer.
    pub fn producer_config(&self, side: Side) -> Result<ProducerConfig, Error> {
        let mut config = ProducerConfig::default();
        self.configure(side, "producer", &mut |name, value| config.set(name, value))?;
        self.add_secrets(side, "producer", &mut config.client);
        Ok(config)
    }

    /// Returns `NAME.interval.seconds`; `None` if it is negative or `NAME.enabled` is false.
    pub fn interval(&self, name: &str) -> Result<Option<Duration>, Error> {
        let is_enabled: bool = self.config.get(&format!("{name}.enabled"))?;
        let seconds = u64::try_from(
            self.config
                .get::<i64>(&format!("{name}.interval.seconds"))?,
        )
        .ok();
        if !is_enabled {
            return Ok(None);
        }
        Ok(seconds.map(|seconds| Duration::from_secs(seconds).clamp(INTERVAL_MIN, INTERVAL_MAX)))
    }

    /// Returns a new budget of `klamm.bandwidth.bytes.per.second`.
    pub fn bandwidth(&self) -> Result<Bandwidth, Error> {
        Ok(Bandwidth::new(
            self.config
                .get::<Option<u64>>(settings::BANDWIDTH)?
                .unwrap_or(0),
        ))
    }

    /// Returns the name of a source topic on the target.
    pub fn remote_topic(&self, topic: &str) -> String {
        self.policy.remote_topic(&self.source, topic)
    }

    /// Returns why a source topic is not copied.
    pub fn topic_refusal(&self, topic: &str) -> Option<String> {
        if self.policy.is_internal_topic(topic) {
            return Some("is internal".to_owned());
        }
        if let Some(alias) = self.policy.cycle(topic, &self.source, &self.target) {
            return Some(format!(
                "came from {alias}, so mirroring it would create a replication cycle"
            ));
        }

        let is_exempt =
            self.policy.is_heartbeats_topic(topic) && self.is_on("heartbeats.replication.enabled");
        if is_exempt {
            None
        } else {
            self.topics.refusal(topic)
        }
    }

    /// Returns a boolean setting that the connectors define.
    pub(crate) fn is_on(&self, setting: &str) -> bool {
        self.config.get(setting) == Ok(true)
    }

    pub(crate) fn worker_setting(&self, name: &str) -> &str {
        self.worker.get(name).map_or("", |value| value.trim())
    }

    pub(crate) fn is_exactly_once(&self) -> bool {
        self.worker_setting("exactly.once.source.support")
            .eq_ignore_ascii_case("enabled")
    }

    pub(crate) fn alias(&self, side: Side) -> &str {
        if side == Side::Source {
            &self.source
        } else {
            &self.target
        }
    }

    pub(crate) fn checkpoints_topic(&self) -> String {
        self.policy.checkpoints_topic(&self.source)
    }

    /// Returns the cluster and the name of the offset syncs topic.
    pub(crate) fn offset_syncs_topic(&self) -> (Side, String) {
        match self
            .config
            .get::<String>("offset-syncs.topic.location")
            .as_deref()
        {
            Ok("target") => (Side::Target, self.policy.offset_syncs_topic(&self.source)),
            _ => (Side::Source, self.policy.offset_syncs_topic(&self.target)),
        }
    }

    /// Makes a client's credentials follow their rotation. The prefixes are those of [`Self::configure`].
    fn add_secrets(&self, side: Side, kind: &str, client: &mut ClientConfig) {
        let Some(secrets) = &self.secrets else { return };
        let side = side_prefix(side);
        for prefix in [
            format!("{side}.cluster."),
            format!("{kind}."),
            format!("{side}.{kind}."),
        ] {
            client.security.follow(secrets, &prefix);
        }
    }

    /// Passes a client's settings to `set`. `source.consumer.x` overrides `consumer.x`, which
    /// overrides `source.cluster.x`.
    fn configure(
        &self,
        side: Side,
        client: &str,
        set: &mut dyn FnMut(&str, &str) -> Result<(), ConfigError>,
    ) -> Result<(), Error> {
        let alias = self.alias(side);
        let prefix = side_prefix(side);

        let mut settings = self.config.with_prefix(&format!("{prefix}.cluster."));
        settings.retain(|name, _| is_connection_setting(name));
        settings.extend(self.config.with_prefix(&format!("{client}.")));
        // These belong to the connector and only share a client's prefix.
        settings.retain(|name, _| {
            !name.starts_with("override.") && name != "timeout.ms" && name != "poll.timeout.ms"
        });
        settings.extend(self.config.with_prefix(&format!("{prefix}.{client}.")));
        if !settings.contains_key("bootstrap.servers") {
            return Err(Error::config(format!(
                "cluster {alias} has no address; set {prefix}.cluster.bootstrap.servers"
            )));
        }

        // The id is `A->B|CONNECTOR|source-consumer`, after the user's own id if there is one.
        let mut id = Vec::from_iter(settings.remove("client.id"));
        id.extend([
            self.to_string(),
            self.config.get("name")?,
            format!("{prefix}-{client}"),
        ]);
        settings.insert("client.id".to_owned(), id.join("|"));

        for (name, value) in &settings {
            match set(name, value) {
                Err(error @ ConfigError::Unknown { .. }) => {
                    tracing::warn!("the {client} of cluster {alias} ignores {error}")
                }
                result => result.context(format!("the {client} of cluster {alias}"))?,
            }
        }
        Ok(())
    }
}

fn side_prefix(side: Side) -> &'static str {
    if side == Side::Source {
        "source"
    } else {
        "target"
    }
}

impl fmt::Display for Flow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}->{}", self.source, self.target)
    }
}

/// Reads `setting` and `setting.exclude`.
fn filter(config: &Config, setting: &'static str) -> Result<Filter, Error> {
    let exclude = patterns(config, &format!("{setting}.exclude"))?.unwrap_or_default();
    Ok(Filter::new(setting, patterns(config, setting)?, exclude))
}

fn patterns(config: &Config, setting: &str) -> Result<Option<Vec<Pattern>>, Error> {
    let compile = |text: String| {
        Pattern::new(&text).map_err(|problem| Error::invalid_value(setting, &text, problem))
    };
    config
        .get::<Option<Vec<String>>>(setting)?
        .map(|list| list.into_iter().map(compile).collect())
        .transpose()
}

/// Whether all clients of a cluster take this setting.
pub(crate) fn is_connection_setting(name: &str) -> bool {
    ["bootstrap.servers", "security.protocol"].contains(&name)
        || name.starts_with("ssl.")
        || name.starts_with("sasl.")
}
