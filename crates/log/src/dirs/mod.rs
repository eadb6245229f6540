//! A node's log directories and the partitions in them.
//!
//! Each directory is locked against other processes, has an identity of its own (`meta.properties`), holds
//! partition folders and the checkpoints of their offsets, and may go offline alone when its disk fails
//! (KIP-112).
//!
//! [`LogDirs`] combines these components. Each owns its state, and uses only those listed above it.
//!
//! | Component | Owns |
//! |---|---|
//! | [`Directories`] | the disk, the open files, and each directory's identity and health |
//! | [`Catalog`] | the map from partitions to logs |
//! | [`Placement`] | cordoned and preferred directories |
//! | `SummaryStore` | the summaries that speed up startup |
//! | [`Suspects`] | the replicas that are lost |
//! | [`Checkpointer`] | the checkpoint files |
//! | [`Trash`] | folders that are no longer replicas, and deleted topics |
//! | [`Moves`] | moves between directories |
//!
//! Its own methods are the steps that span several components: loading, creating, claiming and
//! deleting replicas, and the clean shutdown.

mod catalog;
mod checkpointer;
mod checkpoints;
mod claim;
mod describe;
mod directories;
mod directory;
mod folders;
mod listener;
mod load;
mod movement;
mod namesakes;
mod parallel;
mod placement;
mod removal;
mod replacement;
mod room;
mod scrub_schedule;
mod stop;
mod summaries;
mod suspects;
mod topic_ids;
mod trash;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use klamm_layout::names::{FolderKind, TopicPartition, folder_name};
use klamm_protocol::Uuid;

use crate::config::LogConfig;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::{LastWriter, Log, LogOpening, RecoveryReport};
use crate::sync::Mutex;
use catalog::SeparateLog;
use summaries::SummaryStore;

pub use catalog::{Catalog, FailedReplica, Replica};
pub use checkpointer::Checkpointer;
pub use claim::Claim;
pub use describe::{DirectoryDescription, ReplicaDescription};
pub use directories::{Directories, DirsError};
pub use directory::LogDirectory;
pub use folders::CreateError;
pub use load::{LoadReport, Loading};
pub use movement::{CopyProgress, Move, MoveError, Moves};
pub use placement::Placement;
pub use removal::{Removal, RemovalCause};
pub use replacement::{Replacement, ReplacementError, ReplacementSource};
pub use scrub_schedule::ScrubSchedule;
pub use suspects::Suspects;
pub use trash::{
    CutFolders, DeletedTopic, HeldReplica, Trash, TrashError, TrashKind, TrashListing,
    TrashedFolder,
};

/// All log directories of a node, with their replicas.
#[derive(Debug)]
pub struct LogDirs {
    disk: Arc<dyn Disk>,
    directories: Arc<Directories>,
    catalog: Arc<Catalog>,
    placement: Placement,
    summaries: SummaryStore,
    suspects: Arc<Suspects>,
    checkpointer: Arc<Checkpointer>,
    trash: Arc<Trash>,
    moves: Moves,
    /// A sentence for each log that lacked flushed records when it was loaded.
    losses: Mutex<Vec<String>>,
}

impl LogDirs {
    /// Creates the missing directories, and locks all. A directory whose disk fails is offline from
    /// the start. Fails if none is usable, or if another process has locked one.
    pub fn open(
        disk: Arc<dyn Disk>,
        paths: &[PathBuf],
        open_files_max: usize,
    ) -> Result<Self, DirsError> {
        let directories = Arc::new(Directories::open(disk, paths, open_files_max)?);
        let catalog = Arc::new(Catalog::new(&directories));
        let suspects = Arc::new(Suspects::new(&directories, &catalog));
        let checkpointer = Arc::new(Checkpointer::new(&directories, &catalog, &suspects));
        let trash = Arc::new(Trash::new(&directories, &catalog, &suspects, &checkpointer));

        Ok(Self {
            disk: Arc::clone(&directories.disk),
            placement: Placement::new(&directories, &catalog),
            summaries: SummaryStore::new(&directories, &catalog),
            moves: Moves::new(&directories, &catalog, &checkpointer, &trash),
            directories,
            catalog,
            suspects,
            checkpointer,
            trash,
            losses: Mutex::default(),
        })
    }

