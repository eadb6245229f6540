//! Produce v3–13: appends record batches. v3 is the first with batches of format v2; v13 names topics by id.
//!
//! The first records of a transaction wait until its coordinator knows their partition, see
//! `produce_in_transaction`. A request that needs the schema registry, the disk or a long compression waits for
//! that, see `produce_later`.
//! `produce_partition` checks and appends each partition's batch.
//!
//! Partitions are answered in the order in which they are asked for; one that fails does not keep the others
//! from being appended. With acks=0 there is no answer, and a failure closes the connection, because nothing
//! else can tell the client.
//!
//! A request begins on its connection's *worker* thread. To spare the worker's other connections, a request with much
//! to compress or decompress moves to a *helper* thread, and from there to the single thread for *heavy* requests. A
//! *hand-over* is a planned move of this broker's leaderships to followers.

use std::sync::Arc;
use std::time::Duration;

use klamm_log::Log;
use klamm_protocol::messages::produce_request::{ProduceRequest, TopicProduceData};
use klamm_protocol::messages::produce_response::{
    NodeEndpoint, PartitionProduceResponse, ProduceResponse,
};
use klamm_protocol::{ErrorCode, Reader};
use klamm_records::BatchHeader;
use klamm_security::acl::Operation;
use tokio::time::Instant;

use super::produce_in_transaction::{self, VerificationResults};
use super::produce_later::PendingProduce;
use super::produce_partition::{Produce, note_refused_first_batch};
use super::produce_refusal::Refusal;
use crate::condition::hand_over::HandOver;
use crate::handlers::leader_endpoints::leader_endpoints;
use crate::limits::{FULL_DISK_ANSWER_MS, SYNC_WAIT_MS};
use crate::replicas::partition::{Acks, AppendInfo, Partition};
use crate::requests::RequestContext;
use crate::response::{HandlerResult, Outcome, RequestError};
use crate::schemas::Question;
use crate::security::authorization::Resource;
use crate::security::client_quotas::Quota;
use crate::validation::Answers;

/// From this version on topics are named by id.
pub(super) const TOPIC_IDS_SINCE: i16 = 13;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: ProduceRequest<'_> = context.decode(&mut body)?;
    let may_transact = may_transact(context, &request);
    if request.transactional_id.is_some() && may_transact.is_ok() && !context.broker.is_cut_off() {
        let checks = produce_in_transaction::checks(context, &request);
        if !checks.is_empty() {
            return produce_in_transaction::handle(context, request, checks);
        }
    }

    match append(
        context,
        &request,
        may_transact,
        &VerificationResults::default(),
        None,
        Thread::of(context),
    )? {
        AppendAttempt::Done(produced) => produced.answer(context, &request),
        AppendAttempt::Needs(need) => {
            Ok(PendingProduce::new(context, request, may_transact).after(need))
        }
    }
}

/// Records of a transaction need the right to its id.
fn may_transact(
    context: &RequestContext<'_>,
    request: &ProduceRequest<'_>,
) -> Result<(), ErrorCode> {
    let is_transactional =
        |batch| BatchHeader::parse(batch).is_ok_and(|header| header.attributes.is_transactional());
    if !batches(request).any(is_transactional) {
        return Ok(());
    }

    let id = request
        .transactional_id
        .as_deref()
        .ok_or(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED)?;
    context.check(Operation::Write, Resource::TransactionalId(id))
}

pub(super) fn batches<'r>(request: &'r ProduceRequest<'_>) -> impl Iterator<Item = &'r [u8]> {
    let partitions = request
        .topic_data
        .iter()
        .flat_map(|topic| &topic.partition_data);
    partitions.filter_map(|partition| partition.records.as_ref()?.as_bytes())
}

/// Whether the client may write to the topic.
pub(super) fn may_write(
    context: &RequestContext<'_>,
    data: &TopicProduceData<'_>,
) -> Result<(), ErrorCode> {
    if context.version >= TOPIC_IDS_SINCE {
        context.check_topic_id(Operation::Write, data.topic_id)
    } else {
        context.check(Operation::Write, Resource::Topic(&data.name))
    }
}

/// Counts the records' bytes against the client's quota. Returns the throttle time in milliseconds.
pub(super) fn throttle(context: &RequestContext<'_>, request: &ProduceRequest<'_>) -> i32 {
    let Some(account) = context.account(Quota::Produce) else {
        return 0;
    };
    account.charge(batches(request).map(<[u8]>::len).sum::<usize>() as f64)
}

