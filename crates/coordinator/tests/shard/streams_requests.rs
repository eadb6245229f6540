//! Single heartbeats of streams groups' members, and the responses that they depend on.

use klamm_coordinator::{GroupSettings, Response};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::streams_group_heartbeat_request::{
    CopartitionGroup, Endpoint, Subtopology, TaskIds, TopicInfo, Topology,
};
use klamm_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use crate::shard::consumer_requests;
use crate::shard::driver::Driver;

const GROUP: &str = "g";

fn driver() -> Driver {
    let mut settings = GroupSettings::default();
    settings.streams.initial_rebalance_delay_ms.default = 0;
    settings.streams.assignment_interval_ms.default = 0;
    let mut driver = Driver::new(settings);
    driver.ensure_topic("a", 2);
    driver.ensure_topic("b", 2);
    driver
}

fn reading(id: &'static str, topics: &[&'static str]) -> Subtopology<'static> {
    Subtopology {
        subtopology_id: id.into(),
        source_topics: topics.iter().map(|topic| (*topic).into()).collect(),
        ..Subtopology::default()
    }
}

fn join_with(
    member_id: &'static str,
    epoch: i32,
    subtopologies: Vec<Subtopology<'static>>,
) -> StreamsGroupHeartbeatRequest<'static> {
    StreamsGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: member_id.into(),
        process_id: Some(member_id.into()),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology {
            epoch,
            subtopologies,
        }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..StreamsGroupHeartbeatRequest::default()
    }
}

fn join(member_id: &'static str) -> StreamsGroupHeartbeatRequest<'static> {
    join_with(member_id, 0, vec![reading("0", &["a"])])
}

/// A later heartbeat of the member that got `joined`.
fn follow_up(
    joined: &StreamsGroupHeartbeatResponse<'static>,
) -> StreamsGroupHeartbeatRequest<'static> {
    StreamsGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: joined.member_id.clone(),
        member_epoch: joined.member_epoch,
        endpoint_information_epoch: joined.endpoint_information_epoch,
        ..StreamsGroupHeartbeatRequest::default()
    }
}

fn beat(
    driver: &mut Driver,
    request: &StreamsGroupHeartbeatRequest<'_>,
) -> StreamsGroupHeartbeatResponse<'static> {
    let context = driver.context(1, "streams");
    let step = driver.shard.streams_group_heartbeat(&context, request);
    match driver.response_to(step) {
        Response::StreamsGroupHeartbeat(answer) => answer.0,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_task_is_its_members_until_the_revocation_and_a_lost_revocation_is_repeated() {
    let mut driver = driver();
    let joined = beat(&mut driver, &join("first"));
    beat(&mut driver, &join("second"));

    let request = StreamsGroupHeartbeatRequest {
        active_tasks: Some(vec![TaskIds {
            subtopology_id: "0".into(),
            partitions: vec![0, 1],
        }]),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..follow_up(&joined)
    };
    for _ in 0..2 {
        let kept = beat(&mut driver, &request)
            .active_tasks
            .expect("an assignment");
        assert_eq!(kept[0].partitions.len(), 1);
    }

    let described = driver.shard.describe_streams_group(GROUP);
    assert_eq!(
        described.members[0].assignment.active_tasks[0].partitions,
        [0, 1]
    );
}

#[test]
fn topologies_differ_by_their_content_and_not_by_the_order_of_copartition_groups() {
    let joining = |member_id, epoch, groups: &[&[i16]]| {
        let group = |indexes: &&[i16]| CopartitionGroup {
            source_topics: indexes.to_vec(),
            ..CopartitionGroup::default()
        };
        let subtopology = Subtopology {
            copartition_groups: groups.iter().map(group).collect(),
            ..reading("0", &["a", "b"])
        };
        join_with(member_id, epoch, vec![subtopology])
    };
    let mut driver = driver();
    for (request, error) in [
        (
            joining("negative", -1, &[]),
            ErrorCode::STREAMS_INVALID_TOPOLOGY,
        ),
        (joining("first", 0, &[&[0, 1], &[1]]), ErrorCode::NONE),
        (joining("reordered", 0, &[&[1], &[1, 0]]), ErrorCode::NONE),
        (
            joining("other", 0, &[&[1]]),
            ErrorCode::STREAMS_INVALID_TOPOLOGY_EPOCH,
        ),
        (joining("newer", 1, &[&[1]]), ErrorCode::INVALID_REQUEST),
    ] {
        assert_eq!(
            beat(&mut driver, &request).error_code,
            error,
            "{}",
            request.member_id
        );
    }
}

#[test]
fn a_join_ignores_the_fixed_repartition_topics_of_other_subtopologies() {
    let internal = |name: &'static str, partitions| TopicInfo {
        name: name.into(),
        partitions,
        ..TopicInfo::default()
    };
    let writer = Subtopology {
        repartition_sink_topics: ["five", "seven", "left", "right"].map(Into::into).into(),
        ..reading("0", &["a"])
    };
    let unrelated = Subtopology {
        repartition_source_topics: vec![internal("five", 5), internal("seven", 7)],
        ..reading("1", &[])
    };
    let joiner = Subtopology {
        repartition_source_topics: vec![internal("left", 0), internal("right", 0)],
        copartition_groups: vec![CopartitionGroup {
            repartition_source_topics: vec![0, 1],
            ..CopartitionGroup::default()
        }],
        ..reading("2", &[])
    };

    let mut driver = driver();
    let context = driver.context(1, "streams");
    let request = join_with("first", 0, vec![writer, unrelated, joiner]);
    let step = driver.shard.streams_group_heartbeat(&context, &request);
    let Response::StreamsGroupHeartbeat(answer) = driver.response_to(step) else {
        panic!("a response to a heartbeat")
    };
    let created: Vec<_> = answer
        .1
        .iter()
        .map(|topic| (&*topic.name, topic.num_partitions))
        .collect();
    assert_eq!(
        created,
        [("five", 5), ("left", 2), ("right", 2), ("seven", 7)]
    );
}

