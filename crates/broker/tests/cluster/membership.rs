//! Nodes join, hand on what only the controller can do, leave, and die.

use std::sync::mpsc::{Receiver, Sender, channel};

use klamm_protocol::messages::create_topics_request::CreatableTopic;
use klamm_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use klamm_protocol::messages::{
    BrokerHeartbeatRequest, CreateTopicsRequest, DescribeClusterRequest, DescribeQuorumRequest,
    MetadataRequest, UnregisterBrokerRequest, UnregisterControllerRequest,
};
use klamm_protocol::{ApiKey, Decode, ErrorCode, Reader, header};

use crate::cluster::nodes::{Cluster, PATIENCE, Role, eventually};

const THREE: &[Role] = &[Role::Both, Role::Both, Role::Both];
const SPLIT: &[Role] = &[Role::Controller, Role::Broker, Role::Broker];

#[test]
fn three_combined_nodes_find_each_other() {
    let cluster = Cluster::started(THREE);
    for id in 1..=3 {
        eventually("all brokers are alive", || cluster.alive(id) == [1, 2, 3]);
    }
    let controller = cluster.active_controller(1);
    assert!((1..=3).contains(&controller));
}

#[test]
fn brokers_and_a_controller_apart() {
    let cluster = Cluster::started(SPLIT);
    for id in 2..=3 {
        eventually("both brokers are alive", || cluster.alive(id) == [2, 3]);
    }
}

/// The ids of the controllers that are registered, as one of them knows it.
fn controllers(cluster: &Cluster, asked: i32) -> Vec<i32> {
    let request = DescribeClusterRequest {
        endpoint_type: 2,
        ..Default::default()
    };
    let response = cluster.ask_controller(asked, &request, 2);
    response.brokers.iter().map(|node| node.broker_id).collect()
}

#[test]
fn a_controller_is_forgotten_when_it_is_asked_for() {
    let mut cluster = Cluster::started(THREE);
    eventually("all controllers are registered", || {
        controllers(&cluster, 1) == [1, 2, 3]
    });
    cluster.kill(3);
    let gone = UnregisterControllerRequest { controller_id: 3 };
    assert_eq!(cluster.ask(1, &gone, 0).error_code, ErrorCode::NONE);
    eventually("it is gone", || {
        (1..=2).all(|id| controllers(&cluster, id) == [1, 2])
    });
    let active = cluster.active_controller(1);
    let again = cluster.ask_controller(active, &gone, 0);
    assert_eq!(again.error_code, ErrorCode::CONTROLLER_ID_NOT_REGISTERED);
    let other = cluster.ask_controller(3 - active, &gone, 0);
    assert_eq!(other.error_code, ErrorCode::NOT_CONTROLLER);
}

#[test]
fn a_broker_that_finds_no_controller_gives_up_when_its_time_is_over() {
    for (roles, alone) in [(THREE, 1), (SPLIT, 2)] {
        let mut cluster = Cluster::new(roles, &["initial.broker.registration.timeout.ms=300"]);
        cluster.begin(alone);
        let expected = format!(
            "broker {alone} could not register within 300 ms (initial.broker.registration.timeout.ms): \
             no active controller answered"
        );
        let refusal = cluster.refusal(alone);
        assert!(refusal.starts_with(&expected), "{refusal}");
    }
}

#[test]
fn any_broker_makes_a_topic() {
    let cluster = Cluster::started(THREE);
    for (by, name) in [(1, "one"), (2, "two"), (3, "three")] {
        assert_eq!(cluster.create_topic(by, name, 3), ErrorCode::NONE);
        assert_eq!(
            cluster.create_topic(by, name, 3),
            ErrorCode::TOPIC_ALREADY_EXISTS
        );
    }
    for id in 1..=3 {
        eventually("all topics are known", || {
            cluster.metadata(id).topics.len() == 3
        });
    }
}

/// A broker that has registered gets replicas while it is not yet ready. They are no strays, though the image
/// that it has when it looks for those may be the one before them.
#[test]
fn replicas_that_are_placed_on_a_starting_broker_stay() {
    let mut cluster = Cluster::new(SPLIT, &[]);
    cluster.start_all(&[1, 2]);
    cluster.begin(3);
    let mut made = 0;
    while !cluster.has_become_ready(3) {
        let topic = CreatableTopic {
            name: format!("t{made}").into(),
            num_partitions: 20,
            replication_factor: 2,
            ..CreatableTopic::default()
        };
        let request = CreateTopicsRequest {
            topics: vec![topic],
            timeout_ms: 10_000,
            ..Default::default()
        };
        match cluster.ask(2, &request, 7).topics[0].error_code {
            ErrorCode::NONE => made += 1,
            error_code => assert_eq!(error_code, ErrorCode::INVALID_REPLICATION_FACTOR),
        }
    }
    let is_replica = |name: &String| name.starts_with('t');
    eventually("all replicas are there", || {
        cluster
            .folders(3)
            .iter()
            .filter(|name| is_replica(name))
            .count()
            == 20 * made
    });
    let folders = cluster.folders(3);
    let strays: Vec<_> = folders
        .iter()
        .filter(|name| name.ends_with("-stray"))
        .collect();
    assert!(strays.is_empty(), "{strays:?}");
}

