//! The manifest's file, `.klamm-manifest-OFFSET`.
//!
//! The name holds the base offset of the first segment, so retention only renames the file. A rename
//! needs no disk space and no sync: it becomes durable before the deletions that follow it.

use std::path::Path;

use klamm_protocol::{EncodeError, Reader, Writer};

use super::{Manifest, format, legacy};
use crate::checkpoint::{read_replaceable_text, summed};
use crate::disk::{self, Access, Disk};
use crate::error::StorageError;
use crate::files::PartitionDir;
use crate::log::DamageList;

const PREFIX: &str = ".klamm-manifest";
const TEMPORARY_NAME: &str = ".klamm-manifest.tmp";

/// A manifest's file name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ManifestName {
    first_segment: Option<i64>,
}

fn parse_name(name: &str) -> Option<ManifestName> {
    let first_segment = match name.strip_prefix(PREFIX)? {
        "" => None,
        suffix => Some(suffix.strip_prefix('-')?.parse().ok()?),
    };
    let is_canonical = name == file_name(first_segment) && first_segment.unwrap_or(0) >= 0;
    is_canonical.then_some(ManifestName { first_segment })
}

fn file_name(first_segment: Option<i64>) -> String {
    match first_segment {
        Some(offset) => format!("{PREFIX}-{offset}"),
        None => PREFIX.to_owned(),
    }
}

/// Returns the damaged ranges that are stored in a partition's directory. A damaged file has none.
pub fn stored_damage(disk: &dyn Disk, dir: &Path) -> Result<DamageList, StorageError> {
    if let Some(damage) = legacy::read_damage(disk, dir)? {
        return Ok(damage);
    }

    let entries = disk
        .list(dir)
        .map_err(|error| StorageError::new("list", dir, error))?;
    let names = entries.iter().filter_map(|entry| parse_name(&entry.name));
    let Some(name) = names.max() else {
        return Ok(DamageList::default());
    };
    let text = read_text(disk, &dir.join(file_name(name.first_segment)))?;
    let manifest = text.as_deref().and_then(format::decode);
    Ok(manifest.unwrap_or_default().damage)
}

/// `None` if the file is missing or unreadable.
fn read_text(disk: &dyn Disk, path: &Path) -> Result<Option<String>, StorageError> {
    match read_replaceable_text(disk, path) {
        Err(error) if error.is_damage() => Ok(None),
        read => read,
    }
}

/// A manifest and the state of its file. A change holds in memory even if its write fails.
#[derive(Debug, Default)]
pub(in crate::log) struct ManifestFile {
    manifest: Manifest,
    is_unsaved: bool,
    /// Whether the directory has imported files, which stay until the manifest is saved.
    has_exports: bool,
}

impl ManifestFile {
    /// Reads the manifest among `names`. Also returns whether it has an intact header.
    pub(in crate::log) fn read(
        home: &PartitionDir,
        names: &[String],
        repairs: &mut Vec<String>,
    ) -> Result<(Self, bool), StorageError> {
        let mut file = Self {
            has_exports: names.iter().any(|name| legacy::is_export(name)),
            ..Self::default()
        };
        let mut found: Vec<_> = names.iter().filter_map(|name| parse_name(name)).collect();
        found.sort();
        let Some(ManifestName { first_segment }) = found.pop() else {
            return Ok((file, false));
        };
        // Copying a directory over an earlier copy leaves the earlier names behind.
        for outdated in found {
            home.remove_file(&file_name(outdated.first_segment))?;
        }

        let name = file_name(first_segment);
        let text = read_text(home.disk(), &home.join(&name))?;
        let content = text.as_deref().and_then(format::decode);
        let is_intact = content.is_some();
        // A log's first roll creates the file empty.
        if !is_intact && text.as_deref() != Some("") {
            repairs.push(format!(
                "{name} is damaged and is rebuilt from the segments"
            ));
            file.is_unsaved = true;
        }

        file.manifest = Manifest {
            first_segment,
            ..content.unwrap_or_default()
        };
        Ok((file, is_intact))
    }

    pub(in crate::log) fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Whether the directory lacks a change.
    pub(in crate::log) fn is_unsaved(&self) -> bool {
        self.is_unsaved || self.has_exports
    }

    /// Changes the manifest in memory, except for its first segment.
    pub(in crate::log) fn change(&mut self, change: impl FnOnce(&mut Manifest)) {
        let before = self.manifest.clone();
        change(&mut self.manifest);
        self.manifest.first_segment = before.first_segment;
        self.is_unsaved |= self.manifest != before;
    }

