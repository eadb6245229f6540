//! One member's life in a classic group: sans-IO.
//!
//! A member joins, is given partitions, sends heartbeats, and joins again when the group changes.
//! With eager assignors it gives up all partitions before it joins. If all its assignors are
//! cooperative, it gives up only those that the new assignment takes away, and then joins again so
//! that other members can have them (KIP-429).
//!
//! The caller carries out the [`Action`]s that [`Membership::poll`] returns, in order, and reports
//! their results.
//!
//! Invariants:
//! - At most one join, sync or coordinator look-up is in flight, at most one count of partitions,
//!   and at most one heartbeat.
//! - A partition is in `owned` from the `Assigned` that names it until after it was given up or lost.
//! - The member does not join while partitions are being given up.

use std::collections::{BTreeMap, BTreeSet};

use klamm_protocol::ErrorCode;

use super::assigned::Beat;
use crate::TopicPartition;
use crate::assignor::{Assignor, Member};
use crate::group::subscription;

/// The settings of a membership.
#[derive(Debug, Clone)]
pub(crate) struct MembershipConfig {
    pub(crate) instance_id: Option<String>,
    /// In order of preference; never empty.
    pub(crate) assignors: Vec<Assignor>,
    pub(crate) heartbeat_interval_ms: i64,
    pub(crate) retry_backoff_ms: i64,
}

/// What the caller is to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    /// Look the coordinator up and report [`Membership::coordinator_found`].
    FindCoordinator,
    /// Send JoinGroup and report [`Membership::joined`].
    Join(Join),
    /// Learn how many partitions these topics have and report [`Membership::counted`].
    CountPartitions(Vec<String>),
    /// Send SyncGroup and report [`Membership::synced`].
    Sync(Sync),
    /// Send Heartbeat and report [`Membership::heartbeat_answered`].
    Heartbeat(Identity),
    /// Send ConsumerGroupHeartbeat and report
    /// [`AssignedMembership::answered`](super::assigned::AssignedMembership::answered).
    Beat(Beat),
    /// Finish with these partitions, commit, and report [`Membership::gave_up`].
    GiveUp(Vec<TopicPartition>),
    /// Another member has these partitions already.
    Lost(Vec<TopicPartition>),
    /// These partitions are ours from now on.
    Assigned(Vec<TopicPartition>),
    /// Tell the coordinator that this member goes.
    Leave(String),
    /// The group has refused this member permanently. No action follows.
    Failed(ErrorCode),
}

/// This member's id and generation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) member_id: String,
    pub(crate) generation: i32,
}

/// The contents of a JoinGroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Join {
    pub(crate) member_id: String,
    pub(crate) protocols: Vec<(&'static str, Vec<u8>)>,
}

/// The contents of a SyncGroup; assignments by member only from the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Sync {
    pub(crate) identity: Identity,
    pub(crate) protocol: &'static str,
    pub(crate) assignments: Vec<(String, Vec<u8>)>,
}

/// The answer to a JoinGroup.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct JoinResult {
    pub(crate) code: ErrorCode,
    pub(crate) generation: i32,
    pub(crate) protocol: String,
    pub(crate) leader: String,
    pub(crate) skip_assignment: bool,
    pub(crate) member_id: String,
    /// Member id, instance id and subscription; only for the leader.
    pub(crate) members: Vec<(String, Option<String>, Vec<u8>)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Phase {
    /// Nothing is subscribed to.
    Idle,
    /// About to join.
    Unjoined,
    /// Waiting for the caller to finish with `partitions`; then joining again.
    GivingUp {
        partitions: Vec<TopicPartition>,
        is_told: bool,
    },
    Joining,
    /// As leader, waiting for the numbers of partitions.
    Assigning {
        assignor: Assignor,
        members: Vec<Member>,
        is_told: bool,
    },
    /// About to sync, or waiting for the answer.
    Syncing {
        assignor: Assignor,
        request: Option<Sync>,
    },
    Stable,
    Failed,
}

