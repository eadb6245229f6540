//! Aggregations over tumbling, hopping and unlimited windows.

use std::marker::PhantomData;
use std::sync::Arc;

use super::aggregate::Fold;
use super::closing::{CloseProgress, ClosedSpan};
use super::window_output::WindowOutput;
use crate::error::ProcessResult;
use crate::operators::Switch;
use crate::record::Headers;
use crate::task::state::StoreSlot;
use crate::task::state::window::{self, WindowEntry};
use crate::task::{Context, Flow, NO_TIME, Node, Watermark};
use crate::windows::{EmitStrategy, TimeWindows, UnlimitedWindows, Window};

/// Windows that depend on a record's timestamp alone.
#[derive(Clone, Copy)]
pub(crate) enum FixedWindows {
    Time(TimeWindows),
    Unlimited(UnlimitedWindows),
}

impl FixedWindows {
    pub(crate) fn size_ms(self) -> i64 {
        match self {
            Self::Time(windows) => windows.size_ms,
            Self::Unlimited(_) => i64::MAX,
        }
    }

    pub(crate) fn grace_ms(self) -> i64 {
        match self {
            Self::Time(windows) => windows.grace_ms,
            Self::Unlimited(_) => 0,
        }
    }

    /// Returns the windows that hold a time, the oldest first.
    fn windows_for(self, timestamp: i64) -> impl Iterator<Item = Window> {
        let (of_size, unlimited) = match self {
            Self::Time(windows) => (Some(windows.windows_for(timestamp)), None),
            Self::Unlimited(windows) => {
                let window = Window {
                    start: windows.start_ms,
                    end: i64::MAX,
                };
                (
                    None,
                    Some(window).filter(|window| timestamp >= window.start),
                )
            }
        };
        of_size.into_iter().flatten().chain(unlimited)
    }

    /// Returns the rows of the windows that have closed in a span; `None` if no window has.
    fn closed(
        self,
        store: &StoreSlot,
        span: ClosedSpan,
    ) -> ProcessResult<Option<Vec<WindowEntry>>> {
        let size = self.size_ms();
        let to = span.close_time - size;
        let from = span.sent_until.map_or(0, |last| (last - size).max(0) + 1);
        // If both times lie in the same windows, no further window has closed.
        if to < 0
            || (span.sent_until.is_some() && self.windows_for(to).eq(self.windows_for(from - 1)))
        {
            return Ok(None);
        }
        Ok(Some(window::closed(store, (from, to))?))
    }
}

pub(crate) struct WindowAggregate<K, V, A, F> {
    pub store: String,
    pub windows: FixedWindows,
    pub fold: Arc<F>,
    pub emit: EmitStrategy,
    pub sends_old: Switch,
    pub closing: CloseProgress<WindowEntry>,
    pub output: Option<WindowOutput<K, A>>,
    pub takes: PhantomData<fn(V)>,
}

