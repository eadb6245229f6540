//! Records of a batch of any codec, decompressed piece by piece.

mod large;

use std::borrow::Cow;
use std::cell::Cell;
use std::mem;

use crate::inflated::{DecompressLimits, PIECE_BYTES, Stream};
use crate::legacy::{AnyBatch, LegacyBatch, WrappedSet};
use crate::record::Origin;
use crate::varint::{Cursor, VARINT_BYTES_MAX};
use crate::{Batch, BatchHeader, Compression, Record, RecordError, RecordIter};

pub(crate) use large::LargeRecord;

impl<'a> Batch<'a> {
    /// Returns the records, each borrowed until the next is read. Memory follows the largest
    /// record.
    pub fn records(&self, limits: DecompressLimits) -> Result<Records<'a>, RecordError> {
        let source = match compression(self.header())? {
            Compression::None => RecordSource::Stored(RecordIter::new(self.header(), self.body())),
            _ => RecordSource::Compressed(Box::new(Scan::new(self, limits)?)),
        };
        Ok(Records { source })
    }

    /// Returns the whole body uncompressed, to be iterated with [`RecordIter`]: for readers that
    /// keep many records at a time.
    pub fn decompress(&self, limits: DecompressLimits) -> Result<Cow<'a, [u8]>, RecordError> {
        match compression(self.header())? {
            Compression::None => Ok(Cow::Borrowed(self.body())),
            codec => Stream::new(codec, self.body(), limits)?
                .into_whole()
                .map(Cow::Owned),
        }
    }
}

impl Compression {
    /// Decompresses bytes that are not a batch, and fails if that gives more than `bytes_max`.
    pub fn decompress(self, bytes: &[u8], bytes_max: usize) -> Result<Cow<'_, [u8]>, RecordError> {
        let limits = DecompressLimits {
            record_bytes_max: bytes_max,
            batch_bytes_max: bytes_max,
        };
        match self {
            Self::None => Ok(Cow::Borrowed(bytes)),
            codec => Stream::new(codec, bytes, limits)?
                .into_whole()
                .map(Cow::Owned),
        }
    }
}

pub(crate) fn compression(header: &BatchHeader) -> Result<Compression, RecordError> {
    let unknown = || {
        RecordError::Decompress(format!(
            "unknown codec {}",
            header.attributes.compression_id()
        ))
    };
    header.attributes.compression().ok_or_else(unknown)
}

/// The records of one batch, read one after the other with [`Records::next_record`].
pub struct Records<'a> {
    source: RecordSource<'a>,
}

