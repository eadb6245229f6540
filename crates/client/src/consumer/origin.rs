//! Leads from a [`GroupMetadata`](crate::GroupMetadata) back to the consumer that has handed it out.
//!
//! `send_offsets_to_transaction` gets offsets by topic name, and only the consumer knows which topic had that name
//! when it read them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use super::ConsumerShared;
use crate::TopicPartition;
use crate::group::offsets::GroupOffset;
use crate::group::topic_ids::TopicIds;

/// A consumer that may have been closed; by default there is none. All origins are equal, because they are no part of
/// an identity in a group.
#[derive(Debug, Clone, Default)]
pub(crate) struct Origin(Weak<ConsumerShared>);

impl Origin {
    pub(super) fn of(consumer: &Arc<ConsumerShared>) -> Self {
        Self(Arc::downgrade(consumer))
    }

    /// Returns the topics that these offsets were read from. There are none if the consumer is closed, or reads
    /// another cluster.
    pub(crate) fn topics_read(
        &self,
        cluster_id: Option<&str>,
        offsets: &BTreeMap<TopicPartition, GroupOffset>,
    ) -> TopicIds {
        if let Some(consumer) = self.0.upgrade()
            && cluster_id.is_some()
            && consumer.cluster.metadata().cluster_id.as_deref() == cluster_id
        {
            let state = consumer.state.lock();
            return state.positions.topics_of_deliveries(offsets);
        }
        TopicIds::new()
    }
}

impl PartialEq for Origin {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Origin {}
