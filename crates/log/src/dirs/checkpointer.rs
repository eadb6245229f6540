//! Keeps the checkpoint files up to date while the node runs.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_layout::names::TopicPartition;

use super::checkpoints::{CheckpointSource, Checkpoints};
use super::{Catalog, Directories, LogDirectory, Suspects};
use crate::checkpoint::{CleanShutdown, OWN_ENTRY, OffsetTable};
use crate::disk::Disk;
use crate::error::{SYNC, StorageError};
use crate::log::Log;

/// Collects the offsets of each directory's logs, and writes them to its checkpoints.
#[derive(Debug)]
pub struct Checkpointer {
    pub(super) disk: Arc<dyn Disk>,
    directories: Arc<Directories>,
    pub(super) catalog: Arc<Catalog>,
    suspects: Arc<Suspects>,
}

impl Checkpointer {
    pub(super) fn new(
        directories: &Arc<Directories>,
        catalog: &Arc<Catalog>,
        suspects: &Arc<Suspects>,
    ) -> Self {
        Self {
            disk: Arc::clone(&directories.disk),
            directories: Arc::clone(directories),
            catalog: Arc::clone(catalog),
            suspects: Arc::clone(suspects),
        }
    }

    /// Writes the recovery points and log starts, so that recovery after a crash need not begin at the
    /// beginning.
    pub fn checkpoint_offsets(&self) -> Result<(), StorageError> {
        // Below the recovery point, only the manifest proves that a missing segment had records.
        self.suspects.save_evidence();
        for directory in self.directories.online() {
            self.directories
                .on(directory, self.write_checkpoints(directory))?;
        }
        Ok(())
    }

    /// Writes down the log starts of the directories that have one of these logs, unless they are unchanged.
    ///
    /// # Errors
    /// The first directory's that cannot be written.
    pub fn checkpoint_starts_of(&self, logs: &[Arc<Log>]) -> Result<(), StorageError> {
        for directory in self.directories.online().filter(|directory| {
            logs.iter()
                .any(|log| log.dir().starts_with(directory.path()))
        }) {
            for log in logs
                .iter()
                .filter(|log| log.dir().starts_with(directory.path()))
            {
                let prepared = log.retention().make_start_storable();
                self.directories.on(directory, prepared)?;
            }

            let mut checkpoints = directory.checkpoints();
            let starts = self.log_starts(directory, &checkpoints);
            let written = checkpoints.log_starts.write_if_changed(&*self.disk, starts);
            drop(checkpoints);
            self.directories.on(directory, written)?;
        }
        Ok(())
    }

    /// Writes down the start of a tiered log that still has local records below it, and returns that start. Call it
    /// before they are deleted: they may have no remote copy, so an older start would leave a hole after a crash.
    pub fn checkpoint_start(&self, log: &Log) -> Result<i64, StorageError> {
        let start = log.log_start_offset();
        if !log.config().is_tiered || !log.retention().has_segment_below_start() {
            return Ok(start);
        }

        let dir = log.dir();
        let name = dir
            .file_name()
            .and_then(|name| TopicPartition::parse(name.to_str()?));
        let Some(directory) = self
            .directories
            .online()
            .find(|directory| dir.starts_with(directory.path()))
        else {
            return Ok(start);
        };

        let prepared = log.retention().make_start_storable();
        self.directories.on(directory, prepared)?;
        if !name.is_some_and(|name| directory.checkpoints().hold_for(&name, log)) {
            self.directories
                .on(directory, self.write_checkpoints(directory))?;
        }
        Ok(start)
    }

    /// Writes down the start of a tiered log that is about to be cut. [`Self::checkpoint_cut`] cannot do without that
    /// start, so a full disk would have to give the log up afterwards.
    ///
    /// # Errors
    /// Why it could not be written. The cut has to wait then.
    pub fn checkpoint_before_cut(&self, log: &Arc<Log>) -> Result<(), StorageError> {
        let dir = log.dir();
        let name = dir
            .file_name()
            .and_then(|name| TopicPartition::parse(name.to_str()?));
        let directory = self
            .directories
            .online()
            .find(|directory| dir.starts_with(directory.path()));

        let is_due = log.config().is_tiered
            && directory.zip(name).is_some_and(|(directory, name)| {
                !directory
                    .checkpoints()
                    .is_start_true(&*self.disk, &name, log)
            });
        if is_due {
            self.checkpoint_starts_of(std::slice::from_ref(log))
        } else {
            Ok(())
        }
    }

