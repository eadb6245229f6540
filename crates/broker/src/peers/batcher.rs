//! Combines the entries that are bound for one peer into few requests.
//!
//! No timer collects entries. An entry is sent at once if its queue's [`Window`] has room, and
//! otherwise with all other waiting entries as soon as a batch completes or stalls. An entry is
//! sent at most once, and entries may overtake each other.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use klamm_protocol::Request;
use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::window::Window;
use super::{PeerAddress, PeerError, Peers};

/// The estimated size at which a batch is split, so that the peer does not treat it as a heavy request.
const REQUEST_BYTES_MAX: usize = 32 * 1024;
/// A batch that takes longer no longer counts against the window. It may be waiting for a partition
/// that cannot commit, or on a dead connection.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// Idle queues are dropped whenever the number of queues reaches a multiple of this.
const QUEUES_PER_SWEEP: usize = 1024;

/// One caller's part of a batched request.
pub(crate) trait Entry: Sized + Send + 'static {
    /// Entries of different classes share neither a request nor a queue.
    type Class: Ord;
    /// Identifies the entry in a response. No request has a key twice, because Kafka keeps one
    /// result for each key.
    type Key: Ord;
    /// The entry's part of the response.
    type Outcome: Send;

    fn key(&self) -> Self::Key;

    /// Returns the approximate encoded size.
    fn size_bytes(&self) -> usize;

    /// Sends one request. `entries` is not empty, is of one class, and is sorted by key.
    async fn send(
        entries: Vec<Self>,
        recipient: Recipient<'_>,
    ) -> Result<Outcomes<Self>, PeerError>;
}

/// A response, split by entry.
pub(crate) type Outcomes<E> = BTreeMap<<E as Entry>::Key, <E as Entry>::Outcome>;

/// Why an entry has no outcome. It may have been applied nevertheless.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BatchError {
    #[error(transparent)]
    Peer(Arc<PeerError>),
    #[error("the response is incomplete")]
    Omitted,
    #[error("the broker is stopping")]
    Stopping,
}

/// The peer that a batch is sent to.
pub(crate) struct Recipient<'q> {
    peers: &'q Peers,
    address: &'q PeerAddress,
    timeout: Duration,
}

impl Recipient<'_> {
    pub(crate) async fn call<R: Request>(
        &self,
        request: &R,
    ) -> Result<R::Response<'static>, PeerError> {
        let PeerAddress { host, port } = self.address;
        self.peers.call(host, *port, request, self.timeout).await
    }
}

/// The queues for one type of entry.
pub(crate) struct Batcher<E: Entry> {
    peers: Peers,
    timeout: Duration,
    queues: RwLock<Queues<E>>,
}

type Queues<E> = BTreeMap<(PeerAddress, <E as Entry>::Class), Arc<Queue<E>>>;

struct Queue<E: Entry> {
    peers: Peers,
    address: PeerAddress,
    timeout: Duration,
    /// Spreads the queues over the workers.
    number: usize,
    state: Mutex<QueueState<E>>,
}

struct QueueState<E: Entry> {
    /// If there are any, either `is_starting` is set or the window is full.
    waiting: Vec<QueuedEntry<E>>,
    /// Whether a task has been spawned that will take all waiting entries.
    is_starting: bool,
    /// The batches that have neither completed nor stalled, including one that is starting.
    in_flight_count: usize,
    window: Window,
}

struct QueuedEntry<E: Entry> {
    entry: E,
    since: Instant,
    caller: oneshot::Sender<Result<E::Outcome, BatchError>>,
}

/// The entries of one request.
struct Part<E: Entry> {
    entries: BTreeMap<E::Key, QueuedEntry<E>>,
    size_bytes: usize,
}

impl<E: Entry> Batcher<E> {
    /// `timeout` applies to each request.
    pub(crate) fn new(peers: Peers, timeout: Duration) -> Self {
        Self {
            peers,
            timeout,
            queues: RwLock::default(),
        }
    }

    /// Sends an entry and waits for its outcome. Cancelling affects no other entry.
    pub(crate) async fn call(
        &self,
        address: PeerAddress,
        class: E::Class,
        entry: E,
    ) -> Result<E::Outcome, BatchError> {
        let (caller, outcome) = oneshot::channel();
        let since = Instant::now();
        self.queue(address, class).push(QueuedEntry {
            entry,
            since,
            caller,
        });
        outcome.await.unwrap_or(Err(BatchError::Stopping))
    }

