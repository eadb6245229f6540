//! Leads from a [`GroupMetadata`](crate::GroupMetadata) back to the consumer that has handed it out.
//!
//! `send_offsets_to_transaction` gets offsets by topic name, and only the consumer knows which topic had that name
//! when it read them.

use std::collections::BTreeMap;
use std::sync::Weak;

use super::offsets::GroupOffset;
use super::topic_ids::TopicIds;
use crate::TopicPartition;

/// A consumer, as its group metadata sees it.
pub(crate) trait TopicReader: Send + Sync {
    /// Returns the topics that these offsets were read from. There are none if it reads another cluster.
    fn topics_read(
        &self,
        cluster_id: &str,
        offsets: &BTreeMap<TopicPartition, GroupOffset>,
    ) -> TopicIds;
}

/// A consumer that may have been closed; by default there is none. All origins are equal, because they are no part of
/// an identity in a group.
#[derive(Debug, Clone, Default)]
pub(crate) struct Origin(Option<Weak<dyn TopicReader>>);

impl Origin {
    pub(crate) fn of(consumer: Weak<impl TopicReader + 'static>) -> Self {
        Self(Some(consumer))
    }

    /// Returns the topics that these offsets were read from. There are none if the consumer is closed, or reads
    /// another cluster.
    pub(crate) fn topics_read(
        &self,
        cluster_id: Option<&str>,
        offsets: &BTreeMap<TopicPartition, GroupOffset>,
    ) -> TopicIds {
        match (self.0.as_ref().and_then(Weak::upgrade), cluster_id) {
            (Some(consumer), Some(cluster_id)) => consumer.topics_read(cluster_id, offsets),
            _ => TopicIds::new(),
        }
    }
}

impl PartialEq for Origin {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Origin {}
