//! Each fault has its effect on Klamm's own client, and hits as often as it was asked to.

use std::time::Duration;

use klamm_client::{
    Admin, AdminConfig, Consumer, ConsumerConfig, DeliveryError, Event, NewTopic, Producer,
    ProducerConfig, ProducerRecord, ShareConsumer,
};
use klamm_embedded::faults::{ApiKey, Error, ErrorCode, Fault};
use klamm_embedded::{Broker, Cluster};

use crate::embedded::{consume, produce};

const TOPIC: &str = "greetings";

fn producer(servers: &str, settings: &[(&str, &str)]) -> Producer {
    let own = [("bootstrap.servers", servers), ("retry.backoff.ms", "5")];
    Producer::new(ProducerConfig::from_properties([&own, settings].concat()).unwrap()).unwrap()
}

fn consumer_config(servers: &str, settings: &[(&str, &str)]) -> ConsumerConfig {
    let own = [
        ("bootstrap.servers", servers),
        ("group.id", "billing"),
        ("fetch.max.wait.ms", "50"),
    ];
    ConsumerConfig::from_properties([&own, settings].concat()).unwrap()
}

/// Returns the record's offset.
async fn send(producer: &Producer, topic: &str, value: &str) -> Result<i64, DeliveryError> {
    let delivery = producer.send(ProducerRecord::new(topic).value(value)).await;
    Ok(delivery.unwrap().await?.offset.unwrap())
}

async fn next_event(consumer: &mut Consumer, is_wanted: fn(&Event) -> bool) {
    while !is_wanted(&consumer.next().await.unwrap()) {}
}

#[tokio::test]
async fn an_error_hits_only_its_topic_and_client_and_appends_nothing() {
    let (broker, faults) = Broker::start_with_faults(&[]).unwrap();
    let shop = producer(broker.bootstrap_servers(), &[("client.id", "shop")]);
    let other = producer(broker.bootstrap_servers(), &[]);
    let refusal = Fault::error(ErrorCode::POLICY_VIOLATION).request(ApiKey::Produce);
    let fault = faults
        .inject(refusal.topic(TOPIC).client_id("shop").skip(1))
        .unwrap();

    send(&shop, "elsewhere", "other topic").await.unwrap();
    send(&other, TOPIC, "other client").await.unwrap();
    send(&shop, TOPIC, "skipped").await.unwrap();
    assert!(matches!(
        fault.wait(Duration::ZERO),
        Err(Error::NotHit { hits: 0, .. })
    ));

    let refused = send(&shop, TOPIC, "refused").await;
    assert!(
        matches!(refused, Err(DeliveryError::Refused { code, .. }) if code == ErrorCode::POLICY_VIOLATION),
        "{refused:?}"
    );
    assert_eq!(send(&other, TOPIC, "next").await.unwrap(), 2);
    assert_eq!(fault.hits(), 1);
}

#[tokio::test]
async fn another_topic_of_a_refused_request_is_retried() {
    let (broker, faults) = Broker::start_with_faults(&[]).unwrap();
    let shop = producer(broker.bootstrap_servers(), &[("linger.ms", "200")]);
    let send_both = async || tokio::join!(send(&shop, TOPIC, "a"), send(&shop, "elsewhere", "b"));
    // Once the producer knows both leaders, the two records share a request.
    assert!(matches!(send_both().await, (Ok(0), Ok(0))));

    let refusal = Fault::error(ErrorCode::POLICY_VIOLATION).request(ApiKey::Produce);
    faults.inject(refusal.topic(TOPIC)).unwrap();
    let sent = send_both().await;
    assert!(matches!(sent, (Err(_), Ok(1))), "{sent:?}");
}

#[tokio::test]
async fn a_refused_first_batch_is_not_overtaken() {
    let (broker, faults) = Broker::start_with_faults(&[]).unwrap();
    let producer = producer(broker.bootstrap_servers(), &[("batch.size", "1")]);
    let refusal = Fault::error(ErrorCode::NOT_ENOUGH_REPLICAS).request(ApiKey::Produce);
    let fault = faults.inject(refusal).unwrap();

    let values = ["1", "2", "3", "4"];
    for value in values {
        let record = ProducerRecord::new(TOPIC).value(value);
        drop(producer.send(record).await.unwrap());
    }
    producer.try_flush().await.unwrap();
    assert_eq!(consume(broker.bootstrap_servers(), 4).await, values);
    assert_eq!(fault.hits(), 1);
}

#[tokio::test]
async fn a_lost_or_late_acknowledgement_doubles_a_record_only_without_idempotence() {
    let (broker, faults) = Broker::start_with_faults(&[]).unwrap();
    let late = Fault::delay(Duration::from_secs(600)).request(ApiKey::Produce);
    let table = [
        (Fault::lose_response(), "true", 1),
        (Fault::lose_response(), "false", 2),
        (late, "false", 2),
        (Fault::disconnect().request(ApiKey::Produce), "false", 1),
    ];

    for (number, (fault, is_idempotent, copies)) in table.into_iter().enumerate() {
        let topic = format!("topic-{number}");
        let settings = [
            ("enable.idempotence", is_idempotent),
            // Only the delayed answer may take this long, since each time-out doubles a record.
            ("request.timeout.ms", "10000"),
        ];
        let producer = producer(broker.bootstrap_servers(), &settings);
        send(&producer, &topic, "first").await.unwrap();

        let injected = faults.inject(fault.clone()).unwrap();
        send(&producer, &topic, "hit").await.unwrap();
        assert_eq!(injected.hits(), 1, "{fault}");
        let next = send(&producer, &topic, "next").await.unwrap();
        assert_eq!(next, 1 + copies, "{fault}");
    }
}

