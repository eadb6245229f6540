//! The reading of `mm2.properties`, and the errors for files that cannot work.

use klamm_connect::Error;
use klamm_mirror::{Flow, MirrorFile, Node, Side};

use crate::golden::settings;

fn file(more: &str) -> Result<MirrorFile, Error> {
    MirrorFile::new(settings(&format!(
        "clusters=A,B A.bootstrap.servers=a.invalid:1 B.bootstrap.servers=b.invalid:1 A->B.enabled=true {more}"
    )))
}

pub(crate) fn flow(more: &str) -> Result<Flow, Error> {
    file(more)?.flow("A", "B")
}

#[test]
fn the_narrowest_scope_of_a_setting_counts() {
    let flow = flow("security.protocol=SSL B.security.protocol=SASL_SSL B.admin.security.protocol=PLAINTEXT topics=a A->B.topics=b").unwrap();
    let clients = [
        (flow.consumer_config(Side::Source).unwrap().client, "SSL"),
        (flow.producer_config(Side::Target).unwrap().client, "SASL_SSL"),
        (flow.admin_config(Side::Target).unwrap().client, "PLAINTEXT"),
    ];
    for (client, protocol) in clients {
        assert_eq!(client.security.get("security.protocol"), Some(protocol));
    }
    assert!(flow.topics.allows("b") && !flow.topics.allows("a"));
}

#[test]
fn settings_that_mirror_maker_would_ignore_are_named() {
    let file =
        file("tasks.max=2 A->C.enabled=true use.defaults.from=source B.offset.flush.interval.ms=1 topic=a")
            .unwrap();
    assert_eq!(file.ignored_settings(), ["A->C.enabled", "topic", "use.defaults.from"]);
}

#[test]
fn a_topic_that_is_left_out_has_a_reason() {
    let flow = flow(r"topics=^(?!(tmp|h)).* topics.exclude=\Qa.b\E").unwrap();
    for (topic, reason) in [
        ("axb", None),
        ("heartbeats", None),
        ("tmp-1", Some("is not in the setting topics")),
        ("a.b", Some(r"matches `\Qa.b\E` of topics.exclude")),
        ("C.B.orders", Some("came from B, so a copy would go in a circle")),
        ("C.checkpoints.internal", Some("is internal")),
    ] {
        assert_eq!(flow.topic_refusal(topic).as_deref(), reason, "{topic}");
    }
}

#[tokio::test]
async fn a_file_that_cannot_work_starts_nothing() {
    for (line, problem) in [
        ("clusters=A,A", "has to name 2 to"),
        ("clusters='A,B'", "ends in a quote"),
        ("clusters=A,B,C", "set C.bootstrap.servers"),
        ("A->B.enabled=yes", "A->B.enabled: Expected value to be either true or false"),
        ("topics=*", "configuration topics"),
        ("topic.filter.class=my.Filter", "Java classes cannot be loaded"),
        ("B.producer.compression.type=rar", "the producer of cluster B"),
        ("klamm.bandwidth.bytes.per.second=-1", "klamm.bandwidth.bytes.per.second"),
        ("A->B.exactly.once.support=required", "needs B.exactly.once.source.support=enabled"),
        (
            "B->A.enabled=true replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
            "in a circle",
        ),
    ] {
        let error = async { Node::start(&file(line)?, &[], None).await }.await.err().expect(line).to_string();
        assert!(error.contains(problem), "{line}: {error}");
    }
}
