//! The messages that members of classic consumer groups exchange through the coordinator, which
//! sometimes has to read them. Each is an int16 version, then the fields of that version.

use std::collections::BTreeMap;

use klamm_protocol::messages::consumer_protocol_assignment::TopicPartition;
use klamm_protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use klamm_protocol::{Decode, Encode, Reader, Uuid, Writer};

use crate::assignor::Partitions;
use crate::cluster::ClusterView;

/// The newest version of both messages; newer ones only add fields at the end.
const VERSION_MAX: i16 = 3;

/// The version and the fields of a message, if it is one.
fn split(message: &[u8]) -> Option<(i16, &[u8])> {
    let (version, fields) = message.split_first_chunk::<2>()?;
    let version = i16::from_be_bytes(*version);
    (version >= 0).then_some((version.min(VERSION_MAX), fields))
}

/// The version that a member wrote its subscription in.
pub(crate) fn version(subscription: &[u8]) -> Option<i16> {
    split(subscription).map(|(version, _)| version)
}

pub(crate) fn read_subscription(message: &[u8]) -> Option<ConsumerProtocolSubscription<'_>> {
    let (version, fields) = split(message)?;
    ConsumerProtocolSubscription::decode(&mut Reader::new(fields), version).ok()
}

pub(crate) fn read_assignment(message: &[u8]) -> Option<ConsumerProtocolAssignment<'_>> {
    let (version, fields) = split(message)?;
    ConsumerProtocolAssignment::decode(&mut Reader::new(fields), version).ok()
}

/// An assignment for a member that wrote its subscription in `version`. Topics that are gone are left out.
pub(crate) fn write_assignment(
    assigned: &Partitions,
    version: i16,
    cluster: &ClusterView,
) -> Vec<u8> {
    let names: BTreeMap<&str, Vec<i32>> = assigned
        .iter()
        .filter_map(|(id, indexes)| {
            Some((
                &*cluster.topic_by_id(*id)?.name,
                indexes.iter().copied().collect(),
            ))
        })
        .collect();

    let topics = names.into_iter().map(|(topic, partitions)| TopicPartition {
        topic: topic.into(),
        partitions,
    });
    let assignment = ConsumerProtocolAssignment {
        assigned_partitions: topics.collect(),
        user_data: None,
    };

    let mut writer = Writer::new();
    writer.i16(version);
    // Encoding fails only for a length that the format cannot hold, and topic names are far shorter.
    if assignment.encode(&mut writer, version).is_err() {
        return Vec::new();
    }
    writer.into_bytes()
}

/// Returns the partitions that a member reported as owned when it joined.
pub(crate) fn owned_partitions(
    subscription: &ConsumerProtocolSubscription<'_>,
    cluster: &ClusterView,
) -> Partitions {
    let owned = subscription.owned_partitions.iter();
    by_id(
        owned.map(|topic| (&*topic.topic, &*topic.partitions)),
        cluster,
    )
}

/// Partitions that a member names by topic, by the topics' ids. Topics that do not exist are left out.
pub(crate) fn by_id<'t>(
    topics: impl Iterator<Item = (&'t str, &'t [i32])>,
    cluster: &ClusterView,
) -> Partitions {
    let mut partitions = Partitions::new();
    for (name, indexes) in topics.filter(|(_, indexes)| !indexes.is_empty()) {
        if let Some(topic) = cluster.topic(name) {
            let id: Uuid = topic.id;
            partitions.entry(id).or_default().extend(indexes);
        }
    }
    partitions
}
