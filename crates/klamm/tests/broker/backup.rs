//! `klamm backup` and `klamm restore`: a round trip, and what retention removes and keeps.

use std::fs;
use std::path::Path;

use klamm_harness::waiting::{equal, until};
use serde_json::{Value, json};

use super::registry::with_registry;
use crate::binary::Broker;

fn restore_points(broker: &Broker, location: &str) -> Vec<u64> {
    let listed = broker.out(&["backup", "list", "--from", location, "--json"]);
    let points: Vec<Value> = serde_json::from_str(&listed).unwrap();
    let numbers = points.iter().map(|point| point["point"].as_u64().unwrap());
    numbers.collect()
}

/// Returns the contents of all files below `path`. Uncompressed records are readable in them.
fn stored_text(path: &Path) -> String {
    if path.is_file() {
        return String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned();
    }
    let entries = fs::read_dir(path).unwrap();
    entries
        .map(|entry| stored_text(&entry.unwrap().path()))
        .collect()
}

#[test]
fn a_backup_restores_deleted_records_until_retention_erases_them() {
    let directory = tempfile::tempdir().unwrap();
    let broker = Broker::start(&directory.path().join("data"));
    let path = directory.path().join("backup");
    let location = path.to_str().unwrap();
    let back_up = |retention| {
        let run = broker.klamm(&[
            "backup",
            "--to",
            location,
            "--once",
            "--retention",
            retention,
        ]);
        assert_eq!(run.code, 0, "{run:?}");
    };
    let restore = |topic| ["restore", "--from", location, "--topic", topic, "--execute"];

    // Erasure works on whole batches, so each record is produced separately.
    broker.out(&[
        "topic",
        "create",
        "orders",
        "visits",
        "--config",
        "retention.ms=30d",
    ]);
    broker.out_with_input(&["produce", "orders"], b"first-order");
    broker.out_with_input(&["produce", "orders"], b"second-order");
    broker.out_with_input(&["produce", "visits"], b"only-visit");
    let consume_next = ["consume", "orders", "--group=g", "--from-beginning", "-n1"];
    assert_eq!(broker.out(&consume_next), "first-order\n");
    back_up("7d");
    let first_point = restore_points(&broker, location)[0];

    let rejected = broker.klamm(&restore("visits=orders"));
    assert!(
        rejected.code == 1 && rejected.err.contains("exists"),
        "{rejected:?}"
    );

    let other = Broker::start(&directory.path().join("other"));
    other.out(&restore("orders"));
    assert_eq!(other.out(&["topic", "list"]), "orders\n");
    assert_eq!(other.consume("orders"), ["0 first-order", "1 second-order"]);
    assert_eq!(other.out(&consume_next), "second-order\n");
    let settings = ["config", "describe", "--topic", "orders"];
    assert_eq!(other.out(&settings), broker.out(&settings));

    let stored_values = || {
        let text = stored_text(&path);
        let mut values = vec!["first-order", "second-order", "only-visit"];
        values.retain(|value| text.contains(value));
        values
    };
    broker.out(&[
        "topic",
        "delete-records",
        "orders",
        "--before=1",
        "--execute",
    ]);
    broker.out(&["topic", "delete", "visits"]);
    back_up("7d");
    assert_eq!(
        stored_values(),
        ["first-order", "second-order", "only-visit"]
    );
    other.out(
        &[
            &restore("visits")[..],
            &["--point", &first_point.to_string()],
        ]
        .concat(),
    );
    assert_eq!(other.consume("visits"), ["0 only-visit"]);

    // One run rewrites the objects, and a later one deletes the originals.
    until("the deleted records are erased", || {
        back_up("1ms");
        equal(stored_values(), ["second-order"])
    });
    assert!(!restore_points(&broker, location).contains(&first_point));
    broker.out(&["backup", "verify", "--from", location]);
    other.out(&restore("orders=remaining"));
    assert_eq!(other.consume("remaining"), ["1 second-order"]);
}

