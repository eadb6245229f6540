//! Runs a script, and says what happened in the lines of the cases.

use std::cell::RefCell;
use std::fmt::Write;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use klamm_streams::{
    BoxError, DeadLetter, Decision, ErrorContext, ErrorHandler, Header, OperatorError,
    ProducedRecord, SerdeError, StreamsBuilder, StreamsConfig, TaskError, TestRecord, Topology,
    TopologyError, TopologyTestDriver,
};

use crate::golden::case::{Case, hex};
use crate::golden::datum::Datum;
use crate::golden::functions::Thrown;
use crate::golden::processors::ScriptedProcessor;
use crate::golden::script::{Call, Scope};
use crate::golden::stores;
use crate::golden::streams::{consumed, produced, sink_topic, topics};

type Lines = Vec<(String, String)>;

/// The wall clock at the start of each case.
const START_MS: i64 = 1_000_000;

pub(crate) fn run(case: &Case) -> Lines {
    let mut lines = Lines::new();
    let (config, wrapped) = config(case);
    let scope = Scope {
        builder: StreamsBuilder::new(),
        topology: RefCell::new(Topology::new()),
        printed: RefCell::default(),
        objects: RefCell::default(),
    };
    let topology = match build(case, &scope, &config) {
        Ok(topology) => topology,
        Err(error) => {
            lines.push(("!".to_owned(), of_topology(&error).to_owned()));
            return lines;
        }
    };
    let text = topology.describe().to_string();
    lines.extend(text.lines().map(|line| (":".to_owned(), line.to_owned())));
    let wrapped = wrapped.lock().expect("names").join(" ");
    if !wrapped.is_empty() {
        lines.push(("wrapped".to_owned(), wrapped));
    }
    internal_topics(&topology, &config, &mut lines);
    let mut driver =
        TopologyTestDriver::starting_at(&topology, config.clone(), START_MS).expect("a driver");
    let mut produced = Vec::new();
    let failed = case
        .lines
        .iter()
        .any(|(tag, rest)| !step(&mut driver, tag, rest, &mut lines, &mut produced));
    if !failed {
        stores(case, &driver, &mut lines);
        check_restored(&topology, &config, &driver, &produced);
    }
    if driver.dropped_records() > 0 {
        lines.push(("dropped".to_owned(), driver.dropped_records().to_string()));
    }
    for printed in &*scope.printed.borrow() {
        let printed = printed.lock().expect("lines").clone();
        lines.extend(printed.into_iter().map(|line| ("printed".to_owned(), line)));
    }
    lines
}

fn config(case: &Case) -> (StreamsConfig, Arc<Mutex<Vec<String>>>) {
    let mut config = StreamsConfig::new("app", "");
    config
        .set("statestore.cache.max.bytes", "0")
        .expect("a setting");
    let wrapped: Arc<Mutex<Vec<String>>> = Arc::default();
    for setting in case.with_tag("set") {
        let (name, value) = setting.split_once('=').expect("a setting");
        match value {
            "SoftHandler" => config.set_processing_handler(SoftHandler),
            "Namer" => {
                let wrapped = wrapped.clone();
                config.set_processor_wrapper(move |name| {
                    wrapped.lock().expect("names").push(name.to_owned())
                });
            }
            value => config.set(name, value).expect("a setting"),
        }
    }
    (config, wrapped)
}

fn build(case: &Case, scope: &Scope, config: &StreamsConfig) -> Result<Topology, TopologyError> {
    let is_topology = case
        .with_tag("|")
        .next()
        .is_some_and(|line| line.starts_with("addSource"));
    for line in case.with_tag("|") {
        let call = Call::parse(line);
        if is_topology {
            add_to_topology(&mut scope.topology.borrow_mut(), &call)?;
            continue;
        }
        let result = match &call.target {
            Some(target) => scope.object(target).call(&call, scope),
            None => on_builder(&call, scope),
        };
        if let (Some(name), Some(result)) = (&call.result, result) {
            scope.objects.borrow_mut().insert(name.clone(), result);
        }
    }
    if is_topology {
        Ok(scope.topology.take())
    } else {
        scope.builder.build_with(config)
    }
}

fn on_builder(call: &Call, scope: &Scope) -> Option<Rc<dyn crate::golden::script::Object>> {
    let builder = &scope.builder;
    Some(match call.operator.as_str() {
        "stream" => Rc::new(builder.stream_with(topics(call.argument(0)), consumed(call, 1))),
        "table" => {
            Rc::new(builder.table_with(call.argument(0), consumed(call, 1), call.materialized()))
        }
        "globalTable" => Rc::new(builder.global_table_with(
            call.argument(0),
            consumed(call, 1),
            call.materialized(),
        )),
        "addStateStore" => {
            builder.add_state_store(stores::added(call));
            return None;
        }
        "addGlobalStore" => {
            let kind = call.option("kind").unwrap_or("keyvalue");
            let name = call.option("store").expect("a store");
            let store = stores::store(name, kind, call.argument(1), call.argument(2));
            let processor = call.argument(3).to_owned();
            let new = move || ScriptedProcessor::new(&processor);
            builder.add_global_store(store, call.argument(0), consumed(call, 1), new);
            return None;
        }
        operator => panic!("builder operator {operator}"),
    })
}

