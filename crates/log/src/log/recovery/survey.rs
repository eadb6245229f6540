//! Describes the files on disk as plain data, and how much of the stored manifest still applies.

use std::ops::ControlFlow;
use std::sync::Arc;

use crate::error::StorageError;
use crate::files::PartitionDir;
use crate::log::manifest::legacy::MarkerFiles;
use crate::log::manifest::{Manifest, SegmentEntry};
use crate::log::{DamageKind, DamageList, LastWriter, LogOpening};
use crate::scan::BatchEntry;
use crate::segment::{Segment, SegmentEnd};

/// All that recovery bases its plan on.
#[derive(Clone, Debug)]
pub(super) struct LogSurvey {
    /// The settings and checkpoints.
    pub(super) opening: LogOpening,
    pub(super) manifest: Manifest,
    pub(super) segments: Vec<SegmentFiles>,
    /// The base offsets of the segments that this recovery has salvaged.
    pub(super) salvaged: Vec<i64>,
}

/// The files of one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SegmentFiles {
    pub(super) base_offset: i64,
    pub(super) size: u64,
    pub(super) has_offset_index: bool,
    pub(super) has_transaction_index: bool,
    pub(super) end: BatchesEnd,
}

/// The end of a segment's batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum BatchesEnd {
    NotRead,
    At(i64),
    Unreadable(String),
}

/// The private files of a partition's directory.
#[derive(Clone, Debug)]
pub(super) struct StoredFiles {
    pub(super) manifest: Manifest,
    /// False if the manifest is missing, empty or damaged.
    pub(super) is_intact: bool,
    pub(super) markers: MarkerFiles,
}

impl LogSurvey {
    /// Combines the checkpoints with the parts of `stored` that no other broker can have outdated.
    pub(super) fn new(
        mut opening: LogOpening,
        stored: StoredFiles,
        segments: Vec<SegmentFiles>,
    ) -> Self {
        let StoredFiles {
            mut manifest,
            is_intact,
            markers,
        } = stored;
        // A directory that was in the trash during an upgrade has not been imported yet.
        if opening.last_writer == LastWriter::ThisRelease && markers.has_segment_list() {
            opening.last_writer = LastWriter::Release030;
        }

        // Other brokers store the log start only in the checkpoint, and a truncation may lower it.
        match opening.last_writer {
            LastWriter::ThisRelease | LastWriter::Unknown => {
                opening.log_start_offset = opening.log_start_offset.max(manifest.log_start_offset);
            }
            LastWriter::Release030 | LastWriter::Other => {
                manifest.log_start_offset = manifest.log_start_offset.min(opening.log_start_offset);
            }
        }

        // Without a stored value, compaction may have removed tombstones wherever it has been.
        let is_current = opening.last_writer == LastWriter::ThisRelease && is_intact;
        if !is_current && opening.last_writer != LastWriter::Release030 {
            manifest.purged_offset = manifest.purged_offset.max(opening.compacted_to);
        }
        if !is_current
            && opening.config.compact
            && let [_, .., last] = &segments[..]
        {
            manifest.sparse_below = manifest.sparse_below.max(last.base_offset);
        }

        if opening.last_writer != LastWriter::ThisRelease {
            keep_unchanged_entries(&mut manifest, &segments);
        }
        // Only a broker that lists its segments can show which gaps compaction has not made.
        if opening.config.compact && !opening.last_writer.lists_segments() {
            for (files, next) in segments.iter().zip(segments.iter().skip(1)) {
                manifest.allow_gap(files.base_offset..next.base_offset, files.size);
            }
        }
        import(&mut manifest, markers, opening.last_writer);

        // The checkpoint omits a log start that equals the base offset of the first segment.
        if segments.is_empty() && !opening.config.is_tiered {
            let first_segment = manifest.first_segment.unwrap_or(0);
            opening.log_start_offset = opening.log_start_offset.max(first_segment);
        }

        Self {
            opening,
            manifest,
            segments,
            salvaged: Vec::new(),
        }
    }

    /// Returns the offset from which batches must be verified. `None` if a clean shutdown vouches for all.
    pub(super) fn verify_from(&self) -> Option<i64> {
        let unflushed = (!self.opening.was_clean).then_some(self.opening.recovery_point);
        // A shutdown may have interrupted the repair of a hole that the producer state lacks.
        let gap = self.manifest.damage.first_gap();
        let salvaged = self.salvaged.iter().copied();
        salvaged.chain(unflushed).chain(gap).min()
    }

    /// The records below this offset were committed or flushed, so a bad one is no torn write.
    pub(super) fn durable_end(&self) -> i64 {
        self.opening.high_watermark.max(self.opening.recovery_point)
    }

