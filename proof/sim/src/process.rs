//! The life of one broker process: its tasks, and the moment at which it is dead.
//!
//! A dead process does nothing any more: its tasks are not polled, its disk operations fail, its bytes go
//! nowhere. It need not be told.
//!
//! A process runs its tasks itself: among those that are ready the dice pick the next one. So the order in
//! which tasks were woken does not matter, and it must not: tokio's `watch` channels wake those who wait in
//! an order that nobody can seed.

use std::collections::{BTreeMap, BTreeSet};
use std::future::{Future, poll_fn};
use std::io::ErrorKind;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use klamm_broker::Bounds;
use klamm_broker::environment::{Executors, Help, LocalTask, TaskMaker, TaskThread};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::Instant;

use crate::overload::{Overload, WORKERS};
use crate::random::Dice;
use crate::sickness::Health;

/// Work on a disk that is well takes up to so many milliseconds to begin.
pub(crate) const DISK_DELAY_MS_MAX: u64 = 4;

/// One incarnation of the broker.
#[derive(Default)]
pub(crate) struct Process {
    is_dead: AtomicBool,
    is_paused: AtomicBool,
    has_started: AtomicBool,
    had_read_error_at_startup: AtomicBool,
    had_no_space_at_startup: AtomicBool,
    /// Whether the step that runs now is one of a worker.
    is_on_worker: AtomicBool,
    /// How often it has asked whether bytes are cached.
    probes: AtomicU64,
    died: Notify,
    queue: Mutex<Queue>,
    threads: Mutex<Option<JoinHandle<()>>>,
}

/// So many tasks do not run at one moment: a process that goes in circles keeps time from passing.
const POLLS_AT_ONE_MOMENT_MAX: u64 = 300_000;

/// What there is to do.
#[derive(Default)]
struct Queue {
    /// Tasks that nobody has begun.
    new: Vec<TaskMaker>,
    /// The tasks that want to be polled, by number.
    ready: BTreeSet<u64>,
    /// Who polls them.
    waker: Option<Waker>,
}

impl Process {
    /// A living process that has nothing to do yet.
    pub(crate) fn begin(dice: Dice) -> Arc<Self> {
        let process = Arc::new(Self::default());
        let (tasks, moment) = (BTreeMap::new(), Instant::now());
        let threads = Threads {
            process: process.clone(),
            dice,
            tasks,
            next_number: 0,
            moment,
            polls: 0,
        };
        *process.threads.lock() = Some(spawn_local(threads));
        process
    }

    /// Whether it is dead.
    pub(crate) fn is_dead(&self) -> bool {
        self.is_dead.load(Ordering::Relaxed)
    }

    /// Whether its node is not up yet. The replay of a journal then writes into the middle of segments.
    pub(crate) fn is_starting(&self) -> bool {
        !self.has_started.load(Ordering::Relaxed)
    }

    pub(crate) fn note_disk_error(&self, operation: &str, kind: ErrorKind) {
        let flag = match kind {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => &self.had_no_space_at_startup,
            ErrorKind::Other if operation == "read" => &self.had_read_error_at_startup,
            _ => return,
        };
        flag.fetch_or(self.is_starting(), Ordering::Relaxed);
    }

    /// Whether its startup met a bad sector on a full disk, where no segment can be copied.
    pub(crate) fn could_not_salvage(&self) -> bool {
        self.had_read_error_at_startup.load(Ordering::Relaxed)
            && self.had_no_space_at_startup.load(Ordering::Relaxed)
    }

    /// Notes that its node is up.
    pub(crate) fn note_start(&self) {
        self.has_started.store(true, Ordering::Relaxed);
    }

    /// Whether the step that runs now is one of a worker, which must not wait for the disk.
    pub(crate) fn is_on_worker(&self) -> bool {
        self.is_on_worker.load(Ordering::Relaxed)
    }

    /// Counts a question about the page cache, and returns how many came before it.
    pub(crate) fn count_probe(&self) -> u64 {
        self.probes.fetch_add(1, Ordering::Relaxed)
    }

    /// Runs a step as one of a worker, or as one of another thread.
    fn step<T>(&self, is_on_worker: bool, step: impl FnOnce() -> T) -> T {
        let before = self.is_on_worker.swap(is_on_worker, Ordering::Relaxed);
        let outcome = step();
        self.is_on_worker.store(before, Ordering::Relaxed);
        outcome
    }

