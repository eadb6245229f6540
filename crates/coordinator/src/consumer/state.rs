//! The state of a consumer group, replayed from the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use klamm_protocol::Uuid;
use klamm_protocol::coordinator_record::{GroupKey, GroupValue};
use klamm_protocol::messages::ConsumerGroupCurrentMemberAssignmentValue;

use super::member::{LEAVING_EPOCH, Member};
use super::record;
use super::subscriptions::Subscriptions;
use crate::assignor::Partitions;
use crate::cluster::ClusterView;

/// The epoch of a group that nothing has happened in, and of its assignment.
pub(super) const FIRST_EPOCH: i32 = 1;

/// The topics that a regular expression stands for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ResolvedRegex {
    pub(crate) topics: BTreeSet<Arc<str>>,
    /// The offset of the metadata that was looked through.
    pub(crate) metadata_offset: i64,
    /// When, by the wall clock.
    pub(crate) resolved_ms: i64,
}

/// A consumer group without its deadlines. Each heartbeat that changes something works on a clone,
/// so the maps that grow with the group share their structure.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct StoredConsumerGroup {
    pub(crate) epoch: i32,
    pub(crate) metadata_hash: i64,
    pub(crate) members: OrdMap<Arc<str>, Arc<Member>>,
    /// Member ids by instance id.
    pub(crate) static_members: OrdMap<Arc<str>, Arc<str>>,
    /// The group's epoch that the target assignment is for.
    pub(crate) assignment_epoch: i32,
    /// When the target assignment was computed, by the wall clock; 0 where the next may follow at once.
    pub(crate) assigned_ms: i64,
    /// By member id.
    pub(crate) targets: OrdMap<Arc<str>, Arc<Partitions>>,
    pub(crate) regexes: BTreeMap<Arc<str>, Arc<ResolvedRegex>>,
    pub(crate) subscriptions: Subscriptions,
    /// The member that owns each partition, or has yet to revoke it.
    owners: OrdMap<(Uuid, i32), Arc<str>>,
    /// Whether the log has a record of the group's topics as Kafka wrote them before 4.1.
    pub(crate) has_partition_metadata: bool,
}

impl Default for StoredConsumerGroup {
    fn default() -> Self {
        Self {
            epoch: FIRST_EPOCH,
            metadata_hash: 0,
            members: OrdMap::new(),
            static_members: OrdMap::new(),
            assignment_epoch: FIRST_EPOCH,
            assigned_ms: 0,
            targets: OrdMap::new(),
            regexes: BTreeMap::new(),
            subscriptions: Subscriptions::default(),
            owners: OrdMap::new(),
            has_partition_metadata: false,
        }
    }
}

impl StoredConsumerGroup {
    /// Applies a record of this group. The shard itself handles the tombstone that deletes the
    /// group.
    pub(crate) fn apply(&mut self, key: &GroupKey<'_>, value: Option<&GroupValue<'_>>) {
        match (key, value) {
            (
                GroupKey::ConsumerGroupMetadata(_),
                Some(GroupValue::ConsumerGroupMetadata(value)),
            ) => {
                self.epoch = value.epoch;
                self.metadata_hash = value.metadata_hash;
            }
            (GroupKey::ConsumerGroupPartitionMetadata(_), value) => {
                self.has_partition_metadata = value.is_some();
            }
            (
                GroupKey::ConsumerGroupMemberMetadata(key),
                Some(GroupValue::ConsumerGroupMemberMetadata(value)),
            ) => {
                let subscription = record::read_subscription(value);
                self.change_member(&key.member_id, |member| member.subscription = subscription);
            }
            (GroupKey::ConsumerGroupMemberMetadata(key), None) => {
                self.remove_member(&key.member_id)
            }
            (
                GroupKey::ConsumerGroupCurrentMemberAssignment(key),
                Some(GroupValue::ConsumerGroupCurrentMemberAssignment(value)),
            ) => self.change_member(&key.member_id, |member| record::read_current(member, value)),
            // This frees the member's partitions. The guard keeps a tombstone from creating a member.
            (GroupKey::ConsumerGroupCurrentMemberAssignment(key), None)
                if self.members.contains_key(&*key.member_id) =>
            {
                self.change_member(&key.member_id, |member| record::read_current(member, &LEFT));
            }
            (
                GroupKey::ConsumerGroupTargetAssignmentMember(key),
                Some(GroupValue::ConsumerGroupTargetAssignmentMember(value)),
            ) => {
                _ = self.targets.insert(
                    key.member_id.as_ref().into(),
                    Arc::new(record::read_target(value)),
                )
            }
            (GroupKey::ConsumerGroupTargetAssignmentMember(key), None) => {
                self.targets.remove(&*key.member_id);
            }
            (
                GroupKey::ConsumerGroupTargetAssignmentMetadata(_),
                Some(GroupValue::ConsumerGroupTargetAssignmentMetadata(value)),
            ) => {
                self.assignment_epoch = value.assignment_epoch;
                self.assigned_ms = value.assignment_timestamp;
            }
            (GroupKey::ConsumerGroupRegularExpression(key), value) => {
                // `subscriptions` counts the expressions that match each topic, so the old topics are taken out
                // first.
                self.forget_regex(&key.regular_expression);
                if let Some(GroupValue::ConsumerGroupRegularExpression(value)) = value {
                    let resolved = ResolvedRegex {
                        topics: value
                            .topics
                            .iter()
                            .map(|topic| topic.as_ref().into())
                            .collect(),
                        metadata_offset: value.version,
                        resolved_ms: value.timestamp,
                    };
                    self.subscriptions.add_resolved(&resolved.topics);
                    self.regexes
                        .insert(key.regular_expression.as_ref().into(), Arc::new(resolved));
                }
            }
            // The other tombstones are about a member that is gone, or are part of the group's deletion.
            _ => {}
        }
    }

