//! Brokers with the topic `orders`, the damage that tests do to its files, and the ways to read it.

use std::fs;
use std::io::BufRead;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use klamm_client::{Producer, ProducerConfig, ProducerRecord};
use klamm_harness::isolation::ANY_DISK;
use klamm_harness::process::{Cluster, Commands, Member, Process, Roles, Voters};
use klamm_harness::waiting::{equal, soon, until};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::binary::{Run, command, on_real_disk};

pub(super) const TOPIC: &str = "orders";
/// The records that [`Site::filled`] writes. They fill two segments and begin a third.
pub(super) const RECORDS: usize = 120;
const VALUE_BYTES: usize = 20_000;

/// The brokers have the ids 1, 2 and so on. The controller is a node of its own, so any brokers may be down.
pub(super) struct Site {
    pub(super) cluster: Cluster,
    pub(super) folder: TempDir,
    broker_count: usize,
}

/// Returns the value of the record with this number.
pub(super) fn value(number: usize) -> String {
    let mark = mark(number);
    let padding = ".".repeat(VALUE_BYTES - mark.len());
    mark + &padding
}

/// Returns the start of that value.
fn mark(number: usize) -> String {
    format!("record {number:06} amount 100")
}

fn position_in(file: &Path, part: &str) -> Option<usize> {
    // Retention or a repair may have removed the file since it was listed.
    let bytes = fs::read(file).ok()?;
    let mut rest = &bytes[..];
    let (first, others) = part.as_bytes().split_first()?;
    // `skip_until` searches with precompiled code, so it is fast in a debug build too.
    while rest.skip_until(*first).unwrap() > 0 {
        if rest.starts_with(others) {
            return Some(bytes.len() - rest.len() - 1);
        }
    }
    None
}

/// Returns whether a file has the start of a record's value, unchanged.
pub(super) fn has_record(file: &Path, number: usize) -> bool {
    position_in(file, &mark(number)).is_some()
}

/// Changes one bit of the last byte of `part`, in place.
pub(super) fn flip_bit(file: &Path, part: &str) {
    let start = position_in(file, part).expect("the file has this text");
    let last = part.len() - 1;
    let flipped = part.as_bytes()[last] ^ 1;

    let file = fs::File::options().write(true).open(file).unwrap();
    file.write_all_at(&[flipped], (start + last) as u64)
        .unwrap();
}

impl Site {
    /// Starts the nodes, and creates the topic on all brokers with broker 1 as its leader. `FOLDER` in a setting
    /// stands for the site's folder.
    pub(super) fn start(
        broker_count: usize,
        settings: &[(&str, &str)],
        topic_settings: &[&str],
    ) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let commands = Commands::isolated(&on_real_disk(command(&[])));
        let mut members = Member::several(&commands, Roles::Broker, broker_count).unwrap();
        members.push(Member::new(commands, Roles::Controller).unwrap());

        let quick = [
            ("replica.high.watermark.checkpoint.interval.ms", "100"),
            ("transaction.state.log.num.partitions", "1"),
            ("auto.leader.rebalance.enable", "false"),
            ("replica.fetch.backoff.ms", "100"),
        ];
        let cluster = Cluster::create(folder.path(), members, Voters::Static, &quick).unwrap();
        for (name, value) in settings {
            let value = value.replace("FOLDER", folder.path().to_str().unwrap());
            // An address can be that of one node only.
            let node_count = if name.ends_with(".listener") {
                1
            } else {
                broker_count + 1
            };
            for node in &cluster.nodes()[..node_count] {
                node.add_settings(&format!("{name}={value}")).unwrap();
            }
        }
        for node in cluster.nodes() {
            node.add_settings(&ANY_DISK.join("\n")).unwrap();
        }
        cluster.format().unwrap();

