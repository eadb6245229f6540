//! A member of a larger cluster that starts on an empty or wrong volume must not serve.

use std::fs;
use std::path::Path;

use crate::bad_input::folder::contents;
use crate::binary::{Broker, Run, klamm};

const CLUSTER_ID: &str = "vJFxmYduShmm2svOZLeA8Q";

#[track_caller]
fn assert_start_fails(data: &Path, setting: &str, reason: &str) {
    let data = data.to_str().unwrap();
    let arguments = ["--listen", "127.0.0.1:0", "--data", data, "--set", setting];
    let Run { code, err, .. } = klamm(&[&["start"], &arguments[..]].concat());
    assert_eq!(code, 1, "{err}");
    assert!(err.contains(reason), "{err}");
}

#[test]
fn a_node_that_expects_a_cluster_does_not_create_one() {
    for (setting, reason) in [
        (
            "controller.quorum.auto.join.enable=true",
            "because controller.quorum.auto.join.enable is true",
        ),
        (
            &format!("klamm.cluster.id={CLUSTER_ID}"),
            &format!("because klamm.cluster.id is {CLUSTER_ID}")[..],
        ),
    ] {
        let data = tempfile::tempdir().unwrap();
        assert_start_fails(data.path(), setting, reason);
        assert!(!data.path().join("meta.properties").exists());
    }
}

#[test]
fn a_node_starts_only_in_the_expected_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    Broker::start(&data).stop();
    let properties = fs::read_to_string(data.join("meta.properties")).unwrap();
    let stored_id = properties
        .lines()
        .find_map(|line| line.strip_prefix("cluster.id="))
        .unwrap();

    let before = contents(&data);
    let mismatch = format!("belongs to cluster {stored_id}, but klamm.cluster.id is {CLUSTER_ID}");
    assert_start_fails(&data, &format!("klamm.cluster.id={CLUSTER_ID}"), &mismatch);
    assert!(contents(&data) == before, "the directory was changed");

    let expected = format!("klamm.cluster.id={stored_id}");
    Broker::start_with(&["--data", data.to_str().unwrap(), "--set", &expected]).stop();
}
