//! Tells a transactional producer which topics the offsets that it commits belong to.

use std::collections::BTreeMap;

use super::ConsumerShared;
use crate::TopicPartition;
use crate::group::offsets::GroupOffset;
use crate::group::origin::TopicReader;
use crate::group::topic_ids::TopicIds;

impl TopicReader for ConsumerShared {
    fn topics_read(
        &self,
        cluster_id: &str,
        offsets: &BTreeMap<TopicPartition, GroupOffset>,
    ) -> TopicIds {
        if self.cluster.metadata().cluster_id.as_deref() != Some(cluster_id) {
            return TopicIds::new();
        }
        self.state.lock().positions.topics_of_deliveries(offsets)
    }
}
