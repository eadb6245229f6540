//! The files of a partition's folder, after the deletions and replacements that a stop has interrupted.

use std::collections::{BTreeMap, BTreeSet};

use klamm_layout::names::{
    CLEANED_SUFFIX, DELETED_SUFFIX, FileKind, SWAP_SUFFIX, file_name, parse_file_name,
};

use super::survey::{BatchesEnd, SegmentFiles};
use crate::error::StorageError;
use crate::files::PartitionDir;
use crate::log::{RecoveryReport, snapshot_copy};

/// The files of a partition's folder that are in use.
#[derive(Debug, Default)]
pub(super) struct Listing {
    pub(super) segments: Vec<SegmentFiles>,
    pub(super) snapshots: BTreeSet<i64>,
    /// The offsets of the second copies of producer snapshots. A tiered log keeps one for its first local segment.
    pub(super) snapshot_copies: BTreeSet<i64>,
    /// The names that begin with a dot, as those of private files do.
    pub(super) hidden_files: Vec<String>,
}

impl Listing {
    /// Lists the folder; finishes deletions and replacements of segments that a stop interrupted, and removes the
    /// indexes that have no log file.
    pub(super) fn tidy_and_read(
        home: &PartitionDir,
        report: &mut RecoveryReport,
    ) -> Result<Self, StorageError> {
        let mut names = list(home)?;
        if names
            .iter()
            .any(|name| name.ends_with(SWAP_SUFFIX) || name.ends_with(CLEANED_SUFFIX))
        {
            finish_swaps(home, &names, report)?;
            names = list(home)?;
        }

        let mut listing = Self {
            snapshot_copies: names
                .iter()
                .filter_map(|name| snapshot_copy::parse(name))
                .collect(),
            ..Self::default()
        };
        let mut logs = BTreeMap::new();
        let mut indexes = BTreeSet::new();
        for name in &names {
            // Only the files of segments and producer snapshots have such names.
            let Some((offset, kind, suffix)) = parse_file_name(name) else {
                continue;
            };
            if suffix.ends_with(DELETED_SUFFIX) {
                home.remove_file(name)?;
                continue;
            }
            match kind {
                FileKind::Log => {
                    let path = home.join(name);
                    let size = home.on("look at", &path, |disk| disk.metadata(&path))?.size;
                    logs.insert(offset, size);
                }
                FileKind::Snapshot => {
                    listing.snapshots.insert(offset);
                }
                kind => {
                    indexes.insert((offset, kind));
                }
            }
        }

        for (offset, kind) in &indexes {
            if !logs.contains_key(offset) {
                report.repairs.push(format!(
                    "{} has no log file and is removed",
                    file_name(*offset, *kind)
                ));
                home.remove_file(&file_name(*offset, *kind))?;
            }
        }

        for (base_offset, size) in logs {
            listing.segments.push(SegmentFiles {
                base_offset,
                size,
                has_offset_index: indexes.contains(&(base_offset, FileKind::OffsetIndex)),
                has_transaction_index: indexes.contains(&(base_offset, FileKind::TransactionIndex)),
                end: BatchesEnd::NotRead,
            });
        }
        names.retain(|name| name.starts_with('.'));
        listing.hidden_files = names;
        Ok(listing)
    }
}

fn list(home: &PartitionDir) -> Result<Vec<String>, StorageError> {
    let path = home.path();
    let entries = home.on("list", &path, |disk| disk.list(&path))?;
    Ok(entries
        .into_iter()
        .filter(|entry| !entry.is_dir)
        .map(|entry| entry.name)
        .collect())
}

