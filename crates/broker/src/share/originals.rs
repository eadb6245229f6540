//! Reads the records that a share group has given up, so that their dead letters can carry them.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::ErrorCode;
use klamm_records::{BatchHeader, DecompressLimits, Record, RecordError, any_batches};
use tokio::sync::Notify;

use super::SharedPartitions;
use super::log_batches::read_part;
use super::shared_partition::SharedPartition;
use crate::limits::DEAD_LETTER_RETRY_MS;
use crate::replicas::partition::{Isolation, Reader};
use crate::tier::RemoteWish;

/// How much of the log is read at a time.
const READ_BYTES: usize = 1024 * 1024;

/// A record of the source topic.
pub(super) struct Original {
    pub(super) offset: i64,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<OriginalHeader>,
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
    #[error("the log has no whole batch there")]
    NoBatch,
}

impl SharedPartition {
    /// Reads records from `first_offset` on, at most up to `last_offset`, also from tiered storage.
    pub(super) async fn originals(
        &self,
        shares: &SharedPartitions,
        first_offset: i64,
        last_offset: i64,
    ) -> Result<Originals, OriginalsError> {
        let log_start_offset = self.partition.log_start_offset();
        if first_offset < log_start_offset {
            let last_offset = last_offset.min(log_start_offset - 1);
            return Ok(Originals {
                records: Vec::new(),
                last_offset,
                are_deleted: true,
            });
        }

        let bytes = self.read_batches(shares, first_offset).await?;
        let mut records = Vec::new();
        let mut read_up_to = None;
        for batch in any_batches(&bytes).map_while(Result::ok) {
            let is_marker = BatchHeader::parse(batch.bytes())
                .is_ok_and(|header| header.attributes.is_control());
            let mut of_batch = batch.records(DecompressLimits::default())?;
            while let Some(record) = of_batch.next_record()? {
                if !is_marker && (first_offset..=last_offset).contains(&record.offset) {
                    records.push(Original::of(&record));
                }
            }
            read_up_to = Some(batch.last_offset().clamp(first_offset, last_offset));
            if read_up_to == Some(last_offset) {
                break;
            }
        }

        let last_offset = read_up_to.ok_or(OriginalsError::NoBatch)?;
        Ok(Originals {
            records,
            last_offset,
            are_deleted: false,
        })
    }

    async fn read_batches(
        &self,
        shares: &SharedPartitions,
        offset: i64,
    ) -> Result<Vec<u8>, OriginalsError> {
        let reader = Reader::Consumer {
            isolation: Isolation::ReadUncommitted,
            from_follower: false,
        };
        let wanted = self.wanted(offset, READ_BYTES);
        let woken = Arc::new(Notify::new());

        let fetched = loop {
            let mut fetched = self.partition.fetch(&wanted, READ_BYTES, true, reader);
            if fetched.is_remote {
                RemoteWish {
                    wanted,
                    reader,
                    room: None,
                    tier: shares.tier.as_ref(),
                    woken: Some(&woken),
                }
                .serve(&self.partition, &mut fetched);
            }
            if !fetched.is_remote || fetched.error_code != ErrorCode::NONE {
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

        match fetched.slice {
            _ if fetched.error_code != ErrorCode::NONE => {
                Err(OriginalsError::Refused(fetched.error_code))
            }
            Some(slice) => Ok(read_part(&slice, 0, slice.length)?),
            None => Ok(Vec::new()),
        }
    }
}

impl Original {
    fn of(record: &Record<'_>) -> Self {
        let copy = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
        let headers = record.headers.map(|header| OriginalHeader {
            key: header.key.to_vec(),
            value: copy(header.value),
        });
        Self {
            offset: record.offset,
            key: copy(record.key),
            value: copy(record.value),
            headers: headers.collect(),
        }
    }
}
