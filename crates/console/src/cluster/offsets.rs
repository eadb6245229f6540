//! Offsets of partitions and of groups.

use std::collections::BTreeMap;

use klamm_client::{Admin, IsolationLevel, OffsetSpec, Topic, TopicPartition};

use crate::limits::CALL_PARTITIONS_MAX;
use crate::problem::Result;

pub(crate) type Offsets = BTreeMap<TopicPartition, i64>;

/// How far a group of any kind is with a partition.
pub(crate) struct Progress {
    pub(crate) offset: Option<i64>,
    /// Share groups finish records out of order, so only the broker knows their lag.
    share_lag: Option<i64>,
}

impl Progress {
    pub(crate) fn lag(&self, end: Option<i64>) -> Option<i64> {
        self.share_lag.or_else(|| Some(end?.saturating_sub(self.offset?).max(0)))
    }
}

pub(crate) async fn progress(
    admin: &Admin,
    group: &str,
    protocol_type: &str,
) -> Result<BTreeMap<TopicPartition, Progress>> {
    Ok(if protocol_type == "share" {
        let offsets = admin.list_share_group_offsets(group).await?.into_iter();
        offsets
            .map(|(partition, it)| (partition, Progress { offset: it.start_offset, share_lag: it.lag }))
            .collect()
    } else {
        let offsets = admin.list_group_offsets(group, None).await?.into_iter();
        offsets
            .map(|(partition, it)| (partition, Progress { offset: Some(it.offset), share_lag: None }))
            .collect()
    })
}

/// Returns the partitions that have a leader. A call about any other would wait until its time is up.
pub(crate) fn led_partitions(topic: &Topic) -> impl Iterator<Item = TopicPartition> {
    let led = topic.partitions.iter().filter(|partition| partition.leader.is_some());
    led.map(|partition| TopicPartition { topic: topic.name.clone(), partition: partition.index })
}

/// Looks offsets up for display, and leaves out the partitions that give none.
pub(crate) async fn list_offsets(
    admin: &Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<Offsets> {
    let mut offsets = Offsets::new();
    for chunk in partitions.chunks(CALL_PARTITIONS_MAX) {
        let specs = chunk.iter().map(|partition| (partition.clone(), spec)).collect();
        let listed = admin.list_offsets(&specs, IsolationLevel::ReadUncommitted).await?;
        offsets.extend(listed.into_iter().filter_map(|(partition, it)| Some((partition, it.ok()?.offset?))));
    }
    Ok(offsets)
}

/// Looks offsets up to act on them, so a partition's error fails the call. A time after a partition's last
/// record gives no offset.
pub(crate) async fn require_offsets(
    admin: &Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    isolation: IsolationLevel,
) -> Result<Offsets> {
    let specs = partitions.iter().map(|partition| (partition.clone(), spec)).collect();
    let mut offsets = Offsets::new();
    for (partition, listed) in admin.list_offsets(&specs, isolation).await? {
        offsets.extend(listed?.offset.map(|offset| (partition, offset)));
    }
    Ok(offsets)
}
