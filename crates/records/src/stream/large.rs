//! A compressed record that is read field by field, so that it is never in memory as a whole.

use super::{Scan, Summary};
use crate::inflated::PIECE_BYTES;
use crate::record::Prelude;
use crate::varint::Cursor;
use crate::{Headers, Record, RecordError};

/// A record that has been read up to its key. Its scan can continue only after the record is read to its end.
pub(crate) struct LargeRecord<'s, 'a> {
    scan: &'s mut Scan<'a>,
    pub(crate) offset: i64,
    pub(crate) timestamp: i64,
    /// The bytes of the record that are not read yet.
    left: usize,
}

impl<'s, 'a> LargeRecord<'s, 'a> {
    /// Reads the first fields of a record whose length, `size`, has just been read.
    pub(super) fn begin(scan: &'s mut Scan<'a>, size: usize) -> Result<Self, RecordError> {
        let origin = scan.origin;
        let mut record = Self {
            scan,
            offset: origin.base_offset,
            timestamp: 0,
            left: size,
        };

        let prelude = record.field(Prelude::parse)?;
        record.offset = record.offset.wrapping_add(i64::from(prelude.offset_delta));
        record.timestamp = origin.timestamp(prelude.timestamp_delta);
        Ok(record)
    }

    /// Returns the size of the encoded key, value and headers that are not read yet.
    pub(crate) fn unread_bytes(&self) -> usize {
        self.left
    }

    /// Returns the next piece of the encoded key, value and headers, whose structure is not checked.
    pub(crate) fn next_piece(&mut self) -> Result<Option<&[u8]>, RecordError> {
        if self.left == 0 {
            self.scan.end(0)?;
            return Ok(None);
        }
        self.scan.stream.piece(&mut self.left).map(Some)
    }

    /// Checks the record's structure, and passes its offset and each piece of its key to `see_key`.
    pub(super) fn skim(
        mut self,
        mut see_key: impl FnMut(i64, &[u8]),
    ) -> Result<Summary, RecordError> {
        let key_size = self.length()?;
        let mut key_left = key_size.unwrap_or(0);
        while key_left > 0 {
            see_key(self.offset, self.scan.stream.piece(&mut key_left)?);
        }
        let has_value = self.skip_bytes()?;
        self.skip_headers()?;

        self.scan.end(0)?;
        Ok(Summary {
            offset: self.offset,
            timestamp: self.timestamp,
            has_key: key_size.is_some(),
            has_value,
        })
    }

    /// Returns the record without its value, and without a key or headers of more than one piece.
    pub(super) fn abridge(mut self) -> Result<Record<'s>, RecordError> {
        self.scan.abridged.clear();
        let has_key = match self.length()? {
            Some(size) => self.keep_if_small(size)?,
            None => false,
        };
        let key_size = self.scan.abridged.len();
        self.skip_bytes()?;
        let has_headers = self.keep_if_small(self.left)?;

        let index = self.scan.index;
        self.scan.end(0)?;
        let scan: &'s Scan<'a> = self.scan;
        let (key, headers) = scan.abridged.split_at(key_size);
        let headers = if has_headers {
            Headers::parse(&mut Cursor::new(headers))
                .map_err(|what| RecordError::Structure { index, what })?
        } else {
            Headers::default()
        };
        Ok(Record {
            offset: self.offset,
            timestamp: self.timestamp,
            key: has_key.then_some(key),
            value: None,
            headers,
        })
    }

    /// Reads `size` bytes. Returns whether they were added to the scan's abridged record.
    fn keep_if_small(&mut self, mut size: usize) -> Result<bool, RecordError> {
        if size > PIECE_BYTES {
            self.scan.stream.skip(size)?;
            return Ok(false);
        }
        let piece = self.scan.stream.piece(&mut size)?;
        self.scan.abridged.extend_from_slice(piece);
        Ok(true)
    }

    fn skip_headers(&mut self) -> Result<(), RecordError> {
        let count = self.field(|cursor| cursor.varint())?;
        if count < 0 {
            return Err(self.scan.structure("its header count is negative"));
        }
        for _ in 0..count {
            if !self.skip_bytes()? {
                return Err(self
                    .scan
                    .structure("a header extends past the end of the record"));
            }
            self.skip_bytes()?;
        }

        if self.left != 0 {
            return Err(self.scan.structure("it has trailing bytes"));
        }
        Ok(())
    }

    /// Skips nullable bytes. Returns whether they are not null.
    fn skip_bytes(&mut self) -> Result<bool, RecordError> {
        let size = self.length()?;
        self.scan.stream.skip(size.unwrap_or(0))?;
        Ok(size.is_some())
    }

    /// Reads the length of nullable bytes, which the caller must read next. `None` if they are null.
    fn length(&mut self) -> Result<Option<usize>, RecordError> {
        let Ok(size) = usize::try_from(self.field(|cursor| cursor.varint())?) else {
            return Ok(None);
        };
        self.left = self.left.checked_sub(size).ok_or_else(|| self.overrun())?;
        Ok(Some(size))
    }

    fn field<T>(
        &mut self,
        read: impl FnOnce(&mut Cursor<'_>) -> Option<T>,
    ) -> Result<T, RecordError> {
        let field = self.scan.stream.field(self.left, read)?;
        let field = field.ok_or_else(|| self.overrun())?;
        self.left -= field.size;
        Ok(field.value)
    }

    fn overrun(&self) -> RecordError {
        self.scan
            .structure("a field extends past the end of the record")
    }
}
