//! Joins of two streams over a window.
//!
//! Each side keeps its records in a window store, and each record looks for partners in the other
//! side's. A record without a partner, in a left or outer join, waits in a store that both sides
//! share until the window is closed, and then leaves with null.
//!
//! Windows close by `closing_time`: the join's stream time, adjusted to the upstream watermark if the join
//! has one. A task is congested when its outputs or async calls pile up. The join then pauses until the
//! next tick, which is the task's periodic call of `emit_due`.

use std::marker::PhantomData;
use std::ops::Bound;
use std::rc::Rc;
use std::sync::Arc;

use crate::error::{OperatorError, ProcessResult};
use crate::limits::OUTPUTS_PER_RUN;
use crate::record::Headers;
use crate::serde::{SharedSerde, read_list};
use crate::task::state::window::{self, WindowEntry};
use crate::task::state::{Contents, Row, Scratch, StoreSlot, append, serdes};
use crate::task::{Context, Flow, JoinClock, Node, Unfinished, Watermark};
use crate::windows::JoinWindows;

/// Keeps a side's records, after the join has seen them.
pub(crate) struct JoinWindow<K, V> {
    store: String,
    lateness: Lateness,
    scratch: Scratch,
    slot: Option<(Rc<StoreSlot>, SharedSerde<K>, SharedSerde<V>)>,
}

/// When a record of one side is too late for its join.
#[derive(Clone)]
pub(crate) struct Lateness {
    /// Name of the join, under which both sides find their clock.
    pub join: String,
    /// For how long after its own time a record can find partners, with the grace period.
    pub open_ms: i64,
}

impl<K, V> JoinWindow<K, V> {
    pub(crate) fn new(store: String, lateness: Lateness) -> Self {
        Self {
            store,
            lateness,
            scratch: Scratch::default(),
            slot: None,
        }
    }

    /// Returns whether the record has gone to the stream of late records.
    fn diverts(&self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult<bool> {
        let graph = context.graph;
        if graph.nodes[context.node].late_child.is_none() {
            return Ok(false);
        }

        let clock = graph.join_clocks.borrow().get(&self.lateness.join).cloned();
        let observed = clock.map_or(flow.timestamp, |clock| clock.stream_time.get());
        let closes = flow.timestamp.saturating_add(self.lateness.open_ms);
        // Only the join itself, which is this operator's child, has the watermark of both sides.
        let child = graph.nodes[context.node].children.first();
        let join = Context {
            node: child.copied().unwrap_or(context.node),
            ..*context
        };
        if closes >= join.closing_time(observed) {
            return Ok(false);
        }
        join.note_late(closes + 1);
        context.forward_late(flow)
    }
}

impl<K: 'static, V: 'static> Node for JoinWindow<K, V> {
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        let slot = context.store(&self.store)?.clone();
        let (key, value) = serdes(&slot)?;
        self.slot = Some((slot, key, value));
        Ok(())
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        if self.diverts(context, flow)? {
            return Ok(());
        }

        context.forward(flow)?;
        let (Some(key), Some((slot, key_serde, value_serde))) = (flow.key::<K>(), &self.slot)
        else {
            return Ok(());
        };

        let value = flow
            .value::<V>()
            .map(|value| self.scratch.serialize(&**value_serde, value))
            .transpose()?;
        window::put(
            slot,
            context,
            &self.scratch.serialize(&**key_serde, key)?,
            flow.timestamp,
            value.as_deref(),
        )
    }
}

/// Joins a value of this side with one of the other.
pub(crate) type StreamJoiner<K, T, U, R> =
    Arc<dyn Fn(Option<&K>, Option<&T>, Option<&U>) -> ProcessResult<Option<R>> + Send + Sync>;

/// First byte of a waiting value, and the byte behind the time in its key.
const RIGHT: u8 = 0;
const LEFT: u8 = 1;

/// The settings of one side of a join.
pub(crate) struct JoinSide<K, T, U, R> {
    /// Name of the join, under which both sides find their clock.
    pub join: String,
    pub is_left: bool,
    pub windows: JoinWindows,
    /// Whether records of this side without a partner give a result.
    pub is_outer: bool,
    pub joiner: StreamJoiner<K, T, U, R>,
    pub this_value: SharedSerde<T>,
    /// Store of the other side.
    pub other_store: String,
    /// The store of records that wait; none if nothing waits.
    pub shared_store: Option<String>,
}

impl<K, T, U, R> Clone for JoinSide<K, T, U, R> {
    fn clone(&self) -> Self {
        Self {
            join: self.join.clone(),
            is_left: self.is_left,
            windows: self.windows,
            is_outer: self.is_outer,
            joiner: self.joiner.clone(),
            this_value: self.this_value.clone(),
            other_store: self.other_store.clone(),
            shared_store: self.shared_store.clone(),
        }
    }
}

