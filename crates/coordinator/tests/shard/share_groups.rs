//! Share groups as a broker drives them: heartbeats, and the states that are initialised and deleted for
//! them.

use klamm_coordinator::assignor::Partitions;
use klamm_coordinator::{
    Answer, BoundedSetting, GroupSettings, RequestContext, Response, Shard, ShareGroupSettings,
    ShareStateStart, Step,
};
use klamm_metadata::MetadataRecord;
use klamm_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use klamm_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use klamm_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, PartitionRecord,
    RemoveTopicRecord, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicRecord,
};
use klamm_protocol::{ErrorCode, Uuid};

use crate::shard::driver::{Driver, Event};

const TOPIC: Uuid = Uuid([3; 16]);
const SESSION_MS: i64 = 10_000;

fn driver(partitions: std::ops::Range<i32>) -> Driver {
    let at_once = |default| BoundedSetting {
        default,
        min: 0,
        max: i32::MAX,
    };
    let share = ShareGroupSettings {
        session_timeout_ms: at_once(SESSION_MS as i32),
        assignment_interval_ms: at_once(0),
        max_size: 3,
        ..ShareGroupSettings::default()
    };
    let mut driver = Driver::new(GroupSettings {
        share,
        ..GroupSettings::default()
    });
    let topic = TopicRecord {
        name: "t".into(),
        topic_id: TOPIC,
    };
    driver.change_cluster(&[MetadataRecord::from(topic)]);
    grow(&mut driver, partitions);
    driver
}

fn grow(driver: &mut Driver, partitions: std::ops::Range<i32>) {
    let partition = |partition_id| {
        let record = PartitionRecord {
            partition_id,
            topic_id: TOPIC,
            replicas: vec![1],
            isr: vec![1],
            leader: 1,
            ..Default::default()
        };
        MetadataRecord::from(record)
    };
    driver.change_cluster(&partitions.map(partition).collect::<Vec<_>>());
}

/// The answer to a request, once its records are committed.
fn call(
    driver: &mut Driver,
    request: impl FnOnce(&mut Shard, &RequestContext<'_>) -> Step<'static>,
) -> Response {
    let context = driver.context(1, "c");
    let step = request(&mut driver.shard, &context);
    let mut events = Vec::new();
    driver.drive(step, &mut events);
    driver.shard.check_invariants();
    let own = events.into_iter().find_map(|event| match event {
        Event::Answered(Answer { request, response }) if request == context.request => {
            Some(response)
        }
        _ => None,
    });
    own.expect("an answer")
}

fn beat(
    driver: &mut Driver,
    member_id: &str,
    member_epoch: i32,
) -> (
    ShareGroupHeartbeatResponse<'static>,
    Option<ShareStateStart>,
) {
    let request = ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member_id.to_owned().into(),
        member_epoch,
        subscribed_topic_names: (member_epoch == 0).then(|| vec!["t".into()]),
        ..ShareGroupHeartbeatRequest::default()
    };
    match call(driver, |shard, context| {
        shard.share_group_heartbeat(context, &request)
    }) {
        Response::ShareGroupHeartbeat(beat) => *beat,
        other => panic!("{other:?}"),
    }
}

/// Epoch and partitions of an answer without an error; `None` where it says nothing about partitions.
fn told(response: &ShareGroupHeartbeatResponse<'_>) -> (i32, Option<Vec<i32>>) {
    assert_eq!(response.error_code, ErrorCode::NONE, "{response:?}");
    let assignment = response.assignment.as_ref();
    let partitions =
        |topics: &klamm_protocol::messages::share_group_heartbeat_response::Assignment| -> Vec<i32> {
            topics.topic_partitions.iter().flat_map(|topic| topic.partitions.clone()).collect()
        };
    (response.member_epoch, assignment.map(partitions))
}

fn started(driver: &mut Driver, start: &ShareStateStart, is_done: bool) {
    let mut partitions = Partitions::new();
    for partition in &start.partitions {
        partitions
            .entry(partition.topic_id)
            .or_default()
            .insert(partition.partition);
    }
    let noted = call(driver, |shard, context| {
        shard.share_state_started(context, &start.group_id, &partitions, is_done)
    });
    assert_eq!(noted, Response::ShareStateNoted(Ok(())));
}

