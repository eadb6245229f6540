//! The share consumer (KIP-932): a member of a share group, which shares partitions with others and
//! acknowledges each record.
//!
//! [`membership`] keeps the member in its group; [`session`] builds the requests to each leader.
//! Records are fetched only when the application asks for them, since they are this member's for a
//! limited time.
//!
//! A session is busy while its one request is in flight. A lost session forgets its partitions and acknowledgements,
//! and the leader gives its records back to the group. Its `unconfirmed` then names a partition whose acknowledgements
//! may not have arrived.

mod membership;
mod records;
mod session;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use klamm_net::{Network, TcpNetwork};
use klamm_protocol::messages::share_fetch_response::PartitionData;
use klamm_protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use klamm_protocol::{ApiKey, ErrorCode, Uuid};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::membership::Membership;
pub use self::records::ShareRecords;
use self::session::{Session, TopicIdPartition};
use super::ConsumeError;
use super::fetch::{FetchFailure, fetch_failure};
use crate::close_error::CloseError;
use crate::cluster::{Cluster, Metadata, Topics};
use crate::config::{ConfigError, ConsumerConfig};
use crate::connection::traffic::ClientKind;
use crate::connection::{self, Response};
use crate::{RequestError, TopicPartition};

/// The most records that one answer may hold.
const RECORDS_MAX: i32 = 500;
/// The acquire modes of KIP-1206: complete batches, or not a record more than requested.
const BATCH_OPTIMIZED: i8 = 0;
const RECORD_LIMIT: i8 = 1;
/// The longest wait at one of several leaders that are fetched from in turn.
const TURN_WAIT_MS_MAX: i32 = 100;

/// What a member of a share group has done with a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acknowledgement {
    /// It is processed.
    Accept,
    /// It is given back, to be delivered again until the group's limit is reached.
    Release,
    /// No member can process it.
    Reject,
}

impl Acknowledgement {
    fn code(self) -> i8 {
        match self {
            Self::Accept => 1,
            Self::Release => 2,
            Self::Reject => 3,
        }
    }
}

/// The records that the application got last and has not finished.
struct DeliveredRecords {
    node: i32,
    partition_id: TopicIdPartition,
    records: ShareRecords,
    acknowledgements: BTreeMap<i64, Acknowledgement>,
}

/// The state of a member that must not hold more records than its application will finish. Any leader may fill a
/// fetch, so only one is asked at a time.
#[derive(Default)]
struct RecordLimit {
    records_max: i32,
    last_node: Option<i32>,
    /// The fetches since the last one that brought records.
    empty_fetches: usize,
}

impl RecordLimit {
    /// Returns how long the next fetch may wait. An idle leader must not delay one that has records.
    fn wait_ms(&self, leaders: usize, configured_ms: i32) -> i32 {
        if leaders <= 1 {
            configured_ms
        } else if self.empty_fetches < leaders {
            0
        } else {
            configured_ms.min(TURN_WAIT_MS_MAX)
        }
    }
}

/// A leader's response.
enum Answer {
    Fetched(Result<Response, RequestError>),
    Acknowledged(Result<Response, RequestError>),
}

/// A member of a share group. Records are delivered to one member at a time, and again if they are
/// not acknowledged in time. The group's settings limit how often.
///
/// End it with [`ShareConsumer::close`]. Otherwise the remaining records go to other members when
/// the connection ends.
pub struct ShareConsumer {
    cluster: Arc<Cluster>,
    config: ConsumerConfig,
    group: String,
    membership: Arc<Membership>,
    sessions: BTreeMap<i32, Session>,
    answers: JoinSet<(i32, Answer)>,
    buffered: VecDeque<(i32, TopicIdPartition, ShareRecords)>,
    delivered: Option<DeliveredRecords>,
    errors: VecDeque<ConsumeError>,
    limit: Option<RecordLimit>,
    wants_refresh: bool,
    retry_at: Instant,
}

