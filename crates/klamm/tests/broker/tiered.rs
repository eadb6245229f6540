//! Tiered storage in a folder. These are the scenarios of Kafka's tiered storage tests that one broker can play.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use klamm_client::{Producer, ProducerConfig, ProducerRecord};
use klamm_harness::waiting::until;
use serde_json::Value;
use tempfile::TempDir;

use crate::binary::{Broker, Run};
use crate::broker::groups::start_quick;
use crate::broker::released::unpack;

/// A broker with two log directories, its store, and the topic `t`.
struct TieredBroker {
    broker: Broker,
    root: TempDir,
}

impl TieredBroker {
    fn start(settings: &[&str]) -> Self {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("store")).unwrap();
        let broker = launch(root.path());
        let small = [
            "internal.segment.bytes=4000",
            "index.interval.bytes=100",
            "retention.ms=-1",
        ];
        let configs = small
            .iter()
            .chain(settings)
            .flat_map(|setting| ["--config", *setting]);
        broker.out(
            &["topic", "create", "t"]
                .into_iter()
                .chain(configs)
                .collect::<Vec<_>>(),
        );
        Self { broker, root }
    }

    /// Kills the broker, lets `meanwhile` change the partition's folder, and starts it again.
    fn crash(self, meanwhile: impl FnOnce(&Path)) -> Self {
        let folder = self.folder();
        drop(self.broker);
        meanwhile(&folder);
        Self {
            broker: launch(self.root.path()),
            root: self.root,
        }
    }

    /// Record n has the timestamp 1000 + n.
    fn produce(&self, numbers: Range<i64>) {
        let line = |n| {
            format!(
                "{{\"key\":\"{n}\",\"value\":\"{n:0100}\",\"timestamp\":{}}}\n",
                1000 + n
            )
        };
        let arguments = ["produce", "t", "--json", "--property", "batch.size=600"];
        let run = self
            .broker
            .klamm_with_input(&arguments, numbers.map(line).collect::<String>().as_bytes());
        assert_eq!(run.code, 0, "{}", run.err);
    }

    fn consume(&self, options: &[&str]) -> Vec<i64> {
        let out = self
            .broker
            .klamm(&[&["consume", "t"], options].concat())
            .out;
        out.lines().map(|line| line.parse().unwrap()).collect()
    }

    fn assert_holds(&self, numbers: Range<i64>) {
        assert_eq!(
            self.consume(&["--from-beginning", "-e"]),
            Vec::from_iter(numbers)
        );
    }

    fn set(&self, settings: &[&str]) {
        self.broker
            .out(&[&["config", "set", "--topic", "t"], settings].concat());
    }

    fn json(&self, arguments: &[&str]) -> Value {
        serde_json::from_str::<Value>(&self.broker.out(&[arguments, &["--json"]].concat())).unwrap()
            [0]
        .take()
    }

    fn first_offset(&self) -> i64 {
        self.json(&["topic", "offsets", "t"])["first"]
            .as_i64()
            .unwrap()
    }

    fn folder(&self) -> PathBuf {
        ["one/t-0", "two/t-0"]
            .map(|it| self.root.path().join(it))
            .into_iter()
            .find(|it| it.exists())
            .unwrap()
    }

    fn local_segments(&self) -> Vec<i64> {
        let base = |path: &PathBuf| {
            path.file_name()?
                .to_str()?
                .strip_suffix(".log")?
                .parse()
                .ok()
        };
        entries(&self.folder()).iter().filter_map(base).collect()
    }

    fn remote_segments(&self) -> Vec<PathBuf> {
        (0..3).fold(vec![self.root.path().join("store")], |above, _| {
            above.iter().flat_map(|it| entries(it)).collect()
        })
    }

    fn marker(&self) -> PathBuf {
        entries(&self.root.path().join("store"))
            .remove(0)
            .join("klamm-store")
    }

    fn wait_for_eviction(&self) {
        until(
            "one local segment",
            || matches!(self.local_segments()[..], [base] if base > 0),
        );
    }

    fn verify(&self) -> Run {
        let folder = format!("klamm.remote.folder={}/store", self.root.path().display());
        self.broker.klamm(&[
            "log",
            "verify",
            "--remote",
            "--set",
            "klamm.remote.store=folder",
            "--set",
            &folder,
        ])
    }
}

const TIERED: &[&str] = &["remote.storage.enable=true", "local.retention.bytes=1"];

