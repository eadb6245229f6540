//! Records that a member of a share group has acquired.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_protocol::messages::share_fetch_request::AcknowledgementBatch;
use klamm_protocol::messages::share_fetch_response::{AcquiredRecords, PartitionData};
use klamm_records::{AnyBatch, Record, RecordError};

use super::Acknowledgement;
use crate::TopicPartition;
use crate::consumer::fetch::range_within;
use crate::consumer::records::{CorruptBatch, Records};

/// Says that there is no record at an offset.
const GAP: i8 = 0;
/// Prolongs the lock of a record.
const RENEW: i8 = 4;

/// Records of one partition that are this member's until they are acknowledged or their locks
/// expire.
#[derive(Debug, Clone)]
pub struct ShareRecords {
    partition: TopicPartition,
    batches: Vec<Records>,
    acquired: Vec<AcquiredRecords>,
    /// Acquired offsets at which there is a record, in order.
    offsets: Arc<[i64]>,
}

impl ShareRecords {
    /// Reads the acquired records of a partition. The leader sends whole batches, which may hold other records too.
    pub(super) fn read(
        partition: &TopicPartition,
        frame: &Arc<Vec<u8>>,
        data: &PartitionData<'_>,
        check_crcs: bool,
    ) -> Result<Self, CorruptBatch> {
        let bytes = data
            .records
            .as_ref()
            .and_then(|records| records.as_bytes())
            .unwrap_or_default();
        let acquired = data.acquired_records.clone();
        let ranges: Arc<[_]> = acquired
            .iter()
            .map(|range| (range.first_offset, range.last_offset))
            .collect();

        let mut batches = Vec::new();
        let mut offsets = Vec::new();
        // All batches are kept at once, so together they get the memory that one may take when it is decompressed.
        let mut room = klamm_records::DecompressLimits::default().batch_bytes_max;
        for batch in klamm_records::any_batches(bytes) {
            let batch = batch?;
            if check_crcs {
                batch.check_crc()?;
            }
            if matches!(&batch, AnyBatch::V2(batch) if batch.header().attributes.is_control()) {
                continue;
            }

            let range = range_within(frame, batch.bytes());
            // The acquired ranges select the records, so no first offset is needed.
            let records = Records::read(
                partition.clone(),
                frame,
                range,
                /* from_offset */ 0,
                Some(room),
            )?
            .only(Arc::clone(&ranges));
            // This fails if the batch has exceeded `room`.
            let decompressed = records.decompressed_bytes()?;

            let before = offsets.len();
            for record in &records {
                offsets.push(record?.offset);
            }
            // A batch without an acquired record is dropped, and takes no room.
            if offsets.len() > before {
                room = room.saturating_sub(decompressed);
                batches.push(records);
            }
        }

        Ok(Self {
            partition: partition.clone(),
            batches,
            acquired,
            offsets: offsets.into(),
        })
    }

    /// Returns the partition.
    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// Returns the records, in order.
    pub fn iter(&self) -> impl Iterator<Item = Result<Record<'_>, RecordError>> {
        self.batches.iter().flat_map(Records::iter)
    }

    /// Returns the records batch by batch. Records that others have are left out.
    pub fn batches(&self) -> &[Records] {
        &self.batches
    }

    /// Returns the number of records.
    pub fn len(&self) -> usize {
        self.offsets.len()
    }

    /// Returns whether there are no records.
    pub fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }

    /// Returns how often a record was delivered, this time included; 0 if it is not among these.
    pub fn delivery_count(&self, offset: i64) -> i16 {
        let range = self
            .acquired
            .iter()
            .find(|range| (range.first_offset..=range.last_offset).contains(&offset));
        range.map_or(0, |range| range.delivery_count)
    }

    pub(super) fn has_acquired(&self, offset: i64) -> bool {
        self.offsets.binary_search(&offset).is_ok()
    }

    pub(super) fn renewed(&self) -> Vec<AcknowledgementBatch> {
        let batch = |range: &AcquiredRecords| AcknowledgementBatch {
            first_offset: range.first_offset,
            last_offset: range.last_offset,
            acknowledge_types: vec![RENEW],
        };
        self.acquired.iter().map(batch).collect()
    }

    /// Returns one acknowledgement for each acquired offset. Records that are not named are
    /// accepted.
    pub(super) fn acknowledged(
        &self,
        named: &BTreeMap<i64, Acknowledgement>,
    ) -> Vec<AcknowledgementBatch> {
        let type_of = |offset: i64| match named.get(&offset) {
            Some(acknowledgement) => acknowledgement.code(),
            None if self.has_acquired(offset) => Acknowledgement::Accept.code(),
            None => GAP,
        };

        let batch = |range: &AcquiredRecords| {
            let mut types: Vec<i8> = (range.first_offset..=range.last_offset)
                .map(type_of)
                .collect();
            // In the protocol, a single type applies to the whole range.
            if types.iter().all(|kind| *kind == types[0]) {
                types.truncate(1);
            }
            AcknowledgementBatch {
                first_offset: range.first_offset,
                last_offset: range.last_offset,
                acknowledge_types: types,
            }
        };
        self.acquired.iter().map(batch).collect()
    }
}

