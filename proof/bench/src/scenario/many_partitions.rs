//! Very many partitions, on one node and replicated on three.
//!
//! Kafka keeps a file open and two files mapped for each partition. It gets as many partitions as fit the
//! usual limits of both and a run of minutes, so compare its figures per partition.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use super::Goal::AtMost;
use super::{Figures, Metric, Scenario, Stage, partitions};
use crate::failure::Result;
use crate::process::{cpu_seconds, resident_mib};
use crate::target::{Cluster, Target};
use crate::wire::{
    Acks, BatchShape, Connection, PreparedBatch, Topic, active_controller, check_produced,
    produce_frame,
};

const TOPIC_PARTITIONS: i32 = 1000;
/// Two periods of the high watermark checkpoint.
const IDLE_TIME: Duration = Duration::from_secs(10);
const REPEATS: usize = 21;

pub(super) fn scenarios() -> [Scenario; 2] {
    let single = [
        Metric::new("KiB/partition").absolute(AtMost(10.0)),
        Metric::new("stop s"),
        Metric::new("start s").absolute(AtMost(5.0)),
        Metric::new("start after SIGKILL s"),
    ];
    let replicated = [
        Metric::new("KiB/replica"),
        Metric::new("failover s").absolute(AtMost(1.0)),
        Metric::new("rejoin s"),
        Metric::new("controller failover s").absolute(AtMost(1.0)),
    ];
    [
        scenario(
            "many-partitions",
            "200,000 partitions (Kafka: 15,000; quick: a tenth) in topics of 1,000 get a record each; then the \
             medians of one more record and one more topic, a clean stop, and starts until all partitions answer",
            &single,
            run_single,
        ),
        scenario(
            "many-replicas",
            "the same with 60,000 partitions (Kafka: 6,000) of three replicas on three nodes; SIGKILL of a node \
             until all its partitions have a leader that answers, its start until all replicas are in sync, and \
             SIGKILL of the active controller's node",
            &replicated,
            run_replicated,
        ),
    ]
}

