//! The everyday load on a cluster: its topic, its rounds, and the warm-up of a JVM.

use std::thread;
use std::time::{Duration, Instant};

use klamm_peers::everyday::{Clients, Load};

use crate::failure::Result;
use crate::machine::stolen_seconds;
use crate::process::{compiler_seconds, cpu_seconds, resident_mib};
use crate::target::Cluster;
use crate::wire::{
    Acks, BatchShape, Connection, PreparedBatch, Topic, check_produced, produce_frame,
    set_group_setting,
};

/// Records a second and partitions of the load that the others are variants of.
pub(crate) const RATE: u32 = 2_000;
pub(crate) const PARTITIONS: i32 = 96;
/// At this rate, each record finds the cluster idle.
pub(crate) const LONE_RATE: u32 = 20;
/// Retention is checked as seldom as by default, since each check visits all partitions. Groups form sooner.
pub(crate) const SETTINGS: [(&str, &str); 2] = [
    ("log.retention.check.interval.ms", "300000"),
    ("group.initial.rebalance.delay.ms", "1000"),
];
/// The load runs for this long before a round counts, so that queues have their usual length.
const SETTLE: Duration = Duration::from_millis(500);
/// Partitions that get their first record in one request.
const FIRST_RECORDS: usize = 200;
/// The cost is level while it is at least this share of the lowest before it.
const LEVEL_SHARE: f64 = 0.97;
/// A JVM's cost falls in steps, so it has to be level for this many windows in a row.
const LEVEL_WINDOWS: usize = 3;
/// On a machine that is used up, the cost stays level while the JVMs still compile. Their compilers must
/// therefore be below this share of it.
const COMPILERS_SHARE_MAX: f64 = 0.03;

/// The figures of one round. Cores and memory are those of all nodes together.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Round {
    pub(crate) cores: f64,
    /// The part of `cores` that a JVM's compilers took.
    pub(crate) compiler_cores: f64,
    pub(crate) client_cores: f64,
    /// The cores that the host of a virtual machine has withheld. Nodes and clients stand still meanwhile.
    pub(crate) stolen_cores: f64,
    pub(crate) mib: f64,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
}

/// Clients that are ready for rounds.
pub(crate) struct Everyday<'a> {
    cluster: &'a Cluster,
    topic: &'a Topic,
    load: Load,
}

impl<'a> Everyday<'a> {
    /// Starts the clients on a new topic.
    pub(crate) fn start(cluster: &'a Cluster, topic: &'a Topic, clients: Clients) -> Result<Self> {
        write_first_records(cluster, topic)?;
        if clients == Clients::Shares {
            for group in [0, 1].map(|number| format!("{}-{number}", topic.name)) {
                set_group_setting(
                    &cluster.addresses(),
                    &group,
                    ("share.auto.offset.reset", "earliest"),
                )?;
            }
        }
        let load = Load::start(
            clients,
            &cluster.servers(),
            &topic.name,
            cluster.authority().as_deref(),
        )?;
        Ok(Self {
            cluster,
            topic,
            load,
        })
    }

    /// Fails unless both groups read every acknowledged record, and all replicas are in sync at the end.
    pub(crate) fn round(&mut self, per_second: u32, counted: Duration) -> Result<Round> {
        let (pids, clients) = (self.cluster.pids(), self.load.pid());
        let sum = |of: fn(u32) -> Result<f64>| pids.iter().map(|pid| of(*pid)).sum::<Result<f64>>();
        let used = || -> Result<_> {
            Ok([
                sum(compiler_seconds)?,
                sum(cpu_seconds)?,
                cpu_seconds(clients)?,
                stolen_seconds()?,
            ])
        };
        self.load.begin_round(per_second, SETTLE, counted)?;
        let end = Instant::now() + SETTLE + counted;
        thread::sleep(SETTLE);
        let (before, began) = (used()?, Instant::now());
        thread::sleep(end.saturating_duration_since(began));
        let (after, seconds) = (used()?, began.elapsed().as_secs_f64());
        let [compiler_cores, cores, client_cores, stolen_cores] =
            std::array::from_fn(|at| (after[at] - before[at]) / seconds);
        let [p50_ms, p99_ms] = self.load.end_round()?;
        self.topic
            .check_in_sync(self.cluster.nodes()[0].address(), pids.len())?;
        Ok(Round {
            cores,
            compiler_cores,
            client_cores,
            stolen_cores,
            mib: sum(resident_mib)?,
            p50_ms,
            p99_ms,
        })
    }
}

/// A partition's first record costs more than the later ones, and a short round would see mostly first ones.
fn write_first_records(cluster: &Cluster, topic: &Topic) -> Result<()> {
    let leaders = topic.leaders(cluster.nodes()[0].address())?;
    let batch = PreparedBatch::new(BatchShape::single(1));
    for (node, address) in cluster.addresses().into_iter().enumerate() {
        let led: Vec<i32> = (0..topic.partitions)
            .filter(|index| leaders[*index as usize] == node)
            .collect();
        let mut connection = Connection::open(address)?;
        for partitions in led.chunks(FIRST_RECORDS) {
            connection.send(&produce_frame(topic, partitions, &batch, Acks::All)?)?;
            check_produced(connection.receive()?)?;
        }
    }
    Ok(())
}

/// Whether the cost has stopped falling in the last of these windows.
pub(crate) fn is_warm(windows: &[Round]) -> bool {
    let (earlier, last) = windows.split_at(windows.len().saturating_sub(LEVEL_WINDOWS));
    let lowest = earlier
        .iter()
        .map(|window| window.cores)
        .fold(f64::INFINITY, f64::min);
    let sum = |of: fn(&Round) -> f64| last.iter().map(of).sum::<f64>();
    last.iter()
        .all(|window| window.cores >= lowest * LEVEL_SHARE)
        && sum(|window| window.compiler_cores) < sum(|window| window.cores) * COMPILERS_SHARE_MAX
}

/// Runs windows until [`is_warm`] or until `cap` has passed, and returns them.
pub(crate) fn warm_up(
    cap: Duration,
    mut window: impl FnMut() -> Result<Round>,
) -> Result<Vec<Round>> {
    let (began, mut windows) = (Instant::now(), Vec::new());
    while !is_warm(&windows) && began.elapsed() < cap {
        windows.push(window()?);
    }
    Ok(windows)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn windows(costs: &[f64], compiler_cores: f64) -> Vec<Round> {
        costs
            .iter()
            .map(|cores| Round {
                cores: *cores,
                compiler_cores,
                ..Round::default()
            })
            .collect()
    }

    #[test]
    fn the_warm_up_outlasts_a_pause_in_the_fall_of_the_cost() {
        let mut all = windows(&[2.0, 1.5, 1.5, 1.5, 1.0, 1.0, 1.1, 0.99, 7.0], 0.0).into_iter();
        let warmed = warm_up(Duration::MAX, || Ok(all.next().expect("it ends earlier"))).unwrap();
        assert_eq!(warmed.len(), 8);
    }

    #[test]
    fn a_level_cost_is_not_warm_while_the_compilers_work() {
        assert!(is_warm(&windows(&[1.7; 4], 0.01)));
        assert!(!is_warm(&windows(&[1.7; 4], 0.2)));
        assert!(!is_warm(&windows(&[1.7; 3], 0.01)));
    }
}
