//! When operators look for closed windows: not with each record, but at most once in an interval of
//! wall-clock time, and always before the store forgets some. Java's operators lack the latter, and
//! lose final results when stream time passes the retention between two looks.

use crate::task::Context;
use crate::task::state::StoreSlot;

/// An operator's own stream time, and when it next looks for final results.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Closing {
    observed: i64,
    next_look: i64,
}

impl Default for Closing {
    fn default() -> Self {
        Self {
            observed: -1,
            next_look: 0,
        }
    }
}

impl Closing {
    /// Notes a record's time; returns the highest one.
    ///
    /// For final results, the times in a restored store count too. A late or repeated record would
    /// otherwise not find its window past the retention, and replace the result with its own part.
    pub(crate) fn observe(&mut self, timestamp: i64, store: &StoreSlot) -> i64 {
        let stored = store.latest_time().filter(|_| store.spec.emits_closed);
        self.observed = self.observed.max(timestamp).max(stored.unwrap_or(-1));
        self.observed
    }

    /// Returns whether the interval has passed. If so, the next one begins.
    pub(crate) fn is_due(&mut self, context: &Context<'_>) -> bool {
        let now = context.graph.wall_clock.get();
        let is_due = now >= self.next_look;
        if is_due {
            self.next_look = now + context.graph.config.emit_interval_windows_ms();
        }
        is_due
    }

    /// Returns `None` if windows are already sent up to `close_time` or later. Otherwise returns
    /// the time up to which they are sent, which is `None` before the first emission.
    pub(crate) fn begin(
        context: &Context<'_>,
        store: &str,
        close_time: i64,
    ) -> Option<Option<i64>> {
        let sent = context.graph.emitted.borrow().get(store).copied();
        sent.is_none_or(|sent| sent < close_time).then_some(sent)
    }

    /// Notes that the store's windows are sent up to `close_time`.
    pub(crate) fn done(context: &Context<'_>, store: &str, close_time: i64) {
        context
            .graph
            .emitted
            .borrow_mut()
            .insert(store.to_owned(), close_time);
    }
}
