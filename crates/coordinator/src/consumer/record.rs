//! The records of consumer groups: built from a group's parts, and read back.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_protocol::Uuid;
use klamm_protocol::coordinator_record::GroupKey;
use klamm_protocol::messages::consumer_group_current_member_assignment_value::TopicPartitions;
use klamm_protocol::messages::consumer_group_member_metadata_value::{
    ClassicMemberMetadata, ClassicProtocol,
};
use klamm_protocol::messages::consumer_group_target_assignment_member_value::TopicPartition;
use klamm_protocol::messages::{
    ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupCurrentMemberAssignmentValue,
    ConsumerGroupMemberMetadataKey, ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataKey,
    ConsumerGroupMetadataValue, ConsumerGroupPartitionMetadataKey,
    ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue,
    ConsumerGroupTargetAssignmentMemberKey, ConsumerGroupTargetAssignmentMemberValue,
    ConsumerGroupTargetAssignmentMetadataKey, ConsumerGroupTargetAssignmentMetadataValue,
};

use super::member::{ClassicMember, EpochedPartitions, Member, MemberState, Subscription};
use super::state::ResolvedRegex;
use crate::assignor::Partitions;
use crate::record::CoordinatorRecord;

type Record = CoordinatorRecord<'static>;

/// The consumer group that a record is about; `None` for records of everything else.
pub(crate) fn group_id<'k>(key: &'k GroupKey<'_>) -> Option<&'k str> {
    Some(match key {
        GroupKey::ConsumerGroupMetadata(key) => &key.group_id,
        GroupKey::ConsumerGroupPartitionMetadata(key) => &key.group_id,
        GroupKey::ConsumerGroupMemberMetadata(key) => &key.group_id,
        GroupKey::ConsumerGroupTargetAssignmentMetadata(key) => &key.group_id,
        GroupKey::ConsumerGroupTargetAssignmentMember(key) => &key.group_id,
        GroupKey::ConsumerGroupCurrentMemberAssignment(key) => &key.group_id,
        GroupKey::ConsumerGroupRegularExpression(key) => &key.group_id,
        _ => return None,
    })
}

fn record(
    key: impl Into<GroupKey<'static>>,
    value: impl Into<klamm_protocol::coordinator_record::GroupValue<'static>>,
) -> Record {
    CoordinatorRecord {
        key: key.into(),
        value: Some(value.into()),
    }
}

pub(super) fn epoch(group_id: &str, epoch: i32, metadata_hash: i64) -> Record {
    let key = ConsumerGroupMetadataKey {
        group_id: group_id.to_owned().into(),
    };
    record(
        key,
        ConsumerGroupMetadataValue {
            epoch,
            metadata_hash,
        },
    )
}

pub(super) fn epoch_tombstone(group_id: &str) -> Record {
    CoordinatorRecord::tombstone(
        ConsumerGroupMetadataKey {
            group_id: group_id.to_owned().into(),
        }
        .into(),
    )
}

/// Returns the tombstone for the record in which Kafka before 4.1 kept a group's topics.
pub(super) fn partition_metadata_tombstone(group_id: &str) -> Record {
    let key = ConsumerGroupPartitionMetadataKey {
        group_id: group_id.to_owned().into(),
    };
    CoordinatorRecord::tombstone(key.into())
}

/// Returns a member's metadata record. Only a member of the classic protocol has the `classic` part.
pub(super) fn subscription(group_id: &str, member_id: &str, subscription: &Subscription) -> Record {
    let text = |text: &str| text.to_owned().into();
    let classic = subscription
        .classic
        .as_deref()
        .map(|classic| ClassicMemberMetadata {
            session_timeout_ms: classic.session_timeout_ms,
            supported_protocols: classic
                .protocols
                .iter()
                .map(|(name, metadata)| ClassicProtocol {
                    name: text(name),
                    metadata: metadata.to_vec().into(),
                })
                .collect(),
        });

    let value = ConsumerGroupMemberMetadataValue {
        instance_id: subscription.instance_id.as_deref().map(text),
        rack_id: subscription.rack_id.as_deref().map(text),
        client_id: text(&subscription.client_id),
        client_host: text(&subscription.client_host),
        subscribed_topic_names: subscription
            .topics
            .iter()
            .map(|topic| text(topic))
            .collect(),
        // An empty expression stands for none, in the record as in a `Subscription`.
        subscribed_topic_regex: Some(text(&subscription.regex)),
        rebalance_timeout_ms: subscription.rebalance_timeout_ms,
        server_assignor: subscription.assignor.as_deref().map(text),
        classic_member_metadata: classic,
    };
    record(subscription_key(group_id, member_id), value)
}

