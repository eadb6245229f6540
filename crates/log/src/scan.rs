//! Walking over the batches of a log file: headers only, or whole batches with their checksums verified.
//!
//! Files of old clusters may hold message sets of magic 0 and 1. They are walked as batches of one entry
//! whose first offset is not known: their offset field is that of the last message.

use klamm_records::{AnyBatch, BatchError, BatchHeader};
use thiserror::Error;

use crate::bounds::{BATCH_BYTES_MAX, RECOVERY_READ_BYTES, SCAN_BYTES};
use crate::disk::{self, File};

/// A batch's location in the log, and its header if it has the current format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchEntry {
    /// Its start position in the file.
    pub position: u64,
    /// All of its bytes.
    pub size: u64,
    /// Offset of its first record; for magic 0 and 1 the same as the last.
    pub base_offset: i64,
    /// Offset of its last record.
    pub last_offset: i64,
    /// Largest timestamp, −1 for magic 0.
    pub max_timestamp: i64,
    /// The header; `None` for magic 0 and 1.
    pub header: Option<BatchHeader>,
}

impl BatchEntry {
    /// Returns its end position in the file.
    pub fn end(&self) -> u64 {
        self.position + self.size
    }

    /// The offset behind it.
    pub fn next_offset(&self) -> i64 {
        self.last_offset + 1
    }

    /// Returns the epoch of the leader that wrote it, if it says so.
    pub fn leader_epoch(&self) -> Option<i32> {
        self.header
            .map(|header| header.partition_leader_epoch)
            .filter(|epoch| *epoch >= 0)
    }

    /// Returns what the header says, also if no leader can have written that. `None` for a batch without an epoch.
    pub(crate) fn claimed_epoch(&self) -> Option<i32> {
        self.header
            .map(|header| header.partition_leader_epoch)
            .filter(|epoch| *epoch != -1)
    }

    pub(crate) fn parse(position: u64, bytes: &[u8]) -> Result<Self, BatchDamage> {
        let magic = *bytes
            .get(BatchHeader::MAGIC_AT)
            .ok_or(BatchDamage::CutBatch)? as i8;
        if magic == BatchHeader::MAGIC {
            let header = BatchHeader::parse(bytes)?;
            Self::from_header(position, header)
        } else {
            Self::parse_old(position, magic, bytes)
        }
    }

    /// The entry of a batch at `position`; an error when its offsets or size are impossible.
    pub(crate) fn from_header(position: u64, header: BatchHeader) -> Result<Self, BatchDamage> {
        let base_offset = header.base_offset;
        let last_offset = header.last_offset();
        if base_offset < 0 || last_offset < base_offset {
            return Err(BatchDamage::Offsets {
                base_offset,
                last_offset,
            });
        }
        Ok(Self {
            position,
            size: header.size() as u64,
            base_offset,
            last_offset,
            max_timestamp: header.max_timestamp,
            header: Some(header),
        })
    }

    fn parse_old(position: u64, magic: i8, bytes: &[u8]) -> Result<Self, BatchDamage> {
        // The shortest length of a message: its checksum, magic, attributes, and the lengths of its
        // key and value. Magic 1 adds a timestamp.
        let smallest = match magic {
            0 => 14,
            1 => 22,
            other => return Err(BatchDamage::Magic(other)),
        };

        // A message begins with its offset (8 bytes), its length (4), its checksum (4), its magic
        // and its attributes (1 each). In magic 1 the timestamp follows.
        let number = |at: usize| {
            bytes
                .get(at..at + 8)
                .and_then(|field| field.try_into().ok())
                .map(i64::from_be_bytes)
        };
        let offset = number(0).ok_or(BatchDamage::CutMessage)?;
        let length = bytes
            .get(8..12)
            .and_then(|field| field.try_into().ok())
            .map_or(0, i32::from_be_bytes);
        let max_timestamp = if magic == 0 {
            -1
        } else {
            number(18).ok_or(BatchDamage::CutMessage)?
        };

        if offset < 0 || length < smallest {
            return Err(BatchDamage::Message { offset, length });
        }
        Ok(Self {
            position,
            size: BatchHeader::LOG_OVERHEAD as u64 + length as u64,
            base_offset: offset,
            last_offset: offset,
            max_timestamp,
            header: None,
        })
    }
}

