//! Elections among logs that may be short or damaged.

use klamm_metadata::MetadataRecord;
use klamm_metadata::partition::NO_LEADER;
use klamm_protocol::messages::broker_heartbeat_request::KlammLog;
use klamm_protocol::messages::{BrokerRegistrationRequest, ConfigRecord, ElectLeadersRequest};

use crate::cluster::{Cluster, directory, registration};
use crate::several_brokers::{propose, reassign};

fn three() -> Cluster {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_assigned("t", &[&[1, 2, 3]]);
    cluster
}

/// All brokers have crashed, and register again in order. Broker 3 counts as the last leader.
fn crashed() -> Cluster {
    let mut cluster = three();
    for id in 1..=3 {
        let epoch = cluster.epoch(id).unwrap();
        cluster.controller.lose_contact(id, epoch);
        cluster
            .register(&registration(id, 1000 + id as u128))
            .unwrap();
    }
    assert_eq!(*cluster.partition("t", 0).last_known_elr, [3]);
    cluster
}

fn min_isr(value: &'static str) -> MetadataRecord<'static> {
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
        request.klamm_logs = vec![log];
    });
    response.is_fenced
}

fn leader(cluster: &Cluster) -> i32 {
    cluster.partition("t", 0).leader
}

fn awaited(cluster: &Cluster) -> Vec<i32> {
    let awaited = cluster.controller.awaited_logs().into_iter();
    awaited.flat_map(|logs| logs.broker_ids).collect()
}

#[test]
fn after_a_crash_of_all_the_latest_epoch_wins_and_then_the_longest_log() {
    let cases = [
        ([log(0, 200), log(0, 199), short(10, 200)], 1),
        ([log(0, 300), log(1, 200), log(1, 190)], 2),
        ([log(0, 50), log(0, 50), log(-1, 90)], 3),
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
fn a_broker_that_was_out_of_sync_is_awaited_only_if_the_best_log_lacks_committed_records() {
    for (last_log, is_awaited) in [(log(0, 100), false), (short(10, 100), true)] {
        let mut cluster = three();
        cluster.heartbeat(1, |request| request.want_fence = true);
        for id in [2, 3] {
            let epoch = cluster.epoch(id).unwrap();
            cluster.controller.lose_contact(id, epoch);
            cluster
                .register(&registration(id, 1000 + id as u128))
                .unwrap();
        }
        cluster.now_ms += 600_000;

        report(&mut cluster, 2, log(0, 5));
        report(&mut cluster, 3, last_log);
        assert_eq!(awaited(&cluster) == [1], is_awaited);
        assert_eq!(leader(&cluster), if is_awaited { NO_LEADER } else { 3 });
    }
}

#[test]
fn a_last_leader_without_its_disk_is_awaited_only_if_it_may_have_committed_alone() {
    for (minimum, expected) in [("1", NO_LEADER), ("2", 2)] {
        let mut cluster = crashed();
        cluster.commit(&[min_isr(minimum)]);
        let epoch = cluster.epoch(3).unwrap();
        cluster.controller.lose_contact(3, epoch);
        let with_new_disk = BrokerRegistrationRequest {
            log_dirs: vec![directory(9)],
            ..registration(3, 77)
        };
        cluster.register(&with_new_disk).unwrap();

        report(&mut cluster, 3, log(-1, 0));
        report(&mut cluster, 1, log(0, 10));
        assert!(awaited(&cluster).contains(&2));
        report(&mut cluster, 2, log(0, 20));
        assert_eq!(leader(&cluster), expected);
    }
}

#[test]
fn a_broker_that_has_crashed_too_is_awaited_for_a_while_although_its_directory_is_offline() {
    let mut cluster = crashed();
    let epoch = cluster.epoch(1).unwrap();
    cluster.controller.lose_contact(1, epoch);
    let without_its_disk = BrokerRegistrationRequest {
        log_dirs: vec![directory(9)],
        ..registration(1, 77)
    };
    cluster.register(&without_its_disk).unwrap();
    cluster.heartbeat(1, |request| request.klamm_reports_logs = true);

    report(&mut cluster, 2, log(-1, 0));
    report(&mut cluster, 3, log(-1, 0));
    assert_eq!(awaited(&cluster), [1]);

    cluster.now_ms += 600_000;
    report(&mut cluster, 2, log(-1, 0));
    assert_eq!(leader(&cluster), 2);
}

#[test]
fn the_last_eligible_replica_is_heard_after_its_crash_before_another_is_elected() {
    let mut cluster = three();
    cluster.commit(&[min_isr("2")]);
    for id in 1..=3 {
        cluster.heartbeat(id, |request| request.want_fence = true);
    }
    assert_eq!(*cluster.partition("t", 0).elr, [2, 3]);

    for (id, log) in [(3, log(-1, 0)), (2, log(0, 20))] {
        let epoch = cluster.epoch(id).unwrap();
        cluster.controller.lose_contact(id, epoch);
        cluster
            .register(&registration(id, 1000 + id as u128))
            .unwrap();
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

    let request = ElectLeadersRequest {
        election_type: 1,
        topic_partitions: None,
        ..Default::default()
    };
    cluster.decide(|controller, _| controller.elect_leaders(&request));
    assert_eq!(leader(&cluster), 2);
}

#[test]
fn beside_a_broker_that_reports_no_logs_the_last_leader_is_elected() {
    let mut cluster = crashed();
    report(&mut cluster, 1, log(0, 200));
    cluster.heartbeat(2, |_| {});
    report(&mut cluster, 3, log(0, 100));
    assert_eq!(leader(&cluster), 3);
}

#[test]
fn a_short_log_stops_being_eligible_before_its_broker_is_unfenced() {
    let mut cluster = three();
    for id in 1..=3 {
        cluster.heartbeat(id, |request| request.want_fence = true);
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
    let mut cluster = Cluster::with_brokers(&[1, 2]);
    cluster.create_assigned("t", &[&[1, 2]]);
    report(&mut cluster, 2, short(0, 120));
    assert_eq!(*cluster.partition("t", 0).isr, [1]);
    propose(&mut cluster, &[1, 2], |_| {});

    reassign(&mut cluster, Some(&[2]));
    assert_eq!(*cluster.partition("t", 0).replicas, [2]);
    assert_eq!(leader(&cluster), 2);
}
