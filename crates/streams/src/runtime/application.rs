//! The state that the threads of an instance and its handle share. No lock is taken for a record.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use klamm_client::StreamsEndpoint;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::metrics::Report;
use super::plan::{PartitionCounts, Plan};
use super::stalls::StallKey;
use super::state_dir::{StateDir, check_name};
use super::thread::{Orders, Question};
use super::{Environment, StreamsError};
use crate::config::StreamsConfig;
use crate::error::TopologyError;
use crate::limits::CLOSE_PATIENCE;
use crate::serde::Uuid;
use crate::task::Pulse;
use crate::task::state::StoreBuilder;
use crate::topology::Topology;

/// The state of an instance, with the numbers of Kafka's `client-state` metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// A thread waits for its tasks, restores or warms up their stores, or gets no answer from the brokers.
    /// An instance without threads is in this state too.
    Rebalancing = 1,
    /// All threads run all their active tasks.
    Running,
    /// The instance is closing.
    PendingShutdown,
    /// The instance has closed.
    NotRunning,
    /// A thread has failed, and the others are closing.
    PendingError,
    /// The instance has ended with an error.
    Error,
}

impl State {
    /// Returns whether all threads have ended.
    pub fn has_ended(self) -> bool {
        matches!(self, Self::NotRunning | Self::Error)
    }
}

pub(super) struct Application {
    pub topology: Topology,
    pub config: Arc<StreamsConfig>,
    pub environment: Arc<dyn Environment>,
    pub dir: Arc<StateDir>,
    /// Made by the first thread, so that all threads announce the same topics to the group.
    pub plan: OnceLock<Arc<Plan>>,
    /// The runtime for heartbeats, so that a busy stream thread stays in its group.
    pub background: OnceLock<Handle>,
    /// Distinguishes this start of the process from earlier ones on the same state directory.
    pub start_id: Uuid,
    pub is_paused: AtomicBool,
    /// Whether the threads are to hand their tasks over.
    pub is_leaving: AtomicBool,
    pub state: watch::Sender<State>,
    /// When each stall was last logged.
    pub warned_stalls: Mutex<BTreeMap<StallKey, Instant>>,
    thread_count: AtomicUsize,
    board: Mutex<Board>,
}

/// The part of the shared state that is behind the lock.
#[derive(Default)]
pub(super) struct Board {
    pub threads: BTreeMap<usize, ThreadLink>,
    pub endpoints: Vec<StreamsEndpoint>,
    pub counts: Arc<PartitionCounts>,
    pub failed_threads: u64,
    pub error: Option<StreamsError>,
    pub is_closing: bool,
    has_failed: bool,
}

pub(super) struct ThreadLink {
    pub questions: mpsc::UnboundedSender<Question>,
    /// Takes the time that the thread has for closing; `None` once it was told to.
    pub stop: Option<oneshot::Sender<Duration>>,
    pub report: Report,
    pub reported_at: Instant,
    pub pulse: Arc<Pulse>,
}

impl Application {
    pub(super) fn new(
        topology: Topology,
        config: StreamsConfig,
        environment: Arc<dyn Environment>,
    ) -> Result<Arc<Self>, StreamsError> {
        if topology.nodes.is_empty() {
            return Err(TopologyError::InvalidArgument(
                "the topology has no input topics".to_owned(),
            )
            .into());
        }

        // The name becomes that of a folder, and a part of the changelog's.
        for store in topology.store_specs() {
            check_name("a store's name", &store.name)?;
        }

        // An engine is the application's own storage for a store, and needs a folder. An empty `state.dir`
        // keeps all stores in memory.
        let has_no_folder =
            |store: &&StoreBuilder| store.in_memory || config.state_dir.as_os_str().is_empty();
        if let Some(store) = topology
            .store_specs()
            .filter(has_no_folder)
            .find(|store| store.engine.is_some())
        {
            let reason = format!(
                "store {} has a custom storage engine, so it needs a state.dir and cannot be in memory",
                store.name
            );
            return Err(TopologyError::InvalidArgument(reason).into());
        }

        // Invalid consumer and producer settings fail here, and not later in a stream thread.
        config.check_clients()?;
        Ok(Arc::new(Self {
            // The random id becomes the process id unless the directory has one from an earlier start.
            dir: Arc::new(StateDir::open(&config, Uuid(environment.random()))?),
            start_id: Uuid(environment.random()),
            is_leaving: AtomicBool::new(false),
            topology,
            config: Arc::new(config),
            environment,
            plan: OnceLock::new(),
            background: OnceLock::new(),
            is_paused: AtomicBool::new(false),
            state: watch::Sender::new(State::Rebalancing),
            warned_stalls: Mutex::default(),
            thread_count: AtomicUsize::new(0),
            board: Mutex::default(),
        }))
    }