#[cfg(test)]
mod tests {
    use klamm_protocol::Records as Bytes;
    use klamm_records::{BatchBuilder, NewRecord};

    use super::*;

    #[test]
    fn what_others_have_is_left_out_and_gaps_are_acknowledged_as_such() {
        let mut builder = BatchBuilder::new(10);
        for offset in [10, 11, 13, 14] {
            builder.append_at(
                offset,
                &NewRecord {
                    value: Some(b"v"),
                    ..NewRecord::default()
                },
            );
        }
        let frame = Arc::new(builder.build());
        let acquired = |first_offset, last_offset| AcquiredRecords {
            first_offset,
            last_offset,
            delivery_count: 2,
        };
        let data = PartitionData {
            records: Some(Bytes::Bytes(frame.as_slice().into())),
            acquired_records: vec![acquired(11, 13)],
            ..PartitionData::default()
        };
        let records = ShareRecords::read(
            &TopicPartition::new("t", 0),
            &frame,
            &data,
            /* check_crcs */ true,
        )
        .expect("readable");
        let offsets: Vec<_> = records
            .iter()
            .map(|record| record.expect("a record").offset)
            .collect();
        assert_eq!(
            (
                offsets,
                records.delivery_count(11),
                records.delivery_count(10)
            ),
            (vec![11, 13], 2, 0)
        );
        let batch = |acknowledge_types| AcknowledgementBatch {
            first_offset: 11,
            last_offset: 13,
            acknowledge_types,
        };
        assert_eq!(
            records.acknowledged(&BTreeMap::new()),
            [batch(vec![1, 0, 1])]
        );
        let released = [(13, Acknowledgement::Release)].into();
        assert_eq!(records.acknowledged(&released), [batch(vec![1, 0, 2])]);
    }

    #[test]
    fn a_damaged_value_is_refused_if_crcs_are_checked() {
        let mut builder = BatchBuilder::new(0);
        builder.append(&NewRecord {
            value: Some(b"v"),
            ..NewRecord::default()
        });
        let mut bytes = builder.build();
        // Only the count of headers follows the value.
        let value_at = bytes.len() - 2;
        bytes[value_at] = b'w';

        let frame = Arc::new(bytes);
        let data = PartitionData {
            records: Some(Bytes::Bytes(frame.as_slice().into())),
            acquired_records: vec![AcquiredRecords {
                first_offset: 0,
                last_offset: 0,
                delivery_count: 1,
            }],
            ..PartitionData::default()
        };
        let partition = TopicPartition::new("t", 0);

        let checked = ShareRecords::read(&partition, &frame, &data, /* check_crcs */ true);
        assert!(matches!(checked, Err(CorruptBatch::Batch(_))));
        let unchecked = ShareRecords::read(&partition, &frame, &data, /* check_crcs */ false);
        assert_eq!(unchecked.expect("readable").len(), 1);
    }
}
