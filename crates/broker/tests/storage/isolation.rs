//! Clients are served while others wait for the disk, and the offsets topic is compacted while other topics are.
//!
//! The nodes have one worker, and their device holds cold reads until the test lets them go on.

use std::sync::{Arc, Condvar, Mutex};

use klamm_harness::in_process::{Client, Cluster, Node, Resource, Role, requests};
use klamm_harness::waiting::until;
use klamm_log::disk::simulated::SimulatedDisk;
use klamm_protocol::extensions::MirrorWriteRequest;
use klamm_protocol::extensions::mirror_write_request::{PartitionWrite, TopicWrites};
use klamm_protocol::messages::fetch_request::FetchRequest;
use klamm_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use klamm_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use klamm_protocol::messages::produce_request::ProduceRequest;
use klamm_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use klamm_protocol::messages::{FetchResponse, FindCoordinatorRequest, WriteTxnMarkersRequest};
use klamm_protocol::{ErrorCode, Records, Uuid};
use klamm_records::{
    BatchBuilder, BatchHeader, Compression, DecompressLimits, MirrorAction, MirrorWrite, NewRecord,
    RecordError, batches,
};

/// The batches of the topic `old`. Each has its offset as its timestamp.
const OLD_BATCHES: i64 = 200;

/// A device whose cache is dropped, and that holds cold reads until this is dropped.
struct SlowDevice(Arc<(Mutex<HeldReads>, Condvar)>);

#[derive(Default)]
struct HeldReads {
    /// The names of the threads that wait.
    threads: Vec<String>,
    is_over: bool,
}

impl SlowDevice {
    fn of(node: &Node) -> Self {
        let device = Arc::new((Mutex::new(HeldReads::default()), Condvar::new()));
        let holding = device.clone();
        node.disk().before_cold_reads(move || {
            let thread = std::thread::current().name().unwrap_or_default().to_owned();
            // The node's upkeep and its metadata are not what these tests are about.
            if ["klamm-disk", "klamm-control", "klamm-quorum", "klamm-watch"]
                .contains(&thread.as_str())
            {
                return;
            }

            let (held, ended) = &*holding;
            let mut held = held.lock().unwrap();
            held.threads.push(thread);
            drop(ended.wait_while(held, |held| !held.is_over).unwrap());
        });
        node.disk().drop_caches();
        Self(device)
    }

    /// Waits until at least so many threads are held, and returns the names of all.
    fn holds(&self, count: usize) -> Vec<String> {
        until("threads wait for the device", || {
            let threads = self.0.0.lock().unwrap().threads.clone();
            (threads.len() >= count).then_some(threads)
        })
    }
}

impl Drop for SlowDevice {
    fn drop(&mut self) {
        self.0.0.lock().unwrap().is_over = true;
        self.0.1.notify_all();
    }
}

fn start(settings: &[&str]) -> Node {
    let mut node = Node::on_disk(
        &SimulatedDisk::seeded(1),
        &["log.dirs=/a", "log.retention.ms=-1"],
    );
    node.set(settings);
    node.started()
}

/// Returns a node with the topics `old` and `live`.
fn with_old_records() -> Node {
    let node = start(&[]);
    node.create_topic("live", &[]);
    node.create_topic("old", &[]);
    let mut client = node.client();
    for timestamp in 0..OLD_BATCHES {
        let batch = requests::batch(timestamp, &[[7; 3000]]);
        assert_eq!(client.produce("old", 0, &batch), Ok(timestamp));
    }
    node
}

/// Starts the node again, and writes the first record of `live`. Other logs have not been appended to then.
fn restarted(mut node: Node) -> Node {
    node.stop();
    node.start();
    until("the node leads", || node.produce("live", "a"));
    node
}

/// Returns a small batch whose one record has so many bytes.
fn packed_zeros(timestamp: i64, size: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(0).codec(Compression::Zstd);
    builder.append(&NewRecord {
        timestamp,
        value: Some(&vec![0; size]),
        ..NewRecord::default()
    });
    builder.build()
}

fn headers(response: &FetchResponse<'_>) -> Vec<BatchHeader> {
    let records = response.responses[0].partitions[0].records.as_ref();
    let bytes = records.and_then(Records::as_bytes).unwrap_or_default();
    batches(bytes)
        .map(|batch| *batch.unwrap().header())
        .collect()
}

#[test]
fn a_cold_search_by_time_holds_no_producer() {
    let node = with_old_records();
    let device = SlowDevice::of(&node);
    let partition = ListOffsetsPartition {
        timestamp: 20,
        ..Default::default()
    };
    let search = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: "old".into(),
            partitions: vec![partition],
        }],
        ..Default::default()
    };
    let mut consumer = node.client();
    consumer.send(&search, 7);

    assert_eq!(device.holds(1), ["klamm-read"]);
    assert_eq!(node.produce("live", "a"), Ok(0));
    assert_eq!(node.produce("old", "a"), Ok(OLD_BATCHES));

    drop(device);
    let response = consumer.receive::<ListOffsetsRequest<'_>>(7);
    assert_eq!(response.topics[0].partitions[0].offset, 20);
}

