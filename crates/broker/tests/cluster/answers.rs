//! What clients are told in a cluster by brokers that lack something: a replica, a topic, a live neighbour.

use klamm_harness::in_process::{Cluster, Role, framed, read_frame, requests};
use klamm_harness::waiting::until;
use klamm_log::disk::{Disk, read_file, replace_file};
use klamm_metadata::snapshot::SnapshotId;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use klamm_protocol::messages::describe_producers_request::{
    DescribeProducersRequest, TopicRequest,
};
use klamm_protocol::messages::metadata_request::MetadataRequestTopic;
use klamm_protocol::messages::metadata_response::MetadataResponsePartition;
use klamm_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use klamm_protocol::messages::{
    ApiVersionsRequest, FindCoordinatorRequest, MetadataRequest, OffsetFetchRequest,
};
use std::io::Write;
use std::path::Path;

const SPLIT: &[Role] = &[Role::Controller, Role::Broker, Role::Broker];

/// Makes the topic `t` of one partition with these replicas.
fn create(cluster: &Cluster, replicas: &[i32]) {
    let created = cluster
        .client(2)
        .create(requests::topic_on("t", 1, replicas));
    assert_eq!(created.error_code, ErrorCode::NONE);
    until("both brokers know it", || {
        (2..=3).all(|id| !partitions(cluster, id, "t", 12).is_empty())
    });
}

fn partitions(
    cluster: &Cluster,
    by: i32,
    topic: &'static str,
    version: i16,
) -> Vec<MetadataResponsePartition> {
    let topic = MetadataRequestTopic {
        name: Some(topic.into()),
        ..Default::default()
    };
    let request = MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    cluster.ask(by, &request, version).topics[0]
        .partitions
        .clone()
}

#[test]
fn a_topic_made_on_first_use_is_as_the_file_of_the_broker_that_is_asked_says() {
    let mut cluster = Cluster::new(SPLIT, &[]);
    cluster
        .node_mut(2)
        .set(&["num.partitions=5", "default.replication.factor=2"]);
    cluster.start_all(&[1, 2, 3]);
    until("both brokers are alive", || cluster.alive(2) == [2, 3]);
    let shape = |by, topic| {
        let partitions = partitions(&cluster, by, topic, 12);
        (
            partitions.len(),
            partitions
                .first()
                .map(|partition| partition.replica_nodes.len()),
        )
    };
    assert_eq!(shape(2, "five"), (5, Some(2)));
    assert_eq!(shape(3, "one"), (1, Some(1)));
}

#[test]
fn the_oldest_clients_are_not_told_of_dead_replicas() {
    let mut cluster = Cluster::started(SPLIT);
    create(&cluster, &[2, 3]);
    cluster.kill(3);
    until("the dead replica is left out", || {
        let [partition] = &partitions(&cluster, 2, "t", 0)[..] else {
            return false;
        };
        partition.replica_nodes == [2] && partition.error_code == ErrorCode::REPLICA_NOT_AVAILABLE
    });
    assert_eq!(partitions(&cluster, 2, "t", 1)[0].replica_nodes, [2, 3]);
}

#[test]
fn any_replica_describes_its_producers() {
    let asked = |cluster: &Cluster, by| {
        let topic = |name: &'static str| TopicRequest {
            name: name.into(),
            partition_indexes: vec![0],
        };
        let request = DescribeProducersRequest {
            topics: vec![topic("t"), topic("none")],
        };
        let response = cluster.ask(by, &request, 0);
        [0, 1].map(|topic: usize| response.topics[topic].partitions[0].error_code)
    };
    for (replicas, of_other) in [
        (&[2, 3][..], ErrorCode::NONE),
        (&[2], ErrorCode::NOT_LEADER_OR_FOLLOWER),
    ] {
        let cluster = Cluster::started(SPLIT);
        create(&cluster, replicas);
        assert_eq!(
            asked(&cluster, 2),
            [ErrorCode::NONE, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION]
        );
        assert_eq!(
            asked(&cluster, 3),
            [of_other, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION]
        );
    }
}

