//! Two clusters, their mirrors, and what tests do with them.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use klamm_client::*;
use klamm_embedded::Cluster;
use klamm_exact::{Environment, Mirror, Promotion};
use klamm_harness::waiting::{PATIENCE, becomes, until_async};
use klamm_mirror::MirrorFile;
use klamm_protocol::messages::FetchRequest;
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use klamm_records::BatchHeader;

pub(crate) const PLANNED: Promotion = Promotion {
    force: false,
    reverse: false,
    timeout: PATIENCE,
};
pub(crate) const FORCED: Promotion = Promotion {
    force: true,
    ..PLANNED
};

pub(crate) struct Site {
    pub(crate) cluster: Cluster,
    pub(crate) admin: Admin,
}

/// Returns the mirrors from `a` to `b` and back, as a new process would have them.
pub(crate) fn mirrors(a: &Site, b: &Site, more: &[(&str, &str)]) -> Vec<Arc<Mirror>> {
    let settings = [
        ("clusters", "A, B"),
        ("A.bootstrap.servers", a.cluster.bootstrap_servers()),
        ("B.bootstrap.servers", b.cluster.bootstrap_servers()),
        ("A->B.enabled", "true"),
        ("refresh.topics.interval.seconds", "0"),
        ("refresh.groups.interval.seconds", "0"),
        ("sync.topic.configs.interval.seconds", "0"),
        ("sync.topic.acls.interval.seconds", "0"),
    ];
    let settings = settings
        .iter()
        .chain(more)
        .map(|(name, value)| (name.to_string(), value.to_string()));
    Mirror::of_file(
        &MirrorFile::new(settings.collect()).unwrap(),
        &Environment::default(),
    )
    .unwrap()
}

pub(crate) fn forward(a: &Site, b: &Site) -> Arc<Mirror> {
    mirrors(a, b, &[]).remove(0)
}

/// Runs mirrors until `work` is done, and then ends them as a crash would.
pub(crate) async fn mirroring<T>(mirrors: Vec<Arc<Mirror>>, work: impl Future<Output = T>) -> T {
    tokio::select! {
        done = Box::pin(work) => done,
        never = join_all(mirrors.iter().map(Mirror::run)) => match never[0] {},
    }
}

/// Waits until the copy has the source's offsets and batches.
pub(crate) async fn until_same(source: &Site, copy: &Site, topic: &str) {
    until_async("the copy has the log of its source", async || {
        let log = source.log(topic).await;
        log.is_some() && log == copy.log(topic).await
    })
    .await;
}

pub(crate) fn first(topic: &str) -> TopicPartition {
    TopicPartition::new(topic, 0)
}

/// Sends one batch, with a record for each word, whose first letter is its key.
pub(crate) async fn send(
    producer: &Producer,
    topic: &str,
    words: &str,
) -> Result<(), DeliveryError> {
    let mut deliveries = Vec::new();
    for word in words.split(' ') {
        let record = ProducerRecord::new(topic)
            .partition(0)
            .key(&word[..1])
            .value(word);
        deliveries.push(producer.send(record).await.unwrap());
    }
    join_all(deliveries)
        .await
        .into_iter()
        .try_for_each(|delivered| delivered.map(drop))
}

impl Site {
    pub(crate) fn start(nodes: usize, settings: &[(&str, &str)]) -> Self {
        let settings = [settings, &[("auto.create.topics.enable", "false")]].concat();
        let cluster = Cluster::start_with(nodes, &settings).unwrap();
        Self {
            admin: Admin::new(AdminConfig::new(cluster.bootstrap_servers()).unwrap()),
            cluster,
        }
    }

    pub(crate) fn pair() -> (Self, Self) {
        (Self::start(1, &[]), Self::start(1, &[]))
    }

    pub(crate) async fn create(&self, topic: &str, configs: &[(&str, &str)], words: &str) {
        let configs = configs
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect();
        let created = self
            .admin
            .create_topics(
                &[NewTopic {
                    configs,
                    ..NewTopic::new(topic)
                }],
                false,
            )
            .await;
        created.unwrap().remove(0).1.unwrap();
        self.write(topic, words).await.unwrap();
    }

    pub(crate) async fn set(
        &self,
        topic: &str,
        name: &str,
        change: ConfigChange,
    ) -> Result<(), Refusal> {
        let change = (
            ConfigResource::topic(topic),
            vec![AlterConfig {
                name: name.to_owned(),
                change,
            }],
        );
        self.admin
            .alter_configs(&[change], false)
            .await
            .unwrap()
            .remove(0)
            .1
    }

    pub(crate) async fn setting(&self, topic: &str, name: &str) -> Option<String> {
        let mut described = self
            .admin
            .describe_configs(&[ConfigResource::topic(topic)], false)
            .await
            .unwrap();
        described
            .remove(0)
            .1
            .ok()?
            .into_iter()
            .find(|entry| entry.name == name)?
            .value
    }

