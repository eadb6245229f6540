//! The pool of connections to other nodes.
//!
//! A connection carries one request at a time, because responses come in order and a slow one would
//! delay the rest. Each request type has its own limit of in-flight requests to a peer. So the
//! connections are bounded, and a heartbeat or a marker never waits for a request of another type.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread::{self, ThreadId};
use std::time::Duration;

use klamm_net::peer::{Link, PeerAddress, PeerConnection, PeerError, api_versions_request};
use klamm_protocol::{ApiKey, IntoStatic, Request};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::Dialer;
use crate::environment::Environment;
use crate::limits::{PEER_CONNECTION_IDLE_MS_MAX, PEER_FRAME_BYTES_MAX, PEERS_IDLE_MAX};
use crate::worker_threads::worker_pool;

/// In-flight requests of one type to one peer. Further ones wait in the order of their arrival.
pub(super) const IN_FLIGHT_MAX: usize = 32;
/// The same limit for log reads, which wait for no commit.
const READS_IN_FLIGHT_MAX: usize = 8;
/// Connections to one peer that are kept however long they are idle.
const LASTING_CONNECTIONS: usize = 4;
/// How long a connection that has been idle for long may take to prove that it still works.
const PROBE_TIMEOUT: Duration = Duration::from_millis(250);

/// The connections to other nodes. Clones share them.
#[derive(Clone)]
pub(crate) struct Peers {
    environment: Environment,
    dialer: Arc<Dialer>,
    client_id: String,
    pools: Arc<RwLock<BTreeMap<PeerAddress, Arc<Pool>>>>,
    traffic: Option<Arc<PeerTraffic>>,
}

/// The totals of the requests that a pool has sent.
#[derive(Debug, Default)]
pub(crate) struct PeerTraffic {
    pub(crate) requests: AtomicU64,
    pub(crate) responses: AtomicU64,
    pub(crate) outgoing_bytes: AtomicU64,
    pub(crate) incoming_bytes: AtomicU64,
}

impl PeerTraffic {
    fn add(&self, request_bytes: usize, response_bytes: Option<usize>) {
        self.requests.fetch_add(1, Relaxed);
        self.outgoing_bytes.fetch_add(request_bytes as u64, Relaxed);
        if let Some(bytes) = response_bytes {
            self.responses.fetch_add(1, Relaxed);
            self.incoming_bytes.fetch_add(bytes as u64, Relaxed);
        }
    }
}

/// The connections to one peer.
#[derive(Default)]
struct Pool {
    /// The most recently used connection is last.
    idle: Mutex<VecDeque<IdleConnection>>,
    permits: Mutex<BTreeMap<ApiKey, Arc<Semaphore>>>,
}

struct IdleConnection {
    link: Link,
    since: Instant,
    /// The thread whose runtime watches the socket.
    thread: ThreadId,
}

