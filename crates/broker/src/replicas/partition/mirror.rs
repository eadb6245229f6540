//! Writes to the leader of a partition that is the target of an exact mirror.
//!
//! An *exact mirror* copies a topic from another cluster with the same offsets. The topic's *mirror
//! role* decides which clients may write, and its *mirror epoch* fences a mirror that has missed a
//! change of that role.
//!
//! Batches keep everything but their leader epoch, which is this cluster's. Followers therefore
//! replicate and truncate a mirrored log like any other.
//!
//! A mirrored log is the only one that its leader truncates. It then accepts no append before the
//! next leader epoch: new records at the old offsets in the old epoch would hide the truncation
//! from followers.

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};
use std::time::Duration;

use klamm_log::FlushDue;
use klamm_metadata::mirror_state::MirrorRole;
use klamm_protocol::ErrorCode;
use klamm_replica::Leader;
use tokio::time::Instant;

use super::role::RoleGuard;
use super::truncate::TruncatedRecords;
use super::{AppendError, Leadership, Partition};
use crate::condition::room::Writer;

/// How often a leader that has truncated checks whether its followers have too.
const FOLLOWERS_POLL: Duration = Duration::from_millis(10);

/// A mirrored log is flushed in the background after so many bytes. A restore or a mirror that
/// catches up writes as fast as it can, and the disk then works alongside it instead of after it.
pub(super) const COPY_FLUSH_BYTES: u64 = 16 << 20;

/// The end of a mirrored log, which is reported to the mirror once it is committed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MirrorEnd {
    pub(crate) end_offset: i64,
    pub(crate) leader_epoch: i32,
}

pub(super) struct MirrorProgress {
    /// The leader epoch in which a mirror last truncated the log, or `i32::MIN` if none has.
    truncated_in_epoch: AtomicI32,
    /// The bytes that mirrors have appended since the partition was opened.
    copied_bytes: AtomicU64,
}

impl Default for MirrorProgress {
    fn default() -> Self {
        Self {
            truncated_in_epoch: AtomicI32::new(i32::MIN),
            copied_bytes: AtomicU64::new(0),
        }
    }
}

impl MirrorProgress {
    fn has_truncated_in(&self, leader_epoch: i32) -> bool {
        self.truncated_in_epoch.load(Ordering::Acquire) == leader_epoch
    }

    /// Counts appended bytes, and returns true once for each [`COPY_FLUSH_BYTES`] of them.
    fn count_towards_flush(&self, bytes: usize) -> bool {
        let before = self.copied_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        before % COPY_FLUSH_BYTES + bytes as u64 >= COPY_FLUSH_BYTES
    }
}

/// Appends and truncates for an exact mirror.
#[derive(Clone, Copy)]
pub(crate) struct MirrorWriter<'a> {
    pub(super) partition: &'a Arc<Partition>,
}

