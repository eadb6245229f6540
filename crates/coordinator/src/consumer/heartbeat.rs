//! ConsumerGroupHeartbeat: how a member joins, stays, and learns what it is to read.
//!
//! A member sends `JOINING_EPOCH` (0) to join and `LEAVING_EPOCH` (-1) to leave. A static member sends `AWAY_EPOCH`
//! (-2) to leave for a while and keep its partitions.
//!
//! A `Draft` is a view of the group that a decision changes. Its `write` collects a record and applies it to the
//! draft at once. The group itself changes only when the records are in the log.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_protocol::Uuid;
use klamm_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use klamm_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use super::draft::{Draft, GroupContext};
use super::error::Refusal;
use super::member::{
    AWAY_EPOCH, EpochedPartitions, JOINING_EPOCH, LEAVING_EPOCH, Member, Subscription,
};
use super::record;
use super::regexes::{RegexChange, RegexRefresh};
use super::target::partitions_of;
use crate::answer::RequestContext;
use crate::assignor::{ConsumerAssignor, Partitions};
use crate::record::CoordinatorRecord;

/// From this version on, members generate their own id.
const MEMBER_ID_REQUIRED_FROM: i16 = 1;
/// The rebalance timeout in a request that leaves it as it is.
const TIMEOUT_UNCHANGED: i32 = -1;

/// The outcome of a heartbeat.
pub(crate) struct HeartbeatOutcome {
    pub(crate) member_id: Arc<str>,
    pub(crate) response: ConsumerGroupHeartbeatResponse<'static>,
    pub(crate) records: Vec<CoordinatorRecord<'static>>,
    /// To be written next, after this heartbeat's own records.
    pub(crate) refresh: Option<RegexRefresh>,
    /// The group's epoch in which its topics were last compared with the cluster's.
    pub(crate) epoch: i32,
}

/// The parts of a member's subscription that have changed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Resubscription {
    pub(super) names_changed: bool,
    pub(super) regex: RegexChange,
    pub(super) assignor_changed: bool,
}

/// Refuses a heartbeat that no group could accept.
pub(crate) fn validate(
    request: &ConsumerGroupHeartbeatRequest<'_>,
    api_version: i16,
    assignors: &[ConsumerAssignor],
) -> Result<(), Refusal> {
    let epoch = request.member_epoch;
    let needs_id =
        api_version >= MEMBER_ID_REQUIRED_FROM || epoch > JOINING_EPOCH || epoch == LEAVING_EPOCH;
    let is_blank = |text: Option<&str>| text.is_some_and(|text| text.trim().is_empty());
    let refuse = |reason| Err(Refusal::Invalid(reason));

    if needs_id && is_blank(Some(&request.member_id)) {
        return refuse("MemberId can't be empty.");
    }
    if is_blank(Some(&request.group_id)) {
        return refuse("GroupId can't be empty.");
    }
    if is_blank(request.instance_id.as_deref()) {
        return refuse("InstanceId can't be empty.");
    }
    if is_blank(request.rack_id.as_deref()) {
        return refuse("RackId can't be empty.");
    }

    if epoch < AWAY_EPOCH {
        return refuse("MemberEpoch is invalid");
    }
    if epoch == AWAY_EPOCH && request.instance_id.is_none() {
        return refuse("InstanceId can't be null");
    }
    if epoch == JOINING_EPOCH {
        validate_join(request)?;
    }

    let wanted = request.server_assignor.as_deref();
    let is_served = |name: &str| assignors.iter().any(|assignor| assignor.name() == name);
    match wanted.filter(|name| !is_served(name)) {
        Some(unknown) => Err(Refusal::UnsupportedAssignor(unknown.into())),
        None => Ok(()),
    }
}

fn validate_join(request: &ConsumerGroupHeartbeatRequest<'_>) -> Result<(), Refusal> {
    if request.rebalance_timeout_ms == TIMEOUT_UNCHANGED {
        return Err(Refusal::Invalid(
            "RebalanceTimeoutMs must be provided in the first request",
        ));
    }
    if request
        .topic_partitions
        .as_ref()
        .is_none_or(|owned| !owned.is_empty())
    {
        return Err(Refusal::Invalid(
            "TopicPartitions must be empty when joining",
        ));
    }
    if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() {
        return Err(Refusal::Invalid(
            "SubscribedTopicNames or SubscribedTopicRegex must be given when joining",
        ));
    }
    Ok(())
}

