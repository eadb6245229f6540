//! The invariants of a consumer group, checked after every step of a test.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::group::ConsumerGroup;
use super::member::MemberState;
use super::subscriptions::Subscriptions;
use crate::timer::{Guards, Timer, TimerKey, TimerQueue};

impl ConsumerGroup {
    /// Checks the invariants of what the log says.
    ///
    /// # Panics
    /// If one does not hold.
    pub(crate) fn check_invariants(&self) {
        self.check_ownership();

        let state = &self.state;
        let resolved = state.regexes.values().flat_map(|resolved| &resolved.topics);
        let counted =
            Subscriptions::count(state.members.values().map(|member| &**member), resolved);
        assert_eq!(state.subscriptions, counted, "subscriptions are miscounted");

        for (id, member) in &state.members {
            assert_eq!(*id, member.id);
            let has_to_revoke = member.state == MemberState::UnrevokedPartitions;
            assert!(
                member.revoking.is_empty() || has_to_revoke,
                "{id} gives up partitions unasked"
            );
        }

        let instances: Vec<_> = state
            .members
            .values()
            .filter(|member| member.subscription.instance_id.is_some())
            .collect();
        assert_eq!(
            state.static_members.len(),
            instances.len(),
            "two members are one instance"
        );
    }

    /// Returns about how many entries [`Self::check_invariants`] visits.
    pub(crate) fn entry_count(&self) -> usize {
        self.member_count() + self.state.owned_count() + self.state.subscriptions.topic_count()
    }

    /// Checks the protocol's guarantee: no partition has two owners.
    fn check_ownership(&self) {
        let mut held = BTreeSet::new();
        for member in self.state.members.values() {
            for (topic, partition) in member.held() {
                assert!(
                    held.insert((topic, partition)),
                    "{topic}-{partition} has two owners"
                );
                assert_eq!(self.state.owner(topic, partition), Some(&member.id));
            }
        }

        assert_eq!(
            self.state.owned_count(),
            held.len(),
            "somebody who is gone owns partitions"
        );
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
            check(deadlines.rejoin.as_ref(), Guards::Rejoin(Arc::clone(id)));
            check(deadlines.resync.as_ref(), Guards::Resync(Arc::clone(id)));
        }
    }
}
