//! A batch on its way from the application to the broker.

use std::sync::Arc;

use klamm_records::{BatchBuilder, BatchHeader, Codec, DecompressLimits, NewRecord};

use super::delivery::{BatchAck, BatchOutcome, Delivery, DeliveryError};
use super::sequence::Sequence;

/// From this size on, two more system calls cost less than copying a batch into its request.
const EXTERNAL_BYTES_MIN: usize = 48 * 1024;

/// Records of one partition that travel and succeed or fail together.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) topic: Arc<str>,
    pub(crate) partition: i32,
    /// Index of the partition's queue in the accumulator.
    pub(crate) queue: usize,
    /// Rises over all batches of a producer; the order within a partition.
    pub(crate) ordinal: u64,
    /// For a part of a split batch, the index of its first record in the original batch.
    pub(crate) part: u32,
    pub(crate) created_ms: i64,
    pub(crate) retry_at_ms: i64,
    /// How often it was handed out. Above 0 it may be in the log.
    pub(crate) attempts: u32,
    /// Given when it is first handed out, and kept until it is known not to be in the log under these numbers.
    pub(crate) sequence: Option<Sequence>,
    /// Bytes that count against `buffer.memory`.
    pub(crate) buffered_bytes: usize,
    pub(crate) count: i32,
    /// The latest obstacle, for the message of a final failure.
    pub(crate) last_failure: String,
    pub(crate) outcome: Arc<BatchOutcome>,
    content: Content,
}

#[derive(Debug)]
enum Content {
    Open(BatchBuilder),
    /// `stamped` is the sequence that is written in `bytes`.
    Sealed {
        bytes: Arc<Vec<u8>>,
        stamped: Option<Sequence>,
    },
}

impl Batch {
    pub(crate) fn new(
        topic: Arc<str>,
        partition: i32,
        queue: usize,
        ordinal: u64,
        now_ms: i64,
    ) -> Self {
        Self {
            topic,
            partition,
            queue,
            ordinal,
            part: 0,
            created_ms: now_ms,
            retry_at_ms: 0,
            attempts: 0,
            sequence: None,
            buffered_bytes: 0,
            count: 0,
            last_failure: "no leader is available".to_owned(),
            outcome: Arc::default(),
            content: Content::Open(BatchBuilder::new(0)),
        }
    }

    /// Returns whether `record` fits below `batch_size`. The first record always does.
    pub(crate) fn has_room(&self, record: &NewRecord<'_>, batch_size: usize) -> bool {
        match &self.content {
            Content::Open(builder) => builder.is_empty() || builder.size_with(record) <= batch_size,
            Content::Sealed { .. } => false,
        }
    }

    /// Appends a record to an open batch and returns its future.
    pub(crate) fn append(&mut self, record: &NewRecord<'_>) -> Delivery {
        let index = self.count as u32;
        if let Content::Open(builder) = &mut self.content {
            builder.append(record);
            self.buffered_bytes = builder.size();
            self.count += 1;
        }
        Delivery {
            outcome: Arc::clone(&self.outcome),
            partition: self.partition,
            index,
            timestamp_ms: record.timestamp,
        }
    }

    /// Returns the batch's size in bytes, before compression while it is open.
    pub(crate) fn size(&self) -> usize {
        match &self.content {
            Content::Open(builder) => builder.size(),
            Content::Sealed { bytes, .. } => bytes.len(),
        }
    }

    /// Returns the key that orders the batch among those of its partition.
    pub(crate) fn place(&self) -> (u64, u32) {
        (self.ordinal, self.part)
    }

    /// Splits a sealed batch into two without sequences, which take its place in the partition's order. `None` if
    /// it has only one record.
    pub(crate) fn split(&self) -> Option<[Self; 2]> {
        let at = u32::try_from(self.count / 2).ok().filter(|at| *at > 0)?;
        let Content::Sealed { bytes, .. } = &self.content else {
            return None;
        };
        let sealed = klamm_records::Batch::parse(bytes).ok()?;
        let mut records = sealed.records(DecompressLimits::default()).ok()?;

        let mut parts = [self.part(0), self.part(at)];
        for index in 0.. {
            let Ok(Some(record)) = records.next_record() else {
                break;
            };
            let headers: Vec<_> = record.headers.collect();
            let timestamp = record.timestamp;
            let key = record.key;
            let value = record.value;
            // The new delivery is dropped, since the application holds the one from the original batch.
            drop(parts[usize::from(index >= at)].append(&NewRecord {
                timestamp,
                key,
                value,
                headers: &headers,
            }));
        }

        // A record that could not be read has ended the loop early.
        if parts[0].count + parts[1].count != self.count {
            return None;
        }
        // The application's deliveries now wait for the outcome of the part that has their record.
        self.outcome
            .split(at, parts.each_ref().map(|part| Arc::clone(&part.outcome)));
        Some(parts)
    }

