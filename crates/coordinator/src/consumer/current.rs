//! Reconciliation: moves a member from its current assignment to its target (KIP-848).
//!
//! A member first revokes the partitions that it must give up, and confirms that in a heartbeat.
//! Only then does it get the next epoch and its new partitions, each once its previous owner has
//! released it. So no partition has two owners.

use std::collections::{BTreeMap, BTreeSet};

use klamm_protocol::Uuid;

use super::draft::{Draft, GroupContext};
use super::error::Refusal;
use super::member::{EpochedPartitions, Member, MemberState};
use super::record;
use super::state::StoredConsumerGroup;
use crate::assignor::Partitions;

/// The partitions that a member reports as owned; `None` if it reports nothing.
pub(super) type OwnedPartitions<'o> = Option<&'o Partitions>;

impl Draft<'_> {
    /// Takes a member one step closer to its target, and writes its new assignment. With
    /// `has_resubscribed`, topics that the member no longer subscribes to are revoked at once.
    pub(super) fn reconcile(
        &mut self,
        surroundings: &GroupContext<'_>,
        member_id: &str,
        owned: OwnedPartitions<'_>,
        has_resubscribed: bool,
    ) -> Result<(), Refusal> {
        if let Some(next) = self.next_step(surroundings, member_id, owned, has_resubscribed)? {
            self.write(record::current(self.group_id, &next));
        }
        Ok(())
    }

    /// Returns the member after that step; `None` if it stays as it is.
    pub(super) fn next_step(
        &self,
        surroundings: &GroupContext<'_>,
        member_id: &str,
        owned: OwnedPartitions<'_>,
        has_resubscribed: bool,
    ) -> Result<Option<Member>, Refusal> {
        let Some(member) = self.state.members.get(member_id) else {
            return Ok(None);
        };
        if !has_resubscribed && member.has_reached(self.state.assignment_epoch) {
            return Ok(None);
        }

        let step = Step {
            state: &self.state,
            member,
            subscribed: self.state.subscribed_ids(member, surroundings.cluster),
            target: &self.state.target(member_id),
            owned,
        };
        Ok(Some(step.next(has_resubscribed)?).filter(|next| *next != **member))
    }
}

struct Step<'s> {
    state: &'s StoredConsumerGroup,
    member: &'s Member,
    subscribed: BTreeSet<Uuid>,
    target: &'s Partitions,
    owned: OwnedPartitions<'s>,
}

impl Step<'_> {
    fn next(&self, has_resubscribed: bool) -> Result<Member, Refusal> {
        let member = self.member;
        let waits_for_revocation = match member.state {
            MemberState::Stable => member.epoch == self.state.assignment_epoch,
            MemberState::UnrevokedPartitions => self.still_owns(&member.revoking),
            MemberState::UnreleasedPartitions => false,
            MemberState::Unknown => return self.start_over(),
        };
        Ok(match (waits_for_revocation, has_resubscribed) {
            (false, _) => self.advance(member.epoch),
            (true, true) => self.leave_topics(),
            (true, false) => member.clone(),
        })
    }

    /// Handles a member whose stored state is unknown to this version. It is fenced until it
    /// reports that it owns nothing.
    fn start_over(&self) -> Result<Member, Refusal> {
        let epoch = self.state.assignment_epoch;
        if self.owned.is_some_and(Partitions::is_empty) {
            return Ok(self.advance(epoch));
        }
        Err(Refusal::FencedEpoch {
            known: epoch,
            given: self.member.epoch,
        })
    }

    /// Whether the member still owns any of these partitions. A member that does not report its
    /// partitions owns them all.
    fn still_owns(&self, partitions: &EpochedPartitions) -> bool {
        let Some(owned) = self.owned else { return true };
        owned.iter().any(|(topic, owned)| {
            partitions
                .get(topic)
                .is_some_and(|revoked| owned.iter().any(|index| revoked.contains_key(index)))
        })
    }

    /// Takes away the topics that the member no longer subscribes to, and nothing else.
    fn leave_topics(&self) -> Member {
        let mut next = self.member.clone();
        let left: EpochedPartitions = next
            .assigned
            .extract_if(.., |topic, _| !self.subscribed.contains(topic))
            .collect();
        if left.is_empty() {
            return next;
        }

        let mut revoking = next.revoking.clone();
        for (topic, partitions) in left {
            revoking.entry(topic).or_default().extend(partitions);
        }
        if self.still_owns(&revoking) {
            next.revoking = revoking;
            next.state = MemberState::UnrevokedPartitions;
        }
        next.previous_epoch = next.epoch;
        next
    }

    /// Revokes the partitions outside the target. Once there are none, it moves the member to the
    /// assignment's epoch and adds the free partitions of the target. `epoch` is the member's epoch
    /// while it revokes.
    fn advance(&self, epoch: i32) -> Member {
        let (kept, left) = self.split_assigned();
        let mut next = Member {
            previous_epoch: self.member.epoch,
            ..self.member.clone()
        };

        if !left.is_empty() && self.still_owns(&left) {
            next.epoch = epoch;
            next.state = MemberState::UnrevokedPartitions;
            next.assigned = kept;
            next.revoking = left;
            return next;
        }

        next.epoch = self.state.assignment_epoch;
        next.state = MemberState::Stable;
        next.assigned = kept;
        next.revoking = EpochedPartitions::new();

        // A partition is stored with the epoch in which it was assigned. One that another member still has is added
        // by a later step.
        for (topic, index) in self.missing() {
            if self.is_free(topic, index) {
                next.assigned
                    .entry(topic)
                    .or_default()
                    .insert(index, next.epoch);
            } else {
                next.state = MemberState::UnreleasedPartitions;
            }
        }
        next
    }

    /// Splits the member's partitions into those in its target and the rest.
    fn split_assigned(&self) -> (EpochedPartitions, EpochedPartitions) {
        let mut kept = EpochedPartitions::new();
        let mut left = EpochedPartitions::new();
        for (topic, partitions) in &self.member.assigned {
            let (staying, going): (BTreeMap<i32, i32>, BTreeMap<i32, i32>) = partitions
                .iter()
                .partition(|(index, _)| self.is_target(*topic, **index));
            for (partitions, side) in [(staying, &mut kept), (going, &mut left)] {
                if !partitions.is_empty() {
                    side.insert(*topic, partitions);
                }
            }
        }
        (kept, left)
    }

    fn is_target(&self, topic: Uuid, index: i32) -> bool {
        self.subscribed.contains(&topic)
            && self
                .target
                .get(&topic)
                .is_some_and(|indexes| indexes.contains(&index))
    }

    /// Returns the partitions of the target that the member does not have.
    fn missing(&self) -> impl Iterator<Item = (Uuid, i32)> {
        let subscribed = self
            .target
            .iter()
            .filter(|(topic, _)| self.subscribed.contains(topic));
        let all =
            subscribed.flat_map(|(topic, indexes)| indexes.iter().map(|index| (*topic, *index)));
        all.filter(|(topic, index)| {
            self.member
                .assigned
                .get(topic)
                .is_none_or(|assigned| !assigned.contains_key(index))
        })
    }

    /// Whether nobody else has the partition.
    fn is_free(&self, topic: Uuid, index: i32) -> bool {
        self.state
            .owner(topic, index)
            .is_none_or(|owner| *owner == self.member.id)
    }
}
