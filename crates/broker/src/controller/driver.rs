//! The task that drives quorum, controller and metadata log.
//!
//! It alone touches them. Requests are decided one by one on the controller's state, which is ahead of the
//! disk; their records are appended at once, and one flush at a time, on a helper thread, makes durable what
//! was appended before it began. Committed records are replayed into the image, the image is published, and
//! only then are the requests answered.
//!
//! The loop waits for the disk only where the quorum's order asks for it (a vote, a log that is cut or
//! replaced). Flushes, snapshots, publishing and other nodes' answers come back as its inputs.
//!
//! It shares the quorum thread with the connections of other nodes. Clients' changes are decided in short turns, and
//! those connections, the timers and the urgent requests are served between two turns. Work that grows with the
//! cluster runs on a helper thread (`offload`), and comes back as an input too.

use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use klamm_controller::{ConfigRules, Controller, ControllerConfig};
use klamm_metadata::loader::MetadataLoader;
use klamm_metadata::log_batch::LogBatch;
use klamm_metadata::{MetadataDelta, MetadataImage, MetadataRecord};
use klamm_protocol::EncodeError;
use klamm_quorum::role::Role;
use klamm_quorum::{Leadership, Output, Quorum, QuorumDescription};
use tokio::sync::{mpsc, oneshot, watch};

use super::active::{ControllerState, FinishedStep, FormerLeader, LeadEnd};
use super::backlog::{Backlog, Task};
use super::decision::{Request, Requests};
use super::download::{Download, DownloadError, LoadedSnapshot};
use super::explanations::Explanations;
use super::fetched::{FetchedBatches, FetchedError};
use super::history::{BatchIdentity, History, OtherHistory, last_change};
use super::invariants::Checkers;
use super::joining::AutoJoin;
use super::known_commits::KnownCommits;
use super::metadata_log::{MetadataLog, MetadataLogError};
use super::noop_records::NoopRecords;
use super::obstacles::Obstacles;
use super::offload::Job;
use super::outbound::{Outbound, OutboundConfig, PeerAnswer, PeerAnswers, PeerResponse};
use super::periodic_elections::PeriodicElections;
use super::publication::{Answer, Publication, publish_all};
use super::repair::{CheckResult, Checks};
use super::replay::ReplayJob;
use super::snapshots::{SnapshotPolicy, WrittenSnapshot};
use super::status::Status;
use super::stored::LedgerUpdate;
use crate::environment::{Environment, ExecutorStopped, Stopped, TaskThread};
use crate::events::Events;
use crate::limits::STALL_MS;

/// How often snapshots, deletions and sessions are looked after.
const TICK_MS: i64 = 500;
/// A turn of clients' decisions ends with the one that takes it beyond this time.
const CLIENT_TURN_MS: i64 = 2;

/// Receives each new image.
pub(crate) trait Publisher {
    /// Makes `image` the one that this node works with. `delta` says what changed since the one before; none
    /// for the first.
    fn publish(
        &mut self,
        image: Arc<MetadataImage>,
        delta: Option<MetadataDelta>,
    ) -> Pin<Box<dyn Future<Output = ()> + '_>>;

    /// Whether it wants the same image again in a moment, because a part of it could not be applied.
    fn is_unfinished(&self) -> bool {
        false
    }
}

