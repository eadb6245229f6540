//! The active controller's life: activation, its steps, and resignation.
//!
//! A controller begins with the image that every node has replayed, so a node that takes the lead over reads
//! nothing again. When this node loses the lead, the controller is dropped with its uncommitted decisions.
//! Waiting requests get NOT_CONTROLLER.
//!
//! In a large cluster, each step runs on a helper thread. The driver serves Raft meanwhile, and queues the
//! requests that need the controller or the log end.

use std::sync::Arc;

use klamm_controller::{Controller, ControllerConfig, bootstrap_records};
use klamm_metadata::MetadataRecord;
use klamm_quorum::Leadership;

use super::decider::{Decider, EncodedBatch, Proposal, StepContext, StepResult, Upkeep};
use super::decision::{Decide, DecisionOutput};
use super::driver::{Driver, DriverError};
use super::explanations::Cause;
use super::offload::{self, Job};
use super::publication::Answer;
use super::replay::record_count;
use crate::events::{Event, EventKind};
use crate::limits::STUCK_SESSIONS;

/// The state of this node's controller.
#[derive(Default)]
pub(super) enum ControllerState {
    /// This node does not lead the quorum.
    #[default]
    Inactive,
    /// This node leads, and is still replaying the batches of earlier leaders.
    Elected,
    Ready(Box<Decider>),
    /// A helper thread has the controller for one step.
    Busy(Job<FinishedStep>),
}

pub(super) struct FinishedStep {
    decider: Box<Decider>,
    result: Result<StepResult, DriverError>,
}

impl ControllerState {
    /// Returns the controller if it is active and between two steps.
    pub(super) fn ready(&self) -> Option<&Controller> {
        match self {
            Self::Ready(decider) => Some(&decider.controller),
            Self::Inactive | Self::Elected | Self::Busy(_) => None,
        }
    }

    /// Whether a request for the controller has to wait.
    pub(super) fn is_occupied(&self) -> bool {
        matches!(self, Self::Elected | Self::Busy(_))
    }

    pub(super) fn job(&mut self) -> Option<&mut Job<FinishedStep>> {
        match self {
            Self::Busy(job) => Some(job),
            Self::Inactive | Self::Elected | Self::Ready(_) => None,
        }
    }
}

/// The node that led the quorum last.
#[derive(Clone, Copy)]
pub(super) struct FormerLeader {
    pub(super) id: i32,
    pub(super) end: LeadEnd,
}

/// How a leadership of the quorum ended, as far as this node knows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LeadEnd {
    /// Nothing more is known than that the leader stopped answering.
    Silent,
    ProcessEnded,
    Resigned,
    /// This node was the leader itself.
    Own,
}

impl LeadEnd {
    /// Returns the words that follow "controller N" in an event.
    fn text(self) -> &'static str {
        match self {
            Self::Silent => "did not respond within controller.quorum.fetch.timeout.ms",
            Self::ProcessEnded => "has ended",
            Self::Resigned => "has resigned",
            Self::Own => "had lost its quorum majority or resigned as leader",
        }
    }
}

impl Driver {
    /// Decides a request and appends its records. Without an active controller the request is
    /// dropped, which its caller sees as NOT_CONTROLLER.
    pub(super) fn decide(&mut self, cause: Cause, request: Decide) -> Result<(), DriverError> {
        self.step(move |decider, context| {
            let DecisionOutput { records, answer } =
                context.decide(|step| request(&mut decider.controller, step));
            Proposal {
                answer: Some(answer),
                ..Proposal::unanswered(cause, records)
            }
        })
    }

    /// Does the controller's periodic work for the tick at `tick_ms`.
    pub(super) fn upkeep(&mut self, tick_ms: i64) -> Result<(), DriverError> {
        let now_ms = self.now_ms();
        let upkeep = Upkeep {
            tick_ms,
            resumed_ms: self.resumed_ms.take(),
            is_noop_due: self.parts.noop_records.is_over(now_ms),
            status: self.parts.status.clone(),
        };
        // The timer also restarts on a single node, which writes no no-op records.
        if upkeep.is_noop_due {
            self.parts.noop_records.begin(now_ms);
        }
        self.step(move |decider, context| decider.upkeep(&upkeep, context))
    }

    /// Appends records that are decided already, and calls `answer` when they are committed.
    pub(super) fn append(
        &mut self,
        records: Vec<MetadataRecord<'static>>,
        answer: Answer,
    ) -> Result<(), DriverError> {
        self.step(move |_, _| Proposal {
            answer: Some(answer),
            ..Proposal::unanswered(Cause::Upkeep, records)
        })
    }

