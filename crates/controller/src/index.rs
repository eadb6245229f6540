//! The partitions of each broker and directory, so that no decision has to look at all partitions.

use std::collections::BTreeMap;

use klamm_metadata::partition::Partition;
use klamm_metadata::{MetadataImage, TopicIdPartition, directory_id};
use klamm_protocol::Uuid;

use crate::partition_set::PartitionSet;

/// Sets of partitions that are derived from the topics alone, and updated as those change.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PartitionIndex {
    in_sync: BTreeMap<i32, PartitionSet>,
    eligible: BTreeMap<i32, PartitionSet>,
    led: BTreeMap<i32, PartitionSet>,
    in_directory: BTreeMap<Uuid, PartitionSet>,
    leaderless: PartitionSet,
    imbalanced: PartitionSet,
    reassigning: PartitionSet,
}

impl PartitionIndex {
    /// The index of all partitions of an image.
    pub(crate) fn of(image: &MetadataImage) -> Self {
        let mut index = Self::default();
        for topic in image.topics.iter() {
            for (partition, now) in topic.partitions() {
                index.update(
                    TopicIdPartition {
                        topic_id: topic.id,
                        partition,
                    },
                    None,
                    Some(now),
                );
            }
        }
        index
    }

    /// Accounts for one partition that was created, changed or removed.
    pub(crate) fn update(
        &mut self,
        id: TopicIdPartition,
        old: Option<&Partition>,
        new: Option<&Partition>,
    ) {
        let both = [old, new];
        move_between(&mut self.in_sync, id, both, |partition| {
            partition.isr.iter().copied()
        });
        move_between(&mut self.eligible, id, both, |partition| {
            partition.elr.iter().copied()
        });
        move_between(&mut self.led, id, both, |partition| {
            partition
                .has_leader()
                .then_some(partition.leader)
                .into_iter()
        });

        // Most changes keep the directories, so the comparison saves work. Reserved ids, such as that for
        // "unassigned", name no directory.
        if old.map(|partition| &partition.directories)
            != new.map(|partition| &partition.directories)
        {
            move_between(&mut self.in_directory, id, both, |partition| {
                partition
                    .directories
                    .iter()
                    .copied()
                    .filter(|directory| !directory_id::is_reserved(*directory))
            });
        }

        let mark = |set: &mut PartitionSet, holds: fn(&Partition) -> bool| {
            if old.is_some_and(holds) != new.is_some_and(holds) {
                set.set(id, new.is_some_and(holds));
            }
        };
        mark(&mut self.leaderless, |partition| !partition.has_leader());
        mark(&mut self.imbalanced, |partition| {
            !partition.has_preferred_leader()
        });
        mark(&mut self.reassigning, Partition::is_reassigning);
    }

    /// Partitions with the broker in their ISR.
    pub(crate) fn in_sync(&self, broker_id: i32) -> impl Iterator<Item = TopicIdPartition> + '_ {
        self.in_sync
            .get(&broker_id)
            .into_iter()
            .flat_map(PartitionSet::iter)
    }

    /// Partitions with the broker among their eligible leader replicas.
    pub(crate) fn eligible(&self, broker_id: i32) -> impl Iterator<Item = TopicIdPartition> + '_ {
        self.eligible
            .get(&broker_id)
            .into_iter()
            .flat_map(PartitionSet::iter)
    }

    /// Partitions that keep a replica in the directory.
    pub(crate) fn in_directory(
        &self,
        directory: Uuid,
    ) -> impl Iterator<Item = TopicIdPartition> + '_ {
        self.in_directory
            .get(&directory)
            .into_iter()
            .flat_map(PartitionSet::iter)
    }

    /// Partitions that the broker leads.
    pub(crate) fn led(&self, broker_id: i32) -> impl Iterator<Item = TopicIdPartition> + '_ {
        self.led
            .get(&broker_id)
            .into_iter()
            .flat_map(PartitionSet::iter)
    }

    /// Whether the broker leads any partition.
    pub(crate) fn has_leaderships(&self, broker_id: i32) -> bool {
        self.led.contains_key(&broker_id)
    }

    /// Partitions without a leader.
    pub(crate) fn leaderless(&self) -> &PartitionSet {
        &self.leaderless
    }

    /// Partitions whose leader is not their first replica.
    pub(crate) fn imbalanced(&self) -> &PartitionSet {
        &self.imbalanced
    }

    /// Partitions whose replicas are being changed.
    pub(crate) fn reassigning(&self) -> &PartitionSet {
        &self.reassigning
    }
}

/// Moves a partition from the sets of its old keys to those of its new ones. Keys that stay cost nothing.
fn move_between<'p, K: Ord + Copy, Keys: Iterator<Item = K>>(
    sets: &mut BTreeMap<K, PartitionSet>,
    id: TopicIdPartition,
    [old, new]: [Option<&'p Partition>; 2],
    keys: impl Fn(&'p Partition) -> Keys,
) {
    for (one, other, is_member) in [(old, new, false), (new, old, true)] {
        let differs = |key: &K| other.is_none_or(|other| keys(other).all(|kept| kept != *key));
        for key in one.into_iter().flat_map(&keys).filter(differs) {
            let set = sets.entry(key).or_default();
            set.set(id, is_member);
            if set.is_empty() {
                sets.remove(&key);
            }
        }
    }
}
