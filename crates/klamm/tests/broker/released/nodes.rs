//! Released data directories with their marker files and journal, and released backups.

use std::fs;

use klamm_harness::waiting::{equal, until};
use serde_json::{Value, json};

use super::fixture::{Fixture, columns};

/// Checks what both a data directory and a backup hold.
fn assert_client_state(fixture: &Fixture) {
    assert_eq!(
        fixture.out("consume orders -e -f %o,%T,%h,%k,%s\\n"),
        "0,1000000000000,n=0,k0,none\n\
         1,1000000000001,n=1,k1,gzip\n\
         2,1000000000002,n=2,k2,snappy\n\
         3,1000000000003,n=3,k3,lz4\n\
         4,1000000000004,n=4,k4,zstd\n"
    );
    assert_setting(fixture, "topic orders", "max.message.bytes", "500000");
    assert_eq!(fixture.records("payments"), ["2:=committed"]);
    assert_eq!(fixture.records("jobs"), ["0:=done", "1:=waiting"]);

    assert_offset(fixture, "classic", "orders", 2);
    assert_offset(fixture, "consumer", "orders", 3);
    assert_offset(fixture, "workers", "jobs", 1);
    assert_eq!(
        columns(&fixture.json("quota list"), &["entity", "quotas"]),
        json!([[{ "user": "alice" }, { "producer_byte_rate": 1e6 }]])
    );
}

#[track_caller]
fn assert_offset(fixture: &Fixture, group: &str, topic: &str, offset: i64) {
    let groups = fixture.json(&format!("group describe {group}"));
    assert_eq!(
        columns(&groups[0]["offsets"], &["topic", "offset"]),
        json!([[topic, offset]])
    );
}

#[track_caller]
fn assert_setting(fixture: &Fixture, owner: &str, name: &str, value: &str) {
    let settings = columns(&fixture.json("config list"), &["whose", "name", "value"]);
    let expected = json!([owner, name, value]);
    assert!(
        settings.as_array().unwrap().contains(&expected),
        "{settings}"
    );
}

/// Returns each suspect range as `PARTITION BROKER FIRST to LAST STATE`.
fn suspect_ranges(fixture: &Fixture) -> Vec<String> {
    let plan = fixture.out("partition accept-loss --all");
    let mut ranges: Vec<_> = plan
        .lines()
        .filter(|line| line.contains("-0 "))
        .map(|line| Vec::from_iter(line.split_whitespace().take(6)).join(" "))
        .collect();
    ranges.sort();
    ranges
}

#[test]
fn a_data_directory_keeps_its_records_groups_losses_and_trash() {
    for mut fixture in Fixture::of_each_release("clean-shutdown") {
        fixture.start();
        assert_client_state(&fixture);
        assert_eq!(
            fixture.out("consume jobs --share workers -n 1"),
            "waiting\n"
        );
        assert_eq!(
            columns(&fixture.json("user list"), &["user", "mechanism"]),
            json!([["alice", "SCRAM-SHA-256"]])
        );
        let rejected = fixture.run("topic create small-one --partitions 3", "");
        assert!(rejected.err.contains("POLICY_VIOLATION"), "{rejected:?}");

        assert_eq!(fixture.records("trimmed"), ["1:b=2", "2:c=3", "3:d=4"]);
        assert_eq!(fixture.records("compacted"), ["1:b=2", "3:c=3", "4:d=4"]);
        assert_eq!(fixture.records("tiered"), ["0:a=1", "1:b=2", "2:c=3"]);
        assert_eq!(fixture.records("damaged"), ["0:a=1", "2:c=3"]);
        assert_eq!(suspect_ranges(&fixture), ["damaged-0 1 1 to 1 lost"]);
        assert_eq!(
            fixture.out_with_input("produce tiered --print-offsets", "4"),
            "0 3\n"
        );

        assert_eq!(
            columns(&fixture.json("trash list")["folders"], &["topic", "kind"]),
            json!([["damaged", "cut"], ["deleted", "deleted"]])
        );
        fixture.out("topic undelete deleted");
        assert_eq!(fixture.records("deleted"), ["0:a=1", "1:b=2"]);
        assert_offset(&fixture, "reader", "deleted", 1);
        assert_setting(&fixture, "topic deleted", "max.message.bytes", "400000");
    }
}

