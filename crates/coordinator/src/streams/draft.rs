//! The draft of a change to a streams group.

use std::borrow::Cow;
use std::sync::Arc;

use super::error::Refusal;
use super::member::{AWAY_EPOCH, JOINING_EPOCH, Member, Tasks};
use super::record;
use super::state::StoredStreamsGroup;
use crate::record::CoordinatorRecord;

/// A group with the records that a decision has written so far. Each record is applied to the draft
/// at once, so later steps see it. The group itself changes only when the records are in the log.
pub(crate) struct Draft<'g> {
    pub(super) group_id: &'g str,
    pub(super) state: Cow<'g, StoredStreamsGroup>,
    pub(super) records: Vec<CoordinatorRecord<'static>>,
}

/// The member that sent a request.
#[derive(Debug, Clone, Copy)]
pub(super) struct Caller<'r> {
    pub(super) member_id: &'r str,
    pub(super) instance_id: Option<&'r str>,
    pub(super) epoch: i32,
}

impl Draft<'_> {
    pub(super) fn write(&mut self, record: CoordinatorRecord<'static>) {
        self.state
            .to_mut()
            .apply(&record.key, record.value.as_ref());
        self.records.push(record);
    }

    pub(super) fn refuse_if_full(
        &self,
        size_max: usize,
        caller: Caller<'_>,
    ) -> Result<(), Refusal> {
        let is_known = self.state.members.contains_key(caller.member_id)
            || caller
                .instance_id
                .is_some_and(|id| self.state.static_members.contains_key(id));
        if is_known || self.state.members.len() < size_max {
            Ok(())
        } else {
            Err(Refusal::Full(size_max))
        }
    }

    /// Returns the member that sent a heartbeat, as it was before the heartbeat.
    pub(super) fn admit(
        &mut self,
        caller: Caller<'_>,
        owned: Option<&Tasks>,
    ) -> Result<Arc<Member>, Refusal> {
        let is_joining = caller.epoch == JOINING_EPOCH;
        let new = || Arc::new(Member::new(caller.member_id.into()));
        let Some(instance_id) = caller.instance_id else {
            return match self.state.members.get(caller.member_id) {
                Some(member) => {
                    check_epoch(member, caller.epoch, owned).map(|()| Arc::clone(member))
                }
                None if is_joining => Ok(new()),
                None => Err(Refusal::UnknownMember(caller.member_id.into())),
            };
        };

        let known = self.state.members.get(caller.member_id);
        if is_joining && known.is_some_and(|known| known.instance_id() != Some(instance_id)) {
            return Err(Refusal::Invalid("a member cannot change its instance id"));
        }

        match self.state.static_member(instance_id).cloned() {
            None if is_joining => Ok(new()),
            None => Err(Refusal::UnknownInstance(instance_id.into())),
            Some(holder) if is_joining && holder.epoch == AWAY_EPOCH => {
                Ok(self.replace_member(&holder, caller.member_id))
            }
            // As in a consumer group, the holder itself may join again.
            Some(holder) if *holder.id == *caller.member_id => {
                check_epoch(&holder, caller.epoch, owned).map(|()| holder)
            }
            Some(holder) if is_joining => Err(Refusal::UnreleasedInstance(Arc::clone(&holder.id))),
            Some(holder) => Err(Refusal::FencedInstance(Arc::clone(&holder.id))),
        }
    }

    /// Replaces a member by `new_id`, which inherits its profile and tasks.
    pub(super) fn replace_member(&mut self, old: &Member, new_id: &str) -> Arc<Member> {
        let new = Member {
            id: new_id.into(),
            epoch: JOINING_EPOCH,
            previous_epoch: 0,
            ..old.clone()
        };
        let target = self.state.target(&old.id);

        for tombstone in record::member_tombstones(self.group_id, &old.id) {
            self.write(tombstone);
        }
        self.write(record::member(self.group_id, new_id, &new.profile));
        self.write(record::target(self.group_id, new_id, &target));
        self.write(record::current(self.group_id, &new));
        Arc::new(new)
    }
}

/// Checks a member's epoch. A member may be one epoch behind if it has only assigned tasks, since
/// the response with the new epoch may have been lost.
fn check_epoch(member: &Member, given: i32, owned: Option<&Tasks>) -> Result<(), Refusal> {
    let has_lost_answer =
        given == member.previous_epoch && owned.is_some_and(|owned| member.assigned.has_all(owned));
    if given == JOINING_EPOCH || given == member.epoch || (given < member.epoch && has_lost_answer)
    {
        return Ok(());
    }
    Err(Refusal::FencedEpoch {
        known: member.epoch,
        given,
    })
}
