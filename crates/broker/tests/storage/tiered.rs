//! Tiered logs on a disk that has no room for their log start, and with a store that refuses removals.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::{fmt, future, io};

use klamm_harness::in_process::Node;
use klamm_harness::waiting::until;
use klamm_layout::store::{Bytes, RemoteStore, StoreError, StoreReply};
use klamm_log::disk::Disk;
use klamm_log::disk::simulated::{Fault, Operation, SimulatedDisk};
use klamm_protocol::extensions::{DescribeNodeRequest, facts};
use klamm_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use klamm_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use klamm_protocol::messages::{DeleteRecordsRequest, FetchRequest, ListOffsetsRequest};
use klamm_protocol::{ErrorCode, Records};
use tokio::sync::watch;

const SETTINGS: &[&str] = &[
    "log.dirs=/a",
    "remote.log.storage.system.enable=true",
    "remote.log.manager.task.interval.ms=10",
    "rlmm.config.remote.log.metadata.topic.num.partitions=1",
    "log.initial.task.delay.ms=0",
    "log.retention.check.interval.ms=10",
];
/// Each record of [`produce`] fills a segment.
const PLAIN: [(&str, &str); 2] = [("internal.segment.bytes", "4000"), ("retention.ms", "-1")];
const TIERED: [(&str, &str); 3] = [PLAIN[0], PLAIN[1], ("remote.storage.enable", "true")];
const EARLIEST: i64 = -2;
const LATEST_TIERED: i64 = -5;
/// The answer to a deletion that is in effect, and that a crash would undo.
const NOT_STORED: ErrorCode = ErrorCode::KAFKA_STORAGE_ERROR;

#[test]
fn a_full_disk_loses_only_the_deleted_segments_that_leave_no_gap() {
    let disk = SimulatedDisk::seeded(1);
    let mut node = Node::on_disk(&disk, SETTINGS);
    node.store = Some(Arc::new(Store::default()));
    node.start();
    node.create_topic("plain", &PLAIN);
    node.create_topic("uncopied", &TIERED);
    node.create_topic("partly", &TIERED);
    produce(&node, "partly", 0..3);
    until("both closed segments are copied", || {
        offset_at(&node, "partly", LATEST_TIERED) == Some(1)
    });

    // From here on no copy is announced or expired, and no log start is stored.
    for file in ["__remote_log_metadata", "log-start-offset-checkpoint"] {
        disk.inject(Fault::always(
            Operation::Write,
            file,
            io::ErrorKind::StorageFull,
        ));
    }
    produce(&node, "partly", 3..6);
    produce(&node, "uncopied", 0..6);
    produce(&node, "plain", 0..6);
    assert_eq!(delete_records(&node, "partly", 5), NOT_STORED);
    assert_eq!(delete_records(&node, "uncopied", 5), NOT_STORED);
    until("copied segments go", || local_start(&disk, "partly") >= 2);
    until("segments behind no copy go", || {
        local_start(&disk, "uncopied") == 5
    });
    // Between these deletions a whole round of retention passes over the tiered logs.
    for offset in [1, 2, 3] {
        assert_eq!(delete_records(&node, "plain", offset), NOT_STORED);
        until("retention runs", || local_start(&disk, "plain") == offset);
    }
    assert_eq!(
        local_start(&disk, "partly"),
        2,
        "the segments without a copy stay"
    );

    node.kill();
    disk.heal();
    node.start();
    for topic in ["partly", "uncopied"] {
        until("every offset from the log start on can be read", || {
            let start = offset_at(&node, topic, EARLIEST);
            start.is_some_and(|start| {
                start <= 5 && (start..6).all(|offset| is_readable(&node, topic, offset))
            })
        });
    }
    assert_eq!(delete_records(&node, "partly", 5), ErrorCode::NONE);
    until("the rest goes once there is room", || {
        local_start(&disk, "partly") == 5
    });
}

#[test]
fn a_refused_removal_is_reported_while_segments_wait_to_be_copied() {
    let store = Arc::new(Store::default());
    store.refuses_removals.store(true, Ordering::Relaxed);
    store.held_from.send_replace(Some(2));
    let mut node = Node::on_disk(&SimulatedDisk::seeded(1), SETTINGS);
    node.store = Some(store.clone());
    node.start();
    node.create_topic("t", &TIERED);
    produce(&node, "t", 0..9);
    until("two segments are copied", || {
        offset_at(&node, "t", LATEST_TIERED) == Some(1)
    });

    // The first segment expires and is due for removal, and the backlog never ends.
    assert_eq!(delete_records(&node, "t", 1), ErrorCode::NONE);
    store.held_from.send_replace(Some(7));
    until("copies go on", || {
        offset_at(&node, "t", LATEST_TIERED) == Some(6)
    });
    until("the refusal is reported", || {
        tier_trouble(&node).is_some_and(|trouble| trouble.contains("no right to delete"))
    });

    store.refuses_removals.store(false, Ordering::Relaxed);
    store.held_from.send_replace(None);
    until("the trouble ends", || tier_trouble(&node).is_none());
}

