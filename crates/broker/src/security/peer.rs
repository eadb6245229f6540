//! The peer at the other end of a connection.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::controller::dead_brokers::Incarnation;
use crate::open_connections::Meter;
use crate::refused_batches::RefusedFirstBatches;
use crate::replicas::fetch_queue::FetchQueue;
use crate::security::authentication::Session;

/// The other end of a connection.
#[derive(Debug)]
pub(crate) struct Peer {
    /// The connection's number, unique in this process.
    pub(crate) connection_id: u64,
    /// The peer's remote address.
    pub(crate) address: SocketAddr,
    /// The name of the listener that accepted it.
    pub(crate) listener: Arc<str>,
    /// The role of that listener.
    pub(crate) role: ListenerRole,
    /// Whether a broker forwards the request for its client.
    pub(crate) is_enveloped: bool,
    /// Whether the connection is on the spare thread, which must not append.
    pub(crate) is_on_spare_thread: bool,
    /// The client's authentication session.
    pub(crate) session: Session,
    /// Until when a quota keeps the connection from being read.
    pub(crate) muted_until: Mutex<Option<Instant>>,
    /// Whether the request that holds the connection's later ones back has had its effect.
    pub(crate) is_hold_released: AtomicBool,
    /// The client library, once ApiVersions has named it.
    pub(crate) software: OnceLock<Software>,
    /// The broker whose heartbeats come from there.
    pub(crate) heartbeats_of: Mutex<Option<Incarnation>>,
    /// The producers whose later batches must wait for their first one.
    pub(crate) refused_first_batches: RefusedFirstBatches,
    /// The fetches in flight, once a follower has asked for a pipeline.
    pub(crate) fetch_queue: OnceLock<Arc<FetchQueue>>,
    /// The connection's traffic.
    pub(crate) meter: Arc<Meter>,
}

/// A client library (KIP-511).
#[derive(Debug, Clone, Default)]
pub(crate) struct Software {
    pub(crate) name: String,
    pub(crate) version: String,
}

impl Peer {
    /// Whether the client is librdkafka or one of its bindings.
    pub(crate) fn is_librdkafka(&self) -> bool {
        self.software.get().is_some_and(|software| {
            software.name.contains("rdkafka") || software.name.starts_with("confluent-kafka-")
        })
    }

    /// Whether the client is franz-go, which asks for metadata at most once in five seconds.
    pub(crate) fn is_franz_go(&self) -> bool {
        self.software
            .get()
            .is_some_and(|software| software.name == "kgo")
    }

    /// Whether requests of this client come by way of a broker, this one or another.
    pub(crate) fn is_through_broker(&self) -> bool {
        self.is_enveloped || self.role == ListenerRole::Broker
    }

    /// Lets the connection handle later requests while the one that holds them back still waits for its answer. Only
    /// that request may call it.
    pub(crate) fn release_hold(&self) {
        self.is_hold_released.store(true, Ordering::Release);
    }

    /// Returns whether the hold was released since the last call.
    pub(crate) fn take_release(&self) -> bool {
        self.is_hold_released.swap(false, Ordering::AcqRel)
    }

    /// Stops reading the connection for so many milliseconds, since its client has exceeded a
    /// quota.
    pub(crate) fn mute(&self, wait_ms: i64) {
        if wait_ms > 0 {
            let until = Instant::now() + Duration::from_millis(wait_ms as u64);
            let mut muted_until = self.muted_until.lock();
            *muted_until = Some(muted_until.map_or(until, |before| before.max(until)));
        }
    }
}

/// Determines which APIs a listener serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ListenerRole {
    /// Clients and other brokers.
    Broker,
    /// The controller quorum's own requests.
    Controller,
}
