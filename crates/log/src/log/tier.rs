//! The local end of a tiered log: closed segments are read for copying and then evicted, and a new replica
//! starts behind the records that are in the store.
//!
//! The log start and the leader epochs of a tiered log cover its remote records too.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use thiserror::Error;

use super::producer_loader::ProducerLoader;
use super::snapshots::{self, Snapshots};
use super::{DeletedSegments, Generation, LockedState, Log, snapshot_copy};
use crate::disk;
use crate::error::{START_FROM_TIER, StorageError};
use crate::producers::{ProducerState, ProducerStates, read_snapshot, snapshot};
use crate::segment::{Appender, Segment};
use klamm_layout::checkpoint::{self, CheckpointError};
use klamm_layout::epochs::EpochStart;
use klamm_layout::names::RemoteFile;
use klamm_layout::snapshot::SnapshotError;

/// A local segment as retention sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentSummary {
    /// From its base offset to the next segment's, or to the log end.
    pub offsets: Range<i64>,
    /// Bytes of its batches.
    pub bytes: u64,
    /// Its largest timestamp; without one, the last change of its file.
    pub max_timestamp: i64,
    /// The same, but the last change of its file if the timestamp lies in the future.
    pub written_ms: i64,
}

/// A log's segments and epochs at one moment. Decisions made from them lapse when the log is truncated.
#[derive(Clone, Debug)]
pub struct LocalSegments {
    /// The segments; the last is the active one.
    pub segments: Vec<SegmentSummary>,
    /// The leader epochs.
    pub epochs: Vec<EpochStart>,
    /// The log start.
    pub log_start_offset: i64,
    generation: Generation,
}

/// The state that a replica needs to go on at an offset without the records before it.
#[derive(Clone, Debug)]
pub struct TierStart {
    /// The first local offset.
    pub offset: i64,
    /// The first offset in the store.
    pub log_start_offset: i64,
    /// The leader epochs below `offset`.
    pub epochs: Vec<EpochStart>,
    /// The producers at `offset`.
    pub producers: Vec<ProducerState>,
}

/// Which file of a remote segment is damaged, so that no replica can start behind it.
#[derive(Debug, Error)]
pub enum TierStartError {
    /// The leader epochs.
    #[error(transparent)]
    Epochs(#[from] CheckpointError),
    /// The producer snapshot.
    #[error(transparent)]
    Producers(#[from] SnapshotError),
}

impl TierStart {
    /// Reads the two files of the remote segment that ends at `offsets.end`.
    pub fn parse(
        offsets: Range<i64>,
        epochs: &[u8],
        producers: &[u8],
    ) -> Result<Self, TierStartError> {
        Ok(Self {
            offset: offsets.end,
            log_start_offset: offsets.start,
            epochs: checkpoint::parse(&String::from_utf8_lossy(epochs))?,
            producers: read_snapshot(producers)?,
        })
    }
}

/// A closed segment that is being copied.
#[derive(Debug)]
pub struct ClosedSegment {
    /// The sizes of its files, in the order of [`RemoteFile::ALL`].
    pub sizes: [u32; 6],
    log: Arc<Log>,
    generation: Generation,
    segment: Arc<Segment>,
    producers: Bytes,
    epochs: Bytes,
}

impl ClosedSegment {
    /// Prepares the copy of the closed segment with these offsets; `None` if it is gone. The segment is
    /// flushed first, so that the store never has records that a loss of power takes from the log.
    pub fn open(
        log: &Arc<Log>,
        seen: &LocalSegments,
        offsets: Range<i64>,
    ) -> Result<Option<Self>, StorageError> {
        let found = log
            .segments
            .load()
            .iter()
            .find(|segment| segment.base_offset() == offsets.start)
            .cloned();
        let Some(segment) = found else {
            return Ok(None);
        };
        if !log.is_in_generation(&log.lock(), seen.generation) {
            return Ok(None);
        }

        log.flush(offsets.end)?;

        // The other replicas evict their copies once this one is in the store, so it must be whole.
        log.damage_tracker().check_intact(offsets.clone())?;
        // A repair may have put a segment behind this one since the offsets were seen.
        let has_offsets = |pair: &[Arc<Segment>]| {
            pair[0].id() == segment.id() && pair[1].base_offset() == offsets.end
        };
        if !log.segments.load().windows(2).any(has_offsets) {
            return Ok(None);
        }
        log.tier().check_for_copy(&segment)?;

        let producers = Bytes::from(snapshot::write(&log.tier().producers_at(offsets.end)?));
        let below = seen
            .epochs
            .partition_point(|entry| entry.start_offset < offsets.end);
        let epochs = Bytes::from(checkpoint::text(&seen.epochs[..below]));

        // The zeros stand for the three indexes, which follow the log file in `Segment::files`.
        let mut sizes = [
            segment.size() as u32,
            0,
            0,
            0,
            producers.len() as u32,
            epochs.len() as u32,
        ];
        for (size, index) in sizes.iter_mut().zip(segment.files()).skip(1) {
            *size = index.size()? as u32;
        }

        Ok(Some(Self {
            sizes,
            log: log.clone(),
            generation: seen.generation,
            segment,
            producers,
            epochs,
        }))
    }

    /// Reads a part of a file; `None` if the segment was deleted or truncated meanwhile. Waits for the disk.
    pub fn read(&self, file: RemoteFile, range: Range<u64>) -> Result<Option<Bytes>, StorageError> {
        let within = range.start as usize..range.end as usize;
        let read = match file {
            RemoteFile::Snapshot => Ok(self.producers.slice(within)),
            RemoteFile::LeaderEpochs => Ok(self.epochs.slice(within)),
            _ => {
                let file = self.segment.files()[file as usize];
                let mut bytes = vec![0; within.len()];
                file.handle().and_then(|open| {
                    disk::read_exact_at(&*open, &mut bytes, range.start)
                        .map_err(|e| file.error("read", e))?;
                    Ok(bytes.into())
                })
            }
        };

        self.is_in_log().then_some(read).transpose()
    }

    /// Checks the files once more after they were read. An upload can take minutes, in which the bytes that were checked
    /// leave the page cache. Returns false if the segment was deleted or truncated meanwhile.
    pub fn check_again(&self) -> Result<bool, StorageError> {
        let checked = self.log.tier().check_for_copy(&self.segment);
        if !self.is_in_log() {
            return Ok(false);
        }
        checked.map(|()| true)
    }

    fn is_in_log(&self) -> bool {
        self.log.is_in_generation(&self.log.lock(), self.generation)
            && self.log.segments.contains(&self.segment)
    }
}

/// Describes and evicts the local segments of a tiered log.
#[derive(Clone, Copy, Debug)]
pub struct LocalTier<'a> {
    pub(super) log: &'a Log,
}

impl LocalTier<'_> {
    /// Returns the sizes of the closed segments that end after `offset`.
    pub fn closed_sizes_from(&self, offset: i64) -> Vec<u64> {
        let segments = self.log.segments.load();
        segments
            .windows(2)
            .filter(|pair| pair[1].base_offset() > offset)
            .map(|pair| pair[0].size())
            .collect()
    }

