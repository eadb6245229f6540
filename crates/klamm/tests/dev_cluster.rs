//! `klamm cluster dev`: one command, one cluster, and nothing left of it when it is asked to stop.

use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;

use klamm_harness::process::{Process, Server, Signal, free_ports_from};
use klamm_harness::waiting::until;

use crate::binary::{Run, command};

/// Starts a cluster. The console is given the first node's port, so it always finds its port taken.
fn start(nodes: u16, folder: &Path, base_port: u16) -> Server {
    let mut dev = command(&["cluster", "dev", "--nodes", &nodes.to_string()]);
    dev.arg("--data").arg(folder);
    dev.args(["--base-port", &base_port.to_string()]);
    dev.arg(format!("--console=127.0.0.1:{base_port}"));
    Server::launch(dev).unwrap()
}

fn interrupt(mut cluster: Server) {
    cluster.signal(Signal::INT).unwrap();
    let status = cluster.wait().unwrap().expect("it runs");
    assert!(status.success(), "{status}");
}

/// Waits for a line with `later`, and returns it. A line with `earlier` must stand before it.
fn wait_for_in_order(cluster: &Server, earlier: &str, later: &str) -> String {
    let line = cluster.wait_for(later);
    let log = cluster.log();
    assert!(log.split(later).next().unwrap().contains(earlier), "{log}");
    line
}

/// A port that is free, with one that is free where the controller will listen.
fn free_port() -> u16 {
    free_ports(1)
}

/// The first of so many ports in a row that are free, with as many where the controllers will listen.
fn free_ports(nodes: u16) -> u16 {
    free_ports_from(&Vec::from_iter(
        (0..nodes).flat_map(|node| [node, 100 + node]),
    ))
    .unwrap()
}

#[test]
fn a_folder_is_gone_on_with() {
    let folder = tempfile::tempdir().unwrap();
    let port = free_port();
    let cluster = start(1, folder.path(), port);
    assert!(
        cluster
            .wait_for("klamm: cluster of 1 node is ready on ")
            .contains(&format!("127.0.0.1:{port}"))
    );
    let bootstrap = ["-b", &format!("127.0.0.1:{port}")];
    let created: Run = command(&[&["topic", "create", "kept"][..], &bootstrap].concat())
        .output()
        .unwrap()
        .into();
    assert_eq!((created.code, created.err.as_str()), (0, ""));
    interrupt(cluster);
    let cluster = start(1, folder.path(), port);
    cluster.wait_for("klamm: cluster of 1 node is ready on ");
    let listed: Run = command(&[&["topic", "list"][..], &bootstrap].concat())
        .output()
        .unwrap()
        .into();
    assert!(listed.out.contains("kept"), "{}", listed.out);
    interrupt(cluster);
}

#[test]
fn the_console_moves_away_from_a_taken_port() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = start(1, folder.path(), free_port());
    let line = wait_for_in_order(&cluster, "is already in use", "the console is at http://");
    let mut browser = TcpStream::connect(line.rsplit('/').next().unwrap()).unwrap();
    browser
        .write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        .unwrap();
    let page = std::io::read_to_string(browser).unwrap();
    assert!(
        page.starts_with("HTTP/1.1 200") && page.contains("Broker 1"),
        "{page}"
    );
    interrupt(cluster);
}

#[test]
fn nodes_do_not_outlive_it() {
    let folder = tempfile::tempdir().unwrap();
    let port = free_port();
    let mut cluster = start(1, folder.path(), port);
    cluster.wait_for("klamm: cluster of 1 node is ready on ");
    cluster.kill().unwrap();
    until("the node no longer listens", || {
        TcpStream::connect(("127.0.0.1", port)).is_err()
    });
}

#[test]
fn a_node_that_ends_is_told() {
    let folder = tempfile::tempdir().unwrap();
    let port = free_port();
    let _taken = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let mut cluster = start(1, folder.path(), port);
    wait_for_in_order(
        &cluster,
        "node 1 | klamm: ",
        "klamm: node 1 exited (exit status: 1); 0 of 1 still running",
    );
    assert_eq!(cluster.wait().unwrap().unwrap().code(), Some(1));
}

