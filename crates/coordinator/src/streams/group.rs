//! A streams group with what it keeps beside the log.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_protocol::coordinator_record::{GroupKey, GroupValue};

use super::draft::Draft;
use super::error::Refusal;
use super::member::{AWAY_EPOCH, MemberState};
use super::offsets::TaskOffsets;
use super::state::StoredStreamsGroup;
use super::terms::EffectiveSettings;
use super::topics::{self, TopicPlan};
use super::topology::{self, Topology};
use crate::bounds::FENCE_RETRY_MS;
use crate::consumer::GroupContext;
use crate::job_slot::JobSlot;
use crate::record::CoordinatorRecord;
use crate::timer::{DueEntry, Guards, Timer};
use crate::turn::Turn;

/// The state of a streams group, as administrators see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GroupState {
    /// No members.
    Empty,
    /// The topology cannot run: topics are missing or do not fit.
    NotReady,
    /// The present epoch has no assignment yet.
    Assigning,
    /// Members are on their way to the assignment.
    Reconciling,
    /// Every member has reached its target assignment.
    Stable,
}

impl GroupState {
    /// As ListGroups and StreamsGroupDescribe spell it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::NotReady => "NotReady",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
            Self::Stable => "Stable",
        }
    }
}

/// The deadlines of a member. A member that misses any of them is removed.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Deadlines {
    pub(super) session: Option<Timer>,
    pub(super) revocation: Option<Timer>,
}

/// The state from a heartbeat that a group keeps in memory only.
#[derive(Debug)]
pub(crate) struct HeartbeatState {
    pub(super) member_id: Arc<str>,
    /// The cluster's change count when the topics were planned.
    pub(super) changes: u64,
    /// The group's epoch when the topics were planned. Its record may never have been written.
    pub(super) epoch: i32,
    pub(super) topology: Arc<Topology>,
    pub(super) plan: Arc<TopicPlan>,
    pub(super) offsets: Option<TaskOffsets>,
    pub(super) endpoint_epoch: i32,
    /// The member that asked for the application to shut down.
    pub(super) shutdown: Option<Arc<str>>,
}

/// The last plan of a group's topics, with what it was made from; see [`HeartbeatState`].
#[derive(Debug, PartialEq)]
struct CachedPlan {
    changes: u64,
    epoch: i32,
    topology: Arc<Topology>,
    plan: Arc<TopicPlan>,
}

/// A streams group.
#[derive(Debug, PartialEq)]
pub(crate) struct StreamsGroup {
    pub(super) id: Arc<str>,
    pub(super) state: StoredStreamsGroup,
    /// Of every member, while the shard is active.
    pub(super) deadlines: BTreeMap<Arc<str>, Deadlines>,
    /// Runs while the first assignment waits for more members.
    initial_delay: Option<Timer>,
    planned: Option<CachedPlan>,
    /// By member id. The values are shared with snapshots.
    offsets: BTreeMap<Arc<str>, Arc<TaskOffsets>>,
    /// Rises when the tasks of a member with an endpoint change.
    endpoint_epoch: i32,
    shutdown: Option<Arc<str>>,
    pub(crate) job: JobSlot,
}

impl StreamsGroup {
    pub(crate) fn new(id: Arc<str>) -> Self {
        Self {
            id,
            state: StoredStreamsGroup::default(),
            deadlines: BTreeMap::new(),
            initial_delay: None,
            planned: None,
            offsets: BTreeMap::new(),
            endpoint_epoch: 0,
            shutdown: None,
            job: JobSlot::default(),
        }
    }

    /// Returns a group with only the parts that the assignor reads. It costs a few pointers for
    /// each member.
    pub(super) fn snapshot(&self) -> Self {
        Self {
            state: self.state.clone(),
            offsets: self.offsets.clone(),
            ..Self::new(Arc::clone(&self.id))
        }
    }

    pub(crate) fn id(&self) -> &Arc<str> {
        &self.id
    }

