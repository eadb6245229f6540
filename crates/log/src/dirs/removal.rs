//! Taking partitions out: deleted ones go with a delay, strays are kept under another name.
//!
//! Either way the folder gets a name first under which the next start does not load it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_protocol::Uuid;

use super::{FailedReplica, LogDirectory, LogDirs, Replica};
use crate::error::{SYNC, StorageError};
use klamm_layout::names::{FolderKind, TopicPartition, folder_name};

impl LogDirs {
    /// Takes a partition out and renames its folder, so that it is not found on the next start even if it is
    /// not removed before. Whether there was one. The files go with [`remove_deleted`](Self::remove_deleted).
    pub fn delete(&self, partition: &TopicPartition, now_ms: i64) -> Result<bool, StorageError> {
        let directories = self.take_out(partition, now_ms)?;
        self.forget(&directories, |name| name == partition)?;
        Ok(!directories.is_empty())
    }

    /// The same for many. Goes on with the others where one cannot be deleted; returns what the disk refused.
    pub fn delete_all(
        &self,
        partitions: &BTreeSet<TopicPartition>,
        now_ms: i64,
    ) -> Vec<StorageError> {
        let mut errors = Vec::new();
        for partition in partitions {
            match self.take_out(partition, now_ms) {
                Ok(taken) => taken.iter().for_each(|directory| {
                    _ = directory.checkpoints().deleted.insert(partition.clone())
                }),
                Err(error) => errors.push(error),
            }
        }
        errors
            .extend(self.online().filter_map(|directory| {
                self.on(directory, self.settle_deletions(directory)).err()
            }));
        errors
    }

    /// Among many logs only the renames are made durable. The checkpoints follow with their next write, or
    /// before a name is used again.
    fn settle_deletions(&self, directory: &LogDirectory) -> Result<(), StorageError> {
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
            self.on(directory, checkpoints.forget_deleted(&*self.disk))
        } else {
            Ok(())
        }
    }

    /// Returns the directories that had something of the partition.
    fn take_out(
        &self,
        partition: &TopicPartition,
        now_ms: i64,
    ) -> Result<Vec<Arc<LogDirectory>>, StorageError> {
        let found = {
            let _changing = self.changing.lock();
            let mut contents = self.contents.write();
            contents.vanished.remove(partition);
            [
                contents.replicas.remove(partition),
                contents.futures.remove(partition),
            ]
        };
        let mut directories = Vec::new();
        for replica in found.into_iter().flatten() {
            self.retire(partition, &replica, now_ms)?;
            directories.push(replica.directory);
        }
        let failed = self.contents.write().failed.remove(partition);
        if let Some(failed) = failed {
            self.rename_failed(partition, &failed, FolderKind::Deleted, now_ms)?;
            directories.push(failed.directory);
        }
        Ok(directories)
    }

    /// Removes what the checkpoints of these directories say of partitions whose folders were renamed: they
    /// are not to be taken for those of the next partition of that name.
    pub(super) fn forget(
        &self,
        directories: &[Arc<LogDirectory>],
        is_gone: impl Fn(&TopicPartition) -> bool,
    ) -> Result<(), StorageError> {
        let is_meant =
            |known: &&Arc<LogDirectory>| directories.iter().any(|one| Arc::ptr_eq(one, known));
        for directory in self.online().filter(is_meant) {
            self.on(
                directory,
                directory.checkpoints().forget(&*self.disk, &is_gone),
            )?;
        }
        Ok(())
    }

    /// Takes a partition that the metadata does not know out, and renames its folder to Kafka's `-stray`
    /// name, under which it is never loaded and never removed. A copy of it that was on the move goes.
    /// Nothing is done, and `false` returned, where there is none or it belongs to another topic than this.
    pub fn set_aside(
        &self,
        partition: &TopicPartition,
        topic_id: Option<Uuid>,
        now_ms: i64,
    ) -> Result<bool, StorageError> {
        let failed = remove_if(&mut self.contents.write().failed, partition, |failed| {
            failed.topic_id == topic_id
        });
        if let Some(failed) = failed {
            self.rename_failed(partition, &failed, FolderKind::Stray, now_ms)?;
            self.forget(&[failed.directory], |name| name == partition)?;
            return Ok(true);
        }
        let (replica, future) = {
            let _changing = self.changing.lock();
            let mut contents = self.contents.write();
            let replica = remove_if(&mut contents.replicas, partition, |replica| {
                replica.topic_id == topic_id
            });
            let Some(replica) = replica else {
                return Ok(false);
            };
            (replica, contents.futures.remove(partition))
        };
        future.map_or(Ok(()), |future| self.retire(partition, &future, now_ms))?;
        self.keep_as_stray(partition, &replica, now_ms)?;
        Ok(true)
    }

    pub(super) fn keep_as_stray(
        &self,
        partition: &TopicPartition,
        replica: &Replica,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        self.on(&replica.directory, replica.log.close(true))?;
        self.rename(partition, replica, FolderKind::Stray, now_ms)?;
        self.on(&replica.directory, replica.log.sync_names())?;
        self.forget(&[Arc::clone(&replica.directory)], |name| name == partition)
    }

    fn rename_failed(
        &self,
        partition: &TopicPartition,
        failed: &FailedReplica,
        kind: FolderKind,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let to = failed
            .directory
            .path()
            .join(folder_name(partition, kind, self.unique(now_ms)));
        let renamed = self.disk.rename(&failed.path, &to);
        self.on(
            &failed.directory,
            renamed.map_err(|e| StorageError::new("rename", &failed.path, e)),
        )
    }

    pub(super) fn retire(
        &self,
        partition: &TopicPartition,
        replica: &Replica,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        self.rename(partition, replica, FolderKind::Deleted, now_ms)?;
        let due_ms = now_ms.saturating_add(replica.log.config().file_delete_delay_ms);
        self.deleted.lock().push((due_ms, Arc::clone(&replica.log)));
        Ok(())
    }

    /// Ends appends to a replica and gives its folder the name of another kind.
    fn rename(
        &self,
        partition: &TopicPartition,
        replica: &Replica,
        kind: FolderKind,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let name = folder_name(partition, kind, self.unique(now_ms));
        replica.log.end_appends();
        replica
            .directory
            .replica_count()
            .fetch_sub(1, Ordering::Relaxed);
        self.on(
            &replica.directory,
            replica.log.rename(&replica.directory.path().join(name)),
        )
    }

    /// Removes folders and segments whose deletion is due. Takes as long as the file system needs for it.
    pub fn remove_deleted(&self, now_ms: i64) -> Result<(), StorageError> {
        let due: Vec<_> = self
            .deleted
            .lock()
            .extract_if(.., |(due_ms, _)| *due_ms <= now_ms)
            .collect();
        let due = due
            .into_iter()
            .filter(|(_, log)| !self.is_offline(&log.dir()));
        // A folder that cannot be removed keeps no other one.
        let errors: Vec<StorageError> = due.filter_map(|(_, log)| log.remove().err()).collect();
        if let Some(error) = errors.into_iter().next() {
            return Err(error);
        }

        self.online().try_for_each(|directory| {
            self.on(directory, self.remove_deleted_files(directory, now_ms))
        })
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
}

fn remove_if<T>(
    all: &mut BTreeMap<TopicPartition, T>,
    partition: &TopicPartition,
    is_meant: impl FnOnce(&T) -> bool,
) -> Option<T> {
    all.get(partition)
        .is_some_and(is_meant)
        .then(|| all.remove(partition))?
}