    fn queue(&self, address: PeerAddress, class: E::Class) -> Arc<Queue<E>> {
        let route = (address, class);
        if let Some(queue) = self.queues.read().get(&route) {
            return queue.clone();
        }

        let mut queues = self.queues.write();
        if queues.len().is_multiple_of(QUEUES_PER_SWEEP) {
            // A queue with entries is also held by a task.
            queues.retain(|_, queue| Arc::strong_count(queue) > 1);
        }
        let number = queues.len();
        let queue = queues.entry(route).or_insert_with_key(|(address, _)| {
            Arc::new(Queue {
                peers: self.peers.clone(),
                address: address.clone(),
                timeout: self.timeout,
                number,
                state: Mutex::new(QueueState {
                    waiting: Vec::new(),
                    is_starting: false,
                    in_flight_count: 0,
                    window: Window::new(),
                }),
            })
        });
        queue.clone()
    }
}

impl<E: Entry> Queue<E> {
    fn push(self: &Arc<Self>, queued: QueuedEntry<E>) {
        let mut state = self.state.lock();
        state.waiting.push(queued);
        self.start_if_due(state);
    }

    fn start_if_due(self: &Arc<Self>, mut state: MutexGuard<'_, QueueState<E>>) {
        let is_full = state.in_flight_count >= state.window.width();
        if is_full || state.is_starting || state.waiting.is_empty() {
            return;
        }
        state.is_starting = true;
        state.in_flight_count += 1;
        drop(state);

        let queue = self.clone();
        let environment = self.peers.environment();
        let worker = environment.worker_for(self.number, Instant::now());
        environment.spawn(worker, move || queue.send_batch());
    }

    async fn send_batch(self: Arc<Self>) {
        let parts = split(self.take_waiting());
        let mut sending = pin!(join_all(parts.into_iter().map(|part| self.send(part))));
        let is_stalled = tokio::time::timeout(STALLED_AFTER, &mut sending)
            .await
            .is_err();
        self.leave_window();
        if is_stalled {
            sending.await;
        }
    }

    fn take_waiting(&self) -> Vec<QueuedEntry<E>> {
        let mut state = self.state.lock();
        state.is_starting = false;
        let batch = std::mem::take(&mut state.waiting);
        if let Some(first) = batch.first() {
            state.window.note_batch(batch.len(), first.since.elapsed());
        }
        batch
    }

    fn leave_window(self: &Arc<Self>) {
        let mut state = self.state.lock();
        state.in_flight_count -= 1;
        self.start_if_due(state);
    }

    async fn send(&self, part: Part<E>) {
        let (entries, callers): (Vec<_>, Vec<_>) = part
            .entries
            .into_iter()
            .map(|(key, queued)| (queued.entry, (key, queued.caller)))
            .unzip();
        let recipient = Recipient {
            peers: &self.peers,
            address: &self.address,
            timeout: self.timeout,
        };

        let mut response = E::send(entries, recipient).await.map_err(Arc::new);
        for (key, caller) in callers {
            let _ = caller.send(match &mut response {
                Ok(outcomes) => outcomes.remove(&key).ok_or(BatchError::Omitted),
                Err(error) => Err(BatchError::Peer(error.clone())),
            });
        }
    }
}

/// Splits a batch into requests of bounded size without duplicate keys. Cancelled entries are dropped.
fn split<E: Entry>(batch: Vec<QueuedEntry<E>>) -> Vec<Part<E>> {
    let mut parts: Vec<Part<E>> = Vec::new();
    for queued in batch
        .into_iter()
        .filter(|queued| !queued.caller.is_closed())
    {
        let key = queued.entry.key();
        let size_bytes = queued.entry.size_bytes();
        let fitting = parts.iter_mut().find(|part| {
            part.size_bytes + size_bytes <= REQUEST_BYTES_MAX && !part.entries.contains_key(&key)
        });
        match fitting {
            Some(part) => {
                part.size_bytes += size_bytes;
                part.entries.insert(key, queued);
            }
            None => parts.push(Part {
                entries: [(key, queued)].into(),
                size_bytes,
            }),
        }
    }
    parts
}
