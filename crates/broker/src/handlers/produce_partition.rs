//! One partition of a Produce request: the check of its batch, the append, and its entry in the response.
//!
//! `produce` has every batch checked before the first is appended. A check changes no log, so the request can still
//! wait or move to another thread, and then start again.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_config::TopicConfig;
use klamm_metadata::topic_name::NAME_LEN_MAX;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::produce_request::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use klamm_protocol::messages::produce_response::{
    LeaderIdAndEpoch, PartitionProduceResponse, TopicProduceResponse,
};
use klamm_records::{
    AcceptedBatch, BatchHeader, Compression, DecompressLimits, ProduceError, ProduceRules,
    RecordError, validate_and_inspect, validate_produce,
};

use super::produce::{CommitWait, PlaceInRequest, TOPIC_IDS_SINCE, Thread, batches, may_write};
use super::produce_in_transaction::VerificationResults;
use super::produce_refusal::Refusal;
use crate::internal_topics;
use crate::limits::{
    HELPED_INFLATED_BYTES_MAX, INFLATION_EXPECTED, LIGHT_INFLATED_BYTES_MAX, SCHEMA_LOOKUPS_MAX,
    SCHEMA_RECORD_BYTES_MAX,
};
use crate::refused_batches::Sequence;
use crate::replicas::partition::{
    Acks, AppendError, AppendInfo, DueFlushes, HostedTopic, HostedTopics, Partition,
    TransactionRules,
};
use crate::requests::RequestContext;
use crate::response::RequestError;
use crate::schemas::Question;
use crate::validation::{Answers, Inspection, Verdict};

/// From this version on zstd is allowed.
const ZSTD_SINCE: i16 = 7;
/// From this version on a refusal may say who leads (KIP-951).
const CURRENT_LEADER_SINCE: i16 = 10;
/// The client id with which tools may write internal topics.
const ADMIN_CLIENT_ID: &str = "__admin_client";

/// The state of one request while its batches are checked and appended.
pub(super) struct Produce<'p> {
    context: &'p RequestContext<'p>,
    hosted: &'p HostedTopics,
    /// An error refuses every partition: the value of `acks` is invalid, or the client may not use
    /// the transactional id.
    acks: Result<Acks, ErrorCode>,
    verified: &'p VerificationResults,
    /// `None` until the request has waited for the schema registry.
    answers: Option<&'p Answers>,
    /// The schemas to look up before the request can be appended.
    pub(super) questions: Vec<Question>,
    thread: Thread,
    /// Whether a batch is too much work for the worker.
    pub(super) needs_helper: bool,
    /// When the first batch was validated against schemas, on the monotonic clock.
    began_ms: Option<i64>,
    pub(super) waits: Vec<CommitWait>,
    pub(super) due_flushes: DueFlushes,
    pub(super) first_error: Option<String>,
    pub(super) awaits_hand_over: bool,
    /// The leaders of the refused partitions. The response carries their addresses (KIP-951).
    pub(super) leaders: BTreeSet<i32>,
    /// The size of all batches of the request.
    bytes: usize,
    batch_count: usize,
    /// By how many bytes the batches have grown that were rebuilt with their topic's codec.
    grown_bytes: usize,
}

/// The work that validating a batch requires in addition to reading it.
struct Work {
    /// The batch's size as it came.
    bytes: usize,
    decompresses: bool,
    /// Whether its topic wants another codec.
    compresses: bool,
}

impl Work {
    fn of(records: &[u8], rules: &ProduceRules) -> Self {
        let header = BatchHeader::parse(records).ok();
        let source = header.and_then(|header| header.attributes.compression());
        let source = source.unwrap_or(Compression::None);
        let target = rules.codec.map_or(source, |codec| codec.compression());
        Self {
            bytes: records.len(),
            decompresses: source != Compression::None,
            compresses: target != source && target != Compression::None,
        }
    }

    /// Returns about how many uncompressed bytes pass through a codec.
    fn expected_bytes(&self) -> usize {
        if self.decompresses {
            self.bytes.saturating_mul(INFLATION_EXPECTED)
        } else if self.compresses {
            self.bytes
        } else {
            0
        }
    }
}

/// The outcome of a batch's checks, and of its validation against schemas.
type ValidationResult<'r> = (Result<AcceptedBatch<'r>, ProduceError>, Verdict);

