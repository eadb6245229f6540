//! franz-go asks for metadata once in five seconds, so it gets no answer that is about to be outdated.

use std::io::{ErrorKind, Read};

use klamm_harness::in_process::{Client, Cluster, Role, requests};
use klamm_harness::waiting::until;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use klamm_protocol::messages::metadata_request::MetadataRequestTopic;
use klamm_protocol::messages::{FetchRequest, MetadataRequest};

use crate::cluster::replicated::ReplicatedTopic;

const LONG_SESSION: &str = "broker.session.timeout.ms=600000";

/// Returns a connection on which a client library has asked for the metadata of these topics.
fn asking(cluster: &Cluster, id: i32, software: &'static str, topics: &[&'static str]) -> Client {
    let mut client = cluster.client(id).named(software);
    let topic = |name: &&'static str| MetadataRequestTopic {
        name: Some((*name).into()),
        ..Default::default()
    };
    let topics = Some(topics.iter().map(topic).collect());
    client.send(
        &MetadataRequest {
            topics,
            allow_auto_topic_creation: false,
            ..Default::default()
        },
        12,
    );
    client
}

/// Whether the answer is still missing after a later connection was served, by the node's only worker.
fn is_held(cluster: &Cluster, id: i32, software: &'static str, topics: &[&'static str]) -> bool {
    let stream = asking(cluster, id, software, topics).stream;
    asking(cluster, id, "other", &[]).receive::<MetadataRequest<'_>>(12);
    stream.set_nonblocking(true).unwrap();
    stream
        .peek(&mut [0])
        .is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}

fn create_topic_on(cluster: &Cluster, name: &'static str, broker_id: i32) {
    let request = requests::creation(requests::topic_on(name, 1, &[broker_id]));
    until("the topic is made", || {
        let code = cluster.ask(broker_id, &request, 7).topics[0].error_code;
        matches!(code, ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS)
    });
}

#[test]
fn metadata_that_names_an_unreachable_leader_waits_for_franz_go_alone() {
    let settings = [LONG_SESSION, "klamm.cut.off.timeout.ms=600000"];
    let mut cluster = Cluster::started_with(&[Role::Both; 3], &settings);
    create_topic_on(&cluster, "t1", 1);
    create_topic_on(&cluster, "t2", 2);
    create_topic_on(&cluster, "t3", 3);
    until("all know the topics", || {
        (1..=3).all(|id| cluster.metadata(id).topics.len() == 3)
    });
    let lost = until("all know the controller", || {
        let active = cluster.active_controller(1);
        let is_known = active > 0 && (2..=3).all(|id| cluster.active_controller(id) == active);
        is_known.then_some(active)
    });
    let asked = lost % 3 + 1;
    let [lost_topic, other_topic] = [lost, asked].map(|id| ["t1", "t2", "t3"][id as usize - 1]);

    cluster.make_unreachable(lost);
    cluster.kill(lost);
    until("the answer waits", || {
        is_held(&cluster, asked, "kgo", &[lost_topic])
    });
    until("others do not", || {
        !is_held(&cluster, asked, "apache-kafka-java", &[lost_topic])
            && !is_held(&cluster, asked, "kgo", &[other_topic])
            && !is_held(&cluster, asked, "kgo", &[])
    });
}

#[test]
fn a_broker_that_is_cut_off_resets_the_connection_of_franz_go_and_answers_others() {
    let mut cluster = Cluster::started_with(
        &[Role::Broker, Role::Broker, Role::Controller],
        &[LONG_SESSION],
    );
    create_topic_on(&cluster, "t", 1);
    until("1 knows of 2", || cluster.alive(1) == [1, 2]);
    let mut waiting = asking(&cluster, 1, "other", &[]);
    waiting.receive::<MetadataRequest<'_>>(12);
    cluster.kill(3);
    cluster.make_unreachable(2);
    cluster.kill(2);
    assert_eq!(
        waiting.stream.read(&mut [0]).unwrap(),
        0,
        "it sends its clients away"
    );

    let refused = asking(&cluster, 1, "kgo", &["t"]).stream.read(&mut [0]);
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::ConnectionReset);
    for (software, topics) in [("kgo", &[][..]), ("apache-kafka-java", &["t"])] {
        let answer = asking(&cluster, 1, software, topics).receive::<MetadataRequest<'_>>(12);
        assert_eq!(
            (answer.brokers.len(), answer.topics.len()),
            (1, topics.len())
        );
    }
}

#[test]
fn a_fetch_with_an_old_leader_epoch_sends_franz_go_to_the_new_leader() {
    let mut topic = ReplicatedTopic::new("1");
    let old_leader = topic.leader(1);
    let witness = old_leader % 3 + 1;
    topic.cluster.stop(old_leader);
    let others = Vec::from_iter((1..=3).filter(|id| *id != old_leader));
    until("both know the successor", || {
        others.iter().all(|id| others.contains(&topic.leader(*id)))
    });
    let leader = topic.leader(witness);
    let follower = others.into_iter().find(|id| *id != leader).unwrap();
    let topic_id = topic.cluster.metadata(witness).topics[0].topic_id;
    let fetch = |from, software| {
        let partitions = vec![FetchPartition {
            current_leader_epoch: 0,
            ..Default::default()
        }];
        let topics = vec![FetchTopic {
            topic_id,
            partitions,
            ..Default::default()
        }];
        let mut client = topic.cluster.client(from).named(software);
        client.send(
            &FetchRequest {
                topics,
                ..Default::default()
            },
            16,
        );
        let response = client.receive::<FetchRequest<'_>>(16);
        let answer = &response.responses[0].partitions[0];
        (
            answer.error_code,
            answer.current_leader.leader_id,
            response.node_endpoints[0].node_id,
        )
    };
    assert_eq!(
        fetch(follower, "kgo"),
        (ErrorCode::NOT_LEADER_OR_FOLLOWER, leader, leader)
    );
    assert_eq!(
        fetch(leader, "kgo"),
        (ErrorCode::FENCED_LEADER_EPOCH, leader, leader)
    );
    assert_eq!(
        fetch(follower, "apache-kafka-java"),
        (ErrorCode::FENCED_LEADER_EPOCH, leader, leader)
    );
}