        let mut site = Self {
            cluster,
            folder,
            broker_count,
        };
        site.start_all();
        site.create_topic(topic_settings);
        site
    }

    /// The same with [`RECORDS`] records, each in a batch of its own.
    pub(super) fn filled(broker_count: usize) -> Self {
        let site = Self::start(broker_count, &[], &[]);
        site.fill(0..RECORDS);
        site
    }

    fn create_topic(&self, settings: &[&str]) {
        let replicas: Vec<String> = self.brokers().map(|id| id.to_string()).collect();
        let replicas = replicas.join(":");
        let mut create = vec!["topic", "create", TOPIC, "--replica-assignment", &replicas];
        for setting in ["segment.bytes=1048576"].iter().chain(settings) {
            create.extend(["--config", setting]);
        }
        self.out(&create);
        self.until_healthy();
    }

    pub(super) fn brokers(&self) -> std::ops::RangeInclusive<usize> {
        1..=self.broker_count
    }

    /// Starts the nodes that are down, and waits until the cluster is healthy.
    pub(super) fn start_all(&mut self) {
        self.cluster.start_all().unwrap();
        self.until_healthy();
    }

    pub(super) fn stop(&mut self, id: usize) {
        self.cluster.node_mut(id).stop().unwrap();
    }

    pub(super) fn klamm(&self, arguments: &[&str]) -> Run {
        self.klamm_with_input(arguments, "")
    }

    pub(super) fn klamm_with_input(&self, arguments: &[&str], input: &str) -> Run {
        let mut client = command(arguments);
        client.env("KLAMM_BOOTSTRAP", self.cluster.bootstrap());
        let mut client = Process::spawn_with_input(&mut client, input.as_bytes()).unwrap();
        client.output().unwrap().into()
    }

    /// Returns what a command prints that has to succeed.
    #[track_caller]
    pub(super) fn out(&self, arguments: &[&str]) -> String {
        let Run { code, out, err } = self.klamm(arguments);
        assert_eq!(code, 0, "{arguments:?}: {out}{err}");
        out
    }

    #[track_caller]
    pub(super) fn until_healthy(&self) {
        let brokers = self.broker_count.to_string();
        until("the cluster is healthy", || {
            let Run { code, out, err } = self.klamm(&["cluster", "health", "--brokers", &brokers]);
            if code == 0 { Ok(()) } else { Err(out + &err) }
        });
    }

    /// Waits until `klamm cluster health` fails with a line that has all these parts, and returns that line.
    #[track_caller]
    pub(super) fn until_health_names(&self, parts: &[&str]) -> String {
        until("the health check names it", || {
            let Run { code, out, err } = self.klamm(&["cluster", "health"]);
            let line = out
                .lines()
                .find(|line| parts.iter().all(|part| line.contains(part)));
            match line {
                Some(line) if code == 1 => Ok(line.to_owned()),
                _ => Err(format!("{out}{err}")),
            }
        })
    }

    /// Writes the records with these numbers.
    #[track_caller]
    pub(super) fn fill(&self, numbers: std::ops::Range<usize>) {
        let lines: String = numbers.map(|number| value(number) + "\n").collect();
        let produce = ["produce", TOPIC, "--property", "batch.size=1"];
        let Run { code, err, .. } = self.klamm_with_input(&produce, &lines);
        assert_eq!(code, 0, "{err}");
    }

    /// Writes one record. An empty value is a tombstone.
    #[track_caller]
    pub(super) fn write(&self, key: &str, value: &str) {
        let produce = ["produce", TOPIC, "--key", key, "--null-marker", ""];
        let Run { code, err, .. } = self.klamm_with_input(&produce, &format!("{value}\n"));
        assert_eq!(code, 0, "{err}");
    }

    /// Writes the record `aborted` in a transaction, runs `meanwhile`, and aborts. Then it commits `committed`.
    pub(super) fn abort_and_commit(&mut self, meanwhile: impl FnOnce(&mut Self)) {
        let bootstrap = self.cluster.bootstrap();
        let settings = [
            ("bootstrap.servers", &*bootstrap),
            ("transactional.id", "shop"),
            ("transaction.timeout.ms", "600000"),
        ];
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let _entered = runtime.enter();
        let producer = Producer::new(ProducerConfig::from_properties(settings).unwrap()).unwrap();
        let begin_with = async |text: &str| {
            producer.begin_transaction().unwrap();
            let record = ProducerRecord::new(TOPIC).key(text).value(text);
            producer.send(record).await.unwrap().await.unwrap();
        };

        runtime.block_on(soon(async {
            producer.init_transactions().await.unwrap();
            begin_with("aborted").await;
        }));
        meanwhile(self);
        runtime.block_on(soon(async {
            producer.abort_transaction().await.unwrap();
            begin_with("committed").await;
            producer.commit_transaction().await.unwrap();
        }));
    }

    /// Returns the committed values. As with librdkafka's defaults, no CRC is checked.
    #[track_caller]
    pub(super) fn values(&self) -> Vec<String> {
        let consume = [
            "consume",
            TOPIC,
            "--from-beginning",
            "--until-end",
            "--read-committed",
        ];
        let out = self.out(&[&consume[..], &["--property", "check.crcs=false"]].concat());
        out.lines().map(str::to_owned).collect()
    }

    /// Checks that a consumer gets the records with these numbers, and no others.
    #[track_caller]
    pub(super) fn assert_serves(&self, numbers: impl IntoIterator<Item = usize>) {
        let expected: Vec<String> = numbers.into_iter().map(value).collect();
        let served = self.values();
        let marks = served.iter().map(|value| value.trim_end_matches('.'));
        assert!(served == expected, "served: {:?}", Vec::from_iter(marks));
    }

    /// Checks that each broker, as the leader, serves all of [`RECORDS`].
    #[track_caller]
    pub(super) fn assert_all_copies_are_whole(&self) {
        for id in self.brokers() {
            self.let_lead(id);
            self.assert_serves(0..RECORDS);
        }
        self.until_healthy();
    }

    /// Makes a broker the preferred leader, and has it elected.
    #[track_caller]
    pub(super) fn let_lead(&self, id: usize) {
        let mut replicas = Vec::from_iter(self.brokers());
        replicas.rotate_left(id - 1);
        let plan = json!({ "version": 1, "partitions": [{ "topic": TOPIC, "partition": 0, "replicas": replicas }] });
        let file = self.folder.path().join("plan.json");
        fs::write(&file, plan.to_string()).unwrap();
        self.out(&[
            "partition",
            "reassign",
            "--plan",
            file.to_str().unwrap(),
            "--execute",
        ]);

        until("the broker leads", || {
            // The election fails while the broker is not in sync.
            self.klamm(&["partition", "elect-leader", TOPIC]);
            equal(self.leader(), Some(id as u64))
        });
    }

    fn leader(&self) -> Option<u64> {
        let described = self.out(&["topic", "describe", TOPIC, "--json"]);
        let described: Value = serde_json::from_str(&described).unwrap();
        described[0]["partitions"][0]["leader"].as_u64()
    }

    /// Waits until every broker has stored this high watermark. Damage below it is not taken for a torn write.
    pub(super) fn until_checkpointed(&self, high_watermark: usize) {
        let entry = format!("{TOPIC} 0 {high_watermark}");
        for id in self.brokers() {
            let file = self
                .cluster
                .node(id)
                .data()
                .join("replication-offset-checkpoint");
            let has_entry = || {
                fs::read_to_string(&file).is_ok_and(|text| text.lines().any(|line| line == entry))
            };
            until("the high watermark is stored", has_entry);
        }
    }

    /// Returns the folder of a broker's replica.
    pub(super) fn replica(&self, id: usize) -> PathBuf {
        self.cluster.node(id).data().join(format!("{TOPIC}-0"))
    }

    /// Returns the files in that folder with this ending, in order.
    pub(super) fn files(&self, id: usize, ending: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.replica(id)).unwrap();
        let mut files: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
        files.retain(|file| file.to_string_lossy().ends_with(ending));
        files.sort();
        files
    }

    /// Changes `amount 100` to `amount 101` in one record of a broker's replica.
    pub(super) fn damage_record(&self, id: usize, number: usize) {
        let segments = self.files(id, ".log");
        let segment = segments.iter().find(|file| has_record(file, number));
        flip_bit(segment.expect("the replica has the record"), &mark(number));
    }
}
