//! One round of a load on a running cluster. It makes its topics, and deletes them again.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use klamm_harness::process::Process;
use klamm_peers::everyday::Clients;
use klamm_peers::failover::go_program;

use super::kafka_tools::Tools;
use super::loads::{Driver, Load};
use crate::failure::{Failure, Result};
use crate::load::everyday::{Everyday, PARTITIONS};
use crate::machine::evict;
use crate::page_supply::PageSupply;
use crate::process::{compiler_seconds, cpu_seconds};
use crate::target::Cluster;
use crate::wire::{Topic, now_ms};

/// A warm Kafka carries this many records a second on two cores, with room to spare.
const EVERYDAY_RATE: u32 = 200;
/// A round of the everyday load is this many times as long as the others.
const EVERYDAY_LENGTH: u32 = 5;
const TOOL_PARTITIONS: i32 = 12;
const TOOL_RECORDS: u32 = 300_000;
/// A JVM is warm once its compilers take less than this share of its time.
const COMPILERS_SHARE_MAX: f64 = 0.05;
/// The brokers delete a topic's files a second after the topic.
const DELETION: Duration = Duration::from_secs(2);

/// How long a round runs, and how much it moves.
#[derive(Clone, Copy)]
pub(super) struct Size {
    /// For a step that is repeated.
    pub(super) counted: Duration,
    /// Divides all amounts of records.
    pub(super) divisor: u32,
}

/// The result of a round.
pub(super) struct Round {
    /// In the order of the load's figures.
    pub(super) figures: Vec<f64>,
    pub(super) usage: Usage,
}

/// The time that all nodes have used.
#[derive(Clone, Copy, Default)]
pub(super) struct Usage {
    pub(super) cpu_seconds: f64,
    /// The part of it that the JVMs' compilers took.
    pub(super) compiler_seconds: f64,
}

impl Usage {
    fn of(cluster: &Cluster) -> Result<Self> {
        let mut usage = Self::default();
        for pid in cluster.pids() {
            usage.cpu_seconds += cpu_seconds(pid)?;
            usage.compiler_seconds += compiler_seconds(pid)?;
        }
        Ok(usage)
    }

    fn since(self, earlier: Self) -> Self {
        Self {
            cpu_seconds: self.cpu_seconds - earlier.cpu_seconds,
            compiler_seconds: self.compiler_seconds - earlier.compiler_seconds,
        }
    }

    pub(super) fn is_compiling(self) -> bool {
        self.compiler_seconds > self.cpu_seconds * COMPILERS_SHARE_MAX
    }
}

/// Fetches and builds a load's clients, which needs the network.
pub(super) fn prepare(load: &Load) -> Result<()> {
    match load.driver {
        Driver::FranzGo => franz_go_command().map(drop),
        Driver::ProducerPerformance | Driver::ConsumerPerformance => Tools::fetch().map(drop),
        Driver::Everyday => Ok(Clients::Plain.command().map(drop)?),
    }
}

pub(super) fn run(cluster: &Cluster, load: &Load, size: Size) -> Result<Round> {
    let records = TOOL_RECORDS / size.divisor;
    let round = match load.driver {
        Driver::FranzGo => franz_go(cluster, load, size),
        Driver::ProducerPerformance => with_topic(cluster, TOOL_PARTITIONS, |topic| {
            let tools = Tools::fetch()?;
            let supply = page_supply(load, size)?;
            let round = metered(cluster, || tools.produce(cluster, topic, records))?;
            supply.map(PageSupply::finish).transpose()?;
            Ok(round)
        }),
        Driver::ConsumerPerformance => with_topic(cluster, TOOL_PARTITIONS, |topic| {
            let tools = Tools::fetch()?;
            tools.produce(cluster, topic, records)?;
            metered(cluster, || tools.consume(cluster, topic, records))
        }),
        Driver::Everyday => with_topic(cluster, PARTITIONS, |topic| everyday(cluster, topic, size)),
    }?;

    // The next round must not share the disk with this one's files.
    thread::sleep(DELETION);
    rustix::fs::sync();
    Ok(round)
}