    /// Lowers a log's checkpointed high watermark, for a truncation below it. A start after a crash would otherwise
    /// take the cut records for lost ones.
    ///
    /// The truncation goes on after an error, since it may be what makes room on a full disk.
    pub fn lower_high_watermark(&self, log: &Log, offset: i64) {
        let dir = log.dir();
        let name = dir
            .file_name()
            .and_then(|name| TopicPartition::parse(name.to_str()?));
        let directory = self
            .directories
            .online()
            .find(|directory| dir.starts_with(directory.path()));
        let Some((directory, name)) = directory.zip(name) else {
            return;
        };

        // The entry is the only evidence of a lost end that is not stored.
        let offset = offset.max(log.damage_tracker().unsaved_short_end().unwrap_or(offset));
        let lowered = directory
            .checkpoints()
            .high_watermarks
            .lower(&*self.disk, &name, offset);
        if let Err(error) = self.directories.on(directory, lowered) {
            tracing::warn!(
                "{name}: cannot lower the high watermark checkpoint, so truncated records may be reported as lost \
                 after a crash: {error}"
            );
        }
    }

    /// Checkpoints a log's recovery point after a truncation, since later appends are unverified
    /// whatever the checkpoint has said. On a full disk the checkpoint is removed instead. If that
    /// fails too, the log is [given up](Suspects::give_up).
    ///
    /// # Errors
    /// Why it could not be written: the directory may have been offline before.
    pub fn checkpoint_cut(&self, log: &Log) -> Result<(), StorageError> {
        let dir = log.dir();
        // Offline directories count too, since the caller must get their error. A log outside of all directories has no
        // checkpoint here.
        let Some(directory) = self.directories.containing(&dir) else {
            return Ok(());
        };

        let name = dir
            .file_name()
            .and_then(|name| TopicPartition::parse(name.to_str()?));
        let written = match directory.error() {
            Some(error) => Err(error),
            // The checkpoints are mostly still true, because a follower drops only its newest records.
            None if name
                .as_ref()
                .is_some_and(|name| directory.checkpoints().hold_for(name, log)) =>
            {
                Ok(())
            }
            None => self
                .directories
                .on(directory, self.write_checkpoints(directory))
                .or_else(|error| {
                    // This removes the checkpoints of recovery points and of compaction, which needs no room.
                    let is_withdrawn =
                        |name| directory.checkpoints().withdraw(&*self.disk, &name, log);
                    if error.is_full() && name.is_some_and(is_withdrawn) {
                        Ok(())
                    } else {
                        Err(error)
                    }
                }),
        };
        written.inspect_err(|error| self.suspects.give_up(log, error))
    }

    /// Lowers the checkpointed recovery point of a separately opened log to `offset`, so that a
    /// start after a crash verifies it from there. Call it before truncating such a log while the
    /// other logs are not loaded. Their entries stay as they are.
    pub fn lower_recovery_point(
        &self,
        partition: &TopicPartition,
        offset: i64,
    ) -> Result<(), StorageError> {
        match self.catalog.directory_of_separate(partition) {
            Some(directory) => {
                let lowered =
                    directory
                        .checkpoints()
                        .recovery_points
                        .lower(&*self.disk, partition, offset);
                self.directories.on(&directory, lowered)
            }
            None => Ok(()),
        }
    }

    /// Removes a log's entries from a directory's checkpoints. Call it before the files of a log that is opened
    /// separately are replaced: the entries would cut the new log's recovery short, or delete its first records.
    pub fn forget_separate(
        &self,
        directory: &LogDirectory,
        partition: &TopicPartition,
    ) -> Result<(), StorageError> {
        self.catalog.remove_separate(partition);
        directory
            .checkpoints()
            .forget(&*self.disk, |name| name == partition)
    }

    /// Writes the offsets up to which the logs are compacted, so that compaction continues there
    /// after a restart.
    pub fn checkpoint_compaction(&self) -> Result<(), StorageError> {
        for directory in self.directories.online() {
            self.directories
                .on(directory, self.write_compacted_to(directory))?;
        }
        Ok(())
    }

