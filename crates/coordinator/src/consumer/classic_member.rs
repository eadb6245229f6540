//! Members that use the classic protocol in a consumer group.
//!
//! They see a classic group whose generation is their own epoch. JoinGroup takes them one step
//! towards their target. SyncGroup returns the partitions that they may read. Heartbeat makes them
//! join again whenever there is another step.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_protocol::messages::leave_group_request::MemberIdentity;
use klamm_protocol::messages::leave_group_response::MemberResponse;
use klamm_protocol::messages::{
    ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse,
    SyncGroupRequest, SyncGroupResponse,
};
use klamm_protocol::{ErrorCode, Uuid};

use super::conversion::Downgrade;
use super::draft::{Draft, GroupContext};
use super::error::Refusal;
use super::group::ConsumerGroup;
use super::leave::Departure;
use super::member::{ClassicMember, Member, MemberState, Subscription};
use crate::answer::RequestContext;
use crate::classic::leave_response;
use crate::cluster::ClusterView;
use crate::consumer_protocol;
use crate::record::CoordinatorRecord;
use crate::settings::MigrationPolicy;

/// From this version on a member that brings no id is told one and must join again with it (KIP-394).
const MEMBER_ID_REQUIRED_FROM: i16 = 4;
/// The only kind of classic members that can be in a consumer group.
const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

/// A JoinGroup request to a consumer group.
pub(crate) struct ClassicJoin<'r> {
    pub(crate) context: &'r RequestContext<'r>,
    pub(crate) request: &'r JoinGroupRequest<'r>,
    /// Becomes the id of a member that brings none.
    pub(crate) random: u128,
}

/// The outcome of a JoinGroup request to a consumer group.
pub(crate) enum ClassicJoinOutcome {
    /// The member has to join again with this id.
    MemberIdRequired(Arc<str>),
    /// The answer leaves when the records are committed.
    Joined {
        response: JoinGroupResponse<'static>,
        records: Vec<CoordinatorRecord<'static>>,
    },
    /// The same, but the member replaced the last member of the consumer protocol.
    Downgraded {
        response: JoinGroupResponse<'static>,
        downgrade: Downgrade,
    },
}

