//! The state that every part of a node reads: its environment, identity, settings and the cluster's metadata.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use klamm_config::{BrokerConfig, Layers, NodeConfig, Roles};
use klamm_metadata::MetadataImage;
use klamm_net::SocketBuffers;
use klamm_protocol::Uuid;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use crate::balancer_status::BalancerStatus;
use crate::condition::Condition;
use crate::encoded_topics::TopicEncodings;
use crate::environment::{Environment, random_uuid};
use crate::events::{Event, Events};
use crate::faults::Faults;
use crate::limits::METADATA_WAIT_MS_MAX;
use crate::memory_budget::MemoryBudget;
use crate::open_connections::OpenConnections;

/// The rack of the other end of some traffic, compared with this node's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Distance {
    SameRack,
    OtherRack,
    Unknown,
}

/// A broker, a controller, or both.
pub(crate) struct Node {
    environment: Environment,
    node_id: i32,
    incarnation_id: Uuid,
    roles: Roles,
    rack: Option<String>,
    controller_listener: String,
    inter_broker_listener: String,
    cluster_id: String,
    layers: ArcSwap<Layers>,
    config: ArcSwap<BrokerConfig>,
    image: ArcSwap<MetadataImage>,
    topic_encodings: TopicEncodings,
    image_changes: watch::Sender<()>,
    epoch: AtomicI64,
    heartbeat_due: Notify,
    stopping: watch::Sender<bool>,
    is_cut_off: AtomicBool,
    cut_off_at_ms: AtomicI64,
    hang_ups: watch::Sender<()>,
    condition: Condition,
    events: Arc<Events>,
    open_connections: OpenConnections,
    memory_budget: MemoryBudget,
    /// `None` unless a balancer runs beside this broker.
    balancer: Mutex<Option<BalancerStatus>>,
    /// Empty unless the node was started for a test with faults.
    faults: OnceLock<Arc<dyn Faults>>,
}

impl Node {
    /// Returns a node that has no metadata yet and is not registered.
    pub(crate) fn new(
        environment: Environment,
        node: &NodeConfig,
        cluster_id: String,
        layers: Layers,
        config: BrokerConfig,
    ) -> Self {
        let condition = Condition::new(environment.executors.workers());
        let memory_budget = MemoryBudget::new(
            config.queued_max_request_bytes,
            environment.executors.memory_limit(),
        );
        Self {
            incarnation_id: random_uuid(&environment),
            environment,
            node_id: node.node_id,
            roles: node.roles,
            rack: node.rack.clone(),
            // A node dials controllers by the first name in `controller.listener.names`.
            controller_listener: node
                .controller_listener_names
                .first()
                .cloned()
                .unwrap_or_default(),
            inter_broker_listener: node.inter_broker_listener.clone(),
            cluster_id,
            layers: ArcSwap::from_pointee(layers),
            config: ArcSwap::from_pointee(config),
            image: ArcSwap::default(),
            image_changes: watch::Sender::new(()),
            epoch: AtomicI64::new(-1),
            heartbeat_due: Notify::new(),
            stopping: watch::Sender::new(false),
            topic_encodings: TopicEncodings::default(),
            is_cut_off: AtomicBool::new(false),
            cut_off_at_ms: AtomicI64::new(0),
            hang_ups: watch::Sender::new(()),
            condition,
            events: Arc::default(),
            open_connections: OpenConnections::default(),
            memory_budget,
            balancer: Mutex::default(),
            faults: OnceLock::new(),
        }
    }

    pub(crate) fn environment(&self) -> &Environment {
        &self.environment
    }

    pub(crate) fn node_id(&self) -> i32 {
        self.node_id
    }

    pub(crate) fn memory_budget(&self) -> &MemoryBudget {
        &self.memory_budget
    }

    pub(crate) fn balancer(&self) -> &Mutex<Option<BalancerStatus>> {
        &self.balancer
    }

    pub(crate) fn faults(&self) -> Option<&dyn Faults> {
        self.faults.get().map(|faults| &**faults)
    }

    /// Only the first call counts.
    pub(crate) fn set_faults(&self, faults: Arc<dyn Faults>) {
        self.faults.get_or_init(|| faults);
    }