#[tokio::test]
async fn a_fetch_within_a_session_is_hit_by_its_topic() {
    let (broker, faults) = Broker::start_with_faults(&[]).unwrap();
    let servers = broker.bootstrap_servers();
    produce(servers, "one").await;
    let config = consumer_config(servers, &[("auto.offset.reset", "earliest")]);
    let mut consumer = Consumer::new(config).unwrap();
    consumer.subscribe([TOPIC]).unwrap();
    next_event(&mut consumer, |event| matches!(event, Event::Records(_))).await;

    let refusal = Fault::error(ErrorCode::TOPIC_AUTHORIZATION_FAILED).request(ApiKey::Fetch);
    let fault = faults.inject(refusal.topic(TOPIC)).unwrap();
    let error = consumer.next().await.unwrap_err().to_string();
    assert!(error.contains("TOPIC_AUTHORIZATION_FAILED"), "{error}");
    assert_eq!(fault.hits(), 1);
}

#[tokio::test]
async fn members_of_each_kind_of_group_are_removed_and_join_again() {
    let (broker, faults) = Broker::start_with_faults(&[]).unwrap();
    let servers = broker.bootstrap_servers();
    produce(servers, "one").await;
    assert!(faults.rebalance("billing", None).is_err());

    let is_assigned = |event: &Event| matches!(event, Event::Assigned(all) if !all.is_empty());
    let classic = [
        ("group.protocol", "classic"),
        ("heartbeat.interval.ms", "50"),
    ];
    for settings in [&classic[..], &[("group.protocol", "consumer")]] {
        let group = settings[0].1;
        let settings = [settings, &[("group.id", group)]].concat();
        let mut consumer = Consumer::new(consumer_config(servers, &settings)).unwrap();
        consumer.subscribe([TOPIC]).unwrap();
        next_event(&mut consumer, is_assigned).await;

        assert!(faults.rebalance(group, Some("another")).is_err());
        assert_eq!(faults.rebalance(group, None).unwrap(), 1);
        next_event(&mut consumer, |event| matches!(event, Event::Lost(_))).await;
        next_event(&mut consumer, is_assigned).await;
    }

    let worker = ShareConsumer::new(consumer_config(servers, &[])).unwrap();
    worker.subscribe([TOPIC]);
    for _ in 0..2 {
        while faults.rebalance("billing", None).ok() != Some(1) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

#[tokio::test]
async fn a_fenced_producer_cannot_commit_and_a_cut_one_can() {
    let (broker, faults) = Broker::start_with_faults(&[]).unwrap();
    let settings = [("transactional.id", "shop"), ("client.id", "shop")];
    let producer = producer(broker.bootstrap_servers(), &settings);
    producer.init_transactions().await.unwrap();

    producer.begin_transaction().unwrap();
    send(&producer, TOPIC, "kept").await.unwrap();
    assert_eq!(faults.cut_connections(Some("another")), 0);
    assert!(faults.cut_connections(Some("shop")) > 0);
    producer.commit_transaction().await.unwrap();

    producer.begin_transaction().unwrap();
    send(&producer, TOPIC, "aborted").await.unwrap();
    faults.fence_producer("shop").unwrap();
    assert!(producer.commit_transaction().await.is_err());
    assert!(faults.fence_producer("nobody").is_err());
}

#[tokio::test]
async fn leaders_move_and_nodes_stop_while_replication_is_spared() {
    let (cluster, faults) = Cluster::start_with_faults(3, &[]).unwrap();
    let servers = cluster.bootstrap_servers();
    let admin = Admin::new(AdminConfig::new(servers).unwrap());
    let alone = NewTopic {
        replication_factor: Some(1),
        ..NewTopic::new("alone")
    };
    admin.create_topics(&[alone], false).await.unwrap();

    let of_fetches = Fault::disconnect().request(ApiKey::Fetch);
    let of_fetches = faults.inject(of_fetches).unwrap();
    produce(servers, "one").await;
    assert_eq!(of_fetches.hits(), 0);
    faults.clear();

    for topic in [TOPIC, "alone"] {
        let first = faults.move_leader(topic, 0, Some(3)).unwrap();
        let second = faults.move_leader(topic, 0, None).unwrap();
        let (_, described) = admin.describe_topics([topic]).await.unwrap().remove(0);
        assert_eq!(described.unwrap().partitions[0].leader, Some(second));
        assert!(first == 3 && second != 3);
    }
    assert!(faults.move_leader(TOPIC, 1, None).is_err());

    faults.stop_node(2).unwrap();
    assert!(faults.move_leader(TOPIC, 0, Some(2)).is_err());
    produce(servers, "two").await;
    faults.start_node(2).unwrap();
    assert_eq!(faults.move_leader(TOPIC, 0, Some(2)).unwrap(), 2);
    assert_eq!(consume(servers, 2).await, ["one", "two"]);
}

#[tokio::test]
async fn a_producer_does_not_create_a_topic_that_it_must_not() {
    let broker = Broker::start();
    let producer = producer(broker.bootstrap_servers(), &[("max.block.ms", "100")]);
    producer.never_create(TOPIC);
    assert!(producer.send(ProducerRecord::new(TOPIC)).await.is_err());
    assert!(
        producer
            .admin()
            .list_topics(false)
            .await
            .unwrap()
            .is_empty()
    );
}
