//! The serdes write the bytes that Confluent's serializers write, and read them back.

use klamm_registry::{Deserializer, Payload, Serializer};
use serde_json::{Value, json};

use crate::golden::node::Node;
use crate::golden::{items, recorded, text};

#[tokio::test]
async fn frames_of_confluents_serializers() {
    let mut frames = recorded("wire/frames.jsonl");
    // A tombstone has no schema and passes no serializer.
    frames.retain(|frame| frame["hex"].is_string());
    let client = with_schemas(&frames).serve().await;
    let mut deserializer = Deserializer::new(client.clone());
    for frame in &frames {
        let (name, bytes) = (&frame["name"], unhex(&frame["hex"]));
        let header = frame["headers"]
            .as_object()
            .and_then(|headers| headers.values().next())
            .map(unhex);
        let value = frame["value"]
            .get("bytes")
            .map_or(frame["value"].clone(), |hex| unhex(hex).into());
        let version = client.latest(&frame["id"].to_string()).await.unwrap();
        let mut serializer = Serializer::new(&client, &version).await.unwrap();
        if frame["type"] == "PROTOBUF" {
            serializer = serializer.with_message(&message_name(frame)).unwrap();
        }
        let written = if header.is_some() {
            serializer.serialize_bare(&value)
        } else {
            serializer.serialize(&value)
        };
        assert_eq!(written.unwrap(), bytes, "{name}");
        assert!(
            header.iter().all(|header| *header == serializer.header()),
            "{name}"
        );
        let read: Value = deserializer
            .deserialize(Payload {
                bytes: &bytes,
                header: header.as_deref(),
            })
            .await
            .unwrap();
        assert!(has(&read, &value), "{name}: {read}");
    }
}

/// Imports each schema under its id. The recordings leave out references: an import means the first Protobuf
/// schema.
fn with_schemas(frames: &[Value]) -> Node {
    let mut node = Node::empty();
    node.call("PUT", "/mode", &json!({"mode": "IMPORT"}));
    let first = frames
        .iter()
        .find(|frame| frame["type"] == "PROTOBUF")
        .map(|frame| frame["id"].to_string());
    for frame in frames {
        let schema = if frame["type"] == "AVRO" {
            frame["schema"].to_string()
        } else {
            text(&frame["schema"]).to_owned()
        };
        let imports = schema
            .lines()
            .filter_map(|line| line.strip_prefix("import \"")?.strip_suffix("\";"));
        let references = imports
            .filter(|name| !name.contains('/'))
            .map(|name| json!({"name": name, "subject": first, "version": 1}));
        let body = json!({"id": frame["id"], "schemaType": frame["type"], "schema": schema, "references": Value::from_iter(references)});
        let answer = node.call(
            "POST",
            &format!("/subjects/{}/versions", frame["id"]),
            &body,
        );
        assert_eq!(answer["id"], frame["id"], "{answer}");
    }
    node
}

fn message_name(frame: &Value) -> String {
    let mut lines = text(&frame["schema"]).lines();
    let names = items(&frame["message_indexes"])
        .iter()
        .enumerate()
        .map(|(depth, index)| {
            let start = format!("{}message ", "  ".repeat(depth));
            let mut declared = lines
                .by_ref()
                .filter_map(|line| line.strip_prefix(&start)?.split(' ').next());
            declared.nth(index.as_u64().unwrap() as usize).unwrap()
        });
    names.collect::<Vec<_>>().join(".")
}

/// A decoded value also has the fields that were left at their defaults.
fn has(read: &Value, written: &Value) -> bool {
    written.as_object().map_or(read == written, |members| {
        members.iter().all(|(name, value)| has(&read[name], value))
    })
}

fn unhex(hex: &Value) -> Vec<u8> {
    let hex = text(hex);
    (0..hex.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
        .collect()
}
