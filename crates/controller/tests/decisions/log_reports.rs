//! Elections among logs that may be short or damaged.

use klamm_metadata::MetadataRecord;
use klamm_metadata::partition::NO_LEADER;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};
use klamm_protocol::messages::broker_heartbeat_request::KlammLog;
use klamm_protocol::messages::{
    AssignReplicasToDirsRequest, BrokerRegistrationRequest, ConfigRecord, ElectLeadersRequest,
    FeatureLevelRecord, PartitionChangeRecord, UnregisterBrokerRequest,
};

use crate::cluster::{Cluster, directory, registration};
use crate::several_brokers::{propose, reassign};

/// Returns a cluster whose controller does not know yet whether its brokers report their logs.
pub(crate) fn with_brokers(ids: &[i32]) -> Cluster {
    let mut cluster = Cluster::with_brokers(ids);
    cluster.fail_over();
    cluster
}

fn three() -> Cluster {
    let mut cluster = with_brokers(&[1, 2, 3]);
    cluster.create_assigned("t", &[&[1, 2, 3]]);
    cluster
}

/// Returns a cluster with `min.insync.replicas=2`, in which broker 3 is offline and dropped.
fn two_in_sync(has_elr: bool) -> Cluster {
    let mut cluster = three();
    cluster.commit(&[min_isr("2"), elr_feature(has_elr)]);
    fence(&mut cluster, 3);
    cluster
}

/// All brokers have crashed, and register again in order. Broker 3 counts as the last leader.
fn crashed() -> Cluster {
    let mut cluster = three();
    restart(&mut cluster, &[1, 2, 3]);
    assert_eq!(*cluster.partition("t", 0).last_known_elr, [3]);
    cluster
}

/// The brokers register again after a crash.
fn restart(cluster: &mut Cluster, ids: &[i32]) {
    for &id in ids {
        restart_on(cluster, id, id);
    }
}

fn restart_on(cluster: &mut Cluster, id: i32, disk: i32) {
    let epoch = cluster.epoch(id).unwrap();
    cluster.controller.lose_contact(id, epoch);
    let request = BrokerRegistrationRequest {
        log_dirs: vec![directory(disk)],
        ..registration(id, 1000 + cluster.next_offset as u128)
    };
    cluster.register(&request).unwrap();
}

/// The broker reports that its replica is on this disk.
pub(crate) fn assign_directory(cluster: &mut Cluster, id: i32, disk: i32) {
    let topic = TopicData {
        topic_id: cluster.topic("t").id,
        partitions: vec![PartitionData { partition_index: 0 }],
    };
    let request = AssignReplicasToDirsRequest {
        broker_id: id,
        broker_epoch: cluster.epoch(id).unwrap(),
        directories: vec![DirectoryData {
            id: directory(disk),
            topics: vec![topic],
        }],
    };
    cluster.decide(|controller, _| controller.assign_replicas_to_dirs(&request));
}

fn fence(cluster: &mut Cluster, id: i32) {
    cluster.decide(|controller, _| controller.fence_overdue(id));
}

fn elect_unclean(cluster: &mut Cluster) {
    let request = ElectLeadersRequest {
        election_type: 1,
        topic_partitions: None,
        ..Default::default()
    };
    cluster.decide(|controller, _| controller.elect_leaders(&request));
}

/// The leader reports where the dropped replicas end.
pub(crate) fn report_dropped(cluster: &mut Cluster, end_offset: i64) {
    let isr = cluster.partition("t", 0).isr.clone();
    let code = propose(cluster, &isr, |request| {
        request.topics[0].partitions[0].klamm_dropped_end_offset = end_offset;
    });
    assert_eq!(code, ErrorCode::NONE);
}

/// Changes the partition as a controller does that knows only Kafka's fields.
pub(crate) fn foreign_change(cluster: &mut Cluster, edit: impl FnOnce(&mut PartitionChangeRecord)) {
    let mut change = PartitionChangeRecord {
        topic_id: cluster.topic("t").id,
        partition_id: 0,
        ..Default::default()
    };
    edit(&mut change);
    cluster.commit(&[MetadataRecord::PartitionChange(change)]);
}

