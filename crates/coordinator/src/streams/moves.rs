//! The target assignment of a group whose members all ask for help with deployments.
//!
//! Kafka's assignor says where each task belongs. A task with state goes there only when that member's copy has
//! caught up. Until then it runs where its state is, and the new owner has it as a warm-up task. A member that
//! reports a warm copy begins the next epoch.
//!
//! Two kinds of members get no further tasks. A leaving one is about to close. A stale one lacks stores that
//! the task may already fill, and would leave a gap in them; it gets tasks only if no current member stays.
//!
//! Members of Klamm's own Streams library *ask for help* by a client tag. A *copy* is a standby or warm-up task. A
//! `TaskId` is a subtopology and a partition, and a member `can_run` the subtopologies that its version has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::group::StreamsGroup;
use super::member::{Member, Tasks};
use super::state::StoredStreamsGroup;
use super::status::Status;
use super::tags;
use super::terms::EffectiveSettings;
use super::topics::TopicPlan;
use crate::assignor::TaskId;

/// The heartbeat interval while tasks are on their way; each step of a move takes a heartbeat.
const MOVING_HEARTBEAT_INTERVAL_MS: i32 = 250;
/// The longest interval otherwise. A member hears of a move only with its next heartbeat.
const HEARTBEAT_INTERVAL_MS_MAX: i32 = 2_000;

/// The facts about a group that decide where its tasks may run.
pub(super) struct Moves<'g> {
    state: &'g StoredStreamsGroup,
    group: &'g StreamsGroup,
    terms: &'g EffectiveSettings,
    /// The members that are not leaving, or all if all are.
    staying: Vec<&'g Member>,
    has_current_member: bool,
}

impl<'g> Moves<'g> {
    pub(super) fn new(
        state: &'g StoredStreamsGroup,
        group: &'g StreamsGroup,
        terms: &'g EffectiveSettings,
    ) -> Self {
        let all = || state.members.values().map(|member| &**member);
        let mut staying: Vec<_> = all().filter(|member| !state.is_leaving(member)).collect();
        if staying.is_empty() {
            staying = all().collect();
        }
        let has_current_member = staying.iter().any(|member| !state.is_stale(member));
        Self {
            state,
            group,
            terms,
            staying,
            has_current_member,
        }
    }

    /// Returns the target of every member.
    pub(super) fn targets(&self, plan: &TopicPlan) -> BTreeMap<Arc<str>, Tasks> {
        let balanced = self
            .group
            .kafkas_targets(self.staying.iter().copied(), self.terms, plan);
        let balanced: Vec<_> = self
            .staying
            .iter()
            .map(|member| (*member, &balanced[&member.id]))
            .collect();

        let mut targets = Targets::of(self.state);
        for (chosen, assigned) in &balanced {
            for task in &assigned.active {
                let (subtopology, _) = task;
                let is_stateful = plan
                    .source(subtopology)
                    .is_some_and(|source| source.is_stateful);
                self.place(task, chosen, is_stateful, &mut targets);
            }
        }

        // Standby tasks come last, since a process keeps the first role in which it is given a task.
        for (chosen, assigned) in &balanced {
            for task in assigned
                .standby
                .iter()
                .filter(|(subtopology, _)| chosen.can_run(subtopology))
            {
                targets.give(chosen, task, |tasks| &mut tasks.standby);
            }
        }
        targets.by_member
    }

    /// Decides who runs a task that the assignor gives to `chosen`, and who warms it up.
    fn place(&self, task: &TaskId, chosen: &'g Member, is_stateful: bool, targets: &mut Targets) {
        let (subtopology, _) = task;
        let mut members = self.state.members.values().map(|member| &**member);
        let owner = members.find(|member| {
            member.assigned.active.contains_key(task) && member.can_run(subtopology)
        });

        let takers = || {
            self.staying
                .iter()
                .copied()
                .filter(|member| self.may_take(member, task))
        };
        // The lowest rank wins: the present owner, then a warm copy, then any copy, then the fewest tasks.
        let rank = |member: &&Member| {
            let has_it = member.assigned.active.contains_key(task);
            (
                !has_it,
                !self.is_warm(member, task),
                !member.has_copy(task),
                targets.active_count(member),
            )
        };

        let next_owner = if self.may_take(chosen, task) {
            Some(chosen)
        } else {
            takers().min_by_key(rank)
        };
        // Without a taker the task stays with its owner. Without an owner either, it is not run.
        let Some(next_owner) = next_owner.or(owner) else {
            return;
        };

        let must_warm_up = is_stateful && !self.is_warm(next_owner, task);
        let with_state = owner.or_else(|| takers().find(|member| self.is_warm(member, task)));
        // A member with the state runs the task during the warm-up. A move within a process needs none, since its
        // threads share the disk.
        match with_state.filter(|member| {
            must_warm_up && member.profile.process_id != next_owner.profile.process_id
        }) {
            Some(keeper) => {
                targets.give(keeper, task, |tasks| &mut tasks.active);
                targets.give(next_owner, task, |tasks| &mut tasks.warmup);
            }
            None => targets.give(next_owner, task, |tasks| &mut tasks.active),
        }
    }

