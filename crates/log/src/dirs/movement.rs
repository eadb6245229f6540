//! Moving a replica from one log directory to another (KIP-113): a future log is filled from the current one,
//! then takes its place.

use std::sync::Arc;

use klamm_layout::names::{FolderKind, TopicPartition, folder_name};
use klamm_protocol::Uuid;
use thiserror::Error;

use super::{Catalog, Checkpointer, CreateError, Directories, Replica, Trash};
use crate::disk;
use crate::error::StorageError;
use crate::log::{AppendError, Appended, Log, ReadError};

/// Bytes copied at a time while appends wait.
pub(super) const COPY_BYTES: usize = 1 << 20;
/// How often what was appended during a flush is copied and flushed before appends wait for the rest.
const CATCH_UP_ROUNDS: usize = 3;

/// Why a replica could not be moved.
#[derive(Clone, Debug, Error)]
pub enum MoveError {
    /// There is no such replica, or no move under way.
    #[error("there is no log of {0} to move")]
    NoReplica(TopicPartition),
    /// No such directory, or it is offline (LOG_DIR_NOT_FOUND, KAFKA_STORAGE_ERROR).
    #[error("there is no usable log directory with this id")]
    NoDirectory,
    /// The current log awaits a repair. The move can go on after that.
    #[error("the log cannot be moved until its damaged records have been repaired")]
    Suspect,
    /// The new folder could not be made.
    #[error(transparent)]
    Create(#[from] CreateError),
    /// The disk refused.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The current log could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The future log did not take what was read.
    #[error(transparent)]
    Append(#[from] AppendError),
}

/// The result of one copy step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyProgress {
    /// Bytes copied, for the throttle.
    pub bytes: usize,
    /// Whether the future log is as long as the current one; then [`Moves::finish_move`] may be called.
    pub is_caught_up: bool,
}

/// A running move. It is over when one of its two logs no longer belongs to the partition.
#[derive(Clone, Debug)]
pub struct Move {
    partition: TopicPartition,
    current: Replica,
    future: Replica,
}

impl Move {
    /// The log that is copied.
    pub fn current(&self) -> &Arc<Log> {
        &self.current.log
    }
}

/// Starts, advances and finishes moves. The future logs themselves are in the catalog.
#[derive(Debug)]
pub struct Moves {
    directories: Arc<Directories>,
    catalog: Arc<Catalog>,
    checkpointer: Arc<Checkpointer>,
    trash: Arc<Trash>,
}

impl Moves {
    pub(super) fn new(
        directories: &Arc<Directories>,
        catalog: &Arc<Catalog>,
        checkpointer: &Arc<Checkpointer>,
        trash: &Arc<Trash>,
    ) -> Self {
        Self {
            directories: Arc::clone(directories),
            catalog: Arc::clone(catalog),
            checkpointer: Arc::clone(checkpointer),
            trash: Arc::clone(trash),
        }
    }

    /// Starts to move a replica into the directory with this id, and abandons a running move to
    /// another one. Interrupts the replica's compaction, which must not run until the move is over.
    /// Returns `false` if the replica is in that directory already.
    pub fn start_move(
        &self,
        partition: &TopicPartition,
        directory: Uuid,
        now_ms: i64,
    ) -> Result<bool, MoveError> {
        let _changing = self.catalog.lock_changes();
        let current = self
            .catalog
            .get(partition)
            .ok_or_else(|| MoveError::NoReplica(partition.clone()))?;
        let target = self
            .directories
            .online()
            .find(|target| target.id() == Some(directory));
        let target = Arc::clone(target.ok_or(MoveError::NoDirectory)?);

        // A move to this directory is running already, unless the future log is that of another topic with this name.
        let earlier = self
            .catalog
            .future(partition)
            .filter(|future| future.topic_id == current.topic_id);
        if earlier.is_some_and(|future| Arc::ptr_eq(&future.directory, &target)) {
            return Ok(true);
        }

        // Any other future log goes to the trash.
        let earlier = self.catalog.remove_future(partition);
        if let Some(earlier) = earlier {
            self.trash.retire(partition, &earlier, now_ms)?;
        }
        if Arc::ptr_eq(&current.directory, &target) {
            return Ok(false);
        }

        self.directories.check_place(&target, partition)?;
        let name = folder_name(
            partition,
            FolderKind::Future,
            self.directories.unique(now_ms),
        );
        let start = current.log.log_start_offset();
        let future = self.directories.make_folder(
            target,
            &name,
            current.topic_id,
            current.log.config(),
            start,
            now_ms,
        )?;
        self.catalog.insert_future(partition, future);

        // A tombstone that is not copied yet must not go as long as what it deletes is in the copy.
        current.log.cleaner().interrupt_compaction();
        Ok(true)
    }

