//! Recovery's decisions, as pure functions: which offsets are damaged, and what each segment needs.

use std::ops::Range;

use klamm_layout::names::{FileKind, file_name};

use super::survey::{BatchesEnd, LogSurvey, SegmentFiles};
use crate::log::manifest::{Manifest, SegmentEntry};
use crate::log::{DamageKind, DamagedRange, LastWriter};

/// How a log is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RecoveryPlan {
    /// The manifest, with the damage that the survey shows.
    pub(super) manifest: Manifest,
    /// The base offset of an empty segment to create, which keeps the log start before a first hole.
    pub(super) placeholder: Option<i64>,
    /// One for each segment, including the placeholder.
    pub(super) segments: Vec<SegmentPlan>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SegmentPlan {
    pub(super) files: SegmentFiles,
    /// The start of the next segment, or of the hole before it.
    pub(super) end_offset: i64,
    pub(super) action: Action,
    /// Whether the manifest should vouch for the transaction index and does not.
    pub(super) lacks_seal: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// The files are used as they are.
    Trust,
    /// The offset and time indexes are rebuilt from the batch headers.
    Reindex,
    /// The batches are checked and replayed, and a torn end is truncated.
    Verify,
}

/// A segment after the plan was applied.
#[derive(Clone, Debug)]
pub(super) struct SegmentExtent {
    pub(super) offsets: Range<i64>,
    pub(super) size: u64,
}

/// Returns the plan for a survey.
pub(super) fn plan(survey: &LogSurvey) -> RecoveryPlan {
    let mut manifest = survey.manifest.clone();
    forget_deleted_segments(survey, &mut manifest);
    note_lost_segments(survey, &mut manifest);
    note_lost_start(survey, &mut manifest);
    for (files, next) in survey.segments.iter().zip(survey.segments.iter().skip(1)) {
        judge_closed_segment(survey, &mut manifest, files, next.base_offset);
    }

    let placeholder = survey
        .segments
        .first()
        .and_then(|first| hole_before(&manifest, first.base_offset));
    let placeholder_files = placeholder.map(|base_offset| SegmentFiles {
        base_offset,
        size: 0,
        has_offset_index: false,
        has_transaction_index: false,
        end: BatchesEnd::NotRead,
    });
    let all: Vec<&SegmentFiles> = placeholder_files.iter().chain(&survey.segments).collect();

    RecoveryPlan {
        segments: plan_segments(survey, &manifest, &all),
        manifest,
        placeholder,
    }
}

/// Returns the manifest of the recovered log. Only the verification shows where unflushed segments
/// end, so their gaps and the log end are judged here.
pub(super) fn conclude(
    survey: &LogSurvey,
    plan: RecoveryPlan,
    recovered: &[SegmentExtent],
    end_damage: Option<&str>,
) -> Manifest {
    let mut manifest = plan.manifest;
    let mut planned = plan.segments.iter();
    if let Some(first) = planned.position(|segment| segment.action == Action::Verify) {
        for pair in recovered.windows(2).skip(first) {
            let SegmentExtent { offsets, size } = &pair[0];
            let entry = manifest.entry(offsets.start);
            let accounted_end = entry.and_then(|entry| entry.accounted_end(*size));
            let end_offset = offsets.end.max(accounted_end.unwrap_or(0));
            judge_gap(survey, &mut manifest, end_offset..pair[1].offsets.start);
        }
        // The producer state was built without the records of these holes.
        manifest
            .damage
            .require_replay_from(plan.segments[first].files.base_offset);
    }

    // A hole that ends at no segment was truncated, or stored for a rewrite that a crash prevented.
    let end_offset = recovered.last().map_or(0, |last| last.offsets.end);
    let mut damage = std::mem::take(&mut manifest.damage);
    damage.retain(|range| match range.kind {
        DamageKind::Unverified => range.offsets.start < end_offset,
        DamageKind::Missing => position(recovered, range.offsets.end).is_some(),
        DamageKind::Short | DamageKind::Lost => true,
    });

    let committed = end_offset..survey.opening.high_watermark;
    // A truncation may have left the log end within a legal gap.
    let accounted_end = recovered
        .last()
        .and_then(|last| manifest.entry(last.offsets.start)?.accounted_end(last.size));
    let is_short = end_offset.max(accounted_end.unwrap_or(0)) < committed.end;
    if is_short && !survey.opening.is_contiguous {
        let cause = end_damage.unwrap_or("the log ended below its high watermark");
        damage.add(DamagedRange::new(DamageKind::Short, committed, cause));
    }

    manifest.set_damage(damage);
    update_entries(survey, &mut manifest, recovered);
    manifest
}

