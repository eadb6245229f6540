//! The converters register the schemas, write the bytes and read the data that Confluent's do.

use klamm_connect_api::data::json;
use serde_json::Value;

use super::{Driver, Node, new_converter};

/// `GOLDEN_FILE` names another file of recordings.
pub(super) fn cases() -> Vec<Value> {
    let other = std::env::var_os("GOLDEN_FILE").map(|path| std::fs::read_to_string(path).unwrap());
    other
        .as_deref()
        .unwrap_or(include_str!("data/confluent.jsonl"))
        .lines()
        .map(|line| line.parse().unwrap())
        .collect()
}

pub(super) fn text<'c>(case: &'c Value, name: &str) -> &'c str {
    case[name].as_str().unwrap()
}

pub(super) fn bytes(case: &Value) -> Vec<u8> {
    let hex = text(case, "hex");
    (0..hex.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
        .collect()
}

pub(super) fn converter(node: &Node, case: &Value) -> Driver {
    let settings = case["settings"].as_object().unwrap().iter();
    let settings: Vec<_> = settings
        .map(|(name, value)| (name.as_str(), value.as_str().unwrap()))
        .collect();
    node.converter(text(case, "format"), &settings)
}

#[tokio::test]
async fn confluents_schemas_bytes_and_data() {
    let envelopes =
        new_converter("JsonConverter", &[("replace.null.with.default", "false")]).unwrap();
    let mut differences = Vec::new();
    for case in cases() {
        let node = Node::start().await;
        let converter = converter(&node, &case);
        let mut compare = |ours: String, theirs: String| {
            let name = format!("{} {} {}", case["format"], case["name"], case["settings"]);
            differences.extend(
                (ours != theirs).then(|| format!("{name}\nours:   {ours}\ntheirs: {theirs}")),
            );
        };
        if let Some(data) = case["data"].as_str() {
            let written = converter
                .write(&envelopes.decode("t", Some(data.as_bytes())).unwrap())
                .await;
            compare(
                format!("{written:02x?}"),
                format!("Ok({:02x?})", bytes(&case)),
            );
            let registered = node.client.latest(text(&case, "subject")).await;
            compare(
                registered.map_or_else(|error| error.to_string(), |it| it.schema.text),
                text(&case, "schema").into(),
            );
        } else {
            node.register(text(&case, "format"), text(&case, "schema"))
                .await;
        }
        if let Some(theirs) = case["read"].as_str() {
            // Both pass through one printer, so that the order of keywords does not count.
            let print =
                |data| String::from_utf8(envelopes.encode("t", &data).unwrap().unwrap()).unwrap();
            let ours = converter
                .read(&bytes(&case))
                .await
                .map_or_else(|error| error.to_string(), print);
            compare(
                ours,
                print(envelopes.decode("t", Some(theirs.as_bytes())).unwrap()),
            );
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

/// A record that a sink has read can be written again with the schema that the converter derives.
#[tokio::test]
async fn foreign_records_are_written_again() {
    for case in cases()
        .iter()
        .filter(|case| case["data"].is_null() && case["settings"] == serde_json::json!({}))
    {
        let node = Node::start().await;
        node.register(text(case, "format"), text(case, "schema"))
            .await;
        let data = converter(&node, case).read(&bytes(case)).await.unwrap();
        let other = Node::start().await;
        let marks = [(
            "optional.for.nullables",
            if case["format"] == "PROTOBUF" {
                "true"
            } else {
                ""
            },
        )];
        let again = other.converter(text(case, "format"), &marks);
        let read = again
            .read(&again.write(&data).await.unwrap())
            .await
            .unwrap();
        assert_eq!(json::to_string(&read.value), json::to_string(&data.value));
    }
}
