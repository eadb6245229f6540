//! A segment: one log file with its indexes.
//!
//! Only the last segment of a log grows, and only under the log's append lock. Readers need no lock: they
//! read up to the published end, and committed bytes never change. For a truncation the log puts a new
//! `Segment` with the same file names into its view, with an id of its own.

mod append;
mod check;
mod index_check;
mod keep;
mod recover;
mod salvage;
mod search;
mod survey;
mod truncate;
mod writer;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

pub(crate) use append::{Appender, NewBatch};
pub(crate) use index_check::IndexCheck;
pub(crate) use recover::{RecoveryStart, VerifiedBatches};
pub(crate) use salvage::Replacements;
pub use search::RecordPosition;
pub(crate) use search::find_in_batch;
pub(crate) use survey::{SegmentContext, Survey};
pub(crate) use truncate::ShortenedCopy;
pub(crate) use writer::SegmentWriter;

use self::check::CheckedRanges;
use crate::error::StorageError;
use crate::files::{FileHandle, PartitionDir, SegmentFile, Stage};
use crate::index::{OffsetIndex, TimeIndex, TimestampOffset, TransactionIndex};
use crate::published::AtomicPair;
use klamm_layout::names::FileKind;

/// The largest timestamp was not looked up yet.
const UNKNOWN_TIMESTAMP: i64 = i64::MIN;

/// The end of a segment. Both fields are read at the same moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentEnd {
    /// The offset after the last batch.
    pub(crate) next_offset: i64,
    /// The bytes of the log file up to there. The file may be longer while an append is under way.
    pub(crate) size: u64,
}

#[derive(Debug)]
pub(crate) struct Segment {
    id: u64,
    base_offset: i64,
    log: Arc<SegmentFile>,
    offset_index: OffsetIndex,
    time_index: TimeIndex,
    transaction_index: TransactionIndex,
    /// The [`SegmentEnd`]. It is stored after the bytes are written, so a reader never sees part of
    /// a batch.
    end: AtomicPair,
    /// The largest timestamp and the last offset of its batch.
    max_timestamp: AtomicPair,
    /// The same as a reader has looked it up, while the writer has not stored it.
    found_max_timestamp: OnceLock<TimestampOffset>,
    checked: CheckedRanges,
    /// Whether an append needs no read: the segment was empty, or what it needs of the files has been loaded.
    is_ready_for_appends: AtomicBool,
}

impl Segment {
    /// An empty segment without files; they are made by the first append.
    pub(crate) fn empty(home: &Arc<PartitionDir>, base_offset: i64) -> Self {
        Self::empty_at_stage(home, base_offset, Stage::InUse)
    }

    /// Returns an empty segment that is not part of the log yet. Its files have the suffix of
    /// `stage`.
    pub(crate) fn empty_at_stage(home: &Arc<PartitionDir>, base_offset: i64, stage: Stage) -> Self {
        let file = |kind| SegmentFile::at_stage(home, base_offset, kind, stage);
        Self {
            id: next_id(),
            base_offset,
            log: file(FileKind::Log),
            offset_index: OffsetIndex::empty(file(FileKind::OffsetIndex), base_offset),
            time_index: TimeIndex::empty(file(FileKind::TimeIndex), base_offset),
            transaction_index: TransactionIndex::empty(file(FileKind::TransactionIndex)),
            end: AtomicPair::new(base_offset, 0),
            max_timestamp: AtomicPair::new(-1, base_offset),
            found_max_timestamp: OnceLock::new(),
            checked: CheckedRanges::nothing_of(0),
            is_ready_for_appends: AtomicBool::new(true),
        }
    }

    /// The segment in existing files, of which the first `size` bytes hold batches up to `next_offset`.
    pub(crate) fn existing(
        home: &Arc<PartitionDir>,
        base_offset: i64,
        SegmentEnd { next_offset, size }: SegmentEnd,
        largest: Option<TimestampOffset>,
    ) -> Self {
        let largest = largest.unwrap_or(TimestampOffset {
            timestamp: UNKNOWN_TIMESTAMP,
            offset: base_offset,
        });
        let file = |kind| SegmentFile::new(home, base_offset, kind);
        Self {
            id: next_id(),
            base_offset,
            log: file(FileKind::Log),
            offset_index: OffsetIndex::existing(file(FileKind::OffsetIndex), base_offset),
            time_index: TimeIndex::existing(file(FileKind::TimeIndex), base_offset),
            transaction_index: TransactionIndex::existing(file(FileKind::TransactionIndex)),
            end: AtomicPair::new(next_offset, size as i64),
            max_timestamp: AtomicPair::new(largest.timestamp, largest.offset),
            found_max_timestamp: OnceLock::new(),
            checked: CheckedRanges::nothing_of(size),
            is_ready_for_appends: AtomicBool::new(size == 0),
        }
    }