    /// Ends it, in the middle of whatever it does.
    pub(crate) fn die(&self) {
        if !self.is_dead.swap(true, Ordering::Relaxed) {
            self.died.notify_one();
            self.queue.lock().wake();
        }
    }

    /// Stops it where it is, or lets it go on. Meanwhile the kernel keeps its connections.
    pub(crate) fn pause(&self, is_paused: bool) {
        self.is_paused.store(is_paused, Ordering::Relaxed);
        self.queue.lock().wake();
    }

    /// Waits until it is dead.
    pub(crate) async fn dead(&self) {
        while !self.is_dead() {
            self.died.notified().await;
        }
    }

    /// Waits until nothing is left of it.
    pub(crate) async fn bury(&self) {
        self.die();
        let threads = self.threads.lock().take();
        if let Some(threads) = threads {
            let _ = threads.await;
        }
    }

    /// Runs a task in it. What it comes to is not known if the process dies before.
    pub(crate) async fn run<T, F>(&self, task: impl FnOnce() -> F + Send + 'static) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + 'static,
    {
        let (done, result) = oneshot::channel();
        self.spawn(Box::new(move || {
            let task = task();
            Box::pin(async move {
                let _ = done.send(task.await);
            })
        }));
        result.await.ok()
    }

    /// Runs a task in it, and does not wait for it.
    pub(crate) fn spawn(&self, task: TaskMaker) {
        if !self.is_dead() {
            let mut queue = self.queue.lock();
            queue.new.push(task);
            queue.wake();
        }
    }
}

impl Queue {
    fn wake(&mut self) {
        self.waker.take().into_iter().for_each(Waker::wake);
    }
}

/// All threads of a process. One task is polled at a time, and others than its own come in between.
struct Threads {
    process: Arc<Process>,
    dice: Dice,
    tasks: BTreeMap<u64, LocalTask>,
    next_number: u64,
    moment: Instant,
    polls: u64,
}

impl Threads {
    fn count_poll(&mut self) {
        let now = Instant::now();
        self.polls = if now == self.moment {
            self.polls + 1
        } else {
            0
        };
        self.moment = now;
        assert!(
            self.polls < POLLS_AT_ONE_MOMENT_MAX,
            "a process goes in circles, and no time passes"
        );
    }

    fn take_new(&mut self) {
        let new = std::mem::take(&mut self.process.queue.lock().new);
        for task in new {
            self.tasks.insert(self.next_number, task());
            self.process.queue.lock().ready.insert(self.next_number);
            self.next_number += 1;
        }
    }

    /// The number of a task that wants to be polled, and whether there are others.
    fn pick(&self) -> Option<(u64, bool)> {
        let mut queue = self.process.queue.lock();
        let count = queue.ready.len() as u64;
        let number = queue
            .ready
            .iter()
            .nth(self.dice.below(count) as usize)
            .copied()?;
        queue.ready.remove(&number);
        Some((number, count > 1))
    }

    fn poll_task(&mut self, number: u64) {
        let alarm = Waker::from(Arc::new(Alarm {
            process: self.process.clone(),
            number,
        }));
        if let Some(task) = self.tasks.get_mut(&number)
            && task
                .as_mut()
                .poll(&mut Context::from_waker(&alarm))
                .is_ready()
        {
            self.tasks.remove(&number);
        }
    }
}

impl Future for Threads {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.process.is_dead() {
            let left = std::mem::take(&mut *self.process.queue.lock());
            drop((std::mem::take(&mut self.tasks), left));
            return Poll::Ready(());
        }
        self.process.queue.lock().waker = Some(cx.waker().clone());
        if self.process.is_paused.load(Ordering::Relaxed) {
            return Poll::Pending;
        }
        self.take_new();
        if let Some((number, has_more)) = self.pick() {
            self.count_poll();
            self.poll_task(number);
            if has_more {
                cx.waker().wake_by_ref();
            }
        }
        Poll::Pending
    }
}

/// Wakes a task of a process.
struct Alarm {
    process: Arc<Process>,
    number: u64,
}

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        let mut queue = self.process.queue.lock();
        queue.ready.insert(self.number);
        queue.wake();
    }
}

