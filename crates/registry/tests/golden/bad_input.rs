//! Damaged, huge and circular schemas are answered, and an address in a schema is never dialled.

use klamm_random::Random;
use serde_json::{Value, json};

use crate::golden::node::Node;
use crate::golden::text;
use crate::golden::values::{AVRO, JSON, PROTOBUF};

/// Damages bytes, from a seed.
pub(crate) struct Damage(pub(crate) Random);

impl Damage {
    /// Replaces a few bytes by a few from elsewhere.
    pub(crate) fn of(&mut self, bytes: &[u8]) -> Vec<u8> {
        let [cut, copied] = [(); 2].map(|()| {
            let start = self.0.index(bytes.len());
            start..bytes.len().min(start + self.0.index(8))
        });
        [&bytes[..cut.start], &bytes[copied], &bytes[cut.end..]].concat()
    }
}

fn register(node: &mut Node, schema_type: &str, schema: &str) -> Value {
    node.call(
        "POST",
        "/subjects/s/versions",
        &json!({"schemaType": schema_type, "schema": schema}),
    )
}

#[test]
fn a_damaged_schema_is_refused_or_kept_as_a_stable_text() {
    for (schema_type, whole) in [("AVRO", AVRO), ("JSON", JSON), ("PROTOBUF", PROTOBUF)] {
        let (mut damage, mut kept) = (Damage(Random::new(7)), 0);
        for _ in 0..300 {
            let (mut node, damaged) = (
                Node::empty(),
                String::from_utf8(damage.of(whole.as_bytes())).unwrap(),
            );
            let answer = register(&mut node, schema_type, &damaged);
            if answer["error_code"] != 42201 {
                assert_eq!(
                    register(&mut Node::empty(), schema_type, text(&answer["schema"])),
                    answer,
                    "{damaged}"
                );
                assert_ne!(
                    register(&mut node, schema_type, whole)["error_code"],
                    42201,
                    "{damaged}"
                );
                kept += 1;
            }
        }
        assert!((10..290).contains(&kept), "{schema_type}: {kept}");
    }
}

#[test]
fn deep_nesting_is_refused() {
    let link = |i| json!({"type": "record", "name": format!("R{i}"), "fields": [{"name": "a", "type": format!("R{}", (i + 1) % 2000)}]});
    for (schema_type, schema) in [
        ("AVRO", "[".repeat(50_000)),
        ("AVRO", Value::from_iter((0..2000).map(link)).to_string()),
        ("JSON", r#"{"not":"#.repeat(50_000)),
        ("PROTOBUF", "message A {".repeat(50_000)),
        ("PROTOBUF", format!("option a = {}", "{a: [".repeat(50_000))),
    ] {
        assert_eq!(
            register(&mut Node::empty(), schema_type, &schema)["error_code"],
            42201,
            "{schema:.40}"
        );
    }
}

#[test]
fn definitions_are_compared_once_and_to_a_bounded_depth() {
    // Each level uses the next twice, so there are 2^levels paths to the last.
    let ladder = |levels: usize, last: &str| {
        let to = |level: usize| json!({"$ref": format!("#/levels/{level}")});
        let levels = (1..=levels).map(|next| json!({"properties": {"a": to(next), "b": to(next)}}));
        json!({"$ref": "#/levels/0", "levels": Value::from_iter(levels.chain([json!({"type": last})]))})
            .to_string()
    };
    for (levels, last, expected) in [
        (60, "number", "\"version\":2"),
        (60, "string", "TYPE_CHANGED"),
        (1000, "number", "too complex"),
    ] {
        let mut node = Node::empty();
        register(&mut node, "JSON", &ladder(levels, "integer"));
        assert!(
            register(&mut node, "JSON", &ladder(levels, last))
                .to_string()
                .contains(expected),
            "{levels} {last}"
        );
    }
}

#[test]
fn a_ref_is_a_name_and_never_fetched() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let address = format!("http://{}/order.json", listener.local_addr().unwrap());
    let (mut node, schema) = (Node::empty(), json!({"$ref": address}).to_string());
    assert!(text(&register(&mut node, "JSON", &schema)["message"]).contains("never fetched"));
    register(&mut node, "JSON", JSON);
    let body = json!({"schemaType": "JSON", "schema": schema, "references": [{"name": address, "subject": "s", "version": 1}]});
    assert_eq!(node.call("POST", "/subjects/user/versions", &body)["id"], 2);
    assert_eq!(
        listener.accept().unwrap_err().kind(),
        std::io::ErrorKind::WouldBlock
    );
}
