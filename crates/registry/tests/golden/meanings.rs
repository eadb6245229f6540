//! Values mean the same to other languages: logical types, the digits of numbers, and odd Protobuf files.

use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_random::Random;
use klamm_registry::{Client, Deserializer, Payload, Reference, Schema, SchemaType, Serializer};
use prost_reflect::prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage};
use serde_json::json;

use crate::golden::bad_input::Damage;
use crate::golden::node::Node;

const MONEY: &str = r#"{"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}"#;

struct Codec(Serializer, Deserializer);

impl Codec {
    async fn new(client: &Client, schema: &Schema) -> Self {
        let serializer = Serializer::register(client, &schema.guid().to_string(), schema)
            .await
            .unwrap();
        Self(serializer, Deserializer::new(client.clone()))
    }

    /// Returns the bytes behind the id in hex, or the error.
    fn write(&self, json: &str) -> String {
        let hex = |frame: Vec<u8>| {
            frame[5..]
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect()
        };
        self.0
            .serialize_json(json)
            .map_or_else(|error| error.to_string(), hex)
    }

    async fn show(&mut self, body: &[u8]) -> String {
        let header = self.0.header();
        let shown = self
            .1
            .to_json_text(Payload {
                bytes: body,
                header: Some(&header),
            })
            .await;
        shown.unwrap_or_else(|error| error.to_string())
    }

    async fn pass(&mut self, json: &str) -> String {
        self.1
            .to_json_text(Payload::new(&self.0.serialize_json(json).unwrap()))
            .await
            .unwrap()
    }
}

fn logical(of: &str, name: &str) -> String {
    match of.parse::<u8>() {
        Ok(size) => json!({"type": "fixed", "name": "F", "size": size, "logicalType": name, "precision": 4, "scale": 1}),
        Err(_) => json!({"type": of, "logicalType": name}),
    }
    .to_string()
}

