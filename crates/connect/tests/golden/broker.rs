//! A broker in the test's own process, and access to its topics.

use klamm_client::{
    Admin, AdminConfig, Consumer, ConsumerConfig, Event, Header, IsolationLevel, Producer,
    ProducerConfig, ProducerRecord, StartAt, TopicPartition,
};
use klamm_connect::config::Settings;
use serde_json::{Value, json};

pub(crate) struct Broker {
    pub(crate) address: String,
    pub(crate) admin: Admin,
    /// Holds the test's files.
    pub(crate) folder: tempfile::TempDir,
    _server: klamm_embedded::Broker,
}

impl Broker {
    pub(crate) async fn start() -> Self {
        let _ = tracing_subscriber::fmt()
            .with_max_level(tracing::Level::WARN)
            .with_ansi(false)
            .with_test_writer()
            .try_init();
        let folder = tempfile::tempdir().unwrap();
        let server = klamm_embedded::Broker::start();
        let address = server.bootstrap_servers().to_owned();
        Self {
            admin: Admin::new(AdminConfig::new(&address).unwrap()),
            address,
            folder,
            _server: server,
        }
    }

    /// Returns the settings of a quick worker on a free port, and these.
    pub(crate) fn worker_settings(&self, more: &[(&str, &str)]) -> Settings {
        let own = [
            ("bootstrap.servers", &*self.address),
            ("listeners", "http://127.0.0.1:0"),
            ("offset.storage.file.filename", &self.path("sa.offsets")),
            ("offset.flush.interval.ms", "200"),
            ("session.timeout.ms", "6000"),
            ("heartbeat.interval.ms", "300"),
            ("consumer.heartbeat.interval.ms", "300"),
            ("task.shutdown.graceful.timeout.ms", "30000"),
            ("klamm.restart.backoff.ms", "10"),
        ];
        settings(&[&own, more].concat())
    }

    pub(crate) fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.folder.path().display())
    }

    /// Writes records that are given in the notation of the recordings.
    pub(crate) async fn produce(&self, topic: &str, records: &Value) {
        fn bytes(text: &Value) -> Option<&[u8]> {
            text.as_str().map(str::as_bytes)
        }
        let producer = Producer::new(ProducerConfig::new(&self.address).unwrap()).unwrap();
        for record in items(records) {
            let headers: Vec<_> = items(&record["headers"])
                .iter()
                .map(|it| Header {
                    key: bytes(&it["key"]).unwrap(),
                    value: bytes(&it["value"]),
                })
                .collect();
            let partition = Some(record["partition"].as_i64().unwrap_or(0) as i32);
            let (key, value, timestamp_ms) = (
                bytes(&record["key"]),
                bytes(&record["value"]),
                record["timestamp"].as_i64(),
            );
            producer
                .send(ProducerRecord {
                    topic,
                    partition,
                    timestamp_ms,
                    key,
                    value,
                    headers: &headers,
                })
                .await
                .unwrap()
                .await
                .unwrap();
        }
    }

    /// Returns a topic's committed records in the notation of the recordings.
    pub(crate) async fn read(&self, topic: &str) -> Vec<Value> {
        let config = ConsumerConfig {
            enable_partition_eof: true,
            fetch_max_wait_ms: 10,
            isolation_level: IsolationLevel::ReadCommitted,
            ..ConsumerConfig::new(&self.address).unwrap()
        };
        let mut consumer = Consumer::new(config).unwrap();
        let mut open: Vec<_> = (0..consumer
            .topic(topic)
            .await
            .map_or(0, |it| it.partitions.len() as i32))
            .collect();
        consumer
            .assign(
                open.iter()
                    .map(|index| (TopicPartition::new(topic, *index), StartAt::Offset(0))),
            )
            .unwrap();
        let mut all = Vec::new();
        while !open.is_empty() {
            match consumer.next().await.unwrap() {
                Event::Records(batch) => all.extend(
                    batch
                        .iter()
                        .map(|it| notation(batch.partition().partition, it.unwrap())),
                ),
                Event::EndOfPartition { partition, .. } => {
                    open.retain(|index| *index != partition.partition)
                }
                _ => {}
            }
        }
        all
    }
}

fn notation(partition: i32, record: klamm_client::Record<'_>) -> Value {
    let text = |bytes: Option<&[u8]>| json!(bytes.map(String::from_utf8_lossy));
    let headers: Value = record
        .headers
        .map(|it| json!({ "key": it.key_str(), "value": text(it.value) }))
        .collect();
    json!({
        "partition": partition, "offset": record.offset, "timestamp": record.timestamp, "headers": headers,
        "key": text(record.key), "key_hex": record.key.map(hex),
        "value": text(record.value), "value_hex": record.value.map(hex),
    })
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

pub(crate) fn settings(pairs: &[(&str, &str)]) -> Settings {
    pairs
        .iter()
        .map(|(name, value)| (name.to_string(), value.to_string()))
        .collect()
}
