//! Aggregations over tumbling, hopping and unlimited windows.

use std::marker::PhantomData;
use std::sync::Arc;

use super::aggregate::Fold;
use super::closing::Closing;
use super::window_output::WindowOutput;
use crate::error::ProcessResult;
use crate::operators::Switch;
use crate::task::state::window;
use crate::task::{Context, Flow, Node};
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

    fn windows_for(self, timestamp: i64) -> Vec<Window> {
        match self {
            Self::Time(windows) => windows.windows_for(timestamp).collect(),
            Self::Unlimited(windows) if timestamp >= windows.start_ms => {
                vec![Window {
                    start: windows.start_ms,
                    end: i64::MAX,
                }]
            }
            Self::Unlimited(_) => Vec::new(),
        }
    }
}

pub(crate) struct WindowAggregate<K, V, A, F> {
    pub store: String,
    pub windows: FixedWindows,
    pub fold: Arc<F>,
    pub emit: EmitStrategy,
    pub sends_old: Switch,
    pub closing: Closing,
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
        let sent_old = old.clone().filter(|_| self.sends_old.is_on());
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
        &self,
        context: &Context<'_>,
        flow: Flow<'_>,
        output: &WindowOutput<K, A>,
        close_time: i64,
    ) -> ProcessResult {
        let size = self.windows.size_ms();
        let Some(last) = Closing::begin(context, &self.store, close_time) else {
            return Ok(());
        };

        let to = close_time - size;
        let from = last.map_or(0, |last| (last - size).max(0) + 1);
        if to < 0 {
            return Ok(());
        }
        // Both times lie in the same windows, so no further window has closed.
        if last.is_some() && self.windows.windows_for(to) == self.windows.windows_for(from - 1) {
            return Ok(());
        }

        for found in window::closed(&output.rows.slot, (from, to))? {
            output.forward_final(context, flow, &found)?;
        }
        Closing::done(context, &self.store, close_time);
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

        let close_time =
            self.closing.observe(flow.timestamp, &output.rows.slot) - self.windows.grace_ms();

        // An error is kept in `result`, because `output` must be put back in any case.
        let (key_bytes, mut result): (Vec<u8>, ProcessResult) = match output.rows.key_bytes(key) {
            Ok(bytes) => (bytes, Ok(())),
            Err(error) => (Vec::new(), Err(error.into())),
        };

        let emits_closed = self.emit == EmitStrategy::OnWindowClose;
        let windows = self.windows.windows_for(flow.timestamp);
        let forgets = |newest: &Window| output.rows.slot.forgets_at(newest.start);
        if result.is_ok() && emits_closed && windows.last().is_some_and(forgets) {
            result = self.emit_closed(context, flow, &output, close_time);
        }

        for window in windows {
            if window.end <= close_time {
                context.drop_record("its window is closed");
            } else if result.is_ok() {
                result = self.update(context, flow, &output, (key, &key_bytes, window));
            }
        }

        if result.is_ok() && emits_closed && self.closing.is_due(context) {
            result = self.emit_closed(context, flow, &output, close_time);
        }

        self.output = Some(output);
        result
    }
}