    /// Returns the disk, for the node's other files. If no file descriptor is left, this disk
    /// closes log files and tries again.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// Returns the directories and their health.
    pub fn directories(&self) -> &Directories {
        &self.directories
    }

    /// Returns the map from partitions to logs.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Returns the rules for placing new replicas.
    pub fn placement(&self) -> &Placement {
        &self.placement
    }

    /// Returns the tracker of storage errors and lost replicas.
    pub fn suspects(&self) -> &Suspects {
        &self.suspects
    }

    /// Returns the writer of the checkpoint files.
    pub fn checkpointer(&self) -> &Checkpointer {
        &self.checkpointer
    }

    /// Returns the trash.
    pub fn trash(&self) -> &Trash {
        &self.trash
    }

    /// Returns the moves between directories.
    pub fn moves(&self) -> &Moves {
        &self.moves
    }

    /// Returns the partition's current replica.
    pub fn get(&self, partition: &TopicPartition) -> Option<Replica> {
        self.catalog.get(partition)
    }

    /// Returns all current replicas.
    pub fn replicas(&self) -> Vec<(TopicPartition, Replica)> {
        self.catalog.replicas()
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
        if self.catalog.get(partition).is_none() {
            self.set_namesakes_aside(partition, now_ms);
        }
        self.catalog.check_unused(partition)?;

        let directory = self.placement.choose_directory(partition, directory);
        let directory = Arc::clone(directory.ok_or(CreateError::NoDirectory)?);

        // The new log must not inherit the checkpoint entries of a deleted one. They are removed first, because the
        // checkpoints are locked before the contents.
        self.checkpointer.free_name(&directory, partition)?;
        let name = folder_name(partition, FolderKind::Current, /* unique */ 0);
        let start_offset = 0;
        let replica = self.catalog.insert_new(partition, || {
            self.directories
                .make_folder(directory, &name, topic_id, config, start_offset, now_ms)
        })?;

        self.suspects.note_replacement(partition, &replica);
        Ok(replica)
    }

    /// Opens the metadata log, which [`load`](Self::load) leaves out, and which was never
    /// compacted. Creates its folder if that is missing. [`close`](Self::close) closes this log
    /// too, and the checkpoints include it.
    ///
    /// Call [`begin`](Directories::begin) before changing the log. Until then the last stop still counts
    /// as clean, so that the next start does not recover a log that this start has refused.
    pub fn open_separately(
        &self,
        directory: &Arc<LogDirectory>,
        partition: &TopicPartition,
        config: Arc<LogConfig>,
        now_ms: i64,
    ) -> Result<(Arc<Log>, RecoveryReport), StorageError> {
        let dir = directory.path().join(partition.to_string());
        self.directories.create_empty_folder(&dir)?;

        let offsets = directory.checkpoints().load(&*self.disk)?;
        let opening = offsets.opening(partition, dir, config, directory, now_ms);
        let opening = LogOpening {
            // Without compaction, offsets that are missing between segments are lost ones.
            is_contiguous: true,
            // Klamm keeps a list of the expected segments only for the logs of partitions.
            last_writer: LastWriter::Other,
            ..opening
        };
        let (log, report) = Log::open(
            Arc::clone(&self.disk),
            Arc::clone(self.directories.files()),
            opening,
        )?;

        // The recovery has changed the log, so the last stop no longer counts as clean.
        if !report.is_empty() {
            self.directories.begin(directory)?;
        }
        // The folder may have been created above, so the next flush syncs its name too.
        log.lifecycle().folder_is_new();
        // A log that was cut right before a crash may end before what its checkpoint says is on the device.
        directory.checkpoints().recovery_points.lower(
            &*self.disk,
            partition,
            log.log_end_offset(),
        )?;

        let log = Arc::new(log);
        let separate = SeparateLog {
            log: Arc::clone(&log),
            directory: Arc::clone(directory),
        };
        self.catalog.insert_separate(partition, separate);
        Ok((log, report))
    }
}

fn is_missing(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound
}
