//! The requests of one fetcher to one leader broker, in an incremental session (KIP-227).
//!
//! A fetcher follows many partitions that one broker leads. The first request names all of them; later ones
//! name what changed, as long as both sides agree on the session. A partition that waits after an error is
//! taken out of the session until its time has come. Within a session, a request costs what changed.
//!
//! A leader may let the fetcher keep several requests in flight; see [`Pipeline`](crate::Pipeline). A *run* is then the
//! series of answers in which each continues the one before it. Anything but a whole append begins a new run, which voids
//! the answers that are in flight.
//!
//! Invariants, checked by [`Fetcher::check_invariants`]: without a session no partition counts as sent. The
//! partitions that count as sent equal the leader's session once it has answered the latest request.

use std::collections::{BTreeSet, HashMap};

use foldhash::fast::RandomState;
use klamm_metadata::TopicIdPartition;
use klamm_protocol::ErrorCode;

/// The epoch of a request that asks for a new session.
const INITIAL_EPOCH: i32 = 0;
/// The id of a request without a session.
const NO_SESSION: i32 = 0;

/// A partition by its topic's id.
pub type FetchKey = TopicIdPartition;

/// The position of a follower's log, as a fetch reports it to the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// The leader's epoch.
    pub leader_epoch: i32,
    /// The log end offset.
    pub fetch_offset: i64,
    /// The epoch of the last record, −1 where there is none.
    pub last_fetched_epoch: i32,
    /// The log start offset.
    pub log_start_offset: i64,
}

/// The position from which a leader has read its answer for a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RunPosition {
    /// The run that the answer belongs to.
    pub run: i32,
    /// The offset from which the leader has read.
    pub fetch_offset: i64,
    /// The epoch of the record before that offset, −1 where there is none.
    pub last_fetched_epoch: i32,
}

/// The content of a Fetch request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetcherRequest {
    /// The session's id.
    pub session_id: i32,
    /// The session's epoch.
    pub session_epoch: i32,
    /// The partitions that are new in the session or moved on.
    pub partitions: Vec<(FetchKey, Position)>,
    /// The partitions that leave the session.
    pub forgotten: Vec<FetchKey>,
}

/// The partitions that one fetcher follows.
#[derive(Debug, Clone)]
pub struct Fetcher {
    partitions: HashMap<FetchKey, FollowedPartition, RandomState>,
    session_id: i32,
    /// The epoch of the next request.
    session_epoch: i32,
    /// Whether the session has several requests in flight.
    is_pipelined: bool,
    /// The number of the latest run of any partition. 0 stands for no run.
    last_run: i32,
    /// The partitions' state in the leader's fetch session.
    sent: HashMap<FetchKey, Progress, RandomState>,
    /// The partitions that may differ from `sent`, as long as the session lasts.
    changed: BTreeSet<FetchKey>,
    /// The partitions that wait, by the time at which they are due.
    delayed: BTreeSet<(i64, FetchKey)>,
}

#[derive(Debug, Clone, Copy)]
struct FollowedPartition {
    progress: Progress,
    not_before_ms: i64,
}

/// A partition's state as sent in a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Progress {
    position: Position,
    run: i32,
}

impl Default for Fetcher {
    fn default() -> Self {
        Self {
            partitions: HashMap::default(),
            session_id: NO_SESSION,
            session_epoch: INITIAL_EPOCH,
            is_pipelined: false,
            last_run: 0,
            sent: HashMap::default(),
            changed: BTreeSet::new(),
            delayed: BTreeSet::new(),
        }
    }
}

impl Fetcher {
    /// Whether nothing is followed.
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// How many partitions are followed.
    pub fn len(&self) -> usize {
        self.partitions.len()
    }

    /// How many partitions the latest request has in the session.
    pub fn session_len(&self) -> usize {
        self.sent.len()
    }