/// A member of a group.
#[derive(Debug)]
pub(crate) struct Membership {
    config: MembershipConfig,
    topics: Vec<String>,
    identity: Identity,
    owned: Vec<TopicPartition>,
    phase: Phase,
    leads: bool,
    has_coordinator: bool,
    is_finding: bool,
    /// A join or sync is in flight, even if later events have made its answer obsolete.
    is_request_sent: bool,
    /// See [`Membership::hold_join`].
    is_join_held: bool,
    is_counting: bool,
    is_heartbeat_sent: bool,
    heartbeat_due_ms: i64,
    not_before_ms: i64,
    pending: Vec<Action>,
}

const NO_GENERATION: i32 = -1;

impl Membership {
    pub(crate) fn new(config: MembershipConfig) -> Self {
        Self {
            config,
            topics: Vec::new(),
            identity: Identity {
                member_id: String::new(),
                generation: NO_GENERATION,
            },
            owned: Vec::new(),
            phase: Phase::Idle,
            leads: false,
            has_coordinator: false,
            is_finding: false,
            is_request_sent: false,
            is_join_held: false,
            is_counting: false,
            is_heartbeat_sent: false,
            heartbeat_due_ms: 0,
            not_before_ms: 0,
            pending: Vec::new(),
        }
    }

    /// Subscribes to these topics. Without any, the member leaves the group.
    pub(crate) fn subscribe(&mut self, mut topics: Vec<String>) {
        topics.sort();
        topics.dedup();
        if topics == self.topics {
            return;
        }

        self.topics = topics;
        if self.topics.is_empty() {
            self.leave();
        } else {
            self.rejoin();
        }
    }

    /// Notes that the topics' partitions have changed. The leader, which made the assignment, joins
    /// again.
    pub(crate) fn topics_changed(&mut self) {
        if self.phase == Phase::Stable && self.leads {
            self.rejoin();
        }
    }

    /// Returns the id and the generation; `None` while this is no member.
    pub(crate) fn identity(&self) -> Option<&Identity> {
        (self.identity.generation != NO_GENERATION).then_some(&self.identity)
    }

    /// Returns the member id, if the coordinator has given one. Leaving needs it.
    pub(crate) fn member_id(&self) -> Option<&str> {
        Some(self.identity.member_id.as_str()).filter(|id| !id.is_empty())
    }

    /// Returns whether the group is settled and we have our part.
    #[cfg(test)]
    pub(crate) fn is_stable(&self) -> bool {
        self.phase == Phase::Stable
    }

    /// Forgets the member id and loses all partitions, after this member was removed or has left.
    pub(crate) fn reset(&mut self) {
        self.identity = Identity {
            member_id: String::new(),
            generation: NO_GENERATION,
        };
        self.lose_everything();
        if !matches!(self.phase, Phase::Idle | Phase::Failed) {
            self.phase = Phase::Unjoined;
        }
    }

    /// Puts a join off until the application knows of lost partitions, also of those that the next poll reports.
    ///
    /// A coordinator that restarts during a rebalance gives out the same generation again. A member that joined it
    /// early would make a commit valid that the application has begun before the loss, and records would count twice.
    pub(crate) fn hold_join(&mut self, has_unreported_loss: bool) {
        self.is_join_held = has_unreported_loss
            || self
                .pending
                .iter()
                .any(|action| matches!(action, Action::Lost(_)));
    }

    /// Returns when [`Membership::poll`] has something to do even if nothing happens; `None` while
    /// it waits for a report.
    pub(crate) fn next_ms(&self) -> Option<i64> {
        let is_due = (self.phase == Phase::Unjoined && !self.is_join_held)
            || matches!(
                self.phase,
                Phase::Syncing {
                    request: Some(_),
                    ..
                }
            );
        let request = (is_due && !self.is_request_sent).then_some(self.not_before_ms);
        let find = (!self.has_coordinator && !self.is_finding && self.needs_coordinator())
            .then_some(self.not_before_ms);
        let heartbeat =
            (self.sends_heartbeats() && !self.is_heartbeat_sent).then_some(self.heartbeat_due_ms);

        let talking = if self.has_coordinator {
            request.into_iter().chain(heartbeat).min()
        } else {
            None
        };
        find.into_iter().chain(talking).min()
    }