#[test]
fn a_cold_fetch_holds_no_producer() {
    let node = with_old_records();
    let device = SlowDevice::of(&node);
    let mut consumer = node.client();
    consumer.send(&requests::fetch("old", 20), 12);

    assert_eq!(device.holds(1), ["klamm-read"]);
    assert_eq!(node.produce("live", "a"), Ok(0));
    assert_eq!(node.produce("old", "a"), Ok(OLD_BATCHES));

    drop(device);
    let response = consumer.receive::<FetchRequest<'_>>(12);
    assert_eq!(headers(&response)[0].base_offset, 20);
}

#[test]
fn the_first_append_after_a_start_holds_only_its_own_connection() {
    let node = restarted(with_old_records());
    let device = SlowDevice::of(&node);
    let batch = requests::batch(0, &["a"]);
    let mut producer = node.client();
    producer.send(&requests::produce("old", 0, &batch), 9);
    producer.send(&requests::produce("live", 0, &batch), 9);
    assert_eq!(device.holds(1), ["klamm-read"]);
    assert_eq!(node.produce("live", "b"), Ok(1));

    drop(device);
    for offset in [OLD_BATCHES, 2] {
        let response = producer.receive::<ProduceRequest<'_>>(9);
        assert_eq!(
            response.responses[0].partition_responses[0].base_offset,
            offset
        );
    }
}

#[test]
fn requests_that_take_several_turns_are_all_answered_in_order() {
    let node = start(&[]);
    node.create_topic("live", &[]);
    let large = requests::batch(0, &[vec![7; 300_000]]);
    let small = requests::batch(0, &["a"]);
    let batches = [&large, &small, &large, &large, &small];

    // A small request arrives with the end of a large one, so no socket wakes its connection again.
    let mut producer = node.client();
    for batch in batches {
        producer.send(&requests::produce("live", 0, batch), 9);
    }

    for (offset, _) in (0..).zip(batches) {
        let response = producer.receive::<ProduceRequest<'_>>(9);
        let answer = &response.responses[0].partition_responses[0];
        assert_eq!(answer.base_offset, offset);
    }
}

#[test]
fn the_first_marker_after_a_start_holds_no_producer() {
    let node = restarted(with_old_records());
    let device = SlowDevice::of(&node);
    let abort = WritableTxnMarker {
        producer_id: 7,
        transaction_result: false,
        topics: vec![WritableTxnMarkerTopic {
            name: "old".into(),
            partition_indexes: vec![0],
        }],
        ..Default::default()
    };
    let request = WriteTxnMarkersRequest {
        markers: vec![abort],
    };
    let mut coordinator = node.client();
    coordinator.send(&request, 1);

    assert_eq!(device.holds(1), ["klamm-read"]);
    assert_eq!(node.produce("live", "b"), Ok(1));

    drop(device);
    let response = coordinator.receive::<WriteTxnMarkersRequest<'_>>(1);
    let written = &response.markers[0].topics[0].partitions[0];
    assert_eq!(written.error_code, ErrorCode::NONE);
    assert_eq!(node.produce("old", "a"), Ok(OLD_BATCHES + 1));
}

/// Returns two nodes. The first leads `t` and `live`. The second follows `t`, and has not appended since its start.
fn with_restarted_follower() -> Cluster {
    let roles = [Role::Both, Role::Broker];
    let mut cluster = Cluster::started(&roles);
    let topics = [
        requests::topic_on("t", 1, &[1, 2]),
        requests::topic_on("live", 1, &[1]),
    ];
    for topic in topics {
        assert_eq!(cluster.client(1).create(topic).error_code, ErrorCode::NONE);
    }
    let batch = requests::batch(0, &["a"]);
    cluster.until("both have a record", || {
        cluster.client(1).produce("t", 0, &batch)
    });

    let in_sync = |cluster: &Cluster| {
        let topics = cluster.metadata(1).topics;
        let followed = topics
            .iter()
            .find(|topic| topic.name.as_deref() == Some("t"));
        followed.unwrap().partitions[0].isr_nodes.len()
    };
    cluster.stop(2);
    cluster.until("the follower has left", || in_sync(&cluster) == 1);
    cluster.start_all(&[2]);
    cluster.until("the follower is back", || in_sync(&cluster) == 2);
    cluster
}

