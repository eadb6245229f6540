//! Nodes join, hand on what only the controller can do, leave, and die.

use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use klamm_harness::in_process::{CONTROLLER, Cluster, Role, requests};
use klamm_harness::waiting::{PATIENCE, equal, until};
use klamm_log::disk::Disk;
use klamm_protocol::messages::controller_registration_request::Listener;
use klamm_protocol::messages::{
    BrokerHeartbeatRequest, ControllerRegistrationRequest, CreateTopicsRequest,
    DescribeClusterRequest, MetadataRequest, UnregisterBrokerRequest, UnregisterControllerRequest,
};
use klamm_protocol::{ApiKey, Decode, ErrorCode, Reader, header};

const THREE: &[Role] = &[Role::Both, Role::Both, Role::Both];
const SPLIT: &[Role] = &[Role::Controller, Role::Broker, Role::Broker];

#[test]
fn three_combined_nodes_find_each_other() {
    let cluster = Cluster::started(THREE);
    for id in 1..=3 {
        until("all brokers are alive", || cluster.alive(id) == [1, 2, 3]);
    }
    let controller = cluster.active_controller(1);
    assert!((1..=3).contains(&controller));
}

#[test]
fn brokers_and_a_controller_apart() {
    let cluster = Cluster::started(SPLIT);
    for id in 2..=3 {
        until("both brokers are alive", || cluster.alive(id) == [2, 3]);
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
fn a_controller_is_forgotten_when_it_is_asked_for_unless_it_is_a_voter() {
    // A busy machine must not cause an election, after which a broker would send its request twice.
    let mut cluster = Cluster::started_with(THREE, &["controller.quorum.fetch.timeout.ms=15000"]);
    until("all controllers are registered", || {
        controllers(&cluster, 1) == [1, 2, 3]
    });
    let former_voter = ControllerRegistrationRequest {
        controller_id: 4,
        listeners: vec![Listener {
            name: "CONTROLLER".into(),
            host: "127.0.0.1".into(),
            ..Default::default()
        }],
        ..Default::default()
    };
    until("the active controller takes the registration", || {
        (1..=3).any(|id| cluster.ask_controller(id, &former_voter, 0).error_code == ErrorCode::NONE)
    });
    until("the fourth is registered", || {
        controllers(&cluster, 1) == [1, 2, 3, 4]
    });

    cluster.kill(3);
    until("the other two agree on a controller", || {
        (1..=2).any(|active| (1..=2).all(|id| cluster.active_controller(id) == active))
    });
    for controller_id in 1..=3 {
        let voter = UnregisterControllerRequest { controller_id };
        assert_eq!(
            cluster.ask(1, &voter, 0).error_code,
            ErrorCode::INVALID_REQUEST
        );
    }

    let gone = UnregisterControllerRequest { controller_id: 4 };
    assert_eq!(cluster.ask(1, &gone, 0).error_code, ErrorCode::NONE);
    until("it is gone", || {
        (1..=2).all(|id| controllers(&cluster, id) == [1, 2, 3])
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
        cluster.node_mut(alone).begin();
        let expected = format!(
            "broker {alone} could not register within 300 ms (initial.broker.registration.timeout.ms): \
             no active controller answered"
        );
        let refusal = cluster.node(alone).refusal();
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
        until("all topics are known", || {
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
    cluster.node_mut(3).begin();
    let mut made = 0;
    while !cluster.node(3).is_ready() {
        let name = format!("t{made}");
        let topic = requests::topic(&name, 20, 2, &[]);
        match cluster.client(2).create(topic).error_code {
            ErrorCode::NONE => made += 1,
            error_code => assert_eq!(error_code, ErrorCode::INVALID_REPLICATION_FACTOR),
        }
    }
    let folders = until("all replicas are there", || {
        let entries = cluster.node(3).disk().list(Path::new("/data")).unwrap();
        let folders: Vec<_> = entries.into_iter().map(|entry| entry.name).collect();
        let replicas = folders.iter().filter(|name| name.starts_with('t'));
        equal(replicas.count(), 20 * made).map(|()| folders)
    });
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
    cluster.intercept(1, CONTROLLER, move |request| {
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
    cluster.node_mut(3).begin();
    let mut stale_epoch = -1;
    // A broker wants to stay fenced while it catches up, and then waits to be unfenced.
    for want_fence in [true, false, true] {
        let (heartbeat, _held) = std::iter::repeat_with(|| heartbeats.recv_timeout(PATIENCE))
            .map(|held| held.expect("it goes on with its start"))
            .find(|(it, _)| it.broker_epoch > stale_epoch && it.want_fence == want_fence)
            .unwrap();
        stale_epoch = heartbeat.broker_epoch;
        assert!(
            !cluster.node(3).is_ready(),
            "it was registered before it was ready"
        );
        let request = UnregisterBrokerRequest { broker_id: 3 };
        assert_eq!(cluster.ask(2, &request, 0).error_code, ErrorCode::NONE);
    }
    drop(heartbeats);
    cluster.node(3).ready();
    until("it is alive", || cluster.alive(2) == [2, 3]);
}

#[test]
fn a_broker_whose_metadata_comes_late_names_itself_in_its_first_answer() {
    let mut cluster = Cluster::new(SPLIT, &[]);
    cluster.start_all(&[1, 2]);
    cluster.intercept(1, CONTROLLER, |request| {
        if let Ok((ApiKey::Fetch, _)) = header::decode_request(&mut Reader::new(request)) {
            std::thread::sleep(Duration::from_millis(150));
        }
    });

    cluster.start_all(&[3]);
    assert_eq!(cluster.alive(3), [2, 3]);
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
    let request = CreateTopicsRequest {
        timeout_ms: 1000,
        ..requests::creation(requests::topic("t", 1, 1, &[]))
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
    until("both brokers are alive", || cluster.alive(2) == [2, 3]);
    cluster.kill(3);
    until("the killed one is fenced", || cluster.alive(2) == [2]);
    let request = DescribeClusterRequest {
        include_fenced_brokers: true,
        ..Default::default()
    };
    let fenced: Vec<_> = cluster
        .ask(2, &request, 2)
        .brokers
        .iter()
        .filter(|b| b.is_fenced)
        .map(|b| b.broker_id)
        .collect();
    assert_eq!(fenced, [3]);
    cluster.start_all(&[3]);
    until("it is back", || cluster.alive(2) == [2, 3]);
}

#[test]
fn a_killed_broker_can_start_again_at_once() {
    let mut cluster = Cluster::started_with(SPLIT, &[ENDLESS_SESSION]);
    for _ in 0..3 {
        cluster.kill(3);
        cluster.start_all(&[3]);
    }
    until("it is back", || cluster.alive(2) == [2, 3]);
}

#[test]
fn a_killed_controller_takes_its_broker_along() {
    let mut cluster = Cluster::started_with(THREE, &[ENDLESS_SESSION]);
    until("all brokers are alive", || cluster.alive(1).len() == 3);
    let dead = cluster.active_controller(1);
    let left: Vec<i32> = (1..=3).filter(|id| *id != dead).collect();
    cluster.kill(dead);
    until("the killed one is fenced", || {
        cluster.alive(left[0]) == left
    });
    assert_eq!(cluster.create_topic(left[1], "after", 2), ErrorCode::NONE);
    cluster.start_all(&[dead]);
    until("it is back", || cluster.alive(left[0]) == [1, 2, 3]);
}

#[test]
fn a_broker_that_stops_hands_its_leaderships_over() {
    // The stop must not wait for the next regular heartbeat of the other broker.
    let mut cluster = Cluster::started_with(
        SPLIT,
        &[ENDLESS_SESSION, "broker.heartbeat.interval.ms=600000"],
    );
    until("both brokers are alive", || cluster.alive(2) == [2, 3]);
    assert_eq!(cluster.create_topic(2, "t", 2), ErrorCode::NONE);
    until("it is known", || cluster.metadata(2).topics.len() == 1);
    let leader = cluster.metadata(2).topics[0].partitions[0].leader_id;
    let other = 5 - leader;
    cluster.stop(leader);
    let partition = cluster.metadata(other).topics[0].partitions[0].clone();
    assert_eq!(
        (partition.leader_id, partition.error_code),
        (other, ErrorCode::NONE)
    );

    // A controlled shutdown waits until the other brokers know the new leaders. The fencing is a
    // later record, which they may fetch after the broker has exited.
    until("it is fenced", || cluster.alive(other) == [other]);
    cluster.start_all(&[leader]);
    until("it is back", || cluster.alive(other) == [2, 3]);
}

#[test]
fn brokers_learn_that_the_only_controllers_broker_has_stopped() {
    let mut cluster = Cluster::started(&[Role::Both, Role::Broker, Role::Broker]);
    until("all brokers are alive", || {
        (2..=3).all(|id| cluster.alive(id) == [1, 2, 3])
    });
    cluster.stop(1);
    until("broker 1 is fenced", || {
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
    until("all brokers are alive", || cluster.alive(2) == [1, 2, 3]);
    assert_eq!(cluster.metadata(3).topics.len(), 1);
}

/// Nodes can tell a metadata log that stands still from one in which nothing happens.
#[test]
fn metadata_goes_on_while_nothing_happens() {
    let cluster = Cluster::started(&[Role::Controller, Role::Broker]);
    let high_watermark = || {
        let request = requests::describe_quorum();
        cluster.ask_controller(1, &request, 2).topics[0].partitions[0].high_watermark
    };
    until("the broker is alive", || cluster.alive(2) == [2]);
    let before = high_watermark();
    until("records that change nothing are written", || {
        high_watermark() >= before + 5
    });
}
