//! A topic that was deleted and created again never gets an offset of the former one.

use std::collections::BTreeMap;

use klamm_client::{
    Admin, CommitError, Consumer, ErrorCode, Event, GroupOffset, NewTopic, ProducerRecord, StartAt,
    TopicPartition, TransactionError,
};
use klamm_embedded::Broker;
use klamm_harness::waiting::until_async;

use crate::embedded::{consumer, producer};
use crate::waits::soon;

type Offsets = BTreeMap<TopicPartition, GroupOffset>;

fn input() -> TopicPartition {
    TopicPartition::new("t", 0)
}

/// Creates the topic `t`, in place of an earlier one.
async fn replace(broker: &Broker, values: &[&str]) {
    let producer = producer(broker, &[]);
    producer.admin().delete_topics(["t"]).await.unwrap();
    producer
        .admin()
        .create_topics(&["t", "unread"].map(NewTopic::new), false)
        .await
        .unwrap();
    for value in values {
        producer
            .send(ProducerRecord::new("t").value(value))
            .await
            .unwrap()
            .await
            .unwrap();
    }
}

/// Returns a consumer that has read the one record of `t`.
async fn reader(broker: &Broker) -> Consumer {
    replace(broker, &["old"]).await;
    let consumer = consumer(broker, &[("enable.auto.commit", "false")]);
    consumer.assign([(input(), StartAt::Earliest)]).unwrap();
    assert_eq!(
        soon(consumer.recv()).await.unwrap().value(),
        Some("old".as_bytes())
    );
    consumer
}

/// Returns the offset behind the first record. A topic whose id the client does not know makes it commit by name,
/// as it does with older brokers.
fn behind_first(is_by_name: bool) -> Offsets {
    let unread = is_by_name.then(|| (TopicPartition::new("unread", 0), GroupOffset::new(0)));
    unread
        .into_iter()
        .chain([(input(), GroupOffset::new(1))])
        .collect()
}

async fn committed(admin: &Admin) -> Option<i64> {
    admin
        .list_group_offsets("test", None)
        .await
        .unwrap()
        .get(&input())
        .map(|committed| committed.offset)
}

#[tokio::test]
async fn the_position_of_a_paused_partition_is_not_committed_for_the_new_topic() {
    let broker = Broker::start();
    let consumer = reader(&broker).await;
    consumer.pause(&[input()]).unwrap();
    replace(&broker, &["new 0", "new 1"]).await;
    // The consumer learns the new id, and fetches nothing.
    consumer.topic("t").await.unwrap();
    soon(consumer.commit()).await.unwrap();
    assert_eq!(committed(&consumer.admin()).await, None);

    consumer.resume(&[input()]).unwrap();
    assert_eq!(
        soon(consumer.recv()).await.unwrap().value(),
        Some("new 0".as_bytes())
    );
    consumer.commit().await.unwrap();
    assert_eq!(committed(&consumer.admin()).await, Some(1));
}

#[tokio::test]
async fn an_applications_own_offset_is_refused_until_it_has_a_record_of_the_new_topic() {
    for is_by_name in [false, true] {
        let broker = Broker::start();
        let consumer = reader(&broker).await;
        replace(&broker, &["new 0", "new 1"]).await;
        until_async("it is at the start of the new topic", async || {
            consumer.position(&input()) == Some(0)
        })
        .await;
        let refused = soon(consumer.commit_offsets(&behind_first(is_by_name))).await;
        let is_refused = matches!(
            &refused,
            Err(CommitError::Refused { code: ErrorCode::UNKNOWN_TOPIC_ID, partition }) if *partition == Some(input())
        );
        assert!(is_refused, "{refused:?}");
        assert_eq!(committed(&consumer.admin()).await, None);

        soon(consumer.recv()).await.unwrap();
        consumer
            .commit_offsets(&behind_first(is_by_name))
            .await
            .unwrap();
        assert_eq!(committed(&consumer.admin()).await, Some(1));
    }
}

