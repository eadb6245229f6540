//! One coordinator machine with its partition, its lock, and the requests that wait for its
//! answers.
//!
//! A step and the append of its write happen under one lock. So the log has the records in the
//! order in which the machine decided them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use klamm_coordinator::{Moment, RequestId};
use klamm_invariants::Checker;
use klamm_metadata::{MetadataDelta, MetadataImage};
use klamm_protocol::{ErrorCode, Uuid};
use klamm_records::Compression;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::{Reply, loading, moment};
use crate::coordinators::machine::{Answers, Machine, Step};
use crate::environment::{Environment, TaskThread};
use crate::events::Events;
use crate::limits::TIMER_WRITE_EXTRA_BYTES_MAX;
use crate::replicas::partition::{AppendInfo, Partition};

pub(crate) struct HostedShard<M: Machine> {
    partition: Arc<Partition>,
    /// The leader epoch in which this broker began to coordinate. A commit counts only if it has
    /// led without a break since.
    leader_epoch: i32,
    settings: M::Settings,
    compression: Compression,
    environment: Environment,
    events: Arc<Events>,
    state: Mutex<HostedState<M>>,
    /// When the timer task has to visit the machine, on the monotonic clock; `i64::MAX` for never.
    /// It is written under the lock, and is never later than the machine's next deadline.
    ///
    /// Only the timer task postpones it. Each write sets a timeout that its commit cancels, so an
    /// exact copy would wake that task for every write.
    deadline_ms: AtomicI64,
    /// Wakes the timer task when the deadline moves closer.
    rescheduled: Arc<Notify>,
    /// Notified whenever records of the machine are appended or committed.
    pub(super) changes: Arc<Notify>,
}

struct HostedState<M: Machine> {
    machine: M,
    /// Checks the machine's invariants.
    checker: Checker,
    /// The requests without an answer yet. The map is ordered, so that dropping it wakes them in
    /// the same order in every run.
    waiting: BTreeMap<RequestId, oneshot::Sender<M::Response>>,
    next_request: u64,
    /// Topics deleted while the machine was loading: what is replayed may still name them.
    deleted_meanwhile: Vec<(Uuid, String)>,
    is_loading: bool,
    /// The offsets that were appended and are not known to be committed. One task waits for them.
    uncommitted: Option<Range<i64>>,
    image: Arc<MetadataImage>,
}

impl<M: Machine> HostedShard<M> {
    /// Returns a coordinator that refuses requests with `COORDINATOR_LOAD_IN_PROGRESS`. The log is replayed into
    /// another machine, which `loaded` puts in the place of this one.
    pub(super) fn new(
        partition: Arc<Partition>,
        settings: M::Settings,
        compression: Compression,
        environment: Environment,
        events: Arc<Events>,
        rescheduled: Arc<Notify>,
    ) -> Self {
        let leader_epoch = partition.leadership().leader_epoch;
        let mut machine = M::inactive(settings.clone());
        machine.start_loading(leader_epoch);

        let state = Mutex::new(HostedState {
            machine,
            checker: Checker::default(),
            waiting: BTreeMap::new(),
            next_request: 0,
            deleted_meanwhile: Vec::new(),
            is_loading: true,
            uncommitted: None,
            image: Arc::default(),
        });
        let deadline_ms = AtomicI64::new(i64::MAX);
        Self {
            partition,
            leader_epoch,
            settings,
            compression,
            environment,
            events,
            state,
            deadline_ms,
            rescheduled,
            changes: Arc::default(),
        }
    }

    pub(super) fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    pub(super) fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    pub(super) fn settings(&self) -> &M::Settings {
        &self.settings
    }

    pub(super) fn deadline_ms(&self) -> i64 {
        self.deadline_ms.load(Ordering::Relaxed)
    }