fn launch(root: &Path) -> Broker {
    launch_with(root, &[])
}

fn launch_with(root: &Path, more: &[&str]) -> Broker {
    let root = root.display();
    let settings = [
        &*format!("log.dirs={root}/one,{root}/two"),
        &format!("klamm.remote.folder={root}/store"),
        "klamm.remote.store=folder",
        "klamm.remote.object.bytes=2048",
        "klamm.remote.sweep.interval.ms=100",
        "remote.log.storage.system.enable=true",
        "remote.log.manager.task.interval.ms=30",
        "rlmm.config.remote.log.metadata.topic.num.partitions=2",
        "transaction.state.log.num.partitions=1",
        "share.coordinator.state.topic.num.partitions=1",
        "group.share.min.heartbeat.interval.ms=100",
        "group.share.heartbeat.interval.ms=100",
        "log.cleaner.backoff.ms=30",
        "log.segment.delete.delay.ms=1000",
    ];
    Broker::start_with(
        &settings
            .iter()
            .chain(more)
            .flat_map(|setting| ["--set", *setting])
            .collect::<Vec<_>>(),
    )
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> = fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .map(|it| it.path())
        .collect();
    paths.sort();
    paths
}

#[test]
fn evicted_records_are_found_by_offset_and_time_and_by_share_groups() {
    let it = TieredBroker::start(TIERED);
    it.produce(0..150);
    it.wait_for_eviction();
    it.assert_holds(0..150);
    assert_eq!(it.consume(&["--from", "47", "--max-count", "2"]), [47, 48]);
    for (time, offset) in [("@1000", 0), ("@1061", 61), ("@1149", 149)] {
        assert_eq!(it.consume(&["--from", time, "--max-count", "1"]), [offset]);
    }
    it.broker.out(&[
        "config",
        "set",
        "--group",
        "s",
        "share.auto.offset.reset=earliest",
    ]);
    assert_eq!(
        it.consume(&["--share", "s", "--max-count", "150"]),
        Vec::from_iter(0..150)
    );
    it.set(&["local.retention.ms=1"]);
    until("the active segment to be rolled and evicted", || {
        it.local_segments() == [150]
    });
    assert_eq!(
        it.json(&["topic", "offsets", "t", "--at", "max-timestamp"])["offset"],
        149
    );
    let sizes = &it.json(&["topic", "describe", "t"])["partitions"][0];
    assert!(
        sizes["local_bytes"] == 0 && sizes["remote_bytes"].as_u64() > Some(15_000),
        "{sizes}"
    );
    assert_eq!(sizes["remote_segments"], it.remote_segments().len());
}

#[tokio::test]
async fn a_transaction_stays_aborted_across_tiers_directories_and_lost_checkpoints() {
    let it = TieredBroker::start(TIERED);
    let settings = [
        ("bootstrap.servers", &*it.broker.address),
        ("transactional.id", "id"),
    ];
    let producer = Producer::new(ProducerConfig::from_properties(settings).unwrap()).unwrap();
    producer.init_transactions().await.unwrap();
    // The first marker ends up in a later remote segment, the second in the local one.
    for numbers in [0..70, 70..140] {
        producer.begin_transaction().unwrap();
        producer
            .send(ProducerRecord::new("t").value("-1"))
            .await
            .unwrap()
            .await
            .unwrap();
        it.produce(numbers);
        producer.abort_transaction().await.unwrap();
    }
    it.wait_for_eviction();
    let other = if it.folder().ends_with("one/t-0") {
        "two"
    } else {
        "one"
    };
    let other = it.root.path().join(other);
    it.broker.out(&[
        "partition",
        "move-dir",
        "t",
        "--broker",
        "1",
        "--to",
        other.to_str().unwrap(),
        "--execute",
    ]);
    let committed = ["--from-beginning", "-e", "--read-committed"];
    assert_eq!(it.consume(&committed), Vec::from_iter(0..140));
    let it = it.crash(|folder| {
        fs::write(folder.join("leader-epoch-checkpoint"), "damaged").unwrap();
        fs::write(
            folder.with_file_name("log-start-offset-checkpoint"),
            "damaged",
        )
        .unwrap();
    });
    assert_eq!(it.consume(&committed), Vec::from_iter(0..140));
}

