//! Joins of a stream with a table or a global table. Only the stream's records trigger.

use std::marker::PhantomData;
use std::rc::Rc;
use std::sync::Arc;

use super::view::Getter;
use crate::error::{OperatorError, ProcessResult};
use crate::serde::{SharedSerde, to_bytes};
use crate::task::state::{BufferedRecord, Contents, Parts, StoreSlot, serdes, storage};
use crate::task::{Context, Flow, NO_TIME, Node, Watermark};

/// Finds the table's key for a record.
pub(crate) trait TableKey<K, V, T>: Send + Sync + 'static {
    /// Calls `with` with the key, which may be null.
    fn find<R>(
        &self,
        key: Option<&K>,
        value: Option<&V>,
        with: impl FnOnce(Option<&T>) -> ProcessResult<R>,
    ) -> ProcessResult<R>;
}

/// The record's own key.
pub(crate) struct OwnKey;

impl<K, V> TableKey<K, V, K> for OwnKey {
    fn find<R>(
        &self,
        key: Option<&K>,
        _: Option<&V>,
        with: impl FnOnce(Option<&K>) -> ProcessResult<R>,
    ) -> ProcessResult<R> {
        with(key)
    }
}

/// A key that a function makes.
pub(crate) struct MappedKey<F>(pub F);

impl<K, V, T, F> TableKey<K, V, T> for MappedKey<F>
where
    F: Fn(Option<&K>, Option<&V>) -> ProcessResult<Option<T>> + Send + Sync + 'static,
{
    fn find<R>(
        &self,
        key: Option<&K>,
        value: Option<&V>,
        with: impl FnOnce(Option<&T>) -> ProcessResult<R>,
    ) -> ProcessResult<R> {
        with((self.0)(key, value)?.as_ref())
    }
}

/// Joins a record's key, the table's key and both values.
pub(crate) type StreamTableFn<K, T, V, U, R> = Arc<
    dyn Fn(Option<&K>, Option<&T>, Option<&V>, Option<&U>) -> ProcessResult<Option<R>>
        + Send
        + Sync,
>;

/// What a join needs beside the table.
pub(crate) struct TableLookup<K, T, V, U, R, F> {
    pub select: Arc<F>,
    pub joiner: StreamTableFn<K, T, V, U, R>,
    pub is_left: bool,
}

impl<K, T, V, U, R, F> Clone for TableLookup<K, T, V, U, R, F> {
    fn clone(&self) -> Self {
        Self {
            select: self.select.clone(),
            joiner: self.joiner.clone(),
            is_left: self.is_left,
        }
    }
}

pub(crate) struct StreamTableJoin<K, T, V, U, R, F> {
    pub lookup: TableLookup<K, T, V, U, R, F>,
    pub table: Box<dyn Getter<T, U>>,
}

impl<K, T, V, U, R, F> StreamTableJoin<K, T, V, U, R, F>
where
    K: 'static,
    T: 'static,
    V: 'static,
    U: 'static,
    R: 'static,
    F: TableKey<K, V, T>,
{
    /// Returns whether the record can have a result. If not, it counts as dropped.
    fn accepts(&self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult<bool> {
        let key = flow.key::<K>();
        let value = flow.value::<V>();
        let has_key = self
            .lookup
            .select
            .find(key, value, |mapped| Ok(mapped.is_some()))?;
        let accepts = value.is_some() && (has_key || self.lookup.is_left);
        if !accepts {
            context.drop_record("a join with a table needs a key and a value");
        }
        Ok(accepts)
    }

    fn join(&self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        let key = flow.key::<K>();
        let value = flow.value::<V>();
        self.lookup.select.find(key, value, |mapped| {
            let found = match mapped {
                Some(mapped) if self.table.is_versioned() => {
                    self.table.get_as_of(context, mapped, flow.timestamp)?
                }
                Some(mapped) => self.table.get(context, mapped)?,
                None => None,
            };
            if let Some((_, row_timestamp)) = &found {
                context.note_joined_row(*row_timestamp);
            }

            let found = found.map(|(found, _)| found);
            if found.is_none() && !self.lookup.is_left {
                return Ok(());
            }

            let joined = (self.lookup.joiner)(key, mapped, value, found.as_ref())?;
            context.forward(flow.with_value(joined.as_ref()))
        })
    }
}

impl<K, T, V, U, R, F> Node for StreamTableJoin<K, T, V, U, R, F>
where
    K: 'static,
    T: 'static,
    V: 'static,
    U: 'static,
    R: 'static,
    F: TableKey<K, V, T>,
{
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        self.table.open(context)
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        if self.accepts(context, flow)? {
            self.join(context, flow)
        } else {
            Ok(())
        }
    }
}

/// A stream-table join with a grace period. Records wait in a buffer until late updates of the
/// versioned table have come.
pub(crate) struct BufferedJoin<K, V, U, R, F> {
    join: StreamTableJoin<K, K, V, U, R, F>,
    buffer: String,
    grace_ms: i64,
    /// The buffer's store, whose contents are always `Contents::Joins`, and its serdes. `None` only before `init`.
    slot: Option<(Rc<StoreSlot>, SharedSerde<K>, SharedSerde<V>)>,
    takes: PhantomData<fn(V)>,
}

