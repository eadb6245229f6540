//! A partition that cannot commit does not hold back the other entries of a request between brokers.

use std::io::Write;
use std::sync::{Arc, RwLock};

use klamm_coordinator::{ShareStateKey, partition_for};
use klamm_harness::in_process::requests::{batch, topic_on};
use klamm_harness::in_process::{Cluster, PLAINTEXT, Role};
use klamm_harness::waiting::until;
use klamm_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use klamm_protocol::messages::{
    InitializeShareGroupStateRequest, WriteShareGroupStateRequest, WriteTxnMarkersRequest,
    initialize_share_group_state_request as initialize, write_share_group_state_request as write,
};
use klamm_protocol::{ErrorCode, Reader, Uuid, Writer, frame, header};

/// The partition that broker 2 follows. Its fetches can be held.
const SLOW: i32 = 0;
/// The partition that broker 3 follows. Without a follower, its writes would not wait at all.
const FAST: i32 = 1;
/// The correlation id that the harness expects in a response.
const CORRELATION_ID: i32 = 7;

/// Returns a cluster in which broker 1 leads both partitions of a topic, and a lock. The fetches of
/// broker 2 hang while that is locked for writing.
fn cluster_with(topic_name: &str) -> (Cluster, Arc<RwLock<()>>) {
    // No timeout ends a wait for the slow partition, and its follower stays in the ISR.
    let settings = [
        "broker.session.timeout.ms=3600000",
        "replica.lag.time.max.ms=3600000",
        "replica.socket.timeout.ms=3600000",
        "request.timeout.ms=3600000",
        "share.coordinator.write.timeout.ms=3600000",
    ];
    let cluster = Cluster::started_with(&[Role::Both, Role::Broker, Role::Broker], &settings);
    until("all brokers are alive", || cluster.alive(1) == [1, 2, 3]);

    let gate = Arc::new(RwLock::new(()));
    let passage = gate.clone();
    cluster.intercept(1, PLAINTEXT, move |request| {
        if let Ok((_, header)) = header::decode_request(&mut Reader::new(request))
            && let Some("broker-2-fetcher" | "broker-2-catch-up-fetcher") =
                header.client_id.as_deref()
        {
            drop(passage.read());
        }
    });

    let mut topic = topic_on(topic_name, 2, &[1, 2]);
    topic.assignments[FAST as usize].broker_ids = vec![1, 3];
    assert_eq!(cluster.client(1).create(topic).error_code, ErrorCode::NONE);
    (cluster, gate)
}

fn abort_marker(producer_id: i64, partitions: &[i32]) -> WritableTxnMarker<'static> {
    let topic = WritableTxnMarkerTopic {
        name: "t".into(),
        partition_indexes: partitions.to_vec(),
    };
    WritableTxnMarker {
        producer_id,
        topics: vec![topic],
        ..Default::default()
    }
}

#[test]
fn a_slow_partition_does_not_hide_the_committed_markers_of_its_transaction() {
    let (cluster, gate) = cluster_with("t");
    let records = batch(1000, &["a"]);
    for partition in [SLOW, FAST] {
        until("the partition is replicated", || {
            cluster.client(1).produce("t", partition, &records).is_ok()
        });
    }
    let _hanging = gate.write().unwrap();

    // The second marker's success starts the wait for stragglers. By then the first marker is
    // committed in the fast partition, since it was appended earlier.
    let request = WriteTxnMarkersRequest {
        markers: vec![abort_marker(1, &[SLOW, FAST]), abort_marker(2, &[FAST])],
    };
    // Stragglers time out only for a Klamm broker, whose client id is its node id.
    let mut writer = Writer::new();
    frame::encode_request(&mut writer, &request, 1, CORRELATION_ID, Some("3")).unwrap();
    let mut client = cluster.client(1);
    client.stream.write_all(writer.as_bytes()).unwrap();

    let response = client.receive::<WriteTxnMarkersRequest<'_>>(1);
    let errors: Vec<_> = response
        .markers
        .iter()
        .flat_map(|marker| &marker.topics[0].partitions)
        .map(|partition| partition.error_code)
        .collect();
    assert_eq!(
        errors,
        [
            ErrorCode::REQUEST_TIMED_OUT,
            ErrorCode::NONE,
            ErrorCode::NONE
        ]
    );
}

/// Returns the partition of a topic whose share state is stored in this partition of
/// `__share_group_state`. The keys of partitions 0 and 1 have consecutive hashes, so each has its own.
fn stored_in(state_partition: i32, topic_id: Uuid) -> i32 {
    let is_stored_there = |partition: &i32| {
        let key = ShareStateKey {
            group_id: "g".to_owned(),
            topic_id,
            partition: *partition,
        };
        partition_for(&key.coordinator_key(), 2) == state_partition
    };
    (0..2).find(is_stored_there).unwrap()
}

#[test]
fn a_slow_share_state_partition_does_not_hold_back_the_other_writes_of_its_batch() {
    let (cluster, gate) = cluster_with("__share_group_state");
    let topic_id = cluster.client(1).create(topic_on("t", 2, &[1])).topic_id;
    let partitions = [stored_in(SLOW, topic_id), stored_in(FAST, topic_id)];

    let states = partitions.map(|partition| initialize::PartitionData {
        partition,
        state_epoch: 0,
        start_offset: 0,
    });
    let request = InitializeShareGroupStateRequest {
        group_id: "g".into(),
        topics: vec![initialize::InitializeStateData {
            topic_id,
            partitions: states.into(),
        }],
    };
    until("both states are initialised", || {
        let response = cluster.ask(1, &request, 0);
        let results = &response.results[0].partitions;
        results.iter().all(|result| !result.error_code.is_error())
    });
    let _hanging = gate.write().unwrap();

    let changes = partitions.map(|partition| write::PartitionData {
        partition,
        state_epoch: 0,
        leader_epoch: 0,
        start_offset: 1,
        ..Default::default()
    });
    let request = WriteShareGroupStateRequest {
        group_id: "g".into(),
        topics: vec![write::WriteStateData {
            topic_id,
            partitions: changes.into(),
        }],
    };
    let response = cluster.ask(1, &request, 0);
    let results = response.results[0].partitions.iter();
    let errors: Vec<_> = results.map(|result| result.error_code).collect();
    assert_eq!(
        errors,
        [ErrorCode::COORDINATOR_NOT_AVAILABLE, ErrorCode::NONE]
    );
}
