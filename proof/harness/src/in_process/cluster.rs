//! Nodes on simulated disks that know each other by name: node 7 is the host `node7`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use klamm_broker::InitialControllers;
use klamm_log::disk::simulated::SimulatedDisk;

use super::names::Names;
use super::node::{Node, PLAINTEXT, format_options};
use crate::waiting::{Sighting, until};

/// The id of every cluster.
pub const CLUSTER_ID: &str = "together";

/// What a node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Only a broker, on port 9092.
    Broker,
    /// Only a controller, on port 9093.
    Controller,
    /// Both in one node.
    Both,
}

/// A cluster whose nodes can be started, stopped and killed. The default has no nodes yet.
#[derive(Default)]
pub struct Cluster {
    names: Names,
    nodes: BTreeMap<i32, Node>,
}

impl Cluster {
    /// Returns a cluster with a ready node for each role, counted from 1.
    #[track_caller]
    pub fn started(roles: &[Role]) -> Self {
        Self::started_with(roles, &[])
    }

    /// The same with further settings for all nodes.
    #[track_caller]
    pub fn started_with(roles: &[Role], settings: &[&str]) -> Self {
        let mut cluster = Self::new(roles, settings);
        cluster.start_all(&Vec::from_iter(cluster.nodes.keys().copied()));
        cluster
    }

    /// Formats a node for each role, and starts none. The settings name the voters.
    pub fn new(roles: &[Role], settings: &[&str]) -> Self {
        Self::formatted(roles, settings, None)
    }

    /// The same with the features of a release.
    pub fn formatted(roles: &[Role], settings: &[&str], release: Option<&str>) -> Self {
        let voters: Vec<_> = (1..)
            .zip(roles)
            .filter(|(_, role)| **role != Role::Broker)
            .map(|(id, _)| format!("{id}@{}:9093", host(id)))
            .collect();
        let voters = format!("controller.quorum.voters={}", voters.join(","));
        let mut options = format_options(CLUSTER_ID, InitialControllers::Configured);
        options.release_version = release.map(str::to_owned);

        let mut cluster = Self::default();
        for (id, role) in (1..).zip(roles) {
            let node = cluster.add(id, *role, &[&[&*voters], settings].concat());
            node.format(&options).unwrap();
        }
        cluster
    }

    /// Adds a node that is not formatted. The settings must say how it finds the controllers.
    pub fn add(&mut self, id: i32, role: Role, settings: &[&str]) -> &mut Node {
        let broker = format!("PLAINTEXT://{}:9092", host(id));
        let controller = format!("CONTROLLER://{}:9093", host(id));
        let (roles, listeners) = match role {
            Role::Broker => ("broker", broker),
            Role::Controller => ("controller", controller),
            Role::Both => ("broker,controller", format!("{broker},{controller}")),
        };
        let membership: &[&str] = &[
            &format!("node.id={id}"),
            &format!("process.roles={roles}"),
            &format!("listeners={listeners}"),
            &format!("broker.rack=rack{id}"),
            "controller.listener.names=CONTROLLER",
            "log.dirs=/data",
            // Many tests date their records in 1970. A slow run would lose them to the first retention check.
            "log.retention.ms=-1",
            "offsets.topic.num.partitions=3",
            "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
        ];

        let mut node = Node::on_disk(&SimulatedDisk::seeded(id as u64), membership);
        node.set(settings);
        node.network = Arc::new(self.names.clone());
        self.nodes.entry(id).insert_entry(node).into_mut()
    }

    /// Returns a node.
    pub fn node(&self, id: i32) -> &Node {
        &self.nodes[&id]
    }

    /// Returns a node, to change its settings or to begin its start.
    pub fn node_mut(&mut self, id: i32) -> &mut Node {
        self.nodes.get_mut(&id).expect("the cluster has this node")
    }

    /// Returns the ids of the nodes that are up.
    pub fn running(&self) -> Vec<i32> {
        let running = self.nodes.iter().filter(|(_, node)| node.is_up());
        running.map(|(id, _)| *id).collect()
    }

    /// Whether a node of this id exists and is up.
    pub fn is_up(&self, id: i32) -> bool {
        self.nodes.get(&id).is_some_and(Node::is_up)
    }

    /// Starts nodes together, and waits until they are ready.
    #[track_caller]
    pub fn start_all(&mut self, ids: &[i32]) {
        for &id in ids {
            self.node_mut(id).begin();
        }
        for &id in ids {
            self.node(id).ready();
        }
    }

    /// Stops a node in order.
    #[track_caller]
    pub fn stop(&mut self, id: i32) {
        self.node_mut(id).stop();
        self.names.forget(&host(id));
    }

    /// Ends a node in the middle of whatever it does.
    #[track_caller]
    pub fn kill(&mut self, id: i32) {
        self.node_mut(id).kill();
        self.names.forget(&host(id));
    }

    /// Waits as [`until`] does, and fails as soon as a node has failed.
    #[track_caller]
    pub fn until<S: Sighting>(&self, what: &str, mut look: impl FnMut() -> S) -> S::Found {
        until(what, || {
            for id in self.running() {
                self.node(id).assert_no_failure();
            }
            look()
        })
    }

    /// Returns the socket behind a node's listener, also while the node starts. `None` if it has
    /// not listened yet.
    pub fn address(&self, id: i32, listener: &str) -> Option<SocketAddr> {
        let port = self.node(id).configured_port(listener)?;
        self.names.real(&host(id), port)
    }

    /// Returns how often nodes have connected to a broker.
    pub fn dialled(&self, id: i32) -> usize {
        self.names.dialled(&host(id), self.port(id, PLAINTEXT))
    }

    /// Takes the route to a broker's port away from the other nodes.
    pub fn make_unreachable(&self, id: i32) {
        self.names
            .make_unreachable(&host(id), self.port(id, PLAINTEXT));
    }

    /// Shows `inspect` each request on the connections that are opened to a running node's listener
    /// from now on. The request goes on when it returns.
    pub fn intercept(
        &self,
        id: i32,
        listener: &str,
        inspect: impl Fn(&[u8]) + Clone + Send + 'static,
    ) {
        self.names
            .intercept(&host(id), self.port(id, listener), inspect);
    }

    fn port(&self, id: i32, listener: &str) -> u16 {
        let port = self.node(id).configured_port(listener);
        port.expect("the node was started with this listener")
    }
}

fn host(id: i32) -> String {
    format!("node{id}")
}