/// Partition and start offset of each state that is to be initialised.
fn starts(start: Option<&ShareStateStart>) -> Vec<(i32, i64)> {
    let partitions = start.into_iter().flat_map(|start| &start.partitions);
    partitions
        .map(|partition| (partition.partition, partition.start_offset))
        .collect()
}

#[test]
fn partitions_are_assigned_once_they_have_a_state() {
    let mut driver = driver(0..2);
    let (joined, start) = beat(&mut driver, "a", 0);
    assert_eq!(told(&joined), (2, Some(vec![])));
    assert_eq!(starts(start.as_ref()), [(0, -1), (1, -1)]);
    assert_eq!(start.as_ref().map(|start| start.state_epoch), Some(2));
    assert_eq!(beat(&mut driver, "a", 2).1, None, "it is under way");

    started(&mut driver, &start.unwrap(), true);
    assert_eq!(told(&beat(&mut driver, "a", 2).0), (3, Some(vec![0, 1])));
    assert_eq!(
        told(&beat(&mut driver, "a", 2).0),
        (3, None),
        "its answer was lost"
    );
    assert_eq!(told(&beat(&mut driver, "b", 0).0), (4, Some(vec![0])));
    assert_eq!(told(&beat(&mut driver, "a", 3).0), (4, Some(vec![1])));

    grow(&mut driver, 2..3);
    let (_, start) = beat(&mut driver, "a", 4);
    assert_eq!(
        starts(start.as_ref()),
        [(2, 0)],
        "nothing is missed of a topic that the group knows"
    );
}

#[test]
fn an_initialisation_that_fails_or_is_never_heard_of_is_tried_again() {
    let mut driver = driver(0..1);
    let (_, start) = beat(&mut driver, "a", 0);
    started(&mut driver, &start.unwrap(), false);
    let (_, start) = beat(&mut driver, "a", 2);
    assert_eq!(starts(start.as_ref()), [(0, -1)]);
    let mut events = Vec::new();
    for _ in 0..4 {
        assert_eq!(beat(&mut driver, "a", 2).1, None);
        driver.advance(7_500, &mut events);
    }
    assert_eq!(starts(beat(&mut driver, "a", 2).1.as_ref()), [(0, -1)]);
}

