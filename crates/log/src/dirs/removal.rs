//! Removes partitions from the catalog and the checkpoints, and hands their folders to the trash.

use klamm_layout::names::TopicPartition;
use klamm_protocol::Uuid;

use super::catalog::PartitionFolders;
use super::trash::expiry::Expiry;
use super::{LogDirs, Replica};
use crate::checkpoint::PartitionMetadata;
use crate::config::LogConfig;
use crate::error::StorageError;

/// A replica that committed metadata has taken from this broker.
#[derive(Clone, Debug)]
pub struct Removal {
    /// The partition.
    pub partition: TopicPartition,
    /// Folders of other topics with that name are left alone.
    pub topic_id: Uuid,
    /// The reason for the removal, according to the metadata.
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

impl LogDirs {
    /// Puts a partition's replica into the trash as one that has moved, whatever its topic is. Returns whether there
    /// was one. The files go with [`remove_deleted`](super::Trash::remove_deleted).
    pub fn delete(&self, partition: &TopicPartition, now_ms: i64) -> Result<bool, StorageError> {
        let topic_id = self.catalog.get(partition).map(|replica| replica.topic_id);
        let taken = self
            .catalog
            .take_out(partition, |id| topic_id.is_none_or(|meant| id == meant));
        self.expire(partition, &taken, RemovalCause::Moved, now_ms)?;
        self.checkpointer
            .forget(&taken.directories(), |name| name == partition)?;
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
            let taken = self.catalog.take_out(partition, is_meant);
            match self.expire(partition, &taken, removal.cause, now_ms) {
                Ok(()) => {
                    for directory in taken.directories() {
                        directory.checkpoints().deleted.insert(partition.clone());
                    }
                }
                Err(error) => errors.push(error),
            }
        }

        // A topic that has expired already may leave nothing else in this broker's trash.
        let expired = removals.iter().filter_map(|removal| match removal.cause {
            RemovalCause::Deleted { expires_ms, .. } if expires_ms <= now_ms => {
                Some(removal.topic_id)
            }
            _ => None,
        });
        let _ = self.trash.cuts().remove_topics(&expired.collect());

        for directory in self.directories.online() {
            errors.extend(
                self.directories
                    .on(directory, self.checkpointer.settle_deletions(directory))
                    .err(),
            );
        }
        errors
    }

    /// Puts the folders into the trash, each with the time at which it expires. Returns the first error.
    fn expire(
        &self,
        partition: &TopicPartition,
        taken: &PartitionFolders,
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
            outcome = outcome.and(self.trash.move_to_trash(partition, replica, expiry));
        }
        // An undelete needs no future log, so that expires early whatever the cause is.
        if let Some(future) = &taken.future {
            outcome = outcome.and(self.trash.retire(partition, future, now_ms));
        }
        if let Some(failed) = &taken.failed {
            // A folder that could not be loaded has no settings of its own.
            let expiry = expiry_of(&LogConfig::default());
            outcome = outcome.and(self.trash.move_failed_to_trash(partition, failed, expiry));
        }
        outcome
    }

    /// Makes strays of those folders of a partition whose topic id is meant. Returns whether there were any.
    pub fn set_aside(
        &self,
        partition: &TopicPartition,
        is_meant: impl Fn(Option<Uuid>) -> bool,
        reason: &str,
        now_ms: i64,
    ) -> Result<bool, StorageError> {
        let taken = self.catalog.take_out(partition, is_meant);

        // Each folder is tried, since all of them have been taken out.
        let mut outcome = Ok(());
        if let Some(future) = &taken.future {
            let is_original = |replica: &&Replica| replica.topic_id == future.topic_id;
            let original = taken.replicas.iter().find(is_original);
            outcome = self
                .trash
                .dismiss(partition, future, original, reason, now_ms);
        }
        for replica in &taken.replicas {
            outcome = outcome.and(self.trash.keep_as_stray(partition, replica, reason, now_ms));
        }
        if let Some(failed) = &taken.failed {
            let renamed = self
                .trash
                .make_stray(partition, &failed.path, reason, now_ms);
            outcome = outcome.and(self.directories.on(&failed.directory, renamed));
        }

        outcome?;
        self.checkpointer
            .forget(&taken.directories(), |name| name == partition)?;
        Ok(!taken.is_empty())
    }

    /// Makes strays of those that were not chosen. What the disk refuses stays for the next start.
    pub(super) fn set_namesakes_aside(&self, partition: &TopicPartition, now_ms: i64) {
        for other in self.catalog.take_namesakes(partition) {
            if !other.directory.is_online() {
                continue;
            }

            let reason = "it belongs to another topic with the same name";
            let outcome = self
                .trash
                .keep_as_stray(partition, &other, reason, now_ms)
                .and_then(|()| {
                    self.checkpointer
                        .forget(&[other.directory], |name| name == partition)
                });
            if let Err(error) = outcome {
                tracing::error!("{error}");
            }
        }
    }

    /// Sets a copy aside that cannot be loaded, or has lost its topic's id, so that a new log can fetch the partition
    /// from the other replicas. That log is suspect until it has the committed records of this one.
    pub(super) fn replace_unusable(
        &self,
        partition: &TopicPartition,
        topic_id: Option<Uuid>,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let (high_watermark, cause) =
            match (self.catalog.get(partition), self.catalog.failed(partition)) {
                (Some(replica), _) => (
                    replica.log.high_watermark(),
                    "the partition's directory had lost its topic id",
                ),
                (None, Some(failed)) => (
                    failed.high_watermark,
                    "the partition's directory could not be loaded",
                ),
                (None, None) => return Ok(()),
            };
        self.suspects
            .remember_copy(partition, high_watermark, cause);
        if high_watermark > 0 {
            for directory in self.directories.online() {
                directory.checkpoints().vanished.insert(partition.clone());
            }
        }
        self.set_aside(partition, |id| id == topic_id, cause, now_ms)
            .map(drop)
    }
}
