//! Reads and writes `__remote_log_metadata`: directly if this broker leads a partition, else as a client of
//! its leader. Every broker replays all partitions.
//!
//! A leader never names an end offset below one that was named before. So a replay that has reached that end
//! has every record that this broker has ever acted on.
//!
//! The replay builds the catalog of remote segments, whose position is the next offset to replay. The home of a tiered
//! partition is the partition of this topic that has its records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use klamm_config::RemoteConfig;
use klamm_invariants::Checker;
use klamm_metadata::TopicIdPartition;
use klamm_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use klamm_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use klamm_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use klamm_protocol::messages::{FetchRequest, ListOffsetsRequest, ProduceRequest};
use klamm_protocol::remote_log_record::RemoteLogRecord;
use klamm_protocol::{ErrorCode, Records, Uuid};
use klamm_records::{BatchBuilder, Bounded, DecompressLimits, NewRecord, any_batches};
use klamm_replica::tier::{Author, Catalog, METADATA_TOPIC};
use tokio::time::Instant;

use super::TierError::Metadata;
use super::{Tier, TierError};
use crate::replicas::partition::{Partition, TransactionRules};

/// A compressed record of more bytes is not read into memory. Real ones have a few hundred.
const RECORD_BYTES_MAX: usize = 1 << 20;

/// Bytes replayed at a time, under the catalog's lock.
const READ_BYTES: i32 = 256 * 1024;
const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;
/// The replica id of a client.
const CONSUMER: i32 = -1;

#[derive(Default)]
pub(super) struct Replay {
    pub(super) catalog: Catalog,
    checker: Checker,
    topic_id: Uuid,
    partition_count: usize,
    /// The partitions whose latest attempt to read to the end succeeded.
    caught_up: BTreeSet<i32>,
    /// The partitions that were read to the end at least once.
    replayed: BTreeSet<i32>,
}

impl Replay {
    /// Whether the catalog can be acted on for a partition.
    pub(super) fn is_current(&self, id: TopicIdPartition) -> bool {
        self.is_among(id, &self.caught_up)
    }

    /// Whether the catalog has all that was written about a partition before this broker started.
    pub(super) fn was_current(&self, id: TopicIdPartition) -> bool {
        self.is_among(id, &self.replayed)
    }

    fn is_among(&self, id: TopicIdPartition, homes: &BTreeSet<i32>) -> bool {
        match self.catalog.home(id) {
            Some(home) => homes.contains(&home),
            None => self.partition_count > 0 && homes.len() == self.partition_count,
        }
    }

    fn apply(&mut self, home: i32, bytes: &[u8], end_offset: i64) -> Result<(), ErrorCode> {
        for batch in any_batches(bytes)
            .map_while(Result::ok)
            .take_while(|batch| batch.last_offset() < end_offset)
        {
            batch.check_crc().map_err(|_| ErrorCode::CORRUPT_MESSAGE)?;
            let mut records = batch
                .records(DecompressLimits::default())
                .map_err(|_| ErrorCode::CORRUPT_MESSAGE)?;
            // Any client that may write to the topic can add a record. An abridged one is skipped as unreadable.
            while let Some(Bounded::Whole(record) | Bounded::Abridged(record)) = records
                .next_within(RECORD_BYTES_MAX)
                .map_err(|_| ErrorCode::CORRUPT_MESSAGE)?
            {
                if let Err(error) =
                    self.catalog
                        .replay(home, record.offset, record.value.unwrap_or_default())
                {
                    tracing::warn!(
                        "{METADATA_TOPIC}-{home}: skipping the record at {}: {error}",
                        record.offset
                    );
                }
            }

            self.catalog.skip_to(home, batch.last_offset() + 1);
            self.check_invariants();
        }
        Ok(())
    }

    fn check_invariants(&self) {
        self.checker.after_step(|| {
            self.catalog.check_invariants();
            self.catalog.entry_count()
        });
    }
}

/// A partition of the topic and its leader.
struct Home {
    topic_id: Uuid,
    index: i32,
    leader_id: i32,
    leader_epoch: i32,
    /// The replica, if this broker leads.
    led: Option<Arc<Partition>>,
}

