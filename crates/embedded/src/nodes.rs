//! The nodes of a cluster, which its owner and its faults both stop and start.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::Error;
use crate::node::Node;

pub(crate) struct Nodes(Mutex<Vec<Node>>);

impl Nodes {
    pub(crate) fn new(nodes: Vec<Node>) -> Self {
        Self(Mutex::new(nodes))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Vec<Node>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn stop(&self, id: i32) -> Result<(), Error> {
        find(&mut self.lock(), id)?.stop()
    }

    /// Starts one node. It is waited for only if a majority runs, since no node gets ready without one.
    #[cfg(feature = "faults")]
    pub(crate) fn start(&self, id: i32) -> Result<(), Error> {
        let mut nodes = self.lock();
        find(&mut nodes, id)?.launch()?;

        let launched = nodes.iter().filter(|node| node.is_launched()).count();
        if 2 * launched <= nodes.len() {
            return Ok(());
        }
        wait_for_launched(&mut nodes)
    }

    pub(crate) fn start_all(&self) -> Result<(), Error> {
        let mut nodes = self.lock();
        // All are launched before any is waited for, since none gets ready without a majority.
        for node in nodes.iter_mut() {
            node.launch()?;
        }
        wait_for_launched(&mut nodes)
    }
}

fn find(nodes: &mut [Node], id: i32) -> Result<&mut Node, Error> {
    let node = nodes.iter_mut().find(|node| node.id == id);
    node.ok_or(Error::Node {
        id,
        problem: "the cluster has no such node".to_owned(),
    })
}

/// Waits until each node that was launched has started, and sees all others.
fn wait_for_launched(nodes: &mut [Node]) -> Result<(), Error> {
    let launched = nodes.iter().filter(|node| node.is_launched()).count();
    for node in nodes {
        node.wait_for_brokers(launched)?;
    }
    Ok(())
}
