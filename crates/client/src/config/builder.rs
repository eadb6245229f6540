//! Settings as typed calls. Each call names its setting, so values pass the same checks as those of a file.

use std::marker::PhantomData;
use std::time::Duration;

use klamm_records::Compression;

use super::{
    Acks, AdminConfig, AutoOffsetReset, ConfigError, ConsumerConfig, GroupProtocol, IsolationLevel,
    ProducerConfig,
};

/// Builds a [`ProducerConfig`], [`ConsumerConfig`] or [`AdminConfig`]. Times are rounded up to milliseconds.
///
/// ```
/// use std::time::Duration;
///
/// use klamm_client::{Compression, ProducerConfig};
///
/// let config = ProducerConfig::builder("localhost:9092")
///     .linger(Duration::from_millis(20))
///     .compression(Compression::Zstd)
///     .set("batch.size", "65536")
///     .build()?;
/// assert_eq!((config.linger_ms, config.batch_size), (20, 65_536));
/// # Ok::<_, klamm_client::ConfigError>(())
/// ```
#[derive(Clone)]
#[must_use = "call `build`"]
pub struct ConfigBuilder<C> {
    settings: Vec<(String, String)>,
    config: PhantomData<fn() -> C>,
}

/// Shows only the names, since values may be passwords.
impl<C> std::fmt::Debug for ConfigBuilder<C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list()
            .entries(self.settings.iter().map(|(name, _)| name))
            .finish()
    }
}

impl<C> ConfigBuilder<C> {
    fn new(bootstrap_servers: &str) -> Self {
        Self {
            settings: Vec::new(),
            config: PhantomData,
        }
        .set("bootstrap.servers", bootstrap_servers)
    }

