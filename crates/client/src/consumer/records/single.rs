//! Consumed records one by one. Each shares its batch, so none is copied.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use klamm_protocol::Reader;
use klamm_records::{BatchHeader, Headers, Record, RecordError, RecordIter};

use super::Records;
use crate::TopicPartition;
use crate::consumer::fetch::range_within;

/// A byte each for the length, the attributes, two deltas, two lengths and the number of headers.
const RECORD_BYTES_MIN: usize = 7;
/// The memory that a batch takes beside its records.
const BATCH_OVERHEAD_BYTES: usize = 256;

/// One consumed record. It is cheap to clone and can move to another task.
///
/// It keeps the whole fetch response in memory, so copy the parts that you keep for long.
#[derive(Clone)]
pub struct ConsumerRecord {
    batch: Arc<Records>,
    span: Span,
    /// The version of the partition's position, which changes with every seek and assignment.
    pub(crate) version: u64,
}

/// A checked record's offset, and its place in the batch's body. Nearly every program reads the key and the
/// value, so their places are kept and they are not parsed again.
#[derive(Debug, Clone)]
struct Span {
    offset: i64,
    /// Where the record's length prefix begins, and where its last header ends.
    bytes: Range<usize>,
    key: Option<Range<usize>>,
    value: Option<Range<usize>>,
}

impl Span {
    /// Returns the span in a body that lacks the bytes before `start`.
    fn counted_from(&self, start: usize) -> Self {
        let moved = |range: &Range<usize>| range.start - start..range.end - start;
        Self {
            offset: self.offset,
            bytes: moved(&self.bytes),
            key: self.key.as_ref().map(moved),
            value: self.value.as_ref().map(moved),
        }
    }
}

impl ConsumerRecord {
    /// Returns the topic's name.
    pub fn topic(&self) -> &str {
        &self.batch.partition.topic
    }

    /// Returns the partition's index.
    pub fn partition(&self) -> i32 {
        self.batch.partition.partition
    }

    /// Returns topic and partition.
    pub fn topic_partition(&self) -> &TopicPartition {
        &self.batch.partition
    }

    /// Returns the offset.
    #[inline]
    pub fn offset(&self) -> i64 {
        self.span.offset
    }

    /// Returns the timestamp in milliseconds since 1970.
    pub fn timestamp_ms(&self) -> i64 {
        self.as_record().timestamp
    }

    /// Returns the key; `None` if the record has none.
    #[inline]
    pub fn key(&self) -> Option<&[u8]> {
        self.span.key.clone().map(|range| &self.batch.body()[range])
    }

    /// Returns the value; `None` for a tombstone.
    #[inline]
    pub fn value(&self) -> Option<&[u8]> {
        self.span
            .value
            .clone()
            .map(|range| &self.batch.body()[range])
    }

    /// Returns the headers, in order.
    pub fn headers(&self) -> Headers<'_> {
        self.as_record().headers
    }

    /// Returns the value of the last header of this name; `None` if there is none, or its value is null.
    pub fn header(&self, name: &str) -> Option<&[u8]> {
        Headers::last(&self.headers(), name)?.value
    }

    /// Returns the epoch of the leader that wrote the record; `None` in formats before v2.
    pub fn leader_epoch(&self) -> Option<i32> {
        Some(self.batch.header.partition_leader_epoch).filter(|epoch| *epoch >= 0)
    }

    /// Returns all fields at once.
    pub fn as_record(&self) -> Record<'_> {
        let header = BatchHeader {
            count: 1,
            ..self.batch.header
        };
        let mut alone = RecordIter::new(&header, &self.batch.body()[self.span.bytes.clone()]);
        alone
            .next()
            .and_then(Result::ok)
            .expect("the record was checked with its batch")
    }

    /// Returns the record with bytes of its own, so that it keeps no other record in memory.
    pub(crate) fn copied(self) -> Self {
        if self.size() == self.batch.body().len() {
            return self;
        }
        Self {
            batch: Arc::new(self.batch.with_part(self.span.bytes.clone())),
            span: self.span.counted_from(self.span.bytes.start),
            version: self.version,
        }
    }

    /// Returns the record's bytes in its batch.
    pub(crate) fn size(&self) -> usize {
        self.span.bytes.len()
    }
}

