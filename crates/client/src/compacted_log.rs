//! A compacted topic as the store of a program's state: created, checked, and replayed from its start.
//!
//! Invariants:
//! - A batch is applied whole or not at all, and counts as read only after it was applied.
//! - Nothing behind a damaged batch is applied: a state without that batch would be wrong unnoticed.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::erased::erased;
use crate::{
    Admin, AdminError, ConfigError, ConfigResource, ConsumeError, Consumer, ConsumerConfig,
    ErrorCode, Event, IsolationLevel, NewTopic, OffsetSpec, Outcomes, Record, Records, Refusal,
    StartAt, TopicPartition,
};

/// How long a new topic may take to reach all brokers.
const NEW_TOPIC_PATIENCE: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const CLEANUP_POLICY: &str = "cleanup.policy";

type Offsets = BTreeMap<TopicPartition, i64>;
type Apply<'a> = &'a mut (dyn FnMut(&TopicPartition, &[Record<'_>]) -> Result<(), String> + Send);

/// The reader of a compacted topic.
///
/// [`CompactedLog::read_to_end`] applies what is new when it is called. [`CompactedLog::follow`] applies
/// records as they come, and a [`LogProgress`] lets other tasks wait for it.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use klamm_client::{CompactedLog, ConsumerConfig};
///
/// let mut prices = std::collections::BTreeMap::new();
/// let mut log = CompactedLog::new(ConsumerConfig::new("localhost:9092")?, "prices")?;
/// log.read_to_end(&mut |_, records| {
///     for record in records {
///         let key = record.key.unwrap_or_default().to_vec();
///         match record.value {
///             Some(value) => prices.insert(key, value.to_vec()),
///             None => prices.remove(&key),
///         };
///     }
///     Ok(())
/// })
/// .await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct CompactedLog {
    topic: String,
    consumer: Consumer,
    isolation: IsolationLevel,
    patience: Duration,
    records_max: i64,
    progress: watch::Sender<Progress>,
}

#[derive(Debug, Default)]
struct Progress {
    /// The offset behind the last applied batch of each partition that has one.
    positions: Offsets,
    /// Why the last call of `follow` has ended, if a batch was the cause.
    failure: Option<CompactedLogError>,
}

/// How far a [`CompactedLog`] has been applied.
#[derive(Debug, Clone)]
pub struct LogProgress(watch::Receiver<Progress>);

/// Why a compacted topic cannot be prepared or read. The caller knows the topic's name, and adds it.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum CompactedLogError {
    /// The topic does not exist.
    #[error("it does not exist; create it with cleanup.policy=compact")]
    Missing,
    /// The cluster refuses to create the topic.
    #[error("it cannot be created: {0}")]
    NotCreated(Refusal),
    /// The topic has this other `cleanup.policy`.
    #[error(
        "cleanup.policy is {0}, so retention would delete records that are still needed; set it to compact"
    )]
    NotCompacted(String),
    /// A batch cannot be decoded.
    #[error(
        "the batch at offset {offset} of {partition} is damaged, so later records cannot be read: {reason}"
    )]
    #[non_exhaustive]
    Damaged {
        /// The partition.
        partition: TopicPartition,
        /// The offset at which the batch was to be read.
        offset: i64,
        /// What is wrong with it.
        reason: String,
    },
    /// The caller's function has refused a batch, with this message.
    #[error("{0}")]
    NotApplied(String),
    /// No record was applied for this long, though the topic has more.
    #[error("no record arrived for {0:?}")]
    TimedOut(Duration),
    /// The [`CompactedLog`] was dropped.
    #[error("its reader has stopped")]
    Stopped,
    /// The topic or its offsets cannot be looked up.
    #[error(transparent)]
    Admin(#[from] AdminError),
    /// The topic cannot be fetched.
    #[error(transparent)]
    Consume(#[from] ConsumeError),
}

impl CompactedLogError {
    /// Returns whether a batch is the cause. No reader gets past it until it is read intact and
    /// applied.
    fn is_of_content(&self) -> bool {
        matches!(self, Self::Damaged { .. } | Self::NotApplied(_))
    }
}

erased!(
    /// Topics for a [`CompactedLog`].
    impl Admin {
        /// Creates a compacted topic unless the name is taken, and returns its number of partitions. Without
        /// a replication factor it gets one replica on each broker, up to three.
        pub async fn ensure_compacted_topic(
            &self,
            topic: &NewTopic,
        ) -> Result<usize, CompactedLogError> {
            if let Some(count) = partition_count(self, &topic.name).await? {
                return Ok(count);
            }

            create(self, topic.clone()).await?;
            for _ in 0..NEW_TOPIC_PATIENCE.as_millis() / RETRY_PAUSE.as_millis() {
                match partition_count(self, &topic.name).await {
                    Ok(Some(count)) => return Ok(count),
                    Err(AdminError::Refused { refusal, .. }) if refusal.code.is_retriable() => {}
                    Err(error) => return Err(error.into()),
                    Ok(None) => {}
                }
                sleep(RETRY_PAUSE).await;
            }
            Err(CompactedLogError::Missing)
        }

        /// Returns the number of partitions of a compacted topic that another program has to
        /// create.
        pub async fn find_compacted_topic(&self, topic: &str) -> Result<usize, CompactedLogError> {
            partition_count(self, topic)
                .await?
                .ok_or(CompactedLogError::Missing)
        }

        /// Refuses a topic from which retention deletes records. Needs the right to describe its settings.
        pub async fn check_compacted(&self, topic: &str) -> Result<(), CompactedLogError> {
            let entries = only(
                topic,
                self.describe_configs(
                    &[ConfigResource::topic(topic)],
                    /* include_documentation */ false,
                )
                .await?,
            )?;
            match entries
                .into_iter()
                .find(|entry| entry.name == CLEANUP_POLICY)
                .and_then(|entry| entry.value)
            {
                Some(policy) if policy != "compact" => Err(CompactedLogError::NotCompacted(policy)),
                _ => Ok(()),
            }
        }
    }
);

impl CompactedLog {
    /// Returns a reader that has read nothing. It joins no group. `config` chooses the isolation level, and
    /// what happens when a position is out of range.
    pub fn new(mut config: ConsumerConfig, topic: &str) -> Result<Self, ConfigError> {
        config.group_id = None;
        config.group_instance_id = None;
        config.enable_partition_eof = true;
        config.allow_auto_create_topics = false;

        Ok(Self {
            topic: topic.to_owned(),
            isolation: config.isolation_level,
            patience: Duration::from_millis(config.client.default_api_timeout_ms),
            consumer: Consumer::new(config)?,
            records_max: i64::MAX,
            progress: watch::Sender::default(),
        })
    }

    /// Makes [`CompactedLog::read_to_end`] skip all but the last `count` offsets of each partition.
    pub fn limit_to_last(&mut self, count: i64) {
        self.records_max = count.max(0);
    }

    /// Makes a compressed batch that takes more memory than this count as damaged. The default is 1 GiB.
    pub fn limit_decompressed_bytes(&mut self, bytes_max: usize) {
        self.consumer.limit_decompressed_bytes(bytes_max);
    }

    /// Returns a handle with which other tasks wait for this reader.
    pub fn progress(&self) -> LogProgress {
        LogProgress(self.progress.subscribe())
    }

    /// Applies the batches that are new since the last call, and fetches nothing afterwards. A missing topic
    /// counts as empty. Each batch may take `default.api.timeout.ms` to arrive.
    pub async fn read_to_end(&mut self, apply: Apply<'_>) -> Result<(), CompactedLogError> {
        let outcome = self.read_news(apply).await;
        self.consumer.unsubscribe();
        outcome
    }

    /// Applies the batches of the first `partitions` partitions as they come, and returns only when
    /// that fails. It waits for brokers that are unreachable. Another call continues behind the
    /// last applied batch.
    pub async fn follow(&mut self, partitions: usize, apply: Apply<'_>) -> CompactedLogError {
        let Err(error) = self.read_for_ever(partitions, apply).await;
        self.consumer.unsubscribe();
        if error.is_of_content() {
            self.progress
                .send_modify(|progress| progress.failure = Some(error.clone()));
        }
        error
    }

    /// Applies the batches from the positions up to the ends that the partitions have now.
    async fn read_news(&mut self, apply: Apply<'_>) -> Result<(), CompactedLogError> {
        let admin = self.consumer.admin();
        let Some(count) = partition_count(&admin, &self.topic).await? else {
            return Ok(());
        };

        let mut ends = ends(&admin, &self.topic, count, self.isolation).await?;

        let mut starts = Vec::new();
        self.progress.send_modify(|progress| {
            for (partition, &end) in &ends {
                let position = progress.positions.entry(partition.clone()).or_default();
                // A position past the end belongs to an earlier topic of this name.
                if *position > end {
                    *position = 0;
                }
                // After `limit_to_last`, all but the last `records_max` offsets are skipped.
                *position = (*position).max(end - self.records_max);

                if *position < end {
                    // The log may no longer start at offset 0.
                    let start = if *position == 0 {
                        StartAt::Earliest
                    } else {
                        StartAt::Offset(*position)
                    };
                    starts.push((partition.clone(), start));
                }
            }
            ends.retain(|partition, end| !progress.has_reached(partition, *end));
        });

        self.consumer.assign(starts)?;
        while !ends.is_empty() {
            let event = timeout(self.patience, self.consumer.next()).await;
            self.take(
                event.map_err(|_| CompactedLogError::TimedOut(self.patience))?,
                apply,
            )?;
            let progress = self.progress.borrow();
            ends.retain(|partition, end| !progress.has_reached(partition, *end));
        }
        Ok(())
    }

    async fn read_for_ever(
        &mut self,
        count: usize,
        apply: Apply<'_>,
    ) -> Result<Infallible, CompactedLogError> {
        self.progress
            .send_modify(|progress| progress.failure = None);
        self.consumer
            .assign(partitions(&self.topic, count).map(|partition| {
                let position = self.progress.borrow().positions.get(&partition).copied();
                (
                    partition,
                    position.map_or(StartAt::Earliest, StartAt::Offset),
                )
            }))?;

        loop {
            match self.consumer.next().await {
                Err(ConsumeError::Request(error)) => {
                    tracing::warn!("topic {} cannot be read; trying again: {error}", self.topic);
                    sleep(RETRY_PAUSE).await;
                }
                event => self.take(event, apply)?,
            }
        }
    }

    /// Applies an event's records, and moves its partition's position behind them.
    fn take(
        &self,
        event: Result<Event, ConsumeError>,
        apply: Apply<'_>,
    ) -> Result<(), CompactedLogError> {
        let position = match event {
            Ok(Event::Records(records)) => {
                let decoded = self.decode(&records)?;
                apply(records.partition(), &decoded).map_err(CompactedLogError::NotApplied)?;
                (records.partition().clone(), records.next_offset())
            }
            // A log may end with transaction markers or aborted records. Only this event passes those.
            Ok(Event::EndOfPartition { partition, offset }) => (partition, offset),
            // The other events are rebalances, and this consumer has no group.
            Ok(_) => return Ok(()),
            Err(ConsumeError::Corrupt {
                partition,
                offset,
                source,
            }) => {
                return Err(CompactedLogError::Damaged {
                    partition,
                    offset,
                    reason: source.to_string(),
                });
            }
            Err(error) => return Err(error.into()),
        };

        self.progress
            .send_modify(|progress| progress.positions.extend([position]));
        Ok(())
    }

    fn decode<'r>(&self, records: &'r Records) -> Result<Vec<Record<'r>>, CompactedLogError> {
        records
            .iter()
            .collect::<Result<_, _>>()
            .map_err(|error| CompactedLogError::Damaged {
                partition: records.partition().clone(),
                offset: self
                    .progress
                    .borrow()
                    .positions
                    .get(records.partition())
                    .copied()
                    .unwrap_or(0),
                reason: error.to_string(),
            })
    }
}

