//! The state that all connections and tasks of a broker share.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use klamm_config::{BrokerConfig, Layers, Roles};
use klamm_log::LogDirs;
use klamm_metadata::MetadataImage;
use klamm_net::SocketBuffers;
use klamm_protocol::messages::CreateTopicsRequest;
use klamm_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use klamm_protocol::{ErrorCode, Uuid};
use klamm_replica::FetchSessions;
use klamm_replica::tier::METADATA_TOPIC;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};

use crate::connections::connection_count::ConnectionCount;
use crate::controller::ControllerHandle;
use crate::coordinators::Coordinators;
use crate::coordinators::groups::GroupCoordinator;
use crate::coordinators::internal_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use crate::coordinators::producer_ids::ProducerIds;
use crate::coordinators::share_state::ShareCoordinator;
use crate::coordinators::transactions::TransactionCoordinator;
use crate::environment::Environment;
use crate::limits::METADATA_WAIT_MS_MAX;
use crate::metrics::Metrics;
use crate::peers::Peers;
use crate::replicas::directory_assignments::DirectoryAssignments;
use crate::replicas::offline_directories::OfflineDirectories;
use crate::replicas::partition::HostedTopics;
use crate::replicas::replica_move::Moves;
use crate::replicas::replication::{Fetchers, IsrChanges, Parking};
use crate::replicas::share::SharedPartitions;
use crate::replicas::throttles::Throttles;
use crate::security::Security;
use crate::tier::{TierState, new_metadata_topic};

/// Topics that were not created, and why.
pub(crate) type Failures = Vec<(String, String)>;

/// The broker.
pub(crate) struct Broker {
    pub(crate) environment: Environment,
    pub(crate) node_id: i32,
    /// Drawn at each start.
    pub(crate) incarnation_id: Uuid,
    pub(crate) roles: Roles,
    /// The name of the listener by which controllers reach each other.
    pub(crate) controller_listener: String,
    pub(crate) cluster_id: String,
    pub(crate) layers: ArcSwap<Layers>,
    pub(crate) config: ArcSwap<BrokerConfig>,
    pub(crate) image: ArcSwap<MetadataImage>,
    /// Changes whenever `image` has.
    pub(crate) image_changes: watch::Sender<()>,
    pub(crate) hosted: ArcSwap<HostedTopics>,
    /// Held while the replicas here are made to follow a new image, so that nobody compares folders that are
    /// new by it with the image before it.
    pub(crate) following: tokio::sync::Mutex<()>,
    pub(crate) log_dirs: Arc<LogDirs>,
    pub(crate) coordinators: Coordinators,
    pub(crate) shared_partitions: Arc<SharedPartitions>,
    pub(crate) controller: ControllerHandle,
    pub(crate) peers: Peers,
    pub(crate) controllers: Peers,
    pub(crate) fetch_sessions: Mutex<FetchSessions>,
    pub(crate) parking: Parking,
    pub(crate) moves: Moves,
    pub(crate) directory_assignments: DirectoryAssignments,
    pub(crate) isr_changes: IsrChanges,
    pub(crate) fetchers: Fetchers,
    pub(crate) throttles: Throttles,
    pub(crate) tier: Option<Arc<TierState>>,
    pub(crate) connections: ConnectionCount,
    pub(crate) security: Security,
    pub(crate) metrics: Metrics,
    pub(crate) epoch: AtomicI64,
    /// Wakes the task that heartbeats before its time.
    pub(crate) heartbeat_due: Notify,
    pub(crate) offline_directories: OfflineDirectories,
    pub(crate) stopping: watch::Sender<bool>,
}

impl Broker {
    pub(crate) fn environment(&self) -> &Environment {
        &self.environment
    }

    /// The name of the listener by which controllers reach each other.
    pub(crate) fn controller_listener(&self) -> &str {
        &self.controller_listener
    }

    pub(crate) fn node_id(&self) -> i32 {
        self.node_id
    }

    /// The offset at which this broker registered, −1 before that.
    pub(crate) fn epoch(&self) -> i64 {
        self.epoch.load(Ordering::Relaxed)
    }

    pub(crate) fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The settings in force.
    pub(crate) fn config(&self) -> Guard<Arc<BrokerConfig>> {
        self.config.load()
    }

    /// Where each setting comes from.
    pub(crate) fn layers(&self) -> Guard<Arc<Layers>> {
        self.layers.load()
    }

    /// The cluster's metadata as this broker knows it.
    pub(crate) fn image(&self) -> Guard<Arc<MetadataImage>> {
        self.image.load()
    }

    /// Makes `image` the one that requests are answered from.
    pub(crate) fn publish_image(&self, image: Arc<MetadataImage>) {
        self.security.follow(&image);
        self.image.store(image);
        self.image_changes.send_replace(());
    }

    /// The partitions that are here.
    pub(crate) fn hosted(&self) -> Guard<Arc<HostedTopics>> {
        self.hosted.load()
    }

