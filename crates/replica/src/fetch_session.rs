//! Incremental fetch sessions (KIP-227).
//!
//! A client that fetches thousands of partitions names them once. Its session keeps them, in the order in
//! which they are to be served; later requests carry changes only, and answers carry only partitions with
//! something new. A partition that yielded records goes to the end of the order, so that none starves.
//!
//! The caller may park idle partitions. They stay in the session, but plans leave them out until the caller
//! unparks them or a request names them.
//!
//! Sessions share no state, so each can have its own lock. [`SessionSlots`](crate::SessionSlots)
//! decides which ones a broker keeps.

use std::collections::HashMap;
use std::sync::Arc;

use foldhash::fast::RandomState;
use klamm_protocol::{ErrorCode, Uuid};

/// The session id of requests and answers without a session.
const NO_SESSION: i32 = 0;
/// The epoch of a request that asks for a new session.
const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that closes its session, or never had one.
const FINAL_EPOCH: i32 = -1;
/// No topic has a longer name, and no session of a consumer keeps one.
const NAME_BYTES_MAX: usize = 249;

/// How a request names a topic: by id from version 13 on, before that by name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TopicKey {
    /// By id.
    Id(Uuid),
    /// By name.
    Name(Arc<str>),
}

/// A partition as requests name it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionKey {
    /// The topic.
    pub topic: TopicKey,
    /// The partition's index.
    pub partition: i32,
}

/// A fetch request's parameters for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchParams {
    /// The first offset wanted.
    pub fetch_offset: i64,
    /// The most bytes wanted.
    pub max_bytes: i32,
    /// The leader epoch that the client knows, −1 if none.
    pub current_leader_epoch: i32,
    /// The epoch of the last record that a follower has, −1 if none.
    pub last_fetched_epoch: i32,
    /// A follower's log start offset, −1 for consumers.
    pub log_start_offset: i64,
    /// The high watermark that a follower knows (KIP-1166); `i64::MAX` where the request does not say.
    pub high_watermark: i64,
}

/// A partition in a session: what is wanted of it and what was last answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CachedPartition {
    /// The partition's fetch parameters.
    pub wanted: FetchParams,
    answered_high_watermark: i64,
    answered_log_start_offset: i64,
}

/// The session part of a Fetch request.
pub struct SessionRequest {
    /// The session id, 0 for none.
    pub session_id: i32,
    /// The session epoch.
    pub session_epoch: i32,
    /// True when the requester is a follower: its sessions are evicted last.
    pub privileged: bool,
    /// True when topics are named by id.
    pub by_id: bool,
    /// The partitions named, in the request's order.
    pub partitions: Vec<(PartitionKey, FetchParams)>,
    /// The partitions that leave the session.
    pub forgotten: Vec<PartitionKey>,
}

impl SessionRequest {
    /// Whether it continues a session, and names only what has changed.
    pub fn is_incremental(&self) -> bool {
        !matches!(self.session_epoch, INITIAL_EPOCH | FINAL_EPOCH)
    }

    /// Whether it asks for a new session, and is within the limits of one. A consumer's session
    /// has at most `partitions_max` partitions.
    pub fn may_open_session(&self, partitions_max: usize) -> bool {
        self.session_epoch == INITIAL_EPOCH
            && !self.partitions.is_empty()
            && self.is_within_limits(self.partitions.len(), partitions_max)
    }

    fn is_within_limits(&self, session_len: usize, partitions_max: usize) -> bool {
        let has_long_name = |(key, _): &(PartitionKey, FetchParams)| match &key.topic {
            TopicKey::Name(name) => name.len() > NAME_BYTES_MAX,
            TopicKey::Id(_) => false,
        };
        self.privileged
            || (session_len <= partitions_max && !self.partitions.iter().any(has_long_name))
    }
}