/// The metadata log can no longer be followed: the node must stop.
#[derive(Debug, thiserror::Error)]
pub enum DriverError {
    /// The log on disk failed.
    #[error(transparent)]
    Log(#[from] MetadataLogError),
    /// A record could not be applied.
    #[error("the metadata log holds a record that cannot be applied: {0}")]
    Apply(#[from] klamm_metadata::ApplyError),
    /// A record could not be written. A flaw of the controller.
    #[error("a metadata record cannot be written: {0}")]
    Encode(#[from] EncodeError),
    /// The leader's log holds what this software cannot read.
    #[error("the leader's metadata log cannot be read: {0}")]
    Records(#[from] klamm_metadata::log_batch::LogBatchError),
    /// A log that was flushed has lost what was committed, here or at the leader.
    #[error(
        "the active controller lacks metadata that this node has stored before offset {high_watermark}; this \
         node's metadata log is left unchanged. {advice}"
    )]
    CommittedIsMissing {
        /// The end of the records that this node must not lose.
        high_watermark: i64,
        /// The next steps.
        advice: String,
    },
    /// The node is stopping already.
    #[error(transparent)]
    Stopped(#[from] ExecutorStopped),
}

/// The inputs of a new driver.
pub(crate) struct DriverParts {
    pub(crate) environment: Environment,
    pub(crate) log: Arc<MetadataLog>,
    pub(crate) quorum: Quorum,
    /// The outputs of opening the quorum.
    pub(crate) outputs: Vec<Output>,
    /// The image of the latest snapshot.
    pub(crate) snapshot: MetadataImage,
    /// The batches behind the snapshot, of which it is not known yet whether they are committed.
    pub(crate) batches: Vec<LogBatch>,
    /// The offset before which an earlier run has seen the records committed.
    pub(crate) committed_offset: i64,
    /// The records that a new cluster begins with.
    pub(crate) bootstrap: Vec<MetadataRecord<'static>>,
    pub(crate) controller_config: ControllerConfig,
    pub(crate) rules: Arc<dyn ConfigRules>,
    pub(crate) min_insync_replicas: i32,
    pub(crate) snapshots: SnapshotPolicy,
    pub(crate) checks: Checks,
    pub(crate) elections: PeriodicElections,
    pub(crate) noop_records: NoopRecords,
    pub(crate) outbound: OutboundConfig,
    /// `controller.quorum.auto.join.enable`, on a controller.
    pub(crate) joins_automatically: bool,
    /// How often a controller looks whether its vote is described as it should be:
    /// `controller.quorum.fetch.timeout.ms`.
    pub(crate) joining_period_ms: i64,
    /// `controller.quorum.fetch.snapshot.max.bytes`.
    pub(crate) snapshot_piece_bytes_max: i32,
    pub(crate) status: Arc<Status>,
    pub(crate) events: Arc<Events>,
    pub(crate) requests: Requests,
    pub(crate) stopping: watch::Receiver<bool>,
}

pub(super) type Work<T> = Pin<Box<dyn Future<Output = T>>>;
/// Up to where the log is durable.
type FlushResult = Stopped<Result<i64, MetadataLogError>>;
/// The snapshot, if one was written.
pub(super) type SnapshotEnd = Stopped<Result<Option<WrittenSnapshot>, DriverError>>;

pub(crate) struct Driver {
    pub(super) parts: DriverParts,
    pub(super) outbound: Outbound,
    peer_answers: PeerAnswers,
    /// The image of the committed records.
    pub(super) loader: MetadataLoader,
    /// The running replay of committed batches into the loader.
    pub(super) replay: Option<ReplayJob>,
    pub(super) controller: ControllerState,
    /// The work that waits for the controller's running step.
    backlog: Backlog,
    /// When this task resumed after a stall, until the controller has extended the sessions for it.
    pub(super) resumed_ms: Option<i64>,
    /// The batches that are in the log and not in the loader's image yet, in the log's order.
    pub(super) unapplied: VecDeque<Arc<LogBatch>>,
    /// Answers that wait until everything before an offset is committed.
    pub(super) answers: BTreeMap<i64, Vec<Answer>>,
    /// The same for heartbeats that changed nothing. They do not wait for the image to be published.
    pub(super) heartbeat_answers: BTreeMap<i64, Vec<Answer>>,
    /// The batches of the Fetch response that is being handled. Empty between responses.
    pub(super) fetched: FetchedBatches,
    pub(super) download: Option<Download>,
    flush: Option<Work<FlushResult>>,
    /// The ledger update of the last flush.
    reached: Option<LedgerUpdate>,
    pub(super) snapshot: Option<Work<SnapshotEnd>>,
    /// The running check of the log's files for damage.
    pub(super) check: Option<Work<CheckResult>>,
    /// Keeps this node from following a quorum with another history, such as one that was formatted again.
    pub(super) history: History,
    /// The reasons why this node cannot take part in the quorum, which are reported if they last.
    pub(super) obstacles: Obstacles,
    pub(super) publications: mpsc::UnboundedSender<Publication>,
    pub(super) has_published: bool,
    /// Up to where the leader last said that records are committed; none before it was heard.
    pub(super) heard_high_watermark: Option<i64>,
    pub(super) leadership: Option<Leadership>,
    /// For the event that explains this node's next election.
    pub(super) former_leader: Option<FormerLeader>,
    pub(super) explanations: Explanations,
    /// Adds this controller to the voters, and keeps its entry there up to date.
    joining: AutoJoin,
    pub(super) known_commits: KnownCommits,
    /// Callers that wait until the other nodes know of this node's resignation.
    resigned: Vec<oneshot::Sender<()>>,
    /// When `tick` is due at the latest.
    next_tick_ms: i64,
    pub(super) checkers: Checkers,
}

impl Driver {
    /// A driver that tells `publisher` of new images, on a task of its own.
    pub(crate) fn new(mut parts: DriverParts, publisher: impl Publisher + Send + 'static) -> Self {
        let now_ms = parts.environment.clock.monotonic_ms();
        let (publications, received) = mpsc::unbounded_channel();
        let waiting_max = parts.environment.bounds().publications_waiting_max;
        parts.environment.spawn(TaskThread::Control, move || {
            publish_all(publisher, received, waiting_max)
        });

        let local = parts.quorum.local();
        let (outbound, peer_answers) = Outbound::new(
            parts.environment.clone(),
            local.key.id,
            local.endpoints.clone(),
            parts.outbound.clone(),
            parts.status.activity().channel.clone(),
        );
        // The node first fetches this committed batch again, to see whether the leader has the same history. If the
        // snapshot has the last change, its last batch serves.
        let witness = last_change(&parts.batches, parts.committed_offset)
            .map(BatchIdentity::of)
            .or_else(|| {
                let last = parts.log.batch_at(parts.snapshot.provenance.last_offset)?;
                Some(BatchIdentity::of(&last))
            });
        Self {
            history: History::new(&parts.quorum, witness),
            loader: MetadataLoader::new(std::mem::take(&mut parts.snapshot)),
            unapplied: parts.batches.drain(..).map(Arc::new).collect(),
            joining: AutoJoin::new(parts.joins_automatically, parts.joining_period_ms, now_ms),
            next_tick_ms: now_ms + TICK_MS,
            parts,
            outbound,
            peer_answers,
            replay: None,
            controller: ControllerState::Inactive,
            backlog: Backlog::default(),
            resumed_ms: None,
            answers: BTreeMap::new(),
            heartbeat_answers: BTreeMap::new(),
            fetched: FetchedBatches::default(),
            download: None,
            flush: None,
            reached: None,
            snapshot: None,
            check: None,
            obstacles: Obstacles::default(),
            publications,
            has_published: false,
            heard_high_watermark: None,
            leadership: None,
            former_leader: None,
            explanations: Explanations::default(),
            known_commits: KnownCommits::default(),
            resigned: Vec::new(),
            checkers: Checkers::default(),
        }
    }

    /// Runs until the node stops.
    ///
    /// # Errors
    /// When the log or its content can no longer be trusted.
    pub(crate) async fn run(mut self) -> Result<(), DriverError> {
        let ended = self.run_until_stopped().await;
        self.end_explanations();
        match ended {
            Err(DriverError::Stopped(ExecutorStopped)) => Ok(()),
            Err(error) => Err(error),
            Ok(()) => {
                if let Err(error) = self.write_last_snapshot().await {
                    tracing::warn!(
                        "cannot write a metadata snapshot; the next startup will replay the log: {error}"
                    );
                }
                Ok(())
            }
        }
    }

    async fn write_last_snapshot(&mut self) -> Result<(), DriverError> {
        self.finish_snapshot().await?;
        let log = self.parts.log.clone();
        let timestamp_ms = self.timestamp_ms();
        let job = self.parts.snapshots.last_job(
            log.clone(),
            &self.parts.quorum,
            self.loader.image(),
            timestamp_ms,
        );
        let Some(job) = job else { return Ok(()) };

        // A follower may have applied records that are not on its device yet.
        self.parts
            .environment
            .blocking_for_quorum(move || log.flush())
            .await??;
        self.parts
            .environment
            .blocking_for_quorum(move || job.run())
            .await?
            .map(drop)
    }

    async fn run_until_stopped(&mut self) -> Result<(), DriverError> {
        let outputs = std::mem::take(&mut self.parts.outputs);
        self.carry_out(outputs).await?;

        let mut stopping = self.parts.stopping.clone();
        loop {
            // Each turn checks the invariants, starts the disk work that is due, and publishes the status and the
            // events about committed decisions.
            self.work_off_backlog().await?;
            self.check_quorum();
            self.start_flush();
            self.start_check();
            self.tell_status();
            self.explain();

            let is_suspended = &mut self.parts.requests.is_suspended;
            if *is_suspended.borrow() {
                tokio::select! {
                    biased;
                    _ = stopping.wait_for(|stopping| *stopping) => return Ok(()),
                    _ = is_suspended.wait_for(|is_suspended| !is_suspended) => {}
                }
            }

            // A due timer runs here, since it comes last below and could starve. The yield lets the other tasks of
            // this thread run, even if the next timer is due at once.
            let wait = self.time_to_deadline();
            if wait.is_zero() {
                self.tick().await?;
                tokio::task::yield_now().await;
                continue;
            }

            // Finished work and other nodes' responses come before new requests, so that a flood of
            // requests cannot delay commits or elections.
            let accepts_clients = self.backlog.accepts_clients();
            tokio::select! {
                biased;
                _ = stopping.wait_for(|stopping| *stopping) => return Ok(()),
                flushed = end_of(&mut self.flush) => self.on_flushed(flushed?).await?,
                written = end_of(&mut self.snapshot) => self.on_snapshot_written(written??),
                checked = end_of(&mut self.check) => self.on_checked(checked?).await?,
                loaded = end_of_download(&mut self.download) => self.on_downloaded(loaded).await?,
                step = end_of_job(self.controller.job()) => self.on_step_finished(step?)?,
                replayed = end_of_job(self.replay.as_mut()) => {
                    self.on_replayed(replayed??)?;
                    self.activate()?;
                }
                Some(answer) = self.peer_answers.recv() => self.on_answer(answer).await?,
                Some(request) = self.parts.requests.urgent.recv() => self.handle_urgent(request).await?,
                Some(request) = self.parts.requests.of_clients.recv(), if accepts_clients => {
                    self.handle_clients(request).await?;
                }
                () = tokio::time::sleep(wait) => self.tick().await?,
            }
        }
    }

    /// Returns the monotonic time. Timeouts and sessions use it, so that they ignore jumps of the
    /// wall clock.
    pub(super) fn now_ms(&self) -> i64 {
        self.parts.environment.clock.monotonic_ms()
    }

    /// Returns the wall-clock time, for the timestamps of records.
    pub(super) fn timestamp_ms(&self) -> i64 {
        self.parts.environment.clock.now_ms()
    }

    /// Returns the time until the next timer is due.
    fn time_to_deadline(&self) -> Duration {
        let quorum = self.parts.quorum.deadline_ms();
        let controller = self.controller.ready();
        let session = controller.and_then(Controller::next_session_end_ms);
        let idle = controller.and_then(|_| self.parts.noop_records.due_ms());
        let next = [quorum, session, idle]
            .into_iter()
            .flatten()
            .fold(self.next_tick_ms, i64::min);
        let wait_ms = next.saturating_sub(self.now_ms()).clamp(0, TICK_MS);
        Duration::from_millis(wait_ms as u64)
    }

    async fn tick(&mut self) -> Result<(), DriverError> {
        let now_ms = self.now_ms();
        let due_ms = std::mem::replace(&mut self.next_tick_ms, now_ms + TICK_MS);
        let outputs = self.parts.quorum.tick(now_ms);
        self.carry_out(outputs).await?;

        let carried_out_ms = self.now_ms();
        if carried_out_ms - due_ms >= STALL_MS {
            self.resumed_ms = Some(carried_out_ms);
        }
        self.step_down_if_stuck(carried_out_ms).await?;

        let upkeep = Task::Upkeep {
            tick_ms: carried_out_ms,
        };
        self.submit(upkeep).await?;
        self.joining
            .tick(now_ms, &self.parts.quorum, &self.outbound);
        self.known_commits.forget_silent(now_ms);
        self.tell_obstacles(now_ms);
        self.start_snapshot();
        Ok(())
    }

    /// Handles an urgent request and those that wait behind it now, so that their records share one flush. Clients
    /// then get a turn, since a steady stream of urgent requests would starve them.
    async fn handle_urgent(&mut self, first: Request) -> Result<(), DriverError> {
        let waiting_count = self.parts.requests.urgent.len();
        self.handle(first).await?;
        for _ in 0..waiting_count {
            let Ok(request) = self.parts.requests.urgent.try_recv() else {
                break;
            };
            self.check_quorum();
            self.handle(request).await?;
        }

        if let Some(request) = self.next_client_request() {
            // The responses leave before a decision that may be slow.
            self.yield_to_connections().await;
            self.handle_clients(request).await?;
        }
        Ok(())
    }

    /// Handles clients' requests for one turn.
    async fn handle_clients(&mut self, first: Request) -> Result<(), DriverError> {
        let end_ms = self.now_ms() + CLIENT_TURN_MS;
        self.handle(first).await?;
        while self.now_ms() < end_ms {
            let Some(request) = self.next_client_request() else {
                return Ok(());
            };
            self.check_quorum();
            self.handle(request).await?;
        }

        self.yield_to_connections().await;
        Ok(())
    }

    /// Lets the thread's other tasks run. The status comes first, since it wakes the fetches that wait for records.
    async fn yield_to_connections(&mut self) {
        self.tell_status();
        tokio::task::yield_now().await;
    }

    fn next_client_request(&mut self) -> Option<Request> {
        if !self.backlog.accepts_clients() {
            return None;
        }
        self.parts.requests.of_clients.try_recv().ok()
    }

    async fn handle(&mut self, request: Request) -> Result<(), DriverError> {
        self.submit(Task::Request(request)).await
    }

    /// Runs a task now, or queues it behind the controller's running step.
    async fn submit(&mut self, task: Task) -> Result<(), DriverError> {
        let is_occupied = self.controller.is_occupied() || !self.backlog.is_empty();
        if is_occupied && task.needs_controller() {
            self.backlog.push(task);
            return Ok(());
        }
        self.run_task(task).await
    }

    /// Takes the controller back from a helper thread.
    fn on_step_finished(&mut self, step: FinishedStep) -> Result<(), DriverError> {
        let now_ms = self.now_ms();
        let started_ms = self.controller.job().map_or(now_ms, |job| job.started_ms);
        self.finish_step(step)?;
        let ControllerState::Ready(decider) = &mut self.controller else {
            return Ok(());
        };

        // No heartbeat was handled during the step, as during a stall of this task.
        if now_ms - started_ms >= STALL_MS {
            decider.controller.resume_sessions(now_ms);
        }
        // Under load the next step starts at once, so the timer would not see an expired session.
        let session_end_ms = decider.controller.next_session_end_ms();
        if session_end_ms.is_some_and(|end_ms| end_ms <= now_ms) {
            self.backlog.push(Task::Upkeep { tick_ms: now_ms });
        }
        Ok(())
    }

    async fn work_off_backlog(&mut self) -> Result<(), DriverError> {
        while !self.controller.is_occupied()
            && let Some(task) = self.backlog.pop()
        {
            self.run_task(task).await?;
        }
        Ok(())
    }

    async fn run_task(&mut self, task: Task) -> Result<(), DriverError> {
        let request = match task {
            Task::Upkeep { tick_ms } => return self.upkeep(tick_ms),
            Task::Request(request) => request,
        };
        match request {
            Request::Decide(cause, request) => self.decide(cause, request)?,
            Request::DescribeQuorum(respond) => {
                // The caller may be gone.
                let _ = respond.send(self.describe_quorum());
            }
            Request::UpdateFeatures(request, respond) => {
                self.update_features(&request, respond).await?
            }
            Request::Replica(request) => self.serve(*request).await?,
            Request::Resign(done) => self.resign(done).await?,
            Request::CheckLog => {
                let now_ms = self.now_ms();
                self.parts.checks.request(now_ms);
            }
        }
        Ok(())
    }

    /// The quorum, with its times on the wall clock as it is now.
    fn describe_quorum(&self) -> Option<QuorumDescription> {
        let now_ms = self.now_ms();
        let described = self.parts.quorum.describe(now_ms)?;
        Some(described.moved_by(self.timestamp_ms() - now_ms))
    }

    /// Resigns as the quorum's leader. The only voter stays the leader, and is done when the
    /// observers have caught up.
    async fn resign(&mut self, done: oneshot::Sender<()>) -> Result<(), DriverError> {
        if self.parts.quorum.is_leader() && self.parts.quorum.current_voters().len() > 1 {
            let outputs = self.parts.quorum.resign(self.now_ms());
            self.carry_out(outputs).await?;
        }
        self.resigned.push(done);
        Ok(())
    }

    /// Publishes the quorum's status, and answers the callers that wait for a resignation.
    fn tell_status(&mut self) {
        if self.parts.quorum.is_leader() {
            self.history.confirm();
        }
        let leadership = if self.history.is_confirmed() {
            self.leadership
        } else {
            None
        };
        self.parts
            .status
            .update(&self.parts.quorum, leadership, &self.outbound);

        let is_telling = match self.parts.quorum.role() {
            Role::Resigned { unconfirmed, .. } => !unconfirmed.is_empty(),
            Role::Leader(_) if !self.resigned.is_empty() => self
                .known_commits
                .is_any_below(self.parts.quorum.leader_high_watermark()),
            _ => false,
        };
        if !is_telling {
            // The caller may be gone.
            for done in self.resigned.drain(..) {
                let _ = done.send(());
            }
        }
    }

    /// Flushes the log and then the ledger. Only records that both have count as flushed.
    fn start_flush(&mut self) {
        let quorum = &self.parts.quorum;
        let reached = LedgerUpdate::by(quorum);
        let end_offset = quorum.log().end_offset;
        let is_due = quorum.log().flushed_offset < end_offset || self.reached != Some(reached);
        if self.flush.is_some() || !is_due {
            return;
        }

        self.reached = Some(reached);
        let committed_offset = quorum.high_watermark();
        let environment = self.parts.environment.clone();
        let log = self.parts.log.clone();
        let flush = move || log.flush_to(reached, committed_offset).map(|()| end_offset);
        self.flush = Some(Box::pin(async move {
            environment.blocking_for_quorum(flush).await
        }));
    }

    async fn on_flushed(
        &mut self,
        flushed: Result<i64, MetadataLogError>,
    ) -> Result<(), DriverError> {
        self.flush = None;
        let outputs = self.parts.quorum.on_log_flushed(self.now_ms(), flushed?);
        self.carry_out(outputs).await
    }

    /// Waits for the running flush before the log is cut or replaced, and drops its result: other records may be at
    /// those offsets afterwards.
    pub(super) async fn finish_flush(&mut self) -> Result<(), DriverError> {
        self.reached = None;
        if let Some(running) = self.flush.take() {
            running.await??;
        }
        Ok(())
    }

    pub(super) async fn finish_snapshot(&mut self) -> Result<(), DriverError> {
        if let Some(running) = self.snapshot.take() {
            self.on_snapshot_written(running.await??);
        }
        Ok(())
    }

    /// Writes a snapshot on a helper thread, if one is due, and removes what is deleted.
    fn start_snapshot(&mut self) {
        // During a replay, the image lacks the batches that have made a snapshot due.
        if self.snapshot.is_some() || self.check.is_some() || self.replay.is_some() {
            return;
        }

        let log = self.parts.log.clone();
        let times = (self.now_ms(), self.timestamp_ms());
        let image = self.loader.image();
        let Some(job) = self
            .parts
            .snapshots
            .next_job(log, &self.parts.quorum, image, times)
        else {
            return;
        };

        let environment = self.parts.environment.clone();
        self.snapshot = Some(Box::pin(async move {
            environment.blocking_for_quorum(move || job.run()).await
        }));
    }

    fn on_snapshot_written(&mut self, written: Option<WrittenSnapshot>) {
        self.snapshot = None;
        if let Some(WrittenSnapshot {
            id,
            log_start_offset,
        }) = written
        {
            self.parts.quorum.on_snapshot_written(id, log_start_offset);
        }
    }

    /// Takes what another node answered.
    async fn on_answer(&mut self, answer: PeerAnswer) -> Result<(), DriverError> {
        // The quorum would take the answer to an older request for that of its latest one.
        if !self.outbound.is_current(&answer) {
            return Ok(());
        }

        let from = answer.from;
        let now_ms = self.now_ms();
        let quorum = &mut self.parts.quorum;
        let outputs = match answer.answer {
            PeerResponse::Vote(response) => quorum.handle_vote_response(now_ms, from, &response),
            PeerResponse::BeginEpoch(info) => {
                quorum.handle_begin_epoch_response(now_ms, from, &info)
            }
            PeerResponse::EndEpoch(info) => quorum.handle_end_epoch_response(now_ms, from, &info),
            PeerResponse::Failed => quorum.on_request_failed(now_ms, from),
            PeerResponse::OtherCluster => {
                self.obstacles.on_other_cluster(now_ms);
                quorum.on_request_failed(now_ms, from)
            }
            // The node refuses connections. If it was the leader, the event of the next election names this cause.
            PeerResponse::Gone => {
                if let Some(former) = &mut self.former_leader
                    && former.id == from
                    && former.end == LeadEnd::Silent
                {
                    former.end = LeadEnd::ProcessEnded;
                }
                quorum.on_node_gone(now_ms, from)
            }
            PeerResponse::SnapshotProgress => {
                quorum.on_snapshot_progress(now_ms);
                return Ok(());
            }
            PeerResponse::Fetch(fetch) => {
                // The address of an earlier epoch's leader may belong to another node by now.
                if let Some((epoch, address)) = fetch.leader
                    && epoch >= quorum.epoch()
                {
                    self.outbound.learn(address);
                }
                return self.on_fetched(from, fetch.contents).await;
            }
        };
        self.carry_out(outputs).await
    }

    async fn on_fetched(
        &mut self,
        from: i32,
        read: Result<(klamm_quorum::message::Fetched, FetchedBatches), FetchedError>,
    ) -> Result<(), DriverError> {
        let now_ms = self.now_ms();
        let outputs = match read {
            Ok((mut fetched, batches)) => {
                let own_id = self.parts.quorum.local().key.id;
                self.obstacles.on_fetched(own_id, fetched.info, now_ms);
                // A leader that lacks a batch which is committed here stops this node, so that its log stays intact.
                if let Err(OtherHistory { end_offset }) =
                    self.history
                        .judge(&self.parts.quorum, &mut fetched, batches.first())
                {
                    return Err(self.refuse_leader(end_offset).await);
                }
                // The quorum sees only offsets and epochs. `carry_out` takes the batches to append from this field.
                self.fetched = batches;
                if fetched.high_watermark >= 0 {
                    self.heard_high_watermark = Some(fetched.high_watermark);
                }
                self.parts
                    .quorum
                    .handle_fetch_response(now_ms, from, &fetched)
            }
            // The batch is intact but cannot be decoded, so another fetch would not help.
            Err(FetchedError::Records(error)) => return Err(error.into()),
            Err(error) => {
                // The same answer may come many times a second, so the warnings are limited.
                if self.obstacles.is_bad_answer_news(now_ms) {
                    tracing::warn!("ignoring metadata records fetched from node {from}: {error}");
                }
                self.parts.quorum.on_request_failed(now_ms, from)
            }
        };

        self.carry_out(outputs).await?;
        self.fetched = FetchedBatches::default();
        // The first image is published once it has reached the leader's high watermark.
        self.publish_first();
        Ok(())
    }

    async fn on_downloaded(
        &mut self,
        loaded: Result<LoadedSnapshot, DownloadError>,
    ) -> Result<(), DriverError> {
        // The result comes from this download, so there always is one.
        let Some(Download {
            id, from, epoch, ..
        }) = self.download.take()
        else {
            return Ok(());
        };

        // The download may have outlasted the leader or its epoch. The snapshot is then dropped.
        let leader_id = match self.parts.quorum.role() {
            Role::Follower(follower) => Some(follower.leader_id),
            Role::Prospective { leader_id, .. } => *leader_id,
            _ => None,
        };
        if leader_id != Some(from) || self.parts.quorum.epoch() != epoch {
            return Ok(());
        }

        match loaded {
            // The snapshot replaces the log and the image.
            Ok(snapshot) => self.install(id, snapshot).await,
            Err(error) => {
                if self.obstacles.is_bad_answer_news(self.now_ms()) {
                    tracing::warn!("snapshot {id} could not be loaded from node {from}: {error}");
                }
                let outputs = self.parts.quorum.on_request_failed(self.now_ms(), from);
                self.carry_out(outputs).await
            }
        }
    }
}

/// Waits for the running job. It never returns if there is none.
async fn end_of<T>(work: &mut Option<Work<T>>) -> T {
    match work {
        Some(work) => work.await,
        None => std::future::pending().await,
    }
}

async fn end_of_job<T>(job: Option<&mut Job<T>>) -> Stopped<T> {
    match job {
        Some(job) => (&mut job.result).await,
        None => std::future::pending().await,
    }
}

async fn end_of_download(download: &mut Option<Download>) -> Result<LoadedSnapshot, DownloadError> {
    match download {
        Some(download) => (&mut download.loading).await,
        None => std::future::pending().await,
    }
}