impl Progress {
    fn has_reached(&self, partition: &TopicPartition, offset: i64) -> bool {
        self.positions.get(partition).copied().unwrap_or(0) >= offset
    }
}

impl LogProgress {
    /// Waits until all records of the first `partitions` partitions that were written before this call are
    /// applied, which includes the end of open transactions. Fails if nothing is applied for `patience`.
    pub async fn catch_up(
        &self,
        admin: &Admin,
        topic: &str,
        partitions: usize,
        patience: Duration,
    ) -> Result<(), CompactedLogError> {
        for (partition, end) in
            ends(admin, topic, partitions, IsolationLevel::ReadUncommitted).await?
        {
            self.reach(&partition, end, patience).await?;
        }
        Ok(())
    }

    /// Waits until all records below an offset are applied. Fails if nothing is applied for `patience`.
    pub async fn reach(
        &self,
        partition: &TopicPartition,
        offset: i64,
        patience: Duration,
    ) -> Result<(), CompactedLogError> {
        let mut progress = self.0.clone();
        loop {
            {
                let known = progress.borrow_and_update();
                if known.has_reached(partition, offset) {
                    return Ok(());
                }
                if let Some(failure) = &known.failure {
                    return Err(failure.clone());
                }
            }
            let changed = timeout(patience, progress.changed()).await;
            changed
                .map_err(|_| CompactedLogError::TimedOut(patience))?
                .or(Err(CompactedLogError::Stopped))?;
        }
    }
}

