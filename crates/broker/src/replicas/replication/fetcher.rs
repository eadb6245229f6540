//! One fetcher: a task with one connection to one leader's broker.
//!
//! The first fetch of a session asks for a pipeline. If the leader offers one, `pipelining.rs` takes over. The rest of
//! this head is about the other leaders, which get one fetch at a time.
//!
//! When a partition is added, a fetch that waits at the leader is cancelled by closing its
//! connection. Otherwise the new partition would wait behind it. A large session is kept instead,
//! because a new one would name every partition again; its leader ends the wait.
//!
//! A pending dial, and a session whose partitions have all been removed, are cancelled too. They
//! may date from an outage of the leader, and would hang until their timeout.
//!
//! The fetcher of relayed partitions waits for its inbox, and not at the leader. Its fetches acknowledge what the store
//! has brought, and get what it has not.
//!
//! A *relayed* partition's records come from another rack through an object store, in numbered *beats*. The *slot*
//! passes the partitions to follow or leave to the task. Its *lane* says which kind it gets: in sync, catching up, or
//! relayed. `Fetcher` is the state of the fetch session, without I/O.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::FutureExt;
use klamm_invariants::Checker;
use klamm_layout::store::Bytes;
use klamm_net::peer::Link;
use klamm_net::{Backoff, BufferPool};
use klamm_protocol::messages::FetchRequest;
use klamm_protocol::messages::fetch_request::{
    FetchPartition, FetchTopic, ForgottenTopic, KlammPipeline, ReplicaState,
};
use klamm_replica::relay::NO_BEAT;
use klamm_replica::{Fetcher, FetcherRequest, Position};
use tokio::time::Instant;

use super::answers::{self, FollowedByKey, FollowedPartition, PartitionDuty};
use super::fetchers::{Change, Lane, Slot, key_of};
use super::pipelining::InFlight;
use crate::environment::TaskThread;
use crate::limits::{FETCHER_BUFFER_BYTES_MAX, PEER_FRAME_BYTES_MAX, REPLICA_RETRY_MS_MIN};
use crate::peers::{PeerConnection, PeerError};
use crate::replicas::Replicas;
use crate::replicas::relay::Inbox;

/// A fetcher at work.
pub(super) struct Task {
    pub(super) replicas: Arc<Replicas>,
    pub(super) slot: Arc<Slot>,
    pub(super) fetcher: Fetcher,
    checker: Checker,
    pub(super) followed: FollowedByKey,
    pub(super) connection: Option<PeerConnection>,
    /// The connection's pipeline, if the leader has offered one.
    pub(super) in_flight: Option<InFlight>,
    /// The number of exchanges in a row that have failed.
    failures: u32,
    /// The latest answer has changed a log, which the next fetch has to tell at once.
    has_moved: bool,
}

/// How an exchange with the leader ended.
pub(super) enum ExchangeOutcome {
    /// With an answer, which was taken.
    Answered,
    /// It was given up, because there is something else to follow.
    Interrupted,
}

