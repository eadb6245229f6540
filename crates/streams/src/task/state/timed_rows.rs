//! The rows of a buffer: one for each key, ordered by the time from which its wait counts.
//!
//! Rows whose wait is over by stream time may be [spilled](super::spill). The first row is always in
//! memory, so looking for due rows never reads the disk.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use super::blob::{Blob, BlobMap};
use super::buffer::BufferedRecord;
use super::files::Folder;
use super::spilled_rows::{Position, SpilledRows};
use crate::error::TableError;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BufferSize {
    pub records: usize,
    pub bytes: usize,
}

/// The size of a buffer, and of its records up to a buffer time.
#[derive(Default)]
struct Sizes {
    total: BufferSize,
    expired: BufferSize,
    expired_until: Option<i64>,
}

impl Sizes {
    fn covering(&mut self, time: i64) -> impl Iterator<Item = &mut BufferSize> {
        let expired = (Some(time) <= self.expired_until).then_some(&mut self.expired);
        expired.into_iter().chain([&mut self.total])
    }

    fn add(&mut self, time: i64, bytes: usize) {
        for size in self.covering(time) {
            size.records += 1;
            size.bytes += bytes;
        }
    }

    fn remove(&mut self, time: i64, bytes: usize) {
        for size in self.covering(time) {
            size.records -= 1;
            size.bytes -= bytes;
        }
    }
}

#[derive(Default)]
pub(crate) struct TimedRows {
    /// How long after its buffer time a row is due.
    wait_ms: i64,
    times: BlobMap<i64>,
    records: BTreeMap<Position, Box<BufferedRecord>>,
    /// Its rows are not in the two maps above, and none is later than `sizes.expired_until`.
    spilled: Option<Box<SpilledRows>>,
    /// The spilled rows count too.
    sizes: Sizes,
    newest: i64,
    /// No record in memory has a lower timestamp. It is found again when it is needed after one has left.
    oldest: Option<i64>,
}

impl TimedRows {
    pub(super) fn new(wait_ms: i64) -> Self {
        Self {
            wait_ms,
            ..Self::default()
        }
    }

    pub(crate) fn size(&self) -> BufferSize {
        self.sizes.total
    }

    /// Returns the size of the records after a buffer time, which must not decrease between calls.
    /// Each record is visited once, when the time passes it.
    pub(crate) fn size_after(&mut self, time: i64) -> BufferSize {
        let sizes = &mut self.sizes;
        if Some(time) > sizes.expired_until {
            let from = sizes.expired_until.map_or(i64::MIN, |until| until + 1);
            let later = self.records.range((from, Blob::from(&[][..]))..);
            for ((_, key), record) in later.take_while(|((at, _), _)| *at <= time) {
                sizes.expired.records += 1;
                sizes.expired.bytes += record.weight(key);
            }
            sizes.expired_until = Some(time);
        }
        BufferSize {
            records: sizes.total.records - sizes.expired.records,
            bytes: sizes.total.bytes - sizes.expired.bytes,
        }
    }

    /// Returns the highest timestamp of all records that it has held, including restored ones.
    pub(crate) fn newest_timestamp(&self) -> i64 {
        self.newest
    }

    /// The earliest buffer time.
    pub(crate) fn min_time(&self) -> Option<i64> {
        self.records.first_key_value().map(|((time, _), _)| *time)
    }

    /// Returns a time that no record's timestamp is below; `None` if the buffer is empty.
    pub(crate) fn oldest_timestamp(&mut self) -> Option<i64> {
        if self.oldest.is_none() {
            self.oldest = self.records.values().map(|record| record.timestamp).min();
        }
        let spilled = self
            .spilled
            .as_ref()
            .and_then(|rows| rows.oldest_timestamp());
        self.oldest.into_iter().chain(spilled).min()
    }

    /// Returns the key and the record with the earliest buffer time.
    pub(crate) fn first(&self) -> Option<(&Blob, &BufferedRecord)> {
        let ((_, key), record) = self.records.first_key_value()?;
        Some((key, record))
    }

    /// Returns a key's record and its buffer time, unless it is spilled.
    pub(super) fn in_memory(&self, key: &[u8]) -> Option<(&BufferedRecord, i64)> {
        let time = *self.times.get(key)?;
        Some((self.records.get(&(time, Blob::from(key)))?, time))
    }

    /// Returns the value from before the key was buffered; `None` if the key is not buffered.
    pub(crate) fn prior(&self, key: &[u8]) -> Result<Option<Option<Blob>>, TableError> {
        match (self.in_memory(key), &self.spilled) {
            (Some((record, _)), _) => Ok(Some(record.prior.clone())),
            (None, Some(spilled)) => Ok(spilled.get(key)?.map(|(record, _)| record.prior)),
            (None, None) => Ok(None),
        }
    }

    /// Adds a record. A key that is buffered already keeps its buffer time and its prior value.
    pub(super) fn put(
        &mut self,
        time: i64,
        key: Blob,
        mut record: BufferedRecord,
    ) -> Result<(), TableError> {
        self.load(&key)?;
        self.newest = self.newest.max(record.timestamp);
        self.oldest = self.oldest.map(|oldest| oldest.min(record.timestamp));

        let time = *self.times.entry(key.clone()).or_insert(time);
        match self.records.entry((time, key.clone())) {
            Entry::Occupied(mut entry) => {
                let earlier = entry.get_mut();
                self.sizes.remove(time, earlier.weight(&key));
                record.prior = earlier.prior.take();
                self.sizes.add(time, record.weight(&key));
                **earlier = record;
            }
            Entry::Vacant(entry) => {
                self.sizes.add(time, record.weight(&key));
                entry.insert(Box::new(record));
            }
        }
        Ok(())
    }

