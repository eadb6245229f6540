//! Grouped streams and their aggregates.

use std::any::Any;
use std::rc::Rc;

use klamm_streams::{
    Buffer, CogroupedKStream, EmitStrategy, KGroupedStream, KTable, ProcessResult,
    SessionCogroupedKStream, SessionWindowedKStream, SessionWindows, SlidingWindows, TimeWindows,
    UnlimitedWindows, Windowed, WindowedCogroupedKStream, WindowedKStream, Windows,
};

use crate::golden::datum::{Cell, Datum};
use crate::golden::functions::{aggregator, initializer, merger, reducer};
use crate::golden::script::{Call, Object, Scope};
use crate::golden::streams::same;

/// Keys: only those that have no window yet can get one.
pub(crate) trait Key: Cell {
    fn window<V: Cell>(grouped: &KGroupedStream<Self, V>, call: &Call) -> Rc<dyn Object>;

    fn window_cogrouped(grouped: &CogroupedKStream<Self, Datum>, call: &Call) -> Rc<dyn Object>;

    fn suppress_closed<V: Cell>(table: &KTable<Self, V>, buffer: Buffer) -> KTable<Self, V>;
}

impl Key for Datum {
    fn window<V: Cell>(grouped: &KGroupedStream<Self, V>, call: &Call) -> Rc<dyn Object> {
        match windows(call) {
            Some(windows) => Rc::new(grouped.windowed_by(windows)),
            None => Rc::new(grouped.windowed_by_sessions(sessions(call))),
        }
    }

    fn window_cogrouped(grouped: &CogroupedKStream<Self, Datum>, call: &Call) -> Rc<dyn Object> {
        match windows(call) {
            Some(windows) => Rc::new(grouped.windowed_by(windows)),
            None => Rc::new(grouped.windowed_by_sessions(sessions(call))),
        }
    }

    fn suppress_closed<V: Cell>(_: &KTable<Self, V>, _: Buffer) -> KTable<Self, V> {
        panic!("the table has no windows")
    }
}

impl Key for Windowed<Datum> {
    fn window<V: Cell>(_: &KGroupedStream<Self, V>, _: &Call) -> Rc<dyn Object> {
        panic!("the keys have windows already")
    }

    fn window_cogrouped(_: &CogroupedKStream<Self, Datum>, _: &Call) -> Rc<dyn Object> {
        panic!("the keys have windows already")
    }

    fn suppress_closed<V: Cell>(table: &KTable<Self, V>, buffer: Buffer) -> KTable<Self, V> {
        table.suppress_until_window_closes(buffer)
    }
}

fn windows(call: &Call) -> Option<Windows> {
    Some(match call.argument(0) {
        "time" => {
            let mut windows = TimeWindows::of_size(call.duration("size").expect("a size"));
            if let Some(advance) = call.duration("advance") {
                windows = windows.advance_by(advance);
            }
            call.duration("grace")
                .map_or(windows, |grace| windows.grace(grace))
                .into()
        }
        "sliding" => {
            let windows =
                SlidingWindows::of_difference(call.duration("diff").expect("a difference"));
            call.duration("grace")
                .map_or(windows, |grace| windows.grace(grace))
                .into()
        }
        "unlimited" => {
            UnlimitedWindows::starting_at(call.number("start").unwrap_or(0) as i64).into()
        }
        _ => return None,
    })
}

fn sessions(call: &Call) -> SessionWindows {
    let windows = SessionWindows::of_inactivity_gap(call.duration("gap").expect("a gap"));
    call.duration("grace")
        .map_or(windows, |grace| windows.grace(grace))
}

/// An aggregator as the API wants it.
fn fold<K: Cell, V: Cell>(
    function: &str,
) -> impl Fn(&K, Option<&V>, Option<Datum>) -> ProcessResult<Option<Datum>>
+ Clone
+ Send
+ Sync
+ use<K, V> {
    let fold = aggregator(function);
    move |_, value, aggregate| fold(value.map(Cell::datum).as_ref(), aggregate)
}

fn reduce<V: Cell>(
    function: &str,
) -> impl Fn(V, Option<&V>) -> ProcessResult<Option<V>> + Clone + Send + Sync + use<V> {
    let reduce = reducer(function);
    move |old, new| {
        Ok(V::of(reduce(
            Some(&old.datum()),
            new.map(Cell::datum).as_ref(),
        )))
    }
}

fn merge<K: Cell>(
    function: &str,
) -> impl Fn(&K, Option<Datum>, Option<Datum>) -> ProcessResult<Option<Datum>> + Send + Sync + use<K>
{
    let merge = merger(function);
    move |_, left, right| Ok(merge(left.as_ref(), right.as_ref()))
}