impl ShareConsumer {
    /// Returns a member of the group `group.id` of the cluster that `config` names. Where the group
    /// begins, and which records of transactions it sees, are settings of the group. Must be called
    /// within a tokio runtime.
    pub fn new(config: ConsumerConfig) -> Result<Self, ConfigError> {
        Self::with_network(config, Arc::new(TcpNetwork))
    }

    /// Makes a share consumer that uses another network, such as a simulated one.
    pub fn with_network(
        config: ConsumerConfig,
        network: Arc<dyn Network>,
    ) -> Result<Self, ConfigError> {
        Self::with_member_id(config, network, membership::random_member_id())
    }

    /// Makes one with a given member id, so that a simulation can be repeated. No other member may have it.
    pub fn with_member_id(
        config: ConsumerConfig,
        network: Arc<dyn Network>,
        member_id: Uuid,
    ) -> Result<Self, ConfigError> {
        config.validate()?;
        let group = config
            .group_id
            .clone()
            .ok_or(ConfigError::Missing { name: "group.id" })?;

        let cluster = Cluster::with_network(config.client.clone(), network, ClientKind::Consumer);
        Ok(Self {
            membership: Membership::start(Arc::clone(&cluster), group.clone(), member_id),
            cluster,
            config,
            group,
            sessions: BTreeMap::new(),
            answers: JoinSet::new(),
            buffered: VecDeque::new(),
            delivered: None,
            errors: VecDeque::new(),
            limit: None,
            wants_refresh: true,
            retry_at: Instant::now(),
        })
    }

    /// Consumes these topics. Replaces an earlier subscription.
    pub fn subscribe<S: AsRef<str>>(&self, topics: impl IntoIterator<Item = S>) {
        self.membership.subscribe(
            topics
                .into_iter()
                .map(|topic| topic.as_ref().to_owned())
                .collect(),
        );
    }