/// Why the leader was not asked.
#[derive(Debug, thiserror::Error)]
pub(super) enum FetcherError {
    #[error("broker {0} has not registered the inter-broker listener")]
    NoEndpoint(i32),
    #[error(transparent)]
    Peer(#[from] PeerError),
}

impl FetcherError {
    /// Whether the leader's process may be gone, which a slow one's is not.
    fn is_loss(&self) -> bool {
        matches!(
            self,
            Self::Peer(PeerError::Disconnected { .. } | PeerError::Refused { .. })
        )
    }
}

/// Starts to fetch the partitions of the slot, for ever.
pub(super) fn start(replicas: Arc<Replicas>, slot: Arc<Slot>) {
    let thread = slot.thread(replicas.node().environment());
    move_to(
        thread,
        Task {
            replicas,
            slot,
            fetcher: Fetcher::default(),
            checker: Checker::default(),
            followed: FollowedByKey::default(),
            connection: None,
            in_flight: None,
            failures: 0,
            has_moved: false,
        },
    );
}

/// Has a worker go on with the task. It keeps its connection, and so its fetch session.
fn move_to(thread: TaskThread, task: Task) {
    let Task {
        replicas,
        slot,
        fetcher,
        checker,
        followed,
        connection,
        in_flight,
        failures,
        has_moved,
    } = task;
    // A connection's receive buffers belong to its thread. So the task is taken apart, and only the link, which has
    // none, goes along.
    let link = connection.and_then(PeerConnection::rest);

    replicas
        .clone()
        .node()
        .environment()
        .spawn(thread, move || {
            let connection = link.and_then(|mut link| {
                link.move_to_this_thread()
                    .ok()
                    .map(|()| with_own_buffer(link))
            });
            let mut task = Task {
                replicas,
                slot,
                fetcher,
                checker,
                followed,
                connection,
                in_flight,
                failures,
                has_moved,
            };
            // There was no connection, or it could not be moved. Its session and its pipeline end with it.
            if task.connection.is_none() {
                task.hang_up();
            }
            run(task, thread)
        });
}

/// Returns when another worker has taken over.
async fn run(mut task: Task, thread: TaskThread) {
    let replicas = task.replicas.clone();
    let slot = task.slot.clone();
    let relay = if slot.lane == Lane::Relayed {
        replicas.relay()
    } else {
        None
    };

    loop {
        if let Some(in_flight) = task.in_flight.take() {
            let exchanged = task.keep_in_flight(in_flight, thread).await;
            task.end_exchange(exchanged).await;
        } else {
            task.round(NO_BEAT).await;
        }

        if let Some(better_thread) = slot.better_thread(replicas.node().environment(), thread) {
            return move_to(better_thread, task);
        }

        if let Some(relay) = relay
            && !task.fetcher.is_empty()
        {
            let inbox = Inbox::new(relay.clone(), slot.leader_id);
            tokio::select! {
                biased;
                never = inbox.listen(async || dial(&replicas, &slot).await) => match never {},
                () = task.follow_relay(&inbox) => {}
            }
        }
    }
}

impl Task {
    /// Returns when no partition is left.
    async fn follow_relay(&mut self, inbox: &Inbox) {
        loop {
            self.take_changes();
            if self.fetcher.is_empty() {
                return self.hang_up();
            }

            let finished_beat = inbox.finished_beat();
            self.round(finished_beat).await;
            let section = match finished_beat {
                NO_BEAT => None,
                // A partition that catches up directly must not keep the others from their sections.
                _ if self.has_moved => inbox.next(finished_beat).now_or_never().flatten(),
                _ => self.wait_for_section(inbox, finished_beat).await,
            };
            if let Some(section) = section {
                answers::take_section(
                    &self.replicas,
                    &mut self.fetcher,
                    &mut self.followed,
                    &section,
                )
                .await;
                self.check_invariants();
            }
        }
    }

    /// Waits for the end of a beat, but only so long that the leader hears of this follower as often as of any other.
    async fn wait_for_section(&self, inbox: &Inbox, finished_beat: i64) -> Option<Bytes> {
        let now_ms = self.replicas.node().environment().clock.monotonic_ms();
        let wait_ms = i64::from(self.replicas.node().config().replica_fetch_wait_max_ms).max(1);
        let wait_ms = self
            .fetcher
            .next_due_ms(now_ms)
            .map_or(wait_ms, |due_ms| wait_ms.min(due_ms - now_ms));
        tokio::select! {
            biased;
            section = inbox.next(finished_beat) => section,
            () = self.pause(wait_ms as u64) => None,
        }
    }

    /// Runs duties that ask the leader nothing.
    pub(super) async fn carry_out_alone(&mut self, duties: Vec<PartitionDuty>) {
        // Only a connection can fail.
        let _ = answers::carry_out(
            &self.replicas,
            &mut self.fetcher,
            &mut self.followed,
            None,
            duties,
        )
        .await;
        self.check_invariants();
    }

    fn check_invariants(&self) {
        self.checker.after_step(|| {
            self.fetcher.check_invariants();
            // It looks at the session, and at no partition.
            1
        });
    }

    /// Makes one fetch. With a beat, the leader withholds the records of later ones, and answers at once.
    async fn round(&mut self, finished_beat: i64) {
        self.has_moved = true;
        self.take_changes();

        let now_ms = self.replicas.node().environment().clock.monotonic_ms();
        self.prepare_request(now_ms).await;
        let Some(request) = self.fetcher.next_request(now_ms) else {
            return self.rest(now_ms).await;
        };

        let exchanged = self.exchange(&request, finished_beat, now_ms).await;
        self.end_exchange(exchanged).await;
    }

