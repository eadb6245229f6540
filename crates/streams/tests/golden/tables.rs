//! Operators of tables.

use std::any::Any;
use std::rc::Rc;

use klamm_streams::{Buffer, GlobalKTable, KGroupedTable, KTable, Materialized};

use crate::golden::aggregates::Key;
use crate::golden::datum::{Cell, Datum};
use crate::golden::functions::{aggregator, initializer, mapper, pair, predicate, reducer};
use crate::golden::script::{Call, Object, Scope};

impl<K: Key, V: Cell> Object for KTable<K, V> {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn call(&self, call: &Call, scope: &Scope) -> Option<Rc<dyn Object>> {
        let table = call
            .option("name")
            .map_or_else(|| self.clone(), |name| self.named(name));
        let argument = || call.argument(0);
        Some(match call.operator.as_str() {
            "filter" | "filterNot" => {
                let (matches, is_not) = (predicate(argument()), call.operator == "filterNot");
                let matches = move |_: &K, value: &V| Ok(matches(Some(&value.datum())) != is_not);
                Rc::new(table.try_filter(matches, call.stored()))
            }
            "mapValues" => {
                let map = mapper(argument());
                let map =
                    move |key: &K, value: &V| Ok(map(Some(&key.datum()), Some(&value.datum())));
                let stored: Option<Materialized<Datum>> = call.stored();
                Rc::new(table.try_map_values(map, stored))
            }
            "transformValues" => {
                let map = mapper(argument());
                let map = move |key: &K, value: Option<&V>| {
                    Ok(map(Some(&key.datum()), value.map(Cell::datum).as_ref()))
                };
                let stored: Option<Materialized<Datum>> = call.stored();
                Rc::new(table.transform_values(map, stored))
            }
            "toStream" => match call.arguments.first() {
                Some(select) => {
                    let select = mapper(select);
                    let stream = table.to_stream();
                    let stream = call
                        .option("name")
                        .map_or_else(|| stream.clone(), |name| stream.named(name));
                    Rc::new(stream.try_select_key(move |key, value| {
                        Ok(select(
                            key.map(Cell::datum).as_ref(),
                            value.map(Cell::datum).as_ref(),
                        ))
                    }))
                }
                None => Rc::new(table.to_stream()),
            },
            "groupBy" => {
                let select = pair(argument());
                let grouped = table.try_group_by(move |key: &K, value: &V| {
                    select(Some(&key.datum()), Some(&value.datum()))
                });
                let grouped = call
                    .serde("ks")
                    .map_or_else(|| grouped.clone(), |serde| grouped.key_serde(serde));
                Rc::new(
                    call.serde("vs")
                        .map_or_else(|| grouped.clone(), |serde| grouped.value_serde(serde)),
                )
            }
            "suppress" => match argument() {
                "untilWindowCloses" => Rc::new(K::suppress_closed(&table, buffer(call))),
                _ => Rc::new(
                    table.suppress_for(call.duration("limit").expect("a limit"), buffer(call)),
                ),
            },
            "join" | "leftJoin" | "outerJoin" => {
                crate::golden::joins::of_table(&table, call, scope)
            }
            operator => panic!("table operator {operator}"),
        })
    }
}

fn buffer(call: &Call) -> Buffer {
    let mut buffer = Buffer::unbounded();
    if let Some(records) = call.number("records") {
        buffer = buffer.records_max(records as usize);
    }
    if let Some(bytes) = call.number("bytes") {
        buffer = buffer.bytes_max(bytes as usize);
    }
    if call.option("full") == Some("emit") {
        buffer = buffer.emit_early_when_full();
    }
    if call.option("log") == Some("off") {
        buffer.without_changelog()
    } else {
        buffer
    }
}

impl Object for KGroupedTable<Datum, Datum> {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn call(&self, call: &Call, _: &Scope) -> Option<Rc<dyn Object>> {
        let grouped = call
            .option("name")
            .map_or_else(|| self.clone(), |name| self.named(name));
        Some(match call.operator.as_str() {
            "count" => Rc::new(grouped.count(call.materialized())),
            "reduce" => {
                let reduce = |function: &str| {
                    let reduce = reducer(function);
                    move |old: Datum, new: &Datum| Ok(reduce(Some(&old), Some(new)))
                };
                let (add, remove) = (reduce(call.argument(0)), reduce(call.argument(1)));
                Rc::new(grouped.try_reduce(add, remove, call.materialized()))
            }
            "aggregate" => {
                let (add, remove) = (aggregator(call.argument(1)), aggregator(call.argument(2)));
                let add = move |_: &Datum, value: &Datum, aggregate| add(Some(value), aggregate);
                let remove =
                    move |_: &Datum, value: &Datum, aggregate| remove(Some(value), Some(aggregate));
                Rc::new(grouped.try_aggregate(
                    initializer(call.argument(0)),
                    add,
                    remove,
                    call.materialized(),
                ))
            }
            operator => panic!("operator {operator} of a grouped table"),
        })
    }
}

impl Object for GlobalKTable<Datum, Datum> {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn call(&self, call: &Call, _: &Scope) -> Option<Rc<dyn Object>> {
        panic!("{} of a global table", call.operator)
    }
}