/// The parts of a partition's answer that decide whether it must be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionAnswer {
    /// The high watermark answered.
    pub high_watermark: i64,
    /// The log start offset answered.
    pub log_start_offset: i64,
    /// True when the answer holds records.
    pub has_records: bool,
    /// True when the answer holds an error, a diverging epoch or a preferred replica: it must be sent.
    pub must_send: bool,
    /// True when the answer is an error: what was answered before no longer counts.
    pub is_error: bool,
}

impl PartitionAnswer {
    /// Whether the requester has all committed records, and the answer asks nothing of it.
    pub fn is_idle(&self, wanted: &FetchParams) -> bool {
        self.high_watermark == wanted.fetch_offset
            && !(self.has_records || self.must_send || self.is_error)
    }
}

/// How a request is to be served.
#[derive(Debug, Clone, PartialEq)]
pub struct FetchPlan {
    kind: PlanKind,
    session_len: usize,
    /// The partitions to serve, in order.
    pub partitions: Vec<(PartitionKey, FetchParams)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PlanKind {
    Sessionless,
    Full { session_id: i32 },
    Incremental { session_id: i32 },
}

impl FetchPlan {
    /// Plans a request that lists all its partitions. `session_id` is the session that it has opened.
    pub fn full(request: SessionRequest, session_id: Option<i32>) -> Self {
        Self {
            kind: session_id.map_or(PlanKind::Sessionless, |session_id| PlanKind::Full {
                session_id,
            }),
            session_len: request.partitions.len(),
            partitions: request.partitions,
        }
    }

    /// The session id that the answer carries.
    pub fn session_id(&self) -> i32 {
        match self.kind {
            PlanKind::Sessionless => NO_SESSION,
            PlanKind::Full { session_id } | PlanKind::Incremental { session_id } => session_id,
        }
    }

    /// How many partitions the client reads, parked ones too.
    pub fn session_len(&self) -> usize {
        self.session_len
    }
}

/// The partitions that one client fetches.
pub struct FetchSession {
    by_id: bool,
    /// The epoch that the next request must carry.
    next_epoch: i32,
    /// All partitions, in no order.
    members: Vec<Member>,
    /// Each partition's index in `members`.
    indexes: HashMap<PartitionKey, usize, RandomState>,
    /// The indexes of the members that are not parked, in the order of service. One that leaves its position leaves
    /// `None` there until the next plan.
    order: Vec<Option<usize>>,
}

/// A partition of a session.
struct Member {
    key: PartitionKey,
    cached: CachedPartition,
    /// Its position in the order of service; `None` while it is parked.
    position: Option<usize>,
}

impl FetchSession {
    /// Opens a session with the partitions of a full request.
    pub fn new(request: &SessionRequest) -> Self {
        let mut session = Self {
            by_id: request.by_id,
            next_epoch: next_epoch(INITIAL_EPOCH),
            members: Vec::new(),
            indexes: HashMap::default(),
            order: Vec::new(),
        };
        for (key, wanted) in &request.partitions {
            session.upsert(key.clone(), *wanted);
        }
        session
    }

    /// Returns the number of partitions, including parked ones. A session without any has ended.
    pub fn partition_count(&self) -> usize {
        self.members.len()
    }

    /// Applies an incremental request, and decides what it fetches.
    ///
    /// # Errors
    /// The response's top-level error. `INVALID_FETCH_SESSION_EPOCH` and
    /// `FETCH_SESSION_TOPIC_ID_ERROR` change nothing. `FETCH_SESSION_ID_NOT_FOUND` means that a
    /// consumer's session has outgrown its limits, and the caller must close it.
    pub fn begin(
        &mut self,
        request: SessionRequest,
        partitions_max: usize,
    ) -> Result<FetchPlan, ErrorCode> {
        if self.next_epoch != request.session_epoch {
            return Err(ErrorCode::INVALID_FETCH_SESSION_EPOCH);
        }
        if self.by_id != request.by_id {
            return Err(ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR);
        }

        self.next_epoch = next_epoch(self.next_epoch);
        for key in &request.forgotten {
            self.remove(key);
        }

        let added = request
            .partitions
            .iter()
            .filter(|(key, _)| !request.privileged && !self.indexes.contains_key(key))
            .count();
        if added > 0 && !request.is_within_limits(self.members.len() + added, partitions_max) {
            return Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
        }
        for (key, wanted) in request.partitions {
            self.upsert(key, wanted);
        }

        let kind = if self.members.is_empty() {
            PlanKind::Sessionless
        } else {
            PlanKind::Incremental {
                session_id: request.session_id,
            }
        };
        Ok(FetchPlan {
            kind,
            session_len: self.members.len(),
            partitions: self.plan(),
        })
    }

