//! The end of streams at a revocation or a stop: running records may finish, and are then cancelled.

use std::time::Duration;

use tokio::time::Instant;

use super::lane::Turn;
use super::window::Window;

/// How long cancelled work gets to end, so that it does not run beside the partition's next owner.
const CANCEL_PATIENCE_MAX: Duration = Duration::from_secs(1);

pub(super) struct Drain {
    turns: Vec<Turn>,
    began: Instant,
    patience: Duration,
    is_cancelled: bool,
}

impl Drain {
    /// Ends these streams. Their running records are cancelled after `patience`.
    pub(super) fn begin(turns: Vec<Turn>, patience: Duration) -> Self {
        for turn in &turns {
            turn.change(Window::end);
        }
        Self {
            turns,
            began: Instant::now(),
            patience,
            is_cancelled: false,
        }
    }

    /// Takes the step that is due. Returns whether the drain is over.
    pub(super) fn advance(&mut self) -> bool {
        self.turns.retain(|turn| {
            let is_drained = turn.change(|window| window.is_drained());
            is_drained == Some(false)
        });

        if !self.is_cancelled && self.time_left().is_zero() {
            self.is_cancelled = true;
            for turn in &self.turns {
                let partition = turn.partition();
                let records = turn.read(Window::unacknowledged);
                let patience = self.patience;
                tracing::warn!(%partition, "cancelling {records} record(s) that are not acknowledged after {patience:?}; they will be delivered again");
                turn.change(Window::cancel);
            }
        }
        self.turns.is_empty() || (self.is_cancelled && self.time_left().is_zero())
    }

    /// Returns the time until the next step.
    pub(super) fn time_left(&self) -> Duration {
        let mut limit = self.patience;
        if self.is_cancelled {
            limit += CANCEL_PATIENCE_MAX.min(self.patience / 8);
        }
        limit.saturating_sub(self.began.elapsed())
    }
}
