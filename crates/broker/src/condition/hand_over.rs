//! The time in which a broker hands over its leaders on purpose. It then acknowledges only committed records,
//! also with `acks=1`, since a new leader would truncate the others.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

use tokio::sync::Notify;

/// The broker's hand-overs.
#[derive(Debug, Default)]
pub(crate) struct HandOver {
    /// A sick broker may also be stopping.
    holds: AtomicUsize,
    is_for_good: AtomicBool,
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
