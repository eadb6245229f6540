//! The transaction index: the aborted transactions whose markers are in the segment, in the markers' order.

use std::io::{self, IoSlice};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::bounds::{INDEX_READ_BYTES, TRANSACTIONS_READ_MAX};
use crate::disk::{self, File};
use crate::error::StorageError;
use crate::files::{FileHandle, SegmentFile};

const ENTRY_BYTES: usize = 34;
const VERSION: i16 = 0;

/// An aborted transaction of a producer in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// The producer.
    pub producer_id: i64,
    /// Offset of its first record.
    pub first_offset: i64,
    /// Offset of the abort marker.
    pub last_offset: i64,
    /// The last stable offset right after the marker: no transaction below it was open then.
    pub last_stable_offset: i64,
}

impl AbortedTransaction {
    fn to_bytes(self) -> [u8; ENTRY_BYTES] {
        let mut bytes = [0; ENTRY_BYTES];
        bytes[..2].copy_from_slice(&VERSION.to_be_bytes());
        let numbers = [
            self.producer_id,
            self.first_offset,
            self.last_offset,
            self.last_stable_offset,
        ];
        for (place, number) in bytes[2..].chunks_exact_mut(8).zip(numbers) {
            place.copy_from_slice(&number.to_be_bytes());
        }
        bytes
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (version, rest) = bytes.split_first_chunk::<2>()?;
        let number = |n: usize| {
            rest.get(n * 8..n * 8 + 8)?
                .try_into()
                .ok()
                .map(i64::from_be_bytes)
        };
        let entry = Self {
            producer_id: number(0)?,
            first_offset: number(1)?,
            last_offset: number(2)?,
            last_stable_offset: number(3)?,
        };
        (i16::from_be_bytes(*version) == VERSION && entry.first_offset <= entry.last_offset)
            .then_some(entry)
    }
}

#[derive(Debug)]
pub(crate) struct TransactionIndex {
    file: Arc<SegmentFile>,
    /// Bytes of entries, once they were looked at. Entries are read when asked for.
    length: Mutex<Option<u64>>,
}

impl TransactionIndex {
    /// An index without entries and file.
    pub(crate) fn empty(file: Arc<SegmentFile>) -> Self {
        Self {
            file,
            length: Mutex::new(Some(0)),
        }
    }

    /// The index in a file that may exist.
    pub(crate) fn existing(file: Arc<SegmentFile>) -> Self {
        Self {
            file,
            length: Mutex::new(None),
        }
    }

    pub(crate) fn append(&self, entry: AbortedTransaction) -> Result<(), StorageError> {
        self.append_to(&self.file.handle_or_create()?, entry)
    }

    /// Writes zeros in place of the next entries, so that [`Self::append_to`] needs neither room nor a descriptor.
    /// Call [`Self::give_room_back`] unless the entries follow. A recovery takes the zeros for a torn entry.
    pub(crate) fn make_room(&self, entries: usize) -> Result<FileHandle, StorageError> {
        let position = self.known(&mut self.length.lock())?;
        let file = self.file.handle_or_create()?;
        let written = disk::write_all_at(
            &*file,
            &mut [IoSlice::new(&vec![0; entries * ENTRY_BYTES])],
            position,
        );
        if let Err(e) = written {
            self.give_room_back(&file)?;
            return Err(self.file.error("write", e));
        }
        Ok(file)
    }

    pub(crate) fn give_room_back(&self, file: &FileHandle) -> Result<(), StorageError> {
        let length = self.known(&mut self.length.lock())?;
        file.set_size(length)
            .map_err(|e| self.file.error("truncate", e))?;
        self.file.note_change();
        Ok(())
    }

    pub(crate) fn append_to(
        &self,
        file: &FileHandle,
        entry: AbortedTransaction,
    ) -> Result<(), StorageError> {
        let mut length = self.length.lock();
        let position = self.known(&mut length)?;
        disk::write_all_at(&**file, &mut [IoSlice::new(&entry.to_bytes())], position)
            .map_err(|e| self.file.error("write", e))?;
        self.file.note_change();
        *length = Some(position + ENTRY_BYTES as u64);
        Ok(())
    }

    /// All entries.
    pub(crate) fn entries(&self) -> Result<Vec<AbortedTransaction>, StorageError> {
        let length = self.known(&mut self.length.lock())?;
        if length == 0 {
            return Ok(Vec::new());
        }
        let file = self.file.handle()?;
        read_entries(&*file, 0..length).map_err(|e| self.file.error("read", e))
    }

