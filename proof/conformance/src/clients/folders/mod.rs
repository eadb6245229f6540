//! One data folder, two brokers: what one has written the other serves, goes on with, and hands back.

use std::fs;
use std::time::Duration;

use klamm_harness::process::{CLUSTER_ID, Node};
use klamm_harness::waiting::{Wait, containing};
use serde_json::Value;

use super::python;
use crate::nodes::Software;
use crate::stage::{Check, Needs, Stage};
use crate::verdict::{Fault, Verdict, expect};

mod difference;
mod dump_log;

use difference::first_difference;

pub(crate) const CHECKS: &[Check] = &[
    check("kafkas-folder-and-back", |stage| {
        there_and_back(stage, &Software::Kafka, stage.software()?, End::Stop)
    }),
    check("own-folder-and-back", |stage| {
        there_and_back(stage, stage.software()?, &Software::Kafka, End::Stop)
    }),
    check("kafkas-folder-after-sigkill", |stage| {
        there_and_back(stage, &Software::Kafka, stage.software()?, End::Kill)
    }),
    check("own-folder-after-sigkill", |stage| {
        there_and_back(stage, stage.software()?, &Software::Kafka, End::Kill)
    }),
    check("formatted-by-storage-tool", formatted),
    check("many-partitions", many_partitions),
    check("dump-log-segments", dump_log::dump_log_segments),
];

const CHECKPOINT_OFTEN: &[(&str, &str)] = &[
    ("log.initial.task.delay.ms", "100"),
    ("log.flush.offset.checkpoint.interval.ms", "200"),
    ("log.flush.start.offset.checkpoint.interval.ms", "200"),
];
const CHECKPOINT_TIME_MAX: Duration = Duration::from_secs(20);

const fn check(name: &'static str, run: fn(&Stage<'_>) -> Verdict) -> Check {
    Check::new("folders", name, Needs::Program, run)
}

/// How the first broker leaves the folder.
#[derive(Clone, Copy, PartialEq)]
enum End {
    Stop,
    Kill,
}

/// `first` writes, `second` shows the same and adds to it, `first` shows that again.
fn there_and_back(stage: &Stage<'_>, first: &Software, second: &Software, end: End) -> Verdict {
    let mut node = stage.node(first, CHECKPOINT_OFTEN)?;
    let written = serve(stage, first, &mut node, end, |stage, bootstrap| {
        write(stage, bootstrap)?;
        dump(stage, bootstrap)
    })?;
    let (seen, added) = serve(stage, second, &mut node, end, |stage, bootstrap| {
        let seen = dump(stage, bootstrap)?;
        append(stage, bootstrap)?;
        Ok((seen, dump(stage, bootstrap)?))
    })?;
    expect_same(
        &format!("{} to show what {} wrote", second.name(), first.name()),
        &written,
        &seen,
    )?;
    let back = serve(stage, first, &mut node, End::Stop, dump)?;
    expect_same(
        &format!("{} to show what {} added", first.name(), second.name()),
        &added,
        &back,
    )?;
    stage.report(contents(&back))
}

/// How much was compared.
fn contents(dump: &Value) -> String {
    let topics: Vec<_> = dump["topics"]
        .as_object()
        .into_iter()
        .flat_map(|topics| topics.values())
        .collect();
    let lists = |topic: &Value| topic["records"].as_array().cloned().unwrap_or_default();
    let records: usize = topics
        .iter()
        .flat_map(|topic| lists(topic))
        .map(|list| list.as_array().map_or(0, Vec::len))
        .sum();
    let groups = dump["groups"].as_object().map_or(0, serde_json::Map::len);
    format!(
        "{} topics with ids, bounds, settings and offsets by time, {records} records of all codecs, and the offsets of \
         {groups} groups are the same",
        topics.len()
    )
}

/// A folder that Kafka only formatted is the broker's from its first record on, with Kafka's cluster id.
fn formatted(stage: &Stage<'_>) -> Verdict {
    let mut node = stage.node(&Software::Kafka, &[])?;
    node.format(CLUSTER_ID, &[])?;
    let written = serve(
        stage,
        stage.software()?,
        &mut node,
        End::Stop,
        |stage, bootstrap| {
            write(stage, bootstrap)?;
            dump(stage, bootstrap)
        },
    )?;
    expect(written["cluster"] == CLUSTER_ID, CLUSTER_ID, || {
        written["cluster"].to_string()
    })?;
    let again = serve(stage, stage.software()?, &mut node, End::Stop, dump)?;
    expect_same("the same after a restart", &written, &again)
}

/// Klamm starts from its log summaries, Kafka starts beside them, and Klamm then has to ignore them.
fn many_partitions(stage: &Stage<'_>) -> Verdict {
    if !stage.is_full {
        return Err(Fault::Skipped("it runs only with --full".to_owned()));
    }
    let own = stage.software()?;
    let mut node = stage.node(own, &[])?;
    for (round, software) in [own, own, &Software::Kafka, own].into_iter().enumerate() {
        serve(stage, software, &mut node, End::Stop, |stage, bootstrap| {
            python::run(
                stage,
                "many.py",
                include_str!("many.py"),
                &[bootstrap, "1", &round.to_string()],
            )
        })?;
    }
    Ok(())
}

/// Runs a node there for as long as `work` takes.
fn serve<T>(
    stage: &Stage<'_>,
    software: &Software,
    node: &mut Node,
    end: End,
    work: impl FnOnce(&Stage<'_>, &str) -> Verdict<T>,
) -> Verdict<T> {
    stage.note(format!("{} on the folder", software.name()))?;
    node.switch_to(software.commands(stage.peers)?)?;
    node.start()?;
    let result = work(stage, &node.address().to_string());

    match end {
        End::Stop => drop(node.stop()?),
        End::Kill => {
            wait_for_checkpoint(node)?;
            node.kill()?;
        }
    }
    stage.note(format!("its log:\n{}", node.tail()))?;
    result
}

/// Where a log starts after DeleteRecords is written down now and then only; by either broker.
fn wait_for_checkpoint(node: &Node) -> Verdict {
    let file = node.data().join("log-start-offset-checkpoint");
    let wait =
        Wait::new("the new start in log-start-offset-checkpoint").within(CHECKPOINT_TIME_MAX);
    wait.until(|| {
        let text = fs::read_to_string(&file).unwrap_or_else(|error| error.to_string());
        Ok(containing(text, "shortened 0 40").map(drop))
    })
}

fn write(stage: &Stage<'_>, bootstrap: &str) -> Verdict {
    python::run(stage, "write.py", include_str!("write.py"), &[bootstrap]).map(drop)
}

fn append(stage: &Stage<'_>, bootstrap: &str) -> Verdict {
    python::run(stage, "append.py", include_str!("append.py"), &[bootstrap]).map(drop)
}

fn dump(stage: &Stage<'_>, bootstrap: &str) -> Verdict<Value> {
    let printed = python::run(stage, "dump.py", include_str!("dump.py"), &[bootstrap])?;
    serde_json::from_str(printed.trim())
        .map_err(|error| Fault::failed("JSON from dump.py", error.to_string()))
}

fn expect_same(what: &str, expected: &Value, came: &Value) -> Verdict {
    match first_difference(expected, came) {
        None => Ok(()),
        Some(difference) => {
            let expected = format!("{what}: {} = {}", difference.path, difference.expected);
            Err(Fault::failed(expected, difference.came))
        }
    }
}