    /// The partitions that are followed.
    pub fn keys(&self) -> impl Iterator<Item = FetchKey> + '_ {
        let mut keys: Vec<FetchKey> = self.partitions.keys().copied().collect();
        keys.sort_unstable();
        keys.into_iter()
    }

    /// Returns a partition's position; `None` if it is not followed.
    pub fn position(&self, key: FetchKey) -> Option<Position> {
        Some(self.partitions.get(&key)?.progress.position)
    }

    /// Returns the number of a partition's run; `None` if it is not followed.
    pub fn run(&self, key: FetchKey) -> Option<i32> {
        Some(self.partitions.get(&key)?.progress.run)
    }

    /// Whether the session may have several requests in flight.
    pub fn is_pipelined(&self) -> bool {
        self.is_pipelined
    }

    /// Accepts the leader's offer of several requests in flight, for as long as the session lasts. Returns false if
    /// there is no session.
    pub fn begin_pipeline(&mut self) -> bool {
        self.is_pipelined = self.session_epoch != INITIAL_EPOCH;
        self.is_pipelined
    }

    /// Follows a partition from `position` on, in a new run. If it is followed already, its position is replaced.
    pub fn follow(&mut self, key: FetchKey, position: Position) {
        self.last_run = self.last_run.checked_add(1).unwrap_or(1);
        let followed = FollowedPartition {
            progress: Progress {
                position,
                run: self.last_run,
            },
            not_before_ms: i64::MIN,
        };

        let old = self.partitions.insert(key, followed);
        self.note_change(key, old);
    }

    /// Returns the position for which a partition's answer counts; `None` if the answer is void.
    ///
    /// An answer of the present run that was read from another position ends the run.
    pub fn asked(&mut self, key: FetchKey, read_from: RunPosition) -> Option<Position> {
        let Progress { position, run } = self.partitions.get(&key)?.progress;
        if !self.is_pipelined {
            return Some(position);
        }
        if read_from.run != run {
            return None;
        }

        let continues = read_from.fetch_offset == position.fetch_offset
            && read_from.last_fetched_epoch == position.last_fetched_epoch;
        if !continues {
            self.follow(key, position);
        }
        continues.then_some(position)
    }

    /// Notes a partition's position after an answer was appended. `next_offset` is where the leader goes on, if it has
    /// said so. The run lasts only if the log ends there, in the same leader epoch.
    pub fn advance(&mut self, key: FetchKey, position: Position, next_offset: Option<i64>) {
        let Some(followed) = self.partitions.get_mut(&key) else {
            return;
        };
        let before = std::mem::replace(&mut followed.progress.position, position);
        let is_whole = next_offset.is_none_or(|offset| offset == position.fetch_offset);

        if !is_whole || before.leader_epoch != position.leader_epoch {
            self.follow(key, position);
        } else if before != position {
            self.note_change(key, None);
        }
    }

    /// Stops following a partition.
    pub fn leave(&mut self, key: FetchKey) {
        let old = self.partitions.remove(&key);
        self.note_change(key, old);
    }

    /// Leaves a partition out of requests until `not_before_ms`, after an error or while it is
    /// throttled. Of several delays the latest applies.
    pub fn delay(&mut self, key: FetchKey, not_before_ms: i64) {
        if let Some(followed) = self
            .partitions
            .get_mut(&key)
            .filter(|followed| followed.not_before_ms < not_before_ms)
        {
            let old = *followed;
            followed.not_before_ms = not_before_ms;
            self.note_change(key, Some(old));
            self.delayed.insert((not_before_ms, key));
        }
    }

    /// Returns when the next delayed partition is due; `None` if none is delayed.
    pub fn next_due_ms(&self, now_ms: i64) -> Option<i64> {
        self.delayed
            .iter()
            .map(|(due_ms, _)| *due_ms)
            .find(|due_ms| *due_ms > now_ms)
    }

    /// Whether the next request may tell the leader something new.
    pub fn has_news(&mut self, now_ms: i64) -> bool {
        self.find_changes(now_ms);
        !self.changed.is_empty()
    }

    /// Returns the positions that a request at `now_ms` may name, and so acknowledge.
    pub fn unsent(&mut self, now_ms: i64) -> impl Iterator<Item = (FetchKey, Position)> + '_ {
        self.find_changes(now_ms);
        let partitions = &self.partitions;
        self.changed.iter().filter_map(move |key| {
            let followed = partitions.get(key)?;
            (followed.not_before_ms <= now_ms).then_some((*key, followed.progress.position))
        })
    }

    /// Returns the next request; `None` if there is nothing to fetch now.
    pub fn next_request(&mut self, now_ms: i64) -> Option<FetcherRequest> {
        self.find_changes(now_ms);
        // Every partition is delayed, or none is followed.
        if self.delayed.len() == self.partitions.len() {
            return None;
        }

        let session_id = self.session_id;
        let session_epoch = self.session_epoch;
        // The epoch advances with the request, since several may be in flight. The initial epoch stays until the leader
        // has granted a session.
        if session_epoch != INITIAL_EPOCH {
            self.session_epoch = session_epoch.checked_add(1).unwrap_or(1);
        }
        let mut request = FetcherRequest {
            session_id,
            session_epoch,
            partitions: Vec::new(),
            forgotten: Vec::new(),
        };

        for key in std::mem::take(&mut self.changed) {
            let due = self
                .partitions
                .get(&key)
                .filter(|followed| followed.not_before_ms <= now_ms);
            let Some(&FollowedPartition { progress, .. }) = due else {
                // The partition is delayed or no longer followed, so it leaves the session.
                if self.sent.remove(&key).is_some() {
                    request.forgotten.push(key);
                }
                continue;
            };
            // A new run is named even at an unchanged position.
            if self.sent.insert(key, progress) != Some(progress) {
                request.partitions.push((key, progress.position));
            }
        }
        Some(request)
    }

    /// Handles the leader's answer to the oldest request in flight. Returns false if the answer is unusable;
    /// the next request then asks for a new session.
    ///
    /// `answered` are the partitions in the answer. The answer to a request for a new session must
    /// name all of them. A pipelined session does not check them.
    pub fn answered(
        &mut self,
        error_code: ErrorCode,
        session_id: i32,
        answered: &BTreeSet<FetchKey>,
    ) -> bool {
        let is_full = self.session_epoch == INITIAL_EPOCH;
        let is_whole = !is_full || self.sent.keys().all(|key| answered.contains(key));
        // A later request may have taken a partition out of the session.
        let is_ours = self.is_pipelined || answered.iter().all(|key| self.sent.contains_key(key));
        let is_in_session = is_full || session_id == self.session_id;
        if error_code.is_error() || !is_whole || !is_ours || !is_in_session {
            self.renew(error_code == ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
            return false;
        }

        if session_id == NO_SESSION {
            // The leader has no room for a session, so each request names all partitions.
            self.renew(/* is_gone */ true);
        } else if is_full {
            self.session_id = session_id;
            self.session_epoch = INITIAL_EPOCH + 1;
        }
        true
    }

    /// Notes that the latest request got no answer. The state of the leader's session is then
    /// unknown.
    pub fn unanswered(&mut self) {
        self.renew(/* is_gone */ false);
    }

    /// Panics if the module's invariants do not hold; for tests and simulation.
    pub fn check_invariants(&self) {
        assert!(
            self.session_id != NO_SESSION || self.session_epoch == INITIAL_EPOCH,
            "{self:?}"
        );
        assert!(self.session_epoch >= INITIAL_EPOCH, "{self:?}");
        assert!(
            !self.is_pipelined || self.session_epoch != INITIAL_EPOCH,
            "{self:?}"
        );
    }

    /// Counts the partitions that have become due as changed. Without a session, that holds for all.
    fn find_changes(&mut self, now_ms: i64) {
        while let Some(&(_, key)) = self.delayed.first().filter(|(due_ms, _)| *due_ms <= now_ms) {
            self.delayed.pop_first();
            self.changed.insert(key);
        }

        if self.sent.is_empty() {
            self.changed = self.keys().collect();
        }
    }

    fn note_change(&mut self, key: FetchKey, old: Option<FollowedPartition>) {
        if let Some(old) = old {
            self.delayed.remove(&(old.not_before_ms, key));
        }
        if !self.sent.is_empty() {
            self.changed.insert(key);
        }
    }

    /// Makes the next request ask for a new session. It also closes the old one, unless that
    /// `is_gone`.
    fn renew(&mut self, is_gone: bool) {
        if is_gone {
            self.session_id = NO_SESSION;
        }
        self.session_epoch = INITIAL_EPOCH;
        self.is_pipelined = false;
        self.sent.clear();
        self.changed.clear();
    }
}

