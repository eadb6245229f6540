//! Compaction: of the records with the same key only the newest stays.
//!
//! A round reads the records behind the end of the last round, and notes the newest offset of each
//! key. Then it rewrites the segments up to the end of what it has read, without the records that
//! have a newer one of their key. Small segments are merged. Readers and writers go on meanwhile.
//! The new segments replace the old ones when they are complete and durable, and the old files stay
//! a while for their readers.
//!
//! Invariants:
//! - The last segment, records that are not decided and records within `min.compaction.lag.ms` stay as they
//!   are.
//! - Offsets do not change, and a consumer that reads from the beginning sees the newest record of every key.
//! - A tombstone stays for `delete.retention.ms` after the round that first met it with nothing older of its
//!   key before it (KIP-534), so that whoever reads on meanwhile sees it; a transaction's marker likewise
//!   after its last record is gone. Both also stay until every replica has them.
//! - What producers need to go on is kept: the last batch of each that is remembered stays, without records
//!   if need be.
//! - A stop at any moment leaves either the old segments or the new ones.

mod cleanable;
mod filter;
mod offset_map;
mod replace;
mod rewrite;
mod transactions;

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_records::{AnyBatch, BatchError, DecompressLimits, RecordError};
use thiserror::Error;

pub use cleanable::Cleanable;

use super::{Log, floor};
use crate::bounds::UNCLEANABLE_RETRY_MS;
use crate::error::StorageError;
use crate::scan::{Batches, ScanError};
use crate::segment::Segment;
use filter::Retention;
use offset_map::OffsetMap;
use transactions::Transactions;

/// What a round of compaction did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compacted {
    /// Records before it were met by this round or an earlier one.
    pub end_offset: i64,
    /// Segments that were replaced.
    pub segments: usize,
    /// Their bytes.
    pub bytes_before: u64,
    /// The bytes of those that replaced them.
    pub bytes_after: u64,
}

/// Why a round of compaction did not come to its end. The log is as before, or a part of it is compacted
/// already.
#[derive(Debug, Error)]
pub enum CompactionError {
    /// The segments changed meanwhile, or the log is closed: a later round goes on.
    #[error("the log changed meanwhile")]
    Interrupted,
    /// The disk refused.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A batch cannot be read.
    #[error("segment {base_offset}: {source}")]
    Scan {
        /// The segment.
        base_offset: i64,
        /// Where, and what is wrong.
        source: ScanError,
    },
    /// A record cannot be read.
    #[error("the batch that ends at offset {offset}: {source}")]
    Record {
        /// The batch's last offset.
        offset: i64,
        /// What is wrong.
        source: RecordError,
    },
}

/// Something that a round of compaction could not read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Damage {
    /// An offset in the damaged segment.
    offset: i64,
    /// How often the log had been cut by then.
    cuts: u64,
    found_ms: i64,
}

impl Log {
    /// Up to where the log is compacted; the log start where it never was.
    pub fn compacted_to(&self) -> i64 {
        self.compacted_to.load(Ordering::Acquire)
    }

    /// Tells the log up to where it was compacted before it was opened.
    pub(crate) fn set_compacted_to(&self, offset: i64) {
        self.compacted_to
            .store(offset.min(self.log_end_offset()), Ordering::Release);
    }

    /// Whether the latest round met something that cannot be read, and that is still in the log.
    pub fn is_uncleanable(&self) -> bool {
        self.present_damage().is_some()
    }

    /// Whether a round would probably fail as the latest one did. Such a log is still tried now and then, since
    /// a read may have failed only for a while.
    pub fn awaits_repair(&self, now_ms: i64) -> bool {
        self.first_suspect_offset().is_some()
            || self
                .present_damage()
                .is_some_and(|damage| now_ms.abs_diff(damage.found_ms) < UNCLEANABLE_RETRY_MS)
    }

    fn present_damage(&self) -> Option<Damage> {
        let damage = (*self.damage.lock())?;
        let is_deleted = damage.offset < self.segments.load()[0].base_offset();
        let is_cut = damage.cuts != self.cuts.load(Ordering::Acquire);
        (!is_deleted && !is_cut).then_some(damage)
    }

