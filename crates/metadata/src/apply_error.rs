//! Why a record does not fit an image.

use klamm_protocol::Uuid;
use thiserror::Error;

use crate::cluster::RegistrationError;
use crate::features::FeatureError;
use crate::partition::PartitionError;
use crate::topics::TopicIdPartition;

/// A record that does not fit the image it is applied to: the log is damaged, or was written by newer
/// software.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ApplyError {
    /// The record names a topic that does not exist.
    #[error("no topic has id {0}")]
    UnknownTopicId(Uuid),
    /// The record names a topic that does not exist.
    #[error("no topic is named '{0}'")]
    UnknownTopic(String),
    /// The record changes a partition that does not exist.
    #[error("topic {} has no partition {}", .0.topic_id, .0.partition)]
    UnknownPartition(TopicIdPartition),
    /// The record contradicts itself or the partition it changes.
    #[error("partition {} of topic {}: {source}", .id.partition, .id.topic_id)]
    Partition {
        /// The partition named.
        id: TopicIdPartition,
        /// What is wrong.
        source: PartitionError,
    },
    /// The record does not fit the broker it names.
    #[error(transparent)]
    Registration(#[from] RegistrationError),
    /// This software cannot run at the level.
    #[error(transparent)]
    Feature(#[from] FeatureError),
    /// A transaction record where none may be.
    #[error("{0}")]
    Transaction(&'static str),
}
