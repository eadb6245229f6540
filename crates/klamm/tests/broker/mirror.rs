//! `klamm mirror` as processes: exactly-once through SIGKILL, its metrics, and a fail-over by its commands.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use klamm_harness::process::Process;

use crate::binary::{command, klamm};
use crate::broker::Broker;

const SETTINGS: &str = "clusters=A,B\nA->B.enabled=true\nemit.heartbeats.enabled=false\ntasks.max=2
    B.exactly.once.source.support=enabled\nA.consumer.isolation.level=read_committed
    dedicated.mode.enable.internal.rest=true\nlisteners=http://127.0.0.1:0
    B.session.timeout.ms=1500\nB.heartbeat.interval.ms=100\noffset.storage.partitions=1
    refresh.groups.interval.seconds=0\nemit.checkpoints.interval.seconds=0";

/// A running node, killed with SIGKILL when dropped.
struct Node {
    _process: Process,
    address: String,
}

impl Node {
    fn start(file: &str, log: &Path) -> Self {
        let process = Process::spawn(
            command(&["mirror", "--config", file]).stderr(File::create(log).unwrap()),
        )
        .unwrap();
        let mut node = Self {
            _process: process,
            address: String::new(),
        };
        let address = || {
            Some(
                fs::read_to_string(log)
                    .ok()?
                    .split_once("metrics at http://")?
                    .1
                    .split_once('/')?
                    .0
                    .to_owned(),
            )
        };
        eventually("the node's start", || address().is_some());
        node.address = address().unwrap();
        node
    }

    /// Whether a task of this node has committed copies.
    fn copies(&self) -> bool {
        let (mut socket, mut page) = (TcpStream::connect(&self.address).unwrap(), String::new());
        socket.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        socket.read_to_string(&mut page).unwrap();
        page.contains(
            r#"kafka_connect_mirror_mirrorsourceconnector_record_count{source="A",target="B",topic="A.t","#,
        )
    }
}

#[track_caller]
pub(crate) fn eventually(subject: &str, is_done: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !is_done() {
        assert!(Instant::now() < deadline, "{subject} did not come");
        thread::sleep(Duration::from_millis(100));
    }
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
    let start = |number: u32| Node::start(&file, &folder.path().join(format!("{number}.log")));
    let _survivor = under_load(&a, || {
        (1..=std::env::var("MIRROR_KILLS").map_or(2, |it| it.parse().unwrap())).fold(
            start(0),
            |leader, number| {
                let next = start(number);
                eventually("copies from both nodes", || {
                    leader.copies() && next.copies()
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
        eventually("the whole copy", || {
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
    eventually("the checkpoints", || {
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
