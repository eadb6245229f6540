//! The task that sends batches: it drains the accumulator whenever something changes, keeps the connections
//! to the leaders, and hands every answer back to the accumulator.
//!
//! A round has three steps: `drain` takes the batches that are due, `act` starts their requests and whatever else
//! is missing, and `wait` sleeps until an answer, a record or a deadline.
//!
//! Invariants:
//! - Every batch that `drain` takes is settled once, also if its request was never sent.
//! - Only this task queues produce requests, so they leave in the order of their sequence numbers.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use klamm_invariants::Checker;
use klamm_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use klamm_protocol::messages::produce_response::PartitionProduceResponse;
use klamm_protocol::messages::{InitProducerIdRequest, ProduceRequest};
use klamm_protocol::{ApiKey, ErrorCode, Records, Uuid};
use klamm_records::Compression;
use tokio::task::JoinSet;

use super::ProducerShared;
use super::accumulator::{Accumulator, Answer, DrainResult, SettleOutcome};
use super::batch::Batch;
use super::delivery::BatchAck;
use super::sequence::ProducerIdentity;
use super::transactions::{TransactionError, Transactions};
use crate::clock::now_ms;
use crate::cluster::{Cluster, Metadata, NamedLeader, Topics, asks_for_refresh};
use crate::config::Acks;
use crate::connection::{Buffers, Connection, InFlightRequest, QUEUE_MAX};
use crate::error::{ConnectError, RequestError};
use crate::in_flight::InFlight;

/// Since version 13 a produce request names topics by their id.
const FIRST_VERSION_WITH_IDS: i16 = 13;
/// Since version 12 it adds partitions to the transaction of its records.
const FIRST_VERSION_THAT_ADDS: i16 = 12;
/// Since version 7, which is Kafka 2.1, its batches may be compressed with zstd.
const FIRST_VERSION_WITH_ZSTD: i16 = 7;

/// The result of a background step.
enum Event {
    Connected {
        node: i32,
        result: Result<Connection, ConnectError>,
    },
    Answered {
        node: i32,
        batches: Vec<Batch>,
        answers: Result<Answers, RequestError>,
    },
    Refreshed(Result<Arc<Metadata>, RequestError>),
    Identified(Result<ProducerIdentity, RequestError>),
}

/// A produce response by topic and partition; `None` for `acks=0`, where none comes.
type Answers = Option<HashMap<(Arc<str>, i32), PartitionAnswer>>;

struct PartitionAnswer {
    answer: Answer,
    leader: Option<NamedLeader>,
}

/// The result of a round's drain.
struct Round {
    drained: DrainResult,
    /// Leaders that a batch is due for, and that have no open connection.
    unconnected: BTreeSet<i32>,
}

#[derive(Default)]
struct Node {
    connection: Option<Connection>,
    is_connecting: bool,
    /// Produce requests without an outcome, also those on an earlier connection.
    in_flight: usize,
}

impl Node {
    fn is_ready(&self, in_flight_max: usize) -> bool {
        self.in_flight < in_flight_max
            && self
                .connection
                .as_ref()
                .is_some_and(|connection| !connection.is_closed())
    }
}

struct Sender {
    shared: Arc<ProducerShared>,
    nodes: BTreeMap<i32, Node>,
    events: JoinSet<Event>,
    requests: InFlight<Event>,
    wants_refresh: bool,
    is_refreshing: bool,
    refresh_not_before_ms: i64,
    /// When all the producer's topics were last looked up. Other answers in the cluster's metadata
    /// may not cover them.
    refreshed_at_ms: i64,
    is_identifying: bool,
    checker: Checker,
}

/// Closes the accumulator when the task ends in any way, also with its runtime, so that nothing waits for it.
struct ExitGuard(Arc<ProducerShared>);

impl Drop for ExitGuard {
    fn drop(&mut self) {
        self.0.accumulator.lock().close();
        self.0.settled.notify_waiters();
    }
}

