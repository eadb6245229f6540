//! The topic of schemas: creates and checks it, replays it without end, and appends to it.

use std::time::Duration;

use klamm_client::{
    Admin, AdminError, ConfigResource, ConsumeError, Consumer, ConsumerConfig, DeliveryError, ErrorCode,
    Event, IsolationLevel, NewTopic, OffsetSpec, Outcomes, Producer, ProducerConfig, ProducerRecord, Records,
    SendError, StartAt, TopicPartition,
};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::ServerError;
use crate::api::Refusal;
use crate::{Config, Record, Registry};

const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Attempts to describe a topic that was just created.
const DESCRIBE_ATTEMPTS: usize = 100;

pub(super) struct Topic {
    name: String,
    producer: Producer,
    replayed: watch::Receiver<Replayed>,
}

#[derive(Clone)]
pub(super) struct Replayed {
    pub(super) registry: Registry,
    /// The number of applied records other than NOOP.
    pub(super) changes: usize,
    next_offset: i64,
}

impl Topic {
    pub(super) async fn open(config: &Config, tasks: &mut JoinSet<ServerError>) -> Result<Self, ServerError> {
        let name = config.topic.clone();
        let writing = [("acks", "all"), ("linger.ms", "0")];
        let producer = Producer::new(ProducerConfig::from_properties(config.client().chain(writing))?)?;
        let admin = producer.admin();
        let cluster = admin.describe_cluster(false).await?;
        let replicas = config.replication_factor.unwrap_or(cluster.brokers.len().clamp(1, 3) as i16);
        prepare(&admin, &name, replicas).await?;
        let reading = [
            ("allow.auto.create.topics", "false"),
            ("enable.partition.eof", "true"),
            ("auto.offset.reset", "none"),
        ];
        let consumer = Consumer::new(ConsumerConfig::from_properties(config.client().chain(reading))?)?;
        let registry = Registry::new(config.clone(), cluster.cluster_id);
        let (sender, replayed) = watch::channel(Replayed { registry, changes: 0, next_offset: 0 });
        let topic = name.clone();
        tasks.spawn(async move {
            let Err(problem) = replay(consumer, &topic, &sender).await;
            ServerError::Topic { topic, problem }
        });
        Ok(Self { name, producer, replayed })
    }

    pub(super) fn snapshot(&self) -> Replayed {
        self.replayed.borrow().clone()
    }

    /// Waits until all that is committed now has been applied. Never returns if the replay has ended.
    pub(super) async fn catch_up(&self) -> Result<(), AdminError> {
        let latest = [(TopicPartition::new(self.name.as_str(), 0), OffsetSpec::Latest)].into();
        let listed = self.producer.admin().list_offsets(&latest, IsolationLevel::ReadUncommitted).await?;
        if self.reach(only(&self.name, listed)?.offset.unwrap_or_default()).await.is_err() {
            std::future::pending().await
        }
        Ok(())
    }

    /// Appends records, and waits until they have been applied.
    pub(super) async fn append(&self, records: &[Record]) -> Result<(), Refusal> {
        let too_large = || Refusal::new(42209, "Register operation failed because schema is too large");
        let failed = |error: String| {
            Refusal::new(50001, format!("Error while writing to the topic {}: {error}", self.name))
        };
        let mut deliveries = Vec::new();
        for Record { key, value } in records {
            let record = ProducerRecord::new(&self.name).partition(0).key(key);
            let record = ProducerRecord { value: value.as_deref().map(str::as_bytes), ..record };
            deliveries.push(self.producer.send(record).await.map_err(|error| match error {
                SendError::TooLarge { .. } => too_large(),
                error => failed(error.to_string()),
            })?);
        }
        for delivery in deliveries {
            match delivery.await.map(|delivered| delivered.offset) {
                Ok(Some(offset)) => self.reach(offset + 1).await.map_err(failed)?,
                Ok(None) => self.catch_up().await.map_err(|error| failed(error.to_string()))?,
                Err(DeliveryError::Refused { code: ErrorCode::MESSAGE_TOO_LARGE, .. }) => {
                    return Err(too_large());
                }
                Err(error) => return Err(failed(error.to_string())),
            }
        }
        Ok(())
    }

