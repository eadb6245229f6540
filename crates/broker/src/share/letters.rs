//! The dead letters of records, and their batches.
//!
//! A letter that copies its record has the record's headers first, and then those that say where the record is.

use klamm_records::{BatchBuilder, Compression, Header, NewRecord};
use klamm_replica::share::{DeadLetter, DeadLetterCause};

use super::originals::{Original, OriginalHeader, Originals};
use super::settings::LetterContent;
use super::shared_partition::SharedPartition;

/// Marks the letter of a record that retention had deleted before it could be copied.
const DELETED_HEADER: &str = "klamm-dlq-record-deleted";
/// Marks a letter that lacks its record's value, which was too large.
const STRIPPED_HEADER: &str = "klamm-dlq-value-refused";

/// Letters for one batch, in the order of their records' offsets. There is at least one.
pub(super) struct Letters {
    letters: Vec<Letter>,
    /// The codec of their records.
    compression: Compression,
}

struct Letter {
    record: Original,
    /// How many of the first headers are copied from the record.
    copied_header_count: usize,
    /// Whether a part of the record is left out.
    is_stripped: bool,
}

impl SharedPartition {
    /// Returns one letter for each record of `range` that the read covers; `None` if there is no record.
    pub(super) fn letters(
        &self,
        range: &DeadLetter,
        originals: Originals,
        content: LetterContent,
    ) -> Option<Letters> {
        let mut read = originals.records.into_iter().peekable();
        let mut letters = Vec::new();
        for offset in range.first_offset..=originals.last_offset {
            let original = read.next_if(|original| original.offset == offset);
            // A range also covers transaction markers and compacted offsets, which have no record to keep.
            if content != LetterContent::Origin && original.is_none() && !originals.are_deleted {
                continue;
            }

            // The letter of a record that is deleted or was not read only says where the record was.
            let mut record = original.unwrap_or(Original {
                offset,
                key: None,
                value: None,
                headers: Vec::new(),
                is_abridged: false,
            });
            let copied_header_count = record.headers.len();
            record.headers.extend(self.origin(range, offset));
            if originals.are_deleted {
                record.headers.push(header(DELETED_HEADER, "true"));
            }
            let mut letter = Letter {
                record,
                copied_header_count,
                is_stripped: false,
            };
            if letter.record.is_abridged {
                letter.mark_stripped();
            }
            letters.push(letter);
        }

        (!letters.is_empty()).then_some(Letters {
            letters,
            compression: originals.compression,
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
        self.letters.len()
    }

    /// Returns the offset of the last letter's record.
    pub(super) fn last_offset(&self) -> i64 {
        self.letters.last().map_or(-1, |last| last.record.offset)
    }

    /// Returns whether any of them lacks a part of its record.
    pub(super) fn is_stripped(&self) -> bool {
        self.letters.iter().any(|letter| letter.is_stripped)
    }

    /// Returns about the size of their batch without compression.
    pub(super) fn plain_size(&self) -> usize {
        self.letters.iter().map(|letter| letter.record.size()).sum()
    }

    /// Returns whether [`Self::batch`] is likely to compress, which takes too long for the control thread.
    pub(super) fn needs_compression(&self, size_max: usize) -> bool {
        self.compression != Compression::None || self.plain_size() > size_max
    }

    /// Takes the later half away. There must be two letters or more.
    pub(super) fn split_off(&mut self) -> Self {
        Self {
            letters: self.letters.split_off(self.letters.len() / 2),
            ..*self
        }
    }

    /// Leaves one more part of each record out. Returns false if there was nothing to leave out.
    pub(super) fn strip(&mut self) -> bool {
        let mut has_changed = false;
        for letter in &mut self.letters {
            has_changed |= letter.strip();
            letter.mark_stripped();
        }
        has_changed
    }

    /// Returns their batch. If their records' codec leaves it too large it tries gzip, which every client reads.
    pub(super) fn batch(&self, size_max: usize, now_ms: i64) -> Vec<u8> {
        let batch = self.encode(self.compression, now_ms);
        if batch.len() <= size_max || self.compression == Compression::Gzip {
            return batch;
        }
        self.encode(Compression::Gzip, now_ms)
    }

    fn encode(&self, compression: Compression, now_ms: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(0).codec(compression);
        for Letter { record, .. } in &self.letters {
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

impl Letter {
    fn mark_stripped(&mut self) {
        if !std::mem::replace(&mut self.is_stripped, true) {
            self.record.headers.push(header(STRIPPED_HEADER, "true"));
        }
    }

    /// Removes the value, or else the record's own headers, or else the key, which a compacted topic needs.
    /// Returns false if none of them is left.
    fn strip(&mut self) -> bool {
        if self.record.value.take().is_some() {
            return true;
        }
        let copied_header_count = std::mem::take(&mut self.copied_header_count);
        self.record.headers.drain(..copied_header_count);
        copied_header_count > 0 || self.record.key.take().is_some()
    }
}

fn header(name: &str, value: impl std::fmt::Display) -> OriginalHeader {
    OriginalHeader {
        key: name.into(),
        value: Some(value.to_string().into_bytes()),
    }
}