    /// Writes the high watermarks, and the manifests of the logs that have new closed segments.
    pub fn checkpoint_high_watermarks(&self) -> Result<(), StorageError> {
        self.suspects.save_evidence();
        for directory in self.directories.online() {
            self.directories
                .on(directory, self.write_high_watermarks(directory))?;
        }
        Ok(())
    }

    /// Writes even if nothing changed, so that an idle directory notices a failed disk.
    pub(super) fn write_checkpoints(
        &self,
        directory: &Arc<LogDirectory>,
    ) -> Result<(), StorageError> {
        self.make_starts_storable(directory);

        let mut checkpoints = directory.checkpoints();
        let mut recovery_points = OffsetTable::default();
        self.catalog.visit_logs(directory, |name, log| {
            recovery_points.insert(&name.topic, name.partition, log.verified_to())
        });
        let log_starts = self.log_starts(directory, &checkpoints);

        checkpoints
            .recovery_points
            .write(&*self.disk, recovery_points)?;
        checkpoints.log_starts.write(&*self.disk, log_starts)?;
        checkpoints.forget_deleted(&*self.disk)?;
        drop(checkpoints);
        self.write_compacted_to(directory)
    }

    /// Syncs the logs whose start has moved. One that cannot be synced keeps its earlier start in the checkpoint.
    fn make_starts_storable(&self, directory: &Arc<LogDirectory>) {
        let mut moved = Vec::new();
        self.catalog.visit_logs(directory, |_, log| {
            if log.retention().has_unstorable_start() {
                moved.push(Arc::clone(log));
            }
        });

        for log in moved {
            if let Err(error) = log.retention().make_start_storable() {
                self.suspects.note_error(&error);
            }
        }
    }

    /// Returns the log starts to write down. One leaves the file only once the segments below it are gone for good.
    fn log_starts(&self, directory: &Arc<LogDirectory>, written: &Checkpoints) -> OffsetTable {
        let mut starts = OffsetTable::default();
        let mut leaving = Vec::new();
        self.catalog
            .visit_logs(directory, |name, log| match log.log_start_to_checkpoint() {
                Some(offset) => starts.insert(&name.topic, name.partition, offset),
                None if written.has_log_start(name) => {
                    leaving.push((name.clone(), Arc::clone(log)))
                }
                None => {}
            });

        for (name, log) in leaving {
            if self.disk.sync_dir(&log.dir()).is_err() {
                starts.insert(
                    &name.topic,
                    name.partition,
                    log.retention().storable_start(),
                );
            }
        }

        for (name, failed) in self.catalog.failed_in(directory) {
            if let Some(offset) = failed.log_start_offset {
                starts.insert(&name.topic, name.partition, offset);
            }
        }
        starts
    }

    pub(super) fn write_high_watermarks(
        &self,
        directory: &Arc<LogDirectory>,
    ) -> Result<(), StorageError> {
        // This updates the directory's list of topic ids, which stands in for a destroyed `partition.metadata`.
        self.save_topic_ids(directory);

        let Checkpoints {
            high_watermarks: checkpoint,
            vanished,
            ..
        } = &mut *directory.checkpoints();
        if vanished.is_empty()
            && let Some(source) = &checkpoint.source
            && self.are_high_watermarks_unchanged(directory, source)
        {
            CleanShutdown::mark_running(&*self.disk, directory.path());
            return Ok(());
        }

        // The version is read first, so that the next call notices a concurrent change.
        let mut source = CheckpointSource {
            catalog_version: self.catalog.version(),
            offsets: Vec::new(),
        };
        let mut offsets = self.offsets_in(directory, |log| {
            let offset = committed_end(log);
            source.offsets.push(offset);
            Some(offset)
        });

        // The log that replaces a failed folder learns only from this entry which records it lacks.
        for (name, failed) in self.catalog.failed_in(directory) {
            if failed.high_watermark > 0 {
                offsets.insert(&name.topic, name.partition, failed.high_watermark);
            }
        }
        // A partition whose folder is gone keeps its entry for the same reason.
        for name in vanished.iter() {
            if let Some(offset) = checkpoint.read(&*self.disk)?.get(name) {
                offsets.insert(&name.topic, name.partition, offset);
            }
        }

        // These two show the next startup that the manifests are up to date. With the value 0,
        // release 0.3.0 drops the entry before it opens any log.
        CleanShutdown::mark_running(&*self.disk, directory.path());
        let (own_name, own_index) = OWN_ENTRY;
        offsets.insert(own_name, own_index, 0);

        // A small file is cheap enough to write each time, which also shows a failed disk.
        if offsets.len() < self.disk.many_logs() {
            return checkpoint.write(&*self.disk, offsets);
        }
        checkpoint.write_if_changed(&*self.disk, offsets)?;
        // The entries of vanished partitions do not follow from the catalog.
        checkpoint.source = vanished.is_empty().then_some(source);
        Ok(())
    }

