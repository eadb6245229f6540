//! Aggregations over sessions. A record joins the sessions within its gap, and so may merge two of
//! them.

use std::marker::PhantomData;
use std::rc::Rc;
use std::sync::Arc;

use super::aggregate::Fold;
use super::closing::{CloseProgress, ClosedSpan};
use super::view::{Getter, TableView, Value};
use crate::error::{ProcessResult, SerdeError};
use crate::operators::Switch;
use crate::record::Headers;
use crate::serde::{SharedSerde, to_bytes};
use crate::task::state::session::{self, SessionEntry};
use crate::task::state::{FlushListener, Scratch, StoreSlot, serdes};
use crate::task::{Context, Flow, NO_TIME, Node, Watermark};
use crate::windows::{EmitStrategy, SessionWindows, Window, Windowed};

/// Typed access to a session store.
struct Rows<K, A> {
    slot: Rc<StoreSlot>,
    key: SharedSerde<K>,
    value: SharedSerde<A>,
    emit: EmitStrategy,
    sends_old: bool,
    scratch: Scratch,
}

impl<K: 'static, A: 'static> Rows<K, A> {
    fn open(
        context: &Context<'_>,
        store: &str,
        emit: EmitStrategy,
        sends_old: bool,
    ) -> ProcessResult<Self> {
        let slot = context.store(store)?.clone();
        let (key, value) = serdes(&slot)?;
        Ok(Self {
            slot,
            key,
            value,
            emit,
            sends_old,
            scratch: Scratch::default(),
        })
    }

    fn decode(&self, row: &[u8]) -> Result<A, SerdeError> {
        self.value.deserialize(row)
    }

    fn put(
        &self,
        context: &Context<'_>,
        key: &[u8],
        window: Window,
        value: Option<&A>,
    ) -> ProcessResult {
        let row = value
            .map(|value| self.scratch.serialize(&*self.value, value))
            .transpose()?;
        self.slot
            .write(context, &session::row_key(key, window), row.as_deref())
    }

    /// Forwards an update, unless a cache or the session's closing will forward it later. It
    /// belongs to no single record, so it has no headers.
    fn forward(
        &self,
        context: &Context<'_>,
        windowed: &Windowed<K>,
        (new, old): (Option<&A>, Option<&A>),
    ) -> ProcessResult {
        if self.slot.holds_back() || self.emit == EmitStrategy::OnWindowClose {
            return Ok(());
        }
        self.send(
            context,
            Flow::nothing(0, Headers::NONE),
            windowed,
            (new, old),
        )
    }

    /// Forwards a session with its end as the time.
    fn send(
        &self,
        context: &Context<'_>,
        flow: Flow<'_>,
        windowed: &Windowed<K>,
        (new, old): (Option<&A>, Option<&A>),
    ) -> ProcessResult {
        let old = if self.sends_old { old } else { None };
        let flow = flow.with_key(Some(windowed)).with_change(new, old);
        context.forward(flow.at(windowed.window.end).latest(/* is_latest */ true))
    }
}

impl<K: 'static, A: 'static> FlushListener for Rows<K, A> {
    fn flushed(
        &self,
        context: &Context<'_>,
        key: &[u8],
        new: Option<&[u8]>,
        old: Option<&[u8]>,
    ) -> ProcessResult {
        let Some((key, window)) = session::split(key) else {
            return Ok(());
        };
        let windowed = Windowed {
            key: self.key.deserialize(key)?,
            window,
        };
        let new = new.map(|row| self.decode(row)).transpose()?;
        let old = old.map(|row| self.decode(row)).transpose()?;
        let flow = Flow::nothing(context.timestamp, context.headers);
        self.send(context, flow, &windowed, (new.as_ref(), old.as_ref()))
    }
}

/// Joins the aggregates of two sessions.
pub(crate) type Merger<K, A> =
    Arc<dyn Fn(&K, Option<A>, Option<A>) -> ProcessResult<Option<A>> + Send + Sync>;

