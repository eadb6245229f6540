//! Runs a topology against a cluster, as a member of a streams group (KIP-1071).
//!
//! The coordinator creates the internal topics and assigns the tasks. `thread` has a stream thread's
//! loop and its promises; `application` is all that threads share.

mod active;
mod application;
mod background;
mod catch_up;
mod clients;
mod environment;
mod executor;
mod globals;
mod growth;
mod input;
mod input_rows;
mod lookup;
mod metrics;
mod own_commits;
mod patterns;
mod plan;
mod purge;
mod queries;
mod rates;
mod restore;
mod sender;
mod stalls;
mod state_dir;
mod table_fill;
mod takeover;
mod thread;
mod transaction_size;
mod watermarks;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

pub use self::application::State;
use self::application::{Application, Board};
pub use self::environment::Environment;
use self::environment::System;
pub use self::metrics::{Metric, TaskMetadata, TaskState};
pub use self::queries::{
    Answer, Instance, KeyMetadata, Position, QueryError, StoreQuery, StoreReader,
};
pub use self::stalls::Stall;
use self::state_dir::StateDir;
pub(crate) use self::watermarks::{Front, SourceClock};
use crate::config::StreamsConfig;
use crate::limits::{CLOSE_MARGIN, CLOSE_PATIENCE, HAND_OVER_PATIENCE, IDLE_MAX};
use crate::restore_event::RestoreStage;
use crate::serde::{Uuid, outage};
use crate::streams_error::{FailureResponse, StreamsError};
use crate::topology::Topology;

/// A running instance of an application. It works on threads of its own, and closes in the background
/// when it is dropped.
///
/// ```no_run
/// use klamm_streams::{Streams, StreamsBuilder, StreamsConfig};
///
/// # async fn run() -> Result<(), klamm_streams::BoxError> {
/// let builder = StreamsBuilder::new();
/// builder.stream::<String, String>("lines").map_values(|line| line.to_uppercase()).to("loud");
/// let streams = Streams::start(builder.build()?, StreamsConfig::new("shout", "localhost:9092")).await?;
/// streams.run_until_interrupted().await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "the instance closes when it is dropped; call `run_until_interrupted` to keep it running"]
pub struct Streams {
    application: Arc<Application>,
    metrics_address: Option<SocketAddr>,
}

impl Streams {
    /// Starts an instance and waits until it is [`State::Running`].
    pub async fn start(topology: Topology, config: StreamsConfig) -> Result<Self, StreamsError> {
        let streams = Self::spawn(topology, config)?;
        let state = streams
            .application
            .wait_for(|state| state == State::Running)
            .await;
        if state.has_ended() {
            streams.wait().await?;
        }
        Ok(streams)
    }

    /// Starts an instance and returns at once. It needs no async runtime.
    pub fn spawn(topology: Topology, config: StreamsConfig) -> Result<Self, StreamsError> {
        let application = Application::new(topology, config, Arc::new(System))?;
        let streams = Self {
            metrics_address: background::start(&application)?,
            application,
        };
        for _ in 0..streams.application.config.stream_threads.max(1) {
            streams.add_thread();
        }
        Ok(streams)
    }

    /// Makes an instance whose one stream thread is the returned future, for the caller's tokio runtime.
    /// It starts no thread and serves no metrics, and is as deterministic as its environment.
    pub fn on_this_thread(
        topology: Topology,
        config: StreamsConfig,
        environment: Arc<dyn Environment>,
    ) -> Result<(Self, impl Future<Output = ()>), StreamsError> {
        let application = Application::new(topology, config, environment)?;
        let orders = application
            .change(Board::enlist)
            .expect("a new instance is not closing");
        let thread = thread::run(application.clone(), orders);
        Ok((
            Self {
                application,
                metrics_address: None,
            },
            thread,
        ))
    }

