//! Consumed records: one record batch at a time, with its records as views.

mod single;

use std::borrow::Cow;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use klamm_records::{
    AnyBatch, BatchBuilder, BatchError, BatchHeader, DecompressLimits, NewRecord, Record,
    RecordError, RecordIter,
};

pub(crate) use self::single::UnreadRecords;
pub use self::single::{ConsumerRecord, split_batch};
use crate::TopicPartition;

/// The records of one batch. The batch is kept as it came; records borrow from it.
#[derive(Clone)]
pub struct Records {
    partition: TopicPartition,
    body: Body,
    header: BatchHeader,
    /// Records before this are not wanted: a fetch returns whole batches.
    from_offset: i64,
    /// If only some of the records are this consumer's: their first and last offsets, in order.
    only: Option<Arc<[(i64, i64)]>>,
    /// The version that the partition's position had when `Consumer::next` delivered the batch.
    pub(super) version: Option<u64>,
}

#[derive(Clone)]
enum Body {
    /// As it stands in the response's frame.
    Received(Arc<Vec<u8>>, Range<usize>),
    Decompressed(Arc<Vec<u8>>),
    /// It has more bytes than this limit of the application, and was not kept.
    TooLarge(usize),
}

/// Why a batch cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CorruptBatch {
    /// It is not what its header says.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// Its body cannot be decompressed, or holds something else than records.
    #[error(transparent)]
    Records(#[from] RecordError),
    /// Its offsets, which no CRC covers, are not those of a batch that may stand here.
    #[error(
        "the batch has offsets {base_offset} to {last_offset}, but offset {due} or later was expected"
    )]
    Offsets {
        /// The first offset.
        base_offset: i64,
        /// The last offset.
        last_offset: i64,
        /// The least offset that could stand here.
        due: i64,
    },
}

impl Records {
    /// Reads the batch at `range` of a response's frame. If it exceeds a given `bytes_max`, the
    /// error comes from its iterator.
    pub(crate) fn read(
        partition: TopicPartition,
        frame: &Arc<Vec<u8>>,
        range: Range<usize>,
        from_offset: i64,
        bytes_max: Option<usize>,
    ) -> Result<Self, CorruptBatch> {
        let mut limits = DecompressLimits::default();
        limits.batch_bytes_max = bytes_max.unwrap_or(limits.batch_bytes_max);
        let batch = match AnyBatch::parse(&frame[range.clone()])? {
            AnyBatch::V2(batch) => batch,
            AnyBatch::Legacy(_) => {
                let rewritten = Arc::new(rewrite(&AnyBatch::parse(&frame[range])?, limits)?);
                let whole = 0..rewritten.len();
                return Self::read(partition, &rewritten, whole, from_offset, bytes_max);
            }
        };

        let body = match batch.decompress(limits) {
            // The batch is not compressed, so its records stay in the frame, behind its header.
            Ok(Cow::Borrowed(_)) => Body::Received(
                Arc::clone(frame),
                range.start + BatchHeader::SIZE..range.start + batch.bytes().len(),
            ),
            Ok(Cow::Owned(body)) => Body::Decompressed(Arc::new(body)),
            // A caller with a limit of its own can go on behind the batch. Beyond the default limit it is corrupt.
            Err(RecordError::BatchTooLarge { max }) if bytes_max.is_some() => Body::TooLarge(max),
            Err(error) => return Err(error.into()),
        };

        Ok(Self {
            partition,
            body,
            header: *batch.header(),
            from_offset,
            only: None,
            version: None,
        })
    }

    /// Returns the batch with only the records in these ranges.
    pub(super) fn only(self, ranges: Arc<[(i64, i64)]>) -> Self {
        Self {
            only: Some(ranges),
            ..self
        }
    }

    /// Returns the batch with a copy of this part of its body, which keeps no response in memory.
    fn with_part(&self, part: Range<usize>) -> Self {
        let bytes = self.body()[part].to_vec();
        let whole = 0..bytes.len();
        Self {
            partition: self.partition.clone(),
            body: Body::Received(Arc::new(bytes), whole),
            only: None,
            ..*self
        }
    }

    /// Returns the version that the partition's position had when `Consumer::next` delivered the batch.
    pub(crate) fn position_version(&self) -> Option<u64> {
        self.version
    }

    /// Returns the partition.
    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// Returns the records, in order.
    pub fn iter(&self) -> Iter<'_> {
        let exceeded = if let Body::TooLarge(max) = self.body {
            Some(max)
        } else {
            None
        };
        let count = if exceeded.is_some() {
            0
        } else {
            self.header.count
        };

        let records = RecordIter::new(
            &BatchHeader {
                count,
                ..self.header
            },
            self.body(),
        );
        Iter {
            records,
            exceeded,
            from_offset: self.from_offset,
            only: self.only.as_deref(),
        }
    }

    /// Returns the offset behind the last record.
    pub fn next_offset(&self) -> i64 {
        self.header.next_offset()
    }

    /// Returns the batch's header: timestamps, producer, codec.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Returns the size of the batch in bytes as it was received.
    pub fn size(&self) -> usize {
        self.header.size()
    }

    #[inline]
    fn body(&self) -> &[u8] {
        match &self.body {
            Body::Received(frame, range) => &frame[range.clone()],
            Body::Decompressed(body) => body,
            Body::TooLarge(_) => &[],
        }
    }

    /// Returns the bytes that decompression has taken; fails if it gave up.
    pub(super) fn decompressed_bytes(&self) -> Result<usize, RecordError> {
        match &self.body {
            Body::Received(..) => Ok(0),
            Body::Decompressed(body) => Ok(body.len()),
            Body::TooLarge(max) => Err(RecordError::BatchTooLarge { max: *max }),
        }
    }
}