impl Draft<'_> {
    /// Handles a heartbeat of a member that is in the group or joins it. `needs_check` means that
    /// the cluster's topics may have changed. `may_see` tells which topics the member may know of;
    /// it is `None` while regular expressions are being resolved. `random` becomes the id of a
    /// member that brings none.
    pub(crate) fn heartbeat(
        mut self,
        surroundings: &mut GroupContext<'_>,
        context: &RequestContext<'_>,
        request: &ConsumerGroupHeartbeatRequest<'_>,
        needs_check: bool,
        may_see: Option<&dyn Fn(&str) -> bool>,
        random: u128,
    ) -> Result<HeartbeatOutcome, Refusal> {
        let member_id: Arc<str> = match &*request.member_id {
            "" => Uuid::from_u128(random).to_string().into(),
            given => given.into(),
        };
        self.refuse_if_full(surroundings, &member_id, request.instance_id.as_deref())?;

        let owned = request.topic_partitions.as_ref().map(|topics| {
            partitions_of(
                topics
                    .iter()
                    .map(|topic| (topic.topic_id, &*topic.partitions)),
            )
        });
        let member = self.admit(request, &member_id, owned.as_ref())?;

        let subscription = updated(&member.subscription, context, request);
        let change = self.resubscribe(surroundings, &member, subscription)?;
        // The group's regular expressions are matched against the cluster's topics, if that is due.
        let refresh =
            may_see.and_then(|may_see| self.refresh_regexes(surroundings, change.regex, may_see));

        // Three epochs follow each other: a change raises the group's, a new target assignment
        // catches up with that, and then the member moves towards the target.
        if change.needs_assignment() || needs_check {
            // If the subscription does not call for it, the epoch rises only if the group's topics have changed.
            self.advance_epoch(surroundings.cluster, change.needs_assignment());
        }
        self.assign_if_due(surroundings);
        // This is the member after one step of its reconciliation, or `None` if it stays as it is.
        let next = self.next_step(
            surroundings,
            &member_id,
            owned.as_ref(),
            change.has_resubscribed(),
        )?;

        // Nothing reads the draft after this record. Leaving it unapplied spares most heartbeats of a
        // rebalance their copy of the group.
        self.records
            .extend(next.iter().map(|next| record::current(self.group_id, next)));

        let reconciled = next
            .as_ref()
            .unwrap_or_else(|| self.state.members.get(&member_id).unwrap_or(&member));
        let response = self.answer(surroundings, request, reconciled, &member.assigned);
        Ok(HeartbeatOutcome {
            member_id,
            response,
            refresh,
            epoch: self.state.epoch,
            records: self.records,
        })
    }

    /// Returns the member that sent a request, as it was before the request.
    fn admit(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest<'_>,
        member_id: &Arc<str>,
        owned: Option<&Partitions>,
    ) -> Result<Arc<Member>, Refusal> {
        let is_joining = request.member_epoch == JOINING_EPOCH;
        let Some(instance_id) = request.instance_id.as_deref() else {
            return match self.state.members.get(member_id) {
                Some(member) => {
                    check_epoch(member, request.member_epoch, owned)?;
                    Ok(Arc::clone(member))
                }
                None if is_joining => Ok(Arc::new(Member::new(Arc::clone(member_id)))),
                None => Err(Refusal::UnknownMember((&**member_id).into())),
            };
        };

        let has_other_instance =
            |known: &Arc<Member>| known.subscription.instance_id.as_deref() != Some(instance_id);
        if is_joining
            && self
                .state
                .members
                .get(member_id)
                .is_some_and(has_other_instance)
        {
            return Err(Refusal::Invalid("a member cannot change its instance id"));
        }

        let holder = self.state.static_member(instance_id).cloned();
        match holder {
            None if is_joining => Ok(Arc::new(Member::new(Arc::clone(member_id)))),
            None => Err(Refusal::UnknownInstance(instance_id.into())),
            // The holder must have released its instance id. A classic member cannot send `AWAY_EPOCH`, so it is
            // replaced without that.
            Some(holder) if is_joining && (holder.is_classic() || holder.epoch == AWAY_EPOCH) => {
                Ok(self.replace_static_member(&holder, member_id))
            }
            // The holder itself joins again if it was fenced, or if the response to its join was lost. Kafka 4.4.0
            // answers `UNRELEASED_INSTANCE_ID` then, which is fatal for its clients.
            Some(holder) if holder.id == *member_id => {
                check_epoch(&holder, request.member_epoch, owned)?;
                Ok(holder)
            }
            Some(holder) if is_joining => Err(Refusal::UnreleasedInstance(Arc::clone(&holder.id))),
            Some(holder) => Err(Refusal::FencedInstance(Arc::clone(&holder.id))),
        }
    }

    /// Replaces a static member by `new_id`, which inherits its subscription and assignment.
    pub(super) fn replace_static_member(&mut self, old: &Member, new_id: &Arc<str>) -> Arc<Member> {
        let new = Member {
            id: Arc::clone(new_id),
            epoch: JOINING_EPOCH,
            previous_epoch: 0,
            ..old.clone()
        };
        let target = self.state.target(&old.id);
        self.remove_member(&old.id);

        self.write(record::subscription(
            self.group_id,
            new_id,
            &new.subscription,
        ));
        self.write(record::target(self.group_id, new_id, &target));
        self.write(record::current(self.group_id, &new));
        Arc::new(new)
    }

    pub(super) fn remove_member(&mut self, member_id: &str) {
        self.write(record::current_tombstone(self.group_id, member_id));
        self.write(record::target_tombstone(self.group_id, member_id));
        self.write(record::subscription_tombstone(self.group_id, member_id));
    }

    /// Writes a member's subscription, if it is new or has changed.
    pub(super) fn resubscribe(
        &mut self,
        surroundings: &GroupContext<'_>,
        member: &Member,
        subscription: Subscription,
    ) -> Result<Resubscription, Refusal> {
        let old = &member.subscription;
        let names_changed = old.topics != subscription.topics;

        // The group uses the assignor that most members ask for, so this member's record may change it.
        let assignor_before = self.assignor(surroundings);

        let is_new = !self.state.members.contains_key(&member.id);
        if is_new || *old != subscription {
            self.write(record::subscription(
                self.group_id,
                &member.id,
                &subscription,
            ));
        }

        // This validates a new expression, and deletes the old one's record if no other member uses it.
        let regex = self.change_regex(&old.regex, &subscription.regex)?;
        Ok(Resubscription {
            names_changed,
            regex,
            assignor_changed: self.assignor(surroundings) != assignor_before,
        })
    }

    /// Builds the response. It carries the assignment if that has changed, or if the request has
    /// all its fields, as it does after a lost response.
    fn answer(
        &self,
        surroundings: &GroupContext<'_>,
        request: &ConsumerGroupHeartbeatRequest<'_>,
        member: &Member,
        assigned_before: &EpochedPartitions,
    ) -> ConsumerGroupHeartbeatResponse<'static> {
        let is_subscribing =
            request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
        let is_full = request.rebalance_timeout_ms != TIMEOUT_UNCHANGED
            && is_subscribing
            && request.topic_partitions.is_some();
        let is_told =
            is_full || request.member_epoch == JOINING_EPOCH || member.assigned != *assigned_before;

        ConsumerGroupHeartbeatResponse {
            member_id: Some(member.id.to_string().into()),
            member_epoch: member.epoch,
            heartbeat_interval_ms: surroundings.heartbeat_interval_ms(self.group_id) as i32,
            assignment: is_told.then(|| assignment_of(&member.assigned)),
            ..ConsumerGroupHeartbeatResponse::default()
        }
    }
}

