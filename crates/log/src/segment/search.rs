//! Finding places in a segment: an offset, a timestamp, the end.

use std::io;
use std::ops::ControlFlow;

use klamm_records::AnyBatch;

use super::Segment;
use crate::disk;
use crate::error::StorageError;
use crate::index::{OffsetPosition, TimestampOffset};
use crate::scan::{BatchEntry, Headers, ScanError};
use crate::unpacking::unpack;

impl Segment {
    /// The first batch whose last offset is at least `offset`, among the first `size` bytes.
    pub(crate) fn locate(
        &self,
        offset: i64,
        size: u64,
    ) -> Result<Option<BatchEntry>, StorageError> {
        let reaches = |batch: &BatchEntry| batch.last_offset >= offset;
        let Some(entry) = self.index_entry(offset, size)? else {
            return self.first_from(0, size, reaches);
        };

        // The index has no checksum, and the bytes in the middle of a batch can pass for a header. So a search counts
        // only if it has met the offset that the entry names. Early releases of Kafka named a batch's first offset.
        let mut is_confirmed = false;
        let found = self.first_from(entry.position, size, |batch| {
            is_confirmed |= [batch.base_offset, batch.last_offset].contains(&entry.offset);
            reaches(batch)
        });

        match found {
            Ok(found) if is_confirmed => Ok(found),
            Ok(_) => self.first_from(0, size, reaches),
            // An index that leads astray is as good as none.
            Err(e) if e.is_damage() => {
                tracing::warn!(error = %e, "the offset index is damaged, searching from the segment's beginning");
                self.first_from(0, size, reaches)
            }
            Err(e) => Err(e),
        }
    }

    /// Returns the position of the nearest index entry within the first `size` bytes, where the
    /// search for an offset starts.
    pub(crate) fn indexed_position(&self, offset: i64, size: u64) -> Result<u64, StorageError> {
        let entry = self.index_entry(offset, size)?;
        Ok(entry.map_or(0, |entry| entry.position))
    }

    /// The batch that begins at `position`.
    pub(crate) fn batch_at(
        &self,
        position: u64,
        size: u64,
    ) -> Result<Option<BatchEntry>, StorageError> {
        self.first_from(position, size, |_| true)
    }

    /// The end of the last batch that is whole between `start`, where one begins, and `bound`: its position,
    /// and an offset above all before it. `None` if not even the first batch is whole there.
    pub(crate) fn last_end_within(
        &self,
        start: u64,
        bound: u64,
        size: u64,
    ) -> Result<Option<(u64, i64)>, StorageError> {
        let indexed = self
            .last_batch_before(bound, size)?
            .filter(|batch| batch.position > start);
        let mut end = indexed.map(|batch| (batch.position, batch.base_offset));

        let file = self.handle()?;
        let mut headers = Headers::new(&*file, end.map_or(start, |(position, _)| position), size);
        loop {
            match headers.next_batch().map_err(|e| self.scan_error(e)) {
                Ok(Some(batch)) if batch.end() <= bound => {
                    end = Some((batch.end(), batch.next_offset()))
                }
                Ok(_) => return Ok(end),
                // The batches before the damage can be read all the same.
                Err(e) if e.is_damage() && end.is_some() => return Ok(end),
                Err(e) => return Err(e),
            }
        }
    }

    /// The last batch in the index that begins at `position` or before it, unless the index or the file is
    /// damaged there.
    fn last_batch_before(
        &self,
        position: u64,
        size: u64,
    ) -> Result<Option<BatchEntry>, StorageError> {
        let found = self
            .offset_index
            .last_at_or_before(position)
            .and_then(|entry| match entry {
                Some(entry) if entry.position < size => Ok(self
                    .batch_at(entry.position, size)?
                    .filter(|batch| batch.last_offset == entry.offset)),
                _ => Ok(None),
            });
        match found {
            Err(error) if error.is_damage() => Ok(None),
            found => found,
        }
    }

    pub(crate) fn first_batch(&self) -> Result<Option<BatchEntry>, StorageError> {
        match self.size() {
            0 => Ok(None),
            size => self.batch_at(0, size),
        }
    }

