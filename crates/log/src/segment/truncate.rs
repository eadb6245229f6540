//! Truncating a segment: in place, or by giving it a new log file.
//!
//! `sendfile` hands a socket references to the file's pages. Shortening the file zeroes the rest of its last
//! page, and later appends refill the range, even in an answer that counts as sent. No lock can prevent that.
//! So records that a consumer may have been given are cut off by a copy of what stays, which takes the file's
//! name in one step. Readers keep the old file.

use std::io::IoSlice;
use std::sync::Arc;

use super::{Segment, SegmentEnd};
use crate::bounds::SHORTENING_COPY_BYTES;
use crate::disk::{self, Access};
use crate::error::{SYNC, StorageError};
use crate::files::PartitionDir;
use crate::index::TimestampOffset;
use klamm_layout::names::{FileKind, SHORTENED_SUFFIX, file_name};

/// A durable copy of the part of a log file that a truncation keeps. It is removed when dropped unused.
#[derive(Debug)]
pub(crate) struct ShortenedCopy {
    home: Arc<PartitionDir>,
    segment_id: u64,
    /// The offset of the truncation.
    offset: i64,
    name: String,
}

impl ShortenedCopy {
    /// Whether it is what stays of `segment` in a truncation to `offset`.
    pub(crate) fn is_for(&self, segment: &Segment, offset: i64) -> bool {
        (self.segment_id, self.offset) == (segment.id, offset)
    }
}

impl Drop for ShortenedCopy {
    fn drop(&mut self) {
        // The next start removes a file that stays.
        let _ = self.home.remove_file(&self.name);
    }
}

impl Segment {
    /// Copies the batches before the one that holds `offset`. `None` if all batches end below `offset`, so that nothing
    /// is cut off. The segment stays as it is, also after an error.
    pub(crate) fn copy_below(
        &self,
        home: &Arc<PartitionDir>,
        offset: i64,
    ) -> Result<Option<ShortenedCopy>, StorageError> {
        if self.size() == 0 {
            return Ok(None);
        }
        let Some(kept_bytes) = self.position_of_cut(offset)? else {
            return Ok(None);
        };

        let name = file_name(self.base_offset, FileKind::Log) + SHORTENED_SUFFIX;
        let path = home.join(&name);
        // An earlier attempt may have left a file with this name.
        home.remove_file(&name)?;
        // A copy that cannot fit would fill the disk for other partitions at each attempt.
        if home
            .disk()
            .space(&home.path())
            .is_ok_and(|space| space.usable_bytes < kept_bytes)
        {
            return Err(StorageError::new(
                "write",
                &path,
                std::io::ErrorKind::StorageFull.into(),
            ));
        }

        // This exists before the file does, so that an error below removes the partial copy.
        let copy = ShortenedCopy {
            home: Arc::clone(home),
            segment_id: self.id,
            offset,
            name,
        };

        let from = self.handle()?;
        let to = home.on("open", &path, |disk| disk.open(&path, Access::Create))?;
        let mut buffer = vec![0; kept_bytes.min(SHORTENING_COPY_BYTES) as usize];
        for position in (0..kept_bytes).step_by(SHORTENING_COPY_BYTES as usize) {
            let piece = &mut buffer[..(kept_bytes - position).min(SHORTENING_COPY_BYTES) as usize];
            disk::read_exact_at(&*from, piece, position).map_err(|e| self.log.error("read", e))?;
            home.on("write", &path, |_| {
                disk::write_all_at(&*to, &mut [IoSlice::new(piece)], position)
            })?;
        }

        home.on(SYNC, &path, |_| to.sync_data())?;
        Ok(Some(copy))
    }

    /// Returns where the batch with `offset` begins. A cut at the base offset reads nothing, so damage cannot stop it.
    pub(crate) fn position_of_cut(&self, offset: i64) -> Result<Option<u64>, StorageError> {
        if offset <= self.base_offset {
            return Ok(Some(0));
        }
        Ok(self
            .locate(offset, self.size())?
            .map(|batch| batch.position))
    }

    /// Cuts the files before the batch that holds `offset`; returns the end and the largest timestamp of what
    /// remains. This object stays as it was, for readers that still have it; the log goes on with another
    /// one. A `copy` from [`copy_below`](Self::copy_below) replaces the log file.
    pub(crate) fn truncate_to(
        &self,
        offset: i64,
        copy: Option<ShortenedCopy>,
    ) -> Result<(SegmentEnd, TimestampOffset), StorageError> {
        let SegmentEnd { next_offset, size } = self.end();
        let position = self.position_of_cut(offset)?.unwrap_or(size);

        // Clearing reads no entry, so a damaged index cannot stop a cut at the segment's start.
        if position == 0 {
            self.offset_index.clear()?;
            self.time_index.clear()?;
            self.transaction_index.clear()?;
        }
        self.offset_index.truncate_to(offset)?;
        self.time_index.truncate_to(offset)?;
        self.transaction_index.truncate_to(offset)?;
        let largest = self.largest_timestamp_in(position)?;

        // This comes last: after a failure behind it, appends would go to a file without a name. A copy was made
        // without the log's lock, and counts only if it is of this very segment.
        match copy.filter(|copy| copy.segment_id == self.id) {
            Some(copy) => copy
                .home
                .replace_file(&copy.name, &file_name(self.base_offset, FileKind::Log))?,
            None if position < size => self.cut_log(position)?,
            None => {}
        }

        Ok((
            SegmentEnd {
                next_offset: next_offset.min(offset),
                size: position,
            },
            largest,
        ))
    }
}
