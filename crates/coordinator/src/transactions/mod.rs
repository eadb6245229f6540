//! The machine of one partition of `__transaction_state`: all transactional ids that are coordinated there.
//!
//! # How it is driven
//! As the [`Shard`](crate::Shard) of groups is: after every input the caller sends the answers, appends the
//! write and reports its outcome with [`appended`](TransactionShard::appended) or
//! [`append_failed`](TransactionShard::append_failed) before any other input, tells it of commits with
//! [`committed`](TransactionShard::committed), and calls [`on_timer`](TransactionShard::on_timer) at
//! [`next_deadline_ms`](TransactionShard::next_deadline_ms).
//!
//! The driver also sends the markers: [`take_markers`](TransactionShard::take_markers) is answered when there
//! are any, and their outcome goes back with [`markers_written`](TransactionShard::markers_written).
//!
//! # What it promises
//! - Every request is answered once, by this step or a later one.
//! - A change counts when its record is committed. Until then the transactional id is busy, and other
//!   calls about it are answered with CONCURRENT_TRANSACTIONS, or with COORDINATOR_NOT_AVAILABLE once a
//!   commit is overdue.
//! - The exception is adding partitions, whose record may follow the uncommitted record of an open or a
//!   completed transaction. The log commits in order, so its answer still rests only on what is committed.
//! - A transaction whose end is committed gets its markers: they are tried until each partition has one, by
//!   this shard or by one that replays its log.
//! - A producer whose id was given to another one changes nothing any more.

mod clock;
mod describe;
mod end;
mod init;
mod log;
mod markers;
mod partitions;
mod record;
mod settings;
mod step;
mod transaction;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use klamm_protocol::ErrorCode;

pub use describe::{ListedTransaction, TransactionDescription};
pub use record::TransactionRecord;
pub use settings::TransactionSettings;
pub use step::{
    InitTransactionalProducer, TransactionAnswer, TransactionMarkers, TransactionResponse,
    TransactionStep, TransactionWrite, TransactionalProducer, WrittenMarkers,
};
pub use transaction::TransactionState;

use crate::answer::RequestId;
use crate::moment::{AgeTracker, Moment};
use transaction::Transaction;

/// The coordinator of one partition of `__transaction_state`.
#[derive(Debug)]
pub struct TransactionShard {
    settings: TransactionSettings,
    /// The finalized level of the feature `transaction.version`.
    transaction_version: i16,
    phase: Phase,
    /// The leader epoch of the partition. Markers carry it, so that partitions refuse those of an
    /// earlier coordinator.
    coordinator_epoch: i32,
    transactions: BTreeMap<Arc<str>, TransactionEntry>,
    /// Appended and not committed yet, in the order of the log.
    waiting: VecDeque<PendingChanges>,
    /// The offset after the last record that is in the log.
    written_end: i64,
    /// The offset after the last record that is committed.
    committed_end: i64,
    /// Decided transactions by the time of their next step: to be completed, or to have their
    /// markers sent again.
    agenda: BTreeSet<(i64, Arc<str>)>,
    /// Decided transactions whose markers are to be sent now.
    unsent: VecDeque<Arc<str>>,
    /// The driver's `take_markers` request, while it waits.
    sender: Option<RequestId>,
    next_timeout_check_ms: i64,
    next_expiry_ms: i64,
    ages: AgeTracker,
}

/// Whether the shard may answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Inactive,
    Loading,
    Active,
}

/// One transactional id.
#[derive(Debug)]
struct TransactionEntry {
    /// As the last committed record says.
    current: Transaction,
    /// The states in its appended but uncommitted records, in log order. `None` removes the id. All
    /// but the first add partitions.
    uncommitted: Vec<Option<Transaction>>,
    /// Set if the records of this transaction version could not store a change. As in Kafka the id takes
    /// no other change, but only until its transaction would time out.
    refused_until_ms: Option<i64>,
    /// When a check first found the transaction open, on the monotonic clock. It also times out by
    /// this clock, since a wall clock that is set back would delay readers by as much.
    seen_open_ms: Option<i64>,
}

/// Changes that count when the log is committed up to an offset.
#[derive(Debug)]
struct PendingChanges {
    end_offset: i64,
    deadline_ms: i64,
    /// The transactional id of each record. Its entry holds the change.
    ids: Vec<Arc<str>>,
    answer: Option<TransactionAnswer>,
}

impl TransactionEntry {
    fn new(current: Transaction) -> Self {
        Self {
            current,
            uncommitted: Vec::new(),
            refused_until_ms: None,
            seen_open_ms: None,
        }
    }

    /// Whether the transaction has been open for longer than its producer allowed, by either clock.
    fn is_timed_out(&mut self, now: Moment) -> bool {
        if self.current.deadline_ms().is_none() {
            return false;
        }
        let open_ms = now.monotonic_ms - *self.seen_open_ms.get_or_insert(now.monotonic_ms);
        self.current.is_timed_out(now.wall_ms) || open_ms > i64::from(self.current.timeout_ms)
    }

    /// Whether the transaction is decided and not completed.
    fn is_decided(&self) -> bool {
        self.current.state.is_prepared() && self.uncommitted.is_empty()
    }

    /// Whether another change has to finish first. A decided transaction is busy until its markers
    /// are written.
    fn is_busy(&self, now: Moment) -> bool {
        !self.uncommitted.is_empty() || self.current.state.is_prepared() || self.is_refused(now)
    }

    fn is_refused(&self, now: Moment) -> bool {
        self.refused_until_ms
            .is_some_and(|until_ms| now.monotonic_ms < until_ms)
    }
}

