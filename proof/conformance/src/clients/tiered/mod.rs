//! Tiered storage: foreign clients read from a faulty S3 server, and Kafka's tools read Klamm's metadata.

mod proxy;

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::Ordering::Relaxed;

use super::numbered::{Numbered, Producer};
use crate::stage::{Check, Needs, Stage};
use crate::verdict::{Fault, Verdict, expect, expect_all, expect_equal, expect_none, wait_until};
use klamm_harness::process::{CLUSTER_ID, Cluster, Roles, Voters};
use proxy::FaultyS3;

pub(crate) const CHECKS: &[Check] = &[
    Check::new("tiered", "kafka-tools", Needs::Program, kafka_tools),
    Check::new("tiered", "kafka-scenarios", Needs::Program, kafka_scenarios),
    Check::new(
        "tiered",
        "log-start-after-kill",
        Needs::Program,
        log_start_after_kill,
    ),
    Check::new(
        "tiered",
        "unclean-election",
        Needs::Program,
        unclean_election,
    ),
    Check::new("tiered", "faulty-s3", Needs::Program, faulty_s3),
];

const FORMATTER: &str = "org.apache.kafka.server.log.remote.metadata.storage.serialization.RemoteLogMetadataSerde$RemoteLogMetadataFormatter";

/// A cluster with the tiered topic `t` of three partitions.
struct Tiered<'a> {
    stage: &'a Stage<'a>,
    cluster: Cluster,
}

impl<'a> Tiered<'a> {
    fn start(stage: &'a Stage<'a>, nodes: usize, store: &[(&str, &str)]) -> Verdict<Self> {
        stage.klamm()?;
        let members = vec![(stage.software()?, Roles::Combined); nodes];
        let settings = [
            ("remote.log.storage.system.enable", "true"),
            ("remote.log.manager.task.interval.ms", "300"),
            ("log.segment.delete.delay.ms", "1000"),
            ("rlmm.config.remote.log.metadata.topic.num.partitions", "7"),
            (
                "rlmm.config.remote.log.metadata.topic.replication.factor",
                &nodes.to_string(),
            ),
            ("klamm.remote.sweep.interval.ms", "3000"),
        ];
        let cluster = stage.cluster(&members, Voters::Static, &[&settings, store].concat())?;
        let mut it = Self { stage, cluster };
        it.cluster.start_all()?;
        let create = format!(
            "topic create t --partitions 3 --replication-factor {nodes} --config remote.storage.enable=true \
             --config local.retention.bytes=1 --config internal.segment.bytes=20000"
        );
        wait_until("the topic", || Ok(it.klamm(&create, "").is_ok()))?;
        Ok(it)
    }

    fn in_folder(stage: &'a Stage<'a>, nodes: usize) -> Verdict<Self> {
        let folder = stage.scratch().to_string_lossy();
        Self::start(
            stage,
            nodes,
            &[
                ("klamm.remote.store", "folder"),
                ("klamm.remote.folder", &folder),
            ],
        )
    }

    fn klamm(&self, arguments: &str, input: &str) -> Verdict<String> {
        let mut command = Command::new(self.stage.klamm()?);
        command
            .args(arguments.split_whitespace())
            .args(["-b", &self.cluster.bootstrap()]);
        Ok(self.stage.run(&mut command, input)?.stdout)
    }

    fn tool(&self, class: &str, arguments: &str) -> Verdict<String> {
        self.stage.tool(
            class,
            &format!(
                "--bootstrap-server {} {arguments}",
                self.cluster.bootstrap()
            ),
        )
    }

    /// Waits until a node has evicted all but the active segment of a partition, which begins above an offset.
    /// Returns where it begins.
    fn evicted(&self, node: usize, partition: usize, above: u64) -> Verdict<u64> {
        let broker = self.cluster.node(node);
        let folder = broker.data().join(format!("t-{partition}"));
        let evicted = wait_until(
            &format!("node {node} to evict t-{partition} beyond {above}"),
            || {
                let bases: Vec<u64> = names(&folder)
                    .iter()
                    .filter_map(|name| name.strip_suffix(".log")?.parse().ok())
                    .collect();
                Ok(match bases[..] {
                    [base] if base > above => Ok(base),
                    _ => Err(format!("segments begin at {bases:?}")),
                })
            },
        );
        evicted.map_err(|fault| fault.with_log_of(broker))
    }
}

fn names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect()
}

fn lines(numbers: Range<u32>) -> String {
    numbers.map(|number| format!("{number:0200}\n")).collect()
}

