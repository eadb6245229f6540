//! One partition's log.
//!
//! [`Log`] is composed of components that keep their state private, such as its segment list, offsets
//! and leader epochs. Each job that spans them is a type that borrows the log, such as [`LogWriter`],
//! [`LogReader`] and [`Cleaner`]. [`rank`] has the order of their locks.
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

mod abort_search;
mod append;
mod batches;
mod compaction;
mod damage;
mod deletions;
mod epoch_cache;
mod flush;
mod inspect;
mod join;
mod journaled;
mod lifecycle;
mod manifest;
mod neighbours;
mod offer;
mod offsets;
mod open;
mod producer_loader;
mod producer_table;
mod read;
mod record_sync;
mod recovery;
mod reindex;
mod repair;
mod retention;
mod rewrites;
mod scrub;
mod segment_list;
mod sending;
mod snapshot_copy;
mod snapshots;
pub(crate) mod summary;
mod tier;
mod timestamps;
mod truncate;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use klamm_records::AcceptedBatch;

pub use append::{AppendError, Appended, FlushDue, LeaderAppend, LogWriter};
pub use compaction::{Cleanable, Cleaner, CleanerLimits, Compacted, CompactionError, Pace};
pub use damage::{DamageKind, DamageList, DamageTracker, DamagedRange};
pub use flush::{FlushOutcome, Flusher};
pub use inspect::Inspected;
pub use journaled::{JournalWriter, flush_together};
pub use lifecycle::Lifecycle;
pub use manifest::{ManifestWriter, stored_damage};
pub use offer::Offer;
pub use open::{LastWriter, LogOpening, RecoveryReport, Truncation};
pub use producer_table::ProducerTable;
pub use read::{FileSlice, LogReader, ReadError, ReadHint, Slice};
pub use record_sync::sync_records;
pub use repair::{Filled, Hole, LogRepair};
pub use retention::{DeletedSegments, LogRetention};
pub use scrub::{ScrubPosition, ScrubStep, Scrubber};
pub use tier::{
    ClosedSegment, LocalSegments, LocalTier, SegmentSummary, TierStart, TierStartError,
};
pub use truncate::{PreparedTruncation, Truncator};

use crate::config::LogConfig;
use crate::epochs::EpochEnd;
use crate::error::StorageError;
use crate::files::PartitionDir;
use crate::journal::Journal;
use crate::log::compaction::CompactionState;
use crate::log::damage::DamageState;
use crate::log::deletions::PendingDeletions;
use crate::log::epoch_cache::EpochCache;
use crate::log::flush::FlushState;
use crate::log::journaled::JournalState;
use crate::log::manifest::ManifestStore;
use crate::log::offsets::LogOffsets;
use crate::log::retention::RetentionState;
use crate::log::rewrites::{Generation, RewriteControl};
use crate::log::segment_list::{History, SegmentList, Segments, floor};
use crate::log::snapshots::Snapshots;
use crate::producers::ProducerStates;
use crate::segment::{Appender, ShortenedCopy};
use crate::sync::{Mutex, MutexGuard, rank};
use klamm_layout::epochs::EpochStart;

/// A partition's log.
#[derive(Debug)]
pub struct Log {
    home: Arc<PartitionDir>,
    config: ArcSwap<LogConfig>,
    segments: SegmentList,
    offsets: LogOffsets,
    epochs: EpochCache,
    state: Mutex<LockedState, rank::LogState>,
    flush: FlushState,
    journaled: JournalState,
    rewrites: RewriteControl,
    compaction: CompactionState,
    retention: RetentionState,
    /// The copy for a truncation that is about to begin.
    prepared: Mutex<Option<ShortenedCopy>, rank::PreparedTruncation>,
    damage: DamageState,
    manifest: ManifestStore,
    /// A write or sync failed in a way that leaves unknown what is on the device: nothing more may be
    /// written.
    is_failed: AtomicBool,
}

/// The part of a log that only changes need.
#[derive(Debug)]
struct LockedState {
    appender: Appender,
    /// Always the state at the log end.
    producers: ProducerStates,
    snapshots: Snapshots,
    deletions: PendingDeletions,

    /// Whether compaction has withdrawn the manifest entries of segments that it is about to replace.
    is_replacing: bool,
    /// Whether anything was written since the log was opened.
    is_changed: bool,
    is_closed: bool,
    /// The replica's current leader epoch, or −1 before the first. Appends for an earlier one are
    /// refused.
    leader_epoch: i32,
    /// Whether an append commits its records, because neither a follower nor a sync is awaited.
    is_alone: bool,
    /// The offset and epoch of each batch whose falling epoch made a follower refuse the last
    /// response. If the leader sends the same ones again, they are accepted.
    unverified: Vec<(i64, i32)>,
}