impl Draft<'_> {
    /// Handles a JoinGroup. `needs_check` says that the metadata of the group's topics may have changed. Each step
    /// writes records into the draft, whose `state` shows them at once.
    pub(crate) fn join_classic(
        mut self,
        surroundings: &mut GroupContext<'_>,
        join: &ClassicJoin<'_>,
        needs_check: bool,
    ) -> Result<ClassicJoinOutcome, Refusal> {
        let request = join.request;
        if surroundings.settings.consumer.migration_policy == MigrationPolicy::Disabled {
            return Err(Refusal::InconsistentProtocol);
        }

        let is_unknown = request.member_id.is_empty();
        let instance_id = request.group_instance_id.as_deref();
        let member_id: Arc<str> = if is_unknown {
            Uuid::from_u128(join.random).to_string().into()
        } else {
            (&*request.member_id).into()
        };

        self.refuse_if_full(surroundings, &member_id, instance_id)?;
        self.refuse_unsupported(request)?;
        if is_unknown
            && instance_id.is_none()
            && join.context.api_version >= MEMBER_ID_REQUIRED_FROM
        {
            return Ok(ClassicJoinOutcome::MemberIdRequired(member_id));
        }

        // The subscription is read from the member's preferred protocol, which is its first.
        let offered = request
            .protocols
            .first()
            .map(|protocol| &*protocol.metadata)
            .unwrap_or_default();
        let offered =
            consumer_protocol::read_subscription(offered).ok_or(Refusal::InconsistentProtocol)?;
        let is_newcomer = instance_id.is_none() && !self.state.members.contains_key(&member_id);
        if is_newcomer && !offered.owned_partitions.is_empty() {
            // Its session has ended, and others may have its partitions: it has to learn that it lost them.
            return Err(Refusal::UnknownMember((&*member_id).into()));
        }

        // Both facts are taken before the member is admitted. A consumer here is a member of the consumer protocol.
        let had_consumers = !self.has_only_classic_members();
        let is_replacing = instance_id.is_some_and(|id| self.state.static_members.contains_key(id));
        let member = self.admit_classic(&member_id, instance_id, is_unknown)?;
        let subscription = subscription_of(join, &member.subscription, &offered);
        let change = self.resubscribe(surroundings, &member, subscription)?;
        let has_changed = change.has_resubscribed();
        // The group's epoch rises if the subscription has changed, or the metadata really has.
        if has_changed || needs_check {
            self.advance_epoch(surroundings.cluster, has_changed);
        }

        // If a static member has replaced the last consumer, the group becomes a classic one. Its leader assigns
        // from then on, so no new target is computed.
        let is_downgrade = had_consumers && is_replacing && self.may_downgrade(surroundings);
        if !is_downgrade {
            // If a job computes the target, the member joins the previous assignment. Its next
            // Heartbeat or SyncGroup after the job makes it join again.
            self.assign_if_due(surroundings);
        }
        // The member takes a step towards its target, unless a downgrade finds the target out of date. The classic
        // group then rebalances instead.
        let is_outdated = self.state.assignment_epoch < self.state.epoch;
        if !is_downgrade || !is_outdated {
            let owned = consumer_protocol::owned_partitions(&offered, surroundings.cluster);
            self.reconcile(surroundings, &member_id, Some(&owned), has_changed)?;
        }

        let response = self.joined(&member_id);
        Ok(if is_downgrade {
            ClassicJoinOutcome::Downgraded {
                response,
                downgrade: self.downgrade(surroundings, is_outdated),
            }
        } else {
            ClassicJoinOutcome::Joined {
                response,
                records: self.records,
            }
        })
    }

    /// Begins the next epoch if the group's topics have changed. Returns the records, and the group's
    /// epoch after them.
    pub(crate) fn check_topics(
        mut self,
        cluster: &mut ClusterView,
    ) -> (Vec<CoordinatorRecord<'static>>, i32) {
        self.advance_epoch(cluster, /* is_asked_for */ false);
        (self.records, self.state.epoch)
    }

    pub(crate) fn has_only_classic_members(&self) -> bool {
        self.state.subscriptions.classic_members() == self.state.members.len()
    }

    /// A member has to offer an assignor that all other classic members offer too.
    fn refuse_unsupported(&self, request: &JoinGroupRequest<'_>) -> Result<(), Refusal> {
        let is_common = |name: &str| self.state.subscriptions.is_offered_by_classic_members(name);
        let is_supported = request.protocol_type == CONSUMER_PROTOCOL_TYPE
            && request
                .protocols
                .iter()
                .any(|protocol| is_common(&protocol.name));
        if is_supported {
            Ok(())
        } else {
            Err(Refusal::InconsistentProtocol)
        }
    }

    fn admit_classic(
        &mut self,
        member_id: &Arc<str>,
        instance_id: Option<&str>,
        is_unknown: bool,
    ) -> Result<Arc<Member>, Refusal> {
        let new = || Arc::new(Member::new(Arc::clone(member_id)));
        let Some(instance_id) = instance_id else {
            return Ok(self
                .state
                .members
                .get(member_id)
                .cloned()
                .unwrap_or_else(new));
        };

        match self.state.static_member(instance_id).cloned() {
            None if is_unknown => Ok(new()),
            None => Err(Refusal::UnknownInstance(instance_id.into())),
            Some(holder) if is_unknown => Ok(self.replace_static_member(&holder, member_id)),
            Some(holder) if holder.id != *member_id => {
                Err(Refusal::FencedInstance(Arc::clone(&holder.id)))
            }
            Some(holder) => Ok(holder),
        }
    }

    fn joined(&self, member_id: &Arc<str>) -> JoinGroupResponse<'static> {
        let member = self.state.members.get(member_id);
        JoinGroupResponse {
            member_id: member_id.to_string().into(),
            generation_id: member.map_or(-1, |member| member.epoch),
            protocol_type: Some(CONSUMER_PROTOCOL_TYPE.into()),
            protocol_name: member
                .and_then(|member| preferred_protocol(member))
                .map(|name| name.to_owned().into()),
            ..JoinGroupResponse::default()
        }
    }

    /// Handles a LeaveGroup. Returns a response for each member, and the change to the group.
    pub(crate) fn leave_classic(
        self,
        surroundings: &mut GroupContext<'_>,
        leaving: &[MemberIdentity<'_>],
    ) -> (Vec<MemberResponse<'static>>, Departure) {
        let mut members = BTreeSet::new();
        let responses = leaving.iter().map(|identity| {
            let instance_id = identity.group_instance_id.as_deref();
            // An administrator names static members by their instance id alone.
            let holder = instance_id.and_then(|id| self.state.static_member(id));
            let member_id = match &*identity.member_id {
                "" => holder.map_or("", |holder| &*holder.id),
                given => given,
            };

            let error = match self.leaving_member(member_id, instance_id) {
                Ok(member) => {
                    members.insert(Arc::clone(&member.id));
                    ErrorCode::NONE
                }
                Err(refusal) => refusal.code(),
            };
            leave_response(identity, error)
        });
        let responses = responses.collect();
        (responses, self.remove_members(surroundings, &members))
    }
}

impl ConsumerGroup {
    /// Returns the classic member that sent a request, after checking its ids and generation.
    fn classic_member(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
        generation: i32,
    ) -> Result<&Arc<Member>, Refusal> {
        let member = match instance_id {
            None => self.state.members.get(member_id),
            Some(instance_id) => self.state.static_member(instance_id),
        };
        match member {
            Some(member) if *member.id != *member_id => {
                Err(Refusal::FencedInstance(Arc::clone(&member.id)))
            }
            Some(member) if !member.is_classic() => Err(Refusal::UnknownMember(member_id.into())),
            Some(member) if member.epoch != generation => Err(Refusal::IllegalGeneration {
                known: member.epoch,
                given: generation,
            }),
            Some(member) => Ok(member),
            None => Err(Refusal::UnknownMember(member_id.into())),
        }
    }

