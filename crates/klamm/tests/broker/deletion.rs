//! A broker deletes topics, producer state and share group state only when it should.

use std::time::SystemTime;

use klamm_harness::in_process::{Cluster, Role, requests};
use klamm_harness::waiting::equal;
use klamm_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use klamm_protocol::messages::delete_topics_request::DeleteTopicState;
use klamm_protocol::messages::describe_producers_request::TopicRequest;
use klamm_protocol::messages::read_share_group_state_summary_request::{
    PartitionData, ReadStateSummaryData,
};
use klamm_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteGroupsRequest, DeleteTopicsRequest,
    DescribeProducersRequest, ReadShareGroupStateSummaryRequest,
};
use klamm_protocol::{ErrorCode, Uuid};
use klamm_records::{BatchBuilder, NewRecord};

const TOPIC: &str = "orders";

/// Creates a topic with one partition on this broker, and returns its id.
fn create_on(cluster: &Cluster, broker: i32, name: &str) -> Uuid {
    let created = cluster
        .client(1)
        .create(requests::topic_on(name, 1, &[broker]));
    assert_eq!(created.error_code, ErrorCode::NONE, "{name}");
    created.topic_id
}

#[test]
fn no_topic_is_deleted_while_topic_deletion_is_disabled() {
    let cluster = Cluster::started_with(&[Role::Both], &["delete.topic.enable=false"]);
    let topic_id = create_on(&cluster, 1, TOPIC);
    let by_name = DeleteTopicsRequest {
        topic_names: vec![TOPIC.into()],
        timeout_ms: 60_000,
        ..Default::default()
    };
    let by_id = DeleteTopicsRequest {
        topics: vec![DeleteTopicState {
            name: None,
            topic_id,
        }],
        timeout_ms: 60_000,
        ..Default::default()
    };

    // Clients before version 3 do not know the specific error code.
    for (version, expected) in [
        (2, ErrorCode::INVALID_REQUEST),
        (3, ErrorCode::TOPIC_DELETION_DISABLED),
    ] {
        let result = cluster.ask(1, &by_name, version).responses.remove(0);
        assert_eq!(result.name.as_deref(), Some(TOPIC));
        assert_eq!(result.error_code, expected);
    }
    let result = cluster.ask(1, &by_id, 6).responses.remove(0);
    assert_eq!(result.topic_id, topic_id);
    assert_eq!(result.error_code, ErrorCode::TOPIC_DELETION_DISABLED);

    // The controller decides this, so stale broker metadata cannot hide a deletion.
    assert_eq!(
        cluster.create_topic(1, TOPIC, 1),
        ErrorCode::TOPIC_ALREADY_EXISTS
    );
}

#[test]
fn only_the_state_of_an_idle_producer_expires() {
    const ACTIVE: i64 = 7;
    const IDLE: i64 = 8;
    const HOUR_MS: i64 = 3_600_000;
    let settings = [
        "producer.id.expiration.ms=7200000",
        "producer.id.expiration.check.interval.ms=20",
    ];
    let cluster = Cluster::started_with(&[Role::Both], &settings);
    create_on(&cluster, 1, TOPIC);
    let now_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    let produce = |producer_id, age_ms: i64| {
        let mut batch = BatchBuilder::new(0).producer(producer_id, 0, 0);
        batch.append(&NewRecord {
            timestamp: now_ms - age_ms,
            ..NewRecord::default()
        });
        cluster.client(1).produce(TOPIC, 0, &batch.build())
    };
    cluster.until("the first write", || equal(produce(ACTIVE, HOUR_MS), Ok(0)));
    assert_eq!(produce(IDLE, 3 * HOUR_MS), Ok(1));

    let describe = DescribeProducersRequest {
        topics: vec![TopicRequest {
            name: TOPIC.into(),
            partition_indexes: vec![0],
        }],
    };
    cluster.until("the idle producer expires", || {
        let response = cluster.ask(1, &describe, 0);
        let producers = &response.topics[0].partitions[0].active_producers;
        let ids = producers.iter().map(|producer| producer.producer_id);
        equal(Vec::from_iter(ids), [ACTIVE])
    });
    assert_eq!(produce(ACTIVE, HOUR_MS), Ok(0), "a retry is deduplicated");
}

#[test]
fn deleting_a_share_group_deletes_only_its_state_on_another_broker() {
    let settings = [
        "offsets.topic.num.partitions=1",
        "share.coordinator.state.topic.num.partitions=1",
    ];
    let cluster = Cluster::started_with(&[Role::Both, Role::Broker], &settings);
    let topic_id = create_on(&cluster, 1, TOPIC);
    create_on(&cluster, 2, "__share_group_state");
    create_on(&cluster, 1, "__consumer_offsets");
    let stored_offset = |group: &str| {
        let request = ReadShareGroupStateSummaryRequest {
            group_id: group.into(),
            topics: vec![ReadStateSummaryData {
                topic_id,
                partitions: vec![PartitionData::default()],
            }],
        };
        let response = cluster.ask(2, &request, 0);
        let state = &response.results[0].partitions[0];
        state.error_code.check().map(|()| state.start_offset)
    };

    for (group, start_offset) in [("deleted", 3), ("kept", 5)] {
        let partition = AlterShareGroupOffsetsRequestPartition {
            partition_index: 0,
            start_offset,
        };
        let request = AlterShareGroupOffsetsRequest {
            group_id: group.into(),
            topics: vec![AlterShareGroupOffsetsRequestTopic {
                topic_name: TOPIC.into(),
                partitions: vec![partition],
            }],
        };
        cluster.until("both coordinators store the group", || {
            let error_code = cluster.ask(1, &request, 0).error_code;
            equal(
                (error_code, stored_offset(group)),
                (ErrorCode::NONE, Ok(start_offset)),
            )
        });
    }

    let deletion = DeleteGroupsRequest {
        groups_names: vec!["deleted".into()],
    };
    let response = cluster.ask(1, &deletion, 2);
    assert_eq!(response.results[0].error_code, ErrorCode::NONE);
    assert_eq!(["deleted", "kept"].map(stored_offset), [Ok(-1), Ok(5)]);
}
