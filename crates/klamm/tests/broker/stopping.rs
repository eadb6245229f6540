//! The log of a node that is asked to stop.

use std::process::Stdio;
use std::time::Duration;

use klamm_harness::process::Process;

use crate::binary::command;

/// The threads end in any order. A socket that outlived the thread that opened it warned in most stops.
#[test]
fn a_stop_warns_of_nothing() {
    const STOPS: usize = 6;
    let data = tempfile::tempdir().unwrap();
    let options = [
        "--listen",
        "127.0.0.1:0",
        "--set",
        "klamm.metrics.listener=127.0.0.1:0",
    ];
    for _ in 0..STOPS {
        let mut start = command(&["start", "--data", data.path().to_str().unwrap()]);
        let mut process = Process::spawn(start.args(options).stderr(Stdio::piped())).unwrap();
        let ready = process.wait_until_ready().unwrap();
        assert!(
            process
                .stop(Duration::from_secs(120))
                .unwrap()
                .is_some_and(|status| status.success())
        );
        let said = String::from_utf8(ready.rest.join().unwrap()).unwrap();
        assert!(!said.contains("WARN") && !said.contains("ERROR"), "{said}");
    }
}
