//! Incremental fetch sessions (KIP-227).
//!
//! A client that fetches thousands of partitions names them once. Its session keeps them, in the order in
//! which they are to be served; later requests carry changes only, and answers carry only partitions with
//! something new. A partition that yielded records goes to the end of the order, so that none starves.
//!
//! The caller may park idle partitions. They stay in the session, but plans leave them out until the caller
//! unparks them or a request names them.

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
/// How long a session is safe from being evicted in favour of another, in milliseconds.
const EVICTION_MS: i64 = 120_000;

/// Partitions in all sessions of consumers together. Beyond the bound a consumer fetches without a session.
const CONSUMER_PARTITIONS_MAX: usize = 500_000;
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

/// What a request wants of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wanted {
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
    /// What is wanted.
    pub wanted: Wanted,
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
    pub partitions: Vec<(PartitionKey, Wanted)>,
    /// The partitions that leave the session.
    pub forgotten: Vec<PartitionKey>,
}

impl SessionRequest {
    /// Whether it continues a session, and names only what has changed.
    pub fn is_incremental(&self) -> bool {
        !matches!(self.session_epoch, INITIAL_EPOCH | FINAL_EPOCH)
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
    pub fn is_idle(&self, wanted: &Wanted) -> bool {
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
    pub partitions: Vec<(PartitionKey, Wanted)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PlanKind {
    Sessionless,
    Full { session_id: i32 },
    Incremental { session_id: i32 },
}

impl FetchPlan {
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

/// The sessions of a broker, or of one shard of them.
pub struct FetchSessions {
    slots: usize,
    /// Partitions in the session of one consumer.
    partitions_max: usize,
    sessions: HashMap<i32, Session, RandomState>,
}

struct Session {
    privileged: bool,
    by_id: bool,
    created_ms: i64,
    used_ms: i64,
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

impl FetchSessions {
    /// A cache with room for `slots` sessions (`max.incremental.fetch.session.cache.slots`).
    pub fn new(slots: usize) -> Self {
        Self {
            slots,
            partitions_max: usize::MAX,
            sessions: HashMap::default(),
        }
    }

    /// Sets how many partitions the session of a consumer may have. One that grows beyond that ends.
    pub fn set_partitions_max(&mut self, partitions_max: usize) {
        self.partitions_max = partitions_max;
    }

    /// How many sessions there are.
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// True when there are no sessions.
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Decides what a request fetches. `new_id` is a random number from which a new session takes its id.
    ///
    /// # Errors
    /// `FETCH_SESSION_ID_NOT_FOUND`, `INVALID_FETCH_SESSION_EPOCH` or
    /// `FETCH_SESSION_TOPIC_ID_ERROR`, as the response's top-level error.
    pub fn begin(
        &mut self,
        request: SessionRequest,
        new_id: u32,
        now_ms: i64,
    ) -> Result<FetchPlan, ErrorCode> {
        if request.is_incremental() {
            self.begin_incremental(request, now_ms)
        } else {
            Ok(self.begin_full(request, new_id, now_ms))
        }
    }

    /// Records the answers. Returns, for each partition of the plan in its order, whether its
    /// answer must be sent.
    pub fn finish(&mut self, plan: &FetchPlan, answers: &[PartitionAnswer]) -> Vec<bool> {
        let session = self.sessions.get_mut(&plan.session_id());
        match (plan.kind, session) {
            (PlanKind::Sessionless, _) | (_, None) => vec![true; answers.len()],
            (PlanKind::Full { .. }, Some(session)) => {
                session.note_all(plan, answers);
                vec![true; answers.len()]
            }
            (PlanKind::Incremental { .. }, Some(session)) => session.note_all(plan, answers),
        }
    }

    /// Whether there is a session with this id.
    pub fn contains(&self, session_id: i32) -> bool {
        self.sessions.contains_key(&session_id)
    }

    /// Changes what is wanted of a partition that is in the session, without a new plan.
    pub fn set_wanted(&mut self, session_id: i32, key: &PartitionKey, wanted: Wanted) {
        if let Some(session) = self.sessions.get_mut(&session_id)
            && let Some(&index) = session.indexes.get(key)
        {
            session.members[index].cached.wanted = wanted;
        }
    }

    /// Leaves partitions out of the session's plans, except those that a later request has changed.
    pub fn park<'p>(
        &mut self,
        session_id: i32,
        idle: impl IntoIterator<Item = (&'p PartitionKey, &'p Wanted)>,
    ) {
        if let Some(session) = self.sessions.get_mut(&session_id) {
            for (key, wanted) in idle {
                session.park(key, wanted);
            }
        }
    }

    /// Includes these partitions in the session's plans again. Returns those that were parked.
    pub fn unpark(
        &mut self,
        session_id: i32,
        keys: impl IntoIterator<Item = PartitionKey>,
    ) -> Vec<(PartitionKey, Wanted)> {
        let Some(session) = self.sessions.get_mut(&session_id) else {
            return Vec::new();
        };
        keys.into_iter()
            .filter_map(|key| session.unpark(&key).map(|wanted| (key, wanted)))
            .collect()
    }

    /// Frees the sessions that followers have not used for long. Each restart of a follower leaves some.
    pub fn remove_abandoned_by_followers(&mut self, now_ms: i64) {
        self.sessions
            .retain(|_, session| !session.privileged || now_ms - session.used_ms <= EVICTION_MS);
    }

    fn begin_full(&mut self, request: SessionRequest, new_id: u32, now_ms: i64) -> FetchPlan {
        self.sessions.remove(&request.session_id);
        let wants_session =
            request.session_epoch == INITIAL_EPOCH && !request.partitions.is_empty();
        let kind = if wants_session {
            self.create(&request, new_id, now_ms)
        } else {
            PlanKind::Sessionless
        };
        FetchPlan {
            kind,
            session_len: request.partitions.len(),
            partitions: request.partitions,
        }
    }

    fn create(&mut self, request: &SessionRequest, new_id: u32, now_ms: i64) -> PlanKind {
        let count = request.partitions.len();
        if !(self.may_hold(request, count, count, now_ms) && self.make_room(request, now_ms)) {
            return PlanKind::Sessionless;
        }

        // A session id is positive, since 0 means that there is no session.
        let mut session_id = (new_id & 0x7fff_ffff).max(1) as i32;
        while self.sessions.contains_key(&session_id) {
            session_id = session_id.checked_add(1).unwrap_or(1);
        }

        self.sessions
            .insert(session_id, Session::new(request, now_ms));
        PlanKind::Full { session_id }
    }

    /// Whether the request's session may have `count` partitions, `added` of them new. Idle
    /// sessions of other consumers are evicted to make room.
    fn may_hold(
        &mut self,
        request: &SessionRequest,
        count: usize,
        added: usize,
        now_ms: i64,
    ) -> bool {
        if request.privileged || added == 0 {
            return true;
        }

        let is_long = |key: &PartitionKey| matches!(&key.topic, TopicKey::Name(name) if name.len() > NAME_BYTES_MAX);
        if count > self.partitions_max || request.partitions.iter().any(|(key, _)| is_long(key)) {
            return false;
        }

        if self.consumer_partitions() + added > CONSUMER_PARTITIONS_MAX {
            self.sessions
                .retain(|_, session| session.privileged || now_ms - session.used_ms <= EVICTION_MS);
        }
        self.consumer_partitions() + added <= CONSUMER_PARTITIONS_MAX
    }

    fn consumer_partitions(&self) -> usize {
        self.sessions
            .values()
            .filter(|session| !session.privileged)
            .map(Session::len)
            .sum()
    }

    /// True when a session may be added, perhaps in place of another.
    fn make_room(&mut self, request: &SessionRequest, now_ms: i64) -> bool {
        if self.sessions.len() < self.slots {
            return true;
        }

        let candidates = self
            .sessions
            .iter()
            .filter(|(_, session)| session.may_give_way_to(request, now_ms));
        let victim =
            candidates.min_by_key(|(id, session)| (session.privileged, session.len(), **id));
        let victim = victim.map(|(id, _)| *id);
        victim.is_some_and(|id| self.sessions.remove(&id).is_some())
    }

    fn begin_incremental(
        &mut self,
        request: SessionRequest,
        now_ms: i64,
    ) -> Result<FetchPlan, ErrorCode> {
        let session_id = request.session_id;
        let session = self
            .sessions
            .get_mut(&session_id)
            .ok_or(ErrorCode::FETCH_SESSION_ID_NOT_FOUND)?;
        if session.next_epoch != request.session_epoch {
            return Err(ErrorCode::INVALID_FETCH_SESSION_EPOCH);
        }
        if session.by_id != request.by_id {
            return Err(ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR);
        }

        session.used_ms = now_ms;
        session.next_epoch = next_epoch(session.next_epoch);
        for key in &request.forgotten {
            session.remove(key);
        }

        // A consumer's session that outgrows the limits is removed, so the lookup after this check
        // fails with `FETCH_SESSION_ID_NOT_FOUND`.
        let added = request
            .partitions
            .iter()
            .filter(|(key, _)| !request.privileged && !session.contains(key))
            .count();
        let count = session.len() + added;
        if !self.may_hold(&request, count, added, now_ms) {
            self.sessions.remove(&session_id);
        }

        let session = self
            .sessions
            .get_mut(&session_id)
            .ok_or(ErrorCode::FETCH_SESSION_ID_NOT_FOUND)?;
        for (key, wanted) in request.partitions {
            session.upsert(key, wanted);
        }

        let partitions = session.plan();
        let session_len = session.len();
        // A session ends with its last partition.
        if session_len == 0 {
            self.sessions.remove(&session_id);
            return Ok(FetchPlan {
                kind: PlanKind::Sessionless,
                session_len,
                partitions,
            });
        }
        Ok(FetchPlan {
            kind: PlanKind::Incremental { session_id },
            session_len,
            partitions,
        })
    }
}

impl Session {
    fn new(request: &SessionRequest, now_ms: i64) -> Self {
        let mut session = Self {
            privileged: request.privileged,
            by_id: request.by_id,
            created_ms: now_ms,
            used_ms: now_ms,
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

    /// Whether this session may be evicted for a new one. It may if it is idle, if a follower
    /// replaces a consumer, or if it is old and ranks below the new one.
    fn may_give_way_to(&self, request: &SessionRequest, now_ms: i64) -> bool {
        let idle = now_ms - self.used_ms > EVICTION_MS;
        let outranked = request.privileged && !self.privileged;
        let aged = now_ms - self.created_ms > EVICTION_MS;
        let worth_less =
            (self.privileged, self.len()) < (request.privileged, request.partitions.len());
        idle || outranked || (aged && worth_less)
    }

    fn len(&self) -> usize {
        self.members.len()
    }

    fn contains(&self, key: &PartitionKey) -> bool {
        self.indexes.contains_key(key)
    }

    fn park(&mut self, key: &PartitionKey, wanted: &Wanted) {
        if let Some(&index) = self.indexes.get(key)
            && self.members[index].cached.wanted == *wanted
        {
            self.leave_order(index);
        }
    }

    fn unpark(&mut self, key: &PartitionKey) -> Option<Wanted> {
        let index = *self.indexes.get(key)?;
        if self.members[index].position.is_some() {
            return None;
        }

        self.move_to_end(index);
        Some(self.members[index].cached.wanted)
    }

    /// Closes the gaps in the order of service, and returns its partitions.
    fn plan(&mut self) -> Vec<(PartitionKey, Wanted)> {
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

    fn upsert(&mut self, key: PartitionKey, wanted: Wanted) {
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

    fn note_all(&mut self, plan: &FetchPlan, answers: &[PartitionAnswer]) -> Vec<bool> {
        plan.partitions
            .iter()
            .zip(answers)
            .map(|((key, _), answer)| self.note(key, answer))
            .collect()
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

    fn wanted(fetch_offset: i64) -> Wanted {
        Wanted {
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

    #[test]
    fn the_session_of_a_consumer_is_no_larger_than_its_bound() {
        let mut sessions = FetchSessions::new(10);
        sessions.set_partitions_max(2);
        let three = [(0, 0), (1, 0), (2, 0)];
        let plan = sessions.begin(request(0, 0, &three), 5, 0).unwrap();
        assert_eq!((plan.session_id(), plan.partitions.len()), (NO_SESSION, 3));
        assert_eq!(
            sessions
                .begin(request(0, 0, &three[..2]), 5, 0)
                .unwrap()
                .session_id(),
            5
        );
        assert_eq!(
            sessions
                .begin(request(5, 1, &three[..2]), 0, 0)
                .unwrap()
                .session_id(),
            5
        );
        assert_eq!(
            sessions.begin(request(5, 2, &three[2..]), 0, 0),
            Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND)
        );
        assert!(sessions.is_empty());
        let follower = SessionRequest {
            privileged: true,
            ..request(0, 0, &three)
        };
        assert_eq!(sessions.begin(follower, 6, 0).unwrap().session_id(), 6);
    }

    #[test]
    fn consumers_share_one_bound_and_idle_ones_give_way() {
        let mut sessions = FetchSessions::new(10);
        let all: Vec<_> = (0..CONSUMER_PARTITIONS_MAX as i32)
            .map(|index| (index, 0))
            .collect();
        let mut begin = |partitions, now_ms| {
            sessions
                .begin(request(0, 0, partitions), 5, now_ms)
                .unwrap()
                .session_id()
        };
        assert_eq!(begin(&all[..1], 0), 5);
        assert_eq!(begin(&all, EVICTION_MS), NO_SESSION);
        assert_eq!(begin(&all, EVICTION_MS + 1), 5);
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
    fn a_request_without_a_session_leaves_none_behind() {
        let mut sessions = FetchSessions::new(10);
        let plan = sessions.begin(request(0, -1, &[(0, 5)]), 9, 0).unwrap();
        assert_eq!((plan.session_id(), order(&plan)), (0, vec![(0, 5)]));
        assert_eq!(sessions.finish(&plan, &[answer(5, false)]), [true]);
        assert!(sessions.is_empty());
    }

    #[test]
    fn parked_partitions_return_when_they_are_unparked_or_named() {
        let mut sessions = FetchSessions::new(10);
        let full = sessions
            .begin(request(0, 0, &[(0, 1), (1, 1), (2, 1)]), 77, 0)
            .unwrap();
        sessions.finish(&full, &[answer(1, false); 3]);
        let all = || full.partitions.iter().map(|(key, wanted)| (key, wanted));
        sessions.park(77, all());
        let idle = sessions.begin(request(77, 1, &[]), 0, 0).unwrap();
        assert_eq!((idle.session_id(), order(&idle)), (77, vec![]));

        assert_eq!(
            sessions.unpark(77, [key(2), key(2), key(3)]),
            [(key(2), wanted(1))]
        );
        let next = SessionRequest {
            forgotten: vec![key(1)],
            ..request(77, 2, &[(0, 9)])
        };
        let next = sessions.begin(next, 0, 0).unwrap();
        assert_eq!(order(&next), [(2, 1), (0, 9)]);
        assert_eq!(
            sessions.finish(&next, &[answer(1, false), answer(9, false)]),
            [false, true]
        );

        sessions.park(77, all());
        sessions.unpark(77, [key(1)]);
        assert_eq!(
            order(&sessions.begin(request(77, 3, &[]), 0, 0).unwrap()),
            [(0, 9)]
        );
    }

    #[test]
    fn forgotten_partitions_leave_the_others_in_order_or_parked() {
        let mut sessions = FetchSessions::new(10);
        let all = [(0, 10), (1, 11), (2, 12), (3, 13), (4, 14)];
        sessions.begin(request(0, 0, &all), 77, 0).unwrap();
        sessions.park(77, [(&key(4), &wanted(14))]);

        let mut change = request(77, 1, &[(3, 23)]);
        change.forgotten = vec![key(0), key(1)];
        let next = sessions.begin(change, 0, 0).unwrap();
        assert_eq!(order(&next), [(2, 12), (3, 23)]);

        sessions.park(77, [(&key(2), &wanted(12))]);
        assert_eq!(sessions.unpark(77, [key(4)]), [(key(4), wanted(14))]);
        let next = sessions.begin(request(77, 2, &[]), 0, 0).unwrap();
        assert_eq!(order(&next), [(3, 23), (4, 14)]);
    }

    #[test]
    fn a_partition_is_parked_at_a_position_that_was_set_after_its_plan() {
        let mut sessions = FetchSessions::new(10);
        sessions.begin(request(0, 0, &[(0, 1)]), 77, 0).unwrap();
        sessions.set_wanted(77, &key(0), wanted(2));
        sessions.park(77, [(&key(0), &wanted(2))]);
        assert_eq!(sessions.unpark(77, [key(0)]), [(key(0), wanted(2))]);
    }

    #[test]
    fn an_incremental_answer_holds_what_changed() {
        let mut sessions = FetchSessions::new(10);
        let full = sessions
            .begin(request(0, 0, &[(0, 1), (1, 2), (2, 3)]), 77, 0)
            .unwrap();
        assert_eq!(full.session_id(), 77);
        assert_eq!(sessions.finish(&full, &[answer(1, false); 3]), [true; 3]);

        let next = sessions.begin(request(77, 1, &[(1, 20)]), 0, 1).unwrap();
        assert_eq!(order(&next), [(0, 1), (1, 20), (2, 3)]);
        let answers = [answer(1, true), answer(1, false), answer(4, false)];
        assert_eq!(sessions.finish(&next, &answers), [true, false, true]);

        let mut change = request(77, 2, &[(3, 30)]);
        change.forgotten = vec![key(1)];
        let next = sessions.begin(change, 0, 2).unwrap();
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
            sessions.finish(&next, &[error, answer(1, false), answer(-1, false)]),
            [true, false, true]
        );
        let next = sessions.begin(request(77, 3, &[]), 0, 3).unwrap();
        assert!(
            sessions.finish(&next, &[answer(4, false); 3])[0],
            "after an error all is new"
        );
    }

    #[test]
    fn a_request_out_of_step_is_refused_and_changes_nothing() {
        let mut sessions = FetchSessions::new(10);
        sessions.begin(request(0, 0, &[(0, 1)]), 77, 0).unwrap();
        for (id, epoch, by_id, error) in [
            (78, 1, true, ErrorCode::FETCH_SESSION_ID_NOT_FOUND),
            (77, 2, true, ErrorCode::INVALID_FETCH_SESSION_EPOCH),
            (77, 1, false, ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR),
        ] {
            let wrong = SessionRequest {
                by_id,
                ..request(id, epoch, &[(5, 5)])
            };
            assert_eq!(sessions.begin(wrong, 0, 1), Err(error));
        }
        assert_eq!(
            order(&sessions.begin(request(77, 1, &[]), 0, 2).unwrap()),
            [(0, 1)]
        );
    }

    #[test]
    fn a_full_request_or_an_empty_one_ends_the_session() {
        let mut sessions = FetchSessions::new(10);
        sessions.begin(request(0, 0, &[(0, 1)]), 77, 0).unwrap();
        sessions.begin(request(77, -1, &[]), 0, 1).unwrap();
        assert!(sessions.is_empty());
        sessions.begin(request(0, 0, &[(0, 1)]), 78, 2).unwrap();
        let plan = sessions.begin(request(78, 0, &[(0, 1)]), 79, 3).unwrap();
        assert_eq!((plan.session_id(), sessions.len()), (79, 1));
        let last = SessionRequest {
            forgotten: vec![key(0)],
            ..request(79, 1, &[])
        };
        assert_eq!(sessions.begin(last, 0, 4).unwrap().session_id(), 0);
        assert!(sessions.is_empty());
    }

    #[test]
    fn a_full_cache_gives_way_to_followers_to_larger_sessions_and_after_idling() {
        let begin = |sessions: &mut FetchSessions, privileged, count: i32, id, now_ms| {
            let partitions: Vec<_> = (0..count).map(|index| (index, 0)).collect();
            let wish = SessionRequest {
                privileged,
                ..request(0, 0, &partitions)
            };
            sessions.begin(wish, id, now_ms).unwrap().session_id()
        };
        let mut sessions = FetchSessions::new(2);
        assert_eq!(begin(&mut sessions, false, 1, 1, 0), 1);
        assert_eq!(begin(&mut sessions, true, 1, 2, 0), 2);
        assert_eq!(begin(&mut sessions, false, 9, 3, 1000), 0, "both are young");
        assert_eq!(
            begin(&mut sessions, true, 1, 4, 1000),
            4,
            "a follower displaces a consumer"
        );
        assert_eq!(
            begin(&mut sessions, false, 9, 5, EVICTION_MS + 2000),
            5,
            "idle ones give way"
        );
        assert_eq!(sessions.len(), 2);
    }

    #[test]
    fn epochs_wrap_to_one() {
        assert_eq!(next_epoch(i32::MAX), 1);
        assert_eq!(next_epoch(1), 2);
    }
}
