//! ShareGroupHeartbeat: how a member joins, stays, learns what it is to read, and leaves.
//!
//! A `Draft` is a view of the group that a decision changes. Its `write` collects a record and applies it to the
//! draft at once. The group itself changes only when the records are in the log.
//!
//! A partition can be assigned only once a share coordinator has initialised its delivery *state*. To *start* a
//! partition is to ask for that.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_metadata::Topic;
use klamm_protocol::Uuid;
use klamm_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use klamm_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::draft::{Draft, ShareRefusal};
use super::intervals::Intervals;
use super::partitions::Topics;
use super::record;
use super::state::{Member, Subscription};
use crate::answer::{RequestContext, ShareStateStart, StartingPartition};
use crate::assignor::Partitions;
use crate::cluster::ClusterView;
use crate::record::CoordinatorRecord;

/// The epoch of a member that wants to join.
const JOINING_EPOCH: i32 = 0;
/// The epoch of a member that leaves.
pub(super) const LEAVING_EPOCH: i32 = -1;
/// A partition that the group has never seen begins where `share.auto.offset.reset` says.
const BY_SETTING: i64 = -1;

/// The outcome of a heartbeat.
#[derive(Debug)]
pub(crate) struct ShareHeartbeatOutcome {
    pub(crate) response: ShareGroupHeartbeatResponse<'static>,
    pub(crate) records: Vec<CoordinatorRecord<'static>>,
    /// The share partitions to initialise once the records are committed.
    pub(crate) start: Option<ShareStateStart>,
    /// The group's epoch in which its topics were last compared with the cluster's.
    pub(crate) epoch: i32,
}

/// Refuses a heartbeat that no group could accept.
pub(crate) fn validate(request: &ShareGroupHeartbeatRequest<'_>) -> Result<(), ShareRefusal> {
    let is_blank = |text: Option<&str>| text.is_some_and(|text| text.trim().is_empty());
    let has_topics = request
        .subscribed_topic_names
        .as_ref()
        .is_some_and(|topics| !topics.is_empty());

    let refuse = |reason| Err(ShareRefusal::Invalid(reason));
    match request.member_epoch {
        _ if is_blank(Some(&request.member_id)) => refuse("MemberId can't be empty."),
        _ if is_blank(Some(&request.group_id)) => refuse("GroupId can't be empty."),
        _ if is_blank(request.rack_id.as_deref()) => refuse("RackId can't be empty."),
        JOINING_EPOCH if !has_topics => refuse("SubscribedTopicNames must be given when joining"),
        LEAVING_EPOCH.. => Ok(()),
        _ => refuse("MemberEpoch is invalid"),
    }
}

