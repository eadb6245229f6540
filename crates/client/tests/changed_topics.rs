//! A producer follows topics that grow, are deleted, or are created again.

use klamm_client::{
    Admin, Delivered, DeliveryError, ErrorCode, NewPartitions, NewTopic, Producer, ProducerRecord,
    SendError,
};
use klamm_embedded::Broker;
use klamm_harness::waiting::until_async;

use crate::embedded::producer;
use crate::waits::soon;

async fn create(admin: &Admin, partitions: i32) {
    let topic = NewTopic {
        partitions: Some(partitions),
        ..NewTopic::new("t")
    };
    admin
        .create_topics(&[topic], false)
        .await
        .unwrap()
        .remove(0)
        .1
        .unwrap();
}

async fn deliver(
    producer: &Producer,
    record: ProducerRecord<'_>,
) -> Result<Delivered, DeliveryError> {
    soon(producer.send(record).await.unwrap()).await
}

#[tokio::test]
async fn a_record_reaches_a_partition_that_its_topic_has_just_gained() {
    let broker = Broker::start();
    let (waiting, trying) = (producer(&broker, &[]), producer(&broker, &[]));
    for producer in [&waiting, &trying] {
        deliver(producer, ProducerRecord::new("t")).await.unwrap();
    }
    let more = NewPartitions {
        total: 2,
        assignment: None,
    };
    producer(&broker, &[])
        .admin()
        .create_partitions(&[("t".to_owned(), more)].into(), false)
        .await
        .unwrap();
    let record = ProducerRecord::new("t").partition(1);
    assert_eq!(deliver(&waiting, record).await.unwrap().partition, 1);
    until_async("the new partition takes a record", async || {
        trying.try_send(&record).is_ok()
    })
    .await;
    let beyond = waiting.send(record.partition(2)).await;
    assert!(
        matches!(beyond, Err(SendError::NoSuchPartition { count: 2, .. })),
        "{beyond:?}"
    );
}

#[tokio::test]
async fn records_are_spread_over_the_fewer_partitions_of_a_topic_that_was_created_again() {
    let broker = Broker::start_with(&[("auto.create.topics.enable", "false")]).unwrap();
    let (admin, producer) = (producer(&broker, &[]).admin(), producer(&broker, &[]));
    create(&admin, 4).await;
    let record = ProducerRecord::new("t");
    for partition in [0, 3] {
        deliver(&producer, record.partition(partition))
            .await
            .unwrap();
    }
    admin.delete_topics(["t"]).await.unwrap();
    create(&admin, 1).await;

    let refused = deliver(&producer, record.partition(3)).await;
    assert!(
        matches!(
            refused,
            Err(DeliveryError::Refused {
                code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                ..
            })
        ),
        "{refused:?}"
    );
    for (offset, record) in (0..).zip([record, record.key("a"), record.key("b"), record.key("c")]) {
        let delivered = deliver(&producer, record).await.unwrap();
        assert_eq!((delivered.partition, delivered.offset), (0, Some(offset)));
    }
}

#[tokio::test]
async fn only_a_record_creates_a_deleted_topic_again() {
    let broker = Broker::start();
    let (admin, producer) = (producer(&broker, &[]).admin(), producer(&broker, &[]));
    for topic in ["idle", "t"] {
        deliver(&producer, ProducerRecord::new(topic))
            .await
            .unwrap();
    }
    admin.delete_topics(["idle", "t"]).await.unwrap();
    // The refusal of this record makes the producer look up all its topics.
    assert_eq!(
        deliver(&producer, ProducerRecord::new("t"))
            .await
            .unwrap()
            .offset,
        Some(0)
    );
    let topics = admin.list_topics(false).await.unwrap();
    assert_eq!(
        Vec::from_iter(topics.iter().map(|topic| &*topic.name)),
        ["t"]
    );
}