/// Why a walk could not go on.
#[derive(Debug, Error)]
pub enum ScanError {
    /// The file could not be read.
    #[error("cannot read at byte {position}: {source}")]
    Read {
        /// Where.
        position: u64,
        /// The system's answer.
        source: std::io::Error,
    },
    /// The bytes are not a batch, or the batch is damaged.
    #[error("no valid batch at byte {position}: {what}")]
    Malformed {
        /// The batch's start position.
        position: u64,
        /// The kind of damage.
        #[source]
        what: BatchDamage,
    },
}

/// The reason why the bytes at a batch's position are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum BatchDamage {
    /// Too few bytes are left to tell the format.
    #[error("the file ends within a batch")]
    CutBatch,
    /// Too few bytes are left for the head of a message of magic 0 or 1.
    #[error("the file ends within a message")]
    CutMessage,
    /// No format has this magic byte.
    #[error("unknown record format (magic {0})")]
    Magic(i8),
    /// The header cannot be read, or the CRC is wrong.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The offsets are negative, or descend.
    #[error("a batch has the invalid offset range {base_offset} to {last_offset}")]
    Offsets {
        /// The offset of its first record.
        base_offset: i64,
        /// The offset of its last record.
        last_offset: i64,
    },
    /// A message of magic 0 or 1 has a negative offset, or is too short.
    #[error("a message at offset {offset} has the invalid length {length}")]
    Message {
        /// Its offset.
        offset: i64,
        /// Its length field.
        length: i32,
    },
    /// The batch claims more bytes than it can have.
    #[error("the batch has {size} bytes, but only {left} remain in the file")]
    Size {
        /// The bytes that it claims.
        size: u64,
        /// The bytes from its beginning to the end of the walk.
        left: u64,
    },
}

/// Walks headers from a position to an end, reading a few kilobytes at a time and skipping bodies.
pub struct Headers<'a> {
    file: &'a dyn File,
    position: u64,
    end: u64,
    buffer: [u8; SCAN_BYTES],
    buffered_at: u64,
    buffered: usize,
}

impl<'a> Headers<'a> {
    /// A walk over the batches from `position`, where one begins, up to `end`.
    pub fn new(file: &'a dyn File, position: u64, end: u64) -> Self {
        Self {
            file,
            position,
            end,
            buffer: [0; SCAN_BYTES],
            buffered_at: 0,
            buffered: 0,
        }
    }

    /// The next batch; `None` at the end.
    pub fn next_batch(&mut self) -> Result<Option<BatchEntry>, ScanError> {
        let left = self.end.saturating_sub(self.position);
        if left == 0 {
            return Ok(None);
        }

        let position = self.position;
        let wanted = left.min(BatchHeader::SIZE as u64) as usize;
        let bytes = self
            .peek(wanted)
            .map_err(|source| ScanError::Read { position, source })?;
        let entry = BatchEntry::parse(position, bytes)
            .map_err(|what| ScanError::Malformed { position, what })?;

        if entry.size > left {
            let what = BatchDamage::Size {
                size: entry.size,
                left,
            };
            return Err(ScanError::Malformed { position, what });
        }
        self.position = entry.end();
        Ok(Some(entry))
    }

    fn peek(&mut self, wanted: usize) -> std::io::Result<&[u8]> {
        let inside = self
            .position
            .checked_sub(self.buffered_at)
            .filter(|at| at + wanted as u64 <= self.buffered as u64);
        let at = match inside {
            Some(at) => at as usize,
            None => {
                let room = (self.end - self.position).min(SCAN_BYTES as u64) as usize;
                self.buffered =
                    disk::read_up_to_at(self.file, &mut self.buffer[..room], self.position)?;
                self.buffered_at = self.position;
                0
            }
        };
        Ok(&self.buffer[at..self.buffered.min(at + wanted)])
    }
}

/// Walks whole batches and verifies each; what it returns is intact.
pub struct Batches<'a> {
    file: &'a dyn File,
    position: u64,
    end: u64,
    read_bytes: u64,
    /// It never shrinks, so that its bytes are zeroed only once.
    buffer: Vec<u8>,
    buffered_at: u64,
    buffered: usize,
}

impl<'a> Batches<'a> {
    /// A walk over the batches from `position`, where one begins, up to `end`.
    pub fn new(file: &'a dyn File, position: u64, end: u64) -> Self {
        Self {
            file,
            position,
            end,
            read_bytes: RECOVERY_READ_BYTES,
            buffer: Vec::new(),
            buffered_at: position,
            buffered: 0,
        }
    }