impl Draft<'_> {
    /// Handles a heartbeat of a member that is in the group or joins it. `needs_check` says that the
    /// cluster's topics may have changed; `is_starting` that states are being initialised and not overdue.
    pub(crate) fn heartbeat(
        mut self,
        cluster: &mut ClusterView,
        intervals: &Intervals,
        context: &RequestContext<'_>,
        request: &ShareGroupHeartbeatRequest<'_>,
        (needs_check, is_starting): (bool, bool),
    ) -> Result<ShareHeartbeatOutcome, ShareRefusal> {
        let member_id: Arc<str> = request.member_id.as_ref().into();
        let before = self.admit(&member_id, request.member_epoch, intervals.max_size)?;

        let subscription = updated(&before.subscription, context, request);
        let has_resubscribed = subscription.topics != before.subscription.topics;
        if !self.state.members.contains_key(&member_id) || subscription != before.subscription {
            self.write(record::subscription(
                self.group_id,
                &member_id,
                &subscription,
            ));
        }

        // The group's epoch rises if it needs an assignment, or if the check finds that its topics have changed. A
        // new target assignment follows the epoch, and the member follows the target.
        let needs_assignment = has_resubscribed || self.state.has_unassigned_partitions();
        if needs_assignment || needs_check {
            self.advance_epoch(cluster, needs_assignment);
        }
        if self.is_assignment_due(intervals, context.now) && !self.is_assignment_large(intervals) {
            self.assign(cluster, context.now);
        }
        self.reconcile(cluster, &member_id, has_resubscribed);

        let start = if is_starting {
            self.start_new_partitions(cluster)
        } else {
            self.start_all(cluster)
        };
        let response = self.answer(request, &member_id, &before.assigned, intervals);
        Ok(ShareHeartbeatOutcome {
            response,
            start,
            epoch: self.state.epoch,
            records: self.records,
        })
    }

    /// Returns the member that sent a request, as it was before the request.
    fn admit(
        &self,
        member_id: &str,
        epoch: i32,
        size_max: usize,
    ) -> Result<Arc<Member>, ShareRefusal> {
        let Some(member) = self.state.members.get(member_id) else {
            return match epoch {
                JOINING_EPOCH if self.state.members.len() >= size_max => {
                    Err(ShareRefusal::Full(size_max))
                }
                JOINING_EPOCH => Ok(Arc::default()),
                _ => Err(ShareRefusal::UnknownMember(member_id.into())),
            };
        };

        // A member is one epoch behind if its last response was lost.
        if [JOINING_EPOCH, member.epoch, member.previous_epoch].contains(&epoch) {
            Ok(Arc::clone(member))
        } else {
            Err(ShareRefusal::FencedEpoch {
                known: member.epoch,
                given: epoch,
            })
        }
    }

    /// Gives a member its target at once, since no other member has to revoke anything first.
    fn reconcile(&mut self, cluster: &ClusterView, member_id: &Arc<str>, has_resubscribed: bool) {
        // The caller has written the member to the draft, so it is always found.
        let Some(member) = self.state.members.get(member_id) else {
            return;
        };
        let epoch = self.state.assignment_epoch;
        if member.epoch == epoch && !has_resubscribed {
            return;
        }

        // The target may be older than the subscription, since assignments keep an interval.
        let target = self.state.target(member_id);
        let is_subscribed = |topic_id: &Uuid| {
            let topic = cluster.topic_by_id(*topic_id);
            topic.is_some_and(|topic| member.subscription.topics.contains(&topic.name))
        };
        let assigned: Partitions = target
            .iter()
            .filter(|(topic_id, _)| is_subscribed(topic_id))
            .map(|(topic_id, partitions)| (*topic_id, partitions.clone()))
            .collect();

        let mut reconciled = Member {
            assigned: Arc::new(assigned),
            ..(**member).clone()
        };
        if member.epoch != epoch {
            reconciled.previous_epoch = member.epoch;
            reconciled.epoch = epoch;
        }
        if reconciled != **member {
            self.write(record::current(self.group_id, member_id, &reconciled));
        }
    }

    /// Starts initialising all subscribed partitions that have no state. This includes those whose
    /// initialisation is in progress, since it is overdue.
    fn start_all(&mut self, cluster: &ClusterView) -> Option<ShareStateStart> {
        let known = self.partitions();
        self.start_partitions(cluster, |topic_id, partition| {
            has(&known.initialized, topic_id, partition)
        })
    }

    /// The same, but leaves out partitions whose initialisation is in progress.
    fn start_new_partitions(&mut self, cluster: &ClusterView) -> Option<ShareStateStart> {
        let known = self.partitions();
        self.start_partitions(cluster, |topic_id, partition| {
            has(&known.initialized, topic_id, partition)
                || has(&known.initializing, topic_id, partition)
        })
    }

    /// Records that the subscribed partitions are being initialised, except those for which `is_started` holds.
    /// Returns the request to the share coordinators; `None` if there is no such partition.
    fn start_partitions(
        &mut self,
        cluster: &ClusterView,
        is_started: impl Fn(Uuid, i32) -> bool,
    ) -> Option<ShareStateStart> {
        let known = self.partitions();
        let mut starting = Topics::new();
        for topic in self
            .state
            .subscribed_topics()
            .filter_map(|name| cluster.topic(name))
            .filter(|topic| !has_all(&known.initialized, topic))
        {
            let new =
                (0..topic.partition_count() as i32).filter(|index| !is_started(topic.id, *index));
            let new: BTreeSet<i32> = new.collect();
            if !new.is_empty() {
                starting.insert(topic.id, (Arc::clone(&topic.name), new));
            }
        }

        if starting.is_empty() {
            return None;
        }

        let partitions = starting.iter().flat_map(|(topic_id, (_, partitions))| {
            // New partitions of a topic that the group already consumes begin at offset 0, so that it misses none
            // of their records.
            let start_offset = if known.initialized.contains_key(topic_id) {
                0
            } else {
                BY_SETTING
            };
            partitions.iter().map(move |partition| StartingPartition {
                topic_id: *topic_id,
                partition: *partition,
                start_offset,
            })
        });
        let partitions = partitions.collect();

        self.change_partitions(|partitions| partitions.start(&starting));
        Some(ShareStateStart {
            group_id: self.group_id.into(),
            state_epoch: self.state.epoch,
            partitions,
        })
    }

    /// Builds the response. It carries the assignment if that has changed, or if the request names
    /// its topics, as it does after a lost response.
    fn answer(
        &self,
        request: &ShareGroupHeartbeatRequest<'_>,
        member_id: &Arc<str>,
        assigned_before: &Arc<Partitions>,
        intervals: &Intervals,
    ) -> ShareGroupHeartbeatResponse<'static> {
        let member = self
            .state
            .members
            .get(member_id)
            .cloned()
            .unwrap_or_default();
        let is_told = request.member_epoch == JOINING_EPOCH
            || request.subscribed_topic_names.is_some()
            || member.assigned != *assigned_before;
        ShareGroupHeartbeatResponse {
            member_id: Some(member_id.to_string().into()),
            member_epoch: member.epoch,
            heartbeat_interval_ms: intervals.heartbeat_interval_ms as i32,
            assignment: is_told.then(|| assignment_of(&member.assigned)),
            ..ShareGroupHeartbeatResponse::default()
        }
    }

    /// Removes a member that leaves, or whose session has expired.
    pub(crate) fn remove_member(
        mut self,
        cluster: &mut ClusterView,
        member_id: &str,
    ) -> Result<Vec<CoordinatorRecord<'static>>, ShareRefusal> {
        if !self.state.members.contains_key(member_id) {
            return Err(ShareRefusal::UnknownMember(member_id.into()));
        }

        self.write(record::current_tombstone(self.group_id, member_id));
        self.write(record::target_tombstone(self.group_id, member_id));
        self.write(record::subscription_tombstone(self.group_id, member_id));
        self.advance_epoch(cluster, /* is_asked_for */ true);
        if self.state.members.is_empty() {
            // The next member to join need not wait for the assignment interval.
            self.write(record::target_epoch(self.group_id, self.state.epoch, 0));
        }
        Ok(self.records)
    }
}

