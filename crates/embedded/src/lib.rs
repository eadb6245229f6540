//! A Kafka broker, or a cluster of them, inside a Rust test.
//!
//! ```
//! let broker = klamm_embedded::Broker::start();
//! assert!(broker.bootstrap_servers().starts_with("127.0.0.1:"));
//! ```
//!
//! It is the real broker on threads of its own, with a temporary folder and a free port, so it works with any
//! client and any runtime. Dropping the value ends the threads and removes the folder.

#[cfg(feature = "faults")]
pub mod faults;
mod node;
mod nodes;

use std::sync::Arc;

use tempfile::TempDir;

use self::node::{Node, Port};
use self::nodes::Nodes;

// Only rustdoc reads the pages, so that an edit of the manual does not recompile this crate.
#[cfg_attr(doc, doc = include_str!("../guides/embedded.md"))]
#[cfg_attr(doc, doc = include_str!("../guides/links.html"))]
#[cfg_attr(not(doc), allow(missing_docs))]
pub mod guide {}

/// One broker, which is its own controller.
#[derive(Debug)]
pub struct Broker(Cluster);

/// Nodes with the ids 1, 2, and so on. Each is a broker and a controller.
pub struct Cluster {
    /// Declared before the folder, so that the nodes stop before it is removed.
    nodes: Arc<Nodes>,
    bootstrap_servers: String,
    _folder: TempDir,
}

/// Why a node did not start or stop.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A setting is wrong.
    #[error("{0}")]
    Settings(String),
    /// The system gave no folder, port or thread.
    #[error("cannot create a temporary directory, port or thread for the broker: {0}")]
    System(#[from] std::io::Error),
    /// A node failed.
    #[error("node {id}: {problem}")]
    Node {
        /// The node's id.
        id: i32,
        /// The broker's error message.
        problem: String,
    },
}

impl Broker {
    /// Starts a broker; it accepts clients on return.
    ///
    /// # Panics
    /// If it cannot start. [`Broker::start_with`] returns the error instead.
    pub fn start() -> Self {
        Self::start_with(&[]).unwrap_or_else(|error| panic!("the broker did not start: {error}"))
    }

    /// Starts a broker with these of Kafka's settings.
    pub fn start_with(settings: &[(&str, &str)]) -> Result<Self, Error> {
        Cluster::start_with(1, settings).map(Self)
    }

    /// Returns the value for a client's `bootstrap.servers`.
    pub fn bootstrap_servers(&self) -> &str {
        self.0.bootstrap_servers()
    }

    /// Returns the port for clients, on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.0.nodes.lock()[0].client_port.number
    }

    /// Stops the broker and starts it again, with its data and its port.
    pub fn restart(&mut self) -> Result<(), Error> {
        self.0.nodes.lock()[0].stop()?;
        self.0.start_nodes()
    }
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster")
            .field("bootstrap_servers", &self.bootstrap_servers())
            .finish_non_exhaustive()
    }
}

impl Cluster {
    /// Starts three nodes. Topics get three replicas, two of which must be in sync.
    ///
    /// # Panics
    /// If it cannot start. [`Cluster::start_with`] returns the error instead.
    pub fn start() -> Self {
        Self::start_with(3, &[])
            .unwrap_or_else(|error| panic!("the cluster did not start: {error}"))
    }

    /// Starts `count` nodes, each with these of Kafka's settings.
    pub fn start_with(count: usize, settings: &[(&str, &str)]) -> Result<Self, Error> {
        let mut cluster = Self::prepare(count, settings)?;
        cluster.start_nodes()?;
        Ok(cluster)
    }