    /// Interrupts the running round of compaction, and invalidates the rounds that were planned.
    /// The segments that are compacted already stay so.
    pub(crate) fn interrupt_compaction(&self) {
        let _state = self.lock();
        self.cuts.fetch_add(1, Ordering::AcqRel);
    }

    /// Compacts what `cleanable` says, with at most `map_bytes` of memory for keys; what does not fit is left
    /// to the next round. One round at a time.
    ///
    /// # Errors
    /// [`CompactionError`]; after a damaged batch or record the log [is uncleanable](Self::is_uncleanable).
    pub fn compact(
        &self,
        cleanable: &Cleanable,
        map_bytes: u64,
        now_ms: i64,
    ) -> Result<Compacted, CompactionError> {
        let _rewriting = self.rewriting.lock();
        let result = self.compact_round(cleanable, map_bytes, now_ms);
        if result.is_err() && !self.is_uncut(&self.lock(), cleanable.cuts) {
            // It may have read what was being cut, or written to a folder that was being renamed.
            return Err(CompactionError::Interrupted);
        }

        let damaged_offset = match &result {
            Ok(_) => None,
            Err(CompactionError::Scan { base_offset, .. }) => Some(*base_offset),
            Err(CompactionError::Record { offset, .. }) => Some(*offset),
            Err(CompactionError::Storage(error)) if error.is_damage() => {
                error.unreadable_file().map(|(base_offset, _)| base_offset)
            }
            Err(CompactionError::Interrupted | CompactionError::Storage(_)) => return result,
        };
        *self.damage.lock() = damaged_offset.map(|offset| Damage {
            offset,
            cuts: cleanable.cuts,
            found_ms: now_ms,
        });
        result
    }

    fn compact_round(
        &self,
        cleanable: &Cleanable,
        map_bytes: u64,
        now_ms: i64,
    ) -> Result<Compacted, CompactionError> {
        let map = self.newest_offsets(cleanable, map_bytes)?;
        let end_offset = map.end_offset().max(cleanable.first_dirty_offset);
        let segments = self.segments.load_full();
        let last = segments.partition_point(|segment| segment.base_offset() < end_offset);

        let retention = Retention {
            map: &map,
            producers: self
                .producers()
                .into_iter()
                .map(|producer| (producer.producer_id, producer))
                .collect(),
            high_watermark: self.high_watermark(),
            delete_retention_ms: self.config().delete_retention_ms,
            replicated_offset: cleanable.replicated_offset,
            purged_offset: Cell::new(0),
            cuts: cleanable.cuts,
            now_ms,
        };

        let mut compacted = Compacted {
            end_offset,
            ..Compacted::default()
        };
        let mut transactions = Transactions::default();
        for group in self.groups(&segments[..last], cleanable.first_uncleanable_offset)? {
            if !self.is_uncut(&self.lock(), cleanable.cuts) {
                return Err(CompactionError::Interrupted);
            }

            let bytes_before: u64 = group.iter().map(|segment| segment.size()).sum();
            let bytes_after = self.compact_group(group, &retention, &mut transactions)?;
            compacted.segments += group.len();
            compacted.bytes_before += bytes_before;
            compacted.bytes_after += bytes_after;
        }

        let _state = self.lock();
        if self.cuts.load(Ordering::Acquire) != cleanable.cuts {
            // What comes in place of what was cut is not compacted.
            return Err(CompactionError::Interrupted);
        }
        self.compacted_to.store(end_offset, Ordering::Release);
        Ok(compacted)
    }

    /// A deletion waits for the round, so the round ends at once.
    fn check_not_left(&self) -> Result<(), CompactionError> {
        if self.has_left() {
            Err(CompactionError::Interrupted)
        } else {
            Ok(())
        }
    }

