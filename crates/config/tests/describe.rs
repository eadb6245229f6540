//! DescribeConfigs views against those of a Kafka 4.4.0 with the same settings.
//!
//! A line of `data/described.txt` is resource, name, value, source, type, `ro` or `rw`, `sens` or `-`, and
//! the synonyms as `name=value@source;…`.

use std::collections::BTreeMap;

use klamm_config::describe::{self, Entry};
use klamm_config::load::{self, Options};
use klamm_config::{Layers, Values};

const KAFKA: &str = include_str!("data/described.txt");

/// What the described Kafka had in its file and on its command line.
const FILE: &str = "
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:9093
listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093
advertised.listeners=PLAINTEXT://127.0.0.1:9092
controller.listener.names=CONTROLLER
inter.broker.listener.name=PLAINTEXT
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
log.dirs=/tmp/kafka-logs
num.partitions=1
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
default.replication.factor=1
group.initial.rebalance.delay.ms=0
log.retention.hours=24
super.users=User:admin
allow.everyone.if.no.acl.found=true
listener.name.controller.ssl.keystore.password=secret
confluent.plugin.setting=3
listener.name.plaintext.plain.sasl.jaas.config=j
num.network.threads=4
internal.metadata.log.segment.bytes=9000000
";

fn values(entries: &[(&str, &str)]) -> Values {
    entries
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect()
}

fn layers() -> Layers {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("server.properties");
    std::fs::write(&path, FILE).unwrap();
    let loaded = load::load(&Options {
        file: Some(path),
        ..Options::default()
    })
    .unwrap();
    let cluster = values(&[
        ("log.retention.ms", "7200000"),
        ("num.io.threads", "9"),
        ("min.insync.replicas", "1"),
    ]);
    let broker = values(&[
        ("num.io.threads", "12"),
        ("log.segment.bytes", " 4194304 "),
        ("listener.name.plaintext.max.connections", "77"),
    ]);
    let (layers, ignored) = loaded.layers.with_dynamic(&cluster, &broker);
    assert_eq!(ignored, []);
    layers
}

fn type_name(entry: &Entry) -> String {
    entry
        .kind
        .map_or("UNKNOWN".to_owned(), |kind| kind.name().to_uppercase())
}

fn line(entry: &Entry) -> String {
    let text = |value: &Option<String>| value.clone().unwrap_or_else(|| "null".to_owned());
    let synonyms: String = entry
        .synonyms
        .iter()
        .map(|s| format!("{}={}@{};", s.name, text(&s.value), s.source.code()))
        .collect();
    let access = if entry.read_only { "ro" } else { "rw" };
    let sensitive = if entry.sensitive { "sens" } else { "-" };
    let source = entry.source.code();
    format!(
        "{}\t{source}\t{}\t{access}\t{sensitive}\t{synonyms}",
        text(&entry.value),
        type_name(entry)
    )
}

/// What Kafka says of this resource; the foreign plugin's setting has another name here.
fn kafka(resource: &str) -> BTreeMap<String, String> {
    let lines = KAFKA
        .lines()
        .filter_map(|line| line.strip_prefix(resource)?.strip_prefix('\t'));
    lines
        .map(|line| line.replace("my.plugin", "confluent.plugin"))
        .map(|line| {
            let (name, rest) = line.split_once('\t').unwrap();
            (name.to_owned(), rest.to_owned())
        })
        .collect()
}

fn ours(entries: Vec<Entry>) -> BTreeMap<String, String> {
    entries
        .iter()
        .filter(|e| !e.name.starts_with("klamm."))
        .map(|e| (e.name.clone(), line(e)))
        .collect()
}

#[test]
fn a_broker_is_described_as_kafka_describes_it() {
    let mut expected = kafka("BROKER");
    // Kafka shows the default here, 168, once log.retention.ms is set at run time; the file says 24.
    let hours = expected.get_mut("log.retention.hours").unwrap();
    *hours = hours.replacen("168", "24", 1);
    // Kafka 4.4.1 adds these settings.
    for (added, default, access) in [
        ("max.partitions.per.fetch.session", 10_000, "ro"),
        ("ssl.max.net.write.buffer.bytes", 131_072, "rw"),
    ] {
        expected.insert(
            added.to_owned(),
            format!("{default}\t5\tINT\t{access}\t-\t{added}={default}@5;"),
        );
    }
    assert_eq!(ours(describe::broker(&layers())), expected);
}

#[test]
fn other_resources_are_described_as_kafka_describes_them() {
    let layers = layers();
    let topic = values(&[
        ("cleanup.policy", "compact,delete"),
        ("segment.bytes", "2097152"),
    ]);
    let group = values(&[("consumer.session.timeout.ms", "50000")]);
    let subscription = values(&[("interval.ms", "1000"), ("metrics", "org.apache.")]);
    assert_eq!(ours(describe::cluster_default(&layers)), kafka("DEFAULT"));
    assert_eq!(ours(describe::topic(&layers, &topic)), kafka("TOPIC"));
    assert_eq!(ours(describe::group(&layers, &group)), kafka("GROUP"));
    assert_eq!(
        ours(describe::client_metrics(&subscription)),
        kafka("METRICS")
    );
}

#[test]
fn what_is_known_is_documented() {
    let documented = describe::broker(&layers())
        .into_iter()
        .filter(|entry| entry.kind.is_some());
    assert!(
        documented
            .map(|entry| entry.documentation)
            .all(|text| !text.is_empty())
    );
}
