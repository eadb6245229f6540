//! Batches on their way into the log: the leader's with new headers, a follower's copied as they are.

use std::io::IoSlice;

use klamm_records::{AcceptedBatch, AnyBatch, BatchHeader, any_batches};

use super::{AppendError, LockedState};
use crate::config::LogConfig;
use crate::error::StorageError;
use crate::producers::{EndMarker, ProducerError, Rules, StagedAppend};
use crate::segment::{Appender, NewBatch, Segment};

/// Batches that are written with one call; there is at least one.
pub(super) struct Batches<'a> {
    batches: Vec<OneBatch<'a>>,
    pub(super) bytes: u64,
}

/// A batch with its final header.
pub(super) struct OneBatch<'a> {
    /// `None` for a message set of magic 0 or 1, which is copied whole.
    pub(super) header: Option<BatchHeader>,
    /// The bytes after the header, or a whole message set.
    body: &'a [u8],
    /// Not above the offset of the first record.
    pub(super) base_offset: i64,
    pub(super) last_offset: i64,
    pub(super) max_timestamp: i64,
    size: u64,
}

impl<'a> OneBatch<'a> {
    fn new(header: BatchHeader, body: &'a [u8]) -> Self {
        Self {
            header: Some(header),
            body,
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            max_timestamp: header.max_timestamp,
            size: header.size() as u64,
        }
    }

    fn new_batch(&self) -> NewBatch {
        NewBatch {
            last_offset: self.last_offset,
            size: self.size,
            max_timestamp: self.max_timestamp,
        }
    }
}

