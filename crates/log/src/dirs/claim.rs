//! The one decision about a partition that the metadata has on this broker, from all its folders.
//!
//! | The partition has | It gets |
//! |---|---|
//! | a replica in an offline directory | nothing |
//! | folders of another topic with its name | these become strays, and the rest decides |
//! | a replica | that replica; a move goes on if its copy was made from it |
//! | only the copy of a move | that copy if it is complete or the last one, and else a new log |
//! | a folder that cannot be loaded | nothing if there is no other replica, and else a new log |
//! | a replica in the trash | that replica: its topic was undeleted |
//! | nothing | a new log |
//!
//! Invariant: no folder is cut or removed here unless another one has all its records.
//!
//! The copy of a move is the future log in another log directory (KIP-113). A stray is a folder in the trash that only
//! a person removes.

use std::sync::Arc;

use klamm_layout::names::{FolderKind, TopicPartition, folder_name};
use klamm_protocol::Uuid;

use super::namesakes::is_prefix;
use super::{CreateError, LogDirs, Replica};
use crate::checkpoint::PartitionMetadata;
use crate::config::LogConfig;
use crate::error::StorageError;

/// A replica that the metadata has on this broker.
#[derive(Clone, Debug)]
pub struct Claim {
    /// The partition.
    pub partition: TopicPartition,
    /// Its topic's id.
    pub topic_id: Uuid,
    /// The assigned directory. `None` if the broker chooses: none is assigned, or its disk is gone.
    pub directory: Option<Uuid>,
    /// Whether no other broker has a replica.
    pub is_alone: bool,
    /// Whether a mirror or a restore writes it, and so copies the records again that its end has lost.
    pub is_mirrored: bool,
    /// The settings of its log.
    pub config: Arc<LogConfig>,
}

impl Claim {
    /// Whether a folder with this id belongs to the topic.
    ///
    /// A folder that has lost its id may be that of an earlier topic of the same name. Unless its directory's list
    /// has given it back, it is trusted only if there is no other replica to copy the records from.
    fn owns(&self, known: Option<Uuid>) -> bool {
        match known {
            None => true,
            Some(Uuid::ZERO) => self.is_alone,
            Some(known) => {
                known == self.topic_id || PartitionMetadata::is_damaged_id(known, self.topic_id)
            }
        }
    }

    /// Whether the copy of a move may become the replica without its original. Kafka assigns the new directory
    /// when the copy is complete. A part of the records must not pass for a replica while others have them all.
    fn may_adopt(&self, future: &Replica) -> bool {
        self.is_alone || self.directory.is_some() && self.directory == future.directory.id()
    }
}

impl LogDirs {
    /// Returns the partition's replica, as the table at the head of `claim.rs` decides.
    pub fn claim(&self, claim: &Claim, now_ms: i64) -> Result<Replica, CreateError> {
        ClaimResolver { dirs: self }.run(claim, now_ms)
    }
}

/// Decides which folder becomes the replica, and moves the others to the trash.
struct ClaimResolver<'a> {
    dirs: &'a LogDirs,
}

