//! Compares a segment's offset and time index with its batches, one batch after the other.
//!
//! The indexes have no checksums, and a wrong time index makes a search by time give a wrong answer without an error.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use super::Segment;
use crate::disk::File;
use crate::error::StorageError;
use crate::files::SegmentFile;
use crate::index::{OffsetPosition, TimestampOffset, read_offset_index, read_time_index};
use crate::scan::BatchEntry;

/// The entries that no batch has confirmed yet.
#[derive(Clone, Debug)]
pub(crate) struct IndexCheck {
    offsets: VecDeque<OffsetPosition>,
    times: VecDeque<TimestampOffset>,
    /// The largest timestamp of the batches so far.
    largest_timestamp: i64,
    /// The offset behind the batches so far.
    next_offset: i64,
    /// The offset of the offset index's last entry, which some batch has to reach.
    last_indexed_offset: Option<i64>,
    has_wrong_offset: bool,
    has_wrong_time: bool,
}

impl Segment {
    /// Reads the indexes, and checks that their entries ascend.
    pub(crate) fn begin_index_check(&self) -> Result<IndexCheck, StorageError> {
        let base_offset = self.base_offset;
        let offsets = entries(
            self.offset_index.file(),
            self.offset_index.written_count(),
            |file| read_offset_index(file, base_offset),
        )?;
        let times = entries(
            self.time_index.file(),
            self.time_index.written_count(),
            |file| read_time_index(file, base_offset),
        )?;

        let offsets_ascend = offsets
            .is_sorted_by(|one, next| one.offset < next.offset && one.position < next.position);
        let times_ascend = times
            .is_sorted_by(|one, next| one.offset <= next.offset && one.timestamp < next.timestamp);
        Ok(IndexCheck {
            last_indexed_offset: offsets.last().map(|entry| entry.offset),
            offsets: offsets.into(),
            times: times.into(),
            largest_timestamp: -1,
            next_offset: base_offset,
            has_wrong_offset: !offsets_ascend,
            has_wrong_time: !times_ascend,
        })
    }
}

impl IndexCheck {
    /// Takes the segment's next batch.
    pub(crate) fn meet(&mut self, batch: &BatchEntry) {
        self.confirm_times_below(batch.base_offset);
        self.largest_timestamp = self.largest_timestamp.max(batch.max_timestamp);
        self.next_offset = batch.next_offset();

        while let Some(entry) = self
            .offsets
            .front()
            .filter(|entry| entry.position < batch.end())
        {
            // An entry for several batches has the position of the first, and the last offset of the last.
            self.has_wrong_offset |=
                entry.position != batch.position || entry.offset < batch.last_offset;
            self.offsets.pop_front();
        }
    }

    /// Fails if an entry does not fit the batches, or belongs to none.
    pub(crate) fn finish(&mut self, segment: &Segment) -> Result<(), StorageError> {
        self.confirm_times_below(self.next_offset);
        self.has_wrong_offset |= self.last_indexed_offset >= Some(self.next_offset);

        let wrong = if self.has_wrong_offset || !self.offsets.is_empty() {
            segment.offset_index.file()
        } else if self.has_wrong_time || !self.times.is_empty() {
            segment.time_index.file()
        } else {
            return Ok(());
        };
        Err(StorageError::damaged(
            "read",
            &wrong.path(),
            "its entries do not match the batches",
        ))
    }

    fn confirm_times_below(&mut self, offset: i64) {
        while let Some(entry) = self.times.front().filter(|entry| entry.offset < offset) {
            self.has_wrong_time |= entry.timestamp != self.largest_timestamp;
            self.times.pop_front();
        }
    }
}

/// Returns the entries of an index. It has none if it has no file.
fn entries<T>(
    index: &Arc<SegmentFile>,
    written_count: u32,
    read: impl FnOnce(&dyn File) -> io::Result<Vec<T>>,
) -> Result<Vec<T>, StorageError> {
    let entries = match index.size()? {
        0 => Vec::new(),
        _ => read(&*index.handle()?).map_err(|error| index.error("read", error))?,
    };

    // The next entries would be written behind a hole.
    if entries.len() < written_count as usize {
        let what = format!(
            "it has only {} of its {written_count} entries",
            entries.len()
        );
        return Err(StorageError::damaged("read", &index.path(), what));
    }
    Ok(entries)
}