    /// Removes the record with the earliest buffer time, and returns its key.
    pub(super) fn pop(&mut self) -> Result<Option<Blob>, TableError> {
        let Some(((time, key), record)) = self.records.pop_first() else {
            return Ok(None);
        };
        self.times.swap_remove(&key);
        self.note_removal(time, record.weight(&key))?;
        Ok(Some(key))
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Result<(), TableError> {
        self.load(key)?;
        if let Some(time) = self.times.swap_remove(key)
            && let Some(record) = self.records.remove(&(time, Blob::from(key)))
        {
            self.note_removal(time, record.weight(key))?;
        }
        Ok(())
    }

    /// Updates the sizes, and loads further rows if a spilled one may now be the first.
    fn note_removal(&mut self, time: i64, bytes: usize) -> Result<(), TableError> {
        self.oldest = None;
        self.sizes.remove(time, bytes);

        let first = self.records.keys().next();
        if let Some(spilled) = &mut self.spilled
            && first.is_none_or(|first| first > spilled.floor())
        {
            let rows = spilled.take_first()?;
            self.keep_loaded(rows);
        }
        Ok(())
    }

    /// Moves a key's row into memory if it is spilled.
    fn load(&mut self, key: &[u8]) -> Result<(), TableError> {
        if let Some(spilled) = &mut self.spilled
            && !self.times.contains_key(key)
            && let Some((record, time)) = spilled.take(key)?
        {
            self.keep_loaded([((time, Blob::from(key)), record)]);
        }
        Ok(())
    }

    fn keep_loaded(&mut self, rows: impl IntoIterator<Item = (Position, BufferedRecord)>) {
        for ((time, key), record) in rows {
            self.times.insert(key.clone(), time);
            self.records.insert((time, key), Box::new(record));
        }
        // Dropping the spilled rows deletes their files.
        self.spilled.take_if(|spilled| spilled.len() == 0);
    }

    pub(super) fn spilled_len(&self) -> usize {
        self.spilled.as_ref().map_or(0, |spilled| spilled.len())
    }

    /// Returns the number of rows in memory whose wait is over by stream time.
    pub(super) fn held_in_memory(&mut self) -> usize {
        self.size_after(self.newest.saturating_sub(self.wait_ms));
        self.sizes.expired.records - self.spilled_len()
    }

    /// Moves the rows to disk that [`Self::held_in_memory`] has counted, except for the first one.
    /// `on_spill` gets the key and the changelog value of each.
    pub(super) fn spill(
        &mut self,
        folder: &Folder,
        mut on_spill: impl FnMut(&Blob, &[u8]),
    ) -> Result<(), TableError> {
        let held = self.records.keys().skip(1);
        let held = held.take_while(|(time, _)| Some(*time) <= self.sizes.expired_until);
        let held = Vec::from_iter(held.filter(|(_, key)| SpilledRows::accepts(key)).cloned());

        for position in held {
            let Some(record) = self.records.remove(&position) else {
                continue;
            };
            let (time, key) = &position;
            self.times.swap_remove(key);
            let encoded = record.encode(*time);
            on_spill(key, &encoded);

            let new = || Box::new(SpilledRows::new(folder));
            let spilled = self.spilled.get_or_insert_with(new);
            spilled.add(position, record.timestamp, &encoded)?;
        }
        self.spilled
            .as_mut()
            .map_or(Ok(()), |spilled| spilled.save())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::KEY_BYTES_MAX;

    const WAIT_MS: i64 = 50;

    #[test]
    fn spilled_rows_behave_like_rows_in_memory() -> Result<(), TableError> {
        let temporary = tempfile::tempdir().unwrap();
        let folder = Folder::new(temporary.path().join("spill"), 1 << 16);
        let mut spilling = TimedRows::new(WAIT_MS);
        let mut plain = TimedRows::new(WAIT_MS);
        let mut random = klamm_random::Random::new(1);
        let mut spilled_max = 0;

        for step in 0..6000_i64 {
            let number = random.below(4000);
            let repeats = if number == 0 { KEY_BYTES_MAX } else { 1 };
            let key = Blob::from(number.to_string().repeat(repeats).as_bytes());
            let time = step / 4 - random.below(300) as i64;
            let record = BufferedRecord {
                timestamp: time,
                prior: Some(Blob::from(&step.to_be_bytes()[..])),
                ..BufferedRecord::default()
            };
            let action = random.below(12);
            for rows in [&mut spilling, &mut plain] {
                match action {
                    0 => drop(rows.pop()?),
                    1 => rows.remove(&key)?,
                    _ => rows.put(time, key.clone(), record.clone())?,
                }
            }

            if step % 700 == 699 && spilling.held_in_memory() > 0 {
                spilling.spill(&folder, |_, _| {})?;
                assert!(spilling.held_in_memory() <= 2, "step {step}");
                assert!(spilling.oldest_timestamp() <= plain.oldest_timestamp());
                spilled_max = spilled_max.max(spilling.spilled_len());
            }
            assert_eq!(spilling.prior(&key)?, plain.prior(&key)?, "step {step}");
            assert_eq!(spilling.min_time(), plain.min_time(), "step {step}");
            assert_eq!(spilling.size(), plain.size(), "step {step}");
        }

        assert!(spilled_max > crate::limits::SPILL_CHUNK_ROWS);
        while let Some((key, record)) = plain.first() {
            let (other_key, other) = spilling.first().unwrap();
            assert_eq!((other_key, other.encode(0)), (key, record.encode(0)));
            assert!(spilling.oldest_timestamp() <= plain.oldest_timestamp());
            assert_eq!(spilling.pop()?, plain.pop()?);
        }
        assert_eq!(spilling.size(), BufferSize::default());
        assert!(!folder.path.exists());
        Ok(())
    }
}
