//! Rewrites a damaged segment with only its intact batches.
//!
//! A bad batch among committed or flushed ones is no torn write. Truncating there would destroy the
//! intact batches after it, which may be their only copy.

use std::ops::Range;
use std::sync::Arc;

use klamm_layout::epochs::LEADER_EPOCH_CHECKPOINT;
use klamm_layout::names::{FileKind, file_name};

use super::survey::LogSurvey;
use crate::epochs::LeaderEpochs;
use crate::error::StorageError;
use crate::files::PartitionDir;
use crate::log::{LogOpening, RecoveryReport, Truncation, neighbours};
use crate::segment::{Segment, SegmentContext, Survey};

/// A damaged segment, and the runs of its batches that stay.
pub(super) struct Salvage {
    segment: Arc<Segment>,
    /// `None` for the last segment.
    next_base: Option<i64>,
    batches: Survey,
    epochs: LeaderEpochs,
}

impl Salvage {
    /// Reads the whole segment. `None` if it has no log file.
    pub(super) fn prepare(
        home: &Arc<PartitionDir>,
        log: &LogSurvey,
        base_offset: i64,
    ) -> Result<Option<Self>, StorageError> {
        let next_base_of = |index: usize| log.segments.get(index + 1).map(|next| next.base_offset);
        let mut segments = Vec::new();
        for (index, files) in log.segments.iter().enumerate() {
            segments.push(Arc::new(
                files.open(home, next_base_of(index).unwrap_or(i64::MAX)),
            ));
        }
        let Some(index) = segments
            .iter()
            .position(|segment| segment.base_offset() == base_offset)
        else {
            return Ok(None);
        };
        let segment = Arc::clone(&segments[index]);
        let next_base = next_base_of(index);

        // The checkpoint only helps to correct a batch's wrong epoch, and may lack those of unflushed batches.
        let epochs = LeaderEpochs::load(home.disk(), &home.join(LEADER_EPOCH_CHECKPOINT));
        let epochs = epochs.ok().flatten().unwrap_or_default();
        let around = SegmentContext {
            end_offset: next_base,
            epoch_before: neighbours::epoch_before(&segments, &segment)?,
            epoch_after: neighbours::epoch_after(&segments, &segment)?,
            epoch_at: &|offset| {
                let epoch = epochs.epoch_for_offset(offset)?;
                (offset < log.opening.recovery_point).then_some(epoch)
            },
            is_misplaced: &|expected, last| next_base.is_none() && log.is_misplaced(expected, last),
        };
        let mut batches = segment.survey(home, &around)?;

        // Damage from the durable end on may be a torn write, so the runs after it are dropped. A
        // producer sends the torn batches again, and they must not follow the later ones.
        if next_base.is_none()
            && let Some(torn) = batches
                .runs
                .iter()
                .position(|run| run.offsets.end >= log.durable_end())
        {
            batches.runs.truncate(torn + 1);
        }
        Ok(Some(Self {
            segment,
            next_base,
            batches,
            epochs,
        }))
    }

    /// Returns the offsets between the runs, each with its cause.
    pub(super) fn holes(&self) -> Vec<(Range<i64>, String)> {
        self.batches.holes(self.next_base)
    }

    /// Returns the damage at the end of the log, which leaves no hole.
    pub(super) fn end_damage(&self) -> Option<String> {
        match self.next_base {
            Some(_) => None,
            None => self.batches.runs.last()?.damage.clone(),
        }
    }

    /// Leaves only the intact batches in the directory. The next verification builds their indexes.
    pub(super) fn rewrite(
        &self,
        home: &Arc<PartitionDir>,
        opening: &LogOpening,
        report: &mut RecoveryReport,
    ) -> Result<(), StorageError> {
        let Self {
            segment, batches, ..
        } = self;
        let base_offset = segment.base_offset();
        // A single run begins at the file's start, so truncating is enough. It still needs a copy if it
        // has a wrong leader epoch or unreadable bytes.
        if let [only] = &batches.runs[..]
            && !batches.needs_copy()
        {
            home.remove_file(&file_name(base_offset, FileKind::OffsetIndex))?;
            home.remove_file(&file_name(base_offset, FileKind::TimeIndex))?;
            let Some(reason) = only.damage.clone() else {
                return Ok(());
            };
            report.truncation = Some(Truncation {
                offset: only.offsets.end,
                bytes: segment.size() - only.bytes.end,
                reason,
            });
            return segment.cut_log(only.bytes.end);
        }

        let aborted = &[];
        let replacements =
            segment.salvage(home, batches, aborted, &opening.config, opening.now_ms)?;

        // The damaged bytes are kept for an operator. The salvage continues even if that fails.
        let end_offset = self.next_base.unwrap_or(opening.high_watermark);
        let epoch_at = |offset| self.epochs.epoch_for_offset(offset);
        if let Err(error) =
            batches.keep_damaged(home, base_offset, end_offset, epoch_at, opening.now_ms)
        {
            report.repairs.push(error.to_string());
        }

        // The old files may be gone after an error, so the new ones are left to the next startup,
        // which finishes the replacement.
        if let Err(error) = replacements
            .commit(home)
            .and_then(|()| segment.remove_files())
        {
            replacements.abandon();
            return Err(error);
        }
        replacements.install()?;
        home.sync_names()
    }
}
