//! Replaces a compacted log by a whole copy of another replica's, so that two histories of
//! compaction never mix.
//!
//! The copy lies in the replica's own log directory. It gets the committed records from the source,
//! and the newer ones from the old log, which stays in use meanwhile.
//!
//! Startup needs no rule for it, and neither do Kafka and earlier releases. An unfinished copy is
//! named like an expired `-delete` directory, which all of them remove. Once it is durable, it
//! becomes a future log, which all of them adopt if the old log is gone.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_layout::names::{FolderKind, TopicPartition, folder_name};
use thiserror::Error;

use super::folders::remove_folder;
use super::movement::{COPY_BYTES, append};
use super::namesakes::is_prefix;
use super::trash::expiry::unique_of;
use super::{CreateError, LogDirs, Replica};
use crate::disk;
use crate::error::StorageError;
use crate::log::{AppendError, DamageKind, Log, Offer, ReadError};

/// The first four of the unique digits in the name of an unfinished copy.
const UNFINISHED_MARK: u128 = 0xffff << 112;

/// Why a log cannot be replaced from a source. The old log stays.
#[derive(Clone, Debug, Error)]
pub enum ReplacementError {
    /// The source lacks records that the old log may have.
    #[error("the source replica lacks offset {0}")]
    Incomplete(i64),
    /// The source, or the old log after a truncation, has other records at the same offsets.
    #[error("the two logs have diverged")]
    Diverged,
    /// A tombstone may be gone whose key has been copied already.
    #[error("compaction has removed tombstones during the copy")]
    Overtaken,
    /// The replica is being moved, or has been deleted or closed.
    #[error("the replica is being moved, deleted or closed")]
    Outdated,
    /// The copy's directory could not be created.
    #[error(transparent)]
    Create(#[from] CreateError),
    /// The old log could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The copy rejected the batches.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// The disk failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// The replica that a [`Replacement`] is copied from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplacementSource {
    /// The leader. The copy may end after the old log, so it must be finished in the same epoch.
    Leader {
        /// The leader's log start offset, as far as it is known.
        log_start_offset: i64,
    },
    /// An in-sync follower.
    Follower,
}

/// A copy in progress. It must be finished or discarded. All steps wait for the disk.
#[derive(Debug)]
pub struct Replacement {
    partition: TopicPartition,
    old: Replica,
    new: Replica,
    is_from_leader: bool,
    /// The source has no further batches below this offset.
    next_offset: i64,
    /// The offset at which the source must have the same leader epoch as the old log.
    witness_offset: i64,
    /// All batches below this offset come from the source.
    end_offset: i64,
    /// The offset below which the source has removed tombstones. `None` before its first response.
    source_purged_offset: Option<i64>,
}

impl Replacement {
    /// Creates the empty copy that is to replace `log`.
    pub fn begin(
        dirs: &LogDirs,
        partition: &TopicPartition,
        log: &Arc<Log>,
        source: ReplacementSource,
        now_ms: i64,
    ) -> Result<Self, ReplacementError> {
        let _changing = dirs.catalog.lock_changes();
        let old = replaceable(dirs, partition, log)?;

        let start_offset = match source {
            ReplacementSource::Leader { log_start_offset } => {
                log_start_offset.max(log.log_start_offset())
            }
            ReplacementSource::Follower => log.log_start_offset(),
        };
        // The witness lies after the holes, because the leader epochs within them may be a guess.
        let after_holes = log
            .damage()
            .end_of(DamageKind::Missing)
            .map_or(0, |end| end + 1);
        let end_offset = after_holes
            .max(log.high_watermark())
            .max(log.purged_offset())
            .min(log.log_end_offset());

        let unique = UNFINISHED_MARK | dirs.directories.unique(now_ms);
        let name = folder_name(partition, FolderKind::Deleted, unique);
        let directory = Arc::clone(&old.directory);
        let new = dirs.directories.make_folder(
            directory,
            &name,
            old.topic_id,
            log.config(),
            start_offset,
            now_ms,
        )?;
        Ok(Self {
            partition: partition.clone(),
            old,
            new,
            is_from_leader: source != ReplacementSource::Follower,
            next_offset: start_offset,
            witness_offset: end_offset - 1,
            end_offset,
            source_purged_offset: None,
        })
    }

