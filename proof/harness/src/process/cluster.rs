//! Several nodes with one metadata quorum. Each may be of other software.

use std::net::SocketAddr;
use std::path::Path;

use super::plan::cluster_settings;
use super::{CLUSTER_ID, Error, Member, Node, Voters};

/// Nodes with the ids 1, 2, 3 and so on.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    voters: Voters,
}

impl Cluster {
    /// Writes a folder `node-ID` for each member, with these settings besides the usual ones.
    pub fn create(
        folder: &Path,
        members: Vec<Member>,
        voters: Voters,
        settings: &[(&str, &str)],
    ) -> Result<Self, Error> {
        let settings = cluster_settings(&members, voters, settings);
        let mut nodes = Vec::new();
        for (id, member) in (1..).zip(members) {
            let folder = folder.join(format!("node-{id}"));
            nodes.push(Node::create(&folder, id, member, &settings)?);
        }
        Ok(Self { nodes, voters })
    }

    /// Formats all folders. Of dynamic voters, the first controller begins alone.
    pub fn format(&self) -> Result<(), Error> {
        let mut nodes = self.nodes.iter();
        let first_controller = nodes.position(|node| node.roles().has_controller());
        for (index, node) in self.nodes.iter().enumerate() {
            let options: &[&str] = match self.voters {
                Voters::Static => &[],
                Voters::Dynamic if first_controller == Some(index) => &["--standalone"],
                Voters::Dynamic => &["--no-initial-controllers"],
            };
            node.format(CLUSTER_ID, options)?;
        }
        Ok(())
    }

    /// Wipes a node, and formats it again as one that joins the cluster with this id.
    pub fn replace_disk(&mut self, id: usize, cluster_id: &str) -> Result<(), Error> {
        let options: &[&str] = match self.voters {
            Voters::Static => &[],
            Voters::Dynamic => &["--no-initial-controllers"],
        };
        let node = self.node_mut(id);
        node.wipe()?;
        node.format(cluster_id, options)
    }

    /// Starts the nodes that are down, and does not wait for them.
    pub fn spawn_all(&mut self) -> Result<(), Error> {
        self.nodes.iter_mut().try_for_each(|node| node.spawn())
    }

    /// Starts the nodes that are down, and waits until all accept connections.
    pub fn start_all(&mut self) -> Result<(), Error> {
        // A node may wait for a majority before it listens.
        self.spawn_all()?;
        self.nodes.iter_mut().try_for_each(Node::start)
    }

    /// Stops all nodes. Brokers go first, since their controlled shutdown needs a controller.
    pub fn stop_all(&mut self) -> Result<(), Error> {
        self.stop_all_but(None)
    }

    /// The same with this node last. If it leads the quorum, no successor is elected.
    pub fn stop_all_ending_with(&mut self, id: usize) -> Result<(), Error> {
        self.stop_all_but(Some(id))?;
        self.node_mut(id).stop().map(drop)
    }

    fn stop_all_but(&mut self, spared: Option<usize>) -> Result<(), Error> {
        let mut ids = Vec::from_iter((1..=self.nodes.len()).filter(|id| Some(*id) != spared));
        ids.sort_by_key(|id| self.node(*id).roles().has_controller());
        for id in ids {
            self.node_mut(id).stop()?;
        }
        Ok(())
    }

    /// Kills all nodes. It pauses them first, so that none sees another end.
    pub fn kill_all(&mut self) -> Result<(), Error> {
        self.nodes.iter().try_for_each(|node| node.pause())?;
        self.nodes.iter_mut().try_for_each(|node| node.kill())
    }

    /// Fails if a node has ended by itself.
    pub fn check_alive(&mut self) -> Result<(), Error> {
        self.nodes
            .iter_mut()
            .try_for_each(|node| node.check_alive())
    }

    /// Returns the node with this id.
    pub fn node(&self, id: usize) -> &Node {
        &self.nodes[id - 1]
    }

    /// Returns the node with this id.
    pub fn node_mut(&mut self, id: usize) -> &mut Node {
        &mut self.nodes[id - 1]
    }

    /// Returns the nodes in the order of their ids.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Returns the nodes in the order of their ids.
    pub fn nodes_mut(&mut self) -> &mut [Node] {
        &mut self.nodes
    }

    /// Returns the ids of the processes that run.
    pub fn pids(&self) -> Vec<u32> {
        self.nodes.iter().filter_map(|node| node.pid()).collect()
    }

    /// Returns the addresses of the brokers.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        let brokers = self.nodes.iter().filter(|node| node.roles().has_broker());
        brokers.map(Node::address).collect()
    }

    /// Returns the addresses of the brokers, as `bootstrap.servers` takes them.
    pub fn bootstrap(&self) -> String {
        with_commas(self.addresses())
    }

    /// The same for the controllers.
    pub fn controllers(&self) -> String {
        let nodes = self.nodes.iter();
        let controllers = nodes.filter(|node| node.roles().has_controller());
        with_commas(controllers.map(Node::controller))
    }
}

fn with_commas(addresses: impl IntoIterator<Item = SocketAddr>) -> String {
    let addresses = addresses.into_iter().map(|address| address.to_string());
    Vec::from_iter(addresses).join(",")
}