    /// Sets the bytes that are read at a time, unless a batch is larger.
    pub(crate) fn reading_at_a_time(self, bytes: usize) -> Self {
        Self {
            read_bytes: bytes.max(SCAN_BYTES) as u64,
            ..self
        }
    }

    /// The next batch and its bytes; `None` at the end.
    pub fn next_batch(&mut self) -> Result<Option<(BatchEntry, &[u8])>, ScanError> {
        let Some(entry) = self.peek()? else {
            return Ok(None);
        };
        Ok(Some((entry, self.take(&entry)?)))
    }

    /// Verifies the next batch piece by piece, so that a large one needs no buffer of its size. `None` at the end.
    pub(crate) fn skip_batch(&mut self) -> Result<Option<BatchEntry>, ScanError> {
        let Some(entry) = self.peek()? else {
            return Ok(None);
        };
        let Some(header) = entry.header else {
            return self.take(&entry).map(|_| Some(entry));
        };

        let position = entry.position;
        let mut computed = 0;
        self.position += BatchHeader::ATTRIBUTES_AT as u64;
        while self.position < entry.end() {
            self.fill(1)
                .map_err(|source| ScanError::Read { position, source })?;
            let buffered_end = self.buffered_at + self.buffered as u64;
            let length = entry.end().min(buffered_end) - self.position;
            computed = crc32c::crc32c_append(computed, self.bytes(length));
            self.position += length;
        }

        let stored = header.crc;
        if stored != computed {
            let what = BatchError::Crc { stored, computed }.into();
            return Err(ScanError::Malformed { position, what });
        }
        Ok(Some(entry))
    }

    /// Reads the header at the position. `None` at the end.
    fn peek(&mut self) -> Result<Option<BatchEntry>, ScanError> {
        let position = self.position;
        let left = self.end.saturating_sub(self.position);
        if left == 0 {
            return Ok(None);
        }

        let malformed = |what| ScanError::Malformed { position, what };
        let head = left.min(BatchHeader::SIZE as u64);
        self.fill(head)
            .map_err(|source| ScanError::Read { position, source })?;
        let entry = BatchEntry::parse(position, self.bytes(head)).map_err(malformed)?;
        if entry.size > left || entry.size > BATCH_BYTES_MAX {
            return Err(malformed(BatchDamage::Size {
                size: entry.size,
                left,
            }));
        }
        Ok(Some(entry))
    }

    /// Reads and verifies the batch at the position, and moves behind it.
    fn take(&mut self, entry: &BatchEntry) -> Result<&[u8], ScanError> {
        let position = entry.position;
        self.fill(entry.size)
            .map_err(|source| ScanError::Read { position, source })?;
        self.position = entry.end();

        let at = (position - self.buffered_at) as usize;
        let bytes = &self.buffer[at..at + entry.size as usize];
        match AnyBatch::parse(bytes).and_then(|batch| batch.check_crc()) {
            Ok(()) => Ok(bytes),
            Err(error) => Err(ScanError::Malformed {
                position,
                what: error.into(),
            }),
        }
    }

    fn bytes(&self, length: u64) -> &[u8] {
        let at = (self.position - self.buffered_at) as usize;
        &self.buffer[at..at + length as usize]
    }

    /// Makes the buffer hold `length` bytes from the position on. If it has to read, it also reads
    /// ahead.
    fn fill(&mut self, length: u64) -> std::io::Result<()> {
        let at = (self.position - self.buffered_at) as usize;
        if at + length as usize <= self.buffered {
            return Ok(());
        }

        self.buffer.copy_within(at..self.buffered, 0);
        self.buffered -= at;
        self.buffered_at = self.position;

        // Behind a large batch only the next header is read, since a part of another batch would have to be moved.
        let wanted = if length > self.read_bytes / 4 {
            length + BatchHeader::SIZE as u64
        } else {
            self.read_bytes
        };
        let size = wanted.min(self.end - self.position) as usize;
        if self.buffer.len() < size {
            self.buffer.resize(size, 0);
        }

        let position = self.position + self.buffered as u64;
        disk::read_exact_at(self.file, &mut self.buffer[self.buffered..size], position)?;
        self.buffered = size;
        Ok(())
    }
}
