//! The log of a node that is asked to stop.

use crate::binary::{Broker, command};

/// The threads end in any order. A socket that outlived the thread that opened it warned in most stops.
#[test]
fn a_stop_warns_of_nothing() {
    const STOPS: usize = 6;
    let data = tempfile::tempdir().unwrap();
    for _ in 0..STOPS {
        let mut start = command(&["start", "--listen", "127.0.0.1:0", "--data"]);
        start.arg(data.path());
        start.args(["--set", "klamm.metrics.listener=127.0.0.1:0"]);
        let said = Broker::run(start).stop();
        assert!(!said.contains("WARN") && !said.contains("ERROR"), "{said}");
    }
}