#[test]
fn members_are_refused_leave_and_are_missed() {
    let mut driver = driver(0..1);
    let code = |(response, _): (ShareGroupHeartbeatResponse<'_>, _)| response.error_code;
    assert_eq!(
        code(beat(&mut driver, "a", 1)),
        ErrorCode::GROUP_ID_NOT_FOUND
    );
    for member in ["a", "b", "c"] {
        assert_eq!(code(beat(&mut driver, member, 0)), ErrorCode::NONE);
    }
    assert_eq!(
        code(beat(&mut driver, "d", 0)),
        ErrorCode::GROUP_MAX_SIZE_REACHED
    );
    assert_eq!(
        code(beat(&mut driver, "d", 4)),
        ErrorCode::UNKNOWN_MEMBER_ID
    );
    assert_eq!(
        code(beat(&mut driver, "a", 1)),
        ErrorCode::FENCED_MEMBER_EPOCH
    );
    assert_eq!(
        code(beat(&mut driver, "a", 99)),
        ErrorCode::FENCED_MEMBER_EPOCH
    );
    assert_eq!(code(beat(&mut driver, "a", -2)), ErrorCode::INVALID_REQUEST);
    assert_eq!(told(&beat(&mut driver, "a", -1).0), (-1, None));

    let mut events = Vec::new();
    driver.advance(SESSION_MS / 2, &mut events);
    beat(&mut driver, "b", 3);
    driver.advance(SESSION_MS / 2, &mut events);
    let described = driver.shard.describe_share_group("g");
    let members: Vec<&str> = described
        .members
        .iter()
        .map(|member| &*member.member_id)
        .collect();
    assert_eq!((members, &*described.group_state), (vec!["b"], "Stable"));
    driver.advance(SESSION_MS, &mut events);
    let described = driver.shard.describe_share_group("g");
    let epochs = (described.group_epoch, described.assignment_epoch);
    assert_eq!((&*described.group_state, epochs), ("Empty", (7, 7)));
    let replayed = driver.replayed(GroupSettings::default());
    assert_eq!(replayed.describe_share_group("g"), described);
}

#[test]
fn a_silent_member_is_removed_even_if_the_log_refuses_that_at_first() {
    let mut driver = driver(0..1);
    beat(&mut driver, "a", 0);
    driver.next_append_error = Some(ErrorCode::NOT_ENOUGH_REPLICAS);
    driver.advance(SESSION_MS, &mut Vec::new());
    assert_eq!(
        (
            driver.append_failures,
            driver.shard.describe_share_group("g").members.len()
        ),
        (1, 1)
    );
    driver.advance(1_000, &mut Vec::new());
    assert!(driver.shard.describe_share_group("g").members.is_empty());
}

#[test]
fn offsets_are_altered_and_deleted_while_nobody_is_there() {
    let mut driver = driver(0..2);
    let partition = |partition_index, start_offset| AlterShareGroupOffsetsRequestPartition {
        partition_index,
        start_offset,
    };
    let topic = AlterShareGroupOffsetsRequestTopic {
        topic_name: "t".into(),
        partitions: vec![partition(1, 5), partition(7, 5)],
    };
    let request = AlterShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: vec![topic],
    };
    let altered = call(&mut driver, |shard, context| {
        shard.alter_share_group_offsets(context, &request)
    });
    let Response::AlterShareGroupOffsets(altered) = altered else {
        panic!("{altered:?}")
    };
    let (response, start) = *altered;
    let codes: Vec<_> = response.responses[0]
        .partitions
        .iter()
        .map(|partition| partition.error_code)
        .collect();
    assert_eq!(
        codes,
        [ErrorCode::NONE, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION]
    );
    assert_eq!(starts(start.as_ref()), [(1, 5)]);
    started(&mut driver, &start.unwrap(), true);
    assert_eq!(
        driver.shard.share_group_partitions("g"),
        Ok([(TOPIC, [1].into())].into())
    );

    let topic = |name: &'static str| DeleteShareGroupOffsetsRequestTopic {
        topic_name: name.into(),
    };
    let request = DeleteShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: vec![topic("t"), topic("u")],
    };
    let deleted = call(&mut driver, |shard, context| {
        shard.delete_share_group_offsets(context, &request)
    });
    let Response::DeleteShareGroupOffsets(deleted) = deleted else {
        panic!("{deleted:?}")
    };
    let (response, end) = *deleted;
    assert_eq!(
        response.responses[0].error_code,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
    );
    assert_eq!(end.unwrap().partitions, [(TOPIC, [1].into())].into());
    call(&mut driver, |shard, context| {
        shard.share_state_ended(context, "g", &[TOPIC])
    });
    assert_eq!(
        driver.shard.share_group_partitions("g"),
        Ok(Partitions::new())
    );

    beat(&mut driver, "a", 0);
    let refused = call(&mut driver, |shard, context| {
        shard.alter_share_group_offsets(
            context,
            &AlterShareGroupOffsetsRequest {
                group_id: "g".into(),
                topics: vec![],
            },
        )
    });
    let Response::AlterShareGroupOffsets(refused) = refused else {
        panic!("{refused:?}")
    };
    assert_eq!(refused.0.error_code, ErrorCode::NON_EMPTY_GROUP);
}

