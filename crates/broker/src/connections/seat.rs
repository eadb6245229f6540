//! The thread that serves a connection, and the move to another one when the node's load has changed.

use std::sync::Arc;

use klamm_net::Stream;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::Instant;

use crate::broker::Broker;
use crate::connections::connection;
use crate::connections::listener::{ConnectionPermit, Entrance};
use crate::environment::TaskThread;
use crate::security::peer::{ListenerRole, Peer};

/// The thread that serves a connection.
pub(super) struct Seat {
    pub(super) _permit: ConnectionPermit,
    pub(super) entrance: Arc<Entrance>,
    /// Selects its worker under a heavy load. At first it is its number among those of its listener.
    pub(super) number: usize,
    pub(super) thread: TaskThread,
    /// Held while the connection authenticates on the quorum thread.
    pub(super) quorum_login: Option<OwnedSemaphorePermit>,
}

/// A connection without unanswered requests, which any thread can take up.
pub(super) struct Client {
    pub(super) seat: Seat,
    pub(super) peer: Arc<Peer>,
    pub(super) stream: Stream,
    /// The bytes that were received and not handled yet.
    pub(super) unread: Vec<u8>,
    /// It has not seen the hang-ups that come during a move.
    pub(super) hang_ups: watch::Receiver<()>,
}

impl Seat {
    /// Selects another worker if this one is saturated and that one is idle.
    pub(super) fn rebalance(&mut self, broker: &Broker, connection_id: u64) {
        let environment = broker.environment();
        if let Some(idle_worker) = environment.relieving_worker(self.thread, connection_id) {
            self.number = idle_worker;
        }
    }

    /// Returns the thread to which the connection should move, if it is on another one.
    pub(super) fn better_thread(&self, broker: &Broker, now: Instant) -> Option<TaskThread> {
        let thread = match self.entrance.role {
            ListenerRole::Broker => broker.environment().worker_for(self.number, now),
            ListenerRole::Controller => TaskThread::Quorum,
        };
        (thread != self.thread && self.thread != TaskThread::Spare).then_some(thread)
    }
}

impl Client {
    /// Has another worker serve the connection from now on.
    pub(super) fn move_to(mut self, broker: Arc<Broker>, thread: TaskThread) {
        self.seat.thread = thread;
        broker
            .clone()
            .environment()
            .spawn(thread, move || async move {
                // After an error the stream reads as closed, so the connection ends in the usual way.
                if let Err(error) = self.stream.move_to_this_thread() {
                    tracing::warn!(
                        "cannot serve the connection from {} any longer: {error}",
                        self.peer.address
                    );
                    self.unread.clear();
                }

                if let (Some(cutter), ListenerRole::Broker) = (self.stream.cutter(), self.peer.role)
                {
                    broker.open_connections().insert(
                        self.peer.connection_id,
                        self.peer.meter.clone(),
                        Some(cutter),
                    );
                }

                connection::serve(broker, self).await;
            });
    }
}
