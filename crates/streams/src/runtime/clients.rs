//! Settings of the clients: Streams' defaults, then the application's, then those that Streams needs.

use std::time::Duration;

use klamm_client::unstable::Secrets;
use klamm_client::{
    AutoOffsetReset, ClientConfig, ConfigError, ConsumerConfig, IsolationLevel, ProducerConfig,
};

use crate::config::StreamsConfig;

const PREFIXES: &[&str] = &[
    "consumer.",
    "main.consumer.",
    "restore.consumer.",
    "global.consumer.",
    "producer.",
];

/// Prefixes of the settings of Kafka Streams that have no meaning here. They are accepted with a
/// warning.
const WITHOUT_EFFECT: &[&str] = &[
    "acceptable.recovery.lag",
    "admin.",
    "allow.os.group.write.access",
    "buffered.records.per.partition",
    "built.in.metrics.version",
    "default.key.serde",
    "default.value.serde",
    "enable.transactional.statestores",
    "log.summary.interval.ms",
    "max.warmup.replicas",
    "poll.ms",
    "probing.rebalance.interval.ms",
    "processing.exception.handler.global.enabled",
    "rack.aware.assignment.",
    "rocksdb.config.setter",
    "task.assignor.class",
    "upgrade.from",
];

impl StreamsConfig {
    /// Refuses settings that no client knows or accepts.
    pub(super) fn check_clients(&self) -> Result<(), ConfigError> {
        for (name, value) in &self.client_settings {
            let starts = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
            if starts(WITHOUT_EFFECT) {
                tracing::warn!(setting = name, "this setting has no effect");
            } else if self.overrides(name, value) {
                tracing::warn!(
                    setting = name,
                    "this setting is ignored, because Streams sets it itself"
                );
            } else if !starts(PREFIXES) && !ConsumerConfig::names().contains(&name.as_str()) {
                ProducerConfig::default().set(name, value)?;
            }
        }

        for role in ["main", "restore", "global"] {
            self.consumer("", role)?.validate()?;
        }

        let producer = self.producer("", "id")?;
        if self.is_exactly_once()
            && self.commit_every().as_millis() > producer.transaction_timeout_ms as u128
        {
            return Err(ConfigError::Conflict {
                name: "commit.interval.ms",
                other: "transaction.timeout.ms",
                reason: "every transaction would time out before its commit",
            });
        }
        producer.validate()
    }

