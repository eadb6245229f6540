//! A quorum that has lost its metadata: no node gives its copy up, and a recovery goes on from the best one.

use std::path::{Path, PathBuf};

use klamm_broker::{InitialController, InitialControllers, RecoveryError};
use klamm_harness::in_process::{CLUSTER_ID, Cluster, Role, format_options};
use klamm_protocol::Uuid;

use crate::quorum::accidents::{
    Accident, FOLDER, LEDGER, copy_directory, create_everywhere, files, has_topic, topics,
};
use crate::quorum::leader::{decide, describe, elected, in_step};

const LAST_COPY: &str = "/data/__cluster_metadata-0 may be the last copy of the metadata";
const RECOVERED: &str = "The quorum was recovered from another copy";

/// Gives a stopped controller an empty disk with the cluster's id.
fn new_disk(cluster: &Cluster, id: i32, voters: InitialControllers) {
    let node = cluster.node(id);
    node.disk().erase(Path::new("/data")).unwrap();
    node.format(&format_options(CLUSTER_ID, voters)).unwrap();
}

/// Returns a stopped controller 1 and broker 2, which have had the topic `orders`.
fn young(settings: &[&str]) -> Cluster {
    let mut cluster = Cluster::started_with(&[Role::Controller, Role::Broker], settings);
    create_everywhere(&cluster, 2, "orders");
    cluster.stop(2);
    cluster.stop(1);
    cluster
}

/// Starts the broker, and returns why it gives up. Its copy must be as it was.
fn refusal_of_broker(cluster: &mut Cluster) -> String {
    let records = |cluster: &Cluster| {
        let mut all = files(cluster.node(2));
        all.retain(|path, _| {
            path.extension()
                .is_some_and(|ending| ending == "log" || ending == "checkpoint")
        });
        all
    };
    let before = records(cluster);
    cluster.node_mut(2).begin();
    let refusal = cluster.node(2).refusal();
    cluster.kill(2);

    assert!(records(cluster) == before, "{refusal}");
    assert!(has_topic(cluster.node(2), "orders"));
    refusal
}

fn recover(cluster: &Cluster, id: i32, from: &[i32]) -> klamm_broker::Recovery {
    let copies: Vec<PathBuf> = from
        .iter()
        .map(|from| copy_directory(cluster, *from, id))
        .collect();
    let node = cluster.node(id);
    let before = files(node);
    node.recover_quorum(&copies, false).unwrap();
    assert!(files(node) == before, "a plan changes nothing");
    node.recover_quorum(&copies, true).unwrap()
}

#[test]
fn a_broker_keeps_the_last_copy_whatever_a_new_controller_has_written_since() {
    const SNAPSHOTS: &str = "metadata.log.max.record.bytes.between.snapshots=1";
    for (decisions, has_snapshot) in [(0, false), (60, false), (60, true)] {
        let mut cluster = young(&[]);
        new_disk(&cluster, 1, InitialControllers::Configured);
        if has_snapshot {
            cluster
                .node_mut(1)
                .set(&[SNAPSHOTS, "metadata.max.retention.bytes=1"]);
        }
        cluster.node_mut(1).start();
        for retention_ms in 0..decisions {
            decide(&cluster, 1000 + retention_ms);
        }
        cluster.until("the snapshot", || {
            let is_late = |path: &PathBuf| {
                let name = path.file_name().unwrap().to_str().unwrap();
                name.ends_with(".checkpoint") && name > "00000000000000000060"
            };
            !has_snapshot || files(cluster.node(1)).keys().any(is_late)
        });

        // A second start must not get further than the first.
        for _ in 0..2 {
            let refusal = refusal_of_broker(&mut cluster);
            assert!(refusal.contains(LAST_COPY), "{refusal}");
        }

        cluster.stop(1);
        let recovery = recover(&cluster, 1, &[2]);
        assert_eq!((recovery.chosen, recovery.gives_up_own), (1, true));
        cluster.start_all(&[1, 2]);
        create_everywhere(&cluster, 2, "later");
        assert_eq!(topics(&cluster, 2), ["later", "orders"]);
    }
}