    /// Gives up the remote records of a log that is not tiered any more. Before the replica's first epoch its
    /// settings may come from old metadata, and do not count.
    pub(super) fn leave_tier_if_disabled(&self, state: &mut LockedState) {
        if state.leader_epoch >= 0 && !self.log.config.load().is_tiered {
            let base_offset = self.log.segments.load()[0].base_offset();
            self.log.retention().start_at_segment(state, base_offset);
        }
    }

    /// Describes the local segments. Waits for the disk.
    pub fn local_segments(&self, now_ms: i64) -> Result<LocalSegments, StorageError> {
        // Only this part holds the log's lock. The loop below may wait for the disk.
        let (segments, end_offset, mut local) = self.log.while_unchanged(|| {
            let log_start_offset = self.log.log_start_offset();
            let generation = self.log.rewrites.generation();
            let local = LocalSegments {
                segments: Vec::new(),
                epochs: self.log.epochs(),
                log_start_offset,
                generation,
            };
            (
                self.log.segments.load_full(),
                self.log.log_end_offset(),
                local,
            )
        });

        let ends = segments
            .iter()
            .skip(1)
            .map(|next| next.base_offset())
            .chain([end_offset]);
        for (segment, end) in segments.iter().zip(ends) {
            let bytes = segment.size();
            let timestamp = segment.max_timestamp()?.timestamp;
            // An empty segment may have no file to ask.
            let written_ms = if bytes == 0 || (0..=now_ms).contains(&timestamp) {
                timestamp
            } else {
                let path = segment.file().path();
                self.log
                    .home
                    .on("look at", &path, |disk| disk.metadata(&path))?
                    .modified_ms
            };

            let max_timestamp = if timestamp < 0 { written_ms } else { timestamp };
            let offsets = segment.base_offset()..end;
            local.segments.push(SegmentSummary {
                offsets,
                bytes,
                max_timestamp,
                written_ms,
            });
        }
        Ok(local)
    }

