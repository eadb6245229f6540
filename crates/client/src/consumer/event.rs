//! What a consumer hands to the application: an event, or the reason why it cannot read.

use klamm_protocol::ErrorCode;

use super::records::{CorruptBatch, Records};
use crate::{RequestError, TopicPartition};

/// Records, a rebalance or the end of a partition.
#[derive(Debug, Clone)]
pub enum Event {
    /// Records of one partition, a batch at a time.
    Records(Records),
    /// The group gave these partitions to this consumer.
    Assigned(Vec<TopicPartition>),
    /// The group takes these partitions away. They are this consumer's until it asks for the next event, so
    /// this is the moment to commit what is done. With `enable.auto.commit` that happens by itself.
    Revoked(Vec<TopicPartition>),
    /// These partitions were given to others already, after this consumer was silent for too long.
    Lost(Vec<TopicPartition>),
    /// All records of the partition were delivered (only with `enable.partition.eof`). After a
    /// change of the leader this waits until the new one knows which records were acknowledged.
    EndOfPartition {
        /// The partition.
        partition: TopicPartition,
        /// The offset the next record will have.
        offset: i64,
    },
}

/// Why a consumer cannot read.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ConsumeError {
    /// There is no offset to start at, and `auto.offset.reset` is `none`. The partition waits for a seek.
    #[error("{partition} has no valid starting offset, and auto.offset.reset is none")]
    NoOffset {
        /// The partition.
        partition: TopicPartition,
    },
    /// A batch cannot be read. The partition waits for a seek behind it.
    #[error("{partition}: the batch at offset {offset} is damaged: {source}")]
    Corrupt {
        /// The partition.
        partition: TopicPartition,
        /// The position at which it was to be read.
        offset: i64,
        /// What is wrong with it.
        source: CorruptBatch,
    },
    /// A partition may not be read. It waits for a seek.
    ///
    /// The partition −1 stands for a subscribed topic that may not be described, or whose name is invalid. The
    /// consumer reads it once that has changed.
    #[error("{}: the broker answered {code}", partition_or_topic(partition))]
    Partition {
        /// The partition.
        partition: TopicPartition,
        /// The broker's answer.
        code: ErrorCode,
    },
    /// The group refuses this consumer, which waits for another subscription.
    #[error("group `{group}`: {}", group_refusal(*code))]
    Group {
        /// The group.
        group: String,
        /// The coordinator's answer.
        code: ErrorCode,
    },
    /// The consumer was not polled for `max.poll.interval.ms` and has left its group. It joins again.
    #[error(
        "the consumer was not polled within max.poll.interval.ms = {after_ms}, and has left the group"
    )]
    PollTimeout {
        /// `max.poll.interval.ms`.
        after_ms: i32,
    },
    /// Subscribing and committing need a group.
    #[error("this operation requires group.id")]
    NoGroup,
    /// The partition is not assigned to this consumer.
    #[error("{partition} is not assigned to this consumer")]
    NotAssigned {
        /// The partition.
        partition: TopicPartition,
    },
    /// A look-up failed.
    #[error(transparent)]
    Request(#[from] RequestError),
}

fn group_refusal(code: ErrorCode) -> String {
    match code {
        // The client may know this from the broker's versions, without asking.
        ErrorCode::UNSUPPORTED_VERSION => {
            format!("the broker does not support this group.protocol ({code})")
        }
        _ => format!("the coordinator returned {code}"),
    }
}

fn partition_or_topic(partition: &TopicPartition) -> String {
    if partition.partition < 0 {
        format!("topic `{}`", partition.topic)
    } else {
        partition.to_string()
    }
}
