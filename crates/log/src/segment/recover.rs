//! Bringing a segment's files back into agreement after an unclean stop.

use std::ops::ControlFlow;
use std::sync::Arc;

use super::Segment;
use crate::error::StorageError;
use crate::files::PartitionDir;
use crate::index::TimestampOffset;
use crate::scan::{BatchEntry, Batches, ScanError};

/// A batch from which recovery verifies a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecoveryStart {
    /// Its position in the file.
    pub(crate) position: u64,
    /// Its first offset.
    pub(crate) offset: i64,
    /// Index entries below this offset stay.
    indexed_to: i64,
}

/// The part of a segment that recovery has verified so far.
struct ValidPrefix {
    size: u64,
    next_offset: i64,
    largest: TimestampOffset,
    /// The position that the last index entry points to.
    indexed_at: u64,
}

/// The batches that recovery has verified. The file is as it was until [`Segment::finish_recovery`].
pub(crate) struct VerifiedBatches {
    kept: ValidPrefix,
    has_indexes: bool,
    /// The last batch, and the offset behind the one before it.
    pub(crate) last: Option<(i64, BatchEntry)>,
    /// The bytes behind the batches.
    pub(crate) bad_bytes: u64,
    /// The reason why those bytes are invalid.
    pub(crate) reason: Option<String>,
}

impl VerifiedBatches {
    pub(crate) fn next_offset(&self) -> i64 {
        self.kept.next_offset
    }
}

impl Segment {
    /// Returns the batch at which recovery must start to verify everything from `offset` on.
    ///
    /// Below the recovery point the log is on the device, so the indexes may be believed if they are in order
    /// and the batch that they name is really there. Otherwise the whole segment is verified.
    pub(crate) fn recovery_start(&self, offset: i64) -> RecoveryStart {
        let from_index = || {
            // A look-up that finds no entry returns position 0.
            let entry = self
                .offset_index
                .lookup(offset - 1)
                .ok()
                .filter(|entry| entry.position > 0)?;
            let file = self.handle().ok()?;
            let (batch, _) = Batches::new(&*file, entry.position, self.log.size().ok()?)
                .next_batch()
                .ok()??;

            let position = batch.position;
            let offset = batch.base_offset;
            let is_there = batch.last_offset == entry.offset
                && self.offset_index.is_ascending().ok()?
                && self.time_index.is_ascending().ok()?
                && self.transaction_index.is_ascending(self.base_offset).ok()?;
            is_there.then_some(RecoveryStart {
                position,
                offset,
                indexed_to: entry.offset + 1,
            })
        };

        let beginning = RecoveryStart {
            position: 0,
            offset: self.base_offset,
            indexed_to: self.base_offset,
        };
        from_index().unwrap_or(beginning)
    }

    /// Verifies every batch from `start` on, and rebuilds the indexes from there. It stops at the
    /// first batch that is incomplete, corrupt or out of order.
    ///
    /// `visit` gets each batch that is kept, and fills the transaction index.
    /// `index_interval_bytes` is `None` if the disk has no room for indexes; a later start then
    /// builds them.
    pub(crate) fn verify(
        &self,
        start: RecoveryStart,
        index_interval_bytes: Option<u64>,
        mut visit: impl FnMut(&BatchEntry, &[u8]) -> Result<(), StorageError>,
    ) -> Result<VerifiedBatches, StorageError> {
        self.cut_indexes(start)?;
        let file_size = self.log.size()?;
        let mut kept = ValidPrefix {
            size: start.position,
            next_offset: start.offset,
            // The time index may end before the offset index: each writes its entries when it has many.
            largest: self.largest_timestamp_in(start.position)?,
            indexed_at: start.position,
        };

        let mut last = None;
        let mut reason = None;
        if file_size > start.position {
            let file = self.handle()?;
            let mut batches = Batches::new(&*file, start.position, file_size);
            loop {
                match batches.next_batch() {
                    Ok(Some((batch, bytes))) => {
                        reason = self.out_of_order(&batch, &kept);
                        if reason.is_some() {
                            break;
                        }
                        last = Some((kept.next_offset, batch));
                        // No batch reaches the interval `u64::MAX`, so none gets an index entry then.
                        self.keep(&batch, &mut kept, index_interval_bytes.unwrap_or(u64::MAX));
                        visit(&batch, bytes)?;
                    }
                    Ok(None) => break,
                    Err(ScanError::Malformed { position, what }) => {
                        reason = Some(format!("byte {position}: {what}"));
                        break;
                    }
                    Err(read) => return Err(self.scan_error(read)),
                }
            }
        }

        Ok(VerifiedBatches {
            bad_bytes: file_size.saturating_sub(kept.size),
            kept,
            has_indexes: index_interval_bytes.is_some(),
            last,
            reason,
        })
    }