enum RecordSource<'a> {
    Stored(RecordIter<'a>),
    Compressed(Box<Scan<'a>>),
    Single(Option<Record<'a>>),
    Wrapped(WrappedSet),
}

impl<'a> Records<'a> {
    /// Returns the record of a message of an old format.
    pub(crate) fn single(record: Record<'a>) -> Self {
        Self {
            source: RecordSource::Single(Some(record)),
        }
    }

    /// Returns the records of a compressed message set.
    pub(crate) fn wrapped(set: WrappedSet) -> Self {
        Self {
            source: RecordSource::Wrapped(set),
        }
    }

    /// Returns the next record, or `None` behind the last. Do not read on after an error.
    pub fn next_record(&mut self) -> Result<Option<Record<'_>>, RecordError> {
        match &mut self.source {
            RecordSource::Stored(records) => records.next().transpose(),
            RecordSource::Compressed(scan) => scan.next_record(),
            RecordSource::Single(record) => Ok(record.take()),
            RecordSource::Wrapped(set) => set.next_record(),
        }
    }

    /// Returns what [`Records::next_record`] does, without key, value and headers. A large record of a compressed
    /// v2 batch then takes no memory.
    pub fn next_summary(&mut self) -> Result<Option<Summary>, RecordError> {
        if let RecordSource::Compressed(scan) = &mut self.source {
            return scan.next_summary();
        }
        Ok(self.next_record()?.as_ref().map(Summary::of))
    }

    /// Does what [`Records::next_summary`] does, and passes the record's offset and its key to `see_key`. A long key
    /// comes in several pieces, and equal keys are always cut alike. An empty key has no piece.
    pub fn next_summary_with_key(
        &mut self,
        mut see_key: impl FnMut(i64, &[u8]),
    ) -> Result<Option<Summary>, RecordError> {
        if let Some(large) = self.next_large()? {
            return large.skim(see_key).map(Some);
        }

        let Some(record) = self.next_record()? else {
            return Ok(None);
        };
        for piece in record.key.unwrap_or_default().chunks(PIECE_BYTES) {
            see_key(record.offset, piece);
        }
        Ok(Some(Summary::of(&record)))
    }

    /// Does what [`Records::next_record`] does, but abridges a compressed record of more than `bytes_max` bytes.
    pub fn next_within(&mut self, bytes_max: usize) -> Result<Option<Bounded<'_>>, RecordError> {
        let is_large = match &mut self.source {
            RecordSource::Compressed(scan) => scan.is_next_larger(bytes_max)?,
            _ => false,
        };
        if !is_large {
            return Ok(self.next_record()?.map(Bounded::Whole));
        }

        let abridged = self.next_in_pieces()?.map(LargeRecord::abridge);
        Ok(abridged.transpose()?.map(Bounded::Abridged))
    }

    /// Begins the next record if it is compressed and too large to be read in one piece.
    #[inline]
    pub(crate) fn next_large(&mut self) -> Result<Option<LargeRecord<'_, 'a>>, RecordError> {
        let is_large = match &mut self.source {
            RecordSource::Compressed(scan) => scan.is_next_larger(PIECE_BYTES)?,
            _ => false,
        };
        if is_large {
            self.next_in_pieces()
        } else {
            Ok(None)
        }
    }

    fn next_in_pieces(&mut self) -> Result<Option<LargeRecord<'_, 'a>>, RecordError> {
        let RecordSource::Compressed(scan) = &mut self.source else {
            return Ok(None);
        };
        let Some(size) = scan.begin()? else {
            return Ok(None);
        };
        LargeRecord::begin(scan, size).map(Some)
    }
}

/// A record that was read within a bound on memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bounded<'a> {
    /// The record as it is stored.
    Whole(Record<'a>),
    /// The record without its value. Its key and its headers are also left out if they exceed 64 KiB.
    Abridged(Record<'a>),
}

/// The fields of a record that validation, compaction and a search by time need.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    /// The record's offset.
    pub offset: i64,
    /// Its timestamp in milliseconds.
    pub timestamp: i64,
    /// Whether it has a key, which may be empty.
    pub has_key: bool,
    /// Whether it has a value, which may be empty.
    pub has_value: bool,
}

impl Summary {
    #[inline]
    pub(crate) fn of(record: &Record<'_>) -> Self {
        Self {
            offset: record.offset,
            timestamp: record.timestamp,
            has_key: record.key.is_some(),
            has_value: record.value.is_some(),
        }
    }
}

thread_local! {
    /// The buffer of the thread's last scan, for the next one.
    static IDLE_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// A buffer that grew beyond this is not kept.
const IDLE_BUFFER_BYTES_MAX: usize = 1024 * 1024;

/// Walks the records of a compressed batch.
pub(crate) struct Scan<'a> {
    stream: Stream<'a>,
    origin: Origin,
    count: i32,
    index: i32,
    /// The key and the headers of the last abridged record.
    abridged: Vec<u8>,
}

impl<'a> Scan<'a> {
    pub(crate) fn new(batch: &Batch<'a>, limits: DecompressLimits) -> Result<Self, RecordError> {
        let header = batch.header();
        if header.count < 0 {
            return Err(RecordError::Count(header.count));
        }
        let mut stream = Stream::new(compression(header)?, batch.body(), limits)?;
        stream.buffer = IDLE_BUFFER.take();
        Ok(Self {
            stream,
            origin: Origin::of(header),
            count: header.count,
            index: 0,
            abridged: Vec::new(),
        })
    }

    /// Returns a scan that keeps all decompressed bytes in memory for [`Scan::kept`].
    pub(crate) fn keeping(
        batch: &Batch<'a>,
        limits: DecompressLimits,
    ) -> Result<Self, RecordError> {
        let mut scan = Self::new(batch, limits)?;
        scan.stream.keeps = true;
        Ok(scan)
    }

    /// Returns the records read so far, uncompressed; the whole body once all are read.
    pub(crate) fn kept(&self) -> &[u8] {
        debug_assert!(self.stream.keeps, "only a scan made to keep them has them");
        &self.stream.buffer[..self.stream.position]
    }