    /// Returns the start of the transactional ids, and the default of `client.id`.
    pub(super) fn process_name(&self) -> String {
        format!("{}-{}", self.config.application_id, self.dir.process_id)
    }

    pub(super) fn client_id(&self) -> String {
        self.config
            .client_id
            .clone()
            .unwrap_or_else(|| self.process_name())
    }

    pub(super) fn thread_name(&self, number: usize) -> String {
        format!("{}-StreamThread-{number}", self.client_id())
    }

    /// Calls processors, serdes or other code of the application. The stream thread's own runtime stands still
    /// while that code blocks, so `Handle::current` and `tokio::spawn` give it the background runtime.
    pub(super) fn call_out<T>(&self, call: impl FnOnce() -> T) -> T {
        let _current = self.background.get().map(Handle::enter);
        call()
    }

    /// Notes that a thread waits for brokers or for a serde's service. Returns whether it should go on waiting.
    pub(super) fn note_outage(&self, thread: usize) -> bool {
        self.change(|board| {
            let Some(link) = board.threads.get_mut(&thread) else {
                return false;
            };
            // The thread's next report corrects this.
            link.report.is_running = false;
            link.stop.is_some()
        })
    }

    /// Returns one thread's part of a budget of the instance.
    pub(super) fn share(&self, bytes: usize) -> usize {
        bytes / self.thread_count.load(Ordering::Relaxed).max(1)
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&Board) -> T) -> T {
        read(&self.board.lock())
    }

    /// Changes the board, and derives the instance's state from it.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Board) -> T) -> T {
        let mut board = self.board.lock();
        let result = change(&mut board);
        self.thread_count
            .store(board.threads.len(), Ordering::Relaxed);

        let state = board.state();
        if state.has_ended() {
            self.dir.unlock();
        }
        let has_changed = self
            .state
            .send_if_modified(|known| std::mem::replace(known, state) != state);
        if has_changed {
            tracing::info!(
                application = self.config.application_id,
                ?state,
                "the instance's state changed"
            );
        }

        result
    }

    /// Waits for a state that `is_reached` accepts, or for the instance's end.
    pub(super) async fn wait_for(&self, is_reached: impl Fn(State) -> bool) -> State {
        let mut states = self.state.subscribe();
        let reached = states
            .wait_for(|state| is_reached(*state) || state.has_ended())
            .await;
        *reached.expect("the application holds the sender")
    }
}

impl Board {
    /// Makes room for a thread under the lowest free number; `None` if the instance is closing.
    pub(super) fn enlist(&mut self) -> Option<Orders> {
        if self.is_closing {
            return None;
        }

        let number =
            (1..=self.threads.len() + 1).find(|number| !self.threads.contains_key(number))?;
        let (questions, asked) = mpsc::unbounded_channel();
        let (stop, stopped) = oneshot::channel();
        let pulse = Arc::<Pulse>::default();
        let link = ThreadLink {
            questions,
            stop: Some(stop),
            report: Report::default(),
            reported_at: Instant::now(),
            pulse: pulse.clone(),
        };
        self.threads.insert(number, link);

        Some(Orders {
            number,
            questions: asked,
            stop: stopped,
            pulse,
        })
    }

    pub(super) fn close(&mut self, patience: Duration) {
        self.is_closing = true;
        for thread in self.threads.values_mut() {
            thread.stop(patience);
        }
    }

    /// Removes a thread that has ended. Its error ends the instance.
    pub(super) fn dismiss(&mut self, number: usize, result: Result<(), StreamsError>) {
        self.threads.remove(&number);
        if let Err(error) = result {
            self.has_failed = true;
            self.error.get_or_insert(error);
            self.close(CLOSE_PATIENCE);
        }
    }

    fn state(&self) -> State {
        match (self.is_closing, self.has_failed, self.threads.is_empty()) {
            (false, _, false) if self.threads.values().all(|thread| thread.report.is_running) => {
                State::Running
            }
            (false, ..) => State::Rebalancing,
            (true, false, false) => State::PendingShutdown,
            (true, false, true) => State::NotRunning,
            (true, true, false) => State::PendingError,
            (true, true, true) => State::Error,
        }
    }
}

impl ThreadLink {
    pub(super) fn stop(&mut self, patience: Duration) {
        if let Some(stop) = self.stop.take() {
            // The time counts from now, also for a thread that is blocked and hears of it later.
            if let Some(deadline) = Instant::now().checked_add(patience) {
                self.pulse.deadline.get_or_init(|| deadline);
            }
            // A thread that has just ended no longer listens.
            let _ = stop.send(patience);
        }
    }
}
