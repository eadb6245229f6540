//! A value that a converter reads and writes again keeps the branches of its unions.

use klamm_registry::{Deserializer, Payload, Serializer};
use serde_json::{Value, json};

use super::Node;
use super::exact::LATEST;

/// Copies values from topic `t` to itself, and returns each copy as JSON, or its error.
async fn copies(
    format: &str,
    schema: &str,
    settings: &[(&str, &str)],
    values: &[Value],
) -> Vec<Value> {
    let node = Node::start().await;
    node.register(format, schema).await;
    node.client
        .set_compatibility("t-value", "NONE")
        .await
        .unwrap();
    let version = node.client.latest("t-value").await.unwrap();
    let serializer = Serializer::new(&node.client, &version).await.unwrap();
    let mut deserializer = Deserializer::new(node.client.clone());
    let converter = node.converter(format, settings);

    let mut copies = Vec::new();
    for value in values {
        let bytes = serializer.serialize(value).unwrap();
        let copy = async { converter.write(&converter.read(&bytes).await?).await };
        copies.push(match copy.await {
            Ok(copy) => deserializer.to_json(Payload::new(&copy)).await.unwrap(),
            Err(error) => error.to_string().into(),
        });
    }
    copies
}

fn in_field(values: Value) -> Vec<Value> {
    let values = values.as_array().into_iter().flatten();
    values.map(|value| json!({"a": value})).collect()
}

#[tokio::test]
async fn avro_keeps_the_branches_of_unions() {
    let money = |name| json!({"type": "record", "name": name, "fields": [{"name": "cents", "type": "long"}]});
    let state = |name| json!({"type": "enum", "name": name, "symbols": ["A"]});
    let code = |name| json!({"type": "fixed", "name": name, "size": 1});
    let enhanced = [("enhanced.avro.schema.support", "true")];

    for (of, values, settings) in [
        (
            json!([money("In"), money("Out")]),
            json!([{"In": {"cents": 5}}, {"Out": {"cents": 5}}]),
            &[][..],
        ),
        (
            json!(["int", "long", "float", "double"]),
            json!([5, {"long": 5}, 0.5, {"double": 0.5}, "NaN"]),
            &[],
        ),
        (
            json!(["bytes", code("E"), code("F")]),
            json!(["A", {"E": "A"}, {"F": "A"}]),
            &[],
        ),
        (
            json!(["null", money("a.In"), money("b.In")]),
            json!([{"b.In": {"cents": 5}}, null]),
            &enhanced,
        ),
        (
            json!(["string", state("E"), state("F")]),
            json!(["A", {"E": "A"}, {"F": "A"}]),
            &enhanced,
        ),
    ] {
        let schema = json!({"type": "record", "name": "R", "fields": [{"name": "a", "type": of}]});
        let values = in_field(values);
        for settings in [settings.to_vec(), [settings, &LATEST].concat()] {
            assert_eq!(
                copies("AVRO", &schema.to_string(), &settings, &values).await,
                values
            );
        }
    }
}

#[tokio::test]
async fn protobuf_keeps_the_member_of_a_oneof() {
    let schema =
        "syntax = 'proto3'; message R { oneof e { M a = 1; M b = 2; int64 c = 3; double d = 4; } }
        message M { int64 n = 1; }";
    let values = [
        json!({"a": {"n": 1}}),
        json!({"b": {"n": 0}}),
        json!({"c": 0}),
        json!({"d": "NaN"}),
        json!({}),
    ];
    for settings in [&[][..], &LATEST] {
        assert_eq!(copies("PROTOBUF", schema, settings, &values).await, values);
    }
}

#[tokio::test]
async fn json_schema_takes_the_alternative_whose_constant_fits() {
    // The default shows which alternative was taken.
    let event = |kind, fee| json!({"type": "object", "properties": {"kind": {"const": kind}, "fee": {"type": "integer", "default": fee}}});
    let events =
        json!({"oneOf": [event("in", 1), {"$ref": "#/definitions/out"}, {"type": "null"}]});
    let schema = json!({"type": "object", "properties": {"a": events}, "definitions": {"out": event("out", 2)}});

    let values = in_field(json!([{"kind": "in"}, {"kind": "out"}]));
    assert_eq!(
        copies("JSON", &schema.to_string(), &LATEST, &values).await,
        in_field(json!([{"kind": "in", "fee": 1}, {"kind": "out", "fee": 2}]))
    );
}
