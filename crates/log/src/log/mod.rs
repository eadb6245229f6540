//! One partition's log.
//!
//! All methods take `&self` and may be called from any thread. Changes are serialized by one short lock.
//! Reads take no lock: they work on an immutable view of the segments and on published ends.
//!
//! Which calls may block on the disk: appends write into the page cache (and stall when the disk cannot keep
//! up); reads look up places with small reads; [`Log::flush`], [`Log::close`], truncation, deletion and
//! opening wait for the disk and belong on a helper thread.
//!
//! Invariants:
//! - `log start ≤ high watermark ≤ log end`, `last stable ≤ high watermark`, `recovery point ≤ durable offset ≤ log end`;
//! - segments are contiguous: what is behind a segment's last batch begins at the next one's base offset or
//!   later;
//! - the last segment is the only one that grows, and there always is one;
//! - below the recovery point, log, leader epochs and names are on the device, and so are all index entries
//!   that were written; entries may be missing, but none is wrong.

mod append;
mod batches;
mod compaction;
mod flaws;
mod flush;
mod inspect;
mod inventory;
mod join;
mod journaled;
mod listing;
mod lost_end;
mod neighbours;
mod offsets;
mod open;
mod producer_loader;
mod purged;
mod read;
mod recover;
mod reindex;
mod repair;
mod rescue;
mod retention;
mod scrub;
mod sending;
mod slice_end;
mod snapshot_copy;
mod snapshots;
mod start_mark;
mod summary;
mod tier;
mod truncate;

use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, MutexGuard, RwLock};

pub use append::{AppendError, Appended, FlushDue, LeaderAppend};
pub use compaction::{Cleanable, CleanerLimits, Compacted, CompactionError, Pace};
pub(crate) use flaws::stored_losses;
pub use flaws::{Flaw, FlawKind};
pub use flush::Flushed;
pub use inspect::Inspected;
pub use journaled::flush_together;
pub use open::{LogOpening, RecoveryReport, Truncation};
pub use read::{FileSlice, ReadError, ReadHint, Slice};
pub use repair::{Filled, Hole, Offer};
pub use retention::DeletedSegments;
pub use scrub::{ScrubPosition, Scrubbed};
pub use tier::{ClosedSegment, LocalSegments, SegmentSummary, TierStart, TierStartError};
pub use truncate::PreparedTruncation;

use crate::config::LogConfig;
use crate::epochs::{EpochEnd, LeaderEpochs};
use crate::error::StorageError;
use crate::files::Home;
use crate::index::AbortedTransaction;
use crate::log::flaws::Flaws;
use crate::log::flush::FlushState;
use crate::log::inventory::Listed;
use crate::log::journaled::Journaled;
use crate::log::retention::Deletion;
use crate::log::snapshots::Snapshots;
use crate::producers::{ProducerState, ProducerStates, VerificationGuard};
use crate::segment::{Appender, Segment, SegmentEnd, ShortenedCopy};
use klamm_layout::epochs::{EpochStart, LEADER_EPOCH_CHECKPOINT};

/// No transaction is open.
const NONE_UNSTABLE: i64 = i64::MAX;

type Segments = Vec<Arc<Segment>>;