impl ClaimResolver<'_> {
    fn run(&self, claim: &Claim, now_ms: i64) -> Result<Replica, CreateError> {
        let partition = &claim.partition;
        // If loading has found folders of several topics with this name, the one with this id becomes the replica.
        self.dirs.catalog.choose(partition, claim.topic_id);
        let is_offline = |replica: Replica| !replica.directory.is_online();
        if self.dirs.catalog.get(partition).is_some_and(is_offline) {
            return Err(CreateError::NoDirectory);
        }
        self.restore_topic_id(claim)?;
        self.set_unusable_aside(claim, now_ms)?;
        // If the partition's folder is gone, its high watermark is kept, so that the new log knows what it lacks.
        self.dirs.suspects.claim_vanished(partition, claim.topic_id);

        let replica = match (
            self.dirs.catalog.get(partition),
            self.dirs.catalog.future(partition),
        ) {
            (Some(current), None) => current,
            (Some(current), Some(future)) => self.settle_move(claim, current, future, now_ms)?,
            (None, Some(future)) => self.replace_source(claim, future, now_ms)?,
            (None, None) => self.undelete_or_create(claim, now_ms)?,
        };

        // The folder has no id, or a damaged one. Its records can be served even if the write fails.
        if replica.topic_id != Some(claim.topic_id)
            && let Err(error) = self.dirs.catalog.assign_topic_id(partition, claim.topic_id)
        {
            tracing::error!("cannot write the topic id: {error}");
        }

        // The log has lost committed records at its end, and no leader will send them again. They
        // become a hole, so that the repair looks for them in tiered storage.
        if claim.is_alone && !claim.is_mirrored && replica.log.damage().is_short() {
            if let Err(error) = replica.log.damage_tracker().pass_lost_end(now_ms) {
                tracing::warn!(
                    "{partition}: cannot start to recover the records that are missing at the end of the \
                    log: {error}"
                );
            }
            self.dirs.suspects.notify();
        }
        Ok(replica)
    }

    /// Gives a replica that has lost its topic's id that id again, if its directory's list confirms it.
    fn restore_topic_id(&self, claim: &Claim) -> Result<(), StorageError> {
        let partition = &claim.partition;
        let is_confirmed = self.dirs.catalog.get(partition).is_some_and(|replica| {
            replica.topic_id == Some(Uuid::ZERO)
                && self.dirs.directories.had_topic(
                    &replica.directory,
                    &partition.topic,
                    claim.topic_id,
                )
        });
        if is_confirmed {
            self.dirs
                .catalog
                .assign_topic_id(partition, claim.topic_id)?;
        }
        Ok(())
    }

    /// Makes strays of the folders that cannot be the replica.
    fn set_unusable_aside(&self, claim: &Claim, now_ms: i64) -> Result<(), CreateError> {
        let partition = &claim.partition;
        let current = self.dirs.catalog.get(partition);
        let failed = self.dirs.catalog.failed(partition);

        // The only copy of a partition is left for the operator. Any other is fetched again.
        let unusable_id = match (&current, &failed) {
            _ if claim.is_alone => None,
            (Some(current), _) => Some(current.topic_id).filter(|id| *id == Some(Uuid::ZERO)),
            (None, Some(failed)) if failed.directory.is_online() => {
                Some(failed.topic_id).filter(|id| claim.owns(*id))
            }
            (None, _) => None,
        };
        if let Some(topic_id) = unusable_id {
            self.dirs.replace_unusable(partition, topic_id, now_ms)?;
        }

        self.dirs.set_namesakes_aside(partition, now_ms);
        let reason = "it belongs to another topic with the same name";
        self.dirs
            .set_aside(partition, |id| !claim.owns(id), reason, now_ms)?;
        Ok(())
    }

    /// Decides between a replica and the copy of a move.
    fn settle_move(
        &self,
        claim: &Claim,
        current: Replica,
        future: Replica,
        now_ms: i64,
    ) -> Result<Replica, CreateError> {
        let partition = &claim.partition;
        let is_elsewhere = !Arc::ptr_eq(&current.directory, &future.directory);
        // A copy in an offline directory cannot be touched. One that the replica continues stays, and its move goes on.
        if !future.directory.is_online() || is_elsewhere && is_prefix(&future.log, &current.log) {
            return Ok(current);
        }

        // An earlier release has made an empty replica beside the copy, whose original is gone. The empty one goes to
        // the trash, and loses its entries in the checkpoints.
        if current.log.log_end_offset() == 0 && future.log.size() > 0 && claim.may_adopt(&future) {
            self.dirs.catalog.remove_current(partition);
            self.dirs.trash.retire(partition, &current, now_ms)?;
            self.dirs
                .checkpointer
                .forget(&[Arc::clone(&current.directory)], |name| name == partition)?;
            return self.adopt(partition, future);
        }

        // The copy has diverged, or lies in the replica's own directory. It goes to the trash, as a stray if it has
        // records that the replica lacks. A move to another directory starts over.
        self.dirs.catalog.remove_future(partition);
        let reason = "it is the future replica of a log directory move, and has records that the current \
            replica lacks";
        self.dirs
            .trash
            .dismiss(partition, &future, Some(&current), reason, now_ms)?;
        if let Some(target) = future.directory.id()
            && is_elsewhere
            && let Err(error) = self.dirs.moves.start_move(partition, target, now_ms)
        {
            tracing::warn!("cannot restart the log directory move of {partition}: {error}");
        }
        Ok(current)
    }

    /// Decides about the copy of a move whose original is not loaded.
    fn replace_source(
        &self,
        claim: &Claim,
        future: Replica,
        now_ms: i64,
    ) -> Result<Replica, CreateError> {
        let partition = &claim.partition;
        // The original may be in a folder that could not be loaded, or in a directory that is offline.
        self.dirs.catalog.check_unused(partition)?;
        if self.dirs.directories.online().count() < self.dirs.directories.len() {
            return Err(CreateError::NoDirectory);
        }

        if claim.may_adopt(&future) {
            return self.adopt(partition, future);
        }

        self.dirs.catalog.remove_future(partition);
        let reason = "it is the incomplete future replica of a log directory move, and the original \
            replica is missing";
        self.dirs
            .trash
            .dismiss(partition, &future, None, reason, now_ms)?;
        self.undelete_or_create(claim, now_ms)
    }

    /// Makes the copy of a move the replica.
    fn adopt(&self, partition: &TopicPartition, future: Replica) -> Result<Replica, CreateError> {
        let Replica { log, directory, .. } = &future;
        self.dirs.directories.check_place(directory, partition)?;
        self.dirs.checkpointer.free_name(directory, partition)?;
        let name = folder_name(partition, FolderKind::Current, 0);
        self.dirs.directories.on(
            directory,
            log.lifecycle().rename(&directory.path().join(name)),
        )?;

        self.dirs.catalog.promote_future(partition, future.clone());
        self.dirs.suspects.note_replacement(partition, &future);
        self.dirs
            .directories
            .on(directory, log.lifecycle().sync_names())?;

        tracing::warn!(
            "{partition}: the replica is missing, so the future replica of a log directory move in {} replaces it; \
             its log ends at offset {}",
            directory.path().display(),
            log.log_end_offset()
        );
        Ok(future)
    }

    fn undelete_or_create(&self, claim: &Claim, now_ms: i64) -> Result<Replica, CreateError> {
        let attempt = || match self.dirs.trash.undelete(claim, now_ms)? {
            Some(replica) => Ok(replica),
            None => self.dirs.create(
                &claim.partition,
                Some(claim.topic_id),
                claim.directory,
                Arc::clone(&claim.config),
                now_ms,
            ),
        };

        match attempt() {
            Err(CreateError::NotEmpty { path }) => {
                let reason = "it had the name of a new replica, but was not created by the broker";
                self.dirs
                    .trash
                    .make_stray(&claim.partition, &path, reason, now_ms)?;
                attempt()
            }
            outcome => outcome,
        }
    }
}
