//! A block of a segment that the disk cannot read, while the other replicas have its records.

use std::path::Path;

use klamm_harness::waiting::until;

use crate::cluster::replicated::{ALL, ReplicatedTopic};

const RECORDS: usize = 120;

#[test]
fn an_unreadable_block_of_the_leader_is_fetched_again() {
    let mut replicated = ReplicatedTopic::with(&["log.segment.bytes=1048576"], "2");
    let values: Vec<String> = (0..RECORDS)
        .map(|number| format!("{number:.<20000}"))
        .collect();
    let damaged = replicated.leader(1);
    for batch in values.chunks(10) {
        until("the batch is acknowledged", || {
            replicated.produce(damaged, ALL, batch).is_ok()
        });
    }
    replicated.settles();

    // The restart takes the segment out of the broker's memory.
    replicated.cluster.stop(damaged);
    let segment = Path::new("/data/t-0/00000000000000000000.log");
    let disk = replicated.cluster.node(damaged).disk();
    disk.make_unreadable(segment, 300_000..304_096);
    replicated.cluster.start_all(&[damaged]);

    for id in 1..=3 {
        until("the replica serves all records", || {
            replicated.values(id) == values
        });
    }
    replicated.settles();
}