    /// Deletes the local stores of an instance that is not running; its next start restores them.
    pub fn clean_up(config: &StreamsConfig) -> Result<(), StreamsError> {
        let dir = StateDir::open(config, Uuid(System.random()))?;
        let removed = dir.remove_unused(Duration::ZERO);
        dir.unlock();
        Ok(removed?)
    }

    /// Starts another stream thread. Returns its name; `None` if the instance is closing.
    pub fn add_thread(&self) -> Option<String> {
        let orders = self.application.change(Board::enlist)?;
        let application = self.application.clone();
        let number = orders.number;
        let fail = move |application: &Application, error| {
            application.change(|board| board.dismiss(number, Err(StreamsError::Thread(error))));
        };

        let work = move || match tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
        {
            Ok(runtime) => {
                let watched = application.clone();
                outage::watch_this_thread(move || watched.note_outage(number));
                executor::run(&runtime, thread::run(application, orders));
            }
            Err(error) => fail(&application, error),
        };

        let spawned = std::thread::Builder::new()
            .name(format!("StreamThread-{number}"))
            .spawn(work);
        if let Err(error) = spawned {
            fail(&self.application, error);
            return None;
        }
        Some(self.application.thread_name(number))
    }

    /// Lets one stream thread commit and leave, and waits for it. Returns its name; `None` if there is none.
    pub async fn remove_thread(&self) -> Option<String> {
        let (number, questions) = self.application.change(|board| {
            let (number, thread) = board
                .threads
                .iter_mut()
                .rfind(|(_, thread)| thread.stop.is_some())?;
            thread.stop(CLOSE_PATIENCE);
            Some((*number, thread.questions.clone()))
        })?;
        questions.closed().await;
        Some(self.application.thread_name(number))
    }

    /// Returns the instance's state.
    pub fn state(&self) -> State {
        *self.application.state.borrow()
    }

    /// Returns a channel that always holds the instance's latest state.
    pub fn watch_state(&self) -> watch::Receiver<State> {
        self.application.state.subscribe()
    }

    /// Stops processing and punctuating. The instance keeps its tasks, commits, restores and answers queries.
    pub fn pause(&self) {
        self.application.is_paused.store(true, Ordering::Relaxed);
    }

    /// Continues after [`Streams::pause`].
    pub fn resume(&self) {
        self.application.is_paused.store(false, Ordering::Relaxed);
    }

    /// Returns whether the instance is paused.
    pub fn is_paused(&self) -> bool {
        self.application.is_paused.load(Ordering::Relaxed)
    }

    /// Returns a handle for queries of a store, which can be cloned and sent to other threads.
    ///
    /// ```
    /// # async fn example(streams: klamm_streams::Streams) -> Result<(), klamm_streams::QueryError> {
    /// let counts = streams.store::<String, i64>("counts").committed();
    /// println!("{:?}", counts.get("word".to_owned()).await?.value);
    /// # Ok(()) }
    /// ```
    pub fn store<K: Send + Sync + 'static, V: Send + 'static>(
        &self,
        name: &str,
    ) -> StoreQuery<K, V> {
        StoreQuery::new(self.application.clone(), name)
    }

    /// Returns the tasks of this instance with the lag of their stores.
    pub fn tasks(&self) -> Vec<TaskMetadata> {
        self.application.read(|board| {
            board
                .threads
                .values()
                .flat_map(|thread| thread.report.tasks.clone())
                .collect()
        })
    }

    /// Returns what has kept the instance from making progress for more than ten seconds; nothing if all
    /// is well. The instance may be [`State::Running`] all the same.
    ///
    /// ```
    /// # fn example(streams: klamm_streams::Streams) {
    /// for stall in streams.stalls() {
    ///     println!("{stall}");
    /// }
    /// # }
    /// ```
    pub fn stalls(&self) -> Vec<Stall> {
        self.application
            .read(|board| self.application.stalls(board))
    }