#[test]
fn deleted_records_expired_segments_and_deleted_topics_leave_the_store() {
    let it = TieredBroker::start(TIERED);
    it.produce(0..200);
    it.wait_for_eviction();
    let first = it.remote_segments().remove(0);
    it.broker.out(&[
        "topic",
        "delete-records",
        "t",
        "--before",
        "42",
        "--execute",
    ]);
    until("the first segment to go", || !first.exists());
    it.assert_holds(42..200);
    fs::create_dir(&first).unwrap();
    until("the sweep to remove a late upload", || !first.exists());
    it.set(&["retention.bytes=8000"]);
    until("retention by size", || it.first_offset() > 42);
    let start = it.first_offset();
    assert!(
        (100..140).contains(&start),
        "8000 bytes and less than a segment more: {start}"
    );
    it.assert_holds(start..200);
    it.set(&["retention.ms=1000"]);
    until("retention by age", || {
        it.remote_segments().is_empty() && it.local_segments() == [200]
    });
    let it = it.crash(|_| ());
    assert_eq!(it.first_offset(), 200);
    it.set(&["retention.ms=-1"]);
    it.produce(200..250);
    until("a copy", || !it.remote_segments().is_empty());
    it.broker.out(&["topic", "delete", "t"]);
    until("the topic's folder to go", || {
        !first.parent().unwrap().exists()
    });
}

#[test]
fn an_undeleted_topic_has_its_remote_segments() {
    let settings = [TIERED, &["file.delete.delay.ms=3600000"]].concat();
    let tiered = TieredBroker::start(&settings);
    tiered.produce(0..200);
    tiered.wait_for_eviction();
    let remote_segments = tiered.remote_segments();

    // The objects of a topic that is deleted later go first, so the clean-up has passed over the others.
    let create = ["topic", "create", "brief", "--config", TIERED[0]];
    let quick = [
        "--config",
        "local.retention.ms=1",
        "--config",
        "file.delete.delay.ms=0",
    ];
    tiered.broker.out(&[&create[..], &quick].concat());
    tiered.broker.out_with_input(&["produce", "brief"], b"x\n");
    let cluster = tiered.marker().parent().unwrap().to_owned();
    let has_brief = || {
        entries(&cluster)
            .iter()
            .any(|path| path.to_string_lossy().contains("/brief-0"))
    };
    until("a copy of the other topic", has_brief);
    tiered.broker.out(&["topic", "delete", "t"]);
    tiered.broker.out(&["topic", "delete", "brief"]);
    until("the other topic to leave the store", || !has_brief());
    assert!(remote_segments.iter().all(|segment| segment.exists()));

    tiered.broker.out(&["topic", "undelete", "t"]);
    let tiered = tiered.crash(|_| ());
    tiered.produce(200..300);
    tiered.wait_for_eviction();
    tiered.assert_holds(0..300);
}

#[test]
fn tiering_is_turned_on_paused_and_turned_off() {
    let it = TieredBroker::start(&[]);
    it.produce(0..100);
    it.set(TIERED);
    it.wait_for_eviction();
    let refused = [
        ("cleanup.policy=compact", "compacted topic"),
        ("retention.bytes=0", "greater than retention.bytes"),
        (
            "remote.copy.lag.bytes=2",
            "greater than local.retention.bytes",
        ),
        ("remote.log.copy.disable=true", "must be -2"),
        (
            "remote.storage.enable=false",
            "remote.log.delete.on.disable=true",
        ),
    ];
    for (setting, part) in refused {
        let Run { code, err, .. } = it.broker.klamm(&["config", "set", "--topic", "t", setting]);
        assert!(code == 1 && err.contains(part), "{setting}: {err}");
    }
    it.set(&["remote.log.copy.disable=true", "local.retention.bytes=-2"]);
    let (copied, local_start) = (it.remote_segments(), it.local_segments()[0]);
    it.produce(100..200);
    it.assert_holds(0..200);
    assert_eq!(it.remote_segments(), copied);
    it.set(&[
        "remote.storage.enable=false",
        "remote.log.delete.on.disable=true",
    ]);
    until("an empty store", || it.remote_segments().is_empty());
    it.assert_holds(local_start..200);
    it.set(&[TIERED, &["remote.log.copy.disable=false"]].concat());
    it.wait_for_eviction();
    it.crash(|_| ()).assert_holds(local_start..200);
}

