//! Carries out what the membership asks for, and turns rebalances into events for the application.
//!
//! The membership is the sans-IO state machine of either group protocol. `Beat` and `Beaten` are the request and the
//! response of ConsumerGroupHeartbeat. Events reach the application through `notices`, and `ready` wakes it.
//!
//! A revocation is `Announced` while its event is queued, `Taken` once the application has the event, and `Done` when
//! the application has finished with the partitions. A dispatcher is the task that reads the consumer for partition
//! streams, whose workers acknowledge records in any order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use klamm_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use klamm_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, SyncGroupRequest,
};
use klamm_protocol::{ApiKey, ErrorCode};
use tokio::task::JoinSet;

use super::driver::Event as DriverEvent;
use super::group::assigned::{AssignedMembership, Beaten};
use super::group::member::GroupMember;
use super::group::membership::{
    Action, Identity, Join, JoinResult, Membership, MembershipConfig, Sync,
};
use super::positions::StartAt;
use super::{
    CommitError, ConsumeError, ConsumerShared, ConsumerState, Event, Revocation, commit,
    group_heartbeat,
};
use crate::clock::now_ms;
use crate::cluster::{CoordinatorType, Metadata, Topics};
use crate::config::{ConsumerConfig, GroupProtocol};
use crate::group::leave::leave_request;
use crate::group::offsets::Committer;
use crate::group::subscription::PROTOCOL_TYPE;
use crate::{RequestError, TopicPartition};

/// How often offsets that have not moved are committed again. Those of partitions that were assigned by hand, and
/// all before Kafka 2.1, expire `offsets.retention.minutes` after their commit, even while the consumer runs.
const RECOMMIT_INTERVAL_MS: i64 = 60 * 60 * 1000;

/// The result of an action that the membership asked for.
pub(super) enum GroupEvent {
    CoordinatorFound(Result<i32, RequestError>),
    Joined(Result<JoinResult, RequestError>),
    Counted(BTreeMap<String, i32>),
    Synced(Result<(ErrorCode, Vec<u8>), RequestError>),
    Heartbeat(Result<ErrorCode, RequestError>),
    Beaten(Result<Beaten, RequestError>),
    Committed {
        result: Result<(), CommitError>,
        before_revocation: bool,
    },
}

impl GroupEvent {
    /// Returns the error of a request that has no answer.
    pub(super) fn failure(&self) -> Option<&RequestError> {
        match self {
            Self::CoordinatorFound(Err(error))
            | Self::Joined(Err(error))
            | Self::Synced(Err(error))
            | Self::Heartbeat(Err(error))
            | Self::Beaten(Err(error)) => Some(error),
            _ => None,
        }
    }
}

/// The group side of a consumer.
pub(super) struct GroupDriver {
    group: String,
    membership: GroupMember,
    /// Partitions that are being given up.
    giving_up: Vec<TopicPartition>,
    give_up_deadline_ms: i64,
    is_committing: bool,
    is_committed_before_revocation: bool,
    /// How often partitions were lost. A commit that is retried gives up when this has changed.
    losses: u64,
    /// How often the coordinator has closed the connection during a request since its last response.
    dropped_requests: u32,
    auto_commit_at_ms: i64,
    recommit_at_ms: i64,
    /// If this member is the leader: the topics of all members, with the partition counts that the
    /// assignment was made from. The count is `None` for a topic that did not exist.
    counts: BTreeMap<String, Option<i32>>,
}

impl GroupDriver {
    pub(super) fn new(group: &str, config: &ConsumerConfig) -> Self {
        let instance_id = config.group_instance_id.clone();
        let retry_backoff_ms = config.client.retry_backoff_ms as i64;
        let membership = match config.group_protocol {
            GroupProtocol::Classic => GroupMember::Classic(Membership::new(MembershipConfig {
                instance_id,
                assignors: config.assignors.clone(),
                heartbeat_interval_ms: config.heartbeat_interval_ms,
                retry_backoff_ms,
            })),
            GroupProtocol::Consumer => {
                GroupMember::Consumer(AssignedMembership::new(instance_id, retry_backoff_ms))
            }
        };

        Self {
            group: group.to_owned(),
            membership,
            giving_up: Vec::new(),
            give_up_deadline_ms: 0,
            is_committing: false,
            is_committed_before_revocation: false,
            losses: 0,
            dropped_requests: 0,
            auto_commit_at_ms: now_ms() + config.auto_commit_interval_ms,
            recommit_at_ms: now_ms() + RECOMMIT_INTERVAL_MS,
            counts: BTreeMap::new(),
        }
    }