impl IdleConnection {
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
            pools: Arc::default(),
            traffic: None,
        }
    }

    pub(crate) fn counting(self, traffic: Arc<PeerTraffic>) -> Self {
        Self {
            traffic: Some(traffic),
            ..self
        }
    }

    /// Returns a pool that shares neither connections nor in-flight limits with this one.
    pub(crate) fn separate(&self) -> Self {
        Self {
            pools: Arc::default(),
            ..self.clone()
        }
    }

    pub(super) fn environment(&self) -> &Environment {
        &self.environment
    }

    /// Opens connections that stay out of the pool.
    pub(crate) fn dialer(&self) -> &Arc<Dialer> {
        &self.dialer
    }

    /// Sends a request over an idle connection, or over a new one, and waits up to `timeout` for
    /// the response. That includes the wait for earlier requests of its type.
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
        let left = || deadline.saturating_duration_since(Instant::now());
        let pool = self.pool(&address);

        // A request that is sent just before its deadline would time out and cost a connection.
        let queue_timeout = timeout / 2;
        let permits = pool.permits(R::KEY);
        let Ok(_permit) = tokio::time::timeout(queue_timeout, permits.acquire()).await else {
            return Err(PeerError::TimedOut {
                peer: address,
                after_ms: queue_timeout.as_millis() as u64,
            });
        };

        let mut connection = match pool.take(PROBE_TIMEOUT.min(timeout / 4)).await {
            Some(connection) => connection,
            None => {
                self.dialer
                    .dial(&self.environment, host, port, &self.client_id, left())
                    .await?
            }
        };

        let answer = connection.call_frame(request, left()).await;
        let response_bytes = answer.as_ref().ok().map(|answer| answer.frame.len());
        let response = answer.and_then(|answer| Ok(answer.decode::<R>()?.into_static()));
        if let Some(traffic) = &self.traffic {
            traffic.add(connection.sent_bytes(), response_bytes);
        }

        match response {
            // An unsupported request was not sent.
            Ok(_) | Err(PeerError::Unsupported { .. }) => {
                let idle_max = self.environment.bounds().peer_connections_idle_max;
                pool.give_back(connection, idle_max);
            }
            // The idle connections may be dead too, and each would cost a whole time-out to find
            // that.
            Err(_) => pool.idle.lock().clear(),
        }
        response
    }

    fn pool(&self, address: &PeerAddress) -> Arc<Pool> {
        if let Some(pool) = self.pools.read().get(address) {
            return pool.clone();
        }

        let mut pools = self.pools.write();
        if pools.len() >= PEERS_IDLE_MAX {
            let mut unused = pools.extract_if(.., |_, pool| Arc::strong_count(pool) == 1);
            drop(unused.next());
        }
        pools.entry(address.clone()).or_default().clone()
    }
}

impl Pool {
    fn permits(&self, api: ApiKey) -> Arc<Semaphore> {
        let count = match api {
            ApiKey::Fetch | ApiKey::ListOffsets | ApiKey::OffsetForLeaderEpoch => {
                READS_IN_FLIGHT_MAX
            }
            _ => IN_FLIGHT_MAX,
        };
        let create = || Arc::new(Semaphore::new(count));
        self.permits
            .lock()
            .entry(api)
            .or_insert_with(create)
            .clone()
    }

    /// Returns an idle connection; `None` if there is none that works.
    async fn take(&self, probe_timeout: Duration) -> Option<PeerConnection> {
        let mut idle = self.pop_open()?;
        // Otherwise the response would wait for the last user's thread, which may be busy.
        if idle.thread != thread::current().id() {
            idle.link.move_to_this_thread().ok()?;
        }

        let is_fresh = idle.is_fresh();
        // An idle link has no receive buffers. It takes them from this thread's pool.
        let mut connection = PeerConnection::resume(idle.link, worker_pool(), PEER_FRAME_BYTES_MAX);
        if is_fresh || Box::pin(probe(&mut connection, probe_timeout)).await {
            return Some(connection);
        }
        self.idle.lock().retain(IdleConnection::is_fresh);
        None
    }

    fn pop_open(&self) -> Option<IdleConnection> {
        loop {
            let mut idle = self.idle.lock().pop_back()?;
            if !idle.link.is_stale() {
                return Some(idle);
            }
        }
    }

    fn give_back(&self, connection: PeerConnection, idle_max: usize) {
        let Some(link) = connection.rest() else {
            return;
        };

        let mut idle = self.idle.lock();
        idle.push_back(IdleConnection {
            link,
            since: Instant::now(),
            thread: thread::current().id(),
        });
        while idle.len() > idle_max || (idle.len() > LASTING_CONNECTIONS && !idle[0].is_fresh()) {
            idle.pop_front();
        }
    }
}

/// Returns whether the peer still responds. The real request cannot be used to find that out,
/// because it may be slow, and may not be safe to repeat.
async fn probe(connection: &mut PeerConnection, timeout: Duration) -> bool {
    let request = api_versions_request();
    connection.call(&request, timeout).await.is_ok()
}
