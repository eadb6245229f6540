//! One member's life in a group whose coordinator assigns (KIP-848): sans-IO.
//!
//! There is one request, the heartbeat. It tells the subscription and the partitions that the member has; its
//! answer tells the member's epoch and, when they have changed, the partitions it should have. Revoked
//! partitions are given up first. Once a heartbeat confirms that, the coordinator assigns the partitions that
//! other members have released.
//!
//! The caller carries out the [`Action`]s that [`AssignedMembership::poll`] returns, in order, and
//! reports their results.
//!
//! Invariants:
//! - At most one heartbeat and one look-up of the coordinator are in flight.
//! - A partition is in `owned` from the `Assigned` that names it until after it was given up or lost.
//! - Nothing new is taken over while partitions are being given up.

use klamm_protocol::ErrorCode;

use super::membership::{Action, Identity};
use crate::TopicPartition;

/// The epoch of a member that is about to join.
const JOINING_EPOCH: i32 = 0;

/// The contents of a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Beat {
    /// Without a member id, the coordinator makes one.
    pub(crate) identity: Identity,
    /// The subscription, if the coordinator does not know it yet.
    pub(crate) topics: Option<Vec<String>>,
    /// The member's partitions, if they have changed.
    pub(crate) owned: Option<Vec<TopicPartition>>,
}

/// The answer to a heartbeat.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Beaten {
    pub(crate) code: ErrorCode,
    pub(crate) member_id: Option<String>,
    pub(crate) epoch: i32,
    pub(crate) interval_ms: i64,
    /// The partitions that the member should have, if they have changed.
    pub(crate) assigned: Option<Vec<TopicPartition>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Nothing is subscribed to.
    Idle,
    /// In the group, or on the way there.
    Member,
    Failed,
}

/// A member of a group.
#[derive(Debug)]
pub(crate) struct AssignedMembership {
    instance_id: Option<String>,
    retry_backoff_ms: i64,
    topics: Vec<String>,
    identity: Identity,
    phase: Phase,
    owned: Vec<TopicPartition>,
    /// The coordinator's latest assignment, until it is carried out.
    target: Option<Vec<TopicPartition>>,
    giving_up: Vec<TopicPartition>,
    /// Whether the coordinator has been told the present `topics`.
    knows_topics: bool,
    /// Whether the coordinator has been told the present `owned`.
    knows_owned: bool,
    has_coordinator: bool,
    is_finding: bool,
    is_sent: bool,
    due_ms: i64,
    pending: Vec<Action>,
}