    /// Records the answers. Returns, for each partition of the plan in its order, whether its
    /// answer must be sent.
    pub fn finish(&mut self, plan: &FetchPlan, answers: &[PartitionAnswer]) -> Vec<bool> {
        let is_full = !matches!(plan.kind, PlanKind::Incremental { .. });
        plan.partitions
            .iter()
            .zip(answers)
            .map(|((key, _), answer)| self.note(key, answer) || is_full)
            .collect()
    }

    /// Changes what is wanted of a partition that is in the session, without a new plan.
    pub fn set_wanted(&mut self, key: &PartitionKey, wanted: FetchParams) {
        if let Some(&index) = self.indexes.get(key) {
            self.members[index].cached.wanted = wanted;
        }
    }

    /// Leaves a partition out of the plans, unless a later request has changed it.
    pub fn park(&mut self, key: &PartitionKey, wanted: &FetchParams) {
        if let Some(&index) = self.indexes.get(key)
            && self.members[index].cached.wanted == *wanted
        {
            self.leave_order(index);
        }
    }

    /// Includes a partition in the plans again. `None` if it was not parked.
    pub fn unpark(&mut self, key: &PartitionKey) -> Option<FetchParams> {
        let index = *self.indexes.get(key)?;
        if self.members[index].position.is_some() {
            return None;
        }

        self.move_to_end(index);
        Some(self.members[index].cached.wanted)
    }

    /// Closes the gaps in the order of service, and returns its partitions.
    fn plan(&mut self) -> Vec<(PartitionKey, FetchParams)> {
        self.order.retain(Option::is_some);

        // Most waits end with one parked partition that joins the plan.
        let mut planned = Vec::with_capacity(self.order.len() + 1);
        for (position, &index) in self.order.iter().flatten().enumerate() {
            let member = &mut self.members[index];
            member.position = Some(position);
            planned.push((member.key.clone(), member.cached.wanted));
        }
        planned
    }

    fn remove(&mut self, key: &PartitionKey) {
        let Some(index) = self.indexes.remove(key) else {
            return;
        };
        self.leave_order(index);

        // The last member takes the free index.
        self.members.swap_remove(index);
        if let Some(moved) = self.members.get(index) {
            self.indexes.insert(moved.key.clone(), index);
            if let Some(position) = moved.position {
                self.order[position] = Some(index);
            }
        }
    }

    fn upsert(&mut self, key: PartitionKey, wanted: FetchParams) {
        if let Some(&index) = self.indexes.get(&key) {
            self.members[index].cached.wanted = wanted;
            if self.members[index].position.is_none() {
                self.move_to_end(index);
            }
            return;
        }

        let cached = CachedPartition {
            wanted,
            answered_high_watermark: -1,
            answered_log_start_offset: -1,
        };
        let index = self.members.len();
        self.indexes.insert(key.clone(), index);
        self.members.push(Member {
            key,
            cached,
            position: None,
        });
        self.move_to_end(index);
    }

    /// Records a partition's answer. Returns true if the answer says something new.
    fn note(&mut self, key: &PartitionKey, answer: &PartitionAnswer) -> bool {
        let Some(&index) = self.indexes.get(key) else {
            return true;
        };
        if self.members[index].position.is_none() {
            return true;
        }

        let cached = &mut self.members[index].cached;
        let changed = cached.answered_high_watermark != answer.high_watermark
            || cached.answered_log_start_offset != answer.log_start_offset;
        cached.answered_high_watermark = if answer.is_error {
            -1
        } else {
            answer.high_watermark
        };
        cached.answered_log_start_offset = answer.log_start_offset;

        if answer.has_records {
            self.move_to_end(index);
        }
        changed || answer.has_records || answer.must_send || answer.is_error
    }

