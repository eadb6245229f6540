//! The memory of a node's process, as Linux reports it.

use klamm_harness::waiting::until;

use crate::binary::{Broker, memory_kib};

const RECORD_KIB: i64 = 14 * 1024;
const LARGE_REQUESTS: &str = "33554432";

/// The node decompresses the record for its topic, and then has no more work.
#[test]
fn an_idle_node_returns_the_memory_of_a_large_request() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    let codec = "--config=compression.type=uncompressed";
    let batch_max = format!("--config=max.message.bytes={LARGE_REQUESTS}");
    broker.out(&["topic", "create", "t", codec, &batch_max]);
    let heap_before = memory_kib(&broker.server, "RssAnon:");
    let total_before = memory_kib(&broker.server, "VmRSS:");

    let request_max = format!("--property=max.request.size={LARGE_REQUESTS}");
    let record = "a".repeat(RECORD_KIB as usize * 1024) + "\n";
    let produce = ["produce", "t", "--compression=lz4", &request_max];
    broker.out_with_input(&produce, record.as_bytes());
    assert!(memory_kib(&broker.server, "VmHWM:") >= total_before + RECORD_KIB);

    until("the node to return the record's memory", || {
        memory_kib(&broker.server, "RssAnon:") < heap_before + RECORD_KIB / 2
    });
}
