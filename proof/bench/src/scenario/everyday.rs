//! The cost and the latency of an ordinary load on three nodes, with real clients.

use std::thread;
use std::time::{Duration, Instant};

use klamm_peers::everyday::Load;

use super::Goal::AtMost;
use super::{Figures, Metric, Scenario, Stage};
use crate::failure::{Failure, Result};
use crate::process::{cpu_seconds, resident_mib};
use crate::target::{Cluster, Target};
use crate::wire::Topic;

/// Records a second, and partitions. The first is the headline.
const LOADS: [(u32, i32); 3] = [(2_000, 96), (500, 6), (500, 960)];
/// A target is warm when a window's cost is at least this share of the lowest before it.
const WARM_SHARE: f64 = 0.97;
/// A JVM's cost falls in steps, so in its first turn it has to be level for this many windows in a row.
const FIRST_LEVEL_WINDOWS: u32 = 3;
const WARM_WINDOWS_MAX: u32 = 60;

pub(super) fn scenarios() -> Vec<Scenario> {
    let scenario = |(per_second, partitions)| {
        let aimed = |name, goal| match (per_second, partitions) == LOADS[0] {
            true => Metric::new(name).against_kafka(AtMost(goal)),
            false => Metric::new(name),
        };
        Scenario {
            name: format!("everyday-{per_second}-into-{partitions}"),
            about: format!(
                "{per_second} keyed records/s of 1,000 bytes from 20 franz-go producers into {partitions} partitions of three \
                 replicas, read by two groups; timed from when each was due until a group has it"
            ),
            floor: None,
            is_quick: false,
            metrics: vec![
                aimed("cores", 0.2),
                Metric::new("MiB"),
                Metric::new("p50 ms"),
                aimed("p99 ms", 0.1),
            ],
            rounds_max: u32::MAX,
            run: Box::new(move |stage| {
                let cluster = stage.cluster()?;
                stage.with_replicated_topic(&mut cluster.borrow_mut(), partitions, |cluster, topic| {
                    run(stage, cluster, topic, per_second)
                })
            }),
        }
    };
    LOADS.map(scenario).into()
}

fn run(stage: &Stage<'_>, cluster: &Cluster, topic: &Topic, per_second: u32) -> Result<Figures> {
    let servers: Vec<String> = cluster.addresses().iter().map(ToString::to_string).collect();
    let mut load = Load::start(&servers.join(","), &topic.name, per_second)?;
    let (pids, window) = (cluster.pids(), stage.scale.counted);
    // The clients connect to the leaders in this time.
    thread::sleep(window);
    let level_windows = if stage.is_first && stage.target == Target::Kafka { FIRST_LEVEL_WINDOWS } else { 0 };
    warm_up(level_windows, || cores(&pids, 2 * window))?;
    load.latencies()?;
    let cores = cores(&pids, 2 * window)?;
    let [median, p99] = load.latencies()?;
    let mib = pids.iter().map(|pid| resident_mib(*pid)).sum::<Result<f64>>()?;
    load.finish()?;
    if median.is_nan() {
        return Err(Failure::Other("no record arrived while they were counted".to_owned()));
    }
    topic.check_in_sync(cluster.nodes()[0].address(), cluster.nodes().len())?;
    Ok(Figures::new([cores, mib, median, p99]))
}

/// Measures windows until the cost has not fallen in so many of them in a row.
fn warm_up(level_windows: u32, mut cost: impl FnMut() -> Result<f64>) -> Result<()> {
    let (mut lowest, mut level) = (f64::INFINITY, 0);
    for _ in 0..WARM_WINDOWS_MAX {
        if level == level_windows {
            return Ok(());
        }
        let cost = cost()?;
        level = if cost >= lowest * WARM_SHARE { level + 1 } else { 0 };
        lowest = lowest.min(cost);
    }
    Err(Failure::Other(format!("the cost still falls after {WARM_WINDOWS_MAX} windows")))
}

/// Waits, and returns the cores that the processes have used meanwhile.
fn cores(pids: &[u32], window: Duration) -> Result<f64> {
    let used = || pids.iter().map(|pid| cpu_seconds(*pid)).sum::<Result<f64>>();
    let (began, before) = (Instant::now(), used()?);
    thread::sleep(window);
    Ok((used()? - before) / began.elapsed().as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warm_up_outlasts_a_pause_in_the_fall_of_the_cost() {
        let mut costs = [2.0, 1.5, 1.5, 1.5, 1.0, 1.0, 1.1, 0.99, 7.0].into_iter();
        warm_up(3, || Ok(costs.next().expect("it ends earlier"))).expect("it gets warm");
        assert_eq!(costs.next(), Some(7.0));

        let mut cost = 1.0;
        let falling = || {
            cost *= 0.9;
            Ok(cost)
        };
        assert!(warm_up(3, falling).is_err());
    }
}