fn kafka_tools(stage: &Stage<'_>) -> Verdict {
    let it = Tiered::in_folder(stage, 1)?;
    // The last partition is one that was added to a tiered topic.
    it.tool("TopicCommand", "--alter --topic t --partitions 4")?;
    let mut local = Vec::new();
    for partition in 0..4 {
        it.klamm(&format!("produce t -p {partition}"), &lines(0..1000))?;
        local.push(it.evicted(1, partition, 0)?);
    }
    let rows = |offset: fn(u64) -> u64| {
        (0..)
            .zip(&local)
            .map(|(at, local)| format!("t:{at}:{}\n", offset(*local)))
            .collect::<String>()
    };
    let (zero, first_local, last_tiered) =
        (rows(|_| 0), rows(|local| local), rows(|local| local - 1));
    let times = [
        ("earliest", &zero),
        ("1", &zero),
        ("earliest-local", &first_local),
        ("latest-tiered", &last_tiered),
        ("earliest-pending-upload", &first_local),
    ];
    for (time, expected) in times {
        expect_equal(
            time,
            &it.tool("GetOffsetShell", &format!("--topic t --time {time}"))?,
            expected,
        )?;
    }
    let format = format!(
        "--topic __remote_log_metadata --from-beginning --max-messages 8 --formatter {FORMATTER}"
    );
    expect_all(
        &it.tool("consumer.ConsoleConsumer", &format)?,
        &["startOffset=0", "state=COPY_SEGMENT_FINISHED"],
    )?;
    let source = stage.file("Replay.java", include_str!("Replay.java"))?;
    let replayed = stage.run(
        stage
            .peers
            .broker_jvm(&source.to_string_lossy())?
            .arg(it.cluster.bootstrap()),
        "",
    )?;
    expect_all(&replayed.stdout, &last_tiered.lines().collect::<Vec<_>>())
}

fn kafka_scenarios(stage: &Stage<'_>) -> Verdict {
    let it = Tiered::in_folder(stage, 3)?;
    let source = stage.file("Scenarios.java", include_str!("Scenarios.java"))?;
    stage
        .run(
            stage
                .peers
                .broker_jvm(&source.to_string_lossy())?
                .arg(it.cluster.bootstrap()),
            "",
        )
        .map(drop)
}

/// A killed leader has the log start of its last checkpoint, and `__remote_log_metadata` comes back after it. A
/// consumer that was sent to the expired records meanwhile would be reset to the end.
fn log_start_after_kill(stage: &Stage<'_>) -> Verdict {
    let mut it = Tiered::in_folder(stage, 3)?;
    it.klamm("partition reassign -t t --to 1 -r 1 -x", "")?;
    it.klamm("produce t -p 0", &lines(0..1000))?;
    let start = it.evicted(1, 0, 0)?;
    it.klamm(
        "config set --topic __remote_log_metadata min.insync.replicas=1",
        "",
    )?;
    it.klamm(
        "partition reassign -t __remote_log_metadata --to 2 -r 1 -x",
        "",
    )?;
    it.klamm("config set --topic t retention.bytes=1", "")?;
    let store = stage.scratch().join(CLUSTER_ID);
    wait_until("an empty store", || {
        Ok(names(&store)
            .iter()
            .all(|folder| names(&store.join(folder)).is_empty()))
    })?;
    it.cluster.node_mut(2).stop()?;
    it.cluster.node_mut(1).kill()?;
    it.cluster.node_mut(1).start()?;
    let mut kcat = Command::new(stage.peers.kcat()?);
    kcat.args([
        "-C",
        "-b",
        &it.cluster.node(1).address().to_string(),
        "-t",
        "t",
        "-p",
        "0",
        "-o",
        "beginning",
        "-e",
    ]);
    let log = it.cluster.node(1).log_file().to_owned();
    let mut is_back = false;
    let read = stage.run_beside(&mut kcat, || {
        if !is_back && fs::read_to_string(&log)?.contains("t-0: cannot") {
            is_back = true;
            it.cluster.node_mut(2).start()?;
        }
        Ok(())
    })?;
    let read = read.successful("kcat")?.stdout;
    expect(
        read == lines(start as u32..1000),
        "the retained records",
        || format!("{} records", read.lines().count()),
    )
}

/// The store keeps the segments of a leader whose records were lost. Nobody may read them, and the old leader
/// starts from the new history.
fn unclean_election(stage: &Stage<'_>) -> Verdict {
    let mut it = Tiered::in_folder(stage, 3)?;
    it.klamm(
        "config set --topic t unclean.leader.election.enable=true",
        "",
    )?;
    it.klamm("partition reassign -t t:0 --to 1,2 -r 2 -x", "")?;
    it.klamm("produce t -p 0", &lines(0..1000))?;
    it.cluster.node_mut(2).stop()?;
    it.klamm("produce t -p 0", &lines(9000..10_000))?;
    it.evicted(1, 0, 1500)?;
    it.cluster.node_mut(1).stop()?;
    it.cluster.node_mut(2).start()?;
    it.klamm("produce t -p 0", &lines(1000..2500))?;
    it.evicted(2, 0, 2000)?;
    it.cluster.node_mut(1).start()?;
    for replica in [2, 1, 3] {
        if replica != 2 {
            it.evicted(1, 0, 2000)?;
            it.klamm(
                &format!("partition reassign -t t:0 --to {replica} -r 1 -x"),
                "",
            )?;
        }
        let read = it.klamm("consume t -p 0 --from-beginning -e", "")?;
        expect(read == lines(0..2500), "the new history", || {
            format!("other records from node {replica}")
        })?;
    }
    Ok(())
}

