//! Fetched batches, and the few that a mirror makes itself: markers, and empty batches at a gap.

use std::borrow::Cow;

use klamm_protocol::messages::describe_producers_response::ProducerState;
use klamm_records::{AnyBatch, BatchHeader, EndTxnMarker, NO_PRODUCER_EPOCH, any_batches};

use crate::error::{Context, Error};

/// The whole batches at the front of a fetch.
pub(crate) struct Run<'a> {
    pub(crate) bytes: &'a [u8],
    /// `None` for a message set of magic 0 or 1, which only says where it ends.
    pub(crate) base_offset: Option<i64>,
    pub(crate) end_offset: i64,
    pub(crate) batches: usize,
    /// Records that are no markers.
    pub(crate) records: u64,
    pub(crate) max_timestamp: i64,
}

impl<'a> Run<'a> {
    /// `None` if there is no whole batch.
    pub(crate) fn of(bytes: &'a [u8]) -> Result<Option<Self>, Error> {
        let base_offset = BatchHeader::parse(bytes)
            .ok()
            .map(|header| header.base_offset);
        let mut run = Self {
            bytes: &[],
            base_offset,
            end_offset: 0,
            batches: 0,
            records: 0,
            max_timestamp: -1,
        };

        for batch in any_batches(bytes) {
            let batch = batch.context("a fetched batch is damaged")?;
            run.bytes = &bytes[..run.bytes.len() + batch.bytes().len()];
            run.end_offset = batch.last_offset().saturating_add(1);
            run.batches += 1;
            run.max_timestamp = run.max_timestamp.max(batch.max_timestamp());
            run.records += match batch {
                AnyBatch::V2(batch) if batch.header().attributes.is_control() => 0,
                AnyBatch::V2(batch) => batch.header().count.max(0) as u64,
                AnyBatch::Legacy(_) => 1,
            };
        }
        Ok((!run.bytes.is_empty()).then_some(run))
    }

    /// Returns the batches to append to a log that ends at `end_offset`.
    pub(crate) fn after(&self, end_offset: i64, lost: &[ProducerState]) -> Cow<'a, [u8]> {
        match self.base_offset.filter(|base| *base > end_offset) {
            Some(base) => [&bridge(end_offset, base, lost), self.bytes]
                .concat()
                .into(),
            None => self.bytes.into(),
        }
    }
}

/// Returns the part of a fetch at `asked_offset` that a fetch at `next_offset` would begin with. It is empty
/// if batches could lie between the two.
pub(crate) fn continuation(bytes: &[u8], asked_offset: i64, next_offset: i64) -> &[u8] {
    let base_offset = BatchHeader::parse(bytes).map_or(asked_offset, |header| header.base_offset);
    if base_offset.min(asked_offset) > next_offset {
        return &[];
    }

    let whole = any_batches(bytes).map_while(Result::ok);
    let copied = whole.take_while(|batch| batch.last_offset() < next_offset);
    let copied_bytes: usize = copied.map(|batch| batch.bytes().len()).sum();
    &bytes[copied_bytes..]
}

/// Returns batches without records that lead from `from` to `to`, across offsets that the source no longer
/// has. The first is at `from`, so that all replicas begin the leader's epoch at the same offset.
///
/// The `lost` producers' transactions are aborted, because retention may have deleted their markers.
pub fn bridge(from: i64, to: i64, lost: &[ProducerState]) -> Vec<u8> {
    let lost = &lost[..lost.len().min(usize::try_from(to - from).unwrap_or(0))];
    let mut bytes = resets(from, lost);
    let mut empty = vec![from + lost.len() as i64, to - 1];
    empty.dedup();
    for base_offset in empty.into_iter().take_while(|offset| *offset < to) {
        let mut header = BatchHeader {
            base_offset,
            ..BatchHeader::default()
        };
        header.crc = header.compute_crc(&[]);
        bytes.extend(header.write());
    }
    bytes
}

/// Returns an abort marker for each producer, from `offset` on. Its producer epoch and coordinator epoch are
/// −1, which is the state of a producer that the log has never seen.
pub fn resets(offset: i64, producers: &[ProducerState]) -> Vec<u8> {
    let marker = EndTxnMarker {
        committed: false,
        coordinator_epoch: -1,
    };
    let batches = producers
        .iter()
        .zip(offset..)
        .flat_map(|(producer, offset)| {
            let mut batch = marker.to_batch(
                producer.producer_id,
                NO_PRODUCER_EPOCH,
                producer.last_timestamp.max(0),
            );
            batch.stamp(offset, -1);
            batch.into_bytes()
        });
    batches.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guess_continues_the_copy_only_if_it_cannot_have_skipped_a_batch() {
        // Compaction has removed the offsets between the batches.
        let mut bytes = Vec::new();
        for base_offset in [20, 30, 50] {
            let mut header = BatchHeader {
                base_offset,
                last_offset_delta: 9,
                ..BatchHeader::default()
            };
            header.crc = header.compute_crc(&[]);
            bytes.extend(header.write());
        }
        let last_offsets = |asked_offset, next_offset| -> Vec<i64> {
            let rest = any_batches(continuation(&bytes, asked_offset, next_offset));
            rest.map(|batch| batch.unwrap().last_offset()).collect()
        };

        assert_eq!(last_offsets(25, 20), [29, 39, 59]);
        assert_eq!(last_offsets(25, 30), [39, 59]);
        assert_eq!(last_offsets(25, 40), [59]);
        assert_eq!(last_offsets(15, 15), [29, 39, 59]);
        assert!(last_offsets(25, 60).is_empty());
        assert!(last_offsets(25, 19).is_empty());
        assert!(last_offsets(16, 15).is_empty());
    }

    #[test]
    fn a_bridge_spans_the_gap_and_stays_inside_it() {
        let cases: [(i64, usize, &[i64]); 5] = [
            (11, 0, &[10]),
            (99, 0, &[10, 98]),
            (99, 2, &[10, 11, 12, 98]),
            (12, 2, &[10, 11]),
            (11, 2, &[10]),
        ];
        for (to, lost, expected) in cases {
            let bytes = bridge(10, to, &vec![ProducerState::default(); lost]);
            let batches: Vec<_> = any_batches(&bytes).map(Result::unwrap).collect();
            assert!(batches.iter().all(|batch| batch.check_crc().is_ok()));
            assert_eq!(
                batches
                    .iter()
                    .map(AnyBatch::last_offset)
                    .collect::<Vec<_>>(),
                expected
            );
            assert_eq!(Run::of(&bytes).unwrap().unwrap().records, 0);
        }
    }
}