    /// Gives this move up, unless it is over or another has taken its place.
    pub fn give_up_move(&self, moving: &Move, now_ms: i64) -> Result<(), StorageError> {
        let removed = {
            let _changing = self.catalog.lock_changes();
            if self.check_under_way(moving).is_err() {
                return Ok(());
            }
            self.catalog.remove_future(&moving.partition)
        };

        match removed {
            Some(future) => self.trash.retire(&moving.partition, &future, now_ms),
            None => Ok(()),
        }
    }

    /// Returns the partition's running move, if any.
    pub fn move_of(&self, partition: &TopicPartition) -> Option<Move> {
        let (current, future) = self
            .catalog
            .get(partition)
            .zip(self.catalog.future(partition))?;
        Some(Move {
            partition: partition.clone(),
            current,
            future,
        })
    }

    /// Copies up to about `bytes_max` bytes into the future log. Blocks on the disk.
    ///
    /// # Errors
    /// [`MoveError::NoReplica`] if the move is over.
    pub fn copy_step(
        &self,
        moving: &Move,
        bytes_max: usize,
        now_ms: i64,
    ) -> Result<CopyProgress, MoveError> {
        let current = &moving.current.log;
        let future = &moving.future.log;
        let copied = copy(current, future, bytes_max, now_ms);
        self.check_under_way(moving)?;
        let is_caught_up = future.log_end_offset() >= current.log_end_offset();
        Ok(CopyProgress {
            bytes: copied?,
            is_caught_up,
        })
    }

    /// Ends appends to the current log, copies what is still missing, and puts the future log in its place.
    /// The old log refuses appends from then on, so its holders must look the new one up.
    ///
    /// # Errors
    /// [`MoveError::NoReplica`] where the move is over. Whatever the error, the current log stays, and takes
    /// appends as before.
    pub fn finish_move(&self, moving: &Move, now_ms: i64) -> Result<Replica, MoveError> {
        // The slow part runs before the lock is taken. Appends go on meanwhile, and the move can
        // still be cancelled.
        let caught_up = catch_up(&moving.current.log, &moving.future.log, now_ms);
        let _changing = self.catalog.lock_changes();
        self.check_under_way(moving)?;
        caught_up?;

        moving.current.log.lifecycle().end_appends();
        self.replace(moving, now_ms)
            .inspect_err(|_| moving.current.log.lifecycle().resume_appends())?;
        self.leave_old_folder(moving, now_ms);
        Ok(moving.future.clone())
    }

    /// Completes the future log and makes it the replica. After an error the current log stays the
    /// replica. The new one counts as not compacted, since it may have records that compaction has
    /// removed from the current one.
    fn replace(&self, moving: &Move, now_ms: i64) -> Result<(), MoveError> {
        let Move {
            partition,
            current,
            future,
        } = moving;
        self.directories.check_place(&future.directory, partition)?;

        // Appends have ended, so this copies the last records.
        cut_where_they_part(&current.log, &future.log, now_ms)?;
        copy_up_to(i64::MAX, &current.log, &future.log, now_ms)?;
        future
            .log
            .advance_high_watermark(current.log.high_watermark());
        future
            .log
            .retention()
            .advance_log_start(current.log.log_start_offset());
        // The batches show neither which offsets are lost, nor up to where compaction has removed tombstones.
        future.log.damage_tracker().take_over(&current.log)?;
        future
            .log
            .manifest()
            .raise_purged_offset(current.log.purged_offset())?;
        future.log.flush(i64::MAX)?;

        // The log must not inherit the checkpoint entries of a deleted one with its name.
        self.checkpointer.free_name(&future.directory, partition)?;
        let name = folder_name(partition, FolderKind::Current, /* unique */ 0);
        self.directories.on(
            &future.directory,
            future
                .log
                .lifecycle()
                .rename(&future.directory.path().join(name)),
        )?;
        // The new name is durable before the caller puts the old folder into the trash. After a crash in between, a
        // start finds both folders, and `drop_copy` takes one out.
        self.directories
            .on(&future.directory, future.log.lifecycle().sync_names())?;

        self.catalog.promote_future(partition, future.clone());
        Ok(())
    }

