//! One fetcher: a task with one connection to one leader's broker.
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

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use klamm_invariants::Checker;
use klamm_log::remote::Bytes;
use klamm_net::BufferPool;
use klamm_net::peer::Link;
use klamm_protocol::messages::FetchRequest;
use klamm_protocol::messages::fetch_request::{
    FetchPartition, FetchTopic, ForgottenTopic, ReplicaState,
};
use klamm_replica::relay::NO_BEAT;
use klamm_replica::{FetchKey, Fetcher, FetcherRequest, Position};

use super::answers::{self, Followed, PartitionDuty};
use super::fetchers::{Change, Slot, key_of};
use crate::environment::Place;
use crate::limits::{FETCHER_BUFFER_BYTES_MAX, PEER_FRAME_BYTES_MAX, REPLICA_RETRY_MS_MIN};
use crate::peers::{PeerConnection, PeerError};
use crate::replicas::Replicas;
use crate::replicas::relay::Inbox;

/// A fetcher at work.
struct Task {
    replicas: Arc<Replicas>,
    slot: Arc<Slot>,
    fetcher: Fetcher,
    checker: Checker,
    followed: BTreeMap<FetchKey, Followed>,
    connection: Option<PeerConnection>,
    /// The number of exchanges in a row that have failed.
    failures: u32,
    /// The latest answer has changed a log, which the next fetch has to tell at once.
    has_moved: bool,
}

/// How an exchange with the leader ended.
enum Exchanged {
    /// With an answer, which was taken.
    Answered,
    /// It was given up, because there is something else to follow.
    Interrupted,
}

/// Why the leader was not asked.
#[derive(Debug, thiserror::Error)]
enum FetcherError {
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
    let place = slot.place(&replicas);
    move_to(
        place,
        Task {
            replicas,
            slot,
            fetcher: Fetcher::default(),
            checker: Checker::default(),
            followed: BTreeMap::new(),
            connection: None,
            failures: 0,
            has_moved: false,
        },
    );
}

/// Has a worker go on with the task. It keeps its connection, and so its fetch session.
fn move_to(place: Place, task: Task) {
    let Task {
        replicas,
        slot,
        fetcher,
        checker,
        followed,
        connection,
        failures,
        has_moved,
    } = task;
    let link = connection.and_then(PeerConnection::rest);

    replicas.clone().node().environment().spawn(place, move || {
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
            failures,
            has_moved,
        };
        if task.connection.is_none() {
            task.hang_up();
        }
        run(task, place)
    });
}

/// Returns when another worker has taken over.
async fn run(mut task: Task, place: Place) {
    let replicas = task.replicas.clone();
    let leader_id = task.slot.leader_id;
    let relay = replicas.relay().filter(|_| task.slot.is_relayed);

    loop {
        task.round(NO_BEAT).await;
        let better_place = task.slot.place(&replicas);
        if better_place != place {
            return move_to(better_place, task);
        }

        if let Some(relay) = relay.filter(|_| !task.fetcher.is_empty()) {
            let inbox = Inbox::new(relay.clone(), leader_id);
            tokio::select! {
                biased;
                never = inbox.listen(async || dial(&replicas, leader_id).await) => match never {},
                () = task.follow_relay(&inbox) => {}
            }
        }
    }
}