#[test]
fn a_broker_in_a_later_epoch_says_why_it_waits_and_can_give_its_copy_up() {
    let mut cluster = young(&["initial.broker.registration.timeout.ms=4000"]);
    cluster.start_all(&[1]);
    cluster.start_all(&[2]);
    cluster.stop(2);
    cluster.stop(1);
    new_disk(&cluster, 1, InitialControllers::Configured);
    cluster.node_mut(1).start();

    let refusal = refusal_of_broker(&mut cluster);
    let cause = "controller 1 leads the metadata quorum in epoch 1, but this node has seen epoch 2";
    assert!(
        refusal.contains(cause) && refusal.contains(LAST_COPY),
        "{refusal}"
    );

    assert!(refusal.contains(LEDGER), "{refusal}");
    for path in [FOLDER, LEDGER] {
        cluster.node(2).disk().erase(Path::new(path)).unwrap();
    }
    cluster.node_mut(2).start();
    assert_eq!(topics(&cluster, 2), [""; 0]);
}

#[test]
fn the_only_voter_does_not_start_without_records_that_a_broker_has() {
    let mut cluster = young(&[]);
    cluster.start_all(&[1, 2]);
    create_everywhere(&cluster, 2, "payments");
    cluster.kill(2);
    cluster.kill(1);
    Accident::Flipped(".log").happen(cluster.node(1));

    let before = files(cluster.node(1));
    cluster.node_mut(1).begin();
    let refusal = cluster.node(1).refusal();
    cluster.kill(1);
    let names_file = refusal.starts_with(&format!("{FOLDER}/00000000000000000000.log: "));
    assert!(
        names_file && refusal.contains("`klamm quorum recover`"),
        "{refusal}"
    );
    assert!(files(cluster.node(1)) == before);

    // Its own copy is not the best one, and the broker does not follow it.
    let recovery = recover(&cluster, 1, &[]);
    assert!(recovery.former_end_offset.is_some());
    assert_eq!(recovery.unseen_nodes, [2]);
    cluster.node_mut(1).start();
    let refusal = refusal_of_broker(&mut cluster);
    assert!(refusal.contains(RECOVERED), "{refusal}");

    cluster.stop(1);
    assert_eq!(recover(&cluster, 1, &[2]).chosen, 1);
    cluster.start_all(&[1, 2]);
    assert_eq!(topics(&cluster, 2), ["orders", "payments"]);
    let metadata = cluster.metadata(2);
    assert!(metadata.topics[0].partitions[0].leader_epoch >= 1000);
}

#[test]
fn one_of_three_dynamic_voters_goes_on_alone_and_the_others_are_fenced() {
    let first = (1..=3).map(|node_id| InitialController {
        node_id,
        address: format!("node{node_id}:9093").parse().unwrap(),
        directory_id: Uuid([node_id as u8; 16]),
    });
    let first = InitialControllers::Named(first.collect());
    let mut cluster = Cluster::default();
    for id in 1..=4 {
        let (role, voters) = match id {
            4 => (Role::Broker, InitialControllers::Nobody),
            _ => (Role::Controller, first.clone()),
        };
        let servers = "controller.quorum.bootstrap.servers=node1:9093,node2:9093,node3:9093";
        let node = cluster.add(id, role, &[servers]);
        node.format(&format_options(CLUSTER_ID, voters)).unwrap();
    }
    cluster.start_all(&[1, 2, 3, 4]);
    create_everywhere(&cluster, 4, "orders");
    cluster.stop(4);
    for id in 1..=3 {
        cluster.kill(id);
    }

    new_disk(&cluster, 1, InitialControllers::Nobody);
    let recovery = recover(&cluster, 1, &[2, 3, 4]);
    assert_eq!(
        (recovery.voters, recovery.removed_voters),
        (vec![1], vec![2, 3])
    );
    cluster.start_all(&[1, 4]);
    create_everywhere(&cluster, 4, "later");

    cluster.start_all(&[2]);
    cluster.start_all(&[3]);
    let quorum = in_step(&cluster);
    assert_eq!((quorum.leader_id, quorum.current_voters.len()), (1, 1));
    assert_eq!(topics(&cluster, 4), ["later", "orders"]);
}

