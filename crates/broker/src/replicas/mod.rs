//! The replicas that this broker hosts: their metadata, partitions, replication and log directories.

pub(crate) mod apply_metadata;
pub(crate) mod catching_up;
mod cleaner;
pub(crate) mod directory_assignments;
pub(crate) mod fetch_queue;
mod find_partition;
pub(crate) mod log_maintenance;
pub(crate) mod offline_directories;
pub(crate) mod parking;
pub(crate) mod partition;
pub(crate) mod relay;
pub(crate) mod repair;
pub(crate) mod replica_move;
pub(crate) mod replication;
mod session_cache;
pub(crate) mod throttles;
pub(crate) mod traffic;
pub(crate) mod trash;

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use klamm_layout::store::RemoteStore;
use klamm_log::LogDirs;
use klamm_metadata::{MetadataDelta, MetadataImage};
use klamm_protocol::Uuid;
use klamm_replica::Position;

use self::directory_assignments::DirectoryAssignments;
use self::offline_directories::OfflineDirectories;
use self::parking::Parking;
use self::partition::{HostedTopics, Partition};
use self::relay::Relay;
use self::repair::Repairs;
use self::replica_move::Moves;
use self::replication::{Fetchers, IsrChanges};
use self::session_cache::SessionCache;
use self::throttles::Throttles;
use self::traffic::{ReplicaCounts, TopicTraffic};
use crate::controller::ControllerClient;
use crate::node::Node;
use crate::peers::Peers;

/// The replicas of a broker.
pub(crate) struct Replicas {
    node: Arc<Node>,
    controller_client: Arc<ControllerClient>,
    peers: Peers,
    hosted: ArcSwap<HostedTopics>,
    /// Held while the replicas are made to follow a new image.
    following: tokio::sync::Mutex<()>,
    log_dirs: Arc<LogDirs>,
    flush_queues: Arc<partition::FlushQueues>,
    parking: Parking,
    moves: Moves,
    repairs: Repairs,
    directory_assignments: DirectoryAssignments,
    isr_changes: IsrChanges,
    fetchers: Fetchers,
    throttles: Throttles,
    offline_directories: OfflineDirectories,
    start_from_tier: Option<StartFromTier>,
    relay: Option<Arc<Relay>>,
    moved_log_starts: log_maintenance::MovedLogStarts,
    topic_traffic: TopicTraffic,
    counts: ReplicaCounts,
}

/// Starts a follower behind a remote segment, when the offset that it asked for has left the leader's disk.
pub(crate) type StartFromTier = Box<dyn Fn(&Arc<Replicas>, Arc<Partition>, Position) + Send + Sync>;

/// The parts of a broker above its replicas, which follow the metadata in step with them.
pub(crate) trait Dependents: Send + Sync {
    /// The node has new settings.
    fn settings_changed(&self);

    /// Returns the offsets that the groups of this broker's coordinators have committed in these topics.
    fn committed_offsets(&self, topics: &[(Uuid, &str)]) -> trash::FormerOffsets;

    /// Requests are about to be answered from this image.
    fn image_is_coming(&self, image: &Arc<MetadataImage>);

    /// Requests are answered from this image now. Called before [`Dependents::led`].
    fn image_is_published(&self, image: &Arc<MetadataImage>, delta: &MetadataDelta);

    /// This broker has begun to lead a partition of an internal topic.
    fn led(&self, partition: &Arc<Partition>);

    /// This broker does not lead a partition, if it ever did.
    fn lost(&self, topic: &str, index: i32);
}

impl Replicas {
    /// Returns no replicas yet: they come with the metadata.
    pub(crate) fn new(
        controller_client: Arc<ControllerClient>,
        peers: Peers,
        log_dirs: Arc<LogDirs>,
        start_from_tier: Option<StartFromTier>,
        store: Option<Arc<dyn RemoteStore>>,
    ) -> Self {
        let node = controller_client.node().clone();
        let config = node.config();
        let sessions_max = config.max_incremental_fetch_session_cache_slots.max(0) as usize;
        // Until the cleaner has run, the metric of its idle time counts from the start.
        let cleaner_ran_ms = node.environment().clock.monotonic_ms().into();
        // The relay replicates to other racks through the object store, so it needs both a store and a rack.
        let relay = if node.rack().is_some() {
            store.map(|store| Arc::new(Relay::new(node.clone(), store)))
        } else {
            None
        };

        Self {
            node,
            controller_client,
            peers,
            hosted: ArcSwap::default(),
            following: tokio::sync::Mutex::default(),
            log_dirs,
            flush_queues: Arc::default(),
            parking: Parking::new(sessions_max),
            moves: Moves::default(),
            repairs: Repairs::default(),
            directory_assignments: DirectoryAssignments::default(),
            isr_changes: IsrChanges::default(),
            fetchers: Fetchers::default(),
            throttles: Throttles::new(&config),
            offline_directories: OfflineDirectories::default(),
            start_from_tier,
            relay,
            moved_log_starts: Default::default(),
            topic_traffic: TopicTraffic::default(),
            counts: ReplicaCounts {
                cleaner_ran_ms,
                ..ReplicaCounts::default()
            },
        }
    }

    pub(crate) fn node(&self) -> &Arc<Node> {
        &self.node
    }

    pub(crate) fn controller_client(&self) -> &Arc<ControllerClient> {
        &self.controller_client
    }

    /// Connections to the inter-broker listener of other nodes.
    pub(crate) fn peers(&self) -> &Peers {
        &self.peers
    }

    /// The partitions that are here.
    pub(crate) fn hosted(&self) -> Guard<Arc<HostedTopics>> {
        self.hosted.load()
    }

    /// Blocks new images while the guard lives, so that the folders of a new image are never
    /// compared with the image before it.
    pub(crate) async fn hold_metadata(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.following.lock().await
    }

    pub(crate) fn log_dirs(&self) -> &Arc<LogDirs> {
        &self.log_dirs
    }

    pub(crate) fn fetch_sessions(&self) -> &SessionCache<parking::Session> {
        self.parking.sessions()
    }

    pub(crate) fn parking(&self) -> &Parking {
        &self.parking
    }

    /// In-sync replicas on their way to the controller.
    pub(crate) fn isr_changes(&self) -> &IsrChanges {
        &self.isr_changes
    }

    /// Bounds on what is replicated.
    pub(crate) fn throttles(&self) -> &Throttles {
        &self.throttles
    }

    /// The fetchers of the partitions that this broker follows.
    fn fetchers(&self) -> &Fetchers {
        &self.fetchers
    }

    /// `None` unless the broker has a rack and a store.
    pub(crate) fn relay(&self) -> Option<&Arc<Relay>> {
        self.relay.as_ref()
    }

    pub(crate) fn repairs(&self) -> &Repairs {
        &self.repairs
    }

    pub(crate) fn offline_directories(&self) -> &OfflineDirectories {
        &self.offline_directories
    }

    pub(crate) fn topic_traffic(&self) -> &TopicTraffic {
        &self.topic_traffic
    }

    pub(crate) fn counts(&self) -> &ReplicaCounts {
        &self.counts
    }

    /// Reports a storage error that happened outside of a request. A directory whose disk is broken
    /// then goes offline.
    pub(crate) fn note_storage_error(&self, error: &klamm_log::StorageError) {
        if error.awaits_repair() {
            return tracing::debug!("{error}");
        }
        tracing::error!("{error}");
        self.log_dirs.suspects().note_error(error);
    }
}