pub(crate) fn elr_feature(is_enabled: bool) -> MetadataRecord<'static> {
    MetadataRecord::FeatureLevel(FeatureLevelRecord {
        name: "eligible.leader.replicas.version".into(),
        feature_level: is_enabled.into(),
    })
}

pub(crate) fn min_isr(value: &'static str) -> MetadataRecord<'static> {
    MetadataRecord::Config(ConfigRecord {
        resource_type: 2,
        resource_name: "t".into(),
        name: "min.insync.replicas".into(),
        value: Some(value.into()),
    })
}

fn log(last_epoch: i32, end_offset: i64) -> KlammLog {
    KlammLog {
        last_epoch,
        end_offset,
        committed_offset: -1,
        ..KlammLog::default()
    }
}

fn short(end_offset: i64, committed_offset: i64) -> KlammLog {
    KlammLog {
        committed_offset,
        ..log(0, end_offset)
    }
}

/// Returns whether the broker is fenced after its heartbeat.
fn report(cluster: &mut Cluster, id: i32, log: KlammLog) -> bool {
    let log = KlammLog {
        topic_id: cluster.topic("t").id,
        leader_epoch: cluster.partition("t", 0).leader_epoch,
        ..log
    };
    let response = cluster.heartbeat(id, |request| {
        request.klamm_reports_logs = true;
        request.klamm_reports_isr_logs = true;
        request.klamm_logs = vec![log];
    });
    response.is_fenced
}

fn leader(cluster: &Cluster) -> i32 {
    cluster.partition("t", 0).leader
}

pub(crate) fn awaited(cluster: &Cluster) -> Vec<i32> {
    let awaited = cluster.controller.awaited_logs().into_iter();
    awaited.flat_map(|logs| logs.broker_ids).collect()
}

#[test]
fn after_a_crash_of_all_the_latest_epoch_wins_and_then_the_longest_log() {
    let cases = [
        ([log(0, 200), log(0, 199), short(10, 200)], 1),
        ([log(0, 300), log(1, 200), log(1, 190)], 2),
        ([log(0, 50), log(0, 50), log(-1, 90)], 3),
        // A dropped replica's later epoch may be uncommitted, and counts only if records are missing.
        ([log(1, 250), log(0, 100), log(0, 200)], 3),
        ([log(1, 250), log(0, 100), short(200, 220)], 1),
        // No leader has had that epoch.
        ([log(0, 200), log(1 << 20, 100), log(0, 150)], 1),
    ];
    for (logs, best) in cases {
        let mut cluster = crashed();
        for (id, log) in [3, 1, 2].map(|id| (id, logs[id as usize - 1].clone())) {
            assert_eq!(leader(&cluster), NO_LEADER, "{logs:?}");
            assert!(awaited(&cluster).contains(&id), "{logs:?}");
            report(&mut cluster, id, log);
        }
        assert_eq!(leader(&cluster), best, "{logs:?}");
        assert_eq!(*cluster.partition("t", 0).isr, [best]);
    }
}

#[test]
fn the_best_log_learns_of_committed_records_that_only_another_replica_knows_of() {
    for (committed_offset, lost_end_offset) in [(52, 52), (41, 0)] {
        let mut cluster = crashed();
        report(&mut cluster, 3, short(29, committed_offset));
        report(&mut cluster, 1, log(0, 30));
        report(&mut cluster, 2, log(0, 41));
        assert_eq!(leader(&cluster), 2);
        let stored = |cluster: &Cluster| cluster.partition("t", 0).history.lost_end_offset;
        assert_eq!(stored(&cluster), lost_end_offset);

        // The leader reports that it has recovered.
        assert_eq!(propose(&mut cluster, &[2], |_| {}), ErrorCode::NONE);
        assert_eq!(stored(&cluster), 0);
    }
}

#[test]
fn an_offline_dropped_replica_is_awaited_only_if_it_had_records_that_the_best_log_lacks() {
    let cases = [
        (None, log(0, 60), false),
        (None, short(40, 60), true),
        (Some(20), short(40, 60), false),
        (Some(40), short(40, 60), false),
        (Some(41), short(40, 60), true),
        (Some(41), log(0, 40), true),
    ];
    for has_elr in [true, false] {
        for (dropped_end, best, is_awaited) in cases.clone() {
            let mut cluster = two_in_sync(has_elr);
            if let Some(offset) = dropped_end {
                report_dropped(&mut cluster, offset);
            }
            cluster.fail_over();
            restart(&mut cluster, &[1, 2]);

            report(&mut cluster, 2, log(0, 5));
            assert_eq!(awaited(&cluster), [1]);
            report(&mut cluster, 1, best.clone());
            assert_eq!(
                awaited(&cluster) == [3],
                is_awaited,
                "{dropped_end:?} {best:?}"
            );
            assert_eq!(leader(&cluster), if is_awaited { NO_LEADER } else { 1 });
        }
    }
}

#[test]
fn a_replica_that_never_was_in_sync_is_not_awaited() {
    for is_reassigned in [true, false] {
        let mut cluster = with_brokers(&[1, 2]);
        fence(&mut cluster, 2);
        if is_reassigned {
            cluster.create_assigned("t", &[&[1]]);
            assert_eq!(reassign(&mut cluster, Some(&[1, 2])), ErrorCode::NONE);
        } else {
            cluster.create_assigned("t", &[&[1, 2]]);
        }

        restart(&mut cluster, &[1]);
        report(&mut cluster, 1, short(0, 60));
        assert_eq!(leader(&cluster), 1);
    }
}

#[test]
fn a_holder_is_awaited_across_a_failover_for_any_length_of_time() {
    for has_elr in [true, false] {
        let mut cluster = two_in_sync(has_elr);
        fence(&mut cluster, 2);
        fence(&mut cluster, 1);
        restart(&mut cluster, &[2]);
        report(&mut cluster, 2, log(0, 40));
        assert_eq!(awaited(&cluster), [1], "it may have shut down cleanly");
        fence(&mut cluster, 2);

        restart(&mut cluster, &[1]);
        cluster.fail_over();
        for _ in 0..2 {
            report(&mut cluster, 1, log(0, 20));
            assert_eq!(awaited(&cluster), [2]);
            cluster.now_ms += 86_400_000;
        }
        report(&mut cluster, 2, log(0, 40));
        assert_eq!(leader(&cluster), 2);
    }
}

#[test]
fn a_replica_that_rejoined_under_another_kind_of_controller_is_awaited() {
    let mut cluster = two_in_sync(true);
    for isr in [vec![1, 3], vec![1]] {
        foreign_change(&mut cluster, |change| change.isr = Some(isr));
    }

    restart(&mut cluster, &[1]);
    report(&mut cluster, 1, log(0, 20));
    report(&mut cluster, 2, log(0, 20));
    assert_eq!(awaited(&cluster), [3]);
}

#[test]
fn an_erased_history_is_rebuilt_from_an_isr_that_can_commit() {
    let mut cluster = two_in_sync(true);
    foreign_change(&mut cluster, |_| {});

    restart(&mut cluster, &[1, 2]);
    report(&mut cluster, 1, log(0, 20));
    report(&mut cluster, 2, log(0, 20));
    assert_eq!(leader(&cluster), 1);
}

#[test]
fn an_unregistered_broker_is_awaited_only_if_it_was_the_last_leader() {
    for (broker_id, other, expected) in [(2, 1, 1), (1, 2, NO_LEADER)] {
        let mut cluster = two_in_sync(true);
        fence(&mut cluster, 2);
        fence(&mut cluster, 1);
        restart(&mut cluster, &[other]);

        let request = UnregisterBrokerRequest { broker_id };
        cluster.decide(|controller, _| controller.unregister_broker(&request));
        report(&mut cluster, other, log(0, 20));
        assert_eq!(leader(&cluster), expected);
        assert_eq!(awaited(&cluster) == [1], expected == NO_LEADER);
    }
}

#[test]
fn a_last_leader_without_its_disk_is_awaited_only_if_it_may_have_committed_alone() {
    for (minimum, awaited_id, expected) in [("1", 3, NO_LEADER), ("2", 2, 2)] {
        let mut cluster = crashed();
        cluster.commit(&[min_isr(minimum)]);
        restart_on(&mut cluster, 3, 9);
        cluster.fail_over();

        report(&mut cluster, 3, log(-1, 0));
        report(&mut cluster, 1, log(0, 10));
        assert_eq!(awaited(&cluster), [awaited_id]);
        report(&mut cluster, 2, log(0, 20));
        assert_eq!(leader(&cluster), expected);
    }
}

#[test]
fn a_replaced_disk_causes_no_wait_while_another_holder_has_its_log() {
    for has_elr in [true, false] {
        let mut cluster = two_in_sync(has_elr);
        restart(&mut cluster, &[1]);
        restart_on(&mut cluster, 2, 9);
        report(&mut cluster, 2, log(-1, 0));
        report(&mut cluster, 1, log(0, 20));
        assert_eq!(leader(&cluster), 1);
    }
}

#[test]
fn a_holder_whose_directory_is_offline_is_awaited_until_an_unclean_election() {
    let mut cluster = two_in_sync(true);
    report_dropped(&mut cluster, 10);
    restart_on(&mut cluster, 1, 9);
    restart(&mut cluster, &[2]);
    cluster.heartbeat(1, |request| request.klamm_reports_logs = true);

    cluster.now_ms += 600_000;
    report(&mut cluster, 2, log(0, 5));
    assert_eq!(awaited(&cluster), [1]);
    elect_unclean(&mut cluster);
    assert_eq!(leader(&cluster), 2);

    // The operator has given up the other logs for good.
    restart(&mut cluster, &[2]);
    report(&mut cluster, 2, log(0, 5));
    assert_eq!(leader(&cluster), 2);
}

#[test]
fn a_dropped_replica_that_hangs_at_startup_is_awaited_for_its_session() {
    let mut cluster = crashed();
    report(&mut cluster, 2, log(0, 20));
    report(&mut cluster, 3, log(0, 20));
    assert_eq!(awaited(&cluster), [1]);

    cluster.now_ms += 10_000;
    report(&mut cluster, 2, log(0, 20));
    assert_eq!(leader(&cluster), 2);
}

#[test]
fn the_last_eligible_replica_is_heard_after_its_crash_before_another_is_elected() {
    let mut cluster = three();
    cluster.commit(&[min_isr("2")]);
    for id in 1..=3 {
        fence(&mut cluster, id);
    }
    assert_eq!(*cluster.partition("t", 0).elr, [2, 3]);

    for (id, log) in [(3, log(-1, 0)), (2, log(0, 20))] {
        restart(&mut cluster, &[id]);
        assert_eq!(leader(&cluster), NO_LEADER);
        report(&mut cluster, id, log);
    }
    report(&mut cluster, 1, log(0, 10));
    assert_eq!(leader(&cluster), 2);
}

#[test]
fn an_unclean_election_ends_the_wait_with_the_best_log_so_far() {
    let mut cluster = crashed();
    report(&mut cluster, 1, log(0, 10));
    report(&mut cluster, 2, log(0, 20));
    assert_eq!(awaited(&cluster), [3]);

    elect_unclean(&mut cluster);
    assert_eq!(leader(&cluster), 2);
}

#[test]
fn a_broker_that_reports_no_logs_is_elected_only_as_the_last_leader() {
    for (foreign, other, expected) in [(2, 3, 1), (3, 2, 3)] {
        let mut cluster = crashed();
        report(&mut cluster, 1, log(0, 200));
        cluster.heartbeat(foreign, |_| {});
        report(&mut cluster, other, log(0, 100));
        assert_eq!(leader(&cluster), expected);
    }
}

#[test]
fn without_elr_a_last_member_that_reports_no_logs_is_elected() {
    let mut cluster = two_in_sync(false);
    restart(&mut cluster, &[1, 2]);
    cluster.heartbeat(2, |_| {});
    assert_eq!(leader(&cluster), 2);
}

#[test]
fn a_short_log_stops_being_eligible_before_its_broker_is_unfenced() {
    let mut cluster = three();
    for id in 1..=3 {
        fence(&mut cluster, id);
    }
    assert_eq!(*cluster.partition("t", 0).elr, [3]);

    assert!(report(&mut cluster, 3, short(0, 120)));
    assert!(!report(&mut cluster, 3, short(0, 120)));
    assert_eq!(awaited(&cluster), [1, 2]);

    report(&mut cluster, 1, log(0, 110));
    report(&mut cluster, 2, log(0, 120));
    assert_eq!(leader(&cluster), 2);
}

#[test]
fn a_damaged_log_leads_only_while_all_are_damaged() {
    let damaged = || KlammLog {
        is_damaged: true,
        ..log(0, 100)
    };
    let mut cluster = three();
    for id in 1..=3 {
        report(&mut cluster, id, damaged());
    }
    cluster.decide(|controller, _| controller.move_leaders_off_damage());
    assert_eq!(leader(&cluster), 1);

    cluster.heartbeat(3, |request| request.klamm_reports_logs = true);
    cluster.decide(|controller, _| controller.move_leaders_off_damage());
    assert_eq!(leader(&cluster), 3);

    cluster.decide(|controller, _| controller.balance_leaders());
    assert_eq!(leader(&cluster), 3);
    assert_eq!(cluster.partition("t", 0).isr.len(), 3);
}

#[test]
fn a_replica_that_has_caught_up_since_its_report_leads_when_a_move_leaves_it_alone() {
    let mut cluster = with_brokers(&[1, 2]);
    cluster.create_assigned("t", &[&[1, 2]]);
    report(&mut cluster, 2, short(0, 120));
    assert_eq!(*cluster.partition("t", 0).isr, [1]);
    propose(&mut cluster, &[1, 2], |_| {});

    reassign(&mut cluster, Some(&[2]));
    assert_eq!(*cluster.partition("t", 0).replicas, [2]);
    assert_eq!(leader(&cluster), 2);
}

/// A change of the replication factor can leave a topic's partitions with different numbers of replicas.
#[test]
fn each_partition_has_its_own_minimum_isr() {
    let mut cluster = with_brokers(&[1, 2, 3]);
    cluster.create_assigned("t", &[&[1, 2, 3], &[1, 2, 3]]);
    cluster.commit(&[min_isr("2"), elr_feature(true)]);
    assert_eq!(reassign(&mut cluster, Some(&[3])), ErrorCode::NONE);
    assert_eq!(*cluster.partition("t", 0).replicas, [3]);

    // Broker 1 cannot commit alone, so broker 2 keeps all committed records.
    fence(&mut cluster, 3);
    fence(&mut cluster, 2);
    let partition = cluster.partition("t", 1);
    assert_eq!(*partition.elr, [2]);
    assert!(partition.history.dropped_replica(2).is_none());

    restart(&mut cluster, &[1]);
    cluster.heartbeat(1, |_| {});
    assert_eq!(cluster.partition("t", 1).leader, NO_LEADER);
    cluster.start_broker(2);
    assert_eq!(cluster.partition("t", 1).leader, 2);
}

/// Tries every short order of the events around a broker's start on a new disk, with kills in between.
#[test]
fn an_only_replica_on_a_new_disk_is_elected_after_any_order_of_restarts() {
    const NEW_DISK: i32 = 9;
    const EVENT_COUNT: usize = 3;
    let heartbeat: fn(&mut Cluster) = |cluster| {
        cluster.heartbeat(1, |request| {
            request.klamm_reports_logs = true;
            request.klamm_reports_isr_logs = true;
        });
    };
    let assign: fn(&mut Cluster) = |cluster| assign_directory(cluster, 1, NEW_DISK);
    let events: [fn(&mut Cluster); 5] = [
        heartbeat,
        assign,
        |cluster| restart_on(cluster, 1, NEW_DISK),
        |cluster| fence(cluster, 1),
        Cluster::fail_over,
    ];

    for has_elr in [true, false] {
        for order in 0..events.len().pow(EVENT_COUNT as u32) {
            let mut cluster = with_brokers(&[1]);
            cluster.create_assigned("t", &[&[1]]);
            cluster.commit(&[elr_feature(has_elr)]);
            fence(&mut cluster, 1);
            restart_on(&mut cluster, 1, NEW_DISK);

            // The digits of `order` select the events.
            let mut digits = order;
            for _ in 0..EVENT_COUNT {
                events[digits % events.len()](&mut cluster);
                digits /= events.len();
            }
            for event in [heartbeat, assign, heartbeat] {
                event(&mut cluster);
            }
            assert_eq!(leader(&cluster), 1, "order {order}, ELR {has_elr}");
        }
    }
}
