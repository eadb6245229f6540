//! The records of `__remote_log_metadata`, in Kafka's format and in the partitions that Kafka chooses.
//!
//! A *stamp* is Klamm's custom metadata of a segment. It holds the sizes of its files and objects, and the uploading
//! broker's metadata offset and log start.

use klamm_metadata::TopicIdPartition;
use klamm_protocol::messages::{
    RemoteLogSegmentMetadataRecord, RemoteLogSegmentMetadataUpdateRecord,
    RemotePartitionDeleteMetadataRecord, remote_log_segment_metadata_record as announcement,
    remote_log_segment_metadata_update_record as update,
    remote_partition_delete_metadata_record as deletion,
};
use klamm_protocol::remote_log_record::RemoteLogRecord;
use klamm_protocol::{Reader, Uuid};

use super::{RemoteSegment, Stamp};

/// The topic that lists the segments in the remote store.
pub const METADATA_TOPIC: &str = "__remote_log_metadata";

/// Begins a stamp, and names its version.
const STAMP_MAGIC: &[u8] = b"klamm\x01";
/// The custom metadata of a deletion that applies only to an unfinished copy.
const IF_UNFINISHED: &[u8] = b"klamm:if-unfinished";

const COPY_SEGMENT_STARTED: i8 = 0;
const COPY_SEGMENT_FINISHED: i8 = 1;
const DELETE_SEGMENT_STARTED: i8 = 2;
const DELETE_SEGMENT_FINISHED: i8 = 3;
pub(super) const DELETE_PARTITION_FINISHED: i8 = 2;

/// A change of a segment's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transition {
    /// All its objects are stored.
    Finish,
    /// It is to be removed, unless it was finished before.
    Abandon,
    /// It is to be removed.
    Expire,
    /// Its objects are gone.
    Removed,
}

impl Transition {
    pub(super) fn of(record: &RemoteLogSegmentMetadataUpdateRecord<'_>) -> Option<Self> {
        match (
            record.remote_log_segment_state,
            record.custom_metadata.as_deref(),
        ) {
            (COPY_SEGMENT_FINISHED, _) => Some(Self::Finish),
            (DELETE_SEGMENT_STARTED, Some(IF_UNFINISHED)) => Some(Self::Abandon),
            (DELETE_SEGMENT_STARTED, _) => Some(Self::Expire),
            (DELETE_SEGMENT_FINISHED, _) => Some(Self::Removed),
            _ => None,
        }
    }
}

/// A broker that writes records about a partition.
#[derive(Debug, Clone, Copy)]
pub struct Author<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// The partition.
    pub partition: TopicIdPartition,
    /// The broker.
    pub broker_id: i32,
    /// The time.
    pub now_ms: i64,
}