/// Validates a batch within the process's memory for decompressing. Only one that proves large waits for others.
fn within_budget<'r>(
    rules: ProduceRules,
    mut validate: impl FnMut(ProduceRules) -> ValidationResult<'r>,
) -> ValidationResult<'r> {
    let validated = klamm_log::unpack(|budget| {
        let limits = DecompressLimits {
            batch_bytes_max: rules.limits.batch_bytes_max.min(budget.batch_bytes_max),
            ..rules.limits
        };
        match validate(ProduceRules { limits, ..rules }) {
            (Err(ProduceError::Records(error)), _) => Err(error),
            validated => Ok(validated),
        }
    });
    validated.unwrap_or_else(|error| (Err(ProduceError::Records(error)), Verdict::Passed))
}

/// A batch that is ready for its partition.
type CheckedBatch<'p, 'r> = Result<(&'p Arc<Partition>, AcceptedBatch<'r>), Refusal>;

impl<'p> Produce<'p> {
    pub(super) fn new(
        context: &'p RequestContext<'p>,
        hosted: &'p HostedTopics,
        request: &ProduceRequest<'_>,
        acks: Result<Acks, ErrorCode>,
        verified: &'p VerificationResults,
        answers: Option<&'p Answers>,
        thread: Thread,
    ) -> Self {
        Self {
            context,
            hosted,
            acks,
            verified,
            answers,
            questions: Vec::new(),
            thread,
            needs_helper: false,
            began_ms: None,
            waits: Vec::new(),
            due_flushes: DueFlushes::default(),
            first_error: None,
            awaits_hand_over: false,
            leaders: BTreeSet::new(),
            bytes: batches(request).map(<[u8]>::len).sum(),
            batch_count: batches(request).count(),
            grown_bytes: 0,
        }
    }

