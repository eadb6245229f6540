//! Reports each rebalance and its reason, once a write has stored its generation or group epoch.

use klamm_protocol::coordinator_record::{GroupKey, GroupValue};

use super::{Group, Shard};
use crate::completion::Completion;
use crate::record::CoordinatorRecord;
use crate::step::Write;

/// A group has a new generation or epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rebalance {
    /// The group.
    pub group_id: String,
    /// Its generation, or its group epoch.
    pub epoch: i32,
    /// The first cause. It holds names that clients chose.
    pub reason: String,
}

impl Shard {
    /// Returns the rebalance that the write of the latest [`Shard::appended`] stored, once.
    pub fn take_rebalance(&mut self) -> Option<Rebalance> {
        self.rebalance.take()
    }

    /// Must be called before the write is replayed, since it compares the members.
    pub(super) fn rebalance_of(&mut self, write: &Write<'_>) -> Option<Rebalance> {
        let (group_id, epoch, is_classic) = write.records.iter().find_map(new_epoch)?;
        let reason = match self.groups.get_mut(group_id) {
            // A new classic group is stored with generation 0 before its first rebalance ends.
            Some(Group::Classic(group)) if is_classic && epoch > 0 => {
                group.rebalance_reason.take()?
            }
            _ if is_classic => return None,
            group => reason(group.as_deref(), write),
        };
        Some(Rebalance {
            group_id: group_id.to_owned(),
            epoch,
            reason,
        })
    }
}

/// Returns the group, its epoch, and whether it is a classic one.
fn new_epoch<'r>(record: &'r CoordinatorRecord<'_>) -> Option<(&'r str, i32, bool)> {
    use {GroupKey as K, GroupValue as V};
    Some(match (&record.key, record.value.as_ref()?) {
        (K::GroupMetadata(key), V::GroupMetadata(value)) => (&key.group, value.generation, true),
        (K::ConsumerGroupMetadata(key), V::ConsumerGroupMetadata(value)) => {
            (&key.group_id, value.epoch, false)
        }
        (K::ShareGroupMetadata(key), V::ShareGroupMetadata(value)) => {
            (&key.group_id, value.epoch, false)
        }
        (K::StreamsGroupMetadata(key), V::StreamsGroupMetadata(value)) => {
            (&key.group_id, value.epoch, false)
        }
        _ => return None,
    })
}

/// The coordinator assigns in the newer protocols, so the records beside the epoch show the cause.
fn reason(group: Option<&Group>, write: &Write<'_>) -> String {
    let Some((member_id, is_removed)) = write.records.iter().find_map(changed_member) else {
        return "the group's subscribed topics or settings have changed".to_owned();
    };

    let is_known = match group {
        Some(Group::Consumer(group)) => group.knows_member(member_id),
        Some(Group::Share(group)) => group.knows_member(member_id),
        Some(Group::Streams(group)) => group.knows_member(member_id),
        Some(Group::Classic(_)) | None => false,
    };

    let why = match (is_removed, is_known) {
        // Only a timer writes without a request that waits.
        (true, _) if write.completion == Completion::Nothing && write.conversion.is_none() => {
            "timed out"
        }
        (true, _) => "left",
        (false, true) => "changed its subscription",
        (false, false) => "joined",
    };
    format!("member {member_id} {why}")
}

fn changed_member<'r>(record: &'r CoordinatorRecord<'_>) -> Option<(&'r str, bool)> {
    let member_id = match &record.key {
        GroupKey::ConsumerGroupMemberMetadata(key) => &key.member_id,
        GroupKey::ShareGroupMemberMetadata(key) => &key.member_id,
        GroupKey::StreamsGroupMemberMetadata(key) => &key.member_id,
        _ => return None,
    };
    Some((member_id, record.value.is_none()))
}