    /// Returns the metrics, as the threads last published them.
    pub fn metrics(&self) -> Vec<Metric> {
        self.application.metrics()
    }

    /// Returns the metrics in Prometheus' text format, for an HTTP server of the application's own.
    pub fn prometheus_metrics(&self) -> String {
        self.application.exposition()
    }

    /// Returns the address at which `klamm.metrics.listener` is served.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics_address
    }

    /// Waits until the instance has ended. The first caller gets the error that ended it.
    pub async fn wait(&self) -> Result<(), StreamsError> {
        self.application.wait_for(State::has_ended).await;
        self.application
            .change(|board| board.error.take())
            .map_or(Ok(()), Err)
    }

    /// Runs until SIGINT or SIGTERM, [hands its tasks over](Streams::hand_over) for up to 15 s, and closes.
    /// A second signal closes at once. Must be called within a tokio runtime.
    pub async fn run_until_interrupted(&self) -> Result<(), StreamsError> {
        let mut terminate = signal(SignalKind::terminate()).map_err(StreamsError::Thread)?;
        let mut interrupt = signal(SignalKind::interrupt()).map_err(StreamsError::Thread)?;
        tokio::select! {
            result = self.wait() => return result,
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }

        // A static member comes back for its tasks.
        if self
            .application
            .config
            .chosen_consumer("main")?
            .group_instance_id
            .is_none()
        {
            tokio::select! {
                _ = self.hand_over(HAND_OVER_PATIENCE) => {}
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        }
        self.close().await
    }

    /// Asks the other instances to take this one's tasks, each of which runs here until its new owner has its
    /// state. Close the instance afterwards: it gets no tasks any more while there are others.
    ///
    /// Returns false if tasks are still on their way after `patience`. There is nothing to wait for without
    /// other instances, or if the coordinator is Apache Kafka's.
    pub async fn hand_over(&self, patience: Duration) -> bool {
        self.application.is_leaving.store(true, Ordering::Relaxed);
        let is_done = |board: &Board| {
            board
                .threads
                .values()
                .all(|thread| thread.report.has_handed_over)
        };
        let handed_over = async {
            while !self.application.read(is_done) {
                tokio::time::sleep(IDLE_MAX).await;
            }
        };

        let is_in_time = tokio::time::timeout(patience, handed_over).await.is_ok();
        if !is_in_time {
            tracing::warn!(
                "other instances did not warm up all tasks within {patience:?}; they will restore the remaining \
                 state after taking over"
            );
        }
        is_in_time
    }

    /// Commits, saves the stores, leaves the group and ends the threads. Waits up to 30 s for brokers.
    pub async fn close(&self) -> Result<(), StreamsError> {
        self.close_within(CLOSE_PATIENCE).await
    }

    /// Closes, and gives up on brokers and async calls after this time.
    ///
    /// A processor that blocks cannot be interrupted. The call then fails in time all the same, and the
    /// instance ends when the processor returns.
    pub async fn close_within(&self, patience: Duration) -> Result<(), StreamsError> {
        self.application.change(|board| board.close(patience));

        // The caller may have no timers of tokio's, so the instance's own runtime keeps the time.
        let Some(background) = self.application.background.get() else {
            return self.wait().await;
        };
        let limit = patience.saturating_add(CLOSE_MARGIN);
        let deadline = background.spawn(async move { tokio::time::sleep(limit).await });
        tokio::select! {
            biased;
            result = self.wait() => result,
            Ok(()) = deadline => Err(StreamsError::CloseTimedOut(patience)),
        }
    }
}

impl std::fmt::Debug for Streams {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let id = &self.application.config.application_id;
        f.debug_struct("Streams")
            .field("application_id", id)
            .field("state", &self.state())
            .finish_non_exhaustive()
    }
}

impl Drop for Streams {
    fn drop(&mut self) {
        self.application.change(|board| board.close(CLOSE_PATIENCE));
    }
}