/// What a command of a client prints that has to succeed.
fn out(port: u16, arguments: &[&str]) -> String {
    let run: Run = client(port, arguments).output().unwrap().into();
    assert_eq!((run.code, run.err.as_str()), (0, ""), "{arguments:?}");
    run.out
}

fn client(port: u16, arguments: &[&str]) -> Command {
    let mut client = command(arguments);
    client.env("KLAMM_BOOTSTRAP", format!("127.0.0.1:{port}"));
    client
}

/// Begins to move a topic of a few megabytes from node 1 to node 2, at a byte per second.
fn begin_slow_move(port: u16, topic: &str) -> Process {
    out(
        port,
        &["topic", "create", topic, "--replica-assignment", "1"],
    );
    let records = format!("{}\n", "x".repeat(1_000)).repeat(4_000);
    let producer =
        Process::spawn_with_input(&mut client(port, &["produce", topic]), records.as_bytes());
    let produced = Run::from(producer.unwrap().output().unwrap());
    assert_eq!(produced.code, 0, "{}", produced.err);

    let arguments = [
        "partition",
        "reassign",
        "--topic",
        topic,
        "--to",
        "2",
        "--throttle",
        "1",
        "--execute",
    ];
    let moving = Process::spawn_with_input(&mut client(port, &arguments), b"").unwrap();
    until("the move begins", || {
        out(port, &["partition", "reassign", "--status"]).contains(&format!("{topic}-0"))
    });
    moving
}

/// Whether a setting bounds replication on one of the brokers or the topic.
fn is_throttled(port: u16, topic: &str) -> bool {
    let of = [["--broker", "1"], ["--broker", "2"], ["--topic", topic]];
    let described = of.map(|[kind, name]| out(port, &["config", "describe", kind, name]));
    described
        .iter()
        .any(|settings| settings.contains("replication.throttled"))
}

#[test]
fn a_throttle_does_not_outlive_its_move() {
    let folder = tempfile::tempdir().unwrap();
    let port = free_ports(2);
    let cluster = start(2, folder.path(), port);
    cluster.wait_for("klamm: cluster of 2 nodes is ready on ");
    let mut moving = begin_slow_move(port, "stopped");
    assert!(is_throttled(port, "stopped"));
    // Strimzi's topic operator does this, and the command sets both lists again.
    let lists = [
        "leader.replication.throttled.replicas",
        "follower.replication.throttled.replicas",
    ];
    out(
        port,
        &["config", "delete", "--topic", "stopped", lists[0], lists[1]],
    );
    until("the topic has its throttle again", || {
        let settings = out(port, &["config", "describe", "--topic", "stopped"]);
        lists.iter().all(|list| settings.contains(list))
    });
    moving.signal(Signal::INT).unwrap();
    let stopped: Run = moving.output().unwrap().into();
    assert_eq!(stopped.code, 1, "{}", stopped.err);
    assert!(
        stopped
            .err
            .contains("stopped before the reassignment finished"),
        "{}",
        stopped.err
    );
    assert!(!is_throttled(port, "stopped"));
    let mut killed = begin_slow_move(port, "killed");
    killed.kill().unwrap();
    killed.wait().unwrap();
    assert!(is_throttled(port, "killed"));
    let cancelled = out(
        port,
        &["partition", "reassign", "--cancel", "--topic", "killed"],
    );
    assert_eq!(cancelled, "cancelled the reassignment of killed-0\n");
    assert!(!is_throttled(port, "killed"));

    // A repeated command applies its throttle to the running move, and waits for it.
    let again = "partition reassign --topic slow --to 2 --throttle 100MB --execute";
    let mut slow = begin_slow_move(port, "slow");
    slow.kill().unwrap();
    slow.wait().unwrap();
    assert!(out(port, &Vec::from_iter(again.split(' '))).ends_with("moved\n"));
    assert!(!is_throttled(port, "slow"));
    interrupt(cluster);
}
