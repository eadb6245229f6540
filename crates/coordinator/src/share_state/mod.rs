//! The machine of one partition of `__share_group_state`, which stores the delivery state of share groups
//! (KIP-932).
//!
//! # How it is driven
//! As the [`Shard`](crate::Shard) of groups is: after every input the caller sends the answers, appends the
//! write and reports its outcome with [`appended`](ShareStateShard::appended) or
//! [`append_failed`](ShareStateShard::append_failed) before any other input, tells it of commits with
//! [`committed`](ShareStateShard::committed), and calls [`on_timer`](ShareStateShard::on_timer) at
//! [`next_deadline_ms`](ShareStateShard::next_deadline_ms).
//!
//! # What it promises
//! - Every request is answered once, by this step or a later one, and only with committed state.
//! - A request with an outdated leader epoch or state epoch changes nothing.
//! - Everything below [`redundant_below`](ShareStateShard::redundant_below) may be deleted from the log: a
//!   shard that replays the rest has the same state.

mod combine;
mod log;
mod progress;
mod record;
mod requests;
mod snapshots;
mod state;
mod step;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use klamm_protocol::{ErrorCode, Uuid};

pub use progress::ShareProgress;
pub use record::ShareStateRecord;
pub use state::{ShareStateBatch, ShareStateChange, ShareStateKey};
pub use step::{
    ShareStateAnswer, ShareStateReply, ShareStateResult, ShareStateStep, ShareStateWrite,
};

use crate::moment::Moment;
use state::SharePartitionState;
use step::refused;

/// The operator's settings for share group state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareStateSettings {
    /// `share.coordinator.snapshot.update.records.per.snapshot`: how many updates follow a snapshot.
    pub updates_per_snapshot: i32,
    /// `share.coordinator.write.timeout.ms`: how long an answer waits for its record to be committed.
    pub write_timeout_ms: i64,
    /// `share.coordinator.cold.partition.snapshot.interval.ms`: how often share partitions without updates
    /// get a new snapshot, so that their old one can be deleted.
    pub cold_snapshot_interval_ms: i64,
}

impl Default for ShareStateSettings {
    fn default() -> Self {
        Self {
            updates_per_snapshot: 500,
            write_timeout_ms: 5_000,
            cold_snapshot_interval_ms: 300_000,
        }
    }
}

/// The coordinator of one partition of `__share_group_state`.
#[derive(Debug)]
pub struct ShareStateShard {
    settings: ShareStateSettings,
    phase: Phase,
    states: BTreeMap<Arc<ShareStateKey>, SharePartitionState>,
    /// The log offset of each state's latest snapshot.
    snapshot_offsets: BTreeSet<i64>,
    /// Pairs of an offset and the value that `redundant_below` takes once the log is committed up
    /// to it. A record supersedes nothing before it is committed, because the next leader may
    /// truncate it.
    pending_redundancy: VecDeque<(i64, i64)>,
    redundant_below: i64,
    /// Appended and not committed yet, in the order of the log.
    waiting: VecDeque<PendingResponse>,
    /// The offset after the last record that is in the log.
    written_end: i64,
    /// The offset after the last record that is committed.
    committed_end: i64,
    next_cold_snapshots_ms: i64,
    /// Deleted topics that may still have states.
    deleted_topics: BTreeSet<Uuid>,
    /// No timer writes before this time, since the log refused the last such write.
    paused_until_ms: i64,
}

/// Whether the shard may answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Inactive,
    Loading,
    Active,
}

/// An answer that leaves when the log is committed up to an offset.
#[derive(Debug)]
struct PendingResponse {
    end_offset: i64,
    deadline_ms: i64,
    answer: ShareStateAnswer,
}

impl ShareStateShard {
    /// A shard that coordinates nothing yet.
    #[must_use]
    pub fn new(settings: ShareStateSettings) -> Self {
        Self {
            settings,
            phase: Phase::Inactive,
            states: BTreeMap::new(),
            snapshot_offsets: BTreeSet::new(),
            pending_redundancy: VecDeque::new(),
            redundant_below: 0,
            waiting: VecDeque::new(),
            written_end: 0,
            committed_end: 0,
            next_cold_snapshots_ms: 0,
            deleted_topics: BTreeSet::new(),
            paused_until_ms: 0,
        }
    }

    /// This broker became the partition's leader and begins to replay it.
    pub fn start_loading(&mut self) {
        debug_assert_eq!(
            self.phase,
            Phase::Inactive,
            "a shard is unloaded before it is loaded again"
        );
        self.phase = Phase::Loading;
    }

    /// Whether the shard replays its log.
    #[must_use]
    pub fn is_loading(&self) -> bool {
        self.phase == Phase::Loading
    }

    /// Everything below `end_offset`, the log's end, has been replayed and is committed: the shard
    /// coordinates from now on.
    pub fn finish_loading(&mut self, end_offset: i64, now: Moment) {
        self.phase = Phase::Active;
        self.written_end = end_offset;
        self.committed_end = end_offset;
        self.redundant_below = self.first_needed_offset();
        self.next_cold_snapshots_ms = now.monotonic_ms + self.settings.cold_snapshot_interval_ms;
    }

    /// Drops the state after this broker has lost the partition. Returns NOT_COORDINATOR for every
    /// waiting request.
    #[must_use]
    pub fn unload(&mut self) -> Vec<ShareStateAnswer> {
        let emptied = std::mem::replace(self, Self::new(self.settings.clone()));
        let waiting = emptied.waiting.into_iter();
        waiting
            .map(|waiting| refused(waiting.answer.request, ErrorCode::NOT_COORDINATOR))
            .collect()
    }

    /// Everything below this offset is superseded by records that are committed.
    #[must_use]
    pub fn redundant_below(&self) -> i64 {
        self.redundant_below
    }

    /// Returns the first offset that the state rests on, committed or not.
    fn first_needed_offset(&self) -> i64 {
        self.snapshot_offsets
            .first()
            .copied()
            .unwrap_or(self.written_end)
    }

    /// Why no request can be served now.
    fn unavailable(&self) -> Result<(), ErrorCode> {
        match self.phase {
            Phase::Inactive => Err(ErrorCode::NOT_COORDINATOR),
            Phase::Loading => Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS),
            Phase::Active => Ok(()),
        }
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
            self.redundant_below <= self.committed_end.min(self.first_needed_offset()),
            "prunes too much"
        );
        assert!(
            self.waiting
                .iter()
                .is_sorted_by_key(|waiting| waiting.end_offset),
            "waiting out of order"
        );

        let mut offsets: Vec<i64> = self
            .states
            .values()
            .map(|state| state.snapshot_offset)
            .collect();
        offsets.sort_unstable();
        assert!(
            self.snapshot_offsets.iter().eq(offsets.iter()),
            "a snapshot is missing or left over"
        );

        for (key, state) in &self.states {
            let batches = &state.batches;
            assert!(
                batches.is_sorted_by(|left, right| left.last_offset < right.first_offset),
                "batches of {key:?} overlap"
            );
        }
    }

    /// Returns about how many entries [`Self::check_invariants`] visits.
    pub fn entry_count(&self) -> usize {
        let batches: usize = self.states.values().map(|state| state.batches.len()).sum();
        self.states.len() + batches + self.waiting.len()
    }
}