    /// Returns the partitions that the group gives to this member, as far as their topics are
    /// known.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        let metadata = self.cluster.metadata();
        let assigned = self.membership.assigned();
        assigned
            .iter()
            .filter_map(|partition_id| partition_of(&metadata, *partition_id))
            .collect()
    }

    /// Waits for the next records of a partition. This accepts the records of the previous call,
    /// unless [`ShareConsumer::acknowledge`] said otherwise.
    ///
    /// Cancel safe: nothing is lost when the future is dropped.
    pub async fn next(&mut self) -> Result<ShareRecords, ConsumeError> {
        self.finish_delivered();
        loop {
            if let Some(error) = self.errors.pop_front() {
                return Err(error);
            }
            if let Some((node, partition_id, records)) = self.buffered.pop_front() {
                let acknowledgements = BTreeMap::new();
                self.delivered = Some(DeliveredRecords {
                    node,
                    partition_id,
                    records: records.clone(),
                    acknowledgements,
                });
                return Ok(records);
            }
            self.go_on().await;
        }
    }

    /// Sets the acknowledgement of one of the records delivered last. The next call of
    /// [`ShareConsumer::next`] or [`ShareConsumer::commit`] sends it. Returns false if the record
    /// is not among them.
    pub fn acknowledge(&mut self, offset: i64, acknowledgement: Acknowledgement) -> bool {
        match &mut self.delivered {
            Some(delivered) if delivered.records.has_acquired(offset) => {
                delivered.acknowledgements.insert(offset, acknowledgement);
                true
            }
            _ => false,
        }
    }

    /// Holds the records delivered last for another `share.record.lock.duration.ms`.
    ///
    /// # Errors
    /// If their locks have expired, or the group does not allow it. They may be another member's then.
    pub async fn renew(&mut self) -> Result<(), ConsumeError> {
        let Some(DeliveredRecords {
            node,
            partition_id,
            records,
            ..
        }) = &self.delivered
        else {
            return Ok(());
        };
        let node = *node;
        let partition_id = *partition_id;
        let records = records.clone();
        let partition = records.partition().clone();
        let lost = ConsumeError::Partition {
            partition,
            code: ErrorCode::SHARE_SESSION_NOT_FOUND,
        };

        self.wait_for_answer(node).await;
        let session = self.sessions.entry(node).or_default();
        let Some(request) = session.renew(partition_id, records.renewed()) else {
            return Err(lost);
        };

        let errors_before = self.errors.len();
        self.send_acknowledgements(node, request);
        self.wait_for_answer(node).await;
        let is_lost = !self.sessions.entry(node).or_default().has(partition_id);
        // Only an error that came during the renewal is returned. Earlier ones stay queued for `next`.
        self.errors
            .remove(errors_before)
            .or(is_lost.then_some(lost))
            .map_or(Ok(()), Err)
    }

    /// Takes answers in until no request to this leader is in flight.
    async fn wait_for_answer(&mut self, node: i32) {
        while self
            .sessions
            .get(&node)
            .is_some_and(|session| session.is_busy)
            && let Some(Ok((from, answer))) = self.answers.join_next().await
        {
            self.take_in(from, answer);
        }
    }

    /// Acknowledges what was delivered, and waits until that is stored.
    ///
    /// If the future is dropped, later calls still send the acknowledgements, but their failure may
    /// go unreported. The records are then delivered again.
    ///
    /// # Errors
    /// The first error. Records whose locks have expired are delivered again. After
    /// `SHARE_SESSION_NOT_FOUND` they may be too, since the session ended before the leader
    /// confirmed their acknowledgements.
    pub async fn commit(&mut self) -> Result<(), ConsumeError> {
        // Only the acknowledgements that are lost from here on fail this commit.
        for session in self.sessions.values_mut() {
            session.unconfirmed = None;
        }
        self.finish_delivered();

        let errors_before = self.errors.len();
        loop {
            let idle = self
                .sessions
                .iter_mut()
                .filter(|(_, session)| !session.is_busy);
            let due: Vec<_> = idle
                .filter_map(|(node, session)| {
                    Some((*node, session.acknowledge(/* is_last */ false)?))
                })
                .collect();
            for (node, request) in due {
                self.send_acknowledgements(node, request);
            }

            let is_done = |session: &Session| !session.is_busy && !session.has_acknowledgements();
            if self.sessions.values().all(is_done) {
                break;
            }
            match self.answers.join_next().await {
                Some(Ok((node, answer))) => self.take_in(node, answer),
                // No request is left to wait for, or its task has panicked or was cancelled.
                _ => break,
            }
        }

        // The first error that came during this commit is returned. The others stay queued for `next`.
        let refused = self.errors.remove(errors_before);
        refused.or_else(|| self.unconfirmed()).map_or(Ok(()), Err)
    }

    fn unconfirmed(&self) -> Option<ConsumeError> {
        let partition_id = self
            .sessions
            .values()
            .find_map(|session| session.unconfirmed)?;
        let partition = partition_of(&self.cluster.metadata(), partition_id)?;
        Some(ConsumeError::Partition {
            partition,
            code: ErrorCode::SHARE_SESSION_NOT_FOUND,
        })
    }

    /// Acknowledges what was delivered, gives back the rest and leaves the group.
    ///
    /// # Errors
    /// If something could not be acknowledged: it is delivered again, to another member.
    pub async fn close(mut self) -> Result<(), ConsumeError> {
        let committed = self.commit().await;

        let open = self.sessions.iter_mut();
        let last: Vec<_> = open
            .filter_map(|(node, session)| Some((*node, session.acknowledge(/* is_last */ true)?)))
            .collect();
        for (node, request) in last {
            self.send_acknowledgements(node, request);
        }
        while self.answers.join_next().await.is_some() {}

        self.membership.leave().await;
        committed
    }

    /// Closes as [`ShareConsumer::close`] does, and gives up on the brokers after `patience`.
    ///
    /// # Errors
    /// An acknowledgement failed, or the time was up. Records may then be delivered again, to another member.
    pub async fn close_within(self, patience: Duration) -> Result<(), CloseError> {
        let cluster = Arc::clone(&self.cluster);
        match tokio::time::timeout(patience, self.close()).await {
            Ok(closed) => closed.map_err(CloseError::caused_by),
            Err(_) => Err(CloseError::timed_out(patience, cluster.last_error())),
        }
    }

    fn finish_delivered(&mut self) {
        let Some(DeliveredRecords {
            node,
            partition_id,
            records,
            acknowledgements,
        }) = self.delivered.take()
        else {
            return;
        };
        if let Some(session) = self.sessions.get_mut(&node) {
            session.add(partition_id, records.acknowledged(&acknowledgements));
        }
    }

    /// Starts the fetches that are due, and waits for an answer, a change of the membership or the
    /// next retry.
    async fn go_on(&mut self) {
        let membership = Arc::clone(&self.membership);
        let changed = membership.changed();
        tokio::pin!(changed);
        changed.as_mut().enable();
        if let Some(error) = membership.take_error() {
            self.errors.push_back(error);
            return;
        }

        if Instant::now() >= self.retry_at {
            self.refresh().await;
            self.fetch();
        }

        let is_waiting = self.retry_at > Instant::now();
        tokio::select! {
            biased;
            Some(Ok((node, answer))) = self.answers.join_next() => self.take_in(node, answer),
            () = changed => {}
            () = tokio::time::sleep_until(self.retry_at), if is_waiting => {}
        }
    }

    /// Fetches metadata if an error has asked for that, if it is old, or if an assigned partition has no leader.
    async fn refresh(&mut self) {
        let metadata = self.cluster.metadata();
        let is_led = |partition_id: &TopicIdPartition| leader(&metadata, *partition_id).is_some();
        if !self.wants_refresh
            && !self.cluster.is_stale()
            && self.membership.assigned().iter().all(is_led)
        {
            return;
        }

        let topics: Vec<Arc<str>> = self
            .membership
            .topics()
            .iter()
            .map(|topic| topic.as_str().into())
            .collect();
        match self
            .cluster
            .refresh(
                Topics::Named(&topics),
                /* allow_auto_topic_creation */ false,
            )
            .await
        {
            Ok(metadata) => {
                self.wants_refresh = false;
                if self
                    .membership
                    .assigned()
                    .iter()
                    .any(|partition_id| leader(&metadata, *partition_id).is_none())
                {
                    self.try_later();
                }
            }
            Err(error) => {
                tracing::debug!(%error, "could not refresh metadata");
                if !error.is_retriable() {
                    self.errors.push_back(error.into());
                }
                self.try_later();
            }
        }
    }

    /// Puts off the next refresh and all fetches.
    fn try_later(&mut self) {
        self.retry_at =
            Instant::now() + Duration::from_millis(self.config.client.retry_backoff_max_ms);
    }

    /// Starts a fetch from each leader that has no request in flight. With a record limit, only the next leader in turn
    /// is asked.
    fn fetch(&mut self) {
        if self.limit.is_some() && self.sessions.values().any(|session| session.is_busy) {
            return;
        }

        let metadata = self.cluster.metadata();
        // A leader with a session and no assigned partition is asked too, so that it forgets its
        // partitions.
        let mut wanted: BTreeMap<i32, BTreeSet<TopicIdPartition>> = self
            .sessions
            .keys()
            .map(|node| (*node, BTreeSet::new()))
            .collect();
        for partition_id in self.membership.assigned() {
            if let Some(node) = leader(&metadata, partition_id) {
                wanted.entry(node).or_default().insert(partition_id);
            }
        }

        let leaders = wanted.values().filter(|ids| !ids.is_empty()).count();
        let last_node = self.limit.as_ref().and_then(|limit| limit.last_node);
        let next_in_turn =
            wanted.split_off(&last_node.map_or(i32::MIN, |node| node.saturating_add(1)));
        for (node, partition_ids) in next_in_turn.into_iter().chain(wanted) {
            let session = self.sessions.entry(node).or_default();
            if session.is_busy {
                continue;
            }
            // The session adds its changes and the waiting acknowledgements. It has no request without partitions.
            let Some(fetch) = session.fetch(&partition_ids) else {
                continue;
            };

            let mut request = ShareFetchRequest {
                group_id: Some(self.group.clone().into()),
                member_id: Some(self.membership.member_id().to_owned().into()),
                max_wait_ms: self.config.fetch_max_wait_ms,
                min_bytes: self.config.fetch_min_bytes,
                max_bytes: self.config.fetch_max_bytes,
                max_records: RECORDS_MAX,
                batch_size: RECORDS_MAX,
                share_acquire_mode: BATCH_OPTIMIZED,
                ..fetch
            };
            if let Some(limit) = &mut self.limit {
                request.share_acquire_mode = RECORD_LIMIT;
                request.max_records = limit.records_max;
                request.batch_size = limit.records_max;
                request.max_wait_ms = limit.wait_ms(leaders, request.max_wait_ms);
                limit.last_node = Some(node);
                limit.empty_fetches = limit.empty_fetches.saturating_add(1);
            }

            let cluster = Arc::clone(&self.cluster);
            let wait_ms = request.max_wait_ms;
            self.answers.spawn(async move {
                let answer = async {
                    let connection = cluster.broker_for_fetches(node).await?;
                    let version = connection.version_of(ApiKey::ShareFetch)?;
                    // The leader may hold the fetch for `wait_ms`, which does not count against the request's timeout.
                    let patience =
                        connection.timeout() + Duration::from_millis(wait_ms.max(0) as u64);
                    connection
                        .enqueue(&request, version, patience)
                        .await?
                        .response()
                        .await
                };
                (node, Answer::Fetched(answer.await))
            });
            if self.limit.is_some() {
                return;
            }
        }
    }

    fn send_acknowledgements(&mut self, node: i32, request: ShareAcknowledgeRequest<'static>) {
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.group.clone().into()),
            member_id: Some(self.membership.member_id().to_owned().into()),
            ..request
        };
        let cluster = Arc::clone(&self.cluster);
        self.answers.spawn(async move {
            let answer = async {
                let connection = cluster.broker_for_fetches(node).await?;
                let version = connection.version_of(ApiKey::ShareAcknowledge)?;
                connection
                    .enqueue(&request, version, connection.timeout())
                    .await?
                    .response()
                    .await
            };
            (node, Answer::Acknowledged(answer.await))
        });
    }

    /// Handles a leader's response, and advances its session's epoch. Any error of the whole request loses the session.
    fn take_in(&mut self, node: i32, answer: Answer) {
        let code = match answer {
            Answer::Fetched(Ok(response)) => self.take_in_records(node, response),
            Answer::Acknowledged(Ok(response)) => self.take_in_outcomes(&response),
            Answer::Fetched(Err(error)) | Answer::Acknowledged(Err(error)) => Err(error),
        };

        let session = self.sessions.entry(node).or_default();
        session.is_busy = false;
        match code {
            Ok(code) if !code.is_error() => session.answered(),
            Ok(code) => {
                session.lost();
                match fetch_failure(code) {
                    // The next fetch opens a new session at once.
                    _ if is_session_error(code) => {}
                    // The error is retriable, so the application does not hear of it.
                    FetchFailure::Later { .. } => self.try_later(),
                    _ => {
                        self.try_later();
                        self.errors.push_back(ConsumeError::Group {
                            group: self.group.clone(),
                            code,
                        });
                    }
                }
            }
            Err(error) => {
                tracing::debug!(%error, "share fetch failed");
                if !error.is_retriable() {
                    self.errors.push_back(error.into());
                }
                session.lost();
                self.wants_refresh = true;
                self.try_later();
            }
        }
    }

    /// Buffers the records of a response. Returns its error code.
    fn take_in_records(
        &mut self,
        node: i32,
        response: Response,
    ) -> Result<ErrorCode, RequestError> {
        let broker = response.broker().clone();
        let version = response.version();
        let frame = Arc::new(response.into_bytes());
        let decoded =
            connection::decode::<ShareFetchRequest<'_>>(&frame, version).map_err(|source| {
                RequestError::Decode {
                    broker,
                    api: ApiKey::ShareFetch,
                    source,
                }
            })?;

        let metadata = self.cluster.metadata();
        for topic in &decoded.responses {
            for data in &topic.partitions {
                let partition_id = (topic.topic_id, data.partition_index);
                if let Some(partition) = partition_of(&metadata, partition_id) {
                    self.note_refusal(&partition, data.acknowledge_error_code);
                    self.take_in_partition(node, partition_id, &partition, &frame, data);
                }
            }
        }
        Ok(decoded.error_code)
    }

    /// Handles one partition of a fetch's response: first its error, and then the records that were acquired.
    fn take_in_partition(
        &mut self,
        node: i32,
        partition_id: TopicIdPartition,
        partition: &TopicPartition,
        frame: &Arc<Vec<u8>>,
        data: &PartitionData<'_>,
    ) {
        if data.error_code.is_error() {
            let code = data.error_code;
            let leader = &data.current_leader;
            if leader.leader_id >= 0 {
                let id = leader.leader_id;
                let epoch = leader.leader_epoch;
                self.cluster
                    .note_leader(&partition.topic, partition.partition, id, epoch);
            }
            match fetch_failure(code) {
                FetchFailure::Fatal => {
                    self.errors.push_back(ConsumeError::Partition {
                        partition: partition.clone(),
                        code,
                    });
                }
                _ => self.wants_refresh = true,
            }
            self.try_later();
        }

        if data.acquired_records.is_empty() {
            return;
        }
        if let Some(limit) = &mut self.limit {
            limit.empty_fetches = 0;
        }
        match ShareRecords::read(partition, frame, data, self.config.check_crcs) {
            Ok(records) if records.is_empty() => {
                // The range holds only transaction markers and gaps from compaction. It is acknowledged as gaps
                // without the application, so that the group can pass it.
                let session = self.sessions.entry(node).or_default();
                session.add(partition_id, records.acknowledged(&BTreeMap::new()));
            }
            Ok(records) => self.buffered.push_back((node, partition_id, records)),
            Err(source) => {
                let offset = data.acquired_records[0].first_offset;
                self.errors.push_back(ConsumeError::Corrupt {
                    partition: partition.clone(),
                    offset,
                    source,
                });
            }
        }
    }

    fn take_in_outcomes(&mut self, response: &Response) -> Result<ErrorCode, RequestError> {
        let decoded = response.decode::<ShareAcknowledgeRequest<'_>>()?;
        let metadata = self.cluster.metadata();
        for topic in &decoded.responses {
            for data in &topic.partitions {
                if let Some(partition) =
                    partition_of(&metadata, (topic.topic_id, data.partition_index))
                {
                    self.note_refusal(&partition, data.error_code);
                }
            }
        }
        Ok(decoded.error_code)
    }

    fn note_refusal(&mut self, partition: &TopicPartition, code: ErrorCode) {
        if code.is_error() {
            self.errors.push_back(ConsumeError::Partition {
                partition: partition.clone(),
                code,
            });
        }
    }
}

impl Drop for ShareConsumer {
    fn drop(&mut self) {
        self.membership.stop();
    }
}

/// Makes a member hold at most `records_max` records after each later fetch, from all leaders together. Kafka before
/// 4.2 ignores the limit within a batch.
pub fn limit_acquired_records(consumer: &mut ShareConsumer, records_max: u64) {
    let records_max = i32::try_from(records_max).unwrap_or(RECORDS_MAX);
    consumer.limit.get_or_insert_default().records_max = records_max.clamp(1, RECORDS_MAX);
}

fn is_session_error(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::SHARE_SESSION_NOT_FOUND | ErrorCode::INVALID_SHARE_SESSION_EPOCH
    )
}

fn leader(metadata: &Metadata, (topic_id, partition): TopicIdPartition) -> Option<i32> {
    metadata.leader(metadata.topic_name(topic_id)?, partition)
}

fn partition_of(
    metadata: &Metadata,
    (topic_id, partition): TopicIdPartition,
) -> Option<TopicPartition> {
    Some(TopicPartition {
        topic: metadata.topic_name(topic_id)?.clone(),
        partition,
    })
}
