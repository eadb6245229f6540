//! The set of log directories, and their health. A directory goes offline when its disk fails.

use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use klamm_protocol::Uuid;
use thiserror::Error;

use super::LogDirectory;
use super::listener::Listener;
use crate::checkpoint::MetaProperties;
use crate::disk::{Disk, Space};
use crate::error::StorageError;
use crate::files::open_files::{OpenFiles, SparingDisk};
use crate::volume::Volume;

/// A node's log directories, in the order of the settings. It knows nothing about their replicas.
#[derive(Debug)]
pub struct Directories {
    pub(super) disk: Arc<dyn Disk>,
    files: Arc<OpenFiles>,
    all: Vec<Arc<LogDirectory>>,
    /// Notified when a directory goes offline.
    failure_listener: Listener,
    /// Distinguishes the folders of one partition.
    folders_made: AtomicU64,
}

/// Why the log directories cannot be used.
#[derive(Clone, Debug, Error)]
pub enum DirsError {
    /// The settings name none.
    #[error("no log directory is configured")]
    None,
    /// Another process holds its lock.
    #[error("log directory {} is in use by another process, which holds its .lock file", .0.display())]
    Locked(PathBuf),
    /// No directory is left that works.
    #[error("no usable log directory is left: {0}")]
    AllOffline(StorageError),
    /// Two directories belong to different nodes or clusters, or have the same id.
    #[error("log directory {}: {what}", path.display())]
    Mismatch {
        /// The directory.
        path: PathBuf,
        /// A description of the mismatch.
        what: String,
    },
    /// The disk refused.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl Directories {
    pub(super) fn open(
        disk: Arc<dyn Disk>,
        paths: &[PathBuf],
        open_files_max: usize,
    ) -> Result<Self, DirsError> {
        let files = OpenFiles::new(open_files_max);
        // If no file descriptor is left, this disk closes log files and tries again.
        let disk: Arc<dyn Disk> = SparingDisk::new(disk, files.clone());
        let mut directories = Vec::new();
        for path in paths {
            directories.push(Arc::new(LogDirectory::open(&*disk, path)?));
        }

        let usable = directories.iter().any(|directory| directory.is_online());
        if let Some(error) = directories.first().and_then(|first| first.error())
            && !usable
        {
            return Err(DirsError::AllOffline(error));
        }
        if directories.is_empty() {
            return Err(DirsError::None);
        }

        // Offline directories are logged only if another one is usable. Otherwise the error above names the cause.
        for directory in &directories {
            directory.tell_offline();
        }
        check_same_node(directories.iter())?;

        Ok(Self {
            disk,
            files,
            all: directories,
            failure_listener: Listener::default(),
            folders_made: AtomicU64::new(0),
        })
    }

    pub(super) fn files(&self) -> &Arc<OpenFiles> {
        &self.files
    }

    pub(super) fn online(&self) -> impl Iterator<Item = &Arc<LogDirectory>> {
        self.iter().filter(|directory| directory.is_online())
    }

    /// Returns the directory that contains `path`, even if it is offline.
    pub(super) fn containing(&self, path: &Path) -> Option<&Arc<LogDirectory>> {
        self.iter()
            .find(|directory| path.starts_with(directory.path()))
    }

    /// Passes a measurement on to the appends in a directory, which would not notice other programs' writes.
    pub fn note_space(&self, directory: &Arc<LogDirectory>, space: Space) {
        if self.iter().any(|own| Arc::ptr_eq(own, directory)) {
            self.volume(directory).free_space.set(space);
        }
    }

    pub(super) fn volume(&self, directory: &LogDirectory) -> Arc<Volume> {
        self.files.volume(&*self.disk, directory.path())
    }

    /// Checks that these directories and those of another set belong to one node of one cluster.
    ///
    /// # Errors
    /// [`DirsError::Mismatch`], which names two that do not.
    pub fn check_same_node_as(&self, other: &Self) -> Result<(), DirsError> {
        check_same_node(self.iter().chain(other))
    }

    /// Formats the directories that are not; each gets the next of `ids`, which are random.
    pub fn format(
        &self,
        cluster_id: &str,
        node_id: i32,
        mut ids: impl FnMut() -> Uuid,
    ) -> Result<(), StorageError> {
        for directory in self.online().filter(|directory| directory.id().is_none()) {
            self.format_directory(directory, cluster_id, node_id, ids())?;
        }
        Ok(())
    }

