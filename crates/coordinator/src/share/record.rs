//! The records of share groups: built from a group's parts, and read back.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_protocol::coordinator_record::{GroupKey, GroupValue};
use klamm_protocol::messages::share_group_current_member_assignment_value::TopicPartitions;
use klamm_protocol::messages::share_group_state_partition_metadata_value::{
    TopicInfo, TopicPartitionsInfo,
};
use klamm_protocol::messages::share_group_target_assignment_member_value::TopicPartition;
use klamm_protocol::messages::{
    ShareGroupCurrentMemberAssignmentKey, ShareGroupCurrentMemberAssignmentValue,
    ShareGroupMemberMetadataKey, ShareGroupMemberMetadataValue, ShareGroupMetadataKey,
    ShareGroupMetadataValue, ShareGroupStatePartitionMetadataKey,
    ShareGroupStatePartitionMetadataValue, ShareGroupTargetAssignmentMemberKey,
    ShareGroupTargetAssignmentMemberValue, ShareGroupTargetAssignmentMetadataKey,
    ShareGroupTargetAssignmentMetadataValue,
};

use super::partitions::{StatePartitions, Topics};
use super::state::{Member, Subscription};
use crate::assignor::Partitions;
use crate::record::CoordinatorRecord;

type Record = CoordinatorRecord<'static>;

/// The share group that a record is about; `None` for records of everything else.
pub(crate) fn group_id<'k>(key: &'k GroupKey<'_>) -> Option<&'k str> {
    Some(match key {
        GroupKey::ShareGroupMetadata(key) => &key.group_id,
        GroupKey::ShareGroupMemberMetadata(key) => &key.group_id,
        GroupKey::ShareGroupTargetAssignmentMetadata(key) => &key.group_id,
        GroupKey::ShareGroupTargetAssignmentMember(key) => &key.group_id,
        GroupKey::ShareGroupCurrentMemberAssignment(key) => &key.group_id,
        GroupKey::ShareGroupStatePartitionMetadata(key) => &key.group_id,
        _ => return None,
    })
}

fn record(key: impl Into<GroupKey<'static>>, value: impl Into<GroupValue<'static>>) -> Record {
    CoordinatorRecord {
        key: key.into(),
        value: Some(value.into()),
    }
}

pub(super) fn epoch(group_id: &str, epoch: i32, metadata_hash: i64) -> Record {
    record(
        epoch_key(group_id),
        ShareGroupMetadataValue {
            epoch,
            metadata_hash,
        },
    )
}

pub(super) fn epoch_tombstone(group_id: &str) -> Record {
    CoordinatorRecord::tombstone(epoch_key(group_id).into())
}

fn epoch_key(group_id: &str) -> ShareGroupMetadataKey<'static> {
    ShareGroupMetadataKey {
        group_id: group_id.to_owned().into(),
    }
}

pub(super) fn subscription(group_id: &str, member_id: &str, subscription: &Subscription) -> Record {
    let text = |text: &str| text.to_owned().into();
    let value = ShareGroupMemberMetadataValue {
        rack_id: subscription.rack_id.as_deref().map(text),
        client_id: text(&subscription.client_id),
        client_host: text(&subscription.client_host),
        subscribed_topic_names: subscription
            .topics
            .iter()
            .map(|topic| text(topic))
            .collect(),
    };
    record(subscription_key(group_id, member_id), value)
}

pub(super) fn subscription_tombstone(group_id: &str, member_id: &str) -> Record {
    CoordinatorRecord::tombstone(subscription_key(group_id, member_id).into())
}

fn subscription_key(group_id: &str, member_id: &str) -> ShareGroupMemberMetadataKey<'static> {
    let group_id = group_id.to_owned().into();
    let member_id = member_id.to_owned().into();
    ShareGroupMemberMetadataKey {
        group_id,
        member_id,
    }
}

pub(super) fn read_subscription(value: &ShareGroupMemberMetadataValue<'_>) -> Subscription {
    let topics = value
        .subscribed_topic_names
        .iter()
        .map(|name| Arc::from(name.as_ref()));
    Subscription {
        rack_id: value.rack_id.as_deref().map(Into::into),
        client_id: value.client_id.as_ref().into(),
        client_host: value.client_host.as_ref().into(),
        topics: Arc::new(topics.collect()),
    }
}

pub(super) fn target(group_id: &str, member_id: &str, target: &Partitions) -> Record {
    let topics = target.iter().map(|(topic_id, partitions)| TopicPartition {
        topic_id: *topic_id,
        partitions: partitions.iter().copied().collect(),
    });
    let value = ShareGroupTargetAssignmentMemberValue {
        topic_partitions: topics.collect(),
    };
    record(target_key(group_id, member_id), value)
}

