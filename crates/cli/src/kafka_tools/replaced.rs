//! The scripts of Kafka that the binary does not stand in for. Each fails, and names what to use.

use crate::terminal::failure::Failure;

const LOAD_TEST: &str =
    "Kafka's own script, which works against Klamm; `klamm top` shows the traffic";

/// Each script, with the words that follow "use".
const REPLACED: [(&str, &str); 27] = [
    ("connect-distributed", "`klamm connect --config FILE`"),
    (
        "connect-internal-topics",
        "`klamm connect`, which creates its topics, or `klamm topic create`",
    ),
    ("connect-mirror-maker", "`klamm mirror --config FILE`"),
    ("connect-plugin-path", "`klamm connect plugins`"),
    ("connect-standalone", "`klamm connect run`"),
    (
        "kafka-client-metrics",
        "`klamm config describe --client-metrics NAME` and `klamm config set`",
    ),
    (
        "kafka-console-share-consumer",
        "`klamm consume --share GROUP`",
    ),
    ("kafka-consumer-perf-test", LOAD_TEST),
    ("kafka-delegation-tokens", "`klamm token`"),
    ("kafka-dump-log", "`klamm log dump`"),
    ("kafka-e2e-latency", LOAD_TEST),
    ("kafka-groups", "`klamm group list`"),
    ("kafka-jmx", "`klamm top`, or a node's /metrics"),
    (
        "kafka-metadata-shell",
        "`klamm log dump --records` on the directory __cluster_metadata-0",
    ),
    ("kafka-producer-perf-test", LOAD_TEST),
    ("kafka-replica-verification", "`klamm cluster scrub`"),
    (
        "kafka-run-class",
        "the class's own script, such as kafka-get-offsets; `klamm container links` lists them",
    ),
    (
        "kafka-server-stop",
        "SIGTERM, as `systemctl stop klamm` sends it; `klamm broker may-stop` says whether that is safe",
    ),
    ("kafka-share-consumer-perf-test", LOAD_TEST),
    ("kafka-share-groups", "`klamm group`"),
    ("kafka-streams-application-reset", "`klamm streams reset`"),
    ("kafka-streams-groups", "`klamm streams` and `klamm group`"),
    ("kafka-transactions", "`klamm transaction`"),
    ("kafka-verifiable-consumer", "`klamm consume --json`"),
    ("kafka-verifiable-producer", "`klamm produce`"),
    (
        "kafka-verifiable-share-consumer",
        "`klamm consume --json --share GROUP`",
    ),
    ("trogdor", "`klamm fault`"),
];

pub(super) fn names() -> impl Iterator<Item = &'static str> {
    REPLACED.into_iter().map(|(name, _)| name)
}

/// Returns the failure of one of these scripts. `None` for any other name.
pub(super) fn refusal(script: &str) -> Option<Failure> {
    let (_, advice) = REPLACED.into_iter().find(|(name, _)| *name == script)?;
    Some(Failure::new(format!("Klamm has no {script}; use {advice}")))
}
