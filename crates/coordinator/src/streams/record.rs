//! The records of streams groups: built from a group's parts, and read back.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_protocol::coordinator_record::{GroupKey, GroupValue};
use klamm_protocol::messages::streams_group_current_member_assignment_value::TaskIds as HeldTaskIds;
use klamm_protocol::messages::streams_group_target_assignment_member_value::TaskIds as TargetTaskIds;
use klamm_protocol::messages::{
    StreamsGroupCurrentMemberAssignmentKey, StreamsGroupCurrentMemberAssignmentValue,
    StreamsGroupMemberMetadataKey, StreamsGroupMemberMetadataValue, StreamsGroupMetadataKey,
    StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMemberKey,
    StreamsGroupTargetAssignmentMemberValue, StreamsGroupTargetAssignmentMetadataKey,
    StreamsGroupTargetAssignmentMetadataValue, StreamsGroupTopologyKey, StreamsGroupTopologyValue,
};

use super::member::{HeldTasks, Member, MemberState, Tasks};
use crate::assignor::TaskId;
use crate::record::CoordinatorRecord;

type Record = CoordinatorRecord<'static>;

/// The streams group that a record is about; `None` for records of everything else.
pub(crate) fn group_id<'k>(key: &'k GroupKey<'_>) -> Option<&'k str> {
    Some(match key {
        GroupKey::StreamsGroupMetadata(key) => &key.group_id,
        GroupKey::StreamsGroupMemberMetadata(key) => &key.group_id,
        GroupKey::StreamsGroupTargetAssignmentMetadata(key) => &key.group_id,
        GroupKey::StreamsGroupTargetAssignmentMember(key) => &key.group_id,
        GroupKey::StreamsGroupCurrentMemberAssignment(key) => &key.group_id,
        GroupKey::StreamsGroupTopology(key) => &key.group_id,
        _ => return None,
    })
}

fn text(text: &str) -> Cow<'static, str> {
    text.to_owned().into()
}

fn record(key: impl Into<GroupKey<'static>>, value: impl Into<GroupValue<'static>>) -> Record {
    CoordinatorRecord {
        key: key.into(),
        value: Some(value.into()),
    }
}

pub(super) fn group(group_id: &str, value: StreamsGroupMetadataValue<'static>) -> Record {
    record(
        StreamsGroupMetadataKey {
            group_id: text(group_id),
        },
        value,
    )
}

pub(super) fn member(
    group_id: &str,
    member_id: &str,
    profile: &StreamsGroupMemberMetadataValue<'static>,
) -> Record {
    let key = StreamsGroupMemberMetadataKey {
        group_id: text(group_id),
        member_id: text(member_id),
    };
    record(key, profile.clone())
}

pub(super) fn topology(group_id: &str, topology: StreamsGroupTopologyValue<'static>) -> Record {
    record(
        StreamsGroupTopologyKey {
            group_id: text(group_id),
        },
        topology,
    )
}

pub(super) fn target_epoch(
    group_id: &str,
    assignment_epoch: i32,
    assignment_timestamp: i64,
) -> Record {
    let key = StreamsGroupTargetAssignmentMetadataKey {
        group_id: text(group_id),
    };
    record(
        key,
        StreamsGroupTargetAssignmentMetadataValue {
            assignment_epoch,
            assignment_timestamp,
        },
    )
}

pub(super) fn target(group_id: &str, member_id: &str, target: &Tasks) -> Record {
    let ids = |tasks: &BTreeSet<TaskId>| {
        let listed = by_subtopology(tasks).into_iter();
        listed
            .map(|(id, partitions)| TargetTaskIds {
                subtopology_id: text(id),
                partitions,
            })
            .collect()
    };
    let value = StreamsGroupTargetAssignmentMemberValue {
        active_tasks: ids(&target.active),
        standby_tasks: ids(&target.standby),
        warmup_tasks: ids(&target.warmup),
    };
    record(target_key(group_id, member_id), value)
}

pub(super) fn current(group_id: &str, member: &Member) -> Record {
    let value = StreamsGroupCurrentMemberAssignmentValue {
        member_epoch: member.epoch,
        previous_member_epoch: member.previous_epoch,
        state: member.state.code(),
        active_tasks: active_ids(&member.assigned.active),
        standby_tasks: copy_ids(&member.assigned.standby),
        warmup_tasks: copy_ids(&member.assigned.warmup),
        active_tasks_pending_revocation: active_ids(&member.revoking.active),
        standby_tasks_pending_revocation: copy_ids(&member.revoking.standby),
        warmup_tasks_pending_revocation: copy_ids(&member.revoking.warmup),
    };
    record(current_key(group_id, &member.id), value)
}

fn active_ids(tasks: &BTreeMap<TaskId, i32>) -> Vec<HeldTaskIds<'static>> {
    let mut listed: Vec<HeldTaskIds<'static>> = Vec::new();
    for ((subtopology, partition), epoch) in tasks {
        if listed
            .last()
            .is_none_or(|last| last.subtopology_id != **subtopology)
        {
            let subtopology_id = text(subtopology);
            listed.push(HeldTaskIds {
                subtopology_id,
                partitions: Vec::new(),
                assignment_epochs: Some(Vec::new()),
            });
        }

        if let Some(HeldTaskIds {
            partitions,
            assignment_epochs: Some(epochs),
            ..
        }) = listed.last_mut()
        {
            partitions.push(*partition);
            epochs.push(*epoch);
        }
    }
    listed
}

