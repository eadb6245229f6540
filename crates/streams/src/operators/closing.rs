//! Sends the final results of windows that have closed.
//!
//! Operators do not look for them with each record, but at most once in an interval of wall-clock
//! time, and always before the store forgets some. Java's operators lack the latter, and lose final
//! results when stream time passes the retention between two looks.
//!
//! A task is congested when its outputs or async calls pile up. Sending then pauses, and its place is committed with
//! the offsets as an `Unfinished`: the span's close time, and the number of its rows that are sent.

use std::vec::IntoIter;

use crate::error::ProcessResult;
use crate::task::state::StoreSlot;
use crate::task::{Context, NO_TIME, Unfinished, Watermark};

/// An operator's own stream time, and how far it is with its final results. `T` is a row of its store.
pub(crate) struct CloseProgress<T> {
    observed: i64,
    next_look: i64,
    /// The close time of the last search for closed windows.
    searched_until: i64,
    /// The rows that a pause has left, and the place where it came.
    unsent: Option<(IntoIter<T>, Unfinished)>,
}

/// The times between which windows have closed.
#[derive(Clone, Copy)]
pub(crate) struct ClosedSpan {
    /// The close time up to which all results are sent; `None` before the first.
    pub sent_until: Option<i64>,
    pub close_time: i64,
}

impl<T> Default for CloseProgress<T> {
    fn default() -> Self {
        Self {
            observed: NO_TIME,
            next_look: 0,
            searched_until: i64::MIN,
            unsent: None,
        }
    }
}

impl<T> CloseProgress<T> {
    /// Notes a record's time; returns the time by which windows close.
    ///
    /// For final results, the times in a restored store count too. A late or repeated record would
    /// otherwise not find its window past the retention, and replace the result with its own part.
    pub(crate) fn observe(
        &mut self,
        context: &Context<'_>,
        timestamp: i64,
        store: &StoreSlot,
    ) -> i64 {
        let stored = if store.spec.emits_closed {
            store.latest_time()
        } else {
            None
        };
        self.observed = self.observed.max(timestamp).max(stored.unwrap_or(NO_TIME));
        context.closing_time(self.observed)
    }

    /// Returns whether the operator should look for closed windows. If so, the next interval begins.
    pub(crate) fn is_due(&mut self, context: &Context<'_>) -> bool {
        let now = context.graph.wall_clock.get();
        let is_due = now >= self.next_look;
        if is_due {
            self.next_look = now + context.graph.config.emit_interval_windows_ms();
        }
        is_due || self.unsent.is_some()
    }

    /// Returns the close time up to which the operators downstream need not wait for results. `lag_ms`
    /// is the distance between the operator's time and its close time.
    pub(crate) fn complete_until(
        &self,
        context: &Context<'_>,
        store: &StoreSlot,
        watermark: Watermark,
        lag_ms: i64,
    ) -> Option<i64> {
        let is_empty = store.latest_time() == Some(NO_TIME);
        let has_sent_all = context.closing_time(self.observed) - lag_ms <= self.searched_until;
        if is_empty || (has_sent_all && watermark.is_idle) {
            Some(watermark.time - lag_ms).filter(|time| *time >= 0)
        } else {
            sent_until(context, store)
        }
    }

    /// Sends the windows that have closed since the last time, until the task is congested.
    ///
    /// `find` returns them in an order that a restart does not change; `None` if no window can have
    /// closed in the span.
    pub(crate) fn emit(
        &mut self,
        context: &Context<'_>,
        store: &StoreSlot,
        close_time: i64,
        find: impl Fn(ClosedSpan) -> ProcessResult<Option<Vec<T>>>,
        send: impl Fn(&T) -> ProcessResult,
    ) -> ProcessResult {
        self.searched_until = close_time;
        // A span may end before `close_time`. The next pass then sends the windows that have closed since.
        loop {
            // An earlier owner of the task may have paused. Its span comes first.
            let paused = context.take_unfinished(store);
            let unsent = match self.unsent.take() {
                Some(unsent) => Some(unsent),
                None => begin(context, store, paused, close_time, &find)?,
            };
            let Some((mut rows, mut place)) = unsent else {
                return Ok(());
            };

            let mut result = Ok(());
            while result.is_ok()
                && !context.graph.is_congested()
                && let Some(row) = rows.next()
            {
                // A row that fails counts too, so that it does not come again after the error handler has skipped it.
                place.sent += 1;
                result = send(&row);
            }

            if rows.len() > 0 {
                // A restart has to find the span's rows again, so the store must not let them expire. With
                // `NO_TIME`, it keeps all rows.
                store.keep_unsent(Some(sent_until(context, store).unwrap_or(NO_TIME)));
                context.pause(store, place);
                self.unsent = Some((rows, place));
                return result;
            }

            // The span is complete, and rows expire by the retention again.
            store.keep_unsent(None);
            let mut emitted = context.graph.emitted.borrow_mut();
            emitted.insert(store.stored_name.clone(), place.time);
            result?;
        }
    }
}

/// Returns the close time up to which all of a store's results are sent.
fn sent_until(context: &Context<'_>, store: &StoreSlot) -> Option<i64> {
    let emitted = context.graph.emitted.borrow();
    emitted.get(&store.stored_name).copied()
}

/// Finds the rows to send; `None` if no window has closed.
fn begin<T>(
    context: &Context<'_>,
    store: &StoreSlot,
    paused: Option<Unfinished>,
    close_time: i64,
    find: impl Fn(ClosedSpan) -> ProcessResult<Option<Vec<T>>>,
) -> ProcessResult<Option<(IntoIter<T>, Unfinished)>> {
    let sent_until = sent_until(context, store);
    let fresh = Unfinished {
        time: close_time.min(store.closing_step(sent_until.unwrap_or(0))),
        sent: 0,
    };
    let is_unsent = |place: &Unfinished| sent_until < Some(place.time);
    let Some(place) = paused.into_iter().chain([fresh]).find(is_unsent) else {
        return Ok(None);
    };

    let rows = find(ClosedSpan {
        sent_until,
        close_time: place.time,
    })?;
    Ok(rows.map(|mut rows| {
        rows.drain(..place.sent.min(rows.len()));
        (rows.into_iter(), place)
    }))
}