impl<K, V, A, F> WindowAggregate<K, V, A, F>
where
    K: Clone + 'static,
    V: 'static,
    A: Clone + 'static,
    F: Fold<K, V, A>,
{
    fn update(
        &self,
        context: &Context<'_>,
        flow: Flow<'_>,
        output: &WindowOutput<K, A>,
        (key, key_bytes, window): (&K, &[u8], Window),
    ) -> ProcessResult {
        let (old, timestamp) = match output.rows.get(key_bytes, window.start)? {
            Some((old, timestamp)) => (Some(old), timestamp.max(flow.timestamp)),
            None => (self.fold.start(), flow.timestamp),
        };
        let sent_old = if self.sends_old.is_on() {
            old.clone()
        } else {
            None
        };
        let new = self.fold.fold(key, flow.value(), old)?;

        output
            .rows
            .put(context, key_bytes, window.start, (new.as_ref(), timestamp))?;
        output.forward(
            context,
            flow.at(timestamp),
            (key, window),
            (new.as_ref(), sent_old.as_ref()),
        )
    }

    /// Forwards the results of windows that have closed since the last time.
    fn emit_closed(
        &mut self,
        context: &Context<'_>,
        flow: Flow<'_>,
        output: &WindowOutput<K, A>,
        close_time: i64,
    ) -> ProcessResult {
        let store = &*output.rows.slot;
        self.closing.emit(
            context,
            store,
            close_time,
            |span| self.windows.closed(store, span),
            |found| output.forward_final(context, flow, found),
        )
    }

    fn process_record(
        &mut self,
        context: &Context<'_>,
        flow: Flow<'_>,
        key: &K,
        output: &WindowOutput<K, A>,
    ) -> ProcessResult {
        let store = &*output.rows.slot;
        // `observe` returns the operator's stream time with this record. Windows that end by `close_time` are closed.
        let close_time =
            self.closing.observe(context, flow.timestamp, store) - self.windows.grace_ms();
        let key_bytes = output.rows.key_bytes(key)?;

        let windows = self.windows.windows_for(flow.timestamp);
        if let Some(missed) = windows.take_while(|window| window.end <= close_time).last() {
            context.note_late(missed.end + self.windows.grace_ms());
        }

        // A record goes to the `on_late` branch only if all its windows are closed. Without such a branch,
        // the loop below counts a drop for each window.
        let newest = self.windows.windows_for(flow.timestamp).last();
        if newest.is_some_and(|newest| newest.end <= close_time) && context.forward_late(flow)? {
            return Ok(());
        }

        let emits_closed = self.emit == EmitStrategy::OnWindowClose;
        // If storing the newest window would expire old ones, their final results have to be sent now.
        if emits_closed && newest.is_some_and(|newest| store.forgets_at(newest.start)) {
            self.emit_closed(context, flow, output, close_time)?;
        }

        for window in self.windows.windows_for(flow.timestamp) {
            if window.end <= close_time {
                context.drop_record("its window is closed");
            } else {
                self.update(context, flow, output, (key, &key_bytes, window))?;
            }
        }

        // Otherwise they are looked for once in an interval of wall-clock time.
        if emits_closed && self.closing.is_due(context) {
            self.emit_closed(context, flow, output, close_time)?;
        }
        Ok(())
    }
}

impl<K, V, A, F> Node for WindowAggregate<K, V, A, F>
where
    K: Clone + 'static,
    V: 'static,
    A: Clone + 'static,
    F: Fold<K, V, A>,
{
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        let store = (&*self.store, self.windows.size_ms());
        self.output = Some(WindowOutput::open(
            context,
            store,
            self.emit,
            &self.sends_old,
        )?);
        Ok(())
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        let Some(key) = flow.key::<K>() else {
            context.drop_record("an aggregation needs a key");
            return Ok(());
        };
        let Some(output) = self.output.take() else {
            return Ok(());
        };

        let result = self.process_record(context, flow, key, &output);
        self.output = Some(output);
        result
    }

    fn emit_due(&mut self, context: &Context<'_>) -> ProcessResult {
        if self.emit != EmitStrategy::OnWindowClose || !self.closing.is_due(context) {
            return Ok(());
        }
        let Some(output) = self.output.take() else {
            return Ok(());
        };

        let time = self.closing.observe(context, NO_TIME, &output.rows.slot);
        let flow = Flow::nothing(time, Headers::NONE);
        let result = self.emit_closed(context, flow, &output, time - self.windows.grace_ms());
        self.output = Some(output);
        result
    }

    /// A final result has the timestamp of a record in its window, so time stays at the start of the
    /// oldest window that is not sent.
    fn passes(&self, context: &Context<'_>, watermark: Watermark) -> i64 {
        let time = watermark.time;
        let (EmitStrategy::OnWindowClose, Some(output)) = (self.emit, &self.output) else {
            return time;
        };
        let grace_ms = self.windows.grace_ms();
        let complete = self
            .closing
            .complete_until(context, &output.rows.slot, watermark, grace_ms);
        let oldest = complete.and_then(|until| self.windows.windows_for(until).next());
        time.min(oldest.map_or(NO_TIME, |oldest| oldest.start))
    }
}
