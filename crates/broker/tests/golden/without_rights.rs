//! Every version of every API, called by a user without any ACL: each is refused, reveals nothing and
//! changes nothing. The list comes from the node, so a new API is in it as soon as it is served.

use std::net::SocketAddr;

use klamm_harness::in_process::PLAINTEXT;
use serde_json::{Value, json};

use crate::golden::connection::Connection;
use crate::golden::layout::Layouts;
use crate::golden::node::{self, QUORUM, SASL};
use crate::golden::samples::{Sample, served};
use crate::golden::{Flow, logins, player};

/// A topic, group, transaction, user, ACL, quota and token, all named `secret`.
const SECRETS: &str = r#"topic secret 1
user secret pw SCRAM-SHA-256
user nobody pw SCRAM-SHA-256
acl ALLOW User:secret * READ TOPIC LITERAL secret
a> Produce 12 {"Acks":-1,"TimeoutMs":60000,"TopicData":[{"Name":"secret","PartitionData":[{"Records":[{"Values":["secret"]}]}]}]}
a< {"Responses":[{"Name":"secret","PartitionResponses":[{"LogStartOffset":0}]}]}
a> OffsetCommit 8 {"GroupId":"secret","Topics":[{"Name":"secret","Partitions":[{"CommittedOffset":7,"CommittedMetadata":"secret"}]}]}
a< {"Topics":[{"Name":"secret","Partitions":[{}]}]}
a> InitProducerId 4 {"TransactionalId":"secret","TransactionTimeoutMs":60000}
a< {"ProducerId":"$any"}
a> AlterClientQuotas 1 {"Entries":[{"Entity":[{"EntityType":"user","EntityName":"secret"}],"Ops":[{"Key":"producer_byte_rate","Value":7.0}]}]}
a< {"Entries":[{"ErrorMessage":null,"Entity":"$any"}]}
a~ ListGroups 0 {}
a< {"Groups":[{"GroupId":"secret"}]}
a~ ListTransactions 0 {}
a< {"TransactionStates":"$any"}
login u secret pw SCRAM-SHA-256
u< {"ErrorCode":0}
u> CreateDelegationToken 2 {}
u< {"PrincipalType":"User","PrincipalName":"secret","IssueTimestampMs":"$any","ExpiryTimestampMs":"$any","MaxTimestampMs":"$any","TokenId":"$any","Hmac":"$any"}"#;

/// APIs that every user may call. Their lists are filtered.
const OPEN: [&str; 8] = [
    "ApiVersions",
    "DescribeCluster",
    "ListGroups",
    "ListTransactions",
    "CreateDelegationToken",
    "RenewDelegationToken",
    "ExpireDelegationToken",
    "DescribeDelegationToken",
];

/// The authorization errors for topics, groups, the cluster and transactional ids.
const REFUSALS: [i64; 4] = [29, 30, 31, 53];

#[test]
fn every_api_refuses_a_user_without_rights() {
    let layouts = Layouts::load();
    let node = node::start("tokens", &layouts);
    player::play(
        &node,
        &layouts,
        &Flow {
            name: "secret".to_owned(),
            text: SECRETS.to_owned(),
        },
    );
    let mut admin = Connection::open(node.address(PLAINTEXT), "admin", &layouts);
    let topic_id = &admin.call("Metadata", 12, &json!({"Topics": [{"Name": "secret"}]}))["Topics"]
        [0]["TopicId"];
    let before = everything(&mut admin, &layouts, topic_id);
    let listeners = [SASL, QUORUM];
    let faults: Vec<_> = listeners
        .iter()
        .flat_map(|listener| call_all(node.address(listener), &layouts, topic_id))
        .collect();
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    assert_eq!(everything(&mut admin, &layouts, topic_id), before);
}

/// Returns a line for each answer that is wrong.
fn call_all(address: SocketAddr, layouts: &Layouts, topic_id: &Value) -> Vec<String> {
    let mut nobody = Connection::open(address, "nobody", layouts);
    assert_eq!(
        logins::log_in(&mut nobody, "nobody", "pw", "SCRAM-SHA-256")["ErrorCode"],
        0
    );
    let mut faults = Vec::new();
    for (api, version) in served(&mut nobody) {
        let [existing, absent, all] =
            [("secret", false), ("absent", false), ("absent", true)].map(|(name, has_nulls)| {
                nobody.send(
                    api,
                    version,
                    &Sample {
                        name,
                        topic_id,
                        has_nulls,
                    }
                    .request(layouts.request(api), version),
                );
                nobody
                    .receive()
                    .unwrap_or_else(|| panic!("{api} {version} closes the connection"))
                    .1
            });
        // Old versions of these have no error code for the request as a whole.
        let is_empty = matches!((api, version), ("DescribeLogDirs", ..3) | ("Fetch", ..7))
            && existing.get("Results").or(existing.get("Responses")) == Some(&json!([]));
        if !(OPEN.contains(&api) || is_empty || is_refused(&existing)) {
            faults.push(format!("{api} {version} is not refused: {existing}"));
        }
        let (existing, absent) = (existing.to_string(), absent.to_string());
        if api != "ApiVersions" && existing.replace("secret", "absent") != absent {
            faults.push(format!(
                "{api} {version} reveals what exists: {existing} and {absent}"
            ));
        }
        if all.to_string().contains("secret") {
            faults.push(format!("{api} {version} reveals a name or a record: {all}"));
        }
    }
    faults
}

fn is_refused(answer: &Value) -> bool {
    let is_refusal = |name: &str, value: &Value| {
        name.ends_with("ErrorCode") && REFUSALS.iter().any(|code| value == code)
    };
    match answer {
        Value::Object(fields) => fields
            .iter()
            .any(|(name, value)| is_refusal(name, value) || is_refused(value)),
        Value::Array(items) => items.iter().any(is_refused),
        _ => false,
    }
}

/// Returns the state as the super user sees it. The same samples do reveal the secrets to that user.
fn everything(admin: &mut Connection<'_>, layouts: &Layouts, topic_id: &Value) -> Vec<Value> {
    let sample = Sample {
        name: "secret",
        topic_id,
        has_nulls: true,
    };
    let views = [
        ("Metadata", 12),
        ("Fetch", 13),
        ("OffsetFetch", 7),
        ("ListGroups", 3),
        ("DescribeTransactions", 0),
        ("DescribeConfigs", 4),
        ("DescribeUserScramCredentials", 0),
    ];
    let view = |(api, version)| {
        let answer = admin.call(api, version, &sample.request(layouts.request(api), version));
        assert!(
            answer.to_string().contains("secret") && !is_refused(&answer),
            "{api}: {answer}"
        );
        answer
    };
    views.map(view).into()
}

#[test]
fn a_user_without_rights_gets_no_token_that_kafka_could_not_read() {
    let layouts = Layouts::load();
    let node = node::start("tokens", &layouts);
    player::play(
        &node,
        &layouts,
        &Flow {
            name: "secret".to_owned(),
            text: SECRETS.to_owned(),
        },
    );
    let mut nobody = Connection::open(node.address(SASL), "nobody", &layouts);
    assert_eq!(
        logins::log_in(&mut nobody, "nobody", "pw", "SCRAM-SHA-256")["ErrorCode"],
        0
    );
    for (length, error_code) in [(1000, 0), (32_767, 42)] {
        let renewer = json!({"PrincipalType": "User", "PrincipalName": "x".repeat(length)});
        let answer = nobody.call("CreateDelegationToken", 2, &json!({"Renewers": [renewer]}));
        assert_eq!(answer["ErrorCode"], error_code);
    }
}
