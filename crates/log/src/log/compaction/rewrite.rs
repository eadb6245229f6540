//! Writing what is left of some segments into one.

use std::ops::ControlFlow;
use std::sync::Arc;

use klamm_records::{AnyBatch, RewriteError};

use super::CompactionError;
use super::filter::{FilteredBatch, Retention};
use super::round::Round;
use super::transactions::Transactions;
use crate::files::Stage;
use crate::index::AbortedTransaction;
use crate::log::Cleaner;
use crate::segment::{Segment, SegmentWriter};

impl Cleaner<'_> {
    /// Writes what is left of neighbouring segments and puts it in their place; returns its bytes.
    pub(super) fn compact_group(
        &self,
        group: &[Arc<Segment>],
        round: &Round<'_>,
        retention: &Retention<'_>,
        transactions: &mut Transactions,
    ) -> Result<u64, CompactionError> {
        // The caller makes no empty group.
        let Some(first) = group.first() else {
            return Ok(0);
        };

        let cleaned = Arc::new(Segment::empty_at_stage(
            &self.log.home,
            first.base_offset(),
            Stage::Cleaned,
        ));
        // An interrupted round may have left files with these names.
        cleaned.remove_files()?;

        let written = self.rewrite(group, round, retention, transactions, &cleaned);
        let mut is_left_to_start = false;
        let result = written.and_then(|is_written| {
            if !is_written {
                return Ok(first.size());
            }
            self.replace(group, &cleaned, retention, &mut is_left_to_start)?;
            Ok(cleaned.size())
        });

        if result.is_err() && !is_left_to_start {
            // Should that fail as well, the next round or start removes them.
            let _ = cleaned.remove_files();
        }
        result
    }

    /// Writes what is left of `group` into `cleaned`. Returns false, and writes nothing, for a single segment of
    /// which everything stays.
    fn rewrite(
        &self,
        group: &[Arc<Segment>],
        round: &Round<'_>,
        retention: &Retention<'_>,
        transactions: &mut Transactions,
        cleaned: &Segment,
    ) -> Result<bool, CompactionError> {
        let begin_writing = || {
            SegmentWriter::new(cleaned, self.log.config(), retention.now_ms)
                .map(|writer| writer.writing_at_a_time(round.limits.buffer_bytes))
        };
        // Several segments are always merged. A single one gets a writer only at its first batch that changes.
        let mut writer = (group.len() > 1).then(begin_writing).transpose()?;
        // The aborted transactions that still have batches.
        let mut aborted = Vec::new();

        for segment in group {
            let end = segment.end();
            transactions.add_aborted(
                self.log
                    .reader()
                    .aborted_transactions(segment.base_offset(), end.next_offset)?,
            );

            // The result only says whether the closure has ended the walk early, which it never does.
            let _ = round.walk(segment, 0..end.size, |entry, batch| {
                let filtered = filter(&batch, retention, transactions, &mut aborted)
                    .map_err(|error| failure(entry.last_offset, error))?;

                if writer.is_none() && !matches!(filtered, FilteredBatch::Original) {
                    let writer = writer.insert(begin_writing()?);
                    copy_before(entry.position, segment, writer, round)?;
                }
                if let Some(writer) = &mut writer {
                    write(writer, &batch, &filtered, round)?;
                }
                Ok(ControlFlow::Continue(()))
            })?;
        }

        let Some(writer) = writer else {
            return Ok(false);
        };
        // This completes the indexes, with `aborted` as the transaction index, and syncs the files.
        writer.finish(&aborted)?;
        Ok(true)
    }
}

/// Writes the batches before `position`, all of which stay as they are.
fn copy_before(
    position: u64,
    segment: &Segment,
    writer: &mut SegmentWriter<'_>,
    round: &Round<'_>,
) -> Result<(), CompactionError> {
    let copied = round.walk(segment, 0..position, |_, batch| {
        write(writer, &batch, &FilteredBatch::Original, round).map(ControlFlow::Continue)
    });
    copied.map(drop)
}

fn filter(
    batch: &AnyBatch<'_>,
    retention: &Retention<'_>,
    transactions: &mut Transactions,
    aborted: &mut Vec<AbortedTransaction>,
) -> Result<FilteredBatch, RewriteError> {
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

/// Returns the error for the batch that ends at `offset`.
fn failure(offset: i64, error: RewriteError) -> CompactionError {
    match error {
        RewriteError::Records(source) => CompactionError::Record { offset, source },
        RewriteError::TooLarge { size } => CompactionError::Overgrown { offset, size },
    }
}

/// Writes what is left of a batch.
fn write(
    writer: &mut SegmentWriter<'_>,
    batch: &AnyBatch<'_>,
    filtered: &FilteredBatch,
    round: &Round<'_>,
) -> Result<(), CompactionError> {
    let (bytes, max_timestamp) = match filtered {
        FilteredBatch::Nothing => return Ok(()),
        FilteredBatch::Original => (batch.bytes(), batch.max_timestamp()),
        FilteredBatch::Rewritten {
            bytes,
            max_timestamp,
        } => (bytes.as_slice(), *max_timestamp),
    };
    writer.push(bytes, batch.last_offset(), max_timestamp)?;
    round.count(bytes.len() as u64)
}
