//! The cleanable range of a log, and whether compaction is due.

use std::sync::Arc;

use super::super::{Cleaner, floor};
use crate::error::StorageError;
use crate::log::Generation;
use crate::segment::Segment;

/// The part of a log that may be compacted now.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cleanable {
    /// Up to here the log is compacted.
    pub first_dirty_offset: i64,
    /// The base offset of the first segment that must not be compacted.
    pub first_uncleanable_offset: i64,
    /// Bytes of the segments before the first dirty offset.
    pub clean_bytes: u64,
    /// Bytes of the segments that are to be compacted.
    pub cleanable_bytes: u64,
    /// A record has waited for longer than `max.compaction.lag.ms`.
    pub is_overdue: bool,
    /// Tombstones and markers from here on stay, however old they are.
    pub(super) replicated_offset: i64,
    /// A round is abandoned once the log has another generation.
    pub(super) generation: Generation,
}

impl Cleanable {
    /// Keeps the tombstones and transaction markers from `offset` on, because another replica may lack them.
    #[must_use]
    pub fn replicated_below(self, offset: i64) -> Self {
        Self {
            replicated_offset: offset,
            ..self
        }
    }

    /// Returns the share of the cleanable bytes in all bytes that a round would rewrite.
    pub fn dirty_ratio(&self) -> f64 {
        match self.clean_bytes + self.cleanable_bytes {
            0 => 0.0,
            all => self.cleanable_bytes as f64 / all as f64,
        }
    }

    /// Whether a round is due: the dirty ratio is high enough, or a record is overdue.
    pub fn is_due(&self, min_dirty_ratio: f64) -> bool {
        self.cleanable_bytes > 0 && (self.is_overdue || self.dirty_ratio() > min_dirty_ratio)
    }
}

impl Cleaner<'_> {
    /// Returns the part of the log that may be compacted now.
    ///
    /// # Errors
    /// When an index cannot be read.
    pub fn cleanable(&self, now_ms: i64) -> Result<Cleanable, StorageError> {
        // The generation is read first, so that a truncation during this call outdates the result.
        let generation = self.log.rewrites.generation();
        let segments = self.log.segments.load_full();

        let log_start = self.log.log_start_offset();
        let log_end = self.log.log_end_offset();
        let compacted_to = self.log.compacted_to();
        // Retention may have moved the log start beyond the compacted part.
        let is_known = (log_start..=log_end).contains(&compacted_to);
        let first_dirty_offset = if is_known { compacted_to } else { log_start };

        let (active, finished) = segments
            .split_last()
            .unwrap_or_else(|| unreachable!("a log has a segment"));
        // `floor` returns the index of the segment that holds an offset.
        let dirty = &finished[floor(&segments, first_dirty_offset).min(finished.len())..];

        let lagging = self.first_lagging(dirty, now_ms)?;
        let bound = self
            .log
            .last_stable_offset()
            .min(active.base_offset())
            .min(lagging)
            .max(first_dirty_offset);
        // Segments are compacted whole, so the range ends before the one that holds the bound.
        let first_uncleanable = finished
            .get(floor(&segments, bound))
            .unwrap_or(active)
            .base_offset();

        let bytes = |segments: &[Arc<Segment>], end: i64| {
            segments
                .iter()
                .filter(|segment| segment.base_offset() < end)
                .map(|segment| segment.size())
                .sum()
        };
        Ok(Cleanable {
            first_dirty_offset,
            first_uncleanable_offset: first_uncleanable.max(first_dirty_offset),
            clean_bytes: bytes(&finished[..finished.len() - dirty.len()], i64::MAX),
            cleanable_bytes: bytes(dirty, first_uncleanable),
            is_overdue: self.is_overdue(dirty, now_ms)?,
            // There is no such limit unless the caller sets one with `replicated_below`.
            replicated_offset: i64::MAX,
            generation,
        })
    }

    /// Returns the start of the first segment with a record newer than `min.compaction.lag.ms`.
    fn first_lagging(&self, dirty: &[Arc<Segment>], now_ms: i64) -> Result<i64, StorageError> {
        let lag_ms = self.log.config().min_compaction_lag_ms;
        if lag_ms > 0 {
            for segment in dirty {
                if segment.max_timestamp()?.timestamp > now_ms.saturating_sub(lag_ms) {
                    return Ok(segment.base_offset());
                }
            }
        }
        Ok(i64::MAX)
    }

    fn is_overdue(&self, dirty: &[Arc<Segment>], now_ms: i64) -> Result<bool, StorageError> {
        let lag_ms = self.log.config().max_compaction_lag_ms;
        if lag_ms == i64::MAX {
            return Ok(false);
        }

        for segment in dirty {
            let first = segment
                .first_batch()?
                .map_or(-1, |batch| batch.max_timestamp);
            if first > 0 && first < now_ms.saturating_sub(lag_ms) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