impl Task {
    /// Returns when no partition is left.
    async fn follow_relay(&mut self, inbox: &Inbox) {
        loop {
            let duties = self.take_changes();
            self.carry_out_alone(duties).await;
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
                let duties = answers::take_section(
                    &self.replicas,
                    &mut self.fetcher,
                    &mut self.followed,
                    &section,
                )
                .await;
                self.carry_out_alone(duties).await;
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
    async fn carry_out_alone(&mut self, duties: Vec<PartitionDuty>) {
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
        let duties = self.take_changes();
        self.carry_out_alone(duties).await;

        let now_ms = self.replicas.node().environment().clock.monotonic_ms();
        self.hold_up_throttled(now_ms);
        let Some(request) = self.fetcher.next_request(now_ms) else {
            return self.rest(now_ms).await;
        };

        let exchanged = self.exchange(&request, finished_beat, now_ms).await;
        self.check_invariants();
        match exchanged {
            Ok(Exchanged::Answered) => {
                self.failures = 0;
                self.replicas
                    .fetchers()
                    .lost_leaders()
                    .find(self.slot.leader_id);
            }
            Ok(Exchanged::Interrupted) => self.hang_up(),
            Err(error) => {
                let leader_id = self.slot.leader_id;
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

    /// Returns the flushes that the new partitions owe. Their former fetcher may not have finished them.
    fn take_changes(&mut self) -> Vec<PartitionDuty> {
        let mut duties = Vec::new();
        for change in self.slot.take() {
            match change {
                Change::Follow(partition) => {
                    let key = key_of(&partition);
                    if let Some(position) = partition.position() {
                        self.fetcher.follow(key, position);
                        if partition.owes_flush() {
                            duties.push(PartitionDuty::flush(key, position));
                        }
                        self.followed.insert(
                            key,
                            Followed {
                                partition,
                                is_caught_up: false,
                                failures: 0,
                            },
                        );
                    }
                }
                Change::Leave(key) => {
                    self.fetcher.leave(key);
                    self.followed.remove(&key);
                }
            }
        }
        duties
    }

    /// Leaves throttled partitions that lag out of the fetches while the throttle is exceeded.
    fn hold_up_throttled(&mut self, now_ms: i64) {
        let replicas = &self.replicas;
        let Some(due_ms) = replicas.throttles().follower.due_ms(now_ms) else {
            return;
        };
        for (key, followed) in &self.followed {
            if !followed.is_caught_up
                && followed
                    .partition
                    .is_throttled_follower(replicas.node().node_id())
            {
                self.fetcher.delay(*key, due_ms);
            }
        }
    }

    /// Waits while no partition is due. A fetcher without partitions closes its connection.
    async fn rest(&mut self, now_ms: i64) {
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
        // The leader may or may not have seen the last request, so the fetch session's state is
        // unknown.
        self.fetcher.unanswered();
    }

    async fn exchange(
        &mut self,
        request: &FetcherRequest,
        finished_beat: i64,
        now_ms: i64,
    ) -> Result<Exchanged, FetcherError> {
        let timeout = socket_timeout(&self.replicas);
        let is_new = self.connection.is_none();
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => tokio::select! {
                biased;
                connection = dial(&self.replicas, self.slot.leader_id) => connection?,
                () = self.slot.something_to_follow() => return Ok(Exchanged::Interrupted),
            },
        };

        let mut request = fetch_request(&self.replicas, request);
        // A partition that is backing off must not wait until the long poll for the others ends.
        if let Some(due_ms) = self.fetcher.next_due_ms(now_ms) {
            request.max_wait_ms = (due_ms - now_ms).min(request.max_wait_ms.into()) as i32;
        }
        if finished_beat != NO_BEAT {
            request.klamm_relayed_beat = finished_beat;
            request.max_wait_ms = 0;
        }

        let session_len = self.fetcher.session_len();
        let is_small = session_len
            < self
                .replicas
                .node()
                .environment()
                .bounds()
                .large_session_partitions;
        let left_min = if is_small { 0 } else { session_len };
        let answer = tokio::select! {
            biased;
            answer = connection.call_frame(&request, timeout) => answer?,
            () = self.slot.something_to_follow_after(left_min) => return Ok(Exchanged::Interrupted),
        };

        let response = answer.decode::<FetchRequest<'_>>()?;
        let is_idle = response.responses.is_empty();
        let duties = answers::take(
            &self.replicas,
            &mut self.fetcher,
            &mut self.followed,
            &response,
        );
        self.has_moved =
            !duties.is_empty() || response.error_code.is_error() || answers::has_records(&response);
        answers::carry_out(
            &self.replicas,
            &mut self.fetcher,
            &mut self.followed,
            Some(&mut connection),
            duties,
        )
        .await?;

        self.connection = if is_new || is_idle {
            connection.rest().map(with_own_buffer)
        } else {
            Some(connection)
        };
        Ok(Exchanged::Answered)
    }
}

async fn dial(replicas: &Replicas, leader_id: i32) -> Result<PeerConnection, FetcherError> {
    let image = replicas.node().image().clone();
    let leader = image.cluster.broker(leader_id);
    let endpoint =
        leader.and_then(|leader| leader.endpoint(replicas.node().inter_broker_listener()));
    let endpoint = endpoint.ok_or(FetcherError::NoEndpoint(leader_id))?;

    let client_id = format!("broker-{}-fetcher", replicas.node().node_id());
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
    REPLICA_RETRY_MS_MIN
        .saturating_mul(1 << failures.min(16))
        .min(max)
}

fn fetch_request(replicas: &Replicas, request: &FetcherRequest) -> FetchRequest<'static> {
    let config = replicas.node().config();
    let mut topics: Vec<FetchTopic<'static>> = Vec::new();
    for (key, position) in &request.partitions {
        let wanted = fetch_partition(key.partition, position, config.replica_fetch_max_bytes);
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
            replica_id: replicas.node().node_id(),
            replica_epoch: replicas.node().epoch(),
        },
        max_wait_ms: config.replica_fetch_wait_max_ms,
        min_bytes: config.replica_fetch_min_bytes,
        max_bytes: config.replica_fetch_response_max_bytes,
        session_id: request.session_id,
        session_epoch: request.session_epoch,
        topics,
        forgotten_topics_data: forgotten.collect(),
        ..FetchRequest::default()
    }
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
