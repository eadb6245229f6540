//! Which records of a batch stay, and the batch that is left.

use std::cell::Cell;
use std::collections::BTreeMap;

use klamm_records::{
    AcceptedBatch, AnyBatch, Batch, BatchBuilder, BatchHeader, BatchRewriter, DecompressLimits,
    LegacyBatch, RecordError, RewriteError, Summary, TimestampType,
};

use super::offset_map::{KeyHasher, OffsetMap};
use crate::log::Generation;
use crate::producers::ProducerState;
use crate::unpacking::unpack;

/// A rewritten batch may have twice its old size and so many bytes more. Only a batch that was made for an encoder
/// with a larger window grows like that.
const GROWTH_BYTES_MAX: usize = 32 << 20;

/// The criteria for keeping a record.
pub(super) struct Retention<'a> {
    pub(super) map: &'a OffsetMap,
    /// The producers that are remembered.
    pub(super) producers: BTreeMap<i64, ProducerState>,
    pub(super) high_watermark: i64,
    pub(super) delete_retention_ms: i64,
    /// Every replica has the records below this offset.
    pub(super) replicated_offset: i64,
    /// The offset below which the round has removed tombstones or markers so far.
    pub(super) purged_offset: Cell<i64>,
    /// How often the log had been cut when the round began.
    pub(super) generation: Generation,
    pub(super) now_ms: i64,
}

/// The remainder of a batch after filtering.
#[derive(Debug)]
pub(super) enum FilteredBatch {
    Nothing,
    /// All of it, as it is.
    Original,
    Rewritten {
        bytes: Vec<u8>,
        max_timestamp: i64,
    },
}

/// The findings of a pass over the records.
#[derive(Default)]
struct Survey {
    /// Whether each record stays, in their order.
    stays: Vec<bool>,
    has_tombstones: bool,
    first_kept: Option<i64>,
}

