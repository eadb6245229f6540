//! A command that changes something does all of it, also when nobody reads its output.

use std::fs;

use crate::binary::{Broker, Run, klamm_into_closed_pipe};

#[test]
fn a_plan_is_carried_out_although_it_cannot_be_printed() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(&folder.path().join("data"));
    let file = folder.path().join("cluster.yaml");
    fs::write(&file, "topics:\n  orders:\n    partitions: 3\n").unwrap();

    let file = file.to_str().unwrap();
    let Run { code, err, .. } =
        klamm_into_closed_pipe(&["apply", file, "--execute", "-b", &broker.address]);
    assert_eq!(code, 0, "{err}");
    assert!(broker.out(&["topic", "list"]).contains("orders"));
}
