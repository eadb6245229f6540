//! Unmodified serializers of other languages against `klamm registry`.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use klamm_harness::process::Process;

use super::python;
use crate::stage::{Check, Needs, Stage};
use crate::verdict::{Fault, Verdict};

pub(crate) const CHECKS: &[Check] = &[
    Check::new(
        "schema-registry",
        "confluent-kafka-serializers",
        Needs::Broker,
        confluent_kafka,
    ),
    Check::new("schema-registry", "franz-go-sr", Needs::Broker, franz_go),
];

const GO_MODULE: &str =
    "module check\n\ngo 1.25\n\nrequire github.com/twmb/franz-go/pkg/sr v1.9.0\n";

/// Avro, JSON Schema and Protobuf through a topic, both ways between Python and the command line.
fn confluent_kafka(stage: &Stage<'_>) -> Verdict {
    let (_registry, url) = start(stage)?;
    stage
        .peers
        .add_to_python(klamm_peers::python::add_serializers)?;
    let args = [stage.bootstrap, &url, &stage.own("topic"), &stage.klamm()?];
    python::run(
        stage,
        "serializers.py",
        include_str!("serializers.py"),
        &args,
    )
    .map(drop)
}

fn franz_go(stage: &Stage<'_>) -> Verdict {
    let (_registry, url) = start(stage)?;
    stage.file("go.mod", GO_MODULE)?;
    stage.file("main.go", include_str!("main.go"))?;
    let mut fetch = Command::new("go");
    fetch.args(["mod", "tidy"]).current_dir(stage.scratch());
    klamm_peers::fetch_step(&mut fetch, "franz-go could not be fetched with go")
        .map_err(Fault::Skipped)?;
    stage
        .run(
            Command::new("go")
                .args(["run", ".", &url])
                .current_dir(stage.scratch()),
            "",
        )
        .map(drop)
}

/// Starts a registry with a topic and a group of its own, and returns its URL.
fn start(stage: &Stage<'_>) -> Verdict<(Process, String)> {
    let mut command = Command::new(stage.klamm()?);
    command.args([
        "registry",
        "--listen",
        "127.0.0.1:0",
        "--bootstrap-server",
        stage.bootstrap,
    ]);
    for setting in ["kafkastore.topic", "schema.registry.group.id"] {
        command
            .arg("--set")
            .arg(format!("{setting}={}", stage.own("schemas")));
    }
    let mut registry = Process::spawn(command.stderr(Stdio::piped()))?;
    let lines = registry
        .stderr
        .iter_mut()
        .flat_map(|log| BufReader::new(log).lines().map_while(Result::ok));
    let mut said = String::new();
    let url = lines
        .inspect(|line| said += line)
        .find_map(|line| Some(line.split_once(" serves ")?.1.to_owned()));
    Ok((
        registry,
        url.ok_or_else(|| Fault::failed("the registry to start", said))?,
    ))
}