    /// Runs one step of the controller, or drops it if the controller is not ready.
    fn step(
        &mut self,
        propose: impl FnOnce(&mut Decider, &StepContext) -> Proposal + Send + 'static,
    ) -> Result<(), DriverError> {
        match std::mem::take(&mut self.controller) {
            ControllerState::Ready(decider) => {
                let entry_count = offload::entry_count(decider.controller.image());
                self.start_step(entry_count, move || decider, propose)
            }
            state => {
                self.controller = state;
                Ok(())
            }
        }
    }

    fn start_step(
        &mut self,
        entry_count: usize,
        decider: impl FnOnce() -> Box<Decider> + Send + 'static,
        propose: impl FnOnce(&mut Decider, &StepContext) -> Proposal + Send + 'static,
    ) -> Result<(), DriverError> {
        let quorum = &self.parts.quorum;
        let context = StepContext {
            node_id: quorum.local().key.id,
            is_only_voter: quorum.current_voters().len() == 1,
            base_offset: quorum.log().end_offset,
            epoch: quorum.epoch(),
            now_ms: self.now_ms(),
            timestamp_ms: self.timestamp_ms(),
            random: self.parts.environment.random.clone(),
        };
        let work = move || {
            let mut decider = decider();
            let proposal = propose(&mut decider, &context);
            let result = decider.apply(proposal, &context);
            FinishedStep { decider, result }
        };

        if offload::is_large(&self.parts.environment, entry_count) {
            self.controller = ControllerState::Busy(Job::start(&self.parts.environment, work));
            return Ok(());
        }
        self.finish_step(work())
    }

    /// Appends a step's batch, and has its answer wait for the commit.
    ///
    /// A decision without records waits for the log end too. It was made on the controller's image,
    /// so its answer may reveal uncommitted records.
    pub(super) fn finish_step(&mut self, step: FinishedStep) -> Result<(), DriverError> {
        self.controller = ControllerState::Ready(step.decider);
        let StepResult {
            cause,
            batch,
            answer,
            event,
        } = step.result?;
        if let Some(event) = event {
            self.parts.events.tell(self.timestamp_ms(), event);
        }

        let is_idle_heartbeat = batch.is_none()
            && matches!(
                cause,
                Cause::Heartbeat { .. } | Cause::FailedDirectory { .. }
            );
        if let Some(batch) = batch
            && !self.append_batch(cause, batch)?
        {
            // The dropped answer tells the caller that this node is not the active controller.
            self.controller = ControllerState::Inactive;
            return Ok(());
        }
        self.check_controller();

        match answer {
            Some(answer) if is_idle_heartbeat => self.answer_heartbeat(answer),
            Some(answer) => self.answer_at(self.parts.quorum.log().end_offset, answer),
            None => {}
        }
        Ok(())
    }

    /// Returns false if this node does not lead, and nothing was appended.
    fn append_batch(&mut self, cause: Cause, encoded: EncodedBatch) -> Result<bool, DriverError> {
        let EncodedBatch {
            batch,
            bytes,
            changes,
        } = encoded;
        // The quorum only reserves the offsets.
        let Ok(slot) = self.parts.quorum.append(record_count(&batch)) else {
            return Ok(false);
        };
        assert_eq!(
            (slot.base_offset, slot.epoch),
            (batch.base_offset, batch.leader_epoch),
            "the metadata log changed while the controller was processing an event"
        );
        self.parts
            .log
            .append(&bytes, slot.epoch, batch.timestamp_ms)?;

        let activity = self.parts.status.activity();
        activity.appended(
            record_count(&batch),
            batch.last_offset + 1,
            tokio::time::Instant::now(),
        );

        // Any append restarts the idle time after which a no-op record is due.
        let now_ms = self.now_ms();
        self.parts.noop_records.begin(now_ms);
        self.explanations
            .appended(batch.last_offset + 1, cause, changes);
        self.unapplied.push_back(Arc::new(batch));
        Ok(true)
    }

