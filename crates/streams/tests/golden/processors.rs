//! The processors that the scripts name.

use std::rc::Rc;
use std::time::Duration;

use klamm_streams::{
    FixedKeyContext, FixedKeyProcessor, Headers, KStream, KeyValueStore, OperatorError,
    ProcessResult, Processor, ProcessorContext, PunctuationId, PunctuationType, Record, Stamped,
    Version, Window, with_stores,
};

use crate::golden::datum::{Cell, Datum, text};
use crate::golden::functions::Thrown;
use crate::golden::script::{Call, Object};
use crate::golden::stores::store;

type Context<'c> = ProcessorContext<'c, Datum, Datum>;

/// Names of the stores that an operator uses.
fn connected(call: &Call) -> Vec<&str> {
    call.option("stores")
        .map_or_else(Vec::new, |stores| stores.split('+').collect())
}

pub(crate) fn process<K: Cell, V: Cell>(stream: &KStream<K, V>, call: &Call) -> Rc<dyn Object> {
    let name = call.argument(0).to_owned();
    let own = name
        .strip_prefix("ownCount:")
        .map(|store_name| store(store_name, "keyvalue", "string", "long"));
    let new = move || ScriptedProcessor::new(&name);
    Rc::new(stream.process::<ScriptedProcessor>(with_stores(new, own, &connected(call))))
}

pub(crate) fn process_values<K: Cell, V: Cell>(
    stream: &KStream<K, V>,
    call: &Call,
) -> Rc<dyn Object>
where
    KStream<K, Datum>: Object,
{
    let name = call.argument(0).to_owned();
    let new = move || KeyKeepingProcessor(name.clone());
    Rc::new(stream.process_values::<KeyKeepingProcessor>(with_stores(new, [], &connected(call))))
}

/// A processor: its name, its arguments, and what punctuations need.
pub(crate) struct ScriptedProcessor {
    name: String,
    arguments: Vec<String>,
    calls_left: Option<u32>,
}

impl ScriptedProcessor {
    pub(crate) fn new(text: &str) -> Self {
        let mut parts = text.split(':').map(str::to_owned);
        let name = parts.next().unwrap_or_default();
        let arguments: Vec<_> = parts.collect();
        let calls_left = if name == "tick" {
            arguments.get(3).map(|times| parse(times))
        } else {
            None
        };
        Self {
            name,
            arguments,
            calls_left,
        }
    }

    fn schedule(&self, kind: &str, interval: &str, start: Option<&String>, context: &Context<'_>) {
        let kind = if kind == "wall" {
            PunctuationType::WallClockTime
        } else {
            PunctuationType::StreamTime
        };
        let interval = Duration::from_millis(parse(interval));
        match start {
            Some(start) => context.schedule_from(parse(start), interval, kind),
            None => context.schedule(interval, kind),
        };
    }
}

fn parse<T: std::str::FromStr>(text: &str) -> T {
    text.parse()
        .unwrap_or_else(|_| panic!("{text} is no number"))
}

fn of(text: String) -> Option<Datum> {
    Some(Datum::Text(text))
}