    fn forget_regex(&mut self, regex: &str) {
        if let Some(resolved) = self.regexes.remove(regex) {
            self.subscriptions.remove_resolved(&resolved.topics);
        }
    }

    /// Changes a member, which is created if needed, and updates the counts and owners.
    fn change_member(&mut self, member_id: &str, change: impl FnOnce(&mut Member)) {
        let before = self.members.get(member_id).cloned();
        let mut member = before
            .as_deref()
            .cloned()
            .unwrap_or_else(|| Member::new(member_id.into()));
        change(&mut member);

        // In a rebalance most members change nothing but their epoch.
        let counts_the_same = before.as_ref().is_some_and(|before| {
            before.subscription == member.subscription && before.held().eq(member.held())
        });
        if !counts_the_same {
            if let Some(before) = &before {
                self.uncount(before);
            }
            self.subscriptions.add(&member.subscription);
        }

        self.claim(&member);
        self.members
            .insert(Arc::clone(&member.id), Arc::new(member));
    }

    /// Enters the member as the holder of its instance id and its partitions.
    fn claim(&mut self, member: &Member) {
        if let Some(instance_id) = &member.subscription.instance_id {
            self.static_members
                .insert(Arc::clone(instance_id), Arc::clone(&member.id));
        }
        for partition in member.held() {
            if self.owners.get(&partition) != Some(&member.id) {
                self.owners.insert(partition, Arc::clone(&member.id));
            }
        }
    }

    fn remove_member(&mut self, member_id: &str) {
        if let Some(member) = self.members.remove(member_id) {
            self.uncount(&member);
        }
    }

    fn uncount(&mut self, member: &Member) {
        self.subscriptions.remove(&member.subscription);
        if let Some(instance_id) = &member.subscription.instance_id
            && self.static_members.get(instance_id) == Some(&member.id)
        {
            self.static_members.remove(instance_id);
        }
        for partition in member.held() {
            if self.owners.get(&partition) == Some(&member.id) {
                self.owners.remove(&partition);
            }
        }
    }

    /// Returns the member that owns a partition, or has yet to revoke it.
    pub(crate) fn owner(&self, topic: Uuid, partition: i32) -> Option<&Arc<str>> {
        self.owners.get(&(topic, partition))
    }

    pub(super) fn owned_count(&self) -> usize {
        self.owners.len()
    }

    pub(crate) fn static_member(&self, instance_id: &str) -> Option<&Arc<Member>> {
        self.members.get(self.static_members.get(instance_id)?)
    }

    /// The target of a member; empty if it has none.
    pub(crate) fn target(&self, member_id: &str) -> Arc<Partitions> {
        self.targets.get(member_id).cloned().unwrap_or_default()
    }

    /// The topics that a member subscribes to, by name or by regular expression, as far as they exist.
    pub(crate) fn subscribed_ids(&self, member: &Member, cluster: &ClusterView) -> BTreeSet<Uuid> {
        let resolved = self.regexes.get(&member.subscription.regex);
        let by_regex = resolved.into_iter().flat_map(|resolved| &resolved.topics);
        let names = member.subscription.topics.iter().chain(by_regex);
        names
            .filter_map(|name| cluster.topic(name))
            .map(|topic| topic.id)
            .collect()
    }
}

/// The assignment of a member that has left.
const LEFT: ConsumerGroupCurrentMemberAssignmentValue = ConsumerGroupCurrentMemberAssignmentValue {
    member_epoch: LEAVING_EPOCH,
    previous_member_epoch: LEAVING_EPOCH,
    state: 0,
    assigned_partitions: Vec::new(),
    partitions_pending_revocation: Vec::new(),
};