#[tokio::test]
async fn a_transaction_with_an_offset_of_the_former_topic_must_abort() {
    for is_by_name in [false, true] {
        let broker = Broker::start();
        let consumer = reader(&broker).await;
        let producer = producer(&broker, &[("transactional.id", "copier")]);
        producer.init_transactions().await.unwrap();
        producer.begin_transaction().unwrap();
        let consumed = consumer.consumed(behind_first(is_by_name)).unwrap();
        replace(&broker, &["new 0", "new 1"]).await;
        let refused = soon(producer.send_consumed_offsets(&consumed)).await;
        assert!(
            matches!(refused, Err(TransactionError::MustAbort { .. })),
            "{refused:?}"
        );
        assert!(matches!(
            producer.commit_transaction().await,
            Err(TransactionError::MustAbort { .. })
        ));
        producer.abort_transaction().await.unwrap();
        assert_eq!(committed(&consumer.admin()).await, None);

        assert_eq!(
            soon(consumer.recv()).await.unwrap().value(),
            Some("new 0".as_bytes())
        );
        producer.begin_transaction().unwrap();
        producer
            .send_consumed_offsets(&consumer.consumed(behind_first(is_by_name)).unwrap())
            .await
            .unwrap();
        producer.commit_transaction().await.unwrap();
        until_async("the offset is committed", async || {
            committed(&consumer.admin()).await == Some(1)
        })
        .await;
    }
}

#[tokio::test]
async fn a_committed_offset_that_was_not_fetched_from_yet_is_given_up_with_its_topic() {
    let broker = Broker::start();
    let consumer = reader(&broker).await;
    consumer.commit().await.unwrap();
    consumer.pause(&[input()]).unwrap();
    consumer.seek(&input(), StartAt::Committed).unwrap();
    until_async("it is at the committed offset", async || {
        consumer.position(&input()) == Some(1)
    })
    .await;
    replace(&broker, &["new 0", "new 1"]).await;
    consumer.resume(&[input()]).unwrap();
    assert_eq!(
        soon(consumer.recv()).await.unwrap().value(),
        Some("new 0".as_bytes())
    );
}

#[tokio::test]
async fn an_admin_that_knows_the_former_id_reads_and_sets_the_offsets_of_the_new_topic() {
    let broker = Broker::start();
    replace(&broker, &[]).await;
    let (reading, setting) = (
        producer(&broker, &[]).admin(),
        producer(&broker, &[]).admin(),
    );
    for admin in [&reading, &setting] {
        admin.describe_topics(["t"]).await.unwrap();
    }
    replace(&broker, &["new 0"]).await;
    let outcomes = soon(setting.alter_group_offsets("test", &behind_first(false)))
        .await
        .unwrap();
    assert!(matches!(outcomes[..], [(_, Ok(()))]), "{outcomes:?}");
    let offsets = soon(reading.list_group_offsets("test", Some(&[input()])))
        .await
        .unwrap();
    assert_eq!(offsets, behind_first(false));
}

#[tokio::test]
async fn offsets_that_are_sent_with_group_metadata_are_refused_for_the_new_topic() {
    let (broker, other_cluster) = (Broker::start(), Broker::start());
    let consumer = reader(&broker).await;
    let bystander = reader(&other_cluster).await;
    let producer = producer(&broker, &[("transactional.id", "copier")]);
    producer.init_transactions().await.unwrap();
    let send_offsets = async || {
        producer.begin_transaction().unwrap();
        let group = consumer.group_metadata().unwrap();
        // The same group in another cluster has read another topic of that name.
        assert_eq!(bystander.group_metadata().unwrap(), group);
        soon(producer.send_offsets_to_transaction(&behind_first(false), &group)).await
    };

    replace(&broker, &["new 0", "new 1"]).await;
    let refused = send_offsets().await;
    assert!(
        matches!(refused, Err(TransactionError::MustAbort { .. })),
        "{refused:?}"
    );
    producer.abort_transaction().await.unwrap();
    assert_eq!(committed(&consumer.admin()).await, None);

    assert_eq!(
        soon(consumer.recv()).await.unwrap().value(),
        Some("new 0".as_bytes())
    );
    send_offsets().await.unwrap();
    producer.commit_transaction().await.unwrap();
    until_async("the offset is committed", async || {
        committed(&consumer.admin()).await == Some(1)
    })
    .await;
}

#[tokio::test]
async fn a_batch_of_the_former_topic_is_not_stored() {
    let broker = Broker::start();
    replace(&broker, &["old"]).await;
    let mut consumer =
        consumer(&broker, &[("enable.auto.commit", "false")]).with_manual_offset_store();
    consumer.assign([(input(), StartAt::Earliest)]).unwrap();
    let Event::Records(old) = soon(consumer.next()).await.unwrap() else {
        panic!("no records")
    };
    replace(&broker, &["new"]).await;
    let Event::Records(new) = soon(consumer.next()).await.unwrap() else {
        panic!("no records")
    };
    assert_eq!(old.next_offset(), new.next_offset());

    assert!(!consumer.store_batch(&old));
    consumer.commit().await.unwrap();
    assert_eq!(committed(&consumer.admin()).await, Some(0));

    assert!(consumer.store_batch(&new));
    consumer.commit().await.unwrap();
    assert_eq!(committed(&consumer.admin()).await, Some(1));
}
