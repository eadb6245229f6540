//! The state of a share group, replayed from the log.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use klamm_protocol::coordinator_record::{GroupKey, GroupValue};

use super::partitions::StatePartitions;
use super::record;
use crate::assignor::Partitions;

/// The epoch of a group that nothing has happened in, and of its assignment.
const FIRST_EPOCH: i32 = 1;

/// The details that a member reports about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Subscription {
    pub(super) rack_id: Option<Arc<str>>,
    pub(super) client_id: Arc<str>,
    pub(super) client_host: Arc<str>,
    pub(super) topics: Arc<BTreeSet<Arc<str>>>,
}

/// A member of a share group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) subscription: Subscription,
    pub(super) epoch: i32,
    pub(super) previous_epoch: i32,
    pub(super) assigned: Arc<Partitions>,
}

/// A share group without its deadlines. Each heartbeat that changes something works on a clone, so
/// the maps that grow with the group share their structure.
#[derive(Debug, Clone)]
pub(crate) struct StoredShareGroup {
    pub(super) epoch: i32,
    pub(super) metadata_hash: i64,
    pub(super) members: OrdMap<Arc<str>, Arc<Member>>,
    /// The group's epoch that the target assignment is for.
    pub(super) assignment_epoch: i32,
    /// When the target assignment was computed, by the wall clock; 0 where the next may follow at once.
    pub(super) assigned_ms: i64,
    /// By member id.
    pub(super) targets: OrdMap<Arc<str>, Arc<Partitions>>,
    /// The partitions that have a state at a share coordinator; `None` if the log has no record of them.
    pub(super) partitions: Option<Arc<StatePartitions>>,
    /// The number of members that subscribe to each topic. No count is 0.
    subscriber_counts: Arc<BTreeMap<Arc<str>, usize>>,
    /// Caches [`Self::has_unassigned_partitions`], which every heartbeat asks for.
    has_unassigned: OnceCell<bool>,
}

impl Default for StoredShareGroup {
    fn default() -> Self {
        Self {
            epoch: FIRST_EPOCH,
            metadata_hash: 0,
            members: OrdMap::new(),
            assignment_epoch: FIRST_EPOCH,
            assigned_ms: 0,
            targets: OrdMap::new(),
            partitions: None,
            subscriber_counts: Arc::default(),
            has_unassigned: OnceCell::new(),
        }
    }
}

impl StoredShareGroup {
    /// Applies a record of this group. The shard itself handles the tombstone that deletes the
    /// group.
    pub(crate) fn apply(&mut self, key: &GroupKey<'_>, value: Option<&GroupValue<'_>>) {
        // Every member writes its current assignment after a rebalance, which changes no target.
        if !matches!(key, GroupKey::ShareGroupCurrentMemberAssignment(_)) {
            self.has_unassigned.take();
        }

        match (key, value) {
            (GroupKey::ShareGroupMetadata(_), Some(GroupValue::ShareGroupMetadata(value))) => {
                self.epoch = value.epoch;
                self.metadata_hash = value.metadata_hash;
            }
            (
                GroupKey::ShareGroupMemberMetadata(key),
                Some(GroupValue::ShareGroupMemberMetadata(value)),
            ) => {
                let new = record::read_subscription(value);
                self.count(&new);
                let old = std::mem::replace(&mut self.member(&key.member_id).subscription, new);
                self.uncount(&old);
            }
            (GroupKey::ShareGroupMemberMetadata(key), None) => {
                if let Some(member) = self.members.remove(&*key.member_id) {
                    self.uncount(&member.subscription);
                }
            }
            (
                GroupKey::ShareGroupCurrentMemberAssignment(key),
                Some(GroupValue::ShareGroupCurrentMemberAssignment(value)),
            ) => {
                let member = self.member(&key.member_id);
                member.epoch = value.member_epoch;
                member.previous_epoch = value.previous_member_epoch;
                member.assigned = Arc::new(record::read_assigned(value));
            }
            (
                GroupKey::ShareGroupTargetAssignmentMember(key),
                Some(GroupValue::ShareGroupTargetAssignmentMember(value)),
            ) => {
                _ = self.targets.insert(
                    key.member_id.as_ref().into(),
                    Arc::new(record::read_target(value)),
                )
            }
            (GroupKey::ShareGroupTargetAssignmentMember(key), None) => {
                _ = self.targets.remove(&*key.member_id)
            }
            (
                GroupKey::ShareGroupTargetAssignmentMetadata(_),
                Some(GroupValue::ShareGroupTargetAssignmentMetadata(value)),
            ) => {
                self.assignment_epoch = value.assignment_epoch;
                self.assigned_ms = value.assignment_timestamp;
            }
            (GroupKey::ShareGroupStatePartitionMetadata(_), value) => {
                self.partitions = match value {
                    Some(GroupValue::ShareGroupStatePartitionMetadata(value)) => {
                        Some(Arc::new(record::read_partitions(value)))
                    }
                    _ => None,
                };
            }
            // The other tombstones are written together with the one that removes the member or the group.
            _ => {}
        }
    }

