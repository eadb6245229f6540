//! Moving the log start and deleting segments: by age, by size, and below the log start.
//!
//! Old records are often deleted because of newer ones, such as a coordinator's snapshots. A power loss must not
//! keep the deletion and take those. So the log start moves at once only in memory. It is stored, and segments
//! are deleted, only after all records that the log had by then are durable. A follower learns the start after
//! those records, so the same rule protects it.

use super::record_sync::sync_own_files;
use super::{DamageKind, DamagedRange, LockedState, Log, snapshots};
use crate::error::StorageError;
use crate::segment::Segment;
use crate::sync::Mutex;

/// Segments that were taken out of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeletedSegments {
    /// How many.
    pub count: usize,
    /// Bytes of their batches.
    pub bytes: u64,
    /// The log start after the deletion.
    pub log_start_offset: i64,
}

/// The state that retention keeps between passes.
#[derive(Debug, Default)]
pub(super) struct RetentionState {
    /// The base offset of the last segment that got a warning about timestamps in the future.
    warned_segment: Mutex<Option<i64>>,
}

/// Moves a log's start and deletes its old segments.
#[derive(Clone, Copy, Debug)]
pub struct LogRetention<'a> {
    pub(super) log: &'a Log,
}

impl LogRetention<'_> {
    /// Raises the log start to `offset`, at most to the high watermark. Returns whether it moved.
    /// The next [`delete_old_segments`](Self::delete_old_segments) deletes the segments below it.
    /// It does not wait for the disk.
    pub fn advance_log_start(&self, offset: i64) -> bool {
        let mut state = self.log.lock();
        self.advance_log_start_locked(&mut state, offset.min(self.log.high_watermark()))
    }

    fn advance_log_start_locked(&self, state: &mut LockedState, offset: i64) -> bool {
        if offset <= self.log.log_start_offset() {
            return false;
        }
        self.log.offsets.raise_start(offset);
        self.log.offsets.raise_high_watermark(offset);
        self.log.epochs.write().truncate_from_start(offset);
        state.producers.on_log_start(offset);
        self.log.offsets.publish_first_unstable(&state.producers);
        true
    }

    /// Raises the log start to the base offset of the first segment, whose name stores it anyway.
    pub(super) fn start_at_segment(&self, state: &mut LockedState, base_offset: i64) {
        self.advance_log_start_locked(state, base_offset);
        self.log.offsets.raise_storable_start(base_offset);
    }

    /// Returns the highest log start that may be stored now.
    pub(crate) fn storable_start(&self) -> i64 {
        self.log.offsets.storable_start()
    }

    /// Whether the log start has moved since it was last [made storable](Self::make_start_storable).
    pub(crate) fn has_unstorable_start(&self) -> bool {
        self.storable_start() < self.log.log_start_offset()
    }

    /// Syncs the log if its start has moved, and returns the start that may now be stored.
    pub(crate) fn make_start_storable(&self) -> Result<i64, StorageError> {
        // The start is read first, since the sync covers only the records that are there before it.
        let start = self.log.log_start_offset();
        if self.storable_start() < start {
            sync_own_files(self.log)?;
            let _state = self.log.lock();
            self.log.offsets.raise_storable_start(start);
        }
        Ok(start)
    }

    /// Takes segments out of the log that the settings allow to delete: all below the log start, and with
    /// `cleanup.policy=delete` those that are too old or exceed the size. Nothing above the high watermark
    /// goes. The files are renamed now and removed by [`remove_deleted_files`](Self::remove_deleted_files)
    /// when their time has come.
    pub fn delete_old_segments(&self, now_ms: i64) -> Result<DeletedSegments, StorageError> {
        self.delete_old_segments_up_to(i64::MAX, now_ms)
    }

    /// Does what [`Self::delete_old_segments`] does, as if the log start were at most `start`.
    pub fn delete_old_segments_up_to(
        &self,
        start: i64,
        now_ms: i64,
    ) -> Result<DeletedSegments, StorageError> {
        let mut state = self.log.lock();
        let start = start.min(self.log.log_start_offset());
        let mut count = self.deletable(start, now_ms)?;
        if count > 0 {
            // Appends continue during the sync, and so may other deletions.
            drop(state);
            sync_own_files(self.log)?;
            state = self.log.lock();
            count = count.min(self.deletable(start, now_ms)?);
        }

        let result = self.delete_first(&mut state, count, /* stay_remote */ false, now_ms);
        result.map_err(|error| self.log.failed(error))
    }

    /// Returns how many of the oldest segments may be deleted. It stops at the first that must
    /// stay, so that no hole arises.
    fn deletable(&self, start_max: i64, now_ms: i64) -> Result<usize, StorageError> {
        let segments = self.log.segments.load();
        let config = self.log.config.load();
        let start = self.log.log_start_offset();
        let high_watermark = self.log.high_watermark();
        let mut excess = match config.retention_bytes {
            limit if limit >= 0 => self.log.size() as i64 - limit,
            _ => 0,
        };
        // Tiered storage applies retention to a log with remote records.
        let expires = config.delete && !self.log.is_remote(start);

        let mut count = 0;
        for (number, segment) in segments.iter().enumerate() {
            let next_base = segments.get(number + 1).map(|next| next.base_offset());
            let size = segment.size() as i64;
            let has_uncommitted =
                high_watermark < next_base.unwrap_or_else(|| self.log.log_end_offset());
            // An empty active segment would only be replaced by an equal one.
            if has_uncommitted || next_base.is_none() && size == 0 {
                break;
            }

            let is_below_start = next_base.is_some_and(|base| base <= start.min(start_max));
            let is_excess = expires && config.retention_bytes >= 0 && excess >= size;
            let is_old = expires
                && config.retention_ms >= 0
                && (self.is_placeholder(segment)
                    || self.age_ms(segment, now_ms)? > config.retention_ms);
            if !(is_below_start || is_excess || is_old) {
                if expires && config.retention_ms >= 0 && next_base.is_some() {
                    self.warn_of_future(segment, now_ms)?;
                }
                break;
            }

            excess -= size;
            count += 1;
        }

        // Missing records may be younger than the segment before them. So that segment stays, and keeps the log start
        // below them, until the segment behind them expires too.
        let new_start = segments.get(count).map(|kept| kept.base_offset());
        let would_pass_damage = self.log.damage().iter().any(|range| {
            (range.kind == DamageKind::Missing || range.is_reported_loss())
                && Some(range.offsets.end) == new_start
        });
        Ok(count.saturating_sub(usize::from(would_pass_damage)))
    }

    /// Whether an empty segment only keeps the place of missing records, and so has no age of its own.
    fn is_placeholder(&self, segment: &Segment) -> bool {
        let begins_here = |range: &DamagedRange| range.offsets.start == segment.base_offset();
        segment.size() == 0 && self.log.damage().iter().any(begins_here)
    }

    /// Warns, once for each segment, that timestamps in the future keep it and all later segments
    /// from expiring.
    fn warn_of_future(&self, segment: &Segment, now_ms: i64) -> Result<(), StorageError> {
        let ahead_ms = segment.max_timestamp()?.timestamp.saturating_sub(now_ms);
        let base_offset = segment.base_offset();
        let warned = &self.log.retention.warned_segment;
        if ahead_ms > 0 && warned.lock().replace(base_offset) != Some(base_offset) {
            tracing::warn!(
                "{} has records with timestamps up to {} s in the future: neither it nor any later segment is \
                 deleted until retention.ms has passed since that time",
                segment.file().path().display(),
                ahead_ms / 1000,
            );
        }
        Ok(())
    }

    /// Returns a segment's age by its largest timestamp, or without one by the last change of its
    /// file.
    fn age_ms(&self, segment: &Segment, now_ms: i64) -> Result<i64, StorageError> {
        let timestamp = segment.max_timestamp()?.timestamp;
        if timestamp >= 0 {
            return Ok(now_ms.saturating_sub(timestamp));
        }
        let path = segment.file().path();
        let modified_ms = self
            .log
            .home
            .on("look at", &path, |disk| disk.metadata(&path))?
            .modified_ms;
        Ok(now_ms.saturating_sub(modified_ms))
    }

    /// Takes the oldest `count` segments out of the log. With `stay_remote` their records are in tiered storage, so the
    /// log start stays.
    pub(super) fn delete_first(
        &self,
        state: &mut LockedState,
        count: usize,
        stay_remote: bool,
        now_ms: i64,
    ) -> Result<DeletedSegments, StorageError> {
        // The files of a closed log must stay as its checkpoints and its summary describe them.
        let count = if state.is_closed { 0 } else { count };
        let mut segments = self.log.segments.load_full();
        // A log always has a segment, whose name keeps the log end offset.
        if count > 0 && count == segments.len() {
            self.log
                .writer()
                .roll(state, self.log.log_end_offset(), now_ms)?;
            segments = self.log.segments.load_full();
        }

        let (deleted, kept) = segments.split_at(count);
        let bytes = deleted.iter().map(|segment| segment.size()).sum();
        if count > 0 {
            // This snapshot is about to be all that is known of the deleted records' producers. Even an empty
            // one is synced, because no recovery can write it again once the segments before it are gone.
            snapshots::sync(&self.log.home, kept[0].base_offset())?;
            // The log start moves before the segments go, so a fetch of their offsets is out of
            // range and not an error of the disk.
            if !stay_remote {
                self.start_at_segment(state, kept[0].base_offset());
            }
            if self.log.config.load().is_tiered {
                // After a crash, the first epoch tells deleted records from remote ones.
                self.log.epochs.save(&self.log.home, /* sync */ true)?;
            }
            // This comes first, or the next startup would report the deleted segments as lost.
            self.log
                .manifest()
                .set_first_segment(state, kept[0].base_offset())?;
            self.log.segments.publish(kept.to_vec());
        }

        let due_ms = now_ms.saturating_add(self.log.config.load().file_delete_delay_ms);
        // The files are only renamed here. Responses that are being sent may still read them.
        for segment in deleted {
            state.deletions.retire(segment, due_ms)?;
            state
                .snapshots
                .remove(&self.log.home, segment.base_offset())?;
        }

        Ok(DeletedSegments {
            count,
            bytes,
            log_start_offset: self.log.log_start_offset(),
        })
    }

    /// Removes the files of deleted segments whose delay is over; returns when the next are due.
    pub fn remove_deleted_files(&self, now_ms: i64) -> Result<Option<i64>, StorageError> {
        let mut state = self.log.lock();
        let delay_ms = self.log.config.load().file_delete_delay_ms;
        let due = state.deletions.take_due(now_ms, delay_ms);
        if due.is_empty() {
            return Ok(state.deletions.next_due_ms());
        }
        drop(state);

        due.iter().try_for_each(|segment| segment.remove_files())?;
        Ok(self.log.lock().deletions.next_due_ms())
    }

    /// Whether the first local segment begins below the log start.
    pub(crate) fn has_segment_below_start(&self) -> bool {
        self.log
            .segments
            .load()
            .first()
            .is_some_and(|first| first.base_offset() < self.log.log_start_offset())
    }
}
