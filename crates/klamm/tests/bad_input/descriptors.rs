//! More connections than the soft limit of open files that shells and systemd give.

use std::net::TcpStream;

use crate::binary::{Broker, isolated, lock_many_sockets, on_real_disk, start_command};

const SOFT_LIMIT: u32 = 128;
const CONNECTIONS: usize = 300;

#[test]
fn idle_connections_beyond_the_soft_limit_of_open_files_take_nothing_offline() {
    let data = tempfile::tempdir().unwrap();
    let start = start_command("127.0.0.1:0", &["--data", data.path().to_str().unwrap()]);
    let mut shell = on_real_disk(isolated("sh"));
    shell.args([
        "-c",
        &format!("ulimit -S -n {SOFT_LIMIT} && exec \"$0\" \"$@\""),
    ]);
    shell.arg(start.get_program()).args(start.get_args());
    let broker = Broker::run(shell);

    let _sockets = lock_many_sockets();
    let idle: Vec<TcpStream> = (0..CONNECTIONS)
        .map(|_| TcpStream::connect(&broker.address).unwrap())
        .collect();
    broker.out(&["topic", "create", "t", "--partitions", "200"]);
    broker.out_with_input(&["produce", "t"], b"value\n");
    assert_eq!(broker.consume("t"), ["0 value"]);
    drop(idle);
    assert_eq!(broker.stop(), "");
}

#[test]
fn the_doctor_reports_a_node_that_is_close_to_its_connection_limit() {
    let data = tempfile::tempdir().unwrap();
    let data = data.path().to_str().unwrap();
    let broker = Broker::start_with(&["--data", data, "--set", "max.connections=100"]);
    let is_reported = || broker.klamm(&["doctor"]).out.contains("[connection-limit]");
    assert!(!is_reported());

    let _sockets = lock_many_sockets();
    let _idle: Vec<TcpStream> = (0..91)
        .map(|_| TcpStream::connect(&broker.address).unwrap())
        .collect();
    assert!(is_reported());
}