impl<K: Key, V: Cell> Object for KGroupedStream<K, V> {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn call(&self, call: &Call, _: &Scope) -> Option<Rc<dyn Object>> {
        let grouped = call
            .option("name")
            .map_or_else(|| self.clone(), |name| self.named(name));
        let grouped = call
            .serde("ks")
            .map_or_else(|| grouped.clone(), |serde| grouped.key_serde(serde));
        Some(match call.operator.as_str() {
            "count" => Rc::new(grouped.count(call.materialized())),
            "reduce" => {
                let reduce = reduce::<V>(call.argument(0));
                Rc::new(
                    grouped.try_reduce(move |old, new| reduce(old, Some(new)), call.materialized()),
                )
            }
            "aggregate" => {
                let fold = fold(call.argument(1));
                let fold = move |key: &K, value: &V, aggregate| fold(key, Some(value), aggregate);
                Rc::new(grouped.try_aggregate(
                    initializer(call.argument(0)),
                    fold,
                    call.materialized(),
                ))
            }
            "cogroup" => Rc::new(grouped.try_cogroup(fold(call.argument(0)))),
            "windowedBy" => K::window(&grouped, call),
            operator => panic!("operator {operator} of a grouped stream"),
        })
    }
}

impl<V: Cell> Object for WindowedKStream<Datum, V> {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn call(&self, call: &Call, _: &Scope) -> Option<Rc<dyn Object>> {
        let windowed = call
            .option("name")
            .map_or_else(|| self.clone(), |name| self.named(name));
        Some(match call.operator.as_str() {
            "emitStrategy" => Rc::new(windowed.emit_strategy(emit(call))),
            "count" => Rc::new(windowed.count(call.materialized())),
            "reduce" => Rc::new(windowed.try_reduce(reduce(call.argument(0)), call.materialized())),
            "aggregate" => {
                let (start, fold) = (initializer(call.argument(0)), fold(call.argument(1)));
                Rc::new(windowed.try_aggregate(start, fold, call.materialized()))
            }
            operator => panic!("operator {operator} of a windowed stream"),
        })
    }
}

fn emit(call: &Call) -> EmitStrategy {
    match call.argument(0) {
        "close" => EmitStrategy::OnWindowClose,
        _ => EmitStrategy::OnWindowUpdate,
    }
}

impl<V: Cell> Object for SessionWindowedKStream<Datum, V> {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn call(&self, call: &Call, _: &Scope) -> Option<Rc<dyn Object>> {
        let windowed = call
            .option("name")
            .map_or_else(|| self.clone(), |name| self.named(name));
        Some(match call.operator.as_str() {
            "emitStrategy" => Rc::new(windowed.emit_strategy(emit(call))),
            "count" => Rc::new(windowed.count(call.materialized())),
            "reduce" => Rc::new(windowed.try_reduce(reduce(call.argument(0)), call.materialized())),
            "aggregate" => {
                let (start, fold) = (initializer(call.argument(0)), fold(call.argument(1)));
                Rc::new(windowed.try_aggregate(
                    start,
                    fold,
                    merge(call.argument(2)),
                    call.materialized(),
                ))
            }
            operator => panic!("operator {operator} of a stream with sessions"),
        })
    }
}

impl<K: Key> Object for CogroupedKStream<K, Datum> {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn call(&self, call: &Call, scope: &Scope) -> Option<Rc<dyn Object>> {
        let cogrouped = call
            .option("name")
            .map_or_else(|| self.clone(), |name| self.named(name));
        Some(match call.operator.as_str() {
            "cogroup" => {
                let other: KGroupedStream<K, Datum> = same(scope, call.argument(0));
                Rc::new(cogrouped.try_cogroup(&other, fold(call.argument(1))))
            }
            "aggregate" => {
                Rc::new(cogrouped.aggregate(initializer(call.argument(0)), call.materialized()))
            }
            "windowedBy" => K::window_cogrouped(&cogrouped, call),
            operator => panic!("operator {operator} of a cogrouped stream"),
        })
    }
}

impl Object for WindowedCogroupedKStream<Datum, Datum> {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn call(&self, call: &Call, _: &Scope) -> Option<Rc<dyn Object>> {
        Some(Rc::new(self.aggregate(
            initializer(call.argument(0)),
            call.materialized(),
        )))
    }
}

impl Object for SessionCogroupedKStream<Datum, Datum> {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn call(&self, call: &Call, _: &Scope) -> Option<Rc<dyn Object>> {
        let start = initializer(call.argument(0));
        Some(Rc::new(self.aggregate(
            start,
            merge(call.argument(1)),
            call.materialized(),
        )))
    }
}
