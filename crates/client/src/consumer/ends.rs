//! Asks a leader once for the ends of its partitions.

use std::collections::HashMap;

use super::ConsumerShared;
use crate::admin::{OffsetSpec, list_offsets_request};
use crate::config::IsolationLevel;
use crate::{RequestError, TopicPartition};

/// Returns the ends that the leader names. A partition that it refuses is left out.
pub(super) async fn list(
    shared: &ConsumerShared,
    leader: i32,
    partitions: &[TopicPartition],
    isolation_level: IsolationLevel,
) -> Result<HashMap<TopicPartition, i64>, RequestError> {
    let specs = partitions
        .iter()
        .map(|partition| (partition, OffsetSpec::Latest));
    let timeout_ms = shared.config.client.request_timeout_ms;
    let request = list_offsets_request(specs, isolation_level, timeout_ms);
    let response = shared.cluster.broker(leader).await?.call(&request).await?;

    let ends = response.topics.iter().flat_map(|topic| {
        let named = topic
            .partitions
            .iter()
            .filter(|partition| !partition.error_code.is_error());
        named.map(|partition| {
            (
                TopicPartition::new(&topic.name, partition.partition_index),
                partition.offset,
            )
        })
    });
    Ok(ends.collect())
}
