//! Group coordinators move with their partitions.

use std::io::Read;

use klamm_harness::in_process::{Cluster, Role, requests};
use klamm_harness::waiting::{equal, until};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use klamm_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use klamm_protocol::messages::streams_group_heartbeat_request::{Subtopology, TopicInfo};
use klamm_protocol::messages::{
    ConsumerGroupDescribeRequest, FindCoordinatorRequest, ListGroupsRequest, OffsetCommitRequest,
    OffsetFetchRequest, StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest,
};

use crate::cluster::replicated::ReplicatedTopic;

pub(crate) fn coordinator(cluster: &Cluster, by: i32) -> i32 {
    let request = FindCoordinatorRequest {
        coordinator_keys: vec!["g".into()],
        ..FindCoordinatorRequest::default()
    };
    cluster.ask(by, &request, 4).coordinators[0].node_id
}

pub(crate) fn commit(cluster: &Cluster, to: i32, offset: i64) -> ErrorCode {
    let partition = OffsetCommitRequestPartition {
        committed_offset: offset,
        ..Default::default()
    };
    let topic = OffsetCommitRequestTopic {
        name: "t".into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: "g".into(),
        topics: vec![topic],
        ..Default::default()
    };
    cluster.ask(to, &request, 8).topics[0].partitions[0].error_code
}

pub(crate) fn committed(cluster: &Cluster, from: i32) -> Result<i64, ErrorCode> {
    let topic = OffsetFetchRequestTopics {
        name: "t".into(),
        partition_indexes: vec![0],
        ..Default::default()
    };
    let group = OffsetFetchRequestGroup {
        group_id: "g".into(),
        topics: Some(vec![topic]),
        ..Default::default()
    };
    let request = OffsetFetchRequest {
        groups: vec![group],
        ..OffsetFetchRequest::default()
    };
    let response = cluster.ask(from, &request, 8);
    let group = &response.groups[0];
    group
        .error_code
        .check()
        .map(|()| group.topics[0].partitions[0].committed_offset)
}

/// Asks a new broker for offsets, and only then makes it their coordinator.
fn ask_early(software: &'static str) -> ErrorCode {
    let cluster = Cluster::started_with(&[Role::Both], &["offsets.topic.replication.factor=1"]);
    let mut client = cluster.client(1).named(software);
    let group = OffsetFetchRequestGroup {
        group_id: "g".into(),
        ..Default::default()
    };
    client.send(
        &OffsetFetchRequest {
            groups: vec![group],
            ..Default::default()
        },
        8,
    );
    client.send(
        &FindCoordinatorRequest {
            coordinator_keys: vec!["g".into()],
            ..Default::default()
        },
        4,
    );
    client.receive::<OffsetFetchRequest<'_>>(8).groups[0].error_code
}

#[test]
fn librdkafka_gets_its_offsets_from_a_broker_that_is_about_to_coordinate_them() {
    assert_eq!(ask_early("apache-kafka-java"), ErrorCode::NOT_COORDINATOR);
    // The wait is limited, and a busy machine may need longer.
    until("the request waits for the coordinator", || {
        ask_early("librdkafka") == ErrorCode::NONE
    });
}

#[test]
fn committed_offsets_outlive_their_coordinator() {
    let mut replicated = ReplicatedTopic::new("1");
    replicated.produce_until_acknowledged(1, "a");
    until("there is a coordinator", || {
        coordinator(&replicated.cluster, 1) > 0
    });
    let mut latest = 0;
    for round in 0..2 {
        let running = replicated.cluster.running();
        let by = running[0];
        let mut old = -1;
        until("an offset is committed", || {
            old = coordinator(&replicated.cluster, by);
            latest += 1;
            running.contains(&old) && commit(&replicated.cluster, old, latest) == ErrorCode::NONE
        });
        for other in running.iter().filter(|id| **id != old) {
            assert_eq!(
                commit(&replicated.cluster, *other, 7777),
                ErrorCode::NOT_COORDINATOR,
                "round {round}"
            );
        }
        replicated.cluster.kill(old);
        let witness = running.iter().copied().find(|id| *id != old).unwrap();
        until("another one knows the offset", || {
            let new = coordinator(&replicated.cluster, witness);
            replicated.cluster.is_up(new) && committed(&replicated.cluster, new) == Ok(latest)
        });
        replicated.cluster.start_all(&[old]);
        replicated.settles();
    }
}

