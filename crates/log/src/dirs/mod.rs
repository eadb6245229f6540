//! A node's log directories and the partitions in them.
//!
//! Each directory is locked against other processes, has an identity of its own (`meta.properties`), holds
//! partition folders and the checkpoints of their offsets, and may go offline alone when its disk fails
//! (KIP-112).
//!
//! The map of partitions is for finding a log, not for the hot path: the broker keeps the `Arc<Log>` of its
//! partitions.
//!
//! `self.on` passes a result on, and takes the directory offline if the error shows a broken disk.

mod checkpoints;
mod claim;
mod deleted_topics;
mod describe;
mod directory;
mod expiry;
mod failures;
mod load;
mod movement;
mod namesakes;
mod parallel;
mod placement;
mod removal;
mod room;
mod scrub_schedule;
mod stop;
mod summaries;
mod suspects;
mod topic_ids;
mod trash;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use klamm_protocol::Uuid;
use parking_lot::{Mutex, RwLock};
use thiserror::Error;

pub use claim::Claim;
pub use deleted_topics::{DeletedTopic, HeldReplica};
pub use describe::{DirectoryDescription, ReplicaDescription};
pub use directory::LogDirectory;
pub use load::{LoadReport, Loading};
pub use movement::{Copied, Move, MoveError};
pub use removal::{Removal, RemovalCause};
pub use scrub_schedule::ScrubSchedule;
pub use trash::{TrashError, TrashKind, TrashListing, TrashedFolder};

use crate::checkpoint::{MetaProperties, PARTITION_METADATA_FILE, PartitionMetadata};
use crate::config::LogConfig;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::files::open_files::{OpenFiles, SparingDisk};
use crate::log::{Log, LogOpening, RecoveryReport};
use crate::volume::Volume;
use failures::FailureListener;
use klamm_layout::names::{FolderKind, TopicPartition, folder_name};
use parallel::in_parallel;
use suspects::Vanished;
use trash::Trash;

/// A partition's log and where it is.
#[derive(Clone, Debug)]
pub struct Replica {
    /// The log.
    pub log: Arc<Log>,
    /// The directory that it is in.
    pub directory: Arc<LogDirectory>,
    /// The topic's id; `None` for folders of old brokers, and for empty logs that lost it with the power.
    /// [`Uuid::ZERO`] for a log that has records and lost it: they may be those of another topic that had the
    /// name before.
    pub topic_id: Option<Uuid>,
}

/// A log that [`LogDirs::open_separately`] opened.
#[derive(Clone, Debug)]
struct Separate {
    log: Arc<Log>,
    directory: Arc<LogDirectory>,
}

/// A partition's folder that could not be loaded. It keeps the partition's name: nobody may begin a new log
/// in its place.
#[derive(Clone, Debug)]
pub struct FailedReplica {
    /// The directory that it is in.
    pub directory: Arc<LogDirectory>,
    /// The topic's id, where the folder still says it.
    pub topic_id: Option<Uuid>,
    path: PathBuf,
    /// Its entry in the checkpoint. Without that, a later start would bring deleted records back.
    log_start_offset: Option<i64>,
    /// The end of the committed records that it had.
    high_watermark: i64,
}

/// The logs in all directories, by the part that they play.
#[derive(Debug, Default)]
struct Contents {
    replicas: BTreeMap<TopicPartition, Replica>,
    /// Replicas being filled to replace the current one in another directory.
    futures: BTreeMap<TopicPartition, Replica>,
    /// Replicas of other topics that have, or had, the same name as one in `replicas`.
    namesakes: BTreeMap<TopicPartition, Vec<Replica>>,
    /// Partitions whose folder could not be loaded.
    failed: BTreeMap<TopicPartition, FailedReplica>,
    /// Partitions whose copy is gone or was set aside as unusable, until a new log takes its place.
    vanished: BTreeMap<TopicPartition, Vanished>,
    /// Logs that are opened separately from the partitions: the metadata log.
    separate: BTreeMap<TopicPartition, Separate>,
    /// The names of such logs, also if they are in other directories than these.
    reserved: BTreeSet<TopicPartition>,
}