    /// Appends a topic's batches, which are the next of `checked`.
    pub(super) fn topic<'r>(
        &mut self,
        topic_at: usize,
        data: &TopicProduceData<'_>,
        checked: &mut impl Iterator<Item = CheckedBatch<'p, 'r>>,
    ) -> TopicProduceResponse<'static> {
        let mut partition_responses = Vec::with_capacity(data.partition_data.len());
        for ((partition_at, partition_data), checked) in
            data.partition_data.iter().enumerate().zip(checked)
        {
            let place = PlaceInRequest {
                topic_at,
                partition_at,
            };
            let outcome = checked.and_then(|(partition, batch)| {
                self.check_not_overtaking(data, partition, batch.header())?;
                Ok((partition, self.append_batch(partition, batch, place)?))
            });
            partition_responses.push(match outcome {
                Ok((partition, appended)) => {
                    let answer = success(partition_data.index, &appended);
                    let hand_over = self.context.broker.condition().hand_over();
                    // `promise` notes that the records are acknowledged before a follower has them. It refuses during a
                    // hand-over, since the next leader could lack them. The answer then waits for their commit.
                    let is_held = self.acks == Ok(Acks::Leader)
                        && !partition.early_acks().try_grant(&appended, hand_over);
                    if is_held || !appended.is_settled() {
                        let partition = partition.clone();
                        let hand_over = is_held.then(|| hand_over.clone());
                        self.waits.push(CommitWait {
                            place,
                            partition,
                            appended,
                            hand_over,
                        });
                    }
                    answer
                }
                Err(refusal) => {
                    // A log takes any sequence number from an unknown producer. So the connection remembers a refused
                    // first batch, and `check_not_overtaking` keeps the second from passing it.
                    note_refused_first_batch(self.context, data, partition_data);
                    self.count_refused(data, partition_data);
                    self.refuse(data, partition_data.index, refusal)
                }
            });
        }

        TopicProduceResponse {
            name: data.name.clone().into_owned().into(),
            topic_id: data.topic_id,
            partition_responses,
        }
    }

    /// Returns the topic with its partitions on this broker. `None` if there are none, or if the
    /// broker is cut off and sends its clients away.
    pub(super) fn find(
        &self,
        data: &TopicProduceData<'_>,
    ) -> Result<Option<&'p HostedTopic>, ErrorCode> {
        self.acks?;
        may_write(self.context, data)?;

        let topic = if self.is_by_id() {
            self.hosted.by_id(data.topic_id)
        } else {
            self.hosted.by_name(&data.name)
        };
        if topic.is_some_and(|topic| internal_topics::is_internal(topic.name()))
            && self.context.client_id != ADMIN_CLIENT_ID
        {
            return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
        }

        match topic {
            Some(topic) if !self.context.broker.is_cut_off() => Ok(Some(&**topic)),
            _ => Ok(None),
        }
    }

    /// Refuses a later batch of a producer whose first one was refused, and has not reached the log since.
    fn check_not_overtaking(
        &self,
        topic: &TopicProduceData<'_>,
        partition: &Partition,
        header: &BatchHeader,
    ) -> Result<(), Refusal> {
        let refused = &self.context.peer.refused_first_batches;
        let sequence = || sequence_of(topic, partition.index(), header);
        let overtakes = header.base_sequence > 0
            && refused.contains(sequence, self.context.now_ms)
            && !partition
                .log()
                .producer_table()
                .knows_producer(header.producer_id);

        if overtakes {
            return Err(Refusal::from(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER).by(partition));
        }
        Ok(())
    }

    fn count_refused(&self, topic: &TopicProduceData<'_>, data: &PartitionProduceData<'_>) {
        let here = if self.is_by_id() {
            self.hosted.by_id(topic.topic_id)
        } else {
            self.hosted.by_name(&topic.name)
        };
        let traffic = here
            .and_then(|here| here.partition(data.index))
            .map(|partition| &**partition.traffic());
        let bytes = data
            .records
            .as_ref()
            .and_then(|records| records.as_bytes())
            .map_or(0, <[u8]>::len);
        self.context.broker.metrics().refused(traffic, bytes as u64);
    }

    fn is_by_id(&self) -> bool {
        self.context.version >= TOPIC_IDS_SINCE
    }

    /// Validates one partition's batch. One that is too much for this thread moves the request to another.
    pub(super) fn check<'r>(
        &mut self,
        topic: Option<&'p HostedTopic>,
        topic_data: &TopicProduceData<'_>,
        data: &'r PartitionProduceData<'_>,
    ) -> Result<CheckedBatch<'p, 'r>, RequestError> {
        let Some(partition) = topic.and_then(|topic| topic.partition(data.index)) else {
            return Ok(Err(self.not_here(topic_data, data.index)));
        };
        let Some(records) = data.records.as_ref().and_then(|records| records.as_bytes()) else {
            return Ok(Err(ErrorCode::INVALID_RECORD.into()));
        };

        let (mut rules, validating) = partition
            .settings()
            .rules_and_validation(self.context.now_ms);
        rules.zstd_allowed = self.context.version >= ZSTD_SINCE;
        // Even a small record can take long to match with its schema, so the request moves to the heavy thread.
        let validates_content = validating
            .as_ref()
            .is_some_and(|config| config.validates_content);
        self.context.leave_worker_if(validates_content)?;

        let work = Work::of(records, &rules);
        if let Some(share) = self.share(&work) {
            if self.thread == Thread::Worker && work.expected_bytes() > share {
                return self.move_on();
            }
            rules.limits.batch_bytes_max = rules.limits.batch_bytes_max.min(share);
        }

        // All batches are held until the last is checked. Every producer retries this error, with fewer batches.
        if self.grown_bytes > HELPED_INFLATED_BYTES_MAX {
            let reason = "the request's batches take too much memory with their topics' codec";
            let refusal = Refusal::new(ErrorCode::NOT_ENOUGH_REPLICAS, reason.to_owned());
            return Ok(Err(refusal.by(partition)));
        }

        // The other threads have small shares, so only this one draws on the memory for large batches.
        let may_be_large = self.thread == Thread::Heavy;
        let mut validate = |rules: ProduceRules| match &validating {
            None => (validate_produce(records, &rules), Verdict::Passed),
            Some(config) => self.inspect(partition, config, records, rules),
        };
        let (batch, verdict) = if may_be_large {
            within_budget(rules, validate)
        } else {
            validate(rules)
        };

        // The batch may only have exceeded its share, so it is checked again where that is larger.
        let is_too_large = matches!(
            batch,
            Err(ProduceError::Records(RecordError::BatchTooLarge { .. }))
        );
        if is_too_large && self.thread != Thread::Heavy {
            return self.move_on();
        }

        if let Ok(batch) = &batch {
            self.grown_bytes += batch.header().size().saturating_sub(records.len());
        }

        let batch = batch
            .map_err(Refusal::invalid)
            .and_then(|batch| self.apply_verdict(verdict).map(|()| batch));
        // `by` adds the partition's log start offset to a refusal.
        Ok(batch
            .map(|batch| (partition, batch))
            .map_err(|refusal| refusal.by(partition)))
    }

    /// Returns the bytes that a batch may have uncompressed on this thread. `None` if only its topic limits them.
    fn share(&self, work: &Work) -> Option<usize> {
        let bytes_max = match self.thread {
            Thread::Worker if work.compresses => {
                let bounds = self.context.broker.environment().bounds();
                bounds.light_compressed_bytes_max
            }
            Thread::Worker => LIGHT_INFLATED_BYTES_MAX,
            Thread::Helper => HELPED_INFLATED_BYTES_MAX,
            Thread::Heavy => return None,
        };

        // The even share keeps a small batch that compresses well from moving the request.
        let by_size = work.bytes.saturating_mul(bytes_max) / self.bytes.max(1);
        Some(by_size.max(bytes_max / self.batch_count.max(1)))
    }

    /// Has the request begin again on the next thread: a helper after the worker, and then that for heavy requests.
    fn move_on<'r>(&mut self) -> Result<CheckedBatch<'p, 'r>, RequestError> {
        if self.thread == Thread::Helper {
            return Err(RequestError::Heavy);
        }

        // The client does not see this error: `append` returns at once.
        self.needs_helper = true;
        Ok(Err(ErrorCode::NOT_ENOUGH_REPLICAS.into()))
    }

    /// Validates a batch of a topic whose records have to name a schema.
    fn inspect<'r>(
        &mut self,
        partition: &Partition,
        config: &TopicConfig,
        records: &'r [u8],
        mut rules: ProduceRules,
    ) -> ValidationResult<'r> {
        let broker = self.context.broker;
        let began_ms = *self
            .began_ms
            .get_or_insert_with(|| broker.environment().clock.monotonic_ms());
        rules.limits.record_bytes_max = rules.limits.record_bytes_max.min(SCHEMA_RECORD_BYTES_MAX);
        let mut inspection = Inspection::new(
            broker.validation(),
            partition,
            config,
            self.answers,
            began_ms,
        );
        let batch = validate_and_inspect(records, &rules, |record| inspection.see(record));
        let verdict = batch
            .as_ref()
            .map_or(Verdict::Passed, |batch| inspection.verdict(batch.header()));
        (batch, verdict)
    }

    /// Turns the schema validation's verdict into a refusal, and collects the schemas that it
    /// lacked.
    fn apply_verdict(&mut self, verdict: Verdict) -> Result<(), Refusal> {
        match verdict {
            Verdict::Passed => Ok(()),
            Verdict::Refused(faults) => Err(Refusal::against_schemas(faults)),
            // Every producer tries again after this error, and knows that nothing was appended.
            Verdict::PutOff(reason) => Err(Refusal::new(ErrorCode::NOT_ENOUGH_REPLICAS, reason)),
            Verdict::Unknown(questions) => {
                for question in questions {
                    if self.questions.len() < SCHEMA_LOOKUPS_MAX
                        && !self.questions.contains(&question)
                    {
                        self.questions.push(question);
                    }
                }
                // The client does not see this: `append` returns before the second pass if there
                // are questions.
                Err(ErrorCode::NOT_ENOUGH_REPLICAS.into())
            }
        }
    }

    /// Returns why a partition is not served here, with its leader if that is another broker.
    fn not_here(&self, topic: &TopicProduceData<'_>, index: i32) -> Refusal {
        let broker = self.context.broker;
        let found = if self.is_by_id() {
            broker.replicas().partition_by_id(topic.topic_id, index)
        } else {
            broker.replicas().partition_by_name(&topic.name, index)
        };
        let error_code = found.err().unwrap_or(ErrorCode::NOT_LEADER_OR_FOLLOWER);

        let image = broker.image();
        let known = if self.is_by_id() {
            image.topics.by_id(topic.topic_id)
        } else {
            image.topics.by_name(&topic.name)
        };
        let state = known
            .and_then(|topic| topic.partition(index))
            .filter(|state| !broker.is_shunned(state.leader));
        let leader = state.map(|state| LeaderIdAndEpoch {
            leader_id: state.leader,
            leader_epoch: state.leader_epoch,
        });

        let is_elsewhere = error_code == ErrorCode::NOT_LEADER_OR_FOLLOWER;
        Refusal {
            leader: if is_elsewhere { leader } else { None },
            ..error_code.into()
        }
    }

    fn append_batch(
        &mut self,
        partition: &Arc<Partition>,
        batch: AcceptedBatch<'_>,
        place: PlaceInRequest,
    ) -> Result<AppendInfo, Refusal> {
        let acks = self.acks?;
        let is_transactional = batch.header().attributes.is_transactional();
        let rules = if is_transactional {
            self.verified.rules(self.context, place)?
        } else {
            TransactionRules::default()
        };

        let records = batch.header().count;
        let bytes = batch.size();
        let appended = partition.appender().append(
            batch,
            acks,
            rules,
            self.context.now_ms,
            &mut self.due_flushes,
        );
        // A broker with a full disk hands over to an in-sync follower, and `ProduceOutcome::answer` waits for that.
        if matches!(&appended, Err(AppendError::Log(klamm_log::AppendError::Storage(error))) if error.is_full())
            && partition.leadership().has_followers()
        {
            self.awaits_hand_over = true;
        }

        let appended = appended.map_err(|error| match Refusal::not_appended(error) {
            // Kafka refuses this batch during verification, before it reaches the log. So its refusal lacks the log
            // start offset, which `by` adds to the others.
            fenced
                if is_transactional && fenced.error_code == ErrorCode::INVALID_PRODUCER_EPOCH =>
            {
                fenced
            }
            refusal => refusal.by(partition),
        })?;

        // The bytes are counted by rack. A producer names none, so its address decides.
        let named_rack = "";
        let distance = self
            .context
            .broker
            .distance_to_client(self.context.peer.address, named_rack);
        self.context.broker.metrics().produced(
            partition.traffic(),
            distance,
            records.max(0) as u64,
            bytes as u64,
        );
        self.context.peer.meter.wrote(partition.topic());
        Ok(appended)
    }

    fn refuse(
        &mut self,
        topic: &TopicProduceData<'_>,
        index: i32,
        refusal: Refusal,
    ) -> PartitionProduceResponse<'static> {
        if self.first_error.is_none() {
            let reason = refusal
                .message
                .clone()
                .unwrap_or_else(|| refusal.error_code.to_string());
            let client_id = &self.context.client_id;
            self.first_error = Some(if self.is_by_id() {
                format!(
                    "client {client_id:?}, topic {}, partition {index}: {reason}",
                    topic.topic_id
                )
            } else {
                format!("client {client_id:?}, {}-{index}: {reason}", topic.name)
            });
        }

        let knows_leader = self.context.version >= CURRENT_LEADER_SINCE;
        if let Some(leader) = &refusal.leader
            && knows_leader
        {
            self.leaders.insert(leader.leader_id);
        }
        PartitionProduceResponse {
            index,
            error_code: refusal.error_code,
            base_offset: -1,
            log_start_offset: refusal.log_start_offset,
            record_errors: refusal.records,
            error_message: refusal.message.map(Into::into),
            current_leader: match refusal.leader {
                Some(leader) if knows_leader => leader,
                _ => LeaderIdAndEpoch::default(),
            },
            ..PartitionProduceResponse::default()
        }
    }
}

