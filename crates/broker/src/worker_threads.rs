//! The threads of a real broker: one a core that serves connections, one each for the quorum, control,
//! heavy requests and the watch, and helpers for the disk and for long computations.
//!
//! Each worker runs a single-threaded runtime, so what a request touches stays on one core and nothing is
//! handed to another thread on the way from socket to log and back.

use std::io;
use std::sync::Mutex;
use std::thread::JoinHandle;
use std::time::Duration;

use klamm_net::BufferPool;
use tokio::runtime::{Builder, Handle, LocalOptions, Runtime};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::Instant;

use crate::environment::{Executors, Help, TaskMaker, TaskThread};
use crate::limits::{
    BLOCKING_THREAD_IDLE_MS, BLOCKING_THREADS_MAX, CLEANER_THREADS_MAX, FREE_BUFFER_BYTES_MAX,
    READING_THREADS_MAX, STOP_MS_MAX,
};
use crate::worker_load::WorkerLoad;

/// A large machine has so many disk threads and so many read threads for each worker.
const HELPERS_PER_WORKER: usize = 2;

/// A machine with many disks has so many of each for each log directory.
const HELPERS_PER_LOG_DIR: usize = 4;

/// One each for a decision, a replay and a response to decode, and one for a decision that was discarded.
const METADATA_THREADS_MAX: usize = 4;

/// The threads. They end, and with them all tasks, when [`WorkerThreads::stop`] is called.
pub struct WorkerThreads {
    workers: Vec<UnboundedSender<TaskMaker>>,
    load: WorkerLoad,
    disk_threads_max: usize,
    /// Replaces the process's memory limit.
    memory_limit: Option<u64>,
    control: UnboundedSender<TaskMaker>,
    quorum: UnboundedSender<TaskMaker>,
    heavy: UnboundedSender<TaskMaker>,
    watch: UnboundedSender<TaskMaker>,
    blocking: Handle,
    quorum_blocking: Handle,
    watching: Handle,
    reading: Helpers,
    computing: Helpers,
    compacting: Helpers,
    heartbeats: Helpers,
    metadata: Helpers,
    threads: Mutex<Vec<JoinHandle<()>>>,
    stopping: tokio::sync::watch::Sender<bool>,
}

impl WorkerThreads {
    /// Starts `workers` threads for connections (0: one a core), and one each for the quorum, control, heavy
    /// requests and the watch. The pools for disk work grow with the workers and with `log_dirs`.
    ///
    /// # Errors
    /// When the system gives no more threads or descriptors.
    pub fn start(workers: usize, log_dirs: usize) -> io::Result<Self> {
        let workers = match workers {
            0 => std::thread::available_parallelism().map_or(1, |cores| cores.get()),
            count => count,
        };

        let helpers = usize::max(HELPERS_PER_WORKER * workers, HELPERS_PER_LOG_DIR * log_dirs);
        let disk_threads_max = BLOCKING_THREADS_MAX.max(helpers);
        let read_threads_max = READING_THREADS_MAX.max(helpers);
        let reading = Helpers::new("klamm-read", read_threads_max, Priority::Normal)?;
        // These can keep every core busy, and a worker that wakes must not wait for the end of their turn.
        let computing = Helpers::new("klamm-compute", workers, Priority::Low)?;
        // The internal topics have a thread beside those of `log.cleaner.threads`.
        let compacting = Helpers::new("klamm-cleaner", CLEANER_THREADS_MAX + 1, Priority::Normal)?;
        let heartbeats = Helpers::new("klamm-heartbeat", 1, Priority::Normal)?;
        let metadata = Helpers::new("klamm-metadata", METADATA_THREADS_MAX, Priority::Normal)?;

        let (stopping, _) = tokio::sync::watch::channel(false);
        let mut threads = Vec::new();
        let mut start =
            |name: String| start_thread(name, disk_threads_max, &stopping, &mut threads);
        // Disk work uses the blocking pool of the control thread's runtime. The watch checks the node's health, and has
        // its own pool, since the other may hang in a disk. So has the quorum, since the other may have a long queue.
        let (control, blocking) = start("klamm-control".into())?;
        let (quorum, quorum_blocking) = start("klamm-quorum".into())?;
        let (heavy, _) = start("klamm-heavy".into())?;
        let (watch, watching) = start("klamm-watch".into())?;
        let (workers, runtimes): (_, Vec<_>) = (0..workers)
            .map(|index| start(format!("klamm-worker-{index}")))
            .collect::<io::Result<_>>()?;

        Ok(Self {
            workers,
            load: WorkerLoad::new(runtimes.iter().map(Handle::metrics).collect()),
            disk_threads_max,
            memory_limit: None,
            control,
            quorum,
            heavy,
            watch,
            blocking,
            quorum_blocking,
            watching,
            reading,
            computing,
            compacting,
            heartbeats,
            metadata,
            threads: Mutex::new(threads),
            stopping,
        })
    }