pub(super) fn subscription_tombstone(group_id: &str, member_id: &str) -> Record {
    CoordinatorRecord::tombstone(subscription_key(group_id, member_id).into())
}

fn subscription_key(group_id: &str, member_id: &str) -> ConsumerGroupMemberMetadataKey<'static> {
    ConsumerGroupMemberMetadataKey {
        group_id: group_id.to_owned().into(),
        member_id: member_id.to_owned().into(),
    }
}

pub(super) fn target(group_id: &str, member_id: &str, target: &Partitions) -> Record {
    let topics = target.iter().map(|(topic_id, partitions)| TopicPartition {
        topic_id: *topic_id,
        partitions: partitions.iter().copied().collect(),
    });
    let value = ConsumerGroupTargetAssignmentMemberValue {
        topic_partitions: topics.collect(),
    };
    record(target_key(group_id, member_id), value)
}

pub(super) fn target_tombstone(group_id: &str, member_id: &str) -> Record {
    CoordinatorRecord::tombstone(target_key(group_id, member_id).into())
}

fn target_key(group_id: &str, member_id: &str) -> ConsumerGroupTargetAssignmentMemberKey<'static> {
    ConsumerGroupTargetAssignmentMemberKey {
        group_id: group_id.to_owned().into(),
        member_id: member_id.to_owned().into(),
    }
}

pub(super) fn target_epoch(
    group_id: &str,
    assignment_epoch: i32,
    assignment_timestamp: i64,
) -> Record {
    let key = ConsumerGroupTargetAssignmentMetadataKey {
        group_id: group_id.to_owned().into(),
    };
    record(
        key,
        ConsumerGroupTargetAssignmentMetadataValue {
            assignment_epoch,
            assignment_timestamp,
        },
    )
}

pub(super) fn target_epoch_tombstone(group_id: &str) -> Record {
    let key = ConsumerGroupTargetAssignmentMetadataKey {
        group_id: group_id.to_owned().into(),
    };
    CoordinatorRecord::tombstone(key.into())
}

pub(super) fn current(group_id: &str, member: &Member) -> Record {
    let value = ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: member.epoch,
        previous_member_epoch: member.previous_epoch,
        state: member.state.code(),
        assigned_partitions: epoched_topics(&member.assigned),
        partitions_pending_revocation: epoched_topics(&member.revoking),
    };
    record(current_key(group_id, &member.id), value)
}

pub(super) fn current_tombstone(group_id: &str, member_id: &str) -> Record {
    CoordinatorRecord::tombstone(current_key(group_id, member_id).into())
}

fn current_key(
    group_id: &str,
    member_id: &str,
) -> ConsumerGroupCurrentMemberAssignmentKey<'static> {
    ConsumerGroupCurrentMemberAssignmentKey {
        group_id: group_id.to_owned().into(),
        member_id: member_id.to_owned().into(),
    }
}

pub(super) fn regex(group_id: &str, regex: &str, resolved: &ResolvedRegex) -> Record {
    let value = ConsumerGroupRegularExpressionValue {
        topics: resolved
            .topics
            .iter()
            .map(|topic| topic.to_string().into())
            .collect(),
        version: resolved.metadata_offset,
        timestamp: resolved.resolved_ms,
    };
    record(regex_key(group_id, regex), value)
}

pub(super) fn regex_tombstone(group_id: &str, regex: &str) -> Record {
    CoordinatorRecord::tombstone(regex_key(group_id, regex).into())
}

fn regex_key(group_id: &str, regex: &str) -> ConsumerGroupRegularExpressionKey<'static> {
    ConsumerGroupRegularExpressionKey {
        group_id: group_id.to_owned().into(),
        regular_expression: regex.to_owned().into(),
    }
}

