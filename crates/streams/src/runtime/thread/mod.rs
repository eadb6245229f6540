//! A stream thread: it owns its tasks, their stores, two consumers and a producer, and works in rounds.
//!
//! A round hears the group, restores a little, lets each task process a run of records, and commits
//! if that is due. Invariants:
//! - Offsets are committed only after all records that they caused are acknowledged.
//! - An offset is committed for the topic that it was read from, and not for a later one of the same name.
//! - A task's stores are saved only right after its commit, so their files hold nothing uncommitted.
//! - After any doubt about a commit, all running tasks are dropped with their unsaved changes and
//!   start again from the committed offsets.
//! - Heartbeats, commits and look-ups go to one coordinator. After a failed commit the thread leaves its
//!   group and joins again, and with exactly-once it starts no task below an offset that it has committed.
//!
//! A look-up fetches topics and offsets for the tasks, and a survey reads the watermarks that other tasks have
//! committed. Both run in the background. `call_out` wraps the application's code, and gives it the background runtime.

mod assignment;
mod commit;
mod deployment;
mod group;
mod life;
mod transactional_id;
mod waits;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use klamm_client::unstable::Backoff;
use klamm_client::{
    ConsumeError, Consumer, Event, StreamsMember, StreamsStatus, TopicPartition, Uuid,
};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::deployment::Deployment;
pub(super) use self::life::{Orders, run};
use self::waits::Failures;
use super::StreamsError;
use super::active::{ActiveTask, Phase};
use super::application::Application;
use super::globals::Globals;
use super::input::Input;
use super::lookup::{Lookup, Role};
use super::metrics::Totals;
use super::own_commits::OwnCommits;
use super::plan::Plan;
use super::rates::Rates;
use super::restore::Restorer;
use super::sender::Sender;
use super::transaction_size::TransactionSize;
use super::watermarks::Watermarks;
use crate::limits::{
    CALL_POLL_INTERVAL, IDLE_MAX, LOOKUP_INTERVAL, METRICS_INTERVAL, RESTORED_PER_ROUND,
    RETRY_PAUSE, RETRY_PAUSE_MAX, ROUND_TIME_MAX, UNSETTLED_MAX,
};
use crate::task::{Activity, Pulse, TaskId};

/// An interactive query; the thread answers it between two rounds.
pub(super) type Question = Box<dyn FnOnce(&StreamThread) + Send>;

pub(super) struct StreamThread {
    pub application: Arc<Application>,
    pub name: String,
    pub active: BTreeMap<TaskId, ActiveTask>,
    pub restorer: Restorer,
    pub globals: Globals,
    pub sender: Sender,
    pub consumer: Consumer,
    pub totals: Totals,
    /// The tasks that the coordinator has given; `None` while the thread joins.
    pub assigned: Option<BTreeMap<TaskId, Role>>,
    pub plan: Arc<Plan>,
    /// Queries that wait for the next commit.
    pub after_commit: RefCell<Vec<Question>>,
    pub watermarks: Watermarks,
    number: usize,
    /// Shows other threads what this one is doing, so that they can report where it is stuck.
    pulse: Arc<Pulse>,
    failures: Option<Failures>,
    /// `None` until the global stores are loaded, and always if the topology has nothing but those.
    member: Option<StreamsMember>,
    /// The condition that holds up the assignment, and since when.
    obstacle: Option<(StreamsStatus, String, Instant)>,
    /// The look-up that is under way. There is at most one, and it is dropped when the assignment
    /// changes.
    lookup: JoinSet<Result<Lookup, StreamsError>>,
    lookup_interval: Duration,
    /// When the first look-up since the last successful one began.
    unanswered_since: Option<Instant>,
    /// The time of the wall clock at the last successful look-up.
    answered_at_ms: i64,
    /// The thread is not ready while brokers let it wait for longer than this.
    request_timeout: Duration,
    /// The id that each input and changelog had when the thread first looked it up.
    first_ids: BTreeMap<String, Uuid>,
    /// The task that the last round had no time for.
    next_turn: Option<TaskId>,
    own_commits: OwnCommits,
    deployment: Deployment,
    /// The purge that is under way; there is at most one.
    purge: JoinSet<()>,
    last: Times,
    was_running: bool,
    rates: Rates,
    /// The number of transactional ids that the thread has left behind.
    spare_ids: u32,
    /// The pauses after roll-backs. A commit resets it.
    backoff: Backoff,
    transaction_size: TransactionSize,
    /// Whether a look-up has succeeded; queries need its partition counts.
    knows_topics: bool,
}

