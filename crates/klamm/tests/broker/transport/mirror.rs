//! A mirror and a Connect worker between two secured clusters: one takes passwords, the other certificates.

use std::io::{Read, Write};
use std::net::TcpStream;

use klamm_harness::waiting::until;

use super::site::{ALICE, PLAIN_USERS, Site};
use crate::binary::Run;

const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
    super.users=User:ANONYMOUS;User:alice;User:CN=bob
    group.initial.rebalance.delay.ms=0";

/// Returns client settings with a prefix before each.
fn prefixed(prefix: &str, settings: &str) -> String {
    let lines = settings
        .lines()
        .filter(|line| line.contains('=') && !line.starts_with('#'));
    lines
        .map(|line| format!("{prefix}{}\n", line.trim()))
        .collect()
}

#[test]
fn each_cluster_has_its_own_login_and_acls_are_copied_without_writes() {
    let (east, west) = (Site::new(), Site::new());
    let a = east.single_node("SASL_SSL", &format!("{PLAIN_USERS}\n{AUTHORIZER}"));
    let b = west.single_node("SSL", &format!("ssl.client.auth=required\n{AUTHORIZER}"));
    let (alice, bob) = (
        east.client(&a, ALICE),
        west.client(&b, &west.read("certs/bob.properties")),
    );
    alice.run("produce orders", "1\n2\n");
    for rule in [
        "--allow carol --operation all",
        "--allow dave --operation write",
        "--deny erin --operation all",
    ] {
        alice.out(&format!("acl add --topic orders {rule}"));
    }
    west.write("secrets", "password=alice-secret");
    let source = alice
        .settings
        .replace("alice-secret", "${file:secrets:password}");
    let both = "offset.storage.partitions=1\nconfig.providers=file
        config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider\n";
    let flows =
        "clusters=A,B\nA->B.enabled=true\ntopics=orders\nB.producer.compression.type=zstd\n";
    west.write(
        "mm2.properties",
        &[
            both,
            flows,
            &prefixed("A.", &source),
            &prefixed("B.", &bob.settings),
        ]
        .concat(),
    );
    let mirror = west.spawn(west.command("mirror"));
    mirror.wait_for("the mirror is ready");

    let read = |topic: &str| {
        bob.run(&format!("consume {topic} --from-beginning --until-end"), "")
            .out
    };
    until("the copy", || read("A.orders") == "1\n2\n");
    until("the ACLs", || {
        bob.out("acl list").matches("A.orders").count() == 2
    });
    let acls = bob.out("acl list").to_lowercase();
    assert!(
        acls.lines()
            .any(|it| it.contains("carol") && it.contains("read"))
            && acls.contains("erin"),
        "{acls}"
    );
    let segment = std::fs::read(west.path("data/A.orders-0/00000000000000000000.log")).unwrap();
    let codec = klamm_records::BatchHeader::parse(&segment)
        .unwrap()
        .attributes
        .compression();
    assert_eq!(codec, Some(klamm_records::Compression::Zstd));
    assert!(!(read("mm2-configs.A.internal") + &mirror.log()).contains("alice-secret"));
    west.run("mirror status");

    west.write("bob.properties", &bob.settings);
    west.write("worker.properties", both);
    let worker = west.spawn(
        west.command("connect -l 127.0.0.1:0 -c worker.properties --command-config bob.properties"),
    );
    let connector = "connector.class=MirrorSource\nsource.cluster.alias=east\ntopics=orders\nvalue.converter=ByteArrayConverter\n";
    west.write(
        "m.properties",
        &[
            connector,
            &prefixed("source.cluster.", &source),
            &prefixed("target.cluster.", &bob.settings),
        ]
        .concat(),
    );
    let ready = worker.wait_for(" is ready on ");
    west.run(&format!(
        "connect create m.properties --url {}",
        ready.split(' ').find(|it| it.starts_with("http")).unwrap()
    ));
    until("the worker's copy", || read("east.orders") == "1\n2\n");

    west.write("secrets", "password=wrong");
    let refused = Run::from(west.command("mirror status").output().unwrap());
    assert!(
        refused.code == 1 && refused.out.contains("refused the PLAIN login"),
        "{refused:?}"
    );
}

#[test]
fn an_exact_mirror_is_watched_drilled_and_promoted_by_its_commands() {
    let (east, west) = (Site::new(), Site::new());
    let a = east.single_node("SASL_SSL", &format!("{PLAIN_USERS}\n{AUTHORIZER}"));
    let b = west.single_node("SSL", "");
    let (source, target) = (east.client(&a, ALICE), west.client(&b, ""));
    let flow = "clusters=A,B\nA->B.enabled=true\n";
    west.write(
        "mm2.properties",
        &[
            flow,
            &prefixed("A.", &source.settings),
            &prefixed("B.", &target.settings),
        ]
        .concat(),
    );
    let check = |line: &str, code, text: &str| {
        let run = Run::from(west.command(&format!("mirror {line}")).output().unwrap());
        assert!(
            run.code == code && (run.out.contains(text) || run.err.contains(text)),
            "{line}: {run:?}"
        );
    };
    check("promote", 1, "cluster B has no mirrored topics");
    check(
        "--exact --set klamm.exact.follow.deletions=false",
        1,
        "unknown setting",
    );
    source.run("produce orders", "1\n2\n");
    let mirror = west.spawn(west.command("mirror --exact --listen 127.0.0.1:0"));
    let ready = mirror.wait_for("metrics at http://");
    until("the metrics", || {
        let (mut socket, mut page) = (
            TcpStream::connect(ready.split('/').nth(2).unwrap()).unwrap(),
            String::new(),
        );
        socket
            .write_all(b"GET /metrics HTTP/1.0\r\n\r\n")
            .and_then(|()| socket.read_to_string(&mut page))
            .unwrap();
        page.contains(r#"_record_count{source="A",target="B",topic="orders",partition="0"} 2"#)
    });
    check("status", 0, "A->B (exact)");
    drop(mirror);

    source.run("produce orders", "3\n");
    check("drill --max-lost 0", 1, "Would be lost: 1 offset.");
    check("promote", 0, "Cluster A is fenced.\nNot copied: 0 offsets.");
    check("promote", 1, "cluster B is already promoted");
    source.assert_fails("produce orders", "fenced for a fail-over to cluster B");
    target.run("produce orders", "4\n");
    assert_eq!(
        target.out("consume orders --from-beginning --until-end"),
        "1\n2\n3\n4\n"
    );
}