impl Log {
    /// Returns the interface for appends.
    pub fn writer(&self) -> LogWriter<'_> {
        LogWriter { log: self }
    }

    /// Returns the interface for reads and searches.
    pub fn reader(&self) -> LogReader<'_> {
        LogReader { log: self }
    }

    /// Returns the interface for flushes.
    pub fn flusher(&self) -> Flusher<'_> {
        Flusher { log: self }
    }

    /// Returns the interface for the journal.
    pub fn journal_writer(&self) -> JournalWriter<'_> {
        JournalWriter { log: self }
    }

    /// Returns the interface for compaction.
    pub fn cleaner(&self) -> Cleaner<'_> {
        Cleaner { log: self }
    }

    /// Returns the interface for retention.
    pub fn retention(&self) -> LogRetention<'_> {
        LogRetention { log: self }
    }

    /// Returns the interface for tiered storage.
    pub fn tier(&self) -> LocalTier<'_> {
        LocalTier { log: self }
    }

    /// Returns the interface for the producer state.
    pub fn producer_table(&self) -> ProducerTable<'_> {
        ProducerTable { log: self }
    }

    /// Returns the interface for the manifest.
    pub fn manifest(&self) -> ManifestWriter<'_> {
        ManifestWriter { log: self }
    }

    /// Returns the interface for closing and renaming.
    pub fn lifecycle(&self) -> Lifecycle<'_> {
        Lifecycle { log: self }
    }

    /// Returns the operations that remove records from the log's end.
    pub fn truncator(&self) -> Truncator<'_> {
        Truncator { log: self }
    }

    /// Shorthand for [`Truncator::truncate_to`].
    pub fn truncate_to(&self, offset: i64, now_ms: i64) -> Result<bool, StorageError> {
        self.truncator().truncate_to(offset, now_ms)
    }

    /// Shorthand for [`Truncator::truncate_fully_and_start_at`].
    pub fn truncate_fully_and_start_at(
        &self,
        offset: i64,
        log_start_offset: i64,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        self.truncator()
            .truncate_fully_and_start_at(offset, log_start_offset, now_ms)
    }

    /// Returns the interface for changes of the damaged ranges.
    pub fn damage_tracker(&self) -> DamageTracker<'_> {
        DamageTracker { log: self }
    }

    /// Returns the interface for repairs.
    pub fn repair(&self) -> LogRepair<'_> {
        LogRepair { log: self }
    }

    /// Returns the interface for scrubs.
    pub fn scrubber(&self) -> Scrubber<'_> {
        Scrubber { log: self }
    }

    /// Returns the offsets that the log lacks, or may lack.
    #[inline]
    pub fn damage(&self) -> DamageList {
        if self.damage.is_empty() {
            return DamageList::default();
        }
        self.damage_tracker().current()
    }

    /// See [`LogWriter::append_as_leader`].
    #[inline]
    pub fn append_as_leader(
        &self,
        batches: &[AcceptedBatch<'_>],
        how: LeaderAppend,
    ) -> Result<Appended, AppendError> {
        self.writer().append_as_leader(batches, how)
    }

    /// See [`LogWriter::append_as_follower`].
    #[inline]
    pub fn append_as_follower(
        &self,
        bytes: &[u8],
        leader_epoch: i32,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        self.writer()
            .append_as_follower(bytes, leader_epoch, now_ms)
    }

    /// See [`LogWriter::append_as_mirror`].
    #[inline]
    pub fn append_as_mirror(
        &self,
        bytes: &[u8],
        end_offset: i64,
        leader_epoch: i32,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        self.writer()
            .append_as_mirror(bytes, end_offset, leader_epoch, now_ms)
    }

    /// See [`LogReader::read`].
    #[inline]
    pub fn read(
        &self,
        offset: i64,
        end_offset: i64,
        bytes_max: usize,
        min_one_batch: bool,
        hint: Option<ReadHint>,
    ) -> Result<Slice, ReadError> {
        self.reader()
            .read(offset, end_offset, bytes_max, min_one_batch, hint)
    }

    /// See [`Flusher::flush`].
    #[inline]
    pub fn flush(&self, offset: i64) -> Result<FlushOutcome, StorageError> {
        self.flusher().flush(offset)
    }

    /// See [`Lifecycle::close`].
    #[inline]
    pub fn close(&self, sync: bool) -> Result<bool, StorageError> {
        self.lifecycle().close(sync)
    }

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
        self.tier().leave_tier_if_disabled(&mut state);
    }

    /// Returns the offset below which this log, or the one that it was copied from, may have removed
    /// tombstones and transaction markers.
    pub fn purged_offset(&self) -> i64 {
        self.manifest.purged_offset()
    }

    /// The first offset that may be read.
    #[inline]
    pub fn log_start_offset(&self) -> i64 {
        self.offsets.start()
    }

    /// The offset that the next record gets.
    #[inline]
    pub fn log_end_offset(&self) -> i64 {
        self.offsets.end()
    }

    /// The offset up to which records are replicated, as far as the log was told.
    #[inline]
    pub fn high_watermark(&self) -> i64 {
        self.offsets.high_watermark()
    }

    /// The offset up to which every transaction is decided, at most the high watermark.
    #[inline]
    pub fn last_stable_offset(&self) -> i64 {
        self.offsets.last_stable()
    }

    /// The offset up to which the log is known to be on the device.
    pub fn recovery_point(&self) -> i64 {
        self.flush.recovery_point()
    }

    /// Returns the offset from which the next recovery must verify the log. It stays below a gap, so that the
    /// producer state is built again if a crash interrupts the repair.
    pub fn verified_to(&self) -> i64 {
        self.recovery_point()
            .min(self.damage().first_gap().unwrap_or(i64::MAX))
    }

    /// Returns the first offset that can be read from the local disk.
    pub fn local_log_start_offset(&self) -> i64 {
        self.log_start_offset()
            .max(self.segments.load()[0].base_offset())
    }

    /// Whether `offset` is in the log but no longer on the local disk.
    pub fn is_remote(&self, offset: i64) -> bool {
        offset < self.segments.load()[0].base_offset() && offset >= self.log_start_offset()
    }

    /// Up to where the log is compacted; the log start where it never was.
    pub fn compacted_to(&self) -> i64 {
        self.compaction.compacted_to()
    }

    /// Returns the offset below which the records survive a power loss, in the log's files or in the journal.
    pub fn durable_offset(&self) -> i64 {
        self.recovery_point().max(self.journaled.offset())
    }

    /// Returns the journal of the log's directory. `None` for a log that was opened by itself.
    pub fn journal(&self) -> Option<&Arc<Journal>> {
        self.home.journal()
    }

    /// Whether the log was deleted, moved or set aside. Its errors say nothing about the disk then, since its files
    /// may be gone.
    pub fn has_left(&self) -> bool {
        self.home.has_left()
    }

    /// Raises the high watermark, at most to the log end; returns the old and the new one if it moved.
    pub fn advance_high_watermark(&self, offset: i64) -> Option<(i64, i64)> {
        let offset = offset.min(self.log_end_offset());
        let moved = self.offsets.raise_high_watermark(offset)?;
        // Only a log with transactions takes the lock: a marker that is now committed releases the
        // last stable offset.
        if self.offsets.has_unstable() {
            self.offsets
                .complete_transactions(&mut self.lock().producers, offset);
        }
        Some(moved)
    }

    /// Starts a leader epoch, and fences appends for earlier ones.
    ///
    /// `is_alone` says that this replica's copy commits a record, even unsynced. An append then
    /// raises the high watermark itself, unless `flush.messages` requires a flush first.
    pub fn begin_epoch(&self, leader_epoch: i32, is_alone: bool) {
        let mut state = self.state.lock();
        state.leader_epoch = leader_epoch;
        state.is_alone = is_alone;
        self.tier().leave_tier_if_disabled(&mut state);
    }

    /// Raises the high watermark as [`Log::advance_high_watermark`] does, if there are no other replicas.
    pub fn advance_if_alone(&self, offset: i64) -> Option<(i64, i64)> {
        let mut state = self.state.lock();
        if !state.is_alone {
            return None;
        }
        self.offsets
            .commit(&mut state.producers, offset.min(self.log_end_offset()))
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
        self.offsets
            .set_high_watermark(&mut state.producers, offset);
        offset
    }

    /// Bytes of all segments.
    pub fn size(&self) -> u64 {
        self.segments
            .load()
            .iter()
            .map(|segment| segment.size())
            .sum()
    }

    /// The storable log start as its checkpoint needs it: `None` if the first segment's name says it.
    /// It never does in a tiered log.
    pub(crate) fn log_start_to_checkpoint(&self) -> Option<i64> {
        let base_offset = self.segments.load()[0].base_offset();
        Some(self.offsets.storable_start())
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

    /// Returns the end of the largest epoch at or below `epoch`; `None` if no such epoch is known.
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
        self.segments.load().len() + self.producer_table().producer_count()
    }

    /// Runs `act`, which must only read, while the log cannot change.
    pub(crate) fn while_unchanged<T>(&self, act: impl FnOnce() -> T) -> T {
        let _state = self.lock();
        act()
    }

    /// Takes the lock that serializes all changes.
    fn lock(&self) -> MutexGuard<'_, LockedState> {
        self.state.lock()
    }

    pub(crate) fn active_base_offset(&self) -> i64 {
        self.segments.active().base_offset()
    }

    /// Whether the log is open, and has not been truncated since `generation` was read.
    fn is_in_generation(&self, state: &LockedState, generation: Generation) -> bool {
        !state.is_closed && !self.is_failed() && self.rewrites.generation() == generation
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
