//! Reads the records that a share group has given up, so that their dead letters can carry them.

use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use klamm_log::disk::without_waiting;
use klamm_net::FileSlice;
use klamm_protocol::ErrorCode;
use klamm_records::{
    AnyBatch, BatchHeader, Bounded, Compression, DecompressLimits, Record, RecordError, any_batches,
};
use tokio::sync::Notify;

use super::SharedPartitions;
use super::copy_memory::Reservation;
use super::log_batches::read_part;
use super::shared_partition::SharedPartition;
use crate::environment::{ExecutorStopped, Help};
use crate::limits::{DEAD_LETTER_COPY_BYTES_MAX, DEAD_LETTER_RETRY_MS};
use crate::replicas::partition::{Isolation, Reader};
use crate::tier::RemoteFetchParams;

/// How much of the log is read at a time.
const READ_BYTES: usize = 1024 * 1024;
/// More headers of one record are not copied. An empty one takes two bytes in the log, and dozens in a copy.
const HEADERS_MAX: usize = 100_000;

/// A record of the source topic.
pub(super) struct Original {
    pub(super) offset: i64,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<OriginalHeader>,
    /// Whether the record inflates beyond [`DEAD_LETTER_COPY_BYTES_MAX`], and so was read without its value.
    pub(super) is_abridged: bool,
}

pub(super) struct OriginalHeader {
    pub(super) key: Vec<u8>,
    pub(super) value: Option<Vec<u8>>,
}

/// The records that one read of the log returns.
pub(super) struct Originals {
    /// In the order of their offsets. Transaction markers and compacted records are not among them.
    pub(super) records: Vec<Original>,
    /// The last offset that the read covers.
    pub(super) last_offset: i64,
    /// Whether these offsets lie below the log start offset.
    pub(super) are_deleted: bool,
    /// The codec of a compressed batch among them, which the queue's consumers can read.
    pub(super) compression: Compression,
}

