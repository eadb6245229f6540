//! A leader without in-sync followers acknowledges only what survives a power loss.

use klamm_harness::in_process::{Cluster, Node, Role, requests};
use klamm_harness::waiting::{equal, until};
use klamm_log::disk::simulated::{Crash, SimulatedDisk};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use klamm_protocol::messages::{FetchRequest, ListOffsetsRequest, ProduceRequest};

use crate::cluster::coordinators::{commit, committed, coordinator};

const RECORDS: usize = 20;
const VALUE: &str = "a value that takes part of a disk block, and is read after the power loss";

/// Returns how many of the acknowledged records a single node has after a power loss.
fn surviving_records(seed: u64, settings: &[&str]) -> usize {
    let disk = SimulatedDisk::seeded(seed);
    let mut node = Node::on_disk(&disk, settings).started();
    node.create_topic("t", &[]);
    for offset in 0..RECORDS {
        assert_eq!(node.produce("t", VALUE), Ok(offset as i64));
    }
    node.kill();
    disk.restart(Crash::Power);

    node.start();
    until("a new record is acknowledged", || {
        node.produce("t", "new").is_ok()
    });
    stored_records(&node)
}

fn stored_records(node: &Node) -> usize {
    let request = requests::fetch("t", 0);
    let response = node.ask(&request, 12);
    let records = response.responses[0].partitions[0].records.as_ref();
    let bytes = records.and_then(|records| records.as_bytes());
    let windows = bytes.unwrap_or_default().windows(VALUE.len());
    windows.filter(|bytes| *bytes == VALUE.as_bytes()).count()
}

#[test]
fn a_single_node_keeps_its_acknowledged_records() {
    for seed in 0..3 {
        assert_eq!(surviving_records(seed, &["log.dirs=/a"]), RECORDS);
    }
}

#[test]
fn without_durable_writes_a_power_loss_takes_acknowledged_records() {
    let settings = ["log.dirs=/a", "klamm.durable.writes.enable=false"];
    assert!((0..10).any(|seed| surviving_records(seed, &settings) < RECORDS));
}

#[test]
fn the_end_offset_covers_records_whose_producer_has_not_waited_for_the_sync() {
    let node = Node::on_disk(&SimulatedDisk::seeded(1), &["log.dirs=/a"]).started();
    node.create_topic("t", &[]);
    let batch = requests::batch(0, &[VALUE]);
    let mut produce = requests::produce("t", 0, &batch);
    produce.acks = 1;
    let latest = ListOffsetsPartition {
        timestamp: -1,
        ..Default::default()
    };
    let list = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: "t".into(),
            partitions: vec![latest],
        }],
        ..Default::default()
    };

    // Both requests are sent at once, so the second one is handled before the sync has ended.
    let mut client = node.client();
    for end_offset in 1..=50 {
        client.send(&produce, 9);
        client.send(&list, 7);
        client.receive::<ProduceRequest<'_>>(9);
        let listed = client.receive::<ListOffsetsRequest<'_>>(7);
        assert_eq!(listed.topics[0].partitions[0].offset, end_offset);
    }
}

#[test]
fn a_fetch_without_a_wait_gets_records_whose_producer_has_not_waited_for_the_sync() {
    let node = Node::on_disk(&SimulatedDisk::seeded(1), &["log.dirs=/a"]).started();
    node.create_topic("t", &[]);
    let batch = requests::batch(0, &[VALUE]);
    let mut produce = requests::produce("t", 0, &batch);
    produce.acks = 1;

    let mut client = node.client();
    for offset in 0..50 {
        client.send(&produce, 9);
        client.send(&requests::fetch("t", offset), 12);
        client.receive::<ProduceRequest<'_>>(9);
        let fetched = client.receive::<FetchRequest<'_>>(12);
        let partition = &fetched.responses[0].partitions[0];
        assert_eq!(partition.high_watermark, offset + 1);
    }
}

#[test]
fn a_produce_request_without_a_timeout_waits_for_the_sync() {
    let node = Node::on_disk(&SimulatedDisk::seeded(1), &["log.dirs=/a"]).started();
    node.create_topic("t", &[]);
    let batch = requests::batch(0, &[VALUE]);
    let mut produce = requests::produce("t", 0, &batch);
    produce.timeout_ms = 0;

    for _ in 0..50 {
        let response = node.ask(&produce, 9);
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, ErrorCode::NONE);
    }
}

#[test]
fn a_leader_whose_follower_is_offline_keeps_its_records_and_offsets() {
    let settings = [
        "offsets.topic.num.partitions=1",
        "offsets.topic.replication.factor=2",
    ];
    let mut cluster = Cluster::started_with(&[Role::Both, Role::Broker], &settings);
    until("both brokers are alive", || cluster.alive(1) == [1, 2]);
    assert_eq!(cluster.create_topic(1, "t", 2), ErrorCode::NONE);
    until("the group has a coordinator", || {
        coordinator(&cluster, 1) > 0
    });
    cluster.stop(2);

    until("the offset is committed", || {
        commit(&cluster, 1, 7) == ErrorCode::NONE
    });
    for _ in 0..RECORDS {
        until("a record is acknowledged", || {
            cluster.node(1).produce("t", VALUE).is_ok()
        });
    }
    cluster.kill(1);
    cluster.node(1).disk().restart(Crash::Power);

    cluster.start_all(&[1, 2]);
    until("the offset is read", || {
        equal(committed(&cluster, coordinator(&cluster, 1).max(1)), Ok(7))
    });
    until("all records are read", || {
        (1..=2).any(|id| stored_records(cluster.node(id)) == RECORDS)
    });
}