/// Runs until the producer is closed and everything is settled.
pub(super) fn run(shared: Arc<ProducerShared>) -> impl Future<Output = ()> {
    // Made outside of the future, which may be dropped before its first poll.
    let ending = ExitGuard(Arc::clone(&shared));
    async move {
        let _ending = ending;
        send_all(shared).await;
    }
}

async fn send_all(shared: Arc<ProducerShared>) {
    let mut sender = Sender {
        shared,
        nodes: BTreeMap::new(),
        events: JoinSet::new(),
        requests: InFlight::new(),
        wants_refresh: false,
        is_refreshing: false,
        refresh_not_before_ms: 0,
        refreshed_at_ms: 0,
        is_identifying: false,
        checker: Checker::default(),
    };

    while !sender.is_done() {
        let now = now_ms();
        let round = sender.drain(now);
        let wake_at = sender.act(round, now).await;
        sender.wait(wake_at, now).await;
    }
}

/// Returns the time to set for a batch that may wait for `linger_ms`. That setting is an upper bound, and a timer
/// is late.
pub(super) fn linger_timer_ms(linger_ms: i64) -> i64 {
    /// Tokio rounds a deadline up to a millisecond, and then the thread's sleep.
    const TIMER_LATENESS_MS_MAX: i64 = 2;
    // A short linger still has to collect records.
    (linger_ms - TIMER_LATENESS_MS_MAX).max(linger_ms.min(1))
}

impl Sender {
    fn is_done(&self) -> bool {
        self.shared.is_closing.load(Ordering::Acquire)
            && self.shared.accumulator.lock().is_flushed(u64::MAX)
    }

    fn drain(&mut self, now: i64) -> Round {
        let metadata = self.shared.cluster.metadata();
        // A connection queues `QUEUE_MAX` requests, and one more would block this task. It could then not poll the
        // timeouts of the earlier ones.
        let in_flight_max = self.shared.config.max_in_flight.min(QUEUE_MAX);
        // The accumulator asks `can_take` only about leaders that a batch is due for, so those are the ones to dial. It
        // takes an `Fn`, which needs the cell.
        let unconnected = RefCell::new(BTreeSet::new());
        let can_take = |node: i32| {
            let state = self.nodes.get(&node);
            let connected = state
                .and_then(|node| node.connection.as_ref())
                .is_some_and(|connection| !connection.is_closed());
            if !connected {
                unconnected.borrow_mut().insert(node);
            }
            state.is_some_and(|node| node.is_ready(in_flight_max))
        };

        let mut accumulator = self.shared.accumulator.lock();
        // Records were appended and batches were settled since the last round.
        self.check_invariants(&accumulator);
        let drained = accumulator.drain(
            now,
            |topic, partition| metadata.leader(topic, partition),
            can_take,
        );
        self.check_invariants(&accumulator);
        drop(accumulator);
        Round {
            drained,
            unconnected: unconnected.into_inner(),
        }
    }

    fn check_invariants(&self, accumulator: &Accumulator) {
        self.checker.after_step(|| {
            accumulator.check_invariants();
            accumulator.entry_count()
        });
    }

    /// Carries out what the drain asked for. Returns when to drain again.
    async fn act(&mut self, round: Round, now: i64) -> Option<i64> {
        let Round {
            drained,
            unconnected,
        } = round;

        if drained.freed {
            self.shared.settled.notify_waiters();
        }
        for node in unconnected {
            self.connect(node);
        }
        if drained.needs_identity {
            self.identify();
        }

        let is_stale = now - self.refreshed_at_ms >= self.shared.config.client.metadata_max_age_ms;
        self.wants_refresh |= drained.leader_unknown || (is_stale && !self.is_refreshing);
        self.wants_refresh |= self.shared.wants_refresh.swap(false, Ordering::Relaxed);
        let refresh_at = self.refresh(now);

        if !drained.by_node.is_empty() && drained.next_ms.is_some() {
            // A drain takes one batch of each partition. The next need not wait for this one's response.
            self.shared.wake.notify_one();
        }
        for (node, batches) in drained.by_node {
            self.send(node, batches).await;
        }
        drained.next_ms.into_iter().chain(refresh_at).min()
    }