/// Retention only renames the manifest, so its content may still describe deleted segments.
fn forget_deleted_segments(survey: &LogSurvey, manifest: &mut Manifest) {
    manifest.remove_deleted_entries();

    // After another broker, only the first file shows how far retention has come.
    let first_file = survey.segments.first().map(|first| first.base_offset);
    let deleted_below = manifest.first_segment.into_iter().chain(first_file).min();
    manifest.damage.retain(|range| {
        range.kind != DamageKind::Missing || Some(range.offsets.end) > deleted_below
    });
}

/// A listed segment without a file is lost, unless it lies below the log start or had no records.
/// Files that were copied from another replica may have its records under other names.
fn note_lost_segments(survey: &LogSurvey, manifest: &mut Manifest) {
    for entry in &manifest.segments {
        let start = entry.base_offset();
        let is_deleted = entry.end_offset() <= survey.opening.log_start_offset;
        let is_empty = entry.is_final() && entry.size == 0;
        if is_deleted || is_empty {
            continue;
        }

        let index = survey
            .segments
            .partition_point(|files| files.base_offset < start);
        let (kind, end) = match survey.segments.get(index) {
            Some(files) if files.base_offset == start => continue,
            Some(next) => (DamageKind::Missing, next.base_offset),
            None => (DamageKind::Short, entry.end_offset()),
        };
        let previous = survey.segments[..index].last();
        let covered_to = match previous.map(|files| &files.end) {
            Some(BatchesEnd::At(end_offset)) => start.max(*end_offset),
            _ => start,
        };
        if covered_to < end {
            let offsets = covered_to..end;
            let segment = lost_segment(kind, start..end);
            manifest.damage.add(DamagedRange { offsets, ..segment });
        }
    }
}

fn note_lost_start(survey: &LogSurvey, manifest: &mut Manifest) {
    let Some(first) = survey.segments.first() else {
        return;
    };
    widen_hole(manifest, &(0..first.base_offset));

    if let Some(start) = manifest.first_segment
        && start.max(survey.opening.log_start_offset) < first.base_offset
        && !survey.opening.is_contiguous
    {
        manifest
            .damage
            .add(lost_segment(DamageKind::Missing, start..first.base_offset));
    }
}

fn lost_segment(kind: DamageKind, offsets: Range<i64>) -> DamagedRange {
    let cause = format!("{} is gone", file_name(offsets.start, FileKind::Log));
    DamagedRange::new(kind, offsets, cause)
}

fn judge_closed_segment(
    survey: &LogSurvey,
    manifest: &mut Manifest,
    files: &SegmentFiles,
    next_base: i64,
) {
    let entry = manifest.entry(files.base_offset);
    if let Some(end_offset) = entry.and_then(|entry| entry.accounted_end(files.size)) {
        return judge_gap(survey, manifest, end_offset..next_base);
    }

    let cause = match (entry, &files.end) {
        (Some(entry), _) if entry.is_final() => {
            let name = file_name(files.base_offset, FileKind::Log);
            format!("{name} has only {} of its {} bytes", files.size, entry.size)
        }
        (_, BatchesEnd::Unreadable(cause)) => cause.clone(),
        (_, BatchesEnd::At(end_offset)) => {
            return judge_gap(survey, manifest, *end_offset..next_base);
        }
        (_, BatchesEnd::NotRead) => return,
    };
    let offsets = files.base_offset..next_base;
    manifest
        .damage
        .add(DamagedRange::new(DamageKind::Unverified, offsets, cause));
}

/// The one rule for offsets between two segments that no entry accounts for. Unless the log start,
/// the log's own compaction or a known loss explains them, they are a hole.
fn judge_gap(survey: &LogSurvey, manifest: &mut Manifest, gap: Range<i64>) {
    let opening = &survey.opening;
    widen_hole(manifest, &gap);

    let mut start = gap.start.max(opening.compacted_to);
    for loss in manifest.damage.of_kind(DamageKind::Lost) {
        if loss.offsets.contains(&start.max(opening.log_start_offset)) {
            start = loss.offsets.end;
        }
    }
    if start.max(opening.log_start_offset) >= gap.end || opening.is_contiguous {
        return;
    }

    // A roll stores each legal gap first. So an unflushed one above all of those proves a loss. That
    // includes one up to the recovery point: a segment can be flushed before the roll that closes it.
    let is_unflushed = !opening.was_clean && gap.end >= opening.recovery_point;
    let is_own = matches!(
        opening.last_writer,
        LastWriter::ThisRelease | LastWriter::Unknown
    );
    let is_sparse = gap.end <= manifest.sparse_below || gap.start < opening.compacted_to;
    let follows_damage = manifest
        .damage
        .of_kind(DamageKind::Unverified)
        .any(|range| range.overlaps(&gap));

    let hole = |cause| DamagedRange::new(DamageKind::Missing, start..gap.end, cause);
    manifest.damage.add(if follows_damage {
        hole("the segment that held these records was truncated")
    } else if is_unflushed && is_own && !is_sparse {
        hole("these records were not on the disk after an unclean shutdown")
    } else {
        hole("no segment has them").unreported()
    });
}