/// A partition's log.
#[derive(Debug)]
pub struct Log {
    home: Arc<Home>,
    config: ArcSwap<LogConfig>,
    /// The segments in the order of their base offsets. A change stores a new list, so a reader
    /// keeps a consistent one.
    segments: ArcSwap<Segments>,
    log_start_offset: AtomicI64,
    /// Stored after the batches and their segment are visible, so every offset below it can be
    /// read.
    end_offset: AtomicI64,
    /// It rises without the lock. Only a truncation or `set_high_watermark` lowers it.
    high_watermark: AtomicI64,
    /// The first offset of the oldest transaction whose end is not committed, or `NONE_UNSTABLE`.
    /// It is a copy from the producer state, for readers. It is stored before the log end passes
    /// that offset.
    first_unstable_offset: AtomicI64,
    epochs: RwLock<LeaderEpochs>,
    state: Mutex<LockedState>,
    flush: FlushState,
    journaled: Journaled,
    /// Up to where the log is compacted.
    compacted_to: AtomicI64,
    /// Rises with each truncation, and whenever else a running compaction must be abandoned.
    cuts: AtomicU64,
    /// Rises before and after committed records are truncated, so it is odd meanwhile. A read that
    /// sees it odd or changed is repeated under the lock.
    withdrawals: AtomicU64,
    /// The copy for a truncation that is about to begin.
    prepared: Mutex<Option<ShortenedCopy>>,
    /// The offsets that the log lacks or doubts.
    flaws: Flaws,
    /// Below this offset, compaction has removed tombstones or markers.
    purged_offset: AtomicI64,
    /// Held by a round of compaction and by a repair, which write files of the same names. The end of the log's work
    /// waits for it. It is taken before the flush exclusion.
    rewriting: Mutex<()>,
    /// What made the latest round of compaction fail.
    damage: Mutex<Option<compaction::Damage>>,
    /// The base offset of the last segment that got a warning about timestamps in the future, or
    /// −1.
    kept_by_future: AtomicI64,
    /// A write or sync failed in a way that leaves unknown what is on the device: nothing more may be
    /// written.
    is_failed: AtomicBool,
}

/// The part of a log that only changes need. The lock is taken after the flush exclusion, and
/// before `epochs`.
#[derive(Debug)]
struct LockedState {
    appender: Appender,
    /// Always the state at the log end.
    producers: ProducerStates,
    snapshots: Snapshots,
    deletions: Vec<Deletion>,
    /// The segments that the inventory's file lists.
    inventory: Vec<Listed>,
    /// Whether that file is the only evidence of some damage, and was written since its last sync.
    is_inventory_unsynced: bool,
    /// Whether compaction has unlisted segments that it is about to replace.
    is_replacing: bool,
    /// Whether anything was written since the log was opened.
    is_changed: bool,
    is_closed: bool,
    /// The replica's current leader epoch, or −1 before the first. Appends for an earlier one are
    /// refused.
    leader_epoch: i32,
    /// Whether there are no other replicas, so that what is appended is committed.
    is_alone: bool,
    /// The offset and epoch of each batch whose falling epoch made a follower refuse the last
    /// response. If the leader sends the same ones again, they are accepted.
    doubted: Vec<(i64, i32)>,
}

impl Log {
    /// The partition's folder.
    pub fn dir(&self) -> PathBuf {
        self.home.path()
    }

    /// Returns the current settings.
    pub fn config(&self) -> Arc<LogConfig> {
        self.config.load_full()
    }

    /// Replaces the settings.
    pub fn set_config(&self, config: Arc<LogConfig>) {
        if !self.config.load().is_tiered {
            return self.config.store(config);
        }

        // Both change under the lock, or a log without a tier could start below its first segment.
        let mut state = self.lock();
        self.config.store(config);
        self.leave_tier_if_disabled(&mut state);
    }

    /// The first offset that may be read.
    pub fn log_start_offset(&self) -> i64 {
        self.log_start_offset.load(Ordering::Acquire)
    }

    /// The offset that the next record gets.
    pub fn log_end_offset(&self) -> i64 {
        self.end_offset.load(Ordering::Acquire)
    }