impl<K: Cell, V: Cell> Processor<K, V> for ScriptedProcessor {
    type Key = Datum;
    type Value = Datum;

    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        match (self.name.as_str(), self.arguments.as_slice()) {
            ("tick", [kind, interval, rest @ ..]) => {
                self.schedule(kind, interval, rest.first(), context)
            }
            ("drain", [_, kind, interval]) => self.schedule(kind, interval, None, context),
            _ => {}
        }
        Ok(())
    }

    fn process(&mut self, record: Record<'_, K, V>, context: &Context<'_>) -> ProcessResult {
        let (key, value) = (record.key.map(Cell::datum), record.value.map(Cell::datum));
        let record = Record {
            key: key.as_ref(),
            value: value.as_ref(),
            timestamp: record.timestamp,
            headers: record.headers,
        };
        let argument = |index: usize| self.arguments[index].as_str();
        let changed = match self.name.as_str() {
            "same" | "tick" => return context.forward(record),
            "header" => {
                let mut headers = record.headers.clone();
                headers.add(argument(0), Some(argument(1).as_bytes()));
                return context.forward(record.with_headers(&headers));
            }
            "later" => {
                return context
                    .forward(record.with_timestamp(record.timestamp + parse::<i64>(argument(0))));
            }
            "route" => {
                let is_first = text(record.value).starts_with('a');
                return context.forward_to(argument(usize::from(!is_first)), record);
            }
            "boom" if text(record.value) == argument(0) => {
                return Err(Thrown::IllegalState(format!("boom {}", argument(0))).into());
            }
            "boom" => return context.forward(record),
            "info" => info(record, context),
            "count" | "ownCount" => count(record, context, argument(0))?,
            "putIfAbsent" => of(text(
                key_value(context, argument(0))?
                    .put_if_absent(key_of(&record)?, record.value)?
                    .as_ref(),
            )),
            "lookup" => lookup(record, context, argument(0))?,
            "range" => ranges(record, context, argument(0))?,
            "keep" | "drain" => {
                return key_value(context, argument(0))?.put(key_of(&record)?, record.value);
            }
            "keepTimed" | "keepHeaders" => {
                let headers = if self.name == "keepTimed" {
                    Headers::NONE
                } else {
                    record.headers
                };
                let store = key_value(context, argument(0))?;
                store.put_stamped(key_of(&record)?, record.value, record.timestamp, headers)?;
                return context.forward(record);
            }
            "keepVersion" => keep_version(record, context, argument(0))?,
            "keepWindow" => keep_window(record, context, argument(0))?,
            "keepSession" => keep_session(record, context, argument(0))?,
            name => panic!("processor {name}"),
        };
        context.forward(record.with_value(changed.as_ref()))
    }

    fn punctuate(&mut self, id: PunctuationId, now: i64, context: &Context<'_>) -> ProcessResult {
        if self.name == "drain" {
            return drain(context, &self.arguments[0], now);
        }
        // Metadata is always there, though nobody has read a record.
        assert_eq!(
            context.record_metadata().topic,
            None,
            "the topic below a punctuation"
        );
        let value = Datum::Text(format!("{now};true;stream={}", context.stream_time()));
        context.forward(Record::new(
            Some(&Datum::Text("tick".to_owned())),
            Some(&value),
            now,
        ))?;
        if let Some(left) = &mut self.calls_left {
            *left -= 1;
            if *left == 0 {
                context.cancel(id);
            }
        }
        Ok(())
    }
}

type Scripts<'r> = Record<'r, Datum, Datum>;

/// A record's key; a store's method throws if it is null.
fn key_of<'r>(record: &Scripts<'r>) -> ProcessResult<&'r Datum> {
    record
        .key
        .ok_or_else(|| Thrown::NullPointer("key cannot be null".to_owned()).into())
}

fn key_value<'c>(
    context: &Context<'c>,
    name: &str,
) -> Result<KeyValueStore<'c, Datum, Datum>, OperatorError> {
    context.key_value_store(name)
}

fn info(record: Scripts<'_>, context: &Context<'_>) -> Option<Datum> {
    let source = context.record_metadata();
    of(format!(
        "{};ts={};{},{},{};stream={};wall={};task={}",
        text(record.value),
        record.timestamp,
        source.topic.unwrap_or_default(),
        source.partition,
        source.offset,
        context.stream_time(),
        context.wall_clock_time(),
        context.task_id(),
    ))
}

fn count(record: Scripts<'_>, context: &Context<'_>, name: &str) -> ProcessResult<Option<Datum>> {
    let store = key_value(context, name)?;
    let key = key_of(&record)?;
    if record.value.is_none() {
        store.put(key, None)?;
        return Ok(None);
    }
    let number = next_number(&store, key)?;
    Ok(of(number.to_string()))
}

fn next_number(store: &KeyValueStore<'_, Datum, Datum>, key: &Datum) -> ProcessResult<i64> {
    let number = match store.get(key)? {
        Some(Datum::Long(number)) => number + 1,
        _ => 1,
    };
    store.put(key, Some(&Datum::Long(number)))?;
    Ok(number)
}

fn lookup(record: Scripts<'_>, context: &Context<'_>, name: &str) -> ProcessResult<Option<Datum>> {
    let key = key_of(&record)?;
    // Counts hold plain numbers, all other stores what the scripts put into them.
    let found = match key_value(context, name) {
        Ok(store) => store
            .get_stamped(key)?
            .map(|found| (found.value.to_string(), found.timestamp)),
        Err(_) => {
            let store = context.key_value_store::<Datum, i64>(name)?;
            let found: Option<Stamped<i64>> = store.get_stamped(key)?;
            found.map(|found| (found.value.to_string(), found.timestamp))
        }
    };
    let found = match found {
        Some((value, Some(timestamp))) => format!("{value},{timestamp}"),
        Some((value, None)) => value,
        None => "null".to_owned(),
    };
    Ok(of(text(record.value) + "/" + &found))
}

