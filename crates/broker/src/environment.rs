//! The seams between the broker and the world: network, disk, clock, randomness and threads.
//!
//! The broker runs unchanged in a simulation, which replaces each of them: one thread, one seed, a clock that
//! jumps.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use klamm_config::Listener;
use klamm_log::disk::Disk;
use klamm_net::Network;
use klamm_protocol::Uuid;
use tokio::sync::oneshot;

use crate::limits::{BLOCKING_THREADS_MAX, Bounds};
use crate::log_level::LogLevel;

/// A task of one thread.
pub type LocalTask = Pin<Box<dyn Future<Output = ()>>>;

/// Makes a task on the thread that will run it.
pub type TaskMaker = Box<dyn FnOnce() -> LocalTask + Send>;

/// The thread that runs a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TaskThread {
    /// One of the threads that serve connections, counted from 0; the number wraps around.
    Worker(usize),
    /// The thread that applies metadata images, and runs the timers and the housekeeping.
    Control,
    /// The thread of the metadata driver, the controller listener and the broker's heartbeats. Its tasks take no
    /// coordinator's or partition's lock, so that client load causes neither an election nor a fencing.
    Quorum,
    /// The thread that never waits for a disk: it accepts connections, and notices when the others hang.
    Watch,
    /// A thread that is usually idle. It serves the followers of a leader whose workers hang.
    Spare,
}

/// A kind of work that has threads of its own, so that it delays neither flushes nor the other kinds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Help {
    /// Reads of a log that a client waits for: cold data, searches by time, indexes.
    Read,
    /// Compression and decompression of produced batches.
    Compute,
    /// Rounds of compaction.
    Compact,
    /// Building a broker heartbeat, which takes the locks of damaged and leaderless logs.
    Heartbeat,
    /// Decisions of a large cluster's controller, and the decoding and replay of many metadata records.
    Metadata,
}

/// Threads.
pub trait Executors: Send + Sync {
    /// How many threads serve connections.
    fn workers(&self) -> usize;
    /// Returns the time that each worker has spent working.
    fn busy_times(&self) -> Vec<std::time::Duration> {
        Vec::new()
    }
    /// Whether the load is so light that the first worker should serve all connections.
    fn is_load_light(&self, _now: tokio::time::Instant) -> bool {
        false
    }
    /// Returns an idle worker if an active connection or fetcher should leave its saturated one.
    fn relieving_worker(&self, _worker: usize, _connection_id: u64) -> Option<usize> {
        None
    }
    /// Returns the least busy worker, and counts a new fetcher as load on it. Among equally busy workers, `number`
    /// decides. `None` unless the workers have been compared under the present heavy load.
    fn place_fetcher(&self, _number: usize, _now: tokio::time::Instant) -> Option<usize> {
        None
    }
    /// Runs a task on a thread. A task of an executor that has stopped is dropped.
    fn spawn(&self, thread: TaskThread, task: TaskMaker);
    /// Runs the task of a request that would delay a worker's other connections.
    fn spawn_heavy(&self, task: TaskMaker) {
        self.spawn(TaskThread::Worker(0), task);
    }
    /// Returns how many threads may open or close logs at once, given that `wanted` could be used.
    fn disk_threads(&self, wanted: usize) -> usize {
        wanted
    }
    /// Returns how many jobs of [`Self::run_blocking`] can run at a time.
    fn disk_pool_size(&self) -> usize {
        BLOCKING_THREADS_MAX
    }
    /// Returns the bounds that a simulation lowers.
    fn bounds(&self) -> Bounds {
        Bounds {
            follower_flushes_max: self.disk_pool_size(),
            ..Bounds::default()
        }
    }
    /// Returns the bytes of memory that the process may use now. `None` if that is unknown, as in a simulation.
    fn memory_limit(&self) -> Option<u64> {
        None
    }
    /// Whether sockets count against the limit of open files. In a simulation they may not.
    fn sockets_take_descriptors(&self) -> bool {
        true
    }
    /// Runs work that waits on the disk, away from the threads that run tasks.
    fn run_blocking(&self, work: Box<dyn FnOnce() + Send>);
    /// Runs work on the metadata log's files, which must not queue behind that of partitions.
    fn run_for_quorum(&self, work: Box<dyn FnOnce() + Send>) {
        self.run_blocking(work);
    }
    /// Runs work on the threads for its kind.
    fn run_helping(&self, _help: Help, work: Box<dyn FnOnce() + Send>) {
        self.run_blocking(work);
    }
    /// Runs work that grows with the users' data, away from the threads that run tasks. It waits for no disk.
    fn run_computing(&self, work: Box<dyn FnOnce() + Send>) {
        self.run_blocking(work);
    }
    /// Runs work and waits for it. The threads that serve clients get a core before it does.
    fn run_at_low_priority(&self, work: &mut (dyn FnMut() + Send)) {
        work();
    }
    /// Runs the watch's work on the disk, which must not wait behind any other.
    fn run_watching(&self, work: Box<dyn FnOnce() + Send>) {
        self.run_blocking(work);
    }
}

/// A wall clock, which may be set at any moment, and a monotonic clock for intervals.
pub trait Clock: Send + Sync {
    /// Returns milliseconds since 1970 UTC by the wall clock, for stored times and comparisons with
    /// them.
    fn now_ms(&self) -> i64;
    /// Returns milliseconds on a monotonic clock, for timeouts, sessions and other intervals. Its
    /// origin has no meaning, but it is positive, and only this process reads it.
    fn monotonic_ms(&self) -> i64;
}

