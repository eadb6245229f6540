//! Moves folders into the trash.
//!
//! A log's background work ends first. Then its folder gets a name that startup does not load.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_layout::names::{FolderKind, TopicPartition, folder_name};

use super::expiry::Expiry;
use super::undelete::store_offsets;
use super::{ExpiringFolder, FolderKey, Trash};
use crate::dirs::namesakes::adds_nothing;
use crate::dirs::{FailedReplica, LogDirectory, Replica};
use crate::disk;
use crate::error::StorageError;
use crate::files::trash::REASON_FILE;

impl Trash {
    /// Lets a copy expire if it has no record that `kept` lacks, and keeps it as a stray otherwise.
    pub(in crate::dirs) fn dismiss(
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
    pub(in crate::dirs) fn keep_as_stray(
        &self,
        partition: &TopicPartition,
        replica: &Replica,
        reason: &str,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let Replica { log, directory, .. } = replica;
        // A log that cannot be closed in order is still kept.
        if let Err(error) = self.directories.on(directory, log.close(/* sync */ true)) {
            tracing::warn!("{error}");
        }

        let from = log.dir();
        let to = self.stray_path(partition, &from, now_ms);
        if self.rename_replica(replica, &to)? {
            self.explain_stray(&from, &to, reason);
            self.directories
                .on(directory, log.lifecycle().sync_names())?;
        }
        Ok(())
    }

    /// Makes a stray of a folder that has no open log.
    pub(in crate::dirs) fn make_stray(
        &self,
        partition: &TopicPartition,
        from: &Path,
        reason: &str,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let to = self.stray_path(partition, from, now_ms);
        self.directories.rename_folder(from, &to)?;
        self.explain_stray(from, &to, reason);
        Ok(())
    }

    fn stray_path(&self, partition: &TopicPartition, from: &Path, now_ms: i64) -> PathBuf {
        self.directories.unused_path(|counter| {
            let unique = u128::from(now_ms as u64) << 64 | u128::from(counter);
            from.with_file_name(folder_name(partition, FolderKind::Stray, unique))
        })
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
    pub(in crate::dirs) fn retire(
        &self,
        partition: &TopicPartition,
        replica: &Replica,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let expiry = Expiry::after(replica.log.config().file_delete_delay_ms, now_ms);
        self.move_to_trash(partition, replica, expiry)
    }

    pub(in crate::dirs) fn move_to_trash(
        &self,
        partition: &TopicPartition,
        replica: &Replica,
        expiry: Expiry,
    ) -> Result<(), StorageError> {
        let path = self.expiring_path(partition, &replica.directory, expiry);
        if expiry.is_of_deleted_topic {
            replica.log.lifecycle().end_work();
            store_offsets(&*self.disk, &replica.log);
        }

        if !self.rename_replica(replica, &path)? {
            return Ok(());
        }

        let key = FolderKey::new(replica.topic_id, expiry, partition.partition, path);
        let folder =
            ExpiringFolder::new(&replica.directory, expiry, Some(Arc::clone(&replica.log)));
        self.contents.lock().folders.insert(key, folder);
        Ok(())
    }

    pub(in crate::dirs) fn move_failed_to_trash(
        &self,
        partition: &TopicPartition,
        failed: &FailedReplica,
        expiry: Expiry,
    ) -> Result<(), StorageError> {
        let path = self.expiring_path(partition, &failed.directory, expiry);
        self.directories.on(
            &failed.directory,
            self.directories.rename_folder(&failed.path, &path),
        )?;

        let key = FolderKey::new(failed.topic_id, expiry, partition.partition, path);
        let folder = ExpiringFolder::new(&failed.directory, expiry, None);
        self.contents.lock().folders.insert(key, folder);
        Ok(())
    }

    fn expiring_path(
        &self,
        partition: &TopicPartition,
        directory: &LogDirectory,
        expiry: Expiry,
    ) -> PathBuf {
        self.directories.unused_path(|counter| {
            let name = folder_name(partition, FolderKind::Deleted, expiry.unique(counter));
            directory.path().join(name)
        })
    }

    /// Ends a replica's work and renames its folder. Returns false if somebody has removed the folder.
    fn rename_replica(&self, replica: &Replica, to: &Path) -> Result<bool, StorageError> {
        let Replica { log, directory, .. } = replica;
        log.lifecycle().end_work();
        directory.replica_count().fetch_sub(1, Ordering::Relaxed);

        match self.directories.on(directory, log.lifecycle().rename(to)) {
            Err(error) if error.is_not_found() => Ok(false),
            renamed => renamed.map(|()| true),
        }
    }
}
