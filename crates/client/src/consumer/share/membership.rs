//! Membership in a share group: a task that sends heartbeats, and the state from their answers.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use klamm_net::Backoff;
use klamm_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use klamm_protocol::{ErrorCode, Uuid};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::task::AbortHandle;

use super::session::TopicIdPartition;
use crate::cluster::Cluster;
use crate::consumer::ConsumeError;
use crate::{ConnectError, RequestError};

/// The epoch with which a member joins.
const JOIN: i32 = 0;
/// The epoch with which it leaves.
const LEAVE: i32 = -1;
const FIRST_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Membership {
    cluster: Arc<Cluster>,
    group: String,
    member_id: String,
    state: Mutex<MemberState>,
    /// There is something to tell the coordinator.
    wake: Notify,
    /// The coordinator has said something new.
    changed: Notify,
    task: Mutex<Option<AbortHandle>>,
}

#[derive(Default)]
struct MemberState {
    topics: Vec<String>,
    /// Whether the coordinator knows of `topics`.
    is_told: bool,
    epoch: i32,
    heartbeat_interval: Duration,
    assigned: BTreeSet<TopicIdPartition>,
    error: Option<ConsumeError>,
    /// The task is gone, so no heartbeat will be sent any more.
    has_ended: bool,
}

impl Membership {
    pub(super) fn start(cluster: Arc<Cluster>, group: String, member_id: Uuid) -> Arc<Self> {
        let membership = Arc::new(Self {
            cluster,
            group,
            member_id: member_id.to_string(),
            state: Mutex::default(),
            wake: Notify::new(),
            changed: Notify::new(),
            task: Mutex::new(None),
        });
        let task = tokio::spawn(run(ExitGuard(Arc::clone(&membership))));
        *membership.task.lock() = Some(task.abort_handle());
        membership
    }

    pub(super) fn member_id(&self) -> &str {
        &self.member_id
    }

    pub(super) fn subscribe(&self, topics: Vec<String>) {
        let mut state = self.state.lock();
        state.topics = topics;
        state.is_told = false;
        drop(state);
        self.wake.notify_one();
    }

    pub(super) fn topics(&self) -> Vec<String> {
        self.state.lock().topics.clone()
    }

    pub(super) fn assigned(&self) -> BTreeSet<TopicIdPartition> {
        self.state.lock().assigned.clone()
    }

    pub(super) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    /// Returns why this member cannot be in its group, once for each failed heartbeat.
    pub(super) fn take_error(&self) -> Option<ConsumeError> {
        let mut state = self.state.lock();
        let ended = || {
            let broker = self.cluster.bootstrap_name();
            RequestError::from(ConnectError::RuntimeEnded { broker }).into()
        };
        state.error.take().or_else(|| state.has_ended.then(ended))
    }

    /// Ends the heartbeats.
    pub(super) fn stop(&self) {
        if let Some(task) = self.task.lock().take() {
            task.abort();
        }
    }

    pub(super) async fn leave(&self) {
        self.stop();
        let is_member = std::mem::replace(&mut self.state.lock().epoch, LEAVE) > JOIN;
        if is_member && let Err(error) = self.heartbeat().await {
            tracing::debug!(%error, "left the share group without notifying the coordinator");
        }
    }

    /// Sends one heartbeat. Returns how long to wait for the next.
    async fn beat(&self) -> Duration {
        let backoff = Duration::from_millis(self.cluster.config().retry_backoff_max_ms);
        match self.heartbeat().await {
            Ok(response) => self.heard(response, backoff),
            Err(error) => {
                tracing::debug!(%error, "heartbeat failed");
                if !error.is_retriable() {
                    self.state.lock().error = Some(error.into());
                    self.changed.notify_waiters();
                }
                backoff
            }
        }
    }

    /// Sends one heartbeat, with the subscription if the coordinator may not know it.
    async fn heartbeat(&self) -> Result<ShareGroupHeartbeatResponse<'static>, RequestError> {
        let coordinator = self.cluster.group_coordinator(&self.group).await?;
        let connection = coordinator.connection().await?;

        let request = {
            let mut state = self.state.lock();
            let names = || {
                state
                    .topics
                    .iter()
                    .map(|topic| topic.clone().into())
                    .collect()
            };
            let names = (state.epoch != LEAVE && !state.is_told).then(names);
            // This is set before the request, so that a subscription which changes meanwhile is sent with the next.
            state.is_told = true;
            ShareGroupHeartbeatRequest {
                group_id: self.group.as_str().into(),
                member_id: self.member_id.as_str().into(),
                member_epoch: state.epoch,
                rack_id: None,
                subscribed_topic_names: names,
            }
        };

        let answered = connection.call(&request).await;
        match &answered {
            // The coordinator stays cached, unless the code says that it may have moved.
            Ok(response) => coordinator.answered(response.error_code),
            Err(_) => self.state.lock().is_told = false,
        }
        answered
    }

    /// Takes in a heartbeat's response. Returns how long to wait for the next heartbeat.
    fn heard(&self, response: ShareGroupHeartbeatResponse<'_>, backoff: Duration) -> Duration {
        let mut state = self.state.lock();
        let pause = match response.error_code {
            ErrorCode::NONE => {
                state.epoch = response.member_epoch;
                state.heartbeat_interval =
                    Duration::from_millis(response.heartbeat_interval_ms.max(1) as u64);
                if let Some(assignment) = response.assignment {
                    let topics = assignment.topic_partitions.iter();
                    let partition_ids = topics.flat_map(|topic| {
                        topic
                            .partitions
                            .iter()
                            .map(|index| (topic.topic_id, *index))
                    });
                    state.assigned = partition_ids.collect();
                }
                state.heartbeat_interval
            }
            code => {
                // A refused heartbeat may not have stored the subscription, and a join must name it.
                state.is_told = false;
                match code {
                    // The group has removed this member, which joins again at once.
                    ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_MEMBER_EPOCH => {
                        state.epoch = JOIN;
                        state.assigned.clear();
                        Duration::ZERO
                    }
                    // The group was deleted after this member's session had expired.
                    ErrorCode::GROUP_ID_NOT_FOUND if state.epoch != JOIN => {
                        state.epoch = JOIN;
                        state.assigned.clear();
                        backoff
                    }
                    code => {
                        if !code.is_retriable() {
                            state.error = Some(ConsumeError::Group {
                                group: self.group.clone(),
                                code,
                            });
                        }
                        backoff
                    }
                }
            }
        };

        drop(state);
        self.changed.notify_waiters();
        pause
    }
}

/// Returns an id that no other member has.
pub(super) fn random_member_id() -> Uuid {
    let random = || u128::from(RandomState::new().hash_one(0));
    Uuid::from_u128(random() << 64 | random())
}

/// Tells the reader when the task ends in any way, also with its runtime.
struct ExitGuard(Arc<Membership>);

impl Drop for ExitGuard {
    fn drop(&mut self) {
        self.0.state.lock().has_ended = true;
        self.0.changed.notify_waiters();
    }
}

/// Heartbeats until it is aborted.
async fn run(ending: ExitGuard) {
    let membership = &ending.0;
    // A new group gets its partitions shortly after the first heartbeat, so the next ones come early.
    let mut early = Backoff::unlimited(FIRST_PAUSE);
    loop {
        let has_topics = !membership.state.lock().topics.is_empty();
        if !has_topics {
            membership.wake.notified().await;
            continue;
        }
        let pause = membership.beat().await.min(early.next_pause());
        let _ = tokio::time::timeout(pause, membership.wake.notified()).await;
    }
}