    pub(crate) fn log_dirs(&self) -> &Arc<LogDirs> {
        &self.log_dirs
    }

    /// The partition of `__consumer_offsets` that a group belongs to.
    pub(crate) fn group_partition(&self, group_id: &str) -> i32 {
        self.coordinators.groups.partition_for(group_id, &self.image())
    }

    /// The partition of `__transaction_state` that a transactional id belongs to.
    pub(crate) fn transaction_partition(&self, transactional_id: &str) -> i32 {
        self.coordinators.transactions.partition_for(transactional_id, &self.image())
    }

    pub(crate) fn transactions(&self) -> &Arc<TransactionCoordinator> {
        &self.coordinators.transactions
    }

    /// Producer ids that nobody has.
    pub(crate) fn producer_ids(&self) -> &ProducerIds {
        &self.coordinators.producer_ids
    }

    /// Where another broker listens for brokers. `None` while it is fenced.
    pub(crate) fn peer_address(&self, broker_id: i32) -> Option<(String, u16)> {
        let image = self.image();
        let broker = image.cluster.broker(broker_id).filter(|broker| !broker.fenced)?;
        let endpoint = broker.endpoint(self.fetchers.listener())?;
        Some((endpoint.host.clone(), endpoint.port))
    }

    /// How long to wait for another broker's answer to one request.
    pub(crate) fn request_timeout(&self) -> Duration {
        Duration::from_millis(self.config().request_timeout_ms.max(1) as u64)
    }

    pub(crate) fn coordinators(&self) -> &Coordinators {
        &self.coordinators
    }

    pub(crate) fn groups(&self) -> &Arc<GroupCoordinator> {
        &self.coordinators.groups
    }

    /// The share coordinators that are here.
    pub(crate) fn share_states(&self) -> &Arc<ShareCoordinator> {
        &self.coordinators.share_states
    }

    /// What share groups have of the partitions that are led here.
    pub(crate) fn shared_partitions(&self) -> &Arc<SharedPartitions> {
        &self.shared_partitions
    }

    pub(crate) fn controller(&self) -> &ControllerHandle {
        &self.controller
    }

    /// How long to wait for the controller's answer to one request.
    pub(crate) fn controller_timeout(&self) -> Duration {
        Duration::from_millis(self.config().controller_socket_timeout_ms.max(1) as u64)
    }

    /// Connections to the controllers' listener of other nodes.
    pub(crate) fn controllers(&self) -> &Peers {
        &self.controllers
    }

    /// Connections to the inter-broker listener of other nodes.
    pub(crate) fn peers(&self) -> &Peers {
        &self.peers
    }