impl<'a> Author<'a> {
    /// Returns the record that announces the upload of a segment.
    pub fn announce(&self, segment: &RemoteSegment) -> RemoteLogRecord<'a> {
        let TopicIdPartition {
            topic_id: id,
            partition,
        } = self.partition;
        let topic_id_partition = announcement::TopicIdPartitionEntry {
            name: self.topic.into(),
            id,
            partition,
        };
        let entry = |&(leader_epoch, offset): &(i32, i64)| announcement::SegmentLeaderEpochEntry {
            leader_epoch,
            offset,
        };
        RemoteLogRecord::RemoteLogSegmentMetadata(RemoteLogSegmentMetadataRecord {
            remote_log_segment_id: announcement::RemoteLogSegmentIdEntry {
                topic_id_partition,
                id: segment.id,
            },
            start_offset: segment.offsets.start,
            end_offset: segment.offsets.end - 1,
            broker_id: self.broker_id,
            max_timestamp_ms: segment.max_timestamp,
            event_timestamp_ms: self.now_ms,
            segment_leader_epochs: segment.epochs.iter().map(entry).collect(),
            segment_size_in_bytes: segment.bytes() as i32,
            custom_metadata: Some(segment.stamp.to_bytes().into()),
            remote_log_segment_state: COPY_SEGMENT_STARTED,
            txn_index_empty: !segment.has_aborts(),
        })
    }

    /// Returns the record that changes a segment's state.
    pub fn change(&self, segment_id: Uuid, transition: Transition) -> RemoteLogRecord<'a> {
        let TopicIdPartition {
            topic_id: id,
            partition,
        } = self.partition;
        let topic_id_partition = update::TopicIdPartitionEntry {
            name: self.topic.into(),
            id,
            partition,
        };
        RemoteLogRecord::RemoteLogSegmentMetadataUpdate(RemoteLogSegmentMetadataUpdateRecord {
            remote_log_segment_id: update::RemoteLogSegmentIdEntry {
                topic_id_partition,
                id: segment_id,
            },
            broker_id: self.broker_id,
            event_timestamp_ms: self.now_ms,
            custom_metadata: (transition == Transition::Abandon).then(|| IF_UNFINISHED.into()),
            remote_log_segment_state: match transition {
                Transition::Finish => COPY_SEGMENT_FINISHED,
                Transition::Abandon | Transition::Expire => DELETE_SEGMENT_STARTED,
                Transition::Removed => DELETE_SEGMENT_FINISHED,
            },
        })
    }

    /// Returns the records that say that all objects of a deleted partition are gone: Kafka's three states.
    pub fn partition_removed(&self) -> Vec<RemoteLogRecord<'a>> {
        let TopicIdPartition {
            topic_id: id,
            partition,
        } = self.partition;
        let record = |remote_partition_delete_state| RemotePartitionDeleteMetadataRecord {
            topic_id_partition: deletion::TopicIdPartitionEntry {
                name: self.topic.into(),
                id,
                partition,
            },
            broker_id: self.broker_id,
            event_timestamp_ms: self.now_ms,
            remote_partition_delete_state,
        };
        (0..=DELETE_PARTITION_FINISHED)
            .map(record)
            .map(RemoteLogRecord::RemotePartitionDeleteMetadata)
            .collect()
    }
}

impl Stamp {
    fn to_bytes(self) -> Vec<u8> {
        let mut bytes = STAMP_MAGIC.to_vec();
        bytes.extend(
            [self.metadata_offset, self.log_start_offset]
                .into_iter()
                .flat_map(i64::to_be_bytes),
        );
        bytes.extend(
            [self.object_bytes]
                .into_iter()
                .chain(self.sizes)
                .flat_map(u32::to_be_bytes),
        );
        bytes
    }

    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes.strip_prefix(STAMP_MAGIC)?);
        let metadata_offset = reader.i64().ok()?;
        let log_start_offset = reader.i64().ok()?;
        let mut size = || u32::try_from(reader.i32().ok()?).ok();
        let object_bytes = size().filter(|bytes| bytes.is_power_of_two())?;
        let sizes = [size()?, size()?, size()?, size()?, size()?, size()?];
        Some(Self {
            metadata_offset,
            log_start_offset,
            object_bytes,
            sizes,
        })
    }
}

/// Returns the partition that Kafka chooses: murmur2 of the four bytes of Java's hash of id and index.
pub(super) fn metadata_partition(of: TopicIdPartition, partition_count: i32) -> i32 {
    const M: u32 = 0x5bd1_e995;
    let id = of.topic_id.as_u128();
    let parts = [
        id as u32 ^ (id >> 32) as u32,
        (id >> 64) as u32 ^ (id >> 96) as u32,
        of.partition as u32,
    ];
    let java = parts
        .into_iter()
        .fold(1_u32, |hash, part| hash.wrapping_mul(31).wrapping_add(part));

    let word = java.swap_bytes().wrapping_mul(M);
    let hash = (0x9747_b28c_u32 ^ 4).wrapping_mul(M) ^ (word ^ (word >> 24)).wrapping_mul(M);
    let hash = (hash ^ (hash >> 13)).wrapping_mul(M);
    ((hash ^ (hash >> 15)) as i32 & i32::MAX) % partition_count.max(1)
}
