//! Writing to the last segment of a log.

use std::io::IoSlice;
use std::sync::atomic::Ordering;

use super::{Segment, UNKNOWN_TIMESTAMP};
use crate::bounds::{RESERVED_BYTES_MAX, RESERVING_SEGMENT_BYTES_MIN, RESERVING_SPACE_FACTOR};
use crate::config::LogConfig;
use crate::disk;
use crate::error::StorageError;
use crate::files::PartitionDir;
use crate::index::TimestampOffset;

/// The details that a segment needs about an appended batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NewBatch {
    pub(crate) last_offset: i64,
    pub(crate) size: u64,
    pub(crate) max_timestamp: i64,
}

/// The state that only a segment's writer needs. The append lock guards it.
#[derive(Debug)]
pub(crate) struct Appender {
    bytes_since_index_entry: u64,
    /// The first batch's timestamp, which the age of the segment is measured by; once it was looked at.
    first_timestamp: Option<i64>,
    created_ms: i64,
    /// A failed write may have left bytes behind the end.
    has_unclean_tail: bool,
    /// The position up to which blocks were asked for.
    reserved_to: u64,
}

impl Appender {
    pub(crate) fn new(now_ms: i64) -> Self {
        Self {
            bytes_since_index_entry: 0,
            first_timestamp: None,
            created_ms: now_ms,
            has_unclean_tail: false,
            reserved_to: 0,
        }
    }

    /// Reserves more blocks if another append of `bytes` at `size` would go beyond the reserved ones.
    fn reserve_ahead(
        &mut self,
        home: &PartitionDir,
        file: &dyn disk::File,
        size: u64,
        bytes: u64,
        config: &LogConfig,
    ) {
        // The last part of a segment is not reserved, so that a full one has no blocks to free. On a volume that
        // discards freed blocks, that would hold the appending thread behind all writes to the device.
        let limit = config.segment_bytes - step_at(config.segment_bytes);
        if self.reserved_to < (size + bytes).min(limit) {
            self.reserved_to = (size + step_at(size)).min(limit);
            let step = self.reserved_to.saturating_sub(size);
            // Reserved blocks must not use up the last space of a disk.
            let needed_bytes = |_| RESERVING_SPACE_FACTOR * step;
            if step > 0 && home.take_space(step, needed_bytes).is_ok() {
                file.reserve(size, step);
            }
        }
    }

    /// Whether blocks may be reserved behind `size`. A segment that was only opened may have some from before a crash.
    fn may_have_blocks_behind(&self, size: u64) -> bool {
        self.reserved_to == 0 || self.reserved_to > size
    }
}

/// Returns the bytes that a segment of this size reserves at once.
fn step_at(size: u64) -> u64 {
    (size / 8).min(RESERVED_BYTES_MAX)
}

