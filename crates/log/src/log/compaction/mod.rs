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
//! - A compressed record is streamed, so memory does not grow with its decompressed size.
//! - A stop at any moment leaves either the old segments or the new ones.
//!
//! A round is abandoned once the log is closed or has another [`Generation`].

mod cleanable;
mod filter;
mod offset_map;
mod replace;
mod rewrite;
mod round;
mod transactions;

use std::cell::Cell;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use klamm_records::{AnyBatch, DecompressLimits, RecordError};
use thiserror::Error;

pub use cleanable::Cleanable;
pub use round::{CleanerLimits, Pace};

use super::{Generation, Log, floor};
use crate::bounds::{COMPACTION_KEYS_AT_A_TIME, UNCLEANABLE_RETRY_MS};
use crate::error::StorageError;
use crate::segment::Segment;
use crate::sync::Mutex;
use crate::unpacking::unpack;
use filter::Retention;
use offset_map::OffsetMap;
use round::Round;
use transactions::Transactions;

/// The result of a compaction round.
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
    #[error("the log changed during compaction")]
    Interrupted,
    /// The disk refused, or a batch is damaged.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A record cannot be read.
    #[error("the batch that ends at offset {offset}: {source}")]
    Record {
        /// The batch's last offset.
        offset: i64,
        /// The underlying error.
        source: RecordError,
    },
    /// A batch compresses so much worse with this broker's encoder that its remainder cannot be held in memory.
    #[error(
        "the batch that ends at offset {offset} would grow to more than {size} bytes when it is compressed again; \
         write newer records or tombstones for its keys"
    )]
    Overgrown {
        /// The batch's last offset.
        offset: i64,
        /// The size at which the rewrite was abandoned.
        size: usize,
    },
}

/// The cleaner's state for a log, kept between rounds.
#[derive(Debug)]
pub(super) struct CompactionState {
    compacted_to: AtomicI64,
    /// The damage that made the latest round fail.
    damage: Mutex<Option<Damage>>,
}

impl CompactionState {
    pub(super) fn new(compacted_to: i64) -> Self {
        Self {
            compacted_to: AtomicI64::new(compacted_to),
            damage: Mutex::default(),
        }
    }

    pub(super) fn compacted_to(&self) -> i64 {
        self.compacted_to.load(Ordering::Acquire)
    }

    pub(super) fn set_compacted_to(&self, offset: i64) {
        self.compacted_to.store(offset, Ordering::Release);
    }

    /// The records that replace truncated ones are not compacted.
    pub(super) fn truncate_to(&self, offset: i64) {
        self.compacted_to.fetch_min(offset, Ordering::AcqRel);
    }
}

/// Something that a round of compaction could not read.
#[derive(Clone, Copy, Debug)]
struct Damage {
    /// An offset in the damaged segment.
    offset: i64,
    /// The log's generation at that time.
    generation: Generation,
    found_ms: i64,
}

/// Plans and runs the compaction of a log.
#[derive(Clone, Copy, Debug)]
pub struct Cleaner<'a> {
    pub(super) log: &'a Log,
}

