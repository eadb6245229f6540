//! The group coordinator: the machine of each partition of `__consumer_offsets` that is led here.

use std::sync::Arc;

use klamm_coordinator::{
    Answer, EndMarker, GroupJob, GroupSettings, Moment, OffsetsProducer, Rebalance,
    RequestContext as ShardContext, RequestId, Response, Shard, Step, TransactionalBatch, Write,
};
use klamm_log::VerificationGuard;
use klamm_metadata::{MetadataDelta, MetadataImage};
use klamm_protocol::{DecodeError, EncodeError, ErrorCode, Uuid};
use klamm_records::{AcceptedBatch, BatchBuilder, Compression, EndTxnMarker, NO_SEQUENCE};

use super::driver::{self, Coordinator};
use super::machine::{self, Answers, Machine, append_record, finish_batch};
use crate::events::{Event, EventKind};
use crate::internal_topics::CONSUMER_OFFSETS;
use crate::replicas::partition::TransactionRules;

/// Coordinates groups and their offsets.
pub(crate) type GroupCoordinator = Coordinator<Shard>;

/// The answer of a group's coordinator, now or later.
pub(crate) type Reply = driver::Reply<Response>;

/// The details of the caller that a shard needs.
pub(crate) struct Caller<'c> {
    pub(crate) api_version: i16,
    pub(crate) client_id: &'c str,
    pub(crate) client_host: &'c str,
    pub(crate) now: Moment,
}

impl GroupCoordinator {
    /// Hands a request about a group to the shard of its partition, and starts the large assignment
    /// that a streams member or a classic member of a consumer group has made due.
    pub(crate) fn call<'a>(
        &self,
        caller: &Caller<'_>,
        partition: i32,
        input: impl FnOnce(&mut Shard, &ShardContext<'_>) -> Step<'a>,
    ) -> Reply {
        let mut job_candidate = None;
        let reply = self.request(partition, caller.now, |shard, request| {
            let step = input(shard, &caller.shard_context(request));
            job_candidate = shard.take_job_candidate();
            step.into()
        });

        // The job is taken after the request, so that its snapshot has the request's records.
        if let Some(group_id) = job_candidate {
            self.run_job(
                partition,
                |shard, now| shard.take_assignment_job(&group_id, now),
                |_| false,
            );
        }
        reply
    }

    /// Starts the large assignment or regular expression lookup that a member's heartbeat has
    /// skipped, if any. `may_see` says which topics the member may know of.
    pub(crate) fn start_job(
        &self,
        partition: i32,
        group_id: &str,
        member_id: &str,
        may_see: impl Fn(&str) -> bool + Send + 'static,
    ) {
        self.run_job(
            partition,
            |shard, now| shard.take_job(group_id, member_id, now),
            may_see,
        );
    }

    fn run_job(
        &self,
        partition: i32,
        take: impl FnOnce(&mut Shard, Moment) -> Option<GroupJob>,
        may_see: impl Fn(&str) -> bool + Send + 'static,
    ) {
        self.offload(
            partition,
            |shard, now| {
                let job = take(shard, now)?;
                Some(move || job.run(&may_see))
            },
            |shard, result, now| shard.finish_job(result, now).into(),
        );
    }

    /// Writes the marker that ends a producer's transaction, in order with the offsets that it decides about.
    pub(crate) fn end_transaction(&self, now: Moment, partition: i32, marker: EndMarker) -> Reply {
        let caller = Caller {
            api_version: 0,
            client_id: "",
            client_host: "",
            now,
        };
        self.call(&caller, partition, |shard, context| {
            shard.end_transaction(context, marker)
        })
    }
}

/// Returns the result of [`GroupCoordinator::end_transaction`], with the error codes of a
/// partition's leader.
pub(crate) fn transaction_ended(response: Response) -> Result<(), ErrorCode> {
    match response {
        Response::TransactionEnded(ErrorCode::NONE) => Ok(()),
        Response::TransactionEnded(
            ErrorCode::NOT_COORDINATOR
            | ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
        ) => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
        Response::TransactionEnded(error) => Err(error),
        _ => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
    }
}

impl<'c> Caller<'c> {
    fn shard_context(&self, request: RequestId) -> ShardContext<'c> {
        ShardContext {
            request,
            api_version: self.api_version,
            client_id: self.client_id,
            client_host: self.client_host,
            now: self.now,
        }
    }
}

impl<'a> From<Step<'a>> for machine::Step<'a, Shard> {
    fn from(step: Step<'a>) -> Self {
        Self {
            answers: pairs(step.answers),
            write: step.write,
        }
    }
}