/// Returns a broker's heartbeats. Each reaches the controller when the sender beside it is dropped.
fn hold_heartbeats(
    cluster: &Cluster,
    broker_id: i32,
) -> Receiver<(BrokerHeartbeatRequest, Sender<()>)> {
    let (hold, heartbeats) = channel();
    cluster.intercept_controller(1, move |request| {
        let mut reader = Reader::new(request);
        let Ok((ApiKey::BrokerHeartbeat, header)) = header::decode_request(&mut reader) else {
            return;
        };
        let heartbeat =
            BrokerHeartbeatRequest::decode(&mut reader, header.request_api_version).unwrap();
        let (held, released) = channel();
        if heartbeat.broker_id == broker_id && hold.send((heartbeat, held)).is_ok() {
            let _ = released.recv();
        }
    });
    heartbeats
}

#[test]
fn a_broker_that_has_asked_to_stop_never_asks_to_serve_again() {
    let mut cluster = Cluster::new(SPLIT, &["broker.heartbeat.interval.ms=1"]);
    cluster.start_all(&[1, 2]);
    let heartbeats = hold_heartbeats(&cluster, 3);
    let wishes = std::thread::spawn(move || {
        let mut wishes = heartbeats.iter().map(|(heartbeat, _held)| heartbeat);
        wishes
            .find(|heartbeat| heartbeat.want_shut_down)
            .expect("it asks to stop");
        // The next start ends the count.
        wishes
            .take_while(|heartbeat| !heartbeat.want_fence)
            .filter(|it| !it.want_shut_down)
            .count()
    });
    cluster.start_all(&[3]);
    cluster.stop(3);
    cluster.start_all(&[3]);
    assert!(
        wishes.join().unwrap() <= 1,
        "only one heartbeat may have been on its way"
    );
}

/// Its epoch is stale from then on, whatever it waits for.
#[test]
fn a_broker_that_is_unregistered_while_it_starts_registers_again() {
    let mut cluster = Cluster::new(SPLIT, &[]);
    cluster.start_all(&[1, 2]);
    let heartbeats = hold_heartbeats(&cluster, 3);
    cluster.begin(3);
    let mut stale_epoch = -1;
    // A broker wants to stay fenced while it catches up, and then waits to be unfenced.
    for want_fence in [true, false, true] {
        let (heartbeat, _held) = std::iter::repeat_with(|| heartbeats.recv_timeout(PATIENCE))
            .map(|held| held.expect("it goes on with its start"))
            .find(|(it, _)| it.broker_epoch > stale_epoch && it.want_fence == want_fence)
            .unwrap();
        stale_epoch = heartbeat.broker_epoch;
        assert!(
            !cluster.has_become_ready(3),
            "it was registered before it was ready"
        );
        let request = UnregisterBrokerRequest { broker_id: 3 };
        assert_eq!(cluster.ask(2, &request, 0).error_code, ErrorCode::NONE);
    }
    drop(heartbeats);
    cluster.ready(3);
    eventually("it is alive", || cluster.alive(2) == [2, 3]);
}

#[test]
fn a_topic_that_is_asked_for_is_there_at_once() {
    let cluster = Cluster::started(SPLIT);
    for (id, name) in [(2, "two"), (3, "three")] {
        let topic = klamm_protocol::messages::metadata_request::MetadataRequestTopic {
            name: Some(name.into()),
            ..Default::default()
        };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: true,
            ..MetadataRequest::default()
        };
        assert_eq!(
            cluster.ask(id, &request, 12).topics[0].error_code,
            ErrorCode::NONE
        );
    }
}

#[test]
fn a_controller_that_is_not_active_says_so() {
    let cluster = Cluster::started(THREE);
    let active = cluster.active_controller(1);
    let standby = (1..=3).find(|id| *id != active).unwrap();
    let topic = CreatableTopic {
        name: "t".into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: 1000,
        ..Default::default()
    };
    let refused = cluster.ask_controller(standby, &request, 7);
    assert_eq!(refused.topics[0].error_code, ErrorCode::NOT_CONTROLLER);
    assert_eq!(
        cluster.ask_controller(active, &request, 7).topics[0].error_code,
        ErrorCode::NONE
    );
}