    /// Returns the offsets to request from the source next. `None` once the copy can be finished.
    pub fn wanted_offsets(&self) -> Option<Range<i64>> {
        // An offer has the source's leader epoch at the end of the requested offsets.
        if self.next_offset < self.witness_offset {
            return Some(self.next_offset..self.witness_offset);
        }

        let has_begun = self.source_purged_offset.is_some();
        if has_begun && self.new.log.log_end_offset() >= self.end_offset {
            return None;
        }
        // Compaction may have removed the last offsets, and the copy must end with a batch.
        Some(self.next_offset..i64::MAX)
    }

    /// Appends the source's response to a request for the [wanted offsets](Self::wanted_offsets).
    pub fn append(&mut self, offer: &Offer, now_ms: i64) -> Result<(), ReplacementError> {
        let old = &self.old.log;
        let own_epoch = old.epoch_for_offset(self.witness_offset).unwrap_or(-1);
        if offer.witness_offset == self.witness_offset && offer.witness_epoch != own_epoch {
            return Err(ReplacementError::Diverged);
        }
        if offer.end_offset <= self.next_offset
            || offer.is_lacking && !self.may_skip_to(offer.end_offset)
        {
            return Err(ReplacementError::Incomplete(self.next_offset));
        }

        if !offer.is_lacking {
            self.note_purged_offset(offer)?;
        }
        // A follower's later batches may be ahead of the old log, and are not needed.
        let batches = batches_up_to(&offer.batches, self.end_offset);
        if !batches.is_empty() {
            append(&self.new.log, batches, now_ms)?;
        }
        self.next_offset = offer.end_offset;
        Ok(())
    }

    /// Copies the old log's newer records and flushes them, which leaves little to
    /// [`finish`](Self::finish).
    pub fn catch_up(&self, now_ms: i64) -> Result<(), ReplacementError> {
        let old = &self.old.log;
        let new = &self.new.log;
        let end_offset = old.log_end_offset();
        while new.log_end_offset() < end_offset {
            let offset = new.log_end_offset();
            let slice = old.read(
                offset,
                i64::MAX,
                COPY_BYTES,
                /* min_one_batch */ true,
                /* hint */ None,
            )?;
            let data = slice.data.ok_or(ReplacementError::Diverged)?;
            let mut batches = vec![0; data.length];
            disk::read_exact_at(&*data.file, &mut batches, data.position).map_err(|error| {
                ReadError::Storage(StorageError::new("read", &old.dir(), error))
            })?;

            // These follow the read, so that they also detect changes during it.
            if !is_prefix(new, old) {
                return Err(ReplacementError::Diverged);
            }
            if old.purged_offset() > offset {
                return Err(ReplacementError::Overtaken);
            }
            append(new, &batches, now_ms)?;
        }

        new.flush(i64::MAX)?;
        Ok(())
    }

    /// Makes the copy the replica, and returns it. The old log rejects appends from then on.
    pub fn finish(self, dirs: &LogDirs, now_ms: i64) -> Result<Arc<Log>, ReplacementError> {
        let changing = dirs.catalog.lock_changes();
        let old = &self.old.log;
        let completed = replaceable(dirs, &self.partition, old).and_then(|_| {
            old.lifecycle().end_appends();
            self.complete(dirs, now_ms)
                .inspect_err(|_| old.lifecycle().resume_appends())
        });
        if let Err(error) = completed {
            drop(changing);
            self.discard(dirs);
            return Err(error);
        }

        // After an error here, only startup can tell which directory is the replica.
        self.swap(dirs, now_ms)
            .inspect_err(|error| dirs.suspects.give_up(old, error))?;
        Ok(self.new.log)
    }

    /// Removes the copy at once, since a lack of disk space may be why it has failed.
    pub fn discard(self, dirs: &LogDirs) {
        let Replica { log, directory, .. } = &self.new;
        log.lifecycle().release();
        directory.replica_count().fetch_sub(1, Ordering::Relaxed);
        if let Err(error) = remove_folder(&**dirs.disk(), &log.dir()) {
            tracing::warn!("{error}; the next startup removes this unfinished copy");
        }
    }

