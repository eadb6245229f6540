//! The replay of `__remote_log_metadata`: the remote segments of all partitions.
//!
//! A partition's *home* is the partition of that topic which has its records.

use std::collections::{BTreeMap, VecDeque};

use klamm_metadata::{MetadataImage, TopicIdPartition, topic_name};
use klamm_protocol::DecodeError;
use klamm_protocol::messages::RemoteLogSegmentMetadataRecord;
use klamm_protocol::remote_log_record::RemoteLogRecord;

use super::records::{DELETE_PARTITION_FINISHED, metadata_partition};
use super::{Epochs, RemoteLog, RemoteSegment, Stamp, Transition};

/// Removed partitions that are remembered, because their objects may still arrive.
const REMOVED_MAX: usize = 4096;

/// The remote segments of a cluster.
#[derive(Debug, Default)]
pub struct Catalog {
    logs: BTreeMap<TopicIdPartition, RemoteLog>,
    empty: RemoteLog,
    /// With the offset in the cluster metadata at which each still existed.
    removed: VecDeque<(TopicIdPartition, i64)>,
    /// The next offset of each partition of the metadata topic.
    positions: BTreeMap<i32, i64>,
}

/// Why a record was skipped.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// It is no record of this topic.
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    /// It announces a segment that cannot exist.
    #[error("the remote segment has an invalid topic name, offsets or leader epochs")]
    Impossible,
}

impl Catalog {
    /// Returns the segments of a partition, which may be none.
    pub fn log(&self, partition: TopicIdPartition) -> &RemoteLog {
        self.logs.get(&partition).unwrap_or(&self.empty)
    }

    /// Returns all partitions that have records.
    pub fn logs(&self) -> impl Iterator<Item = (TopicIdPartition, &RemoteLog)> {
        self.logs.iter().map(|(partition, log)| (*partition, log))
    }

    /// Returns the partition of the metadata topic that has a partition's records; `None` before the first.
    pub fn home(&self, partition: TopicIdPartition) -> Option<i32> {
        self.logs.get(&partition).map(|log| log.home)
    }

    /// Returns where a partition's next record goes. That stays the same when the metadata topic grows.
    pub fn home_among(&self, partition: TopicIdPartition, partition_count: i32) -> i32 {
        self.home(partition)
            .unwrap_or_else(|| metadata_partition(partition, partition_count))
    }

    /// Returns the next offset to replay of a partition of the metadata topic.
    pub fn position(&self, home: i32) -> i64 {
        self.positions.get(&home).copied().unwrap_or(0)
    }

    /// Forgets what a partition of the metadata topic said, to replay it from `offset`.
    pub fn start_over(&mut self, home: i32, offset: i64) {
        self.logs.retain(|_, log| log.home != home);
        self.positions.insert(home, offset);
    }

    /// Notes that there are no further records below `offset`.
    pub fn skip_to(&mut self, home: i32, offset: i64) {
        self.positions.insert(home, offset.max(self.position(home)));
    }

    /// Returns the offset below which a replay needs no record.
    pub fn needed_from(&self, home: i32) -> i64 {
        let logs = self.logs.values().filter(|log| log.home == home);
        logs.filter_map(RemoteLog::oldest_record)
            .min()
            .unwrap_or(self.position(home))
    }

    /// Whether the partition had segments and its topic is deleted. An image that is older than the segments
    /// proves nothing: it may not have the topic yet.
    pub fn is_deleted(&self, partition: TopicIdPartition, image: &MetadataImage) -> bool {
        if image.topics.by_id(partition.topic_id).is_some() {
            return false;
        }

        let removed = || {
            self.removed
                .iter()
                .find(|(id, _)| *id == partition)
                .map(|(_, offset)| *offset)
        };
        let existed_at = self
            .logs
            .get(&partition)
            .map(|log| log.metadata_offset)
            .or_else(removed);
        existed_at.is_some_and(|offset| (1..=image.provenance.last_offset).contains(&offset))
    }

