//! The part `records` of a file: the first records of topics.
//!
//! A topic gets them only if it has never had a record. Its offsets say so, even after retention, so nothing else has
//! to be stored.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::{
    Admin, ErrorCode, Header, IsolationLevel, OffsetSpec, Producer, ProducerConfig, ProducerRecord,
    TopicPartition,
};
use klamm_operations::definitions::{Cluster, File, FirstRecord};
use klamm_registry::Serializer;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::terminal::count::counted;
use crate::terminal::failure::{Context, Failure, note};

/// The records for one topic.
pub(super) struct TopicRecords {
    topic: String,
    records: Vec<FirstRecord>,
    /// The subjects whose latest schemas encode the keys and the values.
    key_subject: Option<String>,
    value_subject: Option<String>,
}

/// The bytes of a record's key and value.
struct EncodedRecord {
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
}

/// Whether a topic's keys or values have one of these subjects.
pub(super) fn is_encoded(topic: &str, subjects: &BTreeSet<String>) -> bool {
    ["key", "value"]
        .iter()
        .any(|part| subject(topic, part, subjects).is_some())
}

fn subject(topic: &str, part: &str, subjects: &BTreeSet<String>) -> Option<String> {
    subjects.get(&format!("{topic}-{part}")).cloned()
}

/// Returns the topics that get their records.
pub(super) async fn plan(
    admin: &Admin,
    file: &File,
    subjects: &BTreeSet<String>,
    obstacles: &mut Vec<String>,
) -> Result<Vec<TopicRecords>, Failure> {
    let defined = file.definitions.topics.as_ref();
    let mut fillings = Vec::new();
    for (topic, records) in file.records.iter().flatten() {
        let is_defined = defined.is_some_and(|topics| topics.contains_key(topic));
        let count = records.len() as u64;
        let lacks_key = records.iter().any(|record| record.key.is_none());
        match offsets_used(admin, topic).await? {
            // The broker would take the other records, and the topic would then never get the rest.
            None | Some(0) if is_compacted(file, topic) && lacks_key => obstacles.push(format!(
                "topic {topic} is compacted, so each of its records needs a key"
            )),
            None if !is_defined => obstacles.push(format!(
                "topic {topic} has records in the file, but does not exist; add it to the topics section"
            )),
            None | Some(0) if count > 0 => fillings.push(TopicRecords {
                topic: topic.clone(),
                records: records.clone(),
                key_subject: subject(topic, "key", subjects),
                value_subject: subject(topic, "value", subjects),
            }),
            Some(used) if used < count => note(&format!(
                "topic {topic} has already received {}, so none of the file's {count} records is written; \
                 delete the topic to load them",
                counted(used, "record")
            )),
            // The file has no records for the topic, or an earlier run may have written them all.
            _ => {}
        }
    }
    Ok(fillings)
}

fn is_compacted(file: &File, topic: &str) -> bool {
    let topics = file.definitions.topics.as_ref();
    let policy = topics.and_then(|topics| topics.get(topic)?.settings.get("cleanup.policy"));
    policy.is_some_and(|policy| policy.contains("compact"))
}

/// `None` if the topic does not exist.
async fn partition_count(admin: &Admin, topic: &str) -> Result<Option<i32>, Failure> {
    let Some((_, described)) = admin.describe_topics([topic]).await?.pop() else {
        return Ok(None);
    };
    match described {
        Err(refusal) if refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => Ok(None),
        described => {
            let described = described.context(|| format!("topic {topic}"))?;
            Ok(Some(described.partitions.len() as i32))
        }
    }
}

/// Returns the sum of a topic's end offsets. `None` if it does not exist.
async fn offsets_used(admin: &Admin, topic: &str) -> Result<Option<u64>, Failure> {
    let Some(count) = partition_count(admin, topic).await? else {
        return Ok(None);
    };
    let ends = (0..count).map(|index| (TopicPartition::new(topic, index), OffsetSpec::Latest));
    let ends: BTreeMap<_, _> = ends.collect();

    let mut sum = 0;
    let listed = admin.list_offsets(&ends, IsolationLevel::ReadUncommitted);
    for (partition, end) in listed.await? {
        let end = end.context(|| partition.to_string())?;
        sum += end.offset.unwrap_or(0).unsigned_abs();
    }
    Ok(Some(sum))
}