    /// Returns an empty batch for the records from this index on.
    fn part(&self, from: u32) -> Self {
        let mut part = Self::new(
            Arc::clone(&self.topic),
            self.partition,
            self.queue,
            self.ordinal,
            self.created_ms,
        );
        part.part = self.part + from;
        part.attempts = self.attempts;
        part.last_failure.clone_from(&self.last_failure);
        part
    }

    /// Turns the records into a batch's bytes with its sequence in them; a batch that was given another sequence since
    /// is stamped again. Costs a compression, so it is not done under the accumulator's lock.
    pub(crate) fn seal(&mut self, codec: Codec, is_transactional: bool) {
        let sequence = self.sequence;
        let content = std::mem::replace(
            &mut self.content,
            Content::Sealed {
                bytes: Arc::default(),
                stamped: None,
            },
        );

        let (id, epoch, first) = numbers(sequence);
        let bytes = match content {
            Content::Open(builder) => builder
                .codec(codec)
                .producer(id, epoch, first)
                .transactional(is_transactional)
                .build()
                .into(),
            Content::Sealed { bytes, stamped } if stamped == sequence => bytes,
            Content::Sealed { bytes, .. } => Arc::new(stamp(Arc::unwrap_or_clone(bytes), sequence)),
        };

        self.content = Content::Sealed {
            bytes,
            stamped: sequence,
        };
    }

    /// The sealed bytes; empty before [`Batch::seal`].
    pub(crate) fn bytes(&self) -> &[u8] {
        match &self.content {
            Content::Open(_) => &[],
            Content::Sealed { bytes, .. } => bytes,
        }
    }

    /// Returns the sealed bytes if they are to be written from their own buffer.
    pub(crate) fn external(&self) -> Option<&Arc<Vec<u8>>> {
        match &self.content {
            Content::Sealed { bytes, .. } if bytes.len() >= EXTERNAL_BYTES_MIN => Some(bytes),
            _ => None,
        }
    }

    pub(crate) fn acknowledge(&self, ack: BatchAck) {
        self.outcome.complete(Ok(ack));
    }

    pub(crate) fn fail(&self, error: DeliveryError) {
        self.outcome.complete(Err(error));
    }
}

impl Drop for Batch {
    /// A batch that is dropped with the producer's task must not leave its deliveries waiting.
    fn drop(&mut self) {
        if self.outcome.is_decided() {
            return;
        }
        self.fail(match self.attempts {
            0 => DeliveryError::Closed,
            // It was sent, so it may be in the log.
            _ => DeliveryError::TimedOut {
                topic: Arc::clone(&self.topic),
                partition: self.partition,
                after_ms: crate::clock::now_ms() - self.created_ms,
                last: "no response arrived before the producer stopped".to_owned(),
            },
        });
    }
}

/// Writes another producer id, epoch and sequence into the bytes of a sealed batch.
fn stamp(mut bytes: Vec<u8>, sequence: Option<Sequence>) -> Vec<u8> {
    if let Ok(mut header) = BatchHeader::parse(&bytes) {
        (
            header.producer_id,
            header.producer_epoch,
            header.base_sequence,
        ) = numbers(sequence);
        header.crc = header.compute_crc(&bytes[BatchHeader::SIZE..]);
        bytes[..BatchHeader::SIZE].copy_from_slice(&header.write());
    }
    bytes
}

/// Returns the producer id, the producer epoch and the base sequence for a batch's header.
fn numbers(sequence: Option<Sequence>) -> (i64, i16, i32) {
    use klamm_records::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE};
    sequence.map_or(
        (NO_PRODUCER_ID, NO_PRODUCER_EPOCH, NO_SEQUENCE),
        |Sequence { identity, first }| (identity.id, identity.epoch, first),
    )
}
