//! A follower replica appends what it fetches from the leader.
//!
//! Each change specifies the position of the fetch that caused it. It is made with the role locked,
//! and only if the replica is still at that position, so a late response changes nothing.

use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;

use klamm_log::{AppendError, FlushDue, Log, StorageError};
use klamm_protocol::ErrorCode;
use klamm_replica::Position;

use super::role::RoleGuard;
use super::{Leadership, Partition};
use crate::condition::room::Writer;

/// A partition's part of a leader's Fetch response.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FetchedRecords<'a> {
    /// The records, as many as the leader chose.
    pub(crate) records: &'a [u8],
    /// The leader's high watermark.
    pub(crate) high_watermark: i64,
    /// The leader's log start offset.
    pub(crate) log_start_offset: i64,
}

/// Why a leader's response was not applied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FollowError {
    /// Since the request was sent, the leader epoch or the log has changed, or this broker has
    /// become the leader or retired its replica.
    #[error("the replica's state changed during the operation")]
    Outdated,
    /// The log rejects the records.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// The log cannot be truncated or flushed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl FollowError {
    /// Returns the cause if the disk is at fault.
    pub(crate) fn storage(&self) -> Option<&StorageError> {
        match self {
            Self::Storage(error) | Self::Append(AppendError::Storage(error)) => Some(error),
            _ => None,
        }
    }

    /// Returns the corresponding Kafka error.
    pub(crate) fn error_code(&self) -> ErrorCode {
        match self {
            Self::Outdated => ErrorCode::FENCED_LEADER_EPOCH,
            Self::Append(AppendError::Corrupt(_) | AppendError::EpochGoesDown { .. }) => {
                ErrorCode::CORRUPT_MESSAGE
            }
            _ => ErrorCode::KAFKA_STORAGE_ERROR,
        }
    }
}

#[derive(Default)]
pub(super) struct FollowerState {
    /// The number of committed records that this follower lacked at its latest fetch.
    lag: AtomicI64,
}

/// Applies the leader's responses to a follower's log.
#[derive(Clone, Copy)]
pub(crate) struct Follower<'a> {
    pub(super) partition: &'a Arc<Partition>,
}

impl<'a> Follower<'a> {
    /// Returns the position of the next fetch: the log end, or a hole in the middle of the log.
    /// `None` if this broker leads.
    pub(crate) fn position(&self) -> Option<Position> {
        self.position_under(self.partition.leadership())
    }

    pub(crate) fn lag(&self) -> i64 {
        self.partition.follower.lag.load(Relaxed)
    }

    pub(crate) fn set_lag(&self, records: i64) {
        self.partition.follower.lag.store(records.max(0), Relaxed);
    }

    /// Appends the leader's response to a fetch at `asked`. The next fetch acknowledges all records
    /// below its offset, so it has to wait while the replica
    /// [owes a flush](super::flush::Flusher::owes_flush).
    pub(crate) fn append(
        &self,
        asked: Position,
        fetched: FetchedRecords<'_>,
    ) -> Result<(), FollowError> {
        let partition = self.partition;
        let _role = self.lock_at(asked)?;
        let log = partition.log();
        // A hole also ends without a repair, when its offsets are deleted.
        partition.repairs().reset_gap_policy_if_intact(&log);

        let mut storage_error = None;
        if !fetched.records.is_empty() {
            match self.append_batches(&log, fetched, asked.leader_epoch) {
                Ok(appended) => match appended.flush_due {
                    // A full segment is flushed in the background. Otherwise a power loss could
                    // take its end and leave the later segments.
                    FlushDue::UpTo(_) => partition.flusher().start(),
                    // The fetcher does the flush for `flush.messages`, before its next fetch.
                    FlushDue::BeforeAnswer(_) | FlushDue::No => {}
                },
                // A batch that did not fit into the response comes whole the next time.
                Err(AppendError::Empty) => {}
                // A full disk must still learn of deleted records, or it would never free space.
                Err(error @ AppendError::Storage(_)) => storage_error = Some(error),
                Err(error) => return Err(error.into()),
            }
            partition.flusher().sync_soon();
            let end_offset = log.log_end_offset();
            // This replica may have given these offsets up as a leader. They are lost only if the
            // present leader reports that too.
            log.damage_tracker()
                .forget_losses_in(&(asked.fetch_offset..end_offset));
            partition.waiters.log_end().advance(end_offset);
        }

        // The order matters: the high watermark stops at the log end, and the log start at the high
        // watermark.
        log.advance_high_watermark(fetched.high_watermark);
        log.retention().advance_log_start(fetched.log_start_offset);
        partition.check_log();
        partition
            .waiters
            .high_watermark()
            .advance(log.high_watermark());

        match storage_error {
            Some(error) => Err(error.into()),
            None => Ok(()),
        }
    }

