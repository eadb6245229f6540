//! The parts of a broker, put together. Only requests, their handlers, connections and the server see all of
//! them; each part sees those below it.

use std::convert::Infallible;
use std::ops::Deref;
use std::sync::Arc;

use klamm_config::RemoteConfig;
use klamm_log::LogDirs;
use klamm_metadata::{MetadataDelta, MetadataImage};
use klamm_protocol::Uuid;

use crate::connection_count::ConnectionCount;
use crate::controller::{ControllerClient, ControllerHandle};
use crate::coordinators::Coordinators;
use crate::coordinators::transactions::markers;
use crate::metrics::Metrics;
use crate::node::Node;
use crate::peers::Peers;
use crate::replicas::partition::Partition;
use crate::replicas::trash::FormerOffsets;
use crate::replicas::{Dependents, Replicas};
use crate::security::Security;
use crate::share::SharedPartitions;
use crate::tier::{Tier, TierState};
use crate::validation::Validation;

/// A [`Node`] with all its parts.
pub(crate) struct Broker {
    node: Arc<Node>,
    controller_client: Arc<ControllerClient>,
    replicas: Arc<Replicas>,
    tier: Option<Tier>,
    validation: Arc<Validation>,
    coordinators: Arc<Coordinators>,
    shared_partitions: Arc<SharedPartitions>,
    security: Arc<Security>,
    connections: Arc<ConnectionCount>,
    metrics: Arc<Metrics>,
}

impl Broker {
    /// Builds the parts from the bottom up. `tier` is the state of tiered storage, if that is enabled.
    pub(crate) fn new(
        node: Arc<Node>,
        security: Security,
        controller: ControllerHandle,
        log_dirs: Arc<LogDirs>,
        tier: Option<Arc<TierState>>,
    ) -> Self {
        // `Peers` sends requests to other nodes, with this node's id as the client id.
        let peers = |dialer| {
            Peers::new(
                node.environment().clone(),
                dialer,
                node.node_id().to_string(),
            )
        };
        let brokers = peers(security.transport().to_brokers.clone());
        let controllers = peers(security.transport().to_controllers.clone());
        let heartbeats = peers(security.transport().to_controllers.clone());
        let controller_client = Arc::new(ControllerClient::new(
            node.clone(),
            controller,
            controllers,
            heartbeats,
        ));

        // A follower calls this when its leader has the wanted offset only in tiered storage.
        let start_from_tier = tier.clone().map(TierState::follower_start);
        let store = tier.as_ref().map(|tier| tier.store().clone());
        let replicas = Arc::new(Replicas::new(
            controller_client.clone(),
            brokers,
            log_dirs,
            start_from_tier,
            store,
        ));
        let tier = tier.map(|state| Tier::new(replicas.clone(), state));

        let coordinators = Arc::new(Coordinators::new(replicas.clone()));
        let shared_partitions = Arc::new(SharedPartitions::new(coordinators.clone(), tier.clone()));
        let connections = Arc::new(ConnectionCount::default());
        let security = Arc::new(security);

        let metrics = Metrics::new(
            coordinators.clone(),
            shared_partitions.clone(),
            tier.clone(),
            connections.clone(),
            security.clone(),
        );
        let metrics = Arc::new(metrics);

        Self {
            validation: Arc::new(Validation::new(node.clone())),
            node,
            controller_client,
            replicas,
            tier,
            coordinators,
            shared_partitions,
            security,
            connections,
            metrics,
        }
    }

    /// This node's own replica of the metadata log, and its controller.
    pub(crate) fn controller(&self) -> &ControllerHandle {
        self.controller_client.handle()
    }

    pub(crate) fn controller_client(&self) -> &Arc<ControllerClient> {
        &self.controller_client
    }

    pub(crate) fn replicas(&self) -> &Arc<Replicas> {
        &self.replicas
    }

    /// `None` without `remote.log.storage.system.enable`.
    pub(crate) fn tier(&self) -> Option<&Tier> {
        self.tier.as_ref()
    }

    pub(crate) fn validation(&self) -> &Arc<Validation> {
        &self.validation
    }

    pub(crate) fn coordinators(&self) -> &Arc<Coordinators> {
        &self.coordinators
    }

    /// Returns the share partitions of the partitions that this broker leads.
    pub(crate) fn shared_partitions(&self) -> &Arc<SharedPartitions> {
        &self.shared_partitions
    }

    pub(crate) fn security(&self) -> &Arc<Security> {
        &self.security
    }

    pub(crate) fn connections(&self) -> &ConnectionCount {
        &self.connections
    }

    pub(crate) fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }
}

impl Deref for Broker {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.node
    }
}

impl Dependents for Broker {
    fn settings_changed(&self) {
        if let Some(tier) = &self.tier {
            tier.state().configure(RemoteConfig::new(&self.layers()));
        }
        self.security.transport().settings_changed();
        self.connections.look_again();
    }

    fn committed_offsets(&self, topics: &[(Uuid, &str)]) -> FormerOffsets {
        let groups = self.coordinators.groups();
        let Ok(of_shards) = groups.read_all(|shard| Ok::<_, Infallible>(shard.offsets_in(topics)));

        let mut by_topic = FormerOffsets::new();
        for (topic_id, offset) in of_shards.into_iter().flatten() {
            by_topic.entry(topic_id).or_default().push(offset);
        }
        by_topic
    }

    fn image_is_coming(&self, image: &Arc<MetadataImage>) {
        self.security.follow(image);
    }

    fn image_is_published(&self, image: &Arc<MetadataImage>, delta: &MetadataDelta) {
        self.coordinators.machines().follow_metadata(image, delta);
        self.coordinators
            .machines()
            .topics_deleted(&delta.deleted_topics);
    }

    fn led(&self, partition: &Arc<Partition>) {
        self.coordinators.machines().led(partition.clone());
        markers::send_for(&self.coordinators, partition);
    }

    fn lost(&self, topic: &str, index: i32) {
        self.coordinators.machines().lost(topic, index);
    }
}
