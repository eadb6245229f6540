//! A test's handle on the faults of one cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use klamm_broker::{Observer, Server};
use parking_lot::Mutex;

use crate::actions;
use crate::error::Error;
use crate::fault::{Fault, is_chosen};
use crate::injected::{Injected, InjectedFaults};

/// The faults of a cluster. Clones share them. All methods block, and work inside any runtime or none.
#[derive(Clone)]
pub struct Faults(Arc<ClusterControls>);

struct ClusterControls {
    injected: Arc<InjectedFaults>,
    /// The last run of each node, by its id.
    observers: Mutex<BTreeMap<i32, Observer>>,
    nodes: Box<dyn Nodes>,
}

/// The program that runs a cluster's nodes.
#[doc(hidden)]
pub trait Nodes: Send + Sync {
    /// Returns once the node has stopped. It keeps its data and its ports.
    fn stop(&self, id: i32) -> Result<(), Error>;
    /// Returns once the node serves, or at once if it needs other nodes for that.
    fn start(&self, id: i32) -> Result<(), Error>;
}

impl Faults {
    /// Returns the faults of a cluster whose nodes are yet to be attached.
    #[doc(hidden)]
    pub fn new(nodes: Box<dyn Nodes>) -> Self {
        Self(Arc::new(ClusterControls {
            injected: Arc::default(),
            observers: Mutex::default(),
            nodes,
        }))
    }

    /// Enables fault injection in a node. Call it each time the node starts.
    #[doc(hidden)]
    pub fn attach(&self, server: &Server) {
        server.allow_faults(self.0.injected.clone());
        let mut observers = self.0.observers.lock();
        observers.insert(server.node_id(), server.observer());
    }

    /// Makes the next requests that match a fault fail, on whichever node they arrive.
    pub fn inject(&self, fault: Fault) -> Result<Injected, Error> {
        self.0.injected.add(fault)
    }

    /// Returns the faults that were injected and not removed, the oldest first.
    pub fn list(&self) -> Vec<Injected> {
        self.0.injected.all()
    }

    /// Removes all faults. Stopped nodes stay stopped.
    pub fn clear(&self) {
        for fault in self.list() {
            fault.remove();
        }
    }

    /// Closes the connections of one `client.id`, or of all clients. Returns how many were closed.
    pub fn cut_connections(&self, client_id: Option<&str>) -> usize {
        let running = self.running();
        let counts = running
            .iter()
            .map(|node| node.cut_clients(&|found| is_chosen(client_id, found)));
        counts.sum()
    }

    /// Removes the members of a group, or those with one `client.id`, as if their sessions had expired. They lose
    /// their partitions and join again. Returns their number, and fails if there is none.
    pub fn rebalance(&self, group: &str, client_id: Option<&str>) -> Result<usize, Error> {
        let nodes = self.running();
        actions::run(&nodes, |admin| async move {
            actions::rebalance(&admin, group, client_id).await
        })
    }

    /// Moves a partition's leadership to node `to`, or to any other node. Returns the leader once all nodes know it.
    pub fn move_leader(&self, topic: &str, partition: i32, to: Option<i32>) -> Result<i32, Error> {
        let nodes = &self.running();
        actions::run(nodes, |admin| async move {
            actions::move_leader(&admin, nodes, topic, partition, to).await
        })
    }

    /// Fences the producer of a transactional id, as a successor would, and aborts its open transaction.
    pub fn fence_producer(&self, transactional_id: &str) -> Result<(), Error> {
        actions::run(&self.running(), |admin| async move {
            Ok(admin.fence_producer(transactional_id).await?)
        })
    }

    /// Shuts a node down cleanly. It keeps its data and its port.
    pub fn stop_node(&self, id: i32) -> Result<(), Error> {
        self.0.nodes.stop(id)
    }

    /// Starts a stopped node. It serves clients on return, unless most nodes are still stopped.
    pub fn start_node(&self, id: i32) -> Result<(), Error> {
        self.0.nodes.start(id)
    }

    fn running(&self) -> Vec<Observer> {
        let observers = self.0.observers.lock();
        let running = observers.values().filter(|node| node.config().is_some());
        running.cloned().collect()
    }
}

impl fmt::Debug for Faults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.list()).finish()
    }
}