#[test]
fn a_partition_that_does_not_exist_cannot_be_moved_to_another_directory() {
    let cluster = Cluster::started(SPLIT);
    create(&cluster, &[2]);
    let moved = |by: i32, partition: i32| {
        let topic = AlterReplicaLogDirTopic {
            name: "t".into(),
            partitions: vec![partition],
        };
        let request = AlterReplicaLogDirsRequest {
            dirs: vec![AlterReplicaLogDir {
                path: "/data".into(),
                topics: vec![topic],
            }],
        };
        cluster.ask(by, &request, 2).results[0].partitions[0].error_code
    };
    let expected = [
        ErrorCode::NONE,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode::REPLICA_NOT_AVAILABLE,
    ];
    assert_eq!([moved(2, 0), moved(2, 9), moved(3, 0)], expected);
}

/// Its answer has no place for an error of the group.
#[test]
fn offset_fetch_v1_puts_the_error_of_a_group_on_every_partition() {
    let cluster = Cluster::started(SPLIT);
    let topic = OffsetFetchRequestTopic {
        name: "t".into(),
        partition_indexes: vec![0, 1],
    };
    let request = OffsetFetchRequest {
        group_id: "g".into(),
        topics: Some(vec![topic]),
        ..Default::default()
    };
    let response = cluster.ask(2, &request, 1);
    let told = response.topics[0].partitions.iter();
    let told: Vec<_> = told
        .map(|partition| (partition.committed_offset, partition.error_code))
        .collect();
    assert_eq!(told, [(-1, ErrorCode::NOT_COORDINATOR); 2]);
}

#[test]
fn find_coordinator_says_why_there_is_none() {
    let cluster = Cluster::started(SPLIT);
    let request = FindCoordinatorRequest {
        coordinator_keys: vec!["g".into()],
        ..Default::default()
    };
    let response = cluster.ask(2, &request, 4);
    let found = &response.coordinators[0];
    assert_eq!(found.error_code, ErrorCode::COORDINATOR_NOT_AVAILABLE);
    let message = found.error_message.as_deref().unwrap();
    let expected = "__consumer_offsets was not created: INVALID_REPLICATION_FACTOR: ";
    assert!(message.starts_with(expected), "{message}");
}

#[test]
fn an_invalid_key_keeps_its_message_if_the_topic_is_not_created() {
    let cluster = Cluster::started(SPLIT);
    let request = FindCoordinatorRequest {
        key_type: 2,
        coordinator_keys: vec!["g".into(), "g:AAAAAAAAAAAAAAAAAAAAAg:0".into()],
        ..Default::default()
    };
    let response = cluster.ask(2, &request, 6);
    assert_eq!(
        response.coordinators[0].error_message.as_deref(),
        Some("a share coordinator key must have the form groupId:topicId:partition")
    );
}

/// Kafka's storage tool leaves the levels that were chosen in a file beside the metadata log.
#[test]
fn the_features_that_kafka_formatted_a_folder_with_are_those_of_the_cluster() {
    let mut cluster = Cluster::formatted(&[Role::Both], &[], Some("3.8-IV0"));
    let disk = cluster.node(1).disk();
    let folder = Path::new("/data/__cluster_metadata-0");
    let formatted = folder.join(SnapshotId::BOOTSTRAP.to_string());
    let chosen = read_file(disk, &formatted, 1 << 20).unwrap();
    replace_file(disk, Path::new("/data/bootstrap.checkpoint"), &chosen, true).unwrap();
    disk.remove(&formatted).unwrap();
    cluster.start_all(&[1]);
    let request = ApiVersionsRequest {
        client_software_name: "test".into(),
        client_software_version: "1".into(),
        ..Default::default()
    };
    let response = cluster.ask(1, &request, 3);
    let levels = response.finalized_features.iter();
    let levels: Vec<_> = levels
        .map(|feature| (&*feature.name, feature.max_version_level))
        .collect();
    assert_eq!(levels, [("metadata.version", 20)]);
}

#[test]
fn a_newer_api_versions_request_gets_a_response_whatever_follows_its_client_id() {
    let cluster = Cluster::started(&[Role::Both]);
    let mut stream = cluster.client(1).stream;
    // ApiVersions v99 with correlation id 7 and no client id, and then bytes that are not tagged fields.
    let request = [&[0, 18, 0, 99, 0, 0, 0, 7, 0xff, 0xff][..], &[0xff; 16]].concat();
    stream.write_all(&framed(&request)).unwrap();

    let response = read_frame(&mut stream).unwrap();
    assert_eq!(response[..4], 7_i32.to_be_bytes());
    assert_eq!(
        response[4..6],
        ErrorCode::UNSUPPORTED_VERSION.0.to_be_bytes()
    );
}
