//! A scheduler's settings, and those that it gives Streams.

use std::sync::Arc;
use std::time::Duration;

use klamm_backlog::schedules::Inbox;
use klamm_backlog::schedules::format::MESSAGE_BYTES_MAX;
use klamm_backlog::time;
use klamm_client::unstable::Secrets;
use klamm_client::{ConfigError, Producer, ProducerConfig};
use klamm_streams::{Environment, ProcessingGuarantee, StreamsConfig, TopologyError};

use crate::limits::TICK_TIMEOUT_MS;
use crate::readiness::Readiness;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// A standby can take over only once the transaction of a killed instance has timed out.
const TRANSACTION_TIMEOUT_MS: &str = "3000";
/// A request of the stream thread may take this much longer than its transaction, and a record again as much.
const WRITE_MARGIN_MS: i32 = 2000;
/// Streams' settings unless the user gives others.
const DEFAULTS: [(&str, &str); 6] = [
    ("transaction.timeout.ms", TRANSACTION_TIMEOUT_MS),
    ("task.timeout.ms", "30000"),
    ("linger.ms", "10"),
    // Half of the changelogs' delete.retention.ms. An older store would miss the tombstones of delivered records.
    ("state.cleanup.dir.max.age.ms", "43200000"),
    ("statestore.cache.max.bytes", "1048576"),
    ("consumer.max.partition.fetch.bytes", "1048576"),
];
/// The scheduler's promises depend on these settings, so the user cannot change them.
const FIXED: [&str; 5] = [
    "application.id",
    "processing.guarantee",
    "num.stream.threads",
    "auto.offset.reset",
    "acks",
];

/// What a scheduler serves, and how.
#[derive(Clone)]
#[non_exhaustive]
pub struct Config {
    /// The topic that gets the records. No record can name another one.
    pub target: String,
    /// The topic that it reads.
    pub inbox: Inbox,
    /// A record that asks for a longer delay goes to the dead letters.
    pub delay_max: Duration,
    /// The delay of a record without a header; with `None` it goes to the dead letters.
    pub default_delay: Option<Duration>,
    /// The maximum number of deliveries a second for this instance.
    pub rate_max: Option<u32>,
    /// How long records that were read stay in the inbox, so that a backup or a mirror can copy them.
    pub inbox_retention: Duration,
    /// The settings of Streams and its clients under Kafka's names, with `bootstrap.servers`.
    pub settings: Vec<(String, String)>,
    /// The sources of those settings that can be rotated.
    #[doc(hidden)]
    pub secrets: Vec<Secrets>,
    /// Replaces the network and the clock, and runs Streams on the caller's thread. A simulation sets it.
    pub environment: Option<Arc<dyn Environment>>,
    /// Shared with the clones, so that the one that serves `/ready` sees the one that runs.
    pub(crate) readiness: Readiness,
}

impl Config {
    /// Returns the defaults for the usual inbox of a topic.
    pub fn new(target: &str, bootstrap_servers: &str) -> Self {
        Self {
            target: target.to_owned(),
            inbox: Inbox::of_target(target),
            delay_max: 400 * DAY,
            default_delay: None,
            rate_max: None,
            inbox_retention: 2 * DAY,
            settings: vec![("bootstrap.servers".to_owned(), bootstrap_servers.to_owned())],
            secrets: Vec::new(),
            environment: None,
            readiness: Readiness::default(),
        }
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.environment
            .as_ref()
            .map_or_else(time::now_ms, |environment| environment.now_ms())
    }

    /// Returns whether the user has chosen a codec, or none.
    pub(crate) fn names_codec(&self) -> bool {
        self.setting("compression.type").is_some()
    }

    /// Returns the user's value of a setting, with whichever client's prefix.
    fn setting(&self, name: &str) -> Option<&str> {
        let mut settings = self.settings.iter();
        let (_, value) = settings.rfind(|(given, _)| given.ends_with(name))?;
        Some(value)
    }

    pub(crate) fn compresses(&self) -> bool {
        self.settings
            .iter()
            .any(|(name, codec)| name.ends_with("compression.type") && codec != "none")
    }

    pub(crate) fn streams(&self) -> Result<StreamsConfig, TopologyError> {
        // The application's id is the inbox's name. The bootstrap servers follow with the user's settings.
        let mut streams = StreamsConfig::new(self.inbox.name(), "");
        streams.processing_guarantee = ProcessingGuarantee::ExactlyOnce;

        // The producer and the changelogs must take the largest record that can be scheduled.
        let large = MESSAGE_BYTES_MAX.to_string();
        let buffer = (2 * MESSAGE_BYTES_MAX).to_string();
        let sizes = [
            ("max.request.size", &*large),
            ("topic.max.message.bytes", &large),
            ("buffer.memory", &buffer),
        ];
        for (name, value) in DEFAULTS.into_iter().chain(sizes) {
            streams.set(name, value)?;
        }

        // A write to a partition that has just lost its replicas holds all tasks. It is of no use after its
        // transaction has timed out, so it is given up soon afterwards.
        if self.setting("request.timeout.ms").is_none()
            && self.setting("delivery.timeout.ms").is_none()
        {
            let transaction_ms = self
                .setting("transaction.timeout.ms")
                .unwrap_or(TRANSACTION_TIMEOUT_MS);
            let transaction_ms: i32 = transaction_ms.trim().parse().unwrap_or_default();
            let linger_ms = self
                .setting("linger.ms")
                .and_then(|linger| linger.trim().parse().ok());
            let request_ms = transaction_ms.saturating_add(WRITE_MARGIN_MS);
            // A producer needs a delivery timeout of at least its request timeout plus its linger.
            let delivery_ms = request_ms
                .saturating_add(WRITE_MARGIN_MS)
                .saturating_add(linger_ms.unwrap_or(0));
            streams.set("producer.request.timeout.ms", &request_ms.to_string())?;
            streams.set("producer.delivery.timeout.ms", &delivery_ms.to_string())?;
        }

        for (name, value) in &self.settings {
            let plain = name
                .trim_start_matches("main.")
                .trim_start_matches("consumer.")
                .trim_start_matches("producer.");
            if FIXED.contains(&plain) {
                return Err(TopologyError::InvalidArgument(format!(
                    "the scheduler sets {name} itself"
                )));
            }
            streams.set(name, value)?;
        }
        for secrets in &self.secrets {
            streams.follow(secrets.clone());
        }
        Ok(streams)
    }

    /// Returns the producer of the ticks, whose connections also serve the look-ups.
    pub(crate) fn producer(&self) -> Result<Producer, ConfigError> {
        let mut config = ProducerConfig::default();
        let known = ProducerConfig::names();
        for (name, value) in &self.settings {
            let name = name.strip_prefix("producer.").unwrap_or(name);
            if known.contains(&name) {
                config.set(name, value)?;
            }
        }

        // A tick that is written twice does no harm, and one that comes late is of no use.
        let timeout = TICK_TIMEOUT_MS.to_string();
        let request_timeout = (TICK_TIMEOUT_MS / 2).to_string();
        let own = [
            ("enable.idempotence", "false"),
            ("linger.ms", "0"),
            ("max.block.ms", &timeout),
            ("request.timeout.ms", &request_timeout),
            ("delivery.timeout.ms", &timeout),
        ];
        for (name, value) in own {
            config.set(name, value)?;
        }
        config.transactional_id = None;
        for secrets in &self.secrets {
            config.client.security.follow(secrets, "");
        }

        match &self.environment {
            Some(environment) => environment.producer(config),
            None => Producer::new(config),
        }
    }
}

pub(crate) fn milliseconds(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
