//! Rules for topics, in each decision on a topic.

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use klamm_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use klamm_protocol::messages::delete_topics_request::DeleteTopicState;
use klamm_protocol::messages::{
    AlterPartitionReassignmentsRequest, CreatePartitionsRequest, DeleteTopicsRequest,
};

use crate::cluster::{Cluster, assigned, topic};
use crate::configs::alter;

const ACCEPTED: ErrorCode = ErrorCode::NONE;
const REFUSED: ErrorCode = ErrorCode::POLICY_VIOLATION;

/// Returns a cluster whose topic `old`, with two partitions of one replica, is older than the rule.
fn with_rule(clause: &'static str, value: &'static str) -> Cluster {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_assigned("old", &[&[1], &[1]]);
    set_clause(&mut cluster, "klamm.topic.rule.r.topics", ".*");
    set_clause(&mut cluster, clause, value);
    cluster
}

fn set_clause(cluster: &mut Cluster, clause: &'static str, value: &'static str) {
    assert_eq!(
        alter(cluster, (4, ""), &[(clause, 0, Some(value))]).0,
        ACCEPTED
    );
}

#[test]
fn partitions_are_counted_however_they_are_asked_for() {
    let mut cluster = with_rule("klamm.topic.rule.r.partitions", "4..5");
    let created = cluster.create(vec![
        topic("default", -1, -1),
        assigned("by-hand", &[&[1]]),
        topic("right", 4, 1),
    ]);
    let codes = Vec::from_iter(created.topics.iter().map(|topic| topic.error_code));
    assert_eq!(codes, [REFUSED, REFUSED, ACCEPTED]);
    assert_eq!(
        created.topics[0].error_message.as_deref(),
        Some("topic 'default' would break rule 'r': partitions must be from 4 to 5, not 2")
    );

    for (count, expected) in [(6, REFUSED), (3, ACCEPTED), (5, ACCEPTED), (6, REFUSED)] {
        let request = CreatePartitionsRequest {
            topics: vec![CreatePartitionsTopic {
                name: "old".into(),
                count,
                assignments: None,
            }],
            ..Default::default()
        };
        let response = cluster
            .decide(|controller, step| controller.create_partitions(step, &request, &mut |_| true));
        assert_eq!(response.results[0].error_code, expected, "{count}");
    }
}

#[test]
fn an_older_topic_moves_and_gains_replicas_but_loses_none() {
    let mut cluster = with_rule("klamm.topic.rule.r.replication-factor", "3..");
    let steps = [
        (Some(vec![2]), ACCEPTED),
        (Some(vec![3]), ACCEPTED),
        (Some(vec![1, 2]), ACCEPTED),
        (Some(vec![1]), REFUSED),
        (None, ACCEPTED),
    ];
    for (replicas, expected) in steps {
        let partitions = vec![ReassignablePartition {
            partition_index: 1,
            replicas,
        }];
        let request = AlterPartitionReassignmentsRequest {
            allow_replication_factor_change: true,
            topics: vec![ReassignableTopic {
                name: "old".into(),
                partitions,
            }],
            ..Default::default()
        };
        let response =
            cluster.decide(|controller, _| controller.alter_partition_reassignments(&request));
        assert_eq!(
            response.responses[0].partitions[0].error_code, expected,
            "{request:?}"
        );
    }
}

#[test]
fn only_a_topics_settings_are_judged() {
    let mut cluster = with_rule("klamm.topic.rule.r.retention.ms", "..9");
    let for_ever = [("retention.ms", 0, Some("-1"))];
    assert_eq!(
        alter(&mut cluster, (2, "old"), &for_ever),
        (REFUSED, vec![])
    );
    assert_eq!(alter(&mut cluster, (32, "old"), &for_ever).0, ACCEPTED);
}

#[test]
fn a_topic_is_protected_until_the_rule_changes() {
    let mut cluster = with_rule("klamm.topic.rule.r.deletable", "false");
    let request = DeleteTopicsRequest {
        topics: vec![DeleteTopicState {
            name: None,
            topic_id: cluster.topic("old").id,
        }],
        ..Default::default()
    };
    for (except, expected) in [("other", REFUSED), ("old", ACCEPTED)] {
        set_clause(&mut cluster, "klamm.topic.rule.r.except", except);
        let response =
            cluster.decide(|controller, _| controller.delete_topics(&request, &mut |_| true));
        assert_eq!(response.responses[0].error_code, expected);
    }
}
