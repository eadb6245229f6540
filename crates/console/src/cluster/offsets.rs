//! Offsets of partitions.

use std::collections::BTreeMap;

pub(crate) use klamm_backlog::offsets::Offsets;
use klamm_client::{Admin, IsolationLevel, OffsetSpec, Topic, TopicPartition};

use crate::limits::CALL_PARTITIONS_MAX;
use crate::problem::Result;

/// Returns the partitions that have a leader. A call about any other would wait until its time is up.
pub(crate) fn led_partitions(topic: &Topic) -> impl Iterator<Item = TopicPartition> {
    let led = topic
        .partitions
        .iter()
        .filter(|partition| partition.leader.is_some());
    led.map(|partition| TopicPartition {
        topic: topic.name.clone(),
        partition: partition.index,
    })
}

/// Looks up offsets for display, and leaves out the partitions that give none.
pub(crate) async fn list_offsets(
    admin: &Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<Offsets> {
    let mut offsets = Offsets::new();
    for chunk in partitions.chunks(CALL_PARTITIONS_MAX) {
        let specs: BTreeMap<_, _> = chunk
            .iter()
            .map(|partition| (partition.clone(), spec))
            .collect();
        let listed = admin
            .list_offsets(&specs, IsolationLevel::ReadUncommitted)
            .await?;
        offsets.extend(
            listed
                .into_iter()
                .filter_map(|(partition, outcome)| Some((partition, outcome.ok()?.offset?))),
        );
    }
    Ok(offsets)
}