    /// Returns the newest finished segment of each partition, also of a deleted topic that is not removed yet.
    /// The cluster's store has them all, and another store none.
    pub fn newest_segments(
        &self,
    ) -> impl Iterator<Item = (TopicIdPartition, &str, &RemoteSegment)> {
        self.logs()
            .filter_map(|(id, log)| Some((id, log.topic(), &**log.copied_beyond(-1).next_back()?)))
    }

    /// Applies a committed record. A record that was applied before changes nothing.
    pub fn replay(&mut self, home: i32, offset: i64, value: &[u8]) -> Result<(), ReplayError> {
        if offset < self.position(home) {
            return Ok(());
        }
        // The position advances first, so that a malformed record is skipped.
        self.skip_to(home, offset + 1);

        let key = |topic_id, partition| TopicIdPartition {
            topic_id,
            partition,
        };
        match RemoteLogRecord::decode(value)? {
            RemoteLogRecord::RemoteLogSegmentMetadata(record) => {
                self.announce(home, offset, &record)?
            }
            RemoteLogRecord::RemoteLogSegmentMetadataUpdate(record) => {
                let of = &record.remote_log_segment_id.topic_id_partition;
                // An update is ignored if the partition is unknown, or if its state is none that follows an
                // announcement.
                if let Some((log, change)) = self
                    .logs
                    .get_mut(&key(of.id, of.partition))
                    .zip(Transition::of(&record))
                {
                    log.change(record.remote_log_segment_id.id, change);
                }
            }
            RemoteLogRecord::RemotePartitionDeleteMetadata(record) => {
                let partition = key(
                    record.topic_id_partition.id,
                    record.topic_id_partition.partition,
                );
                if record.remote_partition_delete_state == DELETE_PARTITION_FINISHED
                    && let Some(log) = self.logs.remove(&partition)
                {
                    self.removed.truncate(REMOVED_MAX - 1);
                    self.removed.push_front((partition, log.metadata_offset));
                }
            }
            // Kafka writes these only into files.
            RemoteLogRecord::RemoteLogSegmentMetadataSnapshot(_) => {}
        }
        Ok(())
    }

    /// Adds a segment whose upload has begun. `at` is the record's offset in the metadata topic.
    fn announce(
        &mut self,
        home: i32,
        at: i64,
        record: &RemoteLogSegmentMetadataRecord<'_>,
    ) -> Result<(), ReplayError> {
        let id = record.remote_log_segment_id.id;
        let of = &record.remote_log_segment_id.topic_id_partition;
        let offsets = record.start_offset..record.end_offset.saturating_add(1);
        let epochs: Epochs = record
            .segment_leader_epochs
            .iter()
            .map(|entry| (entry.leader_epoch, entry.offset))
            .collect();
        let ascend = epochs.is_sorted_by(|(epoch, start), (next_epoch, next_start)| {
            epoch < next_epoch && start <= next_start
        });

        // The name becomes part of a path.
        if offsets.start < 0
            || offsets.is_empty()
            || !ascend
            || topic_name::reason_invalid(&of.name).is_some()
        {
            return Err(ReplayError::Impossible);
        }

        let log = self
            .logs
            .entry(TopicIdPartition {
                topic_id: of.id,
                partition: of.partition,
            })
            .or_default();
        // This is the partition's first segment.
        if log.topic.is_empty() {
            log.topic = of.name.to_string();
            log.home = home;
        }

        let max_timestamp = record.max_timestamp_ms;
        match record.custom_metadata.as_deref().and_then(Stamp::parse) {
            Some(stamp) => log.announce(
                RemoteSegment {
                    id,
                    offsets,
                    max_timestamp,
                    epochs,
                    stamp,
                },
                at,
            ),
            // A segment without Klamm's stamp was stored by a plug-in of Apache Kafka, and cannot be read.
            None => log.foreign_end = log.foreign_end.max(offsets.end),
        }
        Ok(())
    }

    /// Panics if an invariant does not hold.
    pub fn check_invariants(&self) {
        for log in self.logs.values() {
            log.check_invariants();
        }
    }

    /// Returns about how many entries [`Self::check_invariants`] visits.
    pub fn entry_count(&self) -> usize {
        let segments: usize = self.logs.values().map(|log| log.segments().count()).sum();
        self.logs.len() + segments
    }
}
