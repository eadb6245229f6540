//! Typed values through the serdes: every kind of field, evolution, and values that do not fit.

use klamm_random::Random;
use klamm_registry::{Deserializer, Payload, Reference, Schema, SchemaType, Serializer};
use prost_reflect::prost_types::Duration;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::golden::bad_input::Damage;
use crate::golden::node::Node;

pub(crate) const AVRO: &str = r#"{"type": "record", "name": "Order", "namespace": "shop", /* a comment */ "fields": [
    {"name": "id", "type": "int"}, {"name": "price", "type": "float", "default": 1e10},
    {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}, "default": "NEW"},
    {"name": "code", "type": {"type": "fixed", "name": "Code", "size": 2}, "default": "ab"},
    {"name": "notes", "type": {"type": "map", "values": {"type": "array", "items": "null"}}, "default": {}},
    {"name": "next", "type": ["null", "string", "Order"], "default": null}]}"#;

pub(crate) const PROTOBUF: &str = r#"syntax = "proto3"; package shop;
    import "google/protobuf/timestamp.proto"; import "google/type/money.proto"; import "confluent/meta.proto";
    message Order {
      int64 id = 1 [(confluent.field_meta) = {tags: ["PII"], params: [{key: "a", value: "b"}]}];
      map<string, State> line_states = 2; optional string note = 3; reserved 10 to max;
      oneof paid { google.protobuf.Timestamp at = 4; google.type.Money due = 5; }
      enum State { NEW = 0; PAID = 1; }
    }"#;

pub(crate) const JSON: &str = r##"{"$id": "https://shop.example/order", "type": "object", "required": ["id"],
    "properties": {"id": {"type": "integer", "minimum": 1}, "next": {"oneOf": [{"type": "null"}, {"$ref": "#"}]},
      "tags": {"type": "array", "items": {"$ref": "#/definitions/a%20tag"}, "uniqueItems": true}},
    "additionalProperties": false, "definitions": {"a tag": {"type": "string", "pattern": "^[a-z]+$"}}}"##;

/// Checks that `good` comes back, that damaged frames cause no panic, and that each bad value is refused with
/// its reason.
async fn check(schema: Schema, good: Value, bad: &[(Value, &str)]) {
    let client = Node::empty().serve().await;
    let serializer = Serializer::register(&client, "a/b", &schema).await.unwrap();
    let (mut deserializer, frame) = (
        Deserializer::new(client),
        serializer.serialize(&good).unwrap(),
    );
    assert_eq!(
        deserializer.to_json(Payload::new(&frame)).await.unwrap(),
        good
    );
    assert!(
        deserializer
            .to_json(Payload::new(&frame[..frame.len() - 1]))
            .await
            .is_err()
    );
    let mut damage = Damage(Random::new(1));
    for _ in 0..300 {
        let _ = deserializer
            .to_json(Payload::new(
                &[&frame[..5], &damage.of(&frame[5..])].concat(),
            ))
            .await;
    }
    for (value, reason) in bad {
        let error = serializer.serialize(value).unwrap_err().to_string();
        assert!(error.contains(reason), "{value}: {error}");
    }
}

#[tokio::test]
async fn avro() {
    let order = |next| json!({"id": -7, "price": 0.1, "state": "PAID", "code": "\0ÿ", "notes": {"ä": [null]}, "next": next});
    let bad = [
        (json!({}), "the field id is missing"),
        (json!({"id": 1, "prize": 2}), "no field prize"),
        (json!({"id": 1u64 << 31}), "id: expected int"),
        (
            json!({"id": 1, "next": {"shop.Order": {"id": 2, "code": "abc"}}}),
            "next: code: expected shop.Code",
        ),
    ];
    check(
        Schema::new(SchemaType::Avro, AVRO),
        order(order(json!("end"))),
        &bad,
    )
    .await;
}

#[tokio::test]
async fn protobuf() {
    let good = json!({"id": i64::MAX, "line_states": {"a": "PAID"}, "note": "", "at": "2030-01-02T03:04:05Z"});
    check(
        Schema::new(SchemaType::Protobuf, PROTOBUF),
        good,
        &[(json!({"due": {"unit": 1}}), "unit")],
    )
    .await;
}

#[tokio::test]
async fn protobuf_with_required_fields() {
    let schema = Schema::new(
        SchemaType::Protobuf,
        "message A { required int32 id = 1; repeated A more = 2; }",
    );
    check(
        schema,
        json!({"id": 0, "more": []}),
        &[(json!({"id": 1, "more": [{}]}), "A.id is missing")],
    )
    .await;
}

#[tokio::test]
async fn json_schema() {
    let bad = [
        (json!({"id": 0}), "id: 0 violates minimum 1"),
        (
            json!({"id": 1, "other": 1}),
            "other: the schema does not allow it",
        ),
        (json!({"id": 1, "next": {}}), "next: it matches none"),
        (
            json!({"id": 1, "tags": ["a", "B"]}),
            "tags: item 1: it does not match the pattern",
        ),
        (json!({"id": 1, "tags": ["a", "a"]}), "twice"),
    ];
    check(
        Schema::new(SchemaType::Json, JSON),
        json!({"id": 1, "next": {"id": 2, "tags": ["a"]}}),
        &bad,
    )
    .await;
}

#[tokio::test]
async fn a_struct_reads_a_referenced_schema_with_other_fields() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Order {
        id: i32,
        code: [u8; 2],
        #[serde(default, skip_serializing)]
        added_later: Option<String>,
    }
    let client = Node::empty().serve().await;
    client
        .register("order", &Schema::new(SchemaType::Avro, AVRO))
        .await
        .unwrap();
    let references = vec![Reference {
        name: "shop.Order".to_owned(),
        subject: "order".to_owned(),
        version: -1,
    }];
    let list = Schema {
        references,
        ..Schema::new(
            SchemaType::Avro,
            r#"{"type": "array", "items": "shop.Order"}"#,
        )
    };
    let orders = [Order {
        id: 1,
        code: [0, 255],
        added_later: None,
    }];
    let frame = Serializer::register(&client, "list", &list)
        .await
        .unwrap()
        .serialize(&orders)
        .unwrap();
    assert_eq!(
        Deserializer::new(client)
            .deserialize::<Vec<Order>>(Payload::new(&frame))
            .await
            .unwrap(),
        orders
    );
}

#[tokio::test]
async fn a_generated_message_has_the_frame_of_its_json() {
    let schema = Schema::new(
        SchemaType::Protobuf,
        "syntax = 'proto3'; message Span { int64 seconds = 1; }",
    );
    let serializer = Serializer::register(&Node::empty().serve().await, "span", &schema)
        .await
        .unwrap();
    let frame = serializer
        .serialize_message(&Duration {
            seconds: 9,
            nanos: 0,
        })
        .unwrap();
    assert_eq!(frame, serializer.serialize(&json!({"seconds": 9})).unwrap());
    assert_eq!(
        Payload::new(&frame)
            .to_message::<Duration>()
            .unwrap()
            .seconds,
        9
    );
}

#[test]
fn a_descriptor_names_the_same_schema_as_its_text() {
    let mut node = Node::empty();
    let mut register = |schema: &Value| {
        let body = json!({"schemaType": "PROTOBUF", "schema": schema});
        node.call(
            "POST",
            "/subjects/s/versions?normalize=true&format=serialized",
            &body,
        )
    };
    let first = register(&PROTOBUF.into());
    assert_eq!(first["id"], 1, "{first}");
    assert_eq!(register(&first["schema"]), first);
}