    async fn wait(&mut self, wake_at: Option<i64>, now: i64) {
        let pause_ms = wake_at.map_or(u64::from(u32::MAX), |at| (at - now).max(0) as u64);
        let shared = Arc::clone(&self.shared);
        // The order is fixed, not random: finished work is handled first, and simulated runs can be
        // repeated.
        tokio::select! {
            biased;
            Some(event) = self.events.join_next(), if !self.events.is_empty() => {
                if let Ok(event) = event {
                    self.handle(event);
                }
                while let Some(Ok(event)) = self.events.try_join_next() {
                    self.handle(event);
                }
            }
            ended = self.requests.ended() => {
                for event in ended {
                    self.handle(event);
                }
            }
            () = shared.wake.notified() => {}
            () = tokio::time::sleep(Duration::from_millis(pause_ms)) => {}
        }
    }

    fn connect(&mut self, id: i32) {
        let node = self.nodes.entry(id).or_default();
        if node.is_connecting {
            return;
        }

        node.is_connecting = true;
        // Without answers, a closed connection is the only sign that a broker no longer leads.
        self.wants_refresh |= self.shared.config.acks == Acks::None;
        let cluster = Arc::clone(&self.shared.cluster);
        self.events.spawn(async move {
            Event::Connected {
                node: id,
                result: cluster.broker(id).await,
            }
        });
    }

    fn identify(&mut self) {
        if !std::mem::replace(&mut self.is_identifying, true) {
            let cluster = Arc::clone(&self.shared.cluster);
            self.events
                .spawn(async move { Event::Identified(init_producer_id(&cluster).await) });
        }
    }

    /// Begins a metadata refresh if one is wanted and due. If it is not due yet, returns when it
    /// will be.
    fn refresh(&mut self, now: i64) -> Option<i64> {
        if !self.wants_refresh || self.is_refreshing {
            return None;
        }
        if now < self.refresh_not_before_ms {
            return Some(self.refresh_not_before_ms);
        }

        self.wants_refresh = false;
        self.is_refreshing = true;
        self.refresh_not_before_ms = now + self.shared.config.client.retry_backoff_ms as i64;
        let shared = Arc::clone(&self.shared);
        self.events
            .spawn(async move { Event::Refreshed(refresh_topics(&shared).await) });
        None
    }

    /// Queues one produce request with these batches at the broker `id`.
    async fn send(&mut self, id: i32, mut batches: Vec<Batch>) {
        // The request lists batches by topic, and `buffers` must list the external ones in the same order.
        batches.sort_by(|left, right| left.topic.cmp(&right.topic));
        let codec = self.shared.config.codec();
        let is_transactional = self.shared.transactions.is_some();
        for batch in &mut batches {
            // This compresses the records and writes the header, outside of the accumulator's lock.
            batch.seal(codec, is_transactional);
        }

        // `drain` hands out batches only for a node with a connection, and no event was handled since.
        let Some(connection) = self.nodes.get(&id).and_then(|node| node.connection.clone()) else {
            return;
        };
        let metadata = self.shared.cluster.metadata();
        let partitions = batches
            .iter()
            .map(|batch| (Arc::clone(&batch.topic), batch.partition));
        // A broker refuses transactional records for a partition that the coordinator does not know of yet.
        // `announce` sends AddPartitionsToTxn if one is needed.
        let queued = match self.shared.announce(partitions).await {
            Ok(()) => self.enqueue(&connection, &batches, &metadata).await,
            Err(error) => return self.not_announced(batches, &error),
        };

        // A request that could not be queued takes the same way, so that `answered` settles its batches.
        self.nodes.entry(id).or_default().in_flight += 1;
        let expects_answers = self.shared.config.acks != Acks::None;
        // The future keeps the metadata that the request was made from, since the response names topics by id.
        self.requests.push(id, async move {
            let answers = match queued {
                Ok(pending) => answers(pending, expects_answers, &metadata).await,
                Err(error) => Err(error),
            };
            Event::Answered {
                node: id,
                batches,
                answers,
            }
        });
    }

