//! Aggregations over sliding windows.
//!
//! A window is kept only if its records differ from those of every other: for each record there is
//! one that ends with it (its left window) and one that starts just after it (its right window), if
//! that holds anything. A new record joins the windows around it, and splits off those that begin
//! or end with it.
//!
//! A window includes both its start and its end. Its row has the timestamp of its latest record.

use std::marker::PhantomData;
use std::sync::Arc;

use super::aggregate::Fold;
use super::closing::{CloseProgress, ClosedSpan};
use super::view::Value;
use super::window_output::WindowOutput;
use crate::error::ProcessResult;
use crate::operators::Switch;
use crate::record::Headers;
use crate::task::state::window::{self, WindowEntry};
use crate::task::{Context, Flow, NO_TIME, Node, Watermark};
use crate::windows::{EmitStrategy, SlidingWindows};

pub(crate) struct SlidingAggregate<K, V, A, F> {
    pub store: String,
    pub windows: SlidingWindows,
    pub fold: Arc<F>,
    pub emit: EmitStrategy,
    pub sends_old: Switch,
    pub closing: CloseProgress<WindowEntry>,
    pub output: Option<WindowOutput<K, A>>,
    pub takes: PhantomData<fn(V)>,
}

/// What an operator knows while it handles one record.
struct Update<'u, K, V, A, F> {
    context: &'u Context<'u>,
    flow: Flow<'u>,
    output: &'u WindowOutput<K, A>,
    fold: &'u F,
    key: &'u K,
    key_bytes: &'u [u8],
    difference_ms: i64,
    close_time: i64,
    sends_old: bool,
    takes: PhantomData<fn(V)>,
}

/// The windows that are already there around a record.
struct Around<A> {
    starts: Vec<i64>,
    /// The aggregate of the window that ends just before the record.
    left: Value<A>,
    /// The aggregate of a window that reaches beyond the record.
    right: Value<A>,
    /// Whether the record's left window exists.
    has_left: bool,
    /// Whether the record's right window exists.
    has_right: bool,
    /// Time of the record before this one.
    previous: Option<i64>,
}