pub(crate) struct SessionAggregate<K, V, A, F> {
    store: String,
    windows: SessionWindows,
    fold: Arc<F>,
    merge: Merger<K, A>,
    emit: EmitStrategy,
    sends_old: Switch,
    closing: CloseProgress<SessionEntry>,
    rows: Option<Rc<Rows<K, A>>>,
    takes: PhantomData<fn(V)>,
}

impl<K, V, A, F> SessionAggregate<K, V, A, F>
where
    K: Clone + 'static,
    V: 'static,
    A: Clone + 'static,
    F: Fold<K, V, A>,
{
    pub(crate) fn new(
        store: String,
        (windows, emit): (SessionWindows, EmitStrategy),
        (fold, merge): (Arc<F>, Merger<K, A>),
        sends_old: Switch,
    ) -> Self {
        Self {
            store,
            windows,
            fold,
            merge,
            emit,
            sends_old,
            closing: CloseProgress::default(),
            rows: None,
            takes: PhantomData,
        }
    }

    /// Merges the record and the sessions within its gap into one session.
    fn update(
        &self,
        context: &Context<'_>,
        flow: Flow<'_>,
        rows: &Rows<K, A>,
        (key, close_time): (&K, i64),
    ) -> ProcessResult {
        let time = flow.timestamp;
        let gap = self.windows.gap_ms;
        let key_bytes = rows.scratch.serialize(&*rows.key, key)?;
        let own = Window {
            start: time,
            end: time,
        };

        let mut merged = own;
        let mut aggregate = self.fold.start();
        let mut sessions = Vec::new();
        for SessionEntry { window, row, .. } in
            session::find(&rows.slot, &key_bytes, time - gap, time.saturating_add(gap))?
        {
            let value = rows.decode(&row)?;
            aggregate = (self.merge)(key, aggregate, Some(value.clone()))?;
            merged = Window {
                start: merged.start.min(window.start),
                end: merged.end.max(window.end),
            };
            sessions.push((window, value));
        }

        if merged.end < close_time {
            context.note_late(merged.end + gap + self.windows.grace_ms + 1);
            // This is false if the application has no `on_late` branch.
            if !context.forward_late(flow)? {
                context.drop_record("its session is closed");
            }
            return Ok(());
        }

        // The merged session replaces its parts, whose deletion is forwarded.
        // If it is only the record's own instant, a stored part has the same window and is overwritten below.
        if merged != own {
            for (window, value) in &sessions {
                rows.put(context, &key_bytes, *window, None)?;
                let windowed = Windowed {
                    key: key.clone(),
                    window: *window,
                };
                rows.forward(context, &windowed, (None, Some(value)))?;
            }
        }

        let overwritten = if merged == own {
            sessions.first()
        } else {
            None
        };
        let old = overwritten.map(|(_, value)| value);
        let new = self.fold.fold(key, flow.value(), aggregate)?;
        rows.put(context, &key_bytes, merged, new.as_ref())?;
        rows.forward(
            context,
            &Windowed {
                key: key.clone(),
                window: merged,
            },
            (new.as_ref(), old),
        )
    }

    /// Notes a record's time. Returns the time before which a session must end to be closed.
    fn close_time(&mut self, context: &Context<'_>, timestamp: i64, rows: &Rows<K, A>) -> i64 {
        let time = self.closing.observe(context, timestamp, &rows.slot);
        time - self.windows.grace_ms - self.windows.gap_ms
    }

    fn emit_closed(
        &mut self,
        context: &Context<'_>,
        flow: Flow<'_>,
        rows: &Rows<K, A>,
        close_time: i64,
    ) -> ProcessResult {
        let find = |span: ClosedSpan| {
            let from = span.sent_until.unwrap_or(0).max(0);
            let to = span.close_time - 1;
            Ok((from <= to)
                .then(|| session::closed(&rows.slot, (from, to)))
                .transpose()?)
        };
        let send = |found: &SessionEntry| {
            let windowed = Windowed {
                key: rows.key.deserialize(&found.key)?,
                window: found.window,
            };
            let value = rows.decode(&found.row)?;
            rows.send(context, flow, &windowed, (Some(&value), None))
        };
        self.closing
            .emit(context, &rows.slot, close_time, find, send)
    }
}

