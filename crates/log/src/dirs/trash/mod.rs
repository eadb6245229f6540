//! The trash: the folders of a log directory that are no replica any more.
//!
//! | Folder | Holds | Goes |
//! |---|---|---|
//! | `-delete` | a replica that committed metadata has deleted or moved, or a second copy that adds nothing | when it expires, and earlier from a disk that fills |
//! | `-stray` with `.klamm-cut` | bytes that a truncation or a repair has removed | when [`cuts`] no longer needs it |
//! | `-stray` | anything else, which may be the last copy of some records | when a person removes it |
//!
//! The name of a `-delete` folder says when it expires, so that holds across a restart without a write. A folder that
//! cannot be removed is no evidence against its disk: it may hold anybody's files.

mod cut_folder;
mod cuts;
mod deleted_topics;
pub(super) mod expiry;
mod intake;
mod listing;
mod undelete;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_layout::names::{FolderKind, parse_folder_name};
use klamm_protocol::Uuid;
use thiserror::Error;

use super::folders::remove_folder;
use super::{Catalog, Checkpointer, Directories, LogDirectory, Suspects};
use crate::bounds::REMOVAL_RETRY_MS;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::Log;
use crate::sync::{Mutex, rank};
use deleted_topics::KeptTopic;
use expiry::{ClockCorrection, Expiry};

pub use cuts::CutFolders;
pub use deleted_topics::DeletedTopic;
pub use listing::{TrashKind, TrashListing, TrashedFolder};
pub use undelete::HeldReplica;

/// The trash of all log directories. Strays are only on disk.
#[derive(Debug)]
pub struct Trash {
    disk: Arc<dyn Disk>,
    directories: Arc<Directories>,
    catalog: Arc<Catalog>,
    suspects: Arc<Suspects>,
    checkpointer: Arc<Checkpointer>,
    cuts: CutFolders,
    /// Never held during disk I/O.
    contents: Mutex<TrashContents, rank::TrashContents>,
    /// Held while the log of a deleted topic is reopened.
    reopening: Mutex<(), rank::Undelete>,
}

#[derive(Debug, Default)]
struct TrashContents {
    folders: BTreeMap<FolderKey, ExpiringFolder>,
    topics: BTreeMap<Uuid, KeptTopic>,
    /// The topics that are being undeleted, each with the time until which nothing of it goes.
    holds: BTreeMap<Uuid, i64>,
    /// The time of the last sweep.
    swept_ms: i64,
}

/// The key of a folder. The replicas of one deleted topic are neighbours.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct FolderKey {
    /// Zero unless an undelete can bring the folder back.
    topic_id: Uuid,
    index: i32,
    path: PathBuf,
}

/// A `-delete` folder.
#[derive(Clone, Debug)]
struct ExpiringFolder {
    directory: Arc<LogDirectory>,
    expiry: Expiry,
    correction: ClockCorrection,
    /// The log that this process has open in it. It may still be read, or finish a flush.
    log: Option<Arc<Log>>,
    /// The error of the last attempt to remove it.
    error: Option<StorageError>,
    /// The metadata has its topic again, but it could not come back yet. Only a person may remove it.
    is_wanted: bool,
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

impl FolderKey {
    fn new(topic_id: Option<Uuid>, expiry: Expiry, index: i32, path: PathBuf) -> Self {
        let topic_id = if expiry.is_of_deleted_topic {
            topic_id
        } else {
            None
        };
        Self {
            topic_id: topic_id.unwrap_or(Uuid::ZERO),
            index,
            path,
        }
    }
}

impl ExpiringFolder {
    fn new(directory: &Arc<LogDirectory>, expiry: Expiry, log: Option<Arc<Log>>) -> Self {
        Self {
            directory: Arc::clone(directory),
            expiry,
            correction: ClockCorrection::default(),
            log,
            error: None,
            is_wanted: false,
        }
    }

    fn expires_ms(&self) -> i64 {
        self.correction.apply(self.expiry.expires_ms)
    }
}

impl TrashContents {
    /// Prevents a clock that was ahead from extending any time in the trash.
    fn clamp_future_times(&mut self, now_ms: i64) {
        for folder in self.folders.values_mut() {
            folder.correction.update(folder.expiry.since_ms, now_ms);
        }
        for topic in self.topics.values_mut() {
            topic.clamp_future_times(now_ms);
        }

        let set_back_ms = self.swept_ms.saturating_sub(now_ms).max(0);
        // A hold that ends before the last sweep began after the clock was set back.
        for until_ms in self.holds.values_mut() {
            if *until_ms > self.swept_ms {
                *until_ms -= set_back_ms;
            }
        }
        self.swept_ms = now_ms;
    }

    fn is_held(&self, topic_id: Uuid, now_ms: i64) -> bool {
        self.holds
            .get(&topic_id)
            .is_some_and(|until_ms| now_ms < *until_ms)
    }