#[cfg(test)]
mod tests {
    use klamm_protocol::Uuid;

    use super::*;

    fn key(partition: i32) -> FetchKey {
        FetchKey {
            topic_id: Uuid([7; 16]),
            partition,
        }
    }

    fn at(fetch_offset: i64) -> Position {
        Position {
            leader_epoch: 5,
            fetch_offset,
            last_fetched_epoch: 4,
            log_start_offset: 0,
        }
    }

    fn fetcher(offsets: &[i64]) -> Fetcher {
        let mut fetcher = Fetcher::default();
        offsets
            .iter()
            .zip(0..)
            .for_each(|(offset, index)| fetcher.follow(key(index), at(*offset)));
        fetcher
    }

    fn keys(partitions: &[i32]) -> BTreeSet<FetchKey> {
        partitions.iter().map(|index| key(*index)).collect()
    }

    /// Session id, epoch, what is named with its offset, what is forgotten.
    fn sent(fetcher: &mut Fetcher, now_ms: i64) -> (i32, i32, Vec<(i32, i64)>, Vec<i32>) {
        let request = fetcher
            .next_request(now_ms)
            .expect("there is something to ask for");
        fetcher.check_invariants();
        let named = request
            .partitions
            .iter()
            .map(|(key, at)| (key.partition, at.fetch_offset))
            .collect();
        let forgotten = request.forgotten.iter().map(|key| key.partition).collect();
        (request.session_id, request.session_epoch, named, forgotten)
    }

