//! Single requests of consumers, and the responses that they depend on.

use klamm_coordinator::assignor::ConsumerAssignor;
use klamm_coordinator::{GroupSettings, OffsetsProducer, Response};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use klamm_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, OffsetCommitRequest,
    SyncGroupRequest,
};

use crate::shard::driver::Driver;

const GROUP: &str = "g";

fn driver(settings: GroupSettings) -> Driver {
    let mut driver = Driver::new(settings);
    driver.ensure_topic("t", 4);
    driver
}

pub(crate) fn join(member_id: &'static str) -> ConsumerGroupHeartbeatRequest<'static> {
    ConsumerGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: member_id.into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..ConsumerGroupHeartbeatRequest::default()
    }
}

pub(crate) fn beat(
    driver: &mut Driver,
    request: &ConsumerGroupHeartbeatRequest<'_>,
) -> ConsumerGroupHeartbeatResponse<'static> {
    let context = driver.context(1, "consumer");
    let step = driver
        .shard
        .consumer_group_heartbeat(&context, request, &|_| true, 0);
    match driver.response_to(step) {
        Response::ConsumerGroupHeartbeat(response) => response,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_regular_expression_without_topics_releases_the_members_partitions() {
    let mut driver = driver(GroupSettings::default());
    let request = ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some("t".into()),
        ..join("a")
    };
    beat(&mut driver, &request);
    let before = driver.shard.describe_consumer_group(GROUP).group_epoch;

    let request = ConsumerGroupHeartbeatRequest {
        subscribed_topic_regex: Some("none".into()),
        ..request
    };
    // Another member's name keeps the group's topics the same, so only the expression calls for an epoch.
    beat(&mut driver, &join("b"));
    beat(&mut driver, &request);
    assert_eq!(
        driver.shard.describe_consumer_group(GROUP).group_epoch,
        before + 2
    );
}

#[test]
fn a_tied_vote_goes_to_the_first_configured_assignor() {
    use ConsumerAssignor::{Range, Uniform};
    let settings = |assignors: &[ConsumerAssignor]| {
        let mut settings = GroupSettings::default();
        settings.consumer.assignors = assignors.to_vec();
        settings
    };
    let mut driver = driver(settings(&[Range, Uniform]));
    let mut elected_after = |member_id, assignor: &'static str| {
        let request = ConsumerGroupHeartbeatRequest {
            server_assignor: Some(assignor.into()),
            ..join(member_id)
        };
        beat(&mut driver, &request);
        driver.shard.describe_consumer_group(GROUP).assignor_name
    };
    assert_eq!(elected_after("a", "uniform"), "uniform");
    assert_eq!(elected_after("b", "range"), "range");
    assert_eq!(elected_after("c", "uniform"), "uniform");

    // Votes for an assignor that was removed from the settings no longer count.
    let reloaded = driver.replayed(settings(&[Range]));
    assert_eq!(
        reloaded.describe_consumer_group(GROUP).assignor_name,
        "range"
    );
}

#[test]
fn a_consumer_cannot_change_its_instance_id() {
    let mut driver = driver(GroupSettings::default());
    beat(&mut driver, &join("a"));
    let request = ConsumerGroupHeartbeatRequest {
        instance_id: Some("i".into()),
        ..join("a")
    };
    assert_eq!(
        beat(&mut driver, &request).error_code,
        ErrorCode::INVALID_REQUEST
    );
}

#[test]
fn a_sync_to_a_loading_coordinator_makes_the_member_join_again() {
    let mut driver = driver(GroupSettings::default());
    _ = driver.shard.unload(driver.now());
    driver.shard.start_loading();

    let request = SyncGroupRequest {
        group_id: GROUP.into(),
        ..SyncGroupRequest::default()
    };
    let context = driver.context(3, "classic");
    let step = driver.shard.sync_group(&context, &request);
    let Response::SyncGroup(response) = &step.answers[0].response else {
        panic!("{:?}", step.answers)
    };
    assert_eq!(response.error_code, ErrorCode::REBALANCE_IN_PROGRESS);
}

#[test]
fn a_commit_that_exceeds_the_logs_limit_is_too_large() {
    let mut driver = driver(GroupSettings::default());
    let request = OffsetCommitRequest {
        group_id: GROUP.into(),
        topics: vec![OffsetCommitRequestTopic {
            name: "t".into(),
            topic_id: driver.topic_id("t"),
            partitions: vec![OffsetCommitRequestPartition::default()],
        }],
        ..OffsetCommitRequest::default()
    };
    let producer = OffsetsProducer {
        producer_id: 1,
        producer_epoch: 0,
        verification: None,
    };

    for error in [
        ErrorCode::MESSAGE_TOO_LARGE,
        ErrorCode::RECORD_LIST_TOO_LARGE,
    ] {
        for is_transactional in [false, true] {
            driver.next_append_error = Some(error);
            let context = driver.context(5, "consumer");
            let step = if is_transactional {
                driver.shard.txn_offset_commit(&context, producer, &request)
            } else {
                driver.shard.offset_commit(&context, &request)
            };
            let Response::OffsetCommit(response) = driver.response_to(step) else {
                panic!("a response to a commit")
            };
            assert_eq!(
                response.topics[0].partitions[0].error_code,
                ErrorCode::INVALID_COMMIT_OFFSET_SIZE
            );
        }
    }
}
