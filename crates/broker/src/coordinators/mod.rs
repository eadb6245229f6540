//! The coordinators that run on this broker, one machine for each partition of an internal topic that is led
//! here.
//!
//! To add one: implement [`machine::Machine`] for it, and give it a field in [`Machines`].

mod automatic_topics;
pub(crate) mod driver;
pub(crate) mod group_protocols;
pub(crate) mod group_settings;
pub(crate) mod groups;
pub(crate) mod machine;
mod outbound;
pub(crate) mod producer_id_takers;
pub(crate) mod producer_ids;
mod share_assignment;
pub(crate) mod share_groups;
pub(crate) mod share_state;
pub(crate) mod transactions;

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_config::BrokerConfig;
use klamm_metadata::{MetadataDelta, MetadataImage, Topic};
use klamm_protocol::Uuid;

use crate::environment::{Environment, TaskThread};
use crate::internal_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE, is_internal};
use crate::node::Node;
use crate::replicas::Replicas;
use crate::replicas::partition::Partition;
use groups::GroupCoordinator;
use outbound::Outbound;
use producer_id_takers::ProducerIdTakers;
use producer_ids::ProducerIds;
use share_state::ShareCoordinator;
use transactions::TransactionCoordinator;
use transactions::hold::CommitHold;

/// All coordinators of a broker.
pub(crate) struct Coordinators {
    replicas: Arc<Replicas>,
    machines: Machines,
    producer_ids: ProducerIds,
    producer_id_takers: ProducerIdTakers,
    commit_hold: CommitHold,
    outbound: Outbound,
}

/// The machines of the three internal topics.
pub(crate) struct Machines {
    groups: Arc<GroupCoordinator>,
    share_states: Arc<ShareCoordinator>,
    transactions: Arc<TransactionCoordinator>,
}

impl Coordinators {
    /// Returns coordinators that lead no partition yet.
    pub(crate) fn new(replicas: Arc<Replicas>) -> Self {
        let machines = Machines::new(replicas.node(), &replicas.node().config());
        Self {
            outbound: Outbound::new(&replicas),
            replicas,
            machines,
            producer_ids: ProducerIds::default(),
            producer_id_takers: ProducerIdTakers::default(),
            commit_hold: CommitHold::default(),
        }
    }

    pub(crate) fn node(&self) -> &Arc<Node> {
        self.replicas.node()
    }

    pub(crate) fn replicas(&self) -> &Arc<Replicas> {
        &self.replicas
    }

    pub(crate) fn producer_id_takers(&self) -> &ProducerIdTakers {
        &self.producer_id_takers
    }

    pub(crate) fn machines(&self) -> &Machines {
        &self.machines
    }

    pub(crate) fn groups(&self) -> &Arc<GroupCoordinator> {
        &self.machines.groups
    }

    /// The share coordinators that are here.
    pub(crate) fn share_states(&self) -> &Arc<ShareCoordinator> {
        &self.machines.share_states
    }

    pub(crate) fn transactions(&self) -> &Arc<TransactionCoordinator> {
        &self.machines.transactions
    }

    /// The partition of `__consumer_offsets` that a group belongs to.
    pub(crate) fn group_partition(&self, group_id: &str) -> i32 {
        self.machines
            .groups
            .partition_for(group_id, &self.node().image())
    }

    /// The partition of `__transaction_state` that a transactional id belongs to.
    pub(crate) fn transaction_partition(&self, transactional_id: &str) -> i32 {
        self.machines
            .transactions
            .partition_for(transactional_id, &self.node().image())
    }

    pub(crate) fn commit_hold(&self) -> &CommitHold {
        &self.commit_hold
    }

    /// Returns the supply of unused producer ids.
    pub(crate) fn producer_ids(&self) -> &ProducerIds {
        &self.producer_ids
    }
}