/// When each periodic job was last done.
struct Times {
    commit: Instant,
    purge: Instant,
    housekeeping: Instant,
    /// When fetched records were taken from the consumer.
    intake: Instant,
    /// When the thread last warned that a look-up has failed.
    lookup_warning: Option<Instant>,
    /// `None` if the tasks have changed since.
    report: Option<Instant>,
    /// `None` if the assignment has changed since.
    lookup: Option<Instant>,
}

impl StreamThread {
    async fn open(
        application: Arc<Application>,
        number: usize,
        pulse: Arc<Pulse>,
    ) -> Result<Self, StreamsError> {
        let Application {
            config,
            environment,
            ..
        } = &*application;
        let name = application.thread_name(number);
        let mut main = config.consumer(&name, "main")?;
        // A task goes on with one input once the others are at their end, and a follower's end may be outdated.
        // So only the leader may report the end. With a negative `max.task.idle.ms`, tasks never wait for one.
        if config.task_idle_ms_max >= 0 && application.topology.has_task_with_several_inputs() {
            main.set("enable.follower.eof", "false")?;
        }
        let consumer = environment.consumer(main)?;

        // Look-ups find new topics and partitions, so they follow `metadata.max.age.ms` within bounds.
        let client = config.chosen_consumer("main")?.client;
        let lookup_interval = Duration::from_millis(client.metadata_max_age_ms as u64)
            .clamp(RETRY_PAUSE, LOOKUP_INTERVAL);
        let now = Instant::now();
        Ok(Self {
            plan: group::prepare(&application, &consumer.admin()).await?,
            globals: Globals::open(&application, number).await?,
            restorer: Restorer::new(
                environment.consumer(config.consumer(&name, "restore")?)?,
                config.clone(),
            ),
            sender: transactional_id::new_sender(
                &application,
                number,
                /* spare */ 0,
                &consumer,
            )?,
            spare_ids: 0,
            totals: Totals {
                started_at_ms: environment.now_ms(),
                ..Totals::default()
            },
            active: BTreeMap::new(),
            assigned: None,
            member: None,
            obstacle: None,
            lookup: JoinSet::new(),
            lookup_interval,
            unanswered_since: None,
            answered_at_ms: environment.now_ms(),
            request_timeout: Duration::from_millis(client.request_timeout_ms),
            first_ids: BTreeMap::new(),
            next_turn: None,
            after_commit: RefCell::default(),
            own_commits: OwnCommits::default(),
            deployment: Deployment::default(),
            purge: JoinSet::new(),
            last: Times {
                commit: now,
                purge: now,
                housekeeping: now,
                intake: now,
                lookup_warning: None,
                report: None,
                lookup: None,
            },
            was_running: false,
            rates: Rates::new(now),
            backoff: Backoff::new(RETRY_PAUSE, RETRY_PAUSE_MAX),
            transaction_size: TransactionSize::new(config.transaction_timeout()?),
            knows_topics: false,
            application,
            consumer,
            name,
            number,
            pulse,
            failures: None,
            watermarks: Watermarks::default(),
        })
    }

