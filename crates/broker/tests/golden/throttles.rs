//! Quotas on the wire. Flows do not compare throttle times, so these tests do.

use klamm_harness::in_process::{Node, PLAINTEXT};
use serde_json::{Value, json};

use crate::golden::connection::Connection;
use crate::golden::expectation::Bindings;
use crate::golden::layout::Layouts;
use crate::golden::node;
use crate::golden::samples::{Sample, served};
use crate::golden::steps::{self, assert_no_error};

/// A node with the topic `t`, whose quotas are measured over 100 seconds.
struct QuotaNode<'a> {
    node: Node,
    layouts: &'a Layouts,
    admin: Connection<'a>,
}

impl<'a> QuotaNode<'a> {
    fn start(layouts: &'a Layouts, (kind, name): (&str, &str), quota: &str, value: f64) -> Self {
        let node = node::start("quotas", layouts);
        let mut admin = Connection::open(node.address(PLAINTEXT), "admin", layouts);
        steps::carry_out("topic t 1", &mut admin, &mut Bindings::new());
        let entry = json!({"Entity": [{"EntityType": kind, "EntityName": name}], "Ops": [{"Key": quota, "Value": value}]});
        assert_no_error(&admin.call("AlterClientQuotas", 1, &json!({"Entries": [entry]})));
        Self {
            node,
            layouts,
            admin,
        }
    }

    /// Calls as the client with the quota. Each call has its own connection, since a throttled one is muted.
    fn call(&self, api: &str, version: i16, body: &Value) -> Value {
        let mut connection =
            Connection::open(self.node.address(PLAINTEXT), "limited", self.layouts);
        connection.send(api, version, body);
        connection
            .receive()
            .unwrap_or_else(|| panic!("{api} {version} closes the connection"))
            .1
    }
}

const LIMITED: (&str, &str) = ("client-id", "flow-limited");

fn is_throttled(answer: &Value) -> bool {
    answer["ThrottleTimeMs"].as_i64() > Some(0)
}

fn produce(bytes: usize) -> Value {
    let partition = json!({"Records": [{"Values": ["x".repeat(bytes)]}]});
    json!({"Acks": 1, "TopicData": [{"Name": "t", "PartitionData": [partition]}]})
}

#[test]
fn a_producer_over_its_quota_is_throttled_and_others_are_not() {
    let layouts = Layouts::load();
    let mut it = QuotaNode::start(&layouts, LIMITED, "producer_byte_rate", 1.0);
    assert!(!is_throttled(&it.call("Produce", 12, &produce(10))));
    let over = it.call("Produce", 12, &produce(5000));
    assert_no_error(&over);
    assert!(is_throttled(&over));
    assert!(!is_throttled(&it.admin.call("Produce", 12, &produce(5000))));
}

#[test]
fn a_consumer_over_its_quota_gets_no_records_on_a_new_connection() {
    let layouts = Layouts::load();
    let mut it = QuotaNode::start(&layouts, LIMITED, "consumer_byte_rate", 1.0);
    (0..3).for_each(|_| assert_no_error(&it.admin.call("Produce", 12, &produce(5000))));
    let fetch = json!({"Topics": [{"Topic": "t", "Partitions": [{"PartitionMaxBytes": 100_000}]}]});
    let seen = |answer: Value| {
        (
            answer["Responses"][0]["Partitions"][0]["Records"]
                .as_array()
                .unwrap()
                .len(),
            is_throttled(&answer),
        )
    };
    assert_eq!(seen(it.call("Fetch", 12, &fetch)), (1, true));
    assert_eq!(seen(it.call("Fetch", 12, &fetch)), (0, true));
    assert_eq!(seen(it.admin.call("Fetch", 12, &fetch)), (3, false));
}

#[test]
fn mutations_count_for_valid_topics_and_stop_all_three_requests() {
    let layouts = Layouts::load();
    let it = QuotaNode::start(&layouts, LIMITED, "controller_mutation_rate", 0.001);
    let create = |name: &str| json!({"Topics": [{"Name": name, "NumPartitions": 3, "ReplicationFactor": 1}]});
    assert_eq!(
        it.call("CreateTopics", 7, &create("t"))["Topics"][0]["ErrorCode"],
        36
    );
    assert_no_error(&it.call("CreateTopics", 7, &create("u")));
    for (api, version, request, results) in [
        ("CreateTopics", 7, create("v"), "Topics"),
        (
            "CreatePartitions",
            3,
            json!({"Topics": [{"Name": "t", "Count": 2, "Assignments": null}]}),
            "Results",
        ),
        ("DeleteTopics", 5, json!({"TopicNames": ["t"]}), "Responses"),
    ] {
        let answer = it.call(api, version, &request);
        assert!(
            answer[results][0]["ErrorCode"] == 89 && is_throttled(&answer),
            "{answer}"
        );
    }
}

#[test]
fn every_response_with_a_throttle_time_reports_the_request_quota() {
    let layouts = Layouts::load();
    let mut it = QuotaNode::start(&layouts, LIMITED, "request_percentage", 1e-12);
    let sample = Sample {
        name: "no such name",
        topic_id: &json!("AAAAAAAAAAAAAAAAAAABAQ"),
        has_nulls: false,
    };
    for (api, version) in served(&mut it.admin) {
        let mut fields = layouts.response(api).0.structs[0].fields.iter();
        let has_field =
            fields.any(|field| field.name == "ThrottleTimeMs" && field.versions.min <= version);
        let is_from_broker = api == "AddPartitionsToTxn" && version >= 4;
        let answer = it.call(api, version, &sample.request(layouts.request(api), version));
        assert_eq!(
            is_throttled(&answer),
            has_field && !is_from_broker,
            "{api} {version}: {answer}"
        );
    }
}

#[test]
fn an_address_that_connects_too_often_is_turned_away() {
    let layouts = Layouts::load();
    let mut it = QuotaNode::start(
        &layouts,
        ("ip", "127.0.0.1"),
        "connection_creation_rate",
        1.0,
    );
    let is_closed = |_: &usize| {
        let mut connection = Connection::open(it.node.address(PLAINTEXT), "eager", &layouts);
        connection.send("ApiVersions", 0, &json!({}));
        connection.receive().is_none()
    };
    let admitted = (0..2000)
        .find(is_closed)
        .expect("a connection that is closed");
    assert!(admitted >= 100, "{admitted}");
    assert_no_error(&it.admin.call("ApiVersions", 0, &json!({})));
}