/// Returns the records of a batch as single ones, which share its memory.
pub fn split_batch(batch: Records) -> Result<Vec<ConsumerRecord>, RecordError> {
    let mut unread = UnreadRecords::new(batch)?;
    Ok(std::iter::from_fn(|| unread.take(/* version */ 0)).collect())
}

impl fmt::Debug for ConsumerRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "ConsumerRecord({} at offset {})",
            self.batch.partition,
            self.offset()
        )
    }
}

/// The records of a batch that the application has not taken yet.
#[derive(Debug, Clone)]
pub(crate) struct UnreadRecords {
    batch: Arc<Records>,
    spans: std::vec::IntoIter<Span>,
    /// The number of spans before any was taken.
    span_count: usize,
}

/// The first records of a batch, in bytes of their own.
pub(crate) struct CopiedRecords {
    pub(crate) records: Option<UnreadRecords>,
    /// The offset of the first record that had no room.
    pub(crate) left_from: Option<i64>,
}

impl UnreadRecords {
    /// Checks all records of a batch, and keeps the places of those from its `from_offset` on. A fetch returns whole
    /// batches, so earlier records may come along.
    pub(crate) fn new(batch: Records) -> Result<Self, RecordError> {
        // This fails for a batch that was too large to decompress, and so has no body.
        batch.decompressed_bytes()?;
        let body = batch.body();
        // The count comes from outside, so the body's size bounds what is allocated for it.
        let count = usize::try_from(batch.header.count)
            .unwrap_or(0)
            .min(body.len() / RECORD_BYTES_MIN);
        let mut spans = Vec::with_capacity(count);

        let mut start = 0;
        for record in RecordIter::new(&batch.header, body) {
            let Record {
                offset, key, value, ..
            } = record?;
            // The iterator does not say where a record ends, so its length prefix is read again. The iterator has
            // checked that length, which does not count the prefix itself.
            let mut prefix = Reader::new(&body[start..]);
            let end = start
                + prefix.varint().map_err(|_| RecordError::Ended)? as usize
                + prefix.position();

            if offset >= batch.from_offset {
                let within_body = |part| range_within(body, part);
                let key = key.map(within_body);
                let value = value.map(within_body);
                spans.push(Span {
                    offset,
                    bytes: start..end,
                    key,
                    value,
                });
            }
            start = end;
        }
        Ok(Self {
            batch: Arc::new(batch),
            span_count: spans.len(),
            spans: spans.into_iter(),
        })
    }

    pub(crate) fn take(&mut self, version: u64) -> Option<ConsumerRecord> {
        Some(ConsumerRecord {
            span: self.spans.next()?,
            batch: Arc::clone(&self.batch),
            version,
        })
    }

    /// Returns the offset of the next record; `None` if all are taken.
    pub(crate) fn offset(&self) -> Option<i64> {
        self.spans.as_slice().first().map(|span| span.offset)
    }

    /// Returns the memory that the batch takes, however many of its records are taken.
    pub(crate) fn memory_bytes(&self) -> usize {
        BATCH_OVERHEAD_BYTES + self.batch.body().len() + self.span_count * size_of::<Span>()
    }

    /// Copies records until they take `bytes` of memory or more.
    pub(crate) fn copied(&self, bytes: usize) -> CopiedRecords {
        let all = self.spans.as_slice();
        let mut used = 0;
        let fits = |span: &&Span| {
            let has_room = used < bytes;
            used += span.bytes.len() + size_of::<Span>();
            has_room
        };
        let (kept, left) = all.split_at(all.iter().take_while(fits).count());

        let records = kept.first().zip(kept.last()).map(|(first, last)| {
            let start = first.bytes.start;
            let spans = Vec::from_iter(kept.iter().map(|span| span.counted_from(start)));
            Self {
                batch: Arc::new(self.batch.with_part(start..last.bytes.end)),
                span_count: spans.len(),
                spans: spans.into_iter(),
            }
        });
        CopiedRecords {
            records,
            left_from: left.first().map(|span| span.offset),
        }
    }

    pub(crate) fn batch(&self) -> &Records {
        &self.batch
    }

    pub(crate) fn into_records(self) -> Records {
        let from_offset = self.offset().unwrap_or(self.batch.next_offset());
        Records {
            from_offset,
            ..Arc::unwrap_or_clone(self.batch)
        }
    }
}
