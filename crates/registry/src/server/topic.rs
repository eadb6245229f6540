//! The topic of schemas: creates and checks it, replays it without end, and appends to it.

use std::time::Duration;

use klamm_client::{
    Admin, AdminError, CompactedLog, CompactedLogError, ConsumerConfig, DeliveryError, ErrorCode,
    LogProgress, NewTopic, Producer, ProducerConfig, ProducerRecord, SendError, TopicPartition,
};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::ServerError;
use crate::api::Refusal;
use crate::limits::{NEW_TOPIC_PAUSE, NEW_TOPIC_RETRIES_MAX};
use crate::{Config, Record, Registry};

pub(super) struct Topic {
    name: String,
    producer: Producer,
    replayed: watch::Receiver<ReplayState>,
    progress: LogProgress,
}

#[derive(Clone)]
pub(super) struct ReplayState {
    pub(super) registry: Registry,
    /// The number of applied records other than NOOP.
    pub(super) changes: usize,
}

impl Topic {
    /// Prepares the topic, and spawns its replay into `tasks`. That task publishes the state after each batch, and ends
    /// only with an error.
    pub(super) async fn open(
        config: &Config,
        tasks: &mut JoinSet<ServerError>,
    ) -> Result<Self, ServerError> {
        let name = config.topic.clone();
        let writing = [("acks", "all"), ("linger.ms", "0")];
        let mut writing = ProducerConfig::from_properties(config.client().chain(writing))?;
        config.add_secrets(&mut writing.client);
        let producer = Producer::new(writing)?;
        // A topic that a write creates would have the brokers' defaults, whose retention deletes schemas.
        producer.never_create(&name);

        let admin = producer.admin();
        let cluster = admin.describe_cluster(/* include_fenced */ false).await?;
        let layout = NewTopic {
            partitions: Some(1),
            replication_factor: config.replication_factor,
            ..NewTopic::new(&name)
        };
        prepare(&admin, &layout).await?;

        // A reset of the offset would silently skip or repeat records, so the replay fails instead.
        let mut reading = ConsumerConfig::from_properties(
            config.client().chain([("auto.offset.reset", "none")]),
        )?;
        config.add_secrets(&mut reading.client);
        let mut log = CompactedLog::new(reading, &name)?;
        log.limit_decompressed_bytes(crate::limits::REPLAYED_BATCH_BYTES_MAX);
        let mut state = ReplayState {
            registry: Registry::new(config.clone(), cluster.cluster_id),
            changes: 0,
        };

        let (sender, replayed) = watch::channel(state.clone());
        let topic = name.clone();
        let progress = log.progress();
        tasks.spawn(async move {
            let mut replay = |_: &TopicPartition, records: &[klamm_client::Record<'_>]| {
                state.apply(records)?;
                sender.send_replace(state.clone());
                Ok::<(), String>(())
            };
            ServerError::Topic {
                topic,
                problem: log
                    .follow(/* partitions */ 1, &mut replay)
                    .await
                    .to_string(),
            }
        });

        Ok(Self {
            name,
            producer,
            replayed,
            progress,
        })
    }

    pub(super) fn snapshot(&self) -> ReplayState {
        self.replayed.borrow().clone()
    }

    /// Waits until all that is committed now has been applied. Never returns if the replay has ended.
    pub(super) async fn catch_up(&self) -> Result<(), AdminError> {
        match self
            .progress
            .catch_up(&self.producer.admin(), &self.name, 1, Duration::MAX)
            .await
        {
            Ok(()) => Ok(()),
            Err(CompactedLogError::Admin(error)) => Err(error),
            Err(_) => std::future::pending().await,
        }
    }

    /// Appends records, and waits until they have been applied.
    pub(super) async fn append(&self, records: &[Record]) -> Result<(), Refusal> {
        // The numbers are Confluent's error codes.
        let too_large = || {
            Refusal::new(
                42209,
                "Register operation failed because schema is too large",
            )
        };
        let failed = |error: String| {
            Refusal::new(
                50001,
                format!("Error while writing to the topic {}: {error}", self.name),
            )
        };

        let mut deliveries = Vec::new();
        for Record { key, value } in records {
            let record = ProducerRecord::new(&self.name).partition(0).key(key);
            let record = ProducerRecord {
                value: value.as_deref().map(str::as_bytes),
                ..record
            };
            deliveries.push(
                self.producer
                    .send(record)
                    .await
                    .map_err(|error| match error {
                        SendError::TooLarge { .. } => too_large(),
                        error => failed(error.to_string()),
                    })?,
            );
        }

        for delivery in deliveries {
            match delivery.await.map(|delivered| delivered.offset) {
                Ok(Some(offset)) => self.reach(offset + 1).await.map_err(failed)?,
                // The offset is unknown after a retry whose original the broker no longer remembers.
                Ok(None) => self
                    .catch_up()
                    .await
                    .map_err(|error| failed(error.to_string()))?,
                Err(DeliveryError::Refused {
                    code: ErrorCode::MESSAGE_TOO_LARGE,
                    ..
                }) => {
                    return Err(too_large());
                }
                Err(error) => return Err(failed(error.to_string())),
            }
        }
        Ok(())
    }

    async fn reach(&self, offset: i64) -> Result<(), String> {
        let reached = self
            .progress
            .reach(&TopicPartition::new(&self.name, 0), offset, Duration::MAX)
            .await;
        reached.map_err(|_| "the node is stopping".to_owned())
    }
}

/// Creates the topic if it is missing, and refuses one that would lose or reorder schemas.
async fn prepare(admin: &Admin, topic: &NewTopic) -> Result<(), ServerError> {
    let unusable = |problem| ServerError::Topic {
        topic: topic.name.clone(),
        problem,
    };
    let mut retries = 0;
    let checked = loop {
        // This returns the number of partitions. A topic that existed already may have any cleanup policy.
        let checked = match admin.ensure_compacted_topic(topic).await {
            Ok(1) => admin.check_compacted(&topic.name).await,
            Ok(partitions) => {
                return Err(unusable(format!(
                    "it has {partitions} partitions and must have one"
                )));
            }
            Err(error) => Err(error),
        };

        // Any broker may be asked for the settings, also one that has not heard of the new topic yet.
        let is_unknown = matches!(&checked, Err(CompactedLogError::Admin(AdminError::Refused { refusal, .. }))
            if refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        if !is_unknown || retries == NEW_TOPIC_RETRIES_MAX {
            break checked;
        }
        retries += 1;
        tokio::time::sleep(NEW_TOPIC_PAUSE).await;
    };

    checked.map_err(|error| match error {
        CompactedLogError::Admin(error) => error.into(),
        CompactedLogError::NotCreated(refusal) => AdminError::Refused {
            what: topic.name.clone(),
            refusal,
        }
        .into(),
        CompactedLogError::NotCompacted(policy) => unusable(format!(
            "cleanup.policy is {policy}, which would delete schemas; set it to compact"
        )),
        error => unusable(error.to_string()),
    })
}

impl ReplayState {
    fn apply(&mut self, records: &[klamm_client::Record<'_>]) -> Result<(), String> {
        for record in records {
            let key = record.key.unwrap_or_default();
            let applied = self.registry.apply(key, record.value, record.timestamp);
            applied.map_err(|error| format!("at offset {}: {error}", record.offset))?;
            self.changes += usize::from(!key.starts_with(br#"{"keytype":"NOOP""#));
        }
        Ok(())
    }
}
