//! The pool of idle connections.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use klamm_net::peer::{Link, PeerAddress, PeerConnection, PeerError};
use klamm_protocol::Request;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Dialer;
use crate::environment::Environment;
use crate::limits::{PEER_CONNECTION_IDLE_MS_MAX, PEER_FRAME_BYTES_MAX, PEERS_IDLE_MAX};
use crate::worker_threads::worker_pool;

/// The idle connections to other nodes.
pub(crate) struct Peers {
    environment: Environment,
    dialer: Arc<Dialer>,
    client_id: String,
    idle: Mutex<BTreeMap<PeerAddress, VecDeque<Idle>>>,
}

struct Idle {
    link: Link,
    since: Instant,
}

impl Idle {
    fn is_fresh(&self) -> bool {
        self.since.elapsed() < Duration::from_millis(PEER_CONNECTION_IDLE_MS_MAX)
    }
}

impl Peers {
    /// No connections yet. `client_id` is how this node names itself.
    pub(crate) fn new(environment: Environment, dialer: Arc<Dialer>, client_id: String) -> Self {
        Self {
            environment,
            dialer,
            client_id,
            idle: Mutex::default(),
        }
    }

    /// Opens connections that stay out of the pool.
    pub(crate) fn dialer(&self) -> &Arc<Dialer> {
        &self.dialer
    }

    /// Sends a request over an idle connection, or over a new one, and waits up to `timeout` for
    /// the response.
    pub(crate) async fn call<R: Request>(
        &self,
        host: &str,
        port: u16,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response<'static>, PeerError> {
        let deadline = Instant::now() + timeout;
        let address = PeerAddress {
            host: host.to_owned(),
            port,
        };
        let mut connection = match self.take(&address) {
            // An idle link has no receive buffers. It takes them from this thread's pool.
            Some(link) => PeerConnection::resume(link, worker_pool(), PEER_FRAME_BYTES_MAX),
            None => {
                self.dialer
                    .dial(&self.environment, host, port, &self.client_id, timeout)
                    .await?
            }
        };

        let left = deadline.saturating_duration_since(Instant::now());
        let response = connection.call(request, left).await;
        match response {
            // An unsupported request was not sent.
            Ok(_) | Err(PeerError::Unsupported { .. }) => self.give_back(address, connection),
            // The idle connections may be dead too, and each would cost a whole time-out to find
            // that.
            Err(_) => drop(self.idle.lock().remove(&address)),
        }
        response
    }

    fn take(&self, address: &PeerAddress) -> Option<Link> {
        let mut idle = self.idle.lock();
        let links = idle.get_mut(address)?;
        while let Some(mut resting) = links.pop_back() {
            if resting.is_fresh() && !resting.link.is_stale() {
                return Some(resting.link);
            }
        }
        idle.remove(address);
        None
    }

    fn give_back(&self, address: PeerAddress, connection: PeerConnection) {
        let Some(link) = connection.rest() else {
            return;
        };

        let mut idle = self.idle.lock();
        if idle.len() >= PEERS_IDLE_MAX && !idle.contains_key(&address) {
            idle.pop_first();
        }
        let links = idle.entry(address).or_default();
        links.push_back(Idle {
            link,
            since: Instant::now(),
        });

        let idle_max = self.environment.bounds().peer_connections_idle_max;
        while links.len() > idle_max || links.front().is_some_and(|oldest| !oldest.is_fresh()) {
            links.pop_front();
        }
    }
}