#[test]
fn a_static_member_may_drop_its_rack_but_not_change_its_instance_id() {
    let instance = |instance_id: &'static str| StreamsGroupHeartbeatRequest {
        instance_id: Some(instance_id.into()),
        ..join("first")
    };
    let mut driver = driver();
    let in_rack = StreamsGroupHeartbeatRequest {
        rack_id: Some("r".into()),
        ..instance("i")
    };
    let joined = beat(&mut driver, &in_rack);
    let rack = |driver: &Driver| {
        driver
            .shard
            .describe_streams_group(GROUP)
            .members
            .remove(0)
            .rack_id
    };

    beat(&mut driver, &follow_up(&joined));
    assert_eq!(rack(&driver).as_deref(), Some("r"));
    beat(&mut driver, &instance("i"));
    assert_eq!(rack(&driver), None);
    assert_eq!(
        beat(&mut driver, &instance("j")).error_code,
        ErrorCode::INVALID_REQUEST
    );
}

#[test]
fn endpoints_are_sent_again_when_a_source_topic_returns() {
    let mut driver = driver();
    let endpoint = Endpoint {
        host: "first".into(),
        port: 80,
    };
    beat(
        &mut driver,
        &StreamsGroupHeartbeatRequest {
            user_endpoint: Some(endpoint),
            ..join("first")
        },
    );

    driver.delete_topic("a");
    let joined = beat(&mut driver, &join("second"));
    driver.ensure_topic("a", 2);
    let endpoints = beat(&mut driver, &follow_up(&joined)).partitions_by_user_endpoint;
    assert_eq!(
        endpoints.expect("the list")[0].active_partitions[0].partitions,
        [0, 1]
    );
}

/// A load can read old segments before the cleaner has, and later ones after it has removed their tombstones.
#[test]
fn a_group_replaces_one_of_another_type_whose_tombstones_are_compacted() {
    let mut streams = driver();
    beat(&mut streams, &join("first"));
    let mut consumers = driver();
    consumer_requests::beat(&mut consumers, &consumer_requests::join("second"));

    let mut both = driver();
    both.log = [streams.log.clone(), consumers.log.clone()].concat();
    let shard = both.replayed(GroupSettings::default());
    assert_eq!(shard.describe_consumer_group(GROUP).members.len(), 1);

    both.log = [consumers.log, streams.log].concat();
    let shard = both.replayed(GroupSettings::default());
    assert_eq!(shard.describe_streams_group(GROUP).members.len(), 1);
}