    /// Has a member served last, also one that was parked.
    fn move_to_end(&mut self, index: usize) {
        self.leave_order(index);
        self.members[index].position = Some(self.order.len());
        self.order.push(Some(index));
    }

    fn leave_order(&mut self, index: usize) {
        if let Some(position) = self.members[index].position.take() {
            self.order[position] = None;
        }
    }
}

/// Epochs count up from 1 and wrap around to 1.
fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(partition: i32) -> PartitionKey {
        PartitionKey {
            topic: TopicKey::Id(Uuid([7; 16])),
            partition,
        }
    }

    fn wanted(fetch_offset: i64) -> FetchParams {
        FetchParams {
            fetch_offset,
            max_bytes: 1000,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            log_start_offset: -1,
            high_watermark: i64::MAX,
        }
    }

    fn request(session_id: i32, session_epoch: i32, partitions: &[(i32, i64)]) -> SessionRequest {
        let partitions = partitions
            .iter()
            .map(|&(index, offset)| (key(index), wanted(offset)))
            .collect();
        SessionRequest {
            session_id,
            session_epoch,
            privileged: false,
            by_id: true,
            partitions,
            forgotten: vec![],
        }
    }

    fn open(partitions: &[(i32, i64)]) -> (FetchSession, FetchPlan) {
        let request = request(0, 0, partitions);
        (
            FetchSession::new(&request),
            FetchPlan::full(request, Some(77)),
        )
    }