    fn check_for_copy(&self, segment: &Segment) -> Result<(), StorageError> {
        segment.check_files()?;

        // Nothing rebuilds an index in the store, so the indexes are checked too.
        let mut indexes = segment.begin_index_check()?;
        segment.check(
            0..segment.size(),
            u64::MAX,
            self.log.latest_epoch(),
            |batch| {
                indexes.meet(batch);
                self.log.scrubber().check_boundary_epoch(segment, batch)
            },
        )?;
        indexes.finish(segment)
    }

    /// Returns the producers at a segment's base offset, without taking the log's lock.
    fn producers_at(&self, offset: i64) -> Result<ProducerStates, StorageError> {
        let loader = ProducerLoader {
            home: &self.log.home,
            segments: &self.log.segments.load(),
            log_start_offset: self.log.log_start_offset(),
            expired_before_ms: i64::MIN,
        };
        let mut snapshots = Snapshots::new(self.log.segment_base_offsets().into_iter().collect());
        loader.load(&mut snapshots, offset, &mut Vec::new())
    }

    /// Returns the state at the first local segment, for a copy in another log directory.
    pub(crate) fn local_start(&self) -> Result<TierStart, StorageError> {
        // An eviction in between would take the snapshot, and the copy would begin without producers.
        let _state = self.log.lock();
        let offset = self.log.segments.load()[0].base_offset();
        let producers = self.producers_at(offset)?.iter().cloned().collect();
        Ok(TierStart {
            offset,
            log_start_offset: self.log.log_start_offset(),
            epochs: self.log.epochs(),
            producers,
        })
    }

    /// Puts back the epochs of remote records that a damaged checkpoint lost.
    pub fn restore_epochs(&self, seen: &LocalSegments, earlier: &[EpochStart]) {
        let state = self.log.lock();
        if self.log.is_in_generation(&state, seen.generation) {
            let mut epochs = self.log.epochs.write();
            let known = std::mem::take(&mut *epochs);
            for entry in earlier.iter().chain(known.entries()) {
                epochs.assign(entry.epoch, entry.start_offset);
            }
            epochs.truncate_from_start(self.log.log_start_offset());
        }
    }

    /// Closes the active segment, so that it can be copied, unless the log has rolled since it was seen.
    pub fn roll_for_tier(&self, seen: &LocalSegments, now_ms: i64) -> Result<(), StorageError> {
        let mut state = self.log.lock();
        let is_same = seen
            .segments
            .last()
            .is_some_and(|last| last.offsets.start == self.log.segments.active().base_offset());
        if !is_same || !self.log.is_in_generation(&state, seen.generation) {
            return Ok(());
        }
        self.log
            .writer()
            .roll(&mut state, self.log.log_end_offset(), now_ms)
            .map_err(|e| self.log.failed(e))
    }

    /// Deletes the closed segments below `offset` from the local disk. The log start stays.
    pub fn evict(
        &self,
        seen: &LocalSegments,
        offset: i64,
        now_ms: i64,
    ) -> Result<DeletedSegments, StorageError> {
        {
            // Epochs and producer state cannot be rebuilt from the batches afterwards.
            let _exclusion = self.log.flush.exclude();
            self.log
                .flusher()
                .sync_range(self.log.recovery_point().min(offset), offset)
                .map_err(|e| self.log.failed(e))?;
        }

        let mut evicted = DeletedSegments {
            log_start_offset: self.log.log_start_offset(),
            ..Default::default()
        };
        let second_base_offset = || {
            self.log
                .segments
                .load()
                .get(1)
                .map(|second| second.base_offset())
        };
        while let Some(next) = second_base_offset().filter(|next| *next <= offset) {
            self.restore_snapshot(next, seen)?;
            // That snapshot cannot be rebuilt after the eviction, so it gets a second copy.
            match self.log.reconcile_snapshot(next) {
                // Eviction is what frees a full disk. The next scrub or start makes the copy.
                Err(error) if error.is_full() => {
                    tracing::warn!("a producer snapshot has no backup copy: {error}")
                }
                written => drop(written?),
            }

            let mut state = self.log.lock();
            if !self.log.is_in_generation(&state, seen.generation)
                || !self.log.config.load().is_tiered
            {
                break;
            }
            // The snapshots behind a gap lack its producers, and only its repair makes them again.
            if self.log.damage().first_gap().is_some_and(|gap| gap < next) {
                break;
            }
            // Retention has taken the first segment meanwhile.
            if second_base_offset() != Some(next) {
                continue;
            }

            evicted.bytes += self
                .log
                .retention()
                .delete_first(
                    &mut state, /* count */ 1, /* stay_remote */ true, now_ms,
                )
                .map_err(|e| self.log.failed(e))?
                .bytes;
            evicted.count += 1;
            drop(state);
            // A segment that came back after a loss of power without its successor would hide a hole.
            self.log.home.sync_names().map_err(|e| self.log.failed(e))?;
        }
        Ok(evicted)
    }

