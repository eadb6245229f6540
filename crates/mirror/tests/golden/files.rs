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
        (
            flow.producer_config(Side::Target).unwrap().client,
            "SASL_SSL",
        ),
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
    assert_eq!(
        file.ignored_settings(),
        ["A->C.enabled", "topic", "use.defaults.from"]
    );
}

#[test]
fn a_topic_that_is_left_out_has_a_reason() {
    let flow = flow(r"topics=^(?!(tmp|h)).* topics.exclude=\Qa.b\E").unwrap();
    for (topic, reason) in [
        ("axb", None),
        ("heartbeats", None),
        ("tmp-1", Some("is not in the setting topics")),
        ("a.b", Some(r"matches `\Qa.b\E` of topics.exclude")),
        (
            "C.B.orders",
            Some("came from B, so mirroring it would create a replication cycle"),
        ),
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
        (
            "A->B.enabled=yes",
            "A->B.enabled: Expected value to be either true or false",
        ),
        ("topics=*", "configuration topics"),
        (
            "topic.filter.class=my.Filter",
            "Java classes cannot be loaded",
        ),
        (
            "B.producer.compression.type=rar",
            "the producer of cluster B",
        ),
        (
            "klamm.bandwidth.bytes.per.second=-1",
            "klamm.bandwidth.bytes.per.second",
        ),
        (
            "A->B.exactly.once.support=required",
            "needs B.exactly.once.source.support=enabled",
        ),
        (
            "B->A.enabled=true replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
            "in a circle",
        ),
    ] {
        let error = async { Node::start(&file(line)?, &[], None).await }
            .await
            .err()
            .expect(line)
            .to_string();
        assert!(error.contains(problem), "{line}: {error}");
    }
}

#[test]
fn a_meaningless_setting_of_a_flow_is_named_with_advice() {
    let used = "A->B.topics=a A->B.producer.override.acks=1 A->B.transforms.x.type=y A->B.use.defaults.from=source";
    let file = file(&format!(
        "{used} A->B.topics.blacklist=salaries A->B.topcs=a groups.blacklist=g"
    ))
    .unwrap();
    let advised: Vec<_> = file
        .ignored_settings()
        .into_iter()
        .map(|it| (it, file.advice_on(it)))
        .collect();
    let expected = [
        ("A->B.topcs", "check its spelling"),
        (
            "A->B.topics.blacklist",
            "since Kafka 4.0 its name is A->B.topics.exclude",
        ),
        (
            "groups.blacklist",
            "since Kafka 4.0 its name is groups.exclude",
        ),
    ];
    assert_eq!(
        advised,
        expected.map(|(name, advice)| (name, advice.to_owned()))
    );
}

#[test]
fn a_comment_behind_a_disabled_flow_stops_no_other() {
    let mut settings = file("").unwrap().settings().clone();
    settings.insert("B->A.enabled".to_owned(), "false # passive".to_owned());
    assert_eq!(MirrorFile::new(settings).unwrap().flows().unwrap().len(), 1);
}

#[tokio::test]
async fn aliases_name_the_copies_and_not_the_clusters_of_the_file() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = format!(
        "A.bootstrap.servers={0} B.bootstrap.servers={0}",
        listener.local_addr().unwrap()
    );
    for (aliases, copy) in [
        (
            "source.cluster.alias=east target.cluster.alias=west",
            "east.orders",
        ),
        (
            "source.cluster.alias= target.cluster.alias= replication.policy.separator=",
            "orders",
        ),
    ] {
        let file = file(&format!("{silent} {aliases}")).unwrap();
        assert_eq!(file.flows().unwrap()[0].remote_topic("orders"), copy);
        assert_eq!(
            Node::start(&file, &[], None).await.unwrap().waiting().len(),
            2,
            "{aliases}"
        );
        let exact = klamm_exact::Mirror::of_file(&file, &Default::default()).unwrap();
        assert_eq!(
            exact
                .iter()
                .map(|it| it.flow().to_string())
                .collect::<Vec<_>>(),
            ["A->B", "B->A"]
        );
    }
}