    /// Formats one directory that is not formatted; `id` is random.
    pub fn format_directory(
        &self,
        directory: &LogDirectory,
        cluster_id: &str,
        node_id: i32,
        id: Uuid,
    ) -> Result<(), StorageError> {
        let cluster_id = cluster_id.to_owned();
        directory.format(
            &*self.disk,
            MetaProperties {
                cluster_id,
                node_id,
                directory_id: Some(id),
            },
        )
    }

    /// From now on a stop of this directory counts as unclean until [`close`](super::LogDirs::close).
    pub fn begin(&self, directory: &LogDirectory) -> Result<(), StorageError> {
        directory.begin(&*self.disk)
    }

    /// Syncs the folders of new partitions together if they are many, so that their first appends do not
    /// wait for the device one by one. For a periodic task.
    /// After an error the directory stays online, and each first append syncs its own folder.
    pub fn sync_new_folders(&self) -> Result<(), StorageError> {
        self.online()
            .try_for_each(|directory| self.volume(directory).sync_topic_ids(&*self.disk))
    }

    /// Closes the synced files that were not used since the last call.
    pub fn close_unused_files(&self) {
        self.files.close_unused();
    }

    /// Frees the latest bytes that are kept in memory of each log that was not written since the last call.
    pub fn release_idle_tails(&self) {
        self.files.tails().release_idle();
    }

    /// Returns the digits that tell a new folder from others of its partition.
    pub(super) fn unique(&self, now_ms: i64) -> u128 {
        u128::from(now_ms as u64) << 64
            | u128::from(self.folders_made.fetch_add(1, Ordering::Relaxed))
    }

    /// The counter restarts at 0 with each start, so an older folder may have the first name.
    pub(super) fn unused_path(&self, path_of: impl Fn(u64) -> PathBuf) -> PathBuf {
        loop {
            let path = path_of(self.folders_made.fetch_add(1, Ordering::Relaxed));
            if self.disk.metadata(&path).is_err() {
                return path;
            }
        }
    }

    /// Registers `tell`, which is called whenever a directory goes offline. It runs on the thread
    /// that met the error and with locks held, so it must only send a notification. Only the first
    /// registration counts.
    pub fn tell_failures(&self, tell: impl Fn() + Send + Sync + 'static) {
        self.failure_listener.set(tell);
    }

    /// Whether a path is in a directory that is offline.
    pub fn is_offline(&self, path: &Path) -> bool {
        let mut directories = self.iter();
        directories.any(|directory| !directory.is_online() && path.starts_with(directory.path()))
    }

    /// Returns `result`, after taking the directory offline if its error shows a broken disk.
    pub(super) fn on<T>(
        &self,
        directory: &Arc<LogDirectory>,
        result: Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        result.inspect_err(|error| self.note(directory, error))
    }

    pub(super) fn note(&self, directory: &LogDirectory, error: &StorageError) {
        if directory.note_error(error) {
            self.failure_listener.tell();
        }
    }

    pub(super) fn take_offline(&self, directory: &LogDirectory, error: &StorageError) {
        if directory.take_offline(error) {
            self.failure_listener.tell();
        }
    }
}

impl Deref for Directories {
    type Target = [Arc<LogDirectory>];

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

impl<'a> IntoIterator for &'a Directories {
    type Item = &'a Arc<LogDirectory>;
    type IntoIter = slice::Iter<'a, Arc<LogDirectory>>;

    fn into_iter(self) -> Self::IntoIter {
        self.all.iter()
    }
}

/// Checks that all formatted directories belong to one node of one cluster, and have different ids.
fn check_same_node<'d>(
    directories: impl Iterator<Item = &'d Arc<LogDirectory>>,
) -> Result<(), DirsError> {
    let formatted: Vec<_> = directories
        .filter_map(|directory| Some((directory.path(), directory.meta()?)))
        .collect();
    let mismatch = |path: &Path, what| {
        Err(DirsError::Mismatch {
            path: path.to_owned(),
            what,
        })
    };

    for (number, (path, meta)) in formatted.iter().enumerate() {
        for (other_path, other) in &formatted[..number] {
            if (&meta.cluster_id, meta.node_id) != (&other.cluster_id, other.node_id) {
                let ours = format!(
                    "belongs to node {} of cluster {}",
                    meta.node_id, meta.cluster_id
                );
                let theirs = format!("node {} of cluster {}", other.node_id, other.cluster_id);
                return mismatch(
                    path,
                    format!("{ours}, but {} belongs to {theirs}", other_path.display()),
                );
            }
            if meta.directory_id.is_some() && meta.directory_id == other.directory_id {
                return mismatch(
                    path,
                    format!("has the same directory.id as {}", other_path.display()),
                );
            }
        }
    }
    Ok(())
}
