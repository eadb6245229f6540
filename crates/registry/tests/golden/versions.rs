//! A type reads its own values and those of other versions of its schema, in each language; and which
//! versions leave a key the same key.

use klamm_registry::{Client, Deserializer, Payload, ReaderSchema, Schema, SchemaType, Serializer};
use klamm_serdes::unstable::EarlierKeys;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::golden::node::Node;

async fn serializer(client: &Client, schema: &Schema) -> Serializer {
    let subject = schema.guid().to_string();
    Serializer::register(client, &subject, schema)
        .await
        .unwrap()
}

async fn read<T: DeserializeOwned>(writer: &Schema, value: impl Serialize, reader: &Schema) -> T {
    let client = Node::empty().serve().await;
    let frame = serializer(&client, writer).await.serialize(&value).unwrap();
    let reader = ReaderSchema::new(&client, reader).await.unwrap();
    let mut deserializer = Deserializer::new(client);
    deserializer
        .deserialize_with(Payload::new(&frame), &reader)
        .await
        .unwrap()
}

fn proto(declarations: &str) -> Schema {
    Schema::new(
        SchemaType::Protobuf,
        format!("syntax = 'proto3'; {declarations}"),
    )
}

fn json_schema(schema: Value) -> Schema {
    Schema::new(SchemaType::Json, schema.to_string())
}

#[tokio::test]
async fn a_shown_branch_is_taken_back() {
    let money = |name| json!({"type": "record", "name": name, "fields": [{"name": "cents", "type": "long"}]});
    let schema = Schema::new(
        SchemaType::Avro,
        json!([money("In"), money("Out")]).to_string(),
    );
    let client = Node::empty().serve().await;
    let text = r#"{"Out":{"cents":5}}"#;

    let frame = serializer(&client, &schema)
        .await
        .serialize_json(text)
        .unwrap();
    assert_eq!(frame[5..], [2, 10]);
    let mut deserializer = Deserializer::new(client);
    assert_eq!(
        deserializer
            .to_json_text(Payload::new(&frame))
            .await
            .unwrap(),
        text
    );
}

#[tokio::test]
async fn protobuf_follows_renames_and_gives_added_fields_their_defaults() {
    let old = proto(
        "message A { string mail = 1; repeated E states = 2; oneof kind { B in = 3; B out = 4; } }
         message B { uint64 n = 1; } enum E { NEW = 0; PAYED = 1; }",
    );
    let new = proto(
        "message A { string email = 1; repeated E states = 2; oneof kind { B in = 3; B out = 4; } int32 count = 5; }
         message B { uint64 cents = 1; } enum E { NEW = 0; PAID = 1; HELD = 2; }",
    );
    let written = json!({"mail": "a", "states": ["PAYED", 2, 9], "out": {"n": u64::MAX}});
    assert_eq!(
        read::<Value>(&old, written, &new).await,
        json!({"email": "a", "states": ["PAID", "HELD", 9], "out": {"cents": u64::MAX}, "count": 0})
    );
}

#[tokio::test]
async fn a_float_that_is_not_finite_is_carried_by_protobuf_and_refused_by_json() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Sample {
        high: Option<f64>,
        low: f32,
    }
    let sample = Sample {
        high: Some(f64::INFINITY),
        low: f32::NEG_INFINITY,
    };
    let schema = proto("message Sample { optional double high = 1; float low = 2; }");
    assert_eq!(read::<Sample>(&schema, &sample, &schema).await, sample);

    let client = Node::empty().serve().await;
    let error = serializer(&client, &json_schema(json!({})))
        .await
        .serialize(&sample)
        .unwrap_err();
    assert!(
        error
            .to_string()
            .contains("high: JSON has no number for inf"),
        "{error}"
    );
}

#[tokio::test]
async fn json_schema_gives_added_properties_their_defaults() {
    let order = |line| {
        let lines = json!({"type": "array", "items": {"oneOf": [{"type": "null"}, {"$ref": "#/definitions/line"}]}});
        json_schema(
            json!({"type": "object", "properties": {"lines": lines}, "definitions": {"line": line}}),
        )
    };
    let note = json!({"type": "string", "default": "none"});
    let old = order(json!({"type": "object", "properties": {"note": note}}));
    let new =
        order(json!({"type": "object", "properties": {"note": note, "quantity": {"default": 1}}}));

    let written = json!({"lines": [{}, null, {"quantity": 2}]});
    assert_eq!(
        read::<Value>(&old, &written, &new).await,
        json!({"lines": [{"quantity": 1}, null, {"quantity": 2}]})
    );
    assert_eq!(read::<Value>(&new, &written, &new).await, written);
}

#[tokio::test]
async fn a_key_stays_the_same_only_with_the_same_bytes_and_meaning() {
    let key = |fields: &str| proto(&format!("message Other {{}} message Key {{ {fields} }}"));
    let object = |properties| json_schema(json!({"type": "object", "properties": properties}));
    let pair = key("int64 a = 1; int64 b = 2;");
    let titled = object(json!({"title": {"type": "string"}}));
    let cases = [
        (
            &pair,
            proto("message Key { int64 b = 2; int64 id = 1 [deprecated = true]; }"),
            "",
        ),
        (
            &pair,
            key("int64 b = 1; int64 a = 2;"),
            "Key.b has the number of a",
        ),
        (
            &pair,
            key("sint64 a = 1; int64 b = 2;"),
            "was int64, and is now sint64",
        ),
        (
            &pair,
            key("optional int64 a = 1; int64 b = 2;"),
            "is now optional int64",
        ),
        (
            &pair,
            key("int64 a = 1; int64 b = 2; int64 c = 3;"),
            "Key.c has a new number",
        ),
        (&pair, key("int64 a = 1;"), "Key.b was removed"),
        (&pair, titled.clone(), "was PROTOBUF, and is now JSON"),
        (
            &titled,
            object(json!({"title": {"type": "string", "description": "x", "default": ""}})),
            "",
        ),
        (&titled, object(json!({})), "#/properties/title was"),
    ];

    let client = Node::empty().serve().await;
    let keys = async |schema: &Schema| match schema.schema_type {
        SchemaType::Protobuf => serializer(&client, schema)
            .await
            .with_message("Key")
            .unwrap(),
        _ => serializer(&client, schema).await,
    };
    for (old, new, words) in cases {
        let prefix = keys(old).await.id_prefix();
        let stored = [&prefix[..], b"the key"].concat();
        let compared = EarlierKeys::compare(&client, &keys(&new).await, &new, &stored)
            .await
            .unwrap();
        match compared.difference {
            None => assert!(
                words.is_empty() && compared.prefix == prefix,
                "{}",
                new.text
            ),
            Some(found) => assert!(!words.is_empty() && found.contains(words), "{found}"),
        }
    }
}
