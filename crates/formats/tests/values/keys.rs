//! Which changes of a schema leave equal keys equal.

use serde_json::{Value, json};

use super::{field, record, schema};

fn difference(earlier: Value, own: Value) -> Option<String> {
    schema(&own).difference_from(&schema(&earlier))
}

#[test]
fn docs_defaults_properties_and_aliased_names_make_no_difference() {
    let earlier = record(
        "Key",
        json!([field("id", "long"), field("next", json!(["null", "Key"]))]),
    );
    let own = json!({"type": "record", "name": "a.Id", "aliases": [".Key"], "doc": "", "owner": "x", "fields": [
        {"name": "number", "aliases": ["id"], "type": {"type": "long", "note": 1}, "default": 0},
        field("next", json!(["null", "a.Id"]))]});
    assert_eq!(difference(earlier, own), None);
}

#[test]
fn other_bytes_or_another_meaning_are_named() {
    let key = |names: &[&str]| {
        record(
            "Key",
            names.iter().map(|name| field(name, "long")).collect(),
        )
    };
    let time = |unit| json!({"type": "long", "logicalType": unit});
    let symbols = |symbols| json!({"type": "enum", "name": "E", "symbols": symbols});
    let swapped = json!([
        {"name": "b", "aliases": ["a"], "type": "long"}, {"name": "a", "aliases": ["b"], "type": "long"}]);

    for (earlier, own, words) in [
        (
            key(&["a"]),
            key(&["a", "b"]),
            "was Key (a), and is now Key (a, b)",
        ),
        (key(&["a"]), key(&["b"]), "is now Key (b)"),
        (
            key(&["a", "b"]),
            record("Key", swapped),
            "is now Key (b, a)",
        ),
        (
            key(&["a"]),
            record("Id", json!([field("a", "long")])),
            "is now Id (a)",
        ),
        (
            key(&["a"]),
            record("Key", json!([field("a", "double")])),
            "the field Key.a was long",
        ),
        (
            json!(["int", "long"]),
            json!(["long", "int"]),
            "is now union (long, int)",
        ),
        (symbols(["A", "B"]), symbols(["B", "A"]), "is now E (B, A)"),
        (
            time("timestamp-millis"),
            time("timestamp-micros"),
            "timestamp-micros",
        ),
    ] {
        let found = difference(earlier, own).unwrap_or_default();
        assert!(found.contains(words), "{found} lacks {words}");
    }
}
