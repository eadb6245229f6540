//! Waits until an append may be acknowledged: until it is flushed or committed.

use std::sync::Arc;

use klamm_protocol::ErrorCode;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::Partition;
use super::flush::own_offset;

/// When a produce request gets its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Acks {
    /// Never.
    None,
    /// When the leader has the records.
    Leader,
    /// When all in-sync replicas have them.
    All,
}

impl Acks {
    pub(crate) fn from_wire(acks: i16) -> Result<Self, ErrorCode> {
        match acks {
            0 => Ok(Self::None),
            1 => Ok(Self::Leader),
            -1 => Ok(Self::All),
            _ => Err(ErrorCode::INVALID_REQUIRED_ACKS),
        }
    }
}

/// The position of an appended batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AppendInfo {
    /// The offset of its first record.
    pub(crate) base_offset: i64,
    /// The offset after its last record.
    pub(crate) end_offset: i64,
    /// The time that the broker gave its records, −1 if they have the producer's.
    pub(crate) log_append_time_ms: i64,
    pub(crate) log_start_offset: i64,
    /// The leader epoch in which it was appended.
    pub(super) leader_epoch: i32,
    pub(super) condition: AckCondition,
}

/// The condition that the response to an append waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AckCondition {
    None,
    /// The flush of this broker's replica.
    Flush,
    /// The high watermark.
    Commit,
}

impl AppendInfo {
    /// Whether the append may be acknowledged without a wait.
    pub(crate) fn is_settled(&self) -> bool {
        self.condition == AckCondition::None
    }
}

/// The end of the records that a sole in-sync replica has appended, and commits after its sync.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SyncingEnd {
    end_offset: i64,
    leader_epoch: i32,
}

/// Waits for flushes and commits of the leader's appends.
#[derive(Clone, Copy)]
pub(crate) struct AckWaiter<'a> {
    pub(super) partition: &'a Partition,
}

impl AckWaiter<'_> {
    /// Waits until an append is flushed or committed, as its `acks` require.
    ///
    /// # Errors
    /// `REQUEST_TIMED_OUT` at the deadline, `NOT_LEADER_OR_FOLLOWER` if the leader has changed,
    /// `NOT_ENOUGH_REPLICAS_AFTER_APPEND` if too few replicas have it, `KAFKA_STORAGE_ERROR` if the
    /// flush has failed. The records may be in the log nevertheless.
    pub(crate) async fn settled(
        self,
        appended: &AppendInfo,
        deadline: Instant,
    ) -> Result<(), ErrorCode> {
        let partition = self.partition;
        let settling = async {
            match appended.condition {
                AckCondition::None => Ok(()),
                AckCondition::Flush => self.flushed(appended).await,
                AckCondition::Commit => {
                    self.committed(appended).await?;
                    let leadership = partition.leadership();
                    leadership.check_isr_after_append(&partition.settings())
                }
            }
        };
        timeout_at(deadline, settling)
            .await
            .unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT))
    }

    /// Returns the log end if only this leader's own sync keeps it from being committed.
    pub(crate) fn syncing_end(self) -> Option<SyncingEnd> {
        let partition = self.partition;
        let leadership = partition.leadership();
        let settings = partition.settings();
        let end_offset = partition.log().log_end_offset();
        let is_syncing = leadership.syncs_before_commit(&settings)
            && leadership.check_isr(&settings).is_ok()
            && partition.high_watermark() < end_offset;
        is_syncing.then_some(SyncingEnd {
            end_offset,
            leader_epoch: leadership.leader_epoch,
        })
    }

    /// Waits until these records are committed or cannot be, but not beyond the deadline.
    pub(crate) async fn synced(self, end: SyncingEnd, deadline: Instant) {
        let committed = self.committed_up_to(end.end_offset, end.leader_epoch);
        let _ = timeout_at(deadline, committed).await;
    }

    /// Waits until an append is committed, without a deadline.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` or `KAFKA_STORAGE_ERROR`.
    pub(super) async fn committed(self, appended: &AppendInfo) -> Result<(), ErrorCode> {
        self.committed_up_to(appended.end_offset, appended.leader_epoch)
            .await?;

        // The high watermark also passes records that the disk lost before a follower fetched them.
        let offsets = appended.base_offset..appended.end_offset;
        if self.partition.repairs().has_lost(offsets) {
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        Ok(())
    }

    /// Waits until the records below `end_offset` are committed, which this broker had in its log
    /// as the leader of `leader_epoch`. Returns the high watermark.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` or `KAFKA_STORAGE_ERROR`.
    pub(crate) async fn committed_up_to(
        self,
        end_offset: i64,
        leader_epoch: i32,
    ) -> Result<i64, ErrorCode> {
        let partition = self.partition;
        let waiters = partition.waiters.high_watermark();
        let woken = Arc::new(Notify::new());
        loop {
            // Registered before the read, so that an advance in between is not missed.
            let _waiting = waiters.register(end_offset, &woken);
            let high_watermark = partition.high_watermark();
            // The leadership is read after the high watermark. If the broker has led all along, the
            // high watermark is about these records. After a change it may be about another
            // leader's records at the same offsets.
            if !partition.leadership().lasts_since(leader_epoch) {
                return Err(self.lost_leadership_error());
            }

            if high_watermark >= end_offset {
                return Ok(high_watermark);
            }
            if partition.log().is_failed() {
                return Err(ErrorCode::KAFKA_STORAGE_ERROR);
            }
            woken.notified().await;
        }
    }

    async fn flushed(self, appended: &AppendInfo) -> Result<(), ErrorCode> {
        let partition = self.partition;
        let waiters = partition.waiters.flush();
        let woken = Arc::new(Notify::new());
        loop {
            let _waiting = waiters.register(appended.end_offset, &woken);
            let log = partition.log.load_full();
            let is_reached = own_offset(&log) >= appended.end_offset;
            if !partition.leadership().lasts_since(appended.leader_epoch) {
                return Err(self.lost_leadership_error());
            }

            if is_reached {
                return Ok(());
            }
            if log.is_failed() {
                return Err(ErrorCode::KAFKA_STORAGE_ERROR);
            }
            woken.notified().await;
        }
    }

    /// Returns the error for a wait that the loss of leadership has ended. The controller may react
    /// to a failed disk before the waiters are woken, and they should still learn the cause.
    fn lost_leadership_error(&self) -> ErrorCode {
        if self.partition.log().is_failed() {
            ErrorCode::KAFKA_STORAGE_ERROR
        } else {
            ErrorCode::NOT_LEADER_OR_FOLLOWER
        }
    }
}
