//! Kafka clients for the worker itself and for its connectors.
//!
//! The worker's clients take its unprefixed settings. A connector's clients take the worker's `producer.`,
//! `consumer.` and `admin.` settings and the connector's `*.override.` settings, and never the worker's own
//! credentials.

use std::ops::Deref;

use klamm_client::{
    Admin, AdminConfig, AutoOffsetReset, ClientConfig, ConfigError, ConsumerConfig, ErrorCode,
    NewTopic, Producer, ProducerConfig,
};

use crate::config::Config;
use crate::worker_settings::WorkerSettings;
use crate::{Context, Error};

/// Creates the clients of the worker, or of one connector.
#[derive(Clone, Copy)]
pub(crate) struct Clients<'a> {
    pub(crate) worker: &'a WorkerSettings,
    /// `None` for the worker's own clients.
    pub(crate) connector: Option<&'a Config>,
}

/// A producer that retries for ever, and gives up its unsent records when it is dropped.
pub(crate) struct OwnedProducer(Producer);

impl Deref for OwnedProducer {
    type Target = Producer;

    fn deref(&self) -> &Producer {
        &self.0
    }
}

impl Drop for OwnedProducer {
    fn drop(&mut self) {
        self.0.discard();
    }
}

impl Clients<'_> {
    pub(crate) fn admin_config(self, client_id: &str) -> Result<AdminConfig, Error> {
        let mut config = AdminConfig::default();
        self.configure("admin", client_id, &mut |name, value| {
            config.set(name, value)
        })?;
        self.add_secrets("admin", &mut config.client);
        Ok(config)
    }

    pub(crate) fn admin(self, client_id: &str) -> Result<Admin, Error> {
        self.admin_config(client_id).map(Admin::new)
    }

    pub(crate) fn consumer_config(self, client_id: &str) -> Result<ConsumerConfig, Error> {
        let mut config = ConsumerConfig {
            auto_offset_reset: AutoOffsetReset::Earliest,
            ..ConsumerConfig::default()
        };
        self.configure("consumer", client_id, &mut |name, value| {
            config.set(name, value)
        })?;
        self.add_secrets("consumer", &mut config.client);
        config.enable_auto_commit = false;
        Ok(config)
    }

    /// Returns the consumer group of a sink connector.
    pub(crate) fn sink_group(self, connector: &str) -> Result<String, Error> {
        Ok(self
            .consumer_config(connector)?
            .group_id
            .unwrap_or_else(|| format!("connect-{connector}")))
    }

    /// Whether a producer's records are acknowledged only once consumers can read them.
    pub(crate) fn waits_for_all_replicas(self) -> bool {
        let own = self
            .connector
            .and_then(|config| config.settings().get("producer.override.acks"));
        let acks = own.or(self.worker.config.settings().get("producer.acks"));
        acks.is_none_or(|acks| acks.trim().eq_ignore_ascii_case("all") || acks.trim() == "-1")
    }

    /// Returns a producer. With a transactional id, earlier producers of that id are fenced first.
    pub(crate) async fn producer(
        self,
        client_id: &str,
        transactional_id: Option<String>,
    ) -> Result<OwnedProducer, Error> {
        // These are defaults, which settings override. The timeouts are endless in practice, to outlast an outage.
        let mut config = ProducerConfig {
            max_block_ms: i32::MAX as u64,
            delivery_timeout_ms: i32::MAX.into(),
            ..ProducerConfig::default()
        };
        // A connector's producer is tuned for throughput, and the worker's own for latency.
        if self.connector.is_some() {
            config.batch_size = 128 << 10;
        } else {
            config.linger_ms = 0;
        }
        self.configure("producer", client_id, &mut |name, value| {
            config.set(name, value)
        })?;
        self.add_secrets("producer", &mut config.client);
        // Settings can neither choose the transactional id nor turn off the idempotence that it needs.
        if transactional_id.is_some() {
            config.enable_idempotence = Some(true);
        }
        config.transactional_id.clone_from(&transactional_id);

        let producer =
            OwnedProducer(Producer::new(config).context("Failed to construct kafka producer")?);
        if let Some(id) = transactional_id {
            producer
                .init_transactions()
                .await
                .context(format!("Failed to take over transactional id {id}"))?;
        }
        Ok(producer)
    }

    /// Makes the credentials that a client has from the worker follow their rotation.
    fn add_secrets(self, kind: &str, client: &mut ClientConfig) {
        let Some(connector) = self.connector else {
            return client.security.follow(&self.worker.secrets, "");
        };

        client
            .security
            .follow(&self.worker.secrets, &format!("{kind}."));
        // A connector that repeats the worker's password as its own must not learn the next one.
        for (name, value) in connector.with_prefix(&format!("{kind}.override.")) {
            if client.security.get(&name) == Some(value.trim()) {
                client.security.set(&name, &value);
            }
        }
    }

    /// Passes each setting of a client to `set`. `kind` is `producer`, `consumer` or `admin`. Fails if
    /// `connector.client.config.override.policy` forbids one of the connector's overrides.
    fn configure(
        self,
        kind: &str,
        client_id: &str,
        set: &mut dyn FnMut(&str, &str) -> Result<(), ConfigError>,
    ) -> Result<(), Error> {
        let worker = &self.worker.config;
        let mut settings = worker.settings().clone();

        if let Some(connector) = self.connector {
            let overrides = connector.with_prefix(&format!("{kind}.override."));
            for name in overrides.keys() {
                self.worker.check_override(name).map_err(Error::new)?;
            }
            settings = worker.with_prefix(&format!("{kind}."));
            settings.extend(overrides);
        }

        settings
            .entry("bootstrap.servers".to_owned())
            .or_insert(worker.get("bootstrap.servers")?);
        settings
            .entry("client.id".to_owned())
            .or_insert_with(|| client_id.to_owned());

        for (name, value) in &settings {
            match set(name, value) {
                // The worker's own clients get all of its settings, most of which are no client's.
                Err(ConfigError::Unknown { .. }) if self.connector.is_none() => {}
                Err(error @ ConfigError::Unknown { .. }) => {
                    tracing::warn!("{client_id} ignores {error}")
                }
                result => result.context(format!("Failed to construct kafka {kind}"))?,
            }
        }
        Ok(())
    }
}

