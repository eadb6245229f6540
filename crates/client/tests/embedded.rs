//! Single records, streams, sinks and patterns against a real broker.

use std::time::Duration;

use futures_util::{FutureExt, SinkExt, StreamExt, stream};
use klamm_client::{
    CompactedLog, CompactedLogError, Consumer, ConsumerConfig, DeliveryError, Event, NewTopic,
    OwnedRecord, ProduceError, Producer, ProducerConfig, ProducerRecord, SendError, StartAt,
    TopicPartition, crc32_partition_for_key,
};
use klamm_embedded::Broker;
use klamm_harness::waiting::until_async;

pub(crate) fn producer(broker: &Broker, settings: &[(&str, &str)]) -> Producer {
    let all = [
        &[("bootstrap.servers", broker.bootstrap_servers())],
        settings,
    ]
    .concat();
    Producer::new(ProducerConfig::from_properties(all).unwrap()).unwrap()
}

pub(crate) fn consumer(broker: &Broker, settings: &[(&str, &str)]) -> Consumer {
    let usual = [
        ("bootstrap.servers", broker.bootstrap_servers()),
        ("group.id", "test"),
        ("auto.offset.reset", "earliest"),
        ("heartbeat.interval.ms", "50"),
    ];
    Consumer::new(ConsumerConfig::from_properties([&usual, settings].concat()).unwrap()).unwrap()
}

pub(crate) fn member(broker: &Broker) -> Consumer {
    let member = consumer(broker, &[]);
    member.subscribe(["t"]).unwrap();
    member
}

/// Returns a broker whose topic `t` has one compressed batch.
async fn with_batch(count: u32) -> Broker {
    let broker = Broker::start();
    let settings = [
        ("linger.ms", "60000"),
        ("compression.type", "lz4"),
        ("batch.size", "1000000"),
    ];
    let records = (0..count).map(|number| Ok(OwnedRecord::new("t").value(number.to_string())));
    stream::iter(records)
        .forward(producer(&broker, &settings).sink())
        .await
        .unwrap();
    broker
}

async fn next_offset(consumer: &Consumer) -> i64 {
    let record = consumer.recv().await.unwrap();
    assert_eq!(
        record.value().unwrap(),
        record.offset().to_string().as_bytes()
    );
    record.offset()
}

#[tokio::test]
async fn a_commit_inside_a_batch_covers_only_returned_records() {
    let broker = with_batch(10).await;
    let mut first = member(&broker).into_stream();
    assert_eq!(first.by_ref().take(3).count().await, 3);
    first.into_consumer().close().await.unwrap();
    assert_eq!(next_offset(&member(&broker)).await, 3);
}

#[tokio::test]
async fn pause_seek_and_next_apply_inside_a_batch() {
    let broker = with_batch(10).await;
    let (mut consumer, partitions) = (member(&broker), [TopicPartition::new("t", 0)]);
    assert_eq!(next_offset(&consumer).await, 0);
    consumer.pause(&partitions).unwrap();
    assert!(consumer.recv().now_or_never().is_none());
    consumer.resume(&partitions).unwrap();
    assert_eq!(next_offset(&consumer).await, 1);
    consumer.seek(&partitions[0], StartAt::Offset(7)).unwrap();
    assert_eq!(next_offset(&consumer).await, 7);
    let Ok(Event::Records(rest)) = consumer.next().await else {
        panic!("no records")
    };
    assert_eq!(
        Vec::from_iter(rest.iter().map(|record| record.unwrap().offset)),
        [8, 9]
    );
    assert_eq!(consumer.position(&partitions[0]), Some(10));
}

#[tokio::test]
async fn a_rebalance_inside_a_batch_loses_and_repeats_nothing() {
    let broker = with_batch(50_000).await;
    let first = member(&broker);
    assert_eq!(next_offset(&first).await, 0);
    let second = member(&broker);
    let (admin, mut expected) = (first.admin(), 1);
    // The group is stable with both only after the first has given its partition up.
    while !admin
        .describe_group("test")
        .await
        .is_ok_and(|it| it.members.len() == 2 && it.state == "Stable")
    {
        if let Some(offset) = next_offset(&first).now_or_never() {
            assert_eq!(offset, expected);
            expected += 1;
        }
    }
    let record = stream::select(first.stream(), second.stream())
        .next()
        .await
        .unwrap()
        .unwrap();
    assert_eq!(record.offset(), expected);
}

