//! `klamm mirror` as processes: exactly-once through SIGKILL, its metrics, and a fail-over by its commands.

use std::fs;
use std::io::Write;
use std::process::Stdio;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use klamm_harness::process::Server;
use klamm_harness::waiting::until;

use crate::binary::{Broker, command, klamm};
use crate::broker::dev::get;

const SETTINGS: &str = "clusters=A,B\nA->B.enabled=true\nemit.heartbeats.enabled=false\ntasks.max=2
    B.exactly.once.source.support=enabled\nA.consumer.isolation.level=read_committed
    dedicated.mode.enable.internal.rest=true\nlisteners=http://127.0.0.1:0
    B.session.timeout.ms=1500\nB.heartbeat.interval.ms=100\noffset.storage.partitions=1
    refresh.groups.interval.seconds=0\nemit.checkpoints.interval.seconds=0";

/// Whether a task of this node has committed copies.
fn copies(node: &Server) -> bool {
    let line = node.wait_for("metrics at http://");
    let address = line
        .split("metrics at http://")
        .nth(1)
        .unwrap()
        .split('/')
        .next()
        .unwrap();
    get(address, "/metrics").contains(
        r#"kafka_connect_mirror_mirrorsourceconnector_record_count{source="A",target="B",topic="A.t","#,
    )
}

/// Writes to both partitions of topic `t` for as long as `work` lasts.
fn under_load<T>(broker: &Broker, work: impl FnOnce() -> T) -> T {
    let mut producer = command(&["produce", "t", "--json", "-b", &broker.address])
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    let ((running, stopped), mut input) = (mpsc::channel::<()>(), producer.stdin.take().unwrap());
    thread::spawn(move || {
        for number in (0..u64::MAX).take_while(|_| {
            stopped.recv_timeout(Duration::from_millis(2)) == Err(RecvTimeoutError::Timeout)
        }) {
            writeln!(
                input,
                r#"{{"value":"{number}","partition":{}}}"#,
                number % 2
            )
            .unwrap();
        }
    });
    let outcome = work();
    drop(running);
    assert!(producer.wait().unwrap().success());
    outcome
}

/// `MIRROR_KILLS` sets the number of kills.
#[test]
fn records_are_copied_exactly_once_although_nodes_are_killed() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let quick = [
        "--set",
        "group.min.session.timeout.ms=1000",
        "--set",
        "transaction.state.log.num.partitions=1",
    ];
    let [a, b] =
        ["a", "b"].map(|name| Broker::start_with(&[&["--data", &path(name)], &quick[..]].concat()));
    let file = path("mm2.properties");
    fs::write(
        &file,
        format!(
            "{SETTINGS}\nA.bootstrap.servers={}\nB.bootstrap.servers={}",
            a.address, b.address
        ),
    )
    .unwrap();
    a.out(&["topic", "create", "t", "--partitions", "2"]);
    let start = || {
        let node = Server::launch(command(&["mirror", "--config", &file])).unwrap();
        node.wait_for("metrics at http://");
        node
    };
    let _survivor = under_load(&a, || {
        (1..=std::env::var("MIRROR_KILLS").map_or(2, |it| it.parse().unwrap())).fold(
            start(),
            |leader, _| {
                let next = start();
                until("copies from both nodes", || {
                    copies(&leader) && copies(&next)
                });
                next
            },
        )
    });
    let read = |broker: &Broker, topic, partition| {
        broker.out(&[
            "consume",
            topic,
            "--partition",
            partition,
            "--from-beginning",
            "-e",
            "--property",
            "isolation.level=read_committed",
        ])
    };
    for partition in ["0", "1"] {
        let original = read(&a, "t", partition);
        until("the whole copy", || {
            read(&b, "A.t", partition).lines().last() == original.lines().last()
        });
        assert!(
            read(&b, "A.t", partition) == original,
            "partition {partition} differs"
        );
    }

    a.out(&[
        "consume",
        "t",
        "--group",
        "g",
        "--from-beginning",
        "--until-end",
    ]);
    until("the checkpoints", || {
        klamm(&["mirror", "status", "-c", &file])
            .out
            .contains(" 0  checkpointed")
    });
    drop(a);
    assert_eq!(
        klamm(&["mirror", "offsets", "g", "--apply", "-c", &file]).err,
        "klamm: committed 2 offsets of group g on B\n"
    );
}