    /// Handles a Heartbeat. REBALANCE_IN_PROGRESS makes the member join again, and still counts as
    /// a heartbeat.
    pub(crate) fn heartbeat_classic(&self, request: &HeartbeatRequest<'_>) -> Result<(), Refusal> {
        let instance_id = request.group_instance_id.as_deref();
        let member = self.classic_member(&request.member_id, instance_id, request.generation_id)?;
        let has_next_step = member.epoch < self.state.assignment_epoch
            || member.state == MemberState::UnrevokedPartitions
            || member.state == MemberState::UnreleasedPartitions && !self.waits_for_others(member);
        if has_next_step {
            Err(Refusal::RebalanceInProgress)
        } else {
            Ok(())
        }
    }

    /// Whether another member still owns a partition of this member's target.
    fn waits_for_others(&self, member: &Member) -> bool {
        let target = self.state.target(&member.id);
        let mut partitions = target
            .iter()
            .flat_map(|(topic, indexes)| indexes.iter().map(|index| (*topic, *index)));
        partitions.any(|(topic, index)| {
            let owner = self.state.owner(topic, index);
            owner.is_some_and(|owner| *owner != member.id)
        })
    }

    /// Handles a SyncGroup: the assignment in the bytes that the member understands.
    pub(crate) fn sync_classic(
        &self,
        request: &SyncGroupRequest<'_>,
        cluster: &ClusterView,
    ) -> Result<SyncGroupResponse<'static>, Refusal> {
        let instance_id = request.group_instance_id.as_deref();
        let member = self.classic_member(&request.member_id, instance_id, request.generation_id)?;
        // Old versions of the request name no protocol, which passes.
        let is_other = |given: Option<&str>, known| given.is_some_and(|given| Some(given) != known);
        if is_other(
            request.protocol_type.as_deref(),
            Some(CONSUMER_PROTOCOL_TYPE),
        ) || is_other(request.protocol_name.as_deref(), preferred_protocol(member))
        {
            return Err(Refusal::InconsistentProtocol);
        }

        // A member that has partitions to give up learns here which it keeps, and goes on after that.
        let is_behind = member.epoch < self.state.assignment_epoch;
        if is_behind && member.state != MemberState::UnrevokedPartitions {
            return Err(Refusal::RebalanceInProgress);
        }

        // The assignment is encoded in the version of the member's subscription, or else in version 0.
        let classic = member.subscription.classic.as_deref();
        let metadata = classic
            .and_then(|classic| classic.protocols.first())
            .map(|(_, metadata)| metadata);
        let version = metadata
            .and_then(|metadata| consumer_protocol::version(metadata))
            .unwrap_or_default();
        // Each partition is stored with the epoch of its assignment, which the classic protocol lacks.
        let assigned = member.assigned.iter();
        let assigned = assigned
            .map(|(topic, indexes)| (*topic, indexes.keys().copied().collect()))
            .collect();

        Ok(SyncGroupResponse {
            protocol_type: request
                .protocol_type
                .as_deref()
                .map(|name| name.to_owned().into()),
            protocol_name: request
                .protocol_name
                .as_deref()
                .map(|name| name.to_owned().into()),
            assignment: consumer_protocol::write_assignment(&assigned, version, cluster).into(),
            ..SyncGroupResponse::default()
        })
    }
}

fn preferred_protocol(member: &Member) -> Option<&str> {
    member
        .subscription
        .classic
        .as_deref()?
        .protocols
        .first()
        .map(|(name, _)| &**name)
}

/// Returns the subscription of a join. An instance id or rack that it does not name stays as in `old`, and so does
/// the server-side assignor. A classic member resolves patterns itself, so it has no regex.
fn subscription_of(
    join: &ClassicJoin<'_>,
    old: &Subscription,
    offered: &ConsumerProtocolSubscription<'_>,
) -> Subscription {
    let request = join.request;
    let protocols = request.protocols.iter();
    let classic = ClassicMember::new(
        request.session_timeout_ms,
        protocols.map(|protocol| (&*protocol.name, &*protocol.metadata)),
    );

    let rack_id = offered.rack_id.as_deref().filter(|rack| !rack.is_empty());
    // Version 0 has no rebalance timeout, and uses the session timeout for both.
    let rebalance_timeout_ms = if join.context.api_version == 0 {
        request.session_timeout_ms
    } else {
        request.rebalance_timeout_ms
    };

    Subscription {
        instance_id: request
            .group_instance_id
            .as_deref()
            .map(Into::into)
            .or_else(|| old.instance_id.clone()),
        rack_id: rack_id.map(Into::into).or_else(|| old.rack_id.clone()),
        client_id: join.context.client_id.into(),
        client_host: join.context.client_host.into(),
        topics: Arc::new(
            offered
                .topics
                .iter()
                .map(|topic| topic.as_ref().into())
                .collect(),
        ),
        regex: "".into(),
        rebalance_timeout_ms,
        assignor: old.assignor.clone(),
        classic: Some(Arc::new(classic)),
    }
}
