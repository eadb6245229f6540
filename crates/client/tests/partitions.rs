//! A stream for each partition, against a real broker.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt;
use klamm_client::{
    Consumer, ErrorKind, NewTopic, PartitionOptions, PartitionStream, Partitions, ProducerRecord,
    TopicPartition,
};
use klamm_embedded::Broker;
use klamm_harness::waiting::until_async;
use tokio::sync::mpsc;

use crate::embedded::{consumer, member, producer};
use crate::waits::soon;

const PATIENCE: Duration = Duration::from_secs(40);

/// Returns a broker whose topic `t` has so many records in each partition. Their keys go round `a` and `b`.
async fn filled(partitions: i32, records: usize) -> Broker {
    let broker = Broker::start_with(&[
        ("group.consumer.min.heartbeat.interval.ms", "50"),
        ("group.consumer.heartbeat.interval.ms", "50"),
    ])
    .unwrap();
    let producer = producer(&broker, &[("batch.size", "200")]);
    let topic = NewTopic {
        partitions: Some(partitions),
        ..NewTopic::new("t")
    };
    producer
        .admin()
        .create_topics(&[topic], false)
        .await
        .unwrap();
    for partition in 0..partitions {
        for key in ["a", "b"].into_iter().cycle().take(records) {
            drop(
                producer
                    .send(ProducerRecord::new("t").partition(partition).key(key))
                    .await
                    .unwrap(),
            );
        }
    }
    producer.try_flush().await.unwrap();
    broker
}

async fn committed(broker: &Broker) -> i64 {
    let partition = TopicPartition::new("t", 0);
    let offsets = consumer(broker, &[])
        .committed(std::slice::from_ref(&partition))
        .await
        .unwrap();
    offsets
        .get(&partition)
        .map_or(-1, |committed| committed.offset)
}

/// Returns a member that commits all the time.
fn eager_member(broker: &Broker) -> Consumer {
    let member = consumer(broker, &[("auto.commit.interval.ms", "10")]);
    member.subscribe(["t"]).unwrap();
    member
}

async fn next_stream(partitions: &mut Partitions) -> PartitionStream {
    soon(partitions.next()).await.unwrap()
}

#[tokio::test]
async fn no_commit_passes_a_dropped_acknowledgement() {
    let broker = filled(1, 10).await;
    let mut partitions = member(&broker).into_partitions(PartitionOptions::default());
    let (mut stream, mut acks) = (next_stream(&mut partitions).await, Vec::new());
    for _ in 0..5 {
        acks.push(soon(stream.recv()).await.unwrap().1);
    }
    let failed = acks.remove(3);
    acks.into_iter().rev().for_each(klamm_client::Ack::done);
    drop(failed);
    let error = soon(partitions.next()).await.unwrap_err();
    assert!(
        error.kind() == ErrorKind::Usage && error.to_string().contains("offset 3"),
        "{error}"
    );
    assert!(stream.recv().await.is_none());
    partitions.close_within(PATIENCE).await.unwrap();
    assert_eq!(committed(&broker).await, 3);
}

#[tokio::test]
async fn a_hanging_worker_shows_in_the_lag_and_in_the_error_of_closing() {
    let broker = filled(1, 3).await;
    let consumer = eager_member(&broker);
    let monitor = consumer.monitor();
    let mut partitions = consumer.into_partitions(PartitionOptions::default());
    let mut stream = next_stream(&mut partitions).await;
    soon(stream.recv()).await.unwrap().1.done();
    let _hanging = soon(stream.recv()).await.unwrap();
    soon(stream.recv()).await.unwrap().1.done();
    until_async("the lag is shown", async || {
        monitor.metrics().unwrap().lags[stream.partition()] == Some(2)
    })
    .await;
    until_async("the first record is committed", async || {
        committed(&broker).await == 1
    })
    .await;
    let error = partitions
        .close_within(Duration::from_millis(100))
        .await
        .unwrap_err();
    assert_eq!(error.unacknowledged_records(), 1, "{error}");
    until_async("the consumer is gone", async || monitor.metrics().is_none()).await;
}

#[tokio::test]
async fn the_commit_passes_the_marker_of_a_transaction() {
    let broker = Broker::start();
    let producer = producer(&broker, &[("transactional.id", "shop")]);
    producer.init_transactions().await.unwrap();
    let send_in_transaction = async || {
        producer.begin_transaction().unwrap();
        drop(producer.send(ProducerRecord::new("t")).await.unwrap());
        producer.commit_transaction().await.unwrap();
    };
    send_in_transaction().await;
    let mut partitions = eager_member(&broker).into_partitions(PartitionOptions::default());
    let mut stream = next_stream(&mut partitions).await;
    soon(stream.recv()).await.unwrap().1.done();
    until_async("both records are committed", async || {
        committed(&broker).await == 2
    })
    .await;
    partitions.close_within(PATIENCE).await.unwrap();

    // The same for a consumer that waits in `next` when the marker comes.
    send_in_transaction().await;
    let mut consumer = eager_member(&broker);
    tokio::select! {
        () = until_async("all records are committed", async || committed(&broker).await == 4) => {}
        () = async { while consumer.next().await.is_ok() {} } => panic!("the consumer failed"),
    }
}

