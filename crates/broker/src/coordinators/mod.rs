//! The coordinators that run on this broker, one machine for each partition of an internal topic that is led
//! here.
//!
//! To add one: implement [`machine::Machine`] for it, and give it a field in [`Coordinators`].

pub(crate) mod driver;
pub(crate) mod group_protocols;
pub(crate) mod group_settings;
pub(crate) mod groups;
pub(crate) mod internal_topics;
pub(crate) mod machine;
pub(crate) mod producer_ids;
pub(crate) mod share_groups;
pub(crate) mod share_state;
pub(crate) mod transactions;

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_metadata::{MetadataDelta, MetadataImage, Topic};
use klamm_protocol::Uuid;

use crate::environment::{Environment, Place};
use crate::replicas::partition::Partition;
use groups::GroupCoordinator;
use internal_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use producer_ids::ProducerIds;
use share_state::ShareCoordinator;
use transactions::TransactionCoordinator;

/// All coordinators of a broker.
pub(crate) struct Coordinators {
    pub(crate) groups: Arc<GroupCoordinator>,
    pub(crate) share_states: Arc<ShareCoordinator>,
    pub(crate) transactions: Arc<TransactionCoordinator>,
    pub(crate) producer_ids: ProducerIds,
}

impl Coordinators {
    /// True if a coordinator replays the partitions of `topic`.
    pub(crate) fn coordinates(&self, topic: &str) -> bool {
        matches!(topic, CONSUMER_OFFSETS | SHARE_GROUP_STATE | TRANSACTION_STATE)
    }

    /// This broker leads a partition now. Partitions of ordinary topics concern no coordinator.
    pub(crate) fn led(&self, partition: Arc<Partition>) {
        match &**partition.topic() {
            CONSUMER_OFFSETS => self.groups.load(partition),
            SHARE_GROUP_STATE => self.share_states.load(partition),
            TRANSACTION_STATE => self.transactions.load(partition),
            _ => {}
        }
    }

    /// This broker no longer leads a partition.
    pub(crate) fn lost(&self, topic: &str, index: i32) {
        match topic {
            CONSUMER_OFFSETS => self.groups.unload(index),
            SHARE_GROUP_STATE => self.share_states.unload(index),
            TRANSACTION_STATE => self.transactions.unload(index),
            _ => {}
        }
    }

    /// Tells the coordinators what the cluster's metadata is now. To be called before [`Coordinators::led`].
    pub(crate) fn follow_metadata(&self, image: &Arc<MetadataImage>, delta: &MetadataDelta) {
        self.groups.follow_metadata(image, delta);
        self.transactions.follow_metadata(image, delta);
    }

    /// Topics are gone, internal ones perhaps among them. To be called before [`Coordinators::led`]: a topic
    /// may have been made anew under the same name at once.
    pub(crate) fn topics_deleted(&self, deleted: &BTreeMap<Uuid, Arc<Topic>>) {
        for topic in deleted.values().filter(|topic| self.coordinates(&topic.name)) {
            topic.partitions().for_each(|(index, _)| self.lost(&topic.name, index));
        }
        let gone: Vec<(Uuid, &str)> = deleted.values().map(|topic| (topic.id, &*topic.name)).collect();
        if !gone.is_empty() {
            self.groups.topics_deleted(&gone);
            self.share_states.topics_deleted(&gone);
        }
    }

    /// Starts the tasks that run the machines' timers.
    pub(crate) fn start_timers(&self, environment: &Environment) {
        let groups = self.groups.clone();
        environment.spawn(Place::Control, move || groups.run_timers());
        let share_states = self.share_states.clone();
        environment.spawn(Place::Control, move || share_states.run_timers());
        let transactions = self.transactions.clone();
        environment.spawn(Place::Control, move || transactions.run_timers());
    }
}

#[cfg(test)]
mod tests {
    use klamm_coordinator::{GroupSettings, Shard, ShareStateSettings, TransactionSettings};
    use klamm_metadata::{MetadataImage, MetadataRecord, Provenance};
    use klamm_protocol::messages::partition_record::PartitionRecord;
    use klamm_protocol::messages::topic_record::TopicRecord;

    use super::*;
    use crate::replicas::partition::tests::{environment, partition};

    /// Both may come in one delta, to a broker that was behind.
    #[test]
    fn an_offsets_topic_that_was_made_anew_at_once_is_coordinated() {
        let topic_id = Uuid::from_u128(1);
        let topic = TopicRecord { name: CONSUMER_OFFSETS.into(), topic_id };
        let state = PartitionRecord { partition_id: 0, topic_id, replicas: vec![1], ..Default::default() };
        let records = [MetadataRecord::Topic(topic), MetadataRecord::Partition(state)];
        let image = MetadataImage::default().apply(&records, Provenance::default()).unwrap().0;
        let deleted = [(topic_id, image.topics.by_id(topic_id).unwrap().clone())].into();
        let groups = Arc::new(GroupCoordinator::new(environment(), GroupSettings::default(), 1));
        let settings = TransactionSettings::default();
        let coordinators = Coordinators {
            groups: groups.clone(),
            share_states: Arc::new(ShareCoordinator::new(environment(), ShareStateSettings::default(), 1)),
            transactions: Arc::new(TransactionCoordinator::new(environment(), settings, 1)),
            producer_ids: ProducerIds::default(),
        };
        coordinators.led(partition(CONSUMER_OFFSETS));
        coordinators.topics_deleted(&deleted);
        coordinators.led(partition(CONSUMER_OFFSETS));
        assert!(groups.read(0, Shard::is_loading), "the shard of the new topic is there");
        coordinators.topics_deleted(&deleted);
        assert!(!groups.read(0, Shard::is_loading));
    }
}
