//! A damaged metadata log becomes whole without a person, on running and on stopped nodes.

use std::io;

use klamm_broker::InitialControllers;
use klamm_harness::in_process::{CLUSTER_ID, Cluster, Role, format_options};
use klamm_log::disk::simulated::{Fault, Operation};

use crate::quorum::accidents::Accident::{self, *};
use crate::quorum::accidents::{create_everywhere, files, has_topic, kept, topics};
use crate::quorum::leader::{describe, elected};

const THREE_AND_A_BROKER: &[Role] = &[
    Role::Controller,
    Role::Controller,
    Role::Controller,
    Role::Broker,
];
const BROKER: i32 = 4;
const SNAPSHOTS: &[&str] = &[
    "metadata.log.max.snapshot.interval.ms=1",
    "metadata.max.retention.bytes=1",
    // Without no-op records the newest snapshot stays the only one.
    "metadata.max.idle.interval.ms=0",
];

fn add_broker(cluster: &mut Cluster, id: i32, voters: &str) {
    let node = cluster.add(
        id,
        Role::Broker,
        &[&format!("controller.quorum.voters={voters}")],
    );
    node.format(&format_options(CLUSTER_ID, InitialControllers::Configured))
        .unwrap();
    node.start();
}

fn wait_for_snapshot(cluster: &Cluster, id: i32, topic: &str) {
    cluster.until("a snapshot replaces the log", || {
        let mut snapshots = files(cluster.node(id));
        snapshots.retain(|path, _| {
            path.extension()
                .is_some_and(|ending| ending == "checkpoint")
        });
        let names = |bytes: &Vec<u8>| {
            bytes
                .windows(topic.len())
                .any(|part| part == topic.as_bytes())
        };
        snapshots.len() == 1 && snapshots.values().all(names)
    });
}

/// Has each accident happen to a node that is down, after a clean stop and after a crash in turn.
fn repair_at_start(cluster: &mut Cluster, id: i32, accidents: &[Accident], has_snapshots: bool) {
    for (number, accident) in accidents.iter().enumerate() {
        let topic = format!("before-{id}-{number}");
        create_everywhere(cluster, BROKER, &topic);
        if has_snapshots {
            wait_for_snapshot(cluster, id, &topic);
        }
        if number % 2 == 0 {
            cluster.stop(id);
        } else {
            cluster.kill(id);
        }

        let damaged = accident.happen(cluster.node(id));
        cluster.node_mut(id).start();
        cluster.until("the records are back", || {
            has_topic(cluster.node(id), &topic)
        });
        if let Some(bytes) = damaged {
            assert!(kept(cluster.node(id)).contains(&bytes), "{accident:?}");
        }
    }
}

#[test]
fn a_voter_fetches_a_damaged_log_again_and_keeps_the_old_files() {
    let mut cluster = Cluster::started(THREE_AND_A_BROKER);
    let accidents = [
        Flipped(".log"),
        Flipped(".log"),
        LastBitFlipped(".log"),
        Zeroed(".log"),
        Unreadable(".log"),
        Emptied(".log"),
        Removed(".log"),
        Zeroed("quorum-state"),
        Removed("quorum-state"),
        FolderRemoved,
        FolderAndLedgerRemoved,
    ];
    repair_at_start(&mut cluster, 1, &accidents, false);

    // It votes and acknowledges again.
    create_everywhere(&cluster, BROKER, "whole");
    create_everywhere(&cluster, BROKER, "whole-again");
    cluster.kill(2);
    create_everywhere(&cluster, BROKER, "with-its-vote");
    assert_eq!(topics(&cluster, BROKER).len(), accidents.len() + 3);
}

#[test]
fn a_voter_and_a_broker_fetch_a_damaged_snapshot_again() {
    let mut cluster = Cluster::started_with(THREE_AND_A_BROKER, SNAPSHOTS);
    let accidents = [Flipped(".checkpoint"), Removed(".checkpoint")];
    repair_at_start(&mut cluster, 1, &accidents, true);
    repair_at_start(&mut cluster, BROKER, &accidents[..1], true);
    assert_eq!(topics(&cluster, BROKER).len(), 3);
}

#[test]
fn damaged_voters_wait_for_the_one_that_has_their_records() {
    let mut cluster = Cluster::started(THREE_AND_A_BROKER);
    create_everywhere(&cluster, BROKER, "on-all");
    cluster.kill(3);
    create_everywhere(&cluster, BROKER, "on-two");
    for id in [BROKER, 1, 2] {
        cluster.kill(id);
    }

    // After a crash, a log without its second half looks like one with a torn write.
    Flipped(".log").happen(cluster.node(2));
    cluster.node_mut(2).begin();
    cluster.node_mut(3).begin();
    cluster
        .node_mut(BROKER)
        .set(&["initial.broker.registration.timeout.ms=8000"]);
    cluster.node_mut(BROKER).begin();
    let refusal = cluster.node(BROKER).refusal();
    assert!(refusal.contains("could not register"), "{refusal}");
    cluster.kill(BROKER);

    cluster.kill(3);
    FolderRemoved.happen(cluster.node(3));
    cluster.start_all(&[1, 3]);
    cluster
        .node_mut(BROKER)
        .set(&["initial.broker.registration.timeout.ms=60000"]);
    cluster.node_mut(BROKER).start();
    create_everywhere(&cluster, BROKER, "later");
    assert_eq!(topics(&cluster, BROKER), ["later", "on-all", "on-two"]);
}

