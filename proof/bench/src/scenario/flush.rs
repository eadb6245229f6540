//! Every record on the disk before it is acknowledged: how many producers and partitions share one flush.

use std::process::{Child, Command, Stdio};
use std::time::Instant;

use rustix::process::{Pid, Signal, kill_process};

use super::Goal::AtMost;
use super::{Figures, Metric, Scenario, Stage};
use crate::failure::{Failure, Result};
use crate::load::{Latencies, Phase, ProduceLoad};
use crate::target::Cluster;
use crate::wire::{
    Acks, BatchShape, Connection, PreparedBatch, Topic, check_produced, produce_frame,
};

const CONNECTIONS: usize = 100;
const VALUE_BYTES: usize = 1 << 10;
const EVENTS: &str = "syscalls:sys_enter_fsync,syscalls:sys_enter_fdatasync";
/// The partitions that one of three nodes leads.
const LED_PARTITIONS: i32 = 100;

pub(super) fn scenarios() -> [Scenario; 2] {
    [many_producers(), many_partitions()]
}

fn many_producers() -> Scenario {
    Scenario {
        name: "flush".to_owned(),
        about: format!(
            "flush.messages=1, requests of one 1 KiB record to a partition, {CONNECTIONS} connections, acks=1"
        ),
        floor: None,
        is_quick: false,
        metrics: vec![
            Metric::new("requests/s"),
            Metric::new("fsyncs/request").absolute(AtMost(0.05)),
        ],
        rounds_max: u32::MAX,
        run: Box::new(run),
    }
}

fn many_partitions() -> Scenario {
    Scenario {
        name: "flush-wide".to_owned(),
        about: format!(
            "one request at a time with 1 KiB for each of {LED_PARTITIONS} partitions of three replicas, acks=all, \
             without and with flush.messages=1"
        ),
        floor: None,
        is_quick: false,
        metrics: vec![
            Metric::new("unflushed p50 ms"),
            Metric::new("flushed p50 ms"),
            Metric::new("flushed ÷ unflushed").absolute(AtMost(2.0)),
        ],
        rounds_max: u32::MAX,
        run: Box::new(|stage| {
            let cluster = stage.cluster()?;
            let median_ms = |configs: &[(&str, &str)]| {
                stage.with_replicated_topic(
                    &mut cluster.borrow_mut(),
                    3 * LED_PARTITIONS,
                    configs,
                    |cluster, topic| wide_request_ms(stage, cluster, topic),
                )
            };
            let (unflushed, flushed) = (median_ms(&[])?, median_ms(&[("flush.messages", "1")])?);
            Ok(Figures::new([unflushed, flushed, flushed / unflushed]))
        }),
    }
}

/// Returns the median time of a request to all partitions that the first node leads.
fn wide_request_ms(stage: &Stage<'_>, cluster: &Cluster, topic: &Topic) -> Result<f64> {
    let address = cluster.addresses()[0];
    let leaders = topic.leaders(address)?;
    let led = Vec::from_iter((0..topic.partitions).filter(|index| leaders[*index as usize] == 0));
    let frame = produce_frame(
        topic,
        &led,
        &PreparedBatch::new(BatchShape::single(VALUE_BYTES)),
        Acks::All,
    )?;
    let (mut connection, mut latencies) = (Connection::open(address)?, Latencies::new());
    let counted_from = Instant::now() + stage.warm_up().time;
    // A request that is slower than the whole phase still counts.
    let mut is_over = false;
    while !is_over {
        let sent = Instant::now();
        connection.send(&frame)?;
        check_produced(connection.receive()?)?;
        if sent >= counted_from {
            latencies.record(sent.elapsed());
            is_over = counted_from.elapsed() >= stage.scale.counted;
        }
    }
    Ok(latencies.percentile_ms(50.0))
}

fn run(stage: &Stage<'_>) -> Result<Figures> {
    let node = stage.node()?;
    let batch = PreparedBatch::new(BatchShape::single(VALUE_BYTES));
    let load = ProduceLoad {
        depth: 1,
        ..ProduceLoad::new(batch, CONNECTIONS)
    };
    stage.with_topic(&node, 1, &[("flush.messages", "1")], |topic| {
        // Flushes are counted over the whole run, hence no warm-up.
        let nothing = Phase {
            bytes: 0,
            ..stage.counted()
        };
        let counter = FlushCounter::start(node.pid());
        let reading = load.measure(&node, topic, nothing, stage.counted())?;
        let flushes = counter.map(FlushCounter::finish).transpose()?.flatten();
        let per_request = flushes.map(|flushes| flushes / reading.requests);
        let values = vec![Some(reading.requests / reading.seconds), per_request];
        Ok(Figures {
            values,
            is_driver_bound: reading.is_driver_bound,
        })
    })
}

/// `perf stat` on the broker's process.
struct FlushCounter(Child);

impl FlushCounter {
    /// `None` where there is no `perf`.
    fn start(pid: u32) -> Option<Self> {
        let mut perf = Command::new("perf");
        perf.args(["stat", "-x", ";", "-e", EVENTS, "-p", &pid.to_string()]);
        perf.stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .ok()
            .map(Self)
    }

    /// The sum of the counts; `None` where the kernel did not let `perf` count.
    fn finish(self) -> Result<Option<f64>> {
        kill_process(Pid::from_child(&self.0), Signal::INT).map_err(std::io::Error::from)?;
        let output = self.0.wait_with_output().map_err(Failure::doing("perf"))?;
        Ok(sum_of_counts(&String::from_utf8_lossy(&output.stderr)))
    }
}

/// Adds up the first column of `perf stat -x ';'`.
fn sum_of_counts(table: &str) -> Option<f64> {
    let lines = table.lines().filter(|line| line.contains("sys_enter"));
    let counts: Vec<f64> = lines
        .filter_map(|line| line.split(';').next()?.parse().ok())
        .collect();
    (!counts.is_empty()).then(|| counts.iter().sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_read_from_perf() {
        let table = "12;;syscalls:sys_enter_fsync;1;100.00;;\n30;;syscalls:sys_enter_fdatasync;1;100.00;;\n";
        assert_eq!(sum_of_counts(table), Some(42.0));
        assert_eq!(
            sum_of_counts("<not supported>;;syscalls:sys_enter_fsync;0;100.00;;\n"),
            None
        );
    }
}