/// Whether `topics` has exactly the partitions of `topic`. This spares most heartbeats a lookup for
/// each partition.
fn has_all(topics: &Topics, topic: &Topic) -> bool {
    let count = topic.partition_count();
    topics.get(&topic.id).is_some_and(|(_, partitions)| {
        partitions.len() == count
            && partitions.first() == Some(&0)
            && partitions.last() == Some(&(count as i32 - 1))
    })
}

fn has(topics: &Topics, topic_id: Uuid, partition: i32) -> bool {
    topics
        .get(&topic_id)
        .is_some_and(|(_, partitions)| partitions.contains(&partition))
}

/// Returns the old subscription with this request's changes.
fn updated(
    old: &Subscription,
    context: &RequestContext<'_>,
    request: &ShareGroupHeartbeatRequest<'_>,
) -> Subscription {
    let names = request.subscribed_topic_names.as_ref();
    let topics = names.map(|names| names.iter().map(|name| Arc::from(name.as_ref())).collect());
    let topics = topics.filter(|topics: &BTreeSet<Arc<str>>| *topics != *old.topics);
    Subscription {
        rack_id: request
            .rack_id
            .as_deref()
            .map(Into::into)
            .or_else(|| old.rack_id.clone()),
        client_id: context.client_id.into(),
        client_host: context.client_host.into(),
        topics: topics.map_or_else(|| Arc::clone(&old.topics), Arc::new),
    }
}

fn assignment_of(partitions: &Partitions) -> Assignment {
    let topics = partitions
        .iter()
        .map(|(topic_id, partitions)| TopicPartitions {
            topic_id: *topic_id,
            partitions: partitions.iter().copied().collect(),
        });
    Assignment {
        topic_partitions: topics.collect(),
    }
}
