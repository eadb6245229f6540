//! Leaders that have just gone: a follower's connection has ended, and the metadata does not know of it yet.
//!
//! A client whose leader dies asks another broker for the successor within milliseconds, when there is none.
//! Told of the dead leader again, some clients wait a second before they ask once more. So an answer that
//! would name a lost leader waits until the election is published, as long as an election takes at most.
//!
//! A leader that is cut off ends no connection. The watch reports it as unverified, and answers can wait for that too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use klamm_metadata::MetadataImage;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use crate::limits::{LOST_LEADER_MS_MAX, NEW_LEADER_MS, UNVERIFIED_LEADER_MS_MAX};
use crate::replicas::Replicas;

/// The leaders that are lost, and since when.
#[derive(Default)]
pub(crate) struct LostLeaders {
    since_ms: Mutex<BTreeMap<i32, i64>>,
    is_any: AtomicBool,
    unverified: Mutex<BTreeSet<i32>>,
    found: Notify,
}

impl LostLeaders {
    /// A connection to a leader has ended, or it refuses one. Only the first time counts until it answers
    /// again.
    pub(super) fn lose(&self, leader_id: i32, now_ms: i64) {
        self.since_ms.lock().entry(leader_id).or_insert(now_ms);
        self.is_any.store(true, Ordering::Release);
    }

    /// A leader has answered.
    pub(super) fn find(&self, leader_id: i32) {
        if !self.is_any.load(Ordering::Acquire) {
            return;
        }
        let mut since_ms = self.since_ms.lock();
        if since_ms.remove(&leader_id).is_some() {
            self.is_any.store(!since_ms.is_empty(), Ordering::Release);
            self.found.notify_waiters();
        }
    }

    /// Returns the leaders that were lost so recently that a successor may be elected soon.
    fn recent(&self, now_ms: i64) -> BTreeSet<i32> {
        if !self.is_any.load(Ordering::Acquire) {
            return BTreeSet::new();
        }
        let is_recent = |since_ms: i64| now_ms - since_ms < LOST_LEADER_MS_MAX as i64;
        let since_ms = self.since_ms.lock();
        since_ms
            .iter()
            .filter(|(_, since_ms)| is_recent(**since_ms))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Waits until `names` finds none of the `lost` leaders any more, looking again whenever there is new
    /// metadata or a leader answers.
    async fn wait_until_unnamed(
        &self,
        mut images: watch::Receiver<()>,
        lost: impl Fn() -> BTreeSet<i32>,
        names: impl Fn(&BTreeSet<i32>) -> bool,
    ) {
        loop {
            let found = self.found.notified();
            let lost = lost();
            if lost.is_empty() || !names(&lost) {
                return;
            }
            tokio::select! {
                biased;
                _ = images.changed() => {}
                () = found => {}
            }
        }
    }
}

impl Replicas {
    /// Returns the brokers whose connection has ended a moment ago.
    pub(crate) fn lost_leaders(&self) -> BTreeSet<i32> {
        self.fetchers()
            .lost_leaders()
            .recent(self.node().environment().clock.monotonic_ms())
    }

    /// Whether an answer from the present metadata would name a lost leader; `names` looks for any of the
    /// given ones.
    pub(crate) fn names_lost_leader(
        &self,
        names: impl Fn(&MetadataImage, &BTreeSet<i32>) -> bool,
    ) -> bool {
        let lost = self.lost_leaders();
        !lost.is_empty() && names(&self.node().image(), &lost)
    }

    /// Waits until an answer would name no lost leader, for at most as long as an election takes.
    pub(crate) async fn wait_for_successors(
        &self,
        names: impl Fn(&MetadataImage, &BTreeSet<i32>) -> bool,
    ) {
        let elected = self.fetchers().lost_leaders().wait_until_unnamed(
            self.node().image_changes(),
            || self.lost_leaders(),
            |lost| names(&self.node().image(), lost),
        );
        let _ = tokio::time::timeout(Duration::from_millis(LOST_LEADER_MS_MAX), elected).await;
        tokio::time::sleep(Duration::from_millis(NEW_LEADER_MS)).await;
    }

    /// Notes that a broker may be cut off. Returns `false` if it is unverified already.
    pub(crate) fn doubt(&self, broker_id: i32) -> bool {
        self.fetchers()
            .lost_leaders()
            .unverified
            .lock()
            .insert(broker_id)
    }

    pub(crate) fn end_doubt(&self, broker_id: i32) {
        let leaders = self.fetchers().lost_leaders();
        leaders.unverified.lock().remove(&broker_id);
        leaders.found.notify_waiters();
    }

    fn unverified(&self) -> BTreeSet<i32> {
        self.fetchers().lost_leaders().unverified.lock().clone()
    }

    /// Whether an answer from the present metadata would name an unverified leader.
    pub(crate) fn names_unverified_leader(
        &self,
        names: impl Fn(&MetadataImage, &BTreeSet<i32>) -> bool,
    ) -> bool {
        let unverified = self.unverified();
        !unverified.is_empty() && names(&self.node().image(), &unverified)
    }

    /// Waits until such a leader is replaced or no longer unverified, for a limited time.
    pub(crate) async fn wait_out_doubts(
        &self,
        names: impl Fn(&MetadataImage, &BTreeSet<i32>) -> bool,
    ) {
        let settled = self.fetchers().lost_leaders().wait_until_unnamed(
            self.node().image_changes(),
            || self.unverified(),
            |unverified| names(&self.node().image(), unverified),
        );
        let _ =
            tokio::time::timeout(Duration::from_millis(UNVERIFIED_LEADER_MS_MAX), settled).await;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::Future;
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn a_lost_leader_counts_until_it_answers_or_an_election_would_be_over() {
        let lost = LostLeaders::default();
        assert_eq!(lost.recent(0), BTreeSet::new());
        lost.lose(1, 100);
        lost.lose(2, 300);
        lost.lose(1, 400);
        assert_eq!(lost.recent(400), [1, 2].into());
        assert_eq!(
            lost.recent(100 + LOST_LEADER_MS_MAX as i64),
            [2].into(),
            "refused again, but lost before"
        );
        lost.find(2);
        assert_eq!(lost.recent(400), [1].into());
        lost.find(1);
        assert_eq!(lost.recent(400), BTreeSet::new());
    }

    #[test]
    fn an_answer_waits_for_new_metadata_or_the_leader_itself() {
        let mut context = Context::from_waker(Waker::noop());
        for comes_back in [true, false] {
            let (lost, leader, images) =
                (LostLeaders::default(), Cell::new(1), watch::Sender::new(()));
            lost.lose(1, 0);
            let names = |lost: &BTreeSet<i32>| lost.contains(&leader.get());
            let mut waiting =
                Box::pin(lost.wait_until_unnamed(images.subscribe(), || lost.recent(1), names));
            assert!(waiting.as_mut().poll(&mut context).is_pending());
            images.send_replace(());
            assert!(
                waiting.as_mut().poll(&mut context).is_pending(),
                "the metadata still names it"
            );
            if comes_back {
                lost.find(1);
            } else {
                leader.set(2);
                images.send_replace(());
            }
            assert!(waiting.as_mut().poll(&mut context).is_ready());
        }
    }
}