    pub(crate) fn fetch_sessions(&self) -> MutexGuard<'_, FetchSessions> {
        self.fetch_sessions.lock()
    }

    /// In-sync replicas on their way to the controller.
    pub(crate) fn isr_changes(&self) -> &IsrChanges {
        &self.isr_changes
    }

    /// What fetches from the leaders of partitions that are followed here.
    pub(crate) fn fetchers(&self) -> &Fetchers {
        &self.fetchers
    }

    /// Bounds on what is replicated.
    pub(crate) fn throttles(&self) -> &Throttles {
        &self.throttles
    }

    pub(crate) fn connections(&self) -> &ConnectionCount {
        &self.connections
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// The sizes of sockets' buffers, where the settings name them. Kafka's default, 100 KiB, is not applied:
    /// the kernel does better when it is left alone.
    pub(crate) fn socket_buffers(&self) -> SocketBuffers {
        let (layers, config) = (self.layers(), self.config());
        let named = |name, bytes: i32| layers.text(name).and_then(|_| usize::try_from(bytes).ok());
        SocketBuffers {
            send: named("socket.send.buffer.bytes", config.socket_send_buffer_bytes),
            receive: named("socket.receive.buffer.bytes", config.socket_receive_buffer_bytes),
        }
    }

    /// Becomes true when the broker stops.
    pub(crate) fn stopping(&self) -> watch::Receiver<bool> {
        self.stopping.subscribe()
    }

    pub(crate) fn random_u128(&self) -> u128 {
        self.environment.random.next_u128()
    }

    pub(crate) fn random_u32(&self) -> u32 {
        self.random_u128() as u32
    }

    /// Reports what the disk refused outside of a request. A directory whose disk is broken goes offline by
    /// it.
    pub(crate) fn note_storage_error(&self, error: &klamm_log::StorageError) {
        tracing::error!("{error}");
        self.log_dirs.note_error(error);
    }

    /// Creates topics with the defaults that the settings give. Returns why others were not created, which is
    /// also logged.
    pub(crate) async fn create_topics_automatically(&self, names: Vec<String>) -> Failures {
        self.create_topics(names.into_iter().map(|name| self.automatic_topic(name)).collect()).await
    }

    /// Creates a topic that takes the dead letters of share groups.
    pub(crate) async fn create_dead_letter_topic(&self, name: &str) {
        let configs = vec![
            setting("errors.deadletterqueue.group.enable", true),
            setting("message.timestamp.type", "CreateTime"),
        ];
        self.create_topics(vec![topic(name.to_owned(), -1, -1, configs)]).await;
    }

    /// Creates topics that a client needs without having asked for them. Says which could not be.
    pub(crate) async fn create_topics(&self, topics: Vec<CreatableTopic<'static>>) -> Failures {
        let request = CreateTopicsRequest { topics, timeout_ms: i32::MAX, ..CreateTopicsRequest::default() };
        let names: Vec<String> = request.topics.iter().map(|topic| topic.name.to_string()).collect();
        let asked = self.ask_controller(request, self.controller_timeout()).await;
        let response = match asked {
            Ok(response) => response,
            Err(error) => {
                let reason = error.to_string();
                names
                    .iter()
                    .for_each(|name| tracing::warn!("topic {name} was not created automatically: {reason}"));
                return names.into_iter().map(|name| (name, reason.clone())).collect();
            }
        };
        let failed = response.topics.iter().filter(|topic| topic.error_code.is_error());
        // Another request may have been faster.
        let failed = failed.filter(|topic| topic.error_code != ErrorCode::TOPIC_ALREADY_EXISTS);
        let failures: Failures = failed
            .map(|topic| {
                let message = topic.error_message.as_deref().unwrap_or_default();
                (topic.name.to_string(), format!("{}: {message}", topic.error_code))
            })
            .collect();
        for (name, reason) in &failures {
            tracing::warn!("topic {name} was not created automatically: {reason}");
        }
        let created = response.topics.iter().filter(|topic| !topic.error_code.is_error());
        let created: Vec<_> = created.map(|topic| &*topic.name).collect();
        self.wait_for_image(|image| created.iter().all(|name| image.topics.by_name(name).is_some())).await;
        failures
    }

    /// Waits until the metadata here is what was asked for, as it soon is where the controller that changed
    /// it is another node's.
    async fn wait_for_image(&self, is_awaited: impl Fn(&MetadataImage) -> bool) {
        let mut changes = self.image_changes.subscribe();
        let awaited = async {
            while !is_awaited(&self.image()) {
                if changes.changed().await.is_err() {
                    return;
                }
            }
        };
        let _ = tokio::time::timeout(Duration::from_millis(METADATA_WAIT_MS_MAX), awaited).await;
    }

    fn automatic_topic(&self, name: String) -> CreatableTopic<'static> {
        let config = self.config();
        match name.as_str() {
            CONSUMER_OFFSETS => topic(
                name,
                config.offsets_topic_num_partitions,
                config.offsets_topic_replication_factor,
                vec![
                    setting("cleanup.policy", "compact"),
                    setting("compression.type", "producer"),
                    setting("segment.bytes", config.offsets_topic_segment_bytes),
                ],
            ),
            SHARE_GROUP_STATE => topic(
                name,
                config.share_coordinator_state_topic_num_partitions,
                config.share_coordinator_state_topic_replication_factor,
                vec![
                    setting("cleanup.policy", "delete"),
                    setting("compression.type", "producer"),
                    setting("segment.bytes", config.share_coordinator_state_topic_segment_bytes),
                    setting("min.insync.replicas", config.share_coordinator_state_topic_min_isr),
                    setting("retention.ms", -1),
                ],
            ),
            METADATA_TOPIC => new_metadata_topic(&klamm_config::RemoteConfig::new(&self.layers())),
            TRANSACTION_STATE => topic(
                name,
                config.transaction_state_log_num_partitions,
                config.transaction_state_log_replication_factor,
                vec![
                    setting("cleanup.policy", "compact"),
                    setting("compression.type", "uncompressed"),
                    setting("min.insync.replicas", config.transaction_state_log_min_isr),
                    setting("segment.bytes", config.transaction_state_log_segment_bytes),
                    setting("unclean.leader.election.enable", false),
                ],
            ),
            _ => {
                // What this broker's file does not say is for the controller's.
                let is_set = |setting| self.layers().text(setting).is_some();
                let partitions = if is_set("num.partitions") { config.num_partitions } else { -1 };
                let replicas =
                    if is_set("default.replication.factor") { config.default_replication_factor } else { -1 };
                topic(name, partitions, i16::try_from(replicas).unwrap_or(i16::MAX), Vec::new())
            }
        }
    }
}

/// −1 stands for what the settings give.
fn topic(
    name: String,
    num_partitions: i32,
    replication_factor: i16,
    configs: Vec<CreatableTopicConfig<'static>>,
) -> CreatableTopic<'static> {
    let name = name.into();
    CreatableTopic { name, num_partitions, replication_factor, configs, ..CreatableTopic::default() }
}

fn setting(name: &'static str, value: impl ToString) -> CreatableTopicConfig<'static> {
    CreatableTopicConfig { name: name.into(), value: Some(value.to_string().into()) }
}
