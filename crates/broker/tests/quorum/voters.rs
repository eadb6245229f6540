//! What a quorum of several nodes does: elect, replicate, outlive its leader, take nodes in and let them go.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use klamm_broker::InitialControllers;
use klamm_broker::environment::{Clock, SystemClock};
use klamm_harness::in_process::{CLUSTER_ID, Cluster, Role, format_options};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::add_raft_voter_request::Listener;
use klamm_protocol::messages::update_features_request::FeatureUpdateKey;
use klamm_protocol::messages::{
    AddRaftVoterRequest, RemoveRaftVoterRequest, UpdateFeaturesRequest,
};
use klamm_quorum::{ReplicaKey, VoterEndpoint, VoterNode};

use crate::quorum::accidents::Accident;
use crate::quorum::leader::{alter_retention, ask_leader, decide, describe, elected, in_step};
use crate::quorum::stored::{directory_id, log_bytes, snapshots, voter_ports};

/// A leader that only falls silent is waited for longer than any test waits, so what happens before is not
/// for that reason.
const PATIENT: &str = "controller.quorum.fetch.timeout.ms=600000";
const THREE: &[Role] = &[Role::Controller; 3];

/// Returns controllers that the settings name. They have begun to start.
fn static_voters(settings: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(THREE, settings);
    (1..=3).for_each(|id| cluster.node_mut(id).begin());
    cluster
}

/// The nodes' metadata logs are the same bytes.
fn assert_same_logs(cluster: &Cluster) {
    let logs = [1, 2, 3].map(|id| (id, log_bytes(cluster.node(id))));
    let shortest = logs.iter().map(|(_, log)| log.len()).min().unwrap();
    assert!(shortest > 0);
    for (id, log) in &logs {
        assert!(
            log[..shortest] == logs[0].1[..shortest],
            "the log of node {id} is another"
        );
    }
}

#[test]
fn static_voters_elect_a_leader_replicate_and_outlive_it() {
    let mut cluster = static_voters(&[PATIENT]);
    for retention_ms in 1..=10 {
        decide(&cluster, retention_ms);
    }
    in_step(&cluster);
    assert_same_logs(&cluster);
    let old = elected(&cluster);
    cluster.kill(old);
    decide(&cluster, 11);
    assert_ne!(elected(&cluster), old);
    cluster.node_mut(old).begin();
    in_step(&cluster);
    decide(&cluster, 12);
    let described = in_step(&cluster);
    assert_eq!(described.current_voters.len(), 3);
    assert_same_logs(&cluster);
}

/// The machine's clocks, of which the wall clock can be set.
#[derive(Default)]
struct SetClock {
    ahead_ms: AtomicI64,
}

impl Clock for SetClock {
    fn now_ms(&self) -> i64 {
        SystemClock.now_ms() + self.ahead_ms.load(Ordering::Relaxed)
    }

    fn monotonic_ms(&self) -> i64 {
        SystemClock.monotonic_ms()
    }
}

#[test]
fn a_wall_clock_that_is_set_moves_nothing_but_timestamps() {
    let clock = Arc::new(SetClock::default());
    let mut cluster = Cluster::new(THREE, &[PATIENT]);
    for id in 1..=3 {
        cluster.node_mut(id).clock = clock.clone();
        cluster.node_mut(id).begin();
    }

    decide(&cluster, 1);
    let before = in_step(&cluster);
    for by_ms in [3_600_000, -7_200_000] {
        clock.ahead_ms.fetch_add(by_ms, Ordering::Relaxed);
        // The leader looks at its timers before each of them.
        decide(&cluster, 2);
        decide(&cluster, 3);
        let after = in_step(&cluster);
        assert_eq!(
            (after.leader_id, after.leader_epoch),
            (before.leader_id, before.leader_epoch)
        );
        let now_ms = clock.now_ms();
        for voter in after.current_voters {
            let age_ms = now_ms - voter.last_fetch_timestamp;
            assert!(
                (0..60_000).contains(&age_ms),
                "node {} fetched {age_ms} ms ago",
                voter.replica_id
            );
        }
    }
}