/// The bytes follow from Avro's specification.
#[tokio::test]
async fn avros_logical_types_are_written_and_shown_as_what_they_mean() {
    let (client, mut damage) = (Node::empty().serve().await, Damage(Random::new(1)));
    let cases = [
        (MONEY.to_owned(), r#""12.50""#, "0404e2"),
        (MONEY.to_owned(), r#""-0.01""#, "02ff"),
        (logical("3", "decimal"), r#""-0.2""#, "fffffe"),
        (logical("bytes", "big-decimal"), r#""1.000""#, "080403e806"),
        (logical("int", "date"), r#""1969-12-31""#, "01"),
        (logical("int", "time-millis"), r#""00:00:00.001""#, "02"),
        (logical("long", "time-micros"), r#""00:00:00.000002""#, "04"),
        (
            logical("long", "timestamp-millis"),
            r#""1969-12-31T23:59:59.999Z""#,
            "01",
        ),
        (
            logical("long", "timestamp-millis"),
            "9223372036854775807",
            "feffffffffffffffff01",
        ),
        (
            logical("long", "timestamp-nanos"),
            r#""1970-01-01T00:00:00.000000003Z""#,
            "06",
        ),
        (
            logical("long", "local-timestamp-micros"),
            r#""1970-01-01T00:00:00.000001""#,
            "02",
        ),
        (
            logical("16", "uuid"),
            r#""00112233-4455-6677-8899-aabbccddeeff""#,
            "00112233445566778899aabbccddeeff",
        ),
        (
            logical("12", "duration"),
            r#"{"months":1,"days":2,"milliseconds":3}"#,
            "010000000200000003000000",
        ),
    ];
    for (of, json, hex) in cases {
        let mut codec = Codec::new(
            &client,
            &Schema::new(SchemaType::Avro, format!(r#"["null", {of}]"#)),
        )
        .await;
        assert_eq!(
            (codec.write(json), codec.pass(json).await),
            (format!("02{hex}"), json.to_owned())
        );
        let frame = codec.0.serialize_json(json).unwrap();
        for _ in 0..100 {
            codec.show(&damage.of(&frame[5..])).await;
            codec.write(&String::from_utf8_lossy(&damage.of(json.as_bytes())));
        }
    }
}

#[tokio::test]
async fn avro_refuses_what_a_type_would_change() {
    let client = Node::empty().serve().await;
    let cases = [
        (
            MONEY.to_owned(),
            "12.505",
            "more than 2 digits after the point",
        ),
        (MONEY.to_owned(), "1e28", "more than the 30 digits"),
        (MONEY.to_owned(), r#""ab""#, "not a decimal number"),
        (
            logical("3", "decimal"),
            "[127, 0, 0]",
            "more than the 4 digits",
        ),
        (
            logical("int", "date"),
            r#""2030-01-02T03:00""#,
            "expected a date",
        ),
        (
            logical("long", "timestamp-millis"),
            r#""2030-01-02T03:04:05.0001Z""#,
            "no more precise",
        ),
        (
            logical("long", "timestamp-millis"),
            r#""2030-01-02T03:04:05""#,
            "expected a time",
        ),
        (
            logical("long", "local-timestamp-millis"),
            r#""2030-01-02T03:04:05+02:00""#,
            "without a zone",
        ),
        (
            r#""double""#.to_owned(),
            "9007199254740993",
            "expected double",
        ),
        (r#""float""#.to_owned(), "16777217", "expected float"),
        (
            r#"["string", {"type": "map", "values": "string"}]"#.to_owned(),
            "123456789012345678901234",
            "expected",
        ),
    ];
    for (of, json, reason) in cases {
        let error = Codec::new(&client, &Schema::new(SchemaType::Avro, of))
            .await
            .write(json);
        assert!(error.contains(reason), "{json}: {error}");
    }
}

#[tokio::test]
async fn numbers_keep_their_digits() {
    let client = Node::empty().serve().await;
    let with_default = format!(
        r#"{{"type": "record", "name": "R", "fields": [{{"name": "a", "type": {MONEY}, "default": "1"}}]}}"#
    );
    let long = r#"{"a":12345678901234567.89,"b":[123456789012345678901234,1.10],"c":"\" 1 "}"#;
    let cases = [
        (
            SchemaType::Avro,
            MONEY,
            "12345678901234567.89",
            r#""12345678901234567.89""#,
        ),
        (SchemaType::Avro, MONEY, "1.5e1", r#""15.00""#),
        (SchemaType::Avro, &with_default, "{}", r#"{"a":"0.49"}"#),
        (
            SchemaType::Avro,
            r#"["null", "float", "double"]"#,
            "48.123456789",
            "48.123456789",
        ),
        (
            SchemaType::Avro,
            r#"["null", "float", "long"]"#,
            "16777217",
            "16777217",
        ),
        (
            SchemaType::Avro,
            r#"["null", "double", "long"]"#,
            "9007199254740993",
            "9007199254740993",
        ),
        (
            SchemaType::Json,
            r#"{"type": "object"}"#,
            &long.replace(',', ",\n "),
            long,
        ),
        (
            SchemaType::Protobuf,
            "message A { optional float a = 1; }",
            r#"{"a": 0.1}"#,
            r#"{"a":0.1}"#,
        ),
    ];
    for (schema_type, schema, json, shown) in cases {
        assert_eq!(
            Codec::new(&client, &Schema::new(schema_type, schema))
                .await
                .pass(json)
                .await,
            shown
        );
    }
}

#[tokio::test]
async fn serde_types_keep_digits_and_choose_the_form_of_logical_types() {
    let client = Node::empty().serve().await;
    let Codec(serializer, mut deserializer) =
        Codec::new(&client, &Schema::new(SchemaType::Json, "{}")).await;
    let frame = serializer.serialize(&u128::MAX).unwrap();
    assert_eq!(
        deserializer
            .deserialize::<u128>(Payload::new(&frame))
            .await
            .unwrap(),
        u128::MAX
    );
    assert_eq!(
        deserializer.to_json(Payload::new(&frame)).await.unwrap(),
        u128::MAX.to_string()
    );

    let Codec(serializer, mut deserializer) =
        Codec::new(&client, &Schema::new(SchemaType::Avro, MONEY)).await;
    let frame = serializer.serialize(&[4, 0xe2]).unwrap();
    assert_eq!(
        deserializer
            .deserialize::<Vec<u8>>(Payload::new(&frame))
            .await
            .unwrap(),
        [4, 0xe2]
    );
    assert_eq!(
        deserializer
            .with_logical_types()
            .deserialize::<String>(Payload::new(&frame))
            .await
            .unwrap(),
        "12.50"
    );
}

#[tokio::test]
async fn json_values_are_checked_for_unevaluated_members_and_equal_numbers() {
    let client = Node::empty().serve().await;
    client
        .register(
            "base",
            &Schema::new(
                SchemaType::Json,
                r#"{"properties": {"a": {"enum": [[0]]}}}"#,
            ),
        )
        .await
        .unwrap();
    let text = r#"{"$schema": "https://json-schema.org/draft/2020-12/schema", "$ref": "base.json", "unevaluatedProperties": false}"#;
    let references = vec![Reference {
        name: "base.json".to_owned(),
        subject: "base".to_owned(),
        version: 1,
    }];
    let mut codec = Codec::new(
        &client,
        &Schema {
            references,
            ..Schema::new(SchemaType::Json, text)
        },
    )
    .await;
    assert_eq!(codec.pass(r#"{"a":[0.0]}"#).await, r#"{"a":[0.0]}"#);
    assert!(
        codec.write(r#"{"a":[0],"b":1}"#).contains("'/b'"),
        "{}",
        codec.write(r#"{"a":[0],"b":1}"#)
    );
}

#[tokio::test]
async fn every_valid_protobuf_record_is_shown() {
    let client = Node::empty().serve().await;
    let text = r#"import "google/protobuf/any.proto"; import "google/protobuf/timestamp.proto";
        message A { optional google.protobuf.Any any = 1; optional google.protobuf.Timestamp at = 2; optional A part = 3;
          optional int32 n = 4 [default = 0x10, edition_defaults = {edition: EDITION_PROTO2, value: "a"}];
          optional bytes b = 5 [default = "\001\xff\\"]; }"#;
    let mut codec = Codec::new(&client, &Schema::new(SchemaType::Protobuf, text)).await;
    let cases: [(&[u8], &str); 4] = [
        (
            b"\x0a\x09\x0a\x03x/P\x12\x02\x08\x01",
            r#"{"any":{"@type":"x/P","value":"CAE="}}"#,
        ),
        (
            b"\x0a\x09\x0a\x03x/A\x12\x02\x20\x01",
            r#"{"any":{"@type":"x/A","n":1}}"#,
        ),
        (
            b"\x12\x07\x08\x80\x80\x80\x80\x80\x20",
            r#"{"at":{"seconds":1099511627776,"nanos":0}}"#,
        ),
        (b"\x1b\x20\x07\x1c\x20\x01", r#"{"part":{"n":7},"n":1}"#),
    ];
    let mut damage = Damage(Random::new(1));
    for (body, shown) in cases {
        assert_eq!(codec.show(body).await, shown);
        for _ in 0..200 {
            codec.show(&damage.of(body)).await;
        }
    }
}

/// The kept texts are those of Confluent's libraries 8.3.1.
#[test]
fn odd_protobuf_files_are_kept_or_refused() {
    let mut node = Node::empty();
    let mut register = |subject: &str, text: &str| {
        let target = format!("/subjects/{subject}/versions?normalize=true");
        let answer = node.call(
            "POST",
            &target,
            &json!({"schemaType": "PROTOBUF", "schema": text}),
        );
        answer["schema"]
            .as_str()
            .or(answer["message"].as_str())
            .unwrap()
            .replace([' ', '\n'], "")
    };
    let rules = r#"syntax = "proto3"; import "google/protobuf/descriptor.proto"; message L { int32 a = 1; int32 b = 2; }
        message R { L t = 1; L u = 2; } extend google.protobuf.FieldOptions { R x = 50001; }
        message U { string s = 1 [(x).t.a = 1, (x).u.b = 9, (x).t.b = 2, (x).t.a = 1]; }"#;
    assert!(register("rules", rules).contains("[(x)={t:[{a:1},{b:2}],u:{b:9}}]"));
    assert!(register("twice", "message A {} message A {}").contains("definedtwice"));
    assert!(register("octal", "message A { optional int32 a = 010; }").contains("ambiguous"));

    let file = json!({"syntax": "editions", "messageType": [{"name": "A", "field": [{"name": "a", "number": 1, "type": "TYPE_INT32"}]}]});
    let of = DescriptorPool::global()
        .get_message_by_name("google.protobuf.FileDescriptorProto")
        .unwrap();
    let descriptor = BASE64_STANDARD.encode(
        DynamicMessage::deserialize(of, file)
            .unwrap()
            .encode_to_vec(),
    );
    assert_eq!(
        register("edition", &descriptor),
        "messageA{optionalint32a=1;}"
    );
}

#[test]
fn a_known_schema_that_is_registered_as_the_latest_has_its_time() {
    let (mut node, body) = (Node::empty(), json!({"schema": "\"int\"", "version": -1}));
    assert!(node.call("POST", "/subjects/s/versions", &body)["ts"].is_null());
    assert_eq!(
        node.call("POST", "/subjects/s/versions", &body)["deleted"],
        false
    );
}