    /// Runs one request through the machine, and appends what it writes.
    pub(super) fn request<'a>(
        self: &Arc<Self>,
        now: Moment,
        input: impl FnOnce(&mut M, RequestId) -> Step<'a, M>,
    ) -> Reply<M::Response> {
        let mut state = self.state.lock();
        let request = RequestId(state.next_request);
        state.next_request += 1;
        let step = input(&mut state.machine, request);

        let mut own = None;
        for (answered, response) in self.carry_out(&mut state, step, 0, now) {
            if answered == request {
                own = Some(response);
            } else {
                state.deliver(answered, response);
            }
        }
        self.end_step(&state);

        match own {
            Some(response) => Reply::Now(response),
            None => {
                let (sender, receiver) = oneshot::channel();
                // The lock is still held, so the answer cannot arrive before this entry.
                state.waiting.insert(request, sender);
                Reply::Later(receiver)
            }
        }
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&M) -> T) -> T {
        read(&self.state.lock().machine)
    }

    /// See [`Coordinator::offload`](super::Coordinator::offload).
    pub(super) fn offload<J, R>(
        self: &Arc<Self>,
        take: impl FnOnce(&mut M, Moment) -> Option<J>,
        finish: fn(&mut M, R, Moment) -> Step<'static, M>,
    ) where
        J: FnOnce() -> R + Send + 'static,
        R: Send + 'static,
    {
        let taken = take(&mut self.state.lock().machine, moment(&self.environment));
        let Some(job) = taken else {
            return;
        };

        let hosted = self.clone();
        self.environment.executors.run_computing(Box::new(move || {
            let result = job();

            // This thread has a low priority, so it must not hold a lock that workers wait for.
            let environment = hosted.environment.clone();
            environment.spawn(hosted.worker(), move || async move {
                let mut state = hosted.state.lock();
                let now = moment(&hosted.environment);
                let step = finish(&mut state.machine, result, now);
                // As with a timer's write, there is no client to refuse.
                let answers = hosted.carry_out(&mut state, step, TIMER_WRITE_EXTRA_BYTES_MAX, now);
                state.deliver_all(answers);
                hosted.end_step(&state);
            });
        }));
    }

    /// Does one thing that is due.
    pub(super) fn run_timer(self: &Arc<Self>, now: Moment) {
        let mut state = self.state.lock();
        let is_due = state.deadline_ms() <= now.monotonic_ms;
        if is_due {
            let step = state.machine.on_timer(now);
            let answers = self.carry_out(&mut state, step, TIMER_WRITE_EXTRA_BYTES_MAX, now);
            state.deliver_all(answers);
            state.check_invariants();
        }
        // The caller reads the deadline again before it sleeps, so it needs no notification.
        self.deadline_ms
            .store(state.deadline_ms(), Ordering::Relaxed);
        if !is_due {
            return;
        }

        let redundant_below = state.machine.redundant_below();
        drop(state);
        if redundant_below > self.partition.log_start_offset()
            && let Err(error) = self.partition.leader().delete_records(redundant_below)
        {
            tracing::warn!(
                "{}: cannot delete obsolete coordinator records: {error}",
                self.name()
            );
        }
    }

    pub(super) fn follow_metadata(&self, image: &Arc<MetadataImage>, delta: &MetadataDelta) {
        let mut state = self.state.lock();
        state.image = image.clone();
        state.machine.follow_metadata(image, delta);
        state.check_invariants();
    }

    pub(super) fn image(&self) -> Arc<MetadataImage> {
        self.state.lock().image.clone()
    }

    pub(super) fn topics_deleted(&self, topics: &[(Uuid, &str)]) {
        let mut state = self.state.lock();
        if state.is_loading {
            state
                .deleted_meanwhile
                .extend(topics.iter().map(|(id, name)| (*id, (*name).to_owned())));
        }
        state
            .machine
            .topics_deleted(topics, moment(&self.environment));
        self.end_step(&state);
    }

    /// Puts the replayed machine in the place of the one that was loading.
    pub(super) fn loaded(&self, machine: M) {
        let mut state = self.state.lock();
        // The partition was lost during the replay.
        if !state.is_loading {
            return;
        }

        state.machine = machine;
        let image = state.image.clone();
        // The replay ran on another thread, and has missed the images and the deleted topics since
        // its start.
        state
            .machine
            .follow_metadata(&image, &MetadataDelta::default());
        state.is_loading = false;

        let deleted = std::mem::take(&mut state.deleted_meanwhile);
        let deleted: Vec<_> = deleted
            .iter()
            .map(|(id, name)| (*id, name.as_str()))
            .collect();
        if !deleted.is_empty() {
            state
                .machine
                .topics_deleted(&deleted, moment(&self.environment));
        }
        self.end_step(&state);
    }

    pub(super) fn unload(&self) {
        self.replace_machine(self.state.lock(), M::inactive(self.settings.clone()));
    }

    /// Replays the log again, because the machine has acted on records that the log no longer has.
    fn reload(self: &Arc<Self>, state: MutexGuard<'_, HostedState<M>>) {
        let mut successor = M::inactive(self.settings.clone());
        successor.start_loading(self.leader_epoch);
        self.replace_machine(state, successor);
        loading::start(&self.environment, self.clone());
    }

    /// Drops the machine for one that serves nobody, and has the waiting clients ask again.
    fn replace_machine(&self, mut state: MutexGuard<'_, HostedState<M>>, successor: M) {
        state.is_loading = successor.is_loading();
        let mut machine = std::mem::replace(&mut state.machine, successor);
        let mut waiting = std::mem::take(&mut state.waiting);
        self.end_step(&state);
        drop(state);

        // Dropping the state takes time for each group or id, and the caller is publishing
        // metadata. So a helper thread does it.
        let now = moment(&self.environment);
        self.environment.executors.run_computing(Box::new(move || {
            for (request, response) in machine.unload(now) {
                if let Some(sender) = waiting.remove(&request) {
                    let _ = sender.send(response);
                }
            }
        }));
    }

    /// Appends what a step writes and tells the machine of it. Returns the answers that may leave. The batch
    /// may exceed `max.message.bytes` by `extra_bytes`.
    fn carry_out(
        self: &Arc<Self>,
        state: &mut HostedState<M>,
        step: Step<'_, M>,
        extra_bytes: usize,
        now: Moment,
    ) -> Answers<M> {
        let mut answers = step.answers;
        let Some(write) = step.write else {
            return answers;
        };

        match self.append(&write, extra_bytes, now.wall_ms) {
            Ok(appended) => {
                state.machine.appended(write, appended.base_offset, now);
                if let Some(event) = state.machine.take_event() {
                    self.events.tell(now.wall_ms, event);
                }
                if appended.is_settled() {
                    answers.extend(state.machine.committed(appended.end_offset, now));
                } else {
                    self.watch_commits(state, &appended);
                }
                self.changes.notify_waiters();
            }
            Err(error) => answers.extend(state.machine.append_failed(write, error, now)),
        }
        answers
    }

    fn append(
        &self,
        write: &M::Write<'_>,
        extra_bytes: usize,
        now_ms: i64,
    ) -> Result<AppendInfo, ErrorCode> {
        let batch = M::batch(write, self.compression, now_ms).map_err(|error| {
            tracing::error!(
                "a coordinator's records are too large for {}: {error}",
                self.name()
            );
            ErrorCode::UNKNOWN_SERVER_ERROR
        })?;

        if batch.size() > self.partition.config().max_message_bytes.max(0) as usize + extra_bytes {
            let name = self.name();
            let bytes = batch.size();
            tracing::warn!(
                "{name} rejected a write of {bytes} bytes from its coordinator; raise its max.message.bytes"
            );
            return Err(ErrorCode::MESSAGE_TOO_LARGE);
        }

        self.partition
            .appender()
            .append_own(batch, M::transaction_rules(write), now_ms)
            .map_err(|error| error.error_code())
    }

    /// Tells the machine when records that were appended are committed. The machine itself limits how long a
    /// request waits for that.
    fn watch_commits(self: &Arc<Self>, state: &mut HostedState<M>, appended: &AppendInfo) {
        // The task that waits for the earlier records goes on to these.
        if let Some(uncommitted) = &mut state.uncommitted {
            uncommitted.end = appended.end_offset;
            return;
        }

        state.uncommitted = Some(appended.base_offset..appended.end_offset);
        self.spawn_commit_watcher(appended.base_offset);
    }

    /// Starts the task that reports commits from `offset` on, until nothing is uncommitted.
    fn spawn_commit_watcher(self: &Arc<Self>, mut offset: i64) {
        let hosted = self.clone();
        let worker = self.worker();
        self.environment.spawn(worker, move || async move {
            loop {
                let acks = hosted.partition.acks();
                let committed = acks.committed_up_to(offset + 1, hosted.leader_epoch).await;
                let Some(uncommitted) = hosted.take_commit(committed) else {
                    return;
                };
                offset = uncommitted;

                // Under steady writes the task never ends, so it has to move when the load changes.
                if hosted.worker() != worker {
                    return hosted.spawn_commit_watcher(offset);
                }
            }
        });
    }

    fn worker(&self) -> TaskThread {
        let number = self.partition.index().unsigned_abs() as usize;
        self.environment.worker_for(number, Instant::now())
    }

    /// Tells the machine of a new high watermark. Returns the first offset that is still not committed.
    fn take_commit(self: &Arc<Self>, high_watermark: Result<i64, ErrorCode>) -> Option<i64> {
        let mut state = self.state.lock();
        let uncommitted = state.uncommitted.take()?;
        let lost = |error: &ErrorCode| {
            tracing::info!("records in {} could not be committed: {error}", self.name())
        };
        let end_offset = high_watermark.inspect_err(lost).ok()?.min(uncommitted.end);

        // The high watermark also passes records that the disk has lost before a follower fetched them.
        if self
            .partition
            .repairs()
            .has_lost(uncommitted.start..end_offset)
        {
            tracing::warn!(
                "{} lost records before they were committed; reloading it",
                self.name()
            );
            self.reload(state);
            return None;
        }

        let answers = state
            .machine
            .committed(end_offset, moment(&self.environment));
        state.deliver_all(answers);
        self.changes.notify_waiters();
        self.end_step(&state);

        state.uncommitted = Some(end_offset..uncommitted.end).filter(|rest| !rest.is_empty());
        state.uncommitted.as_ref().map(|rest| rest.start)
    }

    /// The partition, as logs name it.
    pub(super) fn name(&self) -> String {
        format!("{}-{}", M::TOPIC, self.partition.index())
    }

    /// Checks the machine, and publishes its next deadline if that has moved closer.
    fn end_step(&self, state: &HostedState<M>) {
        state.check_invariants();

        let deadline_ms = state.deadline_ms();
        if self.deadline_ms.fetch_min(deadline_ms, Ordering::Relaxed) > deadline_ms {
            self.rescheduled.notify_one();
        }
    }
}