#[test]
fn a_leader_that_stops_hands_over_at_once() {
    let mut cluster = static_voters(&[PATIENT]);
    decide(&cluster, 1);
    in_step(&cluster);
    let old = elected(&cluster);
    cluster.stop(old);
    decide(&cluster, 2);
    cluster.node_mut(old).begin();
    in_step(&cluster);
    assert_same_logs(&cluster);
}

#[test]
fn what_only_the_old_leader_had_is_cut_back() {
    let mut cluster = static_voters(&[]);
    decide(&cluster, 1);
    in_step(&cluster);
    let old = elected(&cluster);
    let others: Vec<i32> = (1..=3).filter(|id| *id != old).collect();
    others.iter().for_each(|id| cluster.kill(*id));
    // The leader appends what it decides, and cannot commit it: it loses the lead before it can answer.
    let response = alter_retention(&cluster, old, 99);
    assert_eq!(response, ErrorCode::NOT_CONTROLLER);
    cluster.kill(old);
    others.iter().for_each(|id| cluster.node_mut(*id).begin());
    decide(&cluster, 2);
    cluster.node_mut(old).begin();
    decide(&cluster, 3);
    in_step(&cluster);
    assert_same_logs(&cluster);
}

/// A quorum of one whose voters are in the log, with snapshots taken all the time.
fn standalone(settings: &[&str]) -> Cluster {
    let mut cluster = Cluster::default();
    begin_member(&mut cluster, 1, InitialControllers::Standalone, settings);
    cluster
}

fn join(cluster: &mut Cluster, id: i32, settings: &[&str]) {
    begin_member(cluster, id, InitialControllers::Nobody, settings);
    in_step(cluster);
}

fn begin_member(cluster: &mut Cluster, id: i32, voters: InitialControllers, settings: &[&str]) {
    let dynamic = [
        "controller.quorum.bootstrap.servers=node1:9093",
        "metadata.log.max.record.bytes.between.snapshots=1",
    ];
    let node = cluster.add(id, Role::Controller, &[&dynamic, settings].concat());
    node.format(&format_options(CLUSTER_ID, voters)).unwrap();
    node.begin();
}

fn add_voter(cluster: &Cluster, id: i32) -> ErrorCode {
    let listener = Listener {
        name: "CONTROLLER".into(),
        host: format!("node{id}").into(),
        port: 9093,
    };
    let request = AddRaftVoterRequest {
        cluster_id: Some(CLUSTER_ID.into()),
        timeout_ms: 10_000,
        voter_id: id,
        voter_directory_id: directory_id(cluster.node(id)),
        listeners: vec![listener],
        ack_when_committed: true,
    };
    ask_leader(cluster, &request, 1).error_code
}

fn remove_voter(cluster: &Cluster, id: i32) -> ErrorCode {
    let request = RemoveRaftVoterRequest {
        cluster_id: Some(CLUSTER_ID.into()),
        voter_id: id,
        voter_directory_id: directory_id(cluster.node(id)),
    };
    ask_leader(cluster, &request, 0).error_code
}

/// Asks again if the leader has changed, as an admin client does. With a short fetch time-out, a busy
/// machine causes elections.
fn leaders_answer(cluster: &Cluster, ask: impl Fn() -> ErrorCode) -> ErrorCode {
    cluster.until("an answer of the leader", || {
        Some(ask()).filter(|code| *code != ErrorCode::NOT_LEADER_OR_FOLLOWER)
    })
}

fn voters(cluster: &Cluster) -> Vec<i32> {
    let mut ids: Vec<_> = in_step(cluster)
        .current_voters
        .iter()
        .map(|voter| voter.replica_id)
        .collect();
    ids.sort_unstable();
    ids
}

/// What is left of its log names it as the only voter, or names no voter, and its settings name no other node.
#[test]
fn the_first_voter_does_not_lead_alone_again_after_damage() {
    const NO_SNAPSHOTS: &[&str] = &["metadata.log.max.record.bytes.between.snapshots=1000000"];
    let mut cluster = standalone(NO_SNAPSHOTS);
    for id in [2, 3] {
        join(&mut cluster, id, NO_SNAPSHOTS);
        cluster.until("the vote", || add_voter(&cluster, id) == ErrorCode::NONE);
    }

    for accident in [Accident::Zeroed(".log"), Accident::FolderRemoved] {
        decide(&cluster, 1);
        in_step(&cluster);
        cluster.kill(1);
        accident.happen(cluster.node(1));
        cluster.node_mut(1).start();

        decide(&cluster, 2);
        cluster.until("the voters are back", || {
            voter_ports(cluster.node(1)).len() == 3
        });
        assert_same_logs(&cluster);
    }
}

