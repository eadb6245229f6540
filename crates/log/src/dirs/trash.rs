//! The trash: the folders of a log directory that are no replica any more.
//!
//! | Folder | Holds | Goes |
//! |---|---|---|
//! | `-delete` | a replica that committed metadata has deleted or moved, or a second copy that adds nothing | when it expires, and earlier from a disk that fills |
//! | `-stray` | anything else, which may be the last copy of some records | when a person removes it |
//!
//! The name of a `-delete` folder says when it expires, so that holds across a restart without a write. A folder that
//! cannot be removed is no evidence against its disk: it may hold anybody's files.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_layout::names::{FolderKind, KEPT_SUFFIX, TopicPartition, parse_folder_name};
use klamm_protocol::Uuid;
use parking_lot::Mutex;
use thiserror::Error;

use super::deleted_topics::KeptTopic;
use super::expiry::Expiry;
use super::{LogDirectory, LogDirs};
use crate::bounds::{REASON_BYTES_MAX, REMOVAL_RETRY_MS};
use crate::checkpoint::{PARTITION_METADATA_FILE, PartitionMetadata};
use crate::disk::{self, Disk};
use crate::error::StorageError;
use crate::files::trash::REASON_FILE;
use crate::log::Log;

/// The part of the trash that expires. Strays are only on the disk.
#[derive(Debug, Default)]
pub(super) struct Trash {
    /// It is never held while the disk works.
    pub(super) contents: Mutex<TrashContents>,
    /// Held while the log of a deleted topic is opened again. It is taken before `contents`.
    pub(super) reopening: Mutex<()>,
}

#[derive(Debug, Default)]
pub(super) struct TrashContents {
    pub(super) folders: BTreeMap<FolderKey, Expiring>,
    pub(super) topics: BTreeMap<Uuid, KeptTopic>,
    /// The topics that are being undeleted, each with the time until which nothing of it goes.
    pub(super) holds: BTreeMap<Uuid, i64>,
}

/// The key of a folder. The replicas of one deleted topic are neighbours.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FolderKey {
    /// Zero unless an undelete can bring the folder back.
    pub(super) topic_id: Uuid,
    pub(super) index: i32,
    pub(super) path: PathBuf,
}

/// A `-delete` folder.
#[derive(Clone, Debug)]
pub(super) struct Expiring {
    pub(super) directory: Arc<LogDirectory>,
    pub(super) expiry: Expiry,
    /// The log that this process has open in it. It may still be read, or finish a flush.
    pub(super) log: Option<Arc<Log>>,
    /// The error of the last attempt to remove it.
    pub(super) error: Option<StorageError>,
    /// The metadata has its topic again, but it could not come back yet. Only a person may remove it.
    pub(super) is_wanted: bool,
}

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
    /// Where it is.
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
    /// `None` if it stays until a person removes it.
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

