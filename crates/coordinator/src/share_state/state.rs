//! The stored state of one share partition.

use std::ops::RangeInclusive;

use klamm_protocol::Uuid;

use super::combine::combine;

/// The ids of the delivery states, from available to archived.
const DELIVERY_STATES: RangeInclusive<i8> = 0..=4;

/// A partition of a topic as one share group consumes it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareStateKey {
    /// The group.
    pub group_id: String,
    /// The topic.
    pub topic_id: Uuid,
    /// The partition's index.
    pub partition: i32,
}

impl ShareStateKey {
    /// Returns the key that [`partition_for`](crate::partition_for) maps to the partition of
    /// `__share_group_state` that holds the state.
    #[must_use]
    pub fn coordinator_key(&self) -> String {
        format!("{}:{}:{}", self.group_id, self.topic_id, self.partition)
    }

    /// Reads what [`coordinator_key`](Self::coordinator_key) gives. A group's name may have colons itself.
    #[must_use]
    pub fn from_coordinator_key(text: &str) -> Option<Self> {
        let mut parts = text.rsplitn(3, ':');
        let partition = parts.next()?;
        let topic_id = parts.next()?;
        let group_id = parts.next()?;

        let partition = partition.parse().ok()?;
        let topic_id = topic_id.parse().ok()?;
        (!group_id.trim().is_empty()).then(|| Self {
            group_id: group_id.to_owned(),
            topic_id,
            partition,
        })
    }
}

/// Records in one state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareStateBatch {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset.
    pub last_offset: i64,
    /// 0 available, 2 acknowledged, 3 on its way to the dead-letter topic, 4 archived.
    pub delivery_state: i8,
    /// How often the records were delivered.
    pub delivery_count: i16,
}

/// A state change that a partition's leader stores.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareStateChange {
    /// The state epoch that the leader knows.
    pub state_epoch: i32,
    /// The epoch in which it leads.
    pub leader_epoch: i32,
    /// All records below are finished.
    pub start_offset: i64,
    /// How many records from there on are finished.
    pub delivery_complete_count: i32,
    /// Records whose state has changed.
    pub batches: Vec<ShareStateBatch>,
}

impl ShareStateChange {
    /// Whether a leader could load the state after this change.
    pub(super) fn is_valid(&self) -> bool {
        let is_loadable = |batch: &ShareStateBatch| {
            (0..=batch.last_offset).contains(&batch.first_offset)
                && batch.delivery_count >= 0
                && DELIVERY_STATES.contains(&batch.delivery_state)
        };
        self.state_epoch >= 0 && self.batches.iter().all(is_loadable)
    }
}

/// The state of a share partition as the log has it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct SharePartitionState {
    pub(super) snapshot_epoch: i32,
    pub(super) state_epoch: i32,
    pub(super) leader_epoch: i32,
    /// The highest leader epoch ever seen. It is kept when the state is initialised again.
    pub(super) leader_epoch_max: i32,
    pub(super) start_offset: i64,
    pub(super) delivery_complete_count: i32,
    pub(super) created_ms: i64,
    pub(super) written_ms: i64,
    pub(super) batches: Vec<ShareStateBatch>,
    /// The number of updates since the latest snapshot.
    pub(super) updates: i32,
    /// The log offset of the latest snapshot.
    pub(super) snapshot_offset: i64,
}

impl SharePartitionState {
    /// The state after a change. The start offset never falls, and what is finished stays so.
    pub(super) fn changed(&self, change: &ShareStateChange) -> Self {
        let count = match change.start_offset.cmp(&self.start_offset) {
            std::cmp::Ordering::Greater => change.delivery_complete_count,
            std::cmp::Ordering::Equal => change
                .delivery_complete_count
                .max(self.delivery_complete_count),
            std::cmp::Ordering::Less => self.delivery_complete_count,
        };

        let start_offset = change.start_offset.max(self.start_offset);
        Self {
            start_offset,
            delivery_complete_count: count,
            batches: combine(&self.batches, &change.batches, start_offset),
            ..self.clone()
        }
    }
}