fn epoched_topics(partitions: &EpochedPartitions) -> Vec<TopicPartitions> {
    let topics = partitions
        .iter()
        .map(|(topic_id, partitions)| TopicPartitions {
            topic_id: *topic_id,
            partitions: partitions.keys().copied().collect(),
            assignment_epochs: Some(partitions.values().copied().collect()),
        });
    topics.collect()
}

/// Reads a member's subscription from its metadata record.
pub(super) fn read_subscription(value: &ConsumerGroupMemberMetadataValue<'_>) -> Subscription {
    let classic = value.classic_member_metadata.as_ref().map(|classic| {
        let protocols = classic.supported_protocols.iter();
        Arc::new(ClassicMember::new(
            classic.session_timeout_ms,
            protocols.map(|protocol| (&*protocol.name, &*protocol.metadata)),
        ))
    });

    Subscription {
        instance_id: value.instance_id.as_deref().map(Into::into),
        rack_id: value.rack_id.as_deref().map(Into::into),
        client_id: value.client_id.as_ref().into(),
        client_host: value.client_host.as_ref().into(),
        topics: Arc::new(
            value
                .subscribed_topic_names
                .iter()
                .map(|topic| topic.as_ref().into())
                .collect(),
        ),
        regex: value
            .subscribed_topic_regex
            .as_deref()
            .unwrap_or_default()
            .into(),
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        assignor: value.server_assignor.as_deref().map(Into::into),
        classic,
    }
}

pub(super) fn read_target(value: &ConsumerGroupTargetAssignmentMemberValue) -> Partitions {
    let topics = value
        .topic_partitions
        .iter()
        .filter(|topic| !topic.partitions.is_empty());
    topics
        .map(|topic| (topic.topic_id, topic.partitions.iter().copied().collect()))
        .collect()
}

pub(super) fn read_current(member: &mut Member, value: &ConsumerGroupCurrentMemberAssignmentValue) {
    member.epoch = value.member_epoch;
    member.previous_epoch = value.previous_member_epoch;
    member.state = MemberState::from_code(value.state);
    member.assigned = read_epoched(&value.assigned_partitions, value.member_epoch);
    member.revoking = read_epoched(&value.partitions_pending_revocation, value.member_epoch);
}

/// Kafka before 4.3 wrote no epochs for the partitions. The member's epoch is then used for all.
fn read_epoched(topics: &[TopicPartitions], member_epoch: i32) -> EpochedPartitions {
    let read = |topic: &TopicPartitions| {
        let epochs = topic
            .assignment_epochs
            .as_ref()
            .filter(|epochs| epochs.len() == topic.partitions.len());
        let epoch_of = |at: usize| epochs.map_or(member_epoch.max(0), |epochs| epochs[at]);
        let partitions: BTreeMap<i32, i32> = topic
            .partitions
            .iter()
            .enumerate()
            .map(|(at, partition)| (*partition, epoch_of(at)))
            .collect();
        (topic.topic_id, partitions)
    };
    let all = topics.iter().map(read);
    all.filter(|(_, partitions): &(Uuid, BTreeMap<i32, i32>)| !partitions.is_empty())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consumer::subscriptions::Subscriptions;

    fn offering(names: &[&'static str]) -> Subscription {
        let protocols = names.iter().map(|name| ClassicProtocol {
            name: (*name).into(),
            ..ClassicProtocol::default()
        });
        read_subscription(&ConsumerGroupMemberMetadataValue {
            classic_member_metadata: Some(ClassicMemberMetadata {
                session_timeout_ms: 10_000,
                supported_protocols: protocols.collect(),
            }),
            ..ConsumerGroupMemberMetadataValue::default()
        })
    }

    #[test]
    fn a_repeated_protocol_of_a_classic_member_counts_once() {
        let mut subscriptions = Subscriptions::default();
        subscriptions.add(&offering(&["range", "sticky", "range"]));
        assert!(subscriptions.is_offered_by_classic_members("range"));

        subscriptions.add(&offering(&["sticky"]));
        assert!(!subscriptions.is_offered_by_classic_members("range"));
        assert!(subscriptions.is_offered_by_classic_members("sticky"));
    }
}
