//! No wait of a client is silent or endless, and no change of a topic goes unnoticed.

use std::collections::BTreeSet;
use std::time::Duration;

use klamm_client::{
    Acl, AclOperation, AclResourceType, ConsumeError, Consumer, DeliveryError, Error, ErrorKind,
    NewPartitions, NewTopic, PartitionOptions, PatternType, Permission, Principal, Producer,
    ProducerConfig, ProducerRecord, SendError, ShareConsumer, StartAt, TopicPartition,
};
use klamm_embedded::Broker;
use klamm_harness::waiting::until_async;

use crate::embedded::{consumer, member, producer};

/// Awaits work for less than the minute after which a client's own timeouts would end it.
pub(crate) async fn soon<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(50), work)
        .await
        .expect("the wait ends")
}

async fn send(producer: &Producer, partition: i32, value: &str) {
    let record = ProducerRecord::new("t").partition(partition).value(value);
    producer.send(record).await.unwrap().await.unwrap();
}

async fn next_value(consumer: &Consumer) -> String {
    String::from_utf8_lossy(soon(consumer.recv()).await.unwrap().value().unwrap()).into_owned()
}

#[tokio::test]
async fn a_forbidden_or_invalid_topic_is_an_error() {
    let broker = Broker::start_with(&[
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("allow.everyone.if.no.acl.found", "true"),
    ])
    .unwrap();
    let producer = producer(&broker, &[]);
    send(&producer, 0, "tea").await;
    let topic = (AclResourceType::Topic, PatternType::Literal, "t");
    let only_alice = Acl::new(
        Permission::Allow,
        Principal::user("alice"),
        "*",
        AclOperation::All,
        topic,
    );
    producer
        .admin()
        .create_acls(&[only_alice])
        .await
        .unwrap()
        .remove(0)
        .1
        .unwrap();

    for (topic, kind) in [
        ("t", ErrorKind::Authorization),
        ("no spaces", ErrorKind::Usage),
    ] {
        let consumer = consumer(&broker, &[]);
        consumer.subscribe([topic]).unwrap();
        let error = Error::from(soon(consumer.recv()).await.unwrap_err());
        assert_eq!(error.kind(), kind, "{error}");
        assert!(
            error.to_string().starts_with(&format!("topic `{topic}`: ")),
            "{error}"
        );
        assert!(error.downcast_ref::<ConsumeError>().is_some());
    }
    for start in [StartAt::Earliest, StartAt::Offset(0)] {
        let consumer = consumer(&broker, &[]);
        consumer
            .assign([(TopicPartition::new("t", 0), start)])
            .unwrap();
        let error = Error::from(soon(consumer.recv()).await.unwrap_err());
        assert_eq!(error.kind(), ErrorKind::Authorization, "{start:?}: {error}");
    }
    // After this look-up the producer knows no leader that could refuse the record.
    producer.admin().describe_topics(["t"]).await.unwrap();
    let delivery = producer.send(ProducerRecord::new("t")).await.unwrap();
    assert_eq!(
        Error::from(soon(delivery).await.unwrap_err()).kind(),
        ErrorKind::Authorization
    );
}

#[tokio::test]
async fn a_topic_that_is_created_again_is_read_from_its_start() {
    let broker = Broker::start_with(&[("auto.create.topics.enable", "false")]).unwrap();
    let admin = producer(&broker, &[]).admin();
    let fill = async |values: &[&str]| {
        admin
            .create_topics(&[NewTopic::new("t")], false)
            .await
            .unwrap();
        let producer = producer(&broker, &[]);
        for value in values {
            send(&producer, 0, value).await;
        }
    };
    fill(&["old 0", "old 1"]).await;
    let partition = [TopicPartition::new("t", 0)];
    let consumers =
        ["latest", "none"].map(|reset| consumer(&broker, &[("auto.offset.reset", reset)]));
    for consumer in &consumers {
        consumer
            .assign([(partition[0].clone(), StartAt::Earliest)])
            .unwrap();
        assert_eq!(
            [next_value(consumer).await, next_value(consumer).await],
            ["old 0", "old 1"]
        );
        // Paused, so that the old offset is valid in the new topic when the consumer first sees it.
        consumer.pause(&partition).unwrap();
    }
    admin.delete_topics(["t"]).await.unwrap();
    fill(&["new 0", "new 1", "new 2"]).await;
    consumers
        .iter()
        .for_each(|consumer| consumer.resume(&partition).unwrap());
    assert_eq!(next_value(&consumers[0]).await, "new 0");
    assert!(matches!(
        soon(consumers[1].recv()).await,
        Err(ConsumeError::NoOffset { .. })
    ));
}