    /// Returns whether `consumer` or `producer` replaces this value of the application.
    fn overrides(&self, name: &str, value: &str) -> bool {
        let unprefixed = PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix));
        let differs_from = |needed: &str| !value.trim().eq_ignore_ascii_case(needed);
        match unprefixed.unwrap_or(name) {
            "client.id" | "group.id" | "transactional.id" | "enable.follower.eof" => true,
            "enable.auto.commit" | "allow.auto.create.topics" => differs_from("false"),
            "enable.partition.eof" => differs_from("true"),
            "isolation.level" => self.is_exactly_once() && differs_from("read_committed"),
            // The consumers join no consumer group.
            "partition.assignment.strategy" => true,
            _ => false,
        }
    }

    /// `None` without exactly-once.
    pub(super) fn transaction_timeout(&self) -> Result<Option<Duration>, ConfigError> {
        let timeout_ms = self.producer("", "id")?.transaction_timeout_ms;
        Ok(self
            .is_exactly_once()
            .then(|| Duration::from_millis(timeout_ms as u64)))
    }

    pub(super) fn commit_every(&self) -> Duration {
        let default_ms = if self.is_exactly_once() { 100 } else { 30_000 };
        self.commit_interval
            .unwrap_or(Duration::from_millis(default_ms))
    }

    /// Gives a client the plain settings that it knows, then those under each prefix.
    fn apply(
        &self,
        prefixes: &[&str],
        mut set: impl FnMut(&str, &str) -> Result<(), ConfigError>,
    ) -> Result<(), ConfigError> {
        // `check_clients` has warned of the settings without effect once.
        let has_effect = |name: &str| !ClientConfig::names_without_effect().contains(&name);
        for (name, value) in self
            .client_settings
            .iter()
            .filter(|(name, _)| has_effect(name))
        {
            match set(name, value) {
                Ok(()) | Err(ConfigError::Unknown { .. }) => {}
                Err(error) => return Err(error),
            }
        }

        for prefix in prefixes {
            for (name, value) in &self.client_settings {
                if let Some(name) = name.strip_prefix(prefix) {
                    set(name, value)?;
                }
            }
        }
        Ok(())
    }

    /// Returns the settings that the application chose for the `main`, `restore` or `global` consumer.
    pub(super) fn chosen_consumer(&self, role: &str) -> Result<ConsumerConfig, ConfigError> {
        let mut config = ConsumerConfig::new(&self.bootstrap_servers)?;
        config.auto_offset_reset = AutoOffsetReset::Earliest;
        // A partition that is added or resumed waits for the fetch that is under way.
        config.fetch_max_wait_ms = 100;
        config.max_partition_fetch_bytes = 256 << 10;
        config.client.default_api_timeout_ms = self.task_timeout.as_millis() as u64;

        self.apply(
            &["consumer.", &format!("{role}.consumer.")],
            |name, value| config.set(name, value),
        )?;
        self.add_secrets(&mut config.client);
        Ok(config)
    }

    /// Makes the clients' settings that came from `secrets` follow their rotation.
    #[doc(hidden)]
    pub fn follow(&mut self, secrets: Secrets) {
        self.secrets.push(secrets);
    }

    fn add_secrets(&self, client: &mut ClientConfig) {
        for secrets in &self.secrets {
            client.security.follow(secrets, "");
        }
    }

    /// Returns a consumer's settings. It joins no group, and leaves offset resets to its thread.
    pub(super) fn consumer(&self, thread: &str, role: &str) -> Result<ConsumerConfig, ConfigError> {
        let mut config = self.chosen_consumer(role)?;
        config.client.client_id = if role == "main" {
            format!("{thread}-consumer")
        } else {
            format!("{thread}-{role}-consumer")
        };
        config.group_id = None;
        config.group_instance_id = None;
        config.enable_auto_commit = false;
        config.allow_auto_create_topics = false;
        config.enable_partition_eof = true;
        config.auto_offset_reset = AutoOffsetReset::None;

        // A task asks the leaders for the ends that it restores up to. A global store relies on the consumer's.
        config.set(
            "enable.follower.eof",
            if role == "global" { "false" } else { "true" },
        )?;
        if self.is_exactly_once() {
            config.isolation_level = IsolationLevel::ReadCommitted;
        }
        Ok(config)
    }

    pub(super) fn producer(
        &self,
        thread: &str,
        transactional_id: &str,
    ) -> Result<ProducerConfig, ConfigError> {
        let mut config = ProducerConfig::new(&self.bootstrap_servers)?;
        config.linger_ms = 100;
        config.batch_size = 64 << 10;
        config.buffer_memory = 2 << 20;
        config.transaction_timeout_ms = 10_000;
        let patience_ms = i32::try_from(self.task_timeout.as_millis()).unwrap_or(i32::MAX);
        config.delivery_timeout_ms = config.delivery_timeout_ms.max(patience_ms.into());

        self.apply(&["producer."], |name, value| config.set(name, value))?;
        self.add_secrets(&mut config.client);
        config.client.client_id = format!("{thread}-producer");
        config.transactional_id = self.is_exactly_once().then(|| transactional_id.to_owned());
        Ok(config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_that_are_replaced_count_as_overridden() {
        let mut config = StreamsConfig::new("app", "localhost:9092");
        assert!(config.overrides("group.id", "other"));
        assert!(config.overrides("producer.transactional.id", "mine"));
        assert!(config.overrides("main.consumer.enable.auto.commit", "true"));
        assert!(!config.overrides("enable.auto.commit", "false"));
        assert!(!config.overrides("producer.linger.ms", "5"));

        let isolation = "restore.consumer.isolation.level";
        config.set(isolation, "read_uncommitted").unwrap();
        assert!(!config.overrides(isolation, "read_uncommitted"));
        config
            .set("processing.guarantee", "exactly_once_v2")
            .unwrap();
        assert!(config.overrides(isolation, "read_uncommitted"));
        let restore = config.consumer("", "restore").unwrap();
        assert_eq!(restore.isolation_level, IsolationLevel::ReadCommitted);
    }
}