/// One side of a join as it runs.
pub(crate) struct StreamJoin<K, T, U, R> {
    side: JoinSide<K, T, U, R>,
    /// `None` only before `init`.
    open: Option<OpenJoin<K, U>>,
    takes: PhantomData<fn(T) -> R>,
}

struct OpenJoin<K, U> {
    clock: Rc<JoinClock>,
    other: Rc<StoreSlot>,
    key: SharedSerde<K>,
    other_value: SharedSerde<U>,
    waiting: Option<Rc<StoreSlot>>,
    scratch: Scratch,
}

impl<K, T, U, R> StreamJoin<K, T, U, R> {
    pub(crate) fn new(side: JoinSide<K, T, U, R>) -> Self {
        Self {
            side,
            open: None,
            takes: PhantomData,
        }
    }
}

/// How much of the waiting records a search looks at.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Search {
    /// As much as Kafka does when a record has come, which decides when the next record searches.
    ForRecord,
    /// Only the closed ones.
    ForTick,
}

/// Key of a waiting record: time, side, key.
fn waiting_key(time: i64, is_left: bool, key: &[u8]) -> Vec<u8> {
    [
        &time.to_be_bytes(),
        &[if is_left { LEFT } else { RIGHT }][..],
        key,
    ]
    .concat()
}

/// Splits a waiting record's key into its time, whether it is of the left side, and the record's
/// own key.
fn split_waiting_key(key: &[u8]) -> Option<(i64, bool, &[u8])> {
    let (time, rest) = key.split_first_chunk()?;
    let (side, key) = rest.split_first()?;
    Some((i64::from_be_bytes(*time), *side == LEFT, key))
}

impl<K: 'static, T: 'static, U: 'static, R: 'static> StreamJoin<K, T, U, R> {
    /// Returns how far before and after a record's time its partners may be.
    fn reach(&self) -> (i64, i64) {
        let JoinWindows {
            before_ms,
            after_ms,
            ..
        } = self.side.windows;
        if self.side.is_left {
            (before_ms, after_ms)
        } else {
            (after_ms, before_ms)
        }
    }

    fn forward_joined(
        &self,
        context: &Context<'_>,
        flow: Flow<'_>,
        key: Option<&K>,
        (this, other): (Option<&T>, Option<&U>),
    ) -> ProcessResult {
        let joined = (self.side.joiner)(key, this, other)?;
        context.forward(flow.with_key(key).with_value(joined.as_ref()))
    }

    /// Forwards the records that have waited for a partner until their window closed, if it is time to
    /// look for them.
    fn emit_closed(
        &self,
        context: &Context<'_>,
        flow: Flow<'_>,
        open: &OpenJoin<K, U>,
        slot: &StoreSlot,
    ) -> ProcessResult {
        let (_, after) = self.reach();
        let clock = &open.clock;
        let grace = self.side.windows.grace_ms;
        // The sum wraps if no record waits. The store is then searched too, and the next search is
        // an interval later.
        let closes = clock.min_time.get().wrapping_add(after).wrapping_add(grace);
        let time = context.closing_time(clock.stream_time.get());
        if closes >= time || context.graph.wall_clock.get() < clock.next_look.get() {
            return Ok(());
        }
        self.sweep(context, flow, open, slot, Search::ForRecord)
    }

    /// Forwards and deletes the waiting records whose windows are closed, until the task is congested.
    fn sweep(
        &self,
        context: &Context<'_>,
        flow: Flow<'_>,
        open: &OpenJoin<K, U>,
        slot: &StoreSlot,
        search: Search,
    ) -> ProcessResult {
        let graph = context.graph;
        let clock = &open.clock;
        let time = context.closing_time(clock.stream_time.get());
        clock
            .next_look
            .set(graph.wall_clock.get() + graph.config.emit_interval_joins_ms());

        // A watermark may jump over more records than fit into memory.
        let rows_max = if search == Search::ForTick || graph.may_pause {
            OUTPUTS_PER_RUN
        } else {
            usize::MAX
        };
        let closed = self.closed(clock, slot, time, search, rows_max)?;
        // A search that has reached its limit may have left closed records behind.
        let mut is_complete = closed.len() < rows_max;
        // Each record is deleted only after the next one is forwarded, so outputs and tombstones have Kafka's order.
        let mut last: Option<Vec<u8>> = None;
        for (waiting, row) in closed {
            if graph.is_congested() {
                is_complete = false;
                break;
            }
            // A record that the error handler skips is deleted too, or each sweep would fail on it.
            self.forward_waiting(context, flow, open, &waiting, &row)
                .or_else(|error| context.handle_error(flow, error))?;
            if let Some(last) = last.replace(waiting) {
                slot.write(context, &last, None)?;
            }
        }
        if let Some(last) = last {
            slot.write(context, &last, None)?;
        }

        if is_complete {
            // This lets the watermark of the operators below advance; see `passes`.
            clock.swept_time.set(time);
        } else {
            // The forwarded records are deleted, so the next sweep has none to skip.
            context.pause(slot, Unfinished { time, sent: 0 });
        }
        Ok(())
    }

