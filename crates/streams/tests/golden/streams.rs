//! Operators of streams.

use std::any::Any;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use klamm_streams::{
    BranchedStream, Branches, Consumed, KStream, Produced, Record, Repartitioned, SinkTopic,
    TimestampExtractor, Topics,
};

use crate::golden::aggregates::Key;
use crate::golden::datum::{Cell, Datum};
use crate::golden::functions::{mapper, pair, pairs, predicate, words};
use crate::golden::processors;
use crate::golden::script::{Call, Lines, Object, Scope};

fn datum<T: Cell>(part: Option<&T>) -> Option<Datum> {
    part.map(Cell::datum)
}

/// Reads `a|b` or `/pattern`.
pub(crate) fn topics(text: &str) -> Topics {
    match text.strip_prefix('/') {
        Some(pattern) => Topics::Pattern(pattern.to_owned()),
        None => Topics::Names(text.split('|').map(str::to_owned).collect()),
    }
}

/// How a source reads its topic; serdes are the arguments after the topic.
pub(crate) fn consumed(call: &Call, key: usize) -> Consumed<Datum, Datum> {
    let serde = |index: usize| Datum::serde_named(call.argument(index));
    let mut consumed = Consumed::with(serde(key), serde(key + 1));
    if let Some(name) = call.option("name") {
        consumed = consumed.named(name);
    }
    match call.option("time") {
        Some("LogAndSkip") => consumed.timestamps(TimestampExtractor::SkipInvalid),
        Some("UsePartitionTime") => consumed.timestamps(TimestampExtractor::UsePartitionTime),
        Some("ValueTime") => consumed.timestamps(TimestampExtractor::Custom(Arc::new(value_time))),
        Some(other) => panic!("timestamp extractor {other}"),
        None => consumed,
    }
}

/// The digits after `~` in the value.
fn value_time(record: &Record<'_, Datum, Datum>, _: i64) -> i64 {
    let value = record.value.map(ToString::to_string).unwrap_or_default();
    value
        .split_once('~')
        .and_then(|(_, time)| time.parse().ok())
        .unwrap_or(-1)
}

pub(crate) fn produced<K: Cell, V: Cell>(call: &Call) -> Option<Produced<K, V>> {
    let (key, value) = (call.serde::<K>("ks"), call.serde::<V>("vs"));
    if key.is_none() && value.is_none() {
        return None;
    }
    Some(Produced::with(
        key.unwrap_or_else(K::serde),
        value.unwrap_or_else(V::serde),
    ))
}

pub(crate) fn sink_topic<K: Cell, V: Cell>(topic: &str) -> SinkTopic<K, V> {
    let Some(prefix) = topic.strip_prefix("topicOf:").map(str::to_owned) else {
        return topic.into();
    };
    SinkTopic::Chosen(Arc::new(move |record: &Record<'_, K, V>| {
        let value = record.value.map(ToString::to_string).unwrap_or_default();
        prefix.clone() + value.get(..1).unwrap_or_default()
    }))
}

fn to<K: Cell, V: Cell>(stream: &KStream<K, V>, call: &Call) {
    let topic = sink_topic(call.argument(0));
    with_serdes(stream, call).to(topic);
}

/// Applies `ks=` and `vs=`; a serde that is not named is inherited.
fn with_serdes<K: Cell, V: Cell>(stream: &KStream<K, V>, call: &Call) -> KStream<K, V> {
    let stream = call
        .serde("ks")
        .map_or_else(|| stream.clone(), |serde| stream.key_serde(serde));
    call.serde("vs")
        .map_or_else(|| stream.clone(), |serde| stream.value_serde(serde))
}

fn repartitioned<K: Cell, V: Cell>(call: &Call) -> Repartitioned<K, V> {
    match call.number("partitions") {
        Some(partitions) => Repartitioned::default().partitions(partitions as i32),
        None => Repartitioned::default(),
    }
}