#[test]
fn a_deleted_group_leaves_nothing_and_a_deleted_topic_no_partitions() {
    let mut driver = driver(0..2);
    let (_, start) = beat(&mut driver, "a", 0);
    started(&mut driver, &start.unwrap(), true);
    let ended = call(&mut driver, |shard, context| {
        shard.end_share_group(context, "g")
    });
    assert_eq!(
        ended,
        Response::EndedShareGroup(Err(ErrorCode::NON_EMPTY_GROUP))
    );
    beat(&mut driver, "a", -1);

    driver.change_cluster(&[MetadataRecord::from(RemoveTopicRecord { topic_id: TOPIC })]);
    let now = driver.now();
    driver.shard.topics_deleted(&[(TOPIC, "t")], now);
    let mut events = Vec::new();
    driver.run_timers(&mut events);
    assert_eq!(
        driver.shard.share_group_partitions("g"),
        Ok(Partitions::new())
    );

    let ended = call(&mut driver, |shard, context| {
        shard.end_share_group(context, "g")
    });
    assert!(matches!(ended, Response::EndedShareGroup(Ok(end)) if end.partitions.is_empty()));
    call(&mut driver, |shard, context| {
        shard.delete_groups(context, &["g"])
    });
    let mut live = std::collections::BTreeMap::new();
    for (key, value) in &driver.log {
        live.insert(key.clone(), value.is_some());
    }
    assert!(live.values().all(|is_live| !is_live), "records are left");
}

#[test]
fn deleting_a_topic_that_no_group_reads_starts_no_scan() {
    let mut driver = driver(0..1);
    beat(&mut driver, "a", 0);
    let deadline_ms = driver.shard.next_deadline_ms();
    let now = driver.now();

    driver
        .shard
        .topics_deleted(&[(Uuid([4; 16]), "other")], now);
    assert_eq!(driver.shard.next_deadline_ms(), deadline_ms);
    driver.shard.topics_deleted(&[(TOPIC, "t")], now);
    assert_eq!(driver.shard.next_deadline_ms(), Some(now.monotonic_ms));
}

#[test]
fn a_job_assigns_a_large_group_while_members_come_and_go() {
    let mut driver = driver(0..2);
    let (_, start) = beat(&mut driver, "a", 0);
    started(&mut driver, &start.unwrap(), true);
    assert!(driver.take_job("g", "a").is_none());

    let mut settings = GroupSettings {
        inline_work_max: 0,
        ..GroupSettings::default()
    };
    settings.share.assignment_interval_ms.default = 0;
    driver.shard.set_settings(settings);
    assert_eq!(told(&beat(&mut driver, "b", 0).0), (2, Some(vec![])));
    assert!(driver.take_job("g", "stranger").is_none());

    // A job is due again if it is dropped, or if the log rejects its result.
    drop(driver.take_job("g", "b").unwrap());
    let job = driver.take_job("g", "b").unwrap();
    driver.next_append_error = Some(ErrorCode::NOT_ENOUGH_REPLICAS);
    driver.finish_job(job, &mut Vec::new());
    let job = driver.take_job("g", "b").unwrap();

    beat(&mut driver, "b", -1);
    beat(&mut driver, "c", 0);
    assert!(driver.take_job("g", "c").is_none(), "one is running");
    driver.finish_job(job, &mut Vec::new());
    assert_eq!(told(&beat(&mut driver, "a", 2).0), (3, Some(vec![0])));

    let job = driver.take_job("g", "a").unwrap();
    driver.finish_job(job, &mut Vec::new());
    assert_eq!(told(&beat(&mut driver, "c", 2).0), (5, Some(vec![1])));
    assert!(driver.take_job("g", "c").is_none());
}

#[test]
fn each_reset_of_offsets_has_a_new_state_epoch() {
    let mut driver = driver(0..1);
    let request = AlterShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: vec![AlterShareGroupOffsetsRequestTopic {
            topic_name: "t".into(),
            partitions: vec![AlterShareGroupOffsetsRequestPartition::default()],
        }],
    };
    for expected_epoch in [2, 3] {
        let altered = call(&mut driver, |shard, context| {
            shard.alter_share_group_offsets(context, &request)
        });
        let Response::AlterShareGroupOffsets(altered) = altered else {
            panic!("{altered:?}")
        };
        let start = altered.1.unwrap();
        assert_eq!(start.state_epoch, expected_epoch);
        started(&mut driver, &start, true);
        let described = driver.shard.describe_share_group("g");
        assert_eq!(described.group_epoch, expected_epoch);
    }
}
