//! The replica in the client's rack, for tools that choose the broker of each Fetch themselves.

use crate::{Admin, TopicPartition};

/// A broker in the rack that `client.rack` names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Nearby {
    /// Its id.
    pub broker_id: i32,
    /// The rack.
    pub rack: String,
}

/// Returns an in-sync replica in the client's rack, by the client's latest metadata; the leader if it is there.
///
/// Brokers answer a consumer's Fetch from any replica. A follower learns of commits after its leader, so its high
/// watermark does not tell the partition's end.
pub fn nearby_replica(admin: &Admin, name: &TopicPartition) -> Option<Nearby> {
    let rack = admin.cluster.config().rack()?;
    let metadata = admin.cluster.metadata();
    let partition = metadata.partition(&name.topic, name.partition)?;

    let is_here = |id: &i32| {
        metadata
            .brokers
            .get(id)
            .is_some_and(|broker| broker.rack.as_deref() == Some(rack))
    };
    let lowest_follower = || partition.isr.iter().copied().filter(is_here).min();
    let broker_id = partition.leader.filter(is_here).or_else(lowest_follower)?;
    Some(Nearby {
        broker_id,
        rack: rack.to_owned(),
    })
}