pub(super) fn target_tombstone(group_id: &str, member_id: &str) -> Record {
    CoordinatorRecord::tombstone(target_key(group_id, member_id).into())
}

fn target_key(group_id: &str, member_id: &str) -> ShareGroupTargetAssignmentMemberKey<'static> {
    let group_id = group_id.to_owned().into();
    let member_id = member_id.to_owned().into();
    ShareGroupTargetAssignmentMemberKey {
        group_id,
        member_id,
    }
}

pub(super) fn read_target(value: &ShareGroupTargetAssignmentMemberValue) -> Partitions {
    let topics = value.topic_partitions.iter();
    topics
        .map(|topic| (topic.topic_id, topic.partitions.iter().copied().collect()))
        .collect()
}

pub(super) fn target_epoch(
    group_id: &str,
    assignment_epoch: i32,
    assignment_timestamp: i64,
) -> Record {
    let value = ShareGroupTargetAssignmentMetadataValue {
        assignment_epoch,
        assignment_timestamp,
    };
    record(target_epoch_key(group_id), value)
}

pub(super) fn target_epoch_tombstone(group_id: &str) -> Record {
    CoordinatorRecord::tombstone(target_epoch_key(group_id).into())
}

fn target_epoch_key(group_id: &str) -> ShareGroupTargetAssignmentMetadataKey<'static> {
    ShareGroupTargetAssignmentMetadataKey {
        group_id: group_id.to_owned().into(),
    }
}

pub(super) fn current(group_id: &str, member_id: &str, member: &Member) -> Record {
    let topics = member
        .assigned
        .iter()
        .map(|(topic_id, partitions)| TopicPartitions {
            topic_id: *topic_id,
            partitions: partitions.iter().copied().collect(),
        });
    let value = ShareGroupCurrentMemberAssignmentValue {
        member_epoch: member.epoch,
        previous_member_epoch: member.previous_epoch,
        state: 0,
        assigned_partitions: topics.collect(),
    };
    record(current_key(group_id, member_id), value)
}

pub(super) fn current_tombstone(group_id: &str, member_id: &str) -> Record {
    CoordinatorRecord::tombstone(current_key(group_id, member_id).into())
}

fn current_key(group_id: &str, member_id: &str) -> ShareGroupCurrentMemberAssignmentKey<'static> {
    let group_id = group_id.to_owned().into();
    let member_id = member_id.to_owned().into();
    ShareGroupCurrentMemberAssignmentKey {
        group_id,
        member_id,
    }
}

pub(super) fn read_assigned(value: &ShareGroupCurrentMemberAssignmentValue) -> Partitions {
    let topics = value.assigned_partitions.iter();
    topics
        .map(|topic| (topic.topic_id, topic.partitions.iter().copied().collect()))
        .collect()
}

pub(super) fn partitions(group_id: &str, partitions: &StatePartitions) -> Record {
    let topics = |topics: &Topics| {
        let info = |(topic_id, (name, partitions)): (&_, &(Arc<str>, BTreeSet<i32>))| {
            TopicPartitionsInfo {
                topic_id: *topic_id,
                topic_name: name.to_string().into(),
                partitions: partitions.iter().copied().collect(),
            }
        };
        topics.iter().map(info).collect()
    };

    let deleting = partitions
        .deleting
        .iter()
        .map(|(topic_id, name)| TopicInfo {
            topic_id: *topic_id,
            topic_name: name.to_string().into(),
        });

    let value = ShareGroupStatePartitionMetadataValue {
        initializing_topics: topics(&partitions.initializing),
        initialized_topics: topics(&partitions.initialized),
        deleting_topics: deleting.collect(),
    };
    record(partitions_key(group_id), value)
}

pub(super) fn partitions_tombstone(group_id: &str) -> Record {
    CoordinatorRecord::tombstone(partitions_key(group_id).into())
}

fn partitions_key(group_id: &str) -> ShareGroupStatePartitionMetadataKey<'static> {
    ShareGroupStatePartitionMetadataKey {
        group_id: group_id.to_owned().into(),
    }
}

pub(super) fn read_partitions(
    value: &ShareGroupStatePartitionMetadataValue<'_>,
) -> StatePartitions {
    let topics = |topics: &[TopicPartitionsInfo<'_>]| {
        let topic = |topic: &TopicPartitionsInfo<'_>| {
            let partitions = topic.partitions.iter().copied().collect();
            (
                topic.topic_id,
                (topic.topic_name.as_ref().into(), partitions),
            )
        };
        topics.iter().map(topic).collect()
    };

    let deleting = value.deleting_topics.iter();
    StatePartitions {
        initializing: topics(&value.initializing_topics),
        initialized: topics(&value.initialized_topics),
        deleting: deleting
            .map(|topic| (topic.topic_id, topic.topic_name.as_ref().into()))
            .collect(),
    }
}
