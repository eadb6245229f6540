//! Creates, renames and removes partition folders.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_layout::names::{FolderKind, TopicPartition, folder_name};
use klamm_protocol::Uuid;
use thiserror::Error;

use super::{Directories, LogDirectory, Replica};
use crate::checkpoint::{PARTITION_METADATA_FILE, PartitionMetadata};
use crate::config::LogConfig;
use crate::disk::{self, Disk};
use crate::error::StorageError;
use crate::log::{LastWriter, Log, LogOpening};

/// Why a partition's folder could not be made.
#[derive(Clone, Debug, Error)]
pub enum CreateError {
    /// The partition is here already, in this directory.
    #[error("a log for {partition} already exists in {}", path.display())]
    Exists {
        /// The partition.
        partition: TopicPartition,
        /// The directory that has it.
        path: PathBuf,
    },
    /// The name is that of a log which is opened separately.
    #[error("{0} cannot be used for a partition: the name is reserved for the metadata log")]
    Reserved(TopicPartition),
    /// The partition is here, but its folder could not be loaded.
    #[error("{} could not be loaded; refusing to create an empty log in its place", path.display())]
    Failed {
        /// The folder.
        path: PathBuf,
    },
    /// A folder of this name exists, and has unknown files.
    #[error("{} already exists and is not empty", path.display())]
    NotEmpty {
        /// The folder.
        path: PathBuf,
    },
    /// No such directory, or it is offline (LOG_DIR_NOT_FOUND, KAFKA_STORAGE_ERROR).
    #[error("no usable log directory for the partition")]
    NoDirectory,
    /// The disk refused.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl Directories {
    pub(super) fn make_folder(
        &self,
        directory: Arc<LogDirectory>,
        name: &str,
        topic_id: Option<Uuid>,
        config: Arc<LogConfig>,
        start_offset: i64,
        now_ms: i64,
    ) -> Result<Replica, CreateError> {
        let dir = directory.path().join(name);
        self.on(&directory, self.create_empty_folder(&dir))?;
        if self.on(&directory, self.holds_log(&dir))? {
            return Err(CreateError::NotEmpty { path: dir });
        }

        if let Some(topic_id) = topic_id {
            // The first append syncs it. Most partitions of a cluster that is set up get none for a while.
            PartitionMetadata { topic_id }.write(&*self.disk, &dir, /* sync */ false)?;
        }

        // An empty log has nothing to recover, no gaps, and no files of another broker.
        let opening = LogOpening {
            dir,
            config,
            log_start_offset: start_offset,
            recovery_point: start_offset,
            high_watermark: start_offset,
            compacted_to: 0,
            last_writer: LastWriter::ThisRelease,
            was_clean: true,
            is_contiguous: true,
            now_ms,
        };

        let log = Log::in_new_folder(Arc::clone(&self.disk), Arc::clone(self.files()), opening);
        directory.replica_count().fetch_add(1, Ordering::Relaxed);
        Ok(Replica {
            log: Arc::new(log),
            directory,
            topic_id,
        })
    }

    pub(super) fn create_empty_folder(&self, dir: &Path) -> Result<(), StorageError> {
        self.disk
            .create_dir(dir)
            .map_err(|e| StorageError::new("create", dir, e))
    }

    /// Whether a folder holds more than an attempt to make it leaves.
    fn holds_log(&self, dir: &Path) -> Result<bool, StorageError> {
        let entries = self
            .disk
            .list(dir)
            .map_err(|e| StorageError::new("list", dir, e))?;
        Ok(entries
            .iter()
            .any(|entry| !entry.name.starts_with(PARTITION_METADATA_FILE)))
    }

    /// Refuses if a folder with files has the name that a log is to get. One that an attempt to make it has left is
    /// removed.
    pub(super) fn check_place(
        &self,
        target: &Arc<LogDirectory>,
        partition: &TopicPartition,
    ) -> Result<(), CreateError> {
        let path = target
            .path()
            .join(folder_name(partition, FolderKind::Current, 0));
        let Ok(found) = self.disk.metadata(&path) else {
            return Ok(());
        };

        if !found.is_dir || self.on(target, self.holds_log(&path))? {
            return Err(CreateError::NotEmpty { path });
        }
        Ok(remove_folder(&*self.disk, &path)?)
    }

    pub(super) fn rename_folder(&self, from: &Path, to: &Path) -> Result<(), StorageError> {
        let renamed = self.disk.rename(from, to);
        renamed.map_err(|error| StorageError::new("rename", from, error))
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