/// Far longer than a test waits, so a test fails if its cluster waits for a session to end.
const ENDLESS_SESSION: &str = "broker.session.timeout.ms=3600000";

#[test]
fn a_killed_broker_is_fenced_at_once() {
    let mut cluster = Cluster::started_with(SPLIT, &[ENDLESS_SESSION]);
    eventually("both brokers are alive", || cluster.alive(2) == [2, 3]);
    cluster.kill(3);
    eventually("the killed one is fenced", || cluster.alive(2) == [2]);
    let fenced: Vec<_> = cluster
        .describe(2)
        .brokers
        .iter()
        .filter(|b| b.is_fenced)
        .map(|b| b.broker_id)
        .collect();
    assert_eq!(fenced, [3]);
    cluster.start_all(&[3]);
    eventually("it is back", || cluster.alive(2) == [2, 3]);
}

#[test]
fn a_killed_broker_can_start_again_at_once() {
    let mut cluster = Cluster::started_with(SPLIT, &[ENDLESS_SESSION]);
    for _ in 0..3 {
        cluster.kill(3);
        cluster.start_all(&[3]);
    }
    eventually("it is back", || cluster.alive(2) == [2, 3]);
}

#[test]
fn a_killed_controller_takes_its_broker_along() {
    let mut cluster = Cluster::started_with(THREE, &[ENDLESS_SESSION]);
    eventually("all brokers are alive", || cluster.alive(1).len() == 3);
    let dead = cluster.active_controller(1);
    let left: Vec<i32> = (1..=3).filter(|id| *id != dead).collect();
    cluster.kill(dead);
    eventually("the killed one is fenced", || {
        cluster.alive(left[0]) == left
    });
    assert_eq!(cluster.create_topic(left[1], "after", 2), ErrorCode::NONE);
    cluster.start_all(&[dead]);
    eventually("it is back", || cluster.alive(left[0]) == [1, 2, 3]);
}

#[test]
fn a_broker_that_stops_hands_its_leaderships_over() {
    // The stop must not wait for the next regular heartbeat of the other broker.
    let mut cluster = Cluster::started_with(
        SPLIT,
        &[ENDLESS_SESSION, "broker.heartbeat.interval.ms=600000"],
    );
    eventually("both brokers are alive", || cluster.alive(2) == [2, 3]);
    assert_eq!(cluster.create_topic(2, "t", 2), ErrorCode::NONE);
    eventually("it is known", || cluster.metadata(2).topics.len() == 1);
    let leader = cluster.metadata(2).topics[0].partitions[0].leader_id;
    let other = 5 - leader;
    cluster.stop(leader);
    let partition = cluster.metadata(other).topics[0].partitions[0].clone();
    assert_eq!(
        (partition.leader_id, partition.error_code),
        (other, ErrorCode::NONE)
    );
    assert_eq!(cluster.alive(other), [other]);
    cluster.start_all(&[leader]);
    eventually("it is back", || cluster.alive(other) == [2, 3]);
}

#[test]
fn brokers_learn_that_the_only_controllers_broker_has_stopped() {
    let mut cluster = Cluster::started(&[Role::Both, Role::Broker, Role::Broker]);
    eventually("all brokers are alive", || {
        (2..=3).all(|id| cluster.alive(id) == [1, 2, 3])
    });
    cluster.stop(1);
    eventually("broker 1 is fenced", || {
        (2..=3).all(|id| cluster.alive(id) == [2, 3])
    });
}

#[test]
fn all_nodes_stop_and_start_again() {
    let mut cluster = Cluster::started(THREE);
    assert_eq!(cluster.create_topic(1, "kept", 3), ErrorCode::NONE);
    for id in 1..=3 {
        cluster.stop(id);
    }
    cluster.start_all(&[1, 2, 3]);
    eventually("all brokers are alive", || cluster.alive(2) == [1, 2, 3]);
    assert_eq!(cluster.metadata(3).topics.len(), 1);
}

/// Nodes can tell a metadata log that stands still from one in which nothing happens.
#[test]
fn metadata_goes_on_while_nothing_happens() {
    let cluster = Cluster::started(&[Role::Controller, Role::Broker]);
    let high_watermark = || {
        let partition = PartitionData { partition_index: 0 };
        let topic = TopicData {
            topic_name: "__cluster_metadata".into(),
            partitions: vec![partition],
        };
        let request = DescribeQuorumRequest {
            topics: vec![topic],
        };
        cluster.ask_controller(1, &request, 2).topics[0].partitions[0].high_watermark
    };
    eventually("the broker is alive", || cluster.alive(2) == [2]);
    let before = high_watermark();
    eventually("records that change nothing are written", || {
        high_watermark() >= before + 5
    });
}
