//! The group's epoch, and the target assignment that belongs to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_protocol::Uuid;

use super::draft::{Draft, GroupContext};
use super::member::{Member, Subscription};
use super::record;
use crate::assignor::{ConsumerAssignor, Partitions, Subscriber, Subscribers};
use crate::cluster::ClusterView;
use crate::moment::Moment;
use crate::new_target::NewTarget;
use crate::record::CoordinatorRecord;

impl Draft<'_> {
    /// Begins the next epoch if `is_asked_for`, or if the group's topics have changed.
    pub(super) fn advance_epoch(&mut self, cluster: &mut ClusterView, is_asked_for: bool) {
        let metadata_hash = cluster.hash_of(self.state.subscriptions.topics());
        if is_asked_for || metadata_hash != self.state.metadata_hash {
            self.write(record::epoch(
                self.group_id,
                self.state.epoch + 1,
                metadata_hash,
            ));
        }
        if self.state.has_partition_metadata {
            self.write(record::partition_metadata_tombstone(self.group_id));
        }
    }

    /// Computes and writes the target assignment of the present epoch if it is due, unless it is
    /// left to a job.
    pub(super) fn assign_if_due(&mut self, surroundings: &GroupContext<'_>) {
        if !self.is_assignment_due(surroundings) || self.is_assignment_large(surroundings) {
            return;
        }

        let target = self.new_target(surroundings.cluster, self.assignor(surroundings));
        for record in self.target_records(target, surroundings.now) {
            self.write(record);
        }
    }

    /// Whether the present epoch has no assignment, and the assignment interval has passed.
    pub(crate) fn is_assignment_due(&self, surroundings: &GroupContext<'_>) -> bool {
        self.state.assignment_epoch < self.state.epoch && self.may_assign(surroundings)
    }

    /// Whether a heartbeat or a join leaves the assignment to a job.
    pub(crate) fn is_assignment_large(&self, surroundings: &GroupContext<'_>) -> bool {
        let names = self.state.subscriptions.topics();
        let work: usize = names
            .filter_map(|name| surroundings.cluster.topic(name))
            .map(|topic| topic.partition_count() + self.state.members.len())
            .sum();
        work > surroundings.settings.inline_work_max
    }

    pub(crate) fn new_target(
        &self,
        cluster: &ClusterView,
        assignor: ConsumerAssignor,
    ) -> NewTarget {
        let subscribers = self.subscribers(cluster);
        let assigned = assignor.assign(&subscribers);
        NewTarget::new(self.state.epoch, &self.state.targets, subscribers, assigned)
    }

    /// Returns the records that store `target` for the members that are still in the group; none
    /// if it is outdated.
    pub(crate) fn target_records(
        &self,
        target: NewTarget,
        now: Moment,
    ) -> Vec<CoordinatorRecord<'static>> {
        if !target.applies_to(self.state.assignment_epoch, &self.state.targets) {
            return Vec::new();
        }

        let epoch = record::target_epoch(self.group_id, target.epoch, now.wall_ms);
        target
            .changed
            .into_iter()
            .filter(|(member_id, _)| self.state.members.contains_key(member_id))
            .map(|(member_id, partitions)| record::target(self.group_id, &member_id, &partitions))
            .chain([epoch])
            .collect()
    }

    fn may_assign(&self, surroundings: &GroupContext<'_>) -> bool {
        let interval_ms = surroundings.assignment_interval_ms(self.group_id);
        surroundings
            .now
            .has_waited(self.state.assigned_ms, interval_ms)
    }

    pub(crate) fn assignor(&self, surroundings: &GroupContext<'_>) -> ConsumerAssignor {
        let settings = &surroundings.settings.consumer;
        self.state.subscriptions.preferred_assignor(settings)
    }

    /// Returns the assignor's input: each member with the ids of its topics and its last target, and the partition
    /// counts of those topics.
    fn subscribers(&self, cluster: &ClusterView) -> Subscribers {
        let find = |member: &Member| self.state.subscribed_ids(member, cluster);
        let is_uniform = self.state.subscriptions.is_uniform();
        // In a uniform group all members have the same subscription, so the first one's topics stand for all.
        let common = if is_uniform {
            let first = self.state.members.values().next();
            first.map(|member| Arc::new(find(member)))
        } else {
            None
        };

        let mut subscribed = SubscribedTopics::default();
        let members = self.state.members.values().map(|member| Subscriber {
            id: Arc::clone(&member.id),
            instance_id: member.subscription.instance_id.clone(),
            topics: common
                .clone()
                .unwrap_or_else(|| subscribed.of(member, find)),
            assigned: self.state.target(&member.id),
        });
        let members: Vec<Subscriber> = members.collect();

        let SubscribedTopics(by_subscription) = subscribed;
        let distinct = common.iter().chain(by_subscription.values());
        let topics: BTreeSet<Uuid> = distinct.flat_map(|topics| topics.iter().copied()).collect();
        // The ids were just looked up in `cluster`, so every topic is found.
        let count = |id| {
            cluster
                .topic_by_id(id)
                .map_or(0, |topic| topic.partition_count() as i32)
        };
        Subscribers {
            partition_counts: topics.into_iter().map(|id| (id, count(id))).collect(),
            is_uniform,
            members,
        }
    }
}

/// Names and a regular expression.
type SubscriptionKey = (Arc<BTreeSet<Arc<str>>>, Arc<str>);

/// Caches the topic ids of each distinct subscription. Most members have the same one, and so share
/// one set.
#[derive(Default)]
struct SubscribedTopics(BTreeMap<SubscriptionKey, Arc<BTreeSet<Uuid>>>);

impl SubscribedTopics {
    fn of(
        &mut self,
        member: &Member,
        find: impl FnOnce(&Member) -> BTreeSet<Uuid>,
    ) -> Arc<BTreeSet<Uuid>> {
        let Subscription { topics, regex, .. } = &member.subscription;
        let found = self.0.entry((Arc::clone(topics), Arc::clone(regex)));
        Arc::clone(found.or_insert_with(|| Arc::new(find(member))))
    }
}

/// Partitions as a request lists them.
pub(super) fn partitions_of<'t>(topics: impl Iterator<Item = (Uuid, &'t [i32])>) -> Partitions {
    let mut partitions = Partitions::new();
    for (topic, indexes) in topics.filter(|(_, indexes)| !indexes.is_empty()) {
        partitions.entry(topic).or_default().extend(indexes);
    }
    partitions
}