    /// Returns the last batch. It reads all headers, since a recovery may not have restored the index yet.
    pub(crate) fn last_batch(&self) -> Result<Option<BatchEntry>, StorageError> {
        disk::waiting::allow_check(self.size()).map_err(|e| self.log.error("read", e))?;

        let mut last = None;
        self.for_each_header(0, |batch| {
            last = Some(*batch);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(last)
    }

    /// Calls `visit` with each batch from `start` to the end, or until it says not to go on.
    pub(crate) fn for_each_header(
        &self,
        start: u64,
        mut visit: impl FnMut(&BatchEntry) -> Result<ControlFlow<()>, StorageError>,
    ) -> Result<(), StorageError> {
        let size = self.size();
        if start >= size {
            return Ok(());
        }

        let file = self.handle()?;
        let mut headers = Headers::new(&*file, start, size);
        while let Some(batch) = headers.next_batch().map_err(|e| self.scan_error(e))? {
            if visit(&batch)?.is_break() {
                break;
            }
        }
        Ok(())
    }

    /// The first record at or behind `start_offset` whose timestamp is at least `timestamp`.
    pub(crate) fn find_timestamp(
        &self,
        timestamp: i64,
        start_offset: i64,
    ) -> Result<Option<RecordPosition>, StorageError> {
        let size = self.size();
        let entry = self.time_index.lookup(timestamp)?;
        // The time index has no checksum, so an entry counts only if its batch has that timestamp.
        let confirmed = entry.map(|entry| self.confirmed(entry, size)).transpose()?;
        let hint = confirmed
            .flatten()
            .map_or(self.base_offset, |entry| entry.offset);
        let Some(first) = self.locate(hint.max(start_offset), size)? else {
            return Ok(None);
        };

        let mut start = first.position;
        loop {
            let wanted = |batch: &BatchEntry| {
                batch.max_timestamp >= timestamp && batch.last_offset >= start_offset
            };
            let Some(batch) = self.first_from(start, size, wanted)? else {
                return Ok(None);
            };
            let found = self.find_record(&batch, |offset, at| {
                at >= timestamp && offset >= start_offset
            })?;
            if found.is_some() {
                return Ok(found);
            }
            // The batch's records with such a timestamp may all lie before `start_offset`, so the search goes on.
            start = batch.end();
        }
    }

    /// The first record with the segment's largest timestamp.
    pub(crate) fn find_max_timestamp(&self) -> Result<Option<RecordPosition>, StorageError> {
        let largest = self.max_timestamp()?;
        let size = self.size();
        let Some(batch) = self.locate(largest.offset, size)? else {
            return Ok(None);
        };
        self.find_record(&batch, |_, timestamp| timestamp >= largest.timestamp)
    }

    /// The largest timestamp in the first `size` bytes: in the time index, or behind its last entry.
    pub(super) fn largest_timestamp_in(&self, size: u64) -> Result<TimestampOffset, StorageError> {
        let (mut largest, start) = match self.confirmed(self.time_index.last()?, size)? {
            Some(last) => {
                let batch = self.locate(last.offset, size)?;
                (last, batch.map_or(0, |batch| batch.position))
            }
            None => (
                TimestampOffset {
                    timestamp: -1,
                    offset: self.base_offset,
                },
                0,
            ),
        };

        if start < size {
            let file = self.handle()?;
            let mut headers = Headers::new(&*file, start, size);
            while let Some(batch) = headers.next_batch().map_err(|e| self.scan_error(e))? {
                if batch.max_timestamp > largest.timestamp {
                    largest = TimestampOffset {
                        timestamp: batch.max_timestamp,
                        offset: batch.last_offset,
                    };
                }
            }
        }
        Ok(largest)
    }

    /// Returns an entry of the time index if the batch that it names has its timestamp. The index has no checksum.
    pub(super) fn confirmed(
        &self,
        entry: TimestampOffset,
        size: u64,
    ) -> Result<Option<TimestampOffset>, StorageError> {
        if entry.timestamp < 0 || size == 0 {
            return Ok(None);
        }
        let batch = self.locate(entry.offset, size)?;
        let is_true = batch.is_some_and(|batch| batch.max_timestamp == entry.timestamp);
        Ok(is_true.then_some(entry))
    }

    /// Returns the offset behind the last batch, from the headers behind the last index entry.
    pub(crate) fn find_next_offset(&self) -> Result<i64, StorageError> {
        let size = self.size();
        let indexed = self.offset_index.last()?;
        if indexed.position > 0 && indexed.position >= size {
            let what = format!(
                "the last index entry points to byte {}, but the segment has only {size} bytes",
                indexed.position
            );
            return Err(StorageError::damaged(
                "use",
                &self.offset_index.file().path(),
                what,
            ));
        }

        let mut next_offset = self.base_offset;
        self.for_each_header(indexed.position, |batch| {
            if batch.base_offset < next_offset {
                let what = format!("offset {} behind {}", batch.base_offset, next_offset - 1);
                return Err(StorageError::damaged("read", &self.log.path(), what));
            }
            next_offset = batch.next_offset();
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(next_offset)
    }

    /// Returns the batch's bytes, whose CRC is right.
    pub(crate) fn read_batch(&self, batch: &BatchEntry) -> Result<Vec<u8>, StorageError> {
        let mut bytes = vec![0; batch.size as usize];
        let file = self.handle()?;
        disk::read_exact_at(&*file, &mut bytes, batch.position)
            .map_err(|e| self.log.error("read", e))?;

        let checked = AnyBatch::parse(&bytes).and_then(|batch| batch.check_crc());
        checked.map_err(|error| StorageError::damaged("read", &self.log.path(), error))?;
        Ok(bytes)
    }

    pub(crate) fn scan_error(&self, error: ScanError) -> StorageError {
        let path = self.log.path();
        match error {
            ScanError::Read { source, .. } => StorageError::new("read", &path, source),
            malformed => StorageError::damaged("read", &path, malformed),
        }
    }

    /// Returns the index's last entry at or below `offset`. `None` if there is none within the first `size` bytes, or
    /// the index is damaged.
    fn index_entry(&self, offset: i64, size: u64) -> Result<Option<OffsetPosition>, StorageError> {
        match self.offset_index.lookup(offset) {
            Ok(entry) => Ok(Some(entry).filter(|entry| (1..size).contains(&entry.position))),
            Err(e) if e.is_damage() => Ok(None),
            Err(e) => Err(e),
        }
    }

    fn first_from(
        &self,
        start: u64,
        size: u64,
        mut wanted: impl FnMut(&BatchEntry) -> bool,
    ) -> Result<Option<BatchEntry>, StorageError> {
        let file = self.handle()?;
        let mut headers = Headers::new(&*file, start, size);
        while let Some(batch) = headers.next_batch().map_err(|e| self.scan_error(e))? {
            if wanted(&batch) {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    fn find_record(
        &self,
        batch: &BatchEntry,
        wanted: impl Fn(i64, i64) -> bool,
    ) -> Result<Option<RecordPosition>, StorageError> {
        let bytes = self.read_batch(batch)?;
        find_in_batch(batch, &bytes, wanted).map_err(|e| self.log.error("read", e))
    }
}

/// Returns the batch's first record whose offset and timestamp are wanted. The error describes damage.
pub(crate) fn find_in_batch(
    batch: &BatchEntry,
    bytes: &[u8],
    wanted: impl Fn(i64, i64) -> bool,
) -> io::Result<Option<RecordPosition>> {
    let parsed =
        AnyBatch::parse(bytes).map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))?;

    let found = unpack(|limits| {
        let mut records = parsed.records(limits)?;
        while let Some(record) = records.next_summary()? {
            if wanted(record.offset, record.timestamp) {
                return Ok(Some(RecordPosition {
                    offset: record.offset,
                    timestamp: record.timestamp,
                    leader_epoch: batch.leader_epoch(),
                }));
            }
        }
        Ok(None)
    });
    found.map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))
}

/// A record found by its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordPosition {
    /// Its offset.
    pub offset: i64,
    /// Its timestamp.
    pub timestamp: i64,
    /// The epoch of the leader that wrote it, if its batch says so.
    pub leader_epoch: Option<i32>,
}