#[test]
fn a_backup_deletes_only_the_objects_that_can_no_longer_be_committed() {
    let directory = tempfile::tempdir().unwrap();
    let broker = Broker::start(&directory.path().join("data"));
    let path = directory.path().join("backup");
    let location = path.to_str().unwrap();
    let back_up = |record: &[u8]| {
        broker.out_with_input(&["produce", "orders"], record);
        let run = broker.klamm(&["backup", "--to", location, "--once"]);
        assert_eq!(run.code, 0, "{run:?}");
    };
    broker.out(&["topic", "create", "orders"]);
    back_up(b"first");

    // The next run takes the first of these manifest numbers. The second remains available.
    let newest = fs::read_to_string(path.join("newest")).unwrap();
    let newest: u64 = newest.trim().parse().unwrap();
    let [abandoned, pending] = [newest + 1, newest + 100].map(|number| {
        let objects = path.join(format!("data/{number:012}/other-writer"));
        fs::create_dir_all(&objects).unwrap();
        fs::write(objects.join("1.json.zst"), "complete").unwrap();
        fs::write(objects.join("2.json.zst#1"), "partial").unwrap();
        objects
    });
    back_up(b"second");

    assert!(!abandoned.exists());
    assert_eq!(fs::read_dir(pending).unwrap().count(), 2);
    broker.out(&[
        "restore",
        "--from",
        location,
        "--topic",
        "orders=restored",
        "--execute",
    ]);
    assert_eq!(broker.consume("restored"), ["0 first", "1 second"]);
}

#[test]
fn a_topic_that_retention_would_empty_is_restored_only_on_request() {
    let directory = tempfile::tempdir().unwrap();
    let broker = Broker::start(&directory.path().join("data"));
    let location = directory.path().join("backup").display().to_string();
    let run = |line: &str| broker.klamm(&line.split(' ').collect::<Vec<_>>());
    broker.out(&["topic", "create", "t", "--config", "retention.ms=-1"]);
    broker.out_with_input(&["produce", "t", "--timestamp", "20d"], b"old");
    assert_eq!(run(&format!("backup --to {location} --once")).code, 0);

    let restore = format!("restore --from {location} --topic t=u --set retention.ms=86400000");
    for stopped in [run(&restore), run(&format!("{restore} --execute"))] {
        assert!(
            stopped.code == 1 && stopped.err.contains("--allow-data-loss"),
            "{stopped:?}"
        );
    }
    assert_eq!(run("topic describe u").code, 1);
    assert_eq!(
        run(&format!("{restore} --execute --allow-data-loss")).code,
        0
    );
}

#[test]
fn a_registry_that_is_in_use_keeps_its_settings_and_the_plan_names_them() {
    let directory = tempfile::tempdir().unwrap();
    let [(old, old_url), (new, new_url)] =
        ["old", "new"].map(|name| with_registry(&directory.path().join(name)));
    let location = directory.path().join("backup").display().to_string();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let ask = |url: &str, method, path: &[&str], body| {
        let client = klamm_registry::Client::new(url).unwrap();
        runtime
            .block_on(client.request(method, path, "", body))
            .unwrap()
    };
    let text = json!({"schema": "\"string\""});
    ask(
        &old_url,
        "POST",
        &["subjects", "shared", "versions"],
        text.clone(),
    );
    ask(
        &old_url,
        "POST",
        &["subjects", "orders-value", "versions"],
        json!({"schema": "\"long\""}),
    );
    ask(
        &old_url,
        "PUT",
        &["config"],
        json!({"compatibility": "FULL"}),
    );
    ask(
        &old_url,
        "PUT",
        &["config", "orders-value"],
        json!({"compatibility": "NONE"}),
    );
    ask(&new_url, "POST", &["subjects", "local", "versions"], text);
    assert_eq!(old.klamm(&["backup", "--to", &location, "--once"]).code, 0);

    let restore = ["restore", "--from", &location, "--execute"];
    let stopped = new.klamm(&restore);
    assert!(
        stopped.code == 1 && stopped.err.contains("--registry"),
        "{stopped:?}"
    );

    let plan = new.out(&[&restore[..], &["--registry", &new_url]].concat());
    assert!(
        plan.contains("the backup's compatibility=FULL is not applied"),
        "{plan}"
    );
    let level =
        |path: &[&str]| ask(&new_url, "GET", path, Value::Null)["compatibilityLevel"].clone();
    assert_eq!(
        [level(&["config"]), level(&["config", "orders-value"])],
        ["BACKWARD", "NONE"]
    );
}
