//! Seeded crashes, power losses, new disks, reassignments and controller failovers, against a model
//! of one partition's logs. It checks that
//!
//! - every leader has all committed records, as long as one member of the last ISR that could
//!   commit still has them;
//! - there is a leader whenever those members are running;
//! - every wait is reported, and is for a broker that is down.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use klamm_metadata::partition::Partition;
use klamm_protocol::messages::BrokerRegistrationRequest;
use klamm_protocol::messages::broker_heartbeat_request::KlammLog;

use crate::cluster::{Cluster, config, directory, registration};
use crate::log_reports::{
    assign_directory, awaited, elr_feature, foreign_change, min_isr, report_dropped, with_brokers,
};
use crate::random::Dice;
use crate::several_brokers::{propose, reassign};

const BROKERS: [i32; 4] = [1, 2, 3, 4];
const STEPS: usize = 150;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Process {
    Running,
    Stopped,
    Crashed,
}

#[derive(Debug)]
struct Broker {
    process: Process,
    disk: i32,
    /// The leader epoch of each record.
    log: Vec<i32>,
}

struct Model {
    seed: u64,
    cluster: Cluster,
    dice: Dice,
    min_isr: usize,
    brokers: BTreeMap<i32, Broker>,
    committed: Vec<i32>,
    /// The members of the last ISR that could commit, and those that have joined since.
    holders: BTreeSet<i32>,
    /// How often a leader was elected although a holder lacked committed records.
    rescues: usize,
}

impl Model {
    fn new(seed: u64) -> Self {
        let (minimum, text) = [(1, "1"), (2, "2"), (2, "2"), (3, "3")][seed as usize % 4];
        let mut cluster = with_brokers(&BROKERS);
        cluster.create_assigned("t", &[&[1, 2, 3]]);
        cluster.commit(&[min_isr(text), elr_feature(!seed.is_multiple_of(3))]);

        let broker = |disk| Broker {
            process: Process::Running,
            disk,
            log: Vec::new(),
        };
        Self {
            seed,
            cluster,
            dice: Dice(seed),
            min_isr: minimum,
            brokers: BROKERS.map(|id| (id, broker(id))).into(),
            committed: Vec::new(),
            holders: [1, 2, 3].into(),
            rescues: 0,
        }
    }

    fn partition(&self) -> Partition {
        self.cluster.partition("t", 0).clone()
    }

    fn broker(&mut self, id: i32) -> &mut Broker {
        self.brokers.get_mut(&id).unwrap()
    }

    fn is_running(&self, id: i32) -> bool {
        let broker = self.brokers.get(&id);
        broker.is_some_and(|broker| broker.process == Process::Running)
    }

    fn is_intact(&self, id: i32) -> bool {
        self.brokers[&id].log.starts_with(&self.committed)
    }

    fn step(&mut self) {
        let id = 1 + self.dice.roll(4) as i32;
        let before = self.partition();
        match (self.dice.roll(16), self.is_running(id)) {
            (0..=4, _) if self.is_running(before.leader) => self.replicate(),
            (5, true) => self.stop(id),
            (6, true) => self.broker(id).process = Process::Crashed,
            (7, true) => self.crash_isr(),
            (5 | 6, false) => self.fence(id),
            (8, _) => self.cluster.fail_over(),
            (9, _) => self.cluster.now_ms += 3_600_000,
            (10, true) if self.is_healthy() => {
                let target: Vec<_> = BROKERS.into_iter().filter(|other| *other != id).collect();
                reassign(&mut self.cluster, Some(&target));
            }
            (11, true) if self.is_healthy() => foreign_change(&mut self.cluster, |_| {}),
            (12, _) => self.check_progress(),
            (_, true) => self.heartbeat(id),
            (_, false) => self.start(id),
        }
        self.observe();

        let is_elected = !before.has_leader() && self.partition().has_leader();
        let has_loss = self.holders.iter().any(|id| !self.is_intact(*id));
        self.rescues += usize::from(is_elected && has_loss);
    }

    fn is_healthy(&self) -> bool {
        let partition = self.partition();
        partition.has_leader()
            && partition.isr.len() >= self.min_isr
            && partition.isr.iter().all(|id| self.is_running(*id))
    }

    /// Follows the controller's decisions, and checks the leader's log.
    fn observe(&mut self) {
        let partition = self.partition();
        if partition.has_leader() && partition.isr.len() >= self.min_isr {
            self.holders.clear();
        }
        self.holders.extend(&partition.isr);
        for id in BROKERS.iter().filter(|id| !partition.replicas.contains(id)) {
            self.holders.remove(id);
            self.broker(*id).log.clear();
        }

        assert!(
            !self.is_running(partition.leader) || self.is_intact(partition.leader),
            "seed {}: the leader lacks some of {:?}: {partition:?} {:?}",
            self.seed,
            self.committed,
            self.brokers
        );
    }

