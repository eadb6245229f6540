//! The memory of a node's process, as Linux reports it.

use std::fs;

use klamm_harness::waiting::until;

use crate::binary::Broker;

const RECORD_MIB: usize = 14;
const LARGE_REQUESTS: &str = "33554432";

/// Reads a size from the node's `/proc/PID/status`.
fn status_mib(broker: &Broker, field: &str) -> usize {
    let pid = broker.server.pid().unwrap();
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let value = status.lines().find_map(|line| line.strip_prefix(field));
    let kib = value.unwrap().trim().strip_suffix(" kB").unwrap();
    kib.parse::<usize>().unwrap() / 1024
}

/// The node decompresses the record for its topic, and then has no more work.
#[test]
fn an_idle_node_returns_the_memory_of_a_large_request() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    let codec = "--config=compression.type=uncompressed";
    let batch_max = format!("--config=max.message.bytes={LARGE_REQUESTS}");
    broker.out(&["topic", "create", "t", codec, &batch_max]);
    let heap_before = status_mib(&broker, "RssAnon:");
    let total_before = status_mib(&broker, "VmRSS:");

    let request_max = format!("--property=max.request.size={LARGE_REQUESTS}");
    let record = "a".repeat(RECORD_MIB << 20) + "\n";
    let produce = ["produce", "t", "--compression=lz4", &request_max];
    broker.out_with_input(&produce, record.as_bytes());
    assert!(status_mib(&broker, "VmHWM:") >= total_before + RECORD_MIB);

    until("the node to return the record's memory", || {
        status_mib(&broker, "RssAnon:") < heap_before + RECORD_MIB / 2
    });
}