/// Returns the request to create the topic. With the retention of ordinary topics it would lose
/// segments.
pub(crate) fn new_metadata_topic(config: &RemoteConfig) -> CreatableTopic<'static> {
    let settings = [
        ("cleanup.policy", "delete".to_owned()),
        // Local segments are deleted on the strength of these records.
        ("flush.messages", "1".to_owned()),
        ("min.insync.replicas", config.metadata_min_isr.to_string()),
        ("remote.storage.enable", "false".to_owned()),
        ("retention.bytes", "-1".to_owned()),
        ("retention.ms", config.metadata_retention_ms.to_string()),
        ("unclean.leader.election.enable", "false".to_owned()),
    ];
    CreatableTopic {
        name: METADATA_TOPIC.into(),
        num_partitions: config.metadata_partitions,
        replication_factor: config.metadata_replication_factor,
        configs: settings
            .map(|(name, value)| CreatableTopicConfig {
                name: name.into(),
                value: Some(value.into()),
            })
            .into(),
        ..CreatableTopic::default()
    }
}

impl Tier {
    /// Returns whether the topic exists now.
    pub(super) async fn create_metadata_topic(&self) -> bool {
        if self
            .replicas
            .node()
            .image()
            .topics
            .by_name(METADATA_TOPIC)
            .is_some()
        {
            return true;
        }

        let is_created = self
            .replicas
            .controller_client()
            .create_topics(vec![new_metadata_topic(&self.config())])
            .await
            .is_empty();
        if !is_created {
            tracing::warn!(
                "no segments are uploaded to tiered storage until {METADATA_TOPIC} exists; in a small cluster, \
                 lower rlmm.config.remote.log.metadata.topic.replication.factor"
            );
        }
        is_created
    }

    /// Replays all partitions to their ends. A leader that does not answer holds up only its own.
    pub(super) async fn catch_up_all(&self) -> Result<(), TierError> {
        let mut by_leader: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
        if let Some(topic) = self.replicas.node().image().topics.by_name(METADATA_TOPIC) {
            for (index, state) in topic.partitions() {
                by_leader.entry(state.leader).or_default().push(index);
            }
        }

        let of_leader = async |indexes: Vec<i32>| {
            let mut result = Ok(());
            for index in indexes {
                match result {
                    // The leader did not answer, so its other partitions are not tried.
                    Err(TierError::Peer(_)) => {
                        _ = self.state.replay.lock().caught_up.remove(&index)
                    }
                    _ => result = self.catch_up_home(index).await.and(result),
                }
            }
            result
        };

        join_all(by_leader.into_values().map(of_leader))
            .await
            .into_iter()
            .collect()
    }

    /// Replays the records about one partition to their end.
    pub(super) async fn catch_up(&self, id: TopicIdPartition) -> Result<(), TierError> {
        let home = self.state.replay.lock().catalog.home(id);
        match home {
            Some(home) => self.catch_up_home(home).await,
            None => self.catch_up_all().await,
        }
    }

    async fn catch_up_home(&self, index: i32) -> Result<(), TierError> {
        let result = self.replay_to_end(index).await;
        result.inspect_err(|_| _ = self.state.replay.lock().caught_up.remove(&index))
    }

    /// Replays one partition to its high watermark. Several calls may run at once: the catalog skips records that it
    /// has.
    async fn replay_to_end(&self, index: i32) -> Result<(), TierError> {
        let home = self.home(index)?;
        let mut position = self.state.replay.lock().catalog.position(index);
        let end_offset = self.offset_of(&home, LATEST).await?;
        // The topic has lost records that the catalog has.
        if position > end_offset {
            position = self.start_over(&home).await?;
        }

        while position < end_offset {
            let bytes = match self.read(&home, position).await {
                // The records at the position have been deleted.
                Err(Metadata(ErrorCode::OFFSET_OUT_OF_RANGE)) => {
                    position = self.start_over(&home).await?;
                    self.read(&home, position).await?
                }
                read => read?,
            };

            let mut replay = self.state.replay.lock();
            // Another call has found a new topic or started over during the read, so these bytes would leave a gap.
            if replay.topic_id != home.topic_id || replay.catalog.position(index) < position {
                return Err(TierError::Outdated);
            }
            replay.apply(index, &bytes, end_offset).map_err(Metadata)?;
            // A read without progress would be repeated for ever.
            if replay.catalog.position(index) == position && position < end_offset {
                return Err(Metadata(ErrorCode::OFFSET_NOT_AVAILABLE));
            }
            position = replay.catalog.position(index);
        }

        let mut replay = self.state.replay.lock();
        // Another call may have started over since the last read.
        if replay.topic_id != home.topic_id || replay.catalog.position(index) < end_offset {
            return Err(TierError::Outdated);
        }
        replay.caught_up.insert(index);
        replay.replayed.insert(index);
        Ok(())
    }