impl Contents {
    /// Refuses a name that has a log, is reserved, or has a folder that could not be loaded.
    fn check_unused(&self, partition: &TopicPartition) -> Result<(), CreateError> {
        if let Some(replica) = self.replicas.get(partition) {
            let partition = partition.clone();
            let path = replica.directory.path().to_owned();
            return Err(CreateError::Exists { partition, path });
        }
        if self.reserved.contains(partition) {
            return Err(CreateError::Reserved(partition.clone()));
        }
        match self.failed.get(partition) {
            Some(failed) => Err(CreateError::Failed {
                path: failed.path.clone(),
            }),
            None => Ok(()),
        }
    }
}

fn listed(replicas: &BTreeMap<TopicPartition, Replica>) -> Vec<(TopicPartition, Replica)> {
    replicas
        .iter()
        .map(|(partition, replica)| (partition.clone(), replica.clone()))
        .collect()
}

/// All log directories of a node.
#[derive(Debug)]
pub struct LogDirs {
    disk: Arc<dyn Disk>,
    files: Arc<OpenFiles>,
    directories: Vec<Arc<LogDirectory>>,
    /// Told when one of them goes offline.
    failure_listener: FailureListener,
    /// Told when a log has become suspect.
    flaw_listener: FailureListener,
    /// The paths of those that take no new replicas (KIP-1066).
    cordoned: RwLock<BTreeSet<PathBuf>>,
    /// The directories that were asked for before their replicas existed.
    preferred: Mutex<BTreeMap<TopicPartition, Uuid>>,
    contents: RwLock<Contents>,
    trash: Trash,
    /// Tells folders of one partition apart.
    folders_made: AtomicU64,
    /// Held while a move begins or ends, or a replica is removed. The end of a move writes to the disk, and
    /// look-ups in `contents` must not wait for that. Locked before `contents`.
    changing: Mutex<()>,
    /// A sentence for each log that lacked flushed records when it was loaded.
    losses: Mutex<Vec<String>>,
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
        /// What does not fit.
        what: String,
    },
    /// The disk refused.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// Why a partition's folder could not be made.