    pub(crate) fn draft(&self) -> Draft<'_> {
        Draft {
            group_id: &self.id,
            state: std::borrow::Cow::Borrowed(&self.state),
            records: Vec::new(),
        }
    }

    pub(crate) fn state(&self) -> GroupState {
        let state = &self.state;
        let has_reached = |epoch| {
            state
                .members
                .values()
                .all(|member| member.has_reached(epoch))
        };
        let validated_epoch = state.group.validated_topology_epoch;
        let is_validated = state
            .topology
            .as_ref()
            .is_some_and(|topology| topology.epoch == validated_epoch);

        if state.members.is_empty() {
            GroupState::Empty
        } else if !is_validated {
            GroupState::NotReady
        } else if state.group.epoch > state.assignment_epoch {
            GroupState::Assigning
        } else if has_reached(state.assignment_epoch) {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
    }

    /// Whether the group is only being made, and has nothing in the log.
    pub(super) fn is_new(&self) -> bool {
        self.state.topology.is_none()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.state.members.is_empty()
    }

    pub(crate) fn member_count(&self) -> usize {
        self.state.members.len()
    }

    pub(crate) fn knows_member(&self, member_id: &str) -> bool {
        self.state.members.contains_key(member_id)
    }

    pub(crate) fn is_subscribed(&self, topic: &str) -> bool {
        if self.is_empty() {
            return false;
        }
        let topology = self.state.topology.as_ref();
        topology.is_some_and(|topology| topology::reader(topology, topic).is_some())
    }

    pub(super) fn waits_for_members(&self) -> bool {
        self.initial_delay.is_some()
    }

    pub(super) fn endpoint_epoch(&self) -> i32 {
        self.endpoint_epoch
    }

    /// Whether `plan` has other tasks or topics than the plan of the last heartbeat.
    pub(super) fn has_other_sources(&self, plan: &TopicPlan) -> bool {
        let last = self.planned.as_ref().map(|planned| &*planned.plan);
        last.is_some_and(|last| !std::ptr::eq(last, plan) && last.sources != plan.sources)
    }

    pub(super) fn shutdown_requested_by(&self) -> Option<&Arc<str>> {
        self.shutdown.as_ref()
    }

    pub(super) fn task_offsets(&self, member_id: &str) -> Option<&TaskOffsets> {
        self.offsets.get(member_id).map(|offsets| &**offsets)
    }

    /// Returns the plan for the topology's topics, and their hash. Both are computed again when the
    /// cluster's topics may have changed.
    pub(super) fn plan_topics(
        &self,
        topology: &Topology,
        surroundings: &mut GroupContext<'_>,
    ) -> Result<(Arc<TopicPlan>, i64), Refusal> {
        let changes = surroundings.cluster.changes();
        if let Some(planned) = &self.planned
            && planned.changes == changes
            && self.state.group.epoch >= planned.epoch
            && *planned.topology == *topology
        {
            return Ok((Arc::clone(&planned.plan), self.state.group.metadata_hash));
        }

        let plan = topics::plan(topology, surroundings.cluster)?;
        let required: std::collections::BTreeSet<&str> =
            topology::required_topics(topology).collect();
        Ok((
            Arc::new(plan),
            surroundings.cluster.hash_of(required.into_iter()),
        ))
    }

    /// Applies a record of this group.
    pub(crate) fn apply(&mut self, key: &GroupKey<'_>, value: Option<&GroupValue<'_>>) {
        self.state.apply(key, value);
        if self.is_empty() {
            self.shutdown = None;
        }
    }

    pub(crate) fn note(&mut self, notes: HeartbeatState) {
        let HeartbeatState {
            changes,
            epoch,
            topology,
            plan,
            ..
        } = notes;
        self.planned = Some(CachedPlan {
            changes,
            epoch,
            topology,
            plan,
        });

        self.endpoint_epoch = notes.endpoint_epoch;
        self.shutdown = notes.shutdown;
        if let Some(offsets) = notes.offsets {
            self.offsets.insert(notes.member_id, Arc::new(offsets));
        }
    }

    /// Notes that a member wants the application to shut down. The first such member is reported
    /// until the group is empty.
    pub(crate) fn shut_down(&mut self, member_id: &str) {
        self.shutdown.get_or_insert_with(|| member_id.into());
    }

    /// The first assignment waits for more members, unless it does already.
    pub(crate) fn wait_for_members(&mut self, turn: &mut Turn<'_>, delay_ms: i64) {
        if self.initial_delay.is_none() {
            turn.schedule(&mut self.initial_delay, delay_ms, &self.id, || Guards::Join);
        }
    }

    /// Whether `entry` ends the initial rebalance delay.
    pub(crate) fn has_waited(&mut self, turn: &mut Turn<'_>, entry: &DueEntry) -> bool {
        entry.key.guards == Guards::Join
            && turn
                .timers
                .is_due(&mut self.initial_delay, entry, turn.now.monotonic_ms)
    }

    /// Returns the records of the first assignment, after the initial rebalance delay. There are
    /// none for a large one, whose job starts after the next heartbeat.
    pub(crate) fn first_assignment(
        &self,
        surroundings: &mut GroupContext<'_>,
    ) -> Vec<CoordinatorRecord<'static>> {
        let Some((terms, plan)) = self.terms_and_plan(surroundings) else {
            return Vec::new();
        };

        let mut draft = self.draft();
        draft.assign_if_due(self, surroundings, &terms, &plan);
        draft.records
    }

    /// Returns the settings and the tasks for an assignment outside a heartbeat; `None` if the
    /// group has no members or no usable topology.
    pub(super) fn terms_and_plan(
        &self,
        surroundings: &mut GroupContext<'_>,
    ) -> Option<(EffectiveSettings, Arc<TopicPlan>)> {
        if self.is_empty() {
            return None;
        }

        let topology = self.state.topology.as_deref()?;
        let (plan, _) = self.plan_topics(topology, surroundings).ok()?;
        let terms = EffectiveSettings::of(
            &self.id,
            &surroundings.settings.streams,
            surroundings.cluster,
        );
        Some((terms, plan))
    }

    /// A record of this group is in the log: the deadlines follow it.
    pub(crate) fn follow(
        &mut self,
        turn: &mut Turn<'_>,
        key: &GroupKey<'_>,
        session_timeout_ms: i64,
    ) {
        match key {
            GroupKey::StreamsGroupMemberMetadata(key)
                if !self.state.members.contains_key(&*key.member_id) =>
            {
                self.deadlines.remove(&*key.member_id);
                self.offsets.remove(&*key.member_id);
            }
            GroupKey::StreamsGroupMemberMetadata(key)
                if !self.deadlines.contains_key(&*key.member_id) =>
            {
                self.hear_from(turn, &key.member_id, session_timeout_ms);
            }
            GroupKey::StreamsGroupCurrentMemberAssignment(key) => {
                self.watch_revocation(turn, &key.member_id)
            }
            _ => {}
        }
    }

    /// The shard is now the group's coordinator: every member gets a whole session to report.
    pub(crate) fn take_over(&mut self, turn: &mut Turn<'_>, session_timeout_ms: i64) {
        let member_ids: Vec<Arc<str>> = self.state.members.keys().cloned().collect();
        for member_id in member_ids {
            self.hear_from(turn, &member_id, session_timeout_ms);
            self.watch_revocation(turn, &member_id);
        }
    }

    /// Restarts the session of a member that gave a sign of life.
    pub(crate) fn hear_from(
        &mut self,
        turn: &mut Turn<'_>,
        member_id: &str,
        session_timeout_ms: i64,
    ) {
        let Some(member) = self.state.members.get(member_id) else {
            return;
        };
        let deadlines = self.deadlines.entry(Arc::clone(&member.id)).or_default();
        let guards = || Guards::Session(Arc::clone(&member.id));
        turn.schedule(&mut deadlines.session, session_timeout_ms, &self.id, guards);
    }

    /// Starts the revocation deadline of a member that is asked to revoke tasks: its rebalance
    /// timeout.
    fn watch_revocation(&mut self, turn: &mut Turn<'_>, member_id: &str) {
        let Some(member) = self.state.members.get(member_id) else {
            return;
        };
        let deadlines = self.deadlines.entry(Arc::clone(&member.id)).or_default();
        deadlines.revocation = None;
        if member.state == MemberState::UnrevokedTasks && member.epoch != AWAY_EPOCH {
            let timeout_ms = i64::from(member.profile.rebalance_timeout_ms);
            let guards = || Guards::Revocation(Arc::clone(&member.id));
            turn.schedule(&mut deadlines.revocation, timeout_ms, &self.id, guards);
        }
    }

    /// Returns the member that missed the deadline of `entry`; `None` if the deadline has moved or
    /// is gone.
    pub(crate) fn overdue(&mut self, turn: &mut Turn<'_>, entry: &DueEntry) -> Option<Arc<str>> {
        let (Guards::Session(member_id) | Guards::Revocation(member_id)) = &entry.key.guards else {
            return None;
        };

        let deadlines = self.deadlines.get_mut(member_id)?;
        let timer = match &entry.key.guards {
            Guards::Revocation(_) => &mut deadlines.revocation,
            _ => &mut deadlines.session,
        };
        if !turn.timers.is_due(timer, entry, turn.now.monotonic_ms) {
            return None;
        }

        // The deadline is dropped with the member. It stays armed so that the removal is tried
        // again if the log refuses it.
        turn.schedule(timer, FENCE_RETRY_MS, &self.id, || entry.key.guards.clone());
        Some(Arc::clone(member_id))
    }
}
