//! `klamm migrate` from the plan to the switchover. `proof/systems` runs it against Apache Kafka.

use serde_json::{Value, json};

use crate::binary::Broker;

#[test]
fn a_migration_moves_records_offsets_and_writes_to_the_new_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| Broker::start(&directory.path().join(name)));
    let migrate = |step: &[&str], expected_code| {
        let clusters = ["--from", &old.address, "--to", &new.address];
        let run = old.klamm(&[&["migrate"], step, &clusters].concat());
        assert_eq!(run.code, expected_code, "{step:?}: {run:?}");
        run.out
    };
    let assert_rejects_writes = |broker: &Broker, reason| {
        let run = broker.klamm_with_input(&["produce", "orders"], b"rejected");
        assert!(run.code == 1 && run.err.contains(reason), "{run:?}");
    };
    old.out_with_input(&["produce", "orders", "--create"], b"a\nb\nc");
    new.out_with_input(&["produce", "local", "--create"], b"kept");
    old.out(&["quota", "set", "--user=shop", "producer_byte_rate=1000000"]);
    let consume_two = ["consume", "orders", "--group=g", "--from-beginning", "-n2"];
    assert_eq!(old.out(&consume_two), "a\nb\n");

    migrate(&[], 0);
    assert_eq!(new.out(&["topic", "list"]), "local\n");

    migrate(&["--execute", "--once"], 0);
    assert_eq!(new.consume("orders"), ["0 a", "1 b", "2 c"]);
    assert_rejects_writes(&new, "mirror");

    // The switchover must carry over the writes and deletions since the first copy.
    old.out_with_input(&["produce", "orders"], b"d");
    old.out(&[
        "topic",
        "delete-records",
        "orders",
        "--before=1",
        "--execute",
    ]);
    migrate(&["compare"], 1);

    // A topic that would stay behind stops the switchover before the old cluster is fenced.
    old.out(&["topic", "create", "__hidden"]);
    migrate(&["finish", "--dry-run"], 1);
    migrate(&["finish"], 1);
    let finish = ["finish", "--json", "--allow-data-loss"];
    let verdict: Value = serde_json::from_str(&migrate(&finish, 0)).unwrap();
    assert_eq!(verdict["differences"], json!([]));
    assert_eq!(new.out(&["quota", "list"]), old.out(&["quota", "list"]));

    assert_rejects_writes(&old, "fenced");
    new.out_with_input(&["produce", "orders"], b"e");
    assert_eq!(old.consume("orders"), ["1 b", "2 c", "3 d"]);
    // The promotion has written a marker for each of the two earlier producers.
    assert_eq!(new.consume("orders"), ["1 b", "2 c", "3 d", "6 e"]);
    assert_eq!(new.out(&consume_two), "c\nd\n");
    assert_eq!(new.consume("local"), ["0 kept"]);
}