    /// Returns the actions that are due at `now_ms`.
    pub(crate) fn poll(&mut self, now_ms: i64) -> Vec<Action> {
        let mut actions = std::mem::take(&mut self.pending);
        self.tell(&mut actions);

        if !self.needs_coordinator() || self.is_finding {
            return actions;
        }
        if !self.has_coordinator {
            if now_ms >= self.not_before_ms {
                self.is_finding = true;
                actions.push(Action::FindCoordinator);
            }
            return actions;
        }

        if self.sends_heartbeats() && !self.is_heartbeat_sent && now_ms >= self.heartbeat_due_ms {
            self.is_heartbeat_sent = true;
            actions.push(Action::Heartbeat(self.identity.clone()));
        }

        if now_ms >= self.not_before_ms {
            actions.extend(self.request());
        }
        actions
    }

    /// Adds the action that the phase asks of the caller before anything is sent, once.
    fn tell(&mut self, actions: &mut Vec<Action>) {
        match &mut self.phase {
            Phase::GivingUp {
                partitions,
                is_told: is_told @ false,
            } => {
                *is_told = true;
                actions.push(Action::GiveUp(partitions.clone()));
            }
            Phase::Assigning {
                members,
                is_told: is_told @ false,
                ..
            } if !self.is_counting => {
                *is_told = true;
                self.is_counting = true;
                actions.push(Action::CountPartitions(topics_of(members)));
            }
            _ => {}
        }
    }

    /// Returns the join or sync that is due, once the previous one is answered. A coordinator takes
    /// a second join either for another member's or as a replacement of the first, and does not say
    /// which of them an answer is for.
    fn request(&mut self) -> Option<Action> {
        if self.is_request_sent {
            return None;
        }

        let request = match &mut self.phase {
            Phase::Unjoined if !self.is_join_held => {
                self.phase = Phase::Joining;
                Some(Action::Join(self.join()))
            }
            Phase::Syncing { request, .. } => request.take().map(Action::Sync),
            _ => None,
        };
        self.is_request_sent = request.is_some();
        request
    }

    fn join(&self) -> Join {
        let subscription = |assignor: &Assignor| {
            let generation = self.identity.generation;
            let bytes =
                subscription::encode_subscription(*assignor, &self.topics, &self.owned, generation);
            // Topic names that fit into metadata fit into a subscription.
            bytes.ok().map(|bytes| (assignor.name(), bytes))
        };

        Join {
            member_id: self.identity.member_id.clone(),
            protocols: self
                .config
                .assignors
                .iter()
                .filter_map(subscription)
                .collect(),
        }
    }

    fn needs_coordinator(&self) -> bool {
        !matches!(self.phase, Phase::Idle | Phase::Failed)
    }

    /// While partitions are being given up the session must be kept alive too.
    fn sends_heartbeats(&self) -> bool {
        let is_member = self.identity.generation != NO_GENERATION;
        is_member && matches!(self.phase, Phase::Stable | Phase::GivingUp { .. })
    }

    fn is_cooperative(&self) -> bool {
        self.config
            .assignors
            .iter()
            .all(|assignor| assignor.is_cooperative())
    }

    /// Joins again, after giving up what may not be kept through a rebalance.
    fn rejoin(&mut self) {
        // `gave_up` leads to a join, and needs this phase to take the partitions out of `owned`.
        if matches!(self.phase, Phase::GivingUp { .. }) {
            return;
        }

        if self.is_cooperative() || self.owned.is_empty() {
            self.phase = Phase::Unjoined;
        } else {
            self.phase = Phase::GivingUp {
                partitions: self.owned.clone(),
                is_told: false,
            };
        }
    }

    /// Leaves the group. A static member does not tell the coordinator, since it is expected back.
    fn leave(&mut self) {
        let is_static = self.config.instance_id.is_some();
        let member_id = std::mem::take(&mut self.identity.member_id);
        self.reset();
        self.phase = Phase::Idle;
        if !member_id.is_empty() && !is_static {
            self.pending.push(Action::Leave(member_id));
        }
    }

