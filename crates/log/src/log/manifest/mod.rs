//! The manifest: what a partition's directory must contain, and what is known to be wrong with it.
//!
//! Kafka's files cannot distinguish a lost segment from retention or compaction, nor a lost
//! transaction index from a segment without aborts. The manifest can. `docs/concepts/recovery.md`
//! has the overview.
//!
//! Invariants:
//! - The manifest may lag behind the log, but it never demands more than the log has. An entry is
//!   withdrawn before its segment is truncated or rewritten.
//! - Withdrawing needs no disk space, because retention and truncation are what frees it.
//! - A log with one segment and nothing else to store has no manifest.

mod file;
mod format;
pub(super) mod legacy;
mod writer;

use std::ops::Range;

pub(super) use file::ManifestFile;
pub use file::stored_damage;
pub(super) use writer::ManifestStore;
pub use writer::ManifestWriter;

use super::{DamageKind, DamageList};
use crate::index::{TimestampOffset, TransactionSeal};

/// The content of a manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Manifest {
    /// The base offset of the first local segment. It is stored in the file's name.
    pub(super) first_segment: Option<i64>,
    /// A lower bound of the log start offset.
    pub(super) log_start_offset: i64,
    /// Below this offset, compaction may have removed tombstones or transaction markers.
    pub(super) purged_offset: i64,
    /// Below this offset the log has had gaps between segments, so a gap there proves no loss.
    pub(super) sparse_below: i64,
    pub(super) damage: DamageList,
    /// Whether a clean shutdown of 0.4.0 has exported the damage for release 0.3.0.
    pub(super) is_exported: bool,
    /// In the order of their base offsets.
    pub(super) segments: Vec<SegmentEntry>,
}

/// A segment that the log must have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SegmentEntry {
    /// The offsets that the segment accounts for at `size` bytes, including a legal gap after its
    /// last batch. An empty range says only that the segment exists.
    pub(super) offsets: Range<i64>,
    pub(super) size: u64,
    /// The count and checksum of the first entries of its transaction index.
    pub(super) transactions: TransactionSeal,
    /// The largest timestamp. Only a [final](Self::is_final) entry has it.
    pub(super) largest: Option<TimestampOffset>,
}

impl SegmentEntry {
    /// Returns an entry that stays true when the segment grows or is rewritten.
    pub(super) fn provisional(offsets: Range<i64>, size: u64) -> Self {
        Self {
            offsets,
            size,
            transactions: TransactionSeal::default(),
            largest: None,
        }
    }

    /// Returns an entry that says only that the segment exists.
    pub(super) fn beginning_at(base_offset: i64) -> Self {
        Self::provisional(base_offset..base_offset, 0)
    }

    pub(super) fn base_offset(&self) -> i64 {
        self.offsets.start
    }

    /// Returns the end of its offsets, which include at least the base offset.
    pub(super) fn end_offset(&self) -> i64 {
        self.offsets.end.max(self.offsets.start.saturating_add(1))
    }

    /// Whether the segment is closed and flushed, so that any change of its files is damage.
    pub(super) fn is_final(&self) -> bool {
        self.largest.is_some()
    }

    /// Returns the offset up to which a log file of this size lacks nothing, if that is known.
    pub(super) fn accounted_end(&self, size: u64) -> Option<i64> {
        let is_described = if self.is_final() {
            size >= self.size
        } else {
            size == self.size && !self.offsets.is_empty()
        };
        is_described.then_some(self.offsets.end)
    }
}

impl Manifest {
    pub(super) fn entry(&self, base_offset: i64) -> Option<&SegmentEntry> {
        Some(&self.segments[self.position(base_offset).ok()?])
    }

    /// Adds an entry, or replaces the one of its segment.
    pub(super) fn insert(&mut self, entry: SegmentEntry) {
        match self.position(entry.base_offset()) {
            Ok(index) => self.segments[index] = entry,
            Err(index) => self.segments.insert(index, entry),
        }
    }

    /// Declares that a segment of `size` bytes lacks none of `offsets`, wherever its batches end.
    pub(super) fn allow_gap(&mut self, offsets: Range<i64>, size: u64) {
        self.sparse_below = self.sparse_below.max(offsets.end);
        let entry = match self.entry(offsets.start) {
            Some(known) => SegmentEntry {
                offsets,
                size,
                ..*known
            },
            None => SegmentEntry::provisional(offsets, size),
        };
        self.insert(entry);
    }

    /// Drops the entries that have one of these offsets.
    pub(super) fn remove_entries(&mut self, offsets: Range<i64>) {
        self.segments.retain(|entry| {
            entry.end_offset() <= offsets.start || offsets.end <= entry.base_offset()
        });
    }

    /// Prepares for a rewrite of the segments with these offsets. Only the first keeps its base offset.
    pub(super) fn withdraw_for_rewrite(&mut self, offsets: Range<i64>) {
        let first = self.entry(offsets.start).cloned();
        self.remove_entries(offsets);
        if let Some(first) = first {
            self.insert(SegmentEntry::provisional(first.offsets, first.size));
        }
    }

    /// Drops the entries of the segments that retention or eviction has deleted.
    pub(super) fn remove_deleted_entries(&mut self) {
        let first_segment = self.first_segment;
        self.segments
            .retain(|entry| Some(entry.base_offset()) >= first_segment);
    }

    pub(super) fn set_damage(&mut self, damage: DamageList) {
        // The repair of a hole leaves a gap if the source has compacted those offsets.
        let holes_end = damage.end_of(DamageKind::Missing).unwrap_or(0);
        self.sparse_below = self.sparse_below.max(holes_end);
        self.damage = damage;
    }

    /// Whether it has more than the segments and checkpoints could restore after a torn write.
    fn is_irreplaceable(&self) -> bool {
        !self.damage.is_empty()
            || self.purged_offset > 0
            || self.sparse_below > self.first_segment.unwrap_or(0)
    }

    fn position(&self, base_offset: i64) -> Result<usize, usize> {
        self.segments
            .binary_search_by_key(&base_offset, SegmentEntry::base_offset)
    }
}
