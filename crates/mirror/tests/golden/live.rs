//! The two recorded runs of MirrorMaker, repeated: the same file and input have to leave the same topics.

use std::collections::BTreeSet;

use klamm_client::{Header, ProducerRecord, Record};
use klamm_connect::config::Settings;
use klamm_harness::waiting::becomes;
use klamm_mirror::{Node, OffsetSync};
use serde_json::{Value, json};

use crate::golden::cluster::{Cluster, file};
use crate::golden::vectors::{histories, partition};
use crate::golden::{hex, items, lines, number, offsets, text};

const RECORDED_FILE: &str = "A->B.enabled=true A->B.topics=t-.* A->B.groups=g-.* replication.factor=1
    checkpoints.topic.replication.factor=1 heartbeats.topic.replication.factor=1
    offset-syncs.topic.replication.factor=1 sync.topic.acls.enabled=false sync.group.offsets.enabled=true
    refresh.topics.interval.seconds=2 refresh.groups.interval.seconds=2 sync.topic.configs.interval.seconds=2
    emit.checkpoints.interval.seconds=1 emit.heartbeats.interval.seconds=1 sync.group.offsets.interval.seconds=1";
const SOURCE_BROKER: &[(&str, &str)] = &[("log.retention.ms", "777777777")];

#[tokio::test]
async fn a_mirror_leaves_the_topics_that_mirror_maker_left() {
    let (a, b) = (Cluster::start_with(SOURCE_BROKER), Cluster::start());
    fill(&a).await;
    let file = file(&[&a, &b], RECORDED_FILE);
    let node = Node::start(&file, &[], None).await.unwrap();
    check_topics(&lines("live-topics"), [&a, &b]).await;
    for (topic, numbers) in [
        ("A.t-plain", 0..1500),
        ("A.t-txn", 0..150),
        ("A.t-late", 100..300),
        ("A.t-compact", 400..422),
    ] {
        b.holds(topic, numbers).await;
    }
    check_records(&a, &b).await;
    becomes(false, async || {
        b.read("A.heartbeats", |_, _| ()).await.is_empty()
    })
    .await;
    assert_eq!(b.configs("A.t-cfg").await, recorded_configs("B"));
    assert_eq!(b.configs("A.t-cfg2").await, Settings::new());
    node.stop().await;

    a.write("t-plain", 1500..1530).await;
    let rows = commit_groups(&a, lines("live-translation")).await;
    let node = Node::start(&file, &[], None).await.unwrap();
    b.holds("A.t-plain", 0..1530).await;
    check_translations(&rows, &syncs(&a, "mm2-offset-syncs.B.internal").await, &b).await;
    node.stop().await;
    check_internal_topics([&a, &b]).await;
    // The other topics do not have the very records of the recording.
    let ours = syncs(&a, "mm2-offset-syncs.B.internal").await;
    for recorded in lines("live-offset-syncs").iter().map(|it| &it["means"]) {
        let is_repeated = ["t-txn", "t-late", "t-plain"].contains(&text(&recorded["topic"]));
        assert!(!is_repeated || ours.contains(&sync(recorded)), "{recorded}");
    }
}

#[tokio::test]
async fn so_does_a_mirror_that_keeps_names_and_writes_nothing_to_its_source() {
    let (a, b, recorded) = (
        Cluster::start_with(SOURCE_BROKER),
        Cluster::start(),
        lines("live2-identity"),
    );
    a.write("t-one", 0..250).await;
    a.write_transactions("t-txn", 5, 2).await;
    let rows = commit_groups(&a, recorded.clone()).await;
    let more = "replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy
        offset-syncs.topic.location=target A.consumer.isolation.level=read_committed
        B->A.emit.heartbeats.enabled=false A->B.use.defaults.from=source
        B.offset.flush.interval.ms=200 offset.storage.partitions=1";
    let _node = Node::start(
        &file(&[&a, &b], &format!("{RECORDED_FILE} {more}")),
        &[],
        None,
    )
    .await
    .unwrap();
    check_topics(&recorded, [&a, &b]).await;
    b.holds("t-txn", (0..20).chain(30..50)).await;
    let ours = async || syncs(&b, "mm2-offset-syncs.A.internal").await;
    for line in &recorded {
        if let Some(changed) = line.get("changed_on_B") {
            assert_eq!(json!(b.configs("t-one").await), *changed);
        }
        // An offset flush in the middle of t-one caused one more sync.
        let is_regular =
            |offset: i64| line["topic"] == "t-txn" || offset % 101 == 0 || offset == 249;
        if line["upstream_offset"].as_i64().is_some_and(is_regular) {
            becomes(true, async || ours().await.contains(&sync(line))).await;
        }
    }
    check_translations(&rows, &ours().await, &b).await;
}