    /// Does one round of work. Returns whether more is waiting.
    async fn round(&mut self) -> Result<bool, StreamsError> {
        let now_ms = self.now_ms();
        self.application.call_out(|| self.globals.update(now_ms))?;
        self.globals.follow_topics(self.lookup_interval)?;

        self.hear_group().await?;
        self.initialize_sender().await?;
        self.look_up()?;
        self.survey()?;
        let has_restored = self.restore()?;
        let mut has_processed = self.process().await?;

        // Taking records only when all are processed keeps at most one fetch here and one in the consumer. But one
        // task's backlog must not keep records from the others.
        let is_starved = self.last.intake.elapsed() >= ROUND_TIME_MAX
            && self.active.values().any(ActiveTask::lacks_records);
        if !has_processed || is_starved {
            self.last.intake = Instant::now();
            while let Some(event) = self.consumer.try_next() {
                self.receive(event)?;
                has_processed = true;
            }
        }

        self.commit_if_due().await?;
        self.inform_coordinator();
        self.publish();
        let has_burst = self.unpaused().any(ActiveTask::can_go_on);
        Ok(has_restored || has_processed || has_burst || self.next_turn.is_some())
    }

    /// Takes the result of a survey of the watermarks, and starts the next one when it is due.
    fn survey(&mut self) -> Result<(), StreamsError> {
        if let Some(found) = self.watermarks.survey.try_join_next() {
            self.watermarks.surveyed(found, &mut self.active)?;
        }

        match self.watermarks.due_in(&self.active) {
            Some(Duration::ZERO) => self.watermarks.start_survey(
                self.consumer.admin(),
                &self.application.config.application_id,
                self.plan.clone(),
                self.application.read(|board| board.counts.clone()),
                &self.active,
            ),
            // The thread has no task that waits for a watermark any more.
            None if self.watermarks.survey.is_empty() => self.watermarks.forget_waits(),
            _ => {}
        }
        Ok(())
    }

    /// Answers an interactive query.
    fn take_question(&self, question: Question) {
        self.application.call_out(|| question(self));
    }

    fn now_ms(&self) -> i64 {
        self.application.environment.now_ms()
    }

    fn is_paused(&self) -> bool {
        self.application.is_paused.load(Ordering::Relaxed)
    }

    /// Returns the tasks that are neither paused with their application, nor held by themselves.
    fn unpaused(&self) -> impl Iterator<Item = &ActiveTask> {
        self.active
            .iter()
            .filter(|(id, _)| !self.is_paused() && !self.application.config.holds(**id))
            .map(|(_, active)| active)
    }

    /// Restores some records and starts the tasks that have caught up. Returns whether there were records.
    fn restore(&mut self) -> Result<bool, StreamsError> {
        let before = self.restorer.restored;
        while self.restorer.restored - before < RESTORED_PER_ROUND
            && let Some(event) = self.restorer.consumer.try_next()
        {
            self.application.call_out(|| self.restorer.handle(event))?;
        }

        while let Some((task, stores, lookup)) = self.restorer.take_restored() {
            self.start_task(task, stores, &lookup)?;
        }
        Ok(self.restorer.restored > before)
    }

    /// Gives each task its turn. Returns whether any record was processed.
    ///
    /// Slow tasks get their turns over several rounds. Together they could otherwise outlast every transaction.
    async fn process(&mut self) -> Result<bool, StreamsError> {
        let began = Instant::now();
        let now_ms = self.now_ms();
        let is_paused = self.is_paused();
        let before = self.totals.processed;
        // The tasks divide the bytes that a transaction can send before it would time out.
        let output_bytes_max = self.transaction_size.share(self.active.len());
        // Tasks before `first` had their turn in the last round. `None` compares below every id.
        let first = self.next_turn.take();

        // A task sends nothing until it knows an input offset, since only a commit with offsets fences a zombie.
        for (id, active) in self
            .active
            .iter_mut()
            .filter(|(_, active)| active.is_positioned())
        {
            // The round's first task always gets its turn, so that every round makes progress.
            if self.next_turn.is_none() && first < Some(*id) && began.elapsed() >= ROUND_TIME_MAX {
                self.next_turn = Some(*id);
            }
            // The application can hold single tasks back. A commit that one has begun still has to finish.
            let is_held = is_paused || self.application.config.holds(*id);
            let may_work = !is_held || active.phase == Phase::Settling;
            if may_work && first <= Some(*id) && self.next_turn.is_none() {
                active.task.graph.output_bytes_max = output_bytes_max;
                self.pulse.begin(Activity::Processing(*id));
                let count = self.application.call_out(|| active.process(now_ms))?;
                self.pulse.begin(Activity::Waiting);
                self.totals.processed += count as u64;
                self.totals.punctuated += active.task.graph.punctuated.take();
            }

            // Also without a turn, a partition is paused while too many of its records wait, and outputs are sent.
            for input in &mut active.inputs {
                input.throttle(&self.consumer)?;
            }
            self.sender.send(active).await?;
            self.transaction_size.note_sent(self.sender.produced_bytes);
        }

        self.shrink_caches().await?;
        // Acknowledgements are taken in the order of sending, so one slow partition lets unsettled records pile up.
        self.sender.settle(&self.active)?;
        if self.sender.unsettled() > UNSETTLED_MAX {
            self.sender.flush(&mut self.active).await?;
        }
        self.totals.processing += began.elapsed();
        Ok(self.totals.processed > before)
    }

