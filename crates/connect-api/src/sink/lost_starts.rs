//! Finds the partitions whose first records retention has deleted, so that a new copy lacks them.

use klamm_client::{Admin, ConfigResource, IsolationLevel, OffsetSpec, TopicPartition};

use super::Offsets;
use crate::{Context, Error};

const FAILED: &str = "could not look up the partitions' start offsets";

/// Returns the start of each of these partitions that has lost records before it.
pub(super) async fn find(admin: &Admin, partitions: &[TopicPartition]) -> Result<Offsets, Error> {
    let specs = partitions
        .iter()
        .map(|partition| (partition.clone(), OffsetSpec::Earliest))
        .collect();
    let listed = admin
        .list_offsets(&specs, IsolationLevel::ReadUncommitted)
        .await
        .retriable(FAILED)?;

    let mut starts = Offsets::new();
    for (partition, listed) in listed {
        let start = listed.retriable(FAILED)?.offset.unwrap_or(0);
        if start > 0 && !is_only_compacted(admin, &partition.topic).await {
            starts.insert(partition, start);
        }
    }
    Ok(starts)
}

/// Compaction moves the start too, but keeps each key's latest record. False if the topic's
/// settings cannot be read.
async fn is_only_compacted(admin: &Admin, topic: &str) -> bool {
    let described = admin
        .describe_configs(&[ConfigResource::topic(topic)], false)
        .await;
    let entries = described
        .into_iter()
        .flatten()
        .flat_map(|(_, entries)| entries.unwrap_or_default());

    entries
        .filter(|entry| entry.name == "cleanup.policy")
        .filter_map(|entry| entry.value)
        .any(|policy| !policy.contains("delete"))
}