    /// The metadata log cannot have a hole, since its later records depend on the missing ones.
    pub(super) fn may_salvage(&self, base_offset: i64) -> bool {
        !self.opening.is_contiguous && !self.salvaged.contains(&base_offset)
    }

    /// Whether one wrong bit has moved the log's last batch above `expected`. No successor can show that.
    pub(super) fn is_misplaced(&self, expected: i64, last: &BatchEntry) -> bool {
        let checkpointed_ends = [self.durable_end(), self.opening.high_watermark];
        let is_confirmed = checkpointed_ends.contains(&last.next_offset());
        let end_without_jump = expected + (last.next_offset() - last.base_offset);
        // Compaction leaves jumps of any size, so there the checkpoint must agree.
        let is_likely = !self.opening.config.compact || end_without_jump == self.durable_end();
        let is_one_bit = (expected ^ last.base_offset).count_ones() == 1;
        // A truncation may have left the log end within a legal gap.
        last.header.is_some()
            && last.base_offset > expected.max(self.manifest.sparse_below)
            && is_one_bit
            && is_likely
            && !is_confirmed
    }

    /// Reads the ends of the segments for which neither the manifest nor the verification has one.
    pub(super) fn read_ends(&mut self, home: &Arc<PartitionDir>) -> Result<(), StorageError> {
        if self.opening.is_contiguous {
            return Ok(());
        }

        let verify_from = self.verify_from().unwrap_or(i64::MAX);
        let legal_below = self.opening.log_start_offset.max(self.opening.compacted_to);
        for index in 1..self.segments.len() {
            let next_base = self.segments[index].base_offset;
            let files = &mut self.segments[index - 1];
            // A closed segment never grows. If its file continues with batches, an operator has
            // copied it from another replica or a backup, and the entry would hide those batches.
            let entry = self.manifest.entry(files.base_offset);
            if entry.is_some_and(|entry| entry.is_final() && entry.size < files.size)
                && read_end(&files.open(home, next_base)).is_ok()
            {
                self.manifest
                    .insert(SegmentEntry::beginning_at(files.base_offset));
            }

            let entry = self.manifest.entry(files.base_offset);
            let is_listed = entry
                .is_some_and(|entry| entry.is_final() || entry.accounted_end(files.size).is_some());
            let mut holes = self.manifest.damage.of_kind(DamageKind::Missing);
            let has_hole = holes.any(|hole| hole.overlaps(&(files.base_offset..next_base)));
            if is_listed || next_base > verify_from || next_base <= legal_below && !has_hole {
                continue;
            }

            files.end = match read_end(&files.open(home, next_base)) {
                Ok(end_offset) => BatchesEnd::At(end_offset),
                // A hole's extent must be known now, so the error has that segment salvaged.
                Err(error) if has_hole || !error.may_be_of_a_cut() => return Err(error),
                Err(error) => BatchesEnd::Unreadable(error.to_string()),
            };
        }
        Ok(())
    }
}

impl SegmentFiles {
    /// Returns the segment, which is assumed to end at `next_offset`.
    pub(super) fn open(&self, home: &Arc<PartitionDir>, next_offset: i64) -> Segment {
        let size = self.size;
        let end = SegmentEnd { next_offset, size };
        Segment::existing(home, self.base_offset, end, /* largest */ None)
    }
}

/// Drops all that the manifest demands of the files. The gaps after unchanged segments stay legal.
fn keep_unchanged_entries(manifest: &mut Manifest, segments: &[SegmentFiles]) {
    let unchanged = segments.iter().filter_map(|files| {
        let entry = manifest.entry(files.base_offset)?;
        (entry.size == files.size)
            .then(|| SegmentEntry::provisional(entry.offsets.clone(), entry.size))
    });
    manifest.segments = unchanged.collect();
    manifest.first_segment = None;
}

fn import(manifest: &mut Manifest, markers: MarkerFiles, last_writer: LastWriter) {
    let was_exported = std::mem::take(&mut manifest.is_exported);
    if last_writer == LastWriter::Release030 {
        manifest.first_segment = markers.first_segment;
        for entry in markers.segments {
            manifest.insert(entry);
        }
        // That release removes the exported file when it has repaired everything.
        if was_exported {
            manifest.damage = DamageList::default();
        }
    }

    manifest.purged_offset = manifest.purged_offset.max(markers.purged_offset);
    if let Some(damage) = markers.damage {
        manifest.set_damage(damage);
    }
}

fn read_end(segment: &Segment) -> Result<i64, StorageError> {
    match segment.find_next_offset() {
        // The index may be at fault.
        Err(error) if error.may_be_of_a_cut() => {
            let mut end_offset = segment.base_offset();
            segment.for_each_header(0, |batch| {
                end_offset = end_offset.max(batch.next_offset());
                Ok(ControlFlow::Continue(()))
            })?;
            Ok(end_offset)
        }
        found => found,
    }
}
