//! What a flow asks of the test itself: topics, settings, waiting.

use std::time::Duration;

use klamm_harness::waiting::until;
use serde_json::{Map, Value, json};

use crate::golden::connection::Connection;
use crate::golden::expectation::Bindings;

/// Panics if any error code of an answer is set.
pub(crate) fn assert_no_error(answer: &Value) {
    assert!(!has_error(answer), "{answer}");
}

fn has_error(answer: &Value) -> bool {
    match answer {
        Value::Object(fields) => fields
            .iter()
            .any(|(name, value)| (name == "ErrorCode" && *value != 0) || has_error(value)),
        Value::Array(items) => items.iter().any(has_error),
        _ => false,
    }
}

/// Carries out a step; `control` is a connection of the test's own.
pub(crate) fn carry_out(line: &str, control: &mut Connection<'_>, bindings: &mut Bindings) {
    let words: Vec<&str> = line.splitn(4, ' ').collect();
    match words[..] {
        ["wait", ms] => std::thread::sleep(Duration::from_millis(ms.parse().unwrap())),
        ["topic", name, partitions] => create_topic(control, bindings, name, partitions, "{}"),
        ["topic", name, partitions, configs] => {
            create_topic(control, bindings, name, partitions, configs)
        }
        ["grow", name, partitions] => grow_topic(control, name, partitions),
        ["holds", name, count] => wait_for_records(control, name, count.parse().unwrap()),
        ["rebalances", group, members] => wait_for_joins(control, group, members.parse().unwrap()),
        ["drop", name] => drop_topic(control, name),
        ["config", kind, name, configs] => configure(control, kind, name, configs),
        // The node has published an image before it answers the request that led to it.
        ["settle"] => {}
        _ => panic!("no such step"),
    }
}

fn create_topic(
    control: &mut Connection<'_>,
    bindings: &mut Bindings,
    name: &str,
    partitions: &str,
    configs: &str,
) {
    let count: i32 = partitions.parse().unwrap();
    let configs: Map<String, Value> = serde_json::from_str(configs).unwrap();
    let configs: Vec<_> = configs
        .iter()
        .map(|(name, value)| json!({"Name": name, "Value": value}))
        .collect();
    let topic =
        json!({"Name": name, "NumPartitions": count, "ReplicationFactor": 1, "Configs": configs});
    assert_no_error(&control.call("CreateTopics", 7, &json!({"Topics": [topic]})));
    let topic = wait_for_leaders(control, name, count as usize);
    let times = (1..)
        .find(|times| !bindings.contains_key(&id_name(name, *times)))
        .unwrap();
    bindings.insert(id_name(name, times), topic["TopicId"].clone());
}

/// The name of a topic's id, which is another each time that the topic is made.
fn id_name(topic: &str, times: i32) -> String {
    if times == 1 {
        format!("id.{topic}")
    } else {
        format!("id.{topic}.{times}")
    }
}

fn wait_for_leaders(control: &mut Connection<'_>, name: &str, count: usize) -> Value {
    until(name, || {
        let topic = describe_topic(control, name);
        let partitions = topic["Partitions"].as_array().unwrap();
        let led = partitions
            .iter()
            .filter(|partition| partition["LeaderId"].as_i64() >= Some(0));
        (led.count() == count).then_some(topic)
    })
}

/// Waits until the first partition of a topic has this many records.
fn wait_for_records(control: &mut Connection<'_>, name: &str, count: i64) {
    const LATEST: i64 = -1;
    let request =
        json!({"ReplicaId": -1, "Topics": [{"Name": name, "Partitions": [{"Timestamp": LATEST}]}]});
    until(name, || {
        let answer = control.call("ListOffsets", 7, &request);
        answer["Topics"][0]["Partitions"][0]["Offset"] == count
    });
}

/// Waits until a classic group with this many members prepares a rebalance.
fn wait_for_joins(control: &mut Connection<'_>, group: &str, members: usize) {
    until(group, || {
        let answer = control.call("DescribeGroups", 5, &json!({"Groups": [group]}));
        let group = &answer["Groups"][0];
        let found = group["Members"].as_array().unwrap().len();
        group["GroupState"] == "PreparingRebalance" && found == members
    });
}

fn describe_topic(control: &mut Connection<'_>, name: &str) -> Value {
    control.call("Metadata", 12, &json!({"Topics": [{"Name": name}]}))["Topics"][0].clone()
}

fn grow_topic(control: &mut Connection<'_>, name: &str, partitions: &str) {
    let count: i32 = partitions.parse().unwrap();
    let topic = json!({"Name": name, "Count": count, "Assignments": null});
    assert_no_error(&control.call(
        "CreatePartitions",
        3,
        &json!({"TimeoutMs": 10_000, "Topics": [topic]}),
    ));
    wait_for_leaders(control, name, count as usize);
}

fn drop_topic(control: &mut Connection<'_>, name: &str) {
    const UNKNOWN_TOPIC_OR_PARTITION: i64 = 3;
    let request = json!({"TimeoutMs": 10_000, "Topics": [{"Name": name}]});
    assert_no_error(&control.call("DeleteTopics", 6, &request));
    until(name, || {
        describe_topic(control, name)["ErrorCode"] == UNKNOWN_TOPIC_OR_PARTITION
    });
}

fn configure(control: &mut Connection<'_>, kind: &str, name: &str, configs: &str) {
    let resource_type = if kind == "group" { 32 } else { 2 };
    let configs: Map<String, Value> = serde_json::from_str(configs).unwrap();
    let configs: Vec<_> = configs
        .iter()
        .map(|(name, value)| json!({"Name": name, "Value": value}))
        .collect();
    let resource = json!({"ResourceType": resource_type, "ResourceName": name, "Configs": configs});
    assert_no_error(&control.call(
        "IncrementalAlterConfigs",
        1,
        &json!({"Resources": [resource]}),
    ));
}
