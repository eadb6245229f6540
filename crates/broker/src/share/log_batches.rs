//! The batches that a share group is given, read from the log's files.
//!
//! A fetch may allow 50 MB and acquire 500 records of them. Only the heads of batches are read, and
//! only as far as records can be acquired.

use std::io;

use klamm_net::FileSlice;
use klamm_records::{AnyBatch, BatchError, BatchHeader, ControlType, DecompressLimits};
use klamm_replica::share::{AcquiredRecords, LogBatch};

/// Bytes read at a time, so that small batches share a system call.
const WINDOW_BYTES: usize = 8 * 1024;
/// Enough for the header of any batch, and for a whole transaction marker.
const HEAD_BYTES: usize = 256;

/// The offsets that a member may acquire.
#[derive(Clone, Copy)]
pub(super) struct Reach {
    pub(super) fetch_offset: i64,
    /// The first offset that was never delivered.
    pub(super) next_offset: i64,
    /// The number of records wanted from there on.
    pub(super) records_max: i64,
    /// No batch behind this offset is wanted.
    pub(super) last_offset: i64,
}

/// Returns the batches within reach and cuts the slice off behind them.
pub(super) fn log_batches(slice: &mut FileSlice, reach: Reach) -> io::Result<Vec<LogBatch>> {
    let mut batches = Vec::new();
    let mut window = Vec::new();
    let mut window_start = 0;
    let mut position = 0;
    let mut offset = reach.fetch_offset;
    let mut wanted = reach.records_max;

    while position < slice.length && wanted > 0 && offset <= reach.last_offset {
        // The window is read again if it may lack a part of this batch's head.
        if window_start + window.len() < slice.length.min(position + HEAD_BYTES) {
            window = read_part(slice, position, WINDOW_BYTES)?;
            window_start = position;
        }

        let head = read_head(&window[position - window_start..], offset);
        let (batch, size) = head
            .filter(|(_, size)| position + size <= slice.length)
            .ok_or_else(|| {
                io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("the batch at offset {offset} is damaged"),
                )
            })?;

        batches.push(LogBatch { position, ..batch });
        position += size;
        offset = batch.last_offset + 1;
        // Only offsets that were never delivered count, since the earlier ones may be finished or locked.
        wanted -= (offset - batch.base_offset.max(reach.next_offset)).max(0);
    }

    slice.length = position;
    Ok(batches)
}

/// Returns up to `bytes_max` of the slice from `position` on.
pub(super) fn read_part(
    slice: &FileSlice,
    position: usize,
    bytes_max: usize,
) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; bytes_max.min(slice.length - position)];
    let mut filled = 0;
    while filled < bytes.len() {
        match slice.source.read_at(
            &mut bytes[filled..],
            slice.position + (position + filled) as u64,
        )? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => filled += count,
        }
    }
    Ok(bytes)
}

/// Returns the batch at the front of `bytes` and its size. `offset` follows the batch before it.
fn read_head(bytes: &[u8], offset: i64) -> Option<(LogBatch, usize)> {
    let header = match BatchHeader::parse(bytes) {
        Err(BatchError::Magic(0 | 1)) => return read_legacy_head(bytes, offset),
        parsed => parsed.ok()?,
    };
    let batch = LogBatch {
        base_offset: header.base_offset,
        last_offset: header.last_offset(),
        transactional_producer: header
            .attributes
            .is_transactional()
            .then_some(header.producer_id),
        is_marker: header.attributes.is_control(),
        is_abort_marker: header.attributes.is_control() && is_abort(&AnyBatch::parse(bytes).ok()?),
        ..LogBatch::default()
    };
    Some((batch, header.size()))
}

/// The formats before Kafka 0.11 name only a batch's last offset.
fn read_legacy_head(bytes: &[u8], base_offset: i64) -> Option<(LogBatch, usize)> {
    let (last_offset, rest) = bytes.split_first_chunk()?;
    let length = usize::try_from(i32::from_be_bytes(*rest.first_chunk()?)).ok()?;
    let batch = LogBatch {
        base_offset,
        last_offset: i64::from_be_bytes(*last_offset),
        ..LogBatch::default()
    };
    Some((batch, BatchHeader::LOG_OVERHEAD + length))
}

fn is_abort(batch: &AnyBatch<'_>) -> bool {
    let Ok(mut records) = batch.records(DecompressLimits::default()) else {
        return false;
    };
    let record = records.next_record().ok().flatten();
    record.is_some_and(|record| ControlType::of(&record) == Ok(ControlType::Abort))
}

/// The part of `slice` with the batches that hold the acquired records.
pub(super) fn narrow(
    slice: FileSlice,
    batches: &[LogBatch],
    acquired: &[AcquiredRecords],
) -> FileSlice {
    let (Some(first), Some(last)) = (acquired.first(), acquired.last()) else {
        return slice;
    };
    let wanted = batches
        .iter()
        .find(|batch| batch.last_offset >= first.first_offset);
    let start = wanted.map_or(0, |batch| batch.position);
    let behind = batches
        .iter()
        .find(|batch| batch.base_offset > last.last_offset);
    let end = behind.map_or(slice.length, |batch| batch.position);
    FileSlice {
        position: slice.position + start as u64,
        length: end - start,
        ..slice
    }
}
