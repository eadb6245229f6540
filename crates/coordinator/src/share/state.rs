//! The state of a share group, replayed from the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_protocol::coordinator_record::{GroupKey, GroupValue};

use super::partitions::StatePartitions;
use super::record;
use crate::assignor::Partitions;

/// The epoch of a group that nothing has happened in, and of its assignment.
const FIRST_EPOCH: i32 = 1;

/// What a member says about itself.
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

/// A share group without its deadlines. Cloning it costs a pointer for each member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StoredShareGroup {
    pub(super) epoch: i32,
    pub(super) metadata_hash: i64,
    pub(super) members: BTreeMap<Arc<str>, Arc<Member>>,
    /// The group's epoch that the target assignment is for.
    pub(super) assignment_epoch: i32,
    /// When the target assignment was computed, by the wall clock; 0 where the next may follow at once.
    pub(super) assigned_ms: i64,
    /// By member id.
    pub(super) targets: BTreeMap<Arc<str>, Arc<Partitions>>,
    /// The partitions that have a state at a share coordinator; `None` if the log has no record of them.
    pub(super) partitions: Option<Arc<StatePartitions>>,
}

impl Default for StoredShareGroup {
    fn default() -> Self {
        Self {
            epoch: FIRST_EPOCH,
            metadata_hash: 0,
            members: BTreeMap::new(),
            assignment_epoch: FIRST_EPOCH,
            assigned_ms: 0,
            targets: BTreeMap::new(),
            partitions: None,
        }
    }
}

impl StoredShareGroup {
    /// Applies a record of this group. The shard itself handles the tombstone that deletes the
    /// group.
    pub(crate) fn apply(&mut self, key: &GroupKey<'_>, value: Option<&GroupValue<'_>>) {
        match (key, value) {
            (GroupKey::ShareGroupMetadata(_), Some(GroupValue::ShareGroupMetadata(value))) => {
                self.epoch = value.epoch;
                self.metadata_hash = value.metadata_hash;
            }
            (
                GroupKey::ShareGroupMemberMetadata(key),
                Some(GroupValue::ShareGroupMemberMetadata(value)),
            ) => {
                self.member(&key.member_id).subscription = record::read_subscription(value);
            }
            (GroupKey::ShareGroupMemberMetadata(key), None) => {
                _ = self.members.remove(&*key.member_id)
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

    /// The topics that somebody subscribes to, by name.
    pub(super) fn subscribed_topics(&self) -> BTreeSet<Arc<str>> {
        let mut topics = BTreeSet::new();
        let mut seen: Option<&Arc<BTreeSet<Arc<str>>>> = None;
        for member in self.members.values() {
            let own = &member.subscription.topics;
            // Most members subscribe to the same, and share the set.
            if seen.is_none_or(|seen| !Arc::ptr_eq(seen, own)) {
                topics.extend(own.iter().cloned());
                seen = Some(own);
            }
        }
        topics
    }
}