fn pairs(answers: Vec<Answer>) -> Answers<Shard> {
    answers
        .into_iter()
        .map(|answer| (answer.request, answer.response))
        .collect()
}

impl Machine for Shard {
    const TOPIC: &'static str = CONSUMER_OFFSETS;
    type Settings = GroupSettings;
    type Response = Response;
    type Write<'a> = Write<'a>;

    fn inactive(settings: GroupSettings) -> Self {
        Self::new(settings).with_overrides(crate::stored_settings::group_overrides)
    }

    fn start_loading(&mut self, _leader_epoch: i32) {
        Self::start_loading(self);
    }

    fn is_loading(&self) -> bool {
        Self::is_loading(self)
    }

    fn replay(
        &mut self,
        record_offset: i64,
        producer_id: i64,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), DecodeError> {
        self.replay_bytes(record_offset, producer_id, key, value)
    }

    fn replay_marker(&mut self, record_offset: i64, producer_id: i64, is_commit: bool) {
        Self::replay_marker(self, record_offset, producer_id, is_commit);
    }

    fn finish_loading(&mut self, end_offset: i64, now: Moment) {
        Self::finish_loading(self, end_offset, now);
    }

    /// Encodes a write as one batch: a transaction's marker, offsets within a transaction, or plain records.
    fn batch(
        write: &Write<'_>,
        compression: Compression,
        now_ms: i64,
    ) -> Result<AcceptedBatch<'static>, EncodeError> {
        // The append replaces the base offset 0.
        let mut builder = BatchBuilder::new(0);
        match write.transactional_batch() {
            Some(TransactionalBatch::Marker(marker)) => {
                let end = EndTxnMarker {
                    committed: marker.is_commit,
                    coordinator_epoch: marker.coordinator_epoch,
                };
                return Ok(end.to_batch(marker.producer_id, marker.producer_epoch, now_ms));
            }
            Some(TransactionalBatch::Offsets(OffsetsProducer {
                producer_id,
                producer_epoch,
                ..
            })) => {
                builder = builder
                    .producer(producer_id, producer_epoch, NO_SEQUENCE)
                    .transactional(true);
            }
            None => {}
        }

        for record in &write.records {
            append_record(
                &mut builder,
                now_ms,
                |key| record.encode_key(key),
                |value| record.encode_value(value),
            )?;
        }
        Ok(finish_batch(builder, compression))
    }

    fn transaction_rules(write: &Write<'_>) -> TransactionRules {
        match write.transactional_batch() {
            Some(TransactionalBatch::Offsets(producer)) => TransactionRules {
                verification: producer
                    .verification
                    .map(|number| number.map(VerificationGuard::from_number)),
                ..TransactionRules::default()
            },
            Some(TransactionalBatch::Marker(marker)) => TransactionRules {
                raises_epoch: marker.transaction_version >= 2,
                ..Default::default()
            },
            None => TransactionRules::default(),
        }
    }

    fn appended(&mut self, write: Write<'_>, base_offset: i64, now: Moment) {
        Self::appended(self, write, base_offset, now);
    }

    fn take_event(&mut self) -> Option<Event> {
        let Rebalance {
            group_id,
            epoch,
            reason,
        } = self.take_rebalance()?;
        let text =
            format!("group {group_id} is rebalanced in generation {epoch}, because {reason}");
        Some(Event::new(EventKind::Rebalance, group_id, &text))
    }

    fn append_failed(&mut self, write: Write<'_>, error: ErrorCode, now: Moment) -> Answers<Self> {
        pairs(Self::append_failed(self, write, error, now))
    }

    fn committed(&mut self, end_offset: i64, now: Moment) -> Answers<Self> {
        pairs(Self::committed(self, end_offset, now))
    }

    fn next_deadline_ms(&self) -> Option<i64> {
        Self::next_deadline_ms(self)
    }

    fn on_timer(&mut self, now: Moment) -> machine::Step<'static, Self> {
        Self::on_timer(self, now).into()
    }

    fn unload(&mut self, now: Moment) -> Answers<Self> {
        pairs(Self::unload(self, now))
    }

    fn follow_metadata(&mut self, image: &Arc<MetadataImage>, delta: &MetadataDelta) {
        Self::follow_metadata(self, image.clone(), delta);
    }

    fn topics_deleted(&mut self, topics: &[(Uuid, &str)], now: Moment) {
        Self::topics_deleted(self, topics, now);
    }

    fn check(&self) -> usize {
        self.check_invariants();
        self.entry_count()
    }
}
