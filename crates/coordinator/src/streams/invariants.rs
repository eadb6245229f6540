//! The invariants of a streams group, checked after every step of a test.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::group::StreamsGroup;
use super::member::MemberState;
use crate::timer::{Guards, Timer, TimerKey, TimerQueue};

impl StreamsGroup {
    /// Checks the invariants of what the log says.
    ///
    /// # Panics
    /// If one does not hold.
    pub(crate) fn check_invariants(&self) {
        let mut running = BTreeSet::new();
        let mut on_disk = BTreeSet::new();
        for (id, member) in &self.state.members {
            assert_eq!(*id, member.id);
            let has_to_revoke = member.state == MemberState::UnrevokedTasks;
            assert!(
                member.revoking.is_empty() || has_to_revoke,
                "{id} gives up tasks unasked"
            );

            // A task still runs while it is being revoked.
            let active: BTreeSet<_> = member
                .assigned
                .active
                .keys()
                .chain(member.revoking.active.keys())
                .collect();
            for task in &active {
                assert!(running.insert(*task), "task {task:?} runs twice");
            }

            // The members of a process share its state directory, so only one may have a task, in whatever role.
            let assigned = &member.assigned;
            let revoking = &member.revoking;
            let copies = [
                &assigned.standby,
                &assigned.warmup,
                &revoking.standby,
                &revoking.warmup,
            ];
            let held: BTreeSet<_> = copies.into_iter().flatten().chain(active).collect();
            for task in held {
                let place = (&member.profile.process_id, task);
                assert!(on_disk.insert(place), "process {place:?} has a task twice");
            }
        }

        // `static_members` is keyed by instance id, so two members with the same id would share an entry.
        let instances = self
            .state
            .members
            .values()
            .filter(|member| member.instance_id().is_some());
        assert_eq!(
            self.state.static_members.len(),
            instances.count(),
            "two members are one instance"
        );
    }

    /// Returns about how many entries [`Self::check_invariants`] visits.
    pub(crate) fn entry_count(&self) -> usize {
        let members = self.state.members.values();
        members.map(|member| 1 + member.assigned.active.len()).sum()
    }

    /// Checks the deadlines of a group whose shard is active.
    ///
    /// # Panics
    /// If a member has none, or one is not queued.
    pub(crate) fn check_deadlines(&self, timers: &TimerQueue) {
        let check = |timer: Option<&Timer>, guards: Guards| {
            let key = TimerKey {
                group_id: Arc::clone(&self.id),
                guards,
            };
            assert!(
                timer.is_none_or(|timer| timers.holds(timer, &key)),
                "{key:?} is not queued"
            );
        };

        assert!(
            self.deadlines.keys().eq(self.state.members.keys()),
            "deadlines of others than the members"
        );
        for (id, deadlines) in &self.deadlines {
            assert!(
                deadlines.session.is_some(),
                "nothing ends the session of {id}"
            );
            check(deadlines.session.as_ref(), Guards::Session(Arc::clone(id)));
            check(
                deadlines.revocation.as_ref(),
                Guards::Revocation(Arc::clone(id)),
            );
        }
    }
}