    /// Sizes the node's memory budget for this many bytes instead of the process's limit, if they are given.
    #[must_use]
    pub fn with_memory_limit(mut self, bytes: Option<u64>) -> Self {
        self.memory_limit = bytes;
        self
    }

    /// Ends all tasks and waits for the threads.
    pub fn stop(&self) {
        self.stopping.send_replace(true);
        let mut threads = std::mem::take(
            &mut *self
                .threads
                .lock()
                .unwrap_or_else(|poisoned| poisoned.into_inner()),
        );
        let helpers = [
            &self.reading,
            &self.computing,
            &self.compacting,
            &self.heartbeats,
            &self.metadata,
        ];
        threads.extend(helpers.into_iter().filter_map(Helpers::stop));

        for thread in threads {
            let _ = thread.join();
        }
    }
}

impl Executors for WorkerThreads {
    fn workers(&self) -> usize {
        self.workers.len()
    }

    fn busy_times(&self) -> Vec<Duration> {
        self.load.busy_times()
    }

    fn is_load_light(&self, now: Instant) -> bool {
        self.load.is_light(now)
    }

    fn relieving_worker(&self, worker: usize, connection_id: u64) -> Option<usize> {
        self.load.relieving_worker(worker, connection_id)
    }

    fn place_fetcher(&self, number: usize, now: Instant) -> Option<usize> {
        self.load.place_fetcher(number, now)
    }

    fn spawn(&self, thread: TaskThread, task: TaskMaker) {
        let tasks = match thread {
            TaskThread::Worker(index) => &self.workers[index % self.workers.len()],
            TaskThread::Control => &self.control,
            TaskThread::Quorum => &self.quorum,
            TaskThread::Watch => &self.watch,
            TaskThread::Spare => &self.heavy,
        };
        let _ = tasks.send(task);
    }

    fn spawn_heavy(&self, task: TaskMaker) {
        let _ = self.heavy.send(task);
    }

    fn disk_pool_size(&self) -> usize {
        self.disk_threads_max
    }

    fn memory_limit(&self) -> Option<u64> {
        self.memory_limit
            .or_else(|| klamm_system::cgroup::memory_limit().ok())
    }

    fn run_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        drop(self.blocking.spawn_blocking(work));
    }

    fn run_for_quorum(&self, work: Box<dyn FnOnce() + Send>) {
        drop(self.quorum_blocking.spawn_blocking(work));
    }

    fn run_helping(&self, help: Help, work: Box<dyn FnOnce() + Send>) {
        let helpers = match help {
            Help::Read => &self.reading,
            Help::Compute => &self.computing,
            Help::Compact => &self.compacting,
            Help::Heartbeat => &self.heartbeats,
            Help::Metadata => &self.metadata,
        };
        drop(helpers.handle.spawn_blocking(work));
    }

    fn run_at_low_priority(&self, work: &mut (dyn FnMut() + Send)) {
        // A thread cannot raise its priority again, so the work gets one of its own.
        let has_run = std::thread::scope(|scope| {
            let lowered = || {
                klamm_system::lower_thread_priority();
                work();
            };
            std::thread::Builder::new()
                .name("klamm-copy".into())
                .spawn_scoped(scope, lowered)
                .is_ok()
        });

        if !has_run {
            work();
        }
    }

    fn run_watching(&self, work: Box<dyn FnOnce() + Send>) {
        drop(self.watching.spawn_blocking(work));
    }
}

/// Threads that start on demand, and end when they are idle. They belong to a runtime that runs no tasks.
struct Helpers {
    handle: Handle,
    /// `None` after the stop. It must not be dropped plainly, since a thread that runs tasks may not wait for it.
    runtime: parking_lot::Mutex<Option<Runtime>>,
}