#[derive(Clone, Debug, Error)]
pub enum CreateError {
    /// The partition is here already, in this directory.
    #[error("there is a log of {partition} in {}", path.display())]
    Exists {
        /// The partition.
        partition: TopicPartition,
        /// The directory that has it.
        path: PathBuf,
    },
    /// The name is that of a log which is opened separately.
    #[error("{0} is not for partitions: the name is that of the metadata log")]
    Reserved(TopicPartition),
    /// The partition is here, but its folder could not be loaded.
    #[error("{} could not be loaded; refusing to create an empty log in its place", path.display())]
    Failed {
        /// The folder.
        path: PathBuf,
    },
    /// A folder of this name exists, and has unknown files.
    #[error("{} is there already and is not empty", path.display())]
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

impl LogDirs {
    /// Creates the missing directories, and locks all. A directory whose disk fails is offline from
    /// the start. Fails if none is usable, or if another process has locked one.
    pub fn open(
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
            directories,
            failure_listener: FailureListener::default(),
            flaw_listener: FailureListener::default(),
            cordoned: RwLock::default(),
            preferred: Mutex::default(),
            losses: Mutex::default(),
            contents: RwLock::default(),
            trash: Trash::default(),
            folders_made: AtomicU64::new(0),
            changing: Mutex::default(),
        })
    }

    /// Returns the disk, for the node's other files. If no file descriptor is left, this disk
    /// closes log files and tries again.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// The directories, in the order of the settings.
    pub fn directories(&self) -> &[Arc<LogDirectory>] {
        &self.directories
    }

    /// Returns the `meta.properties` of the first formatted directory.
    pub fn meta_properties(&self) -> Option<MetaProperties> {
        self.directories
            .iter()
            .find_map(|directory| directory.meta())
    }

    /// Checks that these directories and those of another set belong to one node of one cluster.
    ///
    /// # Errors
    /// [`DirsError::Mismatch`], which names two that do not.
    pub fn check_same_node_as(&self, other: &Self) -> Result<(), DirsError> {
        check_same_node(self.directories.iter().chain(&other.directories))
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

    /// The partition's replica.
    pub fn get(&self, partition: &TopicPartition) -> Option<Replica> {
        self.contents.read().replicas.get(partition).cloned()
    }

    /// The replica that is being filled to replace the current one.
    pub fn future(&self, partition: &TopicPartition) -> Option<Replica> {
        self.contents.read().futures.get(partition).cloned()
    }

    /// All replicas that are being filled to replace others.
    pub fn futures(&self) -> Vec<(TopicPartition, Replica)> {
        listed(&self.contents.read().futures)
    }

    /// All replicas, by partition.
    pub fn replicas(&self) -> Vec<(TopicPartition, Replica)> {
        listed(&self.contents.read().replicas)
    }

    /// Makes a partition's folder, in the directory with this id or in one that it chooses.
    /// Nothing but the folder and `partition.metadata` is written until the first append.
    pub fn create(
        &self,
        partition: &TopicPartition,
        topic_id: Option<Uuid>,
        directory: Option<Uuid>,
        config: Arc<LogConfig>,
        now_ms: i64,
    ) -> Result<Replica, CreateError> {
        // The folders of earlier topics with this name go to the trash.
        if self.get(partition).is_none() {
            self.set_namesakes_aside(partition, now_ms);
        }
        self.contents.read().check_unused(partition)?;

        let preferred = self.preferred.lock().remove(partition);
        let directory = match directory {
            Some(id) => self.online().find(|directory| directory.id() == Some(id)),
            None => self.choose_directory(preferred),
        };
        let directory = Arc::clone(directory.ok_or(CreateError::NoDirectory)?);

        // The new log must not inherit the checkpoint entries of a deleted one. They are removed first, because the
        // checkpoints are locked before the contents.
        self.free_name(&directory, partition)?;
        let mut contents = self.contents.write();
        // Another thread may have taken the name since the first check.
        contents.check_unused(partition)?;
        let name = folder_name(partition, FolderKind::Current, /* unique */ 0);
        let start_offset = 0;
        let replica = self.make_folder(directory, &name, topic_id, config, start_offset, now_ms)?;
        contents.replicas.insert(partition.clone(), replica.clone());

        let vanished = contents.vanished.remove(partition);
        drop(contents);
        // The new log replaces a lost one, so it is marked as lacking that one's committed records.
        if let Some(vanished) = vanished {
            self.note_replacement(partition, &replica, &vanished);
        }
        Ok(replica)
    }

    /// Returns the partition's folder if it could not be loaded.
    pub fn failed(&self, partition: &TopicPartition) -> Option<FailedReplica> {
        self.contents.read().failed.get(partition).cloned()
    }

    fn make_folder(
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
            is_own: true,
            was_clean: true,
            is_contiguous: true,
            now_ms,
        };

        let log = Log::in_new_folder(Arc::clone(&self.disk), Arc::clone(&self.files), opening);
        directory.replica_count().fetch_add(1, Ordering::Relaxed);
        Ok(Replica {
            log: Arc::new(log),
            directory,
            topic_id,
        })
    }

    fn create_empty_folder(&self, dir: &Path) -> Result<(), StorageError> {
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

    /// Gives a replica its topic's id, in its folder as well, if it has none or a damaged one.
    pub fn assign_topic_id(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
    ) -> Result<(), StorageError> {
        let replicas = &mut self.contents.write().replicas;
        let is_known = |replica: &Replica| {
            replica.topic_id.is_some_and(|id| {
                id != Uuid::ZERO && !PartitionMetadata::is_damaged_id(id, topic_id)
            })
        };

        let Some(replica) = replicas
            .get_mut(partition)
            .filter(|replica| !is_known(replica))
        else {
            return Ok(());
        };

        let written = PartitionMetadata { topic_id }.write(
            &*self.disk,
            &replica.log.dir(),
            /* sync */ true,
        );
        self.on(&replica.directory, written)?;
        replica.topic_id = Some(topic_id);
        Ok(())
    }

    /// Opens the metadata log, which [`load`](Self::load) leaves out, and which was never
    /// compacted. Creates its folder if that is missing. [`close`](Self::close) closes this log
    /// too, and the checkpoints include it.
    ///
    /// Call [`begin`](Self::begin) before changing the log. Until then the last stop still counts
    /// as clean, so that the next start does not recover a log that this start has refused.
    pub fn open_separately(
        &self,
        directory: &Arc<LogDirectory>,
        partition: &TopicPartition,
        config: Arc<LogConfig>,
        now_ms: i64,
    ) -> Result<(Arc<Log>, RecoveryReport), StorageError> {
        let dir = directory.path().join(partition.to_string());
        self.create_empty_folder(&dir)?;

        let offsets = directory.checkpoints().load(&*self.disk)?;
        let opening = offsets.opening(partition, dir, config, directory.was_clean(), now_ms);
        let opening = LogOpening {
            // Without compaction, offsets that are missing between segments are lost ones.
            is_contiguous: true,
            // Klamm keeps a list of the expected segments only for the logs of partitions.
            is_own: false,
            ..opening
        };
        let (log, report) = Log::open(Arc::clone(&self.disk), Arc::clone(&self.files), opening)?;

        // The recovery has changed the log, so the last stop no longer counts as clean.
        if !report.is_empty() {
            self.begin(directory)?;
        }
        // The folder may have been created above, so the next flush syncs its name too.
        log.folder_is_new();
        // A log that was cut right before a crash may end before what its checkpoint says is on the device.
        directory.checkpoints().recovery_points.lower(
            &*self.disk,
            partition,
            log.log_end_offset(),
        )?;

        let log = Arc::new(log);
        let separate = Separate {
            log: Arc::clone(&log),
            directory: Arc::clone(directory),
        };
        // `create` refuses a reserved name, so no topic's partition can take this folder.
        self.contents.write().reserved.insert(partition.clone());
        self.contents
            .write()
            .separate
            .insert(partition.clone(), separate);
        Ok((log, report))
    }

    /// From now on a stop of this directory counts as unclean until [`close`](Self::close).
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

    fn volume(&self, directory: &LogDirectory) -> Arc<Volume> {
        self.files.volume(&*self.disk, directory.path())
    }

    /// Visits the current replicas in a directory. `visit` must not wait: the map of partitions is locked.
    fn visit_replicas(
        &self,
        directory: &Arc<LogDirectory>,
        mut visit: impl FnMut(&TopicPartition, &Replica),
    ) {
        let contents = self.contents.read();
        let namesakes = contents
            .namesakes
            .iter()
            .flat_map(|(name, all)| all.iter().map(move |one| (name, one)));
        for (name, replica) in contents.replicas.iter().chain(namesakes) {
            if Arc::ptr_eq(&replica.directory, directory) {
                visit(name, replica);
            }
        }
    }

    fn online(&self) -> impl Iterator<Item = &Arc<LogDirectory>> {
        self.directories
            .iter()
            .filter(|directory| directory.is_online())
    }

    /// Returns the digits that tell a new folder from others of its partition.
    fn unique(&self, now_ms: i64) -> u128 {
        u128::from(now_ms as u64) << 64
            | u128::from(self.folders_made.fetch_add(1, Ordering::Relaxed))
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
                    format!("{ours}, but {} to {theirs}", other_path.display()),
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

fn is_missing(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound
}