/// Completes or undoes an interrupted compaction. Unfinished segments (`.cleaned`) are removed.
/// Finished ones (`.swap`) replace the segments that they were made from.
fn finish_swaps(
    home: &PartitionDir,
    names: &[String],
    report: &mut RecoveryReport,
) -> Result<(), StorageError> {
    let parsed: Vec<_> = names
        .iter()
        .filter_map(|name| Some((name, parse_file_name(name)?)))
        .collect();
    let cleaned = parsed
        .iter()
        .filter(|(_, (_, _, suffix))| *suffix == CLEANED_SUFFIX);
    // Swap files at or above an unfinished segment belong to a replacement that was not complete.
    let unfinished_from = cleaned
        .clone()
        .map(|(_, (offset, _, _))| *offset)
        .min()
        .unwrap_or(i64::MAX);

    // The finished log files replace the segments from their lowest base offset up to their highest end offset.
    let mut replaced: Option<(i64, i64)> = None;
    for (name, (offset, kind, suffix)) in &parsed {
        if *suffix == SWAP_SUFFIX && *offset >= unfinished_from {
            home.remove_file(name)?;
        } else if *suffix == SWAP_SUFFIX && *kind == FileKind::Log {
            let next = next_offset_of(home, name, *offset)?;
            let (from, to) = replaced.unwrap_or((*offset, next));
            replaced = Some((from.min(*offset), to.max(next)));
        }
    }

    // These go last, since they tell the next start that the swap files are unfinished.
    for (name, _) in cleaned {
        home.remove_file(name)?;
    }

    let Some((from, to)) = replaced else {
        return finish_renames(home, &parsed, unfinished_from, report);
    };
    report.repairs.push(format!(
        "completed an interrupted compaction of offsets {from} to {to}"
    ));

    // The old segments are removed before the new ones are renamed. After a crash in between, the
    // swap files are still there, and the next start finishes the job.
    for (name, (offset, kind, suffix)) in &parsed {
        // The first producer snapshot describes earlier batches, which may be only in tiered storage by now.
        let stays = *offset == from && *kind == FileKind::Snapshot;
        if suffix.is_empty() && (from..to).contains(offset) && !stays {
            home.remove_file(name)?;
        }
    }

    for (name, (offset, kind, suffix)) in &parsed {
        if *suffix == SWAP_SUFFIX && *offset < unfinished_from {
            let old = home.join(name);
            let new = home.join(&file_name(*offset, *kind));
            home.on("rename", &old, |disk| disk.rename(&old, &new))?;
        }
    }
    // The next flush syncs the folder.
    home.name_changed();
    Ok(())
}

/// Completes a swap whose log file was renamed before the stop. Its indexes follow it, and those
/// without a log file are removed.
fn finish_renames(
    home: &PartitionDir,
    parsed: &[(&String, (i64, FileKind, &str))],
    unfinished_from: i64,
    report: &mut RecoveryReport,
) -> Result<(), StorageError> {
    let is_finished_swap =
        |offset: i64, suffix: &str| suffix == SWAP_SUFFIX && offset < unfinished_from;
    for (name, (offset, kind, _)) in parsed
        .iter()
        .filter(|(_, (offset, _, suffix))| is_finished_swap(*offset, suffix))
    {
        let in_use = file_name(*offset, *kind);
        // A file without a suffix is in use.
        let has_log = parsed
            .iter()
            .any(|(_, file)| *file == (*offset, FileKind::Log, ""));
        // Compaction makes no snapshots.
        if has_log && *kind != FileKind::Snapshot {
            report.repairs.push(format!(
                "{name} is renamed to match its log file; its new name is {in_use}"
            ));
            let old = home.join(name);
            let new = home.join(&in_use);
            home.on("rename", &old, |disk| disk.rename(&old, &new))?;
        } else {
            report
                .repairs
                .push(format!("{name} belongs to no log file and is removed"));
            home.remove_file(name)?;
        }
    }
    // The next flush syncs the folder.
    home.name_changed();
    Ok(())
}

fn next_offset_of(home: &PartitionDir, name: &str, base_offset: i64) -> Result<i64, StorageError> {
    let path = home.join(name);
    let file = home.on("open", &path, |disk| {
        disk.open(&path, crate::disk::Access::Read)
    })?;
    let size = file
        .size()
        .map_err(|e| StorageError::new("look at", &path, e))?;

    let mut headers = crate::scan::Headers::new(&*file, 0, size);
    let mut next_offset = base_offset;
    loop {
        match headers.next_batch() {
            Ok(Some(batch)) => next_offset = batch.next_offset(),
            Ok(None) => return Ok(next_offset),
            Err(e) => return Err(StorageError::damaged("read", &path, e)),
        }
    }
}
