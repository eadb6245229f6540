//! Reading: from an offset to a range of a file, without copying and without a lock.
//!
//! A read fails at offsets that await a repair, and skips those that are lost.

use std::io;
use std::sync::Arc;

use thiserror::Error;

use super::{History, Log, abort_search, floor};
use crate::bounds::SCAN_BYTES;
use crate::error::StorageError;
use crate::files::FileHandle;
use crate::index::AbortedTransaction;
use crate::segment::{Segment, SegmentEnd};

/// The result of a read: batches in a file, or nothing yet.
#[derive(Clone, Debug)]
pub struct Slice {
    /// The location of the bytes; `None` if there is nothing to read, or the first batch does not
    /// fit.
    pub data: Option<FileSlice>,
    /// Above every offset in the slice, and not above the bound that was asked for.
    pub end_offset: i64,
    /// A hint that saves the next read a search, if it continues directly after this one.
    pub next: Option<ReadHint>,
    /// Whether there are more batches below the bound than this slice has: they did not fit, or are in the
    /// next segment.
    pub has_more: bool,
    /// The history in which the read began.
    history: Option<History>,
}

impl Slice {
    pub(super) fn empty(end_offset: i64, next: Option<ReadHint>, has_more: bool) -> Self {
        Self {
            data: None,
            end_offset,
            next,
            has_more,
            history: None,
        }
    }
}

/// A range of a log file: whole batches, of which the first may begin before the offset that was asked for.
///
/// A client takes a piece of a batch without a whole one before it for a record that is larger than it
/// allows. It then fails, or skips the record.
#[derive(Clone, Debug)]
pub struct FileSlice {
    /// The file, open as long as this lives.
    pub file: FileHandle,
    /// The range's start position in the file.
    pub position: u64,
    /// Its bytes, at least 1.
    pub length: usize,
}

/// Remembers where a read ended. It is checked, so an outdated one costs only the search it should have
/// saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadHint {
    segment: u64,
    offset: i64,
    position: u64,
}

/// Why nothing could be read.
#[derive(Clone, Debug, Error)]
pub enum ReadError {
    /// The offset is not in the log (OFFSET_OUT_OF_RANGE).
    #[error("offset {offset} is outside the log's range of {log_start_offset} to {log_end_offset}")]
    OffsetOutOfRange {
        /// The requested offset.
        offset: i64,
        /// The first offset there is.
        log_start_offset: i64,
        /// The offset that the next record gets.
        log_end_offset: i64,
    },
    /// The disk refused.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// Reads and searches a log without its lock.
#[derive(Clone, Copy, Debug)]
pub struct LogReader<'a> {
    pub(super) log: &'a Log,
}