impl<K, V, A, F> Update<'_, K, V, A, F>
where
    K: Clone + 'static,
    V: 'static,
    A: Clone + 'static,
    F: Fold<K, V, A>,
{
    /// Folds the record into the window that begins at `start`, unless that is closed.
    fn update(&self, start: i64, (old, old_timestamp): (Option<A>, i64)) -> ProcessResult {
        let window = self.output.rows.window(start);
        if window.end < self.close_time {
            self.context.drop_record("its window is closed");
            return Ok(());
        }

        let time = self.flow.timestamp;
        let timestamp = if old.is_some() {
            time.max(old_timestamp)
        } else {
            time
        };
        let sent_old = if self.sends_old { old.clone() } else { None };
        let new = self.fold.fold(self.key, self.flow.value(), old)?;

        self.output.rows.put(
            self.context,
            self.key_bytes,
            start,
            (new.as_ref(), timestamp),
        )?;
        let flow = self.flow.at(timestamp);
        self.output.forward(
            self.context,
            flow,
            (self.key, window),
            (new.as_ref(), sent_old.as_ref()),
        )
    }

    fn start_new(&self, start: i64) -> ProcessResult {
        self.update(start, (self.fold.start(), self.flow.timestamp))
    }

    /// Makes the window that starts just after the record, if `right` holds a later record. It gets
    /// the aggregate of `right`.
    fn make_right(&self, right: &Value<A>) -> ProcessResult {
        let Some((value, timestamp)) = right
            .as_ref()
            .filter(|(_, timestamp)| *timestamp > self.flow.timestamp)
        else {
            return Ok(());
        };

        let start = self.flow.timestamp.saturating_add(1);
        self.output.rows.put(
            self.context,
            self.key_bytes,
            start,
            (Some(value), *timestamp),
        )?;
        let window = self.output.rows.window(start);
        self.output.forward(
            self.context,
            self.flow.at(*timestamp),
            (self.key, window),
            (Some(value), None),
        )
    }

    /// Processes a record that is so early that windows could start before 0. Those start at 0
    /// instead.
    fn process_early(&self) -> ProcessResult {
        let time = self.flow.timestamp;
        let mut starts = Vec::new();
        let mut right = None;
        let mut first = None;
        let mut has_right = false;
        let mut previous = None;

        // The last window of interest is the record's right window, which starts at `time + 1`.
        for found in window::fetch(
            &self.output.rows.slot,
            self.key_bytes,
            (0, time + 1),
            /* backwards */ false,
        )? {
            let (value, timestamp) = self.output.rows.decode(&found.row)?;
            starts.push(found.start);
            if found.start == 0 {
                // All early records share this window. If it has a record at or after this one, the
                // previous record has its right window already.
                previous = (timestamp < time).then_some(timestamp);
                first = Some((value, timestamp));
            } else if found.start <= time {
                right = Some((value.clone(), timestamp));
                self.update(found.start, (Some(value), timestamp))?;
            } else {
                has_right = true;
            }
        }

        // The right window copies the last window that holds the record, as it was without the record. That
        // may be the window at 0.
        if right.is_none() {
            right = first.clone().filter(|(_, timestamp)| *timestamp > time);
        }
        if !has_right {
            self.make_right(&right)?;
        }
        // The previous record's right window was empty until now.
        if let Some(previous) = previous.filter(|previous| !starts.contains(&(previous + 1))) {
            self.start_new(previous + 1)?;
        }

        match first {
            Some((value, timestamp)) => self.update(0, (Some(value), timestamp)),
            None => self.start_new(0),
        }
    }

    /// Updates the windows that hold the record, the newest first. Returns `None` if no new window
    /// is needed.
    fn update_around(&self) -> ProcessResult<Option<Around<A>>> {
        let time = self.flow.timestamp;
        // These are window starts. They reach from the left window of the earliest record that can share a
        // window with this one, to this record's right window.
        let times = (
            time.saturating_sub(self.difference_ms.saturating_mul(2))
                .max(0),
            time.saturating_add(1),
        );
        let mut around = Around {
            starts: Vec::new(),
            left: None,
            right: None,
            has_left: false,
            has_right: false,
            previous: None,
        };

        for found in window::fetch(
            &self.output.rows.slot,
            self.key_bytes,
            times,
            /* backwards */ true,
        )? {
            let (value, timestamp) = self.output.rows.decode(&found.row)?;
            let end = found.start.saturating_add(self.difference_ms);
            around.starts.push(found.start);
            if found.start > time {
                around.has_right = true;
            } else if end > time {
                // The newest such window has all later records that belong into the right window.
                around.right = around.right.or_else(|| Some((value.clone(), timestamp)));
                self.update(found.start, (Some(value), timestamp))?;
            } else if end == time {
                around.has_left = true;
                self.update(found.start, (Some(value), timestamp))?;
                // Another record with this timestamp has made all windows that this one needs.
                if timestamp >= time {
                    return Ok(None);
                }
                around.previous = Some(timestamp);
            } else {
                // This is the last window that ends before the record. Older ones are not affected.
                around.left = Some((value, timestamp));
                around.previous = Some(timestamp);
                break;
            }
        }
        Ok(Some(around))
    }

    /// Makes the windows that begin or end with the record, and the one after the record before it.
    fn split_off(&self, around: Around<A>) -> ProcessResult {
        let time = self.flow.timestamp;
        if let Some(start) = around.previous.map(|previous| previous.saturating_add(1))
            && !around.starts.contains(&start)
            && start.saturating_add(self.difference_ms) >= time
        {
            self.start_new(start)?;
        }

        if !around.has_left {
            let start = time - self.difference_ms;
            match around.left {
                Some((value, _)) if around.previous.is_some_and(|previous| start <= previous) => {
                    self.update(start, (Some(value), time))?;
                }
                _ => self.start_new(start)?,
            }
        }

        if around.has_right {
            Ok(())
        } else {
            self.make_right(&around.right)
        }
    }
}

