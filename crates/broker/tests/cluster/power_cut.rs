//! All replicas lose committed records, and the cluster accepts writes, commits and transactions.

use std::path::Path;

use klamm_harness::in_process::Cluster;
use klamm_harness::waiting::until;
use klamm_log::disk::read_file;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::{FindCoordinatorRequest, InitProducerIdRequest};

use crate::cluster::coordinators::{commit, committed, coordinator};
use crate::cluster::replicated::{ALL, ReplicatedTopic};
use crate::cluster::transactions::accepted;

const NODES: [i32; 3] = [1, 2, 3];
const TOPICS: [&str; 3] = ["t", "__consumer_offsets", "__transaction_state"];
const SEGMENT: &str = "/data/t-0/00000000000000000000.log";

/// Commits an offset, and initialises a transactional producer.
fn use_coordinators(cluster: &Cluster, offset: i64) {
    until("the offset is committed", || {
        let id = coordinator(cluster, 1);
        id > 0
            && commit(cluster, id, offset) == ErrorCode::NONE
            && committed(cluster, id) == Ok(offset)
    });

    let find = FindCoordinatorRequest {
        key: "id".into(),
        key_type: 1,
        ..Default::default()
    };
    accepted(cluster, &find, 3, |response| response.error_code);
    let init = InitProducerIdRequest {
        transactional_id: Some("id".into()),
        transaction_timeout_ms: 600_000,
        ..Default::default()
    };
    accepted(cluster, &init, 5, |response| response.error_code);
}

/// Returns a node's checkpointed high watermark of each of the [`TOPICS`].
fn checkpointed(cluster: &Cluster, id: i32) -> [i64; 3] {
    let path = Path::new("/data/replication-offset-checkpoint");
    let bytes = read_file(cluster.node(id).disk(), path, u64::MAX).unwrap_or_default();
    let text = String::from_utf8(bytes).unwrap();
    TOPICS.map(|topic| {
        let prefix = format!("{topic} 0 ");
        let offset = text.lines().find_map(|line| line.strip_prefix(&prefix));
        offset.map_or(0, |offset| offset.parse().unwrap())
    })
}

#[test]
fn new_records_follow_the_offsets_that_all_replicas_have_lost() {
    let settings = [
        "offsets.topic.num.partitions=1",
        "offsets.topic.replication.factor=3",
        "transaction.state.log.num.partitions=1",
        "transaction.state.log.replication.factor=3",
        "replica.high.watermark.checkpoint.interval.ms=100",
    ];
    let mut replicated = ReplicatedTopic::with(&settings, "2");
    replicated.produce_until_acknowledged(1, "kept");
    replicated.settles();
    let (_, kept_bytes) = replicated.read(1);
    for _ in 0..3 {
        replicated.produce_until_acknowledged(1, "lost");
    }
    use_coordinators(&replicated.cluster, 1);
    replicated.settles();

    let (lost_end, _) = replicated.read(1);
    let cluster = &mut replicated.cluster;
    let ends = until("all nodes have checkpointed all records", || {
        let ends = checkpointed(cluster, 1);
        let is_shared = NODES.iter().all(|id| checkpointed(cluster, *id) == ends);
        (is_shared && ends[0] == lost_end && !ends.contains(&0)).then_some(ends)
    });

    // The topic loses its tail, and the coordinators' partitions their directories.
    for id in NODES {
        cluster.kill(id);
        let disk = cluster.node(id).disk();
        disk.cut_short(Path::new(SEGMENT), kept_bytes.len() as u64)
            .unwrap();
        for topic in &TOPICS[1..] {
            disk.erase(Path::new(&format!("/data/{topic}-0"))).unwrap();
        }
    }
    cluster.start_all(&NODES);

    // The replicas pass the lost offsets without a write, so no consumer is out of range.
    until("every log is back at its former end", || {
        NODES.iter().all(|id| {
            let mut offsets = checkpointed(&replicated.cluster, *id).into_iter().zip(ends);
            replicated.read(*id).0 == lost_end && offsets.all(|(now, before)| now >= before)
        })
    });
    let offset = until("a new record is acknowledged", || {
        NODES.into_iter().find_map(|id| {
            let produced = replicated.produce(id, ALL, &["new".to_owned()]);
            assert_ne!(produced, Err(ErrorCode::KAFKA_STORAGE_ERROR));
            produced.ok()
        })
    });
    assert!(offset >= lost_end, "offset {offset} is reused");
    use_coordinators(&replicated.cluster, offset);

    replicated.settles();
    let mut values = replicated.values(1);
    // A request that times out is repeated.
    values.dedup();
    assert_eq!(values, ["kept", "new"]);
}