#[test]
fn static_voters_are_recovered_one_after_the_other() {
    let roles = [
        Role::Controller,
        Role::Controller,
        Role::Controller,
        Role::Broker,
    ];
    let mut cluster = Cluster::started(&roles);
    create_everywhere(&cluster, 4, "orders");
    for id in [4, 1, 2, 3] {
        cluster.stop(id);
    }
    for id in 1..=3 {
        new_disk(&cluster, id, InitialControllers::Configured);
    }

    let first = recover(&cluster, 1, &[4]);
    assert!(first.is_static && first.voters == [1, 2, 3]);
    let second = recover(&cluster, 2, &[1]);
    cluster.start_all(&[1, 2]);
    cluster.start_all(&[3, 4]);
    create_everywhere(&cluster, 4, "later");
    assert_eq!(topics(&cluster, 4), ["later", "orders"]);
    assert!(describe(&cluster).unwrap().leader_epoch > second.epoch);
}

#[test]
fn a_reformatted_voter_that_a_recovery_has_left_out_stops_until_it_is_emptied() {
    let roles = [
        Role::Controller,
        Role::Controller,
        Role::Controller,
        Role::Broker,
    ];
    let mut cluster = Cluster::started(&roles);
    create_everywhere(&cluster, 4, "orders");
    // The real log is the longer one, so offsets and epochs alone show no difference.
    for retention_ms in 0..60 {
        decide(&cluster, 1000 + retention_ms);
    }
    in_step(&cluster);
    for id in [4, 1, 2, 3] {
        cluster.kill(id);
    }

    for id in 1..=3 {
        new_disk(&cluster, id, InitialControllers::Configured);
    }
    cluster.start_all(&[1, 2, 3]);
    // A voter stores that a record is committed when it flushes a later one.
    for retention_ms in 0..3 {
        decide(&cluster, 1000 + retention_ms);
        in_step(&cluster);
    }
    for id in 1..=3 {
        cluster.kill(id);
    }

    recover(&cluster, 1, &[4]);
    recover(&cluster, 2, &[1]);
    cluster.start_all(&[1, 2]);
    // A second start must not get further than the first.
    for _ in 0..2 {
        cluster.node_mut(3).begin();
        let refusal = cluster.node(3).refusal();
        cluster.kill(3);
        assert!(
            refusal.contains(RECOVERED) && !refusal.contains("--from"),
            "{refusal}"
        );
        assert!(!has_topic(cluster.node(3), "orders"));
    }

    for path in [FOLDER, LEDGER] {
        cluster.node(3).disk().erase(Path::new(path)).unwrap();
    }
    cluster.start_all(&[3, 4]);
    create_everywhere(&cluster, 4, "later");
    assert_eq!(topics(&cluster, 4), ["later", "orders"]);
}

