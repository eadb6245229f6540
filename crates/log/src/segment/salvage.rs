//! Copies the intact batches of a damaged segment into new segments.
//!
//! Each run of batches becomes a segment of its own. So every file is valid for any reader, Apache Kafka too, and
//! missing offsets always lie between two segments, where a repair can put a further one.

use std::io;
use std::sync::Arc;

use super::survey::{Run, Survey};
use super::{Segment, SegmentWriter};
use crate::config::LogConfig;
use crate::error::StorageError;
use crate::files::{PartitionDir, Stage};
use crate::forgiving::ZeroFillingFile;
use crate::index::AbortedTransaction;
use crate::scan::Batches;

/// The position of the leader epoch in a batch. The CRC does not cover it.
const LEADER_EPOCH_AT: usize = 12;

/// Durable segments that are not part of their log yet. Their files are removed unless they are installed.
#[derive(Debug, Default)]
pub(crate) struct Replacements(Vec<Arc<Segment>>);

impl Replacements {
    /// Adds an empty segment, in place of the files that an interrupted attempt has left.
    pub(crate) fn add(
        &mut self,
        home: &Arc<PartitionDir>,
        base_offset: i64,
    ) -> Result<Arc<Segment>, StorageError> {
        let segment = Arc::new(Segment::empty_at_stage(home, base_offset, Stage::Cleaned));
        segment.remove_files()?;
        self.0.push(Arc::clone(&segment));
        Ok(segment)
    }

    /// Whether one of the segments begins below `offset`.
    pub(crate) fn begin_below(&self, offset: i64) -> bool {
        self.0.iter().any(|segment| segment.base_offset() < offset)
    }

    /// Makes the replacement certain: after a crash from here on, the next start finishes it.
    pub(crate) fn commit(&self, home: &PartitionDir) -> Result<(), StorageError> {
        // A start discards all segments from the lowest unfinished one on, so the lowest comes last.
        for segment in self.0.iter().rev() {
            segment.change_stage(Stage::Swap)?;
        }
        home.sync_names()
    }

    /// Gives the segments their final names. The files that they replace must be gone.
    pub(crate) fn install(mut self) -> Result<Vec<Arc<Segment>>, StorageError> {
        let segments = std::mem::take(&mut self.0);
        for segment in &segments {
            segment.change_stage(Stage::InUse)?;
        }
        Ok(segments)
    }

    /// Leaves the files to the next start, because those that they replace may be gone already.
    pub(crate) fn abandon(mut self) {
        self.0.clear();
    }
}

impl Drop for Replacements {
    fn drop(&mut self) {
        for segment in &self.0 {
            // The next start deals with files that stay.
            let _ = segment.remove_files();
        }
    }
}

impl Segment {
    /// Writes a segment for each run of the survey, which is a stretch of intact batches. Each gets its share of the
    /// `aborted` transactions.
    pub(crate) fn salvage(
        &self,
        home: &Arc<PartitionDir>,
        survey: &Survey,
        aborted: &[AbortedTransaction],
        config: &Arc<LogConfig>,
        now_ms: i64,
    ) -> Result<Replacements, StorageError> {
        // A copy that cannot fit would fill the disk for other partitions at each attempt.
        let needed: u64 = survey
            .runs
            .iter()
            .map(|run| run.bytes.end - run.bytes.start)
            .sum();
        let space = home.disk().space(&home.path());
        if space.is_ok_and(|space| space.usable_bytes < needed) {
            return Err(self.log.error("copy", io::ErrorKind::StorageFull.into()));
        }

        let mut replacements = Replacements::default();
        for (number, run) in survey.runs.iter().enumerate() {
            let next_base = survey
                .runs
                .get(number + 1)
                .map_or(i64::MAX, |next| next.offsets.start);
            // The first run may be empty. It gets no segment if the next one would have the same name.
            if next_base == run.offsets.start {
                continue;
            }

            let segment = replacements.add(home, run.offsets.start)?;
            let mut writer = SegmentWriter::new(&segment, Arc::clone(config), now_ms)?;
            self.copy_run(run, survey, &mut writer)?;

            // An abort counts even if its marker is among the missing offsets.
            let first = aborted.partition_point(|entry| entry.last_offset < run.offsets.start);
            let end = aborted.partition_point(|entry| entry.last_offset < next_base);
            writer.finish(&aborted[first..end])?;
        }
        Ok(replacements)
    }

    fn copy_run(
        &self,
        run: &Run,
        survey: &Survey,
        writer: &mut SegmentWriter<'_>,
    ) -> Result<(), StorageError> {
        if run.bytes.is_empty() {
            return Ok(());
        }

        let handle = self.handle()?;
        let file = ZeroFillingFile::new(&*handle);
        let mut batches = Batches::new(&file, run.bytes.start, run.bytes.end);
        while let Some((batch, bytes)) = batches.next_batch().map_err(|e| self.scan_error(e))? {
            let wrong = survey
                .epochs
                .binary_search_by_key(&batch.position, |(position, _)| *position);
            let Ok(number) = wrong else {
                writer.push(bytes, batch.last_offset, batch.max_timestamp)?;
                continue;
            };

            let (_, right_epoch) = survey.epochs[number];
            let epoch = right_epoch.to_be_bytes();
            let mut corrected = bytes.to_vec();
            corrected[LEADER_EPOCH_AT..][..epoch.len()].copy_from_slice(&epoch);
            writer.push(&corrected, batch.last_offset, batch.max_timestamp)?;
        }
        Ok(())
    }
}