#[tokio::test]
async fn with_a_manual_store_only_stored_offsets_are_committed() {
    let broker = with_batch(10).await;
    let first = member(&broker).with_manual_offset_store();
    let records: Vec<_> = first.stream().take(6).map(Result::unwrap).collect().await;
    assert!(first.store_offset(&records[1]) && first.store_offset(&records[0]));
    first
        .seek(records[0].topic_partition(), StartAt::Offset(4))
        .unwrap();
    assert_eq!(next_offset(&first).await, 4);
    assert!(
        first.commit_record(&records[3]).await.is_err(),
        "it is from before the seek"
    );
    first.close().await.unwrap();
    let second = member(&broker);
    assert_eq!(next_offset(&second).await, 2);
    second.unsubscribe();
    assert!(
        second.commit_record(&records[5]).await.is_err(),
        "the partition is not assigned"
    );
}

#[tokio::test]
async fn large_and_small_records_pass_a_full_buffer_whole_and_in_order() {
    let broker = Broker::start();
    let topics = ["z", "a", "m"];
    let record = move |number: usize| {
        let value = (0..[10, 70_000, 3_000, 150_000][number % 4]).map(|at| (at + number) as u8);
        let record = OwnedRecord::new(topics[number % 3])
            .key(number.to_string())
            .header("h", "v");
        OwnedRecord {
            timestamp_ms: Some(1),
            ..record.value(Vec::from_iter(value))
        }
    };
    let sink = producer(&broker, &[("buffer.memory", "500000")]).sink();
    tokio::spawn(stream::iter(0..90).map(record).map(Ok).forward(sink))
        .await
        .unwrap()
        .unwrap();
    let consumer = consumer(&broker, &[("max.partition.fetch.bytes", "200000")]);
    consumer.subscribe(topics).unwrap();
    for _ in 0..90 {
        let read = consumer.recv().await.unwrap();
        let number =
            read.offset() as usize * 3 + topics.iter().position(|it| *it == read.topic()).unwrap();
        assert!(
            OwnedRecord::copy_of(&read, read.topic()) == record(number),
            "{read:?}"
        );
    }
}

#[tokio::test]
async fn a_sink_reports_each_failure_and_goes_on() {
    let broker = Broker::start_with(&[("message.max.bytes", "1000")]).unwrap();
    let producer = producer(&broker, &[]);
    let mut sink = producer.sink();
    producer.close().await;
    let record = |size| OwnedRecord::new("t").value(vec![0; size]);
    assert!(matches!(
        sink.send(record(2 << 20)).await,
        Err(ProduceError::Send(SendError::TooLarge { .. }))
    ));
    assert!(matches!(
        sink.send(record(2000)).await,
        Err(ProduceError::Delivery(DeliveryError::Refused { .. }))
    ));
    sink.send(record(10)).await.unwrap();
}

#[tokio::test]
async fn a_pattern_follows_new_and_deleted_topics() {
    for protocol in ["classic", "consumer"] {
        let broker = Broker::start();
        let settings = [("group.protocol", protocol), ("metadata.max.age.ms", "100")];
        let (producer, consumer) = (producer(&broker, &[]), consumer(&broker, &settings));
        assert!(consumer.subscribe(["^logs"]).is_err());
        consumer
            .subscribe_matching(|topic| topic.starts_with("logs"))
            .unwrap();
        let admin = producer.admin();
        for topics in [["logs-a", "logs-b"], ["logs-c", "logs-d"]] {
            for topic in topics {
                let mut sink = self::producer(&broker, &[]).sink();
                sink.send(OwnedRecord::new("other")).await.unwrap();
                sink.send(OwnedRecord::new(topic)).await.unwrap();
                assert_eq!(consumer.recv().await.unwrap().topic(), topic);
            }
            admin.delete_topics(topics).await.unwrap();
            while !consumer.assignment().is_empty() {
                assert!(
                    tokio::time::timeout(Duration::from_millis(10), consumer.recv())
                        .await
                        .is_err()
                );
            }
        }
    }
}

/// The partitions are those that kcat chose for these keys.
#[tokio::test]
async fn keys_can_go_to_the_partitions_of_librdkafka() {
    let broker = Broker::start();
    let producer = producer(&broker, &[]).with_partitioner(crc32_partition_for_key);
    let topic = NewTopic {
        partitions: Some(7),
        ..NewTopic::new("t")
    };
    producer
        .admin()
        .create_topics(&[topic], false)
        .await
        .unwrap();
    for (key, partition) in [("order-17", 0), ("grüße", 3), ("a", 4), ("123456789", 5)] {
        let delivery = producer
            .send(ProducerRecord::new("t").key(key))
            .await
            .unwrap();
        assert_eq!(delivery.await.unwrap().partition, partition, "{key}");
    }
}

