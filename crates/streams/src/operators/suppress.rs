//! `suppress`: holds a table's updates back until their window is closed, or for some time.

use std::rc::Rc;
use std::sync::Arc;

use super::view::{Getter, TableView, Value};
use crate::error::{OperatorError, ProcessResult, TableError};
use crate::serde::{SharedSerde, to_bytes};
use crate::task::state::{
    Blob, BufferSize, BufferedRecord, ChangeBuffer, Contents, Parts, Scratch, StoreSlot, serdes,
    storage,
};
use crate::task::{Context, Flow, Node, Unfinished, Watermark};

/// The time from which a key's wait counts: its record's, or its window's end.
pub(crate) type BufferTime<K> = Arc<dyn Fn(&K, i64) -> i64 + Send + Sync>;

pub(crate) struct SuppressSettings<K> {
    pub store: String,
    pub wait_ms: i64,
    pub records_max: usize,
    pub bytes_max: usize,
    /// Whether a full buffer emits its oldest records early; otherwise it fails the task.
    pub emits_early: bool,
    pub time: BufferTime<K>,
    /// Deletes are of no interest in final results.
    pub drops_deletes: bool,
}

impl<K> Clone for SuppressSettings<K> {
    fn clone(&self) -> Self {
        Self {
            store: self.store.clone(),
            time: self.time.clone(),
            ..*self
        }
    }
}

pub(crate) struct Suppress<K, V> {
    settings: SuppressSettings<K>,
    stream_time: i64,
    scratch: Scratch,
    /// The buffer's store and its serdes; `None` only before `init`.
    slot: Option<(Rc<StoreSlot>, SharedSerde<K>, SharedSerde<V>)>,
}

impl<K, V> Suppress<K, V> {
    pub(crate) fn new(settings: SuppressSettings<K>) -> Self {
        Self {
            settings,
            stream_time: -1,
            scratch: Scratch::default(),
            slot: None,
        }
    }
}

/// Calls `look` with the store's buffer; `None` if the store is no such buffer.
fn with_buffer<R>(slot: &StoreSlot, look: impl FnOnce(&mut ChangeBuffer) -> R) -> Option<R> {
    match &mut *slot.contents.borrow_mut() {
        Contents::Changes(buffer) => Some(look(buffer)),
        _ => None,
    }
}

/// Like [`with_buffer`], for a call that may read or write spilled rows.
fn try_with_buffer<R: Default>(
    slot: &StoreSlot,
    call: impl FnOnce(&mut ChangeBuffer) -> Result<R, TableError>,
) -> Result<R, OperatorError> {
    let result = with_buffer(slot, call).transpose().map_err(storage)?;
    Ok(result.unwrap_or_default())
}

impl<K: 'static, V: 'static> Suppress<K, V> {
    /// Returns the buffer's size if that exceeds a bound. Records whose wait is over by stream time do
    /// not count: Java has sent them, and here they only wait for the watermark or for their turn.
    fn overflow(&self, context: &Context<'_>, slot: &StoreSlot) -> Option<BufferSize> {
        let exceeds = |size: &BufferSize| {
            size.records > self.settings.records_max || size.bytes > self.settings.bytes_max
        };
        let counted = with_buffer(slot, |buffer| {
            exceeds(&buffer.rows.size()).then(|| {
                let time = context
                    .closing_time(self.stream_time)
                    .max(buffer.rows.newest_timestamp());
                buffer
                    .rows
                    .size_after(time.saturating_sub(self.settings.wait_ms))
            })
        });
        counted.flatten().filter(exceeds)
    }

    /// Forwards the records whose wait is over, until the task is congested.
    fn emit_expired(&self, context: &Context<'_>, slot: &StoreSlot) -> ProcessResult {
        let time = context.closing_time(self.stream_time);
        let expired = time.saturating_sub(self.settings.wait_ms);
        let oldest = || with_buffer(slot, |buffer| buffer.rows.min_time()).flatten();

        while oldest().is_some_and(|oldest| oldest <= expired) {
            if context.graph.is_congested() {
                context.pause(slot, Unfinished { time, sent: 0 });
                break;
            }
            self.emit_oldest(context, slot)?;
        }
        Ok(())
    }

    /// Forwards the oldest record as it was when it came, and takes it from the buffer.
    fn emit_oldest(&self, context: &Context<'_>, slot: &StoreSlot) -> ProcessResult {
        let copy_first = |buffer: &mut ChangeBuffer| {
            let (key, record) = buffer.rows.first()?;
            Some((key.clone(), record.clone()))
        };
        let first = with_buffer(slot, copy_first).flatten();
        let forwarded = first.map_or(Ok(()), |(key, record)| self.forward(context, &key, record));
        // A record that the error handler skips must not hold up all others.
        try_with_buffer(slot, ChangeBuffer::pop)?;
        forwarded
    }