#[test]
fn a_quorum_of_one_grows_to_three_and_shrinks() {
    let mut cluster = standalone(&[]);
    decide(&cluster, 1);
    cluster.until("a snapshot", || snapshots(cluster.node(1)).len() > 1);
    // An empty folder gets the snapshot first, and then the log.
    join(&mut cluster, 2, &[]);
    assert!(
        snapshots(cluster.node(2))
            .iter()
            .all(|name| !name.starts_with("00000000000000000000-"))
    );
    join(&mut cluster, 3, &[]);
    assert_eq!(voters(&cluster), [1]);
    assert_eq!(add_voter(&cluster, 2), ErrorCode::NONE);
    assert_eq!(add_voter(&cluster, 2), ErrorCode::DUPLICATE_VOTER);
    assert_eq!(add_voter(&cluster, 3), ErrorCode::NONE);
    assert_eq!(voters(&cluster), [1, 2, 3]);
    decide(&cluster, 2);
    in_step(&cluster);
    cluster.kill(1);
    decide(&cluster, 3);
    cluster.node_mut(1).begin();
    assert_eq!(voters(&cluster), [1, 2, 3]);
    assert_eq!(remove_voter(&cluster, 1), ErrorCode::NONE);
    assert_eq!(voters(&cluster), [2, 3]);
    assert_eq!(remove_voter(&cluster, 1), ErrorCode::VOTER_NOT_FOUND);
    // A leader that removes itself hands over.
    let leader = elected(&cluster);
    assert_eq!(remove_voter(&cluster, leader), ErrorCode::NONE);
    let left = if leader == 2 { 3 } else { 2 };
    assert_eq!(voters(&cluster), [left]);
    assert_eq!(elected(&cluster), left);
    decide(&cluster, 4);
    in_step(&cluster);
}

#[test]
fn a_voter_is_not_moved_to_an_endpoint_that_the_leader_cannot_reach() {
    let mut cluster = standalone(&[PATIENT]);
    join(&mut cluster, 2, &[PATIENT]);
    cluster.until("the vote", || add_voter(&cluster, 2) == ErrorCode::NONE);

    let update = |port| {
        let voter = VoterNode {
            key: ReplicaKey::new(2, directory_id(cluster.node(2))),
            endpoints: vec![VoterEndpoint {
                name: "CONTROLLER".to_owned(),
                host: "node2".to_owned(),
                port,
            }],
            kraft_versions: (0, 1),
        };
        let request = voter.to_update_request(CLUSTER_ID, in_step(&cluster).leader_epoch);
        ask_leader(&cluster, &request, 0).error_code
    };
    let before = voter_ports(cluster.node(1));
    assert_eq!(update(9099), ErrorCode::REQUEST_TIMED_OUT);
    assert_eq!(voter_ports(cluster.node(1)), before);
    cluster.until("the update", || update(9093) == ErrorCode::NONE);
}

#[test]
fn controllers_join_by_themselves_where_they_are_told_to() {
    let mut cluster = standalone(&[]);
    join(
        &mut cluster,
        2,
        &["controller.quorum.auto.join.enable=true"],
    );
    cluster.until("joining", || {
        describe(&cluster).is_some_and(|quorum| quorum.current_voters.len() == 2)
    });
    decide(&cluster, 1);
    in_step(&cluster);
}

fn raise_kraft_version(cluster: &Cluster) -> (ErrorCode, String) {
    let key = FeatureUpdateKey {
        feature: "kraft.version".into(),
        max_version_level: 1,
        upgrade_type: 1,
        ..FeatureUpdateKey::default()
    };
    let request = UpdateFeaturesRequest {
        timeout_ms: 10_000,
        feature_updates: vec![key],
        ..Default::default()
    };
    let response = ask_leader(cluster, &request, 2);
    (
        response.error_code,
        response.error_message.unwrap_or_default().into_owned(),
    )
}

