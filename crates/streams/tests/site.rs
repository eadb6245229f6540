//! An application's place in a cluster: its topics, its input, and its committed output.
//!
//! The cluster is an embedded broker, or the one that `STREAMS_BROKER` names, such as Apache Kafka. Names
//! are therefore unique to each test and run.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use klamm_client::{
    Consumer, ConsumerConfig, GroupOffset, IsolationLevel, NewTopic, Producer, ProducerConfig,
    ProducerRecord, StartAt, TopicPartition,
};
use klamm_embedded::Cluster;
use klamm_harness::waiting::PATIENCE;
use klamm_streams::{Streams, StreamsConfig, Topology};
use tempfile::TempDir;
use tokio::time::timeout;

use crate::embedded::Outcome;

pub(crate) struct Site {
    pub producer: Producer,
    /// The application's id, and the start of all topics' names.
    pub id: String,
    /// A full minute some hours ago. The times of tests count from it.
    pub start_ms: i64,
    servers: String,
    out: Consumer,
    folders: TempDir,
    /// `None` if the cluster is not embedded.
    pub cluster: Option<Cluster>,
}

impl Site {
    /// Creates these topics, and `out` with one partition.
    pub(crate) async fn with(topics: &[(&str, i32)]) -> Outcome<Self> {
        static SITES: AtomicU32 = AtomicU32::new(0);
        let outside = std::env::var("STREAMS_BROKER").ok();
        let settings = [
            ("group.streams.initial.rebalance.delay.ms", "0"),
            ("group.streams.assignment.interval.ms", "0"),
            ("group.streams.min.heartbeat.interval.ms", "250"),
            ("group.streams.heartbeat.interval.ms", "250"),
        ];
        let broker = outside
            .is_none()
            .then(|| Cluster::start_with(1, &settings))
            .transpose()?;
        let servers =
            outside.unwrap_or_else(|| broker.as_ref().unwrap().bootstrap_servers().to_owned());

        let now_ms = UNIX_EPOCH.elapsed()?.as_millis() as i64;
        let id = format!("app{now_ms}.{}", SITES.fetch_add(1, Ordering::Relaxed));
        let producer = Producer::new(ProducerConfig::new(&servers)?)?;
        for (name, partitions) in topics.iter().chain(&[("out", 1)]) {
            let topic = NewTopic {
                partitions: Some(*partitions),
                ..NewTopic::new(format!("{id}.{name}"))
            };
            producer
                .admin()
                .create_topics(&[topic], false)
                .await?
                .remove(0)
                .1?;
        }

        let mut config = ConsumerConfig::new(&servers)?;
        config.isolation_level = IsolationLevel::ReadCommitted;
        let out = Consumer::new(config)?;
        out.assign([(
            TopicPartition::new(format!("{id}.out"), 0),
            StartAt::Earliest,
        )])?;
        Ok(Self {
            producer,
            id,
            start_ms: (now_ms / 60_000 - 240) * 60_000,
            servers,
            out,
            folders: TempDir::new()?,
            cluster: broker,
        })
    }

    pub(crate) fn topic(&self, name: &str) -> String {
        format!("{}.{name}", self.id)
    }

    /// Returns the settings of an instance with exactly-once. It keeps its folder over restarts.
    pub(crate) fn config(
        &self,
        instance: &str,
        settings: &[(&str, &str)],
    ) -> Outcome<StreamsConfig> {
        let mut config = StreamsConfig::new(&self.id, &self.servers);
        config.state_dir = self.folders.path().join(instance);
        config.set("processing.guarantee", "exactly_once_v2")?;
        for (name, value) in settings {
            config.set(name, value)?;
        }
        Ok(config)
    }

    pub(crate) async fn start(
        &self,
        topology: Topology,
        settings: &[(&str, &str)],
    ) -> Outcome<Streams> {
        Ok(timeout(
            PATIENCE,
            Streams::start(topology, self.config("a", settings)?),
        )
        .await??)
    }

    /// Sends a record without waiting for it. Its time counts from `start_ms`.
    pub(crate) async fn send(
        &self,
        topic: &str,
        partition: Option<i32>,
        (key, value): (&str, &str),
        time: i64,
    ) -> Outcome {
        let topic = self.topic(topic);
        let record = ProducerRecord {
            partition,
            ..ProducerRecord::new(&topic).key(key).value(value)
        };
        drop(
            self.producer
                .send(record.timestamp_ms(self.start_ms + time))
                .await?,
        );
        Ok(())
    }

    pub(crate) async fn flush(&self) -> Outcome {
        Ok(self.producer.try_flush().await?)
    }

    /// Waits for the next committed records of `out`, and returns their values in sorted order.
    pub(crate) async fn results(&self, count: usize) -> Outcome<Vec<String>> {
        let values = self.results_up_to(count, PATIENCE).await?;
        if values.len() < count {
            return Err(format!("only {} of {count} results have come", values.len()).into());
        }
        Ok(values)
    }

    /// Like [`Self::results`], but returns fewer if none comes for so long.
    pub(crate) async fn results_up_to(
        &self,
        count: usize,
        patience: Duration,
    ) -> Outcome<Vec<String>> {
        let mut values = Vec::new();
        while values.len() < count
            && let Ok(record) = timeout(patience, self.out.recv()).await
        {
            values.push(String::from_utf8(
                record?.value().unwrap_or_default().to_vec(),
            )?);
        }
        values.sort();
        Ok(values)
    }

    /// Returns the values of `out` that have not been read, up to a mark that it writes now.
    pub(crate) async fn further_results(&self) -> Outcome<Vec<String>> {
        const MARK: &str = "that was all";
        self.send("out", None, ("", MARK), 0).await?;
        let mut values = Vec::new();
        loop {
            match self.results(1).await?.remove(0) {
                mark if mark == MARK => return Ok(values),
                value => values.push(value),
            }
        }
    }

    pub(crate) async fn committed(&self, topic: &str, partition: i32) -> Option<GroupOffset> {
        let partition = TopicPartition::new(self.topic(topic), partition);
        let admin = self.producer.admin();
        let offsets = admin.list_group_offsets(&self.id, None).await;
        offsets.ok()?.remove(&partition)
    }
}

/// Returns the sum of an instance's metrics of this name.
pub(crate) fn metric(streams: &Streams, name: &str) -> f64 {
    let metrics = streams.metrics().into_iter();
    metrics
        .filter(|metric| metric.name == name)
        .map(|metric| metric.value)
        .sum()
}