/// Rewrites messages of the formats before v2, which old logs still hold, as a v2 batch.
fn rewrite(batch: &AnyBatch<'_>, limits: DecompressLimits) -> Result<Vec<u8>, CorruptBatch> {
    let mut records = batch.records(limits)?;
    let mut builder: Option<BatchBuilder> = None;
    while let Some(record) = records.next_record()? {
        let timestamp = record.timestamp;
        let key = record.key;
        let value = record.value;
        let builder = builder.get_or_insert_with(|| BatchBuilder::new(record.offset));
        builder.append_at(
            record.offset,
            &NewRecord {
                timestamp,
                key,
                value,
                headers: &[],
            },
        );
    }

    Ok(builder
        .unwrap_or_else(|| BatchBuilder::new(batch.last_offset()))
        .build())
}

impl fmt::Debug for Records {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Records")
            .field("partition", &self.partition)
            .field(
                "offsets",
                &(self.header.base_offset..self.header.next_offset()),
            )
            .field("count", &self.header.count)
            .finish()
    }
}

impl<'r> IntoIterator for &'r Records {
    type Item = Result<Record<'r>, RecordError>;
    type IntoIter = Iter<'r>;

    fn into_iter(self) -> Iter<'r> {
        self.iter()
    }
}

/// Iterator over [`Records`]. A malformed record ends it with an error.
#[derive(Debug, Clone)]
pub struct Iter<'r> {
    records: RecordIter<'r>,
    /// The limit that the batch exceeds, until that has been reported.
    exceeded: Option<usize>,
    from_offset: i64,
    only: Option<&'r [(i64, i64)]>,
}

impl Iter<'_> {
    fn has(&self, offset: i64) -> bool {
        let within = |ranges: &[(i64, i64)]| {
            let next = ranges.partition_point(|(_, last)| *last < offset);
            ranges.get(next).is_some_and(|(first, _)| *first <= offset)
        };
        offset >= self.from_offset && self.only.is_none_or(within)
    }
}

impl<'r> Iterator for Iter<'r> {
    type Item = Result<Record<'r>, RecordError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.records.next() {
                Some(Ok(record)) if !self.has(record.offset) => {}
                None => {
                    return self
                        .exceeded
                        .take()
                        .map(|max| Err(RecordError::BatchTooLarge { max }));
                }
                item => return item,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_records::Compression;

    use super::*;

    fn read(bytes: Vec<u8>, from_offset: i64) -> Vec<(i64, i64, Vec<u8>)> {
        let frame = Arc::new([b"header".to_vec(), bytes].concat());
        let range = 6..frame.len();
        let records = Records::read(
            TopicPartition::new("t", 0),
            &frame,
            range,
            from_offset,
            None,
        )
        .expect("readable");
        let records = records.iter().map(|record| record.expect("a record"));
        records
            .map(|r| (r.offset, r.timestamp, r.value.unwrap_or_default().to_vec()))
            .collect()
    }

    #[test]
    fn records_are_the_same_under_every_codec() {
        for codec in [
            Compression::None,
            Compression::Gzip,
            Compression::Snappy,
            Compression::Lz4,
            Compression::Zstd,
        ] {
            let mut builder = BatchBuilder::new(10).codec(codec);
            for value in [&b"a"[..], b"b", b"c"] {
                builder.append(&NewRecord {
                    timestamp: 7,
                    value: Some(value),
                    ..NewRecord::default()
                });
            }
            let expected = [(11, 7, b"b".to_vec()), (12, 7, b"c".to_vec())];
            assert_eq!(read(builder.build(), 11), expected, "{codec}");
        }
    }

    #[test]
    fn messages_of_old_formats_are_records_too() {
        // Offset 9, size, CRC, magic 1, no codec, timestamp 5, no key, the value "v".
        let body = [
            &[0; 4][..],
            &[1, 0],
            &5_i64.to_be_bytes(),
            &[0xff; 4],
            &[0, 0, 0, 1],
            b"v",
        ]
        .concat();
        let message = [
            &9_i64.to_be_bytes()[..],
            &(body.len() as i32).to_be_bytes(),
            &body,
        ]
        .concat();
        assert_eq!(read(message, 0), [(9, 5, b"v".to_vec())]);
    }

    #[test]
    fn a_batch_beyond_the_limit_has_an_error_in_place_of_its_records() {
        for codec in [
            Compression::Gzip,
            Compression::Snappy,
            Compression::Lz4,
            Compression::Zstd,
        ] {
            let mut builder = BatchBuilder::new(10).codec(codec);
            builder.append(&NewRecord {
                value: Some(&[0; 2000]),
                ..NewRecord::default()
            });
            let frame = Arc::new(builder.build());
            let read = |max| {
                Records::read(
                    TopicPartition::new("t", 0),
                    &frame,
                    0..frame.len(),
                    0,
                    Some(max),
                )
            };
            let (fits, exceeds) = (read(3000).expect("readable"), read(1000).expect("readable"));
            assert!(matches!(Vec::from_iter(&fits)[..], [Ok(_)]), "{codec}");
            let error = RecordError::BatchTooLarge { max: 1000 };
            assert_eq!(
                (Vec::from_iter(&exceeds), exceeds.next_offset()),
                (vec![Err(error.clone())], 11)
            );
            assert_eq!(UnreadRecords::new(exceeds).err(), Some(error));
        }
    }

    #[test]
    fn what_is_no_batch_is_an_error() {
        let frame = Arc::new(vec![0; 100]);
        assert!(Records::read(TopicPartition::new("t", 0), &frame, 0..100, 0, None).is_err());
    }
}
