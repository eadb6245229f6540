//! Taking partitions out, into the [trash](super::trash).
//!
//! A log's background work ends first. Then its folder gets a name under which the next start does not load it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_layout::names::{FolderKind, TopicPartition, folder_name};
use klamm_protocol::Uuid;

use super::deleted_topics::store_offsets;
use super::expiry::Expiry;
use super::namesakes::adds_nothing;
use super::trash::{Expiring, FolderKey};
use super::{FailedReplica, LogDirectory, LogDirs, Replica};
use crate::checkpoint::PartitionMetadata;
use crate::config::LogConfig;
use crate::disk;
use crate::error::{SYNC, StorageError};
use crate::files::trash::REASON_FILE;

/// A replica that committed metadata has taken from this broker.
#[derive(Clone, Debug)]
pub struct Removal {
    /// The partition.
    pub partition: TopicPartition,
    /// Folders of other topics with that name are left alone.
    pub topic_id: Uuid,
    /// What the metadata says.
    pub cause: RemovalCause,
}

/// Why a replica goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalCause {
    /// The partition is on other brokers now. The folder stays for its `file.delete.delay.ms`.
    Moved,
    /// The topic is deleted, and can come back until it expires.
    Deleted {
        /// When it was deleted.
        deleted_ms: i64,
        /// When it expires.
        expires_ms: i64,
    },
}

/// The folders of one partition that were taken out.
#[derive(Default)]
struct Taken {
    replicas: Vec<Replica>,
    future: Option<Replica>,
    failed: Option<FailedReplica>,
}

impl Taken {
    /// Returns the directories whose checkpoints may have the partition.
    fn directories(&self) -> Vec<Arc<LogDirectory>> {
        let loaded = self.replicas.iter().map(|replica| &replica.directory);
        let failed = self.failed.iter().map(|failed| &failed.directory);
        loaded.chain(failed).cloned().collect()
    }

    fn is_empty(&self) -> bool {
        self.replicas.is_empty() && self.future.is_none() && self.failed.is_none()
    }
}

impl LogDirs {
    /// Puts a partition's replica into the trash as one that has moved, whatever its topic is. Returns whether there
    /// was one. The files go with [`remove_deleted`](Self::remove_deleted).
    pub fn delete(&self, partition: &TopicPartition, now_ms: i64) -> Result<bool, StorageError> {
        let topic_id = self.get(partition).map(|replica| replica.topic_id);
        let taken = self.take_out(partition, |id| topic_id.is_none_or(|meant| id == meant));
        self.expire(partition, &taken, RemovalCause::Moved, now_ms)?;
        self.forget(&taken.directories(), |name| name == partition)?;
        Ok(!taken.is_empty())
    }

