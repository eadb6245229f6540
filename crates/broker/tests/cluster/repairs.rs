//! Replicas that have lost segments or their disk.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use klamm_broker::InitialControllers;
use klamm_harness::in_process::{CLUSTER_ID, Cluster, Resource, Role, format_options, requests};
use klamm_protocol::ErrorCode;
use klamm_protocol::extensions::{DescribeNodeRequest, facts};
use klamm_records::{BatchBuilder, NewRecord};
use serde_json::Value;

/// Node 1 is the controller, so that restarting a broker does not affect the quorum.
const ROLES: &[Role] = &[Role::Both, Role::Broker];

const SETTINGS: &[&str] = &["log.segment.bytes=1048576", "klamm.disk.free.bytes.min=0"];
/// Two such values do not fit into one segment.
const VALUE_BYTES: usize = 600_000;

fn fact(cluster: &Cluster, node_id: i32, name: &str) -> Value {
    let request = DescribeNodeRequest {
        node_id,
        fact: name.into(),
    };
    serde_json::from_slice(&cluster.ask(node_id, &request, 0).document).unwrap()
}

/// Returns the topic and the kind of each damaged range on broker 2.
fn damage(cluster: &Cluster) -> Vec<String> {
    let copies = fact(cluster, 2, facts::COPIES);
    let ranges = copies["flaws"].as_array().unwrap().iter();
    let text = |range: &Value, key| range[key].as_str().unwrap().to_owned();
    ranges
        .map(|range| format!("{} {}", text(range, "topic"), text(range, "kind")))
        .collect()
}

fn wait_for_event(cluster: &Cluster, text: &str) {
    cluster.until(text, || {
        fact(cluster, 2, facts::EVENTS).to_string().contains(text)
    });
}

fn create(cluster: &Cluster, topic: &str, brokers: &[i32], settings: &[(&str, &str)]) {
    cluster.until("both brokers are alive", || cluster.alive(1) == [1, 2]);
    let mut request = requests::topic_on(topic, 1, brokers);
    request.configs = requests::topic(topic, -1, -1, settings).configs;
    let created = cluster.client(1).create(request);
    assert_eq!(created.error_code, ErrorCode::NONE);
}

fn produce(cluster: &Cluster, leader: i32, topic: &str, batch: &[u8]) {
    cluster.until("the batch is acknowledged", || {
        cluster.client(leader).produce(topic, 0, batch).is_ok()
    });
}

fn keyed_batch(timestamp: i64, key: &str, value: Option<&[u8]>) -> Vec<u8> {
    let mut builder = BatchBuilder::new(0);
    builder.append(&NewRecord {
        timestamp,
        key: Some(key.as_bytes()),
        value,
        ..NewRecord::default()
    });
    builder.build()
}

/// Fills four segments of the topic `t`, stops broker 2, and removes its two oldest segments.
fn remove_oldest_segments(cluster: &mut Cluster, settings: &[(&str, &str)]) {
    create(cluster, "t", &[1, 2], settings);
    let value = vec![0; VALUE_BYTES];
    for key in ["a", "b", "c", "d"] {
        produce(cluster, 1, "t", &keyed_batch(0, key, Some(&value)));
    }

    cluster.stop(2);
    for base_offset in 0..2 {
        let segment = format!("/data/t-0/{base_offset:020}.log");
        cluster.node(2).disk().erase(Path::new(&segment)).unwrap();
    }
}

fn wait_until_in_sync(cluster: &Cluster) {
    cluster.until("broker 2 is in the ISR", || {
        let topic = cluster.metadata(1).topics.pop();
        topic.is_some_and(|topic| topic.partitions[0].isr_nodes.len() == 2)
    });
}

#[test]
fn a_repair_does_not_refill_a_disk_that_an_operator_has_freed() {
    let mut cluster = Cluster::started_with(ROLES, SETTINGS);
    remove_oldest_segments(&mut cluster, &[]);
    let disk = cluster.node(2).disk().clone();
    disk.set_capacity(disk.used_bytes() + 3 * VALUE_BYTES as u64);
    cluster.start_all(&[2]);

    wait_for_event(&cluster, "klamm topic delete-records");
    wait_until_in_sync(&cluster);
    assert_eq!(fact(&cluster, 2, facts::COPIES)["repaired_offsets"], 0);

    disk.set_capacity(1 << 40);
    cluster.until("the replica is repaired", || damage(&cluster).is_empty());
}

