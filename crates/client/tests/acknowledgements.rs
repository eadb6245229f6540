//! The acknowledgements of `into_partitions`: their commits and metadata, the lag and the memory.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::FutureExt;
use klamm_client::{
    Ack, Consumer, ConsumerConfig, GroupOffset, NewTopic, PartitionOptions, PartitionStream,
    Partitions, Producer, ProducerConfig, ProducerRecord, TopicPartition,
};
use klamm_embedded::{Broker, Cluster};
use klamm_harness::waiting::until_async;
use tokio::task::unconstrained;

use crate::embedded::{consumer, member, producer};
use crate::waits::soon;

const PATIENCE: Duration = Duration::from_secs(40);

/// Returns a broker whose groups rebalance quickly with either protocol.
pub(crate) fn quick_broker(settings: &[(&str, &str)]) -> Broker {
    let quick = [
        ("group.consumer.min.heartbeat.interval.ms", "50"),
        ("group.consumer.heartbeat.interval.ms", "50"),
    ];
    Broker::start_with(&[&quick, settings].concat()).unwrap()
}

/// Creates a topic, and writes a record with each key to each of its partitions.
pub(crate) async fn fill(producer: &Producer, topic: &str, partitions: i32, keys: &[String]) {
    let new = NewTopic {
        partitions: Some(partitions),
        ..NewTopic::new(topic)
    };
    producer.admin().create_topics(&[new], false).await.unwrap();
    for partition in 0..partitions {
        for key in keys {
            let record = ProducerRecord::new(topic).partition(partition).key(key);
            drop(producer.send(record).await.unwrap());
        }
    }
    producer.try_flush().await.unwrap();
}

/// Returns keys of which every `period`th is `busy`, from the first on. The others differ.
pub(crate) fn keys(count: usize, period: usize) -> Vec<String> {
    let key = |index: usize| match index % period {
        0 => "busy".to_owned(),
        _ => index.to_string(),
    };
    (0..count).map(key).collect()
}

pub(crate) async fn committed(broker: &Broker, topic: &str) -> GroupOffset {
    let offsets = consumer(broker, &[]).admin();
    let mut offsets = offsets.list_group_offsets("test", None).await.unwrap();
    let offset = offsets.remove(&TopicPartition::new(topic, 0));
    offset.unwrap_or(GroupOffset::new(-1))
}

async fn by_key(consumer: Consumer) -> (Partitions, PartitionStream) {
    let mut partitions = consumer.into_partitions(PartitionOptions::default().ordered_by_key());
    let stream = soon(partitions.next()).await.unwrap();
    (partitions, stream)
}

async fn take(stream: &mut PartitionStream, offset: i64) -> Ack {
    let (record, ack) = soon(stream.recv()).await.unwrap();
    assert_eq!(record.offset(), offset);
    ack
}

/// Acknowledges records until the stream has none ready. Returns their offsets.
fn acknowledge_ready(stream: &mut PartitionStream) -> Vec<i64> {
    let mut offsets = Vec::new();
    while let Some((record, ack)) = unconstrained(stream.recv()).now_or_never().flatten() {
        offsets.push(record.offset());
        ack.done();
    }
    offsets
}

