//! The surroundings of each example: topics, some records to begin with, and a reader that prints
//! results.

#![allow(dead_code, reason = "each example uses a part of it")]

use std::io::Write;
use std::time::{Duration, SystemTime};

use klamm_client::{
    Consumer, ConsumerConfig, Event, GroupOffset, NewTopic, Producer, ProducerConfig,
    ProducerRecord, StartAt, TopicPartition,
};
use klamm_streams::{BoxError, HasSerde, Position, StreamsConfig};

/// A connection to the cluster of the examples.
pub(crate) struct Demo {
    producer: Producer,
    servers: String,
}

/// Results must come within this time.
const PATIENCE: Duration = Duration::from_secs(60);

impl Demo {
    /// Connects to the address in the first argument, or to `localhost:9092`, and creates topics.
    pub(crate) async fn new(topics: &[&str]) -> Result<Self, BoxError> {
        let servers = std::env::args()
            .nth(1)
            .unwrap_or_else(|| "localhost:9092".to_owned());
        let mut config = ProducerConfig::new(&servers)?;
        config.client.refusal_timeout_ms = Some(2000);
        let producer = Producer::new(config)?;
        let topics: Vec<_> = topics
            .iter()
            .map(|&topic| NewTopic {
                partitions: Some(2),
                ..NewTopic::new(topic)
            })
            .collect();
        // Topics of an earlier run are as good.
        let created = producer.admin().create_topics(&topics, false).await;
        created.map_err(|error| format!("{error}; run `klamm start` first"))?;
        Ok(Self { producer, servers })
    }

    /// Returns settings that show each result, and soon.
    pub(crate) fn config(&self, application_id: &str) -> StreamsConfig {
        let mut config = StreamsConfig::new(application_id, self.servers.as_str());
        config.commit_interval = Some(Duration::from_millis(500));
        config.cache_size_max = 0;
        config
    }

    /// The same for a new application that ignores earlier input. An example that sends records of
    /// the future needs this, since a second run would otherwise find its windows closed.
    pub(crate) async fn fresh_config(
        &self,
        name: &str,
        input: &str,
    ) -> Result<StreamsConfig, BoxError> {
        let id = format!("{name}-{}", SystemTime::UNIX_EPOCH.elapsed()?.as_millis());
        // `auto.offset.reset=latest` would also skip what is sent before the application has looked up the ends.
        let ends = ends(&Consumer::new(ConsumerConfig::new(&self.servers)?)?, input).await?;
        let offsets = ends
            .into_iter()
            .map(|(partition, end)| (partition, GroupOffset::new(end)))
            .collect();
        for (_, outcome) in self
            .producer
            .admin()
            .alter_group_offsets(&id, &offsets)
            .await?
        {
            outcome?;
        }
        Ok(self.config(&id))
    }

    /// Sends records: key, value, and seconds from now. Returns the offsets of the last ones.
    pub(crate) async fn send(
        &self,
        topic: &str,
        records: &[(&str, &str, i64)],
    ) -> Result<Position, BoxError> {
        let now = SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as i64;
        let mut position = Position::new();
        for (key, value, seconds) in records {
            let record = ProducerRecord::new(topic)
                .key(*key)
                .value(*value)
                .timestamp_ms(now + seconds * 1000);
            let delivered = self.producer.send(record).await?.await?;
            position.extend(
                delivered
                    .offset
                    .map(|offset| (TopicPartition::new(topic, delivered.partition), offset)),
            );
        }
        Ok(position)
    }

    /// Prints the first results that reach a topic from now on. `act` causes them.
    pub(crate) async fn print<K: HasSerde, V: HasSerde>(
        &self,
        topic: &str,
        count: usize,
        act: impl Future<Output = Result<Position, BoxError>>,
        show: impl Fn(K, V) -> String,
    ) -> Result<(), BoxError> {
        let mut consumer = self.consumer_at_end(topic).await?;
        act.await?;
        let mut printed = 0;
        while printed < count {
            let Event::Records(records) = tokio::time::timeout(PATIENCE, consumer.next()).await??
            else {
                continue;
            };
            for record in &records {
                let record = record?;
                let (Some(key), Some(value)) = (record.key, record.value) else {
                    continue;
                };
                let line = show(K::serde().deserialize(key)?, V::serde().deserialize(value)?);
                writeln!(std::io::stdout(), "{line}")?;
                printed += 1;
            }
        }
        Ok(())
    }

    async fn consumer_at_end(&self, topic: &str) -> Result<Consumer, BoxError> {
        let consumer = Consumer::new(ConsumerConfig::new(&self.servers)?)?;
        for (partition, end) in ends(&consumer, topic).await? {
            consumer.assign_also(partition, StartAt::Offset(end));
        }
        Ok(consumer)
    }
}

async fn ends(consumer: &Consumer, topic: &str) -> Result<Vec<(TopicPartition, i64)>, BoxError> {
    let described = consumer.topic(topic).await?;
    let partitions = described
        .partitions
        .iter()
        .map(|it| TopicPartition::new(topic, it.index));
    let specs = partitions
        .map(|partition| (partition, klamm_client::OffsetSpec::Latest))
        .collect();
    let ends = consumer.list_offsets(&specs).await?.into_iter();
    ends.map(|(partition, end)| Ok((partition, end?.offset.unwrap_or(0))))
        .collect()
}
