//! The instructions and system calls that three nodes need for each record of the everyday load, against a
//! stored baseline.
//!
//! The counts must not depend on the machine's other work. So the requests go in lock-step, each node has one
//! worker, and the work that the nodes do by the clock is measured apart and taken off.

mod lock_step;
mod valgrind;

use std::collections::BTreeMap;
use std::env::consts::ARCH;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, thread};

use serde_json::{Value, json};

use crate::failure::{Failure, Result};
use crate::load::everyday::PARTITIONS;
use crate::target::{Cluster, Launcher, Target, named_or_built};
use crate::wire::Topic;
use lock_step::{LockStep, RECORDS};
use valgrind::{Counter, Tally, WAITS};

/// A count may grow to this multiple of the baseline.
const GROWTH_MAX: f64 = 1.1;
const IDLE: Duration = Duration::from_secs(4);
/// Valgrind slows a node so much that the usual timeouts could pass. Work that recurs only every few seconds is
/// put off, since the idle time would not show it.
const SETTINGS: [(&str, &str); 9] = [
    ("klamm.worker.threads", "1"),
    ("klamm.disk.timeout.ms", "0"),
    ("klamm.cut.off.detection.enable", "false"),
    ("broker.session.timeout.ms", "60000"),
    ("controller.quorum.fetch.timeout.ms", "20000"),
    ("replica.fetch.wait.max.ms", "10000"),
    ("replica.high.watermark.checkpoint.interval.ms", "3600000"),
    ("log.retention.check.interval.ms", "3600000"),
    ("metadata.max.idle.interval.ms", "0"),
];

/// Instructions and system calls for each record of the everyday load; fails if they have grown by a tenth
#[derive(clap::Args, Debug)]
pub(crate) struct Counts {
    /// The broker's optimised binary; without it the release build is made and taken
    #[arg(long, value_name = "FILE")]
    klamm: Option<PathBuf>,

    /// The counts to compare with
    #[arg(long, value_name = "FILE", default_value = "proof/bench/counts.json")]
    baseline: PathBuf,

    /// Store the counts as the new baseline
    #[arg(long)]
    rewrite: bool,
}

impl Counts {
    pub(crate) fn run(&self) -> Result<()> {
        let baseline = (!self.rewrite)
            .then(|| crate::read_json(&self.baseline))
            .transpose()?;
        let folder = tempfile::tempdir()?;
        let launcher = Launcher {
            klamm: named_or_built(self.klamm.as_deref())?,
            other_build: None,
            folder: folder.path().into(),
        };
        let counts = count(&launcher)?;
        println!("{counts:#}");
        match baseline {
            Some(baseline) => compare(&counts, &baseline),
            None => fs::write(&self.baseline, format!("{counts:#}\n"))
                .map_err(Failure::doing(self.baseline.display().to_string())),
        }
    }
}

fn count(launcher: &Launcher) -> Result<Value> {
    valgrind::check_installed()?;
    let mut commands = launcher.commands(Target::Klamm)?;
    let valgrind = valgrind::command_line(&launcher.folder);
    commands
        .start
        .splice(..0, valgrind.into_iter().map(Into::into));
    let mut cluster = Cluster::create_with(launcher, &commands, &SETTINGS)?;
    cluster.start()?;
    let topic = Topic::create_replicated(&cluster.addresses(), "counted", PARTITIONS, &[])?;
    let mut load = LockStep::start(&cluster, &topic)?;
    // The first pass opens files and makes the producers known, which a long run would not notice.
    load.pass()?;
    let mut counter = Counter::begin(&launcher.folder, cluster.pids())?;
    thread::sleep(IDLE);
    let idle = counter.take()?;
    load.pass()?;
    let busy = counter.take()?;
    topic.check_in_sync(cluster.nodes()[0].address(), cluster.nodes().len())?;
    eprintln!("{RECORDS} records took {:.1} s", busy.seconds);
    Ok(per_record(&busy, &idle))
}

fn per_record(busy: &Tally, idle: &Tally) -> Value {
    let net = |counted: u64, when_idle: u64| {
        (counted as f64 - when_idle as f64 * busy.seconds / idle.seconds) / RECORDS as f64
    };
    let calls = |tally: &Tally| {
        tally
            .calls
            .iter()
            .filter(|(name, _)| !WAITS.contains(&name.as_str()))
            .map(|(_, count)| count)
            .sum()
    };
    let rounded = |value: f64| (value * 100.0).round() / 100.0;
    let named = busy.calls.iter().map(|(name, count)| {
        (
            name,
            rounded(net(*count, idle.calls.get(name).copied().unwrap_or(0))),
        )
    });
    json!({
        "architecture": ARCH,
        "instructions": net(busy.instructions, idle.instructions).round() as i64,
        "system calls": rounded(net(calls(busy), calls(idle))),
        "frequent calls": named.filter(|(_, count)| *count >= 0.1).collect::<BTreeMap<_, _>>(),
    })
}

fn compare(counts: &Value, baseline: &Value) -> Result<()> {
    if counts["architecture"] != baseline["architecture"] {
        let other = &baseline["architecture"];
        return Err(Failure::Other(format!(
            "the baseline is for {other}; make one for {ARCH} with --rewrite"
        )));
    }
    let mut grown = Vec::new();
    for name in ["instructions", "system calls"] {
        let of = |json: &Value| json[name].as_f64().filter(|count| *count > 0.0);
        let lacks = || Failure::Other(format!("the run or the baseline has counted no {name}"));
        let ratio = of(counts).ok_or_else(lacks)? / of(baseline).ok_or_else(lacks)?;
        println!("{name}: {ratio:.3} of the baseline's {}", baseline[name]);
        if ratio >= GROWTH_MAX {
            grown.push(name);
        } else if ratio * GROWTH_MAX < 1.0 {
            println!("store this gain with --rewrite, so that it cannot be lost unnoticed");
        }
    }
    match grown.is_empty() {
        true => Ok(()),
        false => Err(Failure::Other(format!(
            "the {} for each record have grown by a tenth or more; if that is meant, run again with --rewrite",
            grown.join(" and ")
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_by_a_tenth_fails_and_so_does_a_count_of_nothing() {
        let counts = |instructions: u64, calls: f64| json!({ "architecture": ARCH, "instructions": instructions, "system calls": calls });
        let passes = |instructions, calls| {
            compare(&counts(instructions, calls), &counts(1000, 20.0)).is_ok()
        };
        assert!(passes(1090, 21.9) && passes(500, 10.0));
        assert!(!passes(1101, 20.0) && !passes(1000, 22.1) && !passes(1000, 0.0));
    }

    #[test]
    fn the_work_of_idle_nodes_is_taken_off() {
        let tally = |instructions, calls, seconds| Tally {
            instructions,
            calls: [("read".to_owned(), calls)].into(),
            seconds,
        };
        let counts = per_record(
            &tally(7 * RECORDS as u64 + 300, 2 * RECORDS as u64 + 90, 3.0),
            &tally(100, 30, 1.0),
        );
        assert_eq!(
            (&counts["instructions"], &counts["system calls"]),
            (&json!(7), &json!(2.0))
        );
    }
}
