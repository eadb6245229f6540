//! Unmodified serializers of other languages against `klamm registry`.

use std::process::Command;

use klamm_harness::process::Server;

use super::python;
use crate::stage::{Check, Needs, Stage};
use crate::verdict::{Fault, Verdict, wait_until};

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
    "module check\n\ngo 1.27\n\nrequire github.com/twmb/franz-go/pkg/sr v1.9.0\n";

/// Avro, JSON Schema and Protobuf through a topic, both ways between Python and the command line.
fn confluent_kafka(stage: &Stage<'_>) -> Verdict {
    let (_registry, url) = start(stage)?;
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
    stage.file("go.mod", GO_MODULE)?;
    stage.file("main.go", include_str!("main.go"))?;
    let mut fetch = Command::new("go");
    fetch.args(["mod", "tidy"]).current_dir(stage.scratch());
    klamm_peers::fetch_step(&mut fetch, "franz-go could not be fetched with go")
        .map_err(Fault::Skipped)?;

    // With an empty cache, Go compiles its standard library first. On a busy machine that takes longer than the time
    // limit of a check's program, so the build is a step of its own.
    let mut build = Command::new("go");
    build
        .args(["build", "-o", "check", "."])
        .current_dir(stage.scratch());
    klamm_peers::fetch_step(&mut build, "cannot build franz-go").map_err(Fault::Skipped)?;

    let (_registry, url) = start(stage)?;
    let mut check = Command::new(stage.scratch().join("check"));
    stage.run(check.arg(url), "").map(drop)
}

/// Starts a registry with a topic and a group of its own, and returns its URL.
fn start(stage: &Stage<'_>) -> Verdict<(Server, String)> {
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

    let mut registry = Server::launch(command)?;
    let url = wait_until("the registry to start", || {
        registry.check_alive()?;
        let log = registry.log();
        let rest = log.split_once(" serves ").unwrap_or_default().1;
        Ok(rest.split_once('\n').map(|(url, _)| url.to_owned()))
    })?;
    Ok((registry, url))
}
