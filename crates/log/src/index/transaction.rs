//! The transaction index: the aborted transactions whose markers are in the segment, in the markers' order.

use std::io::{self, IoSlice};
use std::ops::ControlFlow;
use std::sync::Arc;

use crate::bounds::{INDEX_READ_BYTES, TRANSACTIONS_READ_MAX};
use crate::disk::{self, File};
use crate::error::StorageError;
use crate::files::{FileHandle, SegmentFile};
use crate::sync::{Mutex, rank};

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
        for (place, number) in bytes[2..].as_chunks_mut().0.iter_mut().zip(numbers) {
            *place = number.to_be_bytes();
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

/// The number of an index's first entries, and their checksum. Kafka's format has none, and a wrong entry would show
/// aborted records or hide committed ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TransactionSeal {
    pub(crate) count: usize,
    pub(crate) crc: u32,
}

impl TransactionSeal {
    /// Whether an index with these running checksums begins with the sealed entries.
    fn covers(self, checksums: &[u32]) -> bool {
        self.count == 0 || checksums.get(self.count - 1) == Some(&self.crc)
    }
}

#[derive(Debug)]
pub(crate) struct TransactionIndex {
    file: Arc<SegmentFile>,
    content: Mutex<Content, rank::SegmentIndex>,
}

/// The known state of the file. Its entries are read on demand.
#[derive(Debug)]
enum Content {
    /// It must begin with the entries of this seal.
    Unread(TransactionSeal),
    /// For each entry, the checksum of the file up to its end.
    Read(Vec<u32>),
    /// It has contradicted its seal, and must be built again.
    Distrusted,
}

impl TransactionIndex {
    /// An index without entries and file.
    pub(crate) fn empty(file: Arc<SegmentFile>) -> Self {
        Self {
            file,
            content: Mutex::new(Content::Read(Vec::new())),
        }
    }

    /// The index in a file that may exist.
    pub(crate) fn existing(file: Arc<SegmentFile>) -> Self {
        Self {
            file,
            content: Mutex::new(Content::Unread(TransactionSeal::default())),
        }
    }

    /// Has the file checked against a seal at its first use.
    pub(crate) fn expect(&self, seal: TransactionSeal) {
        self.invalidate(Content::Unread(seal));
    }

    /// Notes that the file does not exist, and returns whether the index is now known to be empty.
    /// An index whose seal has entries stays unread, so that its first use reports the loss.
    pub(crate) fn note_missing_file(&self) -> bool {
        let mut content = self.content.lock();
        if matches!(*content, Content::Unread(seal) if seal.count == 0) {
            *content = Content::Read(Vec::new());
        }
        matches!(&*content, Content::Read(checksums) if checksums.is_empty())
    }

    /// Refuses every use until the index is cleared or replaced.
    pub(crate) fn distrust(&self) {
        self.invalidate(Content::Distrusted);
    }

    fn invalidate(&self, unknown: Content) {
        let mut content = self.content.lock();
        *content = unknown;
        self.file.raise_transaction_index_version();
    }

    /// Whether it has no entries. That holds until the log's transaction index version rises.
    pub(crate) fn is_empty(&self) -> Result<bool, StorageError> {
        Ok(self.length()? == 0)
    }

    /// Whether this process has read or written entries.
    pub(crate) fn has_known_entries(&self) -> bool {
        matches!(&*self.content.lock(), Content::Read(checksums) if !checksums.is_empty())
    }

    /// Whether the entries that this process has written do not begin with those of `seal`. Reads nothing.
    pub(crate) fn has_outdated(&self, seal: TransactionSeal) -> bool {
        matches!(&*self.content.lock(), Content::Read(checksums) if !seal.covers(checksums))
    }

    /// Returns the seal of all entries.
    pub(crate) fn seal(&self) -> Result<TransactionSeal, StorageError> {
        self.with_checksums(|checksums| {
            Ok(TransactionSeal {
                count: checksums.len(),
                crc: checksums.last().copied().unwrap_or(0),
            })
        })
    }

    pub(crate) fn append(&self, entry: AbortedTransaction) -> Result<(), StorageError> {
        self.append_to(&self.file.handle_or_create()?, entry)
    }

    /// Writes zeros in place of the next entries, so that [`Self::append_to`] needs neither room nor a descriptor.
    /// Call [`Self::give_room_back`] unless the entries follow. A recovery takes the zeros for a torn entry.
    pub(crate) fn make_room(&self, entries: usize) -> Result<FileHandle, StorageError> {
        let position = self.length()?;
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
        file.set_size(self.length()?)
            .map_err(|e| self.file.error("truncate", e))?;
        self.file.note_change();
        Ok(())
    }

    pub(crate) fn append_to(
        &self,
        file: &FileHandle,
        entry: AbortedTransaction,
    ) -> Result<(), StorageError> {
        self.with_checksums(|checksums| {
            let bytes = entry.to_bytes();
            let position = (checksums.len() * ENTRY_BYTES) as u64;
            disk::write_all_at(&**file, &mut [IoSlice::new(&bytes)], position)
                .map_err(|e| self.file.error("write", e))?;
            self.file.note_change();
            if checksums.is_empty() {
                self.file.raise_transaction_index_version();
            }
            extend_checksums(checksums, &bytes);
            Ok(())
        })
    }

    /// Replaces all entries, whatever the file holds, and syncs it. After an error the index is distrusted.
    pub(crate) fn replace(&self, entries: &[AbortedTransaction]) -> Result<(), StorageError> {
        // A new file leaves a block behind that the disk cannot read.
        let replaced = self.file.remove().and_then(|()| {
            *self.content.lock() = Content::Read(Vec::new());
            for entry in entries {
                self.append(*entry)?;
            }
            self.file.sync_alone()
        });
        replaced.inspect_err(|_| self.distrust())
    }