    /// Gives up batches whose partitions could not be added to the transaction, and fails the
    /// transaction.
    fn not_announced(&self, batches: Vec<Batch>, error: &TransactionError) {
        let mut accumulator = self.shared.accumulator.lock();
        accumulator.fail_transaction(&error.to_string());
        for batch in batches {
            let answer = Answer::Refused {
                code: ErrorCode::INVALID_TXN_STATE,
                message: Some(error.to_string()),
            };
            accumulator.settle(batch, answer, now_ms());
        }
        self.shared.settled.notify_waiters();
    }

    /// Chooses the request's version, and queues the request on the connection.
    async fn enqueue(
        &self,
        connection: &Connection,
        batches: &[Batch],
        metadata: &Metadata,
    ) -> Result<InFlightRequest, RequestError> {
        let request = self.request(batches, metadata);
        let ids_known = request
            .topic_data
            .iter()
            .all(|topic| !topic.topic_id.is_zero());

        let newest = connection.version_of(ApiKey::Produce)?;
        if self.shared.config.compression == Compression::Zstd && newest < FIRST_VERSION_WITH_ZSTD {
            // Such a broker cannot read the batch, and has no error code that says so.
            return Err(RequestError::Unsupported {
                broker: connection.broker().clone(),
                api: ApiKey::Produce,
            });
        }

        // Below `transaction.version` 2 the producer announces its partitions itself, and must not use a version that
        // asks the broker to add them. A producer without transactions may use any.
        let adds_partitions = self
            .shared
            .transactions
            .as_ref()
            .is_none_or(Transactions::adds_partitions);
        let newest = if adds_partitions {
            newest
        } else {
            newest.min(FIRST_VERSION_THAT_ADDS - 1)
        };
        let version = if ids_known {
            newest
        } else {
            newest.min(FIRST_VERSION_WITH_IDS - 1)
        };

        let response_within = (self.shared.config.acks != Acks::None).then(|| connection.timeout());
        connection
            .enqueue_with(&request, version, response_within, buffers(batches))
            .await
    }

