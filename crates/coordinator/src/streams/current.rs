//! How a member gets from the tasks it has to those it should have.
//!
//! A *copy* is a standby or warm-up task: it keeps a task's state and does not run the task.

use std::collections::BTreeSet;

use super::draft::Draft;
use super::error::Refusal;
use super::member::{HeldTasks, Member, MemberState, Tasks};
use super::record;
use super::state::StoredStreamsGroup;
use crate::assignor::TaskId;

impl Draft<'_> {
    /// Takes a member one step closer to its target, and writes its new assignment. `owned` has the
    /// tasks that it reports, if any.
    pub(super) fn reconcile(
        &mut self,
        member_id: &str,
        owned: Option<&Tasks>,
    ) -> Result<(), Refusal> {
        let Some(member) = self.state.members.get(member_id) else {
            return Ok(());
        };
        if member.has_reached(self.state.assignment_epoch) {
            return Ok(());
        }

        let step = Step {
            state: &self.state,
            member,
            target: &self.state.target(member_id),
            owned,
        };
        let next = step.next()?;
        if next != **member {
            self.write(record::current(self.group_id, &next));
        }
        Ok(())
    }
}

struct Step<'s> {
    state: &'s StoredStreamsGroup,
    member: &'s Member,
    target: &'s Tasks,
    owned: Option<&'s Tasks>,
}

impl Step<'_> {
    fn next(&self) -> Result<Member, Refusal> {
        let member = self.member;
        match member.state {
            MemberState::UnrevokedTasks if self.still_owns(&member.revoking) => Ok(member.clone()),
            MemberState::UnrevokedTasks => Ok(self.advance(member.epoch + 1)),
            MemberState::Stable | MemberState::UnreleasedTasks => Ok(self.advance(member.epoch)),
            MemberState::Unknown if self.owned.is_some_and(|owned| *owned == Tasks::default()) => {
                Ok(self.advance(self.state.assignment_epoch))
            }
            // The member's stored state is unknown to this version, so it has to start with no
            // tasks.
            MemberState::Unknown => Err(Refusal::FencedEpoch {
                known: self.state.assignment_epoch,
                given: member.epoch,
            }),
        }
    }

    /// Whether the member still has any of these tasks. A member that does not report its tasks may
    /// have them all.
    fn still_owns(&self, tasks: &HeldTasks) -> bool {
        self.owned.is_none_or(|owned| tasks.has_any(owned))
    }

    /// Revokes the tasks outside the target. Once there are none, it moves the member to the
    /// assignment's epoch and adds the free tasks of the target. `epoch` is the member's epoch
    /// while it revokes.
    fn advance(&self, epoch: i32) -> Member {
        let revoking = self.superfluous();
        let mut next = Member {
            previous_epoch: self.member.epoch,
            assigned: self.kept(),
            revoking: HeldTasks::default(),
            ..self.member.clone()
        };

        if !revoking.is_empty() && self.still_owns(&revoking) {
            next.epoch = epoch;
            next.state = MemberState::UnrevokedTasks;
            next.revoking = revoking;
            return next;
        }

        next.epoch = self.state.assignment_epoch;
        let has_all = self.take_over(&mut next);
        next.state = if has_all {
            MemberState::Stable
        } else {
            MemberState::UnreleasedTasks
        };
        next
    }

    /// Returns the tasks that the member must revoke. A task that it needs in another role stays
    /// with it.
    fn superfluous(&self) -> HeldTasks {
        let had = &self.member.assigned;
        let is_wanted = |task: &TaskId| {
            [
                &self.target.active,
                &self.target.standby,
                &self.target.warmup,
            ]
            .iter()
            .any(|tasks| tasks.contains(task))
        };

        let unwanted = |copies: &BTreeSet<TaskId>| {
            copies
                .iter()
                .filter(|task| !is_wanted(task))
                .cloned()
                .collect()
        };
        let active = had
            .active
            .iter()
            .filter(|(task, _)| !self.target.active.contains(task));
        HeldTasks {
            active: active.map(|(task, epoch)| (task.clone(), *epoch)).collect(),
            standby: unwanted(&had.standby),
            warmup: unwanted(&had.warmup),
        }
    }

    /// Returns the tasks that the member keeps, including those whose role changes without
    /// involving another member. A copy that is to become active stays a copy until the task is
    /// free.
    fn kept(&self) -> HeldTasks {
        let had = &self.member.assigned;
        let target = self.target;
        let changes_role = |task: &TaskId| {
            (had.active.contains_key(task) || had.has_copy(task)) && self.is_free_in_process(task)
        };

        let copies = |held: &BTreeSet<TaskId>, wanted: &BTreeSet<TaskId>| {
            let kept = wanted
                .iter()
                .filter(|task| held.contains(task) || changes_role(task));
            let promoted = held.intersection(&target.active);
            kept.chain(promoted).cloned().collect()
        };

        let active = had
            .active
            .iter()
            .filter(|(task, _)| target.active.contains(task));
        HeldTasks {
            active: active.map(|(task, epoch)| (task.clone(), *epoch)).collect(),
            standby: copies(&had.standby, &target.standby),
            warmup: copies(&had.warmup, &target.warmup),
        }
    }

    /// Gives the member the free tasks of its target. Returns whether it now has the whole target.
    fn take_over(&self, next: &mut Member) -> bool {
        let mut has_all = true;
        let HeldTasks {
            active,
            standby,
            warmup,
        } = &mut next.assigned;

        for task in &self.target.active {
            if active.contains_key(task) {
                continue;
            }
            let is_free =
                !self.state.is_run_by_others(self.member, task) && self.is_free_in_process(task);
            if is_free {
                // The task is stored with the epoch of its assignment, and replaces the member's copy of it.
                active.insert(task.clone(), next.epoch);
                standby.remove(task);
                warmup.remove(task);
            }
            has_all &= is_free;
        }

        // Several processes may have a copy of a task, so only the member's own process must have released it.
        for (copies, wanted) in [
            (standby, &self.target.standby),
            (warmup, &self.target.warmup),
        ] {
            for task in wanted
                .iter()
                .filter(|task| !copies.contains(*task))
                .cloned()
                .collect::<Vec<_>>()
            {
                let is_free = self.is_free_in_process(&task);
                if is_free {
                    copies.insert(task);
                }
                has_all &= is_free;
            }
        }
        has_all
    }

    /// Whether no other member of the process has the task in any role. They would share one folder on its
    /// disk.
    fn is_free_in_process(&self, task: &TaskId) -> bool {
        self.state
            .companions(self.member)
            .all(|other| !other.runs(task) && !other.has_copy(task))
    }
}
