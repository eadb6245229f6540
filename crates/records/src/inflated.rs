//! Bytes that are decompressed as far as they are read, within limits.

use crate::codec::Inflater;
use crate::varint::Cursor;
use crate::{BatchHeader, Compression, RecordError};

/// Records up to this size are parsed in one piece. Larger ones are skimmed while they are
/// decompressed.
pub(crate) const PIECE_BYTES: usize = 64 * 1024;

/// The limits on the output of decompression.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DecompressLimits {
    /// Largest record of a compressed batch in bytes: `max.decompressed.message.bytes` (Kafka 4.4).
    pub record_bytes_max: usize,
    /// Largest body of a compressed batch in bytes. Kafka has no such limit; this one bounds the time that a
    /// small hostile batch can cost, and the memory where a whole body is needed at once.
    pub batch_bytes_max: usize,
}

impl Default for DecompressLimits {
    /// Kafka's default for a record, which is no limit, and 1 GiB for a batch.
    fn default() -> Self {
        Self {
            record_bytes_max: i32::MAX as usize - 8,
            batch_bytes_max: 1 << 30,
        }
    }
}

/// A field read from a stream and the bytes it took.
pub(crate) struct Field<T> {
    pub(crate) value: T,
    pub(crate) size: usize,
}

/// The longest run of fields that is read at once: attributes, timestamp delta, offset delta.
const FIELD_BYTES_MAX: usize = 16;

/// Decompressed bytes, of which those from `position` on are still to be read.
pub(crate) struct Stream<'a> {
    inflater: Inflater<'a>,
    pub(crate) limits: DecompressLimits,
    pub(crate) buffer: Vec<u8>,
    pub(crate) position: usize,
    inflated: usize,
    finished: bool,
    /// Whether what was read stays in the buffer.
    pub(crate) keeps: bool,
}

impl<'a> Stream<'a> {
    pub(crate) fn new(
        compression: Compression,
        body: &'a [u8],
        limits: DecompressLimits,
    ) -> Result<Self, RecordError> {
        let inflater = Inflater::new(compression, body, BatchHeader::MAGIC)
            .map_err(RecordError::Decompress)?;
        Ok(Self::over(inflater, limits))
    }

    pub(crate) fn over(inflater: Inflater<'a>, limits: DecompressLimits) -> Self {
        let buffer = Vec::new();
        Self {
            inflater,
            limits,
            buffer,
            position: 0,
            inflated: 0,
            finished: false,
            keeps: false,
        }
    }

    /// Decompresses everything, and returns it in one piece.
    pub(crate) fn into_whole(mut self) -> Result<Vec<u8>, RecordError> {
        while self.fill()? {}
        Ok(self.buffer)
    }

    pub(crate) fn available(&self) -> &[u8] {
        &self.buffer[self.position..]
    }

    pub(crate) fn consume(&mut self, len: usize) {
        self.position += len;
    }

    /// Decompresses the next piece. Consumed bytes are dropped first, once they fill half of the
    /// buffer.
    fn fill(&mut self) -> Result<bool, RecordError> {
        if !self.keeps && self.position >= self.buffer.len() / 2 {
            self.buffer.drain(..self.position);
            self.position = 0;
        }

        let before = self.buffer.len();
        let more = self
            .inflater
            .fill(&mut self.buffer)
            .map_err(RecordError::Decompress)?;

        self.inflated += self.buffer.len() - before;
        if self.inflated > self.limits.batch_bytes_max {
            return Err(RecordError::BatchTooLarge {
                max: self.limits.batch_bytes_max,
            });
        }
        self.finished = !more;
        Ok(more)
    }

    /// Decompresses until `len` bytes are available or the end is reached.
    pub(crate) fn require_or_end(&mut self, len: usize) -> Result<(), RecordError> {
        while self.available().len() < len && !self.finished {
            self.fill()?;
        }
        Ok(())
    }

    pub(crate) fn require(&mut self, len: usize) -> Result<(), RecordError> {
        self.require_or_end(len)?;
        if self.available().len() < len {
            Err(RecordError::Ended)
        } else {
            Ok(())
        }
    }

    pub(crate) fn skip(&mut self, mut len: usize) -> Result<(), RecordError> {
        while len > self.available().len() {
            len -= self.available().len();
            self.position = self.buffer.len();
            self.require(1)?;
        }
        self.consume(len);
        Ok(())
    }

    /// Reads the next [`PIECE_BYTES`] of a field that has `left` bytes more, or all of them if they are fewer.
    pub(crate) fn piece(&mut self, left: &mut usize) -> Result<&[u8], RecordError> {
        let size = PIECE_BYTES.min(*left);
        self.require(size)?;
        self.consume(size);
        *left -= size;
        Ok(&self.buffer[self.position - size..self.position])
    }

    /// Reads a short field that takes at most `len_max` bytes; none if it does not fit.
    pub(crate) fn field<T>(
        &mut self,
        len_max: usize,
        read: impl FnOnce(&mut Cursor<'_>) -> Option<T>,
    ) -> Result<Option<Field<T>>, RecordError> {
        self.require_or_end(FIELD_BYTES_MAX)?;
        let available = self.available();
        let before = available.len().min(len_max);
        let mut cursor = Cursor::new(&available[..before]);
        let Some(value) = read(&mut cursor) else {
            return Ok(None);
        };
        let size = before - cursor.bytes.len();
        self.consume(size);
        Ok(Some(Field { value, size }))
    }
}
