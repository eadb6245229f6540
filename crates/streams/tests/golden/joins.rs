//! Joins: which one a call means depends on what is joined.

use std::rc::Rc;

use klamm_streams::{GlobalKTable, JoinType, JoinWindows, KStream, KTable, StreamJoined};

use crate::golden::aggregates::Key;
use crate::golden::datum::{Cell, Datum};
use crate::golden::functions::{Keys, foreign_key, joiner, mapper};
use crate::golden::script::{Call, Object, Scope};

fn kind(call: &Call) -> JoinType {
    match call.operator.as_str() {
        "join" => JoinType::Inner,
        "leftJoin" => JoinType::Left,
        _ => JoinType::Outer,
    }
}

fn datum<T: Cell>(part: Option<&T>) -> Option<Datum> {
    part.map(Cell::datum)
}

pub(crate) fn of_stream<K: Key, V: Cell>(
    stream: &KStream<K, V>,
    call: &Call,
    scope: &Scope,
) -> Rc<dyn Object> {
    let other = scope.object(call.argument(0));
    let other = other.as_any();
    if let Some(global) = other.downcast_ref::<GlobalKTable<Datum, Datum>>() {
        with_global(stream, global, call)
    } else if let Some(table) = other.downcast_ref::<KTable<K, Datum>>() {
        with_table(stream, table, call)
    } else if let Some(table) = other.downcast_ref::<KTable<K, i64>>() {
        with_table(stream, table, call)
    } else if let Some(other) = other.downcast_ref::<KStream<K, Datum>>() {
        with_stream(stream, other, call)
    } else if let Some(other) = other.downcast_ref::<KStream<K, i64>>() {
        with_stream(stream, other, call)
    } else {
        panic!("{} cannot be joined", call.argument(0))
    }
}

fn with_global<K: Key, V: Cell>(
    stream: &KStream<K, V>,
    global: &GlobalKTable<Datum, Datum>,
    call: &Call,
) -> Rc<dyn Object> {
    let (select, join) = (mapper(call.argument(1)), joiner(call.argument(2)));
    Rc::new(stream.try_join_global(
        global,
        move |key, value| Ok(select(datum(key).as_ref(), datum(value).as_ref())),
        move |key, mapped, left, right| {
            Ok(join(
                Keys {
                    key: datum(key).as_ref(),
                    mapped,
                },
                datum(left).as_ref(),
                right,
            ))
        },
        call.operator == "leftJoin",
    ))
}

fn with_table<K: Key, V: Cell, V2: Cell>(
    stream: &KStream<K, V>,
    table: &KTable<K, V2>,
    call: &Call,
) -> Rc<dyn Object> {
    let join = joiner(call.argument(1));
    Rc::new(stream.try_join_table(
        table,
        move |key, left, right| {
            Ok(join(
                Keys {
                    key: datum(key).as_ref(),
                    mapped: None,
                },
                datum(left).as_ref(),
                datum(right).as_ref(),
            ))
        },
        call.operator == "leftJoin",
        call.duration("grace"),
    ))
}

fn windows(call: &Call) -> JoinWindows {
    let difference = call.duration("diff").unwrap_or_default();
    if call.is_on("legacy") {
        return JoinWindows::eager(difference);
    }
    let mut windows = JoinWindows::of_difference(difference);
    if let Some(before) = call.duration("before") {
        windows = windows.before(before);
    }
    if let Some(after) = call.duration("after") {
        windows = windows.after(after);
    }
    call.duration("grace")
        .map_or(windows, |grace| windows.grace(grace))
}

fn with_stream<K: Key, V: Cell, V2: Cell>(
    stream: &KStream<K, V>,
    other: &KStream<K, V2>,
    call: &Call,
) -> Rc<dyn Object> {
    let join = joiner(call.argument(1));
    let mut joined = StreamJoined::default();
    if let Some(store) = call.option("store") {
        joined = joined.store(store);
    }
    if call.is_on("memory") {
        joined = joined.in_memory();
    }
    if call.option("log") == Some("off") {
        joined = joined.without_changelog();
    }
    let join = move |key: Option<&K>, left: Option<&V>, right: Option<&V2>| {
        Ok(join(
            Keys {
                key: datum(key).as_ref(),
                mapped: None,
            },
            datum(left).as_ref(),
            datum(right).as_ref(),
        ))
    };
    Rc::new(stream.try_join(kind(call), other, join, windows(call), joined))
}

pub(crate) fn of_table<K: Key, V: Cell>(
    table: &KTable<K, V>,
    call: &Call,
    scope: &Scope,
) -> Rc<dyn Object> {
    let other = scope.object(call.argument(0));
    let other = other.as_any();
    if call.arguments.len() == 3 {
        return match other.downcast_ref::<KTable<Datum, Datum>>() {
            Some(other) => by_foreign_key(table, other, call),
            None => by_foreign_key(
                table,
                other.downcast_ref::<KTable<Datum, i64>>().expect("a table"),
                call,
            ),
        };
    }
    match other.downcast_ref::<KTable<K, Datum>>() {
        Some(other) => by_key(table, other, call),
        None => by_key(
            table,
            other.downcast_ref::<KTable<K, i64>>().expect("a table"),
            call,
        ),
    }
}

const NO_KEYS: Keys<'static> = Keys {
    key: None,
    mapped: None,
};

fn by_key<K: Key, V: Cell, V2: Cell>(
    table: &KTable<K, V>,
    other: &KTable<K, V2>,
    call: &Call,
) -> Rc<dyn Object> {
    let join = joiner(call.argument(1));
    let join = move |left: Option<&V>, right: Option<&V2>| {
        Ok(join(NO_KEYS, datum(left).as_ref(), datum(right).as_ref()))
    };
    Rc::new(table.try_join::<V2, Datum>(kind(call), other, join, call.stored()))
}

fn by_foreign_key<K: Key, V: Cell, V2: Cell>(
    table: &KTable<K, V>,
    other: &KTable<Datum, V2>,
    call: &Call,
) -> Rc<dyn Object> {
    let (extract, join) = (foreign_key(call.argument(1)), joiner(call.argument(2)));
    Rc::new(table.try_join_by::<Datum, V2, Datum>(
        other,
        move |key, value| Ok(extract(&key.datum(), &value.datum())),
        move |left, right| Ok(join(NO_KEYS, datum(left).as_ref(), datum(right).as_ref())),
        call.operator == "leftJoin",
        call.materialized(),
    ))
}