fn faulty_s3(stage: &Stage<'_>) -> Verdict {
    let s3 = FaultyS3::start(&stage.scratch().join("minio"))?;
    let store = [
        ("klamm.remote.store", "s3"),
        ("klamm.remote.endpoint", &s3.endpoint),
        ("klamm.remote.bucket", proxy::BUCKET),
        ("klamm.remote.access.key.id", proxy::USER),
        ("klamm.remote.secret.access.key", proxy::PASSWORD),
        ("klamm.remote.request.timeout.ms", "1200"),
        ("klamm.remote.object.bytes", "16384"),
        ("klamm.remote.cache.bytes", "50000"),
    ];
    let mut it = Tiered::start(stage, 3, &store)?;
    let (bootstrap, kills) = (&it.cluster.bootstrap(), stage.records(3, 15));
    let numbered = Numbered {
        bootstrap,
        topic: "t".to_owned(),
        is_idempotent: true,
        replication_factor: 3,
        rate: 1000,
    };
    let mut producer = Producer::start(stage, numbered)?;
    for kill in 0..kills {
        s3.faults.is_down.store(kill % 3 == 1, Relaxed);
        producer.wait_for(2000 + kill * 370)?;
        it.cluster.node_mut(kill % 3 + 1).kill()?;
        producer.wait_for(4000)?;
        it.cluster.node_mut(kill % 3 + 1).start()?;
    }
    // The faulty store takes segments hardly faster than the producer closes them, so the backlog might never end.
    producer.stop()?;
    (1..=3).try_for_each(|node| it.evicted(node, node - 1, 0).map(drop))?;
    let count = producer.finish()?;
    read_with_java_and_go(&it, &s3, count)?;
    s3.faults.is_healed.store(true, Relaxed);
    let verify = format!(
        "log verify --remote --config {}",
        it.cluster.node(1).settings().display()
    );
    wait_until("a store without orphans", || {
        Ok(!it.klamm(&verify, "")?.contains("not listed"))
    })?;
    stage.note(it.klamm("topic describe t", "")?)?;
    let in_bucket = || names(&s3.bucket.join(CLUSTER_ID));
    expect_equal(
        "three partitions and the marker in the bucket",
        in_bucket().len(),
        4,
    )?;
    it.klamm("topic delete t", "")?;
    wait_until("a bucket with only the marker", || {
        Ok(in_bucket() == ["klamm-store"])
    })?;
    expect_none(
        &fs::read_to_string(it.cluster.node(1).log_file())?,
        &[proxy::PASSWORD, "panicked"],
    )?;
    let (requests, injected) = (
        s3.faults.requests.load(Relaxed),
        s3.faults.injected.load(Relaxed),
    );
    stage.report(format!(
        "{count} records read by librdkafka, Java and franz-go after {kills} kills, with faults in {injected} of {requests} requests"
    ))
}

/// Each client starts during an outage of the store, and must wait it out.
fn read_with_java_and_go(it: &Tiered<'_>, s3: &FaultyS3, count: usize) -> Verdict {
    let (bootstrap, wanted) = (&*it.cluster.bootstrap(), &*count.to_string());
    let mut java = it
        .stage
        .peers
        .tool_in_own_jvm("org.apache.kafka.tools.consumer.ConsoleConsumer")?;
    java.args([
        "--bootstrap-server",
        bootstrap,
        "--topic",
        "t",
        "--from-beginning",
        "--max-messages",
        wanted,
    ]);
    let go = klamm_peers::failover::go_program(
        &klamm_peers::folder(),
        "tiered",
        include_str!("read.go"),
    );
    let mut go = go.map_err(Fault::Skipped)?;
    go.args([bootstrap, "t", wanted]);
    for (name, mut client) in [("Java", java), ("franz-go", go)] {
        let outage_ends = s3.faults.requests.load(Relaxed) + 30;
        let output = it.stage.run_beside(&mut client, || {
            s3.faults
                .is_down
                .store(s3.faults.requests.load(Relaxed) < outage_ends, Relaxed);
            Ok(())
        })?;
        let (printed, mut next) = (output.successful(name)?.stdout, [0, 1, 2]);
        for number in printed
            .lines()
            .filter_map(|line| line.split(' ').next()?.parse::<usize>().ok())
        {
            expect_equal(
                &format!("the next record that {name} reads"),
                number,
                next[number % 3],
            )?;
            next[number % 3] += 3;
        }
        expect_equal(
            &format!("records that {name} reads"),
            next.into_iter().min(),
            Some(count),
        )?;
    }
    Ok(())
}