    /// Starts the steps that are due. Returns when to act again.
    pub(super) fn act(
        &mut self,
        shared: &Arc<ConsumerShared>,
        events: &mut JoinSet<DriverEvent>,
        now: i64,
    ) -> Option<i64> {
        let poll_at = self.check_polling(shared, now);
        self.subscribe(shared);
        let revoke_at = self.go_on_giving_up(shared, events, now);

        if now >= self.recommit_at_ms {
            self.recommit_at_ms = now + RECOMMIT_INTERVAL_MS;
            shared.state.lock().positions.forget_commits();
        }
        let commit_at = self.auto_commit(shared, events, now);

        // The hold is set before the poll, which may join, and again after it, since its actions may lose partitions.
        self.hold_join(shared);
        for action in self.membership.poll(now) {
            self.carry_out(action, shared, events, now);
        }
        self.hold_join(shared);
        self.publish_identity(shared);

        [poll_at, revoke_at, commit_at, self.membership.next_ms()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Passes the subscription to the membership. It is empty while the application is not polling,
    /// so that other members get the partitions.
    fn subscribe(&mut self, shared: &ConsumerShared) {
        let mut state = shared.state.lock();
        if std::mem::take(&mut state.has_unsubscribed) {
            self.membership.subscribe(Vec::new());
        }
        self.membership.subscribe(if state.has_timed_out {
            Vec::new()
        } else {
            state.topics.clone()
        });
    }

    fn hold_join(&mut self, shared: &ConsumerShared) {
        self.classic(|member| member.hold_join(shared.state.lock().has_unreported_loss()));
    }

    /// Notices when the application has not polled for too long.
    fn check_polling(&mut self, shared: &ConsumerShared, now: i64) -> Option<i64> {
        let interval_ms = shared.config.max_poll_interval_ms;
        let mut state = shared.state.lock();
        if std::mem::take(&mut state.has_polled_untimed) {
            state.last_poll_ms = now;
        }

        let deadline_ms = state.last_poll_ms + i64::from(interval_ms);
        let is_late = !state.is_polling && !state.topics.is_empty() && now >= deadline_ms;
        let was_late = std::mem::replace(&mut state.has_timed_out, is_late);
        if is_late && !was_late && self.membership.identity().is_some() {
            state.notices.push_back(Err(ConsumeError::PollTimeout {
                after_ms: interval_ms,
            }));
        }

        (!state.is_polling && !is_late).then_some(deadline_ms)
    }

    /// Carries out one action. A request runs as a task in `events`, and its result comes back to `handle`.
    fn carry_out(
        &mut self,
        action: Action,
        shared: &Arc<ConsumerShared>,
        events: &mut JoinSet<DriverEvent>,
        now: i64,
    ) {
        let shared = Arc::clone(shared);
        let group = self.group.clone();
        match action {
            Action::FindCoordinator => {
                let delay = self.lookup_delay(&shared);
                events.spawn(async move {
                    if !delay.is_zero() {
                        tokio::time::sleep(delay).await;
                    }
                    let found = shared
                        .cluster
                        .coordinator_id(CoordinatorType::Group, &group)
                        .await;
                    DriverEvent::Group(GroupEvent::CoordinatorFound(found))
                });
            }
            Action::Join(join) => {
                let timeout_ms = shared.config.max_poll_interval_ms;
                events.spawn(async move {
                    let joined = send_join(&shared, &group, join, timeout_ms).await;
                    DriverEvent::Group(GroupEvent::Joined(joined))
                });
            }
            Action::CountPartitions(topics) => {
                self.counts = topics.iter().map(|topic| (topic.clone(), None)).collect();
                events.spawn(async move {
                    DriverEvent::Group(GroupEvent::Counted(count_partitions(&shared, topics).await))
                });
            }
            Action::Sync(sync) => {
                events.spawn(async move {
                    DriverEvent::Group(GroupEvent::Synced(send_sync(&shared, &group, sync).await))
                });
            }
            Action::Heartbeat(identity) => {
                events.spawn(async move {
                    DriverEvent::Group(GroupEvent::Heartbeat(
                        send_heartbeat(&shared, &group, identity).await,
                    ))
                });
            }
            Action::Beat(beat) => {
                events.spawn(async move {
                    DriverEvent::Group(GroupEvent::Beaten(
                        group_heartbeat::send(&shared, &group, beat).await,
                    ))
                });
            }
            Action::GiveUp(partitions) => self.begin_giving_up(&shared, partitions, now),
            Action::Lost(partitions) => self.lose(&shared, partitions),
            Action::Assigned(partitions) => assigned(&shared, partitions),
            Action::Leave(member_id) => {
                // The membership expects no result. Outside of `events`, the request also outlives the driver.
                tokio::spawn(async move { leave(&shared, &group, &member_id).await });
            }
            Action::Failed(code) => {
                shared
                    .state
                    .lock()
                    .notices
                    .push_back(Err(ConsumeError::Group { group, code }));
                shared.ready.notify_waiters();
            }
        }
    }

    /// Returns how long a coordinator look-up waits beyond the membership's `retry.backoff.ms`.
    ///
    /// The reconnect backoff covers a coordinator that is unreachable. It starts over with each
    /// connection, so it does not slow down the retries to one that accepts connections and drops requests.
    fn lookup_delay(&self, shared: &ConsumerShared) -> Duration {
        let backoff = shared.cluster.retry_backoff();
        let pause = backoff.pause_after(self.dropped_requests.saturating_sub(1));
        pause.saturating_sub(backoff.pause_after(0))
    }

    fn count_dropped_requests(&mut self, event: &GroupEvent) {
        match event {
            GroupEvent::Joined(Ok(_))
            | GroupEvent::Synced(Ok(_))
            | GroupEvent::Heartbeat(Ok(_))
            | GroupEvent::Beaten(Ok(_)) => self.dropped_requests = 0,
            // Any broker responds to a look-up, so its result says nothing about the coordinator.
            GroupEvent::CoordinatorFound(_) => {}
            _ => {
                if let Some(RequestError::Disconnected { .. }) = event.failure() {
                    self.dropped_requests = self.dropped_requests.saturating_add(1);
                }
            }
        }
    }

    /// Offers the partitions to the application for a last commit. Nothing is delivered until it is done.
    fn begin_giving_up(
        &mut self,
        shared: &ConsumerShared,
        partitions: Vec<TopicPartition>,
        now: i64,
    ) {
        self.give_up_deadline_ms = now + i64::from(shared.config.max_poll_interval_ms);
        self.is_committed_before_revocation = false;

        let mut state = shared.state.lock();
        state.revocation = Revocation::Announced;
        state
            .notices
            .push_back(Ok(Event::Revoked(partitions.clone())));
        drop(state);
        self.giving_up = partitions;
        shared.ready.notify_waiters();
        shared.wake.notify_one();
    }

    /// Commits once the application has taken `Revoked`. Releases the partitions once it has polled again and that
    /// commit has ended, so that their next owner starts behind it.
    fn go_on_giving_up(
        &mut self,
        shared: &Arc<ConsumerShared>,
        events: &mut JoinSet<DriverEvent>,
        now: i64,
    ) -> Option<i64> {
        if self.giving_up.is_empty() {
            return None;
        }

        let state = shared.state.lock();
        let revocation = state.revocation;
        // A dispatcher still collects acknowledgements after it has taken the event.
        let is_taken = revocation == Revocation::Done
            || (revocation == Revocation::Taken && !state.has_dispatcher());
        drop(state);

        // After the rebalance timeout the group no longer waits, so the partitions are released without a commit.
        let is_late = now >= self.give_up_deadline_ms;
        // This holds with `enable.auto.commit`, and always with a dispatcher.
        let auto_commit = shared.commits_by_itself();
        if is_taken
            && auto_commit
            && !self.is_committed_before_revocation
            && !self.is_committing
            && !is_late
        {
            self.commit(shared, events, /* before_revocation */ true);
        }

        let is_committed = !auto_commit || self.is_committed_before_revocation;
        if is_late || (revocation == Revocation::Done && is_committed) {
            self.finish_giving_up(&mut shared.state.lock());
            self.membership.gave_up();
            shared.ready.notify_waiters();
            return None;
        }
        Some(self.give_up_deadline_ms)
    }

    fn finish_giving_up(&mut self, state: &mut ConsumerState) {
        let given_up = std::mem::take(&mut self.giving_up);
        state.remove_group_partitions(&given_up);
        state.revocation = Revocation::None;
    }

    /// Removes lost partitions and queues `Lost`, all under one lock: a commit that no longer finds
    /// the partitions must find that they are lost.
    fn lose(&mut self, shared: &ConsumerShared, mut partitions: Vec<TopicPartition>) {
        self.losses += 1;
        let mut state = shared.state.lock();
        // A partition that the application has given up by itself is no loss.
        partitions.retain(|partition| state.positions.contains(partition));
        self.finish_giving_up(&mut state);

        state
            .notices
            .retain(|notice| !matches!(notice, Ok(Event::Revoked(_))));
        if state.remove_group_partitions(&partitions) && !partitions.is_empty() {
            state.notices.push_back(Ok(Event::Lost(partitions)));
        }
        drop(state);
        shared.ready.notify_waiters();
    }

    /// Commits what is processed, every `auto.commit.interval.ms`.
    fn auto_commit(
        &mut self,
        shared: &Arc<ConsumerShared>,
        events: &mut JoinSet<DriverEvent>,
        now: i64,
    ) -> Option<i64> {
        if !shared.commits_by_itself() {
            return None;
        }
        if now >= self.auto_commit_at_ms && !self.is_committing {
            self.auto_commit_at_ms = now + shared.config.auto_commit_interval_ms.max(1);
            self.commit(shared, events, /* before_revocation */ false);
        }
        Some(self.auto_commit_at_ms.max(now + 1))
    }

    /// Starts a commit of the processed records. If no offset has moved, the commit counts as done at once.
    fn commit(
        &mut self,
        shared: &Arc<ConsumerShared>,
        events: &mut JoinSet<DriverEvent>,
        before_revocation: bool,
    ) {
        if shared
            .state
            .lock()
            .positions
            .to_commit(/* only_processed */ true)
            .is_empty()
        {
            self.is_committed_before_revocation |= before_revocation;
            return;
        }

        self.is_committing = true;
        let shared = Arc::clone(shared);
        events.spawn(async move {
            let result = commit::commit_positions(&shared, commit::CommitScope::Processed).await;
            // No later commit covers the revoked partitions, so the dispatcher reports this failure to the application.
            if before_revocation
                && let Err(error) = &result
                && let Some(dispatch) = &mut shared.state.lock().dispatch
            {
                dispatch.failed_handover = Some(error.clone());
            }
            DriverEvent::Group(GroupEvent::Committed {
                result,
                before_revocation,
            })
        });
    }

    /// Passes the result of a request to the membership.
    pub(super) fn handle(&mut self, event: GroupEvent, now: i64) {
        self.count_dropped_requests(&event);
        match event {
            GroupEvent::CoordinatorFound(found) => {
                self.membership.coordinator_found(found.is_ok(), now);
                // Any other failure of the look-up is retried.
                if let Err(RequestError::Refused {
                    code: code @ ErrorCode::GROUP_AUTHORIZATION_FAILED,
                    ..
                }) = found
                {
                    self.membership.fail(code);
                }
            }
            GroupEvent::Joined(Ok(joined)) => {
                // The counts were those of the former assignment. The new leader asks for its own.
                self.counts.clear();
                self.classic(|member| member.joined(joined, now));
            }
            GroupEvent::Counted(counts) => {
                self.classic(|member| member.counted(&counts));
                for (topic, count) in &mut self.counts {
                    *count = counts.get(topic).copied();
                }
            }
            GroupEvent::Synced(Ok((code, assignment))) => {
                self.classic(|member| member.synced(code, &assignment, now));
            }
            GroupEvent::Heartbeat(Ok(code)) => {
                self.classic(|member| member.heartbeat_answered(code, now))
            }
            GroupEvent::Beaten(answer) => self.beaten(answer, now),
            GroupEvent::Joined(Err(_)) | GroupEvent::Synced(Err(_)) => {
                self.classic(|member| member.unanswered(/* is_heartbeat */ false, now));
            }
            GroupEvent::Heartbeat(Err(_)) => {
                self.classic(|member| member.unanswered(/* is_heartbeat */ true, now))
            }
            GroupEvent::Committed {
                result,
                before_revocation,
            } => {
                self.is_committing = false;
                // A failed commit counts too, so that it does not hold up the rebalance.
                self.is_committed_before_revocation |= before_revocation;
                if let Err(error) = result {
                    tracing::warn!(%error, "could not commit offsets");
                    if let CommitError::Refused { code, .. } = error {
                        // The refusal may show a rebalance, or that the group has removed this member.
                        self.membership.group_said(code, now);
                    }
                }
            }
        }
    }

    /// Calls `report` if the member uses the classic protocol.
    fn classic(&mut self, report: impl FnOnce(&mut Membership)) {
        if let Some(member) = self.membership.classic() {
            report(member);
        }
    }

    fn beaten(&mut self, answer: Result<Beaten, RequestError>, now: i64) {
        let Some(member) = self.membership.consumer() else {
            return;
        };
        match answer {
            Ok(answer) => member.answered(answer, now),
            Err(_) => member.unanswered(now),
        }
    }

    /// Returns the topics that the assignment was made for, if this member made it.
    pub(super) fn assigned_topics(&self) -> impl Iterator<Item = &String> {
        self.counts.keys()
    }

    /// Joins again if the numbers of partitions are not those the assignment was made from.
    pub(super) fn metadata_changed(&mut self, metadata: &Metadata) {
        let count = |topic: &String| {
            metadata
                .topic(topic)
                .map(|known| known.partitions.len() as i32)
        };
        let has_changed = self
            .counts
            .iter()
            .any(|(topic, counted)| count(topic) != *counted);
        if has_changed {
            self.classic(Membership::topics_changed);
        }
    }

    /// Publishes the identity that offsets are committed with from now on.
    fn publish_identity(&self, shared: &ConsumerShared) {
        let instance_id = self.membership.instance_id().map(str::to_owned);
        let committer = match self.membership.identity() {
            Some(Identity {
                member_id,
                generation,
            }) => Committer {
                member_id: member_id.clone(),
                instance_id,
                generation: *generation,
                losses: self.losses,
            },
            None => Committer {
                instance_id,
                losses: self.losses,
                ..Committer::none()
            },
        };
        shared.state.lock().committer = committer;
    }

    /// Tells the coordinator that this member leaves. A static member of the classic protocol does
    /// not, since it is expected back.
    pub(super) async fn leave(&self, shared: &ConsumerShared) {
        if let Some(member_id) = self.membership.leaving_id() {
            leave(shared, &self.group, member_id).await;
        }
    }
}

async fn leave(shared: &ConsumerShared, group: &str, member_id: &str) {
    let told = match shared.config.group_protocol {
        GroupProtocol::Classic => send_leave(shared, group, member_id).await,
        GroupProtocol::Consumer => group_heartbeat::leave(shared, group, member_id).await,
    };
    if let Err(error) = told {
        tracing::debug!(%error, "left the group without notifying the coordinator");
    }
}

/// Starts newly assigned partitions, unless the application has switched to a manual assignment
/// meanwhile.
fn assigned(shared: &ConsumerShared, partitions: Vec<TopicPartition>) {
    let mut state = shared.state.lock();
    if state.topics.is_empty() {
        return;
    }

    for partition in &partitions {
        state.positions.start(partition.clone(), StartAt::Committed);
    }
    state.notices.push_back(Ok(Event::Assigned(partitions)));
    drop(state);
    shared.ready.notify_waiters();
    shared.wake.notify_one();
}

async fn send_join(
    shared: &ConsumerShared,
    group: &str,
    join: Join,
    rebalance_timeout_ms: i32,
) -> Result<JoinResult, RequestError> {
    let coordinator = shared.cluster.group_coordinator(group).await?;
    let connection = coordinator.connection().await?;

    let protocols = join
        .protocols
        .iter()
        .map(|(name, metadata)| JoinGroupRequestProtocol {
            name: (*name).into(),
            metadata: metadata.as_slice().into(),
        });
    let request = JoinGroupRequest {
        group_id: group.into(),
        session_timeout_ms: shared.config.session_timeout_ms,
        rebalance_timeout_ms,
        member_id: join.member_id.as_str().into(),
        group_instance_id: shared.config.group_instance_id.as_deref().map(Into::into),
        protocol_type: PROTOCOL_TYPE.into(),
        protocols: protocols.collect(),
        reason: None,
    };

    let version = connection.version_of(ApiKey::JoinGroup)?;
    // The coordinator answers when all members have joined, at the latest after the rebalance timeout.
    let patience = connection.timeout() + Duration::from_millis(rebalance_timeout_ms as u64);
    let response = connection
        .enqueue(&request, version, patience)
        .await?
        .response()
        .await?;
    let joined = joined(response.decode::<JoinGroupRequest<'_>>()?.into_static());
    // The coordinator stays cached, unless the code says that it may have moved.
    coordinator.answered(joined.code);
    Ok(joined)
}

fn joined(response: JoinGroupResponse<'static>) -> JoinResult {
    let members = response.members.into_iter().map(|member| {
        let instance_id = member.group_instance_id.map(std::borrow::Cow::into_owned);
        (
            member.member_id.into_owned(),
            instance_id,
            member.metadata.into_owned(),
        )
    });
    JoinResult {
        code: response.error_code,
        generation: response.generation_id,
        protocol: response
            .protocol_name
            .map(std::borrow::Cow::into_owned)
            .unwrap_or_default(),
        leader: response.leader.into_owned(),
        skip_assignment: response.skip_assignment,
        member_id: response.member_id.into_owned(),
        members: members.collect(),
    }
}

async fn count_partitions(shared: &ConsumerShared, topics: Vec<String>) -> BTreeMap<String, i32> {
    let names: Vec<Arc<str>> = topics
        .iter()
        .map(|topic| Arc::from(topic.as_str()))
        .collect();
    let auto_create = shared.creates_topics();
    let refreshed = shared
        .cluster
        .retrying(
            shared.cluster.api_deadline(),
            RequestError::is_retriable,
            || shared.cluster.refresh(Topics::Named(&names), auto_create),
        )
        .await;
    let metadata = refreshed.unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot refresh metadata; assigning partitions from the cached metadata");
        shared.cluster.metadata()
    });

    let count = |topic: String| {
        let partitions = metadata.topic(&topic)?.partitions.len() as i32;
        Some((topic, partitions))
    };
    topics.into_iter().filter_map(count).collect()
}

async fn send_sync(
    shared: &ConsumerShared,
    group: &str,
    sync: Sync,
) -> Result<(ErrorCode, Vec<u8>), RequestError> {
    let coordinator = shared.cluster.group_coordinator(group).await?;
    let connection = coordinator.connection().await?;

    let assignments =
        sync.assignments
            .iter()
            .map(|(member, assignment)| SyncGroupRequestAssignment {
                member_id: member.as_str().into(),
                assignment: assignment.as_slice().into(),
            });
    let request = SyncGroupRequest {
        group_id: group.into(),
        generation_id: sync.identity.generation,
        member_id: sync.identity.member_id.as_str().into(),
        group_instance_id: shared.config.group_instance_id.as_deref().map(Into::into),
        protocol_type: Some(PROTOCOL_TYPE.into()),
        protocol_name: Some(sync.protocol.into()),
        assignments: assignments.collect(),
    };

    let response = connection.call(&request).await?;
    coordinator.answered(response.error_code);
    Ok((response.error_code, response.assignment.into_owned()))
}

async fn send_heartbeat(
    shared: &ConsumerShared,
    group: &str,
    identity: Identity,
) -> Result<ErrorCode, RequestError> {
    let coordinator = shared.cluster.group_coordinator(group).await?;
    let connection = coordinator.connection().await?;

    let request = HeartbeatRequest {
        group_id: group.into(),
        generation_id: identity.generation,
        member_id: identity.member_id.as_str().into(),
        group_instance_id: shared.config.group_instance_id.as_deref().map(Into::into),
    };
    let code = connection.call(&request).await?.error_code;
    coordinator.answered(code);
    Ok(code)
}

async fn send_leave(
    shared: &ConsumerShared,
    group: &str,
    member_id: &str,
) -> Result<(), RequestError> {
    let coordinator = shared.cluster.group_coordinator(group).await?;
    let connection = coordinator.connection().await?;

    let version = connection.version_of(ApiKey::LeaveGroup)?;
    let request = leave_request(group, member_id, version);
    coordinator.answered(connection.call(&request).await?.error_code);
    Ok(())
}

#[cfg(test)]
mod tests;
