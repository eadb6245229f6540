//! The target assignment of the group's present epoch. A small one is computed within the heartbeat,
//! and a large one by a job.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::draft::Draft;
use super::group::StreamsGroup;
use super::member::{Member, Tasks};
use super::moves::Moves;
use super::record;
use super::status::Status;
use super::terms::EffectiveSettings;
use super::topics::TopicPlan;
use crate::assignor::{AssignedTasks, TaskGroup, TaskRunner};
use crate::consumer::GroupContext;
use crate::moment::Moment;
use crate::new_target::NewTarget;
use crate::record::CoordinatorRecord;

/// Everything that a job needs to assign a group's tasks.
#[derive(Debug)]
pub(crate) struct AssignorInput {
    snapshot: StreamsGroup,
    terms: EffectiveSettings,
    plan: Arc<TopicPlan>,
}

impl AssignorInput {
    pub(crate) fn new_target(&self) -> NewTarget<Tasks> {
        let draft = self.snapshot.draft();
        draft.new_target(&self.snapshot, &self.terms, &self.plan)
    }
}

impl Draft<'_> {
    /// Computes the target assignment of the present epoch, unless it exists. Returns the status
    /// for the members if it has to wait for the assignment interval or for a job.
    pub(super) fn assign_if_due(
        &mut self,
        group: &StreamsGroup,
        surroundings: &GroupContext<'_>,
        terms: &EffectiveSettings,
        plan: &TopicPlan,
    ) -> Option<Status> {
        if self.is_assigned() {
            return None;
        }
        if !self.may_assign(terms, surroundings.now) {
            return Some(Status::delayed());
        }
        if self.is_assignment_large(surroundings, terms, plan) {
            return Some(Status::being_computed());
        }

        self.assign(group, terms, plan, surroundings.now);
        None
    }

    fn is_assigned(&self) -> bool {
        self.state.assignment_epoch >= self.state.group.epoch
    }

    fn may_assign(&self, terms: &EffectiveSettings, now: Moment) -> bool {
        now.has_waited(self.state.assigned_ms, terms.assignment_interval_ms)
    }

    /// Whether a heartbeat leaves the assignment to a job.
    pub(super) fn is_assignment_large(
        &self,
        surroundings: &GroupContext<'_>,
        terms: &EffectiveSettings,
        plan: &TopicPlan,
    ) -> bool {
        // No task is assigned while the topics are not ready.
        if !plan.is_ready() {
            return false;
        }

        let standby_replicas = terms.standby_replicas.max(0) as usize;
        let tasks = plan.sources.iter().map(|source| {
            let copies = if source.is_stateful {
                standby_replicas
            } else {
                0
            };
            (source.tasks.max(0) as usize).saturating_mul(1 + copies)
        });
        let mut work = tasks.fold(0, usize::saturating_add);
        // `Moves` searches all members for each task.
        if self.state.all_ask_for_help() {
            work = work.saturating_mul(self.state.members.len());
        }
        work > surroundings.settings.inline_work_max
    }

    /// Computes the target assignment, and writes the targets that are new or have changed. `terms` are the group's
    /// settings, and `plan` has the topology's tasks.
    pub(super) fn assign(
        &mut self,
        group: &StreamsGroup,
        terms: &EffectiveSettings,
        plan: &TopicPlan,
        now: Moment,
    ) {
        let target = self.new_target(group, terms, plan);
        for record in self.target_records(target, now) {
            self.write(record);
        }
    }

    fn new_target(
        &self,
        group: &StreamsGroup,
        terms: &EffectiveSettings,
        plan: &TopicPlan,
    ) -> NewTarget<Tasks> {
        // Members of Klamm's own Streams library ask for help with deployments. If all do, `Moves` adjusts Kafka's
        // assignment so that a stateful task is warmed up before it moves.
        let targets = if self.state.all_ask_for_help() {
            Moves::new(&self.state, group, terms).targets(plan)
        } else {
            group.kafkas_targets(
                self.state.members.values().map(|member| &**member),
                terms,
                plan,
            )
        };
        NewTarget::by_member(self.state.group.epoch, &self.state.targets, targets)
    }

    /// Returns the records that store `target` for the members that are still in the group; none
    /// if it is outdated.
    pub(crate) fn target_records(
        &self,
        target: NewTarget<Tasks>,
        now: Moment,
    ) -> Vec<CoordinatorRecord<'static>> {
        if !target.applies_to(self.state.assignment_epoch, &self.state.targets) {
            return Vec::new();
        }

        // This record marks the epoch as assigned, and starts the assignment interval.
        let epoch = record::target_epoch(self.group_id, target.epoch, now.wall_ms);
        target
            .changed
            .into_iter()
            .filter(|(member_id, _)| self.state.members.contains_key(member_id))
            .map(|(member_id, tasks)| record::target(self.group_id, &member_id, &tasks))
            .chain([epoch])
            .collect()
    }
}

impl StreamsGroup {
    /// Returns the input for a job; `None` unless a large assignment is due.
    pub(crate) fn large_assignment(
        &self,
        surroundings: &mut GroupContext<'_>,
    ) -> Option<AssignorInput> {
        let draft = self.draft();
        if draft.is_assigned() || self.waits_for_members() {
            return None;
        }

        let (terms, plan) = self.terms_and_plan(surroundings)?;
        let is_due = draft.may_assign(&terms, surroundings.now)
            && draft.is_assignment_large(surroundings, &terms, &plan);
        is_due.then(|| AssignorInput {
            snapshot: self.snapshot(),
            terms,
            plan,
        })
    }

    /// Returns the targets that Kafka's assignor gives these members. They have no warm-up tasks, and no tasks at
    /// all while a topic is missing or has the wrong number of partitions.
    pub(super) fn kafkas_targets<'m>(
        &self,
        members: impl Iterator<Item = &'m Member>,
        terms: &EffectiveSettings,
        plan: &TopicPlan,
    ) -> BTreeMap<Arc<str>, Tasks> {
        let tasks = TaskGroup {
            members: members.map(|member| self.runner(member)).collect(),
            sources: if plan.is_ready() {
                plan.task_sources()
            } else {
                Vec::new()
            },
            standby_replicas: terms.standby_replicas.max(0) as usize,
        };

        // The assignor returns the tasks in the order of the members.
        let target = |(member, assigned): (&TaskRunner, AssignedTasks)| {
            let target = Tasks {
                active: assigned.active,
                standby: assigned.standby,
                ..Tasks::default()
            };
            (Arc::clone(&member.id), target)
        };
        tasks
            .members
            .iter()
            .zip(tasks.assign())
            .map(target)
            .collect()
    }

    fn runner(&self, member: &Member) -> TaskRunner {
        TaskRunner {
            id: Arc::clone(&member.id),
            process_id: member.profile.process_id.as_ref().into(),
            active: member.assigned.active.keys().cloned().collect(),
            // A warm-up task counts as a copy, so that the assignor chooses its member again.
            standby: member
                .assigned
                .standby
                .union(&member.assigned.warmup)
                .cloned()
                .collect(),
            offsets: self
                .task_offsets(&member.id)
                .map(|offsets| offsets.reached.clone())
                .unwrap_or_default(),
        }
    }
}
