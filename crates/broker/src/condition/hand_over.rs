//! The time in which a broker hands over its leaders on purpose. It then acknowledges only committed records,
//! also with `acks=1`, since a new leader would truncate the others.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::timeout;

use crate::limits::HAND_OVER_PAUSE_MS_MAX;

/// The broker's hand-overs.
#[derive(Debug, Default)]
pub(crate) struct HandOver {
    /// A sick broker may also be stopping.
    holds: AtomicUsize,
    is_for_good: AtomicBool,
    are_appends_paused: AtomicBool,
    released: Notify,
}

/// One hand-over. It ends when this is dropped.
pub(crate) struct Hold<'h>(&'h HandOver);

impl HandOver {
    pub(crate) fn hold(&self) -> Hold<'_> {
        self.holds.fetch_add(1, SeqCst);
        Hold(self)
    }

    /// Begins a hand-over that never ends.
    pub(crate) fn hold_for_good(&self) {
        self.is_for_good.store(true, SeqCst);
        self.holds.fetch_add(1, SeqCst);
    }

    /// Whether the broker is leaving the cluster.
    pub(crate) fn is_for_good(&self) -> bool {
        self.is_for_good.load(SeqCst)
    }

    pub(crate) fn is_held(&self) -> bool {
        self.holds.load(SeqCst) > 0
    }

    /// Has Produce requests wait while `work` runs. They go on early if it takes long, as when the controller fails.
    ///
    /// A former leader has to truncate what its successor has not fetched. That takes several syncs for each partition,
    /// which on a slow disk would keep its replicas out of their ISRs for long.
    pub(crate) async fn without_appends<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        self.are_appends_paused.store(true, SeqCst);
        let in_time = timeout(Duration::from_millis(HAND_OVER_PAUSE_MS_MAX), &mut work).await;
        self.are_appends_paused.store(false, SeqCst);
        self.wake();

        match in_time {
            Ok(outcome) => outcome,
            Err(_) => work.await,
        }
    }

    pub(crate) fn are_appends_paused(&self) -> bool {
        self.are_appends_paused.load(SeqCst)
    }

    /// Waits for the end of the pause that [`HandOver::without_appends`] has begun.
    pub(crate) async fn appends_resumed(&self) {
        self.released(|| self.are_appends_paused()).await;
    }

    /// Wakes the callers of [`HandOver::released`], so that they check again.
    pub(crate) fn wake(&self) {
        self.released.notify_waiters();
    }

    /// Waits until a hand-over is no longer under way.
    pub(crate) async fn released(&self, is_under_way: impl Fn() -> bool) {
        loop {
            // It is created before the check, so that it sees a release in between.
            let released = self.released.notified();
            if !is_under_way() {
                return;
            }
            released.await;
        }
    }
}

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        self.0.holds.fetch_sub(1, SeqCst);
        self.0.wake();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join;
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn appends_wait_for_a_hand_over_but_not_for_one_that_hangs() {
        for (work_ms, pause_ms) in [(120, 120), (5000, HAND_OVER_PAUSE_MS_MAX)] {
            let hand_over = HandOver::default();
            let began = Instant::now();
            let work = hand_over.without_appends(sleep(Duration::from_millis(work_ms)));
            let append = async {
                hand_over.appends_resumed().await;
                began.elapsed()
            };

            let ((), waited) = join(work, append).await;
            assert_eq!(waited, Duration::from_millis(pause_ms));
            assert_eq!(began.elapsed(), Duration::from_millis(work_ms));
        }
    }
}