#[tokio::test]
async fn a_compacted_log_is_created_checked_and_read_from_where_it_stopped() {
    let broker = Broker::start();
    let producer = producer(&broker, &[]);
    let admin = producer.admin();
    let mut log = CompactedLog::new(
        ConsumerConfig::new(broker.bootstrap_servers()).unwrap(),
        "t",
    )
    .unwrap();
    let news = async |log: &mut CompactedLog| {
        let mut offsets = Vec::new();
        log.read_to_end(&mut |_, records| {
            offsets.extend(records.iter().map(|record| record.offset));
            Ok(())
        })
        .await
        .unwrap();
        offsets
    };
    assert_eq!(news(&mut log).await, [0; 0]);
    assert!(matches!(
        admin.find_compacted_topic("t").await,
        Err(CompactedLogError::Missing)
    ));
    let topic = NewTopic {
        partitions: Some(2),
        ..NewTopic::new("t")
    };
    for offset in 0..2 {
        assert_eq!(admin.ensure_compacted_topic(&topic).await.unwrap(), 2);
        producer
            .send(ProducerRecord::new("t").key("k"))
            .await
            .unwrap()
            .await
            .unwrap();
        assert_eq!(news(&mut log).await, [offset]);
    }
    admin.check_compacted("t").await.unwrap();
    admin
        .create_topics(&[NewTopic::new("plain")], false)
        .await
        .unwrap();
    assert!(matches!(
        admin.check_compacted("plain").await,
        Err(CompactedLogError::NotCompacted(_))
    ));
}

#[tokio::test]
async fn a_flush_reports_a_refused_record_whose_delivery_was_dropped() {
    let broker = Broker::start_with(&[("message.max.bytes", "1000")]).unwrap();
    let producer = producer(&broker, &[]);
    drop(
        producer
            .send(ProducerRecord::new("t").value(&[0_u8; 2000]))
            .await
            .unwrap(),
    );
    producer.flush().await;
    assert!(matches!(
        producer.try_flush().await,
        Err(DeliveryError::Refused { .. })
    ));
    drop(
        producer
            .send(ProducerRecord::new("t").value("small"))
            .await
            .unwrap(),
    );
    assert_eq!(producer.try_flush().await, Ok(()));
}

#[tokio::test]
async fn metrics_count_records_and_show_the_lag() {
    let broker = Broker::start();
    let producer = producer(&broker, &[("linger.ms", "60000")]);
    for number in ["0", "1", "2"] {
        drop(
            producer
                .send(ProducerRecord::new("t").value(number))
                .await
                .unwrap(),
        );
    }
    let waiting = producer.metrics();
    assert_eq!(
        (
            waiting.unacknowledged_records,
            waiting.delivered_records,
            waiting.buffered_bytes > 0
        ),
        (3, 0, true)
    );
    producer.try_flush().await.unwrap();
    let sent = producer.metrics();
    assert_eq!(
        (
            sent.unacknowledged_records,
            sent.delivered_records,
            sent.delivered_batches
        ),
        (0, 3, 1)
    );
    assert_eq!((sent.buffered_bytes, sent.failed_records), (0, 0));

    let member = member(&broker);
    assert_eq!(next_offset(&member).await, 0);
    let read = member.metrics();
    assert_eq!(read.lags, [(TopicPartition::new("t", 0), Some(2))].into());
    assert_eq!(read.fetched_bytes, waiting.buffered_bytes as u64);
}

#[tokio::test]
async fn an_automatic_commit_inside_a_batch_leaves_out_the_latest_record() {
    let broker = with_batch(10).await;
    let member = consumer(&broker, &[("auto.commit.interval.ms", "10")]);
    member.subscribe(["t"]).unwrap();
    for offset in 0..4 {
        assert_eq!(next_offset(&member).await, offset);
    }
    let committed = async || {
        member
            .committed(&member.assignment())
            .await
            .unwrap()
            .into_values()
            .next()
    };
    until_async("the offset is committed", async || {
        committed()
            .await
            .is_some_and(|committed| committed.offset >= 3)
    })
    .await;
    assert_eq!(committed().await.unwrap().offset, 3);
}
