//! The target assignment of the group's present epoch.

use std::sync::Arc;

use super::draft::Draft;
use super::group::StreamsGroup;
use super::member::Tasks;
use super::record;
use super::terms::Terms;
use super::topics::TopicPlan;
use crate::assignor::{TaskGroup, TaskRunner};
use crate::consumer::Surroundings;

impl Draft<'_> {
    /// Computes the target assignment of the present epoch, unless it is there. False if the last one is too
    /// young.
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
        let (assigned_ms, interval_ms) = (self.state.assigned_ms, terms.assignment_interval_ms);
        let now_ms = surroundings.now.wall_ms;
        let is_due = surroundings.now.has_waited(assigned_ms, interval_ms);
        if is_due {
            self.assign(group, terms, plan, now_ms);
        }
        is_due
    }

    /// Without topics to read there is nothing to run.
    fn assign(&mut self, group: &StreamsGroup, terms: &Terms, plan: &TopicPlan, now_ms: i64) {
        let tasks = TaskGroup {
            members: self.runners(group),
            sources: if plan.is_ready() { plan.task_sources() } else { Vec::new() },
            standby_replicas: terms.standby_replicas.max(0) as usize,
        };
        for (member, assigned) in tasks.members.iter().zip(tasks.assign()) {
            let target = Tasks { active: assigned.active, standby: assigned.standby, ..Tasks::default() };
            if self.state.targets.get(&member.id).is_none_or(|old| **old != target) {
                self.write(record::target(self.group_id, &member.id, &target));
            }
        }
        self.write(record::target_epoch(self.group_id, self.state.group.epoch, now_ms));
    }

    fn runners(&self, group: &StreamsGroup) -> Vec<TaskRunner> {
        let runner = |member: &Arc<super::member::Member>| TaskRunner {
            id: Arc::clone(&member.id),
            process_id: member.profile.process_id.as_ref().into(),
            active: member.assigned.active.keys().cloned().collect(),
            standby: member.assigned.standby.clone(),
            offsets: group.task_offsets(&member.id).map(|it| it.reached.clone()).unwrap_or_default(),
        };
        self.state.members.values().map(runner).collect()
    }
}