impl TransactionShard {
    /// A shard that coordinates nothing yet.
    #[must_use]
    pub fn new(settings: TransactionSettings) -> Self {
        Self {
            settings,
            transaction_version: 0,
            phase: Phase::Inactive,
            coordinator_epoch: -1,
            transactions: BTreeMap::new(),
            waiting: VecDeque::new(),
            written_end: 0,
            committed_end: 0,
            agenda: BTreeSet::new(),
            unsent: VecDeque::new(),
            sender: None,
            next_timeout_check_ms: 0,
            next_expiry_ms: 0,
            ages: AgeTracker::default(),
        }
    }

    /// The feature `transaction.version` has this level now.
    pub fn set_transaction_version(&mut self, level: i16) {
        self.transaction_version = level;
    }

    /// This broker became the partition's leader in this epoch and begins to replay it.
    pub fn start_loading(&mut self, leader_epoch: i32) {
        debug_assert_eq!(
            self.phase,
            Phase::Inactive,
            "a shard is unloaded before it is loaded again"
        );
        self.phase = Phase::Loading;
        self.coordinator_epoch = leader_epoch;
    }

    /// Whether the shard replays its log.
    #[must_use]
    pub fn is_loading(&self) -> bool {
        self.phase == Phase::Loading
    }

    /// Everything below `end_offset`, the log's end, has been replayed and is committed: the shard
    /// coordinates from now on, and goes on with the transactions that were decided and not completed.
    pub fn finish_loading(&mut self, end_offset: i64, now: Moment) {
        self.phase = Phase::Active;
        self.written_end = end_offset;
        self.committed_end = end_offset;
        self.plan_timeout_check(now);
        self.next_expiry_ms =
            now.monotonic_ms + self.settings.transaction_remove_expired_interval_ms;

        let decided = self
            .transactions
            .iter()
            .filter(|(_, entry)| entry.current.state.is_prepared());
        self.agenda = decided
            .map(|(id, _)| (now.monotonic_ms, Arc::clone(id)))
            .collect();
    }

    /// Drops the state after this broker has lost the partition. Returns NOT_COORDINATOR for every
    /// waiting request.
    #[must_use]
    pub fn unload(&mut self) -> Vec<TransactionAnswer> {
        let emptied = std::mem::replace(self, Self::new(self.settings.clone()));
        let waiting = emptied
            .waiting
            .into_iter()
            .filter_map(|waiting| waiting.answer);

        let refused = waiting.map(
            |TransactionAnswer { request, response }| TransactionAnswer {
                request,
                response: response.into_failure(ErrorCode::NOT_COORDINATOR),
            },
        );
        let sender = emptied.sender.map(|request| TransactionAnswer {
            request,
            response: TransactionResponse::Markers(Err(ErrorCode::NOT_COORDINATOR)),
        });
        refused.chain(sender).collect()
    }

    /// Why no request can be served now.
    fn unavailable(&self) -> Option<ErrorCode> {
        match self.phase {
            Phase::Inactive => Some(ErrorCode::NOT_COORDINATOR),
            Phase::Loading => Some(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS),
            Phase::Active => None,
        }
    }

    /// Returns the error for a request whose id is busy. While a commit is overdue this broker may not be the
    /// coordinator any more, so the client is sent to look for it.
    fn busy_error(&self, now: Moment) -> ErrorCode {
        if self.is_commit_overdue(now) {
            ErrorCode::COORDINATOR_NOT_AVAILABLE
        } else {
            ErrorCode::CONCURRENT_TRANSACTIONS
        }
    }

    fn is_commit_overdue(&self, now: Moment) -> bool {
        self.waiting
            .front()
            .is_some_and(|oldest| oldest.deadline_ms <= now.monotonic_ms)
    }

    /// The entry of an id that a producer says it has.
    fn entry(&self, transactional_id: &str) -> Result<&TransactionEntry, ErrorCode> {
        if transactional_id.is_empty() {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        self.unavailable().map_or(Ok(()), Err)?;
        self.transactions
            .get(transactional_id)
            .ok_or(ErrorCode::INVALID_PRODUCER_ID_MAPPING)
    }

    /// Checks the shard's invariants.
    ///
    /// # Panics
    /// If one does not hold.
    pub fn check_invariants(&self) {
        assert!(
            self.committed_end <= self.written_end,
            "committed what is not written"
        );
        assert!(
            self.waiting
                .iter()
                .is_sorted_by_key(|waiting| waiting.end_offset),
            "waiting out of order"
        );

        // Each id must be in `waiting` once for each of its uncommitted changes. Both sides are sorted by id.
        let ids = self.waiting.iter().flat_map(|waiting| &waiting.ids);
        let mut written: Vec<&Arc<str>> = ids.collect();
        written.sort();
        let changed = self
            .transactions
            .iter()
            .flat_map(|(id, entry)| std::iter::repeat_n(id, entry.uncommitted.len()));
        assert!(
            changed.eq(written),
            "a change without its record, or the reverse"
        );

        for entry in self.transactions.values() {
            let mut followers = entry.uncommitted.iter().skip(1);
            let is_open = |next: &Transaction| next.state == TransactionState::Ongoing;
            assert!(
                followers.all(|next| next.as_ref().is_some_and(is_open)),
                "only added partitions follow a change that is not committed"
            );
        }
    }

    /// Returns about how many entries [`Self::check_invariants`] visits.
    pub fn entry_count(&self) -> usize {
        self.transactions.len() + self.waiting.len()
    }
}