impl<'a> Batches<'a> {
    /// A leader's batches, which get offsets from `offset` on and its epoch.
    pub(super) fn stamped(
        accepted: &'a [AcceptedBatch<'_>],
        mut offset: i64,
        epoch: i32,
    ) -> Result<Self, AppendError> {
        let mut stamped = Self {
            batches: Vec::with_capacity(accepted.len()),
            bytes: 0,
        };
        for batch in accepted {
            let header = BatchHeader {
                base_offset: offset,
                partition_leader_epoch: epoch,
                ..*batch.header()
            };
            offset = header.next_offset();
            stamped.push(OneBatch::new(header, batch.body()));
        }

        if stamped.batches.is_empty() {
            Err(AppendError::Empty)
        } else {
            Ok(stamped)
        }
    }

    /// The leader's batches as a follower got them, each verified, up to one of an epoch above
    /// `leader_epoch`. Logs of old clusters may begin with message sets of magic 0 and 1.
    pub(super) fn copied(
        bytes: &'a [u8],
        log_end_offset: i64,
        leader_epoch: i32,
    ) -> Result<Self, AppendError> {
        let mut copied = Self {
            batches: Vec::new(),
            bytes: 0,
        };
        let mut log_end_offset = log_end_offset;
        for batch in any_batches(bytes) {
            let batch = batch?;
            if matches!(batch, AnyBatch::V2(v2) if v2.header().partition_leader_epoch > leader_epoch)
            {
                break;
            }
            batch.check_crc()?;
            let copy = OneBatch::copied(batch, log_end_offset)?;
            log_end_offset = copy.last_offset + 1;
            copied.push(copy);
        }
        Ok(copied)
    }

    /// Another cluster's batches, each verified, with the epoch of this cluster's leader.
    pub(super) fn mirrored(
        bytes: &'a [u8],
        log_end_offset: i64,
        epoch: i32,
    ) -> Result<Self, AppendError> {
        let mut mirrored = Self::copied(bytes, log_end_offset, i32::MAX)?;
        for header in mirrored
            .batches
            .iter_mut()
            .filter_map(|batch| batch.header.as_mut())
        {
            header.partition_leader_epoch = epoch;
        }
        Ok(mirrored)
    }

    /// Fails if a batch has an older leader epoch than the one before it, or the first than
    /// `last_epoch`. A response may have such a batch if the leader truncated its log while sending
    /// it. So may the log of a cluster that once lost its metadata. That leader sends the same
    /// batch again, so the batches in `unverified` pass.
    pub(super) fn check_epochs_ascend(
        &self,
        mut last_epoch: i32,
        unverified: &mut Vec<(i64, i32)>,
    ) -> Result<(), AppendError> {
        let seen_before = std::mem::take(unverified);
        let mut checked = Ok(());

        let headers = self
            .batches
            .iter()
            .filter_map(|batch| batch.header.as_ref());
        // Batches from before Kafka 0.11 that were converted have no epoch.
        for header in headers.filter(|header| header.partition_leader_epoch >= 0) {
            let offset = header.base_offset;
            let epoch = header.partition_leader_epoch;
            if epoch < last_epoch {
                unverified.push((offset, epoch));
                if seen_before.binary_search(&(offset, epoch)).is_err() {
                    checked = checked.and(Err(AppendError::EpochGoesDown {
                        offset,
                        epoch,
                        last_epoch,
                    }));
                }
            }
            last_epoch = epoch;
        }
        checked
    }

    /// Whether one segment can hold these batches and the next: its indexes have 32 bits for an offset.
    fn has_room_for(&self, next: &OneBatch<'_>, bytes_max: u64) -> bool {
        self.bytes + next.size <= bytes_max
            && next.last_offset - self.batches[0].base_offset <= i64::from(i32::MAX)
    }

    fn push(&mut self, batch: OneBatch<'a>) {
        self.bytes += batch.size;
        self.batches.push(batch);
    }

    /// Groups of which each fits into a segment, or is a single batch.
    pub(super) fn split(self, bytes_max: u64) -> Vec<Self> {
        let mut groups: Vec<Self> = Vec::new();
        for batch in self.batches {
            match groups.last_mut() {
                Some(group) if group.has_room_for(&batch, bytes_max) => group.push(batch),
                _ => groups.push(Self {
                    bytes: batch.size,
                    batches: vec![batch],
                }),
            }
        }
        groups
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &OneBatch<'a>> {
        self.batches.iter()
    }

    pub(super) fn first_and_last(&self) -> (&OneBatch<'a>, &OneBatch<'a>) {
        (&self.batches[0], &self.batches[self.batches.len() - 1])
    }

    pub(super) fn stage(
        &self,
        state: &LockedState,
        rules: Rules,
    ) -> Result<StagedAppend, ProducerError> {
        let mut staged = StagedAppend::default();
        for batch in &self.batches {
            let Some(header) = batch
                .header
                .as_ref()
                .filter(|header| header.has_producer_id())
            else {
                continue;
            };

            let marker = if header.attributes.is_control() {
                EndMarker::parse(header, batch.body)
            } else {
                None
            };
            state.producers.stage(&mut staged, header, marker, rules)?;
        }
        Ok(staged)
    }

    pub(super) fn write(
        &self,
        segment: &Segment,
        appender: &mut Appender,
        config: &LogConfig,
    ) -> Result<(), StorageError> {
        // The usual single batch needs no memory of its own.
        if let [
            batch @ OneBatch {
                header: Some(header),
                ..
            },
        ] = &*self.batches
        {
            let head = header.write();
            let mut parts = [IoSlice::new(&head), IoSlice::new(batch.body)];
            return segment.append(appender, &[batch.new_batch()], &mut parts, config);
        }

        let heads: Vec<_> = self
            .batches
            .iter()
            .map(|batch| batch.header.as_ref().map(BatchHeader::write))
            .collect();
        let pairs = heads.iter().zip(&self.batches);
        let mut parts: Vec<_> = pairs
            .flat_map(|(head, batch)| {
                let head = head.as_ref().map(|head| IoSlice::new(head));
                head.into_iter().chain([IoSlice::new(batch.body)])
            })
            .collect();

        let new: Vec<_> = self.batches.iter().map(OneBatch::new_batch).collect();
        segment.append(appender, &new, &mut parts, config)
    }
}

impl<'a> OneBatch<'a> {
    /// Returns a batch with the offsets that it has. Fails if they lie below the log end, or are impossible.
    fn copied(batch: AnyBatch<'a>, log_end_offset: i64) -> Result<Self, AppendError> {
        let unexpected = |found| {
            Err(AppendError::UnexpectedOffset {
                found,
                log_end_offset,
            })
        };

        // No checksum covers the offset, and sums with it must not overflow.
        let offsets = log_end_offset..i64::MAX / 2;
        match batch {
            AnyBatch::V2(batch) => {
                let header = *batch.header();
                if !offsets.contains(&header.base_offset) || header.last_offset_delta < 0 {
                    unexpected(header.base_offset)
                } else {
                    Ok(Self::new(header, batch.body()))
                }
            }
            AnyBatch::Legacy(batch) if !offsets.contains(&batch.offset) => unexpected(batch.offset),
            AnyBatch::Legacy(message_set) => Ok(Self {
                header: None,
                body: batch.bytes(),
                // A compressed message set names only its last offset, so the log end serves as a lower bound.
                base_offset: log_end_offset,
                last_offset: message_set.offset,
                max_timestamp: message_set.timestamp,
                size: batch.bytes().len() as u64,
            }),
        }
    }
}