    /// Closes the connection unless the leader has answered, and backs off after an error.
    async fn end_exchange(&mut self, exchanged: Result<ExchangeOutcome, FetcherError>) {
        self.check_invariants();
        match exchanged {
            Ok(ExchangeOutcome::Answered) => {
                self.failures = 0;
                // The leader no longer counts as lost.
                self.replicas
                    .fetchers()
                    .lost_leaders()
                    .find(self.slot.leader_id);
            }
            Ok(ExchangeOutcome::Interrupted) => self.hang_up(),
            Err(error) => {
                let leader_id = self.slot.leader_id;
                // Answers to clients that would name a lost leader wait for the election of its successor.
                if error.is_loss() {
                    let now_ms = self.replicas.node().environment().clock.monotonic_ms();
                    self.replicas
                        .fetchers()
                        .lost_leaders()
                        .lose(leader_id, now_ms);
                }
                match self.failures {
                    0 => tracing::info!("cannot fetch from leader {leader_id}: {error}"),
                    _ => tracing::debug!("cannot fetch from leader {leader_id}: {error}"),
                }

                self.hang_up();
                self.pause(back_off_ms(&self.replicas, self.failures)).await;
                self.failures = self.failures.saturating_add(1);
            }
        }
    }

    /// Follows and leaves partitions as the slot says. Returns whether one was added.
    pub(super) fn take_changes(&mut self) -> bool {
        let mut has_added = false;
        for change in self.slot.take() {
            match change {
                Change::Follow(partition) => {
                    let key = key_of(&partition);
                    // The partition has no position if this broker has begun to lead it since.
                    let Some(position) = partition.follower().position() else {
                        continue;
                    };
                    let followed = FollowedPartition {
                        partition,
                        // A replica that has just joined the ISR must not wait for the throttle.
                        is_caught_up: matches!(self.slot.lane, Lane::InSync(_)),
                        failures: 0,
                        required_durable_offset: None,
                    };
                    self.fetcher.follow(key, position);
                    self.followed.insert(key, followed);
                    has_added = true;
                }
                Change::Leave(key) => {
                    self.fetcher.leave(key);
                    self.followed.remove(&key);
                    // All partitions leave a leader in an outage, after which its connection may be silent.
                    if self.fetcher.is_empty() {
                        self.hang_up();
                    }
                }
            }
        }
        has_added
    }

    /// Makes sure that the requests at `now_ms` keep to the throttle, and acknowledge nothing before its flush. Returns
    /// whether it has flushed.
    pub(super) async fn prepare_request(&mut self, now_ms: i64) -> bool {
        self.hold_up_throttled(now_ms);
        answers::flush_unacknowledged(
            &self.replicas,
            &mut self.fetcher,
            &mut self.followed,
            now_ms,
        )
        .await
    }

    /// Leaves throttled partitions that lag out of the fetches while the throttle is exceeded.
    fn hold_up_throttled(&mut self, now_ms: i64) {
        let replicas = &self.replicas;
        let Some(due_ms) = replicas.throttles().follower.due_ms(now_ms) else {
            return;
        };
        for (key, followed) in &self.followed {
            if followed.obeys_throttle(replicas) {
                self.fetcher.delay(*key, due_ms);
            }
        }
    }

    /// Waits while no partition is due. A fetcher without partitions closes its connection.
    pub(super) async fn rest(&mut self, now_ms: i64) {
        if self.fetcher.is_empty() {
            self.hang_up();
        }
        match self.fetcher.next_due_ms(now_ms) {
            Some(due_ms) => self.pause((due_ms - now_ms).max(1) as u64).await,
            None => self.slot.woken.notified().await,
        }
    }

    /// Waits, but only until there is a new partition to follow.
    async fn pause(&self, ms: u64) {
        let _ =
            tokio::time::timeout(Duration::from_millis(ms), self.slot.something_to_follow()).await;
    }

