//! What a released Klamm stored opens whole in this one.
//!
//! `released-format-1.tar.gz` is the data folder of a node that aa740f9, the first released commit, wrote and
//! stopped in order: two topics with every codec, a compacted topic, a group with committed offsets, settings
//! changed at run time. The file beside it has the records as that commit printed them.
//! The modules open the archives of later releases.

mod fixture;
mod nodes;
mod services;

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::binary::Broker;

const RECORDS: &str = include_str!("released-format-1.jsonl");

/// Unpacks an archive that lies beside this file.
pub(crate) fn unpack(name: &str, into: &Path) {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/broker")
        .join(name);
    let unpacked = Command::new("tar")
        .arg("-xzf")
        .arg(archive)
        .arg("-C")
        .arg(into)
        .status();
    assert!(unpacked.expect("there is a tar command").success());
}

fn read(broker: &Broker, arguments: &[&str]) -> Value {
    serde_json::from_str(&broker.out(&[arguments, &["--json"]].concat()))
        .expect("the output is JSON")
}

#[test]
fn a_released_data_folder_opens_whole() {
    let data = tempfile::tempdir().unwrap();
    unpack("released-format-1.tar.gz", data.path());
    let broker = Broker::start(data.path());

    let consumed = ["orders", "inventory"]
        .map(|topic| {
            broker.out(&[
                "consume",
                topic,
                "--from-beginning",
                "--until-end",
                "--json",
            ])
        })
        .concat();
    let in_any_order = |records: &str| records.lines().map(str::to_owned).collect::<BTreeSet<_>>();
    assert_eq!(in_any_order(&consumed), in_any_order(RECORDS));

    let group = read(&broker, &["group", "describe", "billing"]);
    let offsets = group[0]["offsets"]
        .as_array()
        .expect("the group has offsets");
    let offsets: Vec<_> = offsets
        .iter()
        .map(|at| (at["partition"].as_i64(), at["offset"].as_i64()))
        .collect();
    assert_eq!(offsets, [(Some(0), Some(5)), (Some(1), Some(2))]);

    let settings = read(&broker, &["config", "list"]);
    for (whose, name, value) in [
        ("cluster", "message.max.bytes", "2000000"),
        ("topic orders", "compression.type", "producer"),
        ("topic orders", "segment.bytes", "1048576"),
        ("topic inventory", "cleanup.policy", "compact"),
        ("topic inventory", "min.cleanable.dirty.ratio", "0.2"),
    ] {
        let setting = json!({ "whose": whose, "name": name, "value": value });
        assert!(
            settings.as_array().expect("a list").contains(&setting),
            "{setting} is missing: {settings}"
        );
    }

    let record = b"{\"partition\":0,\"value\":\"one more\"}\n";
    let produced =
        broker.klamm_with_input(&["produce", "orders", "--json", "--print-offsets"], record);
    assert_eq!(
        (produced.out.as_str(), produced.err.as_str()),
        ("0 5\n", ""),
        "the log goes on at its end"
    );
}