/// An intact directory would also open if its marker files were ignored.
#[test]
fn the_marker_files_still_reveal_and_repair_damage() {
    for mut fixture in Fixture::of_each_release("clean-shutdown") {
        let snapshot = fixture.path("data/tiered-0/00000000000000000003.snapshot");
        let producers = fs::read(&snapshot).unwrap();
        fs::remove_file(&snapshot).unwrap();
        fs::write(fixture.path("data/jobs-0/partition.metadata"), "?").unwrap();
        // In a compacted log, only the segment list tells a missing segment from a gap.
        for extension in ["log", "index", "timeindex"] {
            let file = format!("data/compacted-0/00000000000000000003.{extension}");
            fs::remove_file(fixture.path(&file)).unwrap();
        }
        fixture.start();

        let lost = ["compacted-0 1 3 to 3 lost", "damaged-0 1 1 to 1 lost"];
        until("the lost offsets", || equal(suspect_ranges(&fixture), lost));
        assert_eq!(fixture.records("jobs"), ["0:=done", "1:=waiting"]);
        assert_eq!(fixture.records("tiered"), ["0:a=1", "1:b=2", "2:c=3"]);
        assert_eq!(fs::read(&snapshot).unwrap(), producers);
    }
}

#[test]
fn after_a_power_loss_the_journal_is_replayed_and_the_open_transaction_is_aborted() {
    for mut fixture in Fixture::of_each_release("power-loss") {
        // The rest of these files is zeros, which a debug build would search for several seconds.
        for name in ["data/.klamm-journal-0", "data/.klamm-journal-1"] {
            let journal = fs::File::options().write(true).open(fixture.path(name));
            journal.unwrap().set_len(64 * 1024).unwrap();
        }
        fixture.start();
        for partition in ["flushed -p 0", "flushed -p 1"] {
            assert_eq!(
                fixture.records(partition),
                ["0:=first", "1:=second", "2:=journalled"]
            );
        }

        // This record is only visible once the coordinator has ended the transaction before it.
        fixture.out_with_input("produce payments", "later");
        assert_eq!(
            fixture.out("consume payments --from-beginning --read-committed -n 1"),
            "later\n"
        );
        assert_eq!(
            fixture.out("consume payments -e --property isolation.level=read_uncommitted"),
            "open\nlater\n"
        );
    }
}

#[test]
fn logs_open_from_their_summaries() {
    for mut fixture in Fixture::since("0.4.0", "summaries") {
        assert!(fixture.path("data/.klamm_log_summaries").exists());
        fixture.start();
        assert_eq!(fixture.records("wide -p 259"), ["0:=a", "1:=b", "2:=c"]);
        assert_eq!(
            fixture.out_with_input("produce wide --partition 259 --print-offsets", "d"),
            "259 3\n"
        );
    }
}

#[test]
fn a_cluster_plan_keeps_its_machines_and_its_ca_when_a_broker_is_added() {
    for fixture in Fixture::since("0.4.0", "cluster-plan") {
        let read = |name: &str| fs::read_to_string(fixture.path(name)).unwrap();
        let plan = || serde_json::from_str::<Value>(&read("prod/cluster.json")).unwrap();
        let before = plan();
        let ca = read("prod/ca.pem");

        fixture.out("cluster init prod kafka-4");
        let after = plan();
        let machines = after["machines"].as_array().unwrap();
        assert_eq!(machines[..3], before["machines"].as_array().unwrap()[..]);
        assert_eq!(machines[3]["host"], "kafka-4");
        assert_eq!(read("prod/ca.pem"), ca);
    }
}

#[test]
fn plain_and_encrypted_backups_are_restored() {
    for location in ["plain", "encrypted --key-file key"] {
        for mut fixture in Fixture::of_each_release("backups") {
            fixture.start();
            fixture.out(&format!("backup verify --from {location}"));
            fixture.out(&format!("restore --execute --from {location}"));
            assert_client_state(&fixture);
        }
    }
}