#[test]
fn the_first_append_of_a_follower_holds_no_client() {
    let cluster = with_restarted_follower();
    let device = SlowDevice::of(cluster.node(2));
    let batch = requests::batch(0, &["b"]);
    let mut producer = cluster.client(1);
    producer.send(&requests::produce("t", 0, &batch), 9);

    assert_eq!(device.holds(1), ["klamm-read"]);
    assert_eq!(cluster.alive(2), [1, 2]);

    drop(device);
    let response = producer.receive::<ProduceRequest<'_>>(9);
    assert_eq!(response.responses[0].partition_responses[0].base_offset, 1);
}

#[test]
fn a_connection_waits_for_a_helpers_append_but_not_for_its_replication() {
    let cluster = with_restarted_follower();
    let device = SlowDevice::of(cluster.node(2));
    let mut producer = cluster.client(1);
    for (topic, size) in [("t", 2 << 20), ("live", 1)] {
        producer.send(&requests::produce(topic, 0, &packed_zeros(0, size)), 9);
    }

    device.holds(1);
    cluster.until("the second request is appended", || {
        !headers(&cluster.ask(1, &requests::fetch("live", 0), 12)).is_empty()
    });

    drop(device);
    for offset in [1, 0] {
        let response = producer.receive::<ProduceRequest<'_>>(9);
        assert_eq!(
            response.responses[0].partition_responses[0].base_offset,
            offset
        );
    }
}

/// These sizes are compressed on a helper thread, on the worker, and on the thread for heavy requests.
#[test]
fn batches_keep_their_order_wherever_they_are_compressed() {
    let node = start(&[]);
    node.create_topic("packed", &[("compression.type", "lz4")]);
    let sizes = [100_000, 10, 40 << 20, 10, 100_000];

    let mut producer = node.client();
    for (timestamp, size) in (0..).zip(sizes) {
        let batch = packed_zeros(timestamp, size);
        producer.send(&requests::produce("packed", 0, &batch), 9);
    }
    for offset in 0..5 {
        let response = producer.receive::<ProduceRequest<'_>>(9);
        assert_eq!(
            response.responses[0].partition_responses[0].base_offset,
            offset
        );
    }

    let stored = headers(&node.ask(&requests::fetch("packed", 0), 12));
    assert_eq!(stored.len(), sizes.len());
    for header in stored {
        assert_eq!(header.max_timestamp, header.base_offset);
        assert_eq!(header.attributes.compression(), Some(Compression::Lz4));
    }
}

#[test]
fn a_small_batch_of_a_heavy_request_waits_for_no_large_batch() {
    let node = start(&[]);
    node.create_topic("t", &[]);
    let batch = packed_zeros(0, 1000);
    // These bytes are refused, but make the request heavy.
    let ballast = vec![0; 17 << 20];
    let mut request = requests::produce("t", 0, &batch);
    let other = requests::produce("missing", 0, &ballast);
    request.topic_data.extend(other.topic_data);

    // The test takes the turn as a large batch does: with its second attempt.
    let response = klamm_log::unpack(|limits| {
        if limits == DecompressLimits::default() {
            Ok(node.ask(&request, 9))
        } else {
            let max = limits.batch_bytes_max;
            Err(RecordError::BatchTooLarge { max })
        }
    });
    let small = &response.unwrap().responses[0].partition_responses[0];
    assert_eq!(small.error_code, ErrorCode::NONE);
}

/// Creates the copy of an exact mirror, and returns its id.
fn create_copy(node: &Node) -> Uuid {
    let state = "copy,1,AAAAAAAAAAAAAAAAAAAAAQ,other,other";
    let settings = [("klamm.mirror.state", state)];
    let created = node
        .client()
        .create(requests::topic("copy", 1, 1, &settings));
    assert_eq!(created.error_code, ErrorCode::NONE);
    created.topic_id
}

/// Sends a record of so many bytes to the copy, compressed. It is refused unless the log ends at `offset`.
fn send_to_copy(mirror: &mut Client, topic_id: Uuid, offset: i64, size: usize) {
    let mut builder = BatchBuilder::new(offset);
    builder.append(&NewRecord {
        value: Some(&vec![0; size]),
        ..NewRecord::default()
    });
    let write = MirrorWrite {
        mirror_epoch: 1,
        action: MirrorAction::Append {
            end_offset: offset,
            log_start_offset: 0,
            batches: builder.build().into(),
        },
    };

    let bytes = write.encode(Compression::Zstd.into());
    let partition = PartitionWrite {
        index: 0,
        write: Some(Records::Bytes(bytes.into())),
    };
    let request = MirrorWriteRequest {
        timeout_ms: 10_000,
        topics: vec![TopicWrites {
            topic_id,
            partitions: vec![partition],
        }],
    };
    mirror.send(&request, 0);
}