    /// Sets any setting by Kafka's name for it. The last value of a setting counts.
    pub fn set(mut self, name: &str, value: &str) -> Self {
        self.settings.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets all these names and values, such as those of a `&HashMap<String, String>`.
    ///
    /// ```
    /// # use klamm_client::*;
    /// let settings = std::collections::HashMap::from([("linger.ms".to_owned(), "20".to_owned())]);
    /// assert_eq!(ProducerConfig::builder("localhost:9092").set_all(&settings).build()?.linger_ms, 20);
    /// # Ok::<_, ConfigError>(())
    /// ```
    pub fn set_all(
        self,
        settings: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
    ) -> Self {
        settings.into_iter().fold(self, |builder, (name, value)| {
            builder.set(name.as_ref(), value.as_ref())
        })
    }

    /// `client.id`: the name in the brokers' logs and quotas.
    pub fn client_id(self, id: &str) -> Self {
        self.set("client.id", id)
    }

    /// `request.timeout.ms`: how long one request may take.
    pub fn request_timeout(self, timeout: Duration) -> Self {
        self.time("request.timeout.ms", timeout)
    }

    /// `default.api.timeout.ms`: how long one call may take with all its retries.
    pub fn api_timeout(self, timeout: Duration) -> Self {
        self.time("default.api.timeout.ms", timeout)
    }

    /// `retry.backoff.ms`: the pause before the first retry.
    pub fn retry_backoff(self, pause: Duration) -> Self {
        self.time("retry.backoff.ms", pause)
    }

    /// `metadata.max.age.ms`: older metadata is fetched again.
    pub fn metadata_max_age(self, age: Duration) -> Self {
        self.time("metadata.max.age.ms", age)
    }

    fn time(self, name: &str, time: Duration) -> Self {
        self.set(name, &time.as_nanos().div_ceil(1_000_000).to_string())
    }

    fn properties(&self) -> impl Iterator<Item = (&str, &str)> {
        self.settings
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

impl ProducerConfig {
    /// Begins with the defaults and these bootstrap servers, `host:port` separated by commas.
    pub fn builder(bootstrap_servers: &str) -> ConfigBuilder<Self> {
        ConfigBuilder::new(bootstrap_servers)
    }
}

impl ConfigBuilder<ProducerConfig> {
    /// `acks`: when a record counts as written.
    pub fn acks(self, acks: Acks) -> Self {
        self.set("acks", &acks.code().to_string())
    }

    /// `linger.ms`: how long a batch waits for more records.
    pub fn linger(self, linger: Duration) -> Self {
        self.time("linger.ms", linger)
    }

    /// `compression.type`.
    pub fn compression(self, compression: Compression) -> Self {
        self.set("compression.type", compression.name())
    }

    /// `max.block.ms`: how long `send` may wait for metadata or for room.
    pub fn max_block(self, time: Duration) -> Self {
        self.time("max.block.ms", time)
    }

    /// `delivery.timeout.ms`: from `send` to the final answer, retries included.
    pub fn delivery_timeout(self, timeout: Duration) -> Self {
        self.time("delivery.timeout.ms", timeout)
    }

    /// `transactional.id`: names the producer across restarts, and makes it send in transactions.
    pub fn transactional_id(self, id: &str) -> Self {
        self.set("transactional.id", id)
    }

    /// `transaction.timeout.ms`: after this long the cluster aborts a transaction.
    pub fn transaction_timeout(self, timeout: Duration) -> Self {
        self.time("transaction.timeout.ms", timeout)
    }

    /// Returns the settings.
    ///
    /// # Errors
    /// A name is unknown, a value is out of its range, or two settings contradict each other.
    pub fn build(&self) -> Result<ProducerConfig, ConfigError> {
        ProducerConfig::from_properties(self.properties())
    }
}

impl ConsumerConfig {
    /// Begins with the defaults and these bootstrap servers, `host:port` separated by commas.
    pub fn builder(bootstrap_servers: &str) -> ConfigBuilder<Self> {
        ConfigBuilder::new(bootstrap_servers)
    }
}

impl ConfigBuilder<ConsumerConfig> {
    /// `group.id`: needed to subscribe and to commit.
    pub fn group_id(self, id: &str) -> Self {
        self.set("group.id", id)
    }

    /// `group.protocol`: whether the members or the coordinator assign the partitions.
    pub fn group_protocol(self, protocol: GroupProtocol) -> Self {
        self.set(
            "group.protocol",
            if protocol == GroupProtocol::Classic {
                "classic"
            } else {
                "consumer"
            },
        )
    }

    /// `auto.offset.reset`: where to begin without a committed offset.
    pub fn auto_offset_reset(self, reset: AutoOffsetReset) -> Self {
        let text = match reset {
            AutoOffsetReset::Earliest => "earliest".to_owned(),
            AutoOffsetReset::Latest => "latest".to_owned(),
            AutoOffsetReset::None => "none".to_owned(),
            AutoOffsetReset::ByDuration { ms } => {
                format!("by_duration:PT{}.{:03}S", ms / 1000, ms % 1000)
            }
        };
        self.set("auto.offset.reset", &text)
    }

    /// `isolation.level`: whether records of aborted and open transactions are seen.
    pub fn isolation_level(self, level: IsolationLevel) -> Self {
        let is_committed = level == IsolationLevel::ReadCommitted;
        self.set(
            "isolation.level",
            if is_committed {
                "read_committed"
            } else {
                "read_uncommitted"
            },
        )
    }

    /// `enable.auto.commit` and `auto.commit.interval.ms`; with `None` the program commits.
    pub fn auto_commit(self, interval: Option<Duration>) -> Self {
        match interval {
            Some(interval) => self
                .set("enable.auto.commit", "true")
                .time("auto.commit.interval.ms", interval),
            None => self.set("enable.auto.commit", "false"),
        }
    }

    /// `session.timeout.ms`: a member of a classic group is removed after this long without a
    /// heartbeat.
    pub fn session_timeout(self, timeout: Duration) -> Self {
        self.time("session.timeout.ms", timeout)
    }

    /// `heartbeat.interval.ms`, in a classic group.
    pub fn heartbeat_interval(self, interval: Duration) -> Self {
        self.time("heartbeat.interval.ms", interval)
    }

    /// `max.poll.interval.ms`: a consumer that is not polled for so long leaves its group.
    pub fn max_poll_interval(self, interval: Duration) -> Self {
        self.time("max.poll.interval.ms", interval)
    }

    /// `fetch.max.wait.ms`: how long a fetch may wait for `fetch.min.bytes`.
    pub fn fetch_max_wait(self, wait: Duration) -> Self {
        self.time("fetch.max.wait.ms", wait)
    }

    /// Returns the settings.
    ///
    /// # Errors
    /// A name is unknown, a value is out of its range, or two settings contradict each other.
    pub fn build(&self) -> Result<ConsumerConfig, ConfigError> {
        ConsumerConfig::from_properties(self.properties())
    }
}

impl AdminConfig {
    /// Begins with the defaults and these bootstrap servers, `host:port` separated by commas.
    pub fn builder(bootstrap_servers: &str) -> ConfigBuilder<Self> {
        ConfigBuilder::new(bootstrap_servers)
    }
}

impl ConfigBuilder<AdminConfig> {
    /// Returns the settings.
    ///
    /// # Errors
    /// A name is unknown, or a value is out of its range.
    pub fn build(&self) -> Result<AdminConfig, ConfigError> {
        AdminConfig::from_properties(self.properties())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn each_call_of_a_producer_sets_its_field() {
        let common = ProducerConfig::builder("a:1")
            .client_id("c")
            .request_timeout(ms(1))
            .api_timeout(ms(2));
        let builder = common
            .retry_backoff(ms(3))
            .metadata_max_age(ms(4))
            .linger(Duration::from_micros(4001));
        let builder = builder
            .max_block(ms(6))
            .delivery_timeout(ms(7))
            .transaction_timeout(ms(8));
        let mut expected = ProducerConfig::new("a:1").unwrap();
        let client = &mut expected.client;
        (
            client.client_id,
            client.request_timeout_ms,
            client.default_api_timeout_ms,
        ) = ("c".into(), 1, 2);
        (client.retry_backoff_ms, client.metadata_max_age_ms) = (3, 4);
        (expected.linger_ms, expected.max_block_ms) = (5, 6);
        (
            expected.delivery_timeout_ms,
            expected.transaction_timeout_ms,
        ) = (7, 8);
        (expected.compression, expected.transactional_id) = (Compression::Lz4, Some("t".into()));
        let builder = builder.compression(Compression::Lz4).transactional_id("t");
        assert_eq!(builder.build().unwrap(), expected);
        assert!(matches!(
            builder.clone().acks(Acks::Leader).build(),
            Err(ConfigError::Conflict { .. })
        ));
        assert!(builder.transaction_timeout(Duration::MAX).build().is_err());
    }

    #[test]
    fn each_call_of_a_consumer_sets_its_field() {
        let reset = AutoOffsetReset::ByDuration { ms: 90_005 };
        let builder = ConsumerConfig::builder("a:1")
            .group_id("g")
            .auto_offset_reset(reset);
        let builder = builder
            .isolation_level(IsolationLevel::ReadCommitted)
            .auto_commit(Some(ms(1)));
        let consumer = builder
            .clone()
            .group_protocol(GroupProtocol::Consumer)
            .auto_commit(None)
            .build()
            .unwrap();
        assert_eq!(
            (consumer.group_protocol, consumer.enable_auto_commit),
            (GroupProtocol::Consumer, false)
        );
        let builder = builder
            .heartbeat_interval(ms(2))
            .session_timeout(ms(3))
            .max_poll_interval(ms(4));
        let expected = ConsumerConfig {
            group_id: Some("g".into()),
            auto_offset_reset: reset,
            isolation_level: IsolationLevel::ReadCommitted,
            auto_commit_interval_ms: 1,
            heartbeat_interval_ms: 2,
            session_timeout_ms: 3,
            max_poll_interval_ms: 4,
            fetch_max_wait_ms: 5,
            ..ConsumerConfig::new("a:1").unwrap()
        };
        assert_eq!(builder.fetch_max_wait(ms(5)).build().unwrap(), expected);
    }
}