impl Cleaner<'_> {
    /// Tells the log up to where it was compacted before it was opened.
    pub(crate) fn set_compacted_to(&self, offset: i64) {
        self.log
            .compaction
            .set_compacted_to(offset.min(self.log.log_end_offset()));
    }

    /// Whether the latest round met something that cannot be read, and that is still in the log.
    pub fn is_uncleanable(&self) -> bool {
        self.present_damage().is_some()
    }

    /// Whether a round would probably fail as the latest one did. Such a log is still tried now and then, since
    /// a read may have failed only for a while.
    pub fn awaits_repair(&self, now_ms: i64) -> bool {
        self.log.damage().first_suspect_offset().is_some()
            || self
                .present_damage()
                .is_some_and(|damage| now_ms.abs_diff(damage.found_ms) < UNCLEANABLE_RETRY_MS)
    }

    fn present_damage(&self) -> Option<Damage> {
        let damage = (*self.log.compaction.damage.lock())?;
        let is_deleted = damage.offset < self.log.segments.load()[0].base_offset();
        let is_cut = damage.generation != self.log.rewrites.generation();
        (!is_deleted && !is_cut).then_some(damage)
    }

    /// Interrupts the running round of compaction, and invalidates the rounds that were planned.
    /// The segments that are compacted already stay so.
    pub(crate) fn interrupt_compaction(&self) {
        self.log.rewrites.interrupt(&self.log.lock());
    }

    /// Does what [`compact_within`](Self::compact_within) does, with `map_bytes` for keys and no throttle.
    pub fn compact(
        &self,
        cleanable: &Cleanable,
        map_bytes: u64,
        now_ms: i64,
    ) -> Result<Compacted, CompactionError> {
        self.compact_within(cleanable, CleanerLimits::unthrottled(map_bytes), now_ms)
    }

    /// Compacts what `cleanable` says. A log has one round at a time.
    ///
    /// # Errors
    /// [`CompactionError`]; after a damaged batch or record the log [is uncleanable](Self::is_uncleanable).
    /// After a storage error it may [have failed](Log::is_failed).
    pub fn compact_within(
        &self,
        cleanable: &Cleanable,
        limits: CleanerLimits<'_>,
        now_ms: i64,
    ) -> Result<Compacted, CompactionError> {
        // Inspections, repairs and joins write files of the same names.
        let _rewriting = self.log.rewrites.lock();
        let round = Round::new(self.log, limits, cleanable.generation);
        let result = self.compact_round(cleanable, &round, now_ms);
        if self.log.is_failed() && matches!(result, Err(CompactionError::Storage(_))) {
            // This error may have failed the log, and nothing else would report it.
            return result;
        }
        if result.is_err()
            && !self
                .log
                .is_in_generation(&self.log.lock(), cleanable.generation)
        {
            // It may have read what was being cut, or written to a folder that was being renamed.
            return Err(CompactionError::Interrupted);
        }

        let damaged_offset = match &result {
            Ok(_) => None,
            Err(CompactionError::Storage(error)) if error.is_of_deleted_segment() => {
                return Err(CompactionError::Interrupted);
            }
            Err(
                CompactionError::Record { offset, .. } | CompactionError::Overgrown { offset, .. },
            ) => Some(*offset),
            Err(CompactionError::Storage(error)) if error.is_damage() => {
                error.unreadable_file().map(|(base_offset, _)| base_offset)
            }
            Err(CompactionError::Interrupted | CompactionError::Storage(_)) => return result,
        };
        // `awaits_repair` reads this to put further rounds off for a while, unless the damage is deleted or truncated.
        *self.log.compaction.damage.lock() = damaged_offset.map(|offset| Damage {
            offset,
            generation: cleanable.generation,
            found_ms: now_ms,
        });
        result
    }

    fn compact_round(
        &self,
        cleanable: &Cleanable,
        round: &Round<'_>,
        now_ms: i64,
    ) -> Result<Compacted, CompactionError> {
        let map = self.newest_offsets(cleanable, round)?;
        // The map ends early if it is full, and at −1 if it has met no batch.
        let end_offset = map.end_offset().max(cleanable.first_dirty_offset);
        let segments = self.log.segments.load_full();
        let last = segments.partition_point(|segment| segment.base_offset() < end_offset);

        let retention = Retention {
            map: &map,
            producers: self
                .log
                .producer_table()
                .producers()
                .into_iter()
                .map(|producer| (producer.producer_id, producer))
                .collect(),
            high_watermark: self.log.high_watermark(),
            delete_retention_ms: self.log.config().delete_retention_ms,
            replicated_offset: cleanable.replicated_offset,
            purged_offset: Cell::new(0),
            generation: cleanable.generation,
            now_ms,
        };

        let mut compacted = Compacted {
            end_offset,
            ..Compacted::default()
        };
        let mut transactions = Transactions::default();
        for group in self.groups(&segments[..last], cleanable.first_uncleanable_offset)? {
            if !self
                .log
                .is_in_generation(&self.log.lock(), cleanable.generation)
            {
                return Err(CompactionError::Interrupted);
            }

            let bytes_before: u64 = group.iter().map(|segment| segment.size()).sum();
            let bytes_after = self.compact_group(group, round, &retention, &mut transactions)?;
            compacted.segments += group.len();
            compacted.bytes_before += bytes_before;
            compacted.bytes_after += bytes_after;
        }

        // The last bytes count too, or many small logs would escape the throttle.
        round.pace()?;
        // The list of the segments is stored first. Without it, a lost one would look like the work of compaction.
        self.log.manifest().finish_compaction(end_offset)?;

        let _state = self.log.lock();
        if self.log.rewrites.generation() != cleanable.generation {
            // The records that replace the truncated ones must not count as compacted.
            return Err(CompactionError::Interrupted);
        }
        self.log.compaction.set_compacted_to(end_offset);
        Ok(compacted)
    }

    /// The newest offset of each key between the first dirty offset and the first one that may not be
    /// compacted.
    fn newest_offsets(
        &self,
        cleanable: &Cleanable,
        round: &Round<'_>,
    ) -> Result<OffsetMap, CompactionError> {
        let start = cleanable.first_dirty_offset;
        let end = cleanable.first_uncleanable_offset;
        let mut map = OffsetMap::new(round.limits.map_bytes, round.limits.load_factor, start..end);
        // An aborted record must not replace an older one of its key.
        let mut transactions = Transactions::default();
        transactions.add_aborted(self.log.reader().aborted_transactions(start, end)?);

        let segments = self.log.segments.load_full();
        let dirty = segments[floor(&segments, start)..]
            .iter()
            .filter(|segment| segment.base_offset() < end);
        for segment in dirty {
            // The walk begins at the segment's start. A search for the first dirty batch would pass over one whose
            // offset is damaged.
            let walked = round.walk(segment, 0..segment.size(), |entry, batch| {
                if entry.last_offset < start {
                    return Ok(ControlFlow::Continue(()));
                }
                note_batch(&batch, start, &mut map, &mut transactions).map_err(|source| {
                    CompactionError::Record {
                        offset: entry.last_offset,
                        source,
                    }
                })
            })?;
            // The map is full, and the rest is left to the next round.
            if walked.is_break() {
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
        let config = self.log.config();
        // Each entry of the offset index may come with one of the time index, which is larger and so sets the limit.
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
            // The last condition is for the indexes, which store an offset as 31 bits above the base offset.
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

/// Notes the keys of a batch. Breaks when no more fit.
fn note_batch(
    batch: &AnyBatch<'_>,
    start: i64,
    map: &mut OffsetMap,
    transactions: &mut Transactions,
) -> Result<ControlFlow<()>, RecordError> {
    let holds_data = match batch {
        AnyBatch::V2(batch) if batch.header().attributes.is_control() => {
            transactions.meet_control_batch(batch)?;
            false
        }
        AnyBatch::V2(batch) => !transactions.meet_batch(batch.header()),
        AnyBatch::Legacy(_) => true,
    };

    if holds_data && !unpack(|limits| note_keys(batch, start, map, limits))? {
        return Ok(ControlFlow::Break(()));
    }
    map.note_end(batch.last_offset() + 1);
    Ok(ControlFlow::Continue(()))
}

/// Notes the keys of the records from `start` on. Returns whether all have fitted.
fn note_keys(
    batch: &AnyBatch<'_>,
    start: i64,
    map: &mut OffsetMap,
    limits: DecompressLimits,
) -> Result<bool, RecordError> {
    let mut waiting = Vec::with_capacity(COMPACTION_KEYS_AT_A_TIME);
    let mut records = batch.records(limits)?;
    loop {
        let mut key = map.hasher();
        let Some(record) = records.next_summary_with_key(|_, piece| key.write(piece))? else {
            break;
        };
        if record.has_key && record.offset >= start {
            waiting.push(key.finish(record.offset));
        }

        if waiting.len() == COMPACTION_KEYS_AT_A_TIME {
            if !map.put_all(&waiting) {
                return Ok(false);
            }
            waiting.clear();
        }
    }
    Ok(map.put_all(&waiting))
}