/// A source of random numbers.
pub trait Random: Send + Sync {
    /// Sixteen random bytes as a number.
    fn next_u128(&self) -> u128;
}

/// Everything that the broker needs of the world.
#[derive(Clone)]
pub struct Environment {
    /// Sockets.
    pub network: Arc<dyn Network>,
    /// Files.
    pub disk: Arc<dyn Disk>,
    /// Time of day, and time that passes.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub random: Arc<dyn Random>,
    /// Threads.
    pub executors: Arc<dyn Executors>,
    /// The log's level.
    pub log_level: Arc<LogLevel>,
}

impl Environment {
    pub(crate) fn bounds(&self) -> Bounds {
        self.executors.bounds()
    }

    /// Returns the worker that should serve the connection, fetcher or partition with this number now.
    pub(crate) fn worker_for(&self, number: usize, now: tokio::time::Instant) -> TaskThread {
        TaskThread::Worker(if self.executors.is_load_light(now) {
            0
        } else {
            number % self.executors.workers()
        })
    }

    /// Returns the new number for a connection or fetcher on `thread`, if that is a saturated worker and another one
    /// is idle.
    pub(crate) fn relieving_worker(&self, thread: TaskThread, connection_id: u64) -> Option<usize> {
        let TaskThread::Worker(worker) = thread else {
            return None;
        };
        self.executors.relieving_worker(worker, connection_id)
    }

    /// Returns the host that others dial for an advertised listener. A listener without a host gets
    /// this machine's name, as in Kafka, or `localhost` if the machine has none.
    pub(crate) fn advertised_host(&self, listener: &Listener) -> String {
        let named = listener.host.clone().or_else(|| self.network.host_name());
        named.unwrap_or_else(|| "localhost".to_owned())
    }

    /// Runs `work` on a helper thread and waits for what it returns.
    pub async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Stopped<T> {
        let (done, result) = oneshot::channel();
        self.executors.run_blocking(Box::new(move || {
            let _ = done.send(work());
        }));
        result.await.map_err(|_| ExecutorStopped)
    }

    /// Like [`Self::blocking`], for work that commits and elections wait for.
    pub(crate) async fn blocking_for_quorum<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Stopped<T> {
        let (done, result) = oneshot::channel();
        self.executors.run_for_quorum(Box::new(move || {
            let _ = done.send(work());
        }));
        result.await.map_err(|_| ExecutorStopped)
    }

    /// Runs a task on a thread, and returns the receiver of its result. Dropping the receiver cancels the task.
    pub(crate) fn run_on<F>(
        &self,
        thread: TaskThread,
        task: impl FnOnce() -> F + Send + 'static,
    ) -> oneshot::Receiver<F::Output>
    where
        F: Future<Output: Send> + 'static,
    {
        let (mut done, result) = oneshot::channel();
        self.spawn(thread, move || async move {
            let output = tokio::select! {
                biased;
                () = done.closed() => return,
                output = task() => output,
            };
            let _ = done.send(output);
        });
        result
    }

    /// Runs `work` on the threads for its kind, and waits for what it returns. Work that nobody waits for any more
    /// does not begin.
    pub(crate) async fn helped<T: Send + 'static>(
        &self,
        help: Help,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Stopped<T> {
        let (done, result) = oneshot::channel();
        let job = move || {
            if !done.is_closed() {
                let _ = done.send(work());
            }
        };
        self.executors.run_helping(help, Box::new(job));
        result.await.map_err(|_| ExecutorStopped)
    }

    /// Runs an async task on a thread.
    pub fn spawn<F>(&self, thread: TaskThread, task: impl FnOnce() -> F + Send + 'static)
    where
        F: Future<Output = ()> + 'static,
    {
        self.executors
            .spawn(thread, Box::new(move || Box::pin(task())));
    }
}

/// The result of work given to an executor.
pub type Stopped<T> = Result<T, ExecutorStopped>;

/// The process is ending; the work was not done, or its result is not known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the broker is stopping")]
pub struct ExecutorStopped;

/// The machine's clocks.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now_ms(&self) -> i64 {
        let elapsed = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        elapsed.as_millis() as i64
    }

    fn monotonic_ms(&self) -> i64 {
        // It starts at the wall clock's time, so that its values have the usual magnitude.
        static START: OnceLock<(Instant, i64)> = OnceLock::new();
        let (start, start_ms) = START.get_or_init(|| (Instant::now(), self.now_ms().max(1)));
        start_ms + start.elapsed().as_millis() as i64
    }
}

/// The kernel's random numbers.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemRandom;

impl Random for SystemRandom {
    fn next_u128(&self) -> u128 {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes).expect("the kernel has a source of random numbers");
        u128::from_ne_bytes(bytes)
    }
}

/// A random id whose text does not begin with a dash, which command lines would take for an option.
pub(crate) fn random_uuid(environment: &Environment) -> Uuid {
    loop {
        // Sets the bits that mark a random UUID: version 4, variant 1.
        let versioned =
            environment.random.next_u128() & !(0xf << 76 | 0x3 << 62) | 0x4 << 76 | 0x2 << 62;
        let id = Uuid(versioned.to_be_bytes());
        if !id.to_string().starts_with('-') {
            return id;
        }
    }
}
