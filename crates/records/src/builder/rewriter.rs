//! Copying records from one batch into another, in memory that does not grow with their decompressed size.

use thiserror::Error;

use super::{BatchBuilder, Fields};
use crate::codec::Deflater;
use crate::stream::LargeRecord;
use crate::varint::{varint_size, varlong_size, write_varint, write_varlong};
use crate::{AcceptedBatch, BatchHeader, Compression, RecordError, Records};

/// Uncompressed bytes that are collected before they are compressed. A smaller body is compressed in one call.
const COLLECTED_BYTES_MAX: usize = 4 << 20;

/// Why a record was not copied. Neither the source nor the rewriter can be used afterwards.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RewriteError {
    /// The source cannot be read.
    #[error(transparent)]
    Records(#[from] RecordError),
    /// The new batch has outgrown its limit.
    #[error("the rewritten batch has grown to {size} bytes")]
    TooLarge {
        /// Its size so far in bytes.
        size: usize,
    },
}

/// Fills a builder with records of another batch, and compresses them as they come.
///
/// A large record is copied without a check of its structure, so an earlier pass must have read it.
pub struct BatchRewriter {
    /// Its buffer has the bytes that are not compressed yet.
    builder: BatchBuilder,
    /// `None` until the body has outgrown [`COLLECTED_BYTES_MAX`].
    deflater: Option<Deflater>,
    /// Space for the header, and the output of `deflater`.
    compressed: Vec<u8>,
    bytes_max: usize,
}

impl BatchRewriter {
    /// Returns a rewriter that gives up soon after its batch has exceeded `bytes_max`.
    pub fn new(builder: BatchBuilder, bytes_max: usize) -> Self {
        Self {
            builder,
            deflater: None,
            compressed: Vec::new(),
            bytes_max,
        }
    }

    /// Copies the next of `records` with its offset. Returns false if there is none.
    pub fn retain_next(&mut self, records: &mut Records<'_>) -> Result<bool, RewriteError> {
        self.copy_next(records, None)
    }

    /// Copies the next of `records` to the next offset. Returns false if there is none.
    pub(crate) fn renumber_next(
        &mut self,
        records: &mut Records<'_>,
    ) -> Result<bool, RewriteError> {
        self.copy_next(records, Some(self.builder.header.next_offset()))
    }

    /// Returns the batch, ready to be stamped and appended to a log.
    pub fn finish(mut self) -> AcceptedBatch<'static> {
        let Some(mut deflater) = self.deflater else {
            return self.builder.finish();
        };

        let rest = &self.builder.buffer[BatchHeader::SIZE..];
        deflater.write(rest, &mut self.compressed);
        deflater.end(&mut self.compressed);
        self.builder.buffer = self.compressed;
        self.builder.seal()
    }

    fn copy_next(
        &mut self,
        records: &mut Records<'_>,
        new_offset: Option<i64>,
    ) -> Result<bool, RewriteError> {
        if let Some(large) = records.next_large()? {
            self.copy_large(new_offset.unwrap_or(large.offset), large)?;
            return Ok(true);
        }

        let Some(record) = records.next_record()? else {
            return Ok(false);
        };
        self.builder
            .push(new_offset.unwrap_or(record.offset), &Fields::from(&record));
        self.bound_memory()?;
        Ok(true)
    }

    /// Writes new deltas, and copies the rest of the record as it is encoded.
    fn copy_large(
        &mut self,
        offset: i64,
        mut record: LargeRecord<'_, '_>,
    ) -> Result<(), RewriteError> {
        let offset_delta = self.builder.count_record(offset, record.timestamp);
        let timestamp_delta = record
            .timestamp
            .wrapping_sub(self.builder.header.base_timestamp);
        let size =
            1 + varlong_size(timestamp_delta) + varint_size(offset_delta) + record.unread_bytes();

        let out = &mut self.builder.buffer;
        write_varint(out, size as i32);
        // Kafka uses none of a record's attributes.
        out.push(0);
        write_varlong(out, timestamp_delta);
        write_varint(out, offset_delta);

        while let Some(piece) = record.next_piece()? {
            self.builder.buffer.extend_from_slice(piece);
            self.bound_memory()?;
        }
        Ok(())
    }

    /// Compresses the collected bytes if they are many, and checks the batch's size.
    #[inline]
    fn bound_memory(&mut self) -> Result<(), RewriteError> {
        let size = if self.builder.codec.compression() == Compression::None {
            self.builder.size()
        } else {
            if self.builder.size() > COLLECTED_BYTES_MAX {
                self.compress_collected();
            }
            self.compressed.len()
        };

        if size > self.bytes_max {
            return Err(RewriteError::TooLarge { size });
        }
        Ok(())
    }

    fn compress_collected(&mut self) {
        if self.deflater.is_none() {
            self.compressed.resize(BatchHeader::SIZE, 0);
            self.deflater = Deflater::begin(self.builder.codec, &mut self.compressed);
        }
        if let Some(deflater) = &mut self.deflater {
            let collected = &mut self.builder.buffer;
            deflater.write(&collected[BatchHeader::SIZE..], &mut self.compressed);
            collected.truncate(BatchHeader::SIZE);
        }
    }
}