/// Returns the latest time at which the response is sent.
pub(super) fn deadline(request: &ProduceRequest<'_>) -> Instant {
    Instant::now() + Duration::from_millis(request.timeout_ms.max(0) as u64)
}

/// The outcome of a request's appends, and what its response still waits for.
pub(super) struct ProduceOutcome {
    pub(super) response: ProduceResponse<'static>,
    pub(super) waits: Vec<CommitWait>,
    /// The first refusal as text. With acks=0 it becomes the reason for closing the connection.
    pub(super) first_error: Option<String>,
    /// A full disk refused a batch whose partition is about to get another leader.
    awaits_hand_over: bool,
}

impl ProduceOutcome {
    pub(super) fn answer(
        self,
        context: &RequestContext<'_>,
        request: &ProduceRequest<'_>,
    ) -> HandlerResult {
        let Self {
            response,
            waits,
            first_error,
            awaits_hand_over,
        } = self;
        if request.acks == 0 {
            return match first_error {
                Some(error) => Err(RequestError::Unacknowledged(error)),
                None => Ok(Outcome::Silent),
            };
        }

        if waits.is_empty() && !awaits_hand_over {
            return context.respond(&response);
        }

        let deadline = deadline(request);
        context.respond_later(async move {
            // The refusal is delayed until the leadership has moved. Otherwise the client would
            // find the old leader again in the metadata, and franz-go would then wait for five
            // seconds.
            if awaits_hand_over {
                tokio::time::sleep_until(
                    deadline.min(Instant::now() + Duration::from_millis(FULL_DISK_ANSWER_MS)),
                )
                .await;
            }
            Ok(finish(response, waits, deadline).await)
        })
    }
}

/// Whether a request was appended, or has to wait first.
pub(super) enum AppendAttempt {
    Done(ProduceOutcome),
    /// Nothing was appended.
    Needs(Need),
}

/// A prerequisite that a request must wait for before it can be appended.
pub(super) enum Need {
    /// The schema registry's answers.
    Schemas(Vec<Question>),
    /// The indexes of these logs, which may have to come from the disk.
    Indexes(Vec<Arc<Log>>),
    /// A helper thread, because its compression or decompression would hold the worker for long.
    Helper,
    /// The end of a hand-over during which the broker appends nothing.
    EndOfPause,
}

/// The thread that validates a request. It determines how much the request may decompress and compress.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Thread {
    Worker,
    Helper,
    Heavy,
}

impl Thread {
    /// Returns the thread of the request's own task.
    pub(super) fn of(context: &RequestContext<'_>) -> Self {
        if context.is_on_worker() {
            Self::Worker
        } else {
            Self::Heavy
        }
    }
}