    pub(crate) async fn topics(&self) -> Vec<String> {
        self.admin
            .list_topics(false)
            .await
            .unwrap()
            .iter()
            .map(|topic| topic.name.to_string())
            .collect()
    }

    pub(crate) fn producer(&self, settings: &[(&str, &str)]) -> Producer {
        let servers = [("bootstrap.servers", self.cluster.bootstrap_servers())];
        Producer::new(ProducerConfig::from_properties([&servers, settings].concat()).unwrap())
            .unwrap()
    }

    /// Writes with a new idempotent producer.
    pub(crate) async fn write(&self, topic: &str, words: &str) -> Result<(), DeliveryError> {
        send(&self.producer(&[]), topic, words).await
    }

    /// Returns a producer whose transaction has written these words.
    pub(crate) async fn begin(&self, id: &str, topic: &str, words: &str) -> Producer {
        let producer = self.producer(&[
            ("transactional.id", id),
            ("transaction.timeout.ms", "900000"),
        ]);
        producer.init_transactions().await.unwrap();
        producer.begin_transaction().unwrap();
        send(&producer, topic, words).await.unwrap();
        producer
    }

    /// Returns the committed words of a topic's first partition, from a group's offset on.
    pub(crate) async fn read(&self, topic: &str, group: &str) -> String {
        let settings = [
            ("bootstrap.servers", self.cluster.bootstrap_servers()),
            ("group.id", group),
            ("enable.auto.commit", "false"),
            ("auto.offset.reset", "earliest"),
            ("isolation.level", "read_committed"),
            ("enable.partition.eof", "true"),
            ("fetch.max.wait.ms", "10"),
        ];
        let mut consumer =
            Consumer::new(ConsumerConfig::from_properties(settings).unwrap()).unwrap();
        consumer
            .assign([(first(topic), StartAt::Committed)])
            .unwrap();
        let mut words = Vec::new();
        while let Event::Records(records) = tokio::time::timeout(PATIENCE, consumer.next())
            .await
            .unwrap()
            .unwrap()
        {
            words.extend(
                records
                    .iter()
                    .map(|it| String::from_utf8_lossy(it.unwrap().value.unwrap()).into_owned()),
            );
        }
        words.join(" ")
    }

    /// Waits until a new group reads these words. Markers arrive some time after their commit.
    pub(crate) async fn until_read(&self, topic: &str, words: &str) {
        becomes(words.to_owned(), async || self.read(topic, "new").await).await;
    }

    pub(crate) async fn commit(&self, group: &str, topic: &str, offset: i64) {
        let offset = GroupOffset {
            offset,
            leader_epoch: Some(7),
            metadata: "note".to_owned(),
        };
        let committed = self
            .admin
            .alter_group_offsets(group, &BTreeMap::from([(first(topic), offset)]))
            .await;
        committed.unwrap().remove(0).1.unwrap();
    }

    pub(crate) async fn until_committed(
        &self,
        group: &str,
        topic: &str,
        offset: i64,
    ) -> GroupOffset {
        let committed = async || {
            self.admin
                .list_group_offsets(group, None)
                .await
                .unwrap()
                .remove(&first(topic))
        };
        becomes(Some(offset), async || committed().await.map(|it| it.offset)).await;
        committed().await.unwrap()
    }

    /// Returns the start and the end of a topic's first partition, and the headers of its batches with records,
    /// without leader epochs. A header's checksum covers its records.
    pub(crate) async fn log(&self, topic: &str) -> Option<(i64, i64, Vec<BatchHeader>)> {
        let described = self
            .admin
            .describe_topics([topic])
            .await
            .ok()?
            .remove(0)
            .1
            .ok()?;
        let leader = self
            .admin
            .connection(described.partitions[0].leader)
            .await
            .ok()?;
        let earliest = BTreeMap::from([(first(topic), OffsetSpec::Earliest)]);
        let start = self
            .admin
            .list_offsets(&earliest, IsolationLevel::ReadUncommitted)
            .await
            .ok()?
            .remove(0)
            .1
            .ok()?
            .offset?;
        let (mut fetch_offset, mut headers) = (start, Vec::new());
        loop {
            let partitions = vec![FetchPartition {
                fetch_offset,
                partition_max_bytes: 1 << 20,
                ..Default::default()
            }];
            let topics = vec![FetchTopic {
                topic_id: described.id,
                partitions,
                ..Default::default()
            }];
            let data = leader
                .call(&FetchRequest {
                    topics,
                    ..Default::default()
                })
                .await
                .ok()?
                .responses
                .pop()?
                .partitions
                .pop()?;
            data.error_code.check().ok()?;
            if fetch_offset >= data.high_watermark {
                return Some((start, fetch_offset, headers));
            }
            for batch in klamm_records::batches(data.records?.as_bytes()?) {
                // A truncation zeroes the pages of a response that is in flight.
                let header = BatchHeader {
                    partition_leader_epoch: -1,
                    ..*batch.ok()?.header()
                };
                fetch_offset = header.next_offset();
                headers.extend((header.count > 0).then_some(header));
            }
        }
    }
}