    /// Notes that this empty log copies one whose tombstones below `offset` are gone. Waits for the
    /// disk.
    pub(crate) fn adopt_purged_offset(
        &self,
        asked: Position,
        offset: i64,
    ) -> Result<(), FollowError> {
        let _role = self.lock_at(asked)?;
        Ok(self
            .partition
            .log()
            .manifest()
            .raise_purged_offset(offset)?)
    }

    /// Locks the role if the replica still follows at `asked`. That stays true under the lock.
    pub(super) fn lock_at(&self, asked: Position) -> Result<RoleGuard<'a>, FollowError> {
        let role = self.partition.role.lock();
        let leadership = self.partition.leadership();
        if self.position_under(leadership) == Some(asked) && !leadership.is_retired {
            Ok(role)
        } else {
            Err(FollowError::Outdated)
        }
    }

    fn position_under(&self, leadership: Leadership) -> Option<Position> {
        let log = self.partition.log();
        let (fetch_offset, epoch) = match self.partition.repairs().gap_to_fetch_from(&log) {
            Some(gap) => {
                let before = gap.checked_sub(1);
                (gap, before.and_then(|offset| log.epoch_for_offset(offset)))
            }
            None => (log.log_end_offset(), log.latest_epoch()),
        };
        (!leadership.is_here).then(|| Position {
            leader_epoch: leadership.leader_epoch,
            fetch_offset,
            last_fetched_epoch: epoch.unwrap_or(-1),
            log_start_offset: log.log_start_offset(),
        })
    }

    /// Appends the leader's batches.
    ///
    /// After DeleteRecords the leader's log may start in the middle of a batch, so the first batch
    /// may begin below this log's end. If this log has nothing above the log start, it is emptied
    /// and starts with that batch. Its own records are deleted anyway, and may be of another
    /// history.
    fn append_batches(
        &self,
        log: &Log,
        fetched: FetchedRecords<'_>,
        leader_epoch: i32,
    ) -> Result<klamm_log::Appended, AppendError> {
        let partition = self.partition;
        let now_ms = partition.environment.clock.now_ms();
        let append = || log.append_as_follower(fetched.records, leader_epoch, now_ms);
        // A follower that is short of space is treated as one on a full disk, and leaves the ISR.
        let mut appended = partition
            .disk_space()
            .admit_copies(Writer::Follower, fetched.records)
            .map_err(AppendError::from)
            .and_then(|()| append());
        if let Err(AppendError::UnexpectedOffset {
            found,
            log_end_offset,
        }) = appended
            && found < log_end_offset
            && log_end_offset <= log.log_start_offset().max(fetched.log_start_offset)
        {
            let name = partition.name();
            tracing::info!(
                "{name}: restarting the log at offset {found}, the start of the leader's batch that contains offset \
                 {log_end_offset}"
            );
            partition.read_hints.clear();
            // The log starts and ends at `found`. Its recovery point is checkpointed before the new
            // append, as after any truncation.
            appended = log
                .truncate_fully_and_start_at(found, found, now_ms)
                .and_then(|()| partition.log_dirs.checkpointer().checkpoint_cut(log))
                .map_err(Into::into)
                .and_then(|()| append());
        }

        partition.storage_errors().note_append(&appended);
        appended
    }
}