/// Writes the recording's input. The cleaner does not run, so `t-compact` has only its second run of records.
async fn fill(a: &Cluster) {
    // With this topic there from the start, no reconfiguration interrupts the copy.
    a.create(
        "heartbeats",
        1,
        crate::golden::settings("cleanup.policy=compact"),
    )
    .await;
    a.create("t-cfg", 1, recorded_configs("A")).await;
    for (topic, partitions) in [("other", 1), ("t-cfg2", 1), ("t-multi", 2)] {
        a.create(topic, partitions, Settings::new()).await;
    }
    for (topic, first, end) in [
        ("t-plain", 0, 1500),
        ("t-late", 100, 300),
        ("t-compact", 400, 422),
    ] {
        a.write(topic, 0..end).await;
        a.delete_before(topic, first).await;
    }
    a.write_transactions("t-txn", 15, 3).await;
}

/// Writes the recorded records to A, and finds them unchanged on B.
async fn check_records(a: &Cluster, b: &Cluster) {
    let bytes = |it: &Value, name: &str| {
        it.get(format!("{name}_hex"))
            .map(hex)
            .or(it[name].as_str().map(Vec::from))
    };
    let mut expected = BTreeSet::new();
    for line in lines("live-records") {
        let values: Vec<_> = items(&line["headers"])
            .iter()
            .map(|it| (text(&it["key"]), bytes(it, "value")))
            .collect();
        let headers: Vec<_> = values
            .iter()
            .map(|(key, value)| Header {
                key: key.as_bytes(),
                value: value.as_deref(),
            })
            .collect();
        let (key, value, timestamp) = (
            bytes(&line, "key"),
            bytes(&line, "value"),
            number(&line["timestamp"]),
        );
        let record = ProducerRecord {
            key: key.as_deref(),
            value: value.as_deref(),
            ..ProducerRecord::new("t-multi")
        };
        let record = record
            .partition(partition(&line).partition)
            .timestamp_ms(timestamp)
            .headers(&headers);
        let at = a.producer.send(record).await.unwrap().await.unwrap();
        expected.insert(format!(
            "{:?}",
            (
                at.partition,
                at.offset.unwrap(),
                timestamp,
                key,
                value,
                headers
            )
        ));
    }
    let view = |index, it: Record<'_>| {
        format!(
            "{:?}",
            (
                index,
                it.offset,
                it.timestamp,
                it.key,
                it.value,
                Vec::from_iter(it.headers)
            )
        )
    };
    becomes(expected, async || {
        BTreeSet::from_iter(b.read("A.t-multi", view).await)
    })
    .await;
}

fn recorded_configs(cluster: &str) -> Settings {
    let own = lines("live-settings")
        .into_iter()
        .filter(|it| it[format!("source_on_{cluster}")] == "DYNAMIC_TOPIC_CONFIG");
    own.map(|it| {
        (
            text(&it["setting"]).into(),
            text(&it[format!("on_{cluster}")]).into(),
        )
    })
    .collect()
}

async fn check_topics(recorded: &[Value], clusters: [&Cluster; 2]) {
    for line in recorded.iter().filter(|it| it["topics"].is_array()) {
        let cluster = clusters[usize::from(line["cluster"] == "B")];
        let names = items(&line["topics"])
            .iter()
            .map(text)
            .filter(|it| !it.starts_with("__"));
        becomes(
            names.map(str::to_owned).collect::<BTreeSet<_>>(),
            async || cluster.topics().await,
        )
        .await;
        for (topic, configs) in line["settings"]
            .as_object()
            .into_iter()
            .flatten()
            .filter(|it| it.1.is_object())
        {
            assert_eq!(json!(cluster.configs(topic).await), *configs, "{topic}");
        }
    }
}