    /// Returns the waiting records whose windows this time has closed, the oldest first.
    /// Sets the clock's `min_time` to the time of the last record that it has looked at, or to `i64::MAX`
    /// if none waits. `emit_closed` searches again only when that record's window has closed.
    fn closed(
        &self,
        clock: &JoinClock,
        slot: &StoreSlot,
        stream_time: i64,
        search: Search,
        rows_max: usize,
    ) -> Result<Vec<Row>, OperatorError> {
        let JoinWindows {
            before_ms,
            after_ms,
            grace_ms,
            ..
        } = self.side.windows;
        let is_closed = |time: i64, reach: i64| {
            time.saturating_add(reach).saturating_add(grace_ms) < stream_time
        };
        let mut left_is_open = false;
        let mut right_is_open = false;
        let mut closed = Vec::new();
        clock.min_time.set(i64::MAX);

        // The rows come in the order of time. Returning false ends the scan.
        let mut visit = |key: &[u8], row: &[u8]| {
            let Some((time, is_left, _)) = split_waiting_key(key) else {
                // `waiting_key` makes no key that is this short.
                return true;
            };
            clock.min_time.set(time);
            // No later record is closed once even the shorter window is open, or once each side has an open record.
            let has_all = search == Search::ForTick && !is_closed(time, before_ms.min(after_ms));
            if has_all || (left_is_open && right_is_open) || closed.len() >= rows_max {
                return false;
            }

            if is_closed(time, if is_left { after_ms } else { before_ms }) {
                closed.push((key.to_vec(), row.to_vec()));
            } else if is_left {
                left_is_open = true;
            } else {
                right_is_open = true;
            }
            true
        };

        // The shared store is a key-value store, so this always matches.
        if let Contents::Rows(table, _) = &*slot.contents.borrow() {
            let result = table.scan(
                Bound::Unbounded,
                Bound::Unbounded,
                /* backwards */ false,
                &mut visit,
            );
            result.map_err(|error| OperatorError::Storage(error.to_string()))?;
        }
        Ok(closed)
    }

    fn forward_waiting(
        &self,
        context: &Context<'_>,
        flow: Flow<'_>,
        open: &OpenJoin<K, U>,
        waiting: &[u8],
        row: &[u8],
    ) -> ProcessResult {
        let Some((time, is_left, key)) = split_waiting_key(waiting) else {
            return Ok(());
        };

        let key = open.key.deserialize(key)?;
        for value in read_list(row).unwrap_or_default() {
            // The first byte names the side, which the key has told already.
            let value = value.get(1..).unwrap_or_default();
            if is_left == self.side.is_left {
                let value = self.side.this_value.deserialize(value)?;
                self.forward_joined(context, flow.at(time), Some(&key), (Some(&value), None))?;
            } else {
                let value = open.other_value.deserialize(value)?;
                self.forward_joined(context, flow.at(time), Some(&key), (None, Some(&value)))?;
            }
        }
        Ok(())
    }

    fn join_partner(
        &self,
        context: &Context<'_>,
        flow: Flow<'_>,
        open: &OpenJoin<K, U>,
        partner: &WindowEntry,
    ) -> ProcessResult {
        // The partner has a result now, so it must not get another one with null later.
        if let Some(slot) = &open.waiting {
            let waiting = waiting_key(partner.start, !self.side.is_left, &partner.key);
            if slot.row(&waiting)?.is_some() {
                slot.write(context, &waiting, None)?;
            }
        }
        let value = open.other_value.deserialize(&partner.row)?;
        let flow = flow.at(flow.timestamp.max(partner.start));
        self.forward_joined(context, flow, flow.key(), (flow.value(), Some(&value)))
    }

