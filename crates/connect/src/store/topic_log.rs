//! A compacted topic that is replayed from its start and then followed.

use klamm_client::{
    Admin, CompactedLog, CompactedLogError, Delivery, IsolationLevel, LogProgress, NewTopic,
    Producer, ProducerRecord, Record, TopicPartition,
};
use serde_json::Value;
use tokio::time::sleep;

use super::StoreRecord;
use crate::clients::{Clients, OwnedProducer, broker_error};
use crate::limits::{REQUEST_TIMEOUT, RETRY_PAUSE_MAX};
use crate::{Background, Context, Error};

/// Takes the offset, key and value of each committed record.
pub(super) type Apply = Box<dyn FnMut(i64, &str, Value) + Send>;

pub(super) struct TopicLog {
    topic: String,
    partitions: usize,
    admin: Admin,
    producer: OwnedProducer,
    progress: LogProgress,
    _reader: Background,
}

impl TopicLog {
    /// Creates the topic if it is missing, and starts to read it.
    pub(super) async fn open(
        clients: Clients<'_>,
        new: NewTopic,
        apply: Apply,
    ) -> Result<Self, Error> {
        let topic = new.name.clone();
        let client_id = topic.as_str();
        let admin = clients.admin(client_id)?;
        let creates = clients
            .worker
            .config
            .get("internal.topics.automatic.creation.enable")?;
        let partitions = prepare(&admin, &new, creates)
            .await
            .map_err(|error| unusable(&topic, error))?;

        let mut config = clients.consumer_config(client_id)?;
        // With exactly-once, offsets and configs are written in transactions, and aborted ones must not apply.
        config.isolation_level = IsolationLevel::ReadCommitted;
        let log =
            CompactedLog::new(config, &topic).context("Failed to construct kafka consumer")?;
        // The log moves into the reader's task. `read_to_end` watches it through this handle.
        let progress = log.progress();
        let transactional_id = None;
        let producer = clients.producer(client_id, transactional_id).await?;
        let reader = Background::spawn(Box::pin(follow(log, partitions, apply)));

        Ok(Self {
            topic,
            partitions,
            admin,
            producer,
            progress,
            _reader: reader,
        })
    }

    pub(super) fn partition_count(&self) -> usize {
        self.partitions
    }

    /// Waits until all records written before this call are applied, which includes the end of open
    /// transactions.
    pub(super) async fn read_to_end(&self) -> Result<(), Error> {
        let failed = format!("Failed to read topic '{}' to its end", self.topic);
        match self
            .progress
            .catch_up(&self.admin, &self.topic, self.partitions, REQUEST_TIMEOUT)
            .await
        {
            passing @ Err(CompactedLogError::Admin(_) | CompactedLogError::TimedOut(_)) => {
                passing.retriable(&failed)
            }
            result => result.context(&failed),
        }
    }

    /// Hands a record to `producer`, or to the log's own one.
    pub(super) async fn send(
        &self,
        producer: Option<&Producer>,
        (key, value): &StoreRecord,
    ) -> Result<Delivery, Error> {
        let text = (!value.is_null()).then(|| value.to_string());
        let record = ProducerRecord {
            value: text.as_deref().map(str::as_bytes),
            ..ProducerRecord::new(&self.topic)
        };

        // A topic that was deleted would come back without compaction, and no worker would start with it.
        let producer = producer.unwrap_or(&self.producer);
        producer.never_create(&self.topic);
        producer
            .send(record.key(key))
            .await
            .context(self.write_failed())
    }

    /// Writes records and waits for their acknowledgement.
    pub(super) async fn write(
        &self,
        producer: Option<&Producer>,
        entries: &[StoreRecord],
    ) -> Result<(), Error> {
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

/// Returns the number of partitions.
async fn prepare(
    admin: &Admin,
    topic: &NewTopic,
    creates: bool,
) -> Result<usize, CompactedLogError> {
    let partitions = if creates {
        admin.ensure_compacted_topic(topic).await?
    } else {
        admin.find_compacted_topic(&topic.name).await?
    };
    match admin.check_compacted(&topic.name).await {
        // A worker that may not describe the topic's settings has to trust them.
        Ok(()) | Err(CompactedLogError::Admin(_)) => Ok(partitions),
        Err(error) => Err(error),
    }
}

fn unusable(topic: &str, error: CompactedLogError) -> Error {
    match error {
        CompactedLogError::Missing => Error::config(format!(
            "Topic '{topic}' does not exist; create it with cleanup.policy=compact"
        )),
        CompactedLogError::NotCompacted(policy) => Error::config(format!(
            "Topic '{topic}' has cleanup.policy={policy}, so retention would delete Connect's state; set cleanup.policy=compact"
        )),
        CompactedLogError::NotCreated(refusal) => {
            let message = refusal.message.unwrap_or_else(|| refusal.code.to_string());
            Error::new(format!("Unable to create topic(s) '{topic}': {message}"))
                .caused_by(broker_error(refusal.code, message))
        }
        error => Error::new(format!("Topic '{topic}' cannot be read: {error}")),
    }
}

/// Applies the topic's records for ever. A tombstone arrives as JSON's null, and a missing key as an empty one.
async fn follow(mut log: CompactedLog, partitions: usize, mut apply: Apply) {
    let mut replay = |partition: &TopicPartition, records: &[Record<'_>]| {
        for Record {
            key, value, offset, ..
        } in records
        {
            match value.map_or(Ok(Value::Null), serde_json::from_slice) {
                Ok(value) => apply(
                    *offset,
                    &String::from_utf8_lossy(key.unwrap_or_default()),
                    value,
                ),
                Err(error) => {
                    tracing::error!(
                        "{partition}: skipping offset {offset}, which is not JSON: {error}"
                    )
                }
            }
        }
        Ok(())
    };

    loop {
        let error = log.follow(partitions, &mut replay).await;
        // Nothing after a damaged batch is applied, and readers of the store get the reason
        // meanwhile. The damage may affect only one answer or one replica, so the batch is fetched
        // again.
        tracing::error!("an internal topic cannot be read, retrying: {error}");
        sleep(RETRY_PAUSE_MAX).await;
    }
}
