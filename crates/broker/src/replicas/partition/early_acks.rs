//! Tracks *early acknowledgements*: those that `acks=1` gives before a follower has the records.
//!
//! A planned handover goes only to a follower that has these records, and none are added during it.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicI64, AtomicU32};

use klamm_protocol::ErrorCode;
use klamm_replica::IsrProposal;

use super::{AppendInfo, Partition};
use crate::condition::hand_over::HandOver;

#[derive(Default)]
pub(super) struct EarlyAckState {
    /// Records below this offset may have been acknowledged early.
    end_offset: AtomicI64,
    /// The number of announced elections that may still replace this leader.
    announcements: AtomicU32,
}

/// Grants early acknowledgements, and suspends them for a handover.
#[derive(Clone, Copy)]
pub(crate) struct EarlyAcks<'a> {
    pub(super) partition: &'a Partition,
}

impl EarlyAcks<'_> {
    /// Returns whether an append may be acknowledged early. It may, except during a handover.
    pub(crate) fn try_grant(&self, appended: &AppendInfo, hand_over: &HandOver) -> bool {
        if self.partition.leadership().is_alone {
            return true;
        }
        if self.is_handed_over(hand_over) {
            return false;
        }

        let state = &self.partition.early_acks;
        state.end_offset.fetch_max(appended.end_offset, SeqCst);
        // A handover that has begun in between may have read the offset already.
        !self.is_handed_over(hand_over)
    }

    /// Whether the broker gives up all its leaderships, or an election is announced for this one.
    pub(crate) fn is_handed_over(&self, hand_over: &HandOver) -> bool {
        hand_over.is_held() || self.partition.early_acks.announcements.load(SeqCst) > 0
    }

    /// Suspends early acknowledgements until [`Self::end_announcement`].
    pub(crate) fn begin_announcement(&self) {
        self.partition.early_acks.announcements.fetch_add(1, SeqCst);
    }

    /// Call [`HandOver::wake`] afterwards.
    pub(crate) fn end_announcement(&self) {
        self.partition.early_acks.announcements.fetch_sub(1, SeqCst);
    }

    /// Waits until an append that was denied an early acknowledgement is committed, or is granted
    /// one after all.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` or `KAFKA_STORAGE_ERROR`.
    pub(crate) async fn outlast_hand_over(
        self,
        appended: &AppendInfo,
        hand_over: &HandOver,
    ) -> Result<(), ErrorCode> {
        let partition = self.partition;
        loop {
            tokio::select! {
                biased;
                committed = partition.acks().committed(appended) => return committed,
                () = hand_over.released(|| self.is_handed_over(hand_over)) => {}
            }
            // The leadership is read last. A handover ends only after the broker has learned the
            // new leaders.
            if self.try_grant(appended, hand_over)
                && partition.leadership().lasts_since(appended.leader_epoch)
            {
                return Ok(());
            }
        }
    }

    /// Returns the in-sync followers that lack acknowledged records. Call it during a handover.
    pub(crate) fn lagging_followers(&self) -> Vec<i32> {
        if !self.has_uncommitted() {
            return Vec::new();
        }
        let end_offset = self.end_offset();
        let lagging = self.partition.leader().inspect(|machine| {
            machine
                .followers()
                .filter(|(id, state)| state.end_offset < end_offset && machine.isr().contains(id))
                .map(|(id, _)| id)
                .collect()
        });
        lagging.unwrap_or_default()
    }

    /// Returns the proposal of an ISR without the followers that lack acknowledged records, if
    /// another follower has them.
    pub(crate) fn leave_lagging_followers_behind(&self) -> Option<IsrProposal> {
        let end_offset = self.end_offset();
        let leader = self.partition.leader();
        leader.step(|machine, _| machine.leave_behind(end_offset))
    }

    /// Whether this broker leads, and has acknowledged records that are not committed.
    pub(crate) fn has_uncommitted(&self) -> bool {
        self.end_offset() > self.partition.high_watermark() && self.partition.leadership().is_here
    }

    fn end_offset(&self) -> i64 {
        // Records that were acknowledged in a former leadership may have been truncated since.
        let end_offset = self.partition.early_acks.end_offset.load(SeqCst);
        end_offset.min(self.partition.log().log_end_offset())
    }
}