    /// Writes the snapshot at a segment's base offset again if a crash has taken it. Once the segments before it are
    /// evicted, only that snapshot knows their open transactions, and a recovery would miss their aborts without it.
    fn restore_snapshot(&self, offset: i64, seen: &LocalSegments) -> Result<(), StorageError> {
        match snapshots::read(&self.log.home, offset) {
            Err(error) if error.unreadable_file().is_some() => {}
            read => return read.map(drop),
        }

        let producers = self.producers_at(offset);
        let mut state = self.log.lock();
        // An error may be that of a truncation during the read.
        if !self.log.is_in_generation(&state, seen.generation) {
            return Ok(());
        }

        let producers = producers?;
        if producers.len() == 0 {
            return Ok(());
        }
        state.snapshots.write(&self.log.home, &producers)?;

        drop(state);
        let synced =
            snapshots::sync(&self.log.home, offset).and_then(|()| self.log.home.sync_names());
        synced.map_err(|error| self.log.failed(error))
    }

    /// Removes all local records and goes on at `start`.
    pub fn start_from_tier(&self, start: &TierStart, now_ms: i64) -> Result<(), StorageError> {
        let Some((exclusion, mut state)) = self.log.truncator().begin_emptying(start.offset)?
        else {
            return Ok(());
        };

        let _revision = self.log.segments.begin_revision();
        let old_start_offset = self.log.log_start_offset();
        match self.replace_with(&mut state, start, now_ms) {
            // The old segments are gone, so the log is made what a crash would have left of it.
            Err(error) if error.is_full() => {
                exclusion.set_recovery_point(old_start_offset);
                self.log
                    .truncator()
                    .start_at(&mut state, old_start_offset, old_start_offset, now_ms)
                    .map_err(|e| self.log.failed(e))?;
                Err(StorageError {
                    operation: START_FROM_TIER,
                    ..error
                })
            }
            Err(error) => Err(self.log.failed(error)),
            Ok(()) => {
                // The tier may have been disabled while `start` was read from the store.
                self.leave_tier_if_disabled(&mut state);
                Ok(())
            }
        }
    }

    /// The new segment's name becomes durable last. After a crash before that, the log is empty at its old
    /// start, and never at the new offset without its producers.
    fn replace_with(
        &self,
        state: &mut LockedState,
        start: &TierStart,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let log_start_offset = start.log_start_offset.min(start.offset);

        // The manifest withdraws the segments first, or a start would take them for lost. They are removed from the last
        // one on, so that a crash in between leaves no hole.
        self.log.manifest().withdraw_all(state, log_start_offset)?;
        self.log
            .segments
            .load()
            .iter()
            .rev()
            .try_for_each(|segment| segment.remove_files())?;
        state.snapshots.retain(&self.log.home, |_| false)?;
        self.log.home.sync_names()?;
        self.log.home.sync_topic_id()?;

        let expired_before_ms = i64::MIN;
        state.producers =
            ProducerStates::from_snapshot(start.offset, start.producers.clone(), expired_before_ms);
        // `take` writes only above the offset of the last snapshot, so that offset is reset.
        state.snapshots.set_last_offset(-1);
        state.snapshots.take(&self.log.home, &state.producers)?;
        snapshots::sync(&self.log.home, start.offset)?;
        // No local batches could rebuild this snapshot, so it gets a second copy.
        if let Some(copy) = snapshot_copy::reconcile(&self.log.home, start.offset)? {
            snapshots::sync_file(&self.log.home, &copy)?;
        }

        {
            let mut epochs = self.log.epochs.write();
            epochs.clear();
            for entry in &start.epochs {
                epochs.assign(entry.epoch, entry.start_offset);
            }
            epochs.truncate_from_start(log_start_offset);
            epochs.truncate_from_end(start.offset);
        }
        self.log.epochs.save(&self.log.home, /* sync */ true)?;
        self.log.home.sync_names()?;

        let segment = Segment::empty(&self.log.home, start.offset);
        segment.file().handle_or_create()?;
        self.log.segments.publish(vec![Arc::new(segment)]);
        self.log.offsets.set_end(start.offset);
        self.log.offsets.set_start(log_start_offset);
        state.appender = Appender::new(now_ms);
        // The damaged ranges of all removed segments end with them.
        self.log.damage_tracker().truncate(state, i64::MIN);
        self.log.set_high_watermark_locked(state, start.offset);
        self.log.home.sync_names()
    }
}
