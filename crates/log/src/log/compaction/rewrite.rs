//! Writing what is left of some segments into one.

use std::sync::Arc;

use klamm_records::AnyBatch;

use super::filter::{Filtered, Retention};
use super::transactions::Transactions;
use super::{CompactionError, for_each_batch};
use crate::error::StorageError;
use crate::files::Stage;
use crate::index::AbortedTransaction;
use crate::log::Log;
use crate::segment::{Segment, SegmentWriter};

impl Log {
    /// Writes what is left of neighbouring segments and puts it in their place; returns its bytes.
    pub(super) fn compact_group(
        &self,
        group: &[Arc<Segment>],
        retention: &Retention<'_>,
        transactions: &mut Transactions,
    ) -> Result<u64, CompactionError> {
        let Some(first) = group.first() else {
            return Ok(0);
        };

        let cleaned = Arc::new(Segment::empty_at_stage(
            &self.home,
            first.base_offset(),
            Stage::Cleaned,
        ));
        // An interrupted round may have left files with these names.
        cleaned.remove_files()?;

        let written = self.rewrite(group, retention, transactions, &cleaned);
        let result = written.and_then(|is_changed| {
            if is_changed || group.len() > 1 {
                self.replace(group, &cleaned, retention)
            } else {
                Ok(cleaned.remove_files()?)
            }
        });

        if result.is_err() {
            // Should that fail as well, the next round or start removes them.
            let _ = cleaned.remove_files();
        }
        result.map(|()| cleaned.size())
    }

    /// Writes what is left of `group` into `cleaned`. Returns whether anything was left out or
    /// changed.
    fn rewrite(
        &self,
        group: &[Arc<Segment>],
        retention: &Retention<'_>,
        transactions: &mut Transactions,
        cleaned: &Segment,
    ) -> Result<bool, CompactionError> {
        let mut writer = SegmentWriter::new(cleaned, self.config(), retention.now_ms)?;
        // The aborted transactions that still have batches.
        let mut aborted = Vec::new();
        let mut is_changed = false;

        for segment in group {
            let base_offset = segment.base_offset();
            let end_offset = segment.end().next_offset;
            // The rewrite would make a wrong base offset look right, and it checks only CRCs.
            segment.check_once(0..segment.size(), || self.latest_epoch())?;
            transactions.add_aborted(self.aborted_transactions(base_offset, end_offset)?);

            for_each_batch(segment, base_offset, |batch| {
                self.check_not_left()?;
                let filtered =
                    filter(&batch, retention, transactions, &mut aborted).map_err(|source| {
                        CompactionError::Record {
                            offset: batch.last_offset(),
                            source,
                        }
                    })?;
                is_changed |= !matches!(filtered, Filtered::Original);
                write(&mut writer, &batch, &filtered)?;
                Ok(false)
            })?;
        }

        writer.finish(&aborted)?;
        Ok(is_changed)
    }
}

fn filter(
    batch: &AnyBatch<'_>,
    retention: &Retention<'_>,
    transactions: &mut Transactions,
    aborted: &mut Vec<AbortedTransaction>,
) -> Result<Filtered, klamm_records::RecordError> {
    let is_obsolete = match batch {
        AnyBatch::V2(batch) if batch.header().attributes.is_control() => {
            let marker = transactions.meet_control_batch(batch)?;
            aborted.extend(marker.aborts);
            marker.is_unneeded
        }
        AnyBatch::V2(batch) => transactions.meet_batch(batch.header()),
        AnyBatch::Legacy(_) => false,
    };
    retention.filter(batch, is_obsolete)
}

/// Writes what is left of a batch.
fn write(
    writer: &mut SegmentWriter<'_>,
    batch: &AnyBatch<'_>,
    filtered: &Filtered,
) -> Result<(), StorageError> {
    match filtered {
        Filtered::Nothing => Ok(()),
        Filtered::Original => {
            writer.push(batch.bytes(), batch.last_offset(), batch.max_timestamp())
        }
        Filtered::Rewritten {
            bytes,
            max_timestamp,
        } => writer.push(bytes, batch.last_offset(), *max_timestamp),
    }
}
