//! franz-go: the integration tests that its authors wrote for Kafka.

use std::process::Command;
use std::time::{Duration, Instant};

use klamm_harness::process::{Cluster, Roles, Voters};

use super::franz_go_limits::interrupted_tests;
use crate::nodes::Software;
use crate::program::Output;
use crate::stage::{Check, Needs, Stage};
use crate::verdict::{Fault, Verdict, expect};

pub(crate) const CHECKS: &[Check] = &[
    Check::new("franz-go", "kgo-tests", Needs::Broker, kgo_tests),
    Check::new(
        "franz-go",
        "kgo-tests-on-three",
        Needs::Machine,
        kgo_tests_on_three,
    ),
    Check::new(
        "franz-go",
        "kgo-tests-through-kills",
        Needs::Machine,
        kgo_tests_through_kills,
    ),
];

/// All but two of SCRAM and one for brokers that do not advertise Produce v2. Others would skip
/// themselves where a feature is missing.
const PASSED_MIN: usize = 149;

const NODES: usize = 3;
/// Between one SIGKILL and the next, and how long a node is down.
const KILL_INTERVAL: Duration = Duration::from_secs(20);
const DOWN_TIME: Duration = Duration::from_secs(2);
/// How often interrupted tests run again.
const REPEATS_MAX: usize = 2;
/// A new coordinator restarts every session, as in Kafka, and the kills move it at least every 40 s. With the default
/// of 45 s, a member whose last request was lost would keep its partitions forever.
const SHORT_SESSIONS: [(&str, &str); 2] = [
    ("group.consumer.session.timeout.ms", "30000"),
    ("group.consumer.min.session.timeout.ms", "30000"),
];

fn kgo_tests(stage: &Stage<'_>) -> Verdict {
    let mut command = tests(stage, stage.bootstrap, 1)?;
    let output = stage.run_to_any_end(&mut command, "")?;
    judge(stage, &[], &output)
}

/// franz-go 1.22 does not repeat an AlterShareGroupOffsets that gets `COORDINATOR_LOAD_IN_PROGRESS`. A test therefore
/// fails if that request comes while the new cluster's coordinators load.
fn kgo_tests_on_three(stage: &Stage<'_>) -> Verdict {
    let (mut cluster, mut command) = three(stage, &[])?;
    let output = stage.run_to_any_end(&mut command, "")?;
    judge(stage, &[], &output)?;
    Ok(cluster.stop_all()?)
}

/// One node after the other is killed and started again while the tests run.
///
/// Every test must pass. One that a [limit of the client](super::franz_go_limits) has interrupted runs again, while the
/// kills go on.
fn kgo_tests_through_kills(stage: &Stage<'_>) -> Verdict {
    if stage.software == Some(&Software::Kafka) {
        let reason = "a JVM that starts every 20 s leaves two cores no time for the tests";
        return Err(Fault::Skipped(reason.to_owned()));
    }
    let (mut cluster, mut command) = three(stage, &SHORT_SESSIONS)?;
    let bootstrap = cluster.bootstrap();
    let (mut kills, mut last, mut down) = (0, Instant::now(), None);
    let mut kill_in_turn = || -> Verdict {
        if let Some(node) = down.take_if(|_| last.elapsed() >= DOWN_TIME) {
            return Ok(cluster.node_mut(node).start()?);
        }
        if last.elapsed() < KILL_INTERVAL {
            return Ok(());
        }
        let node = kills % NODES + 1;
        (kills, last, down) = (kills + 1, Instant::now(), Some(node));
        Ok(cluster.node_mut(node).kill()?)
    };

    let mut earlier = Vec::new();
    let mut output = stage.run_beside(&mut command, &mut kill_in_turn)?;
    while earlier.len() < REPEATS_MAX {
        let interrupted = interrupted_tests(&output.stdout, &output.stderr);
        if interrupted.is_empty() {
            break;
        }
        let names = Vec::from_iter(interrupted).join("|");
        stage.report(format!("a limit of the client interrupted {names}"))?;

        let mut command = tests(stage, &bootstrap, NODES)?;
        command.arg(format!("-test.run=^({names})$"));
        let repeated = stage.run_beside(&mut command, &mut kill_in_turn)?;
        earlier.push(std::mem::replace(&mut output, repeated));
    }

    judge(stage, &earlier, &output)?;
    stage.report(format!(
        "{kills} times a node was killed meanwhile, each down for {} s",
        DOWN_TIME.as_secs()
    ))
}

/// Three nodes that are broker and controller each, and the tests for them.
fn three(stage: &Stage<'_>, extra_settings: &[(&str, &str)]) -> Verdict<(Cluster, Command)> {
    let software = stage.software()?;
    only_in_full(stage)?;
    let members = [(software, Roles::Combined); NODES];
    let replication = [
        ("default.replication.factor", "3"),
        ("min.insync.replicas", "2"),
    ];
    let settings = [&replication, extra_settings].concat();
    let mut cluster = stage.cluster(&members, Voters::Static, &settings)?;
    cluster.start_all()?;
    let command = tests(stage, &cluster.bootstrap(), NODES)?;
    Ok((cluster, command))
}

fn only_in_full(stage: &Stage<'_>) -> Verdict {
    if stage.is_full {
        Ok(())
    } else {
        Err(Fault::Skipped(
            "it takes minutes; --full runs it".to_owned(),
        ))
    }
}

fn tests(stage: &Stage<'_>, bootstrap: &str, replicas: usize) -> Verdict<Command> {
    only_in_full(stage)?;
    let package = stage.peers.franz_go()?;
    let mut command = Command::new(package.join("kgo.test"));
    command
        .args(["-test.v", "-test.timeout=14m"])
        .current_dir(package);
    command
        .env("KGO_SEEDS", bootstrap)
        .env("KGO_TEST_RF", replicas.to_string());
    command.env("KGO_TEST_RECORDS", "50000");
    Ok(command)
}

/// `output` is from the last run, which has repeated the tests that failed in the `earlier` ones.
fn judge(stage: &Stage<'_>, earlier: &[Output], output: &Output) -> Verdict {
    let in_all_runs = |prefix| -> Vec<&str> {
        let runs = earlier.iter().chain([output]);
        runs.flat_map(|run| test_names(run, prefix)).collect()
    };
    let [passed, skipped] = ["--- PASS: ", "--- SKIP: "].map(in_all_runs);
    let failed = test_names(output, "--- FAIL: ");
    stage.note(format!("skipped: {skipped:?}"))?;
    expect(failed.is_empty(), "no test to fail", || {
        format!("{} fail: {}", failed.len(), failed.join(" "))
    })?;
    expect(
        passed.len() >= PASSED_MIN,
        &format!("at least {PASSED_MIN} tests to pass"),
        || format!("{} pass; {:?}: {}", passed.len(), output.end, output.stderr),
    )?;
    stage.report(format!(
        "{} tests pass, {} skip themselves",
        passed.len(),
        skipped.len()
    ))
}

/// The top-level tests whose result begins with this prefix.
fn test_names<'a>(output: &'a Output, prefix: &str) -> Vec<&'a str> {
    let lines = output.stdout.lines();
    lines
        .filter_map(|line| line.strip_prefix(prefix)?.split_whitespace().next())
        .collect()
}