/// Extends a hole within `gap` to its end, because the segment after the hole is gone too.
fn widen_hole(manifest: &mut Manifest, gap: &Range<i64>) {
    let damage = &mut manifest.damage;
    let hole = damage
        .of_kind(DamageKind::Missing)
        .find(|hole| gap.contains(&hole.offsets.start));
    if let Some(hole) = hole.cloned() {
        let offsets = hole.offsets.start..gap.end;
        damage.add(DamagedRange { offsets, ..hole });
    }
}

/// Returns the start of the hole that ends at `base_offset`.
fn hole_before(manifest: &Manifest, base_offset: i64) -> Option<i64> {
    let mut holes = manifest.damage.of_kind(DamageKind::Missing);
    Some(
        holes
            .find(|hole| hole.offsets.end == base_offset)?
            .offsets
            .start,
    )
}

fn plan_segments(
    survey: &LogSurvey,
    manifest: &Manifest,
    all: &[&SegmentFiles],
) -> Vec<SegmentPlan> {
    let verify_from = survey.verify_from();
    let is_flushed = |next_base: i64| verify_from.is_none_or(|offset| next_base <= offset);
    // Other brokers seal nothing, and the first startup after one must not read every log.
    let expects_seals = survey.opening.last_writer.lists_segments();
    let has_flushed_aborts = all
        .windows(2)
        .any(|pair| pair[0].has_transaction_index && is_flushed(pair[1].base_offset));

    let mut plans = Vec::with_capacity(all.len());
    for (index, files) in all.iter().enumerate() {
        let entry = manifest.entry(files.base_offset);
        let next_base = all.get(index + 1).map(|next| next.base_offset);

        let lacks_seal;
        let action = if next_base.is_some_and(is_flushed) {
            lacks_seal =
                expects_seals && has_flushed_aborts && !entry.is_some_and(SegmentEntry::is_final);
            // A roll writes the last index entries after the flush. Without the right largest
            // timestamp, retention could delete the segment at once.
            let may_be_torn = next_base == verify_from;
            if files.size > 0 && (may_be_torn || !files.has_offset_index) {
                Action::Reindex
            } else {
                Action::Trust
            }
        } else {
            let is_sealed = entry.is_some_and(|entry| entry.transactions.count > 0);
            lacks_seal = expects_seals && files.has_transaction_index && !is_sealed;
            // Only a verification builds all three indexes. It would truncate the metadata log at any damage.
            let needs_indexes = files.size > 0 && (lacks_seal || !files.has_offset_index);
            if verify_from.is_some() || needs_indexes && !survey.opening.is_contiguous {
                Action::Verify
            } else {
                Action::Trust
            }
        };

        plans.push(SegmentPlan {
            files: SegmentFiles::clone(files),
            end_offset: end_offset_of(manifest, all, index),
            action,
            lacks_seal,
        });
    }
    plans
}

/// The last segment's end is open until its batches are read.
fn end_offset_of(manifest: &Manifest, all: &[&SegmentFiles], index: usize) -> i64 {
    let Some(next) = all.get(index + 1) else {
        return i64::MAX;
    };
    // A segment that begins within a hole is from an interrupted repair, and is replaced.
    let SegmentFiles {
        base_offset, size, ..
    } = *all[index];
    match hole_before(manifest, next.base_offset) {
        Some(start) if start > base_offset => start,
        // An empty one only keeps the log start, and a repair may add segments after it.
        Some(_) if size == 0 => base_offset,
        _ => next.base_offset,
    }
}

/// Withdraws what the recovery has outdated. The damage that it showed is stored in the same write.
fn update_entries(survey: &LogSurvey, manifest: &mut Manifest, recovered: &[SegmentExtent]) {
    // After damage, a rebuilt transaction index may differ from the sealed one.
    let is_damaged = !survey.salvaged.is_empty() || manifest.damage.is_suspect();
    let sealed_below = match survey.verify_from() {
        Some(offset) if is_damaged => offset,
        _ => i64::MAX,
    };

    manifest.segments.retain_mut(|entry| {
        let Some(index) = position(recovered, entry.base_offset()) else {
            return false;
        };
        let may_grow = entry.is_final() && index + 1 == recovered.len();
        if recovered[index].size < entry.size {
            *entry = SegmentEntry::beginning_at(entry.base_offset());
        } else if may_grow || entry.offsets.end > sealed_below {
            *entry = SegmentEntry::provisional(entry.offsets.clone(), entry.size);
        }
        true
    });

    // The high watermark shows the loss of an only segment.
    if recovered.len() > 1 || manifest.first_segment.is_some() {
        manifest.first_segment = recovered.first().map(|first| first.offsets.start);
    }
}

fn position(recovered: &[SegmentExtent], base_offset: i64) -> Option<usize> {
    recovered
        .binary_search_by_key(&base_offset, |segment| segment.offsets.start)
        .ok()
}