    fn out_of_order(&self, batch: &BatchEntry, kept: &ValidPrefix) -> Option<String> {
        let is_far = batch.last_offset - self.base_offset > i64::from(i32::MAX);
        (batch.base_offset < kept.next_offset || is_far).then(|| {
            let position = batch.position;
            let offset = batch.base_offset;
            format!(
                "byte {position}: out-of-order offset {offset} after {}",
                kept.next_offset - 1
            )
        })
    }

    fn keep(&self, batch: &BatchEntry, kept: &mut ValidPrefix, index_interval_bytes: u64) {
        if batch.max_timestamp > kept.largest.timestamp {
            kept.largest = TimestampOffset {
                timestamp: batch.max_timestamp,
                offset: batch.last_offset,
            };
        }
        if batch.position - kept.indexed_at > index_interval_bytes {
            self.add_index_entries(batch.last_offset, batch.position, kept.largest);
            kept.indexed_at = batch.position;
        }
        kept.size = batch.end();
        kept.next_offset = batch.next_offset();
    }

    /// Makes the offset and time index again from the headers. An error leaves the indexes empty and the log
    /// as it is.
    pub(crate) fn rebuild_indexes(&self, index_interval_bytes: u64) -> Result<(), StorageError> {
        // New files leave blocks behind that the disk cannot read.
        self.remove_indexes()?;
        let mut largest = self.time_index.last()?;
        let mut indexed_at = 0;

        self.for_each_header(0, |batch| {
            if batch.max_timestamp > largest.timestamp {
                largest = TimestampOffset {
                    timestamp: batch.max_timestamp,
                    offset: batch.last_offset,
                };
            }
            if batch.position - indexed_at > index_interval_bytes {
                self.add_index_entries(batch.last_offset, batch.position, largest);
                indexed_at = batch.position;
            }
            Ok(ControlFlow::Continue(()))
        })?;

        self.max_timestamp.store(largest.timestamp, largest.offset);
        self.finish_indexes(largest)
    }

    /// Returns this segment without its offset and time index. The next start notices that and
    /// rebuilds both.
    pub(crate) fn without_indexes(&self, home: &Arc<PartitionDir>) -> Result<Self, StorageError> {
        self.remove_indexes()?;
        let largest = self.largest_timestamp_in(self.size())?;
        Ok(Self::existing(
            home,
            self.base_offset,
            self.end(),
            Some(largest),
        ))
    }

    /// Empties the offset and time index of a segment that is about to be rolled and judged, so that the roll reads
    /// nothing of it.
    pub(crate) fn abandon_indexes(&self) -> Result<(), StorageError> {
        if self.max_timestamp().is_err() {
            self.max_timestamp.store(-1, self.base_offset);
        }
        self.remove_indexes()
    }

    fn remove_indexes(&self) -> Result<(), StorageError> {
        self.offset_index.clear()?;
        self.time_index.clear()?;
        self.offset_index.file().remove()?;
        self.time_index.file().remove()
    }

    fn cut_indexes(&self, start: RecoveryStart) -> Result<(), StorageError> {
        if start.position == 0 {
            self.offset_index.clear()?;
            self.time_index.clear()?;
            return self.transaction_index.clear();
        }
        self.offset_index.truncate_to(start.indexed_to)?;
        self.time_index.truncate_to(start.indexed_to)?;
        self.transaction_index.truncate_to(start.offset)
    }

    /// Truncates the file behind the verified batches, and gives the indexes their final form.
    pub(crate) fn finish_recovery(&self, verified: VerifiedBatches) -> Result<(), StorageError> {
        let VerifiedBatches {
            kept, has_indexes, ..
        } = verified;
        let ValidPrefix {
            size,
            next_offset,
            largest,
            ..
        } = kept;

        if self.log.size()? > size {
            self.cut_log(size)?;
        }
        self.end.store(next_offset, size as i64);
        self.max_timestamp.store(largest.timestamp, largest.offset);

        if !has_indexes {
            return self.remove_indexes();
        }
        match self.finish_indexes(largest) {
            // A volume with free bytes may still refuse them, for lack of inodes or of quota.
            Err(error) if error.is_full() => self.remove_indexes(),
            finished => finished,
        }
    }

    fn finish_indexes(&self, largest: TimestampOffset) -> Result<(), StorageError> {
        self.time_index.append(largest)?;
        self.offset_index.finish()?;
        self.time_index.finish()
    }

    /// Shortens the log file and syncs it before the next append. Otherwise a power loss could
    /// bring the removed bytes back, behind new records.
    pub(crate) fn cut_log(&self, size: u64) -> Result<(), StorageError> {
        self.log.set_size(size)?;
        self.log.sync_alone()
    }
}