#[test]
fn a_topic_that_was_compacted_is_read_across_its_gaps() {
    let it = TieredBroker::start(&["cleanup.policy=compact", "min.cleanable.dirty.ratio=0"]);
    [0..100, 20..200]
        .into_iter()
        .for_each(|numbers| it.produce(numbers));
    until("a compaction", || {
        it.consume(&["--from-beginning", "-e"]).len() == 200
    });
    it.set(&[TIERED, &["cleanup.policy=delete"]].concat());
    it.wait_for_eviction();
    it.assert_holds(0..200);
    assert_eq!(it.consume(&["--from", "25", "--max-count", "1"]), [20]);
}

#[test]
fn quotas_hold_copies_and_reads_back_until_they_are_raised() {
    let it = TieredBroker::start(TIERED);
    let limit = |what, bytes| {
        it.broker.out(&[
            "config",
            "set",
            "--cluster",
            &format!("remote.log.manager.{what}.max.bytes.per.second={bytes}"),
        ])
    };
    limit("copy", 1);
    it.produce(0..200);
    until("the first object", || !it.remote_segments().is_empty());
    it.assert_holds(0..200);
    assert_eq!(it.local_segments()[0], 0);
    limit("copy", 1_000_000);
    it.wait_for_eviction();
    limit("fetch", 1);
    assert!(
        it.consume(&["--from-beginning", "--timeout", "700ms"])
            .len()
            < 150
    );
    limit("fetch", 1_000_000);
    it.assert_holds(0..200);
}

#[test]
fn the_metadata_topic_survives_clients_growth_and_trimming() {
    const METADATA: &str = "__remote_log_metadata";
    let it = TieredBroker::start(&[]);
    it.broker
        .klamm_with_input(&["produce", METADATA, "-p", "0"], b"no segment\nnor this\n");
    assert_eq!(
        it.json(&["topic", "describe", METADATA])["settings"]["retention.ms"],
        "-1"
    );
    it.broker.out(&[
        "topic",
        "delete-records",
        &format!("{METADATA}:0"),
        "--before",
        "1",
        "--execute",
    ]);
    it.set(TIERED);
    it.produce(0..100);
    it.wait_for_eviction();
    let deletion = it.broker.klamm(&["topic", "delete", METADATA]);
    assert!(
        deletion.err.contains("delete those topics first"),
        "{deletion:?}"
    );
    it.broker
        .out(&["topic", "alter", METADATA, "--partitions", "7"]);
    it.produce(100..200);
    it.wait_for_eviction();
    it.crash(|_| ()).assert_holds(0..200);
}

#[test]
fn verify_finds_damaged_and_missing_objects() {
    let it = TieredBroker::start(TIERED);
    it.produce(0..150);
    it.wait_for_eviction();
    let (sound, segments) = (it.verify(), it.remote_segments());
    assert!(
        sound.code == 0
            && sound
                .out
                .starts_with(&format!("t-0: {} intact", segments.len())),
        "{sound:?}"
    );
    let object = |segment: usize, kind| {
        entries(&segments[segment])
            .into_iter()
            .find(|path| path.extension().is_some_and(|it| it == kind))
            .unwrap()
    };
    for (path, at) in [(object(0, "log"), 100), (object(1, "index"), 7)] {
        let mut bytes = fs::read(&path).unwrap();
        bytes[at] ^= 1;
        fs::write(path, bytes).unwrap();
    }
    fs::remove_file(object(2, "snapshot")).unwrap();
    let Run { code, out, .. } = it.verify();
    assert_eq!((code, out.matches("WRONG").count()), (1, 3), "{out}");
    for part in [
        ".log in the remote store is damaged",
        ".index in the remote store is damaged",
        ".snapshot is missing",
    ] {
        assert!(out.contains(part), "{out}");
    }
    assert!(
        it.broker
            .out(&["log", "verify", it.folder().to_str().unwrap()])
            .ends_with("t-0\n")
    );
}

/// The archive has the log directories and the store of a released broker, and is never written again. Its topic
/// got the records 0 to 79, an aborted transaction, and the records 80 to 199; those below 42 were deleted.
#[test]
fn the_store_of_a_release_is_read_continued_and_emptied() {
    let root = tempfile::tempdir().unwrap();
    unpack("released-tier.tar.gz", root.path());
    let it = TieredBroker {
        broker: launch(root.path()),
        root,
    };
    until("the store to be adopted", || it.marker().exists());
    let committed = ["--from-beginning", "-e", "--read-committed"];
    assert_eq!(it.consume(&committed), Vec::from_iter(42..200));
    assert_eq!(it.consume(&["--from", "80", "--max-count", "2"]), [-1, 80]);
    assert_eq!(it.consume(&["--from", "@1061", "--max-count", "1"]), [61]);
    let sound = it.verify();
    assert!(
        sound.code == 0 && sound.out.starts_with("t-0: 6 intact"),
        "{sound:?}"
    );

    it.produce(200..300);
    it.wait_for_eviction();
    assert_eq!(it.consume(&committed), Vec::from_iter(42..300));
    it.broker.out(&["topic", "delete", "t"]);
    until("an empty store", || it.remote_segments().is_empty());
}

