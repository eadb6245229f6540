//! A read-only view of a running node's metadata and replicas, for checks of a whole cluster.
//!
//! It can only change the reports of the node's services, and cut connections. It does not keep a broker alive that is gone.

use std::sync::{Arc, Weak};

use klamm_config::BrokerConfig;
use klamm_metadata::MetadataImage;
use klamm_metadata::topics::TopicIdPartition;
use klamm_net::SecuritySettings;

use crate::balancer_status::BalancerStatus;
use crate::broker::Broker;
use crate::events::{Event, EventKind};
use crate::faults::is_of_broker;
use crate::metrics;
use crate::replicas::partition::Partition;
use crate::replicas::traffic::Route;

/// A view of a running node. Clones view the same node.
#[derive(Clone)]
pub struct Observer(Weak<Broker>);

/// The status of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The leader epoch that the replica knows.
    pub leader_epoch: i32,
    /// The partition epoch that the leader has; `None` if this broker does not lead.
    pub led_in: Option<i32>,
    /// The first offset that may be read.
    pub log_start_offset: i64,
    /// The records below this offset are committed.
    pub high_watermark: i64,
    /// The offset after the last record.
    pub log_end_offset: i64,
    /// The records below this offset survive a power loss.
    pub durable_offset: i64,
    /// Whether a disk error has failed the replica.
    pub is_failed: bool,
}

impl Observer {
    pub(crate) fn new(broker: &Arc<Broker>) -> Self {
        Self(Arc::downgrade(broker))
    }

    /// Returns the metadata that the node answers from; `None` if the node is gone.
    pub fn image(&self) -> Option<Arc<MetadataImage>> {
        Some(Arc::clone(&self.0.upgrade()?.image()))
    }

    /// Whether a worker hangs although the disks respond, so that a supervisor should end the process.
    pub fn needs_restart(&self) -> bool {
        self.0
            .upgrade()
            .is_some_and(|broker| metrics::needs_restart(broker.metrics()))
    }

    /// Returns the settings in force; `None` if the node is gone or stops.
    pub fn config(&self) -> Option<Arc<BrokerConfig>> {
        Some(Arc::clone(
            &self
                .0
                .upgrade()
                .filter(|broker| !broker.is_stopping())?
                .config(),
        ))
    }

    /// Whether the balancer runs here: beside the active controller, or on the serving broker with the lowest
    /// id if the controller is no serving broker.
    pub fn is_in_charge_of_balance(&self) -> bool {
        self.0
            .upgrade()
            .is_some_and(|broker| broker.is_in_charge_of_balance(broker.controller().leader_id()))
    }

    /// Changes the status that the node shows for its balancer. `change` also gets the node's time.
    pub fn update_balancer(&self, change: impl FnOnce(&mut BalancerStatus, i64)) {
        let Some(broker) = self.0.upgrade() else {
            return;
        };
        change(
            broker.balancer().lock().get_or_insert_default(),
            broker.environment().clock.now_ms(),
        );
    }

    /// Reports that a service inside the node works, or why it does not.
    pub fn report_service(&self, service: &'static str, failure: Option<String>) {
        if let Some(broker) = self.0.upgrade() {
            broker.condition().set_service(service, failure);
        }
    }

    /// Keeps a sentence of the balancer among the node's events. It does not log it.
    pub fn keep_balancer_event(&self, is_warning: bool, text: &str) {
        let Some(broker) = self.0.upgrade() else {
            return;
        };
        let event = Event::new(EventKind::Balancer, "", text).warning_if(is_warning);
        broker
            .events()
            .keep(broker.environment().clock.now_ms(), event);
    }

    /// Returns host, port and security settings with which a client reaches this broker as another broker
    /// would. Waits for the disk.
    ///
    /// # Errors
    /// The broker does not serve, or its credentials cannot be read.
    pub fn own_way_in(&self) -> Result<((String, u16), SecuritySettings), String> {
        let broker = self.0.upgrade().ok_or("the broker has stopped")?;
        let address = broker
            .peer_address(broker.node_id())
            .ok_or("the broker is fenced")?;
        Ok((address, self.own_security()?))
    }