impl LogReader<'_> {
    /// Returns the batches from the one that holds `offset` on, as many as fit into `bytes_max`.
    /// They end before the one that holds `end_offset`: the high watermark, the last stable offset,
    /// or the log end. With `min_one_batch` the first batch is returned even if it is larger.
    ///
    /// At the tail it reads at most a few small pieces of index and log. Other batches are read whole and
    /// checked, the first time that they are asked for.
    pub fn read(
        &self,
        offset: i64,
        end_offset: i64,
        bytes_max: usize,
        min_one_batch: bool,
        hint: Option<ReadHint>,
    ) -> Result<Slice, ReadError> {
        let read = |hint| -> Result<Slice, ReadError> {
            let history = self.log.segments.history();
            let slice = self.read_unguarded(offset, end_offset, bytes_max, min_one_batch, hint)?;
            Ok(Slice { history, ..slice })
        };

        match read(hint) {
            // A truncation may have shortened the files during the read. None can run while the log
            // is locked, so an error of the second read is real.
            Err(ReadError::Storage(error)) if error.may_be_of_a_cut() => {
                self.log.while_unchanged(|| read(None))
            }
            // A truncation has replaced the file during the read, so the slice may mix old
            // positions with the new file.
            Ok(slice) if !self.is_current(slice.history) => self.log.while_unchanged(|| read(None)),
            result => result,
        }
    }

    /// As [`read`](Self::read), without the protection from truncations. The caller must exclude
    /// them.
    pub(crate) fn read_unguarded(
        &self,
        offset: i64,
        end_offset: i64,
        bytes_max: usize,
        min_one_batch: bool,
        hint: Option<ReadHint>,
    ) -> Result<Slice, ReadError> {
        match self.read_present(offset, end_offset, bytes_max, min_one_batch, hint) {
            // The segment is gone, but not the offset: compaction put another in its place.
            Err(ReadError::OffsetOutOfRange { .. })
                if (self.log.log_start_offset()..=self.log.log_end_offset()).contains(&offset) =>
            {
                self.read_present(offset, end_offset, bytes_max, min_one_batch, None)
            }
            result => result,
        }
    }

    /// Returns the range of the log file that a [`read`](Self::read) from `offset` may touch. `None`
    /// if there is nothing to read.
    ///
    /// Reads a piece of the index; nothing when the hint is good.
    pub fn bytes_to_read(
        &self,
        offset: i64,
        bytes_max: usize,
        hint: Option<ReadHint>,
    ) -> Result<Option<FileSlice>, ReadError> {
        let segments = self.log.segments.load();
        let Some(segment) = segments[floor(&segments, offset)..].first() else {
            return Ok(None);
        };
        segment
            .bytes_to_read(offset, bytes_max, hint)
            .map_err(|e| self.read_error(segment, offset, e))
    }

    /// Reads from the segments that the log has at this moment.
    fn read_present(
        &self,
        offset: i64,
        end_offset: i64,
        bytes_max: usize,
        min_one_batch: bool,
        hint: Option<ReadHint>,
    ) -> Result<Slice, ReadError> {
        // The log end is loaded before the segments. An append stores them in the other order, so
        // these segments have every offset below that end.
        let log_end_offset = self.log.log_end_offset();
        if offset < self.log.log_start_offset() || offset > log_end_offset {
            return Err(self.out_of_range(offset));
        }

        let end_offset = end_offset.min(log_end_offset);
        let segments = self.log.segments.load();
        // The offset is only in tiered storage, or retention has just deleted its segment.
        if offset < segments[0].base_offset() {
            return Err(self.out_of_range(offset));
        }

        for segment in &segments[floor(&segments, offset)..] {
            if offset >= end_offset {
                break;
            }
            // Neither the offset nor a gap between it and this segment may be suspect.
            self.log
                .damage_tracker()
                .check_intact(offset..offset.max(segment.base_offset()) + 1)?;
            let read = read_segment(segment, offset, end_offset, bytes_max, min_one_batch, hint)
                .and_then(|slice| self.check_read(segment, offset, hint, slice));
            match read.map_err(|e| self.read_error(segment, offset, e))? {
                Some(slice) => return Ok(slice),
                // The offset is in a gap behind the segment's last batch.
                None => continue,
            }
        }

        Ok(Slice::empty(
            offset,
            hint.filter(|hint| hint.offset == offset),
            /* has_more */ false,
        ))
    }

    /// Checks the batches that a read from `offset` has found in a segment.
    fn check_read(
        &self,
        segment: &Segment,
        offset: i64,
        hint: Option<ReadHint>,
        slice: Option<Slice>,
    ) -> Result<Option<Slice>, StorageError> {
        let SegmentEnd { next_offset, size } = segment.end();
        let bytes = match slice.as_ref().map(|slice| &slice.data) {
            Some(Some(data)) => data.position..data.position + data.length as u64,
            None if offset < next_offset => size..size,
            _ => return Ok(slice),
        };
        if size == 0 || segment.is_trusted_from(bytes.start) && !bytes.is_empty() {
            return Ok(slice);
        }

        // A search passes over a batch whose offset is too low, so the check begins where the search did.
        let start = match hint.filter(|hint| hint.segment == segment.id() && hint.offset == offset)
        {
            Some(_) => bytes.start,
            None => segment.indexed_position(offset, size)?.min(bytes.start),
        };
        segment.check_once(
            start..bytes.end,
            || self.log.latest_epoch(),
            |batch| self.log.scrubber().check_boundary_epoch(segment, batch),
        )?;
        Ok(slice)
    }

    /// Has a range from [`bytes_to_read`](Self::bytes_to_read) checked again, as when it is not in the page cache.
    pub fn forget_checks(&self, offset: i64, part: &FileSlice) {
        let segments = self.log.segments.load();
        segments[floor(&segments, offset)]
            .forget_checks(part.position..part.position + part.length as u64);
    }

    /// The aborted transactions that a reader of `slice`, which was read from `offset` on, must know.
    ///
    /// # Errors
    /// Also if committed records were truncated since the read: the list would be another history's.
    pub fn aborted_transactions_in(
        &self,
        offset: i64,
        slice: &Slice,
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
        // The marker that aborts one of the slice's transactions may be among suspect offsets.
        self.log.damage_tracker().check_intact(offset..i64::MAX)?;

        // A read that passes over lost offsets begins in a later segment. A consumer that is told of an abort whose
        // marker is lost waits for that marker, and drops the producer's committed records until its next abort.
        let mut start_offset = offset;
        if !self.log.damage.is_empty() {
            let segments = self.log.segments.load();
            let segment = &segments[floor(&segments, slice.end_offset - 1)];
            start_offset = offset.max(segment.base_offset());
        }

        let aborted = self.aborted_transactions(start_offset, slice.end_offset);
        if !self.is_current(slice.history) {
            let cause = io::Error::new(
                io::ErrorKind::Interrupted,
                "the log was truncated during the read",
            );
            return Err(StorageError::new(
                "list the aborted transactions of",
                &self.log.dir(),
                cause,
            ));
        }
        aborted
    }

    fn out_of_range(&self, offset: i64) -> ReadError {
        let log_start_offset = self.log.log_start_offset();
        let log_end_offset = self.log.log_end_offset();
        ReadError::OffsetOutOfRange {
            offset,
            log_start_offset,
            log_end_offset,
        }
    }

    /// A file that is gone because its segment was deleted means that the offset is gone.
    fn read_error(&self, segment: &Segment, offset: i64, error: StorageError) -> ReadError {
        if segment.file().is_deleted() && error.is_not_found() {
            return self.out_of_range(offset);
        }
        error.into()
    }

    /// The aborted transactions that have records from `start_offset` up to `end_offset`, in the order of
    /// their markers.
    pub fn aborted_transactions(
        &self,
        start_offset: i64,
        end_offset: i64,
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
        abort_search::find(self.log, start_offset..end_offset)
    }

    /// Returns the offset behind the last batch of a slice. [`Slice::end_offset`] may be higher, if compaction has
    /// left a gap there. `None` if the slice is empty, or its file has been replaced.
    ///
    /// # Errors
    /// If the index or the last headers cannot be read.
    pub fn offset_behind(&self, slice: &Slice) -> Result<Option<i64>, StorageError> {
        let Some(data) = &slice.data else {
            return Ok(None);
        };
        let segments = self.log.segments.load();
        let segment = &segments[floor(&segments, slice.end_offset - 1)];
        if !segment.handle()?.is_same(&data.file) {
            return Ok(None);
        }

        // Without the slice's last byte, all batches but the last one are whole.
        let end = data.position + data.length as u64;
        let earlier_end = segment.last_end_within(data.position, end - 1, end)?;
        let last_position = earlier_end.map_or(data.position, |(position, _)| position);

        let last = segment.batch_at(last_position, end)?;
        let last = last.filter(|batch| batch.end() == end);
        Ok(last.map(|batch| batch.next_offset()))
    }

    /// Returns the history in which a read begins now. `None` during a revision.
    pub(crate) fn history(&self) -> Option<History> {
        self.log.segments.history()
    }

    /// Whether a read that began in `history` is valid: no committed record has changed meanwhile.
    pub(crate) fn is_current(&self, history: Option<History>) -> bool {
        self.log.segments.is_current(history)
    }
}

