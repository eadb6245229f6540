//! Conversations over REST, with the records that they write and those that they start from.

use klamm_registry::{Config, Request};
use serde_json::{Value, json};

use crate::golden::node::{Node, request};
use crate::golden::{Differences, items, recorded, text};

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

#[test]
fn conversations_and_their_records() {
    let (events, mut differences) = (recorded("topic/events.jsonl"), Differences::default());
    for scenario in recorded("rest") {
        let mut node = node_for(&scenario);
        let events: Vec<_> = events
            .iter()
            .filter(|event| event["scenario"] == scenario["scenario"])
            .collect();
        for (number, step) in (1..).zip(items(&scenario["steps"])) {
            let case = format!("{} step {number}", scenario["scenario"]);
            let written = play(&mut node, step, &case, &mut differences);
            // The topic was not recorded for every scenario.
            if !events.is_empty() {
                let theirs = events
                    .iter()
                    .filter(|event| event["step"] == number)
                    .flat_map(|it| items(&it["records"]));
                let theirs = theirs
                    .filter(|record| !text(&record["key"]).contains("NOOP"))
                    .cloned()
                    .collect();
                differences.check(&case, &written.into(), &theirs);
            }
        }
    }
    differences.assert_none();
}

#[test]
fn topics_that_others_wrote() {
    let mut differences = Differences::default();
    for replay in recorded("topic/replay.jsonl") {
        let (mut node, case) = (node_for(&replay), text(&replay["replay"]));
        let starts = items(&replay["records"])
            .iter()
            .all(|it| node.apply(text(&it["key"]), it["value"].as_str()).is_ok());
        differences.check(case, &starts.into(), &(replay["starts"] != false).into());
        let written = items(&replay["steps"])
            .iter()
            .flat_map(|step| play(&mut node, step, case, &mut differences))
            .collect();
        differences.check(case, &written, &items(&replay["written"]).into());
    }
    differences.assert_none();
}

#[test]
fn a_schema_of_a_plugins_type_keeps_its_version() {
    let mut node = Node::empty();
    let key = r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#;
    node.apply(key, Some(r#"{"id":1,"schemaType":"XML","schema":"<a/>"}"#))
        .unwrap();
    assert_eq!(
        node.call("GET", "/schemas/ids/1", &Value::Null)["schemaType"],
        "XML"
    );
    node.call("PUT", "/config", &json!({"compatibility": "NONE"}));
    assert_eq!(
        node.call("POST", "/subjects/s/versions", &json!({"schema": "[]"}))["version"],
        2
    );
}

fn node_for(scenario: &Value) -> Node {
    let mut config = Config::default();
    for (name, value) in scenario["settings"].as_object().into_iter().flatten() {
        config
            .set(name, value.as_str().unwrap_or(&value.to_string()))
            .unwrap();
    }
    Node::new(config)
}

/// Returns the records that the step wrote.
fn play(node: &mut Node, step: &Value, case: &str, differences: &mut Differences) -> Vec<Value> {
    let body = step
        .get("body")
        .map_or(text(&step["text"]).to_owned(), Value::to_string);
    let media_type = |name| step.get(name).map_or(Some(MEDIA_TYPE), Value::as_str);
    let response = node.handle(&Request {
        content_type: media_type("content_type").map(str::to_owned),
        accept: step["accept"].as_str().map(str::to_owned),
        ..request(text(&step["method"]), text(&step["path"]), body)
    });
    let (ours, theirs) = match step.get("response") {
        Some(theirs) => (response.body.parse().unwrap_or_default(), theirs),
        None => (Value::from(response.body), &step["response_text"]),
    };
    let case = &format!("{case}: {} {}", step["method"], step["path"]);
    // Klamm names the client's mistake where Confluent's registry fails with an exception.
    if theirs["error_code"] == 500 {
        differences.check(case, &(response.status / 100).into(), &4.into());
    } else {
        let theirs = json!([step["status"], media_type("response_type"), theirs]);
        differences.check(
            case,
            &json!([response.status, response.content_type, ours]),
            &theirs,
        );
    }
    response
        .records
        .iter()
        .map(|record| json!({"key": record.key, "value": record.value}))
        .collect()
}
