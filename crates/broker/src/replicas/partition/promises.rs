//! Records that were acknowledged with `acks=1`. A planned hand-over goes only to a follower that has them.

use std::sync::atomic::Ordering::SeqCst;

use klamm_protocol::ErrorCode;
use klamm_replica::IsrProposal;

use super::{Appended, Partition};
use crate::condition::hand_over::HandOver;

impl Partition {
    /// Returns whether an append may be acknowledged before a follower has it, which is so unless the partition
    /// is handed over.
    pub(crate) fn promise(&self, appended: &Appended, hand_over: &HandOver) -> bool {
        if self.leadership().is_alone {
            return true;
        }
        if self.is_handed_over(hand_over) {
            return false;
        }
        self.promised_offset.fetch_max(appended.end_offset, SeqCst);
        // A hand-over that has begun in between may have read the offset already.
        !self.is_handed_over(hand_over)
    }

    /// Whether the broker hands all its leaders over, or an election is announced for this one.
    pub(crate) fn is_handed_over(&self, hand_over: &HandOver) -> bool {
        hand_over.is_held() || self.announcements.load(SeqCst) > 0
    }

    /// Holds the promises of this partition back until [`Partition::end_announcement`].
    pub(crate) fn begin_announcement(&self) {
        self.announcements.fetch_add(1, SeqCst);
    }

    /// Call [`HandOver::wake`] afterwards.
    pub(crate) fn end_announcement(&self) {
        self.announcements.fetch_sub(1, SeqCst);
    }

    /// Waits until an append that could not be promised is committed, or can be promised after all.
    ///
    /// # Errors
    /// As [`Partition::committed`].
    pub(crate) async fn outlast_hand_over(
        &self,
        appended: &Appended,
        hand_over: &HandOver,
    ) -> Result<(), ErrorCode> {
        loop {
            tokio::select! {
                biased;
                committed = self.committed(appended) => return committed,
                () = hand_over.released(|| self.is_handed_over(hand_over)) => {}
            }
            // The leadership is read last. A hand-over ends only after the broker has heard of its new leaders.
            if self.promise(appended, hand_over)
                && self.leadership().lasts_since(appended.leader_epoch)
            {
                return Ok(());
            }
        }
    }

    /// Returns the in-sync followers that lack promised records. Call it while the hand-over is held.
    pub(crate) fn lagging_followers(&self) -> Vec<i32> {
        if !self.has_uncommitted_promise() {
            return Vec::new();
        }
        let promised_offset = self.promised_offset();
        let lagging = self.as_leader(|leader| {
            let behind = leader
                .followers()
                .filter(|(_, state)| state.end_offset < promised_offset);
            behind
                .map(|(id, _)| id)
                .filter(|id| leader.isr().contains(id))
                .collect()
        });
        lagging.unwrap_or_default()
    }

    /// Returns the proposal of an ISR without the followers that lack promised records, if another one has them.
    pub(crate) fn leave_lagging_followers_behind(&self) -> Option<IsrProposal> {
        let promised_offset = self.promised_offset();
        self.step(|leader, _| leader.leave_behind(promised_offset))
    }

    /// Whether this broker leads, and has acknowledged records that are not committed.
    pub(crate) fn has_uncommitted_promise(&self) -> bool {
        self.promised_offset() > self.high_watermark() && self.leadership().is_here
    }

    fn promised_offset(&self) -> i64 {
        // A former leadership may have promised records that were truncated since.
        self.promised_offset
            .load(SeqCst)
            .min(self.log().log_end_offset())
    }
}
