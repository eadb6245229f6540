//! While one intact copy of a record exists, the record is not lost, and the cluster becomes whole without a person.

use std::fs;

use klamm_harness::process::CLUSTER_ID;
use klamm_harness::waiting::until;

use super::site::{RECORDS, Site, TOPIC, flip_bit, has_record};
use crate::bad_input::folder::{contents, copy};

/// The id of the controller of three brokers.
const CONTROLLER: usize = 4;

const TIER: [(&str, &str); 8] = [
    ("remote.log.storage.system.enable", "true"),
    ("klamm.remote.store", "folder"),
    ("klamm.remote.folder", "FOLDER"),
    ("remote.log.manager.task.interval.ms", "200"),
    ("log.retention.check.interval.ms", "200"),
    ("log.initial.task.delay.ms", "200"),
    ("log.segment.delete.delay.ms", "100"),
    ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
];

/// The further settings of tiered storage that need only one broker.
const TIER_ALONE: [(&str, &str); 2] = [
    (
        "rlmm.config.remote.log.metadata.topic.replication.factor",
        "1",
    ),
    ("rlmm.config.remote.log.metadata.topic.min.isr", "1"),
];

#[test]
fn aborted_records_stay_hidden_after_all_indexes_are_removed() {
    let mut site = Site::start(1, &[], &[]);
    site.abort_and_commit(|_| {});
    site.fill(0..RECORDS);
    site.stop(1);

    assert!(!site.files(1, ".txnindex").is_empty());
    for index in site.files(1, "index") {
        fs::remove_file(index).unwrap();
    }
    site.start_all();

    let values = site.values();
    assert_eq!(values[0], "committed");
    assert_eq!(values.len(), RECORDS + 1);
}

#[test]
fn a_node_from_an_old_copy_of_its_disk_revives_no_deleted_key_and_no_aborted_record() {
    let cleaner = [
        ("log.cleaner.backoff.ms", "100"),
        ("log.cleaner.dedupe.buffer.size", "2097152"),
    ];
    let compacted = [
        "cleanup.policy=compact",
        "delete.retention.ms=100",
        "segment.ms=100",
        "min.cleanable.dirty.ratio=0.01",
    ];
    let mut site = Site::start(3, &cleaner, &compacted);
    let disk = site.cluster.node(3).data().to_owned();
    let snapshot = site.folder.path().join("snapshot");

    site.write("gone", "deleted");
    site.abort_and_commit(|site| {
        site.stop(3);
        copy(&disk, &snapshot);
        site.start_all();
        site.write("gone", "");
    });

    // Only new records roll the segment, so that compaction reaches the tombstone and then the abort marker.
    let is_purged = |id| {
        let has_aborts = site
            .files(id, ".txnindex")
            .iter()
            .any(|file| fs::metadata(file).is_ok_and(|file| file.len() > 0));
        let keys = site.out(&["consume", "orders", "--until-end", "--format", "%k\\n"]);
        !has_aborts && keys.lines().all(|key| key == "other" || key == "committed")
    };
    until("the tombstone and the aborted transaction are gone", || {
        site.write("other", "x");
        is_purged(1)
    });

    site.stop(3);
    fs::remove_dir_all(&disk).unwrap();
    fs::rename(&snapshot, &disk).unwrap();
    site.start_all();
    site.let_lead(3);

    let mut values = site.values();
    values.retain(|value| value != "x");
    assert_eq!(values, ["committed"]);
}

#[test]
fn a_damaged_copy_that_starts_last_after_a_crash_cuts_no_other() {
    let mut site = Site::filled(3);
    site.until_checkpointed(RECORDS);
    site.cluster.kill_all().unwrap();
    site.damage_record(3, RECORDS - 10);

    for id in [CONTROLLER, 1, 2] {
        site.cluster.node_mut(id).start().unwrap();
    }
    until("the intact copies have registered", || {
        site.klamm(&["cluster", "health", "--brokers", "2", "--json"])
            .out
            .contains("\"missing_brokers\": 0")
    });
    site.start_all();
    site.assert_all_copies_are_whole();
}

#[test]
fn a_last_leader_without_its_folder_cuts_no_other() {
    let mut site = Site::filled(3);
    for id in [3, 2, 1] {
        site.stop(id);
    }
    fs::remove_dir_all(site.replica(1)).unwrap();

    site.start_all();
    site.assert_all_copies_are_whole();
}

#[test]
fn a_damaged_leader_does_not_keep_a_new_disk_from_catching_up() {
    let mut site = Site::filled(3);
    site.damage_record(1, 15);
    site.stop(3);
    site.cluster.replace_disk(3, CLUSTER_ID).unwrap();

    site.start_all();
    site.assert_all_copies_are_whole();
}

#[test]
fn a_missing_segment_is_fetched_again_and_moves_no_log_start() {
    let mut site = Site::filled(3);
    for segment in [1, 0] {
        site.stop(1);
        fs::remove_file(&site.files(1, ".log")[segment]).unwrap();

        site.start_all();
        site.assert_all_copies_are_whole();
    }
}