/// Why records that are in the log cannot be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum OriginalsError {
    #[error(transparent)]
    Refused(ErrorCode),
    #[error(transparent)]
    Disk(#[from] io::Error),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error("the log has no complete batch at that offset")]
    NoBatch,
    #[error(transparent)]
    Stopped(#[from] ExecutorStopped),
}

impl SharedPartition {
    /// Reads records from `first_offset` on, at most up to `last_offset`, also from tiered storage. Keep the
    /// reservation until their letters are written.
    pub(super) async fn originals(
        &self,
        shares: &SharedPartitions,
        first_offset: i64,
        last_offset: i64,
    ) -> Result<(Originals, Option<Reservation>), OriginalsError> {
        let log_start_offset = self.partition.log_start_offset();
        if first_offset < log_start_offset {
            let last_offset = last_offset.min(log_start_offset - 1);
            let deleted = Originals {
                records: Vec::new(),
                last_offset,
                are_deleted: true,
                compression: Compression::None,
            };
            return Ok((deleted, None));
        }

        let slice = self.read_batches(shares, first_offset).await?;
        let copy = move || Originals::of(&slice, first_offset..=last_offset);
        let turn = shares.copy_memory.turn().await;
        let environment = shares.node().environment();
        let originals = environment.helped(Help::Read, copy).await??;

        let bytes = originals.records.iter().map(Original::size).sum();
        Ok((originals, Some(turn.reserve(bytes).await)))
    }

    /// Returns at least one batch from `offset` on. Waits for a helper thread or for tiered storage if need be.
    async fn read_batches(
        &self,
        shares: &SharedPartitions,
        offset: i64,
    ) -> Result<FileSlice, OriginalsError> {
        let reader = Reader::Consumer {
            isolation: Isolation::ReadUncommitted,
            from_follower: false,
        };
        let wanted = self.wanted(offset, READ_BYTES);
        let woken = Arc::new(Notify::new());

        let fetched = loop {
            let mut fetched = self
                .partition
                .reader()
                .fetch_with_help(wanted, reader)
                .await?;
            if fetched.is_remote {
                // `serve` starts a read from tiered storage, or takes its result, of any size. The answer stays
                // `is_remote` while that read runs, and is `is_cold` if this thread would have had to wait for the
                // disk.
                let wish = RemoteFetchParams {
                    wanted,
                    reader,
                    room: None,
                    tier: shares.tier.as_ref(),
                    woken: Some(&woken),
                };
                without_waiting(|| wish.serve(&self.partition, &mut fetched));
            }
            if !(fetched.is_remote || fetched.is_cold) || fetched.error_code != ErrorCode::NONE {
                break fetched;
            }
            // While too many reads are running, the tier starts none and sends no wake-up. So the
            // wait is bounded.
            let _ = tokio::time::timeout(
                Duration::from_millis(DEAD_LETTER_RETRY_MS),
                woken.notified(),
            )
            .await;
        };

        if fetched.error_code != ErrorCode::NONE {
            return Err(OriginalsError::Refused(fetched.error_code));
        }
        fetched.slice.ok_or(OriginalsError::NoBatch)
    }
}

impl Originals {
    /// Copies the records with these offsets out of a slice, or the first of them if they are large.
    fn of(slice: &FileSlice, offsets: RangeInclusive<i64>) -> Result<Self, OriginalsError> {
        let bytes = read_part(slice, 0, slice.length)?;
        let mut records = Vec::new();
        let mut room = DEAD_LETTER_COPY_BYTES_MAX;
        let mut read_up_to = None;
        let mut compression = Compression::None;

        // The copy ends before a batch that is cut off or damaged. The caller's next read begins there.
        for batch in any_batches(&bytes).map_while(Result::ok) {
            // `unpack` bounds the memory: only one large batch is decompressed at a time.
            let copies = klamm_log::unpack(|limits| copy_records(&batch, &offsets, room, limits))?;
            room = room.saturating_sub(copies.iter().map(Original::size).sum());
            // Unless the room has run out, the read also covers the batch's offsets that have no record.
            let last_offset = match copies.last() {
                Some(last) if room == 0 => last.offset,
                _ => batch.last_offset().clamp(*offsets.start(), *offsets.end()),
            };
            records.extend(copies);
            if compression == Compression::None
                && let Ok(header) = BatchHeader::parse(batch.bytes())
            {
                compression = header.attributes.compression().unwrap_or(Compression::None);
            }

            read_up_to = Some(last_offset);
            if room == 0 || last_offset == *offsets.end() {
                break;
            }
        }

        Ok(Self {
            records,
            last_offset: read_up_to.ok_or(OriginalsError::NoBatch)?,
            are_deleted: false,
            compression,
        })
    }
}

/// Copies a batch's records with these offsets, up to the one that fills `room`. A marker has none.
fn copy_records(
    batch: &AnyBatch<'_>,
    offsets: &RangeInclusive<i64>,
    mut room: usize,
    limits: DecompressLimits,
) -> Result<Vec<Original>, RecordError> {
    let mut copies = Vec::new();
    if BatchHeader::parse(batch.bytes()).is_ok_and(|header| header.attributes.is_control()) {
        return Ok(copies);
    }

    let mut records = batch.records(limits)?;
    while room > 0
        && let Some(bounded) = records.next_within(DEAD_LETTER_COPY_BYTES_MAX)?
    {
        let (Bounded::Whole(record) | Bounded::Abridged(record)) = bounded;
        if offsets.contains(&record.offset) {
            let copy = Original {
                is_abridged: matches!(bounded, Bounded::Abridged(_)),
                ..Original::of(&record)
            };
            room = room.saturating_sub(copy.size());
            copies.push(copy);
        }
    }
    Ok(copies)
}

impl Original {
    /// Returns about how much memory it takes.
    pub(super) fn size(&self) -> usize {
        let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let headers = self
            .headers
            .iter()
            .map(|header| size_of::<OriginalHeader>() + header.key.len() + length(&header.value));
        length(&self.key) + length(&self.value) + headers.sum::<usize>()
    }

    fn of(record: &Record<'_>) -> Self {
        let copy = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
        let headers = record
            .headers
            .take(HEADERS_MAX)
            .map(|header| OriginalHeader {
                key: header.key.to_vec(),
                value: copy(header.value),
            });
        Self {
            offset: record.offset,
            key: copy(record.key),
            value: copy(record.value),
            headers: headers.collect(),
            is_abridged: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_records::{BatchBuilder, NewRecord};

    use super::*;

    #[test]
    fn a_record_that_inflates_beyond_the_limit_is_copied_without_its_value() {
        let mut builder = BatchBuilder::new(0).codec(Compression::Zstd);
        for size in [DEAD_LETTER_COPY_BYTES_MAX + 1, 3] {
            builder.append(&NewRecord {
                key: Some(b"job"),
                value: Some(&vec![0; size]),
                ..NewRecord::default()
            });
        }
        let bytes = builder.build();
        let batch = AnyBatch::parse(&bytes).unwrap();

        let copies = copy_records(&batch, &(0..=1), usize::MAX, Default::default()).unwrap();
        assert_eq!(copies[0].key.as_deref(), Some(&b"job"[..]));
        assert_eq!(copies[0].value, None);
        assert!(copies[0].is_abridged && !copies[1].is_abridged);
        assert_eq!(copies[1].value, Some(vec![0; 3]));
    }
}
