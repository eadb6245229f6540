//! A target assignment that is computed but not written yet, for a consumer, share or streams group.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;

use crate::assignor::{Partitions, Subscribers};

/// The target of each member, by member id.
type Targets<T> = OrdMap<Arc<str>, Arc<T>>;

/// The difference between a group's stored targets and an assignor's result. `T` is the target of
/// one member.
#[derive(Debug)]
pub(crate) struct NewTarget<T = Partitions> {
    /// The group epoch that it is for.
    pub(crate) epoch: i32,
    /// The members whose target is new or different, with that target.
    pub(crate) changed: Vec<(Arc<str>, T)>,
    previous: Targets<T>,
}

impl NewTarget<Partitions> {
    /// `assigned` has the partitions of each of the `subscribers`, in their order.
    pub(crate) fn new(
        epoch: i32,
        previous: &Targets<Partitions>,
        subscribers: Subscribers,
        assigned: Vec<Partitions>,
    ) -> Self {
        let changed = subscribers
            .members
            .into_iter()
            .zip(assigned)
            .filter(|(member, partitions)| {
                // A member without a target counts as having an empty one, so most need no lookup.
                let is_new = member.assigned.is_empty() && !previous.contains_key(&member.id);
                is_new || *member.assigned != *partitions
            })
            .map(|(member, partitions)| (member.id, partitions));
        Self {
            epoch,
            changed: changed.collect(),
            previous: previous.clone(),
        }
    }
}

impl<T: Eq> NewTarget<T> {
    /// `assigned` has the target of each member, by member id.
    pub(crate) fn by_member(
        epoch: i32,
        previous: &Targets<T>,
        assigned: BTreeMap<Arc<str>, T>,
    ) -> Self {
        let changed = assigned.into_iter().filter(|(member_id, target)| {
            previous.get(member_id).is_none_or(|old| **old != *target)
        });
        Self {
            epoch,
            changed: changed.collect(),
            previous: previous.clone(),
        }
    }

    /// Whether it may still be written to a group that now has this assignment.
    ///
    /// Members may have joined, left or resubscribed. That raises the group epoch, so another
    /// assignment follows. But no target may have been written: a static member's successor
    /// inherits the old target without a new epoch, and would keep it beside the new ones.
    pub(crate) fn applies_to(&self, assignment_epoch: i32, targets: &Targets<T>) -> bool {
        assignment_epoch < self.epoch
            && targets
                .iter()
                .all(|(member_id, target)| self.previous.get(member_id) == Some(target))
    }
}