    /// Returns the current settings with which this broker logs in to others. Waits for the disk.
    ///
    /// # Errors
    /// The broker has stopped, or its credentials cannot be read.
    pub fn own_security(&self) -> Result<SecuritySettings, String> {
        let broker = self.0.upgrade().ok_or("the broker has stopped")?;
        let transport = broker.security().transport();
        transport.own_settings(broker.inter_broker_listener(), &broker.layers())
    }

    /// Cuts the connections of the clients whose id is chosen, and returns their number. Other brokers keep theirs.
    pub fn cut_clients(&self, is_chosen: &dyn Fn(&str) -> bool) -> usize {
        let Some(broker) = self.0.upgrade() else {
            return 0;
        };
        let image = broker.image();
        broker
            .open_connections()
            .cut_clients(|client_id| !is_of_broker(client_id, &image) && is_chosen(client_id))
    }

    /// Whether a log directory has failed, which only a restart undoes.
    pub fn has_offline_directory(&self) -> bool {
        let Some(broker) = self.0.upgrade() else {
            return false;
        };
        broker
            .replicas()
            .log_dirs()
            .directories()
            .iter()
            .any(|directory| !directory.is_online())
    }

    /// Returns the bytes that followers here have read from the store, and those that leaders here have sent directly
    /// to other racks.
    pub fn relayed_and_direct_bytes(&self, topic: &str) -> (u64, u64) {
        let samples = self
            .0
            .upgrade()
            .map(|broker| broker.replicas().topic_traffic().samples());
        let sample = samples
            .into_iter()
            .flatten()
            .find(|(name, _)| &**name == topic);
        sample.map_or((0, 0), |(_, sample)| {
            (
                sample.on_route(Route::Relayed),
                sample.on_route(Route::ReplicatedAcross),
            )
        })
    }

    /// Returns how often an ISR that is led here has shrunk.
    pub fn isr_shrinks(&self) -> u64 {
        self.0.upgrade().map_or(0, |broker| {
            broker
                .replicas()
                .counts()
                .isr_shrinks
                .load(std::sync::atomic::Ordering::Relaxed)
        })
    }

    /// Returns one local replica; `None` if it is not here, or the node is gone.
    pub fn replica(&self, id: TopicIdPartition) -> Option<ReplicaStatus> {
        let broker = self.0.upgrade()?;
        let hosted = broker.replicas().hosted();
        let partition = hosted.by_id(id.topic_id)?.partition(id.partition)?;
        let (_, status) = status(partition);
        Some(status)
    }

    /// Returns the local replicas, sorted by topic id and index; none if the node is gone.
    pub fn replicas(&self) -> Vec<(TopicIdPartition, ReplicaStatus)> {
        let Some(broker) = self.0.upgrade() else {
            return Vec::new();
        };
        let hosted = broker.replicas().hosted();
        let mut replicas: Vec<_> = hosted
            .partitions()
            .map(|partition| status(partition))
            .collect();
        replicas.sort_unstable_by_key(|(id, _)| *id);
        replicas
    }
}

fn status(partition: &Partition) -> (TopicIdPartition, ReplicaStatus) {
    let id = TopicIdPartition {
        topic_id: partition.topic_id(),
        partition: partition.index(),
    };
    let log = partition.log();
    let led_in = partition
        .leader()
        .inspect(klamm_replica::Leader::partition_epoch);
    let status = ReplicaStatus {
        leader_epoch: partition.leadership().leader_epoch,
        led_in,
        log_start_offset: log.log_start_offset(),
        // Read before the log's end, which it never passes.
        high_watermark: log.high_watermark(),
        log_end_offset: log.log_end_offset(),
        durable_offset: log.durable_offset(),
        is_failed: log.is_failed(),
    };
    (id, status)
}