impl<K: Key, V: Cell> Object for KStream<K, V> {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn call(&self, call: &Call, scope: &Scope) -> Option<Rc<dyn Object>> {
        let stream = match call.option("name") {
            Some(name) => self.named(name),
            None => self.clone(),
        };
        let argument = || call.argument(0);
        Some(match call.operator.as_str() {
            "filter" => {
                let matches = predicate(argument());
                Rc::new(stream.try_filter(move |_, value| Ok(matches(datum(value).as_ref()))))
            }
            "filterNot" => {
                let matches = predicate(argument());
                Rc::new(stream.try_filter_not(move |_, value| Ok(matches(datum(value).as_ref()))))
            }
            "mapValues" => {
                let map = mapper(argument());
                Rc::new(stream.try_map_values(move |key, value| {
                    Ok(map(datum(key).as_ref(), datum(value).as_ref()))
                }))
            }
            "flatMapValues" => {
                let map = words(argument());
                Rc::new(stream.try_flat_map_values(move |key, value| {
                    Ok(map(datum(key).as_ref(), datum(value).as_ref()))
                }))
            }
            "map" => {
                let map = pair(argument());
                Rc::new(
                    stream
                        .try_map(move |key, value| map(datum(key).as_ref(), datum(value).as_ref())),
                )
            }
            "flatMap" => {
                let map = pairs(argument());
                Rc::new(stream.try_flat_map(move |key, value| {
                    map(datum(key).as_ref(), datum(value).as_ref())
                }))
            }
            "selectKey" => {
                let map = mapper(argument());
                Rc::new(stream.try_select_key(move |key, value| {
                    Ok(map(datum(key).as_ref(), datum(value).as_ref()))
                }))
            }
            "groupBy" => {
                let map = mapper(argument());
                let grouped = stream.try_group_by(move |key, value| {
                    Ok(map(datum(key).as_ref(), datum(value).as_ref()))
                });
                let grouped = call
                    .serde("ks")
                    .map_or_else(|| grouped.clone(), |serde| grouped.key_serde(serde));
                Rc::new(
                    call.serde("vs")
                        .map_or_else(|| grouped.clone(), |serde| grouped.value_serde(serde)),
                )
            }
            "groupByKey" => Rc::new(with_serdes(&stream, call).group_by_key()),
            "peek" => Rc::new(stream.peek(|_, _| ())),
            "merge" => Rc::new(stream.merge(&same(scope, argument()))),
            "repartition" => Rc::new(with_serdes(&stream, call).repartition(repartitioned(call))),
            "toTable" => Rc::new(with_serdes(&stream, call).to_table(call.materialized())),
            "split" => Rc::new(Split(RefCell::new(Some(stream.split())))),
            "process" => processors::process(&stream, call),
            "processValues" => processors::process_values(&stream, call),
            "join" | "leftJoin" | "outerJoin" => {
                crate::golden::joins::of_stream(&stream, call, scope)
            }
            _ => {
                end(&stream, call, scope);
                return None;
            }
        })
    }
}

/// Operators behind which a stream ends.
fn end<K: Cell, V: Cell>(stream: &KStream<K, V>, call: &Call, scope: &Scope) {
    match call.operator.as_str() {
        "to" => to(stream, call),
        "foreach" => stream.for_each(|_, _| ()),
        "print" => {
            let printed = Lines::default();
            scope.printed.borrow_mut().push(printed.clone());
            stream.print_with(call.option("label"), move |line| {
                printed.lock().expect("lines").push(line.to_owned());
            });
        }
        operator => panic!("stream operator {operator}"),
    }
}

/// Another object of the same type.
pub(crate) fn same<T: Clone + 'static>(scope: &Scope, name: &str) -> T {
    let object = scope.object(name);
    object
        .as_any()
        .downcast_ref::<T>()
        .unwrap_or_else(|| panic!("{name} is of another type"))
        .clone()
}

struct Split<K, V>(RefCell<Option<BranchedStream<K, V>>>);

impl<K: Key, V: Cell> Object for Split<K, V> {
    fn as_any(&self) -> &dyn Any {
        &self.0
    }

    fn call(&self, call: &Call, _: &Scope) -> Option<Rc<dyn Object>> {
        let split = self.0.take().expect("a split that has not ended");
        let name = call.option("as");
        let then = |stream: KStream<K, V>| {
            if let Some(map) = call.option("map") {
                let map = mapper(map);
                // The map of branches holds streams of one type here.
                let mapped = stream.try_map_values(move |key, value| {
                    Ok(V::of(map(datum(key).as_ref(), datum(value).as_ref())))
                });
                return Some(mapped);
            }
            match call.option("to") {
                Some(topic) => {
                    stream.to(topic);
                    None
                }
                None => Some(stream),
            }
        };
        match call.operator.as_str() {
            "branch" => {
                let matches = predicate(call.argument(0));
                let matches =
                    move |_: Option<&K>, value: Option<&V>| Ok(matches(datum(value).as_ref()));
                self.0.replace(Some(split.branch_with(name, matches, then)));
                None
            }
            "defaultBranch" => Some(Rc::new(BranchMap(split.default_branch_with(name, then)))),
            "noDefaultBranch" => Some(Rc::new(BranchMap(split.no_default_branch()))),
            operator => panic!("branch operator {operator}"),
        }
    }
}

struct BranchMap<K, V>(Branches<K, V>);

impl<K: Key, V: Cell> Object for BranchMap<K, V> {
    fn as_any(&self) -> &dyn Any {
        &self.0
    }

    fn call(&self, call: &Call, _: &Scope) -> Option<Rc<dyn Object>> {
        let name = call.argument(0);
        let branch = self.0.get(name);
        Some(Rc::new(
            branch
                .unwrap_or_else(|| panic!("no {name} among {:?}", self.0.keys()))
                .clone(),
        ))
    }
}
