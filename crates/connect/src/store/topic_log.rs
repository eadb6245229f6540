//! A compacted topic that is replayed from its start and then followed.

use std::collections::BTreeMap;

use klamm_client::{
    Admin, ConfigResource, Consumer, Delivery, Event, IsolationLevel, NewTopic, OffsetSpec, Producer,
    ProducerRecord, Records, StartAt, TopicPartition,
};
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::Entry;
use crate::clients::{Clients, OwnedProducer, ensure_topic};
use crate::limits::{REQUEST_TIMEOUT, RETRY_PAUSE};
use crate::{Background, Context, Error};

/// Takes the offset, key and value of each committed record.
pub(super) type Apply = Box<dyn FnMut(i64, &str, Value) + Send>;

type Positions = BTreeMap<TopicPartition, i64>;

pub(super) struct TopicLog {
    topic: String,
    admin: Admin,
    producer: OwnedProducer,
    positions: watch::Receiver<Positions>,
    _reader: Background,
}

impl TopicLog {
    /// Creates the topic if it is missing, and starts to read it.
    pub(super) async fn open(clients: Clients<'_>, new: NewTopic, apply: Apply) -> Result<Self, Error> {
        let topic = new.name.clone();
        let admin = clients.admin(&topic)?;
        let creates = clients.worker.config.get("internal.topics.automatic.creation.enable")?;
        if creates {
            ensure_topic(&admin, new).await?;
        }
        let count = partition_count(&admin, &topic, creates).await?;
        check_compacted(&admin, &topic).await?;
        let mut config = clients.consumer_config(&topic)?;
        config.group_id = None;
        config.isolation_level = IsolationLevel::ReadCommitted;
        config.enable_partition_eof = true;
        let consumer = Consumer::new(config).context("Failed to construct kafka consumer")?;
        let starts: Positions = (0..count).map(|index| (TopicPartition::new(&topic, index), 0)).collect();
        consumer.assign(starts.keys().map(|it| (it.clone(), StartAt::Earliest))).context(&topic)?;
        let (progress, positions) = watch::channel(starts);
        let producer = clients.producer(&topic, None).await?;
        let reader = Background::spawn(Box::pin(follow(consumer, apply, progress)));
        Ok(Self { topic, admin, producer, positions, _reader: reader })
    }

    pub(super) fn partition_count(&self) -> usize {
        self.positions.borrow().len()
    }

    /// Waits until all records written before this call are applied, which includes the end of open
    /// transactions.
    pub(super) async fn read_to_end(&self) -> Result<(), Error> {
        let failed = format!("Failed to read topic '{}' to its end", self.topic);
        let specs = self.positions.borrow().keys().map(|it| (it.clone(), OffsetSpec::Latest)).collect();
        let ends =
            self.admin.list_offsets(&specs, IsolationLevel::ReadUncommitted).await.retriable(&failed)?;
        let mut positions = self.positions.clone();
        for (partition, end) in ends {
            let end = end.retriable(&failed)?.offset;
            while positions.borrow_and_update().get(&partition).copied() < end {
                timeout(REQUEST_TIMEOUT, positions.changed()).await.retriable(&failed)?.context(&failed)?;
            }
        }
        Ok(())
    }

    /// Hands a record to `producer`, or to the log's own one.
    pub(super) async fn send(
        &self,
        producer: Option<&Producer>,
        (key, value): &Entry,
    ) -> Result<Delivery, Error> {
        let text = (!value.is_null()).then(|| value.to_string());
        let record =
            ProducerRecord { value: text.as_deref().map(str::as_bytes), ..ProducerRecord::new(&self.topic) };
        producer.unwrap_or(&self.producer).send(record.key(key)).await.context(self.write_failed())
    }

    /// Writes records and waits for their acknowledgement.
    pub(super) async fn write(&self, producer: Option<&Producer>, entries: &[Entry]) -> Result<(), Error> {
        let mut deliveries = Vec::new();
        for entry in entries {
            deliveries.push(self.send(producer, entry).await?);
        }
        producer.unwrap_or(&self.producer).flush().await;
        for delivery in deliveries {
            delivery.await.context(self.write_failed())?;
        }
        Ok(())
    }

    pub(super) async fn flush(&self) {
        self.producer.flush().await;
    }

    fn write_failed(&self) -> String {
        format!("Failed to write to topic '{}'", self.topic)
    }
}

/// A topic that was just created takes a moment to reach all brokers.
async fn partition_count(admin: &Admin, topic: &str, is_created: bool) -> Result<i32, Error> {
    let failed = format!("Topic '{topic}' cannot be read");
    for _ in 0..if is_created { 100 } else { 1 } {
        match admin.describe_topics([topic.to_owned()]).await.context(&failed)?.pop() {
            Some((_, Ok(found))) => return Ok(found.partitions.len() as i32),
            Some((_, Err(refusal))) if !refusal.code.is_retriable() => return Err(refusal).context(failed),
            _ => sleep(RETRY_PAUSE).await,
        }
    }
    Err(Error::config(format!("Topic '{topic}' does not exist; create it with cleanup.policy=compact")))
}

/// A worker that may not describe the topic's settings has to trust them.
async fn check_compacted(admin: &Admin, topic: &str) -> Result<(), Error> {
    let described = admin.describe_configs(&[ConfigResource::topic(topic)], false).await.unwrap_or_default();
    let mut entries = described.into_iter().flat_map(|(_, entries)| entries.unwrap_or_default());
    match entries.find(|entry| entry.name == "cleanup.policy").and_then(|entry| entry.value) {
        Some(policy) if policy != "compact" => Err(Error::config(format!(
            "Topic '{topic}' has cleanup.policy={policy}, so retention would delete Connect's state; set cleanup.policy=compact"
        ))),
        _ => Ok(()),
    }
}

async fn follow(mut consumer: Consumer, mut apply: Apply, progress: watch::Sender<Positions>) {
    loop {
        let read = match consumer.next().await {
            Ok(Event::Records(records)) => replay(&records, &mut apply),
            Ok(Event::EndOfPartition { partition, offset }) => Ok((partition, offset)),
            Ok(_) => continue,
            Err(error) => Err(Error::new(error.to_string())),
        };
        match read {
            Ok(position) => progress.send_modify(|positions| positions.extend([position])),
            Err(error) => {
                tracing::error!("an internal topic cannot be read, retrying: {error}");
                sleep(crate::limits::RETRY_PAUSE_MAX).await;
                for (partition, offset) in progress.borrow().iter() {
                    // Seeking fails only for a partition that is not assigned.
                    let _ = consumer.seek(partition, StartAt::Offset(*offset));
                }
            }
        }
    }
}

fn replay(records: &Records, apply: &mut Apply) -> Result<(TopicPartition, i64), Error> {
    for record in records {
        let record = record.context("a record is damaged")?;
        let key = String::from_utf8_lossy(record.key.unwrap_or_default());
        match record.value.map_or(Ok(Value::Null), serde_json::from_slice) {
            Ok(value) => apply(record.offset, &key, value),
            Err(error) => tracing::error!(
                "{}: skipping offset {}, which is not JSON: {error}",
                records.partition(),
                record.offset
            ),
        }
    }
    Ok((records.partition().clone(), records.next_offset()))
}