#[test]
fn a_voter_keeps_the_last_copy_from_a_majority_that_was_reformatted() {
    const SNAPSHOTS: &str = "metadata.log.max.record.bytes.between.snapshots=1";
    let roles = [
        Role::Controller,
        Role::Controller,
        Role::Controller,
        Role::Broker,
    ];
    for settings in [&[][..], &[SNAPSHOTS]] {
        let mut cluster = Cluster::started_with(&roles, settings);
        create_everywhere(&cluster, 4, "orders");
        for retention_ms in 0..2 {
            decide(&cluster, 1000 + retention_ms);
            in_step(&cluster);
        }
        let former = in_step(&cluster);
        // Without a witness in the log after the snapshot, the snapshot's last batch serves.
        cluster.until("the snapshot", || {
            let is_late = |path: &PathBuf| {
                let name = path.file_name().unwrap().to_str().unwrap();
                name.ends_with(".checkpoint") && *name >= *format!("{:020}", former.high_watermark)
            };
            settings.is_empty() || files(cluster.node(3)).keys().any(is_late)
        });
        for id in [4, 3, 2, 1] {
            cluster.kill(id);
        }

        for id in [1, 2] {
            new_disk(&cluster, id, InitialControllers::Configured);
        }
        cluster.start_all(&[1, 2]);
        // A node follows no second leader of an epoch, and so would not compare its log.
        while in_step(&cluster).leader_epoch <= former.leader_epoch {
            let leader = elected(&cluster);
            cluster.kill(leader);
            cluster.start_all(&[leader]);
        }
        for retention_ms in 0..60 {
            decide(&cluster, 1000 + retention_ms);
        }

        cluster.node_mut(3).begin();
        let refusal = cluster.node(3).refusal();
        cluster.kill(3);
        assert!(refusal.contains(LAST_COPY), "{refusal}");
        assert!(has_topic(cluster.node(3), "orders"));
    }
}

#[test]
fn a_recovery_joins_the_intact_parts_of_voters_that_are_all_damaged() {
    let roles = [
        Role::Controller,
        Role::Controller,
        Role::Controller,
        Role::Broker,
    ];
    let mut cluster = Cluster::started(&roles);
    let names = ["first", "middle-1", "middle-2", "middle-3", "newest"];
    for name in names {
        create_everywhere(&cluster, 4, name);
    }
    for id in [4, 1, 2, 3] {
        cluster.kill(id);
    }

    for id in 1..=3 {
        let name = if id == 2 { "first" } else { names[id as usize] };
        let node = cluster.node(id);
        let damage = files(node).into_iter().find_map(|(path, bytes)| {
            let position = bytes
                .windows(name.len())
                .position(|part| part == name.as_bytes())?;
            Some((path, position as u64))
        });
        let (path, position) = damage.unwrap();
        node.disk().corrupt(&path, position, b"?").unwrap();
    }

    let first = recover(&cluster, 1, &[2, 3]);
    assert!(first.joined_offsets > 0);
    recover(&cluster, 2, &[1]);
    cluster.start_all(&[1, 2]);
    cluster.start_all(&[3, 4]);
    create_everywhere(&cluster, 4, "recovered");
    assert_eq!(topics(&cluster, 4)[..5], names);
}

#[test]
fn a_recovery_refuses_what_it_cannot_trust() {
    let mut cluster = young(&[]);
    let of_broker = copy_directory(&cluster, 2, 1);
    let refused = |cluster: &Cluster, id, from: &[PathBuf]| {
        cluster.node(id).recover_quorum(from, true).unwrap_err()
    };
    assert!(matches!(
        refused(&cluster, 2, &[]),
        RecoveryError::NoController(2)
    ));
    assert!(matches!(
        refused(&cluster, 1, &["/typo".into()]),
        RecoveryError::Blank(_)
    ));

    new_disk(&cluster, 1, InitialControllers::Configured);
    assert!(matches!(refused(&cluster, 1, &[]), RecoveryError::NoCopy));
    cluster.node_mut(1).start();
    assert!(matches!(refused(&cluster, 1, &[]), RecoveryError::Dirs(_)));
    cluster.stop(1);

    let both = [of_broker.clone(), copy_directory(&cluster, 1, 1)];
    assert!(matches!(
        refused(&cluster, 1, &both),
        RecoveryError::Histories { .. }
    ));

    let node = cluster.node(1);
    node.disk().erase(Path::new("/data")).unwrap();
    node.format(&format_options("another", InitialControllers::Configured))
        .unwrap();
    assert!(matches!(
        refused(&cluster, 1, &[of_broker]),
        RecoveryError::OtherCluster { .. }
    ));
}
