//! Pausing and resuming a run from any task.

use tokio::sync::watch;

/// Pauses and resumes a [`Run`](crate::Run). Get it from [`Run::control`](crate::Run::control).
///
/// A paused run starts no handler and uses up no retries. Running handlers finish. The consumer
/// stays in its group, commits, takes part in rebalances and can be stopped.
#[derive(Debug, Clone)]
pub struct RunControl {
    is_paused: watch::Sender<bool>,
}

impl RunControl {
    /// Pauses all partitions, including those that are assigned later. Dropping the control does
    /// not resume them.
    pub fn pause(&self) {
        if !self.is_paused.send_replace(true) {
            tracing::info!("record processing is paused");
        }
    }

    /// Resumes the run.
    pub fn resume(&self) {
        if self.is_paused.send_replace(false) {
            tracing::info!("record processing has resumed");
        }
    }

    /// Returns whether the run is paused.
    pub fn is_paused(&self) -> bool {
        *self.is_paused.borrow()
    }

    pub(super) fn new() -> Self {
        Self {
            is_paused: watch::Sender::new(false),
        }
    }

    /// Waits until the run is not paused. Cancel safe.
    pub(super) async fn resumed(&self) {
        if self.is_paused() {
            // The wait cannot fail, because `self` is a sender.
            let _ = self
                .is_paused
                .subscribe()
                .wait_for(|is_paused| !is_paused)
                .await;
        }
    }
}
