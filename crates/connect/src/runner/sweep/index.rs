//! The last row of each key of a topic, as hashes in a temporary file, so that a table of any size can be compared.
//!
//! The file holds hash tables with linear probing. When the last one is half full, a larger one is added after it, so
//! no entry ever moves and no call takes long.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use crate::limits::{COMPARISON_SLOTS_MAX, COMPARISON_SLOTS_MIN};

const SLOT_BYTES: usize = 32;
const GROWTH_FACTOR: u64 = 4;
/// The slots that one read fetches during a lookup, and during a scan.
const PROBED_SLOTS: usize = 4;
const SCANNED_SLOTS: usize = 2048;

/// These stand in a slot in place of an offset.
const ABSENT: i64 = -1;
const SETTLED: i64 = -2;

pub(super) struct Index {
    file: File,
    tables: Vec<HashTable>,
    /// The entries of the last table.
    count: u64,
}

/// The state of one key in the topic.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Entry {
    /// The last record before the mark has no row of the table.
    Absent,
    /// The last record before the mark has a row with this digest.
    Row { digest: u64, offset: i64 },
    /// The source has sent or confirmed the key since the mark.
    Settled,
}

#[derive(Clone, Copy)]
struct HashTable {
    first_slot: u64,
    slots: u64,
}

impl Index {
    pub(super) fn new(expected_keys: u64) -> io::Result<Self> {
        let mut index = Self {
            file: tempfile::tempfile()?,
            tables: Vec::new(),
            count: 0,
        };
        let slots = expected_keys.saturating_mul(2).saturating_add(2);
        index.add_table(slots.clamp(COMPARISON_SLOTS_MIN, COMPARISON_SLOTS_MAX))?;
        Ok(index)
    }

    /// Stores a key's entry unless the key is settled, and returns the entry that it had.
    pub(super) fn replace(&mut self, key: u128, entry: Entry) -> io::Result<Option<Entry>> {
        // An empty slot has the key 0.
        let key = key.max(1);
        let mut free_slot = 0;
        for table in &self.tables {
            match self.probe(*table, key)? {
                (_, Some(Entry::Settled)) => return Ok(Some(Entry::Settled)),
                (slot, Some(earlier)) => {
                    return self.write(slot, key, entry).map(|()| Some(earlier));
                }
                (slot, None) => free_slot = slot,
            }
        }

        self.write(free_slot, key, entry)?;
        self.count += 1;
        let slots = self.tables.last().map_or(0, |table| table.slots);
        if 2 * self.count >= slots {
            self.add_table(GROWTH_FACTOR * slots)?;
        }
        Ok(None)
    }

    /// Returns the offsets of about `count` unsettled rows from `slot` on, and the slot at which more may follow.
    pub(super) fn rows(&self, mut slot: u64, count: usize) -> io::Result<(Vec<i64>, Option<u64>)> {
        let mut offsets = Vec::new();
        let mut buffer = vec![[0; SLOT_BYTES]; SCANNED_SLOTS];
        while slot < self.end() && offsets.len() < count {
            let slots = self.read(slot, self.end(), &mut buffer)?;
            slot += slots.len() as u64;
            for bytes in slots {
                if let (1.., Entry::Row { offset, .. }) = decode(bytes) {
                    offsets.push(offset);
                }
            }
        }
        Ok((offsets, (slot < self.end()).then_some(slot)))
    }

    /// Returns the slot that has the key with its entry, or else the slot that would get it.
    fn probe(&self, table: HashTable, key: u128) -> io::Result<(u64, Option<Entry>)> {
        let end = table.first_slot + table.slots;
        let mut slot = table.first_slot + key as u64 % table.slots;
        let mut buffer = [[0; SLOT_BYTES]; PROBED_SLOTS];
        // Half of the slots are empty, so the loop ends.
        loop {
            for bytes in self.read(slot, end, &mut buffer)? {
                match decode(bytes) {
                    (0, _) => return Ok((slot, None)),
                    (found, entry) if found == key => return Ok((slot, Some(entry))),
                    _ => slot += 1,
                }
            }
            if slot == end {
                slot = table.first_slot;
            }
        }
    }

    /// Reads as many slots before `end` as the buffer holds.
    fn read<'b>(
        &self,
        slot: u64,
        end: u64,
        buffer: &'b mut [[u8; SLOT_BYTES]],
    ) -> io::Result<&'b [[u8; SLOT_BYTES]]> {
        let count = (end - slot).min(buffer.len() as u64) as usize;
        let slots = &mut buffer[..count];
        self.file
            .read_exact_at(slots.as_flattened_mut(), slot * SLOT_BYTES as u64)?;
        Ok(slots)
    }

    fn write(&self, slot: u64, key: u128, entry: Entry) -> io::Result<()> {
        let (digest, offset) = match entry {
            Entry::Absent => (0, ABSENT),
            Entry::Row { digest, offset } => (digest, offset),
            Entry::Settled => (0, SETTLED),
        };
        let words = [key as u64, (key >> 64) as u64, digest, offset as u64];
        let bytes = words.map(u64::to_le_bytes);
        self.file
            .write_all_at(bytes.as_flattened(), slot * SLOT_BYTES as u64)
    }

    fn add_table(&mut self, slots: u64) -> io::Result<()> {
        let first_slot = self.end();
        self.file
            .set_len((first_slot + slots) * SLOT_BYTES as u64)?;
        self.tables.push(HashTable { first_slot, slots });
        self.count = 0;
        Ok(())
    }

    fn end(&self) -> u64 {
        let last = self.tables.last();
        last.map_or(0, |table| table.first_slot + table.slots)
    }
}

fn decode(bytes: &[u8; SLOT_BYTES]) -> (u128, Entry) {
    let (words, _) = bytes.as_chunks();
    let [low, high, digest, offset] = std::array::from_fn(|at| u64::from_le_bytes(words[at]));
    let entry = match offset as i64 {
        ABSENT => Entry::Absent,
        SETTLED => Entry::Settled,
        offset => Entry::Row { digest, offset },
    };
    (u128::from(high) << 64 | u128::from(low), entry)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: i64 = 20_000;

    fn key(number: i64) -> u128 {
        (number as u128 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)
    }

    fn row(offset: i64) -> Entry {
        Entry::Row { digest: 7, offset }
    }

    #[test]
    fn an_index_that_has_grown_yields_each_unsettled_row_once() {
        let mut index = Index::new(0).unwrap();
        for number in 0..KEYS {
            assert_eq!(index.replace(key(number), row(number)).unwrap(), None);
        }
        for number in (0..KEYS).filter(|number| number % 3 > 0) {
            let entry = [Entry::Absent, Entry::Settled][number as usize % 2];
            assert_eq!(
                index.replace(key(number), entry).unwrap(),
                Some(row(number))
            );
        }

        let mut found = Vec::new();
        let mut next = Some(0);
        while let Some(slot) = next {
            let (offsets, rest) = index.rows(slot, 100).unwrap();
            found.extend(offsets);
            next = rest;
        }
        found.sort_unstable();
        assert_eq!(found, Vec::from_iter((0..KEYS).step_by(3)));
    }

    #[test]
    fn an_old_record_does_not_replace_a_key_that_the_stream_has_settled() {
        let mut index = Index::new(0).unwrap();
        index.replace(key(1), Entry::Settled).unwrap();
        index.replace(key(1), row(5)).unwrap();
        assert_eq!(index.rows(0, 1).unwrap(), (Vec::new(), None));
    }
}