    /// Flushes the largest caches until all together fit the thread's share.
    async fn shrink_caches(&mut self) -> Result<(), StreamsError> {
        let share = self
            .application
            .share(self.application.config.cache_size_max);
        // A cache that has paused goes on by itself when its async calls have room.
        while self
            .active
            .values()
            .map(ActiveTask::cached_bytes)
            .sum::<usize>()
            > share
            && let Some(largest) = self
                .active
                .values_mut()
                .filter(|active| active.cached_bytes() > 0 && !active.task.is_flushing())
                .max_by_key(|active| active.cached_bytes())
        {
            self.application.call_out(|| largest.task.flush_caches())?;
            self.sender.send(largest).await?;
        }
        Ok(())
    }

    fn receive(&mut self, event: Result<Event, ConsumeError>) -> Result<(), StreamsError> {
        match event {
            Ok(Event::Records(records)) => {
                // The topic may have been replaced while the task was restored.
                let is_first = self
                    .input(records.partition())
                    .is_some_and(|input| input.is_at_start());
                let is_replaced = is_first && self.stops_at_new_topic(records.partition())?;
                if !is_replaced && let Some(input) = self.input(records.partition()) {
                    input.push(records);
                }
            }
            Ok(Event::EndOfPartition { partition, offset }) => {
                if let Some(input) = self.input(&partition) {
                    input.reach_end(offset);
                }
            }
            Ok(_) => {}
            Err(ConsumeError::NoOffset { partition }) => {
                if !self.stops_at_new_topic(&partition)? {
                    tracing::warn!(%partition, "the position is out of range; applying the offset reset policy, which may skip or repeat records");
                    self.totals.offset_resets += 1;
                    self.consumer.seek(&partition, self.reset(&partition)?)?;
                }
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Stops reading a partition whose topic was deleted and created again, and returns whether it was. Its task
    /// then commits the new topic's start, and begins there.
    fn stops_at_new_topic(&mut self, partition: &TopicPartition) -> Result<bool, StreamsError> {
        self.stops_at_other_id(partition, self.consumer.known_topic_id(&partition.topic))
    }

    /// Like [`Self::stops_at_new_topic`], given the id that the partition's topic has now.
    fn stops_at_other_id(
        &mut self,
        partition: &TopicPartition,
        id: Option<Uuid>,
    ) -> Result<bool, StreamsError> {
        let Some(input) = self.input(partition) else {
            return Ok(false);
        };
        if input.is_replaced || !input.note_topic_id(id) {
            return Ok(input.is_replaced);
        }

        // An application without an offset reset policy wants to fail instead.
        self.reset(partition)?;
        tracing::warn!(%partition, "the topic was deleted and created again; reading it from its start");
        self.totals.offset_resets += 1;
        self.consumer.unassign(partition);
        Ok(true)
    }

    fn input(&mut self, partition: &TopicPartition) -> Option<&mut Input> {
        let active = self.active.get_mut(&self.plan.reader_of(partition)?)?;
        active
            .inputs
            .iter_mut()
            .find(|input| input.partition == *partition)
    }

    /// Waits until there may be work. Cancel safe.
    async fn wait(&mut self) -> Result<(), StreamsError> {
        let tasks = self.unpaused().filter(|active| active.is_positioned());
        let punctuation = tasks
            .filter_map(|active| active.task.next_punctuation())
            .min();
        let punctuation = punctuation.map_or(IDLE_MAX, |at| {
            Duration::from_millis((at - self.now_ms()).max(0) as u64)
        });

        let commit = self
            .commit_interval()
            .saturating_sub(self.last.commit.elapsed());
        // An async call that ends does not wake the thread, so calls are polled. That also covers the next survey.
        let has_calls = self.active.values().any(|active| active.task.has_calls());
        let calls = has_calls.then_some(CALL_POLL_INTERVAL);
        // The lower bound keeps the thread from spinning on work that is due but cannot be done yet.
        let pause = punctuation
            .min(commit)
            .min(
                calls
                    .or(self.watermarks.due_in(&self.active))
                    .unwrap_or(IDLE_MAX),
            )
            .clamp(Duration::from_millis(1), IDLE_MAX);

        let member = self.member.as_ref();
        let news = futures_util::future::OptionFuture::from(member.map(StreamsMember::changed));
        tokio::select! {
            biased;
            // The next round reads the coordinator's news.
            Some(()) = news => Ok(()),
            Some(found) = self.lookup.join_next() => self.looked_up(found),
            Some(found) = self.watermarks.survey.join_next() => self.watermarks.surveyed(found, &mut self.active),
            event = self.consumer.next() => {
                self.receive(event)?;
                // The rest of the fetch may hold older records of a task's other partitions.
                while let Some(event) = self.consumer.try_next() {
                    self.receive(event)?;
                }
                Ok(())
            }
            event = self.restorer.consumer.next() => self.application.call_out(|| self.restorer.handle(event)),
            event = self.globals.next() => {
                let now_ms = self.now_ms();
                self.application.call_out(|| self.globals.handle(event, now_ms))
            }
            () = tokio::time::sleep(pause) => Ok(()),
        }
    }

    pub(super) fn is_running(&self) -> bool {
        let runs = |(task, role): (&TaskId, &Role)| {
            *role == Role::Standby
                || self.lacks_input_of(*task)
                || self
                    .active
                    .get(task)
                    .is_some_and(|active| active.is_positioned() && !active.is_filling())
        };
        let runs_all = self
            .assigned
            .as_ref()
            .is_some_and(|assigned| assigned.iter().all(runs));

        let is_between_tasks = self.deployment.awaits_first_tasks()
            || (self.has_handed_over() && self.active.is_empty());
        let is_settled =
            runs_all && self.obstacle.is_none() && self.knows_topics && !is_between_tasks;

        let mut waits = [self.unanswered_since, self.globals.unanswered_since]
            .into_iter()
            .flatten();
        let is_cut_off = waits.any(|since| since.elapsed() >= self.request_timeout);
        self.globals.is_loaded() && !is_cut_off && (is_settled || self.plan.0.is_empty())
    }

    /// Returns whether the task exists only for an input that this version lacks.
    pub(super) fn lacks_input_of(&self, task: TaskId) -> bool {
        self.deployment.without_input.contains(&task)
    }

    pub(super) fn has_handed_over(&self) -> bool {
        self.deployment.has_handed_over()
    }

    /// Tells the instance of the thread's state, tasks and metrics when they are due or have changed.
    fn publish(&mut self) {
        let is_running = self.is_running();
        self.deployment.has_run |= is_running;
        if is_running != self.was_running
            || self
                .last
                .report
                .is_none_or(|at| at.elapsed() >= METRICS_INTERVAL)
        {
            self.was_running = is_running;
            self.last.report = Some(Instant::now());
            let mut report = self.report();
            self.rates.derive(&mut report.metrics, Instant::now());
            self.application.change(|board| {
                if let Some(link) = board.threads.get_mut(&self.number) {
                    link.report = report;
                    link.reported_at = Instant::now();
                }
            });
            if self.application.background.get().is_none() {
                self.application.warn_of_stalls();
            }
        }
    }
}