    /// Whether the old log has no records either, from the next offset up to this one.
    fn may_skip_to(&self, end_offset: i64) -> bool {
        let old = &self.old.log;
        let mut absent_to = self.next_offset.max(old.log_start_offset());
        for loss in old.damage().of_kind(DamageKind::Lost) {
            if loss.offsets.contains(&absent_to) {
                absent_to = loss.offsets.end;
            }
        }
        end_offset <= absent_to
    }

    fn note_purged_offset(&mut self, offer: &Offer) -> Result<(), ReplacementError> {
        let known = self.source_purged_offset.unwrap_or(offer.purged_offset);
        if offer.purged_offset > known.max(self.next_offset) {
            return Err(ReplacementError::Overtaken);
        }
        self.source_purged_offset = Some(known.max(offer.purged_offset));

        // A follower that ends below this offset would have to be copied again.
        if self.is_from_leader {
            self.end_offset = self
                .end_offset
                .max(offer.purged_offset.min(offer.high_watermark));
        }
        Ok(())
    }

    /// Gives the copy all that it needs as the replica, durably. The old log no longer changes.
    fn complete(&self, dirs: &LogDirs, now_ms: i64) -> Result<(), ReplacementError> {
        let old = &self.old.log;
        let new = &self.new.log;
        if self.wanted_offsets().is_some() {
            return Err(ReplacementError::Incomplete(self.next_offset));
        }
        self.catch_up(now_ms)?;
        if !self.is_from_leader && !is_prefix(new, old) {
            return Err(ReplacementError::Diverged);
        }

        new.advance_high_watermark(old.high_watermark());
        new.retention().advance_log_start(old.log_start_offset());
        new.damage_tracker().take_over(old)?;
        // A higher offset would hide from the next fetch that the log ends below removed tombstones.
        let purged_offset = self.source_purged_offset.unwrap_or(0);
        new.manifest()
            .raise_purged_offset(purged_offset.min(new.log_end_offset()))?;
        // A crash during the swap costs the checkpoint entries, so the manifest needs the log start.
        new.manifest().save_log_start()?;

        // The copy inherits the old log's checkpoint entries, and must not count as compacted.
        old.cleaner().interrupt_compaction();
        old.cleaner().set_compacted_to(0);
        dirs.checkpointer.checkpoint_cut(old)?;

        let unique = dirs.directories.unique(now_ms);
        let name = folder_name(&self.partition, FolderKind::Future, unique);
        new.lifecycle()
            .rename(&self.new.directory.path().join(name))?;
        Ok(new.lifecycle().sync_names()?)
    }

    fn swap(&self, dirs: &LogDirs, now_ms: i64) -> Result<(), StorageError> {
        let path = self.old.log.dir();
        dirs.trash.retire(&self.partition, &self.old, now_ms)?;

        let new = self.new.log.lifecycle();
        new.rename(&path)?;
        new.sync_names()?;
        dirs.catalog
            .insert_current(&self.partition, self.new.clone());
        Ok(())
    }
}

/// Whether a `-delete` directory is the unfinished copy of a [`Replacement`].
pub(super) fn is_unfinished_copy(name: &str) -> bool {
    unique_of(name) & UNFINISHED_MARK == UNFINISHED_MARK
}

/// Returns the replica with this log. A move would continue its copy of the old log from the new.
fn replaceable(
    dirs: &LogDirs,
    partition: &TopicPartition,
    log: &Arc<Log>,
) -> Result<Replica, ReplacementError> {
    let is_busy = dirs.catalog.future(partition).is_some() || dirs.catalog.is_closing();
    let replica = dirs.catalog.get(partition);
    replica
        .filter(|replica| Arc::ptr_eq(&replica.log, log) && !is_busy && !log.is_failed())
        .ok_or(ReplacementError::Outdated)
}

/// Returns the batches up to the first one that reaches `end_offset`.
fn batches_up_to(bytes: &[u8], end_offset: i64) -> &[u8] {
    let mut length = 0;
    for batch in klamm_records::any_batches(bytes).map_while(Result::ok) {
        length += batch.bytes().len();
        if batch.last_offset() + 1 >= end_offset {
            return &bytes[..length];
        }
    }
    bytes
}