    /// The newest offset of each key between the first dirty offset and the first one that may not be
    /// compacted.
    fn newest_offsets(
        &self,
        cleanable: &Cleanable,
        map_bytes: u64,
    ) -> Result<OffsetMap, CompactionError> {
        let start = cleanable.first_dirty_offset;
        let end = cleanable.first_uncleanable_offset;
        let mut map = OffsetMap::new(map_bytes, end.saturating_sub(start).max(0) as u64);
        let mut transactions = Transactions::default();
        transactions.add_aborted(self.aborted_transactions(start, end)?);

        let segments = self.segments.load_full();
        let dirty = segments[floor(&segments, start)..]
            .iter()
            .filter(|segment| segment.base_offset() < end);
        for segment in dirty {
            self.check_not_left()?;
            segment.check_once(0..segment.size(), || self.latest_epoch())?;
            let is_full = for_each_batch(segment, start, |batch| {
                self.check_not_left()?;
                note_keys(&batch, start, &mut map, &mut transactions).map_err(|source| {
                    CompactionError::Record {
                        offset: batch.last_offset(),
                        source,
                    }
                })
            })?;
            if is_full {
                break;
            }
        }
        Ok(map)
    }

    /// Neighbouring segments that fit into one, by their size before compaction.
    fn groups<'s>(
        &self,
        segments: &'s [Arc<Segment>],
        end_offset: i64,
    ) -> Result<Vec<&'s [Arc<Segment>]>, StorageError> {
        const TIME_ENTRY_BYTES: u64 = 12;
        let config = self.config();
        let entries_max = config.index_bytes_max / TIME_ENTRY_BYTES;

        let mut groups = Vec::new();
        let mut first = 0;
        let mut size = 0;
        let mut entries = 0;
        for (number, segment) in segments.iter().enumerate() {
            let next_base = segments
                .get(number + 1)
                .map_or(end_offset, |next| next.base_offset());
            let own_entries = u64::from(segment.offset_index().len()?);
            let fits = size + segment.size() <= config.segment_bytes
                && entries + own_entries <= entries_max
                && next_base - 1 - segments[first].base_offset() <= i64::from(i32::MAX);

            if number > first && !fits {
                groups.push(&segments[first..number]);
                first = number;
                size = 0;
                entries = 0;
            }
            size += segment.size();
            entries += own_entries;
        }
        if first < segments.len() {
            groups.push(&segments[first..]);
        }
        Ok(groups)
    }
}

/// Calls `visit` with each batch from the one that holds `offset` on, until it returns true.
/// Returns whether it did.
fn for_each_batch(
    segment: &Segment,
    offset: i64,
    mut visit: impl FnMut(AnyBatch<'_>) -> Result<bool, CompactionError>,
) -> Result<bool, CompactionError> {
    let size = segment.size();
    let begin = if offset > segment.base_offset() {
        segment
            .locate(offset, size)?
            .map_or(size, |batch| batch.position)
    } else {
        0
    };
    if begin >= size {
        return Ok(false);
    }

    let file = segment.handle()?;
    let mut batches = Batches::new(&*file, begin, size);
    let base_offset = segment.base_offset();
    let scan = |source| CompactionError::Scan {
        base_offset,
        source,
    };
    while let Some((entry, bytes)) = batches.next_batch().map_err(scan)? {
        let malformed = |error: BatchError| {
            let position = entry.position;
            let what = error.to_string();
            scan(ScanError::Malformed { position, what })
        };
        if visit(AnyBatch::parse(bytes).map_err(malformed)?)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Notes the keys of a batch; true when no more fit.
fn note_keys(
    batch: &AnyBatch<'_>,
    start: i64,
    map: &mut OffsetMap,
    transactions: &mut Transactions,
) -> Result<bool, RecordError> {
    let holds_data = match batch {
        AnyBatch::V2(batch) if batch.header().attributes.is_control() => {
            transactions.meet_control_batch(batch)?;
            false
        }
        AnyBatch::V2(batch) => !transactions.meet_batch(batch.header()),
        AnyBatch::Legacy(_) => true,
    };

    if holds_data {
        let mut records = batch.records(DecompressLimits::default())?;
        while let Some(record) = records.next_record()? {
            if let Some(key) = record.key.filter(|_| record.offset >= start)
                && !map.put(key, record.offset)
            {
                return Ok(true);
            }
        }
    }
    map.note_end(batch.last_offset() + 1);
    Ok(false)
}