    /// Resigns if this leader's step or replay does not end, since Raft would keep it elected for ever. A replay
    /// that does not end also pauses the broker's heartbeats.
    pub(super) async fn step_down_if_stuck(&mut self, now_ms: i64) -> Result<(), DriverError> {
        let busy_ms_max = STUCK_SESSIONS * self.parts.controller_config.session_timeout_ms;
        let step_ms = self
            .controller
            .job()
            .map_or(0, |job| now_ms - job.started_ms);
        let replay_ms = self
            .replay
            .as_ref()
            .map_or(0, |job| now_ms - job.started_ms);
        self.parts.status.set_replay_stuck(replay_ms > busy_ms_max);

        let busy_ms = step_ms.max(replay_ms);
        let quorum = &self.parts.quorum;
        if busy_ms <= busy_ms_max || !quorum.is_leader() || quorum.current_voters().len() == 1 {
            return Ok(());
        }

        let own_id = quorum.local().key.id;
        let text = format!(
            "controller {own_id} resigns, because it has been working on one metadata change for {busy_ms} ms"
        );
        let event = Event::new(EventKind::Controller, own_id, &text).warning_if(true);
        self.parts.events.tell(self.timestamp_ms(), event);
        let outputs = self.parts.quorum.resign(now_ms);
        self.carry_out(outputs).await
    }

    /// Tells the events that are due.
    pub(super) fn explain(&mut self) {
        let high_watermark = self.parts.quorum.high_watermark();
        let now_ms = self.now_ms();
        let events = self
            .explanations
            .due(high_watermark, now_ms, self.parts.status.elections());
        for event in events {
            self.parts.events.tell(self.timestamp_ms(), event);
        }
    }

    pub(super) fn end_explanations(&mut self) {
        for event in self.explanations.end() {
            self.parts.events.tell(self.timestamp_ms(), event);
        }
    }

    fn tell_of_takeover(&mut self, epoch: i32) {
        let own_id = self.parts.quorum.local().key.id;
        let reason = match self.former_leader.replace(FormerLeader {
            id: own_id,
            end: LeadEnd::Own,
        }) {
            Some(FormerLeader { id, end }) => format!("controller {id} {}", end.text()),
            None => "no other controller was active".to_owned(),
        };
        if self.parts.quorum.current_voters().len() > 1 {
            let text = format!("controller {own_id} is elected in epoch {epoch}, because {reason}");
            self.parts.events.tell(
                self.timestamp_ms(),
                Event::new(EventKind::Controller, own_id, &text),
            );
        }
    }

    /// Starts or stops the controller as leadership comes and goes.
    pub(super) fn follow(&mut self, leadership: Leadership) -> Result<(), DriverError> {
        self.leadership = Some(leadership);
        let Leadership::Leading { epoch } = leadership else {
            // This also discards a running step.
            let former = std::mem::take(&mut self.controller);
            if !matches!(former, ControllerState::Inactive) {
                tracing::info!("this node is no longer the active controller");
            }
            if let Leadership::Following { leader_id, .. } = leadership {
                // If this node succeeds that leader, its event blames silence unless it learns of another cause.
                self.former_leader = Some(FormerLeader {
                    id: leader_id,
                    end: LeadEnd::Silent,
                });
            }

            // The events about committed decisions are sent now, and the others are dropped.
            self.end_explanations();
            // The next leader may still commit these decisions, so their callers learn only
            // NOT_CONTROLLER.
            self.answers.clear();
            self.heartbeat_answers.clear();
            return Ok(());
        };

        self.tell_of_takeover(epoch);
        self.controller = ControllerState::Elected;
        self.activate()
    }

    /// Starts the controller of an elected node, once the image has the batches of all earlier leaders.
    pub(super) fn activate(&mut self) -> Result<(), DriverError> {
        if !matches!(self.controller, ControllerState::Elected) || self.replay.is_some() {
            return Ok(());
        }

        let image = self.loader.image().clone();
        // These records abort a metadata transaction that was left open, and give a new cluster its first metadata.
        let first = bootstrap_records(
            &image,
            self.loader.in_transaction(),
            &self.parts.bootstrap,
            self.parts.min_insync_replicas,
        );

        let config = ControllerConfig {
            quorum_node_ids: self.parts.quorum.current_voters().ids().collect(),
            ..self.parts.controller_config.clone()
        };
        let rules = self.parts.rules.clone();
        let elections = self.parts.elections.clone();
        let entry_count = offload::entry_count(&image);
        let now_ms = self.now_ms();
        let decider = move || {
            let controller = Controller::new(config, rules, image, now_ms);
            Box::new(Decider::new(controller, elections, now_ms))
        };

        self.parts.noop_records.begin(now_ms);
        self.resumed_ms = None;
        self.start_step(entry_count, decider, move |_, _| {
            Proposal::unanswered(Cause::Upkeep, first)
        })
    }
}
