//! The target assignment of the group's present epoch.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::draft::Draft;
use super::group::StreamsGroup;
use super::member::{Member, Tasks};
use super::moves::Moves;
use super::record;
use super::terms::Terms;
use super::topics::TopicPlan;
use crate::assignor::{AssignedTasks, TaskGroup, TaskRunner};
use crate::consumer::Surroundings;

impl Draft<'_> {
    /// Computes the target assignment of the present epoch, unless it exists. Returns false if the
    /// assignment interval has not passed yet.
    pub(super) fn assign_if_due(
        &mut self,
        group: &StreamsGroup,
        surroundings: &Surroundings<'_>,
        terms: &Terms,
        plan: &TopicPlan,
    ) -> bool {
        if self.state.assignment_epoch >= self.state.group.epoch {
            return true;
        }

        let assigned_ms = self.state.assigned_ms;
        let interval_ms = terms.assignment_interval_ms;
        let now_ms = surroundings.now.wall_ms;
        let is_due = surroundings.now.has_waited(assigned_ms, interval_ms);
        if is_due {
            self.assign(group, terms, plan, now_ms);
        }
        is_due
    }

    /// Computes the target assignment, and writes the targets that are new or have changed. `terms` are the group's
    /// settings, and `plan` has the topology's tasks.
    pub(super) fn assign(
        &mut self,
        group: &StreamsGroup,
        terms: &Terms,
        plan: &TopicPlan,
        now_ms: i64,
    ) {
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

        for (member_id, target) in targets {
            if self
                .state
                .targets
                .get(&member_id)
                .is_none_or(|old| **old != target)
            {
                self.write(record::target(self.group_id, &member_id, &target));
            }
        }

        // This record marks the epoch as assigned, and starts the assignment interval.
        self.write(record::target_epoch(
            self.group_id,
            self.state.group.epoch,
            now_ms,
        ));
    }
}

impl StreamsGroup {
    /// Returns the targets that Kafka's assignor gives these members. They have no warm-up tasks, and no tasks at
    /// all while a topic is missing or has the wrong number of partitions.
    pub(super) fn kafkas_targets<'m>(
        &self,
        members: impl Iterator<Item = &'m Member>,
        terms: &Terms,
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