/// The threads of a process: all of them the current one.
pub(crate) struct OneThread {
    /// The process.
    pub(crate) process: Arc<Process>,
    /// Decides how long work on the disk waits for its turn.
    pub(crate) dice: Dice,
    /// The longest wait in milliseconds.
    pub(crate) disk_delay_ms_max: Arc<AtomicU64>,
    /// The broker's bounds.
    pub(crate) bounds: Bounds,
    /// The load seems to change between light and heavy at this interval, so that connections move between workers.
    pub(crate) load_change_ms: u64,
    /// When the process started.
    pub(crate) started: Instant,
    /// Whether sockets and files share a limit.
    pub(crate) sockets_take_descriptors: bool,
    /// Whether the machine is sick.
    pub(crate) health: Health,
    /// Whether its work takes time.
    pub(crate) overload: Overload,
}

impl OneThread {
    fn spawn_gated(&self, thread: TaskThread, task: TaskMaker) {
        let task = self.overload.gate(thread, task);
        let never_writes = matches!(thread, TaskThread::Watch | TaskThread::Spare);
        self.process.spawn(if never_writes {
            task
        } else {
            self.health.gate(task)
        });
    }

    fn disk_delay_ms(&self) -> u64 {
        let delay_ms_max = self.disk_delay_ms_max.load(Ordering::Relaxed);
        self.dice.below(delay_ms_max) + self.health.delay_ms()
    }

    fn run_after(&self, delay_ms: u64, thread: TaskThread, work: Box<dyn FnOnce() + Send>) {
        self.spawn(
            thread,
            Box::new(move || {
                Box::pin(async move {
                    tokio::time::sleep(Duration::from_millis(delay_ms)).await;
                    work();
                })
            }),
        );
    }
}

impl Executors for OneThread {
    fn workers(&self) -> usize {
        WORKERS
    }

    fn is_load_light(&self, now: Instant) -> bool {
        (now.duration_since(self.started).as_millis() as u64 / self.load_change_ms)
            .is_multiple_of(2)
    }

    fn spawn(&self, thread: TaskThread, task: TaskMaker) {
        if !matches!(thread, TaskThread::Worker(_)) {
            return self.spawn_gated(thread, task);
        }

        let process = self.process.clone();
        let marked = move || -> LocalTask {
            let mut task = task();
            Box::pin(poll_fn(move |cx| {
                process.step(true, || task.as_mut().poll(cx))
            }))
        };
        self.spawn_gated(thread, Box::new(marked));
    }

    /// It takes its turns with the first worker, but may wait for the disk.
    fn spawn_heavy(&self, task: TaskMaker) {
        self.spawn_gated(TaskThread::Worker(0), task);
    }

    fn disk_threads(&self, _: usize) -> usize {
        1
    }

    fn bounds(&self) -> Bounds {
        self.bounds
    }

    fn sockets_take_descriptors(&self) -> bool {
        self.sockets_take_descriptors
    }

    fn run_computing(&self, work: Box<dyn FnOnce() + Send>) {
        self.process.step(false, work);
    }

    fn run_helping(&self, help: Help, work: Box<dyn FnOnce() + Send>) {
        match help {
            // The simulation drops far more of the cache than a kernel does. So a sick disk does not hold reads up,
            // which would keep followers from records that a real leader has in memory.
            Help::Read => {
                self.run_after(self.dice.below(DISK_DELAY_MS_MAX), TaskThread::Spare, work)
            }
            Help::Compute | Help::Compact => self.run_blocking(work),
            Help::Heartbeat => self.run_computing(work),
            // Most of this work is brief. Some lasts long enough for Raft's requests and elections to come between.
            Help::Metadata => {
                let delay_ms_max = *self.dice.pick(&[1, 1, 1, 1, 1, 1, 5, 5, 20, 200]);
                self.run_after(self.dice.below(delay_ms_max), TaskThread::Quorum, work)
            }
        }
    }

    fn run_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        self.run_after(self.disk_delay_ms(), TaskThread::Control, work);
    }

    fn run_for_quorum(&self, work: Box<dyn FnOnce() + Send>) {
        self.run_after(self.disk_delay_ms(), TaskThread::Quorum, work);
    }
}
