//! The surroundings of the examples: a cluster, made-up data and charts.

use std::time::UNIX_EPOCH;

use klamm_client::{
    Admin, AdminConfig, Consumer, ConsumerConfig, NewTopic, Producer, ProducerConfig,
};
use klamm_embedded::Broker;
use klamm_streams::StreamsConfig;
use tempfile::TempDir;

/// A value, or any error.
pub type Result<T = ()> = std::result::Result<T, klamm_streams::BoxError>;

/// The cluster of one run. Topics and groups get a prefix of their own, so a run touches no other data.
pub struct Demo {
    /// An admin client of the cluster.
    pub admin: Admin,
    /// The start of the run, in milliseconds since 1970.
    pub now_ms: i64,
    servers: String,
    state: TempDir,
    broker: Option<Broker>,
}

impl Demo {
    /// Uses the cluster at an address, or starts a broker.
    pub fn new(address: Option<String>) -> Result<Self> {
        let broker = address.is_none().then(Broker::start);
        let servers = broker.as_ref().map_or(address.unwrap_or_default(), |it| {
            it.bootstrap_servers().to_owned()
        });
        let mut config = AdminConfig::new(&servers)?;
        config.client.refusal_timeout_ms = Some(2000);
        let now_ms = UNIX_EPOCH.elapsed()?.as_millis() as i64;
        Ok(Self {
            admin: Admin::new(config),
            now_ms,
            servers,
            state: TempDir::new()?,
            broker,
        })
    }

    /// Returns whether the broker runs in this process.
    pub fn is_embedded(&self) -> bool {
        self.broker.is_some()
    }

    /// Returns a name with this run's prefix.
    pub fn name(&self, name: &str) -> String {
        format!("example-{:x}-{name}", self.now_ms)
    }

    /// Creates a topic, and returns its full name.
    pub async fn topic(
        &self,
        name: &str,
        partitions: i32,
        settings: &[(&str, &str)],
    ) -> Result<String> {
        let configs = settings
            .iter()
            .map(|&(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        let topic = NewTopic {
            partitions: Some(partitions),
            configs,
            ..NewTopic::new(self.name(name))
        };
        self.admin
            .create_topics(&[topic], false)
            .await?
            .remove(0)
            .1?;
        Ok(self.name(name))
    }

    /// Returns a producer with these settings.
    pub fn producer(&self, settings: &[(&str, &str)]) -> Result<Producer> {
        let settings = [&[("bootstrap.servers", self.servers.as_str())], settings].concat();
        Ok(Producer::new(ProducerConfig::from_properties(settings)?)?)
    }

    /// Returns the settings of a consumer that reads committed records from the oldest on.
    pub fn consumer_config(&self, group: &str) -> Result<ConsumerConfig> {
        Ok(ConsumerConfig::from_properties([
            ("bootstrap.servers", self.servers.as_str()),
            ("group.id", &self.name(group)),
            ("auto.offset.reset", "earliest"),
            ("isolation.level", "read_committed"),
            ("enable.partition.eof", "true"),
        ])?)
    }

    /// Returns a consumer with those settings.
    pub fn consumer(&self, group: &str) -> Result<Consumer> {
        Ok(Consumer::new(self.consumer_config(group)?)?)
    }

    /// Returns the settings of a Streams application without a cache: every update becomes a record.
    pub fn streams_config(&self, application: &str) -> StreamsConfig {
        let mut config = StreamsConfig::new(self.name(application), &self.servers);
        config.state_dir = self.state.path().to_owned();
        config.cache_size_max = 0;
        config
    }
}

/// Numbers that look random and are the same in every run.
#[derive(Default)]
pub struct Dice(u64);

impl Dice {
    /// Returns a number below `bound`.
    pub fn below(&mut self, bound: usize) -> usize {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }
}

/// Returns a key or a value as text.
pub fn text(bytes: Option<&[u8]>) -> String {
    String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned()
}

/// Draws a bar for each row, the longest first.
pub fn bar_chart(rows: impl IntoIterator<Item = (String, i64)>) -> String {
    let mut rows = Vec::from_iter(rows);
    rows.sort_by_key(|(_, value)| -value);
    let bar = |value: i64| "█".repeat((value * 40 / rows[0].1.max(1)) as usize);
    Vec::from_iter(
        rows.iter()
            .map(|(label, value)| format!("  {label:<12}{value:>7} {}", bar(*value))),
    )
    .join("\n")
}

/// The guides need the client, the registry and a broker, and only this package has all three.
#[cfg(doctest)]
mod guides {
    #[doc = include_str!("../../docs/client/README.md")]
    struct Readme;
    #[doc = include_str!("../../docs/client/producer.md")]
    struct Producer;
    #[doc = include_str!("../../docs/client/consumer.md")]
    struct Consumer;
    #[doc = include_str!("../../docs/client/groups.md")]
    struct Groups;
    #[doc = include_str!("../../docs/client/transactions.md")]
    struct Transactions;
    #[doc = include_str!("../../docs/client/shares.md")]
    struct Shares;
    #[doc = include_str!("../../docs/client/admin.md")]
    struct Admin;
    #[doc = include_str!("../../docs/client/serdes.md")]
    struct Serdes;
    #[doc = include_str!("../../docs/client/from-rdkafka.md")]
    struct FromRdkafka;
}
