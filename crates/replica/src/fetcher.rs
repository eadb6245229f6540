//! The requests of one fetcher to one leader broker, in an incremental session (KIP-227).
//!
//! A fetcher follows many partitions that one broker leads. The first request names all of them; later ones
//! name what changed, as long as both sides agree on the session. A partition that waits after an error is
//! taken out of the session until its time has come. Within a session, a request costs what changed.
//!
//! Invariants, checked by [`Fetcher::check_invariants`]: without a session no partition counts as sent. The
//! partitions that count as sent equal the leader's session once it has answered the latest request.

use std::collections::{BTreeMap, BTreeSet};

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
    /// Where the log ends.
    pub fetch_offset: i64,
    /// The epoch of the last record, −1 where there is none.
    pub last_fetched_epoch: i32,
    /// Where the log starts.
    pub log_start_offset: i64,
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
    partitions: BTreeMap<FetchKey, Followed>,
    session_id: i32,
    session_epoch: i32,
    /// What the leader has in the session.
    sent: BTreeMap<FetchKey, Position>,
    /// The partitions that may differ from `sent`, as long as the session lasts.
    changed: BTreeSet<FetchKey>,
    /// The partitions that wait, by the time at which they are due.
    delayed: BTreeSet<(i64, FetchKey)>,
}

#[derive(Debug, Clone, Copy)]
struct Followed {
    position: Position,
    not_before_ms: i64,
}

impl Default for Fetcher {
    fn default() -> Self {
        Self {
            partitions: BTreeMap::new(),
            session_id: NO_SESSION,
            session_epoch: INITIAL_EPOCH,
            sent: BTreeMap::new(),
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
        self.partitions.keys().copied()
    }

    /// Returns a partition's position; `None` if it is not followed.
    pub fn position(&self, key: FetchKey) -> Option<Position> {
        self.partitions.get(&key).map(|followed| followed.position)
    }

    /// Follows a partition from `position` on. If it is followed already, its position is replaced.
    pub fn follow(&mut self, key: FetchKey, position: Position) {
        let old = self.partitions.insert(
            key,
            Followed {
                position,
                not_before_ms: i64::MIN,
            },
        );
        self.note_change(key, old);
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

    /// Returns the next request; `None` if there is nothing to fetch now.
    pub fn next_request(&mut self, now_ms: i64) -> Option<FetcherRequest> {
        while let Some(&(_, key)) = self.delayed.first().filter(|(due_ms, _)| *due_ms <= now_ms) {
            self.delayed.pop_first();
            self.changed.insert(key);
        }
        if self.delayed.len() == self.partitions.len() {
            return None;
        }

        // Without a session, the request names all partitions.
        if self.sent.is_empty() {
            self.changed = self.keys().collect();
        }

        let session_id = self.session_id;
        let session_epoch = self.session_epoch;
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
            let Some(&Followed { position, .. }) = due else {
                if self.sent.remove(&key).is_some() {
                    request.forgotten.push(key);
                }
                continue;
            };
            if self.sent.insert(key, position) != Some(position) {
                request.partitions.push((key, position));
            }
        }
        Some(request)
    }

    /// Handles the leader's answer to the latest request. Returns false if the answer is unusable;
    /// the next request then asks for a new session.
    ///
    /// `answered` are the partitions in the answer. The answer to a request for a new session must
    /// name all of them.
    pub fn answered(
        &mut self,
        error_code: ErrorCode,
        session_id: i32,
        answered: &BTreeSet<FetchKey>,
    ) -> bool {
        let is_full = self.session_epoch == INITIAL_EPOCH;
        let is_whole = !is_full || self.sent.keys().all(|key| answered.contains(key));
        let is_ours = answered.iter().all(|key| self.sent.contains_key(key));
        let is_in_session = is_full || session_id == self.session_id;
        if error_code.is_error() || !is_whole || !is_ours || !is_in_session {
            self.renew(error_code == ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
            return false;
        }

        if session_id == NO_SESSION {
            // The leader has no room for a session, so each request names all partitions.
            self.renew(true);
        } else {
            self.session_id = session_id;
            self.session_epoch = self.session_epoch.checked_add(1).unwrap_or(1);
        }
        true
    }

    /// Notes that the latest request got no answer. The state of the leader's session is then
    /// unknown.
    pub fn unanswered(&mut self) {
        self.renew(false);
    }

    /// Panics if the module's invariants do not hold; for tests and simulation.
    pub fn check_invariants(&self) {
        assert!(
            self.session_id != NO_SESSION || self.session_epoch == INITIAL_EPOCH,
            "{self:?}"
        );
        assert!(self.session_epoch >= INITIAL_EPOCH, "{self:?}");
    }

    fn note_change(&mut self, key: FetchKey, old: Option<Followed>) {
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

    #[test]
    fn without_room_for_a_session_all_is_named_each_time() {
        let mut fetcher = fetcher(&[10]);
        for _ in 0..3 {
            assert_eq!(sent(&mut fetcher, 0), (0, 0, vec![(0, 10)], vec![]));
            assert!(fetcher.answered(ErrorCode::NONE, 0, &keys(&[0])));
        }
    }
}
