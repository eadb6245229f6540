//! Damaged records and costly schemas are refused as bad records.

use klamm_random::Random;
use serde_json::json;

use super::recorded::{bytes, cases, converter, text};
use super::{Node, assert_has};

#[tokio::test]
async fn damaged_records_are_data_errors() {
    let mut random = Random::new(1);
    let names = ["foreign", "nested", "logical", "no schema"];
    for case in cases()
        .iter()
        .filter(|case| names.contains(&text(case, "name")))
    {
        let node = Node::start().await;
        node.register(text(case, "format"), text(case, "schema"))
            .await;
        let (converter, whole) = (converter(&node, case), bytes(case));
        for _ in 0..200 {
            let mut damaged = whole.clone();
            for _ in 0..random.within(1..4) {
                damaged[5 + random.index(whole.len() - 5)] = random.next_u64() as u8;
            }
            damaged.truncate(if random.percent(20) {
                random.index(whole.len())
            } else {
                whole.len()
            });
            assert!(
                converter
                    .read(&damaged)
                    .await
                    .err()
                    .is_none_or(|error| error.is_data()),
                "{damaged:02x?}"
            );
        }
    }
}

#[tokio::test]
async fn small_inputs_cannot_stand_for_huge_values() {
    let node = Node::start().await;
    let record = |name: String, fields| json!({"type": "record", "name": name, "fields": fields});
    let doubled = (1..30).fold(record("R0".to_owned(), json!([])), |inner, level| {
        let again = format!("R{}", level - 1);
        record(
            format!("R{level}"),
            json!([{"name": "a", "type": inner}, {"name": "b", "type": again}]),
        )
    });
    let prefix = node.register("AVRO", &doubled.to_string()).await;
    assert_has(
        node.converter("AVRO", &[]).show(&prefix, b"").await,
        "too large",
    );

    let node = Node::start().await;
    let symbol = json!({"type": "enum", "name": "E", "symbols": ["A".repeat(500_000)]});
    let prefix = node
        .register(
            "AVRO",
            &json!({"type": "array", "items": symbol}).to_string(),
        )
        .await;
    let thousand = [&[0xd0, 0x0f][..], &[0; 1001]].concat();
    assert_has(
        node.converter("AVRO", &[]).show(&prefix, &thousand).await,
        "too large",
    );
}

#[tokio::test]
async fn recursive_types_are_read_without_a_schema() {
    let cases: [(&str, &str, &[u8]); 3] = [
        (
            "AVRO",
            r#"{"type": "record", "name": "L", "fields": [{"name": "n", "type": "int"}, {"name": "next", "type": ["null", "L"]}]}"#,
            &[2, 2, 4, 0],
        ),
        (
            "PROTOBUF",
            "syntax = 'proto3'; message L { int32 n = 1; L next = 2; }",
            &[0, 8, 1, 18, 2, 8, 2],
        ),
        (
            "JSON",
            r##"{"properties": {"n": {"type": "integer"}, "next": {"oneOf": [{"type": "null"}, {"$ref": "#"}]}}}"##,
            br#"{"n":1,"next":{"n":2,"next":null}}"#,
        ),
    ];
    for (format, schema, body) in cases {
        let node = Node::start().await;
        let (prefix, converter) = (
            node.register(format, schema).await,
            node.converter(format, &[]),
        );
        assert_eq!(
            converter.show(&prefix, body).await,
            r#"{"n":1,"next":{"n":2,"next":null}}"#
        );
        assert_eq!(
            converter
                .read(&[&prefix, body].concat())
                .await
                .unwrap()
                .schema,
            None
        );
        if format == "AVRO" {
            assert_has(
                converter.show(&prefix, &[2; 100_000]).await,
                "nested more than",
            );
        }
    }
}
