//! `klamm features` on a running broker.

use klamm_harness::waiting::{equal, until};
use serde_json::Value;

use crate::binary::Broker;

fn level(broker: &Broker) -> i64 {
    let features: Vec<Value> = serde_json::from_str(&broker.out(&["features", "--json"])).unwrap();
    features
        .iter()
        .find(|it| it["name"] == "share.version")
        .unwrap()["level"]
        .as_i64()
        .unwrap()
}

/// The broker learns of a change a moment after the controller has answered.
fn wait_for_level(broker: &Broker, wanted: i64) {
    until("the new level", || equal(level(broker), wanted));
}

#[test]
fn a_level_is_lowered_and_raised_only_with_execute() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    assert!(broker.out(&["features"]).contains("metadata.version"));
    let first = level(&broker);
    let lower = ["features", "downgrade", "share.version=0"];
    assert!(broker.out(&lower).contains("Nothing was changed"));
    assert_eq!(level(&broker), first);
    let lowered = broker.out(&[&lower[..], &["--execute"]].concat());
    assert_eq!(lowered, format!("share.version: {first} → 0\ndone\n"));
    wait_for_level(&broker, 0);
    assert!(
        broker
            .out(&["features", "upgrade", "--execute"])
            .ends_with("done\n")
    );
    wait_for_level(&broker, first);
    for (wrong, code, part) in [
        ("nope=1", 2, "has no feature nope"),
        ("share.version=99", 1, "99"),
    ] {
        let refused = broker.klamm(&["features", "upgrade", wrong, "--execute"]);
        assert!(
            refused.code == code && refused.err.contains(part),
            "{wrong}: {}",
            refused.err
        );
    }
}
