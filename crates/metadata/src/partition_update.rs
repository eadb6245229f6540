//! The two records that concern a single partition. They are nearly all records of a large cluster.

use std::sync::Arc;

use klamm_protocol::messages::{PartitionChangeRecord, PartitionRecord};
use klamm_protocol::metadata_record::MetadataRecord;

use crate::apply_error::ApplyError;
use crate::partition::Partition;
use crate::topics::{Topic, TopicIdPartition};

#[derive(Clone, Copy)]
pub(crate) enum PartitionUpdate<'r> {
    Whole(&'r PartitionRecord),
    Change(&'r PartitionChangeRecord),
}

impl<'r> PartitionUpdate<'r> {
    pub(crate) fn of(record: &'r MetadataRecord<'_>) -> Option<Self> {
        match record {
            MetadataRecord::Partition(record) => Some(Self::Whole(record)),
            MetadataRecord::PartitionChange(record) => Some(Self::Change(record)),
            _ => None,
        }
    }

    pub(crate) fn id(self) -> TopicIdPartition {
        match self {
            Self::Whole(r) => TopicIdPartition {
                topic_id: r.topic_id,
                partition: r.partition_id,
            },
            Self::Change(r) => TopicIdPartition {
                topic_id: r.topic_id,
                partition: r.partition_id,
            },
        }
    }

    /// Returns the error for a record whose topic or partition does not exist.
    pub(crate) fn unknown(self) -> ApplyError {
        match self {
            Self::Whole(record) => ApplyError::UnknownTopicId(record.topic_id),
            Self::Change(_) => ApplyError::UnknownPartition(self.id()),
        }
    }

    pub(crate) fn apply(self, topic: &mut Topic) -> Result<(), ApplyError> {
        let id = self.id();
        let partition = match self {
            Self::Whole(record) => Partition::from_record(record),
            Self::Change(record) => topic
                .partition(id.partition)
                .ok_or_else(|| self.unknown())?
                .merge(record),
        };
        let partition = partition.map_err(|source| ApplyError::Partition { id, source })?;
        topic.partitions.insert(id.partition, Arc::new(partition));
        Ok(())
    }
}

/// Whether the record creates or changes one partition, and nothing else.
pub fn is_about_partition(record: &MetadataRecord<'_>) -> bool {
    PartitionUpdate::of(record).is_some()
}

/// Splits records into runs of those about partitions. Every other record is a run of its own.
pub fn record_runs<'r, 'a>(
    records: &'r [MetadataRecord<'a>],
) -> impl Iterator<Item = &'r [MetadataRecord<'a>]> {
    records.chunk_by(|one, next| is_about_partition(one) && is_about_partition(next))
}