    /// Whether this is the one broker that balances: the active controller, or the serving broker with the lowest id
    /// if the controller is no serving broker.
    pub(crate) fn is_in_charge_of_balance(&self, controller_id: i32) -> bool {
        let image = self.image();
        let serving = image
            .cluster
            .brokers()
            .filter(|broker| broker.is_active())
            .map(|broker| broker.id);
        !self.is_cut_off()
            && controller_id >= 0
            && serving.min_by_key(|&id| (id != controller_id, id)) == Some(self.node_id)
    }

    /// Returns the id of this run of the node, which is random at each start.
    pub(crate) fn incarnation_id(&self) -> Uuid {
        self.incarnation_id
    }

    /// Returns `broker.rack`.
    pub(crate) fn rack(&self) -> Option<&str> {
        self.rack.as_deref()
    }

    /// Returns how far a rack is from this node's.
    pub(crate) fn distance_to_rack(&self, rack: Option<&str>) -> Distance {
        match self.rack().zip(rack) {
            Some((own, other)) if own == other => Distance::SameRack,
            Some(_) => Distance::OtherRack,
            None => Distance::Unknown,
        }
    }

    pub(crate) fn distance_to_broker(&self, image: &MetadataImage, broker_id: i32) -> Distance {
        self.distance_to_rack(
            image
                .cluster
                .broker(broker_id)
                .and_then(|broker| broker.rack.as_deref()),
        )
    }

    /// Returns how far a client is: by the rack that it has named, or else by `klamm.rack.subnets`.
    pub(crate) fn distance_to_client(&self, address: SocketAddr, named_rack: &str) -> Distance {
        match named_rack {
            _ if self.rack.is_none() => Distance::Unknown,
            "" => self.distance_to_rack(self.config().rack_of(address.ip())),
            rack => self.distance_to_rack(Some(rack)),
        }
    }

    pub(crate) fn roles(&self) -> Roles {
        self.roles
    }

    /// The name of the listener by which controllers reach each other.
    pub(crate) fn controller_listener(&self) -> &str {
        &self.controller_listener
    }

    /// The name of the listener by which brokers reach each other.
    pub(crate) fn inter_broker_listener(&self) -> &str {
        &self.inter_broker_listener
    }

    pub(crate) fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The offset at which this broker registered, −1 before that.
    pub(crate) fn epoch(&self) -> i64 {
        self.epoch.load(Ordering::Relaxed)
    }

    pub(crate) fn set_epoch(&self, epoch: i64) {
        self.epoch.store(epoch, Ordering::Relaxed);
    }

    /// The settings in force.
    pub(crate) fn config(&self) -> Guard<Arc<BrokerConfig>> {
        self.config.load()
    }

    /// Returns the configuration layers, which give the source of each setting.
    pub(crate) fn layers(&self) -> Guard<Arc<Layers>> {
        self.layers.load()
    }

    pub(crate) fn set_config(&self, config: BrokerConfig) {
        self.config.store(Arc::new(config));
    }

    pub(crate) fn set_layers(&self, layers: Layers) {
        self.layers.store(Arc::new(layers));
    }

    /// The cluster's metadata as this broker knows it.
    pub(crate) fn image(&self) -> Guard<Arc<MetadataImage>> {
        self.image.load()
    }

    pub(crate) fn topic_encodings(&self) -> &TopicEncodings {
        &self.topic_encodings
    }

    /// Makes `image` the one that requests are answered from.
    pub(crate) fn publish_image(&self, image: Arc<MetadataImage>) {
        self.image.store(image);
        self.image_changes.send_replace(());
    }

    /// Changes whenever the image has.
    pub(crate) fn image_changes(&self) -> watch::Receiver<()> {
        self.image_changes.subscribe()
    }

