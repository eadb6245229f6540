//! Plans that empty a broker.

use klamm_client::{Quorum, QuorumReplica};
use klamm_metadata::broker_modes::DRAINING;
use klamm_random::Random;

use super::clusters::{MIB, add, after, cluster, fence, troubled, volume};
use crate::balance::drain::{Remainder, needed_by_quorum, plan};
use crate::balance::{Options, Picture, Plan, Reason, State};

fn drain(picture: &Picture, options: Options, broker: i32) -> (Vec<Vec<i32>>, Remainder) {
    let (plan, remainder) = plan(picture, options, broker).unwrap();
    (
        plan.steps.into_iter().map(|step| step.after).collect(),
        remainder,
    )
}

#[test]
fn a_replica_goes_where_there_is_room_or_is_named() {
    let mut picture = cluster(4, 0, 1);
    add(&mut picture, &[0, 1], 100 * MIB, 0);
    (0..5).for_each(|_| add(&mut picture, &[2], 0, 0));
    volume(&mut picture, 3, 0).total = 110 * MIB;
    assert_eq!(drain(&picture, Options::default(), 0).0, [[2, 1]]);
    volume(&mut picture, 2, 0).total = 110 * MIB;
    let (targets, remainder) = drain(&picture, Options::default(), 0);
    assert!(targets.is_empty());
    assert!(
        remainder.obstacles[0]
            .starts_with("t000000-0: no other broker has space below 85 % disk usage")
    );

    // The advice to raise the setting would lead nowhere.
    let options = Options {
        disk_percent_max: Some(100),
        ..Options::default()
    };
    for broker in [2, 3] {
        volume(&mut picture, broker, 0).total = 104 * MIB;
    }
    let obstacle = &drain(&picture, options, 0).1.obstacles[0];
    assert!(obstacle.contains("limit of 94 %") && !obstacle.contains("disk.max.percent"));
}

#[test]
fn a_dead_broker_is_drained_among_disks_that_are_all_rather_full() {
    let mut picture = cluster(3, 0, 1);
    add(&mut picture, &[0, 1], 1024, 0);
    for (broker, percent) in [(1, 88), (2, 87)] {
        let volume = volume(&mut picture, broker, 0);
        volume.used = volume.total / 100 * percent;
    }
    fence(&mut picture, 0);
    assert_eq!(drain(&picture, Options::default(), 0).0, [[2, 1]]);
}

#[test]
fn a_broker_that_is_drained_too_gets_nothing() {
    let mut picture = cluster(4, 0, 1);
    (0..4).for_each(|_| add(&mut picture, &[0, 1], MIB, 0));
    let settings = |list: &str| [(DRAINING.to_owned(), list.to_owned())].into();
    assert_eq!(
        drain(&picture, Options::default().with(&settings("0,3:1000")), 0).0,
        [[2, 1]; 4]
    );
    let remainder = drain(&picture, Options::default().with(&settings("2,3")), 0).1;
    assert!(
        remainder.obstacles[0].contains("add a broker"),
        "{remainder:?}"
    );
}

#[test]
fn a_dead_broker_is_drained_except_for_the_replicas_that_only_it_has() {
    let mut picture = cluster(3, 0, 1);
    add(&mut picture, &[0, 1], MIB, 0);
    add(&mut picture, &[0], MIB, 0);
    fence(&mut picture, 0);
    let (targets, remainder) = drain(&picture, Options::default(), 0);
    assert_eq!((targets, remainder.partitions), (vec![vec![2, 1]], 2));
    assert!(
        remainder.obstacles[0].starts_with("t000000-1: no in-sync replica"),
        "{remainder:?}"
    );
}

#[test]
fn excluded_topics_and_cordoned_brokers_are_drained_within_their_rack() {
    let mut picture = cluster(4, 2, 1);
    add(&mut picture, &[0, 1], MIB, 0);
    add(&mut picture, &[2], 50 * MIB, 0);
    picture.brokers.get_mut(&0).unwrap().state = State::Cordoned;
    let options = Options {
        excluded_topics: vec!["t*".to_owned()],
        ..Options::default()
    };
    assert_eq!(drain(&picture, options, 0).0, [[2, 1]]);
}

#[test]
fn every_replica_of_the_broker_is_moved_or_explained_and_nothing_else_moves() {
    let mut emptied = 0;
    for seed in 0..300 {
        let picture = troubled(&mut Random::new(seed));
        let (plan, remainder): (Plan, _) = plan(&picture, Options::default(), 0).unwrap();
        for step in &plan.steps {
            assert_eq!(
                (step.reason, step.after.len()),
                (Reason::Drain, step.before.len()),
                "seed {seed}"
            );
            assert!(
                step.before
                    .iter()
                    .all(|id| step.after.contains(id) != (*id == 0)),
                "seed {seed}"
            );
        }
        let is_empty = after(&picture, &plan)
            .partitions
            .iter()
            .all(|partition| !partition.brokers().contains(&0));
        assert_eq!(
            is_empty,
            remainder.obstacles.is_empty() && remainder.waits.is_empty(),
            "seed {seed}"
        );
        for disk in plan.brokers.iter().flat_map(|broker| &broker.directories) {
            assert!(
                disk.percent_after <= disk.percent_before.max(Some(94)),
                "seed {seed}"
            );
        }
        emptied += usize::from(is_empty && !plan.steps.is_empty());
    }
    assert!(emptied > 10, "{emptied}");
}

#[test]
fn a_voter_is_needed_unless_a_majority_keeps_up_without_it() {
    let needs = |last_fetches_ms: &[i64], node| {
        let voter = |(id, &at_ms)| QuorumReplica {
            id,
            directory_id: Default::default(),
            log_end_offset: 1,
            last_fetch_ms: at_ms,
            last_caught_up_ms: at_ms,
        };
        let voters = (1..).zip(last_fetches_ms).map(voter).collect();
        let (observers, endpoints) = Default::default();
        let quorum = Quorum {
            leader: 1,
            leader_epoch: 1,
            high_watermark: 1,
            voters,
            observers,
            endpoints,
        };
        needed_by_quorum(&quorum, node).is_some()
    };
    let (now, long_ago) = (100_000, 0);
    assert!(needs(&[now], 1) && !needs(&[now], 2));
    assert!(needs(&[now, now], 2) && !needs(&[now, now, now], 3));
    assert!(needs(&[now, now, long_ago], 2) && !needs(&[now, now, long_ago], 3));
}

#[test]
fn a_lost_rack_and_a_cordon_that_outlives_its_broker_are_named() {
    let mut picture = cluster(3, 2, 1);
    add(&mut picture, &[1, 0], MIB, 0);
    assert!(drain(&picture, Options::default(), 0).1.warnings.is_empty());
    picture.brokers.get_mut(&1).unwrap().state = State::Cordoned;
    let warnings = drain(&picture, Options::default(), 1).1.warnings;
    assert!(
        warnings[0].contains("fewer racks") && warnings[1].contains("cordon"),
        "{warnings:?}"
    );
}
