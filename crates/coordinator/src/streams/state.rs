//! The state of a streams group, replayed from the log.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use klamm_protocol::coordinator_record::{GroupKey, GroupValue};
use klamm_protocol::messages::{StreamsGroupMetadataValue, StreamsGroupTopologyValue};

use super::member::{Member, Tasks};
use super::record;
use crate::assignor::TaskId;

/// The epoch of a group that nothing has happened in, and of its assignment.
const FIRST_EPOCH: i32 = 1;

/// A streams group without what it keeps beside the log. Cloning it costs a pointer for each member.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct StoredStreamsGroup {
    /// The group's epoch, and what it was begun for.
    pub(crate) group: StreamsGroupMetadataValue<'static>,
    /// The application's topology. The first member sets it, and a rollout of a new version may replace it.
    pub(crate) topology: Option<Arc<StreamsGroupTopologyValue<'static>>>,
    pub(crate) members: BTreeMap<Arc<str>, Arc<Member>>,
    /// Member ids by instance id.
    pub(crate) static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// The group's epoch that the target assignment is for.
    pub(crate) assignment_epoch: i32,
    /// When the target assignment was computed, by the wall clock; 0 where the next may follow at once.
    pub(crate) assigned_ms: i64,
    /// By member id.
    pub(crate) targets: OrdMap<Arc<str>, Arc<Tasks>>,
}

impl Default for StoredStreamsGroup {
    fn default() -> Self {
        Self {
            group: StreamsGroupMetadataValue {
                epoch: FIRST_EPOCH,
                metadata_hash: 0,
                validated_topology_epoch: -1,
                last_assignment_configs: None,
                stored_description_topology_epoch: -1,
                failed_description_topology_epoch: -1,
            },
            topology: None,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            assignment_epoch: FIRST_EPOCH,
            assigned_ms: 0,
            targets: OrdMap::new(),
        }
    }
}

impl StoredStreamsGroup {
    /// Applies a record of this group. The shard itself handles the tombstone that deletes the
    /// group.
    pub(crate) fn apply(&mut self, key: &GroupKey<'_>, value: Option<&GroupValue<'_>>) {
        match (key, value) {
            (GroupKey::StreamsGroupMetadata(_), Some(GroupValue::StreamsGroupMetadata(value))) => {
                self.group = value.clone().into_static();
            }
            (GroupKey::StreamsGroupTopology(_), value) => {
                self.topology = match value {
                    Some(GroupValue::StreamsGroupTopology(value)) => {
                        Some(Arc::new(value.clone().into_static()))
                    }
                    _ => None,
                };
            }
            (
                GroupKey::StreamsGroupMemberMetadata(key),
                Some(GroupValue::StreamsGroupMemberMetadata(value)),
            ) => {
                let profile = Arc::new(value.clone().into_static());
                self.change_member(&key.member_id, |member| member.profile = profile);
            }
            (GroupKey::StreamsGroupMemberMetadata(key), None) => self.remove_member(&key.member_id),
            (
                GroupKey::StreamsGroupCurrentMemberAssignment(key),
                Some(GroupValue::StreamsGroupCurrentMemberAssignment(value)),
            ) => self.change_member(&key.member_id, |member| record::read_current(member, value)),
            (
                GroupKey::StreamsGroupTargetAssignmentMember(key),
                Some(GroupValue::StreamsGroupTargetAssignmentMember(value)),
            ) => {
                _ = self.targets.insert(
                    key.member_id.as_ref().into(),
                    Arc::new(record::read_target(value)),
                )
            }
            (GroupKey::StreamsGroupTargetAssignmentMember(key), None) => {
                self.targets.remove(&*key.member_id);
            }
            (
                GroupKey::StreamsGroupTargetAssignmentMetadata(_),
                Some(GroupValue::StreamsGroupTargetAssignmentMetadata(value)),
            ) => {
                self.assignment_epoch = value.assignment_epoch;
                self.assigned_ms = value.assignment_timestamp;
            }
            // The other tombstones are written together with the one that removes the member or the group.
            _ => {}
        }
    }

    fn change_member(&mut self, member_id: &str, change: impl FnOnce(&mut Member)) {
        let (id, mut member) = self.members.remove_entry(member_id).unwrap_or_else(|| {
            let id: Arc<str> = member_id.into();
            (Arc::clone(&id), Arc::new(Member::new(id)))
        });
        change(Arc::make_mut(&mut member));
        if let Some(instance_id) = member.instance_id() {
            self.static_members
                .insert(instance_id.into(), Arc::clone(&id));
        }
        self.members.insert(id, member);
    }

    fn remove_member(&mut self, member_id: &str) {
        let Some(member) = self.members.remove(member_id) else {
            return;
        };
        if let Some(instance_id) = member.instance_id()
            && self.static_members.get(instance_id) == Some(&member.id)
        {
            self.static_members.remove(instance_id);
        }
    }

    pub(crate) fn static_member(&self, instance_id: &str) -> Option<&Arc<Member>> {
        self.members.get(self.static_members.get(instance_id)?)
    }

    /// The target of a member; empty if it has none.
    pub(crate) fn target(&self, member_id: &str) -> Arc<Tasks> {
        self.targets.get(member_id).cloned().unwrap_or_default()
    }

    /// The members that run in the process of `member`, without it.
    pub(crate) fn companions<'s>(
        &'s self,
        member: &'s Member,
    ) -> impl Iterator<Item = &'s Arc<Member>> {
        let others = self.members.values().filter(|other| other.id != member.id);
        others.filter(|other| other.profile.process_id == member.profile.process_id)
    }

    /// Whether a member other than `member` runs the task.
    pub(crate) fn is_run_by_others(&self, member: &Member, task: &TaskId) -> bool {
        self.members
            .values()
            .any(|other| other.id != member.id && other.runs(task))
    }
}