impl Machines {
    fn new(node: &Node, config: &BrokerConfig) -> Self {
        let environment = node.environment();
        let offsets_partitions = config.offsets_topic_num_partitions;
        let groups = GroupCoordinator::new(
            environment.clone(),
            group_settings::read(config),
            offsets_partitions,
        )
        .with_compression(group_settings::compression(
            "offsets.topic.compression.codec",
            config.offsets_topic_compression_codec,
        ));
        let share_states = ShareCoordinator::new(
            environment.clone(),
            group_settings::read_share_state(config),
            config.share_coordinator_state_topic_num_partitions,
        )
        .with_compression(group_settings::compression(
            "share.coordinator.state.topic.compression.codec",
            config.share_coordinator_state_topic_compression_codec,
        ));
        let transactions = TransactionCoordinator::new(
            environment.clone(),
            transactions::settings(config),
            config.transaction_state_log_num_partitions,
        );

        Self {
            groups: Arc::new(groups.with_events(node.events().clone())),
            share_states: Arc::new(share_states),
            transactions: Arc::new(transactions),
        }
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

    /// Tells the coordinators what the cluster's metadata is now. To be called before [`Machines::led`].
    pub(crate) fn follow_metadata(&self, image: &Arc<MetadataImage>, delta: &MetadataDelta) {
        self.groups.follow_metadata(image, delta);
        self.transactions.follow_metadata(image, delta);
    }

    /// Reports deleted topics, which may include internal ones. Must be called before
    /// [`Machines::led`], since a topic may have been created again under the same name at once.
    pub(crate) fn topics_deleted(&self, deleted: &BTreeMap<Uuid, Arc<Topic>>) {
        for topic in deleted.values().filter(|topic| is_internal(&topic.name)) {
            for (index, _) in topic.partitions() {
                self.lost(&topic.name, index);
            }
        }

        let gone: Vec<(Uuid, &str)> = deleted
            .values()
            .map(|topic| (topic.id, &*topic.name))
            .collect();
        if !gone.is_empty() {
            self.groups.topics_deleted(&gone);
            self.share_states.topics_deleted(&gone);
        }
    }

    /// While the broker is cut off, requests are refused as if it coordinated nothing.
    pub(crate) fn set_cut_off(&self, is_cut_off: bool) {
        self.groups.set_cut_off(is_cut_off);
        self.share_states.set_cut_off(is_cut_off);
        self.transactions.set_cut_off(is_cut_off);
    }

    /// Starts the tasks that run the machines' timers.
    pub(crate) fn start_timers(&self, environment: &Environment) {
        let groups = self.groups.clone();
        environment.spawn(TaskThread::Control, move || groups.run_timers());
        let share_states = self.share_states.clone();
        environment.spawn(TaskThread::Control, move || share_states.run_timers());
        let transactions = self.transactions.clone();
        environment.spawn(TaskThread::Control, move || transactions.run_timers());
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
        let topic = TopicRecord {
            name: CONSUMER_OFFSETS.into(),
            topic_id,
        };
        let state = PartitionRecord {
            partition_id: 0,
            topic_id,
            replicas: vec![1],
            ..Default::default()
        };
        let records = [
            MetadataRecord::Topic(topic),
            MetadataRecord::Partition(state),
        ];
        let image = MetadataImage::default()
            .apply(&records, Provenance::default())
            .unwrap()
            .0;
        let deleted = [(topic_id, image.topics.by_id(topic_id).unwrap().clone())].into();
        let groups = Arc::new(GroupCoordinator::new(
            environment(),
            GroupSettings::default(),
            1,
        ));
        let settings = TransactionSettings::default();
        let coordinators = Machines {
            groups: groups.clone(),
            share_states: Arc::new(ShareCoordinator::new(
                environment(),
                ShareStateSettings::default(),
                1,
            )),
            transactions: Arc::new(TransactionCoordinator::new(environment(), settings, 1)),
        };
        coordinators.led(partition(CONSUMER_OFFSETS));
        coordinators.topics_deleted(&deleted);
        coordinators.led(partition(CONSUMER_OFFSETS));
        assert!(
            groups.read(0, Shard::is_loading),
            "the shard of the new topic is there"
        );
        coordinators.topics_deleted(&deleted);
        assert!(!groups.read(0, Shard::is_loading));
    }
}
