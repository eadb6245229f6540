//! Compatibility decisions with their messages, and the text that is kept of a schema.

use serde_json::{Value, json};

use crate::golden::node::Node;
use crate::golden::{Differences, items, recorded, text};

#[test]
fn compatibility() {
    let mut differences = Differences::default();
    for case in recorded("compatibility") {
        let mut node = with_old_versions(&case);
        for (level, is_compatible) in case["compatible"].as_object().unwrap() {
            node.call("PUT", "/config/s", &json!({"compatibility": level}));
            let new = json!({"schemaType": case["type"], "schema": case["new"]});
            let answer = node.call(
                "POST",
                "/compatibility/subjects/s/versions?verbose=true",
                &new,
            );
            let name = &format!("{} {} at {level}", case["type"], case["name"]);
            differences.check(name, &answer["is_compatible"], is_compatible);
            let is_trailer = |it: &Value| {
                text(it).starts_with("{oldSchema") || text(it).starts_with("{validateFields")
            };
            let (trailer, faults): (Vec<_>, Vec<_>) = items(&answer["messages"])
                .iter()
                .cloned()
                .partition(is_trailer);
            if let Some(theirs) = messages(&case, level) {
                differences.check(name, &faults.into(), &theirs.into());
            }
            if let Some(version) = case["failed_version"][level].as_i64() {
                differences.check(
                    name,
                    &trailer.first().cloned().into(),
                    &format!("{{oldSchemaVersion: {version}}}").into(),
                );
            }
        }
    }
    differences.assert_none();
}

fn with_old_versions(case: &Value) -> Node {
    let mut node = Node::empty();
    let mut config = case["config"].clone();
    config["compatibility"] = "NONE".into();
    node.call("PUT", "/config/s", &config);
    for old in items(&case["old"]) {
        let schema =
            json!({"schemaType": case.get("old_type").unwrap_or(&case["type"]), "schema": old});
        let answer = node.call("POST", "/subjects/s/versions", &schema);
        assert!(answer["id"].is_number(), "{old}: {answer}");
    }
    node
}

/// `None` if the recording does not tell: under FULL_TRANSITIVE the two directions may fail at different
/// versions.
fn messages(case: &Value, level: &str) -> Option<Vec<Value>> {
    let of = |level: &str| items(&case["messages"][level]).to_vec();
    match level {
        _ if case["messages"][level].is_array() || case["compatible"][level] == true => {
            Some(of(level))
        }
        "FULL" if case["old_type"].is_string() => Some(of("FORWARD")),
        "FULL" => Some([of("FORWARD"), of("BACKWARD")].concat()),
        _ => level
            .strip_suffix("_TRANSITIVE")
            .filter(|plain| case["compatible"][plain] == false)
            .and_then(|plain| messages(case, plain)),
    }
}

#[test]
fn kept_texts() {
    let mut differences = Differences::default();
    for case in recorded("texts/canonical.jsonl") {
        for (query, kept, guid) in [
            ("", "stored", "guid"),
            ("?normalize=true", "normalized", "normalized_guid"),
        ] {
            let schema = json!({"schemaType": case["type"], "schema": case["schema"]});
            let answer =
                Node::empty().call("POST", &format!("/subjects/s/versions{query}"), &schema);
            let theirs = match case.get(format!("{kept}_error")) {
                Some(code) => json!([code, null, null]),
                None => json!([
                    null,
                    case.get(kept).unwrap_or(&case["stored"]),
                    case.get(guid).unwrap_or(&case["guid"])
                ]),
            };
            let ours = json!([answer["error_code"], answer["schema"], answer["guid"]]);
            differences.check(
                &format!("{} {kept} {}", case["name"], answer["message"]),
                &ours,
                &theirs,
            );
        }
    }
    differences.assert_none();
}
