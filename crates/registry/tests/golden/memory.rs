//! Small inputs that stand for huge values are refused before they take the memory.

use klamm_registry::{Deserializer, Payload, Schema, SchemaType};
use prost_reflect::prost::encoding::encode_varint;
use serde_json::json;

use crate::golden::node::{Node, request};

const BYTES_MAX: usize = 1 << 20;

/// Returns why a value is refused; an empty text if it is decoded.
async fn refusal(of: SchemaType, schema: &str, value: &[u8], bytes_max: Option<usize>) -> String {
    let client = Node::empty().serve().await;
    let indexes: &[u8] = if of == SchemaType::Protobuf {
        &[0]
    } else {
        &[]
    };
    let id = client
        .register("s", &Schema::new(of, schema))
        .await
        .unwrap()
        .id;
    let frame = [&[0][..], &id.to_be_bytes(), indexes, value].concat();
    let mut deserializer = Deserializer::new(client);
    if let Some(bytes) = bytes_max {
        deserializer = deserializer.with_decoded_bytes_max(bytes);
    }
    deserializer
        .to_json(Payload::new(&frame))
        .await
        .err()
        .map(|error| error.to_string())
        .unwrap_or_default()
}

/// Checks that three items are decoded, and that 20,000 are refused for their size.
async fn check(of: SchemaType, schema: &str, items: impl Fn(usize) -> Vec<u8>) {
    assert_eq!(
        refusal(of.clone(), schema, &items(3), Some(BYTES_MAX)).await,
        ""
    );
    let refused = refusal(of, schema, &items(20_000), Some(BYTES_MAX)).await;
    assert!(refused.contains("more than 1048576 bytes"), "{refused}");
}

fn varint(number: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_varint(number as u64, &mut bytes);
    bytes
}

fn delimited(number: usize, content: &[u8]) -> Vec<u8> {
    [&varint((number << 3) | 2), &varint(content.len()), content].concat()
}

#[tokio::test]
async fn avro_counts_symbols_names_and_empty_items() {
    let long = "A".repeat(100_000);
    let symbols =
        json!({"type": "array", "items": {"type": "enum", "name": "E", "symbols": [long]}});
    let zeros = |count| [varint(2 * count), vec![0; count + 1]].concat();
    let record = json!({"type": "record", "name": "R", "fields": [{"name": long, "type": "int"}]});
    for schema in [
        symbols.to_string(),
        json!({"type": "array", "items": record}).to_string(),
    ] {
        check(SchemaType::Avro, &schema, zeros).await;
        assert!(
            refusal(SchemaType::Avro, &schema, &zeros(11), Some(BYTES_MAX))
                .await
                .contains("too large")
        );
    }
    let nulls = |count| [varint(2 * count), vec![0]].concat();
    check(
        SchemaType::Avro,
        r#"{"type": "array", "items": "null"}"#,
        nulls,
    )
    .await;
}

#[tokio::test]
async fn protobuf_counts_defaults_symbols_and_packed_messages() {
    let long = "a".repeat(100_000);
    let schema = format!(
        "syntax = 'proto3'; import 'google/protobuf/any.proto'; enum E {{ {long} = 0; }}
         message M {{ repeated Wide wide = 1; repeated E symbols = 2; google.protobuf.Any any = 3; }}
         message Wide {{ int32 {long} = 1; }}"
    );
    let any = |content: &[u8]| {
        delimited(
            3,
            &[
                delimited(1, b"type.googleapis.com/M"),
                delimited(2, content),
            ]
            .concat(),
        )
    };
    let wide = |count: usize| delimited(1, &[]).repeat(count.min(11));
    check(SchemaType::Protobuf, &schema, wide).await;
    check(SchemaType::Protobuf, &schema, |count| {
        delimited(2, &vec![0; count.min(11)])
    })
    .await;
    check(SchemaType::Protobuf, &schema, |count| any(&wide(count))).await;
    let parts = [any(&[]), delimited(3, &delimited(2, &wide(11)))].concat();
    assert!(
        refusal(SchemaType::Protobuf, &schema, &parts, None)
            .await
            .contains("in several parts")
    );
    let deep = (0..1000).fold(Vec::new(), |inner, _| any(&inner));
    assert!(
        refusal(SchemaType::Protobuf, &schema, &deep, None)
            .await
            .contains("nested too deeply")
    );
}

#[tokio::test]
async fn json_counts_values_and_not_the_commas_of_texts() {
    check(SchemaType::Json, "{}", |count| {
        json!(vec![0; count]).to_string().into()
    })
    .await;
    let text = json!("\",".repeat(20_000)).to_string();
    assert_eq!(
        refusal(SchemaType::Json, "{}", text.as_bytes(), Some(BYTES_MAX)).await,
        ""
    );
}

#[tokio::test]
async fn without_a_bound_of_its_own_a_deserializer_refuses_a_value_out_of_proportion() {
    let schema = format!(
        "syntax = 'proto3'; message M {{ repeated E e = 1; }} enum E {{ {} = 0; }}",
        "A".repeat(100_000)
    );
    assert!(
        refusal(
            SchemaType::Protobuf,
            &schema,
            &delimited(1, &[0; 8000]),
            None
        )
        .await
        .contains("too large")
    );
}

#[test]
fn a_request_or_a_schema_of_too_many_parts_is_refused() {
    let list = format!("[{}0]", "0,".repeat(600_000));
    let bodies = [
        (format!(r#"{{"schema": "{{}}", "x": {list}}}"#), 413),
        (format!(r#"{{"schema": "{list}"}}"#), 422),
    ];
    for (body, status) in bodies {
        let response = Node::empty().handle(&request("POST", "/subjects/s/versions", body));
        assert_eq!(
            (response.status, response.body.contains("too large")),
            (status, true)
        );
    }
}