    /// Waits until the local metadata satisfies `is_awaited`, for a bounded time. A change by
    /// another node's controller arrives a moment later.
    pub(crate) async fn wait_for_image(&self, is_awaited: impl Fn(&MetadataImage) -> bool) {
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

    /// Returns another broker's inter-broker address. `None` while it is fenced.
    pub(crate) fn peer_address(&self, broker_id: i32) -> Option<(String, u16)> {
        let image = self.image();
        let broker = image
            .cluster
            .broker(broker_id)
            .filter(|broker| !broker.fenced)?;
        let endpoint = broker.endpoint(&self.inter_broker_listener)?;
        Some((endpoint.host.clone(), endpoint.port))
    }

    /// How long to wait for another broker's answer to one request.
    pub(crate) fn request_timeout(&self) -> Duration {
        Duration::from_millis(self.config().request_timeout_ms.max(1) as u64)
    }

    /// How long to wait for the controller's answer to one request.
    pub(crate) fn controller_timeout(&self) -> Duration {
        Duration::from_millis(self.config().controller_socket_timeout_ms.max(1) as u64)
    }

    /// Returns the socket buffer sizes that are set explicitly. Kafka's default, 100 KiB, is not
    /// applied, since the kernel's own tuning does better.
    pub(crate) fn socket_buffers(&self) -> SocketBuffers {
        let layers = self.layers();
        let config = self.config();
        let named = |name, bytes: i32| layers.text(name).and_then(|_| usize::try_from(bytes).ok());
        SocketBuffers {
            send: named("socket.send.buffer.bytes", config.socket_send_buffer_bytes),
            receive: named(
                "socket.receive.buffer.bytes",
                config.socket_receive_buffer_bytes,
            ),
        }
    }

    /// Sends the next heartbeat before its time.
    pub(crate) fn heartbeat_soon(&self) {
        self.heartbeat_due.notify_one();
    }

    /// Waits for [`Node::heartbeat_soon`].
    pub(crate) async fn heartbeat_due(&self) {
        self.heartbeat_due.notified().await;
    }

    /// Becomes true when the broker stops.
    pub(crate) fn stopping(&self) -> watch::Receiver<bool> {
        self.stopping.subscribe()
    }

    pub(crate) fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// Tells connections and tasks to end.
    pub(crate) fn begin_stop(&self) {
        self.stopping.send_replace(true);
        self.hang_ups.send_replace(());
    }

    /// Whether this broker has lost its cluster, which has probably given its partitions to others.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Ordering::Acquire)
    }

    /// Whether it has been cut off for less than a session, so that its clients may still be looking for leaders.
    pub(crate) fn is_newly_cut_off(&self) -> bool {
        let since_ms =
            || self.environment.clock.monotonic_ms() - self.cut_off_at_ms.load(Ordering::Relaxed);
        self.is_cut_off() && since_ms() < i64::from(self.config().broker_session_timeout_ms)
    }

    /// Whether clients must not be sent to a broker, because it is this one and is cut off.
    pub(crate) fn is_shunned(&self, broker_id: i32) -> bool {
        broker_id == self.node_id && self.is_cut_off()
    }

    pub(crate) fn set_cut_off(&self, is_cut_off: bool) {
        if is_cut_off {
            self.cut_off_at_ms
                .store(self.environment.clock.monotonic_ms(), Ordering::Relaxed);
        }
        self.is_cut_off.store(is_cut_off, Ordering::Release);
        if is_cut_off {
            self.hang_up_clients();
        }
    }

    /// Has the workers end the connections of the brokers' listeners, so that clients look for leaders again.
    pub(crate) fn hang_up_clients(&self) {
        self.hang_ups.send_replace(());
    }

    pub(crate) fn condition(&self) -> &Condition {
        &self.condition
    }

    pub(crate) fn events(&self) -> &Arc<Events> {
        &self.events
    }

    /// Keeps an event and logs it.
    pub(crate) fn tell(&self, event: Event) {
        self.events.tell(self.environment.clock.now_ms(), event);
    }

    pub(crate) fn open_connections(&self) -> &OpenConnections {
        &self.open_connections
    }

    /// Changes when the node begins to stop, and when it sends its clients away.
    pub(crate) fn hang_ups(&self) -> watch::Receiver<()> {
        self.hang_ups.subscribe()
    }

    pub(crate) fn random_u128(&self) -> u128 {
        self.environment.random.next_u128()
    }

    pub(crate) fn random_u32(&self) -> u32 {
        self.random_u128() as u32
    }
}
