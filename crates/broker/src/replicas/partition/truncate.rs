//! Truncates or empties a replica's log, and keeps the checkpoints consistent with it.
//!
//! A follower's truncation specifies the position of the fetch that caused it, like its
//! [appends](super::follower). A truncation may have to copy part of a segment. That is slow, so it
//! is prepared before the role is locked: applying metadata to all partitions waits for that lock.

use std::sync::Arc;

use klamm_log::{Log, StorageError, TierStart};
use klamm_replica::follower::{OutOfRange, out_of_range, truncation};
use klamm_replica::{EpochEnd, Position};

use super::role::RoleGuard;
use super::{FollowError, GapPolicy, Partition};

/// Determines what happens to the committed records that a truncation removes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TruncatedRecords {
    /// The leader does not have them, so a restart must not report them as missing.
    Dropped,
    /// The log is short without them. Until it has stored that, only its checkpointed high
    /// watermark shows it.
    FetchedAgain,
}

/// Removes records from the end of a replica. All its methods wait for the disk.
#[derive(Clone, Copy)]
pub(crate) struct Truncator<'a> {
    pub(super) partition: &'a Arc<Partition>,
}

impl Truncator<'_> {
    /// Truncates the log at the point of divergence that the leader has reported.
    pub(crate) fn truncate_diverging(
        &self,
        asked: Position,
        leader: EpochEnd,
    ) -> Result<(), FollowError> {
        let diverging_offset = |log: &Log| {
            let own = log.end_offset_for_epoch(leader.epoch);
            let own = own.map(|end| EpochEnd {
                epoch: end.epoch,
                end_offset: end.end_offset,
            });
            truncation(leader, own, log.log_end_offset()).offset
        };

        let partition = self.partition;
        let log = partition.log.load_full();
        let _prepared = log.truncator().prepare_truncation(diverging_offset(&log));
        let role = partition.follower().lock_at(asked)?;
        let offset = diverging_offset(&partition.log());
        self.truncate_to(&role, offset, TruncatedRecords::Dropped)
    }

    /// Truncates the log at its hole, to fetch everything from there on again.
    pub(crate) fn truncate_at_gap(&self, asked: Position) -> Result<(), FollowError> {
        self.refetch_from(asked, asked.fetch_offset)
    }

    /// Handles OFFSET_OUT_OF_RANGE: truncates or empties the log, so that it ends within the
    /// leader's offsets and epochs.
    pub(crate) fn come_into_range(
        &self,
        asked: Position,
        leader_start: i64,
        leader_end: i64,
    ) -> Result<(), FollowError> {
        let partition = self.partition;
        // An epoch above the leader's comes from damage, since no checksum covers epochs. The
        // leader rejects every fetch that specifies it, whatever the offset.
        if asked.last_fetched_epoch > asked.leader_epoch
            && let Some(valid) = partition.log().end_offset_for_epoch(asked.leader_epoch)
        {
            self.refetch_from(asked, valid.end_offset)?;
            tracing::warn!(
                "{}: fetching again from offset {}, because the log had leader epoch {}, above the current epoch {}",
                partition.name(),
                valid.end_offset,
                asked.last_fetched_epoch,
                asked.leader_epoch
            );
            return Ok(());
        }

        let prepared_log = partition.log.load_full();
        let _prepared = prepared_log.truncator().prepare_truncation(leader_end);
        let role = partition.follower().lock_at(asked)?;

        let log = partition.log();
        let out_of_range = match partition.repairs().gap_to_fetch_from(&log) {
            // If the leader no longer has the records of the hole, this log can only start over.
            Some(gap) if gap < leader_start => OutOfRange::StartOver {
                offset: leader_start,
            },
            _ => out_of_range(log.log_end_offset(), leader_start, leader_end),
        };
        match out_of_range {
            // The log ends within the leader's offsets by now.
            OutOfRange::GoOn => Ok(()),
            OutOfRange::Truncate { offset } => {
                self.truncate_to(&role, offset, TruncatedRecords::Dropped)
            }
            OutOfRange::StartOver { offset } => {
                let name = partition.name();
                tracing::warn!(
                    "{name}: restarting the log at the leader's log start offset {offset}"
                );
                self.start_over(&log, offset, TruncatedRecords::Dropped)
            }
        }
    }

    /// Empties the log, to copy it again from the leader's log start offset.
    pub(crate) fn copy_again(&self, asked: Position, leader_start: i64) -> Result<(), FollowError> {
        let partition = self.partition;
        let role = partition.follower().lock_at(asked)?;
        let log = partition.log();
        let high_watermark = log.high_watermark();
        self.truncate_to(&role, leader_start, TruncatedRecords::FetchedAgain)?;
        tracing::warn!(
            "replicating {} again in full, because its leader may have removed tombstones that this replica \
             has not fetched",
            partition.name()
        );

        self.start_over(&log, leader_start, TruncatedRecords::FetchedAgain)?;
        self.note_refetch(&log, high_watermark)
    }

    /// Replaces the log by an empty one that starts after the records in tiered storage.
    pub(crate) fn start_from_tier(
        &self,
        asked: Position,
        start: &TierStart,
    ) -> Result<(), FollowError> {
        let partition = self.partition;
        let _role = partition.follower().lock_at(asked)?;
        let log = partition.log();

        partition.read_hints.clear();
        let now_ms = partition.environment.clock.now_ms();
        let started = log.tier().start_from_tier(start, now_ms);
        // The log may have been emptied even if the start is postponed.
        if started
            .as_ref()
            .is_err_and(StorageError::postpones_truncation)
        {
            partition.log_dirs.checkpointer().checkpoint_cut(&log)?;
        }
        self.finish(&log, started, TruncatedRecords::Dropped)
    }

    /// Removes the records from `offset` on.
    pub(super) fn truncate_to(
        &self,
        _role: &RoleGuard<'_>,
        offset: i64,
        records: TruncatedRecords,
    ) -> Result<(), FollowError> {
        let partition = self.partition;
        let checkpointer = partition.log_dirs.checkpointer();
        let log = partition.log();
        let end_offset = log.log_end_offset();
        let high_watermark = log.high_watermark();
        let name = partition.name();

        // After the truncation, `finish` must update the checkpoints, or else the log directory
        // goes offline. On a full disk it can remove the recovery points, but cannot update a
        // tiered log's start offset, below which records may have no remote copy. So that offset is
        // written now, while a failure only postpones the truncation. The call does nothing unless
        // the log is tiered and its checkpointed start is outdated.
        if offset < end_offset {
            checkpointer
                .checkpoint_before_cut(&log)
                .inspect_err(|error| {
                    tracing::error!("{name}: truncation failed and will be retried: {error}");
                })?;
        }

        if offset < high_watermark {
            // The checkpoint is lowered first, or startup after a crash would take the truncated
            // records for lost ones.
            if records == TruncatedRecords::Dropped {
                checkpointer.lower_high_watermark(&log, offset);
            }
            tracing::warn!(
                "{name}: truncated to {offset}, below its high watermark {high_watermark}"
            );
        } else if offset < end_offset {
            tracing::info!(
                "{name}: truncated to {offset}, where it diverged from the leader's log"
            );
        }

        partition.read_hints.clear();
        let now_ms = partition.environment.clock.now_ms();
        let truncated = log.truncator().truncate_keeping_committed(offset, now_ms);
        self.finish(&log, truncated.map(drop), records)
    }

    /// Truncates the log at `offset`, to fetch everything from there on again.
    fn refetch_from(&self, asked: Position, offset: i64) -> Result<(), FollowError> {
        let log = self.partition.log.load_full();
        let _prepared = log.truncator().prepare_truncation(offset);
        let role = self.partition.follower().lock_at(asked)?;
        let high_watermark = log.high_watermark();
        self.truncate_to(&role, offset, TruncatedRecords::FetchedAgain)?;
        self.note_refetch(&log, high_watermark)
    }

    /// Keeps a log from counting as complete until it has its committed records again.
    fn note_refetch(&self, log: &Log, high_watermark: i64) -> Result<(), FollowError> {
        self.partition.repairs().set_gap_policy(GapPolicy::Keep);
        let tracker = log.damage_tracker();
        Ok(tracker.note_short(high_watermark, "it fetches them again")?)
    }

    /// Empties the log, which then starts and ends at `offset`.
    fn start_over(
        &self,
        log: &Log,
        offset: i64,
        records: TruncatedRecords,
    ) -> Result<(), FollowError> {
        self.partition.read_hints.clear();
        let now_ms = self.partition.environment.clock.now_ms();
        let emptied = log.truncate_fully_and_start_at(offset, offset, now_ms);
        self.finish(log, emptied, records)
    }

    /// Handles the outcome of a truncation. After a success it lowers the checkpointed recovery
    /// point at once: the records that will be appended there are not flushed, so a recovery must
    /// verify them.
    fn finish(
        &self,
        log: &Log,
        outcome: Result<(), StorageError>,
        records: TruncatedRecords,
    ) -> Result<(), FollowError> {
        let partition = self.partition;
        partition.check_log();
        outcome.inspect_err(|error| {
            let name = partition.name();
            if error.awaits_repair() {
                tracing::debug!("{name}: truncation is postponed: {error}")
            } else if error.postpones_truncation() {
                tracing::error!("{name}: truncation failed and will be retried: {error}")
            } else {
                partition.log_dirs.suspects().give_up(log, error)
            }
        })?;
        let checkpointer = partition.log_dirs.checkpointer();
        checkpointer.checkpoint_cut(log)?;

        // The truncation may have removed a whole batch, or a periodic checkpoint may have come
        // just before it.
        if records == TruncatedRecords::Dropped {
            checkpointer.lower_high_watermark(log, log.log_end_offset());
        }
        Ok(())
    }
}
