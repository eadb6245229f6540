//! What the procedures ask the cluster about a table's topic.

use std::collections::BTreeMap;

use klamm_backlog::offsets::look_up;
use klamm_client::{Admin, ConfigResource, IsolationLevel, OffsetSpec, Refusal, TopicPartition};

use super::Error;

/// An offset for each partition of one topic.
pub(super) type Offsets = BTreeMap<i32, i64>;

/// Returns the number of a topic's partitions.
pub async fn partition_count(admin: &Admin, topic: &str) -> Result<usize, Error> {
    let mut count = 0;
    for (name, outcome) in admin.describe_topics([topic]).await? {
        let found = outcome.map_err(|refusal| refused(format!("topic {name}"), refusal))?;
        count += found.partitions.len();
    }
    Ok(count)
}

/// Returns a topic's `cleanup.policy`.
pub async fn cleanup_policy(admin: &Admin, topic: &str) -> Result<String, Error> {
    let resources = [ConfigResource::topic(topic)];
    let mut entries = Vec::new();
    for (_, outcome) in admin.describe_configs(&resources, false).await? {
        entries.extend(
            outcome.map_err(|refusal| refused(format!("the settings of {topic}"), refusal))?,
        );
    }

    let policy = entries
        .into_iter()
        .find(|entry| entry.name == "cleanup.policy");
    Ok(policy
        .and_then(|entry| entry.value)
        .unwrap_or_else(|| "delete".to_owned()))
}

/// Whether a new table would lack records that retention has deleted. A topic whose settings cannot
/// be read counts as not compacted.
pub async fn has_lost_start(admin: &Admin, topic: &str) -> Result<bool, Error> {
    let starts = offsets(admin, topic, OffsetSpec::Earliest).await?;
    if starts.values().all(|start| *start == 0) {
        return Ok(false);
    }
    // Compaction alone moves the start too, and keeps each key's latest record.
    let policy = cleanup_policy(admin, topic).await;
    Ok(policy.map_or(true, |policy| policy.contains("delete")))
}

/// A sink reads only committed records, so the end is the last stable offset.
pub(super) async fn offsets(
    admin: &Admin,
    topic: &str,
    spec: OffsetSpec,
) -> Result<Offsets, Error> {
    let count = partition_count(admin, topic).await? as i32;
    let partitions: Vec<_> = (0..count)
        .map(|index| TopicPartition::new(topic, index))
        .collect();

    let found = look_up(admin, &partitions, spec, IsolationLevel::ReadCommitted).await?;
    Ok(partitions
        .iter()
        .map(|name| (name.partition, found.get(name).copied().unwrap_or(0)))
        .collect())
}

fn refused(item: String, refusal: Refusal) -> Error {
    klamm_backlog::Error::Refused(vec![(item, refusal)]).into()
}