fn add_to_topology(topology: &mut Topology, call: &Call) -> Result<(), TopologyError> {
    let name = call.argument(0);
    let rest = |from: usize| {
        call.arguments
            .iter()
            .skip(from)
            .map(String::as_str)
            .collect::<Vec<_>>()
    };
    match call.operator.as_str() {
        "addSource" => topology.add_source_with(name, topics(call.argument(1)), consumed(call, 2)),
        "addProcessor" => {
            let processor = call.argument(1).to_owned();
            topology.add_processor::<Datum, Datum, _>(
                name,
                move || ScriptedProcessor::new(&processor),
                &rest(2),
            )
        }
        "addSink" => {
            let mut serdes = call.clone();
            serdes
                .options
                .insert("ks".to_owned(), call.argument(2).to_owned());
            serdes
                .options
                .insert("vs".to_owned(), call.argument(3).to_owned());
            let produced = produced::<Datum, Datum>(&serdes).expect("serdes");
            topology.add_sink_with(name, sink_topic(call.argument(1)), produced, &rest(4))
        }
        "addStateStore" => {
            let processors: Vec<_> = call
                .option("to")
                .map_or_else(Vec::new, |processors| processors.split('+').collect());
            topology.add_state_store(stores::added(call), &processors)
        }
        "addReadOnlyStateStore" => {
            let kind = call.option("kind").unwrap_or("keyvalue");
            let store_name = call.option("store").expect("a store");
            let store = stores::store(store_name, kind, call.argument(2), call.argument(3));
            let processor = call.argument(5).to_owned();
            topology.add_read_only_state_store::<Datum, Datum, _>(
                store,
                (name, call.argument(1)),
                call.argument(4),
                move || ScriptedProcessor::new(&processor),
                consumed(call, 2),
            )
        }
        "connectProcessorAndStateStores" => {
            topology.connect_processor_and_state_stores(name, &rest(1))
        }
        operator => panic!("topology operator {operator}"),
    }
    .map(|_| ())
}

fn internal_topics(topology: &Topology, config: &StreamsConfig, lines: &mut Lines) {
    for topic in topology.internal_topics(config) {
        let mut line = topic.name.clone();
        if let Some(partitions) = topic.partitions {
            write!(line, " partitions={partitions}").expect("a string");
        }
        let settings = topic
            .settings
            .iter()
            .filter(|(name, _)| *name != "message.timestamp.type");
        for (name, value) in settings {
            write!(line, " {name}={value}").expect("a string");
        }
        lines.push(("topic".to_owned(), line));
    }
}

/// Does what a line says. Returns false if it failed: the case ends there.
fn step(
    driver: &mut TopologyTestDriver,
    tag: &str,
    rest: &str,
    lines: &mut Lines,
    produced: &mut Vec<ProducedRecord>,
) -> bool {
    let result = match tag {
        "<" => {
            let (topic, record) = record(rest);
            driver.pipe(topic, record)
        }
        "+" => driver.advance_wall_clock(rest.parse().expect("milliseconds")),
        _ => return true,
    };
    lines.push((tag.to_owned(), rest.to_owned()));
    let sent = driver.take_produced();
    lines.extend(sent.iter().map(show));
    produced.extend(sent);
    if let Err(error) = &result {
        lines.push(("!".to_owned(), of_task(error)));
    }
    result.is_ok()
}

fn bytes(word: &str) -> Option<Vec<u8>> {
    match word.strip_prefix("0x") {
        Some(digits) => {
            let byte = |i: usize| u8::from_str_radix(&digits[2 * i..2 * i + 2], 16).expect("hex");
            Some((0..digits.len() / 2).map(byte).collect())
        }
        None => (word != "-").then(|| word.as_bytes().to_vec()),
    }
}

fn record(text: &str) -> (&str, TestRecord<Vec<u8>, Vec<u8>>) {
    let fields: Vec<_> = text.split(' ').collect();
    let [topic, key, value, timestamp, headers @ ..] = fields.as_slice() else {
        panic!("a record needs topic, key, value and time: {text}")
    };
    let header = |text: &&str| {
        let (name, value) = text.split_once('=').expect("a header");
        Header {
            name: name.to_owned(),
            value: bytes(value),
        }
    };
    let record = TestRecord {
        key: bytes(key),
        value: bytes(value),
        timestamp: timestamp.parse().expect("a time"),
        headers: headers.iter().map(header).collect(),
    };
    (topic, record)
}