impl<M: Machine> HostedState<M> {
    fn deadline_ms(&self) -> i64 {
        self.machine.next_deadline_ms().unwrap_or(i64::MAX)
    }

    fn check_invariants(&self) {
        self.checker.after_step(|| self.machine.check());
    }

    fn deliver(&mut self, request: RequestId, response: M::Response) {
        if let Some(waiting) = self.waiting.remove(&request) {
            // The client may have closed its connection.
            let _ = waiting.send(response);
        }
    }

    fn deliver_all(&mut self, answers: Answers<M>) {
        for (request, response) in answers {
            self.deliver(request, response);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use klamm_coordinator::{EndMarker, GroupSettings, RequestContext, Response, Shard};

    use super::*;
    use crate::environment::{Executors, TaskMaker};
    use crate::replicas::partition::tests::{environment, led_partition};

    /// Keeps the work for other threads, so that a test can run it piece by piece.
    #[derive(Default)]
    struct HeldWork {
        tasks: Mutex<Vec<(TaskThread, TaskMaker)>>,
        jobs: Mutex<Vec<Box<dyn FnOnce() + Send>>>,
    }

    impl Executors for HeldWork {
        fn workers(&self) -> usize {
            1
        }

        fn spawn(&self, thread: TaskThread, task: TaskMaker) {
            self.tasks.lock().push((thread, task));
        }

        fn run_blocking(&self, work: Box<dyn FnOnce() + Send>) {
            self.jobs.lock().push(work);
        }
    }

    /// Returns a group coordinator that has loaded an empty log.
    fn loaded(environment: Environment) -> Arc<HostedShard<Shard>> {
        let now = moment(&environment);
        let hosted = Arc::new(HostedShard::<Shard>::new(
            led_partition(Shard::TOPIC),
            GroupSettings::default(),
            Compression::None,
            environment,
            Arc::default(),
            Arc::default(),
        ));
        let mut shard = Shard::inactive(GroupSettings::default());
        Machine::start_loading(&mut shard, hosted.leader_epoch());
        Machine::finish_loading(&mut shard, 0, now);
        hosted.loaded(shard);
        hosted
    }

    /// Returns a loaded group coordinator, and the pending answer to an abort marker that it wrote at offset 0.
    fn aborting() -> (Arc<HostedShard<Shard>>, oneshot::Receiver<Response>) {
        let hosted = loaded(environment());
        let now = moment(&hosted.environment);
        let marker = EndMarker {
            producer_id: 7,
            producer_epoch: 0,
            coordinator_epoch: 0,
            is_commit: false,
            transaction_version: 0,
        };
        let reply = hosted.request(now, |shard, request| {
            let context = RequestContext {
                request,
                api_version: 0,
                client_id: "",
                client_host: "",
                now,
            };
            shard.end_transaction(&context, marker).into()
        });
        let Reply::Later(answer) = reply else {
            panic!("the marker must wait for the follower");
        };
        (hosted, answer)
    }

    #[test]
    fn a_job_is_finished_on_a_worker_and_not_on_its_helper_thread() {
        fn finish(_: &mut Shard, done: oneshot::Sender<()>, _: Moment) -> Step<'static, Shard> {
            done.send(()).unwrap();
            klamm_coordinator::Step::default().into()
        }

        let held = Arc::new(HeldWork::default());
        let hosted = loaded(Environment {
            executors: held.clone(),
            ..environment()
        });
        let (done, mut finished) = oneshot::channel::<()>();
        hosted.offload(|_, _| Some(move || done), finish);

        let job = held
            .jobs
            .lock()
            .pop()
            .expect("the job is on a helper thread");
        job();
        assert!(finished.try_recv().is_err());

        let (thread, task) = held.tasks.lock().pop().expect("the result is handed on");
        assert_eq!(thread, TaskThread::Worker(0));
        assert_eq!(task().now_or_never(), Some(()));
        assert!(finished.try_recv().is_ok());
    }

    #[test]
    fn only_the_timer_task_postpones_the_published_deadline() {
        let (hosted, _answer) = aborting();
        let timeout_ms = hosted.deadline_ms();
        assert_eq!(hosted.read(Shard::next_deadline_ms), Some(timeout_ms));

        hosted.take_commit(Ok(1));
        assert_eq!(hosted.deadline_ms(), timeout_ms);

        hosted.run_timer(Moment {
            monotonic_ms: timeout_ms,
            wall_ms: timeout_ms,
        });
        assert!(hosted.deadline_ms() > timeout_ms);
        assert_eq!(
            hosted.read(Shard::next_deadline_ms),
            Some(hosted.deadline_ms())
        );
    }

    #[test]
    fn a_write_that_is_lost_before_its_commit_is_not_acknowledged_and_the_log_is_replayed() {
        for is_lost in [false, true] {
            let (hosted, mut answer) = aborting();
            if is_lost {
                let log = hosted.partition().log();
                log.damage_tracker()
                    .inherit_loss(0..1, "the disk cannot read it");
            }

            assert_eq!(hosted.take_commit(Ok(1)), None);

            let is_acknowledged = matches!(
                answer.try_recv(),
                Ok(Response::TransactionEnded(ErrorCode::NONE))
            );
            assert_eq!(is_acknowledged, !is_lost);
            assert_eq!(hosted.read(Shard::is_loading), is_lost);
        }
    }
}