fn tier_trouble(node: &Node) -> Option<String> {
    let request = DescribeNodeRequest {
        node_id: 1,
        fact: facts::CONDITION.into(),
    };
    let response = node.ask(&request, 0);
    let condition: serde_json::Value = serde_json::from_slice(&response.document).unwrap();
    condition["tier_trouble"].as_str().map(str::to_owned)
}

fn produce(node: &Node, topic: &'static str, offsets: Range<i64>) {
    for offset in offsets {
        assert_eq!(node.produce(topic, &"x".repeat(3000)), Ok(offset));
    }
}

fn delete_records(node: &Node, topic: &'static str, offset: i64) -> ErrorCode {
    let partitions = vec![DeleteRecordsPartition {
        partition_index: 0,
        offset,
    }];
    let topics = vec![DeleteRecordsTopic {
        name: topic.into(),
        partitions,
    }];
    let response = node.ask(
        &DeleteRecordsRequest {
            topics,
            timeout_ms: 10_000,
        },
        2,
    );
    response.topics[0].partitions[0].error_code
}

fn offset_at(node: &Node, topic: &'static str, timestamp: i64) -> Option<i64> {
    let partitions = vec![ListOffsetsPartition {
        timestamp,
        ..Default::default()
    }];
    let topics = vec![ListOffsetsTopic {
        name: topic.into(),
        partitions,
    }];
    let response = node.ask(
        &ListOffsetsRequest {
            replica_id: -1,
            topics,
            ..Default::default()
        },
        9,
    );
    let found = &response.topics[0].partitions[0];
    (found.error_code == ErrorCode::NONE).then_some(found.offset)
}

fn is_readable(node: &Node, topic: &'static str, fetch_offset: i64) -> bool {
    let partitions = vec![FetchPartition {
        fetch_offset,
        partition_max_bytes: 4000,
        ..Default::default()
    }];
    let topics = vec![FetchTopic {
        topic: topic.into(),
        partitions,
        ..Default::default()
    }];
    let response = node.ask(
        &FetchRequest {
            topics,
            max_wait_ms: 100,
            min_bytes: 1,
            ..Default::default()
        },
        12,
    );
    let records = response.responses[0].partitions[0]
        .records
        .as_ref()
        .and_then(Records::as_bytes);
    records.is_some_and(|batches| batches.starts_with(&fetch_offset.to_be_bytes()))
}

/// Returns the base offset of a topic's first segment on the disk.
fn local_start(disk: &SimulatedDisk, topic: &str) -> i64 {
    let entries = disk.list(Path::new(&format!("/a/{topic}-0"))).unwrap();
    entries
        .iter()
        .filter_map(|entry| entry.name.strip_suffix(".log")?.parse().ok())
        .min()
        .unwrap()
}

/// An object store in memory.
#[derive(Default)]
struct Store {
    objects: Mutex<BTreeMap<String, Bytes>>,
    refuses_removals: AtomicBool,
    /// The uploads of segments from this offset on get no answer for now.
    held_from: watch::Sender<Option<i64>>,
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a store in memory")
    }
}

impl RemoteStore for Store {
    fn put(&self, key: &str, content: Bytes) -> StoreReply<()> {
        self.objects.lock().unwrap().insert(key.to_owned(), content);

        let name = key.rsplit('/').next().unwrap();
        let offset: Option<i64> = name
            .strip_suffix(".log")
            .map(|digits| digits.parse().unwrap());
        let mut held_from = self.held_from.subscribe();
        Box::pin(async move {
            let is_free = |held: &Option<i64>| held.is_none() || offset < *held;
            drop(held_from.wait_for(is_free).await);
            Ok(())
        })
    }

    fn get(&self, key: &str, range: Range<u64>) -> StoreReply<Bytes> {
        let part = |it: &Bytes| {
            it.slice(it.len().min(range.start as usize)..it.len().min(range.end as usize))
        };
        let found = self.objects.lock().unwrap().get(key).map(part);
        Box::pin(future::ready(
            found.ok_or_else(|| StoreError::Missing(key.to_owned())),
        ))
    }

    fn folders(&self, folder: &str) -> StoreReply<Vec<String>> {
        let prefix = format!("{folder}/");
        let name = |key: &String| Some(key.strip_prefix(&prefix)?.split_once('/')?.0.to_owned());
        let names: BTreeSet<String> = self
            .objects
            .lock()
            .unwrap()
            .keys()
            .filter_map(name)
            .collect();
        Box::pin(future::ready(Ok(Vec::from_iter(names))))
    }

    fn remove_folder(&self, folder: &str) -> StoreReply<()> {
        if self.refuses_removals.load(Ordering::Relaxed) {
            let refusal = StoreError::Failed("no right to delete".to_owned());
            return Box::pin(future::ready(Err(refusal)));
        }

        self.objects
            .lock()
            .unwrap()
            .retain(|key, _| !key.starts_with(&format!("{folder}/")));
        Box::pin(future::ready(Ok(())))
    }
}
