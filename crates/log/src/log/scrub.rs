//! Reads a log step by step, to find damage while other replicas can still repair it.

use super::{Log, floor};
use crate::error::StorageError;
use crate::segment::Segment;

/// Where a scrub goes on in a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubPosition {
    base_offset: i64,
    segment_id: u64,
    position: u64,
}

/// What a step of a scrub has done.
#[derive(Clone, Debug)]
pub struct Scrubbed {
    /// The bytes that it has read or passed over.
    pub bytes: u64,
    /// Where the next step begins. `None` at the end of the log.
    pub next: Option<ScrubPosition>,
    /// What is wrong with the segment. The next step begins behind it.
    pub error: Option<StorageError>,
}

impl Log {
    /// Checks about `bytes_max` bytes of one segment. It leaves the page cache as it found it.
    pub fn scrub(&self, at: ScrubPosition, bytes_max: u64) -> Scrubbed {
        let segments = self.segments.load_full();
        let number = floor(&segments, at.base_offset);
        let segment = &segments[number];
        let size = segment.size();
        // A segment that has replaced the one of the last step is read from its start.
        let start = if segment.id() == at.segment_id {
            at.position
        } else {
            0
        };

        let checked = self.scrub_segment(segment, start..size, bytes_max);
        let end = checked.as_ref().map_or(size, |end| *end);
        let next = if end < size {
            Some(ScrubPosition {
                base_offset: segment.base_offset(),
                segment_id: segment.id(),
                position: end,
            })
        } else {
            segments.get(number + 1).map(|next| ScrubPosition {
                base_offset: next.base_offset(),
                ..ScrubPosition::default()
            })
        };

        // A truncation or a deletion during the read explains any error.
        let is_in_log = || self.while_unchanged(|| self.has_segment(segment));
        Scrubbed {
            bytes: end.saturating_sub(start),
            next,
            error: checked.err().filter(|_| is_in_log()),
        }
    }

    fn scrub_segment(
        &self,
        segment: &Segment,
        bytes: std::ops::Range<u64>,
        bytes_max: u64,
    ) -> Result<u64, StorageError> {
        if bytes.is_empty() {
            return Ok(bytes.end);
        }
        if bytes.start == 0 {
            segment.check_files()?;
        }

        let file = segment.handle()?;
        let length = (bytes.end - bytes.start).min(bytes_max);
        let was_cached = file.is_cached(bytes.start, length as usize);
        let checked = segment.check(bytes.clone(), bytes_max, self.latest_epoch());
        if !was_cached {
            file.evict(bytes.start, length);
        }
        checked
    }
}