    fn forward(&self, context: &Context<'_>, key: &[u8], record: BufferedRecord) -> ProcessResult {
        let Some((_, key_serde, value_serde)) = &self.slot else {
            return Ok(());
        };
        if record.new.is_none() && self.settings.drops_deletes {
            return Ok(());
        }

        let read = |value: &Option<Blob>| {
            value
                .as_deref()
                .map(|value| value_serde.deserialize(value))
                .transpose()
        };
        // The operators below have last seen the prior value. Kafka forwards the old value of the last update,
        // which an aggregate would then subtract without ever having added it.
        let key = key_serde.deserialize(key)?;
        let new = read(&record.new)?;
        let old = read(&record.prior)?;

        let before = context.graph.source.replace(record.source);
        let flow = Flow::nothing(record.timestamp, &record.headers).with_key(Some(&key));
        let result = context.forward(flow.with_change(new.as_ref(), old.as_ref()));
        context.graph.source.replace(before);
        result
    }
}

impl<K: 'static, V: 'static> Node for Suppress<K, V> {
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        let slot = context.store(&self.settings.store)?.clone();
        let (key, value) = serdes(&slot)?;
        self.slot = Some((slot, key, value));
        Ok(())
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        let (Some((slot, key_serde, value_serde)), Some(key)) = (&self.slot, flow.key::<K>())
        else {
            return Err(OperatorError::NullKey(context.node_name().to_owned()).into());
        };
        self.stream_time = self.stream_time.max(flow.timestamp);

        let write = |value: Option<&V>| {
            value
                .map(|value| self.scratch.serialize(&**value_serde, value))
                .transpose()
        };
        let parts = Parts {
            old: write(flow.old())?,
            new: write(flow.value())?,
        };
        let time = (self.settings.time)(key, flow.timestamp);
        let key = self.scratch.serialize(&**key_serde, key)?;
        // A key that is buffered already gets the new record but keeps its time, so updates do not extend its wait.
        try_with_buffer(slot, |buffer| {
            buffer.put(time, key, BufferedRecord::of(context, parts))
        })?;

        self.emit_expired(context, slot)?;
        while let Some(BufferSize { records, bytes }) = self.overflow(context, slot) {
            if !self.settings.emits_early {
                let node = context.node_name().to_owned();
                return Err(OperatorError::BufferFull {
                    node,
                    records,
                    bytes,
                }
                .into());
            }
            self.emit_oldest(context, slot)?;
        }
        Ok(slot.spill_if_due(Some(context.graph))?)
    }

    fn emit_due(&mut self, context: &Context<'_>) -> ProcessResult {
        let Some((slot, ..)) = &self.slot else {
            return Ok(());
        };
        // After a restart, the record that has caused the burst does not come again.
        if let Some(paused) = context.take_unfinished(slot) {
            self.stream_time = self.stream_time.max(paused.time);
        }
        self.emit_expired(context, slot)
    }

    /// Records leave with their own timestamps. That includes those that have yet to come within the
    /// grace period.
    fn passes(&self, _: &Context<'_>, watermark: Watermark) -> i64 {
        let expired = watermark.time.saturating_sub(self.settings.wait_ms);
        let oldest_awaited = |buffer: &mut ChangeBuffer| {
            if buffer.rows.min_time()? <= expired && watermark.is_idle {
                None
            } else {
                buffer.rows.oldest_timestamp()
            }
        };
        let slot = self.slot.as_ref().map(|(slot, ..)| slot);
        let oldest = slot.and_then(|slot| with_buffer(slot, oldest_awaited)?);
        expired.min(oldest.unwrap_or(i64::MAX))
    }
}

/// A suppressed table as later operators read it: keys that wait still have the value from before.
pub(crate) struct SuppressView<K, V> {
    pub parent: Arc<dyn TableView<K, V>>,
    pub store: String,
}

impl<K: 'static, V: 'static> TableView<K, V> for SuppressView<K, V> {
    fn send_old_values(&self, force: bool) -> bool {
        self.parent.send_old_values(force)
    }

    fn store_names(&self) -> Vec<String> {
        let mut names = vec![self.store.clone()];
        names.extend(self.parent.store_names());
        names
    }

    fn getter(&self) -> Box<dyn Getter<K, V>> {
        Box::new(SuppressGetter {
            parent: self.parent.getter(),
            store: self.store.clone(),
            slot: None,
        })
    }
}

struct SuppressGetter<K, V> {
    parent: Box<dyn Getter<K, V>>,
    store: String,
    slot: Option<(Rc<StoreSlot>, SharedSerde<K>, SharedSerde<V>)>,
}

impl<K: 'static, V: 'static> Getter<K, V> for SuppressGetter<K, V> {
    fn open(&mut self, context: &Context<'_>) -> ProcessResult {
        let slot = context.store(&self.store)?.clone();
        let (key, value) = serdes(&slot)?;
        self.slot = Some((slot, key, value));
        self.parent.open(context)
    }

    fn get(&self, context: &Context<'_>, key: &K) -> ProcessResult<Value<V>> {
        if let Some((slot, key_serde, value_serde)) = &self.slot {
            let key = to_bytes(&**key_serde, key)?;
            if let Some(prior) = try_with_buffer(slot, |buffer| buffer.rows.prior(&key))? {
                let value = prior
                    .map(|prior| value_serde.deserialize(&prior))
                    .transpose()?;
                return Ok(value.map(|value| (value, -1)));
            }
        }
        self.parent.get(context, key)
    }
}