#[test]
fn a_repair_obeys_the_throttles_of_both_brokers() {
    for side in ["leader", "follower"] {
        let mut cluster = Cluster::started_with(ROLES, SETTINGS);
        let set_rate = |cluster: &Cluster, rate| {
            let name = format!("{side}.replication.throttled.rate");
            assert_eq!(
                cluster.set(1, Resource::AllBrokers, &name, rate),
                ErrorCode::NONE
            );
        };
        set_rate(&cluster, Some("1"));
        let throttled = format!("{side}.replication.throttled.replicas");
        remove_oldest_segments(&mut cluster, &[(&throttled, "*")]);
        cluster.start_all(&[2]);

        // The first batch uses up the rate for a week.
        let repaired = || fact(&cluster, 2, facts::COPIES)["repaired_offsets"].clone();
        cluster.until("a batch is repaired", || repaired() != 0);
        produce(&cluster, 1, "t", &requests::batch(0, &["later"]));
        assert_eq!(repaired(), 1, "{side}");

        set_rate(&cluster, None);
        cluster.until("the replica is repaired", || damage(&cluster).is_empty());
        wait_until_in_sync(&cluster);
    }
}

#[test]
fn the_loss_of_an_only_replica_with_its_disk_is_reported() {
    let mut cluster = Cluster::started(ROLES);
    let batch = requests::batch(0, &["value"]);
    create(&cluster, "alone", &[2], &[]);
    create(&cluster, "replicated", &[1, 2], &[]);
    produce(&cluster, 2, "alone", &batch);
    produce(&cluster, 1, "replicated", &batch);

    cluster.stop(2);
    let node = cluster.node(2);
    node.disk().erase(Path::new("/data")).unwrap();
    let options = format_options(CLUSTER_ID, InitialControllers::Configured);
    node.format(&options).unwrap();
    cluster.start_all(&[2]);

    produce(&cluster, 2, "alone", &batch);
    assert_eq!(damage(&cluster), ["alone lost"]);

    cluster.stop(2);
    cluster.start_all(&[2]);
    assert_eq!(damage(&cluster), ["alone lost"]);
}

#[test]
fn a_damaged_compacted_log_is_copied_whole() {
    let mut cluster = Cluster::started_with(
        ROLES,
        &[SETTINGS, &["log.cleaner.backoff.ms=3600000"]].concat(),
    );
    remove_oldest_segments(&mut cluster, &[("cleanup.policy", "compact")]);
    cluster.start_all(&[2]);

    wait_for_event(
        &cluster,
        "copied again from broker 1, because it was damaged",
    );
    assert_eq!(damage(&cluster), [""; 0]);
    wait_until_in_sync(&cluster);
}

#[test]
fn a_follower_that_has_missed_a_tombstone_keeps_no_copy_of_the_deleted_key() {
    const KEY: &str = "the-deleted-key";
    let has_key = |bytes: &[u8]| bytes.windows(KEY.len()).any(|part| part == KEY.as_bytes());
    let settings = [
        "klamm.log.cleaner.wait.for.replicas=false",
        "log.cleaner.backoff.ms=50",
    ];
    let mut cluster = Cluster::started_with(ROLES, &settings);
    let compacted = [
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", "1"),
        ("file.delete.delay.ms", "0"),
        ("segment.ms", "10"),
    ];
    create(&cluster, "t", &[1, 2], &compacted);
    let write = |cluster: &Cluster, key, value| {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        produce(
            cluster,
            1,
            "t",
            &keyed_batch(now.as_millis() as i64, key, value),
        );
    };
    let value = Some(b"value".as_slice());
    write(&cluster, KEY, value);
    // The follower learns with this record that the first one is committed.
    write(&cluster, "other", value);

    cluster.stop(2);
    write(&cluster, KEY, None);
    cluster.until("the leader has removed the tombstone", || {
        write(&cluster, "other", value);
        let mut files = cluster.node(1).disk().files_below(Path::new("/data/t-0"));
        files.retain(|path, _| path.extension().is_some_and(|suffix| suffix == "log"));
        !files.values().any(|bytes| has_key(bytes))
    });
    cluster.start_all(&[2]);

    wait_for_event(&cluster, "because it had missed tombstones");
    wait_until_in_sync(&cluster);
    cluster.until("broker 2 has no file with the key", || {
        let files = cluster.node(2).disk().files_below(Path::new("/data"));
        !files.values().any(|bytes| has_key(bytes))
    });
}
