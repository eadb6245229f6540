//! Events in the metadata that a misfortune can wait for. The moments right after them are the fragile ones, and a
//! uniformly drawn time rarely hits those.

use klamm_metadata::partition::Partition;
use klamm_metadata::{MetadataImage, TopicIdPartition};

use crate::shape::node_of;

/// An event, and the node that the misfortune then hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trigger {
    /// The new leader.
    Election,
    /// The leader that is left with fewer followers.
    IsrShrinks,
    /// The follower that has joined.
    IsrGrows,
    /// The leader, when a reassignment begins or ends.
    Reassignment,
}

impl Trigger {
    pub(crate) const ALL: [Self; 4] = [
        Self::Election,
        Self::IsrShrinks,
        Self::IsrGrows,
        Self::Reassignment,
    ];

    /// Returns the node to hit, if the event lies between the two images.
    pub(crate) fn victim(self, before: &MetadataImage, after: &MetadataImage) -> Option<usize> {
        after.topics.iter().find_map(|topic| {
            topic.partitions().find_map(|(partition, now)| {
                let then = before.topics.partition(TopicIdPartition {
                    topic_id: topic.id,
                    partition,
                })?;
                node_of(self.broker(then, now)?)
            })
        })
    }

    fn broker(self, then: &Partition, now: &Partition) -> Option<i32> {
        match self {
            Self::Election => (now.leader != then.leader).then_some(now.leader),
            Self::IsrShrinks => (now.isr.len() < then.isr.len()).then_some(now.leader),
            Self::IsrGrows => now.isr.iter().copied().find(|id| !then.isr.contains(id)),
            Self::Reassignment => (now.replicas != then.replicas).then_some(now.leader),
        }
    }
}
