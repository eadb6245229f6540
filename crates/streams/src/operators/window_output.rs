//! The stores of windowed tables, and how their results are forwarded.

use std::rc::Rc;

use super::view::{Getter, TableView, Value};
use crate::error::{ProcessResult, SerdeError};
use crate::operators::Switch;
use crate::record::Headers;
use crate::serde::SharedSerde;
use crate::task::state::window::{self, WindowEntry};
use crate::task::state::{Blob, FlushListener, Scratch, StoreSlot, decode_row, serdes};
use crate::task::{Context, Flow};
use crate::windows::{EmitStrategy, Window, Windowed};

/// Typed access to a window store of aggregates.
pub(crate) struct WindowRows<K, A> {
    pub slot: Rc<StoreSlot>,
    key: SharedSerde<K>,
    value: SharedSerde<A>,
    /// Size of the windows, to name their ends.
    size_ms: i64,
    scratch: Scratch,
}

impl<K: 'static, A: 'static> WindowRows<K, A> {
    pub(crate) fn open(context: &Context<'_>, store: &str, size_ms: i64) -> ProcessResult<Self> {
        let slot = context.store(store)?.clone();
        let (key, value) = serdes(&slot)?;
        Ok(Self {
            slot,
            key,
            value,
            size_ms,
            scratch: Scratch::default(),
        })
    }

    pub(crate) fn key_bytes(&self, key: &K) -> Result<Blob, SerdeError> {
        self.scratch.serialize(&*self.key, key)
    }

    pub(crate) fn decode(&self, row: &[u8]) -> Result<(A, i64), SerdeError> {
        decode_row(&self.slot, &*self.value, row)
    }

    pub(crate) fn window(&self, start: i64) -> Window {
        Window {
            start,
            end: start.saturating_add(self.size_ms),
        }
    }

    pub(crate) fn windowed(&self, key: &[u8], start: i64) -> Result<Windowed<K>, SerdeError> {
        Ok(Windowed {
            key: self.key.deserialize(key)?,
            window: self.window(start),
        })
    }

    /// Returns the value of the window that begins at `start`.
    pub(crate) fn get(&self, key: &[u8], start: i64) -> ProcessResult<Value<A>> {
        let mut found = Ok(None);
        self.slot
            .read(&window::row_key(key, start, 0), &mut |row| {
                found = self.decode(row).map(Some)
            })?;
        Ok(found?)
    }

    pub(crate) fn put(
        &self,
        context: &Context<'_>,
        key: &[u8],
        start: i64,
        (value, timestamp): (Option<&A>, i64),
    ) -> ProcessResult {
        let row = value.map(|value| {
            self.scratch.fill(|row| {
                let format = self.slot.spec.values;
                format.write_prefix(timestamp, Headers::NONE, row);
                self.value.serialize(value, row)
            })
        });
        window::put(&self.slot, context, key, start, row.transpose()?.as_deref())
    }
}

/// Forwards the results of a windowed aggregation: after each update, when the store's cache
/// flushes them, or when the window closes.
pub(crate) struct WindowOutput<K, A> {
    pub rows: Rc<WindowRows<K, A>>,
    emit: EmitStrategy,
    sends_old: bool,
}

impl<K: Clone + 'static, A: 'static> WindowOutput<K, A> {
    pub(crate) fn open(
        context: &Context<'_>,
        (store, size_ms): (&str, i64),
        emit: EmitStrategy,
        sends_old: &Switch,
    ) -> ProcessResult<Self> {
        let rows = Rc::new(WindowRows::open(context, store, size_ms)?);
        let output = |rows| Self {
            rows,
            emit,
            sends_old: sends_old.is_on(),
        };
        if rows.slot.holds_back() && emit == EmitStrategy::OnWindowUpdate {
            rows.slot
                .listen(context.node, Rc::new(output(rows.clone())));
        }
        Ok(output(rows))
    }

    /// Forwards an update, unless a cache or the window's closing will forward it later.
    pub(crate) fn forward(
        &self,
        context: &Context<'_>,
        flow: Flow<'_>,
        (key, window): (&K, Window),
        (new, old): (Option<&A>, Option<&A>),
    ) -> ProcessResult {
        if self.rows.slot.holds_back() || self.emit == EmitStrategy::OnWindowClose {
            return Ok(());
        }

        let windowed = Windowed {
            key: key.clone(),
            window,
        };
        let old = if self.sends_old { old } else { None };
        context.forward(
            flow.with_key(Some(&windowed))
                .with_change(new, old)
                .latest(/* is_latest */ true),
        )
    }

    /// Forwards the last result of a window that has closed.
    pub(crate) fn forward_final(
        &self,
        context: &Context<'_>,
        flow: Flow<'_>,
        found: &WindowEntry,
    ) -> ProcessResult {
        let (value, timestamp) = self.rows.decode(&found.row)?;
        let windowed = self.rows.windowed(&found.key, found.start)?;
        let flow = flow
            .with_key(Some(&windowed))
            .with_change(Some(&value), None);
        context.forward(flow.at(timestamp).latest(/* is_latest */ true))
    }
}

impl<K: 'static, A: 'static> FlushListener for WindowOutput<K, A> {
    fn flushed(
        &self,
        context: &Context<'_>,
        key: &[u8],
        new: Option<&[u8]>,
        old: Option<&[u8]>,
    ) -> ProcessResult {
        let Some((key, start)) = window::split(key) else {
            return Ok(());
        };

        let windowed = self.rows.windowed(key, start)?;
        let new = new.map(|row| self.rows.decode(row)).transpose()?;
        let old = match old {
            Some(row) if self.sends_old => Some(self.rows.decode(row)?),
            _ => None,
        };

        let timestamp = new
            .as_ref()
            .map_or(context.timestamp, |(_, timestamp)| *timestamp);
        let flow = Flow::nothing(timestamp, context.headers).with_key(Some(&windowed));
        let new = new.as_ref().map(|(value, _)| value);
        let old = old.as_ref().map(|(value, _)| value);
        context.forward(flow.with_change(new, old))
    }
}

/// A windowed table for later operators.
pub(crate) struct WindowView {
    pub store: String,
    pub size_ms: i64,
    pub sends_old: Switch,
}

impl<K: 'static, A: 'static> TableView<Windowed<K>, A> for WindowView {
    fn send_old_values(&self, _: bool) -> bool {
        self.sends_old.set();
        true
    }

    fn store_names(&self) -> Vec<String> {
        vec![self.store.clone()]
    }

    fn getter(&self) -> Box<dyn Getter<Windowed<K>, A>> {
        Box::new(WindowGetter {
            store: self.store.clone(),
            size_ms: self.size_ms,
            rows: None,
        })
    }
}

struct WindowGetter<K, A> {
    store: String,
    size_ms: i64,
    rows: Option<WindowRows<K, A>>,
}

impl<K: 'static, A: 'static> Getter<Windowed<K>, A> for WindowGetter<K, A> {
    fn open(&mut self, context: &Context<'_>) -> ProcessResult {
        self.rows = Some(WindowRows::open(context, &self.store, self.size_ms)?);
        Ok(())
    }

    fn get(&self, _: &Context<'_>, key: &Windowed<K>) -> ProcessResult<Value<A>> {
        match &self.rows {
            Some(rows) => rows.get(&rows.key_bytes(&key.key)?, key.window.start),
            None => Ok(None),
        }
    }
}