impl Segment {
    /// Writes batches behind the end and publishes them. On an error nothing was appended: a part that was
    /// written is cut off, and if even that fails, the next append writes over it.
    pub(crate) fn append(
        &self,
        appender: &mut Appender,
        batches: &[NewBatch],
        parts: &mut [IoSlice<'_>],
        config: &LogConfig,
    ) -> Result<(), StorageError> {
        self.load_max_timestamp()?;
        let start = self.size();
        let file = self.log.handle_or_create()?;
        if let Err(e) = disk::write_all_at(&*file, parts, start) {
            appender.has_unclean_tail = file.set_size(start).is_err();
            return Err(self.log.error("append to", e));
        }
        // The next flush syncs only the files that are noted as changed.
        self.log.note_change();

        let mut position = start;
        let before = self.max_timestamp_in_memory();
        let mut largest = before;
        for batch in batches {
            if batch.max_timestamp > largest.timestamp {
                largest = TimestampOffset {
                    timestamp: batch.max_timestamp,
                    offset: batch.last_offset,
                };
            }
            if appender.bytes_since_index_entry > config.index_interval_bytes {
                self.add_index_entries(batch.last_offset, position, largest);
                appender.bytes_since_index_entry = 0;
            }
            position += batch.size;
            appender.bytes_since_index_entry += batch.size;
        }

        // A segment that had batches already reads its first timestamp from the file when it needs it.
        if appender.first_timestamp.is_none() && start == 0 {
            appender.first_timestamp = batches.first().map(|batch| batch.max_timestamp);
        }
        if largest != before {
            self.max_timestamp.store(largest.timestamp, largest.offset);
        }

        // The end is published last. A reader that sees it finds the bytes and the largest
        // timestamp in place.
        if let Some(last) = batches.last() {
            self.end.store(last.last_offset + 1, position as i64);
        }
        if self.reserves_blocks() {
            appender.reserve_ahead(self.log.home(), &*file, position, position - start, config);
        }
        Ok(())
    }

    /// Whether the next append reads nothing that may be outside of the page cache.
    pub(crate) fn is_ready_for_appends(&self) -> bool {
        self.is_ready_for_appends.load(Ordering::Relaxed)
    }

    /// Reads what the first append to an existing segment needs, and what its first abort marker does.
    pub(crate) fn prepare_appends(&self) {
        let load = || {
            self.offset_index.len()?;
            self.time_index.len()?;
            self.max_timestamp()?;
            self.transaction_index.seal()?;
            self.first_batch()
        };

        // The append meets the same error, and reports it.
        drop(load());
        self.is_ready_for_appends.store(true, Ordering::Relaxed);
    }

    /// Segments without timestamps reserve nothing: retention goes by their modification time, which freeing
    /// the blocks would renew.
    fn reserves_blocks(&self) -> bool {
        self.size() >= RESERVING_SEGMENT_BYTES_MIN && self.max_timestamp_in_memory().timestamp >= 0
    }

    /// Adds an entry to both indexes. A failure is only logged, since a missing entry just makes a
    /// look-up slower.
    pub(super) fn add_index_entries(&self, offset: i64, position: u64, largest: TimestampOffset) {
        let added = self
            .offset_index
            .append(offset, position)
            .and_then(|()| self.time_index.append(largest));
        if let Err(error) = added {
            tracing::warn!(%error, "cannot write an index entry; reads near it are slower");
        }
    }

    /// Whether a new segment must start before an append of `bytes` that ends at `last_offset`.
    pub(crate) fn should_roll(
        &self,
        appender: &mut Appender,
        config: &LogConfig,
        bytes: u64,
        last_offset: i64,
        max_timestamp: i64,
        now_ms: i64,
    ) -> Result<bool, StorageError> {
        let size = self.size();
        // The indexes store an offset as 31 bits above the base offset.
        if size + bytes > config.segment_bytes
            || last_offset - self.base_offset > i64::from(i32::MAX)
        {
            return Ok(size > 0 || last_offset - self.base_offset > i64::from(i32::MAX));
        }
        if size == 0 {
            return Ok(false);
        }

        let waited_ms = match self.first_timestamp(appender)? {
            first if first >= 0 => max_timestamp.saturating_sub(first),
            _ => now_ms.saturating_sub(appender.created_ms),
        };
        Ok(self.is_old(waited_ms, config) || self.are_indexes_full(config)?)
    }

    fn first_timestamp(&self, appender: &mut Appender) -> Result<i64, StorageError> {
        if let Some(known) = appender.first_timestamp {
            return Ok(known);
        }
        let first = self.first_batch()?.map_or(-1, |batch| batch.max_timestamp);
        Ok(*appender.first_timestamp.insert(first))
    }

    /// Whether the segment is older than allowed, less a share of the jitter that is its own, so that many
    /// logs do not roll at once.
    fn is_old(&self, waited_ms: i64, config: &LogConfig) -> bool {
        let jitter_max = config.segment_jitter_ms.min(config.segment_ms).max(0);
        if waited_ms <= config.segment_ms - jitter_max {
            return false;
        }
        let path = self.log.path();
        let hash = crc32c::crc32c(path.as_os_str().as_encoded_bytes());
        waited_ms > config.segment_ms - jitter_max * i64::from(hash >> 16) / i64::from(u16::MAX)
    }

    /// The time index keeps room for the entry that is added when the segment is rolled.
    fn are_indexes_full(&self, config: &LogConfig) -> Result<bool, StorageError> {
        const OFFSET_ENTRY_BYTES: u64 = 8;
        const TIME_ENTRY_BYTES: u64 = 12;
        let offsets_max = config.index_bytes_max / OFFSET_ENTRY_BYTES;
        let times_max = config.index_bytes_max / TIME_ENTRY_BYTES;
        let offsets = u64::from(self.offset_index.len()?);
        let times = u64::from(self.time_index.len()?);
        Ok(offsets >= offsets_max || times + 1 >= times_max)
    }

    /// Gives the files their final form, when the segment is rolled or the log is closed.
    pub(crate) fn finish(&self, appender: &mut Appender) -> Result<(), StorageError> {
        if self.size() > 0 {
            let largest = self.max_timestamp()?;
            self.time_index.append(largest)?;
        }

        // This also frees reserved blocks.
        if appender.has_unclean_tail
            || self.reserves_blocks() && appender.may_have_blocks_behind(self.size())
        {
            self.log.set_size(self.size())?;
            appender.has_unclean_tail = false;
        }

        self.offset_index.finish()?;
        self.time_index.finish()?;

        // A closed segment is read long after it was written, so its bytes are checked first.
        self.forget_checks(0..self.size());
        Ok(())
    }

    /// The first append to a segment that was opened looks its largest timestamp up.
    fn load_max_timestamp(&self) -> Result<(), StorageError> {
        if self.max_timestamp_in_memory().timestamp == UNKNOWN_TIMESTAMP {
            let last = self.max_timestamp()?;
            self.max_timestamp.store(last.timestamp, last.offset);
        }
        Ok(())
    }
}