/// How the kernel weighs a helper against the other threads.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Priority {
    Normal,
    Low,
}

impl Helpers {
    fn new(name: &str, threads_max: usize, priority: Priority) -> io::Result<Self> {
        let prepare_thread = move || {
            klamm_invariants::watch_this_thread();
            if priority == Priority::Low {
                klamm_system::lower_thread_priority();
            }
        };
        let runtime = Builder::new_current_thread()
            .max_blocking_threads(threads_max)
            .thread_keep_alive(Duration::from_millis(BLOCKING_THREAD_IDLE_MS))
            .thread_name(name)
            .on_thread_start(prepare_thread)
            .build()?;
        Ok(Self {
            handle: runtime.handle().clone(),
            runtime: parking_lot::Mutex::new(Some(runtime)),
        })
    }

    /// Returns a thread that waits a short time for the running work. `None` if there is none to wait for.
    fn stop(&self) -> Option<JoinHandle<()>> {
        let stopping = Self {
            handle: self.handle.clone(),
            runtime: parking_lot::Mutex::new(Some(self.runtime.lock().take()?)),
        };
        let wait = move || stopping.shut_down(Duration::from_millis(STOP_MS_MAX));
        std::thread::Builder::new().spawn(wait).ok()
    }

    fn shut_down(&self, wait: Duration) {
        let runtime = self.runtime.lock().take();
        if let Some(runtime) = runtime {
            runtime.shutdown_timeout(wait);
        }
    }
}

impl Drop for Helpers {
    fn drop(&mut self) {
        self.shut_down(Duration::ZERO);
    }
}

/// The receive buffers of the current thread.
pub(crate) fn worker_pool() -> BufferPool {
    thread_local! {
        static POOL: BufferPool = BufferPool::new(FREE_BUFFER_BYTES_MAX);
    }
    POOL.with(BufferPool::clone)
}

/// Starts a thread that runs the tasks which it is sent until `stopping`. Returns the sender and its runtime.
fn start_thread(
    name: String,
    disk_threads_max: usize,
    stopping: &tokio::sync::watch::Sender<bool>,
    threads: &mut Vec<JoinHandle<()>>,
) -> io::Result<(UnboundedSender<TaskMaker>, Handle)> {
    let (sender, mut tasks) = unbounded_channel::<TaskMaker>();
    let (started, handle) = std::sync::mpsc::channel();
    let mut stopping = stopping.subscribe();

    // A runtime for tasks that stay on their thread has to be built on it.
    threads.push(std::thread::Builder::new().name(name).spawn(move || {
        // If violated invariants are set to abort the process, a panic on this thread does so too.
        klamm_invariants::watch_this_thread();
        let runtime = Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(disk_threads_max)
            .thread_keep_alive(Duration::from_millis(BLOCKING_THREAD_IDLE_MS))
            // This names the threads of the blocking pool.
            .thread_name("klamm-disk")
            .on_thread_start(klamm_invariants::watch_this_thread)
            .build_local(LocalOptions::default());
        let runtime = match runtime {
            Ok(runtime) => runtime,
            Err(error) => return drop(started.send(Err(error))),
        };
        let _ = started.send(Ok(runtime.handle().clone()));

        runtime.block_on(async move {
            // This is a task because waking the future of `block_on` costs a system call, even from
            // its own thread.
            let serve = tokio::task::spawn_local(async move {
                while let Some(task) = tasks.recv().await {
                    tokio::task::spawn_local(task());
                }
            });
            tokio::select! {
                _ = serve => {}
                _ = stopping.wait_for(|stopping| *stopping) => {}
            }
        });
        // A plain drop would wait for ever for a helper that hangs in a disk.
        runtime.shutdown_timeout(Duration::from_millis(STOP_MS_MAX));
    })?);

    Ok((sender, handle.recv().map_err(io::Error::other)??))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetcher_flushes_as_many_partitions_as_the_disk_pool_has_threads() {
        for (log_dirs, disk_threads) in [(1, BLOCKING_THREADS_MAX), (12, 48)] {
            let threads = WorkerThreads::start(1, log_dirs).unwrap();
            let flushes_max = threads.bounds().follower_flushes_max;
            threads.stop();
            assert_eq!(flushes_max, disk_threads);
        }
    }
}