    /// Returns a cluster whose nodes are all stopped.
    fn prepare(count: usize, settings: &[(&str, &str)]) -> Result<Self, Error> {
        if count == 0 {
            return Err(Error::Settings(
                "a cluster needs at least one node".to_owned(),
            ));
        }

        // Only this workspace's tests queue up. A user's program may need all its clusters at once.
        if klamm_invariants::mode() == klamm_invariants::Mode::Abort {
            klamm_system::descriptors::admit_test();
        }

        let folder = tempfile::Builder::new().prefix("klamm-").tempdir()?;
        // These are the controllers' ports. Every node's settings list them all, so they are reserved first.
        let ports = (0..count)
            .map(|_| Port::reserve())
            .collect::<Result<Vec<_>, _>>()?;
        // All nodes get the same settings, so only a single node can take its id from them.
        let first_id = match chosen_id(settings) {
            Some(id) if count == 1 => id,
            _ => 1,
        };
        let voters: Vec<_> = (first_id..=i32::MAX)
            .zip(&ports)
            .map(|(id, port)| format!("{id}@{port}"))
            .collect();

        let mut all = defaults(count);
        all.push(format!("controller.quorum.voters={}", voters.join(",")));
        // The caller's settings come last, so that they override the defaults.
        all.extend(
            settings
                .iter()
                .map(|(name, value)| format!("{name}={value}")),
        );

        let cluster_id = klamm_node::random_uuid().to_string();
        let nodes = (first_id..=i32::MAX)
            .zip(ports)
            .map(|(id, port)| Node::new(id, &cluster_id, port, folder.path(), &all));
        let nodes = nodes.collect::<Result<Vec<_>, _>>()?;
        let servers: Vec<_> = nodes
            .iter()
            .map(|node| node.client_port.to_string())
            .collect();

        Ok(Self {
            nodes: Arc::new(Nodes::new(nodes)),
            bootstrap_servers: servers.join(","),
            _folder: folder,
        })
    }

    /// Returns the value for a client's `bootstrap.servers`.
    pub fn bootstrap_servers(&self) -> &str {
        &self.bootstrap_servers
    }

    /// Stops a node in order: it hands its partitions over first. Its data and its port are kept.
    pub fn stop_node(&mut self, id: i32) -> Result<(), Error> {
        self.nodes.stop(id)
    }

    /// Starts all stopped nodes, and waits until every node sees every other.
    pub fn start_nodes(&mut self) -> Result<(), Error> {
        self.nodes.start_all()
    }
}

/// Returns the id that the settings give a node.
fn chosen_id(settings: &[(&str, &str)]) -> Option<i32> {
    let mut settings = settings.iter();
    let (_, id) = settings.rfind(|(name, _)| matches!(*name, "node.id" | "broker.id"))?;
    id.trim().parse().ok()
}

/// Returns the default settings: small internal topics and short waits, as suit a test.
fn defaults(count: usize) -> Vec<String> {
    let replicas = count.min(3);
    // With several nodes, one replica may fall out of sync without stopping writes.
    let min_isr = if count < 3 { 1 } else { 2 };
    let mut settings = vec![
        format!("default.replication.factor={replicas}"),
        format!("min.insync.replicas={min_isr}"),
        format!("transaction.state.log.min.isr={min_isr}"),
        format!("share.coordinator.state.topic.min.isr={min_isr}"),
        "group.initial.rebalance.delay.ms=0".to_owned(),
        "group.streams.initial.rebalance.delay.ms=0".to_owned(),
        "controller.quorum.election.timeout.ms=200".to_owned(),
        "klamm.worker.threads=1".to_owned(),
        // A test's records need not survive a power loss.
        "klamm.durable.writes.enable=false".to_owned(),
        // A busy test machine makes any disk look unresponsive.
        "klamm.disk.timeout.ms=0".to_owned(),
    ];

    for topic in [
        "offsets.topic",
        "transaction.state.log",
        "share.coordinator.state.topic",
    ] {
        settings.extend([
            format!("{topic}.num.partitions={replicas}"),
            format!("{topic}.replication.factor={replicas}"),
        ]);
    }

    // Members of these groups learn of their partitions from a heartbeat, so short intervals speed up rebalances.
    for kind in ["consumer", "share", "streams"] {
        let waits = [
            "assignment.interval.ms=0",
            "heartbeat.interval.ms=200",
            "min.heartbeat.interval.ms=200",
        ];
        settings.extend(waits.map(|wait| format!("group.{kind}.{wait}")));
    }
    settings
}