fn copy_ids(tasks: &BTreeSet<TaskId>) -> Vec<HeldTaskIds<'static>> {
    let listed = by_subtopology(tasks).into_iter();
    let ids = |(id, partitions)| HeldTaskIds {
        subtopology_id: text(id),
        partitions,
        assignment_epochs: None,
    };
    listed.map(ids).collect()
}

/// Tasks as messages list them: the partitions of each subtopology, all in order.
pub(super) fn by_subtopology<'t>(
    tasks: impl IntoIterator<Item = &'t TaskId>,
) -> Vec<(&'t str, Vec<i32>)> {
    let mut listed: Vec<(&str, Vec<i32>)> = Vec::new();
    for (subtopology, partition) in tasks {
        match listed.last_mut() {
            Some((last, partitions)) if *last == &**subtopology => partitions.push(*partition),
            _ => listed.push((subtopology, vec![*partition])),
        }
    }
    listed
}

fn target_key(group_id: &str, member_id: &str) -> StreamsGroupTargetAssignmentMemberKey<'static> {
    StreamsGroupTargetAssignmentMemberKey {
        group_id: text(group_id),
        member_id: text(member_id),
    }
}

fn current_key(group_id: &str, member_id: &str) -> StreamsGroupCurrentMemberAssignmentKey<'static> {
    StreamsGroupCurrentMemberAssignmentKey {
        group_id: text(group_id),
        member_id: text(member_id),
    }
}

/// The records that take a member out.
pub(super) fn member_tombstones(group_id: &str, member_id: &str) -> [Record; 3] {
    let key = StreamsGroupMemberMetadataKey {
        group_id: text(group_id),
        member_id: text(member_id),
    };
    [
        CoordinatorRecord::tombstone(current_key(group_id, member_id).into()),
        CoordinatorRecord::tombstone(target_key(group_id, member_id).into()),
        CoordinatorRecord::tombstone(key.into()),
    ]
}

/// The records that delete a group without members.
pub(super) fn group_tombstones(group_id: &str) -> Vec<Record> {
    let target_epoch = StreamsGroupTargetAssignmentMetadataKey {
        group_id: text(group_id),
    };
    let topology = StreamsGroupTopologyKey {
        group_id: text(group_id),
    };
    let group = StreamsGroupMetadataKey {
        group_id: text(group_id),
    };
    let keys: [GroupKey<'static>; 3] = [target_epoch.into(), group.into(), topology.into()];
    keys.into_iter().map(CoordinatorRecord::tombstone).collect()
}

pub(super) fn read_target(value: &StreamsGroupTargetAssignmentMemberValue<'_>) -> Tasks {
    let read = |ids: &[TargetTaskIds<'_>]| {
        tasks_of(
            ids.iter()
                .map(|ids| (&*ids.subtopology_id, &*ids.partitions)),
        )
    };
    Tasks {
        active: read(&value.active_tasks),
        standby: read(&value.standby_tasks),
        warmup: read(&value.warmup_tasks),
    }
}

pub(super) fn read_current(
    member: &mut Member,
    value: &StreamsGroupCurrentMemberAssignmentValue<'_>,
) {
    let epoch = value.member_epoch;
    let copies = |ids: &[HeldTaskIds<'_>]| {
        tasks_of(
            ids.iter()
                .map(|ids| (&*ids.subtopology_id, &*ids.partitions)),
        )
    };

    member.epoch = epoch;
    member.previous_epoch = value.previous_member_epoch;
    member.state = MemberState::from_code(value.state);
    member.assigned = HeldTasks {
        active: read_active(&value.active_tasks, epoch),
        standby: copies(&value.standby_tasks),
        warmup: copies(&value.warmup_tasks),
    };
    member.revoking = HeldTasks {
        active: read_active(&value.active_tasks_pending_revocation, epoch),
        standby: copies(&value.standby_tasks_pending_revocation),
        warmup: copies(&value.warmup_tasks_pending_revocation),
    };
}

/// Older coordinators wrote no epochs for the tasks. The member's epoch is then used for all.
fn read_active(ids: &[HeldTaskIds<'_>], member_epoch: i32) -> BTreeMap<TaskId, i32> {
    let mut tasks = BTreeMap::new();
    for ids in ids {
        let subtopology: Arc<str> = ids.subtopology_id.as_ref().into();
        let epochs = ids
            .assignment_epochs
            .as_ref()
            .filter(|epochs| epochs.len() == ids.partitions.len());
        for (at, partition) in ids.partitions.iter().enumerate() {
            let epoch = epochs.map_or(member_epoch, |epochs| epochs[at]);
            tasks.insert((Arc::clone(&subtopology), *partition), epoch);
        }
    }
    tasks
}

/// Tasks from the way messages list them.
pub(super) fn tasks_of<'t>(ids: impl Iterator<Item = (&'t str, &'t [i32])>) -> BTreeSet<TaskId> {
    let mut tasks = BTreeSet::new();
    for (subtopology, partitions) in ids {
        let subtopology: Arc<str> = subtopology.into();
        tasks.extend(
            partitions
                .iter()
                .map(|partition| (Arc::clone(&subtopology), *partition)),
        );
    }
    tasks
}