/// Writes the records, and counts each topic in `made`.
pub(super) async fn write(
    cluster: Cluster<'_>,
    config: &ProducerConfig,
    fillings: &[TopicRecords],
    made: &mut usize,
) -> Result<(), Failure> {
    for filling in fillings {
        let what = || format!("the records of topic {}", filling.topic);
        // A topic that has one record gets no more, so all are checked before the first is sent.
        let encoded = filling.encode(cluster).await.context(what)?;
        let producer = Producer::new(config.clone()).context(what)?;
        producer.never_create(&filling.topic);
        filling.send(&producer, &encoded).await.context(what)?;
        *made += 1;
    }
    Ok(())
}

impl TopicRecords {
    pub(super) fn line(&self) -> String {
        let records = counted(self.records.len() as u64, "record");
        format!("+ {records} in topic {}", self.topic)
    }

    async fn encode(&self, cluster: Cluster<'_>) -> Result<Vec<EncodedRecord>, Failure> {
        let keys = serializer(cluster, self.key_subject.as_deref()).await?;
        let values = serializer(cluster, self.value_subject.as_deref()).await?;
        // A broker may not know the new topic yet. The producer then checks the partitions.
        let partitions = partition_count(cluster.admin, &self.topic).await?;

        let mut encoded = Vec::new();
        for (number, record) in (1..).zip(&self.records) {
            if let Some((index, count)) = record.partition.zip(partitions)
                && index >= count
            {
                return Err(Failure::new(format!(
                    "record {number} is for partition {index}, but the topic's last partition is {}",
                    count - 1
                )));
            }

            let key = bytes(record.key.as_deref(), keys.as_ref());
            let value = bytes(record.value.as_deref(), values.as_ref());
            encoded.push(EncodedRecord {
                key: key.context(|| format!("the key of record {number}"))?,
                value: value.context(|| format!("the value of record {number}"))?,
            });
        }
        Ok(encoded)
    }

    async fn send(&self, producer: &Producer, encoded: &[EncodedRecord]) -> Result<(), Failure> {
        let mut deliveries = Vec::new();
        for (number, (record, encoded)) in (1..).zip(self.records.iter().zip(encoded)) {
            let headers = record.headers.iter().map(|(name, value)| Header {
                key: name.as_bytes(),
                value: Some(value.as_bytes()),
            });
            let headers: Vec<_> = headers.collect();
            let sent = producer.send(ProducerRecord {
                partition: record.partition,
                key: encoded.key.as_deref(),
                value: encoded.value.as_deref(),
                headers: &headers,
                ..ProducerRecord::new(&self.topic)
            });
            deliveries.push(sent.await.context(|| format!("record {number}"))?);
        }

        for (number, delivery) in (1..).zip(deliveries) {
            delivery.await.context(|| format!("record {number}"))?;
        }
        Ok(())
    }
}

async fn serializer(
    cluster: Cluster<'_>,
    subject: Option<&str>,
) -> Result<Option<Serializer>, Failure> {
    let Some(subject) = subject else {
        return Ok(None);
    };
    let what = || format!("subject {subject}");
    let registry = cluster.registry.ok_or("no schema registry is specified");
    let registry = registry.context(what)?;

    let latest = registry.latest(subject).await.context(what)?;
    let serializer = Serializer::new(registry, &latest).await;
    serializer.map(Some).context(what)
}

/// With a schema, a text is read as JSON. One that is no JSON stands for a string.
fn bytes(text: Option<&str>, serializer: Option<&Serializer>) -> Result<Option<Vec<u8>>, Failure> {
    let Some((text, serializer)) = text.zip(serializer) else {
        return Ok(text.map(Vec::from));
    };

    let as_string = || serializer.serialize_json(&Value::from(text).to_string());
    let encoded = match serde_json::from_str::<&RawValue>(text) {
        // `7` may be meant as the string of a key. The first error says more if both fail.
        Ok(json) => serializer
            .serialize_json(json.get())
            .or_else(|error| as_string().map_err(|_| error)),
        Err(_) => as_string(),
    };
    encoded
        .map(Some)
        .map_err(|error| Failure::new(error.to_string()))
}