/// Creates a topic unless it exists. Without a replication factor it gets three replicas, or one on each
/// broker.
pub async fn ensure_topic(admin: &Admin, mut topic: NewTopic) -> Result<(), Error> {
    let failed = format!("Unable to create topic(s) '{}'", topic.name);
    // Looking first lets a user without the right to create topics use one that exists.
    let described = admin
        .describe_topics([topic.name.clone()])
        .await
        .context(&failed)?;
    if described.iter().any(|(_, found)| found.is_ok()) {
        return Ok(());
    }

    if topic.replication_factor.is_none() {
        let include_fenced = false;
        let brokers = admin
            .describe_cluster(include_fenced)
            .await
            .context(&failed)?
            .brokers
            .len();
        topic.replication_factor = Some(brokers.clamp(1, 3) as i16);
    }

    let validate_only = false;
    match admin
        .create_topics(&[topic], validate_only)
        .await
        .context(&failed)?
        .pop()
    {
        // Another task may have created the topic meanwhile.
        Some((_, Err(refusal))) if refusal.code != ErrorCode::TOPIC_ALREADY_EXISTS => {
            let message = refusal.message.unwrap_or_else(|| refusal.code.to_string());
            Err(Error::new(format!("{failed}: {message}"))
                .caused_by(broker_error(refusal.code, message)))
        }
        _ => Ok(()),
    }
}

/// Returns a broker's refusal under the name of Java's exception for it.
pub(crate) fn broker_error(code: ErrorCode, message: String) -> Error {
    let class = match code {
        ErrorCode::INVALID_REPLICATION_FACTOR => {
            "org.apache.kafka.common.errors.InvalidReplicationFactorException"
        }
        ErrorCode::INVALID_TOPIC_EXCEPTION => {
            "org.apache.kafka.common.errors.InvalidTopicException"
        }
        ErrorCode::MESSAGE_TOO_LARGE => "org.apache.kafka.common.errors.RecordTooLargeException",
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
            "org.apache.kafka.common.errors.TopicAuthorizationException"
        }
        _ => "org.apache.kafka.common.KafkaException",
    };
    Error::of_class(class, message)
}