    #[test]
    fn a_session_names_all_once_and_then_what_changed() {
        let mut fetcher = fetcher(&[10, 20, 30]);
        assert_eq!(
            sent(&mut fetcher, 0),
            (0, 0, vec![(0, 10), (1, 20), (2, 30)], vec![])
        );
        assert!(fetcher.answered(ErrorCode::NONE, 77, &keys(&[0, 1, 2])));
        assert_eq!(sent(&mut fetcher, 0), (77, 1, vec![], vec![]));
        assert!(fetcher.answered(ErrorCode::NONE, 77, &keys(&[1])));
        fetcher.follow(key(1), at(25));
        fetcher.follow(key(3), at(40));
        fetcher.leave(key(0));
        assert_eq!(
            sent(&mut fetcher, 0),
            (77, 2, vec![(1, 25), (3, 40)], vec![0])
        );
    }

    #[test]
    fn a_partition_that_waits_leaves_the_session_and_comes_back() {
        let mut fetcher = fetcher(&[10, 20]);
        sent(&mut fetcher, 0);
        assert!(fetcher.answered(ErrorCode::NONE, 77, &keys(&[0, 1])));
        fetcher.delay(key(0), 500);
        assert_eq!(fetcher.next_due_ms(100), Some(500));
        assert_eq!(sent(&mut fetcher, 100), (77, 1, vec![], vec![0]));
        assert!(fetcher.answered(ErrorCode::NONE, 77, &keys(&[])));
        assert_eq!(sent(&mut fetcher, 500), (77, 2, vec![(0, 10)], vec![]));
        fetcher.delay(key(0), 900);
        fetcher.delay(key(1), 800);
        assert_eq!(
            (fetcher.next_request(600), fetcher.next_due_ms(600)),
            (None, Some(800))
        );
    }

    #[test]
    fn whatever_breaks_the_session_has_all_named_again() {
        let table: [(ErrorCode, i32, &[i32], i32); 5] = [
            (ErrorCode::FETCH_SESSION_ID_NOT_FOUND, 77, &[], 0),
            (ErrorCode::INVALID_FETCH_SESSION_EPOCH, 77, &[], 77),
            (ErrorCode::NONE, 78, &[], 77),
            (ErrorCode::NONE, 77, &[9], 77),
            (ErrorCode::NONE, 0, &[], 77),
        ];
        for (error_code, answered_id, answered, next_id) in table {
            let mut fetcher = fetcher(&[10, 20]);
            sent(&mut fetcher, 0);
            assert!(fetcher.answered(ErrorCode::NONE, 77, &keys(&[0, 1])));
            sent(&mut fetcher, 0);
            assert!(
                !fetcher.answered(error_code, answered_id, &keys(answered)),
                "{error_code}"
            );
            assert_eq!(
                sent(&mut fetcher, 0),
                (next_id, 0, vec![(0, 10), (1, 20)], vec![]),
                "{error_code}"
            );
        }
        let mut fetcher = fetcher(&[10]);
        sent(&mut fetcher, 0);
        fetcher.unanswered();
        assert_eq!(sent(&mut fetcher, 0), (0, 0, vec![(0, 10)], vec![]));
        assert!(
            !fetcher.answered(ErrorCode::NONE, 77, &keys(&[])),
            "a full answer has to be full"
        );
    }

