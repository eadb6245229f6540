//! Disks that fill up stop producers first, and keep the space for everything else.

use klamm_harness::in_process::{Cluster, Resource, Role, requests};
use klamm_protocol::ErrorCode;
use klamm_records::{BatchBuilder, NewRecord};

use crate::cluster::coordinators::{commit, coordinator};

const SETTINGS: &[&str] = &[
    "offsets.topic.replication.factor=1",
    "transaction.state.log.num.partitions=1",
    "transaction.state.log.replication.factor=1",
    "transaction.state.log.min.isr=1",
    // Only a disk that fills up makes retention run during a test.
    "log.initial.task.delay.ms=3600000",
];
const DISK_BYTES: u64 = 32 << 20;
const BATCH_BYTES: usize = 200_000;

fn produce(cluster: &Cluster, topic: &str) -> Result<i64, ErrorCode> {
    let batch = requests::batch(1000, &[vec![0; BATCH_BYTES]]);
    cluster.client(1).produce(topic, 0, &batch)
}

/// Creates a topic that broker 1 leads, and writes its first batch.
fn create(cluster: &Cluster, topic: &str, brokers: &[i32]) {
    let created = cluster
        .client(1)
        .create(requests::topic_on(topic, 1, brokers));
    assert_eq!(created.error_code, ErrorCode::NONE);
    cluster.until("a batch is accepted", || produce(cluster, topic).is_ok());
}

fn free_bytes(cluster: &Cluster, id: i32) -> u64 {
    DISK_BYTES - cluster.node(id).disk().used_bytes()
}

/// Returns a single node whose topic `big` has grown until it was stopped. `before` runs on the empty disk.
pub(crate) fn filled<T>(before: impl FnOnce(&Cluster) -> T) -> (Cluster, T) {
    let mut cluster = Cluster::new(&[Role::Both], SETTINGS);
    cluster.node(1).disk().set_capacity(DISK_BYTES);
    cluster.start_all(&[1]);
    create(&cluster, "big", &[1]);
    let prepared = before(&cluster);

    let mut refusals = std::iter::repeat_with(|| produce(&cluster, "big")).filter_map(Result::err);
    assert_eq!(refusals.next(), Some(ErrorCode::KAFKA_STORAGE_ERROR));
    let free = free_bytes(&cluster, 1);
    assert!((DISK_BYTES / 40..DISK_BYTES / 20).contains(&free), "{free}");
    (cluster, prepared)
}

#[test]
fn producers_stop_before_the_disk_is_full_and_continue_after_a_shorter_retention() {
    let (cluster, ()) = filled(|cluster| create(cluster, "t", &[1]));
    let coordinator = coordinator(&cluster, 1);
    cluster.until("an offset is committed", || {
        commit(&cluster, coordinator, 1) == ErrorCode::NONE
    });

    // Without early removal, the segment's files would keep their space for an hour.
    for (name, value) in [("file.delete.delay.ms", "3600000"), ("retention.ms", "1")] {
        cluster.ask(
            1,
            &requests::change(Resource::Topic("big"), name, Some(value)),
            1,
        );
    }
    cluster.until("writes continue", || produce(&cluster, "t").is_ok());
}

#[test]
fn compaction_frees_a_disk_that_one_active_segment_has_filled() {
    let settings = [SETTINGS, &["log.cleaner.backoff.ms=100"]].concat();
    let mut cluster = Cluster::new(&[Role::Both], &settings);
    cluster.node(1).disk().set_capacity(DISK_BYTES);
    cluster.start_all(&[1]);
    assert_eq!(cluster.create_topic(1, "t", 1), ErrorCode::NONE);
    let set = |name, value| {
        let change = requests::change(Resource::Topic("t"), name, Some(value));
        cluster.ask(1, &change, 1);
    };
    set("cleanup.policy", "compact");

    let mut builder = BatchBuilder::new(0);
    builder.append(&NewRecord {
        // Without a timestamp, the segment's age counts from its creation.
        timestamp: -1,
        key: Some(b"key"),
        value: Some(&[0; BATCH_BYTES]),
        ..NewRecord::default()
    });
    let batch = builder.build();
    let produce = || cluster.client(1).produce("t", 0, &batch);
    cluster.until("the disk is nearly full", || {
        (0..100).any(|_| produce() == Err(ErrorCode::KAFKA_STORAGE_ERROR))
    });

    set("segment.ms", "1");
    cluster.until("writes continue", || produce().is_ok());
}

#[test]
fn a_follower_leaves_the_isr_before_its_disk_is_full() {
    let mut cluster = Cluster::new(&[Role::Both, Role::Broker], SETTINGS);
    cluster.node(2).disk().set_capacity(DISK_BYTES);
    cluster.start_all(&[1, 2]);
    cluster.until("both brokers are alive", || cluster.alive(1) == [1, 2]);
    create(&cluster, "t", &[1, 2]);
    let in_sync = || cluster.metadata(1).topics[0].partitions[0].isr_nodes.len();

    // The batches are small, so that the disk could take them until almost nothing is left.
    let small = requests::batch(1000, &[vec![0; BATCH_BYTES / 10]]);
    while free_bytes(&cluster, 2) > DISK_BYTES / 20 {
        produce(&cluster, "t").unwrap();
    }
    while in_sync() == 2 {
        let _ = cluster.client(1).produce("t", 0, &small);
    }
    let free = free_bytes(&cluster, 2);
    assert!(
        (DISK_BYTES / 200..DISK_BYTES / 80).contains(&free),
        "{free}"
    );

    cluster.node(2).disk().set_capacity(2 * DISK_BYTES);
    cluster.until("the follower is in sync again", || in_sync() == 2);
}