    #[test]
    fn the_session_of_a_consumer_is_no_larger_than_its_bound() {
        let three = [(0, 0), (1, 0), (2, 0)];
        assert!(!request(0, 0, &three).may_open_session(2));
        assert!(request(0, 0, &three[..2]).may_open_session(2));

        let (mut session, _) = open(&three[..2]);
        assert!(session.begin(request(77, 1, &three[..2]), 2).is_ok());
        assert_eq!(
            session.begin(request(77, 2, &three[2..]), 2),
            Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND)
        );
        let follower = SessionRequest {
            privileged: true,
            ..request(0, 0, &three)
        };
        assert!(follower.may_open_session(2));
    }

    fn answer(high_watermark: i64, has_records: bool) -> PartitionAnswer {
        PartitionAnswer {
            high_watermark,
            log_start_offset: 0,
            has_records,
            must_send: false,
            is_error: false,
        }
    }

    fn order(plan: &FetchPlan) -> Vec<(i32, i64)> {
        plan.partitions
            .iter()
            .map(|(key, wanted)| (key.partition, wanted.fetch_offset))
            .collect()
    }

    #[test]
    fn a_final_or_empty_request_opens_no_session() {
        assert!(!request(0, -1, &[(0, 5)]).may_open_session(10));
        assert!(!request(0, 0, &[]).may_open_session(10));
        let plan = FetchPlan::full(request(0, -1, &[(0, 5)]), None);
        assert_eq!((plan.session_id(), order(&plan)), (0, vec![(0, 5)]));
    }

    #[test]
    fn parked_partitions_return_when_they_are_unparked_or_named() {
        let (mut session, full) = open(&[(0, 1), (1, 1), (2, 1)]);
        session.finish(&full, &[answer(1, false); 3]);
        for (key, wanted) in &full.partitions {
            session.park(key, wanted);
        }
        let idle = session.begin(request(77, 1, &[]), 10).unwrap();
        assert_eq!((idle.session_id(), order(&idle)), (77, vec![]));

        assert_eq!(
            [2, 2, 3].map(|index| session.unpark(&key(index))),
            [Some(wanted(1)), None, None]
        );
        let next = SessionRequest {
            forgotten: vec![key(1)],
            ..request(77, 2, &[(0, 9)])
        };
        let next = session.begin(next, 10).unwrap();
        assert_eq!(order(&next), [(2, 1), (0, 9)]);
        assert_eq!(
            session.finish(&next, &[answer(1, false), answer(9, false)]),
            [false, true]
        );

        for (key, wanted) in &full.partitions {
            session.park(key, wanted);
        }
        session.unpark(&key(1));
        assert_eq!(
            order(&session.begin(request(77, 3, &[]), 10).unwrap()),
            [(0, 9)]
        );
    }

    #[test]
    fn forgotten_partitions_leave_the_others_in_order_or_parked() {
        let all = [(0, 10), (1, 11), (2, 12), (3, 13), (4, 14)];
        let (mut session, _) = open(&all);
        session.park(&key(4), &wanted(14));

        let mut change = request(77, 1, &[(3, 23)]);
        change.forgotten = vec![key(0), key(1)];
        let next = session.begin(change, 10).unwrap();
        assert_eq!(order(&next), [(2, 12), (3, 23)]);

        session.park(&key(2), &wanted(12));
        assert_eq!(session.unpark(&key(4)), Some(wanted(14)));
        let next = session.begin(request(77, 2, &[]), 10).unwrap();
        assert_eq!(order(&next), [(3, 23), (4, 14)]);
    }

    #[test]
    fn a_partition_is_parked_at_a_position_that_was_set_after_its_plan() {
        let (mut session, _) = open(&[(0, 1)]);
        session.set_wanted(&key(0), wanted(2));
        session.park(&key(0), &wanted(2));
        assert_eq!(session.unpark(&key(0)), Some(wanted(2)));
    }

    #[test]
    fn an_incremental_answer_holds_what_changed() {
        let (mut session, full) = open(&[(0, 1), (1, 2), (2, 3)]);
        assert_eq!(full.session_id(), 77);
        assert_eq!(session.finish(&full, &[answer(1, false); 3]), [true; 3]);

        let next = session.begin(request(77, 1, &[(1, 20)]), 10).unwrap();
        assert_eq!(order(&next), [(0, 1), (1, 20), (2, 3)]);
        let answers = [answer(1, true), answer(1, false), answer(4, false)];
        assert_eq!(session.finish(&next, &answers), [true, false, true]);

        let mut change = request(77, 2, &[(3, 30)]);
        change.forgotten = vec![key(1)];
        let next = session.begin(change, 10).unwrap();
        assert_eq!(
            order(&next),
            [(2, 3), (0, 1), (3, 30)],
            "what yielded records is served last"
        );
        let error = PartitionAnswer {
            is_error: true,
            ..answer(-1, false)
        };
        assert_eq!(
            session.finish(&next, &[error, answer(1, false), answer(-1, false)]),
            [true, false, true]
        );
        let next = session.begin(request(77, 3, &[]), 10).unwrap();
        assert!(
            session.finish(&next, &[answer(4, false); 3])[0],
            "after an error all is new"
        );
    }

    #[test]
    fn a_request_out_of_step_is_refused_and_changes_nothing() {
        let (mut session, _) = open(&[(0, 1)]);
        for (id, epoch, by_id, error) in [
            (77, 2, true, ErrorCode::INVALID_FETCH_SESSION_EPOCH),
            (77, 1, false, ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR),
        ] {
            let wrong = SessionRequest {
                by_id,
                ..request(id, epoch, &[(5, 5)])
            };
            assert_eq!(session.begin(wrong, 10), Err(error));
        }
        assert_eq!(
            order(&session.begin(request(77, 1, &[]), 10).unwrap()),
            [(0, 1)]
        );
    }

    #[test]
    fn a_session_ends_with_its_last_partition() {
        let (mut session, _) = open(&[(0, 1)]);
        let last = SessionRequest {
            forgotten: vec![key(0)],
            ..request(77, 1, &[])
        };
        assert_eq!(session.begin(last, 10).unwrap().session_id(), NO_SESSION);
    }

    #[test]
    fn epochs_wrap_to_one() {
        assert_eq!(next_epoch(i32::MAX), 1);
        assert_eq!(next_epoch(1), 2);
    }
}