fn scenario(
    name: &str,
    about: &str,
    more: &[Metric],
    run: fn(&Stage<'_>) -> Result<Figures>,
) -> Scenario {
    let first = [
        "partitions",
        "create s",
        "write s",
        "idle % of a core",
        "one record ms",
        "one topic ms",
    ];
    Scenario {
        name: name.to_owned(),
        about: about.to_owned(),
        floor: None,
        is_quick: false,
        metrics: [&first.map(Metric::new), more].concat(),
        rounds_max: 1,
        run: Box::new(run),
    }
}

fn run_single(stage: &Stage<'_>) -> Result<Figures> {
    stage.shared.drop_all();
    let mut node = stage.fresh(&usual_retention_check())?;
    let count = if stage.target == Target::Kafka {
        15
    } else {
        200
    };
    let (topics, mut figures) = fill(stage, &[node.address()], &[node.pid()], count)?;
    figures.push(seconds(|| node.stop())?);
    figures.push(partitions::start(&mut node, &topics)?);
    node.kill()?;
    figures.push(partitions::start(&mut node, &topics)?);
    stage.shared.delete_at_the_end([node.into_folder()]);
    Ok(Figures::new(figures))
}

fn run_replicated(stage: &Stage<'_>) -> Result<Figures> {
    stage.shared.drop_all();
    let mut cluster = Cluster::create(stage.launcher, stage.target, &usual_retention_check())?;
    cluster.start()?;
    let nodes = cluster.addresses();
    let count = if stage.target == Target::Kafka { 6 } else { 60 };
    let (topics, mut figures) = fill(stage, &nodes, &cluster.pids(), count)?;
    let active = || -> Result<usize> {
        Ok(active_controller(&mut Connection::open(nodes[0])?)?.unwrap_or(0))
    };
    let victim = (active()? + 1) % nodes.len();
    figures.push(fail_over(&mut cluster, victim, &topics)?);
    figures.push(seconds(|| {
        cluster.nodes_mut()[victim].start()?;
        topics
            .iter()
            .try_for_each(|topic| topic.wait_until_replicated(&nodes))
    })?);
    thread::sleep(IDLE_TIME);
    figures.push(fail_over(&mut cluster, active()?, &topics)?);
    stage.shared.delete_at_the_end([cluster.into_folder()]);
    Ok(Figures::new(figures))
}

/// Kafka's default: other scenarios look at every partition once a second.
fn usual_retention_check() -> [(&'static str, &'static str); 1] {
    [("log.retention.check.interval.ms", "300000")]
}

/// Creates and writes `count` topics, or fewer in a quick run. Returns the figures that both scenarios have;
/// CPU and memory are the means of the nodes.
fn fill(
    stage: &Stage<'_>,
    nodes: &[SocketAddr],
    pids: &[u32],
    count: usize,
) -> Result<(Vec<Topic>, Vec<f64>)> {
    let count = count.div_ceil(stage.scale.many_partitions_divisor);
    let partitions = count as f64 * f64::from(TOPIC_PARTITIONS);
    let mean = |of: fn(u32) -> Result<f64>| {
        pids.iter()
            .map(|pid| Ok(of(*pid)? / pids.len() as f64))
            .sum::<Result<f64>>()
    };
    let begin = Instant::now();
    let create = |n| Topic::create_replicated(nodes, &format!("bench-{n}"), TOPIC_PARTITIONS, &[]);
    let topics = (0..count).map(create).collect::<Result<Vec<_>>>()?;
    let created = begin.elapsed().as_secs_f64();
    let written = seconds(|| topics.iter().try_for_each(|topic| write_all(nodes, topic)))?;
    rustix::fs::sync();
    thread::sleep(IDLE_TIME);
    let before = mean(cpu_seconds)?;
    thread::sleep(IDLE_TIME);
    let idle = (mean(cpu_seconds)? - before) / IDLE_TIME.as_secs_f64() * 100.0;
    let (mut connection, led) = (Connection::open(nodes[0])?, led_by(nodes, 0, &topics[0])?);
    let record = median_ms(|n| write(&mut connection, &topics[0], &led[n..=n]))?;
    let topic = median_ms(|n| {
        write_all(
            nodes,
            &Topic::create_replicated(nodes, &format!("small-{n}"), 1, &[])?,
        )
    })?;
    let memory = mean(resident_mib)? * 1024.0 / partitions;
    Ok((
        topics,
        vec![partitions, created, written, idle, record, topic, memory],
    ))
}

fn fail_over(cluster: &mut Cluster, victim: usize, topics: &[Topic]) -> Result<f64> {
    let mut nodes = cluster.addresses();
    let lost = topics
        .iter()
        .map(|topic| led_by(&nodes, victim, topic))
        .collect::<Result<Vec<_>>>()?;
    nodes.remove(victim);
    let mut others = nodes
        .into_iter()
        .map(Connection::open)
        .collect::<Result<Vec<_>>>()?;
    seconds(|| {
        cluster.nodes_mut()[victim].kill()?;
        topics
            .iter()
            .zip(lost)
            .try_for_each(|(topic, lost)| topic.wait_until_these_are_led(&mut others, lost))
    })
}

fn led_by(nodes: &[SocketAddr], node: usize, topic: &Topic) -> Result<Vec<i32>> {
    let leaders = (0..).zip(topic.leaders(nodes[node])?);
    Ok(leaders
        .filter(|(_, leader)| *leader == node)
        .map(|(index, _)| index)
        .collect())
}

fn write_all(nodes: &[SocketAddr], topic: &Topic) -> Result<()> {
    for (node, address) in nodes.iter().enumerate() {
        let led = led_by(nodes, node, topic)?;
        if !led.is_empty() {
            write(&mut Connection::open(*address)?, topic, &led)?;
        }
    }
    Ok(())
}

fn write(connection: &mut Connection, topic: &Topic, partitions: &[i32]) -> Result<()> {
    let batch = PreparedBatch::new(BatchShape::single(100));
    connection.send(&produce_frame(topic, partitions, &batch, Acks::All)?)?;
    check_produced(connection.receive()?)
}

fn seconds(act: impl FnOnce() -> Result<()>) -> Result<f64> {
    let begin = Instant::now();
    act().map(|()| begin.elapsed().as_secs_f64())
}

fn median_ms(mut act: impl FnMut(usize) -> Result<()>) -> Result<f64> {
    let mut times = (0..REPEATS)
        .map(|n| seconds(|| act(n)))
        .collect::<Result<Vec<_>>>()?;
    times.sort_by(f64::total_cmp);
    Ok(times[REPEATS / 2] * 1000.0)
}