    fn request<'b>(&self, batches: &'b [Batch], metadata: &Metadata) -> ProduceRequest<'b> {
        let mut topics: BTreeMap<&'b str, Vec<PartitionProduceData<'b>>> = BTreeMap::new();
        for batch in batches {
            topics
                .entry(&batch.topic)
                .or_default()
                .push(PartitionProduceData {
                    index: batch.partition,
                    // A large batch is external: the request leaves a gap of its size, and the connection writes the
                    // batch from its own buffer without a copy.
                    records: Some(match batch.external() {
                        Some(bytes) => Records::External(bytes.len()),
                        None => Records::Bytes(batch.bytes().into()),
                    }),
                });
        }

        let topic_data = topics
            .into_iter()
            .map(|(name, partition_data)| TopicProduceData {
                name: name.into(),
                // A zero id is unknown, and makes `enqueue` choose a version with names.
                topic_id: metadata.topic(name).map_or(Uuid::ZERO, |topic| topic.id),
                partition_data,
            });
        ProduceRequest {
            transactional_id: self
                .shared
                .transactions
                .as_ref()
                .map(|transactions| transactions.id().to_owned().into()),
            acks: self.shared.config.acks.code(),
            timeout_ms: i32::try_from(self.shared.config.client.request_timeout_ms)
                .unwrap_or(i32::MAX),
            topic_data: topic_data.collect(),
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Connected { node, result } => self.connected(node, result),
            Event::Answered {
                node,
                batches,
                answers,
            } => self.answered(node, batches, answers),
            Event::Refreshed(result) => self.refreshed(result),
            Event::Identified(result) => {
                self.is_identifying = false;
                let mut accumulator = self.shared.accumulator.lock();
                match result {
                    Ok(identity) => accumulator.set_identity(identity),
                    Err(error) => {
                        let code = match error {
                            RequestError::Refused { code, .. } => Some(code),
                            _ => None,
                        };
                        accumulator.give_up_waiting(&error.to_string(), code);
                    }
                }
                self.shared.settled.notify_waiters();
            }
        }
    }

    fn connected(&mut self, id: i32, result: Result<Connection, ConnectError>) {
        let node = self.nodes.entry(id).or_default();
        node.is_connecting = false;
        self.shared.accumulator.lock().obstacle = result.as_ref().err().map(ToString::to_string);
        match result {
            Ok(connection) => node.connection = Some(connection),
            Err(error) => {
                tracing::debug!(%error, "leader not reachable");
                // Perhaps another broker leads its partitions by now.
                self.wants_refresh = true;
            }
        }
    }

    fn refreshed(&mut self, result: Result<Arc<Metadata>, RequestError>) {
        self.is_refreshing = false;
        match result {
            Ok(metadata) => {
                self.refreshed_at_ms = now_ms();
                let names = self.shared.accumulator.lock().topics();
                for topic in names.iter().filter_map(|name| metadata.topic(name)) {
                    self.shared.note_topic(topic, &metadata);
                }
                for name in &names {
                    self.shared
                        .accumulator
                        .lock()
                        .give_up_undeliverable(name, metadata.topic_refusal(name));
                }
                self.shared.settled.notify_waiters();
            }
            Err(error) => {
                tracing::debug!(%error, "could not refresh metadata");
                self.wants_refresh = true;
            }
        }
    }

    fn answered(&mut self, id: i32, batches: Vec<Batch>, answers: Result<Answers, RequestError>) {
        let node = self.nodes.entry(id).or_default();
        node.in_flight -= 1;
        if node.connection.as_ref().is_some_and(Connection::is_closed) {
            node.connection = None;
        }
        if answers.is_err() {
            self.wants_refresh = true;
        }

        let mut answers = answers.map_err(|error| self.answer_without_response(&error));
        let now = now_ms();
        for batch in batches {
            let answer = self.answer_for(&batch, &mut answers);
            if let Answer::Refused { code, .. } = &answer {
                self.wants_refresh |= asks_for_refresh(*code);
            }
            let settled = self.shared.accumulator.lock().settle(batch, answer, now);
            if settled != SettleOutcome::Retried {
                self.shared.settled.notify_waiters();
            }
        }
    }

    /// Returns what a failed request means for each of its batches.
    fn answer_without_response(&self, error: &RequestError) -> Answer {
        // An unsupported or unencodable request was not sent, and no retry makes the broker newer.
        if !matches!(
            error,
            RequestError::Unsupported { .. } | RequestError::Encode { .. }
        ) {
            return Answer::Lost {
                reason: error.to_string(),
            };
        }

        let needed = if self.shared.config.compression == Compression::Zstd {
            "; zstd needs Kafka 2.1"
        } else {
            ""
        };
        Answer::Refused {
            code: ErrorCode::UNSUPPORTED_VERSION,
            message: Some(format!("{error}{needed}")),
        }
    }

    fn answer_for(&self, batch: &Batch, answers: &mut Result<Answers, Answer>) -> Answer {
        match answers {
            Err(answer) => answer.clone(),
            Ok(None) => Answer::Acknowledged(BatchAck {
                base_offset: None,
                log_append_time_ms: None,
            }),
            Ok(Some(answers)) => match answers.remove(&(Arc::clone(&batch.topic), batch.partition))
            {
                Some(PartitionAnswer { answer, leader }) => {
                    // Noted before the batch is settled, so that its retry goes to the new leader.
                    if let Some(NamedLeader { id, epoch }) = leader {
                        self.shared
                            .cluster
                            .note_leader(&batch.topic, batch.partition, id, epoch);
                    }
                    answer
                }
                None => Answer::Lost {
                    reason: "the broker's response does not include the partition".to_owned(),
                },
            },
        }
    }
}