    /// The offset up to which records are replicated, as far as the log was told.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark.load(Ordering::Acquire)
    }

    /// The offset up to which every transaction is decided, at most the high watermark.
    pub fn last_stable_offset(&self) -> i64 {
        self.high_watermark()
            .min(self.first_unstable_offset.load(Ordering::Acquire))
    }

    /// The offset up to which the log is known to be on the device.
    pub fn recovery_point(&self) -> i64 {
        self.flush.recovery_point()
    }

    /// Returns the offset from which the next recovery must verify the log. It stays below a gap, so that the
    /// producer state is built again if a crash interrupts the repair.
    pub fn verified_to(&self) -> i64 {
        self.recovery_point()
            .min(self.first_gap().unwrap_or(i64::MAX))
    }

    /// Raises the high watermark, at most to the log end; returns the old and the new one if it moved.
    pub fn advance_high_watermark(&self, offset: i64) -> Option<(i64, i64)> {
        let offset = offset.min(self.log_end_offset());
        let old = self.high_watermark.fetch_max(offset, Ordering::AcqRel);
        if offset <= old {
            return None;
        }
        // Only a log with transactions takes the lock: a marker that is now committed releases the
        // last stable offset.
        if self.first_unstable_offset.load(Ordering::Acquire) != NONE_UNSTABLE {
            let mut state = self.state.lock();
            state.producers.on_high_watermark(offset);
            self.publish_first_unstable(&state);
        }
        Some((old, offset))
    }

    /// Starts a leader epoch, and fences appends for earlier ones.
    ///
    /// `is_alone` says that there is no other replica. An append then raises the high watermark
    /// itself, unless it must be flushed first.
    pub fn begin_epoch(&self, leader_epoch: i32, is_alone: bool) {
        let mut state = self.state.lock();
        state.leader_epoch = leader_epoch;
        state.is_alone = is_alone;
        self.leave_tier_if_disabled(&mut state);
    }

    /// Raises the high watermark as [`Log::advance_high_watermark`] does, if there are no other replicas.
    pub fn advance_if_alone(&self, offset: i64) -> Option<(i64, i64)> {
        let mut state = self.state.lock();
        if !state.is_alone {
            return None;
        }
        self.advance_locked(&mut state, offset.min(self.log_end_offset()))
    }

    fn advance_locked(&self, state: &mut LockedState, offset: i64) -> Option<(i64, i64)> {
        let old = self.high_watermark.fetch_max(offset, Ordering::AcqRel);
        if offset <= old {
            return None;
        }
        if self.first_unstable_offset.load(Ordering::Acquire) != NONE_UNSTABLE {
            state.producers.on_high_watermark(offset);
            self.publish_first_unstable(state);
        }
        Some((old, offset))
    }

    /// Sets the high watermark to the value of a checkpoint or a new leader, even if that is lower.
    /// Returns the new one, which is between log start and log end.
    pub fn set_high_watermark(&self, offset: i64) -> i64 {
        let mut state = self.state.lock();
        self.set_high_watermark_locked(&mut state, offset)
    }

    fn set_high_watermark_locked(&self, state: &mut LockedState, offset: i64) -> i64 {
        let offset = offset
            .min(self.log_end_offset())
            .max(self.local_log_start_offset());
        self.high_watermark.store(offset, Ordering::Release);
        state.producers.on_high_watermark(offset);
        self.publish_first_unstable(state);
        offset
    }

    fn publish_first_unstable(&self, state: &LockedState) {
        let first = state.producers.first_unstable_offset();
        let first = first.map_or(NONE_UNSTABLE, |offset| offset.max(self.log_start_offset()));
        self.first_unstable_offset.store(first, Ordering::Release);
    }

    /// Bytes of all segments.
    pub fn size(&self) -> u64 {
        self.segments
            .load()
            .iter()
            .map(|segment| segment.size())
            .sum()
    }

    /// The log start as its checkpoint needs it: `None` if the first segment's name says it. It never
    /// does in a tiered log.
    pub(crate) fn log_start_to_checkpoint(&self) -> Option<i64> {
        let base_offset = self.segments.load()[0].base_offset();
        Some(self.log_start_offset())
            .filter(|start| *start != base_offset || self.config.load().is_tiered)
    }

    /// The base offsets of the segments.
    pub fn segment_base_offsets(&self) -> Vec<i64> {
        self.segments
            .load()
            .iter()
            .map(|segment| segment.base_offset())
            .collect()
    }

    /// The latest leader epoch of which a record may be here.
    pub fn latest_epoch(&self) -> Option<i32> {
        self.epochs.read().latest().map(|entry| entry.epoch)
    }

    /// All leader epochs and where they begin.
    pub fn epochs(&self) -> Vec<EpochStart> {
        self.epochs.read().entries().to_vec()
    }

    /// Where the largest epoch at or below `epoch` ends; `None` when nothing is known of such an epoch.
    pub fn end_offset_for_epoch(&self, epoch: i32) -> Option<EpochEnd> {
        self.epochs
            .read()
            .end_offset_for(epoch, self.log_end_offset())
    }

    /// The epoch of the leader that wrote the record at `offset`.
    pub fn epoch_for_offset(&self, offset: i64) -> Option<i32> {
        self.epochs.read().epoch_for_offset(offset)
    }

    /// Notes that a leader's epoch begins at the log end. Returns where it begins.
    pub fn assign_epoch(&self, epoch: i32) -> i64 {
        let _state = self.state.lock();
        let end_offset = self.log_end_offset();
        self.epochs.write().assign(epoch, end_offset);
        end_offset
    }

    /// The producers, by id, as DescribeProducers shows them.
    pub fn producers(&self) -> Vec<ProducerState> {
        self.state.lock().producers.iter().cloned().collect()
    }

    /// How many producers are remembered.
    pub fn producer_count(&self) -> usize {
        self.state.lock().producers.len()
    }

    /// Forgets producers that wrote nothing for the time that the settings say, unless their transaction is
    /// open.
    pub fn remove_expired_producers(&self, now_ms: i64) {
        let expired_before_ms = now_ms.saturating_sub(self.config.load().producer_id_expiration_ms);
        self.state
            .lock()
            .producers
            .remove_expired(expired_before_ms);
    }

    /// Whether the log has the state of this producer.
    pub fn knows_producer(&self, producer_id: i64) -> bool {
        self.state.lock().producers.get(producer_id).is_some()
    }

    /// Whether the producer has a transaction open here in this epoch.
    pub fn has_ongoing_transaction(&self, producer_id: i64, producer_epoch: i16) -> bool {
        self.state
            .lock()
            .producers
            .has_ongoing_transaction(producer_id, producer_epoch)
    }

    /// Begins the verification of a transaction whose first batch has this header (KIP-890). `None` when the
    /// transaction is open already and needs none. The guard is passed on with the append, after the
    /// coordinator confirmed.
    pub fn start_verification(
        &self,
        header: &klamm_records::BatchHeader,
        supports_epoch_bump: bool,
        now_ms: i64,
    ) -> Option<VerificationGuard> {
        let mut state = self.state.lock();
        if state
            .producers
            .has_ongoing_transaction(header.producer_id, header.producer_epoch)
        {
            return None;
        }

        Some(
            state
                .producers
                .verifications()
                .start(header, supports_epoch_bump, now_ms),
        )
    }

    /// The aborted transactions that have records from `start_offset` up to `end_offset`, in the order of
    /// their markers.
    pub fn aborted_transactions(
        &self,
        start_offset: i64,
        end_offset: i64,
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
        let segments = self.segments.load();
        let mut found = Vec::new();
        for segment in &segments[floor(&segments, start_offset)..] {
            let visited = segment
                .transaction_index()
                .visit_from(start_offset, |entry| {
                    if entry.first_offset < end_offset {
                        found.push(entry);
                    }
                    // Every transaction that began below `end_offset` had ended by this marker, so
                    // no later entry is needed.
                    if entry.last_stable_offset >= end_offset {
                        ControlFlow::Break(())
                    } else {
                        ControlFlow::Continue(())
                    }
                })?;
            if visited.is_break() {
                break;
            }
        }
        Ok(found)
    }

    /// Refuses all further changes, because the log's disk has failed.
    pub(crate) fn fail(&self) {
        self.is_failed.store(true, Ordering::Release);
    }

    /// Whether a failed write or sync put an end to all changes.
    pub fn is_failed(&self) -> bool {
        self.is_failed.load(Ordering::Acquire)
    }

    /// Panics if an invariant is broken.
    pub fn check_invariants(&self) {
        let state = self.state.lock();
        // An I/O error stops an append or a truncation halfway. The log then refuses all changes,
        // and the next start rebuilds its state from the disk.
        if self.is_failed() {
            return;
        }

        let start = self.log_start_offset();
        let end = self.log_end_offset();
        let high_watermark = self.high_watermark();
        assert!(
            start <= high_watermark && high_watermark <= end,
            "{start} <= {high_watermark} <= {end}"
        );
        assert!(
            self.durable_offset() <= end,
            "{} <= {end}",
            self.durable_offset()
        );

        let segments = self.segments.load();
        assert!(
            segments
                .windows(2)
                .all(|pair| pair[0].end().next_offset <= pair[1].base_offset()),
            "segments overlap"
        );
        // Before its first leader epoch a log keeps its remote records, since its settings may come from old metadata.
        let may_be_remote = self.config.load().is_tiered || state.leader_epoch < 0;
        assert!(
            segments[0].base_offset() <= start || may_be_remote,
            "the log start is in a segment"
        );
        assert!(
            segments[segments.len() - 1].end().next_offset <= end,
            "the last segment ends at the log end"
        );

        assert_eq!(
            state.producers.end_offset(),
            end,
            "producer state is that of the log end"
        );
        state.producers.check_invariants();
    }

    /// Returns about how many entries [`Self::check_invariants`] visits.
    pub fn entry_count(&self) -> usize {
        self.segments.load().len() + self.producer_count()
    }

    /// Runs `act`, which must only read, while the log cannot change.
    pub(crate) fn while_unchanged<T>(&self, act: impl FnOnce() -> T) -> T {
        let _state = self.lock();
        act()
    }

    /// Returns a number that changes whenever committed records are truncated or repaired.
    pub(crate) fn withdrawals(&self) -> u64 {
        self.withdrawals.load(Ordering::SeqCst)
    }

    /// Takes the lock that serializes all changes.
    fn lock(&self) -> MutexGuard<'_, LockedState> {
        self.state.lock()
    }

    pub(crate) fn active_base_offset(&self) -> i64 {
        self.active().base_offset()
    }

    fn active(&self) -> Arc<Segment> {
        let segments = self.segments.load();
        Arc::clone(&segments[segments.len() - 1])
    }

    fn has_segment(&self, segment: &Segment) -> bool {
        let segments = self.segments.load();
        segments[floor(&segments, segment.base_offset())].id() == segment.id()
    }

    /// Whether the log is open, and has not been truncated since it had so many `cuts`.
    fn is_uncut(&self, state: &LockedState, cuts: u64) -> bool {
        !state.is_closed && !self.is_failed() && self.cuts.load(Ordering::Acquire) == cuts
    }

    /// Returns the active segment with its end, and the log end offset, all of one moment.
    fn active_with_ends(&self) -> (Arc<Segment>, SegmentEnd, i64) {
        let _state = self.lock();
        let segment = self.active();
        let end = segment.end();
        (segment, end, self.log_end_offset())
    }

    fn save_epochs(&self, sync: bool) -> Result<(), StorageError> {
        // The lock keeps the folder from being renamed.
        let mut epochs = self.epochs.write();
        let path = self.home.join(LEADER_EPOCH_CHECKPOINT);
        epochs.save(self.home.disk(), &path, sync)
    }

    /// Fails the log and returns the error. A full disk or a lack of resources does not fail it, since those pass.
    /// Nor does a folder that somebody has removed: nothing is left in it to contradict the log, and a repair fills it.
    fn failed(&self, error: StorageError) -> StorageError {
        let is_removed = error.is_not_found() && self.is_folder_gone();
        if !error.is_full() && !error.is_shortage() && !is_removed {
            self.fail();
        }
        error
    }

    pub(crate) fn is_folder_gone(&self) -> bool {
        let found = self.home.disk().metadata(&self.dir());
        found.is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
    }
}

/// The number of the segment that holds `offset`: the last one that begins at or before it, or the first.
fn floor(segments: &[Arc<Segment>], offset: i64) -> usize {
    segments
        .partition_point(|segment| segment.base_offset() <= offset)
        .saturating_sub(1)
}
