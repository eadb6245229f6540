//! The offsets at the ends of logs, from one leader and in a known leader epoch.
//!
//! Backups and exact mirrors decide from these offsets what they have missed, so an answer from a deposed
//! leader, or one without an offset, is an error.

use std::collections::BTreeMap;
use std::ops::Range;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::ListOffsetsRequest;
use klamm_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

use crate::{BrokerConnection, RequestError, TopicPartition};

/// ListOffsets' codes for the two ends of a log.
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;
/// The replica id of a client that is no broker.
const CONSUMER_REPLICA_ID: i32 = -1;

/// An offset to look up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bound {
    /// The first offset of the log.
    LogStart,
    /// The end for a reader of uncommitted records.
    HighWatermark,
    /// The end for a reader of committed records.
    LastStable,
}

/// A partition, and the epoch that its leader must have.
#[derive(Debug, Clone, Copy)]
pub struct LedPartition<'a> {
    /// The partition.
    pub name: &'a TopicPartition,
    /// The leader rejects the request in another epoch.
    pub leader_epoch: i32,
}

/// Returns an offset or an error for each partition, in their order.
pub async fn list_bounds(
    leader: &BrokerConnection,
    partitions: &[LedPartition<'_>],
    bound: Bound,
    timeout_ms: i32,
) -> Result<Vec<Result<i64, ErrorCode>>, RequestError> {
    let timestamp = match bound {
        Bound::LogStart => EARLIEST,
        Bound::HighWatermark | Bound::LastStable => LATEST,
    };
    let topic = |run: &[LedPartition<'_>]| {
        let partitions = run.iter().map(|led| ListOffsetsPartition {
            partition_index: led.name.partition,
            current_leader_epoch: led.leader_epoch,
            timestamp,
        });
        ListOffsetsTopic {
            name: run[0].name.topic.to_string().into(),
            partitions: partitions.collect(),
        }
    };
    let runs = partitions.chunk_by(|first, second| first.name.topic == second.name.topic);
    let request = ListOffsetsRequest {
        replica_id: CONSUMER_REPLICA_ID,
        // Level 1 is `read_committed`, for which the latest offset is the last stable one.
        isolation_level: i8::from(bound == Bound::LastStable),
        topics: runs.map(topic).collect(),
        timeout_ms,
    };
    let response = leader.call(&request).await?;

    let mut listed = BTreeMap::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            listed.insert((&*topic.name, partition.partition_index), partition);
        }
    }

    let offset = |led: &LedPartition<'_>| {
        let found = listed
            .get(&(&*led.name.topic, led.name.partition))
            .ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
        found.error_code.check()?;
        if found.offset < 0 {
            return Err(ErrorCode::OFFSET_NOT_AVAILABLE);
        }
        Ok(found.offset)
    };
    Ok(partitions.iter().map(offset).collect())
}

/// Returns the offsets from the log start to the high watermark, or an error, for each partition in their order.
pub async fn list_ranges(
    leader: &BrokerConnection,
    partitions: &[LedPartition<'_>],
    timeout_ms: i32,
) -> Result<Vec<Result<Range<i64>, ErrorCode>>, RequestError> {
    // A start that was read after the end could lie beyond it.
    let starts = list_bounds(leader, partitions, Bound::LogStart, timeout_ms).await?;
    let ends = list_bounds(leader, partitions, Bound::HighWatermark, timeout_ms).await?;

    let bounds = starts.into_iter().zip(ends);
    Ok(bounds.map(|(start, end)| Ok(start?..end?)).collect())
}