#[test]
fn voters_of_the_settings_move_to_the_log_and_may_change_from_then_on() {
    // Voters describe themselves once in this time, so it cannot be `PATIENT`.
    let mut cluster = static_voters(&["controller.quorum.fetch.timeout.ms=5000"]);
    in_step(&cluster);
    let leader = elected(&cluster);
    let other = (1..=3).find(|id| *id != leader).unwrap();
    assert_eq!(
        leaders_answer(&cluster, || remove_voter(&cluster, other)),
        ErrorCode::UNSUPPORTED_VERSION
    );
    // Each voter tells the leader what it is, in its time.
    let raised = cluster.until("the voters' descriptions", || {
        match raise_kraft_version(&cluster) {
            (ErrorCode::INVALID_UPDATE_VERSION | ErrorCode::NOT_CONTROLLER, _) => None,
            raised => Some(raised),
        }
    });
    assert_eq!(raised, (ErrorCode::NONE, String::new()));
    let described = in_step(&cluster);
    for voter in &described.current_voters {
        assert_eq!(
            voter.replica_directory_id,
            directory_id(cluster.node(voter.replica_id))
        );
    }
    assert_same_logs(&cluster);
    let leader = elected(&cluster);
    let other = (1..=3).find(|id| *id != leader).unwrap();
    let removed = leaders_answer(&cluster, || remove_voter(&cluster, other));
    assert_eq!(removed, ErrorCode::NONE);
    assert_eq!(voters(&cluster).len(), 2);
    let added = leaders_answer(&cluster, || add_voter(&cluster, other));
    assert_eq!(added, ErrorCode::NONE);
    // The settings still name the voters; the log is what counts.
    (1..=3).for_each(|id| cluster.kill(id));
    (1..=3).for_each(|id| cluster.node_mut(id).begin());
    decide(&cluster, 1);
    assert_eq!(voters(&cluster), [1, 2, 3]);
    assert_eq!(
        raise_kraft_version(&cluster).0,
        ErrorCode::NONE,
        "it is at that level"
    );
}

#[test]
fn a_level_is_refused_while_voters_have_not_said_what_they_support() {
    // They tell it after as long as they wait for a leader.
    let cluster = static_voters(&[PATIENT]);
    let silent = cluster.until("registration", || match raise_kraft_version(&cluster) {
        (ErrorCode::INVALID_UPDATE_VERSION, message) if message.contains("not registered") => None,
        (error, message) => Some((error, message)),
    });
    assert_eq!(silent.0, ErrorCode::INVALID_UPDATE_VERSION);
    assert!(silent.1.contains("has not yet reported"), "{}", silent.1);
}

#[test]
fn what_a_snapshot_replaces_is_forgotten() {
    let mut cluster = standalone(&["metadata.max.retention.bytes=1"]);
    let bootstrap = "00000000000000000000-0000000000.checkpoint";
    for retention_ms in 1..=3 {
        let before = snapshots(cluster.node(1));
        decide(&cluster, retention_ms);
        cluster.until("a snapshot", || {
            let names = snapshots(cluster.node(1));
            names.len() == 1 && names != before && names[0] != bootstrap
        });
    }
    // The log no longer has what the snapshot has; both a new node and a restart go on from there.
    join(&mut cluster, 2, &[]);
    cluster.kill(1);
    cluster.node_mut(1).begin();
    decide(&cluster, 4);
    in_step(&cluster);
}

#[test]
fn a_voter_that_listens_elsewhere_has_its_description_replaced() {
    // The leader must outlast the restart: it could not ask for a vote at the old address.
    let mut cluster = standalone(&["controller.quorum.fetch.timeout.ms=60000"]);
    join(&mut cluster, 2, &["controller.quorum.fetch.timeout.ms=500"]);
    assert_eq!(add_voter(&cluster, 2), ErrorCode::NONE);
    in_step(&cluster);
    cluster.stop(2);
    cluster
        .node_mut(2)
        .set(&["listeners=CONTROLLER://node2:9094"]);
    cluster.node_mut(2).begin();
    cluster.until("the new description", || {
        voter_ports(cluster.node(1)).contains(&(2, 9094))
    });
    decide(&cluster, 1);
    in_step(&cluster);
}
