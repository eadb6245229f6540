//! The part of a buffer that is on disk.
//!
//! One temporary table has two entries for each row: its position leads to its changelog value, and
//! its key leads to its buffer time.

use std::ops::Bound;

use super::blob::Blob;
use super::buffer::BufferedRecord;
use super::files::Folder;
use super::table::Table;
use crate::error::TableError;
use crate::limits::{KEY_BYTES_MAX, SPILL_CHUNK_ROWS, SPILL_UNSAVED_ROWS_MAX};

/// The first byte of the table's keys. Positions come last, so a scan of them needs no upper bound.
const BY_KEY: u8 = 0;
const BY_POSITION: u8 = 1;
/// The bytes before the row's key in the table's key of a position.
const POSITION_PREFIX_BYTES: usize = 1 + size_of::<i64>();

/// A row's place in its buffer: its buffer time and its key.
pub(super) type Position = (i64, Blob);

pub(super) struct SpilledRows {
    table: Table,
    folder: Folder,
    len: usize,
    /// No row has a lower position.
    floor: Position,
    /// Each row is covered by one of them.
    chunks: Vec<Chunk>,
}

/// Summarizes rows that were added one after the other, in the order of their positions.
struct Chunk {
    rows: usize,
    last_time: i64,
    oldest_timestamp: i64,
}

impl SpilledRows {
    pub(super) fn new(folder: &Folder) -> Self {
        Self {
            table: Table::default(),
            folder: folder.clone(),
            len: 0,
            floor: (i64::MAX, Blob::from(&[][..])),
            chunks: Vec::new(),
        }
    }

    /// Returns whether a key is short enough to be stored on disk.
    pub(super) fn accepts(key: &[u8]) -> bool {
        POSITION_PREFIX_BYTES + key.len() <= KEY_BYTES_MAX
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn floor(&self) -> &Position {
        &self.floor
    }

    /// Returns a time that no row's timestamp is below.
    pub(super) fn oldest_timestamp(&self) -> Option<i64> {
        self.chunks.iter().map(|chunk| chunk.oldest_timestamp).min()
    }

    /// Adds a row whose key is not here yet. `encoded` is its changelog value.
    pub(super) fn add(
        &mut self,
        position: Position,
        timestamp: i64,
        encoded: &[u8],
    ) -> Result<(), TableError> {
        let (time, key) = &position;
        self.table.put(&by_key(key), Some(&time.to_be_bytes()))?;
        self.table.put(&by_position(*time, key), Some(encoded))?;
        self.len += 1;

        match self.chunks.last_mut() {
            Some(chunk) if chunk.rows < SPILL_CHUNK_ROWS && chunk.last_time <= *time => {
                chunk.rows += 1;
                chunk.last_time = *time;
                chunk.oldest_timestamp = chunk.oldest_timestamp.min(timestamp);
            }
            _ => self.chunks.push(Chunk {
                rows: 1,
                last_time: *time,
                oldest_timestamp: timestamp,
            }),
        }
        if position < self.floor {
            self.floor = position;
        }
        Ok(())
    }

    /// Writes the added rows to disk.
    pub(super) fn save(&mut self) -> Result<(), TableError> {
        self.table.spill(&self.folder)
    }

    /// Returns a key's row and its buffer time.
    pub(super) fn get(&self, key: &[u8]) -> Result<Option<(BufferedRecord, i64)>, TableError> {
        let mut time = None;
        if Self::accepts(key) {
            self.table.get(&by_key(key), &mut |bytes| {
                time = bytes.first_chunk().copied().map(i64::from_be_bytes);
            })?;
        }
        let Some(time) = time else { return Ok(None) };

        let mut row = None;
        self.table.get(&by_position(time, key), &mut |bytes| {
            row = BufferedRecord::decode(bytes);
        })?;
        row.ok_or_else(|| self.damaged()).map(Some)
    }

    /// Removes and returns a key's row.
    pub(super) fn take(&mut self, key: &[u8]) -> Result<Option<(BufferedRecord, i64)>, TableError> {
        let row = self.get(key)?;
        if let Some((_, time)) = &row {
            self.remove(*time, key)?;
        }
        Ok(row)
    }

    /// Removes and returns the first rows, in order. There must be at least one.
    pub(super) fn take_first(&mut self) -> Result<Vec<(Position, BufferedRecord)>, TableError> {
        let from = by_position(self.floor.0, &self.floor.1);
        let mut rows = Vec::new();
        let mut visit = |row_key: &[u8], bytes: &[u8]| {
            let key = Blob::from(&row_key[POSITION_PREFIX_BYTES..]);
            rows.push(BufferedRecord::decode(bytes).map(|(record, time)| ((time, key), record)));
            rows.len() < SPILL_CHUNK_ROWS
        };
        self.table.scan(
            Bound::Included(&from),
            Bound::Unbounded,
            /* backwards */ false,
            &mut visit,
        )?;

        let rows: Option<Vec<_>> = rows.into_iter().collect();
        let rows = rows.filter(|rows| !rows.is_empty());
        let rows = rows.ok_or_else(|| self.damaged())?;
        for (position @ (time, key), _) in &rows {
            self.remove(*time, key)?;
            self.floor.clone_from(position);
        }
        self.chunks.retain(|chunk| chunk.last_time >= self.floor.0);
        Ok(rows)
    }

    fn remove(&mut self, time: i64, key: &[u8]) -> Result<(), TableError> {
        self.table.put(&by_key(key), None)?;
        self.table.put(&by_position(time, key), None)?;
        self.len -= 1;
        if self.table.unsaved_len() > SPILL_UNSAVED_ROWS_MAX {
            self.save()?;
        }
        Ok(())
    }

    fn damaged(&self) -> TableError {
        self.folder
            .error("a state store row that was spilled to disk is missing or damaged")
    }
}

fn by_key(key: &[u8]) -> Vec<u8> {
    [&[BY_KEY], key].concat()
}

fn by_position(time: i64, key: &[u8]) -> Vec<u8> {
    // Flipping the sign bit makes the bytes sort like the numbers.
    let time = (time ^ i64::MIN).to_be_bytes();
    [&[BY_POSITION], &time[..], key].concat()
}
