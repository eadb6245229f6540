//! Keeps the files of a metadata log aside, and replaces them by a snapshot and the batches behind it.
//!
//! The kept files lie in a `-stray` folder like those of partitions, which only a person removes.

use std::io;
use std::path::{Path, PathBuf};

use klamm_layout::names::{
    FileKind, FolderKind, KEPT_SUFFIX, file_name, folder_name, parse_file_name,
};
use klamm_log::REASON_FILE;
use klamm_log::disk::{self, Disk};
use klamm_metadata::snapshot::SnapshotId;

use super::Survey;
use crate::controller::metadata_log::QUORUM_STATE_FILE;
use crate::controller::{MetadataLogError, make_private, metadata_name};
use crate::limits::SNAPSHOT_BYTES_MAX;

/// Gives the snapshots, the segments and `quorum-state` of a folder second names in a new folder beside it, and
/// returns that. `None` if there are no such files. They must be replaced or removed afterwards, and not changed in place.
/// `unique` goes into the folder's name, and `reason` into a file in it.
pub(crate) fn keep_aside(
    disk: &dyn Disk,
    dir: &Path,
    unique: u128,
    reason: &str,
) -> Result<Option<PathBuf>, MetadataLogError> {
    let mut names = list(disk, dir)?;
    names.retain(|name| holds_records(name) || name == QUORUM_STATE_FILE);
    if names.is_empty() {
        return Ok(None);
    }

    let folder = dir.with_file_name(folder_name(&metadata_name(), FolderKind::Stray, unique));
    let keep = || {
        disk.create_dir(&folder)?;
        // The metadata has credentials, so other users must not read it.
        make_private(disk, &folder);
        for name in &names {
            let path = dir.join(name);
            let kept = folder.join(format!("{name}{KEPT_SUFFIX}"));
            // On a disk without hard links, `link` copies the file. That fails for an unreadable one, which is moved.
            disk.link(&path, &kept)
                .or_else(|_| disk.rename(&path, &kept))?;
        }

        disk::replace_file(
            disk,
            &folder.join(REASON_FILE),
            reason.as_bytes(),
            /* sync */ true,
        )?;
        disk.sync_dir(folder.parent().unwrap_or(&folder))
    };
    keep().map_err(|source| MetadataLogError::file(&folder, source))?;
    Ok(Some(folder))
}

/// The new contents of a metadata directory.
pub(crate) struct Contents {
    pub(crate) snapshot: Option<(SnapshotId, Vec<u8>)>,
    pub(crate) batches: Vec<u8>,
    /// The offsets of the batches.
    pub(crate) offsets: std::ops::Range<i64>,
}

impl Contents {
    /// Reads the usable part of a copy.
    pub(crate) fn of(disk: &dyn Disk, survey: &Survey) -> Result<Self, MetadataLogError> {
        let snapshot = match &survey.snapshot {
            Some((id, path)) => {
                let bytes = disk::read_file(disk, path, SNAPSHOT_BYTES_MAX);
                Some((
                    *id,
                    bytes.map_err(|source| MetadataLogError::file(path, source))?,
                ))
            }
            None => None,
        };
        Ok(Self {
            snapshot,
            batches: survey.batches.clone(),
            offsets: survey.start_offset..survey.end.offset,
        })
    }

    /// Makes these the only contents of a folder that no log has open. `quorum-state` stays.
    ///
    /// The new files are durable before an old snapshot or segment goes, so a crash in between loses none of the records.
    pub(crate) fn replace(&self, disk: &dyn Disk, dir: &Path) -> Result<(), MetadataLogError> {
        let failed = |source| MetadataLogError::file(dir, source);
        disk.create_dir(dir).map_err(failed)?;
        make_private(disk, dir);

        // An old index must not meet a new segment of its name.
        remove(disk, dir, |name| {
            !holds_records(name) && name != QUORUM_STATE_FILE
        })?;

        let mut files: Vec<(String, &[u8])> = Vec::new();
        if let Some((id, bytes)) = &self.snapshot {
            files.push((id.to_string(), bytes));
        }
        if !self.batches.is_empty() {
            files.push((file_name(self.offsets.start, FileKind::Log), &self.batches));
        }
        // The log builds the missing indexes only of closed segments.
        files.push((file_name(self.offsets.end, FileKind::Log), &[]));
        for (name, bytes) in &files {
            let path = dir.join(name);
            disk::replace_file(disk, &path, bytes, /* sync */ true)
                .map_err(|source| MetadataLogError::File { path, source })?;
        }

        remove(disk, dir, |name| {
            holds_records(name) && files.iter().all(|(new, _)| new != name)
        })?;
        disk.sync_dir(dir.parent().unwrap_or(dir)).map_err(failed)
    }
}

fn holds_records(name: &str) -> bool {
    SnapshotId::from_file_name(name).is_some()
        || matches!(parse_file_name(name), Some((_, FileKind::Log, "")))
}

fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>, MetadataLogError> {
    let entries = match disk.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        listed => listed.map_err(|source| MetadataLogError::file(dir, source))?,
    };
    let files = entries.into_iter().filter(|entry| !entry.is_dir);
    Ok(files.map(|entry| entry.name).collect())
}

fn remove(
    disk: &dyn Disk,
    dir: &Path,
    is_meant: impl Fn(&str) -> bool,
) -> Result<(), MetadataLogError> {
    for name in list(disk, dir)?.iter().filter(|name| is_meant(name)) {
        let path = dir.join(name);
        disk.remove(&path)
            .map_err(|source| MetadataLogError::File { path, source })?;
    }
    disk.sync_dir(dir)
        .map_err(|source| MetadataLogError::file(dir, source))
}
