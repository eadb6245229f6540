//! Whether a scheduler could deliver at once, so that a deployment may stop the next one.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_streams::{State, Streams};
use tokio::time::sleep;

use crate::limits::{READY_LAG_MAX, READY_LOOK_INTERVAL, READY_LOOKS};

/// Whether the scheduler is ready. Clones share the value.
#[derive(Clone, Default)]
pub(crate) struct Readiness(Arc<AtomicBool>);

impl Readiness {
    pub(crate) fn get(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn set(&self, is_ready: bool) {
        self.0.store(is_ready, Ordering::Relaxed);
    }

    /// Keeps the readiness up to date. A new member runs without tasks until the group has given it
    /// its standbys, so one check proves nothing.
    pub(crate) async fn follow(&self, streams: &Streams) -> Infallible {
        let mut good_looks = 0_u32;
        loop {
            let has_state = streams
                .tasks()
                .iter()
                .all(|task| task.lag.is_some_and(|lag| lag <= READY_LAG_MAX));
            good_looks = if has_state && streams.state() == State::Running {
                good_looks.saturating_add(1)
            } else {
                0
            };
            self.set(good_looks >= READY_LOOKS);
            sleep(READY_LOOK_INTERVAL).await;
        }
    }
}
