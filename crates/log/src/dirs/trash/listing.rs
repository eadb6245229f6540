//! Describes the trash to an operator.

use std::path::PathBuf;

use klamm_layout::names::{FolderKind, KEPT_SUFFIX, TopicPartition, parse_folder_name};
use klamm_protocol::Uuid;

use super::{ExpiringFolder, Trash};
use crate::bounds::REASON_BYTES_MAX;
use crate::disk;
use crate::error::StorageError;
use crate::files::trash::{CutDescription, REASON_FILE};

/// Why a folder is in the trash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrashKind {
    /// Its topic was deleted.
    Deleted,
    /// Its records are in another place.
    Moved,
    /// The metadata has no place for it, and does not prove that it was deleted or moved.
    Stray,
    /// It has segments that a truncation or a repair has taken out of a log.
    Cut,
    /// It has expired, and could not be removed.
    Stuck,
}

/// A folder in the trash.
#[derive(Clone, Debug)]
pub struct TrashedFolder {
    /// The folder's path.
    pub path: PathBuf,
    /// The partition in its name, which cuts a long topic short.
    pub partition: TopicPartition,
    /// The topic's id, if the folder has it.
    pub topic_id: Option<Uuid>,
    /// Why it is there.
    pub kind: TrashKind,
    /// The cause in words. Earlier releases and Apache Kafka leave none.
    pub reason: String,
    /// The bytes of its files.
    pub size_bytes: u64,
    /// When it was put there.
    pub since_ms: i64,
    /// `None` if it does not expire.
    pub expires_ms: Option<i64>,
}

/// The folders in the trash of all online directories.
#[derive(Clone, Debug, Default)]
pub struct TrashListing {
    /// The folders, those that stay first.
    pub folders: Vec<TrashedFolder>,
    /// The number of folders beyond the listing's bound.
    pub omitted: usize,
}

impl TrashKind {
    /// Returns the word that listings show.
    pub fn name(self) -> &'static str {
        match self {
            Self::Deleted => "deleted",
            Self::Moved => "moved",
            Self::Stray => "stray",
            Self::Cut => "cut",
            Self::Stuck => "stuck",
        }
    }
}

impl Trash {
    /// Lists at most `count_max` folders. It reads the size of each of their files.
    pub fn list_trash(
        &self,
        includes_expiring: bool,
        count_max: usize,
    ) -> Result<TrashListing, StorageError> {
        let mut found: Vec<(PathBuf, Option<ExpiringFolder>)> = Vec::new();
        for directory in self.directories.online() {
            for name in self
                .directories
                .on(directory, directory.folders(&*self.disk))?
            {
                if matches!(parse_folder_name(&name), Some((_, FolderKind::Stray))) {
                    found.push((directory.path().join(name), None));
                }
            }
        }

        for (key, folder) in &self.contents.lock().folders {
            if folder.directory.is_online() && (includes_expiring || folder.error.is_some()) {
                found.push((key.path.clone(), Some(folder.clone())));
            }
        }

        let omitted = found.len().saturating_sub(count_max);
        let folders = found
            .into_iter()
            .take(count_max)
            .filter_map(|(path, expiring)| self.describe_trashed(path, expiring))
            .collect();
        Ok(TrashListing { folders, omitted })
    }

    /// Describes a `-delete` folder, or a `-stray` folder if `expiring` is `None`. Returns `None` if the folder has
    /// gone meanwhile.
    fn describe_trashed(
        &self,
        path: PathBuf,
        expiring: Option<ExpiringFolder>,
    ) -> Option<TrashedFolder> {
        let (partition, _) = parse_folder_name(path.file_name()?.to_str()?)?;
        let modified_ms = self.disk.metadata(&path).ok()?.modified_ms;
        let entries = self.disk.list(&path).unwrap_or_default();
        let size_bytes = entries
            .iter()
            .filter(|entry| !entry.is_dir)
            .filter_map(|entry| self.disk.metadata(&path.join(&entry.name)).ok())
            .map(|file| file.size)
            .sum();

        let mut folder = TrashedFolder {
            partition,
            topic_id: self.directories.topic_id_in(&path),
            kind: TrashKind::Stray,
            reason: String::new(),
            size_bytes,
            since_ms: modified_ms,
            expires_ms: None,
            path,
        };

        match expiring {
            Some(ExpiringFolder {
                error: Some(error), ..
            }) => {
                folder.kind = TrashKind::Stuck;
                folder.reason = error.to_string();
            }
            Some(ExpiringFolder {
                expiry,
                correction,
                is_wanted,
                ..
            }) => {
                folder.kind = if expiry.is_of_deleted_topic {
                    TrashKind::Deleted
                } else {
                    TrashKind::Moved
                };
                folder.since_ms = correction.apply(expiry.since_ms);
                folder.expires_ms = (!is_wanted).then_some(correction.apply(expiry.expires_ms));
            }
            None => {
                let reason_file = folder.path.join(REASON_FILE);
                let reason = disk::read_file(&*self.disk, &reason_file, REASON_BYTES_MAX);
                folder.reason = String::from_utf8_lossy(&reason.unwrap_or_default()).into_owned();
                // Only the segments that a truncation or a repair has set aside have this suffix.
                if entries.iter().any(|file| file.name.ends_with(KEPT_SUFFIX)) {
                    folder.kind = TrashKind::Cut;
                }
                if let Ok(Some(description)) = CutDescription::read(&*self.disk, &folder.path) {
                    folder.partition = description.partition;
                    folder.topic_id = Some(description.topic_id).filter(|id| !id.is_zero());
                }
            }
        }
        Some(folder)
    }
}