    /// Lets a record wait for a partner, or forwards it if none can come any more.
    fn keep_waiting(
        &self,
        context: &Context<'_>,
        flow: Flow<'_>,
        open: &OpenJoin<K, U>,
        (key, to): (&[u8], i64),
    ) -> ProcessResult {
        let time = context.closing_time(open.clock.stream_time.get());
        let closes = to.saturating_add(self.side.windows.grace_ms);
        if closes < time {
            context.note_late(closes + 1);
        }
        // Java leaves the grace period out here. It emits an out-of-order record with null although
        // its partner may still arrive.
        let is_open = if context.graph.config.uses_watermarks() {
            closes >= time
        } else {
            to >= time
        };
        let slot = if is_open { open.waiting.as_ref() } else { None };
        let (Some(slot), Some(value)) = (slot, flow.value::<T>()) else {
            return self.forward_joined(context, flow, flow.key(), (flow.value(), None));
        };

        open.clock
            .min_time
            .set(open.clock.min_time.get().min(flow.timestamp));
        let mut bytes = vec![if self.side.is_left { LEFT } else { RIGHT }];
        self.side.this_value.serialize(value, &mut bytes)?;
        append(
            slot,
            context,
            &waiting_key(flow.timestamp, self.side.is_left, key),
            &bytes,
        )
    }
}

impl<K: 'static, T: 'static, U: 'static, R: 'static> Node for StreamJoin<K, T, U, R> {
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        let clock = context
            .graph
            .join_clocks
            .borrow_mut()
            .entry(self.side.join.clone())
            .or_default()
            .clone();
        let other = context.store(&self.side.other_store)?.clone();
        let (key, other_value) = serdes(&other)?;

        let waiting = self
            .side
            .shared_store
            .as_ref()
            .map(|name| context.store(name))
            .transpose()?
            .cloned();
        self.open = Some(OpenJoin {
            clock,
            other,
            key,
            other_value,
            waiting,
            scratch: Scratch::default(),
        });
        Ok(())
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        let Some(open) = &self.open else {
            return Ok(());
        };
        let time = flow.timestamp;
        open.clock
            .stream_time
            .set(open.clock.stream_time.get().max(time));

        let key = flow.key::<K>();
        let value = flow.value::<T>();
        // A record without a key can never find a partner, so it does not wait.
        if self.side.is_outer && key.is_none() && value.is_some() {
            return self.forward_joined(context, flow, None, (value, None));
        }
        let (Some(key), Some(_)) = (key, value) else {
            context.drop_record("a stream join needs a key and a value");
            return Ok(());
        };

        // An out-of-order record does not advance stream time, so it closes no window.
        if let Some(slot) = &open.waiting
            && time == open.clock.stream_time.get()
        {
            self.emit_closed(context, flow, open, slot)?;
        }

        let (before, after) = self.reach();
        let from = (time - before).max(0);
        let to = time.saturating_add(after).max(0);
        let key = open.scratch.serialize(&*open.key, key)?;
        let partners = window::fetch(&open.other, &key, (from, to), /* backwards */ false)?;
        for partner in &partners {
            self.join_partner(context, flow, open, partner)?;
        }

        if self.side.is_outer && partners.is_empty() {
            self.keep_waiting(context, flow, open, (&key, to))?;
        }
        Ok(())
    }

    /// The left side sweeps for both.
    fn emit_due(&mut self, context: &Context<'_>) -> ProcessResult {
        if !self.side.is_left {
            return Ok(());
        }
        let Some(open) = &self.open else {
            return Ok(());
        };
        let Some(slot) = &open.waiting else {
            return Ok(());
        };

        // After a restart, the record that has caused the burst does not come again.
        let clock = &open.clock;
        let paused = context.take_unfinished(slot);
        if let Some(paused) = paused {
            clock.stream_time.update(|time| time.max(paused.time));
        }

        let time = context.closing_time(clock.stream_time.get());
        let is_due = time > clock.swept_time.get()
            && context.graph.wall_clock.get() >= clock.next_look.get();
        // Java searches only when a record arrives, so a late partner may still find a closed record.
        let search = match (context.graph.config.uses_watermarks(), paused) {
            (true, Some(_)) => Search::ForTick,
            (true, None) if is_due => Search::ForTick,
            (false, Some(_)) => Search::ForRecord,
            (_, None) => return Ok(()),
        };
        let flow = Flow::nothing(time, Headers::NONE);
        self.sweep(context, flow, open, slot, search)
    }

    /// A record without a partner leaves with its own timestamp.
    fn passes(&self, context: &Context<'_>, watermark: Watermark) -> i64 {
        let time = watermark.time;
        let Some(OpenJoin {
            clock,
            waiting: Some(waiting),
            ..
        }) = &self.open
        else {
            return time;
        };
        let windows = self.side.windows;
        let wait_ms = windows.before_ms.max(windows.after_ms);
        let has_sent_all = context.closing_time(clock.stream_time.get()) <= clock.swept_time.get();
        let swept_time = if waiting.approximate_len() == 0 || (has_sent_all && watermark.is_idle) {
            time
        } else {
            clock.swept_time.get()
        };
        time.min(
            swept_time
                .saturating_sub(wait_ms)
                .saturating_sub(windows.grace_ms),
        )
    }
}