async fn create(admin: &Admin, mut topic: NewTopic) -> Result<(), CompactedLogError> {
    topic
        .configs
        .entry(CLEANUP_POLICY.to_owned())
        .or_insert_with(|| "compact".to_owned());

    if topic.replication_factor.is_none() && topic.assignment.is_empty() {
        topic.replication_factor = Some(
            admin
                .describe_cluster(/* include_fenced */ false)
                .await?
                .brokers
                .len()
                .clamp(1, 3) as i16,
        );
    }

    match admin
        .create_topics(&[topic], /* validate_only */ false)
        .await?
        .pop()
    {
        Some((_, Err(refusal))) if refusal.code != ErrorCode::TOPIC_ALREADY_EXISTS => {
            Err(CompactedLogError::NotCreated(refusal))
        }
        _ => Ok(()),
    }
}

/// `None` if the topic does not exist.
async fn partition_count(admin: &Admin, topic: &str) -> Result<Option<usize>, AdminError> {
    match only(topic, admin.describe_topics([topic.to_owned()]).await?) {
        Err(AdminError::Refused { refusal, .. })
            if refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION =>
        {
            Ok(None)
        }
        found => Ok(Some(found?.partitions.len())),
    }
}

async fn ends(
    admin: &Admin,
    topic: &str,
    count: usize,
    level: IsolationLevel,
) -> Result<Offsets, AdminError> {
    let specs = partitions(topic, count)
        .map(|partition| (partition, OffsetSpec::Latest))
        .collect();
    let mut listed: BTreeMap<_, _> = admin
        .list_offsets(&specs, level)
        .await?
        .into_iter()
        .collect();

    let end = |partition: TopicPartition| match listed.remove(&partition).unwrap_or(Err(UNANSWERED))
    {
        Ok(end) => Ok((partition, end.offset.unwrap_or(0))),
        Err(refusal) => Err(AdminError::Refused {
            what: partition.to_string(),
            refusal,
        }),
    };
    partitions(topic, count).map(end).collect()
}

fn partitions(topic: &str, count: usize) -> impl Iterator<Item = TopicPartition> {
    (0..count as i32).map(move |index| TopicPartition::new(topic, index))
}

const UNANSWERED: Refusal = Refusal {
    code: ErrorCode::UNKNOWN_SERVER_ERROR,
    message: None,
};

fn only<K, T>(topic: &str, mut outcomes: Outcomes<K, T>) -> Result<T, AdminError> {
    let outcome = outcomes
        .pop()
        .map_or(Err(UNANSWERED), |(_, outcome)| outcome);
    outcome.map_err(|refusal| AdminError::Refused {
        what: format!("topic `{topic}`"),
        refusal,
    })
}
