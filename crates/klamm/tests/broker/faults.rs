//! `klamm fault` against `klamm dev --faults`, and the API's answers to wrong calls.

use std::io::{Read, Write};
use std::net::TcpStream;

use klamm_harness::process::free_ports_from;

use super::stack::{Dev, address};
use crate::binary::Run;

/// Returns the whole answer to a POST with these lines among its headers.
fn post(url: &str, path: &str, headers: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(url.trim_start_matches("http://")).unwrap();
    let length = body.len();
    let head = format!("Host: localhost\r\nConnection: close\r\n{headers}Content-Length: {length}");
    write!(stream, "POST {path} HTTP/1.1\r\n{head}\r\n\r\n{body}").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

#[test]
fn the_sample_and_the_schedulers_use_no_fault_up() {
    let folder = tempfile::tempdir().unwrap();
    let options = [
        "--sample",
        "--faults",
        "--faults-port=0",
        "--connect-set=offset.storage.partitions=1",
        "--set=transaction.state.log.num.partitions=1",
    ];
    let Dev { broker, .. } = Dev::start(folder.path(), &options);
    let url = format!("--url={}", address(&broker.server, "faults"));
    broker.out(&["schedule", "create", "mails"]);

    for topic in ["mails", "sample.page-views"] {
        broker.out(&["fault", "lose-response", "--topic", topic, &url]);
    }
    // The command prints a note if the scheduler has not joined its group yet.
    let delayed = broker.klamm_with_input(&["produce", "mails", "--delay=1ms"], b"later\n");
    assert_eq!(delayed.code, 0, "{delayed:?}");
    broker.out(&["consume", "mails", "--from-beginning", "--max-count=1"]);
    broker.out(&[
        "consume",
        "sample.page-views",
        "--from=end",
        "--max-count=1",
    ]);

    let listed = broker.out(&["fault", "list", "--json", &url]);
    let listed: serde_json::Value = serde_json::from_str(&listed).unwrap();
    assert!(listed[0]["hits"] == 0 && listed[1]["hits"] == 0, "{listed}");
}

#[test]
fn faults_are_injected_counted_and_kept_through_a_stop_of_the_node() {
    let folder = tempfile::tempdir().unwrap();
    let options = [
        "--faults",
        "--faults-port=0",
        "--connect-set=offset.storage.partitions=1",
    ];
    // No other test may get the node's ports while it is stopped.
    let port = free_ports_from(&[0, 1]).unwrap();
    let Dev { broker, .. } = Dev::start_on(port, folder.path(), &options);
    let url = address(&broker.server, "faults");
    let fault = |words: &str| -> Run {
        let words = ["fault"].into_iter().chain(words.split(' '));
        broker.klamm(&words.chain(["--url", &url]).collect::<Vec<_>>())
    };
    broker.out(&["topic", "create", "orders"]);

    assert_eq!(
        fault("error POLICY_VIOLATION --request Produce --topic orders").out,
        "fault 1: POLICY_VIOLATION for Produce of topic orders, 1 time\n"
    );
    let early = fault("wait 1 --timeout 1ms");
    assert!(
        early.code == 1 && early.err.contains("hit 0 of 1"),
        "{early:?}"
    );
    assert_eq!(fault("stop-node 1").out, "stopped node 1\n");
    assert!(TcpStream::connect(&broker.address).is_err());
    assert_eq!(fault("start-node 1").out, "started node 1\n");

    let refused = broker.klamm_with_input(&["produce", "orders"], b"refused\n");
    assert!(refused.err.contains("POLICY_VIOLATION"), "{refused:?}");
    assert_eq!(fault("wait 1").out, "fault 1 was hit 1 time\n");
    assert_eq!(fault("lose-response").code, 0);
    broker.klamm_with_input(&["produce", "orders"], b"kept\n");
    assert_eq!(broker.consume("orders"), ["0 kept"]);

    let listed: serde_json::Value =
        serde_json::from_str(&fault("clear --dry-run --json").out).unwrap();
    assert_eq!(
        (&listed[1]["effect"], &listed[1]["hits"]),
        (&"lose-response".into(), &1.into())
    );
    assert_eq!(fault("clear").out.lines().count(), 3);
    assert_eq!(fault("list --json").out, "[]\n");

    // A copy does not skip the records that are deleted while it runs.
    fault("error OFFSET_OUT_OF_RANGE --request Fetch --topic orders");
    let overtaken = broker.klamm(&["topic", "copy", "orders", "again"]);
    assert!(
        overtaken.code == 1 && overtaken.err.contains("deleted before they were copied"),
        "{overtaken:?}"
    );

    let misspelt = fault("error NOT_ENOUGH_REPLICA");
    assert!(
        misspelt.code == 2 && misspelt.err.contains("did you mean"),
        "{misspelt:?}"
    );
    let of_page = "Origin: http://example.invalid\r\n";
    for (path, headers, body, status) in [
        (
            "/faults",
            "",
            r#"{"effect": "disconnect", "topc": "orders"}"#,
            400,
        ),
        ("/faults", "", r#"{"effect": "delay"}"#, 400),
        (
            "/faults",
            "",
            r#"{"effect": "disconnect", "times": -1}"#,
            400,
        ),
        ("/faults", "", "[", 400),
        ("/faults/9/wait", "", r#"{"timeout_ms": 1}"#, 404),
        (
            "/move-leader",
            "",
            r#"{"topic": "orders", "partition": 0}"#,
            400,
        ),
        ("/stop-node", "", r#"{"node": 2}"#, 400),
        ("/stop-node", of_page, r#"{"node": 1}"#, 403),
    ] {
        let answer = post(&url, path, headers, body);
        assert!(
            answer.starts_with(&format!("HTTP/1.1 {status}")),
            "{body}: {answer}"
        );
    }
    broker.stop();
}