fn buffers(batches: &[Batch]) -> Buffers {
    /// A guess at the size of a request's header, and of the fields around each batch.
    const FIELDS_BYTES: usize = 128;
    let inline: usize = batches
        .iter()
        .filter(|batch| batch.external().is_none())
        .map(Batch::size)
        .sum();
    Buffers {
        capacity: inline + FIELDS_BYTES * (batches.len() + 1),
        external: batches
            .iter()
            .filter_map(Batch::external)
            .cloned()
            .collect(),
        ..Buffers::default()
    }
}

/// Looks up all topics that records were sent to. A deleted one is created again only if a batch waits for it.
async fn refresh_topics(shared: &ProducerShared) -> Result<Arc<Metadata>, RequestError> {
    let topics = shared.accumulator.lock().topics();
    let metadata = shared
        .cluster
        .refresh(
            Topics::Named(&topics),
            /* allow_auto_topic_creation */ false,
        )
        .await?;

    let mut missing = shared.accumulator.lock().waiting_topics();
    missing.retain(|topic| metadata.topic(topic).is_none() && shared.may_create(topic));
    if missing.is_empty() {
        Ok(metadata)
    } else {
        shared
            .cluster
            .refresh(
                Topics::Named(&missing),
                /* allow_auto_topic_creation */ true,
            )
            .await
    }
}

/// Asks for a producer id until the cluster gives one or refuses permanently.
async fn init_producer_id(cluster: &Cluster) -> Result<ProducerIdentity, RequestError> {
    let request = InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX,
        ..InitProducerIdRequest::default()
    };

    let deadline = cluster.api_deadline();
    cluster
        .retrying(deadline, RequestError::is_retriable, || async {
            let connection = cluster.any_broker().await?;
            let response = connection.call(&request).await?;
            let broker = connection.broker().clone();
            let refused = |code| RequestError::Refused {
                broker,
                api: ApiKey::InitProducerId,
                code,
            };
            response.error_code.check().map_err(refused)?;
            Ok(ProducerIdentity {
                id: response.producer_id,
                epoch: response.producer_epoch,
            })
        })
        .await
}

/// Waits for a response and sorts it by partition.
async fn answers(
    pending: InFlightRequest,
    expected: bool,
    metadata: &Metadata,
) -> Result<Answers, RequestError> {
    let response = pending.response().await?;
    if !expected {
        return Ok(None);
    }

    let response = response.decode::<ProduceRequest<'_>>()?;
    let mut answers = HashMap::new();
    for topic in response.responses {
        let by_id = if topic.name.is_empty() {
            metadata.topic_name(topic.topic_id)
        } else {
            None
        };
        let name = by_id.cloned().unwrap_or_else(|| Arc::from(&*topic.name));
        for partition in topic.partition_responses {
            answers.insert(
                (Arc::clone(&name), partition.index),
                partition_answer(partition),
            );
        }
    }
    Ok(Some(answers))
}

fn partition_answer(response: PartitionProduceResponse<'_>) -> PartitionAnswer {
    let known = |value: i64| Some(value).filter(|value| *value >= 0);
    let leader = NamedLeader::new(
        response.current_leader.leader_id,
        response.current_leader.leader_epoch,
    );

    let answer = if response.error_code.is_error() {
        let record_errors = response.record_errors.into_iter();
        let first = record_errors
            .filter_map(|error| error.batch_index_error_message)
            .next();
        let message = response
            .error_message
            .or(first)
            .map(std::borrow::Cow::into_owned);
        Answer::Refused {
            code: response.error_code,
            message,
        }
    } else {
        Answer::Acknowledged(BatchAck {
            base_offset: known(response.base_offset),
            log_append_time_ms: known(response.log_append_time_ms),
        })
    };
    PartitionAnswer { answer, leader }
}