    /// A fetcher at these offsets whose leader has offered a pipeline.
    fn pipelined(offsets: &[i64]) -> Fetcher {
        let mut fetcher = fetcher(offsets);
        sent(&mut fetcher, 0);
        let all = fetcher.keys().collect();
        assert!(fetcher.answered(ErrorCode::NONE, 77, &all));
        assert!(fetcher.begin_pipeline());
        fetcher
    }

    /// An answer of partition 0 in its present run.
    fn read_from(fetcher: &Fetcher, fetch_offset: i64) -> RunPosition {
        RunPosition {
            run: fetcher.run(key(0)).unwrap(),
            fetch_offset,
            last_fetched_epoch: 4,
        }
    }

    #[test]
    fn requests_in_flight_have_consecutive_epochs_and_name_only_what_was_appended() {
        let mut fetcher = pipelined(&[10]);
        let answers = [read_from(&fetcher, 10), read_from(&fetcher, 15)];
        assert_eq!(sent(&mut fetcher, 0), (77, 1, vec![], vec![]));
        assert_eq!(sent(&mut fetcher, 0), (77, 2, vec![], vec![]));
        assert!(!fetcher.has_news(0));

        assert!(fetcher.answered(ErrorCode::NONE, 77, &keys(&[0])));
        assert_eq!(fetcher.asked(key(0), answers[0]), Some(at(10)));
        fetcher.advance(key(0), at(15), Some(15));
        assert_eq!(Vec::from_iter(fetcher.unsent(0)), [(key(0), at(15))]);
        assert_eq!(sent(&mut fetcher, 0), (77, 3, vec![(0, 15)], vec![]));
        assert_eq!(fetcher.asked(key(0), answers[1]), Some(at(15)));
    }

    #[test]
    fn anything_but_a_whole_append_voids_the_answers_in_flight() {
        let changes: [fn(&mut Fetcher); 4] = [
            // A truncation, after which the log may end at the same offset.
            |fetcher| fetcher.follow(key(0), at(10)),
            |fetcher| {
                let in_new_epoch = Position {
                    leader_epoch: 6,
                    ..at(10)
                };
                fetcher.advance(key(0), in_new_epoch, Some(10));
            },
            // The log has not taken the records of an answer.
            |fetcher| fetcher.advance(key(0), at(10), Some(15)),
            // An answer would leave a hole.
            |fetcher| {
                let beyond = read_from(fetcher, 15);
                assert_eq!(fetcher.asked(key(0), beyond), None);
            },
        ];

        for change in changes {
            let mut fetcher = pipelined(&[10]);
            let in_flight = read_from(&fetcher, 10);
            change(&mut fetcher);

            assert_eq!(fetcher.asked(key(0), in_flight), None);
            assert_eq!(sent(&mut fetcher, 0), (77, 1, vec![(0, 10)], vec![]));
            let in_new_run = read_from(&fetcher, 10);
            assert!(fetcher.asked(key(0), in_new_run).is_some());
        }
    }

    #[test]
    fn an_answer_that_continues_another_epoch_is_void() {
        let mut fetcher = pipelined(&[10]);
        let of_other_history = RunPosition {
            last_fetched_epoch: 3,
            ..read_from(&fetcher, 10)
        };
        assert_eq!(fetcher.asked(key(0), of_other_history), None);
    }

    #[test]
    fn a_late_answer_for_a_partition_that_has_left_keeps_the_pipeline() {
        let mut fetcher = pipelined(&[10, 20]);
        let in_flight = read_from(&fetcher, 10);
        fetcher.leave(key(0));
        assert_eq!(sent(&mut fetcher, 0), (77, 1, vec![], vec![0]));

        assert!(fetcher.answered(ErrorCode::NONE, 77, &keys(&[0])));
        assert_eq!(fetcher.asked(key(0), in_flight), None);
        assert!(fetcher.is_pipelined());

        fetcher.unanswered();
        assert!(!fetcher.is_pipelined());
        assert!(!fetcher.begin_pipeline(), "there is no session");
    }

    #[test]
    fn without_room_for_a_session_all_is_named_each_time() {
        let mut fetcher = fetcher(&[10]);
        for _ in 0..3 {
            assert_eq!(sent(&mut fetcher, 0), (0, 0, vec![(0, 10)], vec![]));
            assert!(fetcher.answered(ErrorCode::NONE, 0, &keys(&[0])));
        }
    }
}
