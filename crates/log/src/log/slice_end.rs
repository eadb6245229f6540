//! The offset at which a copy of the log ends once it has appended a slice.

use super::{Log, Slice, floor};
use crate::error::StorageError;

impl Log {
    /// Returns the offset behind the last batch of a slice. [`Slice::end_offset`] may be higher, if compaction has
    /// left a gap there. `None` if the slice is empty, or its file has been replaced.
    ///
    /// # Errors
    /// If the index or the last headers cannot be read.
    pub fn offset_behind(&self, slice: &Slice) -> Result<Option<i64>, StorageError> {
        let Some(data) = &slice.data else {
            return Ok(None);
        };
        let segments = self.segments.load();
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
}