    fn hang_up(&mut self) {
        self.connection = None;
        self.in_flight = None;
        // The leader may or may not have seen the last request, so the fetch session's state is
        // unknown.
        self.fetcher.unanswered();
    }

    /// Sends one fetch, appends its answer, and does the truncations that it calls for. `finished_beat` is the latest
    /// beat that this follower is done with, or `NO_BEAT` if the leader is to withhold nothing.
    async fn exchange(
        &mut self,
        request: &FetcherRequest,
        finished_beat: i64,
        now_ms: i64,
    ) -> Result<ExchangeOutcome, FetcherError> {
        let timeout = socket_timeout(&self.replicas);
        let is_new = self.connection.is_none();
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => tokio::select! {
                biased;
                connection = dial(&self.replicas, &self.slot) => connection?,
                () = self.slot.something_to_follow() => return Ok(ExchangeOutcome::Interrupted),
            },
        };

        // Epoch 0 begins a session. Any number of fetches above 0 asks the leader for its offer.
        let asks_for_pipeline = request.session_epoch == 0 && self.slot.lane != Lane::Relayed;
        let pipeline = asks_for_pipeline.then(|| KlammPipeline {
            fetches: 1,
            ..KlammPipeline::default()
        });
        let mut request = self.fetch_request(request, pipeline);
        // A partition that is backing off must not wait until the long poll for the others ends.
        if let Some(due_ms) = self.fetcher.next_due_ms(now_ms) {
            request.max_wait_ms = (due_ms - now_ms).min(request.max_wait_ms.into()) as i32;
        }
        if finished_beat != NO_BEAT {
            request.klamm_relayed_beat = finished_beat;
            request.max_wait_ms = 0;
        }

        // A new partition cancels the fetch only if at least so many partitions have left this fetcher: none for a
        // small session, and all for a large one.
        let left_min = if self.is_session_small() {
            0
        } else {
            self.fetcher.session_len()
        };
        let sent_at = Instant::now();
        let answer = tokio::select! {
            biased;
            answer = connection.call_frame(&request, timeout) => answer?,
            () = self.slot.something_to_follow_after(left_min) => return Ok(ExchangeOutcome::Interrupted),
        };

        let round_trip = sent_at.elapsed();
        let response = answer.decode::<FetchRequest<'_>>()?;
        let is_idle = response.responses.is_empty();
        // A helper loads the logs' indexes first, so that the appends do not wait for the disk.
        answers::prepare(&self.followed, &response).await;
        let duties = answers::take(
            &self.replicas,
            &mut self.fetcher,
            &mut self.followed,
            &response,
        );
        self.has_moved = !duties.is_empty()
            || response.error_code.is_error()
            || answers::record_bytes(&response) > 0;
        if asks_for_pipeline {
            let offer = &response.klamm_offer;
            let is_offered = offer.fetches_max > 1 && self.fetcher.begin_pipeline();
            // Partitions change their lane with the ISR only under a leader that pipelines.
            self.slot.is_plain.store(!is_offered, Relaxed);
            self.in_flight = is_offered
                .then(|| InFlight::new(&self.replicas, self.slot.lane, offer, round_trip));
        }

        answers::carry_out(
            &self.replicas,
            &mut self.fetcher,
            &mut self.followed,
            Some(&mut connection),
            duties,
        )
        .await?;

        // A new connection still has the thread's shared buffers, and an idle one frees its large buffer. One with
        // bytes that no request has asked for is closed.
        self.connection = if is_new || is_idle {
            connection.rest().map(with_own_buffer)
        } else {
            Some(connection)
        };
        Ok(ExchangeOutcome::Answered)
    }

    /// Whether a new session would cost little.
    pub(super) fn is_session_small(&self) -> bool {
        let bounds = self.replicas.node().environment().bounds();
        self.fetcher.session_len() < bounds.large_session_partitions
    }

