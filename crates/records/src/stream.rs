//! Records of a batch of any codec, decompressed piece by piece.

use std::borrow::Cow;
use std::cell::Cell;
use std::mem;

use crate::inflated::{DecompressLimits, PIECE_BYTES, Stream};
use crate::legacy::{AnyBatch, LegacyBatch, WrappedSet};
use crate::record::{Origin, Prelude};
use crate::varint::Cursor;
use crate::{Batch, BatchHeader, Compression, Record, RecordError, RecordIter};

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
}

/// The fields of a record that validation and a search by time need.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    /// The record's offset.
    pub offset: i64,
    /// Its timestamp in milliseconds.
    pub timestamp: i64,
    pub(crate) has_key: bool,
}

impl Summary {
    #[inline]
    pub(crate) fn of(record: &Record<'_>) -> Self {
        Self {
            offset: record.offset,
            timestamp: record.timestamp,
            has_key: record.key.is_some(),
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
            return self.skim(size).map(Some);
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

    /// Checks a large record field by field, without holding it in memory.
    fn skim(&mut self, size: usize) -> Result<Summary, RecordError> {
        let mut left = size;
        let prelude = self.skim_field(&mut left, Prelude::parse)?;
        let has_key = self.skim_bytes(&mut left)?;
        self.skim_bytes(&mut left)?;

        let headers = self.skim_field(&mut left, |cursor| cursor.varint())?;
        if headers < 0 {
            return Err(self.structure("its header count is negative"));
        }
        for _ in 0..headers {
            if !self.skim_bytes(&mut left)? {
                return Err(self.structure("a header extends past the end of the record"));
            }
            self.skim_bytes(&mut left)?;
        }

        if left != 0 {
            return Err(self.structure("it has trailing bytes"));
        }
        self.end(0)?;
        Ok(Summary {
            offset: self
                .origin
                .base_offset
                .wrapping_add(i64::from(prelude.offset_delta)),
            timestamp: self.origin.timestamp(prelude.timestamp_delta),
            has_key,
        })
    }

    fn skim_field<T>(
        &mut self,
        left: &mut usize,
        read: impl FnOnce(&mut Cursor<'_>) -> Option<T>,
    ) -> Result<T, RecordError> {
        let field = self.stream.field(*left, read)?;
        let field =
            field.ok_or_else(|| self.structure("a field extends past the end of the record"))?;
        *left -= field.size;
        Ok(field.value)
    }

    /// Skips nullable bytes. Returns whether they are not null.
    fn skim_bytes(&mut self, left: &mut usize) -> Result<bool, RecordError> {
        let Ok(size) = usize::try_from(self.skim_field(left, |cursor| cursor.varint())?) else {
            return Ok(false);
        };
        *left = left
            .checked_sub(size)
            .ok_or_else(|| self.structure("a field extends past the end of the record"))?;
        self.stream.skip(size)?;
        Ok(true)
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
