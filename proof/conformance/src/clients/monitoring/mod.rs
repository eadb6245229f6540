//! Prometheus with the dashboard and the alert rules, metrics that clients push, and OpenTelemetry.

use std::process::Command;

use klamm_harness::process::{Roles, Voters, free_port};

use super::python;
use crate::nodes::Software;
use crate::stage::{Check, Needs, Stage};
use crate::verdict::{Fault, Verdict};

pub(crate) const CHECKS: &[Check] = &[
    Check::new("monitoring", "prometheus", Needs::Program, prometheus),
    Check::new("monitoring", "opentelemetry", Needs::Program, opentelemetry),
];

fn prometheus(stage: &Stage<'_>) -> Verdict {
    let missing = |_| Fault::Skipped("prometheus and promtool are not installed".to_owned());
    Command::new("promtool")
        .arg("--version")
        .output()
        .map_err(missing)?;
    stage.file(
        "dashboard.json",
        include_str!("../../../../../monitoring/dashboard.json"),
    )?;
    stage.file(
        "alerts.yml",
        include_str!("../../../../../monitoring/alerts.yml"),
    )?;
    let tests = stage.file(
        "alerts.test.yml",
        include_str!("../../../../../monitoring/alerts.test.yml"),
    )?;
    stage.run(
        Command::new("promtool").args(["test", "rules"]).arg(tests),
        "",
    )?;
    let java = stage
        .peers
        .tool_in_own_jvm("org.apache.kafka.tools.VerifiableProducer")?;
    let words = [java.get_program()]
        .into_iter()
        .chain(java.get_args())
        .map(|it| it.to_string_lossy());
    stage.file("java.txt", &words.collect::<Vec<_>>().join("\n"))?;
    with_nodes(stage, 3, include_str!("scraped.py")).map(drop)
}

fn opentelemetry(stage: &Stage<'_>) -> Verdict {
    with_nodes(stage, 1, include_str!("collected.py")).map(drop)
}

/// Runs a script with the binary, the bootstrap servers, four free ports and the files of formatted nodes.
fn with_nodes(stage: &Stage<'_>, count: usize, script: &str) -> Verdict<String> {
    let software = Software::Klamm(stage.klamm()?.into());
    let members = vec![(&software, Roles::Combined); count];
    let cluster = stage.cluster(&members, Voters::Static, &[])?;
    let mut args = vec![stage.klamm()?, cluster.bootstrap()];
    for _ in 0..4 {
        args.push(free_port()?.to_string());
    }
    args.extend((1..=count).map(|id| cluster.node(id).settings().display().to_string()));
    python::run(
        stage,
        "check.py",
        script,
        &args.iter().map(String::as_str).collect::<Vec<_>>(),
    )
}
