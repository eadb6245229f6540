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

    pub(super) fn assign(
        &mut self,
        group: &StreamsGroup,
        terms: &Terms,
        plan: &TopicPlan,
        now_ms: i64,
    ) {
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

        self.write(record::target_epoch(
            self.group_id,
            self.state.group.epoch,
            now_ms,
        ));
    }
}

impl StreamsGroup {
    /// Returns the targets that Kafka's assignor gives these members. Without topics to read there is nothing
    /// to run.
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