    /// Returns the replicas of a deleted topic, from the partition `index` on.
    fn replicas_from(
        &self,
        topic_id: Uuid,
        index: i32,
    ) -> impl Iterator<Item = (&FolderKey, &ExpiringFolder)> {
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
    fn removable(&self, now_ms: i64, is_meant: impl Fn(&ExpiringFolder) -> bool) -> Vec<FolderKey> {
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
        found.sort_by_key(|(_, folder)| folder.expires_ms());
        found.into_iter().map(|(key, _)| key.clone()).collect()
    }
}

impl Trash {
    pub(super) fn new(
        directories: &Arc<Directories>,
        catalog: &Arc<Catalog>,
        suspects: &Arc<Suspects>,
        checkpointer: &Arc<Checkpointer>,
    ) -> Self {
        Self {
            disk: Arc::clone(&directories.disk),
            directories: Arc::clone(directories),
            catalog: Arc::clone(catalog),
            suspects: Arc::clone(suspects),
            checkpointer: Arc::clone(checkpointer),
            cuts: CutFolders::new(directories, catalog, suspects),
            contents: Mutex::default(),
            reopening: Mutex::default(),
        }
    }

    /// Returns the folders of kept segments.
    pub fn cuts(&self) -> &CutFolders {
        &self.cuts
    }

    /// Takes note of a `-delete` folder that the start has found.
    pub(super) fn find_in_trash(&self, directory: &Arc<LogDirectory>, name: &str, index: i32) {
        let path = directory.path().join(name);
        let expiry = Expiry::of_folder(name);
        let topic_id = if expiry.is_of_deleted_topic {
            self.directories.topic_id_in(&path)
        } else {
            None
        };

        let key = FolderKey::new(topic_id, expiry, index, path);
        let folder = ExpiringFolder::new(directory, expiry, None);
        self.contents.lock().folders.insert(key, folder);
    }

    /// Removes the folders, deleted topics and segments that have expired. Takes as long as the file system needs.
    ///
    /// # Errors
    /// Only for segments. A folder that cannot be removed is logged once, listed, and tried again.
    pub fn remove_deleted(&self, now_ms: i64) -> Result<(), StorageError> {
        self.contents.lock().clamp_future_times(now_ms);
        let is_due = |folder: &ExpiringFolder| folder.expires_ms() <= now_ms;
        let due = self.contents.lock().removable(now_ms, is_due);
        // Kept segments go first. After a crash, nothing else would prove that their topic is deleted.
        let _ = self
            .cuts
            .remove_topics(&due.iter().map(|key| key.topic_id).collect());
        for key in due {
            let _ = self.remove_expiring(&key, now_ms);
        }
        self.expire_deleted_topics(now_ms);

        self.directories.online().try_for_each(|directory| {
            self.directories
                .on(directory, self.remove_deleted_files(directory, now_ms))
        })
    }

    /// Removes the files of deleted segments, and then folders, before they expire, until the directory has the room
    /// that `bytes_wanted` returns for the size of its volume. Returns the number of folders.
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
        if !directory.is_online() || !lacks_room() {
            return 0;
        }

        // Segments go first, because they cannot be undeleted anyway.
        let removed_files = self.remove_deleted_files(directory, i64::MAX);
        let _ = self.directories.on(directory, removed_files);

        let is_here = |folder: &ExpiringFolder| {
            Arc::ptr_eq(&folder.directory, directory) && folder.error.is_none()
        };
        let keys = self.contents.lock().removable(now_ms, is_here);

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
            let contents = self.contents.lock();
            let mut keys = contents.folders.keys();
            keys.find(|key| key.path == path).cloned()
        };
        if let Some(key) = key {
            return self.remove_expiring(&key, now_ms);
        }

        let is_in_directory = self
            .directories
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
        remove_folder(&*self.disk, path)?;
        self.cuts.forget(path);
        Ok(())
    }

    /// Removes a `-delete` folder, unless another thread has taken it.
    fn remove_expiring(&self, key: &FolderKey, now_ms: i64) -> Result<(), TrashError> {
        let taken = {
            let mut contents = self.contents.lock();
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
            log.lifecycle().release();
        }
        let Err(error) = remove_folder(&*self.disk, &key.path) else {
            return Ok(());
        };

        // The folder goes back into the list for another attempt. Only its first failure is logged.
        if folder.error.replace(error.clone()).is_none() {
            tracing::warn!("{error}; retrying every minute. `klamm trash list` shows the entry");
        }
        folder.expiry = Expiry::after(REMOVAL_RETRY_MS, now_ms);
        folder.correction = ClockCorrection::default();
        // A part of it is gone, so it is no replica any more.
        let key = FolderKey {
            topic_id: Uuid::ZERO,
            ..key.clone()
        };
        self.contents.lock().folders.insert(key, folder);
        Err(error.into())
    }

    /// Looks at the logs only while one of them has deleted segments.
    fn remove_deleted_files(
        &self,
        directory: &Arc<LogDirectory>,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let volume = self.directories.volume(directory);
        let mut logs = Vec::new();
        if volume.take_deleted_files() {
            self.catalog
                .visit_replicas(directory, |_, replica| logs.push(Arc::clone(&replica.log)));
        }

        for log in logs {
            let next_due_ms = log.retention().remove_deleted_files(now_ms);
            if !matches!(next_due_ms, Ok(None)) {
                volume.note_deleted_files();
            }
            next_due_ms?;
        }
        Ok(())
    }
}