impl<K, V, A, F> SlidingAggregate<K, V, A, F>
where
    K: Clone + 'static,
    V: 'static,
    A: Clone + 'static,
    F: Fold<K, V, A>,
{
    fn process_record(
        &mut self,
        context: &Context<'_>,
        flow: Flow<'_>,
        key: &K,
        output: &WindowOutput<K, A>,
    ) -> ProcessResult {
        // `observe` advances the operator's stream time and returns it. Windows that end before this are closed.
        let close_time = self
            .closing
            .observe(context, flow.timestamp, &output.rows.slot)
            - self.windows.grace_ms;
        let difference_ms = self.windows.difference_ms;
        // The record's windows end between its own time and `difference_ms` later.
        let last_end = flow.timestamp.saturating_add(difference_ms);
        if flow.timestamp.max(difference_ms) < close_time {
            context.note_late(last_end.min(close_time - 1) + self.windows.grace_ms + 1);
        }
        if last_end < close_time {
            // Without an `on_late` branch to take the record, it is dropped.
            if !context.forward_late(flow)? {
                context.drop_record("its window is closed");
            }
            return Ok(());
        }

        let emits_closed = self.emit == EmitStrategy::OnWindowClose;
        // Storing a new window may expire old ones, so their final results are sent first. The last window that
        // a record can add starts right after it.
        if emits_closed
            && output
                .rows
                .slot
                .forgets_at(flow.timestamp.saturating_add(1))
        {
            self.emit_closed(context, flow, output, close_time)?;
        }

        let update = Update {
            context,
            flow,
            output,
            fold: &*self.fold,
            key,
            key_bytes: &output.rows.key_bytes(key)?,
            difference_ms,
            close_time,
            sends_old: self.sends_old.is_on(),
            takes: PhantomData,
        };
        if flow.timestamp < difference_ms {
            // Such a record closes no window, since the first one ends at `difference_ms`.
            return update.process_early();
        }
        if let Some(around) = update.update_around()? {
            update.split_off(around)?;
        }

        // Closed windows are looked for once in an interval of wall-clock time.
        if emits_closed && self.closing.is_due(context) {
            self.emit_closed(context, flow, output, close_time)?;
        }
        Ok(())
    }

    fn emit_closed(
        &mut self,
        context: &Context<'_>,
        flow: Flow<'_>,
        output: &WindowOutput<K, A>,
        close_time: i64,
    ) -> ProcessResult {
        let store = &*output.rows.slot;
        let difference_ms = self.windows.difference_ms;
        let find = |span: ClosedSpan| {
            let to = span.close_time - difference_ms - 1;
            let from = span
                .sent_until
                .map_or(0, |last| (last - difference_ms).max(0));
            Ok((to >= 0)
                .then(|| window::closed(store, (from, to)))
                .transpose()?)
        };
        let send = |found: &WindowEntry| output.forward_final(context, flow, found);
        self.closing.emit(context, store, close_time, find, send)
    }
}

impl<K, V, A, F> Node for SlidingAggregate<K, V, A, F>
where
    K: Clone + 'static,
    V: 'static,
    A: Clone + 'static,
    F: Fold<K, V, A>,
{
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        let store = (&*self.store, self.windows.difference_ms);
        self.output = Some(WindowOutput::open(
            context,
            store,
            self.emit,
            &self.sends_old,
        )?);
        Ok(())
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        let (Some(key), Some(_)) = (flow.key::<K>(), flow.value::<V>()) else {
            context.drop_record("a sliding-window aggregation needs a key and a value");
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
        let result = self.emit_closed(context, flow, &output, time - self.windows.grace_ms);
        self.output = Some(output);
        result
    }

    /// Time stays at the start of the oldest window whose final result is not sent.
    fn passes(&self, context: &Context<'_>, watermark: Watermark) -> i64 {
        let time = watermark.time;
        let (EmitStrategy::OnWindowClose, Some(output)) = (self.emit, &self.output) else {
            return time;
        };
        let grace_ms = self.windows.grace_ms;
        let complete = self
            .closing
            .complete_until(context, &output.rows.slot, watermark, grace_ms);
        time.min(
            complete
                .unwrap_or(NO_TIME)
                .saturating_sub(self.windows.difference_ms),
        )
    }
}