impl Segment {
    fn bytes_to_read(
        &self,
        offset: i64,
        bytes_max: usize,
        hint: Option<ReadHint>,
    ) -> Result<Option<FileSlice>, StorageError> {
        let SegmentEnd { next_offset, size } = self.end();
        if offset >= next_offset || offset < self.base_offset() {
            return Ok(None);
        }

        let hint = hint.filter(|hint| hint.segment == self.id() && hint.offset == offset);
        let position = match hint {
            Some(hint) => hint.position,
            None => self.indexed_position(offset, size)?,
        };

        // The header of the batch at the end is read in a piece.
        let length = size
            .saturating_sub(position)
            .min(bytes_max.saturating_add(2 * SCAN_BYTES) as u64);
        if length == 0 {
            return Ok(None);
        }
        Ok(Some(FileSlice {
            file: self.handle()?,
            position,
            length: length as usize,
        }))
    }
}

/// Reads from one segment. `None` if it has no batch at or behind `offset`.
fn read_segment(
    segment: &Arc<Segment>,
    offset: i64,
    end_offset: i64,
    bytes_max: usize,
    min_one_batch: bool,
    hint: Option<ReadHint>,
) -> Result<Option<Slice>, StorageError> {
    let SegmentEnd { next_offset, size } = segment.end();
    if offset >= next_offset {
        return Ok(None);
    }

    let hint = hint.filter(|hint| {
        hint.segment == segment.id() && hint.offset == offset && hint.position < size
    });
    let position = match hint {
        Some(hint) => hint.position,
        None => match segment.locate(offset, size)? {
            Some(batch) => batch.position,
            None => return Ok(None),
        },
    };

    // `limit` is where the batches end that the reader may see, and `bound` is where its room ends.
    let limit = if end_offset >= next_offset {
        size
    } else {
        segment
            .locate(end_offset, size)?
            .map_or(size, |batch| batch.position)
    };
    let bound = position.saturating_add(bytes_max as u64);
    // This is the position and the offset behind the last batch that fits. `None` if not even the first one does.
    let fitting = if bound >= limit {
        Some((limit, end_offset.min(next_offset)))
    } else {
        segment.last_end_within(position, bound, size)?
    };
    let end = match fitting {
        None if min_one_batch => segment
            .batch_at(position, size)?
            .map(|batch| (batch.end(), batch.next_offset())),
        fitting => fitting,
    };

    let Some((end, slice_end_offset)) = end else {
        let next = ReadHint {
            segment: segment.id(),
            offset,
            position,
        };
        return Ok(Some(Slice::empty(
            offset,
            Some(next),
            /* has_more */ true,
        )));
    };

    let length = end.saturating_sub(position) as usize;
    // The first batch reaches `end_offset`, so the reader may not see it yet.
    if length == 0 {
        return Ok(Some(Slice::empty(
            slice_end_offset,
            /* next */ None,
            /* has_more */ false,
        )));
    }
    Ok(Some(Slice {
        data: Some(FileSlice {
            file: segment.handle()?,
            position,
            length,
        }),
        end_offset: slice_end_offset,
        next: Some(ReadHint {
            segment: segment.id(),
            offset: slice_end_offset,
            position: end,
        }),
        has_more: slice_end_offset < end_offset,
        history: None,
    }))
}