fn show(record: &ProducedRecord) -> (String, String) {
    let word = |bytes: Option<&[u8]>| bytes.map_or_else(|| "-".to_owned(), hex);
    let is_internal = record.topic.starts_with("app-");
    let is_changelog = record.topic.ends_with("-changelog");
    let partition = match record.partition {
        Some(partition) if !is_changelog => format!("#{partition}"),
        _ => String::new(),
    };
    let timestamp = record
        .timestamp
        .map_or_else(|| "-".to_owned(), |time| time.to_string());
    let (key, value) = (word(record.key.as_deref()), word(record.value.as_deref()));
    let mut line = format!("{}{partition} {key} {value} {timestamp}", record.topic);
    // Responses of foreign-key joins have one header more than Kafka's. It must not reach other topics.
    let is_response = record
        .topic
        .to_lowercase()
        .contains("-subscription-response");
    for header in record
        .headers
        .iter()
        .filter(|header| !(is_response && header.name == "klamm.foreign.key"))
    {
        let value = match header.value.as_deref() {
            // The same error has another name here.
            Some(value) if value.ends_with(b"::Thrown") => {
                word(Some(b"java.lang.IllegalStateException"))
            }
            value => word(value),
        };
        write!(line, " {}={value}", header.name).expect("a string");
    }
    (if is_internal { "*" } else { ">" }.to_owned(), line)
}

/// Stores that are read back from their changelogs have what the first ones had.
fn check_restored(
    topology: &Topology,
    config: &StreamsConfig,
    driver: &TopologyTestDriver,
    produced: &[ProducedRecord],
) {
    let mut restored = TopologyTestDriver::new(topology, config.clone()).expect("a driver");
    restored.restore(produced).expect("readable changelogs");
    let changelogs: Vec<_> = produced
        .iter()
        .map(|record| record.topic.as_str())
        .collect();
    for name in driver.store_names() {
        if changelogs.contains(&format!("app-{name}-changelog").as_str()) {
            let entries =
                |driver: &TopologyTestDriver| driver.store_entries(name).expect("entries");
            assert_eq!(
                entries(&restored),
                entries(driver),
                "store {name} after a restart"
            );
        }
    }
}

fn stores(case: &Case, driver: &TopologyTestDriver, lines: &mut Lines) {
    let kinds: Vec<_> = case
        .with_tag("store")
        .filter_map(|line| line.split_once(' '))
        .collect();
    let in_memory = case.with_tag("|").any(|line| line.contains("memory=on"));
    for name in driver.store_names() {
        let kind = kinds
            .iter()
            .find(|(known, _)| *known == name)
            .map_or("unknown", |(_, kind)| kind);
        lines.push(("store".to_owned(), format!("{name} {kind}")));
        let entries = driver.store_entries(name).expect("entries");
        let shown = entries
            .iter()
            .flat_map(|entry| stores::show(kind, name, entry, in_memory));
        lines.extend(shown.map(|line| ("=".to_owned(), line)));
    }
}

/// The Java exception of a topology that cannot be.
fn of_topology(error: &TopologyError) -> &'static str {
    match error {
        TopologyError::InvalidArgument(_) => "IllegalArgumentException",
        _ => "TopologyException",
    }
}

/// The Java exceptions of a task that failed.
fn of_task(error: &TaskError) -> String {
    let cause = &error.cause;
    let cause = match (
        cause.downcast_ref(),
        cause.downcast_ref(),
        cause.downcast_ref(),
    ) {
        (Some(SerdeError::Unreadable(_)), ..) => "SerializationException",
        (Some(SerdeError::Unwritable(_)), ..) => "ClassCastException",
        (_, Some(OperatorError::InvalidTimestamp(_)), _) => return "StreamsException".to_owned(),
        (_, Some(OperatorError::UnbufferedNullKey(_)), _) => "NullPointerException",
        (_, Some(_), _) => "StreamsException",
        (.., Some(Thrown::IllegalState(_))) => "IllegalStateException",
        (.., Some(Thrown::NullPointer(_))) => "NullPointerException",
        _ => return error.to_string(),
    };
    format!("StreamsException < {cause}")
}

/// Resumes on "boom soft", with a dead letter of its own, and fails on all else.
struct SoftHandler;

impl ErrorHandler for SoftHandler {
    fn handle(&self, context: &ErrorContext<'_>, error: &BoxError) -> (Decision, Vec<DeadLetter>) {
        if error.to_string() != "boom soft" {
            return (Decision::Fail, Vec::new());
        }
        let key = context.key.and_then(|key| key.downcast_ref::<Datum>());
        let (topic, partition) = (context.topic.unwrap_or_default(), context.partition);
        let letter = DeadLetter {
            topic: "own-dlq".to_owned(),
            key: Some(crate::golden::datum::text(key).into_bytes()),
            value: Some(
                format!("{};{topic},{partition},{}", context.node, context.offset).into_bytes(),
            ),
            timestamp: context.timestamp,
            headers: klamm_streams::Headers::default(),
        };
        (Decision::Resume, vec![letter])
    }
}