impl Retention<'_> {
    /// Returns what is left of a batch. A batch of data is obsolete if its transaction was aborted.
    /// A marker is obsolete if nothing of its transaction is left.
    pub(super) fn filter(
        &self,
        batch: &AnyBatch<'_>,
        is_obsolete: bool,
    ) -> Result<FilteredBatch, RewriteError> {
        // `unpack` must see the errors of reading, and passes any other on as a result.
        unpack(|limits| {
            let filtered = match batch {
                AnyBatch::V2(batch) => self.filter_batch(batch, is_obsolete, limits),
                AnyBatch::Legacy(batch) => self.filter_legacy(batch, limits),
            };
            match filtered {
                Err(RewriteError::Records(error)) => Err(error),
                other => Ok(other),
            }
        })?
    }

    fn filter_batch(
        &self,
        batch: &Batch<'_>,
        is_obsolete: bool,
        limits: DecompressLimits,
    ) -> Result<FilteredBatch, RewriteError> {
        let header = batch.header();
        let is_control = header.attributes.is_control();
        let horizon_ms = header.delete_horizon_ms();

        // A replica that misses a tombstone keeps the deleted value, and one that misses a marker ends the
        // transaction with the producer's next marker.
        let is_replicated = header.next_offset() <= self.replicated_offset;
        let is_past =
            is_replicated && horizon_ms.is_some_and(|horizon_ms| horizon_ms <= self.now_ms);
        // The batch may lose its tombstones or its marker below. `Log::replace` stores this offset before the swap, so
        // that no repair brings back the records that they were for.
        if is_past && (is_obsolete || !is_control) {
            self.purged_offset
                .set(self.purged_offset.get().max(header.next_offset()));
        }

        // A batch of which nothing can stay is not decompressed.
        let offsets = header.base_offset..header.next_offset();
        let drops_all = if is_control {
            is_obsolete && is_past
        } else {
            is_obsolete || self.map.are_all_replaced(offsets)
        };
        // A batch stays even without records if it has its producer's last sequence number or epoch, or if consumers
        // need its offsets to reach the high watermark.
        let keeps_header =
            self.is_last_of_producer(header) || header.next_offset() == self.high_watermark;
        if drops_all {
            return Ok(if keeps_header {
                rewritten(BatchBuilder::rewriting(header).finish())
            } else {
                FilteredBatch::Nothing
            });
        }

        let stays = |record: &Summary, key| is_control || self.stays(record, key, is_past);
        let survey = survey(AnyBatch::V2(*batch), self.map, stays, limits)?;
        // The first round that keeps a tombstone or an obsolete marker starts its `delete.retention.ms`.
        let needs_horizon =
            horizon_ms.is_none() && (survey.has_tombstones || is_obsolete && is_control);
        if survey.first_kept.is_none() {
            return Ok(if keeps_header {
                rewritten(BatchBuilder::rewriting(header).finish())
            } else {
                FilteredBatch::Nothing
            });
        }
        if !survey.stays.contains(&false) && !needs_horizon {
            return Ok(FilteredBatch::Original);
        }

        let mut builder = BatchBuilder::rewriting(header);
        let new_horizon_ms =
            needs_horizon.then(|| self.now_ms.saturating_add(self.delete_retention_ms));
        if let Some(horizon_ms) = horizon_ms.or(new_horizon_ms) {
            builder = builder.delete_horizon_ms(horizon_ms);
        }
        retain(AnyBatch::V2(*batch), &survey, builder, limits).map(rewritten)
    }

    /// Converts what stays of a legacy message set into a batch of the current format.
    fn filter_legacy(
        &self,
        batch: &LegacyBatch<'_>,
        limits: DecompressLimits,
    ) -> Result<FilteredBatch, RewriteError> {
        let stays = |record: &Summary, key| self.stays(record, key, /* is_past */ false);
        let survey = survey(AnyBatch::Legacy(*batch), self.map, stays, limits)?;
        let Some(first_kept) = survey.first_kept else {
            return Ok(FilteredBatch::Nothing);
        };

        let mut builder =
            BatchBuilder::new(first_kept).codec(batch.attributes.compression().unwrap_or_default());
        if batch.attributes.timestamp_type() == TimestampType::LogAppendTime {
            builder = builder.log_append_time(batch.timestamp);
        }
        if survey.has_tombstones {
            builder =
                builder.delete_horizon_ms(self.now_ms.saturating_add(self.delete_retention_ms));
        }

        retain(AnyBatch::Legacy(*batch), &survey, builder, limits).map(rewritten)
    }

    /// Whether a record stays. A tombstone goes once its batch's delete horizon has passed. A
    /// record without a key is dropped.
    fn stays(&self, record: &Summary, key: KeyHasher, is_past: bool) -> bool {
        if record.offset >= self.map.end_offset() {
            return true;
        }

        record.has_key
            && !self.map.is_replaced(key, record.offset)
            && (record.has_value || !is_past)
    }

    /// Whether the batch holds the last that a producer wrote: its sequence number, or after a marker only
    /// its epoch.
    fn is_last_of_producer(&self, header: &BatchHeader) -> bool {
        if !header.has_producer_id() {
            return false;
        }
        self.producers
            .get(&header.producer_id)
            .is_some_and(|producer| match producer.last_offset() {
                -1 => {
                    header.attributes.is_control()
                        && header.producer_epoch == producer.producer_epoch
                }
                last_offset => header.last_offset() == last_offset,
            })
    }
}

fn rewritten(batch: AcceptedBatch<'_>) -> FilteredBatch {
    let max_timestamp = batch.header().max_timestamp;
    FilteredBatch::Rewritten {
        bytes: batch.into_bytes(),
        max_timestamp,
    }
}

fn survey(
    batch: AnyBatch<'_>,
    map: &OffsetMap,
    stays: impl Fn(&Summary, KeyHasher) -> bool,
    limits: DecompressLimits,
) -> Result<Survey, RecordError> {
    let mut survey = Survey::default();
    let mut records = batch.records(limits)?;
    loop {
        let mut key = map.hasher();
        let see_key = |offset, piece: &[u8]| {
            if map.needs_key(offset) {
                key.write(piece);
            }
        };
        let Some(record) = records.next_summary_with_key(see_key)? else {
            return Ok(survey);
        };

        let is_kept = stays(&record, key);
        survey.stays.push(is_kept);
        if is_kept {
            survey.has_tombstones |= !record.has_value;
            survey.first_kept.get_or_insert(record.offset);
        }
    }
}

/// Copies the records that stay. The survey has checked their structure.
fn retain(
    batch: AnyBatch<'_>,
    survey: &Survey,
    builder: BatchBuilder,
    limits: DecompressLimits,
) -> Result<AcceptedBatch<'static>, RewriteError> {
    let bytes_max = 2 * batch.bytes().len() + GROWTH_BYTES_MAX;
    let mut rewriter = BatchRewriter::new(builder, bytes_max);
    let mut records = batch.records(limits)?;
    for &stays in &survey.stays {
        if stays {
            rewriter.retain_next(&mut records)?;
        } else {
            records.next_summary()?;
        }
    }
    Ok(rewriter.finish())
}
