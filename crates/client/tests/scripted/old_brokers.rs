//! A feature that a broker is too old for is an error, and never a wait.

use std::time::Duration;

use klamm_client::{
    ClassicMember, ClientConfig, Consumer, ConsumerConfig, Error, ErrorKind, Producer,
    ProducerConfig, ProducerRecord, ShareConsumer,
};
use klamm_protocol::ApiKey;
use klamm_protocol::messages::{JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse};

use crate::scripted::fake_broker::{FakeCluster, Reply, TOPIC, api_versions};
use crate::waits::soon;

/// Returns a broker with the versions of Produce and JoinGroup that Kafka 1.1 has, and no newer kind of group.
async fn old_broker() -> FakeCluster {
    FakeCluster::start(1, 1, |request| {
        (request.key == ApiKey::ApiVersions).then(|| {
            let mut versions = api_versions(&[
                ApiKey::Produce,
                ApiKey::JoinGroup,
                ApiKey::ApiVersions,
                ApiKey::Metadata,
                ApiKey::FindCoordinator,
                ApiKey::InitProducerId,
            ]);
            (
                versions.api_keys[0].max_version,
                versions.api_keys[1].max_version,
            ) = (5, 2);
            Reply::answer(versions)
        })
    })
    .await
}

fn assert_unsupported(error: impl Into<Error>, named: &str) {
    let error = error.into();
    assert!(
        error.kind() == ErrorKind::Unsupported && error.to_string().contains(named),
        "{error:?}"
    );
}

#[tokio::test]
async fn zstd_is_refused_without_a_request() {
    let broker = old_broker().await;
    let config = ProducerConfig::builder(&broker.bootstrap()).set("compression.type", "zstd");
    let producer = Producer::new(config.build().unwrap()).unwrap();
    let delivery = producer
        .send(ProducerRecord::new(TOPIC).value("tea"))
        .await
        .unwrap();
    assert_unsupported(soon(delivery).await.unwrap_err(), "zstd needs Kafka 2.1");
    assert!(broker.received(ApiKey::Produce).is_empty());
}

#[tokio::test]
async fn newer_kinds_of_members_are_refused() {
    let broker = old_broker().await;
    let config = || ConsumerConfig::builder(&broker.bootstrap()).group_id("billing");
    for (name, value, named) in [
        ("group.instance.id", "one", "JoinGroup"),
        ("group.protocol", "consumer", "group.protocol"),
    ] {
        let consumer = Consumer::new(config().set(name, value).build().unwrap()).unwrap();
        consumer.subscribe([TOPIC]).unwrap();
        assert_unsupported(soon(consumer.recv()).await.unwrap_err(), named);
    }
    let mut sharer = ShareConsumer::new(config().build().unwrap()).unwrap();
    sharer.subscribe([TOPIC]);
    assert_unsupported(
        soon(sharer.next()).await.unwrap_err(),
        "ShareGroupHeartbeat",
    );
    sharer.close_within(Duration::from_secs(40)).await.unwrap();
}

#[tokio::test]
async fn a_classic_member_leaves_in_the_form_that_the_broker_knows() {
    let broker = FakeCluster::start(1, 1, |request| match request.key {
        ApiKey::ApiVersions => {
            let mut versions = api_versions(&[
                ApiKey::LeaveGroup,
                ApiKey::JoinGroup,
                ApiKey::ApiVersions,
                ApiKey::Metadata,
                ApiKey::FindCoordinator,
            ]);
            versions.api_keys[0].max_version = 2;
            Some(Reply::answer(versions))
        }
        ApiKey::JoinGroup => Some(Reply::answer(JoinGroupResponse {
            member_id: "worker-1".into(),
            ..JoinGroupResponse::default()
        })),
        ApiKey::LeaveGroup => Some(Reply::answer(LeaveGroupResponse::default())),
        _ => None,
    })
    .await;
    let config = ClientConfig {
        bootstrap_servers: vec![("127.0.0.1".to_owned(), broker.port())],
        ..ClientConfig::default()
    };

    let mut member = ClassicMember::new(config, "workers", "connect");
    soon(member.join(&[], 10_000, 10_000)).await.unwrap();
    soon(member.leave()).await.unwrap();

    let sent = broker.received(ApiKey::LeaveGroup);
    let request: LeaveGroupRequest<'_> = sent[0].decode();
    assert_eq!(&*request.member_id, "worker-1");
}