    async fn reach(&self, offset: i64) -> Result<(), String> {
        let reached =
            self.replayed.clone().wait_for(|replayed| replayed.next_offset >= offset).await.map(drop);
        reached.map_err(|_| "the node is stopping".to_owned())
    }
}

/// Creates the topic if it is missing, and refuses one that would lose or reorder schemas.
async fn prepare(admin: &Admin, name: &str, replicas: i16) -> Result<(), ServerError> {
    let mut layout = describe(admin, name).await;
    if has_code(&layout, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) {
        let configs = [("cleanup.policy".to_owned(), "compact".to_owned())].into();
        let topic = NewTopic {
            partitions: Some(1),
            replication_factor: Some(replicas),
            configs,
            ..NewTopic::new(name)
        };
        let created = only(name, admin.create_topics(&[topic], false).await?);
        if !has_code(&created, ErrorCode::TOPIC_ALREADY_EXISTS) {
            created?;
        }
        for _ in 0..DESCRIBE_ATTEMPTS {
            layout = describe(admin, name).await;
            if !matches!(layout, Err(AdminError::Refused { .. })) {
                break;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
    let problem = match layout? {
        (1, policy) if policy == "compact" => return Ok(()),
        (1, policy) => format!("cleanup.policy is {policy}, which would delete schemas; set it to compact"),
        (partitions, _) => format!("it has {partitions} partitions and must have one"),
    };
    Err(ServerError::Topic { topic: name.to_owned(), problem })
}

/// Returns the number of partitions and the cleanup policy.
async fn describe(admin: &Admin, name: &str) -> Result<(usize, String), AdminError> {
    let partitions = only(name, admin.describe_topics([name]).await?)?.partitions.len();
    let entries = only(name, admin.describe_configs(&[ConfigResource::topic(name)], false).await?)?;
    let policy =
        entries.into_iter().find(|entry| entry.name == "cleanup.policy").and_then(|entry| entry.value);
    Ok((partitions, policy.unwrap_or_default()))
}

fn only<K, T>(topic: &str, mut outcomes: Outcomes<K, T>) -> Result<T, AdminError> {
    let unanswered = klamm_client::Refusal { code: ErrorCode::UNKNOWN_SERVER_ERROR, message: None };
    let outcome = outcomes.pop().map_or(Err(unanswered), |(_, outcome)| outcome);
    outcome.map_err(|refusal| AdminError::Refused { what: topic.to_owned(), refusal })
}

fn has_code<T>(result: &Result<T, AdminError>, code: ErrorCode) -> bool {
    matches!(result, Err(AdminError::Refused { refusal, .. }) if refusal.code == code)
}

async fn replay(
    mut consumer: Consumer,
    topic: &str,
    sender: &watch::Sender<Replayed>,
) -> Result<std::convert::Infallible, String> {
    consumer
        .assign([(TopicPartition::new(topic, 0), StartAt::Earliest)])
        .map_err(|error| error.to_string())?;
    let mut replayed = sender.borrow().clone();
    loop {
        match consumer.next().await {
            Ok(Event::Records(records)) => replayed.apply(&records)?,
            Ok(Event::EndOfPartition { offset, .. }) => replayed.next_offset = offset,
            Ok(_) => {}
            Err(ConsumeError::Request(error)) => {
                tracing::warn!("the schema registry cannot read {topic}, and keeps trying: {error}");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            Err(error) => return Err(error.to_string()),
        }
        sender.send_replace(replayed.clone());
    }
}

impl Replayed {
    fn apply(&mut self, records: &Records) -> Result<(), String> {
        for record in records {
            let record = record.map_err(|error| format!("after offset {}: {error}", self.next_offset))?;
            let key = record.key.unwrap_or_default();
            let applied = self.registry.apply(key, record.value, record.timestamp);
            applied.map_err(|error| format!("at offset {}: {error}", record.offset))?;
            self.changes += usize::from(!key.starts_with(br#"{"keytype":"NOOP""#));
        }
        self.next_offset = records.next_offset();
        Ok(())
    }
}
