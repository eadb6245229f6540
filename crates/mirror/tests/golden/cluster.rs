//! A cluster of one broker, with short ways to fill it and to look at it.

use std::collections::BTreeSet;
use std::ops::Range;

use klamm_client::{
    Admin, AlterConfig, ConfigChange, ConfigResource, ConfigSource, Consumer, ConsumerConfig,
    Event, GroupOffset, NewTopic, Producer, ProducerConfig, ProducerRecord, Record, StartAt,
    TopicPartition,
};
use klamm_connect::config::Settings;
use klamm_embedded::Broker;
use klamm_harness::waiting::becomes;
use klamm_mirror::MirrorFile;

use crate::golden::settings;

pub(crate) struct Cluster {
    pub(crate) admin: Admin,
    pub(crate) producer: Producer,
    pub(crate) broker: Broker,
}

/// Returns a file in which the clusters are A, B and so on.
pub(crate) fn file(clusters: &[&Cluster], more: &str) -> MirrorFile {
    let (mut all, aliases) = (settings(more), &["A", "B", "C"][..clusters.len()]);
    all.insert("clusters".into(), aliases.join(","));
    for (alias, cluster) in aliases.iter().zip(clusters) {
        all.entry(format!("{alias}.bootstrap.servers"))
            .or_insert(cluster.broker.bootstrap_servers().into());
    }
    MirrorFile::new(all).unwrap()
}

impl Cluster {
    pub(crate) fn start() -> Self {
        Self::start_with(&[])
    }

    pub(crate) fn start_with(settings: &[(&str, &str)]) -> Self {
        let broker = Broker::start_with(settings).unwrap();
        let producer =
            Producer::new(ProducerConfig::new(broker.bootstrap_servers()).unwrap()).unwrap();
        Self {
            admin: producer.admin(),
            producer,
            broker,
        }
    }

    pub(crate) async fn create(&self, topic: &str, partitions: i32, configs: Settings) {
        let topic = NewTopic {
            partitions: Some(partitions),
            configs,
            ..NewTopic::new(topic)
        };
        self.admin
            .create_topics(&[topic], false)
            .await
            .unwrap()
            .remove(0)
            .1
            .unwrap();
    }

    /// Writes numbers to partition 0.
    pub(crate) async fn write(&self, topic: &str, numbers: Range<i64>) {
        write(&self.producer, topic, numbers).await;
    }

    /// Writes transactions of ten records, of which every fifth is aborted.
    pub(crate) async fn write_transactions(&self, topic: &str, count: i64, first_aborted: i64) {
        let config = ProducerConfig::new(self.broker.bootstrap_servers()).unwrap();
        let producer = Producer::new(ProducerConfig {
            transactional_id: Some(topic.into()),
            ..config
        })
        .unwrap();
        producer.init_transactions().await.unwrap();
        for index in 0..count {
            producer.begin_transaction().unwrap();
            write(&producer, topic, index * 10..index * 10 + 10).await;
            if index % 5 == first_aborted {
                producer.abort_transaction().await
            } else {
                producer.commit_transaction().await
            }
            .unwrap();
        }
    }

    pub(crate) async fn delete_before(&self, topic: &str, offset: i64) {
        let before = [(TopicPartition::new(topic, 0), Some(offset))].into();
        self.admin
            .delete_records(&before)
            .await
            .unwrap()
            .remove(0)
            .1
            .unwrap();
    }

    /// Returns a view of each record of a topic, which may not exist yet.
    pub(crate) async fn read<T>(&self, topic: &str, view: impl Fn(i32, Record<'_>) -> T) -> Vec<T> {
        let config = ConsumerConfig::new(self.broker.bootstrap_servers()).unwrap();
        let mut consumer = Consumer::new(ConsumerConfig {
            enable_partition_eof: true,
            fetch_max_wait_ms: 10,
            ..config
        })
        .unwrap();
        let count = consumer
            .topic(topic)
            .await
            .map_or(0, |it| it.partitions.len() as i32);
        let (mut open, mut all) = (BTreeSet::from_iter(0..count), Vec::new());
        consumer
            .assign((0..count).map(|index| (TopicPartition::new(topic, index), StartAt::Earliest)))
            .unwrap();
        while !open.is_empty() {
            match consumer.next().await.unwrap() {
                Event::Records(batch) => all.extend(
                    batch
                        .iter()
                        .map(|it| view(batch.partition().partition, it.unwrap())),
                ),
                Event::EndOfPartition { partition, .. } => _ = open.remove(&partition.partition),
                _ => {}
            }
        }
        all
    }

    /// Waits until a topic holds just these numbers.
    pub(crate) async fn holds(&self, topic: &str, numbers: impl IntoIterator<Item = i64>) {
        let number = |_, record: Record<'_>| {
            str::from_utf8(record.value.unwrap())
                .unwrap()
                .parse::<i64>()
                .unwrap()
        };
        becomes(Vec::from_iter(numbers), async || {
            self.read(topic, number).await
        })
        .await;
    }

    pub(crate) async fn topics(&self) -> BTreeSet<String> {
        self.admin
            .list_topics(false)
            .await
            .unwrap()
            .iter()
            .map(|it| it.name.to_string())
            .collect()
    }

    /// Returns the settings that are made on the topic itself.
    pub(crate) async fn configs(&self, topic: &str) -> Settings {
        let entries = self
            .admin
            .describe_configs(&[ConfigResource::topic(topic)], false)
            .await
            .unwrap()
            .remove(0)
            .1;
        let own = entries
            .into_iter()
            .flatten()
            .filter(|it| it.source == ConfigSource::DynamicTopic);
        own.map(|it| (it.name, it.value.unwrap())).collect()
    }

    pub(crate) async fn alter(&self, topic: &str, name: &str, value: &str) {
        let change = AlterConfig {
            name: name.into(),
            change: ConfigChange::Set(value.into()),
        };
        self.admin
            .alter_configs(&[(ConfigResource::topic(topic), vec![change])], false)
            .await
            .unwrap()
            .remove(0)
            .1
            .unwrap();
    }

    pub(crate) async fn commit(&self, group: &str, topic: &str, offset: i64) {
        let offsets = [(TopicPartition::new(topic, 0), GroupOffset::new(offset))].into();
        self.admin
            .alter_group_offsets(group, &offsets)
            .await
            .unwrap()
            .remove(0)
            .1
            .unwrap();
    }

    /// Returns the offset of a group that reads one partition.
    pub(crate) async fn committed(&self, group: &str) -> Option<i64> {
        Some(
            self.admin
                .list_group_offsets(group, None)
                .await
                .unwrap()
                .pop_first()?
                .1
                .offset,
        )
    }
}

async fn write(producer: &Producer, topic: &str, numbers: Range<i64>) {
    for number in numbers {
        drop(
            producer
                .send(
                    ProducerRecord::new(topic)
                        .partition(0)
                        .value(&number.to_string()),
                )
                .await
                .unwrap(),
        );
    }
    producer.flush().await;
}