fn page_supply(load: &Load, size: Size) -> Result<Option<PageSupply>> {
    if !load.fills_page_cache {
        return Ok(None);
    }
    Ok(Some(PageSupply::start(size.divisor)?))
}

fn with_topic(
    cluster: &Cluster,
    partitions: i32,
    measure: impl FnOnce(&Topic) -> Result<Round>,
) -> Result<Round> {
    let name = format!("load-{}", now_ms());
    let topic = Topic::create_replicated(&cluster.addresses(), &name, partitions, &[])?;
    let round = measure(&topic)?;
    cluster.delete(&topic)?;
    Ok(round)
}

fn metered(cluster: &Cluster, measure: impl FnOnce() -> Result<f64>) -> Result<Round> {
    let before = Usage::of(cluster)?;
    let figure = measure()?;
    Ok(Round {
        figures: vec![figure],
        usage: Usage::of(cluster)?.since(before),
    })
}

fn everyday(cluster: &Cluster, topic: &Topic, size: Size) -> Result<Round> {
    let mut load = Everyday::start(cluster, topic, Clients::Plain)?;
    // The clients connect in this round.
    load.round(EVERYDAY_RATE, size.counted)?;

    let counted = EVERYDAY_LENGTH * size.counted;
    let round = load.round(EVERYDAY_RATE, counted)?;
    Ok(Round {
        figures: vec![round.cores, round.p50_ms, round.p99_ms, round.mib],
        usage: Usage {
            cpu_seconds: round.cores * counted.as_secs_f64(),
            compiler_seconds: round.compiler_cores * counted.as_secs_f64(),
        },
    })
}

fn franz_go_command() -> Result<Command> {
    go_program(&klamm_peers::folder(), "loads", include_str!("clients.go")).map_err(Failure::Other)
}

/// Runs `clients.go`, whose head describes its lines. It has a time limit of its own.
fn franz_go(cluster: &Cluster, load: &Load, size: Size) -> Result<Round> {
    let mut command = franz_go_command()?;
    command.arg(cluster.servers()).arg(load.name);
    command.args([size.counted.as_secs().to_string(), size.divisor.to_string()]);
    command.args(cluster.authority());
    let mut clients = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
    let mut input = clients.stdin.take().expect("it is piped");
    let output = BufReader::new(clients.stdout.take().expect("it is piped"));

    let mut before = Usage::of(cluster)?;
    let mut supply = None;
    let mut round = None;
    for line in output.lines() {
        let line = line?;
        if let Some(topic) = line.strip_prefix("evict ") {
            evict_topic(cluster, topic)?;
            input.write_all(b"\n")?;
        } else if line == "begin" {
            supply = page_supply(load, size)?;
            before = Usage::of(cluster)?;
            input.write_all(b"\n")?;
        } else {
            let unreadable = |_| Failure::Other(format!("the clients printed {line:?}"));
            round = Some(Round {
                figures: vec![line.parse::<f64>().map_err(unreadable)?],
                usage: Usage::of(cluster)?.since(before),
            });
        }
    }
    supply.map(PageSupply::finish).transpose()?;

    let status = clients.wait()?;
    round
        .filter(|_| status.success())
        .ok_or_else(|| Failure::Other(format!("the clients have ended with {status}")))
}

/// Takes a topic's segments and indexes out of the page cache. Nothing else leaves it.
fn evict_topic(cluster: &Cluster, topic: &str) -> Result<()> {
    let prefix = format!("{topic}-");
    let mut files = 0;
    for node in cluster.nodes() {
        for folder in fs::read_dir(node.data())? {
            let folder = folder?;
            if !folder.file_name().to_string_lossy().starts_with(&prefix) {
                continue;
            }
            for file in fs::read_dir(folder.path())? {
                let path = file?.path();
                evict(&path).map_err(Failure::doing(path.display().to_string()))?;
                files += 1;
            }
        }
    }

    if files == 0 {
        return Err(Failure::Other(format!(
            "no node has files of {topic}, so its read would not be cold"
        )));
    }
    Ok(())
}