    /// Writes any changes. A list of segments is synced, because nothing else proves that a lost
    /// segment below the recovery point had records.
    pub(in crate::log) fn save(&mut self, home: &PartitionDir) -> Result<(), StorageError> {
        self.write(home, /* sync */ !self.manifest.segments.is_empty())
    }

    /// Durably writes changes that the stored manifest contradicts. On a full disk it truncates the
    /// file to the part that is still true.
    pub(in crate::log) fn save_withdrawal(
        &mut self,
        home: &PartitionDir,
    ) -> Result<(), StorageError> {
        match self.write(home, /* sync */ true) {
            Err(error) if error.is_full() || error.is_shortage() => self.truncate(home),
            // An operator has removed the directory, and the manifest with it.
            Err(error) if error.is_not_found() => Ok(()),
            written => written,
        }
    }

    /// Renames the file, or creates an empty one. Call it before segments below the offset are deleted.
    pub(in crate::log) fn set_first_segment(
        &mut self,
        home: &PartitionDir,
        first_segment: Option<i64>,
    ) -> Result<(), StorageError> {
        if first_segment == self.manifest.first_segment {
            return Ok(());
        }

        let old_name = file_name(self.manifest.first_segment);
        let new_name = file_name(first_segment);
        match home.replace_file(&old_name, &new_name) {
            Ok(()) => {}
            // Some file systems reject even a rename when they are full, and retention must proceed.
            Err(error) if error.is_not_found() || error.is_full() => {
                home.remove_file(&old_name)?;
                let created = home.disk().open(&home.join(&new_name), Access::Create);
                self.is_unsaved |= created.is_err() || self.manifest != Manifest::default();
            }
            Err(error) => return Err(error),
        }

        self.manifest.first_segment = first_segment;
        self.change(Manifest::remove_deleted_entries);
        Ok(())
    }

    /// Appends the manifest to a log's summary.
    pub(super) fn summarize(&self, out: &mut Writer) -> Result<(), EncodeError> {
        let exists = self.manifest != Manifest::default();
        out.bool(exists);
        if exists {
            out.bytes(true, file_name(self.manifest.first_segment).as_bytes())?;
            out.bytes(true, format::encode(&self.manifest).as_bytes())?;
        }
        Ok(())
    }

    pub(in crate::log) fn from_summary(summary: &mut Reader<'_>) -> Option<Self> {
        let mut file = Self::default();
        if summary.bool().ok()? {
            let name = parse_name(str::from_utf8(&summary.bytes(true).ok()?).ok()?)?;
            file.manifest = format::decode(str::from_utf8(&summary.bytes(true).ok()?).ok()?)?;
            file.manifest.first_segment = name.first_segment;
        }
        Some(file)
    }

    pub(super) fn write(&mut self, home: &PartitionDir, sync: bool) -> Result<(), StorageError> {
        if self.is_unsaved {
            self.replace(home, sync || self.manifest.is_irreplaceable())?;
            self.is_unsaved = false;
        }
        if self.has_exports {
            legacy::remove_exports(home)?;
            self.has_exports = false;
        }
        Ok(())
    }

    fn replace(&self, home: &PartitionDir, sync: bool) -> Result<(), StorageError> {
        let text = format::encode(&self.manifest);
        let temporary = home.join(TEMPORARY_NAME);
        let path = home.join(&file_name(self.manifest.first_segment));

        home.name_changed();
        home.on("write", &path, |disk| {
            disk::replace_file_via(disk, &temporary, &path, text.as_bytes(), sync)
        })
    }

    fn truncate(&self, home: &PartitionDir) -> Result<(), StorageError> {
        let path = home.join(&file_name(self.manifest.first_segment));
        let Some(text) = read_text(home.disk(), &path)? else {
            return Ok(());
        };

        // Too high a log start offset would delete the records that follow a truncation.
        let is_header_true = format::decode(&text)
            .is_some_and(|stored| stored.log_start_offset <= self.manifest.log_start_offset);
        let size = match summed::split_section(&text) {
            Some((header, _)) if is_header_true => header.len(),
            _ => 0,
        };
        home.on("truncate", &path, |disk| {
            let file = disk.open(&path, Access::Write)?;
            file.set_size(size as u64)?;
            file.sync_data()
        })?;
        // An earlier version of the file must not return after a power loss.
        home.sync_names()
    }
}