/// An empty folder in the store's place is what a mount point looks like without its volume.
#[test]
fn a_store_that_is_not_the_clusters_gets_no_copy() {
    for has_marker in [false, true] {
        let root = tempfile::tempdir().unwrap();
        unpack("released-tier.tar.gz", root.path());
        let (store, away) = (root.path().join("store"), root.path().join("away"));
        let cluster = entries(&store).remove(0);
        fs::rename(&store, &away).unwrap();
        fs::create_dir(&store).unwrap();
        if has_marker {
            fs::create_dir(&cluster).unwrap();
            fs::write(cluster.join("klamm-store"), "of another store").unwrap();
        }
        let metrics = std::net::SocketAddr::from((
            [127, 0, 0, 1],
            klamm_harness::process::free_port().unwrap(),
        ));
        let it = TieredBroker {
            broker: launch_with(root.path(), &[&format!("klamm.metrics.listener={metrics}")]),
            root,
        };
        let first_local = it.local_segments()[0];
        it.produce(200..300);
        until("copies to be refused", || copy_errors(metrics) > 2.0);
        assert_eq!(
            (it.remote_segments(), cluster.join("klamm-store").exists()),
            (vec![], has_marker)
        );
        assert!(
            it.local_segments()[0] <= first_local.max(201),
            "{:?}",
            it.local_segments()
        );
        let findings = || it.broker.klamm(&["doctor", "--json"]).out;
        until("the doctor's finding", || {
            findings().contains("for t-0: the remote store")
        });

        fs::remove_dir_all(&store).unwrap();
        fs::rename(&away, &store).unwrap();
        it.wait_for_eviction();
        until("the finding to end", || !findings().contains("tier-fails"));
        assert_eq!(
            it.consume(&["--from-beginning", "-e", "--read-committed"]),
            Vec::from_iter(42..300)
        );
    }
}

#[test]
fn a_topic_that_is_deleted_while_the_store_is_away_leaves_the_right_store() {
    let root = tempfile::tempdir().unwrap();
    unpack("released-tier.tar.gz", root.path());
    let (store, away) = (root.path().join("store"), root.path().join("away"));
    fs::rename(&store, &away).unwrap();
    fs::create_dir(&store).unwrap();
    let metrics =
        std::net::SocketAddr::from(([127, 0, 0, 1], klamm_harness::process::free_port().unwrap()));
    let it = TieredBroker {
        broker: launch_with(root.path(), &[&format!("klamm.metrics.listener={metrics}")]),
        root,
    };
    it.broker.out(&["topic", "delete", "t"]);
    it.broker.out(&[
        "topic",
        "create",
        "t",
        "--config",
        TIERED[0],
        "--config",
        "local.retention.ms=1",
        "--config",
        "retention.ms=-1",
    ]);
    it.produce(0..5);
    until("copies to be refused", || copy_errors(metrics) > 20.0);
    assert_eq!((entries(&store).len(), it.local_segments()[0]), (0, 0));

    fs::rename(&away, &store).unwrap();
    // The records are two batches, and the log may roll between them.
    let has_one_topic = || {
        it.remote_segments()
            .windows(2)
            .all(|two| two[0].parent() == two[1].parent())
    };
    until("only the new topic's segments", || {
        it.local_segments() == [5] && has_one_topic()
    });
    it.assert_holds(0..5);
}