    fn count(&mut self, subscription: &Subscription) {
        let counts = Arc::make_mut(&mut self.subscriber_counts);
        for topic in subscription.topics.iter() {
            *counts.entry(Arc::clone(topic)).or_default() += 1;
        }
    }

    fn uncount(&mut self, subscription: &Subscription) {
        let counts = Arc::make_mut(&mut self.subscriber_counts);
        for topic in subscription.topics.iter() {
            match counts.get_mut(topic) {
                Some(count) if *count > 1 => *count -= 1,
                _ => _ = counts.remove(topic),
            }
        }
    }

    fn member(&mut self, member_id: &str) -> &mut Member {
        if !self.members.contains_key(member_id) {
            self.members.insert(member_id.into(), Arc::default());
        }
        let member = self.members.get_mut(member_id).expect("it was put there");
        Arc::make_mut(member)
    }

    /// The target of a member; empty if it has none.
    pub(super) fn target(&self, member_id: &str) -> Arc<Partitions> {
        self.targets.get(member_id).cloned().unwrap_or_default()
    }

    /// Returns the sorted names of the topics that any member subscribes to.
    pub(super) fn subscribed_topics(&self) -> impl Iterator<Item = &str> {
        self.subscriber_counts.keys().map(|topic| &**topic)
    }

    /// Whether the assigned partitions of a subscribed topic differ from those that can be
    /// assigned, although no new assignment is pending.
    pub(super) fn has_unassigned_partitions(&self) -> bool {
        self.assignment_epoch >= self.epoch
            && *self
                .has_unassigned
                .get_or_init(|| self.targets_differ_from_assignable())
    }

    fn targets_differ_from_assignable(&self) -> bool {
        let mut assigned = Partitions::new();
        for (topic_id, partitions) in self.targets.values().flat_map(|target| target.iter()) {
            assigned.entry(*topic_id).or_default().extend(partitions);
        }

        self.partitions
            .iter()
            .flat_map(|partitions| &partitions.initialized)
            .filter(|(_, (name, _))| self.subscriber_counts.contains_key(name))
            .any(|(topic_id, (_, initialized))| assigned.get(topic_id) != Some(initialized))
    }

    /// Checks the counts and the cache against the members and their targets.
    pub(super) fn check_invariants(&self) {
        let mut recounted = Self::default();
        for member in self.members.values() {
            recounted.count(&member.subscription);
        }
        assert_eq!(self.subscriber_counts, recounted.subscriber_counts);

        if let Some(cached) = self.has_unassigned.get() {
            assert_eq!(*cached, self.targets_differ_from_assignable());
        }
    }

    /// Returns about how many entries an assignment or [`Self::check_invariants`] visits.
    pub(super) fn entry_count(&self) -> usize {
        let topics = self
            .partitions
            .iter()
            .flat_map(|partitions| partitions.initialized.values());
        let partition_count: usize = topics.map(|(_, indexes)| indexes.len()).sum();
        self.members.len() * self.subscriber_counts.len().max(1) + partition_count
    }
}