#[test]
fn no_consumer_gets_a_changed_value_or_a_changed_offset() {
    let mut site = Site::filled(3);
    site.cluster.stop_all().unwrap();
    site.damage_record(1, 15);

    // A batch's base offset is outside its CRC.
    let second = &site.files(2, ".log")[1];
    let mut bytes = fs::read(second).unwrap();
    bytes[5] ^= 1;
    fs::write(second, bytes).unwrap();

    site.start_all();
    site.assert_all_copies_are_whole();
}

#[test]
fn a_replica_without_its_topics_id_keeps_no_intact_one_from_serving() {
    let mut site = Site::filled(3);
    for id in [3, 2, 1] {
        site.stop(id);
    }
    flip_bit(&site.replica(1).join("partition.metadata"), "topic_i");

    site.cluster.node_mut(1).start().unwrap();
    site.start_all();
    site.assert_all_copies_are_whole();
}

#[test]
fn a_damaged_segment_is_repaired_before_it_goes_to_tiered_storage() {
    let site = Site::start(
        3,
        &TIER,
        &["remote.storage.enable=true", "local.retention.ms=3600000"],
    );
    site.fill(0..30);
    site.damage_record(1, 15);
    site.fill(30..RECORDS);

    site.out(&[
        "config",
        "set",
        "--topic",
        "orders",
        "local.retention.ms=1000",
    ]);
    for id in site.brokers() {
        let is_local = || {
            site.files(id, ".log")
                .iter()
                .any(|file| has_record(file, 0) || has_record(file, 15))
        };
        until("the first segment is evicted", || !is_local());
    }

    let stored = contents(&site.folder.path().join(CLUSTER_ID));
    assert!(stored.keys().any(|file| has_record(file, 15)));
    site.assert_serves(0..RECORDS);
}

#[test]
fn an_only_replica_is_repaired_from_tiered_storage_and_keeps_its_intact_segments() {
    let topic = ["remote.storage.enable=true", "local.retention.ms=3600000"];
    let site = Site::start(1, &[&TIER[..], &TIER_ALONE].concat(), &topic);
    site.fill(0..RECORDS);
    let stored = |number| {
        let files = contents(&site.folder.path().join(CLUSTER_ID));
        files.into_keys().find(|file| has_record(file, number))
    };
    // An object is in the store before its upload is recorded as finished.
    until("both closed segments are tiered", || {
        let topics = site.out(&["topic", "describe", TOPIC, "--json"]);
        let topics: serde_json::Value = serde_json::from_str(&topics).unwrap();
        topics[0]["partitions"][0]["remote_segments"] == 2
    });

    // The store's copy of the first segment is no better than the local one.
    flip_bit(&stored(5).unwrap(), "record 000005");
    site.damage_record(1, 80);
    site.klamm(&["cluster", "scrub"]);

    site.until_healthy();
    site.assert_serves(0..RECORDS);
    let events = site.out(&["cluster", "events", "--kind", "repair"]);
    assert!(
        events.contains("offsets 80 to 80 are repaired from tiered storage"),
        "{events}"
    );

    site.damage_record(1, 5);
    site.klamm(&["cluster", "scrub"]);
    site.until_health_names(&["loss:", "offsets 5 to 5"]);
}

#[test]
fn a_damaged_batch_in_tiered_storage_loses_no_other_batch() {
    let topic = ["remote.storage.enable=true", "local.retention.ms=3600000"];
    let site = Site::start(1, &[&TIER[..], &TIER_ALONE].concat(), &topic);
    site.fill(0..RECORDS);
    let stored = |number| {
        let files = contents(&site.folder.path().join(CLUSTER_ID));
        files.into_keys().find(|file| has_record(file, number))
    };
    until("the second segment is in the store", || {
        stored(80).is_some()
    });

    flip_bit(&stored(5).unwrap(), "record 000005");
    for number in [4, 5, 6, 20] {
        site.damage_record(1, number);
    }
    site.klamm(&["cluster", "scrub"]);

    site.until_health_names(&["loss:", "offsets 5 to 5"]);
    for number in [4, 6, 20] {
        let text = format!("offsets {number} to {number} are repaired from tiered storage");
        until("the intact batch is repaired", || {
            site.out(&["cluster", "events", "--kind", "repair"])
                .contains(&text)
        });
    }
    site.assert_serves((0..RECORDS).filter(|number| *number != 5));
}

#[test]
fn a_loss_stays_named_when_its_partition_moves() {
    let site = Site::start(2, &[], &[]);
    let move_to = |broker| {
        let reassign = ["partition", "reassign", "--topic", TOPIC, "--execute"];
        site.out(
            &[
                &reassign[..],
                &["--replication-factor", "1", "--to", broker],
            ]
            .concat(),
        );
    };
    move_to("1");
    site.fill(0..RECORDS);
    site.damage_record(1, 15);

    move_to("2");
    until("the old replica is gone", || !site.replica(1).exists());
    site.until_health_names(&["loss:", "broker 2", "offsets 15 to 15"]);
}