impl MirrorWriter<'_> {
    /// Whether this broker still leads in that epoch, and its log has only grown in it.
    pub(crate) fn leads_untruncated_in(&self, leader_epoch: i32) -> bool {
        let leadership = self.partition.leadership();
        leadership.is_here
            && leadership.leader_epoch == leader_epoch
            && !self.partition.mirror.has_truncated_in(leader_epoch)
    }

    /// Returns the log's end.
    pub(crate) fn probe(&self, mirror_epoch: i32) -> Result<MirrorEnd, ErrorCode> {
        let partition = self.partition;
        let leadership = self.check_mirror(mirror_epoch, |_| true)?;
        let end_offset = partition.log().log_end_offset();
        if partition.high_watermark() < end_offset {
            // A wait for a high watermark that cannot rise would stall the mirror's other partitions.
            leadership.check_isr(&partition.settings())?;
        }
        Ok(MirrorEnd {
            end_offset,
            leader_epoch: leadership.leader_epoch,
        })
    }

    /// Appends the source's batches if the log ends at `end_offset`.
    ///
    /// # Errors
    /// `OFFSET_OUT_OF_RANGE` if it ends elsewhere, and the errors of a producer's append.
    pub(crate) fn append(
        &self,
        mirror_epoch: i32,
        end_offset: i64,
        batches: &[u8],
        now_ms: i64,
    ) -> Result<MirrorEnd, ErrorCode> {
        let partition = self.partition;
        // During a promotion the mirror still writes, to end the source's transactions and producers.
        let leadership = self.check_mirror(mirror_epoch, |role| {
            matches!(role, MirrorRole::Copy | MirrorRole::Promoting)
        })?;
        let leader_epoch = leadership.leader_epoch;
        // After a truncation the mirror waits for the next leader epoch; the module's head says why.
        if partition.mirror.has_truncated_in(leader_epoch) {
            return Err(ErrorCode::UNKNOWN_LEADER_EPOCH);
        }
        leadership.check_isr(&partition.settings())?;
        partition
            .disk_space()
            .admit_copies(Writer::Client, batches)
            .map_err(|_| ErrorCode::KAFKA_STORAGE_ERROR)?;

        let log = partition.log();
        let appended = log.append_as_mirror(batches, end_offset, leader_epoch, now_ms);
        partition.check_log();
        partition.storage_errors().note_append(&appended);
        if appended.as_ref().is_ok_and(|appended| {
            appended.flush_due != FlushDue::No
                || partition.mirror.count_towards_flush(batches.len())
        }) {
            partition.flusher().start();
        }

        // Waiting fetches are woken even after an error, which may follow some of the batches.
        partition
            .appender()
            .announce(&leadership, &log, log.log_end_offset());
        partition.flusher().resume();
        match appended {
            Ok(appended) => Ok(MirrorEnd {
                end_offset: appended.last_offset + 1,
                leader_epoch,
            }),
            // A write has no batches if it only moves the log start.
            Err(klamm_log::AppendError::Empty) => Ok(MirrorEnd {
                end_offset,
                leader_epoch,
            }),
            Err(klamm_log::AppendError::UnexpectedOffset { .. }) => {
                Err(ErrorCode::OFFSET_OUT_OF_RANGE)
            }
            Err(error) => Err(AppendError::Log(error).error_code()),
        }
    }

    /// Removes the records from `offset` on if the log ends at `end_offset`, and waits until the
    /// in-sync replicas have done the same.
    pub(crate) async fn truncate(
        self,
        mirror_epoch: i32,
        (offset, end_offset): (i64, i64),
        deadline: Instant,
    ) -> Result<MirrorEnd, ErrorCode> {
        let partition = self.partition;
        let truncating = Arc::clone(partition);
        let truncate = move || {
            truncating
                .mirror()
                .truncate_locally(mirror_epoch, offset, end_offset)
        };
        let leader_epoch = partition
            .environment
            .blocking(truncate)
            .await
            .map_err(|_| ErrorCode::NOT_LEADER_OR_FOLLOWER)??;

        // A follower has truncated once it fetches at exactly `offset`. A higher end is from before
        // the truncation.
        let is_followed = |machine: &Leader| {
            machine
                .followers()
                .all(|(id, state)| !machine.isr().contains(&id) || state.end_offset == offset)
        };
        while !partition
            .leader()
            .inspect(is_followed)
            .ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?
        {
            if Instant::now() >= deadline {
                return Err(ErrorCode::REQUEST_TIMED_OUT);
            }
            tokio::time::sleep(FOLLOWERS_POLL).await;
        }

        // The wait also ends when followers leave the ISR, so enough of them must be left.
        partition.leadership().check_isr(&partition.settings())?;
        Ok(MirrorEnd {
            end_offset: offset,
            leader_epoch,
        })
    }

    /// Removes the records from `offset` on if the log ends at `end_offset`. Waits for the disk.
    /// Returns the leader epoch.
    pub(super) fn truncate_locally(
        &self,
        mirror_epoch: i32,
        offset: i64,
        end_offset: i64,
    ) -> Result<i32, ErrorCode> {
        let partition = self.partition;
        let is_truncating = |role| role == MirrorRole::Truncating;
        self.check_mirror(mirror_epoch, is_truncating)?;

        // The slow part comes before the lock, for which followers' fetches and the metadata wait.
        // The leadership or the mirror role may change meanwhile, so both are checked again.
        let prepared_log = partition.log.load_full();
        let _prepared = prepared_log.truncator().prepare_truncation(offset);
        let role = partition.role.lock();
        let leader_epoch = self.check_mirror(mirror_epoch, is_truncating)?.leader_epoch;

        let log = partition.log();
        if log.log_end_offset() != end_offset || !(0..=end_offset).contains(&offset) {
            return Err(ErrorCode::OFFSET_OUT_OF_RANGE);
        }
        if offset == end_offset {
            return Ok(leader_epoch);
        }
        // The truncation reaches only the local log, and tiered storage may have the records too.
        if partition.config().remote_storage_enable {
            return Err(ErrorCode::POLICY_VIOLATION);
        }

        let truncated_in_epoch = &partition.mirror.truncated_in_epoch;
        truncated_in_epoch.store(leader_epoch, Ordering::Release);
        partition
            .truncator()
            .truncate_to(&role, offset, TruncatedRecords::Dropped)
            .map_err(|error| error.error_code())?;
        // A log that is closed for a move stays as it is. The mirror retries.
        if log.log_end_offset() > offset {
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }

        // The truncation may have removed the start of this epoch from the log's epochs.
        log.assign_epoch(leader_epoch);
        partition.waiters.wake_all();
        Ok(leader_epoch)
    }

    /// Prepares a new leader epoch on the leader.
    pub(super) fn begin_epoch(&self, role: &mut RoleGuard<'_>, old_epoch: i32) {
        let partition = self.partition;
        if partition.mirror.has_truncated_in(old_epoch) {
            // The machine has followers' offsets from before the truncation.
            role.drop_machine();
        }

        let mirror_role = partition.settings().mirror_role();
        if mirror_role.is_some_and(MirrorRole::is_writable) {
            // Promotion resets only the producers that its leader had not expired yet.
            let now_ms = partition.environment.clock.now_ms();
            partition
                .log()
                .producer_table()
                .remove_expired_producers(now_ms);
        }
    }

    fn check_mirror(
        &self,
        mirror_epoch: i32,
        is_allowed: impl Fn(MirrorRole) -> bool,
    ) -> Result<Leadership, ErrorCode> {
        let leadership = self.partition.leadership();
        let settings = self.partition.settings();
        let state = settings.mirror.as_ref();
        match state.filter(|state| state.epoch == mirror_epoch) {
            _ if !leadership.is_here => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
            None => Err(ErrorCode::FENCED_LEADER_EPOCH),
            Some(state) if !is_allowed(state.role) => Err(ErrorCode::POLICY_VIOLATION),
            Some(_) => Ok(leadership),
        }
    }
}
