//! Transactions and the groups of Kafka 4, as foreign clients use them while processes are killed.

use klamm_harness::process::{Cluster, Roles, Voters};

use super::mixed::look;
use super::python;
use crate::stage::{Check, Needs, Stage};
use crate::verdict::{Fault, Verdict, wait_until};

mod application;
mod connect;
mod copiers;
mod handover;
mod numbers;
mod share;
mod word_count;

pub(crate) const CHECKS: &[Check] = &[
    Check::new(
        "transactions",
        "librdkafka",
        Needs::Program,
        librdkafka_transactions,
    ),
    Check::new(
        "transactions",
        "copiers-under-fire",
        Needs::Program,
        copiers::under_fire,
    ),
    Check::new(
        "transactions",
        "word-count-classic",
        Needs::Program,
        |stage| word_count::run(stage, "classic"),
    ),
    Check::new(
        "transactions",
        "word-count-streams",
        Needs::Program,
        |stage| word_count::run(stage, "streams"),
    ),
    Check::new(
        "transactions",
        "connect-source",
        Needs::Program,
        connect::source,
    ),
    Check::new(
        "transactions",
        "open-in-kafkas-folder",
        Needs::Program,
        handover::of_folder,
    ),
    Check::new(
        "transactions",
        "coordinators-among-kafkas",
        Needs::Program,
        handover::in_cluster,
    ),
    Check::new(
        "groups",
        "librdkafka-consumer-protocol",
        Needs::Program,
        librdkafka_groups,
    ),
    Check::new(
        "groups",
        "console-share-consumer",
        Needs::Program,
        share::console,
    ),
    Check::new(
        "groups",
        "share-consumers-under-fire",
        Needs::Program,
        share::under_fire,
    ),
];

/// Small internal topics and short intervals, so that the checks wait little.
const QUICK: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "3"),
    ("transaction.state.log.num.partitions", "3"),
    ("share.coordinator.state.topic.num.partitions", "3"),
    (
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        "500",
    ),
    ("group.consumer.min.heartbeat.interval.ms", "200"),
    ("group.consumer.heartbeat.interval.ms", "200"),
    ("group.share.min.heartbeat.interval.ms", "500"),
    ("group.share.heartbeat.interval.ms", "500"),
    ("group.streams.min.heartbeat.interval.ms", "500"),
    ("group.streams.heartbeat.interval.ms", "500"),
    ("group.streams.min.session.timeout.ms", "10000"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
];

/// Runs at each level of `transaction.version`, which decides how producers are fenced and stored.
fn librdkafka_transactions(stage: &Stage<'_>) -> Verdict {
    let cluster = start(stage, 1)?;
    let bootstrap = cluster.bootstrap();
    for level in (stage.records(2, 0)..=2).rev() {
        if level < 2 {
            stage.tool(
                "FeatureCommand",
                &format!(
                    "--bootstrap-server {bootstrap} downgrade --feature transaction.version={level}"
                ),
            )?;
        }
        python::run(
            stage,
            "transactions.py",
            include_str!("transactions.py"),
            &[&bootstrap, &format!("level-{level}")],
        )?;
    }
    Ok(())
}

fn librdkafka_groups(stage: &Stage<'_>) -> Verdict {
    let cluster = start(stage, 1)?;
    python::run(
        stage,
        "consumer_protocol.py",
        include_str!("consumer_protocol.py"),
        &[&cluster.bootstrap()],
    )
    .map(drop)
}

fn only_in_full(stage: &Stage<'_>) -> Verdict {
    match stage.is_full {
        true => Ok(()),
        false => Err(Fault::Skipped(
            "it starts and kills JVMs; --full runs it".to_owned(),
        )),
    }
}

/// Starts nodes that are broker and controller. Every topic has a replica on each.
fn start(stage: &Stage<'_>, nodes: usize) -> Verdict<Cluster> {
    let (replicas, majority) = (nodes.to_string(), (nodes / 2 + 1).to_string());
    let replication = [
        ("default.replication.factor", &*replicas),
        ("min.insync.replicas", &majority),
        ("transaction.state.log.min.isr", &majority),
        ("share.coordinator.state.topic.min.isr", &majority),
    ];
    let members = vec![(stage.software()?, Roles::Combined); nodes];
    let settings = [QUICK, &replication].concat();
    let mut cluster = stage.cluster(&members, Voters::Static, &settings)?;
    cluster.start_all()?;
    Ok(cluster)
}

/// Repeats one of Kafka's tools until its output is the expected one.
fn wait_for_tool(
    stage: &Stage<'_>,
    bootstrap: &str,
    (class, args): (&str, &str),
    is_expected: impl Fn(&str) -> bool,
) -> Verdict {
    wait_until(&format!("another output of {class} {args}"), || {
        let said = look(
            stage,
            class,
            &format!("--bootstrap-server {bootstrap} {args}"),
        )?;
        Ok(if is_expected(&said) {
            Ok(())
        } else {
            Err(said)
        })
    })
}

/// Creates a topic, given as its name and options, as soon as the brokers are registered.
fn create(stage: &Stage<'_>, bootstrap: &str, topic: &str) -> Verdict {
    let args = format!("--create --topic {topic}");
    wait_for_tool(stage, bootstrap, ("TopicCommand", &args), |said| {
        said.contains("Created topic")
    })
}

fn wait_until_in_sync(stage: &Stage<'_>, bootstrap: &str) -> Verdict {
    wait_for_tool(
        stage,
        bootstrap,
        ("TopicCommand", "--describe --under-replicated-partitions"),
        |said| said.trim().is_empty(),
    )
}
