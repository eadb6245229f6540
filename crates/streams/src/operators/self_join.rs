//! A stream joined with itself, with one store instead of two.
//!
//! The node above stores a record only after this one has joined it, so a record never finds itself in the
//! store. A stored record has its timestamp as the `start` of its window.

use std::any::Any;
use std::rc::Rc;

use super::stream_join::StreamJoiner;
use crate::error::ProcessResult;
use crate::serde::{SharedSerde, to_bytes};
use crate::task::state::window;
use crate::task::state::{StoreSlot, serdes};
use crate::task::{Context, Flow, Node};
use crate::windows::JoinWindows;

pub(crate) struct SelfJoin<K, V, U, R> {
    store: String,
    windows: JoinWindows,
    joiner: StreamJoiner<K, V, U, R>,
    stream_time: i64,
    /// The store and its serdes. `init` sets them before the first record.
    slot: Option<(Rc<StoreSlot>, SharedSerde<K>, SharedSerde<V>)>,
}

impl<K, V, U, R> SelfJoin<K, V, U, R> {
    pub(crate) fn new(
        store: String,
        windows: JoinWindows,
        joiner: StreamJoiner<K, V, U, R>,
    ) -> Self {
        Self {
            store,
            windows,
            joiner,
            stream_time: -1,
            slot: None,
        }
    }
}

impl<K: 'static, V: 'static, U: 'static, R: 'static> SelfJoin<K, V, U, R> {
    /// Both sides are the same stream, so `U` is `V` and the downcast succeeds.
    fn forward(&self, context: &Context<'_>, flow: Flow<'_>, left: &V, right: &V) -> ProcessResult {
        let joined = (self.joiner)(flow.key(), Some(left), (right as &dyn Any).downcast_ref())?;
        context.forward(flow.with_value(joined.as_ref()))
    }
}

impl<K: 'static, V: 'static, U: 'static, R: 'static> Node for SelfJoin<K, V, U, R> {
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        let slot = context.store(&self.store)?.clone();
        let (key, value) = serdes(&slot)?;
        self.slot = Some((slot, key, value));
        Ok(())
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        let (Some(key), Some(value), Some((slot, key_serde, value_serde))) =
            (flow.key::<K>(), flow.value::<V>(), &self.slot)
        else {
            context.drop_record("a stream join needs a key and a value");
            return Ok(());
        };

        let time = flow.timestamp;
        self.stream_time = self.stream_time.max(time);
        let JoinWindows {
            before_ms,
            after_ms,
            ..
        } = self.windows;
        let key = to_bytes(&**key_serde, key)?;
        let times =
            |before: i64, after: i64| ((time - before).max(0), time.saturating_add(after).max(0));

        // First the record is the left side of the join, then the right side.
        for found in window::fetch(
            slot,
            &key,
            times(before_ms, after_ms),
            /* backwards */ false,
        )? {
            let other = value_serde.deserialize(&found.row)?;
            self.forward(context, flow.at(time.max(found.start)), value, &other)?;
        }

        // The record meets itself once, at its place in the order of time.
        // A record past the store's retention gets no such result; the bound, with its `+ 1`, is Kafka's.
        // `closing_time` is stream time, adjusted to the upstream watermark if the operator has one.
        let mut meets_itself =
            time > context.closing_time(self.stream_time) - self.windows.retention_ms() + 1;
        for found in window::fetch(
            slot,
            &key,
            times(after_ms, before_ms),
            /* backwards */ false,
        )? {
            if found.start > time && meets_itself {
                meets_itself = false;
                self.forward(context, flow, value, value)?;
            }
            let other = value_serde.deserialize(&found.row)?;
            self.forward(context, flow.at(time.max(found.start)), &other, value)?;
        }

        if meets_itself {
            self.forward(context, flow, value, value)
        } else {
            Ok(())
        }
    }
}