/// Appends all records of a request, if the client may.
///
/// All batches are checked before the first is appended. A check may send the request to another
/// thread, or make it wait. It then starts from the beginning, so nothing
/// may be in a log yet.
///
/// `right` is the outcome of `may_transact`. `verified` is what the transaction's coordinator has said of the
/// partitions, and `answers` what the schema registry has said, if they were asked.
pub(super) fn append(
    context: &RequestContext<'_>,
    request: &ProduceRequest<'_>,
    right: Result<(), ErrorCode>,
    verified: &VerificationResults,
    answers: Option<&Answers>,
    thread: Thread,
) -> Result<AppendAttempt, RequestError> {
    // A pause mostly ends by closing the connection. Records with acks=0 would not be sent again, so they do not wait.
    if context.broker.condition().hand_over().are_appends_paused() && request.acks != 0 {
        return Ok(AppendAttempt::Needs(Need::EndOfPause));
    }

    // The topics are only borrowed. Cloning their `Arc`s would make the workers contend for the
    // reference counts.
    let hosted = context.broker.replicas().hosted();
    let acks = right.and_then(|()| Acks::from_wire(request.acks));
    let mut produce = Produce::new(context, &hosted, request, acks, verified, answers, thread);

    // First pass: check each batch. `checked` gets one entry for each partition, in the request's
    // order.
    let mut checked = Vec::with_capacity(request.topic_data.len());
    for data in &request.topic_data {
        let topic = produce.find(data);
        for partition_data in &data.partition_data {
            checked.push(match topic {
                Ok(topic) => produce.check(topic, data, partition_data)?,
                Err(error_code) => Err(Refusal::from(error_code)),
            });
            if produce.needs_helper {
                return Ok(AppendAttempt::Needs(Need::Helper));
            }
        }
    }
    if !produce.questions.is_empty() {
        return Ok(AppendAttempt::Needs(Need::Schemas(produce.questions)));
    }

    // The first append after a start or a truncation reads the log's indexes. A helper loads them beforehand, so that
    // the worker does not wait for the disk.
    let unprepared: Vec<Arc<Log>> = checked
        .iter()
        .flatten()
        .filter(|(partition, _)| !partition.log().writer().is_ready_for_appends())
        .map(|(partition, _)| Arc::clone(&partition.log()))
        .collect();
    if !unprepared.is_empty() {
        return Ok(AppendAttempt::Needs(Need::Indexes(unprepared)));
    }

    // Second pass: append. From here on the request cannot start again.
    let mut checked = checked.into_iter();
    let topics = request.topic_data.iter().enumerate();
    let responses = topics
        .map(|(topic_at, topic)| produce.topic(topic_at, topic, &mut checked))
        .collect();

    let Produce {
        waits,
        due_flushes,
        first_error,
        leaders,
        awaits_hand_over,
        ..
    } = produce;
    // Dropping it starts the flushes that the appends have made due, all together.
    drop(due_flushes);

    let node_endpoints = leader_endpoints(
        context.broker,
        &context.peer.listener,
        &leaders,
        |broker, endpoint| NodeEndpoint {
            node_id: broker.id,
            host: endpoint.host.clone().into(),
            port: i32::from(endpoint.port),
            rack: broker.rack.clone().map(Into::into),
        },
    );
    let throttle_time_ms = throttle(context, request);
    let response = ProduceResponse {
        responses,
        node_endpoints,
        throttle_time_ms,
    };
    Ok(AppendAttempt::Done(ProduceOutcome {
        response,
        waits,
        first_error,
        awaits_hand_over,
    }))
}

/// The position of a partition in a request. Its entry in the response has the same two indexes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PlaceInRequest {
    pub(super) topic_at: usize,
    pub(super) partition_at: usize,
}

/// An append whose answer waits until its records are where `acks` wants them.
pub(super) struct CommitWait {
    pub(super) place: PlaceInRequest,
    pub(super) partition: Arc<Partition>,
    pub(super) appended: AppendInfo,
    /// Set if the append has `acks=1` and the broker is handing over its leaders.
    pub(super) hand_over: Option<Arc<HandOver>>,
}

impl CommitWait {
    async fn end(&self, deadline: Instant) -> Result<(), ErrorCode> {
        self.partition
            .acks()
            .settled(&self.appended, deadline)
            .await?;
        let Some(hand_over) = &self.hand_over else {
            return Ok(());
        };
        let outlasted = self
            .partition
            .early_acks()
            .outlast_hand_over(&self.appended, hand_over);
        tokio::time::timeout_at(deadline, outlasted)
            .await
            .unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT))
    }
}

/// Waits for each append to settle, and replaces the entry of one that does not with its error.
pub(super) async fn finish(
    mut response: ProduceResponse<'static>,
    waits: Vec<CommitWait>,
    deadline: Instant,
) -> ProduceResponse<'static> {
    // The request's timeout limits the wait for other replicas. Some clients send 0 to a single node.
    let sync_deadline = deadline.max(Instant::now() + Duration::from_millis(SYNC_WAIT_MS));

    // All appends are replicated at the same time, so waiting for them in turn takes no longer than
    // the slowest.
    for wait in waits {
        let is_syncing = sync_deadline > deadline && wait.partition.acks().syncing_end().is_some();
        let deadline = if is_syncing { sync_deadline } else { deadline };
        if let Err(error_code) = wait.end(deadline).await {
            let answer = &mut response.responses[wait.place.topic_at].partition_responses
                [wait.place.partition_at];
            *answer = PartitionProduceResponse {
                index: answer.index,
                error_code,
                base_offset: -1,
                ..Default::default()
            };
        }
    }
    response
}

/// Notes that no batch of a request has reached a log.
pub(super) fn note_refused(context: &RequestContext<'_>, request: &ProduceRequest<'_>) {
    for topic in &request.topic_data {
        for data in &topic.partition_data {
            note_refused_first_batch(context, topic, data);
        }
    }
}