impl Resubscription {
    /// Whether the group has to be assigned again. A regular expression whose topics are not known yet can
    /// wait: there will be another change when they are.
    fn needs_assignment(self) -> bool {
        self.names_changed
            || self.regex.has_changed && self.regex.is_resolved
            || self.assignor_changed
    }

    pub(super) fn has_resubscribed(self) -> bool {
        self.names_changed || self.regex.has_changed
    }
}

/// Checks a member's epoch. A member may be one epoch behind if it owns only assigned partitions,
/// since the response with the new epoch may have been lost.
fn check_epoch(member: &Member, given: i32, owned: Option<&Partitions>) -> Result<(), Refusal> {
    let has_lost_answer =
        given == member.previous_epoch && owned.is_some_and(|owned| covers(member, owned));
    if given == JOINING_EPOCH || given == member.epoch || (given < member.epoch && has_lost_answer)
    {
        return Ok(());
    }
    Err(Refusal::FencedEpoch {
        known: member.epoch,
        given,
    })
}

fn covers(member: &Member, owned: &Partitions) -> bool {
    owned.iter().all(|(topic, indexes)| {
        let assigned = member.assigned.get(topic);
        assigned.is_some_and(|assigned| indexes.iter().all(|index| assigned.contains_key(index)))
    })
}

/// Returns the old subscription with this request's changes. The request shows that the member does
/// not use the classic protocol.
fn updated(
    old: &Subscription,
    context: &RequestContext<'_>,
    request: &ConsumerGroupHeartbeatRequest<'_>,
) -> Subscription {
    let topics = request.subscribed_topic_names.as_ref().map(|names| {
        names
            .iter()
            .map(|name| Arc::from(name.as_ref()))
            .collect::<BTreeSet<Arc<str>>>()
    });
    // An unchanged set stays shared, so that many members of a large group compare by pointer.
    let topics = topics
        .filter(|topics| *topics != *old.topics)
        .map_or_else(|| Arc::clone(&old.topics), Arc::new);

    let rebalance_timeout_ms = request.rebalance_timeout_ms;
    Subscription {
        instance_id: request
            .instance_id
            .as_deref()
            .map(Into::into)
            .or_else(|| old.instance_id.clone()),
        rack_id: request
            .rack_id
            .as_deref()
            .map(Into::into)
            .or_else(|| old.rack_id.clone()),
        client_id: context.client_id.into(),
        client_host: context.client_host.into(),
        topics,
        regex: request
            .subscribed_topic_regex
            .as_deref()
            .map_or_else(|| Arc::clone(&old.regex), Into::into),
        rebalance_timeout_ms: if rebalance_timeout_ms == TIMEOUT_UNCHANGED {
            old.rebalance_timeout_ms
        } else {
            rebalance_timeout_ms
        },
        assignor: request
            .server_assignor
            .as_deref()
            .map(Into::into)
            .or_else(|| old.assignor.clone()),
        classic: None,
    }
}

fn assignment_of(assigned: &EpochedPartitions) -> Assignment {
    let topics = assigned
        .iter()
        .map(|(topic_id, partitions)| TopicPartitions {
            topic_id: *topic_id,
            partitions: partitions.keys().copied().collect(),
        });
    Assignment {
        topic_partitions: topics.collect(),
    }
}
