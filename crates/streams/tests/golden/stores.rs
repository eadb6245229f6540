//! Stores that scripts add, and the lines that show a store's content.

use klamm_streams::{List, Serde, StoreBuilder, StoreEntry, Window};

use crate::golden::case::hex;
use crate::golden::datum::{Cell, Datum};
use crate::golden::script::Call;

/// A store of one of the cases' kinds, without further settings.
pub(crate) fn store(name: &str, kind: &str, key: &str, value: &str) -> StoreBuilder {
    let builder = match kind {
        "keyvalue" => StoreBuilder::key_value::<Datum, Datum>(name),
        "timestamped" => StoreBuilder::timestamped::<Datum, Datum>(name),
        "headers" => StoreBuilder::with_headers::<Datum, Datum>(name),
        "lru" => StoreBuilder::least_recently_used::<Datum, Datum>(name, 2),
        kind => panic!("store of kind {kind}"),
    };
    builder.serdes(Datum::serde_named(key), Datum::serde_named(value))
}

/// The store of an `addStateStore` line.
pub(crate) fn added(call: &Call) -> StoreBuilder {
    let [name, kind, key, value] = call.arguments.as_slice() else {
        panic!("a store needs name, kind and serdes")
    };
    let retention = call.duration("retention").unwrap_or_default();
    let mut builder = match kind.as_str() {
        "versioned" => StoreBuilder::versioned::<Datum, Datum>(name, retention),
        "window" => StoreBuilder::window::<Datum, Datum>(
            name,
            call.duration("size").unwrap_or_default(),
            retention,
        ),
        "session" => StoreBuilder::session::<Datum, Datum>(name, retention),
        kind => store(name, kind, key, value),
    };
    builder = builder.serdes(Datum::serde_named(key), Datum::serde_named(value));
    if call.is_on("duplicates") {
        builder = builder.retain_duplicates();
    }
    if call.is_on("memory") {
        builder = builder.in_memory();
    }
    if call.is_on("cache") {
        builder.cached()
    } else {
        builder
    }
}

/// An entry as the cases show it. Lists of records without a partner make several lines.
pub(crate) fn show(kind: &str, name: &str, entry: &StoreEntry, in_memory: bool) -> Vec<String> {
    let (key, value) = (hex(&entry.key), hex(&entry.value));
    let time = |time: Option<i64>| time.map_or_else(|| "-".to_owned(), |time| time.to_string());
    let stamp = entry
        .timestamp
        .map_or_else(String::new, |time| format!(" {time}"));
    let window = entry.window.unwrap_or(Window { start: 0, end: 0 });
    vec![match kind {
        "versioned" => format!(
            "{key} {value} {} {}",
            time(entry.timestamp),
            time(entry.valid_to)
        ),
        "window" if is_of_join(name) => {
            let shown = if in_memory { window.start } else { -1 };
            format!("{key} {} {value} {shown}", window.start)
        }
        "window" => format!("{key} {} {value}{stamp}", window.start),
        "session" => format!("{key} {} {} {value}", window.start, window.end),
        _ if name.contains("OUTERSHARED") || name.contains("-shared-join-store") => {
            return outer_join(entry);
        }
        _ if name.contains("SUBSCRIPTION-STATE-STORE") || name.ends_with("-subscription-store") => {
            subscription(entry)
        }
        _ => format!("{key} {value}{stamp}"),
    }]
}

fn is_of_join(name: &str) -> bool {
    let generated = ["JOINTHIS", "JOINOTHER", "OUTERTHIS", "OUTEROTHER"];
    let chosen = [
        "-this-join-store",
        "-other-join-store",
        "-outer-this-join-store",
        "-outer-other-join-store",
    ];
    generated.iter().any(|part| name.contains(part))
        || chosen.iter().any(|part| name.ends_with(part))
}

/// Records without a partner: side, time, key, value.
fn outer_join(entry: &StoreEntry) -> Vec<String> {
    let (time, rest) = entry.key.split_first_chunk().expect("a time");
    let (side, key) = rest.split_first().expect("a side");
    let side = if *side == 1 { "left" } else { "right" };
    let values: Vec<Vec<u8>> = List::<Vec<u8>>::of()
        .deserialize(&entry.value)
        .expect("a list");
    let show = |value: &Vec<u8>| {
        format!(
            "{side} {} {} {}",
            i64::from_be_bytes(*time),
            hex(key),
            hex(&value[1..])
        )
    };
    values.iter().map(show).collect()
}

const INSTRUCTIONS: [&str; 4] = [
    "DELETE_KEY_NO_PROPAGATE",
    "DELETE_KEY_AND_PROPAGATE",
    "PROPAGATE_NULL_IF_NO_FK_VAL_AVAILABLE",
    "PROPAGATE_ONLY_IF_FK_VAL_AVAILABLE",
];

/// A subscription: store key, primary key, instruction, hash, time.
fn subscription(entry: &StoreEntry) -> String {
    let (instruction, hash) = (
        INSTRUCTIONS[usize::from(entry.value[1])],
        &entry.value[2..18],
    );
    let primary_key = &entry.value[18..entry.value.len() - 4];
    let (key, hash) = (hex(&entry.key), hex(hash));
    let hash = hash.trim_start_matches("0x");
    format!(
        "{key} {} {instruction} {hash} {}",
        hex(primary_key),
        entry.timestamp.unwrap_or(-1)
    )
}
