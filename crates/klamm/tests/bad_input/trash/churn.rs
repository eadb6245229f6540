//! Topics are deleted and created again under the same names, in the middle of compaction, flushes, retention, moves
//! and uploads. No node may end, log an error, or leave a folder behind.
//!
//! `KLAMM_CHURN_SECONDS` makes the stress test run for that long.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use klamm_client::{
    Admin, AdminConfig, NewTopic, Producer, ProducerConfig, ProducerRecord, TopicPartition,
};
use klamm_harness::waiting::{PATIENCE, Sighting, equal, soon, until};
use klamm_operations::trash::{self, Undeletion};

use super::{BROKERS, Site};

/// Each wave writes this many bytes, which is several segments for each partition.
const BYTES_PER_WAVE: usize = 200_000;

const SETTINGS: &[&str] = &[
    "log.cleaner.backoff.ms=5",
    "log.retention.check.interval.ms=20",
    "log.initial.task.delay.ms=20",
    "log.flush.scheduler.interval.ms=10",
    "log.flush.offset.checkpoint.interval.ms=200",
    "replica.high.watermark.checkpoint.interval.ms=100",
    "remote.log.storage.system.enable=true",
    "remote.log.manager.task.interval.ms=20",
    "klamm.remote.store=folder",
    "klamm.remote.folder=FOLDER/store",
    "rlmm.config.remote.log.metadata.topic.num.partitions=1",
];

/// Each topic's name and settings. That of `undeleted` is brought back once in each round.
const TOPICS: [(&str, &[&str]); 4] = [
    (
        "churn-compacted",
        &[
            "cleanup.policy=compact",
            "min.cleanable.dirty.ratio=0",
            "flush.ms=1",
        ],
    ),
    (
        "churn-retained",
        &["retention.bytes=50000", "flush.messages=1"],
    ),
    (
        "churn-tiered",
        &["remote.storage.enable=true", "local.retention.bytes=1"],
    ),
    (
        UNDELETED,
        &["cleanup.policy=compact", "file.delete.delay.ms=3600000"],
    ),
];
const UNDELETED: &str = "churn-undeleted";

/// The brokers' lines that show each kind of work to have run.
const WORK: [&str; 4] = [
    "segments compacted from",
    "old segments of",
    "was moved to log directory",
    "removed the deleted topic's remote segments",
];

struct Churn<'s> {
    site: &'s Site,
    admin: Admin,
    name: &'static str,
    settings: &'static [&'static str],
    records_per_wave: usize,
}