/// Remembers a refused batch if it is its producer's first, so that the second cannot overtake it.
pub(super) fn note_refused_first_batch(
    context: &RequestContext<'_>,
    topic: &TopicProduceData<'_>,
    data: &PartitionProduceData<'_>,
) {
    let bytes = data.records.as_ref().and_then(|records| records.as_bytes());
    let Some(Ok(header)) = bytes.map(BatchHeader::parse) else {
        return;
    };

    // No partition has a longer name, so such a refusal is not worth its memory.
    if header.has_producer_id() && header.base_sequence == 0 && topic.name.len() <= NAME_LEN_MAX {
        let refused = &context.peer.refused_first_batches;
        refused.note(sequence_of(topic, data.index, &header), context.now_ms);
    }
}

fn sequence_of(
    topic: &TopicProduceData<'_>,
    partition_index: i32,
    header: &BatchHeader,
) -> Sequence {
    Sequence {
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        topic_name: topic.name.to_string(),
        topic_id: topic.topic_id,
        partition_index,
    }
}

fn success(index: i32, appended: &AppendInfo) -> PartitionProduceResponse<'static> {
    PartitionProduceResponse {
        index,
        base_offset: appended.base_offset,
        log_append_time_ms: appended.log_append_time_ms,
        log_start_offset: appended.log_start_offset,
        ..PartitionProduceResponse::default()
    }
}