#[test]
fn a_streams_member_learns_why_its_internal_topic_is_not_created() {
    let cluster = ReplicatedTopic::new("1").cluster;
    let mut request = StreamsGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    };
    let changelog = TopicInfo {
        name: "g-changelog".into(),
        replication_factor: 4,
        ..Default::default()
    };
    request
        .topology
        .get_or_insert_default()
        .subtopologies
        .push(Subtopology {
            subtopology_id: "0".into(),
            source_topics: vec!["t".into()],
            state_changelog_topics: vec![changelog],
            ..Default::default()
        });
    until("there is a coordinator", || coordinator(&cluster, 1) > 0);
    until("the status names the cause", || {
        let statuses = cluster
            .ask(coordinator(&cluster, 1), &request, 0)
            .status
            .unwrap_or_default();
        statuses
            .iter()
            .any(|status| status.status_detail.contains("INVALID_REPLICATION_FACTOR"))
    });
}

fn fetch_error(cluster: &Cluster, from: i32) -> ErrorCode {
    let request = requests::fetch("t", 0);
    cluster.ask(from, &request, 12).responses[0].partitions[0].error_code
}

#[test]
fn a_broker_serves_without_controllers_and_sends_clients_away_when_it_is_cut_off() {
    let settings = [
        "broker.session.timeout.ms=1500",
        "broker.heartbeat.interval.ms=100",
        "offsets.topic.replication.factor=1",
    ];
    let mut cluster = Cluster::new(&[Role::Broker, Role::Broker, Role::Controller], &settings);
    // Only the brokers need the short session. On a busy machine, the controller would fence them.
    cluster
        .node_mut(3)
        .set(&["broker.session.timeout.ms=3600000"]);
    cluster.start_all(&[1, 3]);
    assert_eq!(cluster.create_topic(1, "t", 1), ErrorCode::NONE);
    until("1 coordinates", || {
        coordinator(&cluster, 1) == 1 && commit(&cluster, 1, 7) == ErrorCode::NONE
    });
    cluster.start_all(&[2]);
    until("1 knows of 2", || cluster.alive(1) == [1, 2]);

    cluster.kill(3);
    until("1 asks 2", || cluster.dialled(2) > 0);
    cluster.kill(2);
    let dialled = cluster.dialled(2);
    until("1 has found that 2 is gone", || {
        cluster.dialled(2) > dialled + 1
    });
    // If 2 was slow or died during a request, 1 was briefly cut off and now reloads its groups.
    until("1 serves on its own", || {
        let found = (
            coordinator(&cluster, 1),
            committed(&cluster, 1),
            fetch_error(&cluster, 1),
        );
        equal(found, (1, Ok(7), ErrorCode::NONE))
    });

    let mut waiting = cluster.client(1).stream;
    // With one worker, the first connection is served before a later one.
    cluster.metadata(1);
    cluster.make_unreachable(2);
    assert_eq!(
        waiting.read(&mut [0]).unwrap(),
        0,
        "open connections are closed"
    );
    assert_eq!(
        (coordinator(&cluster, 1), committed(&cluster, 1)),
        (-1, Err(ErrorCode::NOT_COORDINATOR))
    );
    assert_eq!(commit(&cluster, 1, 8), ErrorCode::NOT_COORDINATOR);
    assert_eq!(fetch_error(&cluster, 1), ErrorCode::NOT_LEADER_OR_FOLLOWER);
    assert_eq!(
        cluster.create_topic(1, "other", 1),
        ErrorCode::NOT_CONTROLLER
    );
    assert_eq!(cluster.alive(1), [2]);
    assert!(
        cluster
            .ask(1, &ListGroupsRequest::default(), 4)
            .groups
            .is_empty()
    );
    let topics = cluster.metadata(1).topics;
    assert!(
        topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .all(|partition| partition.leader_id == -1)
    );

    cluster.start_all(&[3]);
    until("1 serves again", || committed(&cluster, 1) == Ok(7));
    until("1 leads again", || {
        fetch_error(&cluster, 1) == ErrorCode::NONE
    });
}

#[test]
fn groups_of_a_protocol_that_is_off_and_groups_without_a_name_are_not_described() {
    let cluster = Cluster::started_with(
        &[Role::Both],
        &["group.coordinator.rebalance.protocols=classic,consumer"],
    );
    let request = ConsumerGroupDescribeRequest {
        group_ids: vec!["".into()],
        ..Default::default()
    };
    assert_eq!(
        cluster.ask(1, &request, 0).groups[0].error_code,
        ErrorCode::INVALID_GROUP_ID
    );
    let request = StreamsGroupDescribeRequest {
        group_ids: vec!["g".into()],
        ..Default::default()
    };
    assert_eq!(
        cluster.ask(1, &request, 0).groups[0].error_code,
        ErrorCode::UNSUPPORTED_VERSION
    );
}