impl Churn<'_> {
    async fn round(&self, round: usize) {
        self.create().await;
        let bootstrap = self.site.cluster.bootstrap();
        let settings = [("bootstrap.servers", &*bootstrap), ("batch.size", "4000")];
        let producer = Producer::new(ProducerConfig::from_properties(settings).unwrap()).unwrap();

        self.write(&producer).await;
        self.start_moves(round).await;
        self.write(&producer).await;
        // The deletion meets the work at another point in each round.
        tokio::time::sleep(Duration::from_millis(round as u64 * 7 % 90)).await;
        self.delete().await;

        if self.name == UNDELETED {
            self.undelete().await;
            self.write(&producer).await;
            self.delete().await;
        }
    }

    async fn create(&self) {
        let usual = ["internal.segment.bytes=16000", "file.delete.delay.ms=0"];
        let settings = usual.iter().chain(self.settings).map(|setting| {
            let (name, value) = setting.split_once('=').unwrap();
            (name.to_owned(), value.to_owned())
        });
        let topic = NewTopic {
            assignment: BTreeMap::from([(0, vec![1, 2]), (1, vec![2, 3])]),
            configs: settings.collect(),
            ..NewTopic::new(self.name)
        };
        let created = self.admin.create_topics(&[topic], false).await.unwrap();
        assert!(created[0].1.is_ok(), "{created:?}");
    }

    async fn write(&self, producer: &Producer) {
        let value = "x".repeat(BYTES_PER_WAVE / self.records_per_wave);
        let mut deliveries = Vec::new();
        for number in 0..self.records_per_wave {
            let key = (number % 50).to_string();
            let record = ProducerRecord::new(self.name).key(&key).value(&value);
            deliveries.push(producer.send(record).await.unwrap());
        }
        for delivery in deliveries {
            delivery.await.unwrap();
        }
    }

    /// Moves one partition to another log directory and the other to another broker, and does not wait for them.
    async fn start_moves(&self, round: usize) {
        let partition = |index| TopicPartition::new(self.name, index);
        for id in [1, 2] {
            let directory = self.site.directories(id)[round % 2].display().to_string();
            let moves = BTreeMap::from([(partition(0), directory)]);
            self.admin
                .alter_replica_log_dirs(id as i32, &moves)
                .await
                .unwrap();
        }

        let replicas = BTreeMap::from([(partition(1), Some(vec![2, 1]))]);
        self.admin
            .alter_partition_reassignments(&replicas)
            .await
            .unwrap();
    }

    async fn delete(&self) {
        let deleted = self.admin.delete_topics([self.name]).await.unwrap();
        assert!(deleted[0].1.is_ok(), "{deleted:?}");
    }

    async fn undelete(&self) {
        let plan = loop {
            // A broker that has not heard of the deletion yet still lists the topic, and its trash an earlier one.
            let answers = trash::list(&self.admin, false).await.unwrap();
            let topics = trash::deleted_topics(&answers);
            let Some(topic) = topics.iter().find(|topic| topic.name == self.name) else {
                continue;
            };
            if let Ok(plan) = Undeletion::plan(&self.admin, topic).await {
                break plan;
            }
        };
        assert_eq!(plan.losses(), [""; 0]);
        plan.finish(&self.admin).await.unwrap();
    }
}

fn no_folders(site: &Site, prefix: &str) -> impl Sighting + use<> {
    let left = BROKERS.map(|id| site.folders(id, prefix)).concat();
    equal(left, Vec::<PathBuf>::new())
}

#[test]
#[ignore = "stress: the races that it looks for need many rounds under load"]
fn stress_topics_come_and_go_under_all_background_work() {
    let seconds = std::env::var("KLAMM_CHURN_SECONDS").map_or(0, |text| text.parse().unwrap());
    churn(
        /* rounds_min */ 8,
        /* records_per_wave */ 400,
        Duration::from_secs(seconds),
    );
}

#[test]
fn topics_are_deleted_and_recreated_under_all_background_work() {
    churn(
        /* rounds_min */ 2,
        /* records_per_wave */ 16,
        Duration::ZERO,
    );
}

fn churn(rounds_min: usize, records_per_wave: usize, duration: Duration) {
    let mut site = Site::start(SETTINGS);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();

    let began = Instant::now();
    let mut missing_work = WORK.to_vec();
    let mut round = 0;
    while round < rounds_min || began.elapsed() < duration || !missing_work.is_empty() {
        runtime.block_on(soon(async {
            let bootstrap = site.cluster.bootstrap();
            let admin = Admin::new(AdminConfig::new(&bootstrap).unwrap());
            let churns = TOPICS.map(|(name, settings)| Churn {
                site: &site,
                admin: admin.clone(),
                name,
                settings,
                records_per_wave,
            });
            join_all(churns.iter().map(|churn| churn.round(round))).await;
        }));
        round += 1;

        until("the topic to be erased on all brokers", || {
            site.klamm(&format!("trash remove {UNDELETED}"));
            no_folders(&site, UNDELETED)
        });
        site.cluster.check_alive().unwrap();
        if !missing_work.is_empty() {
            let logs = site.logs();
            missing_work.retain(|line| !logs.contains(line));
            let is_late = round > rounds_min && began.elapsed() > duration + 3 * PATIENCE;
            assert!(!is_late, "no broker has logged {missing_work:?}");
        }
    }

    until("all folders to go", || no_folders(&site, "churn-"));
    site.wait_for_health();

    let logs = site.logs();
    let is_fault = |line: &&str| line.contains("ERROR") || line.contains("panicked");
    assert_eq!(Vec::from_iter(logs.lines().filter(is_fault)), [""; 0]);
}