impl AssignedMembership {
    pub(crate) fn new(instance_id: Option<String>, retry_backoff_ms: i64) -> Self {
        Self {
            instance_id,
            retry_backoff_ms,
            topics: Vec::new(),
            identity: Identity {
                member_id: String::new(),
                generation: JOINING_EPOCH,
            },
            phase: Phase::Idle,
            owned: Vec::new(),
            target: None,
            giving_up: Vec::new(),
            knows_topics: false,
            knows_owned: false,
            has_coordinator: false,
            is_finding: false,
            is_sent: false,
            due_ms: 0,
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
        self.knows_topics = false;
        self.due_ms = 0;
        if self.topics.is_empty() {
            self.leave();
        } else {
            self.phase = Phase::Member;
        }
    }

    fn leave(&mut self) {
        let member_id = self.identity.member_id.clone();
        let is_in_group = self.identity().is_some();
        self.start_over();
        self.phase = Phase::Idle;
        if is_in_group {
            self.pending.push(Action::Leave(member_id));
        }
    }

    /// Returns the member id and epoch; `None` while this is no member.
    pub(crate) fn identity(&self) -> Option<&Identity> {
        (self.identity.generation > JOINING_EPOCH).then_some(&self.identity)
    }

    /// `group.instance.id`.
    pub(crate) fn instance_id(&self) -> Option<&str> {
        self.instance_id.as_deref()
    }

    /// Returns when [`AssignedMembership::poll`] has something to do even if nothing happens.
    pub(crate) fn next_ms(&self) -> Option<i64> {
        let is_waiting = self.is_sent || self.is_finding || self.phase != Phase::Member;
        (!is_waiting).then_some(self.due_ms)
    }

    /// Returns the actions that are due at `now_ms`.
    pub(crate) fn poll(&mut self, now_ms: i64) -> Vec<Action> {
        let mut actions = std::mem::take(&mut self.pending);
        if self.next_ms().is_none_or(|due_ms| now_ms < due_ms) {
            return actions;
        }

        if self.has_coordinator {
            self.is_sent = true;
            actions.push(Action::Beat(self.beat()));
        } else {
            self.is_finding = true;
            actions.push(Action::FindCoordinator);
        }
        actions
    }

    fn beat(&mut self) -> Beat {
        let tells_topics = !std::mem::replace(&mut self.knows_topics, true);
        let tells_owned = !std::mem::replace(&mut self.knows_owned, true);
        Beat {
            identity: self.identity.clone(),
            topics: tells_topics.then(|| self.topics.clone()),
            owned: tells_owned.then(|| self.owned.clone()),
        }
    }

    /// The coordinator was looked up, or not found.
    pub(crate) fn coordinator_found(&mut self, found: bool, now_ms: i64) {
        self.is_finding = false;
        self.has_coordinator = found;
        self.due_ms = if found {
            now_ms
        } else {
            now_ms + self.retry_backoff_ms
        };
    }

    /// A heartbeat got no answer. The coordinator may have heard it or not, so the next one says everything.
    pub(crate) fn unanswered(&mut self, now_ms: i64) {
        self.is_sent = false;
        self.has_coordinator = false;
        self.retry(now_ms);
    }

    fn retry(&mut self, now_ms: i64) {
        self.knows_topics = false;
        self.knows_owned = false;
        self.due_ms = now_ms + self.retry_backoff_ms;
    }

    /// A heartbeat was answered.
    pub(crate) fn answered(&mut self, answer: Beaten, now_ms: i64) {
        self.is_sent = false;
        if self.phase != Phase::Member {
            // The application has unsubscribed meanwhile, so a member that was just admitted leaves
            // again.
            if !answer.code.is_error()
                && let Some(member_id) = answer.member_id
            {
                self.pending.push(Action::Leave(member_id));
            }
            return;
        }

        // The id is kept even with an error, so that a retry does not join as a second member.
        if let Some(member_id) = answer.member_id {
            self.identity.member_id = member_id;
        }
        if answer.code.is_error() {
            return self.refused(answer.code, now_ms);
        }

        self.identity.generation = answer.epoch;
        // A change that came while this heartbeat was in flight is told at once.
        let has_news = !self.knows_topics || !self.knows_owned;
        self.due_ms = if has_news {
            now_ms
        } else {
            now_ms + answer.interval_ms
        };
        if answer.assigned.is_some() {
            self.target = answer.assigned;
        }
        self.reconcile();
    }

    /// Gives up the partitions that the target lacks. When that is done, takes over the new ones.
    fn reconcile(&mut self) {
        // `gave_up` calls this again, with the target that is then the latest.
        if !self.giving_up.is_empty() {
            return;
        }
        let Some(target) = self.target.take() else {
            return;
        };

        self.giving_up = self
            .owned
            .iter()
            .filter(|partition| !target.contains(partition))
            .cloned()
            .collect();
        if !self.giving_up.is_empty() {
            self.pending.push(Action::GiveUp(self.giving_up.clone()));
            self.target = Some(target);
            return;
        }

        let added: Vec<_> = target
            .iter()
            .filter(|partition| !self.owned.contains(partition))
            .cloned()
            .collect();
        self.owned = target;
        if !added.is_empty() {
            self.pending.push(Action::Assigned(added));
        }

        // The coordinator is told at once, since other members may be waiting for the partitions.
        self.knows_owned = false;
        self.due_ms = 0;
    }

    /// Notes that the caller has finished with the partitions that it was to give up.
    pub(crate) fn gave_up(&mut self) {
        let given_up = std::mem::take(&mut self.giving_up);
        if !given_up.is_empty() {
            self.owned.retain(|partition| !given_up.contains(partition));
            self.reconcile();
        }
    }

    /// Reacts to an error of a commit that concerns the membership.
    pub(crate) fn group_said(&mut self, code: ErrorCode, now_ms: i64) {
        if matches!(
            code,
            ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_MEMBER_EPOCH
        ) {
            self.refused(code, now_ms);
        }
    }

    fn refused(&mut self, code: ErrorCode, now_ms: i64) {
        match code {
            // The group has removed this member, which joins again as a new one.
            ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_MEMBER_EPOCH => {
                self.start_over();
                self.due_ms = now_ms;
            }
            // The group was deleted after this member's session had expired.
            ErrorCode::GROUP_ID_NOT_FOUND if self.identity().is_some() => {
                self.start_over();
                self.due_ms = now_ms;
            }
            ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_NOT_AVAILABLE => {
                self.has_coordinator = false;
                self.retry(now_ms);
            }
            // The former member with this instance id has not timed out yet.
            ErrorCode::UNRELEASED_INSTANCE_ID => self.retry(now_ms),
            code if code.is_retriable() => self.retry(now_ms),
            code => self.fail(code),
        }
    }

    /// Gives up the membership, and tells the application why.
    pub(crate) fn fail(&mut self, code: ErrorCode) {
        self.start_over();
        self.phase = Phase::Failed;
        self.pending.push(Action::Failed(code));
    }

    fn start_over(&mut self) {
        self.identity.generation = JOINING_EPOCH;
        self.knows_topics = false;
        self.knows_owned = false;
        self.target = None;
        self.giving_up.clear();
        let lost = std::mem::take(&mut self.owned);
        if !lost.is_empty() {
            self.pending.push(Action::Lost(lost));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partitions(indexes: &[i32]) -> Vec<TopicPartition> {
        indexes
            .iter()
            .map(|index| TopicPartition::new("t", *index))
            .collect()
    }

    fn answer(epoch: i32, assigned: Option<&[i32]>) -> Beaten {
        let member_id = Some("m".to_owned());
        let assigned = assigned.map(partitions);
        Beaten {
            epoch,
            member_id,
            interval_ms: 1_000,
            assigned,
            ..Beaten::default()
        }
    }

    fn beat(epoch: i32, topics: Option<&str>, owned: Option<&[i32]>) -> Action {
        let member_id = if epoch == JOINING_EPOCH { "" } else { "m" };
        Action::Beat(Beat {
            identity: Identity {
                member_id: member_id.to_owned(),
                generation: epoch,
            },
            topics: topics.map(|topic| vec![topic.to_owned()]),
            owned: owned.map(partitions),
        })
    }

    /// A member that has joined at time 0 and has partitions 0 and 1.
    fn joined() -> AssignedMembership {
        let mut member = AssignedMembership::new(None, 100);
        member.subscribe(vec!["t".to_owned()]);
        assert_eq!(member.poll(0), [Action::FindCoordinator]);
        member.coordinator_found(true, 0);
        assert_eq!(member.poll(0), [beat(0, Some("t"), Some(&[]))]);
        member.answered(answer(1, Some(&[0, 1])), 0);
        assert_eq!(
            member.poll(0),
            [
                Action::Assigned(partitions(&[0, 1])),
                beat(1, None, Some(&[0, 1]))
            ]
        );
        member.answered(answer(1, None), 0);
        member
    }

    #[test]
    fn what_is_too_much_is_given_up_before_anything_new_comes() {
        let mut member = joined();
        assert_eq!(
            (member.next_ms(), member.poll(999)),
            (Some(1_000), Vec::new())
        );
        assert_eq!(member.poll(1_000), [beat(1, None, None)]);
        member.answered(answer(1, Some(&[0])), 1_000);
        assert_eq!(member.poll(1_000), [Action::GiveUp(partitions(&[1]))]);
        // The session has to be kept while the application finishes.
        assert_eq!(member.poll(2_000), [beat(1, None, None)]);
        member.gave_up();
        member.answered(answer(1, None), 2_000);
        assert_eq!(member.poll(2_000), [beat(1, None, Some(&[0]))]);
        member.answered(answer(2, Some(&[0, 2])), 2_000);
        assert_eq!(
            member.poll(2_000),
            [
                Action::Assigned(partitions(&[2])),
                beat(2, None, Some(&[0, 2]))
            ]
        );
    }

    #[test]
    fn a_member_that_is_fenced_has_lost_everything_and_joins_again() {
        let mut member = joined();
        assert_eq!(member.poll(1_000), [beat(1, None, None)]);
        member.answered(
            Beaten {
                code: ErrorCode::FENCED_MEMBER_EPOCH,
                ..Beaten::default()
            },
            1_000,
        );
        let rejoin = Beat {
            identity: Identity {
                member_id: "m".to_owned(),
                generation: JOINING_EPOCH,
            },
            topics: Some(vec!["t".to_owned()]),
            owned: Some(Vec::new()),
        };
        assert_eq!(
            member.poll(1_000),
            [Action::Lost(partitions(&[0, 1])), Action::Beat(rejoin)]
        );
    }

    #[test]
    fn who_wants_no_topics_any_more_leaves() {
        let mut member = joined();
        member.subscribe(Vec::new());
        let expected = [
            Action::Lost(partitions(&[0, 1])),
            Action::Leave("m".to_owned()),
        ];
        assert_eq!(member.poll(1_000), expected);
        assert_eq!(member.next_ms(), None);
    }
}