    /// All entries.
    pub(crate) fn entries(&self) -> Result<Vec<AbortedTransaction>, StorageError> {
        match self.length()? {
            0 => Ok(Vec::new()),
            length => self.read(0, length / ENTRY_BYTES as u64),
        }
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
        let count = self.length()? / ENTRY_BYTES as u64;

        // The bisection ends once a single read covers the rest. The filter below drops the early entries among those.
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

    /// Reads entries, and checks that they are those that were written or first read.
    fn read(&self, first: u64, count: u64) -> Result<Vec<AbortedTransaction>, StorageError> {
        let first = first as usize;
        let (crc_before, crc_after, count) = self.with_checksums(|checksums| {
            // A truncation may have taken some since the caller has counted them.
            let end = checksums.len().min(first + count as usize);
            let checksum_below = |end: usize| end.checked_sub(1).map_or(0, |last| checksums[last]);
            Ok((
                checksum_below(first.min(end)),
                checksum_below(end),
                end.saturating_sub(first),
            ))
        })?;

        let mut bytes = vec![0; count * ENTRY_BYTES];
        disk::read_exact_at(
            &*self.file.handle()?,
            &mut bytes,
            (first * ENTRY_BYTES) as u64,
        )
        .map_err(|e| self.file.error("read", e))?;
        if crc32c::crc32c_append(crc_before, &bytes) != crc_after {
            return Err(self.changed());
        }
        parse_entries(&bytes, first).map_err(|e| self.file.error("read", e))
    }

    /// Forgets transactions whose markers are at `offset` or later.
    pub(crate) fn truncate_to(&self, offset: i64) -> Result<(), StorageError> {
        let kept = self
            .entries()?
            .iter()
            .take_while(|entry| entry.last_offset < offset)
            .count();

        self.with_checksums(|checksums| {
            let length = (kept * ENTRY_BYTES) as u64;
            if self.file.size()? > length {
                self.file.set_size(length)?;
            }
            checksums.truncate(kept);
            Ok(())
        })
    }

    /// Forgets everything, whatever the file holds.
    pub(crate) fn clear(&self) -> Result<(), StorageError> {
        let mut content = self.content.lock();
        if self.file.size()? > 0 {
            self.file.set_size(0)?;
        }
        *content = Content::Read(Vec::new());
        Ok(())
    }

    pub(crate) fn file(&self) -> &Arc<SegmentFile> {
        &self.file
    }

    /// Returns the bytes of all entries.
    fn length(&self) -> Result<u64, StorageError> {
        self.with_checksums(|checksums| Ok((checksums.len() * ENTRY_BYTES) as u64))
    }

    fn with_checksums<T>(
        &self,
        act: impl FnOnce(&mut Vec<u32>) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let mut content = self.content.lock();
        while let Content::Unread(seal) = *content {
            // The file is read without the lock, because a fetch that must not wait takes it.
            drop(content);
            let loaded = self.load(seal);
            content = self.content.lock();
            // Whatever changes the file ends this state first.
            if matches!(*content, Content::Unread(present) if present == seal) {
                *content = loaded?;
            }
        }
        match &mut *content {
            Content::Read(checksums) => act(checksums),
            _ => Err(self.changed()),
        }
    }

    fn load(&self, seal: TransactionSeal) -> Result<Content, StorageError> {
        let size = self.file.size()?.min(INDEX_READ_BYTES) as usize;
        let mut bytes = vec![0; size - size % ENTRY_BYTES];
        if !bytes.is_empty() {
            disk::read_exact_at(&*self.file.handle()?, &mut bytes, 0)
                .map_err(|e| self.file.error("read", e))?;
        }

        let mut checksums = Vec::with_capacity(bytes.len() / ENTRY_BYTES);
        for entry in bytes.as_chunks::<ENTRY_BYTES>().0 {
            extend_checksums(&mut checksums, entry);
        }
        Ok(if seal.covers(&checksums) {
            Content::Read(checksums)
        } else {
            Content::Distrusted
        })
    }

    fn changed(&self) -> StorageError {
        let what = "it lacks aborted transactions that were written to it";
        StorageError::damaged("read", &self.file.path(), what)
    }
}

fn extend_checksums(checksums: &mut Vec<u32>, entry: &[u8]) {
    let before = checksums.last().copied().unwrap_or(0);
    checksums.push(crc32c::crc32c_append(before, entry));
}

/// All entries of a transaction index file. An entry cut short at the end is left out; one that cannot be is
/// an error.
pub fn read_transaction_index(file: &dyn File) -> io::Result<Vec<AbortedTransaction>> {
    let mut bytes = vec![0; file.size()?.min(INDEX_READ_BYTES) as usize];
    let read = disk::read_up_to_at(file, &mut bytes, 0)?;
    parse_entries(&bytes[..read], 0)
}

/// `first` is the number of the first entry in its file.
fn parse_entries(bytes: &[u8], first: usize) -> io::Result<Vec<AbortedTransaction>> {
    let entry = |(number, bytes): (usize, &[u8; ENTRY_BYTES])| {
        AbortedTransaction::from_bytes(bytes).ok_or_else(|| {
            let what = format!("entry {number} is not a valid aborted transaction");
            io::Error::new(io::ErrorKind::InvalidData, what)
        })
    };
    (first..)
        .zip(bytes.as_chunks::<ENTRY_BYTES>().0)
        .map(entry)
        .collect()
}