    /// Returns the next record, whole.
    pub(crate) fn next_record(&mut self) -> Result<Option<Record<'_>>, RecordError> {
        let Some(size) = self.begin()? else {
            return Ok(None);
        };

        self.stream.require(size)?;
        let index = self.index;
        self.end(size)?;
        let end = self.stream.position;
        let bytes = &self.stream.buffer[end - size..end];
        match Record::parse(bytes, &self.origin) {
            Ok(record) => Ok(Some(record)),
            Err(what) => Err(RecordError::Structure { index, what }),
        }
    }

    /// Returns the next record, without keeping it in memory. Its structure is checked all the
    /// same.
    pub(crate) fn next_summary(&mut self) -> Result<Option<Summary>, RecordError> {
        let Some(size) = self.begin()? else {
            return Ok(None);
        };
        if size > PIECE_BYTES && self.stream.available().len() < size {
            return LargeRecord::begin(self, size)?.skim(|_, _| {}).map(Some);
        }

        self.stream.require(size)?;
        let record = Record::parse(&self.stream.available()[..size], &self.origin);
        let summary = record
            .as_ref()
            .map(Summary::of)
            .map_err(|what| self.structure(what))?;
        self.end(size)?;
        Ok(Some(summary))
    }

    /// Returns whether a next record has more than `bytes` bytes. It consumes nothing.
    #[inline]
    fn is_next_larger(&mut self, bytes: usize) -> Result<bool, RecordError> {
        if self.index == self.count {
            return Ok(false);
        }
        self.stream.require_or_end(VARINT_BYTES_MAX)?;
        let length = Cursor::new(self.stream.available()).varint();
        Ok(length.is_some_and(|length| usize::try_from(length).is_ok_and(|size| size > bytes)))
    }

    /// Reads a record's length, unless all records were read.
    fn begin(&mut self) -> Result<Option<usize>, RecordError> {
        if self.index == self.count {
            return Ok(None);
        }
        let length = self.stream.field(usize::MAX, |cursor| cursor.varint())?;
        let length = length.ok_or_else(|| self.structure("its length is truncated or invalid"))?;
        let size =
            usize::try_from(length.value).map_err(|_| self.structure("its length is negative"))?;

        let max = self.stream.limits.record_bytes_max;
        if size > max {
            return Err(RecordError::TooLarge {
                index: self.index,
                size,
                max,
            });
        }
        Ok(Some(size))
    }

    /// Consumes the rest of a record, `size` bytes that are available; they stay in the buffer until the next
    /// is read.
    fn end(&mut self, size: usize) -> Result<(), RecordError> {
        self.index += 1;
        if self.index == self.count {
            // One byte more than the last record shows whether bytes follow it.
            self.stream.require_or_end(size + 1)?;
            if self.stream.available().len() > size {
                return Err(RecordError::Remaining(self.count));
            }
        }
        self.stream.consume(size);
        Ok(())
    }

    fn structure(&self, what: &'static str) -> RecordError {
        RecordError::Structure {
            index: self.index,
            what,
        }
    }
}

impl Drop for Scan<'_> {
    fn drop(&mut self) {
        let mut buffer = mem::take(&mut self.stream.buffer);
        if buffer.capacity() <= IDLE_BUFFER_BYTES_MAX {
            buffer.clear();
            IDLE_BUFFER.set(buffer);
        }
    }
}

impl<'a> AnyBatch<'a> {
    /// Returns the records, each borrowed until the next is read.
    pub fn records(&self, limits: DecompressLimits) -> Result<Records<'a>, RecordError> {
        match self {
            Self::V2(batch) => batch.records(limits),
            Self::Legacy(batch) => batch.records(limits),
        }
    }
}

impl<'a> LegacyBatch<'a> {
    fn records(&self, limits: DecompressLimits) -> Result<Records<'a>, RecordError> {
        match self.attributes.compression() {
            Some(Compression::None) => Ok(Records::single(self.record(self.offset, None))),
            Some(codec @ (Compression::Gzip | Compression::Snappy | Compression::Lz4)) => {
                Ok(Records::wrapped(WrappedSet::new(self, codec, limits)?))
            }
            _ => {
                let id = self.attributes.compression_id();
                Err(RecordError::Decompress(format!(
                    "codec {id} is not supported with magic {}",
                    self.magic
                )))
            }
        }
    }
}