fn ranges(record: Scripts<'_>, context: &Context<'_>, name: &str) -> ProcessResult<Option<Datum>> {
    let store = key_value(context, name)?;
    store.put(key_of(&record)?, record.value)?;
    let key = |text: &str| Datum::Text(text.to_owned());
    let scans = [
        store.range(Some(&key("b")), Some(&key("d")))?,
        store.reverse_range(None, Some(&key("c")))?,
        store.prefix_scan(b"a"),
    ];
    let mut keys = String::new();
    for scan in scans {
        for entry in scan {
            keys += &format!("{},", entry?.0);
        }
        keys.push(';');
    }
    Ok(of(keys))
}

fn keep_version(
    record: Scripts<'_>,
    context: &Context<'_>,
    name: &str,
) -> ProcessResult<Option<Datum>> {
    let store = context.versioned_store::<Datum, Datum>(name)?;
    let key = key_of(&record)?;
    let valid_to = match store.put(key, record.value, record.timestamp)? {
        Ok(valid_to) => valid_to.unwrap_or(-1),
        Err(()) => i64::MIN,
    };
    let show = |found: Option<Version<Datum>>| {
        found.map_or_else(
            || "none".to_owned(),
            |found| format!("{},{}", found.value, found.valid_from),
        )
    };
    let (now, before) = (store.get(key)?, store.get_as_of(key, record.timestamp - 5)?);
    Ok(of(format!(
        "to={valid_to};now={};5ago={}",
        show(now),
        show(before)
    )))
}

fn keep_window(
    record: Scripts<'_>,
    context: &Context<'_>,
    name: &str,
) -> ProcessResult<Option<Datum>> {
    let store = context.window_store::<Datum, Datum>(name)?;
    let (key, time) = (key_of(&record)?, record.timestamp);
    store.put(key, record.value, time)?;
    let found = store.fetch(key, time - 10, time + 10)?;
    Ok(of(found
        .iter()
        .map(|(start, found)| format!("{start}={},", found.value))
        .collect()))
}

fn keep_session(
    record: Scripts<'_>,
    context: &Context<'_>,
    name: &str,
) -> ProcessResult<Option<Datum>> {
    let store = context.session_store::<Datum, Datum>(name)?;
    let (key, time) = (key_of(&record)?, record.timestamp);
    store.put(
        key,
        Window {
            start: (time - 5).max(0),
            end: time,
        },
        record.value,
    )?;
    let found = store.find(key, time - 10, time + 10)?;
    let show = |(found, value): &(klamm_streams::Windowed<Datum>, Datum)| {
        format!(
            "{}@{}/{}={value},",
            found.key, found.window.start, found.window.end
        )
    };
    Ok(of(found.iter().map(show).collect()))
}

fn drain(context: &Context<'_>, name: &str, now: i64) -> ProcessResult {
    let store = key_value(context, name)?;
    let entries = store.all()?.collect::<ProcessResult<Vec<_>>>()?;
    for (key, value) in entries {
        context.forward(Record::new(Some(&key), Some(&value), now))?;
        store.put(&key, None)?;
    }
    Ok(())
}

/// A processor that keeps keys.
pub(crate) struct KeyKeepingProcessor(String);

impl<K: Cell, V: Cell> FixedKeyProcessor<K, V> for KeyKeepingProcessor {
    type Value = Datum;

    fn process(
        &mut self,
        record: Record<'_, K, V>,
        context: &FixedKeyContext<'_, K, Datum>,
    ) -> ProcessResult {
        let mut value = text(record.value.map(Cell::datum).as_ref());
        match self.0.split_once(':') {
            Some(("fixedCount", name)) => {
                let store = context.processor().key_value_store::<Datum, Datum>(name)?;
                let key = record.key.map(Cell::datum).expect("a key");
                value += &next_number(&store, &key)?.to_string();
            }
            None if self.0 == "bang" => value.push('!'),
            Some(("boom", unwanted)) if value == unwanted => {
                return Err(Thrown::IllegalState(format!("boom {unwanted}")).into());
            }
            Some(("boom", _)) => {}
            _ => panic!("processor {}", self.0),
        }
        context.forward(Some(&Datum::Text(value)))
    }
}