#[test]
fn the_copy_lag_grows_while_a_copy_waits() {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir(root.path().join("store")).unwrap();
    let metrics =
        std::net::SocketAddr::from(([127, 0, 0, 1], klamm_harness::process::free_port().unwrap()));
    let settings = [
        &*format!("klamm.metrics.listener={metrics}"),
        "remote.log.manager.copy.max.bytes.per.second=1",
    ];
    let it = TieredBroker {
        broker: launch_with(root.path(), &settings),
        root,
    };
    it.broker.out(&["topic", "create", "t"]);
    it.set(&["internal.segment.bytes=4000", "retention.ms=-1", TIERED[0]]);
    it.produce(0..100);
    until("the first object", || !it.remote_segments().is_empty());
    it.produce(100..300);
    let closed = it.local_segments().split_last().unwrap().1.to_vec();
    let size = |base: &i64| {
        fs::metadata(it.folder().join(format!("{base:020}.log")))
            .unwrap()
            .len()
    };
    assert_eq!(
        metric(metrics, "remotecopylagsegments"),
        closed.len() as f64
    );
    assert_eq!(
        metric(metrics, "remotecopylagbytes"),
        closed.iter().map(size).sum::<u64>() as f64
    );

    it.broker.out(&[
        "config",
        "set",
        "--cluster",
        "remote.log.manager.copy.max.bytes.per.second=1000000",
    ]);
    until("the lag to end", || {
        metric(metrics, "remotecopylagsegments") == 0.0
    });
}

fn copy_errors(address: std::net::SocketAddr) -> f64 {
    metric(address, "remotecopyerrors_total")
}

fn metric(address: std::net::SocketAddr, name: &str) -> f64 {
    use std::io::{Read, Write};
    let (mut socket, mut page) = (
        std::net::TcpStream::connect(address).unwrap(),
        String::new(),
    );
    write!(socket, "GET /metrics HTTP/1.0\r\nhost: {address}\r\n\r\n").unwrap();
    socket.read_to_string(&mut page).unwrap();
    let prefix = format!("kafka_server_brokertopicmetrics_{name} ");
    let sum = page.lines().find_map(|it| it.strip_prefix(&prefix));
    sum.map_or(0.0, |count| count.parse().unwrap())
}

/// To a follower with a store of its own, the leader's copies look like this.
#[test]
fn a_segment_is_evicted_only_if_this_store_has_its_copy() {
    let it = TieredBroker::start(&[TIERED[0]]);
    it.produce(0..200);
    until("the closed segments to be copied", || {
        it.json(&["topic", "describe", "t"])["partitions"][0]["remote_segments"]
            == it.local_segments().len() - 1
    });
    let (local, second, away) = (
        it.local_segments(),
        it.remote_segments().remove(1),
        it.root.path().join("away"),
    );
    fs::rename(&second, &away).unwrap();
    it.set(&[TIERED[1]]);
    until("the first segment to go", || it.local_segments()[0] > 0);
    it.assert_holds(0..200);
    assert_eq!(it.local_segments(), local[1..]);
    fs::rename(&away, &second).unwrap();
    it.wait_for_eviction();
}

#[test]
fn a_log_start_at_the_first_segment_survives_a_stop() {
    let mut it = TieredBroker::start(&[TIERED[0], "local.retention.ms=1"]);
    it.produce(0..50);
    until("an empty local log", || it.local_segments() == [50]);
    it.broker.out(&[
        "topic",
        "delete-records",
        "t",
        "--before",
        "end",
        "--execute",
    ]);
    it.broker.server.stop().unwrap();
    let checkpoint =
        fs::read_to_string(it.folder().with_file_name("log-start-offset-checkpoint")).unwrap();
    assert!(checkpoint.contains("\nt 0 50\n"), "{checkpoint}");
}

#[test]
fn retention_applies_while_the_metadata_topic_cannot_be_created() {
    let (data, store) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let settings = [
        "remote.log.storage.system.enable=true",
        "klamm.remote.store=folder",
        &format!("klamm.remote.folder={}", store.path().display()),
        "rlmm.config.remote.log.metadata.topic.replication.factor=3",
        "log.initial.task.delay.ms=1",
        "log.retention.check.interval.ms=30",
    ];
    let it = TieredBroker {
        broker: start_quick(data.path(), &settings),
        root: data,
    };
    it.broker
        .out(&["topic", "create", "t", "--config", TIERED[0]]);
    it.produce(0..5);
    until("retention by age", || it.first_offset() == 5);
}

#[test]
fn a_broker_without_a_store_starts_and_refuses_tiered_topics() {
    let data = tempfile::tempdir().unwrap();
    let broker = start_quick(data.path(), &["remote.log.storage.system.enable=true"]);
    let Run { code, err, .. } = broker.klamm(&["topic", "create", "t", "--config", TIERED[0]]);
    assert!(code == 1 && err.contains("has no tiered storage"), "{err}");
}