    /// Puts replicas into the trash, where they expire. Goes on with the others if one cannot be renamed, and returns
    /// what the disk refused.
    pub fn delete_all(&self, removals: &[Removal], now_ms: i64) -> Vec<StorageError> {
        let mut errors = Vec::new();
        for removal in removals {
            let partition = &removal.partition;
            let is_meant = |id: Option<Uuid>| {
                id.is_some_and(|id| {
                    id == removal.topic_id || PartitionMetadata::is_damaged_id(id, removal.topic_id)
                })
            };
            let taken = self.take_out(partition, is_meant);
            match self.expire(partition, &taken, removal.cause, now_ms) {
                Ok(()) => {
                    for directory in taken.directories() {
                        directory.checkpoints().deleted.insert(partition.clone());
                    }
                }
                Err(error) => errors.push(error),
            }
        }

        for directory in self.online() {
            errors.extend(self.on(directory, self.settle_deletions(directory)).err());
        }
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

    /// Takes out those folders of a partition whose topic id is meant.
    fn take_out(
        &self,
        partition: &TopicPartition,
        is_meant: impl Fn(Option<Uuid>) -> bool,
    ) -> Taken {
        let _changing = self.changing.lock();
        let contents = &mut *self.contents.write();
        let name = partition..=partition;
        let is_its = |_: &TopicPartition, replica: &mut Replica| is_meant(replica.topic_id);

        let mut taken = Taken::default();
        let current = contents.replicas.extract_if(name.clone(), is_its);
        taken.replicas.extend(current.map(|(_, replica)| replica));
        if let Some(namesakes) = contents.namesakes.get_mut(partition) {
            let meant = namesakes.extract_if(.., |replica| is_meant(replica.topic_id));
            taken.replicas.extend(meant);
        }

        let future = contents.futures.extract_if(name.clone(), is_its).next();
        taken.future = future.map(|(_, future)| future);
        let failed = contents
            .failed
            .extract_if(name, |_, failed| is_meant(failed.topic_id))
            .next();
        taken.failed = failed.map(|(_, failed)| failed);
        taken
    }

    /// Puts the folders into the trash, each with the time at which it expires. Returns the first error.
    fn expire(
        &self,
        partition: &TopicPartition,
        taken: &Taken,
        cause: RemovalCause,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let expiry_of = |config: &LogConfig| match cause {
            RemovalCause::Moved => Expiry::after(config.file_delete_delay_ms, now_ms),
            RemovalCause::Deleted {
                deleted_ms,
                expires_ms,
            } => Expiry {
                since_ms: deleted_ms,
                expires_ms,
                is_of_deleted_topic: true,
            },
        };

        // Each folder is tried, since all of them have been taken out.
        let mut outcome = Ok(());
        for replica in &taken.replicas {
            let expiry = expiry_of(&replica.log.config());
            outcome = outcome.and(self.move_to_trash(partition, replica, expiry));
        }
        // An undelete needs no future log, so that expires early whatever the cause is.
        if let Some(future) = &taken.future {
            outcome = outcome.and(self.retire(partition, future, now_ms));
        }
        if let Some(failed) = &taken.failed {
            // A folder that could not be loaded has no settings of its own.
            let expiry = expiry_of(&LogConfig::default());
            outcome = outcome.and(self.move_failed_to_trash(partition, failed, expiry));
        }
        outcome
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
        for directory in self.online().filter(is_meant) {
            self.on(
                directory,
                directory.checkpoints().forget(&*self.disk, &is_gone),
            )?;
        }
        Ok(())
    }

    /// Returns the partitions that have a folder here, also one that is being filled or could not be loaded.
    pub fn partitions_with_folders(&self) -> BTreeSet<TopicPartition> {
        let contents = self.contents.read();
        let loaded = contents.replicas.keys().chain(contents.futures.keys());
        let others = contents.namesakes.keys().chain(contents.failed.keys());
        loaded.chain(others).cloned().collect()
    }

    /// Makes strays of those folders of a partition whose topic id is meant. Returns whether there were any.
    pub fn set_aside(
        &self,
        partition: &TopicPartition,
        is_meant: impl Fn(Option<Uuid>) -> bool,
        reason: &str,
        now_ms: i64,
    ) -> Result<bool, StorageError> {
        let taken = self.take_out(partition, is_meant);

        // Each folder is tried, since all of them have been taken out.
        let mut outcome = Ok(());
        if let Some(future) = &taken.future {
            let is_original = |replica: &&Replica| replica.topic_id == future.topic_id;
            let original = taken.replicas.iter().find(is_original);
            outcome = self.dismiss(partition, future, original, reason, now_ms);
        }
        for replica in &taken.replicas {
            outcome = outcome.and(self.keep_as_stray(partition, replica, reason, now_ms));
        }
        if let Some(failed) = &taken.failed {
            let renamed = self.make_stray(partition, &failed.path, reason, now_ms);
            outcome = outcome.and(self.on(&failed.directory, renamed));
        }

        outcome?;
        self.forget(&taken.directories(), |name| name == partition)?;
        Ok(!taken.is_empty())
    }

    /// Lets a copy expire if it has no record that `kept` lacks, and keeps it as a stray otherwise.
    pub(super) fn dismiss(
        &self,
        partition: &TopicPartition,
        copy: &Replica,
        kept: Option<&Replica>,
        reason: &str,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        if copy.log.size() == 0 || kept.is_some_and(|kept| adds_nothing(&copy.log, &kept.log)) {
            self.retire(partition, copy, now_ms)
        } else {
            self.keep_as_stray(partition, copy, reason, now_ms)
        }
    }

    /// The caller removes the replica from the checkpoints.
    pub(super) fn keep_as_stray(
        &self,
        partition: &TopicPartition,
        replica: &Replica,
        reason: &str,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let Replica { log, directory, .. } = replica;
        // A log that cannot be closed in order is still kept.
        if let Err(error) = self.on(directory, log.close(/* sync */ true)) {
            tracing::warn!("{error}");
        }

        let from = log.dir();
        let to = self.stray_path(partition, &from, now_ms);
        if self.rename_replica(replica, &to)? {
            self.explain_stray(&from, &to, reason);
            self.on(directory, log.sync_names())?;
        }
        Ok(())
    }

    /// Makes a stray of a folder that has no open log.
    pub(super) fn make_stray(
        &self,
        partition: &TopicPartition,
        from: &Path,
        reason: &str,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let to = self.stray_path(partition, from, now_ms);
        self.rename_folder(from, &to)?;
        self.explain_stray(from, &to, reason);
        Ok(())
    }

    fn stray_path(&self, partition: &TopicPartition, from: &Path, now_ms: i64) -> PathBuf {
        self.unused_path(|counter| {
            let unique = u128::from(now_ms as u64) << 64 | u128::from(counter);
            from.with_file_name(folder_name(partition, FolderKind::Stray, unique))
        })
    }

    /// The counter restarts at 0 with each start, so an older folder may have the first name.
    fn unused_path(&self, path_of: impl Fn(u64) -> PathBuf) -> PathBuf {
        loop {
            let path = path_of(self.folders_made.fetch_add(1, Ordering::Relaxed));
            if self.disk.metadata(&path).is_err() {
                return path;
            }
        }
    }

    fn explain_stray(&self, from: &Path, to: &Path, reason: &str) {
        tracing::warn!(
            "{} is kept in the trash as {}, because {reason}",
            from.display(),
            to.display()
        );
        // The log has the reason too, if a full disk does not take it.
        let _ = disk::replace_file(
            &*self.disk,
            &to.join(REASON_FILE),
            reason.as_bytes(),
            /* sync */ false,
        );
    }

    /// Puts a copy whose records are in another place into the trash, for its `file.delete.delay.ms`.
    pub(super) fn retire(
        &self,
        partition: &TopicPartition,
        replica: &Replica,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let expiry = Expiry::after(replica.log.config().file_delete_delay_ms, now_ms);
        self.move_to_trash(partition, replica, expiry)
    }

    fn move_to_trash(
        &self,
        partition: &TopicPartition,
        replica: &Replica,
        expiry: Expiry,
    ) -> Result<(), StorageError> {
        let path = self.expiring_path(partition, &replica.directory, expiry);
        if expiry.is_of_deleted_topic {
            replica.log.end_work();
            store_offsets(&*self.disk, &replica.log);
        }

        if !self.rename_replica(replica, &path)? {
            return Ok(());
        }

        let key = FolderKey::new(replica.topic_id, expiry, partition.partition, path);
        let folder = Expiring::new(&replica.directory, expiry, Some(Arc::clone(&replica.log)));
        self.trash.contents.lock().folders.insert(key, folder);
        Ok(())
    }

    fn move_failed_to_trash(
        &self,
        partition: &TopicPartition,
        failed: &FailedReplica,
        expiry: Expiry,
    ) -> Result<(), StorageError> {
        let path = self.expiring_path(partition, &failed.directory, expiry);
        self.on(&failed.directory, self.rename_folder(&failed.path, &path))?;

        let key = FolderKey::new(failed.topic_id, expiry, partition.partition, path);
        let folder = Expiring::new(&failed.directory, expiry, None);
        self.trash.contents.lock().folders.insert(key, folder);
        Ok(())
    }

    fn expiring_path(
        &self,
        partition: &TopicPartition,
        directory: &LogDirectory,
        expiry: Expiry,
    ) -> PathBuf {
        self.unused_path(|counter| {
            let name = folder_name(partition, FolderKind::Deleted, expiry.unique(counter));
            directory.path().join(name)
        })
    }

    fn rename_folder(&self, from: &Path, to: &Path) -> Result<(), StorageError> {
        let renamed = self.disk.rename(from, to);
        renamed.map_err(|error| StorageError::new("rename", from, error))
    }

    /// Ends a replica's work and renames its folder. Returns false if somebody has removed the folder.
    fn rename_replica(&self, replica: &Replica, to: &Path) -> Result<bool, StorageError> {
        let Replica { log, directory, .. } = replica;
        log.end_work();
        directory.replica_count().fetch_sub(1, Ordering::Relaxed);

        match self.on(directory, log.rename(to)) {
            Err(error) if error.is_not_found() => Ok(false),
            renamed => renamed.map(|()| true),
        }
    }
}