#[tokio::test]
async fn a_member_reads_a_new_partition_while_its_connections_serve_other_questions() {
    let broker = Broker::start();
    send(&producer(&broker, &[]), 0, "first").await;
    let consumer = consumer(&broker, &[("metadata.max.age.ms", "500")]);
    consumer.subscribe(["t"]).unwrap();
    assert_eq!(next_value(&consumer).await, "first");
    let admin = consumer.admin();
    // Each answer renews the cluster's metadata, and says nothing of the subscribed topic.
    let asking = async {
        loop {
            admin.describe_topics(["other"]).await.unwrap();
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let growing = async {
        let more = NewPartitions {
            total: 2,
            assignment: None,
        };
        admin
            .create_partitions(&[("t".to_owned(), more)].into(), false)
            .await
            .unwrap();
        send(&producer(&broker, &[]), 1, "second").await;
        next_value(&consumer).await
    };
    tokio::select! {
        value = growing => assert_eq!(value, "second"),
        () = asking => {}
    }
}

#[test]
fn waits_end_after_the_runtime_of_a_client_has_ended() {
    let broker = Broker::start();
    let runtime = || {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
    };
    let (producer, consumer, mut sharer, unsent) = runtime().block_on(async {
        let producer = producer(&broker, &[("linger.ms", "60000")]);
        let unsent = producer
            .send(ProducerRecord::new("t").value("first"))
            .await
            .unwrap();
        let config =
            klamm_client::ConsumerConfig::builder(broker.bootstrap_servers()).group_id("sharers");
        (
            producer,
            member(&broker),
            ShareConsumer::new(config.build().unwrap()).unwrap(),
            unsent,
        )
    });
    runtime().block_on(async {
        assert_eq!(soon(unsent).await, Err(DeliveryError::Closed));
        assert_eq!(soon(producer.try_flush()).await, Err(DeliveryError::Closed));
        assert!(matches!(
            producer.send(ProducerRecord::new("t")).await,
            Err(SendError::Closed)
        ));
        assert_eq!(
            Error::from(soon(consumer.recv()).await.unwrap_err()).kind(),
            ErrorKind::Closed
        );
        assert_eq!(
            Error::from(soon(sharer.next()).await.unwrap_err()).kind(),
            ErrorKind::Closed
        );
        let mut partitions = consumer.into_partitions(PartitionOptions::default());
        assert_eq!(
            soon(partitions.next()).await.unwrap_err().kind(),
            ErrorKind::Closed
        );
    });
}

#[tokio::test]
async fn clients_close_in_time_without_a_broker_and_say_what_is_left() {
    let mut cluster = klamm_embedded::Cluster::start_with(1, &[]).unwrap();
    let servers = cluster.bootstrap_servers().to_owned();
    let producer = Producer::new(ProducerConfig::new(&servers).unwrap()).unwrap();
    send(&producer, 0, "first").await;
    let config = klamm_client::ConsumerConfig::builder(&servers)
        .group_id("test")
        .set("auto.offset.reset", "earliest");
    let consumer = Consumer::new(config.build().unwrap()).unwrap();
    consumer.subscribe(["t"]).unwrap();
    next_value(&consumer).await;
    cluster.stop_node(1).unwrap();

    let unsent = producer
        .send(ProducerRecord::new("t").value("second"))
        .await
        .unwrap();
    until_async("the producer misses its broker", async || {
        producer.last_error().is_some()
    })
    .await;
    assert!(producer.metrics().connection_errors > 0);
    let error = soon(producer.close_within(Duration::from_millis(100)))
        .await
        .unwrap_err();
    assert_eq!(error.unacknowledged_records(), 1);
    assert!(error.to_string().contains(&servers), "{error}");
    assert!(matches!(unsent.try_get(), Some(Err(_))));

    let error = soon(consumer.close_within(Duration::from_millis(100)))
        .await
        .unwrap_err();
    assert_eq!(
        *error.uncommitted_offsets(),
        [(TopicPartition::new("t", 0), 1)].into()
    );
    assert_eq!(Error::from(error).kind(), ErrorKind::TimedOut);
}

#[tokio::test]
async fn the_message_timeout_bounds_the_first_send() {
    // It takes connections, and never answers.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap().to_string();
    let config =
        ProducerConfig::builder(&address).set("socket.connection.setup.timeout.ms", "600000");
    let producer = Producer::new(config.set("message.timeout.ms", "100").build().unwrap()).unwrap();
    let error = soon(producer.send(ProducerRecord::new("t")))
        .await
        .unwrap_err();
    assert!(error.to_string().contains(&address), "{error}");
}

#[tokio::test]
async fn try_send_alone_finds_a_topic_or_its_refusal() {
    let broker = Broker::start();
    let producer = producer(&broker, &[]);
    let first_answer = async |topic| {
        let answer = async || producer.try_send(&ProducerRecord::new(topic)).transpose();
        until_async("the topic is looked up", answer).await
    };
    assert_eq!(
        soon(first_answer("t")).await.unwrap().await.unwrap().offset,
        Some(0)
    );
    assert!(matches!(
        soon(first_answer("no spaces")).await,
        Err(SendError::UnknownTopic { .. })
    ));
}

#[tokio::test]
async fn a_stored_batch_is_committed() {
    let broker = Broker::start();
    send(&producer(&broker, &[]), 0, "first").await;
    let mut consumer = member(&broker).with_manual_offset_store();
    let records = loop {
        if let klamm_client::Event::Records(records) = soon(consumer.next()).await.unwrap() {
            break records;
        }
    };
    assert!(consumer.store_batch(&records));
    consumer.commit().await.unwrap();
    let committed = consumer.committed(&consumer.assignment()).await.unwrap();
    assert_eq!(
        BTreeSet::from_iter(committed.values().map(|at| at.offset)),
        [1].into()
    );
}
