//! One step of the active controller: a decision, its encoded batch, and its effect on the controller.
//!
//! A step touches neither the quorum nor the log, so it can run on any thread. The driver chooses the
//! batch's position beforehand, and appends nothing else until the step has ended.

use std::sync::Arc;

use klamm_controller::{AppendPosition, Controller, Step};
use klamm_metadata::MetadataRecord;
use klamm_metadata::log_batch::{BatchContents, LogBatch, encode_metadata_batch};
use klamm_protocol::messages::NoOpRecord;

use super::awaited_logs::AwaitedBrokers;
use super::driver::DriverError;
use super::explanations::{Cause, Changes};
use super::periodic_elections::PeriodicElections;
use super::publication::Answer;
use super::status::Status;
use crate::environment::Random;
use crate::events::Event;

/// The active controller, with the state of its periodic work.
pub(super) struct Decider {
    /// Its image is ahead of the committed one by the uncommitted records.
    pub(super) controller: Controller,
    elections: PeriodicElections,
    awaited_brokers: AwaitedBrokers,
}

/// The inputs that a step gets from the driver.
pub(super) struct StepContext {
    pub(super) node_id: i32,
    pub(super) is_only_voter: bool,
    /// The position of the step's batch.
    pub(super) base_offset: i64,
    pub(super) epoch: i32,
    pub(super) now_ms: i64,
    pub(super) timestamp_ms: i64,
    pub(super) random: Arc<dyn Random>,
}

/// The periodic work of one tick.
pub(super) struct Upkeep {
    /// Sessions are judged as of this time. Heartbeats that arrived later may still be queued.
    pub(super) tick_ms: i64,
    /// When the driver last resumed after a stall, if that was since the previous upkeep.
    pub(super) resumed_ms: Option<i64>,
    pub(super) is_noop_due: bool,
    pub(super) status: Arc<Status>,
}

/// The outcome of a decision, before it is encoded.
pub(super) struct Proposal {
    pub(super) cause: Cause,
    pub(super) records: Vec<MetadataRecord<'static>>,
    pub(super) answer: Option<Answer>,
    /// An event that depends on no commit.
    pub(super) event: Option<Event>,
}

/// The result of a step. The controller has applied its batch already.
pub(super) struct StepResult {
    pub(super) cause: Cause,
    pub(super) batch: Option<EncodedBatch>,
    pub(super) answer: Option<Answer>,
    pub(super) event: Option<Event>,
}

pub(super) struct EncodedBatch {
    pub(super) batch: LogBatch,
    pub(super) bytes: Vec<u8>,
    /// The effects to report once the batch is committed.
    pub(super) changes: Changes,
}

impl Proposal {
    /// Returns a proposal that nobody waits for.
    pub(super) fn unanswered(cause: Cause, records: Vec<MetadataRecord<'static>>) -> Self {
        Self {
            cause,
            records,
            answer: None,
            event: None,
        }
    }
}

impl StepContext {
    /// Calls a decision with its time, offset and randomness.
    pub(super) fn decide<T>(&self, decide: impl FnOnce(&mut Step<'_>) -> T) -> T {
        decide(&mut Step {
            now_ms: self.now_ms,
            next_offset: self.base_offset,
            random: &mut || self.random.next_u128() as u64,
        })
    }
}

impl Decider {
    pub(super) fn new(
        controller: Controller,
        mut elections: PeriodicElections,
        now_ms: i64,
    ) -> Self {
        elections.begin(now_ms);
        Self {
            controller,
            elections,
            awaited_brokers: AwaitedBrokers::default(),
        }
    }

    /// Fences a broker whose session has expired, or else holds the periodic elections that are due.
    pub(super) fn upkeep(&mut self, upkeep: &Upkeep, context: &StepContext) -> Proposal {
        if let Some(resumed_ms) = upkeep.resumed_ms {
            self.controller.resume_sessions(resumed_ms);
        }
        if let Some(broker_id) = self.controller.overdue_broker(upkeep.tick_ms) {
            let records = self.controller.fence_overdue(broker_id).records;
            return Proposal::unanswered(Cause::Overdue { broker_id }, records);
        }

        let now_ms = context.now_ms;
        let event = self
            .awaited_brokers
            .look(now_ms, &self.controller, &upkeep.status);
        let mut records = self
            .elections
            .hold(now_ms, &self.controller)
            .unwrap_or_default();

        // A no-op record lets other nodes tell an idle cluster from their own lag.
        if records.is_empty() && upkeep.is_noop_due && !self.is_only_node(context) {
            records.push(MetadataRecord::NoOp(NoOpRecord::default()));
        }
        Proposal {
            event,
            ..Proposal::unanswered(Cause::Periodic, records)
        }
    }

    /// Encodes a proposal's records, and applies them so that the next decision builds on them.
    pub(super) fn apply(
        &mut self,
        proposal: Proposal,
        context: &StepContext,
    ) -> Result<StepResult, DriverError> {
        let Proposal {
            cause,
            records,
            answer,
            event,
        } = proposal;
        let batch = if records.is_empty() {
            None
        } else {
            Some(self.apply_records(cause, records, context)?)
        };
        Ok(StepResult {
            cause,
            batch,
            answer,
            event,
        })
    }

    fn apply_records(
        &mut self,
        cause: Cause,
        records: Vec<MetadataRecord<'static>>,
        context: &StepContext,
    ) -> Result<EncodedBatch, DriverError> {
        let StepContext {
            base_offset,
            epoch,
            now_ms,
            timestamp_ms,
            ..
        } = *context;
        let image = self.controller.image();
        let version = image.metadata_version();
        let bytes = encode_metadata_batch(base_offset, epoch, timestamp_ms, &records, version)?;

        // The startup and shutdown of a single node need no explanation. That it fences itself does.
        let changes = if matches!(cause, Cause::Overdue { .. }) || !self.is_only_node(context) {
            Changes::of(image, &records)
        } else {
            Changes::default()
        };

        let appended = AppendPosition {
            offset: base_offset,
            timestamp_ms,
            now_ms,
        };
        self.controller.apply_all(appended, &records)?;

        let batch = LogBatch {
            base_offset,
            last_offset: base_offset + records.len() as i64 - 1,
            leader_epoch: epoch,
            timestamp_ms,
            contents: BatchContents::Metadata(records),
        };
        Ok(EncodedBatch {
            batch,
            bytes,
            changes,
        })
    }

    fn is_only_node(&self, context: &StepContext) -> bool {
        let mut brokers = self.controller.image().cluster.brokers();
        context.is_only_voter && brokers.all(|broker| broker.id == context.node_id)
    }
}