    /// Has the catalog replay a partition again from its log start, and returns that offset.
    async fn start_over(&self, home: &Home) -> Result<i64, TierError> {
        let start = self.offset_of(home, EARLIEST).await?;
        let mut replay = self.state.replay.lock();
        // Another call has found a new topic meanwhile, and `start` may be an offset of the old one.
        if replay.topic_id != home.topic_id {
            return Err(TierError::Outdated);
        }
        replay.caught_up.remove(&home.index);
        replay.catalog.start_over(home.index, start);
        replay.check_invariants();
        Ok(start)
    }

    pub(super) fn author<'a>(&self, topic: &'a str, partition: TopicIdPartition) -> Author<'a> {
        Author {
            topic,
            partition,
            broker_id: self.replicas.node().node_id(),
            now_ms: self.now_ms(),
        }
    }

    /// Writes records about a partition and reads them back. They may have been written even after
    /// an error.
    pub(super) async fn write(
        &self,
        id: TopicIdPartition,
        records: &[RemoteLogRecord<'_>],
    ) -> Result<(), TierError> {
        if records.is_empty() {
            return Ok(());
        }

        let mut batch = BatchBuilder::new(0);
        for record in records {
            let value = record
                .to_bytes(0)
                .map_err(|_| Metadata(ErrorCode::INVALID_RECORD))?;
            batch.append(&NewRecord {
                timestamp: self.now_ms(),
                key: None,
                value: Some(&value),
                headers: &[],
            });
        }

        let index = {
            let replay = self.state.replay.lock();
            replay.catalog.home_among(id, replay.partition_count as i32)
        };
        self.append(&self.home(index)?, batch).await?;
        self.catch_up_home(index).await
    }

    /// Looks up a partition of the metadata topic. If the topic was created again, the catalog is
    /// emptied.
    fn home(&self, index: i32) -> Result<Home, TierError> {
        let mut replay = self.state.replay.lock();
        let image = self.replicas.node().image();
        let topic = image
            .topics
            .by_name(METADATA_TOPIC)
            .ok_or(Metadata(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION))?;
        if replay.topic_id != topic.id {
            *replay = Replay {
                topic_id: topic.id,
                ..Replay::default()
            };
        }
        replay.partition_count = topic.partition_count();

        let state = topic.partition(index).filter(|state| state.has_leader());
        let state = state.ok_or(Metadata(ErrorCode::LEADER_NOT_AVAILABLE))?;
        let led = (state.leader == self.replicas.node().node_id())
            .then(|| self.replicas.partition_by_id(topic.id, index));
        let led = led.transpose().map_err(Metadata)?;
        Ok(Home {
            topic_id: topic.id,
            index,
            leader_id: state.leader,
            leader_epoch: state.leader_epoch,
            led,
        })
    }

    async fn offset_of(&self, home: &Home, timestamp: i64) -> Result<i64, TierError> {
        let Some(led) = &home.led else {
            let asked = ListOffsetsPartition {
                partition_index: home.index,
                current_leader_epoch: home.leader_epoch,
                timestamp,
            };
            return self
                .list_offset(home.leader_id, CONSUMER, METADATA_TOPIC, asked)
                .await?
                .map_err(Metadata);
        };

        let is_known = led.leader().knows_committed_end();
        let offset = if timestamp == LATEST {
            led.high_watermark()
        } else {
            led.log_start_offset()
        };
        led.leadership()
            .check_leader(home.leader_epoch)
            .map_err(Metadata)?;
        if is_known {
            Ok(offset)
        } else {
            Err(Metadata(ErrorCode::OFFSET_NOT_AVAILABLE))
        }
    }

    pub(super) async fn list_offset(
        &self,
        leader_id: i32,
        replica_id: i32,
        topic: &str,
        asked: ListOffsetsPartition,
    ) -> Result<Result<i64, ErrorCode>, TierError> {
        let topics = vec![ListOffsetsTopic {
            name: topic.into(),
            partitions: vec![asked],
        }];
        let response = self
            .ask(
                leader_id,
                &ListOffsetsRequest {
                    replica_id,
                    topics,
                    ..Default::default()
                },
            )
            .await?;

        let found = only(response.topics.iter().flat_map(|topic| &topic.partitions))?;
        Ok(found.error_code.check().map(|()| found.offset))
    }

    async fn read(&self, home: &Home, fetch_offset: i64) -> Result<Vec<u8>, TierError> {
        if let Some(led) = home.led.clone() {
            if fetch_offset < led.log_start_offset() {
                return Err(Metadata(ErrorCode::OFFSET_OUT_OF_RANGE));
            }
            let read = self
                .on_disk(move || {
                    led.batch_reader()
                        .read_bytes(fetch_offset, READ_BYTES as usize)
                })
                .await?;
            return read.map_err(|_| Metadata(ErrorCode::KAFKA_STORAGE_ERROR));
        }

        let partitions = vec![FetchPartition {
            partition: home.index,
            current_leader_epoch: home.leader_epoch,
            fetch_offset,
            partition_max_bytes: READ_BYTES,
            ..FetchPartition::default()
        }];
        let topics = vec![FetchTopic {
            topic_id: home.topic_id,
            partitions,
            ..FetchTopic::default()
        }];
        let response = self
            .ask(
                home.leader_id,
                &FetchRequest {
                    topics,
                    ..FetchRequest::default()
                },
            )
            .await?;

        let data = only(
            response
                .responses
                .iter()
                .flat_map(|topic| &topic.partitions),
        )?;
        data.error_code.check().map_err(Metadata)?;
        Ok(data
            .records
            .as_ref()
            .and_then(|records| records.as_bytes())
            .unwrap_or_default()
            .to_vec())
    }

    /// Appends a batch, and waits until it is committed.
    async fn append(&self, home: &Home, batch: BatchBuilder) -> Result<(), TierError> {
        if let Some(led) = &home.led {
            // The first append after a start reads from the disk, which a helper thread does here.
            led.appender().prepare().await;
            let appended = led.appender().append_own(
                batch.finish(),
                TransactionRules::default(),
                self.now_ms(),
            );
            let appended = appended.map_err(|error| Metadata(error.error_code()))?;
            return led
                .acks()
                .settled(&appended, Instant::now() + self.patience())
                .await
                .map_err(Metadata);
        }

        let data = PartitionProduceData {
            index: home.index,
            records: Some(Records::Bytes(batch.build().into())),
        };
        let topic = TopicProduceData {
            name: METADATA_TOPIC.into(),
            topic_id: home.topic_id,
            partition_data: vec![data],
        };
        let timeout_ms = self.patience().as_millis() as i32;
        let request = ProduceRequest {
            acks: -1,
            timeout_ms,
            topic_data: vec![topic],
            ..ProduceRequest::default()
        };

        let response = self.ask(home.leader_id, &request).await?;
        only(
            response
                .responses
                .iter()
                .flat_map(|topic| &topic.partition_responses),
        )?
        .error_code
        .check()
        .map_err(Metadata)
    }
}

/// Returns the answer for the one partition that was asked about.
pub(super) fn only<T>(mut partitions: impl Iterator<Item = T>) -> Result<T, TierError> {
    partitions
        .next()
        .ok_or(TierError::Leader(ErrorCode::UNKNOWN_SERVER_ERROR))
}