    /// The leader may append a record. Some followers fetch and join the ISR.
    fn replicate(&mut self) {
        let partition = self.partition();
        let end_offset = self.brokers[&partition.leader].log.len();
        if self.dice.roll(2) == 0 {
            self.broker(partition.leader)
                .log
                .push(partition.leader_epoch);
        }

        let log = self.brokers[&partition.leader].log.clone();
        let mut isr = partition.isr.to_vec();
        for &id in &partition.replicas {
            let is_assigned = partition.directory(id) == Some(directory(self.brokers[&id].disk));
            if self.is_running(id) && is_assigned && self.dice.roll(4) > 0 {
                self.broker(id).log.clone_from(&log);
                isr.extend((!partition.isr.contains(&id)).then_some(id));
            }
        }

        if self.is_healthy() && isr.iter().all(|id| self.brokers[id].log == log) {
            if log.len() > end_offset {
                report_dropped(&mut self.cluster, end_offset as i64);
            }
            self.committed = log;
        }
        propose(&mut self.cluster, &isr, |_| {});
    }

    fn stop(&mut self, id: i32) {
        self.broker(id).process = Process::Stopped;
        self.fence(id);
    }

    fn crash_isr(&mut self) {
        for id in self.partition().isr {
            if self.is_running(id) {
                self.broker(id).process = Process::Crashed;
            }
        }
    }

    fn fence(&mut self, id: i32) {
        let epoch = self.cluster.epoch(id).unwrap();
        self.cluster.controller.lose_contact(id, epoch);
        self.cluster
            .decide(|controller, _| controller.fence_overdue(id));
        self.observe();
    }

    /// A crashed broker may come back with a shorter log or a new disk, unless it is the last
    /// holder with all committed records.
    fn start(&mut self, id: i32) {
        let has_crashed = self.brokers[&id].process == Process::Crashed;
        let mut others = self.holders.iter().filter(|other| **other != id);
        if has_crashed && others.any(|other| self.is_intact(*other)) {
            let kept = self.dice.roll(self.brokers[&id].log.len() as u64 + 1);
            let is_replaced = kept == 0 && !self.committed.is_empty();
            let broker = self.broker(id);
            broker.log.truncate(kept as usize);
            broker.disk += if is_replaced { 10 } else { 0 };
        }

        let epoch = self.cluster.epoch(id).unwrap();
        self.cluster.controller.lose_contact(id, epoch);
        let request = BrokerRegistrationRequest {
            previous_broker_epoch: if has_crashed { -1 } else { epoch },
            log_dirs: vec![directory(self.brokers[&id].disk)],
            ..registration(id, 1000 + self.cluster.next_offset as u128)
        };
        self.cluster.register(&request).unwrap();
        self.broker(id).process = Process::Running;
        self.observe();
    }

    /// The report never says that the log is short, as after the loss of the last few seconds.
    fn heartbeat(&mut self, id: i32) {
        self.assign_directory(id);
        let partition = self.partition();
        let log = &self.brokers[&id].log;
        let report = KlammLog {
            topic_id: self.cluster.topic("t").id,
            leader_epoch: partition.leader_epoch,
            last_epoch: log.last().copied().unwrap_or(-1),
            end_offset: log.len() as i64,
            committed_offset: -1,
            ..KlammLog::default()
        };
        let is_reported = !partition.has_leader()
            && partition.replicas.contains(&id)
            && !partition.elr.contains(&id);
        self.cluster.heartbeat(id, |request| {
            request.klamm_reports_logs = true;
            request.klamm_reports_isr_logs = true;
            request.klamm_logs.extend(is_reported.then_some(report));
        });
        self.observe();
    }

    /// A broker withholds its new directory while Kafka's controller would elect its empty log.
    fn assign_directory(&mut self, id: i32) {
        let partition = self.partition();
        if partition.isr.contains(&id) || partition.last_known_elr.contains(&id) {
            return;
        }
        assign_directory(&mut self.cluster, id, self.brokers[&id].disk);
    }

    /// Lets the controller learn who is running, which takes one session.
    fn check_progress(&mut self) {
        self.cluster.now_ms += config().session_timeout_ms + 1;
        for id in BROKERS.repeat(2) {
            if self.is_running(id) {
                self.heartbeat(id);
            } else {
                self.fence(id);
            }
        }

        let partition = self.partition();
        let awaited = awaited(&self.cluster);
        let is_justified = |id: &i32| self.holders.contains(id) && !self.is_running(*id);
        assert!(
            partition.has_leader() || !awaited.is_empty() && awaited.iter().all(is_justified),
            "seed {}: waits for {awaited:?} of {:?}: {partition:?} {:?}",
            self.seed,
            self.holders,
            self.brokers
        );
    }
}

fn run(seeds: Range<u64>) {
    let mut rescues = 0;
    for seed in seeds {
        let mut model = Model::new(seed);
        for _ in 0..STEPS {
            model.step();
        }
        rescues += model.rescues;
    }
    assert!(rescues > 0, "no election had to avoid a short log");
}

#[test]
fn elections_keep_committed_records_and_wait_only_for_their_holders() {
    run(0..36);
}

#[test]
#[ignore = "many seeds"]
fn stress_elections_keep_committed_records_and_wait_only_for_their_holders() {
    run(36..600);
}