impl<K, V, U, R, F> BufferedJoin<K, V, U, R, F> {
    pub(crate) fn new(
        join: StreamTableJoin<K, K, V, U, R, F>,
        buffer: String,
        grace_ms: i64,
    ) -> Self {
        Self {
            join,
            buffer,
            grace_ms,
            slot: None,
            takes: PhantomData,
        }
    }
}

impl<K, V, U, R, F> BufferedJoin<K, V, U, R, F>
where
    K: 'static,
    V: 'static,
    U: 'static,
    R: 'static,
    F: TableKey<K, V, K>,
{
    /// Joins the buffered records whose time has come, each as if it were read now.
    fn join_due(&self, context: &Context<'_>, slot: &StoreSlot) -> ProcessResult {
        let Some((_, key_serde, value_serde)) = &self.slot else {
            return Ok(());
        };
        while let Some((row_key, key, record)) = due(context, slot, self.grace_ms) {
            // While outputs or async calls pile up, the join pauses until the task calls `emit_due`. The buffer
            // alone tells what is due, so nothing has to be noted for a restart.
            if context.graph.is_congested() {
                context.graph.has_paused.set(true);
                break;
            }

            // Errors and operators below see the buffered record's topic, partition and offset meanwhile.
            let before = context.graph.source.replace(record.source);
            let context = context.at(record.timestamp, &record.headers);
            let flow = Flow::nothing(record.timestamp, &record.headers);
            let join = || {
                let key = key_serde.deserialize(&key)?;
                let value = record.new.as_deref();
                let value = value
                    .map(|value| value_serde.deserialize(value))
                    .transpose()?;
                let flow = flow.with_key(Some(&key)).with_value(value.as_ref());
                self.join.join(&context, flow)
            };
            // An error is this record's. If the handler skips it, it leaves the buffer all the same.
            join().or_else(|error| context.handle_error(flow, error))?;
            context.graph.source.replace(before);

            if let Contents::Joins(buffer) = &mut *slot.contents.borrow_mut() {
                buffer
                    .remove(context.graph, slot.changelog.as_ref(), &row_key)
                    .map_err(storage)?;
            }
        }
        Ok(())
    }
}

fn due(
    context: &Context<'_>,
    slot: &StoreSlot,
    grace_ms: i64,
) -> Option<(Vec<u8>, Vec<u8>, BufferedRecord)> {
    match &*slot.contents.borrow() {
        Contents::Joins(buffer) => {
            let time = context.closing_time(buffer.observed().unwrap_or(NO_TIME));
            buffer.due(time - grace_ms)
        }
        _ => None,
    }
}

impl<K, V, U, R, F> Node for BufferedJoin<K, V, U, R, F>
where
    K: 'static,
    V: 'static,
    U: 'static,
    R: 'static,
    F: TableKey<K, V, K>,
{
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        self.join.init(context)?;
        let slot = context.store(&self.buffer)?.clone();
        let (key, value) = serdes(&slot)?;
        self.slot = Some((slot, key, value));
        Ok(())
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        if !self.join.accepts(context, flow)? {
            return Ok(());
        }
        // A left join accepts a null key, but the buffer cannot store one.
        let (Some((slot, key_serde, value_serde)), Some(key)) = (&self.slot, flow.key::<K>())
        else {
            return Err(OperatorError::UnbufferedNullKey(context.node_name().to_owned()).into());
        };

        let key = to_bytes(&**key_serde, key)?;
        let new = flow
            .value::<V>()
            .map(|value| to_bytes(&**value_serde, value))
            .transpose()?;
        let new = new.as_deref().map(Into::into);
        // The format is shared with `suppress`, which buffers changes of a table. A stream has no old values.
        let record = BufferedRecord::of(context, Parts { old: None, new });
        let is_buffered = match &mut *slot.contents.borrow_mut() {
            Contents::Joins(buffer) => buffer
                .put(
                    context,
                    slot.changelog.as_ref(),
                    self.grace_ms,
                    &key,
                    record,
                )
                .map_err(storage)?,
            _ => false,
        };

        if is_buffered {
            self.join_due(context, slot)?;
            Ok(slot.spill_if_due(Some(context.graph))?)
        } else {
            // The buffer has refused the record, since its grace period is over already.
            self.join.join(context, flow)
        }
    }

    fn emit_due(&mut self, context: &Context<'_>) -> ProcessResult {
        match &self.slot {
            Some((slot, ..)) => self.join_due(context, slot),
            None => Ok(()),
        }
    }

    fn passes(&self, _: &Context<'_>, watermark: Watermark) -> i64 {
        let time = watermark.time;
        let oldest = match &self.slot {
            Some((slot, ..)) if !watermark.is_idle => match &*slot.contents.borrow() {
                Contents::Joins(buffer) => buffer.due(time).map(|(.., record)| record.timestamp),
                _ => None,
            },
            _ => None,
        };
        time.saturating_sub(self.grace_ms)
            .min(oldest.unwrap_or(i64::MAX))
    }
}