    fn lose_everything(&mut self) {
        let lost = std::mem::take(&mut self.owned);
        if !lost.is_empty() {
            self.pending.push(Action::Lost(lost));
        }
    }

    fn back_off(&mut self, now_ms: i64) {
        self.not_before_ms = now_ms + self.config.retry_backoff_ms;
    }

    /// The coordinator was looked up, or not found.
    pub(crate) fn coordinator_found(&mut self, found: bool, now_ms: i64) {
        self.is_finding = false;
        self.has_coordinator = found;
        if !found {
            self.back_off(now_ms);
        }
    }

    /// A request to the coordinator got no answer. `is_heartbeat` says which one.
    pub(crate) fn unanswered(&mut self, is_heartbeat: bool, now_ms: i64) {
        self.has_coordinator = false;
        self.back_off(now_ms);
        if is_heartbeat {
            self.is_heartbeat_sent = false;
            return;
        }

        self.is_request_sent = false;
        if matches!(self.phase, Phase::Joining | Phase::Syncing { .. }) {
            self.rejoin();
        }
    }

    /// JoinGroup was answered.
    pub(crate) fn joined(&mut self, answer: JoinResult, now_ms: i64) {
        self.is_request_sent = false;
        if self.phase != Phase::Joining {
            return self.joined_too_late(answer);
        }
        if answer.code == ErrorCode::MEMBER_ID_REQUIRED {
            self.identity.member_id = answer.member_id;
            self.phase = Phase::Unjoined;
            return;
        }
        if answer.code.is_error() {
            return self.refused(answer.code, now_ms);
        }

        let Some(assignor) = self
            .config
            .assignors
            .iter()
            .find(|assignor| assignor.name() == answer.protocol)
            .copied()
        else {
            return self.fail(ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
        };

        self.identity = Identity {
            member_id: answer.member_id,
            generation: answer.generation,
        };
        self.leads = answer.leader == self.identity.member_id;
        let members: Vec<Member> = answer.members.into_iter().map(member).collect();
        if answer.skip_assignment && self.leads && !self.is_counting {
            // A returning leader finds the assignment made, and watches the topics from now on
            // (KIP-814). The caller compares later metadata with these counts, and reports `topics_changed`.
            self.is_counting = true;
            self.pending
                .push(Action::CountPartitions(topics_of(&members)));
        }

        self.phase = if self.leads && !answer.skip_assignment {
            Phase::Assigning {
                assignor,
                members,
                is_told: false,
            }
        } else {
            self.syncing(assignor, Vec::new())
        };
    }

    /// Handles the answer to a join whose subscription has changed since. Only its member id is
    /// still of use.
    fn joined_too_late(&mut self, answer: JoinResult) {
        let is_named = !answer.code.is_error() || answer.code == ErrorCode::MEMBER_ID_REQUIRED;
        match self.phase {
            Phase::Unjoined if is_named => self.identity.member_id = answer.member_id,
            Phase::Idle if is_named && self.config.instance_id.is_none() => {
                self.pending.push(Action::Leave(answer.member_id));
            }
            _ => {}
        }
    }

    fn syncing(&self, assignor: Assignor, assignments: Vec<(String, Vec<u8>)>) -> Phase {
        let identity = self.identity.clone();
        Phase::Syncing {
            assignor,
            request: Some(Sync {
                identity,
                protocol: assignor.name(),
                assignments,
            }),
        }
    }

    /// Takes the partition counts that were asked for. Topics that do not exist are left out.
    pub(crate) fn counted(&mut self, partition_counts: &BTreeMap<String, i32>) {
        self.is_counting = false;
        // Counts that were asked for before this assignment began may be of other topics.
        let Phase::Assigning {
            assignor,
            members,
            is_told: true,
        } = &self.phase
        else {
            return;
        };

        let assignment = assignor.assign(members, partition_counts);
        let encoded = assignment.into_iter().filter_map(|(member, partitions)| {
            Some((member, subscription::encode_assignment(&partitions).ok()?))
        });
        self.phase = self.syncing(*assignor, encoded.collect());
    }

    /// SyncGroup was answered.
    pub(crate) fn synced(&mut self, code: ErrorCode, assignment: &[u8], now_ms: i64) {
        self.is_request_sent = false;
        // The answer is obsolete if the member has left or begun another join since it sent the request.
        if !matches!(self.phase, Phase::Syncing { request: None, .. }) {
            return;
        }
        if code.is_error() {
            return self.refused(code, now_ms);
        }
        let Ok(assigned) = subscription::decode_assignment(assignment) else {
            return self.fail(ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
        };

        self.heartbeat_due_ms = now_ms + self.config.heartbeat_interval_ms;
        let added: Vec<_> = assigned
            .iter()
            .filter(|partition| !self.owned.contains(partition))
            .cloned()
            .collect();
        let taken: Vec<_> = self
            .owned
            .iter()
            .filter(|partition| !assigned.contains(partition))
            .cloned()
            .collect();

        // The partitions that are taken away stay in `owned` until `gave_up`.
        self.owned.extend(added.iter().cloned());
        self.pending.push(Action::Assigned(added));
        // Partitions are only taken away here under cooperative assignors. Giving them up leads to
        // the next join.
        self.phase = if taken.is_empty() {
            Phase::Stable
        } else {
            Phase::GivingUp {
                partitions: taken,
                is_told: false,
            }
        };
    }

    /// Notes that the caller has finished with the partitions that it was to give up.
    pub(crate) fn gave_up(&mut self) {
        if let Phase::GivingUp { partitions, .. } = &self.phase {
            self.owned
                .retain(|partition| !partitions.contains(partition));
            self.phase = Phase::Unjoined;
        }
    }

    /// Heartbeat was answered. A commit's refusal of the same kinds is reported here too.
    pub(crate) fn heartbeat_answered(&mut self, code: ErrorCode, now_ms: i64) {
        self.is_heartbeat_sent = false;
        self.heartbeat_due_ms = now_ms + self.config.heartbeat_interval_ms;
        self.group_said(code, now_ms);
    }

    /// Reacts to an error of a heartbeat or a commit that concerns the membership.
    pub(crate) fn group_said(&mut self, code: ErrorCode, now_ms: i64) {
        if code.is_error() && self.sends_heartbeats() {
            self.refused(code, now_ms);
        }
    }

    fn refused(&mut self, code: ErrorCode, now_ms: i64) {
        match code {
            ErrorCode::REBALANCE_IN_PROGRESS => self.rejoin(),
            ErrorCode::UNKNOWN_MEMBER_ID => self.reset(),
            ErrorCode::ILLEGAL_GENERATION => {
                self.identity.generation = NO_GENERATION;
                self.lose_everything();
                self.phase = Phase::Unjoined;
            }
            ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_NOT_AVAILABLE => {
                self.has_coordinator = false;
                self.retry(now_ms);
            }
            code if code.is_retriable() => self.retry(now_ms),
            code => self.fail(code),
        }
    }

    /// Joins again after a backoff. A member that sends heartbeats just waits for the next one.
    fn retry(&mut self, now_ms: i64) {
        self.back_off(now_ms);
        if !self.sends_heartbeats() {
            self.rejoin();
        }
    }

    /// Gives up the membership, and tells the application why.
    pub(crate) fn fail(&mut self, code: ErrorCode) {
        self.lose_everything();
        self.identity.generation = NO_GENERATION;
        self.phase = Phase::Failed;
        self.pending.push(Action::Failed(code));
    }

    /// `group.instance.id`.
    pub(crate) fn instance_id(&self) -> Option<&str> {
        self.config.instance_id.as_deref()
    }
}

/// Returns all topics that the members subscribe to.
fn topics_of(members: &[Member]) -> Vec<String> {
    let topics: BTreeSet<_> = members
        .iter()
        .flat_map(|member| &member.topics)
        .cloned()
        .collect();
    topics.into_iter().collect()
}

/// Returns a member as its subscription describes it. A subscription that cannot be read names no
/// topics.
fn member((id, instance_id, subscription): (String, Option<String>, Vec<u8>)) -> Member {
    let read = subscription::decode_subscription(&subscription).unwrap_or_default();
    Member {
        id,
        instance_id,
        ..read
    }
}

#[cfg(test)]
mod tests;