/// Closes while this record is running, and lets it end once the stream has.
async fn close_around(partitions: Partitions, mut stream: PartitionStream, end: impl FnOnce()) {
    let closing = tokio::spawn(partitions.close_within(PATIENCE));
    assert!(soon(stream.recv()).await.is_none());
    end();
    soon(closing).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_stuck_key_stops_no_other_and_a_successor_repeats_nothing() {
    let broker = quick_broker(&[]);
    fill(&producer(&broker, &[]), "t", 1, &keys(4000, 4)).await;
    let settings = [
        ("enable.auto.commit", "false"),
        ("auto.commit.interval.ms", "10"),
    ];
    let first = consumer(&broker, &settings);
    first.subscribe(["t"]).unwrap();
    let (partitions, mut stream) = by_key(first).await;
    let stuck = take(&mut stream, 0).await;
    for offset in (0..4000).filter(|offset| offset % 4 != 0) {
        take(&mut stream, offset).await.done();
    }
    until_async("the acknowledgements are committed", async || {
        let committed = committed(&broker, "t").await;
        committed.offset == 0 && committed.metadata.len() > 800
    })
    .await;
    close_around(partitions, stream, || stuck.done()).await;
    assert_eq!(committed(&broker, "t").await.offset, 4);

    let (partitions, mut stream) = by_key(member(&broker)).await;
    for offset in (4..4000).step_by(4) {
        take(&mut stream, offset).await.done();
    }
    close_around(partitions, stream, || ()).await;
    let last = committed(&broker, "t").await;
    assert_eq!((last.offset, &*last.metadata), (4000, ""));
}

#[tokio::test]
async fn a_successor_commits_the_acknowledgements_that_it_has_not_read_yet() {
    let broker = quick_broker(&[]);
    let small_batches = producer(&broker, &[("batch.size", "200")]);
    fill(&small_batches, "t", 1, &keys(500, 500)).await;
    let (partitions, mut stream) = by_key(member(&broker)).await;
    let stuck = take(&mut stream, 0).await;
    for offset in 1..500 {
        take(&mut stream, offset).await.done();
    }
    close_around(partitions, stream, || drop(stuck)).await;

    // Its window is full with the first record, so it stops before it has read the others.
    let options = PartitionOptions::default().memory_bytes(1);
    let mut partitions = member(&broker).into_partitions(options);
    let mut stream = soon(partitions.next()).await.unwrap();
    let first = take(&mut stream, 0).await;
    close_around(partitions, stream, || first.done()).await;
    assert_eq!(committed(&broker, "t").await.offset, 500);
}

#[tokio::test]
async fn metadata_beside_another_offset_or_topic_and_foreign_metadata_skip_nothing() {
    let broker = quick_broker(&[]);
    let producer = producer(&broker, &[]);
    for topic in ["t", "mirror"] {
        fill(&producer, topic, 1, &keys(10, 10)).await;
    }
    let (partitions, mut stream) = by_key(member(&broker)).await;
    let stuck = take(&mut stream, 0).await;
    for offset in 1..10 {
        take(&mut stream, offset).await.done();
    }
    close_around(partitions, stream, || drop(stuck)).await;
    let own = committed(&broker, "t").await.metadata;
    assert!(!own.is_empty());

    for (topic, offset, metadata) in [("mirror", 0, &*own), ("t", 1, &own), ("t", 0, "höst:7")] {
        let copied = GroupOffset {
            metadata: metadata.to_owned(),
            ..GroupOffset::new(offset)
        };
        let offsets = BTreeMap::from([(TopicPartition::new(topic, 0), copied)]);
        let admin = producer.admin();
        let altered = admin.alter_group_offsets("test", &offsets).await;
        altered.unwrap().remove(0).1.unwrap();

        let reader = consumer(&broker, &[]);
        reader.subscribe([topic]).unwrap();
        let (partitions, mut stream) = by_key(reader).await;
        for offset in offset..10 {
            take(&mut stream, offset).await.done();
        }
        close_around(partitions, stream, || ()).await;
    }
}

#[tokio::test]
async fn reading_pauses_before_the_metadata_is_too_large_and_a_lower_limit_loses_nothing() {
    const RECORDS: i64 = 2000;
    for is_limit_known in [true, false] {
        let broker = quick_broker(&[("offset.metadata.max.bytes", "200")]);
        let one_batch = producer(&broker, &[("batch.size", "100000"), ("linger.ms", "60000")]);
        fill(&one_batch, "t", 1, &keys(RECORDS as usize, 2)).await;
        let mut options = PartitionOptions::default().ordered_by_key();
        if is_limit_known {
            options = options.metadata_bytes(200);
        }

        let mut partitions = member(&broker).into_partitions(options);
        let mut stream = soon(partitions.next()).await.unwrap();
        let stuck = take(&mut stream, 0).await;
        let passed = acknowledge_ready(&mut stream);
        assert!(passed.len() > 100);
        assert_eq!(passed.len() < 1000, is_limit_known);
        close_around(partitions, stream, || stuck.done()).await;
        let committed = committed(&broker, "t").await;
        assert!(committed.offset == 2 && !committed.metadata.is_empty());

        let mut done = BTreeSet::from_iter(passed.into_iter().chain([0]));
        let mut partitions = member(&broker).into_partitions(options);
        let mut stream = soon(partitions.next()).await.unwrap();
        while done.len() < RECORDS as usize {
            let (record, ack) = soon(stream.recv()).await.unwrap();
            assert!(done.insert(record.offset()) || !is_limit_known);
            ack.done();
        }
    }
}

#[tokio::test]
async fn a_key_waits_for_its_record_from_before_a_revocation() {
    let broker = quick_broker(&[]);
    let producer = producer(&broker, &[]);
    fill(&producer, "t", 1, &keys(3, 2)).await;
    fill(&producer, "other", 1, &[]).await;
    let options = PartitionOptions::default()
        .ordered_by_key()
        .drain_timeout(Duration::from_millis(10));
    let mut partitions = member(&broker).into_partitions(options);
    let mut revoked = soon(partitions.next()).await.unwrap();
    let outdated = take(&mut revoked, 0).await;
    take(&mut revoked, 1).await.done();

    // The default assignor takes the partition away, and gives it back.
    let joiner = consumer(&broker, &[]);
    joiner.subscribe(["other"]).unwrap();
    soon(outdated.cancelled()).await;
    let mut stream = soon(partitions.next()).await.unwrap();
    fill(&producer, "t", 1, &["free".to_owned()]).await;
    take(&mut stream, 3).await.done();

    outdated.done();
    take(&mut stream, 0).await.done();
    take(&mut stream, 2).await.done();
    assert!(revoked.recv().await.is_none());
}

/// Returns the streams of a member's two partitions, in their order.
async fn both_streams(partitions: &mut Partitions) -> [PartitionStream; 2] {
    let first = soon(partitions.next()).await.unwrap();
    let mut streams = [first, soon(partitions.next()).await.unwrap()];
    streams.sort_by(|one, other| one.partition().cmp(other.partition()));
    streams
}

#[tokio::test]
async fn a_revocation_that_waits_holds_no_other_partition_back() {
    let broker = quick_broker(&[]);
    let producer = producer(&broker, &[]);
    let join = |topics: &[&str]| {
        let member = consumer(&broker, &[("group.protocol", "consumer")]);
        member.subscribe(topics).unwrap();
        member
    };
    for topic in ["kept", "moved"] {
        fill(&producer, topic, 1, &keys(1, 1)).await;
    }
    let options = PartitionOptions::default().drain_timeout(Duration::from_secs(100));
    let mut partitions = join(&["kept", "moved"]).into_partitions(options);
    let [mut kept, mut moved] = both_streams(&mut partitions).await;
    take(&mut kept, 0).await.done();
    let running = take(&mut moved, 0).await;

    let _joiner = join(&["moved"]);
    assert!(soon(moved.recv()).await.is_none());
    fill(&producer, "kept", 1, &keys(1, 1)).await;
    take(&mut kept, 1).await.done();

    running.done();
    until_async("the revoked partition is committed", async || {
        committed(&broker, "moved").await.offset == 1
    })
    .await;
}

#[tokio::test]
async fn a_topic_that_is_deleted_before_its_last_commit_stalls_no_other() {
    for protocol in ["classic", "consumer"] {
        let broker = quick_broker(&[]);
        let producer = producer(&broker, &[]);
        for topic in ["deleted", "kept"] {
            fill(&producer, topic, 1, &keys(1, 1)).await;
        }
        let settings = [
            ("group.protocol", protocol),
            ("metadata.max.age.ms", "100"),
            ("auto.commit.interval.ms", "600000"),
            ("default.api.timeout.ms", "600000"),
        ];
        let member = consumer(&broker, &settings);
        member.subscribe_matching(|_| true).unwrap();
        let monitor = member.monitor();
        let mut partitions = member.into_partitions(PartitionOptions::default());
        let [mut deleted, mut kept] = both_streams(&mut partitions).await;
        take(&mut kept, 0).await.done();
        take(&mut deleted, 0).await.done();

        producer.admin().delete_topics(["deleted"]).await.unwrap();
        until_async("the deleted topic is given up", async || {
            monitor.metrics().unwrap().lags.len() == 1
        })
        .await;
        fill(&producer, "kept", 1, &keys(1, 1)).await;
        // The classic group takes both partitions away, and gives one back.
        let (record, ack) = loop {
            match soon(kept.recv()).await {
                Some(next) => break next,
                None => kept = soon(partitions.next()).await.unwrap(),
            }
        };
        assert_eq!(record.offset(), 1, "{protocol}");
        ack.done();

        soon(partitions.close_within(PATIENCE)).await.unwrap();
        assert_eq!(committed(&broker, "kept").await.offset, 2, "{protocol}");
    }
}

#[tokio::test]
async fn the_lag_of_a_stopped_partition_follows_its_end() {
    let broker = quick_broker(&[]);
    let producer = producer(&broker, &[]);
    fill(&producer, "t", 1, &keys(10, 1)).await;
    let member = member(&broker);
    let monitor = member.monitor();
    let (mut partitions, mut stream) = by_key(member).await;
    take(&mut stream, 0).await.done();
    drop(take(&mut stream, 1).await);
    soon(partitions.next()).await.unwrap_err();

    // A fetch that is in flight may see the first of these rounds, but not the last.
    for lag in [109, 209, 309] {
        fill(&producer, "t", 1, &keys(100, 1)).await;
        until_async("the lag has grown", async || {
            monitor.metrics().unwrap().lags[stream.partition()] == Some(lag)
        })
        .await;
    }
}

#[tokio::test]
async fn slow_partitions_share_one_limit_of_memory_and_miss_no_record() {
    const PARTITIONS: usize = 10;
    const RECORDS: usize = 300;
    const KEY_BYTES: usize = 1000;
    const MEMORY_BYTES: usize = 1 << 20;
    let mut cluster = Cluster::start_with(1, &[]).unwrap();
    let servers = cluster.bootstrap_servers().to_owned();

    // Each partition is one small batch on the wire, and far above its share in memory.
    let config = ProducerConfig::builder(&servers)
        .set("compression.type", "lz4")
        .set("batch.size", "1000000")
        .set("linger.ms", "60000");
    let producer = Producer::new(config.build().unwrap()).unwrap();
    let keys = vec!["k".repeat(KEY_BYTES); RECORDS];
    fill(&producer, "t", PARTITIONS as i32, &keys).await;

    let config = ConsumerConfig::builder(&servers)
        .group_id("test")
        .set("auto.offset.reset", "earliest");
    let consumer = Consumer::new(config.build().unwrap()).unwrap();
    consumer.subscribe(["t"]).unwrap();
    let monitor = consumer.monitor();
    let options = PartitionOptions::default().memory_bytes(MEMORY_BYTES);
    let mut partitions = consumer.into_partitions(options);
    let mut streams = Vec::new();
    let mut running = Vec::new();
    for _ in 0..PARTITIONS {
        let mut stream = soon(partitions.next()).await.unwrap();
        running.push(take(&mut stream, 0).await);
        streams.push(stream);
    }

    // Without a broker, the streams give exactly what was in memory.
    cluster.stop_node(1).unwrap();
    running.into_iter().for_each(Ack::done);
    let buffered_bytes = monitor.metrics().unwrap().buffered_bytes;
    let held = Vec::from_iter(streams.iter_mut().map(acknowledge_ready));
    let held_bytes = held.iter().map(Vec::len).sum::<usize>() * KEY_BYTES;
    assert!(held_bytes + buffered_bytes < MEMORY_BYTES, "{held_bytes}");

    cluster.start_nodes().unwrap();
    for (stream, held) in streams.iter_mut().zip(held) {
        assert_eq!(held, Vec::from_iter(1..=held.len() as i64));
        for offset in held.len() + 1..RECORDS {
            take(stream, offset as i64).await.done();
        }
    }
}