    /// Tells this object from any other, also over the same files.
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    pub(crate) fn base_offset(&self) -> i64 {
        self.base_offset
    }

    pub(crate) fn end(&self) -> SegmentEnd {
        let (next_offset, size) = self.end.load();
        SegmentEnd {
            next_offset,
            size: size as u64,
        }
    }

    pub(crate) fn size(&self) -> u64 {
        self.end().size
    }

    pub(crate) fn file(&self) -> &Arc<SegmentFile> {
        &self.log
    }

    pub(crate) fn handle(&self) -> Result<FileHandle, StorageError> {
        self.log.handle()
    }

    pub(crate) fn offset_index(&self) -> &OffsetIndex {
        &self.offset_index
    }

    pub(crate) fn transaction_index(&self) -> &TransactionIndex {
        &self.transaction_index
    }

    /// The largest timestamp, −1 for none, and the last offset of the batch that has it.
    pub(crate) fn max_timestamp(&self) -> Result<TimestampOffset, StorageError> {
        let (timestamp, offset) = self.max_timestamp.load();
        if timestamp != UNKNOWN_TIMESTAMP {
            return Ok(TimestampOffset { timestamp, offset });
        }
        if let Some(found) = self.found_max_timestamp.get() {
            return Ok(*found);
        }

        // A segment that was finished has it in its last entry, unless the index is missing or damaged.
        let size = self.size();
        let found = match self.confirmed(self.time_index.last()?, size)? {
            Some(last) => last,
            None => self.largest_timestamp_in(size)?,
        };
        Ok(*self.found_max_timestamp.get_or_init(|| found))
    }

    /// Checks that the files are there, and that the transaction index is as it was written.
    pub(crate) fn check_files(&self) -> Result<(), StorageError> {
        let size = self.size();
        // This asks for the file's name. An open descriptor would hide that it is gone.
        let found = self.log.size()?;
        if found < size {
            let what = format!("it has only {found} of its {size} bytes");
            return Err(StorageError::damaged("read", &self.log.path(), what));
        }

        let aborted = self.transaction_index.entries()?;
        if !aborted.is_empty() && self.transaction_index.file().size()? == 0 {
            self.transaction_index.distrust();
            return self.transaction_index.entries().map(drop);
        }
        Ok(())
    }

    /// The largest timestamp without a look-up, for [`Segment::existing`]: it may stand for "unknown".
    pub(crate) fn max_timestamp_in_memory(&self) -> TimestampOffset {
        let (timestamp, offset) = self.max_timestamp.load();
        TimestampOffset { timestamp, offset }
    }

    /// Makes everything durable that readers can see. Index entries in memory are not written:
    /// without them recovery only begins a little earlier, and most flushes sync a single file.
    pub(crate) fn sync(&self) -> Result<(), StorageError> {
        self.log.sync()?;
        self.offset_index.file().sync()?;
        self.time_index.file().sync()?;
        self.transaction_index.file().sync()
    }

    /// Renames the files so that they are not found on the next start.
    pub(crate) fn mark_deleted(&self) -> Result<(), StorageError> {
        self.change_stage(Stage::Deleted)
    }

    /// Renames the files, the log file first.
    pub(crate) fn change_stage(&self, stage: Stage) -> Result<(), StorageError> {
        self.files()
            .into_iter()
            .try_for_each(|file| file.change_stage(stage))
    }

    /// Removes the files. Readers that hold a handle may go on.
    pub(crate) fn remove_files(&self) -> Result<(), StorageError> {
        self.files().into_iter().try_for_each(|file| file.remove())
    }

    /// Closes the files until they are needed again.
    pub(crate) fn close_files(&self) {
        for file in self.files() {
            file.close();
        }
    }

    pub(crate) fn files(&self) -> [&Arc<SegmentFile>; 4] {
        [
            &self.log,
            self.offset_index.file(),
            self.time_index.file(),
            self.transaction_index.file(),
        ]
    }
}

fn next_id() -> u64 {
    static IDS: AtomicU64 = AtomicU64::new(1);
    IDS.fetch_add(1, Ordering::Relaxed)
}
