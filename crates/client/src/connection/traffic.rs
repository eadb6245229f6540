//! The connections and bytes of all clients in this process, which a Connect worker exports.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// A type of client, as Kafka's metrics distinguish them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientKind {
    /// Admin clients, and the group members of Connect and the schema registry.
    Admin,
    /// Producers.
    Producer,
    /// Consumers and share consumers.
    Consumer,
}

/// The totals of one type of client. Each has its own cache line.
#[derive(Debug)]
#[repr(align(64))]
pub struct Traffic {
    connections: AtomicU64,
    incoming_bytes: AtomicU64,
    outgoing_bytes: AtomicU64,
}

static TRAFFIC: [Traffic; 3] = [const {
    Traffic {
        connections: AtomicU64::new(0),
        incoming_bytes: AtomicU64::new(0),
        outgoing_bytes: AtomicU64::new(0),
    }
}; 3];

impl Traffic {
    /// Returns the totals of all clients of a type.
    pub fn of(kind: ClientKind) -> &'static Self {
        &TRAFFIC[kind as usize]
    }

    /// Returns the number of open connections.
    pub fn connections(&self) -> u64 {
        self.connections.load(Relaxed)
    }

    /// Returns the bytes of all responses.
    pub fn incoming_bytes(&self) -> u64 {
        self.incoming_bytes.load(Relaxed)
    }

    /// Returns the bytes of all requests.
    pub fn outgoing_bytes(&self) -> u64 {
        self.outgoing_bytes.load(Relaxed)
    }
}

/// Counts one connection's bytes, and the connection itself until it is dropped.
pub(super) struct Meter(&'static Traffic);

impl Meter {
    pub(super) fn new(kind: ClientKind) -> Self {
        let traffic = Traffic::of(kind);
        traffic.connections.fetch_add(1, Relaxed);
        Self(traffic)
    }

    pub(super) fn received(&self, bytes: usize) {
        self.0.incoming_bytes.fetch_add(bytes as u64, Relaxed);
    }

    pub(super) fn sent(&self, bytes: usize) {
        self.0.outgoing_bytes.fetch_add(bytes as u64, Relaxed);
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Relaxed);
    }
}