    fn are_high_watermarks_unchanged(
        &self,
        directory: &Arc<LogDirectory>,
        source: &CheckpointSource,
    ) -> bool {
        let mut stored = source.offsets.iter().copied();
        let mut are_equal = true;
        self.catalog.visit_replicas(directory, |_, replica| {
            are_equal = are_equal && stored.next() == Some(committed_end(&replica.log));
        });
        // The version is read last, which proves that the visit saw the same replicas.
        are_equal && self.catalog.version() == source.catalog_version
    }

    fn write_compacted_to(&self, directory: &Arc<LogDirectory>) -> Result<(), StorageError> {
        let checkpoint = &mut directory.checkpoints().compacted_to;
        let compacted_to =
            |log: &Log| Some(log.compacted_to()).filter(|to| *to > log.log_start_offset());
        checkpoint.write_if_changed(&*self.disk, self.offsets_in(directory, compacted_to))
    }

    fn offsets_in(
        &self,
        directory: &Arc<LogDirectory>,
        mut of: impl FnMut(&Log) -> Option<i64>,
    ) -> OffsetTable {
        let mut table = OffsetTable::default();
        self.catalog.visit_replicas(directory, |name, replica| {
            if let Some(offset) = of(&replica.log) {
                table.insert(&name.topic, name.partition, offset);
            }
        });
        table
    }

    /// Among many logs only the renames are made durable. The checkpoints follow with their next write, or
    /// before a name is used again.
    pub(super) fn settle_deletions(&self, directory: &LogDirectory) -> Result<(), StorageError> {
        let mut checkpoints = directory.checkpoints();
        let path = directory.path();
        let are_many = directory.replica_count().load(Ordering::Relaxed) >= self.disk.many_logs();
        if are_many && !checkpoints.deleted.is_empty() {
            self.disk
                .sync_dir(path)
                .map_err(|e| StorageError::new(SYNC, path, e))
        } else {
            checkpoints.forget_deleted(&*self.disk)
        }
    }

    /// Removes a deleted partition from a directory's checkpoints, before another log takes its name there.
    pub(super) fn free_name(
        &self,
        directory: &Arc<LogDirectory>,
        partition: &TopicPartition,
    ) -> Result<(), StorageError> {
        let mut checkpoints = directory.checkpoints();
        if checkpoints.deleted.contains(partition) {
            self.directories
                .on(directory, checkpoints.forget_deleted(&*self.disk))
        } else {
            Ok(())
        }
    }

    /// Removes the entries of partitions whose folders were renamed from these directories'
    /// checkpoints. The next partition of that name must not inherit them.
    pub(super) fn forget(
        &self,
        directories: &[Arc<LogDirectory>],
        is_gone: impl Fn(&TopicPartition) -> bool,
    ) -> Result<(), StorageError> {
        let is_meant =
            |known: &&Arc<LogDirectory>| directories.iter().any(|one| Arc::ptr_eq(one, known));
        for directory in self.directories.online().filter(is_meant) {
            self.directories.on(
                directory,
                directory.checkpoints().forget(&*self.disk, &is_gone),
            )?;
        }
        Ok(())
    }
}

/// Returns the high watermark to checkpoint. A log that has lost committed records at its end keeps
/// its former one until it has stored that range. Nothing else would tell the next start.
fn committed_end(log: &Log) -> i64 {
    let short_end = log.damage_tracker().unsaved_short_end();
    short_end.unwrap_or(log.high_watermark())
}