fn sync(means: &Value) -> OffsetSync {
    OffsetSync {
        partition: partition(means),
        offsets: offsets(means),
    }
}

async fn syncs(cluster: &Cluster, topic: &str) -> Vec<OffsetSync> {
    cluster
        .read(topic, |_, it| {
            OffsetSync::decode(it.key.unwrap(), it.value.unwrap()).unwrap()
        })
        .await
}

/// Commits each recorded offset for a group of its own. Returns group, topic and offset.
async fn commit_groups(a: &Cluster, recorded: Vec<Value>) -> BTreeSet<(String, String, i64)> {
    let row = |it: &Value| {
        let (topic, offset) = (it["topic"].as_str()?, it["committed_on_A"].as_i64()?);
        Some((format!("g-{topic}-{offset}"), topic.to_owned(), offset))
    };
    let rows: BTreeSet<_> = recorded.iter().filter_map(row).collect();
    for (group, topic, offset) in &rows {
        a.commit(group, topic, *offset).await;
    }
    rows
}

/// Each group arrives on B with one of the translations that the syncs have allowed so far.
async fn check_translations(
    rows: &BTreeSet<(String, String, i64)>,
    syncs: &[OffsetSync],
    b: &Cluster,
) {
    for (group, topic, offset) in rows {
        let own: Vec<_> = syncs
            .iter()
            .filter(|it| *it.partition.topic == **topic)
            .map(|it| it.offsets)
            .collect();
        let allowed: Vec<_> = histories(&own)
            .iter()
            .map(|it| it.translate(*offset))
            .collect();
        // A sync that was still on its way can only make a translation exact.
        let is_allowed = |found: Option<i64>| allowed.contains(&found) || found == Some(*offset);
        becomes((group, true), async || {
            (group, is_allowed(b.committed(group).await))
        })
        .await;
    }
}

/// MirrorMaker finds its state only under the very same keys, and rewrites connectors whose settings differ.
async fn check_internal_topics(clusters: [&Cluster; 2]) {
    let view = |index, it: Record<'_>| {
        let [key, value] = [it.key, it.value]
            .map(|bytes| String::from_utf8_lossy(bytes.unwrap_or(b"null")).into_owned());
        (i64::from(index), key, value)
    };
    let mut ours = Vec::new();
    for (cluster, other) in clusters.iter().zip(["B", "A"]) {
        for topic in
            ["configs", "offsets", "status"].map(|kind| format!("mm2-{kind}.{other}.internal"))
        {
            ours.extend(
                cluster
                    .read(&topic, view)
                    .await
                    .into_iter()
                    .map(|record| (topic.clone(), record)),
            );
        }
    }
    for line in lines("live-internal") {
        let key = text(&line["key"]);
        let is_same = |other: &str| {
            other == key
                || other
                    .parse::<Value>()
                    .is_ok_and(|it| Some(it) == key.parse().ok())
        };
        let found = ours.iter().rfind(|(topic, it)| {
            line["topic"] == **topic && it.1.len() == key.len() && is_same(&it.1)
        });
        let Some((_, (index, our_key, value))) = found else {
            assert!(
                key.starts_with(r#"["MirrorCheckpointConnector""#),
                "only some groups may be missing, not {key}"
            );
            continue;
        };
        assert_eq!(
            (*index, our_key.as_str()),
            (number(&line["partition"]), key)
        );
        if key.starts_with("connector-") || key.starts_with("task-") {
            let [a, b] = clusters.map(|it| it.broker.bootstrap_servers());
            assert_eq!(
                properties(value),
                properties(&text(&line["value"]).replace("<A>", a).replace("<B>", b)),
                "{key}"
            );
        }
    }
}

/// The order of a task's partitions and groups comes from Java's hash sets.
fn properties(record: &str) -> Settings {
    let mut all: Settings =
        serde_json::from_value(record.parse::<Value>().unwrap()["properties"].take()).unwrap();
    all.iter_mut()
        .filter(|(name, _)| name.starts_with("task.assigned."))
        .for_each(|(_, list)| list.clear());
    all
}