/// Why something was not removed from the trash.
#[derive(Clone, Debug, Error)]
pub enum TrashError {
    /// The path is not that of a folder in the trash.
    #[error("{} is not in the trash of an online log directory", .0.display())]
    NotInTrash(PathBuf),
    /// An undelete has asked for the topic.
    #[error("the topic with the id {0} is being undeleted; try again in a few minutes")]
    Held(Uuid),
    /// The disk refused.
    #[error(transparent)]
    Storage(#[from] StorageError),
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

impl FolderKey {
    pub(super) fn new(topic_id: Option<Uuid>, expiry: Expiry, index: i32, path: PathBuf) -> Self {
        let topic_id = topic_id.filter(|_| expiry.is_of_deleted_topic);
        Self {
            topic_id: topic_id.unwrap_or(Uuid::ZERO),
            index,
            path,
        }
    }
}

impl Expiring {
    pub(super) fn new(
        directory: &Arc<LogDirectory>,
        expiry: Expiry,
        log: Option<Arc<Log>>,
    ) -> Self {
        Self {
            directory: Arc::clone(directory),
            expiry,
            log,
            error: None,
            is_wanted: false,
        }
    }
}

impl TrashContents {
    pub(super) fn is_held(&self, topic_id: Uuid, now_ms: i64) -> bool {
        self.holds
            .get(&topic_id)
            .is_some_and(|until_ms| now_ms < *until_ms)
    }

    /// Returns the replicas of a deleted topic, from the partition `index` on.
    pub(super) fn replicas_from(
        &self,
        topic_id: Uuid,
        index: i32,
    ) -> impl Iterator<Item = (&FolderKey, &Expiring)> {
        let first = FolderKey {
            topic_id,
            index,
            path: PathBuf::new(),
        };
        self.folders
            .range(first..)
            .take_while(move |(key, _)| key.topic_id == topic_id && !topic_id.is_zero())
    }

    /// Returns the folders that may go now if `is_meant`, the first to expire first.
    fn removable(&self, now_ms: i64, is_meant: impl Fn(&Expiring) -> bool) -> Vec<FolderKey> {
        let mut found: Vec<_> = self
            .folders
            .iter()
            .filter(|(key, folder)| {
                is_meant(folder)
                    && !folder.is_wanted
                    && folder.directory.is_online()
                    && !self.is_held(key.topic_id, now_ms)
            })
            .collect();
        found.sort_by_key(|(_, folder)| folder.expiry.expires_ms);
        found.into_iter().map(|(key, _)| key.clone()).collect()
    }
}

impl LogDirs {
    /// Takes note of a `-delete` folder that the start has found.
    pub(super) fn find_in_trash(&self, directory: &Arc<LogDirectory>, name: &str, index: i32) {
        let path = directory.path().join(name);
        let expiry = Expiry::of_folder(name);
        let topic_id = if expiry.is_of_deleted_topic {
            self.topic_id_in(&path)
        } else {
            None
        };

        let key = FolderKey::new(topic_id, expiry, index, path);
        let folder = Expiring::new(directory, expiry, None);
        self.trash.contents.lock().folders.insert(key, folder);
    }

    /// Removes the folders, deleted topics and segments that have expired. Takes as long as the file system needs.
    ///
    /// # Errors
    /// Only for segments. A folder that cannot be removed is logged once, listed, and tried again.
    pub fn remove_deleted(&self, now_ms: i64) -> Result<(), StorageError> {
        let is_due = |folder: &Expiring| folder.expiry.expires_ms <= now_ms;
        let due = self.trash.contents.lock().removable(now_ms, is_due);
        for key in due {
            let _ = self.remove_expiring(&key, now_ms);
        }
        self.expire_deleted_topics(now_ms);

        self.online().try_for_each(|directory| {
            self.on(directory, self.remove_deleted_files(directory, now_ms))
        })
    }

    /// Removes folders before they expire, until the directory has the room that `bytes_wanted` returns for the size
    /// of its volume. Returns their number.
    pub fn free_room(
        &self,
        directory: &Arc<LogDirectory>,
        bytes_wanted: impl Fn(u64) -> u64,
        now_ms: i64,
    ) -> usize {
        let lacks_room = || {
            let space = self.disk.space(directory.path());
            space.is_ok_and(|space| space.usable_bytes < bytes_wanted(space.total_bytes))
        };
        if self.trash.contents.lock().folders.is_empty() || !lacks_room() {
            return 0;
        }

        let is_here =
            |folder: &Expiring| Arc::ptr_eq(&folder.directory, directory) && folder.error.is_none();
        let keys = self.trash.contents.lock().removable(now_ms, is_here);

        let mut removed = 0;
        for key in &keys {
            if !lacks_room() {
                break;
            }
            if self.remove_expiring(key, now_ms).is_ok() {
                removed += 1;
            }
        }
        removed
    }

    /// Removes a folder of the trash for good, whatever its kind.
    pub fn remove_from_trash(&self, path: &Path, now_ms: i64) -> Result<(), TrashError> {
        let key = {
            let contents = self.trash.contents.lock();
            let mut keys = contents.folders.keys();
            keys.find(|key| key.path == path).cloned()
        };
        if let Some(key) = key {
            return self.remove_expiring(&key, now_ms);
        }

        let is_in_directory = self
            .online()
            .any(|directory| path.parent() == Some(directory.path()));
        let name = path.file_name().and_then(|name| name.to_str());
        let is_stray = matches!(
            name.and_then(parse_folder_name),
            Some((_, FolderKind::Stray))
        );
        if !is_in_directory || !is_stray || self.disk.metadata(path).is_err() {
            return Err(TrashError::NotInTrash(path.to_owned()));
        }
        Ok(remove_folder(&*self.disk, path)?)
    }

    /// Removes a `-delete` folder, unless another thread has taken it.
    pub(super) fn remove_expiring(&self, key: &FolderKey, now_ms: i64) -> Result<(), TrashError> {
        let taken = {
            let mut contents = self.trash.contents.lock();
            if contents.is_held(key.topic_id, now_ms) {
                return Err(TrashError::Held(key.topic_id));
            }
            contents.folders.remove(key)
        };
        let Some(mut folder) = taken else {
            return Ok(());
        };

        // This waits until nothing writes to the folder, and closes the log's files.
        if let Some(log) = folder.log.take() {
            log.release();
        }
        let Err(error) = remove_folder(&*self.disk, &key.path) else {
            return Ok(());
        };

        // The folder goes back into the list for another attempt. Only its first failure is logged.
        if folder.error.replace(error.clone()).is_none() {
            tracing::warn!("{error}; it is tried again each minute, and `klamm trash list` has it");
        }
        folder.expiry.expires_ms = now_ms.saturating_add(REMOVAL_RETRY_MS);
        // A part of it is gone, so it is no replica any more.
        let key = FolderKey {
            topic_id: Uuid::ZERO,
            ..key.clone()
        };
        self.trash.contents.lock().folders.insert(key, folder);
        Err(error.into())
    }

    /// Looks at the logs only while one of them has deleted segments.
    fn remove_deleted_files(
        &self,
        directory: &Arc<LogDirectory>,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let volume = self.volume(directory);
        let mut logs = Vec::new();
        if volume.take_deleted_files() {
            self.visit_replicas(directory, |_, replica| logs.push(Arc::clone(&replica.log)));
        }

        for log in logs {
            let next_due_ms = log.remove_deleted_files(now_ms);
            if !matches!(next_due_ms, Ok(None)) {
                volume.note_deleted_files();
            }
            next_due_ms?;
        }
        Ok(())
    }

    /// Lists at most `count_max` folders. It reads the size of each of their files.
    pub fn list_trash(
        &self,
        includes_expiring: bool,
        count_max: usize,
    ) -> Result<TrashListing, StorageError> {
        let mut found: Vec<(PathBuf, Option<Expiring>)> = Vec::new();
        for directory in self.online() {
            for name in self.on(directory, directory.folders(&*self.disk))? {
                if matches!(parse_folder_name(&name), Some((_, FolderKind::Stray))) {
                    found.push((directory.path().join(name), None));
                }
            }
        }

        for (key, folder) in &self.trash.contents.lock().folders {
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
    fn describe_trashed(&self, path: PathBuf, expiring: Option<Expiring>) -> Option<TrashedFolder> {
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
            topic_id: self.topic_id_in(&path),
            kind: TrashKind::Stray,
            reason: String::new(),
            size_bytes,
            since_ms: modified_ms,
            expires_ms: None,
            path,
        };

        match expiring {
            Some(Expiring {
                error: Some(error), ..
            }) => {
                folder.kind = TrashKind::Stuck;
                folder.reason = error.to_string();
            }
            Some(Expiring {
                expiry, is_wanted, ..
            }) => {
                folder.kind = if expiry.is_of_deleted_topic {
                    TrashKind::Deleted
                } else {
                    TrashKind::Moved
                };
                folder.since_ms = expiry.since_ms;
                folder.expires_ms = (!is_wanted).then_some(expiry.expires_ms);
            }
            None => {
                let reason_file = folder.path.join(REASON_FILE);
                let reason = disk::read_file(&*self.disk, &reason_file, REASON_BYTES_MAX);
                folder.reason = String::from_utf8_lossy(&reason.unwrap_or_default()).into_owned();
                // Only the segments that a truncation or a repair has set aside have this suffix.
                if entries.iter().any(|file| file.name.ends_with(KEPT_SUFFIX)) {
                    folder.kind = TrashKind::Cut;
                }
            }
        }
        Some(folder)
    }

    pub(super) fn topic_id_in(&self, folder: &Path) -> Option<Uuid> {
        let metadata = PartitionMetadata::read(&*self.disk, folder).ok()??;
        Some(metadata.topic_id).filter(|id| !id.is_zero())
    }
}

/// Removes a partition's folder. The topic's id goes first, so that a part of the folder cannot pass for a replica.
pub(super) fn remove_folder(disk: &dyn Disk, path: &Path) -> Result<(), StorageError> {
    let _ = disk.remove(&path.join(PARTITION_METADATA_FILE));
    match disk::remove_tree(disk, path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && disk.metadata(path).is_err() => {
            Ok(())
        }
        removed => removed.map_err(|error| StorageError::new("remove", path, error)),
    }
}