impl<K, V, A, F> Node for SessionAggregate<K, V, A, F>
where
    K: Clone + 'static,
    V: 'static,
    A: Clone + 'static,
    F: Fold<K, V, A>,
{
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        let rows = Rc::new(Rows::open(
            context,
            &self.store,
            self.emit,
            self.sends_old.is_on(),
        )?);
        if rows.slot.holds_back() && self.emit == EmitStrategy::OnWindowUpdate {
            rows.slot.listen(context.node, rows.clone());
        }
        self.rows = Some(rows);
        Ok(())
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        let (Some(key), Some(rows)) = (flow.key::<K>(), self.rows.clone()) else {
            context.drop_record("an aggregation needs a key");
            return Ok(());
        };

        let close_time = self.close_time(context, flow.timestamp, &rows);
        let emits_closed = self.emit == EmitStrategy::OnWindowClose;
        if emits_closed && rows.slot.forgets_at(flow.timestamp) {
            self.emit_closed(context, flow, &rows, close_time)?;
        }
        self.update(context, flow, &rows, (key, close_time))?;
        if emits_closed && self.closing.is_due(context) {
            self.emit_closed(context, flow, &rows, close_time)?;
        }
        Ok(())
    }

    fn emit_due(&mut self, context: &Context<'_>) -> ProcessResult {
        if self.emit != EmitStrategy::OnWindowClose || !self.closing.is_due(context) {
            return Ok(());
        }
        let Some(rows) = self.rows.clone() else {
            return Ok(());
        };

        let close_time = self.close_time(context, NO_TIME, &rows);
        let flow = Flow::nothing(close_time, Headers::NONE);
        self.emit_closed(context, flow, &rows, close_time)
    }

    /// A result has its session's end as its timestamp. That is also true of the deletion of a session
    /// which a later record has merged into another.
    fn passes(&self, context: &Context<'_>, watermark: Watermark) -> i64 {
        let time = watermark.time;
        match (self.emit, &self.rows) {
            (EmitStrategy::OnWindowClose, Some(rows)) => {
                let lag_ms = self.windows.grace_ms.saturating_add(self.windows.gap_ms);
                let complete = self
                    .closing
                    .complete_until(context, &rows.slot, watermark, lag_ms);
                time.min(complete.unwrap_or(NO_TIME))
            }
            _ => time.saturating_sub(self.windows.gap_ms),
        }
    }
}

/// A table of sessions for later operators.
pub(crate) struct SessionView {
    pub store: String,
    pub sends_old: Switch,
}

impl<K: 'static, A: 'static> TableView<Windowed<K>, A> for SessionView {
    fn send_old_values(&self, _: bool) -> bool {
        self.sends_old.set();
        true
    }

    fn store_names(&self) -> Vec<String> {
        vec![self.store.clone()]
    }

    fn getter(&self) -> Box<dyn Getter<Windowed<K>, A>> {
        Box::new(SessionGetter {
            store: self.store.clone(),
            rows: None,
        })
    }
}

struct SessionGetter<K, A> {
    store: String,
    rows: Option<Rows<K, A>>,
}

impl<K: 'static, A: 'static> Getter<Windowed<K>, A> for SessionGetter<K, A> {
    fn open(&mut self, context: &Context<'_>) -> ProcessResult {
        self.rows = Some(Rows::open(
            context,
            &self.store,
            EmitStrategy::OnWindowUpdate,
            /* sends_old */ false,
        )?);
        Ok(())
    }

    fn get(&self, _: &Context<'_>, key: &Windowed<K>) -> ProcessResult<Value<A>> {
        let Some(rows) = &self.rows else {
            return Ok(None);
        };
        let row = rows.slot.row(&session::row_key(
            &to_bytes(&*rows.key, &key.key)?,
            key.window,
        ))?;
        let value = row.map(|row| rows.decode(&row)).transpose()?;
        Ok(value.map(|value| (value, key.window.end)))
    }
}