    /// Whether the entries ascend from `base_offset` on. A power loss can leave zeros in place of an
    /// entry or of a part of it, and bisection would then skip the entries before them.
    pub(crate) fn is_ascending(&self, base_offset: i64) -> Result<bool, StorageError> {
        let entries = self.entries()?;
        let is_possible = |entry: &AbortedTransaction| {
            entry.first_offset < entry.last_offset && base_offset <= entry.last_offset
        };
        let is_before = |one: &AbortedTransaction, next: &AbortedTransaction| {
            one.last_offset < next.last_offset && one.last_stable_offset <= next.last_stable_offset
        };
        Ok(entries.iter().all(is_possible) && entries.is_sorted_by(is_before))
    }

    /// Visits the entries whose markers are at `offset` or later, until `visit` breaks. Every
    /// `read_committed` fetch comes here, so earlier entries are skipped by bisection.
    pub(crate) fn visit_from(
        &self,
        offset: i64,
        mut visit: impl FnMut(AbortedTransaction) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, StorageError> {
        let count = self.known(&mut self.length.lock())? / ENTRY_BYTES as u64;
        let mut low = 0;
        let mut high = count;
        while high - low > TRANSACTIONS_READ_MAX {
            let middle = low.midpoint(high);
            if self
                .read(middle, 1)?
                .first()
                .is_some_and(|entry| entry.last_offset < offset)
            {
                low = middle + 1
            } else {
                high = middle
            }
        }
        for first in (low..count).step_by(TRANSACTIONS_READ_MAX as usize) {
            let entries = self.read(first, TRANSACTIONS_READ_MAX.min(count - first))?;
            if entries
                .into_iter()
                .filter(|entry| entry.last_offset >= offset)
                .try_for_each(&mut visit)
                .is_break()
            {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn read(&self, first: u64, count: u64) -> Result<Vec<AbortedTransaction>, StorageError> {
        let bytes = first * ENTRY_BYTES as u64..(first + count) * ENTRY_BYTES as u64;
        read_entries(&*self.file.handle()?, bytes).map_err(|e| self.file.error("read", e))
    }

    /// Forgets transactions whose markers are at `offset` or later.
    pub(crate) fn truncate_to(&self, offset: i64) -> Result<(), StorageError> {
        let kept = self
            .entries()?
            .iter()
            .take_while(|entry| entry.last_offset < offset)
            .count();
        let mut length = self.length.lock();
        let kept = kept as u64 * ENTRY_BYTES as u64;
        if self.file.size()? > kept {
            self.file.set_size(kept)?;
        }
        *length = Some(kept);
        Ok(())
    }

    /// Forgets everything, whatever the file holds.
    pub(crate) fn clear(&self) -> Result<(), StorageError> {
        let mut length = self.length.lock();
        if self.file.size()? > 0 {
            self.file.set_size(0)?;
        }
        *length = Some(0);
        Ok(())
    }

    pub(crate) fn file(&self) -> &Arc<SegmentFile> {
        &self.file
    }

    fn known(&self, length: &mut Option<u64>) -> Result<u64, StorageError> {
        if let Some(known) = *length {
            return Ok(known);
        }
        let size = self.file.size()?;
        let whole = size - size % ENTRY_BYTES as u64;
        *length = Some(whole);
        Ok(whole)
    }
}

/// All entries of a transaction index file. An entry cut short at the end is left out; one that cannot be is
/// an error.
pub fn read_transaction_index(file: &dyn File) -> io::Result<Vec<AbortedTransaction>> {
    read_entries(file, 0..file.size()?)
}

fn read_entries(file: &dyn File, range: Range<u64>) -> io::Result<Vec<AbortedTransaction>> {
    let mut bytes = vec![0; (range.end - range.start).min(INDEX_READ_BYTES) as usize];
    let read = disk::read_up_to_at(file, &mut bytes, range.start)?;
    let entry = |(n, bytes)| {
        let damaged = || {
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!("entry {n} is no aborted transaction"),
            )
        };
        AbortedTransaction::from_bytes(bytes).ok_or_else(damaged)
    };
    (range.start / ENTRY_BYTES as u64..)
        .zip(bytes[..read].chunks_exact(ENTRY_BYTES))
        .map(entry)
        .collect()
}