    fn may_take(&self, member: &Member, task: &TaskId) -> bool {
        let is_passed_over = self.has_current_member && self.state.is_stale(member);
        member.can_run(&task.0) && (!is_passed_over || member.assigned.active.contains_key(task))
    }

    fn is_warm(&self, member: &Member, task: &TaskId) -> bool {
        self.group.has_warm_copy(member, task, self.terms)
    }

    /// Returns whether a leaving member has no task that another could take.
    fn has_handed_over(&self, member: &Member) -> bool {
        let mut tasks = member
            .assigned
            .active
            .keys()
            .chain(member.revoking.active.keys());
        let is_taker =
            |other: &Member, task| !self.state.is_leaving(other) && self.may_take(other, task);
        !tasks.any(|task| self.staying.iter().any(|other| is_taker(other, task)))
    }
}

/// The targets while they are made.
struct Targets {
    by_member: BTreeMap<Arc<str>, Tasks>,
    /// The tasks that each process has in any role.
    by_process: BTreeMap<String, BTreeSet<TaskId>>,
}

impl Targets {
    fn of(state: &StoredStreamsGroup) -> Self {
        let by_member = state
            .members
            .keys()
            .map(|id| (Arc::clone(id), Tasks::default()))
            .collect();
        Self {
            by_member,
            by_process: BTreeMap::new(),
        }
    }

    /// Gives a member a task in a role, unless its process has the task already.
    fn give(
        &mut self,
        member: &Member,
        task: &TaskId,
        role: fn(&mut Tasks) -> &mut BTreeSet<TaskId>,
    ) {
        let process_id = member.profile.process_id.to_string();
        let of_process = self.by_process.entry(process_id).or_default();
        if of_process.insert(task.clone()) {
            let tasks = self.by_member.entry(Arc::clone(&member.id)).or_default();
            role(tasks).insert(task.clone());
        }
    }

    fn active_count(&self, member: &Member) -> usize {
        self.by_member
            .get(&member.id)
            .map_or(0, |tasks| tasks.active.len())
    }
}

impl StreamsGroup {
    /// Returns whether the member keeps a copy of the task's state that is within the acceptable lag.
    fn has_warm_copy(&self, member: &Member, task: &TaskId, terms: &EffectiveSettings) -> bool {
        let lag = self.task_offsets(&member.id).and_then(|offsets| {
            Some(
                offsets
                    .ends
                    .get(task)?
                    .saturating_sub(*offsets.reached.get(task)?),
            )
        });
        member.assigned.has_copy(task)
            && lag.is_some_and(|lag| lag <= terms.acceptable_recovery_lag)
    }

    /// Returns whether the member has warmed a task up, and no new assignment is due anyway.
    pub(super) fn has_warmed_up(&self, member: &Member, terms: &EffectiveSettings) -> bool {
        self.state.assignment_epoch >= self.state.group.epoch
            && self
                .state
                .target(&member.id)
                .warmup
                .iter()
                .any(|task| self.has_warm_copy(member, task, terms))
    }
}

impl StoredStreamsGroup {
    /// Returns what a member that asks for help is told beside Kafka's statuses.
    pub(super) fn deployment_statuses(
        &self,
        member: &Member,
        group: &StreamsGroup,
        terms: &EffectiveSettings,
    ) -> Vec<Status> {
        let target = self.target(&member.id);
        let awaits_tasks = !target.warmup.is_empty()
            || target
                .active
                .iter()
                .any(|task| !member.assigned.active.contains_key(task));

        let has_handed_over = member.tag(tags::LEAVING).is_some()
            && (!self.all_ask_for_help() || Moves::new(self, group, terms).has_handed_over(member));
        let statuses = [
            Some(Status::helps()),
            awaits_tasks.then(Status::tasks_pending),
            has_handed_over.then(Status::handed_over),
        ];
        statuses.into_iter().flatten().collect()
    }

    /// Returns the longest heartbeat interval of a member that asks for help.
    pub(super) fn heartbeat_interval_ms_max(&self) -> i32 {
        let is_moving = self.group.epoch > self.assignment_epoch
            || self
                .members
                .values()
                .any(|member| !member.has_reached(self.assignment_epoch))
            || self
                .targets
                .values()
                .any(|target| !target.warmup.is_empty());
        if is_moving {
            MOVING_HEARTBEAT_INTERVAL_MS
        } else {
            HEARTBEAT_INTERVAL_MS_MAX
        }
    }
}