    /// The old folder goes only after the new one has its name for good, and the new directory knows where
    /// the log starts. A stop in between leaves two whole folders, of which loading takes one. The move is
    /// done whatever the disks refuse here.
    fn leave_old_folder(
        &self,
        Move {
            partition,
            current,
            future,
        }: &Move,
        now_ms: i64,
    ) {
        let known = self.directories.on(
            &future.directory,
            self.checkpointer.write_checkpoints(&future.directory),
        );
        let retired = self.trash.retire(partition, current, now_ms);
        let forgotten = self
            .checkpointer
            .forget(&[Arc::clone(&current.directory)], |name| name == partition);
        for error in [known, retired, forgotten]
            .into_iter()
            .filter_map(Result::err)
        {
            tracing::error!(%partition, %error, "cannot delete the old directory of a moved replica");
        }
    }

    fn check_under_way(&self, moving: &Move) -> Result<(), MoveError> {
        let is_same = self.move_of(&moving.partition).is_some_and(|now| {
            Arc::ptr_eq(&now.current.log, &moving.current.log)
                && Arc::ptr_eq(&now.future.log, &moving.future.log)
        });
        if is_same {
            Ok(())
        } else {
            Err(MoveError::NoReplica(moving.partition.clone()))
        }
    }
}

/// Flushes the copy, and then copies what was appended meanwhile. Each round has less to do, unless
/// appends are faster than the copying.
fn catch_up(current: &Log, future: &Log, now_ms: i64) -> Result<(), MoveError> {
    for _ in 0..CATCH_UP_ROUNDS {
        future.flush(i64::MAX)?;
        copy_up_to(current.log_end_offset(), current, future, now_ms)?;
    }
    Ok(())
}

/// Copies until the future log ends there, or where the current one ends.
fn copy_up_to(end_offset: i64, current: &Log, future: &Log, now_ms: i64) -> Result<(), MoveError> {
    while future.log_end_offset() < end_offset.min(current.log_end_offset()) {
        copy(current, future, COPY_BYTES, now_ms)?;
    }
    Ok(())
}

/// Copies from the future log's end, and returns the number of bytes. A truncation of the current
/// log can make the read fail. It is then repeated under that log's lock.
fn copy(current: &Log, future: &Log, bytes_max: usize, now_ms: i64) -> Result<usize, MoveError> {
    match copy_once(current, future, bytes_max, now_ms) {
        Err(error) if may_be_of_a_cut(&error) => {
            let bytes_max = bytes_max.min(COPY_BYTES);
            current.while_unchanged(|| {
                // Starting behind evicted segments needs the lock that is held here. The next
                // step does it.
                if is_behind_eviction(current, future) {
                    return Ok(0);
                }
                crate::sync::nested(|| copy_once(current, future, bytes_max, now_ms))
            })
        }
        other => other,
    }
}

/// Copies the next batches, and returns their bytes. 0 if there are none, or if they have to be read again.
fn copy_once(
    current: &Log,
    future: &Log,
    bytes_max: usize,
    now_ms: i64,
) -> Result<usize, MoveError> {
    // The history ends when committed records are truncated or repaired, which outdates the read below.
    let history = current.reader().history();
    // The future log cannot take missing records later, so the move waits for their repair.
    if current.damage().first_suspect_offset().is_some() {
        return Err(MoveError::Suspect);
    }

    cut_where_they_part(current, future, now_ms)?;
    let offset = future.log_end_offset();
    let active_base_offset = current.active_base_offset();
    // `Log::read` may take the log's lock, which `copy` holds in its second attempt.
    let slice = current.reader().read_unguarded(
        offset,
        /* end_offset */ i64::MAX,
        bytes_max,
        /* min_one_batch */ true,
        /* hint */ None,
    )?;
    let Some(data) = slice.data else {
        // The last offsets are lost, or compacted away. An empty segment moves the future log's end past them.
        if active_base_offset > offset && current.reader().is_current(history) {
            future.writer().begin_segment(active_base_offset, now_ms)?;
        }
        return Ok(0);
    };

    let mut bytes = vec![0; data.length];
    disk::read_exact_at(&*data.file, &mut bytes, data.position)
        .map_err(|e| StorageError::new("read", &current.dir(), e))?;
    if !current.reader().is_current(history) {
        return Ok(0);
    }

    let appended = append(future, &bytes, now_ms)?;
    debug_assert!(appended.last_offset >= offset);
    Ok(bytes.len())
}

/// Whether a concurrent truncation explains the error: a short file, a missing offset, or a mix of
/// old and new bytes.
fn may_be_of_a_cut(error: &MoveError) -> bool {
    match error {
        MoveError::Read(ReadError::OffsetOutOfRange { .. }) => true,
        MoveError::Read(ReadError::Storage(error)) | MoveError::Storage(error) => {
            error.may_be_of_a_cut()
        }
        MoveError::Append(error) => {
            matches!(
                error,
                AppendError::Corrupt(_) | AppendError::UnexpectedOffset { .. }
            )
        }
        _ => false,
    }
}

/// The current log may start in the middle of a batch, where records were deleted. A future log that has
/// nothing yet takes the batch whole, and starts with it until it takes the current log's place.
pub(super) fn append(future: &Log, bytes: &[u8], now_ms: i64) -> Result<Appended, AppendError> {
    let append = || future.append_as_follower(bytes, i32::MAX, now_ms);
    match append() {
        Err(AppendError::UnexpectedOffset {
            found,
            log_end_offset,
        }) if found < log_end_offset && future.local_log_start_offset() == log_end_offset => {
            future.truncate_fully_and_start_at(found, found, now_ms)?;
            append()
        }
        other => other,
    }
}

/// Truncates the future log to what it shares with the current one, as a follower does. Since the
/// last copy, the current log may have been truncated and have got another leader's records. Its
/// start may also have passed the copy's end.
fn cut_where_they_part(current: &Log, future: &Log, now_ms: i64) -> Result<(), MoveError> {
    if is_behind_eviction(current, future) {
        future
            .tier()
            .start_from_tier(&current.tier().local_start()?, now_ms)?;
    }
    let start = current.log_start_offset();
    if future.log_end_offset() < start {
        future.truncate_fully_and_start_at(start, start, now_ms)?;
    }

    // Records that the future replica lost in a power failure can be copied again from the current
    // one.
    if let Some(gap) = future.damage().first_suspect_offset() {
        future.truncate_to(gap, now_ms)?;
    }

    future.truncate_to(current.log_end_offset(), now_ms)?;
    while let Some(offset) =
        agreed_end(current, future).filter(|offset| *offset < future.log_end_offset())
    {
        future.truncate_to(offset, now_ms)?;
    }
    Ok(())
}

/// Returns whether the next records to copy are only in the remote tier.
fn is_behind_eviction(current: &Log, future: &Log) -> bool {
    current.is_remote(future.log_end_offset().max(current.log_start_offset()))
}

/// Returns the lower of the two logs' ends of the latest epoch that both may have. `None` if no
/// epochs are known.
fn agreed_end(current: &Log, future: &Log) -> Option<i64> {
    let latest = current.latest_epoch()?.min(future.latest_epoch()?);
    let end = current.end_offset_for_epoch(latest)?;
    let own = future.end_offset_for_epoch(end.epoch)?;
    Some(end.end_offset.min(own.end_offset))
}
