//! The dead letters of records, and their batches.
//!
//! A lossless group has `klamm.share.dead.letters.lossless`, and its letters carry the whole record. Other groups get a
//! letter for each offset, without the record's own headers.

use klamm_records::{BatchBuilder, Compression, Header, NewRecord};
use klamm_replica::share::{DeadLetter, DeadLetterCause};

use super::originals::{Original, OriginalHeader, Originals};
use super::shared_partition::SharedPartition;

/// Marks the letter of a record that retention had deleted before it could be copied.
const DELETED_HEADER: &str = "klamm-dlq-record-deleted";
/// Marks a letter that its topic took only without the record's value.
const STRIPPED_HEADER: &str = "klamm-dlq-value-refused";

/// Letters for one batch, in the order of their records' offsets. There is at least one.
pub(super) struct Letters {
    records: Vec<Original>,
    /// The codec of their records. `None` unless the group is lossless: as in Kafka, its letters are never compressed.
    compression: Option<Compression>,
    is_stripped: bool,
}

impl SharedPartition {
    /// Returns one letter for each record of `range` that the read covers; `None` if there is no record.
    pub(super) fn letters(
        &self,
        range: &DeadLetter,
        originals: Originals,
        is_lossless: bool,
    ) -> Option<Letters> {
        let mut read = originals.records.into_iter().peekable();
        let mut records = Vec::new();
        for offset in range.first_offset..=originals.last_offset {
            let original = read.next_if(|original| original.offset == offset);
            // A range also covers transaction markers and compacted offsets, which have no record to keep.
            if is_lossless && original.is_none() && !originals.are_deleted {
                continue;
            }

            // The letter of a record that is deleted or was not read only says where the record was.
            let mut letter = original.unwrap_or(Original {
                offset,
                key: None,
                value: None,
                headers: Vec::new(),
            });
            if !is_lossless {
                letter.headers.clear();
            }
            letter.headers.extend(self.origin(range, offset));
            if is_lossless && originals.are_deleted {
                letter.headers.push(header(DELETED_HEADER, "true"));
            }
            records.push(letter);
        }

        (!records.is_empty()).then_some(Letters {
            records,
            compression: is_lossless.then_some(originals.compression),
            is_stripped: false,
        })
    }

    fn origin(&self, range: &DeadLetter, offset: i64) -> [OriginalHeader; 6] {
        let reason = match range.cause {
            DeadLetterCause::Rejected => "a consumer rejected the record",
            DeadLetterCause::DeliveryLimit => "the record reached the group's delivery count limit",
        };
        [
            header("__dlq.errors.topic", self.partition.topic()),
            header("__dlq.errors.partition", self.partition.index()),
            header("__dlq.errors.offset", offset),
            header("__dlq.errors.group", &self.key().group_id),
            header("__dlq.errors.delivery.count", range.delivery_count),
            header("__dlq.errors.message", reason),
        ]
    }
}

impl Letters {
    pub(super) fn count(&self) -> usize {
        self.records.len()
    }

    /// Returns the offset of the last letter's record.
    pub(super) fn last_offset(&self) -> i64 {
        self.records.last().map_or(-1, |last| last.offset)
    }

    pub(super) fn is_stripped(&self) -> bool {
        self.is_stripped
    }

    /// Returns about the size of their batch without compression.
    pub(super) fn plain_size(&self) -> usize {
        self.records.iter().map(Original::size).sum()
    }

    /// Returns whether [`Self::batch`] is likely to compress, which takes too long for the control thread.
    pub(super) fn needs_compression(&self, size_max: usize) -> bool {
        self.compression
            .is_some_and(|codec| codec != Compression::None || self.plain_size() > size_max)
    }

    /// Takes the later half away. There must be two letters or more.
    pub(super) fn split_off(&mut self) -> Self {
        Self {
            records: self.records.split_off(self.records.len() / 2),
            ..*self
        }
    }

    /// Leaves the values out, and the keys if there is no value. Returns false if there was nothing to leave out.
    pub(super) fn strip(&mut self) -> bool {
        let mut has_changed = false;
        for record in &mut self.records {
            // The key goes last, since a compacted topic needs it.
            has_changed |= record.value.take().or_else(|| record.key.take()).is_some();
            if !self.is_stripped {
                record.headers.push(header(STRIPPED_HEADER, "true"));
            }
        }
        self.is_stripped = true;
        has_changed
    }

    /// Returns their batch. If their records' codec leaves it too large it tries gzip, which every client reads.
    pub(super) fn batch(&self, size_max: usize, now_ms: i64) -> Vec<u8> {
        let batch = self.encode(self.compression.unwrap_or(Compression::None), now_ms);
        if batch.len() <= size_max
            || self
                .compression
                .is_none_or(|codec| codec == Compression::Gzip)
        {
            return batch;
        }
        self.encode(Compression::Gzip, now_ms)
    }

    fn encode(&self, compression: Compression, now_ms: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(0).codec(compression);
        for record in &self.records {
            let headers = record.headers.iter().map(|header| Header {
                key: &header.key,
                value: header.value.as_deref(),
            });
            builder.append(&NewRecord {
                timestamp: now_ms,
                key: record.key.as_deref(),
                value: record.value.as_deref(),
                headers: &headers.collect::<Vec<_>>(),
            });
        }
        builder.build()
    }
}

fn header(name: &str, value: impl std::fmt::Display) -> OriginalHeader {
    OriginalHeader {
        key: name.into(),
        value: Some(value.to_string().into_bytes()),
    }
}