    /// Returns the request as it goes on the wire. Without `pipeline` it is one of Kafka's.
    pub(super) fn fetch_request(
        &self,
        request: &FetcherRequest,
        pipeline: Option<KlammPipeline>,
    ) -> FetchRequest<'static> {
        let node = self.replicas.node();
        let config = node.config();
        let mut topics: Vec<FetchTopic<'static>> = Vec::new();
        for (key, position) in &request.partitions {
            let mut wanted =
                fetch_partition(key.partition, position, config.replica_fetch_max_bytes);
            if let Some(pipeline) = &pipeline
                && let Some(followed) = self.followed.get(key)
            {
                let window_bytes = pipeline.window_bytes as usize;
                // Within a run the leader goes on where its last answer has ended; a new number takes it back to this
                // position. For a stepwise partition it waits until each answer is acknowledged.
                wanted.klamm_run = self.fetcher.run(*key).unwrap_or_default();
                wanted.klamm_is_stepwise = followed.is_stepwise(&self.replicas, window_bytes);
            }

            match topics
                .last_mut()
                .filter(|topic| topic.topic_id == key.topic_id)
            {
                Some(topic) => topic.partitions.push(wanted),
                None => topics.push(FetchTopic {
                    topic_id: key.topic_id,
                    partitions: vec![wanted],
                    ..FetchTopic::default()
                }),
            }
        }

        let forgotten = request.forgotten.iter().map(|key| ForgottenTopic {
            topic_id: key.topic_id,
            partitions: vec![key.partition],
            ..ForgottenTopic::default()
        });
        FetchRequest {
            replica_state: ReplicaState {
                replica_id: node.node_id(),
                replica_epoch: node.epoch(),
            },
            max_wait_ms: config.replica_fetch_wait_max_ms,
            min_bytes: config.replica_fetch_min_bytes,
            max_bytes: config.replica_fetch_response_max_bytes,
            session_id: request.session_id,
            session_epoch: request.session_epoch,
            topics,
            forgotten_topics_data: forgotten.collect(),
            klamm_pipeline: pipeline.unwrap_or_default(),
            ..FetchRequest::default()
        }
    }
}

async fn dial(replicas: &Replicas, slot: &Slot) -> Result<PeerConnection, FetcherError> {
    let leader_id = slot.leader_id;
    let image = replicas.node().image().clone();
    let leader = image.cluster.broker(leader_id);
    let endpoint =
        leader.and_then(|leader| leader.endpoint(replicas.node().inter_broker_listener()));
    let endpoint = endpoint.ok_or(FetcherError::NoEndpoint(leader_id))?;

    let node_id = replicas.node().node_id();
    let client_id = match slot.lane {
        Lane::CatchingUp(_) => format!("broker-{node_id}-catch-up-fetcher"),
        Lane::InSync(_) | Lane::Relayed => format!("broker-{node_id}-fetcher"),
    };
    let environment = replicas.node().environment();
    let dialer = replicas.peers().dialer();
    Ok(dialer
        .dial(
            environment,
            &endpoint.host,
            endpoint.port,
            &client_id,
            socket_timeout(replicas),
        )
        .await?)
}

pub(super) fn socket_timeout(replicas: &Replicas) -> Duration {
    Duration::from_millis(replicas.node().config().replica_socket_timeout_ms.max(1) as u64)
}

/// Gives a connection an empty receive buffer of its own. Responses are too large for the thread's shared
/// buffers, and allocating one for each costs page faults and copies.
fn with_own_buffer(link: Link) -> PeerConnection {
    PeerConnection::resume(
        link,
        BufferPool::new(FETCHER_BUFFER_BYTES_MAX),
        PEER_FRAME_BYTES_MAX,
    )
}

/// The wait before the next attempt: short at first, since leaders move quickly, and
/// `replica.fetch.backoff.ms` at most.
pub(super) fn back_off_ms(replicas: &Replicas, failures: u32) -> u64 {
    let max = replicas.node().config().replica_fetch_backoff_ms.max(0) as u64;
    let backoff = Backoff::from_millis(REPLICA_RETRY_MS_MIN.min(max), max);
    backoff.pause_after(failures).as_millis() as u64
}

fn fetch_partition(
    partition: i32,
    position: &Position,
    partition_max_bytes: i32,
) -> FetchPartition {
    FetchPartition {
        partition,
        current_leader_epoch: position.leader_epoch,
        fetch_offset: position.fetch_offset,
        last_fetched_epoch: position.last_fetched_epoch,
        log_start_offset: position.log_start_offset,
        partition_max_bytes,
        ..FetchPartition::default()
    }
}