#[test]
fn damage_in_the_active_controllers_log_does_not_keep_a_new_node_out() {
    // The latest bytes of a log are served from memory, so the damage must lie before them.
    let long_name = |number: usize| format!("{number}-{}", "x".repeat(200));
    for accident in [Flipped(".log"), Unreadable(".log"), Emptied(".log")] {
        let mut cluster = Cluster::started(&[Role::Controller, Role::Broker]);
        for number in 0..40 {
            cluster.create_topic(2, &long_name(number), 1);
        }
        create_everywhere(&cluster, 2, "orders");
        accident.happen(cluster.node(1));

        add_broker(&mut cluster, 3, "1@node1:9093");
        assert_eq!(topics(&cluster, 3).len(), 41, "{accident:?}");
        assert_ne!(kept(cluster.node(1)).len(), 0, "{accident:?}");

        // The only voter has repaired its files while it still could.
        cluster.kill(1);
        cluster.node_mut(1).start();
        create_everywhere(&cluster, 3, "later");
    }
}

#[test]
fn a_damaged_snapshot_of_the_active_controller_does_not_keep_a_new_node_out() {
    for accident in [Flipped(".checkpoint"), Removed(".checkpoint")] {
        let mut cluster = Cluster::started_with(&[Role::Controller, Role::Broker], SNAPSHOTS);
        create_everywhere(&cluster, 2, "orders");
        wait_for_snapshot(&cluster, 1, "orders");
        accident.happen(cluster.node(1));

        add_broker(&mut cluster, 3, "1@node1:9093");
        assert_eq!(topics(&cluster, 3), ["orders"], "{accident:?}");
    }
}

#[test]
fn an_active_controller_that_cannot_read_its_new_files_either_resigns() {
    let mut cluster = Cluster::started(THREE_AND_A_BROKER);
    create_everywhere(&cluster, BROKER, "orders");
    let leader = elected(&cluster);
    let fault = Fault::always(
        Operation::Read,
        "__cluster_metadata-0/0",
        io::ErrorKind::Other,
    );
    cluster.node(leader).disk().inject(fault);

    add_broker(&mut cluster, 5, "1@node1:9093,2@node2:9093,3@node3:9093");
    assert_eq!(topics(&cluster, 5), ["orders"]);
    cluster.until("another leader", || {
        describe(&cluster).is_some_and(|quorum| quorum.leader_id >= 0 && quorum.leader_id != leader)
    });
}

#[test]
fn a_scrub_repairs_the_only_voter_while_it_runs() {
    let mut cluster = Cluster::started_with(&[Role::Both], &["klamm.scrub.interval.ms=200"]);
    let accidents = [
        Flipped(".log"),
        Removed(".checkpoint"),
        Zeroed("quorum-state"),
        Removed(".log"),
        FolderRemoved,
    ];
    for (number, accident) in accidents.iter().enumerate() {
        create_everywhere(&cluster, 1, &format!("topic-{number}"));
        let snapshot_name = || {
            let mut paths = files(cluster.node(1)).into_keys();
            paths.rfind(|path| {
                path.extension()
                    .is_some_and(|ending| ending == "checkpoint")
            })
        };
        let before = snapshot_name();
        accident.happen(cluster.node(1));

        // The new segment is the last file of a rewrite.
        cluster.until("the log is written again", || {
            let Some(snapshot) = snapshot_name().filter(|name| Some(name) > before.as_ref()) else {
                return false;
            };
            let offset = &snapshot.file_name().unwrap().to_str().unwrap()[..20];
            files(cluster.node(1)).contains_key(&snapshot.with_file_name(format!("{offset}.log")))
        });
    }

    create_everywhere(&cluster, 1, "last");
    cluster.kill(1);
    cluster.node_mut(1).start();
    assert_eq!(topics(&cluster, 1).len(), accidents.len() + 1);
}

#[test]
fn the_only_voter_repairs_at_its_start_what_has_cost_no_record() {
    let mut cluster = Cluster::started(&[Role::Both]);
    create_everywhere(&cluster, 1, "orders");
    let accidents = [
        Flipped(".checkpoint"),
        Zeroed("quorum-state"),
        Removed("quorum-state"),
    ];
    for accident in accidents {
        cluster.stop(1);
        accident.happen(cluster.node(1));
        cluster.node_mut(1).start();
        assert_eq!(topics(&cluster, 1), ["orders"], "{accident:?}");
    }
}

/// Followers would be told to truncate committed records.
#[test]
fn wrong_epochs_in_the_checkpoint_are_taken_from_the_batches_again() {
    let mut cluster = Cluster::started(&[Role::Both]);
    cluster.stop(1);
    cluster.node_mut(1).start();
    cluster.stop(1);

    let epochs = |cluster: &Cluster| {
        let mut all = files(cluster.node(1)).into_iter();
        let (path, bytes) = all
            .find(|(path, _)| path.ends_with("leader-epoch-checkpoint"))
            .unwrap();
        (path, String::from_utf8(bytes).unwrap())
    };
    let (path, text) = epochs(&cluster);
    let last_digit = text.len() - 2;
    let wrong = [text.as_bytes()[last_digit] ^ 1];
    let disk = cluster.node(1).disk();
    disk.corrupt(&path, last_digit as u64, &wrong).unwrap();

    cluster.node_mut(1).start();
    cluster.stop(1);
    let second_epoch = text.lines().last().unwrap();
    assert!(epochs(&cluster).1.lines().any(|line| line == second_epoch));
}
