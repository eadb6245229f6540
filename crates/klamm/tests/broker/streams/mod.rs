//! Applications of `klamm-streams` against a running broker.

mod deletion;
mod engines;
mod failures;
mod moves;
mod patterns;
mod queries;

use std::time::Duration;

use klamm_client::{
    Consumer, ConsumerConfig, Event, NewTopic, Producer, ProducerConfig, ProducerRecord, StartAt,
    TopicPartition,
};
use klamm_harness::waiting::PATIENCE;
use klamm_streams::{
    BoxError, HasSerde, KStream, Position, Streams, StreamsBuilder, StreamsConfig, Topology,
};
use tempfile::TempDir;

use crate::binary::Broker;

type Outcome<T = ()> = Result<T, BoxError>;

const PARTITIONS: i32 = 2;
const EXACTLY_ONCE: (&str, &str) = ("processing.guarantee", "exactly_once_v2");
const NO_CACHE: (&str, &str) = ("statestore.cache.max.bytes", "0");

/// A broker with the topics `in`, `other` and `out`, whose groups rebalance quickly.
struct Stage {
    broker: Broker,
    producer: Producer,
    folder: TempDir,
}

impl Stage {
    async fn new() -> Outcome<Self> {
        let folder = tempfile::tempdir()?;
        let broker = Broker::start_with(&[
            &format!("--data={}", folder.path().join("data").display()),
            "--set=group.streams.initial.rebalance.delay.ms=0",
            "--set=group.streams.assignment.interval.ms=0",
            "--set=group.streams.min.heartbeat.interval.ms=100",
            "--set=group.streams.heartbeat.interval.ms=100",
            "--set=transaction.state.log.num.partitions=1",
        ]);
        let producer = Producer::new(ProducerConfig::new(&broker.address)?)?;
        let topics = ["in", "other", "out"].map(|name| NewTopic {
            partitions: Some(PARTITIONS),
            ..NewTopic::new(name)
        });
        producer.admin().create_topics(&topics, false).await?;
        Ok(Self {
            broker,
            producer,
            folder,
        })
    }

    /// Returns the settings of the instance of this name.
    fn config(&self, instance: &str, settings: &[(&str, &str)]) -> StreamsConfig {
        let mut config = StreamsConfig::new("app", &self.broker.address);
        config.commit_interval = Some(Duration::from_millis(50));
        config.state_dir = self.folder.path().join(instance);
        config
            .set("application.server", &format!("{instance}:1"))
            .unwrap();
        settings
            .iter()
            .for_each(|(name, value)| config.set(name, value).unwrap());
        config
    }

    /// Sends keys, values and timestamps.
    async fn send(&self, topic: &str, records: &[(&str, &str, i64)]) -> Outcome<Position> {
        let (mut deliveries, mut position) = (Vec::new(), Position::new());
        for (key, value, time) in records {
            deliveries.push(
                self.producer
                    .send(
                        ProducerRecord::new(topic)
                            .key(key)
                            .value(value)
                            .timestamp_ms(*time),
                    )
                    .await?,
            );
        }
        for delivery in deliveries {
            let delivered = delivery.await?;
            position.insert(
                TopicPartition::new(topic, delivered.partition),
                delivered.offset.unwrap(),
            );
        }
        Ok(position)
    }

    /// Waits for at least so many committed records, and returns them.
    async fn read<V: HasSerde>(&self, topic: &str, count: usize) -> Outcome<Vec<(String, V)>> {
        let mut config = ConsumerConfig::new(&self.broker.address)?;
        config.set("isolation.level", "read_committed")?;
        let mut consumer = Consumer::new(config)?;
        consumer.assign(
            (0..PARTITIONS)
                .map(|partition| (TopicPartition::new(topic, partition), StartAt::Earliest)),
        )?;
        let mut read = Vec::new();
        while read.len() < count {
            let Event::Records(records) = tokio::time::timeout(PATIENCE, consumer.next()).await??
            else {
                continue;
            };
            for record in &records {
                let record = record?;
                let key = String::from_utf8_lossy(record.key.unwrap()).into_owned();
                read.push((key, V::serde().deserialize(record.value.unwrap())?));
            }
        }
        Ok(read)
    }

    /// Waits for at least so many counts in `out`, and returns them without their keys.
    async fn counts(&self, count: usize) -> Outcome<Vec<i64>> {
        Ok(self
            .read("out", count)
            .await?
            .into_iter()
            .map(|(_, count)| count)
            .collect())
    }
}

/// Builds a topology that begins with the topic `in`.
fn topology(build: impl FnOnce(KStream<String, String>, &StreamsBuilder)) -> Topology {
    let builder = StreamsBuilder::new();
    build(builder.stream("in"), &builder);
    builder.build().unwrap()
}

fn counting() -> Topology {
    topology(|input, _| input.group_by_key().count("counts").to_stream().to("out"))
}

fn metric(streams: &Streams, name: &str) -> f64 {
    streams
        .metrics()
        .iter()
        .filter(|metric| metric.name == name)
        .map(|metric| metric.value)
        .sum()
}