#[tokio::test]
async fn a_record_waits_for_the_one_before_it_with_its_key() {
    let broker = filled(1, 4).await;
    let mut partitions =
        member(&broker).into_partitions(PartitionOptions::default().ordered_by_key());
    let mut stream = next_stream(&mut partitions).await;
    let (_, first_of_a) = soon(stream.recv()).await.unwrap();
    for offset in [1, 3] {
        let (record, ack) = soon(stream.recv()).await.unwrap();
        assert_eq!(record.offset(), offset);
        ack.done();
    }
    assert!(stream.recv().now_or_never().is_none());
    first_of_a.done();
    let (record, ack) = soon(stream.recv()).await.unwrap();
    assert_eq!(record.offset(), 2);
    ack.done();
    partitions.close_within(PATIENCE).await.unwrap();
    assert_eq!(committed(&broker).await, 4);
}

#[tokio::test]
async fn a_partition_that_stands_still_holds_no_other_back_and_is_reported() {
    let broker = filled(2, 300).await;
    let consumer = consumer(
        &broker,
        &[
            ("max.partition.fetch.bytes", "500"),
            ("max.poll.interval.ms", "3000"),
        ],
    );
    consumer
        .assign([0, 1].map(|index| {
            (
                TopicPartition::new("t", index),
                klamm_client::StartAt::Earliest,
            )
        }))
        .unwrap();
    let mut partitions = consumer.into_partitions(PartitionOptions::default().buffer_bytes(1000));
    let (mut slow, mut fast) = (
        next_stream(&mut partitions).await,
        next_stream(&mut partitions).await,
    );
    for offset in 0..300 {
        let (record, ack) = soon(fast.recv()).await.unwrap();
        assert_eq!(record.offset(), offset);
        ack.done();
    }
    let stalled = format!("{}: offset 0 was not acknowledged", slow.partition());
    assert!(
        soon(partitions.next())
            .await
            .unwrap_err()
            .to_string()
            .starts_with(&stalled)
    );
    let buffered: Vec<_> = std::iter::from_fn(|| slow.recv().now_or_never()?).collect();
    assert!(
        (1..100).contains(&buffered.len()),
        "{} records were buffered",
        buffered.len()
    );
}

/// Works on each record in a task of its own, and reports it before its acknowledgement.
async fn work(consumer: Consumer, name: usize, worked: mpsc::UnboundedSender<(usize, (i32, i64))>) {
    let mut partitions = consumer.into_partitions(
        PartitionOptions::default()
            .in_flight_max(8)
            .ordered_by_key(),
    );
    loop {
        let (mut stream, worked) = (partitions.next().await.unwrap(), worked.clone());
        tokio::spawn(async move {
            while let Some((record, ack)) = stream.recv().await {
                let worked = worked.clone();
                tokio::spawn(async move {
                    tokio::time::sleep(Duration::from_millis(record.offset() as u64 % 7)).await;
                    let _ = worked.send((name, (record.partition(), record.offset())));
                    ack.done();
                });
            }
        });
    }
}

#[tokio::test]
async fn an_orderly_rebalance_causes_no_duplicate_and_no_gap() {
    const RECORDS: usize = 20_000;
    for protocol in ["classic", "consumer"] {
        let broker = filled(2, RECORDS).await;
        let (worked, mut reports) = mpsc::unbounded_channel();
        let start = |name| {
            let consumer = consumer(&broker, &[("group.protocol", protocol)]);
            consumer.subscribe(["t"]).unwrap();
            tokio::spawn(work(consumer, name, worked.clone()))
        };
        let mut members = vec![start(0)];
        let (mut owners, mut by_second) = (BTreeMap::new(), 0);
        while by_second < 50 {
            let (name, record) = soon(reports.recv()).await.unwrap();
            assert_eq!(
                owners.insert(record, name),
                None,
                "{protocol}: {record:?} came twice"
            );
            by_second += name;
            if owners.len() == 50 {
                members.push(start(1));
            }
        }
        let (&(partition, taken_at), _) = owners.iter().find(|(_, name)| **name == 1).unwrap();
        assert!(
            taken_at > 0 && (0..taken_at).all(|offset| owners.contains_key(&(partition, offset))),
            "{protocol}"
        );
        members.iter().for_each(tokio::task::JoinHandle::abort);
    }
}
