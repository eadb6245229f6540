//! `klamm-client` beside the Java client and librdkafka. The target is the library here: each runs the program
//! that [`klamm_peers::client_load`] describes against a Klamm broker, with the same settings.

mod load;

use std::process::Command;

use klamm_peers::client_load;

pub(crate) use self::load::ClientLoad;
use super::Goal::AtMost;
use super::{Figures, Metric, Run, Scenario, Stage};
use crate::failure::{Failure, Result};
use crate::target::Target;
use crate::wire::Topic;

const PRODUCER: &str =
    "acks=all,enable.idempotence=true,max.in.flight.requests.per.connection=5,batch.size=131072";
const CONSUMER: &str =
    "group.id=bench,enable.auto.commit=false,check.crcs=true,isolation.level=read_uncommitted";
/// The defaults of the other two, under librdkafka's names.
const LIBRDKAFKA_PRODUCER: &str =
    ",socket.nagle.disable=true,partitioner=murmur2_random,queue.buffering.max.kbytes=32768";
const LIBRDKAFKA_CONSUMER: &str = ",socket.nagle.disable=true";
const PARTITIONS: i32 = 4;
const RECORDS_MAX: u64 = 2_000_000;
const ROUND_TRIPS: u64 = 10_000;

pub(super) fn scenarios() -> Vec<Scenario> {
    let scenario = |name: &str, about: &str, metrics: [&'static str; 2], run: Run| Scenario {
        name: format!("client-{name}"),
        about: format!(
            "klamm-client beside the Java client, with librdkafka as the floor: {about}"
        ),
        floor: Some(Target::Librdkafka),
        is_quick: false,
        metrics: metrics
            .map(|name| Metric::new(name).against_floor(AtMost(1.0)))
            .into(),
        rounds_max: 3,
        run,
    };
    let throughput = [("100b", 100), ("1k", 1_000), ("100k", 100_000)].map(|(name, size)| {
        let about = format!("keyed records of {size} bytes are produced, then consumed one by one");
        let metrics = ["producer CPU s/GB", "consumer CPU s/GB"];
        scenario(
            name,
            &about,
            metrics,
            Box::new(move |stage| throughput(stage, size)),
        )
    });
    let about =
        "from producer to consumer with linger.ms=0, each record sent when the last has arrived";
    throughput
        .into_iter()
        .chain([scenario(
            "latency",
            about,
            ["p50 ms", "p99 ms"],
            Box::new(latency),
        )])
        .collect()
}

fn throughput(stage: &Stage<'_>, size: u64) -> Result<Figures> {
    let count = (stage.scale.fetched_topic_bytes / size).min(RECORDS_MAX);
    let cpu_seconds = run(stage, "throughput", count, size, 2)?;
    Ok(Figures::new(
        cpu_seconds
            .iter()
            .map(|seconds| seconds * 1e9 / (count * size) as f64),
    ))
}

fn latency(stage: &Stage<'_>) -> Result<Figures> {
    let mut seconds = run(stage, "latency", ROUND_TRIPS, 1_000, ROUND_TRIPS as usize)?;
    seconds.sort_by(f64::total_cmp);
    Ok(Figures::new([50, 99].map(|percent| {
        seconds[seconds.len() * percent / 100] * 1e3
    })))
}

/// Runs the target's program on two topics, and returns the `expected` numbers of the second. The first lets
/// the JVM compile its code.
fn run(stage: &Stage<'_>, mode: &str, count: u64, size: u64, expected: usize) -> Result<Vec<f64>> {
    let node = stage
        .launcher
        .launch(Target::Klamm, &[("offsets.topic.num.partitions", "1")])?;
    let servers = format!("bootstrap.servers={}", node.address());
    let linger_ms = if mode == "latency" { 0 } else { 5 };
    let (producer, consumer) = if stage.target == Target::Librdkafka {
        (LIBRDKAFKA_PRODUCER, LIBRDKAFKA_CONSUMER)
    } else {
        ("", "")
    };
    let mut command = program(stage.target)?;
    command
        .arg(mode)
        .args([count.to_string(), size.to_string(), PARTITIONS.to_string()]);
    command.arg(format!(
        "{servers},linger.ms={linger_ms},{PRODUCER}{producer}"
    ));
    command.arg(format!("{servers},{CONSUMER}{consumer}"));
    for topic in ["warm-up", "counted"] {
        Topic::create(node.address(), topic, PARTITIONS, &[])?;
        command.arg(topic);
    }
    let output = command
        .output()
        .map_err(Failure::doing("running the client"))?;
    let mut numbers: Vec<f64> = String::from_utf8_lossy(&output.stdout)
        .lines()
        .flat_map(str::parse)
        .collect();
    if !output.status.success() || numbers.len() != 2 * expected {
        return Err(Failure::Other(format!(
            "the client failed: {}",
            String::from_utf8_lossy(&output.stderr)
        )));
    }
    Ok(numbers.split_off(expected))
}

fn program(target: Target) -> Result<Command> {
    match target {
        Target::Kafka => client_load::java().map_err(Failure::Other),
        Target::Librdkafka => client_load::librdkafka().map_err(Failure::Other),
        _ => {
            let mut own = Command::new(std::env::current_exe()?);
            own.arg("client-load");
            Ok(own)
        }
    }
}