/// Returns the copy's log end from the answer to the oldest write.
fn end_of_copy(mirror: &mut Client) -> Result<i64, ErrorCode> {
    let response = mirror.receive::<MirrorWriteRequest<'_>>(0);
    let written = &response.topics[0].partitions[0];
    written.error_code.check().map(|()| written.log_end_offset)
}

/// These sizes are decompressed on a helper thread, on the worker, and on the thread for heavy requests.
#[test]
fn writes_of_a_mirror_keep_their_order_wherever_they_are_decompressed() {
    let node = start(&[]);
    let topic_id = create_copy(&node);
    let mut mirror = node.client();
    for (offset, size) in (0..).zip([2 << 20, 1000, 33 << 20, 1000, 2 << 20]) {
        send_to_copy(&mut mirror, topic_id, offset, size);
    }
    for end_offset in 1..=5 {
        assert_eq!(end_of_copy(&mut mirror), Ok(end_offset));
    }
}

#[test]
fn the_first_write_of_a_mirror_after_a_start_holds_only_its_own_connection() {
    let node = start(&[]);
    node.create_topic("live", &[]);
    let topic_id = create_copy(&node);
    let mut mirror = node.client();
    send_to_copy(&mut mirror, topic_id, 0, 1000);
    assert_eq!(end_of_copy(&mut mirror), Ok(1));

    let node = restarted(node);
    let device = SlowDevice::of(&node);
    let mut mirror = node.client();
    send_to_copy(&mut mirror, topic_id, 1, 1000);
    send_to_copy(&mut mirror, topic_id, 2, 1000);
    assert_eq!(device.holds(1), ["klamm-read"]);
    assert_eq!(node.produce("live", "b"), Ok(1));

    drop(device);
    assert_eq!(end_of_copy(&mut mirror), Ok(2));
    assert_eq!(end_of_copy(&mut mirror), Ok(3));
}

/// Creates a topic whose closed segment has two large records of one key.
pub(super) fn create_changelog(node: &Node, topic: &str) {
    let mut builder = BatchBuilder::new(0);
    builder.append(&NewRecord {
        key: Some(b"key"),
        value: Some(&vec![0; 400_000]),
        ..NewRecord::default()
    });
    let batch = builder.build();

    node.create_topic(topic, &[("segment.bytes", "1048576")]);
    for offset in 0..3 {
        assert_eq!(node.client().produce(topic, 0, &batch), Ok(offset));
    }
}

pub(super) fn turn_compaction_on(node: &Node, topic: &str) {
    let change = requests::change(Resource::Topic(topic), "cleanup.policy", Some("compact"));
    let response = node.ask(&change, 1);
    assert_eq!(response.responses[0].error_code, ErrorCode::NONE);
}

/// Whether the topic's first record is gone.
pub(super) fn is_compacted(node: &Node, topic: &str) -> bool {
    let stored = headers(&node.ask(&requests::fetch(topic, 0), 12));
    stored.first().is_some_and(|header| header.base_offset > 0)
}

/// Fills more than a segment of the offsets topic with commits of one partition.
fn commit_often(node: &Node, topic: &str) {
    let partition = OffsetCommitRequestPartition {
        committed_metadata: Some("x".repeat(4000).into()),
        ..Default::default()
    };
    let commit = OffsetCommitRequest {
        group_id: "group".into(),
        topics: vec![OffsetCommitRequestTopic {
            name: topic.into(),
            partitions: vec![partition],
            ..Default::default()
        }],
        ..Default::default()
    };
    let find = FindCoordinatorRequest {
        key: "group".into(),
        ..Default::default()
    };

    let mut client = node.client();
    until("the group has a coordinator", || {
        client.ask(&find, 3).error_code.check()
    });
    for _ in 0..300 {
        until("the offset is committed", || {
            client.ask(&commit, 8).topics[0].partitions[0]
                .error_code
                .check()
        });
    }
}

#[test]
fn the_offsets_topic_is_compacted_while_all_cleaner_threads_are_busy() {
    let node = start(&[
        "log.cleaner.threads=2",
        "log.cleaner.backoff.ms=20",
        "offsets.topic.num.partitions=1",
        "offsets.topic.replication.factor=1",
        "offsets.topic.segment.bytes=1048576",
    ]);
    let changelogs = ["a", "b", "c"];
    for topic in changelogs {
        create_changelog(&node, topic);
    }

    let device = SlowDevice::of(&node);
    for topic in changelogs {
        turn_compaction_on(&node, topic);
    }
    device.holds(2);

    commit_often(&node, "a");
    until("the offsets are compacted", || {
        is_compacted(&node, "__consumer_offsets")
    });
    assert_eq!(
        device.holds(2),
        ["klamm-cleaner"; 2],
        "the third round waits"
    );

    drop(device);
    for topic in changelogs {
        until("the changelog is compacted", || is_compacted(&node, topic));
    }
}
