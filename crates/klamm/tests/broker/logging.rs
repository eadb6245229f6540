//! A node's log: its JSON format, and a reader that stalls.

use std::io::{BufRead, BufReader, Read};
use std::net::TcpStream;
use std::process::Stdio;

use klamm_harness::process::{Process, READY, free_ports_from};
use serde_json::Value;

use crate::binary::{Broker, klamm, start_command};

#[test]
fn a_node_serves_while_nobody_reads_its_log() {
    let data = tempfile::tempdir().unwrap();
    // The controller listens on the next port.
    let address = format!("127.0.0.1:{}", free_ports_from(&[0, 1]).unwrap());
    let (reader, writer) = std::io::pipe().unwrap();
    let mut start = start_command(&address, &["--data", data.path().to_str().unwrap(), "-vv"]);
    let _node = Process::spawn(start.stdout(Stdio::null()).stderr(writer)).unwrap();
    drop(start);
    let mut log = BufReader::new(reader).lines().map(Result::unwrap);
    assert!(log.any(|line| line.contains(READY)));

    // Each connection logs a line, and together they overfill the pipe.
    let mut last_client = String::new();
    for _ in 0..2000 {
        let mut client = TcpStream::connect(&address).unwrap();
        last_client = client.local_addr().unwrap().to_string();
        client.shutdown(std::net::Shutdown::Write).unwrap();
        assert_eq!(client.read(&mut [0]).unwrap(), 0);
    }
    let created = klamm(&["topic", "create", "orders", "-b", &address]);
    assert_eq!(created.code, 0, "{}", created.err);

    assert!(log.any(|line| line.contains(&last_client)));
}

#[test]
fn every_line_of_a_json_log_is_an_object() {
    let data = tempfile::tempdir().unwrap();
    let mut start = start_command("127.0.0.1:0", &["--data", data.path().to_str().unwrap()]);
    start
        .env("KLAMM_LOG_FORMAT", "json")
        .env("RUST_LOG", "error");
    let quiet = Broker::run(start);
    let ready: Value = serde_json::from_str(&quiet.server.wait_for(READY)).unwrap();
    assert_eq!(ready["target"], "klamm::notice");
    quiet.stop();

    let mut start = start_command("127.0.0.1:0", &["--data", data.path().to_str().unwrap()]);
    start.env("KLAMM_LOG_FORMAT", "json").arg("-vv");
    let verbose = Broker::run(start);
    let client = TcpStream::connect(&verbose.address).unwrap();
    let client_address = client.local_addr().unwrap().to_string();
    drop(client);
    verbose.server.wait_for(&client_address);
    let log = verbose.server.log();
    // The node may be in the middle of its last line.
    for line in log
        .split_inclusive('\n')
        .filter(|line| line.ends_with('\n'))
    {
        let entry: Value = serde_json::from_str(line).unwrap();
        for field in ["timestamp", "level", "target", "message"] {
            assert!(entry[field].is_string(), "{line}");
        }
    }
}
