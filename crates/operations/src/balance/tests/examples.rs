//! Plans for clusters that are written out.

use std::time::Duration;

use tokio::time::Instant;

use super::clusters::{MIB, add, after, cluster, fence, volume};
use crate::balance::continuous::Memory;
use crate::balance::traffic::Meter;
use crate::balance::{Options, Picture, Plan, Reason};

/// Returns a cluster whose first three brokers have all replicas, and lead in turn.
fn on_three(brokers: usize, racks: usize, partitions: i32, bytes: u64) -> Picture {
    let mut picture = cluster(brokers, racks, 1);
    (0..partitions).for_each(|at| {
        add(
            &mut picture,
            &[at % 3, (at + 1) % 3, (at + 2) % 3],
            bytes,
            0,
        )
    });
    picture
}

fn plan(picture: &Picture) -> Plan {
    Plan::of(picture, &Options::default())
}

#[test]
fn a_new_broker_gets_its_share_of_replicas_and_leaders_and_nothing_else_moves() {
    let plan = plan(&on_three(4, 0, 12, 0));
    assert!(
        plan.brokers
            .iter()
            .all(|broker| (broker.after.replicas, broker.after.leaders) == (9, 3))
    );
    assert_eq!(
        plan.summary(),
        "copy 9 replicas (0.0 MB) and change 3 leaders"
    );
}

#[test]
fn a_new_broker_gets_its_share_of_each_topic() {
    let plan = plan(&on_three(4, 0, 96, 0));
    for topic in 0..6 {
        let of_topic = plan
            .steps
            .iter()
            .filter(|step| *step.partition.topic == format!("t{topic:06}"));
        let count = of_topic.filter(|step| step.after.contains(&3)).count();
        assert!((9..=14).contains(&count), "{count} of topic {topic}");
    }
}

#[test]
fn uneven_leaders_are_mended_without_a_copy() {
    let mut picture = cluster(3, 0, 1);
    (0..9).for_each(|_| add(&mut picture, &[0, 1, 2], 100 * MIB, 0));
    assert_eq!(plan(&picture).summary(), "change 6 leaders");
}

#[test]
fn leaders_are_passed_along_a_chain_of_brokers() {
    let mut picture = cluster(3, 0, 1);
    for replicas in [[0, 1], [0, 1], [0, 1], [1, 2], [1, 2], [2, 0]] {
        add(&mut picture, &replicas, 0, 0);
    }
    let leaders: Vec<_> = plan(&picture)
        .brokers
        .iter()
        .map(|broker| broker.after.leaders)
        .collect();
    assert_eq!(leaders, [2, 2, 2]);
}

#[test]
fn a_broker_that_is_away_stops_the_evening_until_it_counts_as_lost() {
    let mut picture = on_three(5, 0, 12, MIB);
    fence(&mut picture, 0);
    let waiting = plan(&picture);
    assert_eq!(waiting.steps, []);
    assert!(
        waiting.notes[0].starts_with("broker 0 is fenced"),
        "{:?}",
        waiting.notes
    );
    let options = Options {
        lost_brokers: [0, 1].into(),
        repairs_only: true,
        ..Options::default()
    };
    let rebuilding = Plan::of(&picture, &options);
    let held: Vec<_> = rebuilding
        .brokers
        .iter()
        .map(|broker| broker.after.replicas)
        .collect();
    assert_eq!(held, [0, 12, 12, 6, 6]);
}

#[test]
fn a_full_disk_is_relieved_to_its_margin_also_when_its_replicas_have_left_the_isr() {
    let mut picture = on_three(4, 0, 90, MIB);
    volume(&mut picture, 0, 0).total = 93 * MIB;
    for partition in &mut picture.partitions {
        partition
            .replicas
            .iter_mut()
            .for_each(|replica| replica.is_in_sync = replica.broker != 0);
        partition.leader = Some(1);
    }
    let plan = Plan::of(
        &picture,
        &Options {
            repairs_only: true,
            ..Options::default()
        },
    );
    assert_eq!(plan.brokers[0].directories[0].percent_after, Some(80));
    assert!(
        plan.steps
            .iter()
            .all(|step| step.reason == Reason::FullDisk && !step.after.contains(&0))
    );
}

#[test]
fn a_disk_that_cannot_be_relieved_is_named() {
    let mut picture = on_three(3, 0, 90, MIB);
    volume(&mut picture, 0, 0).total = 93 * MIB;
    let plan = plan(&picture);
    assert_eq!((plan.steps.len(), plan.notes.len()), (0, 1));
    assert!(plan.notes[0].starts_with("/0 of broker 0 remains more than 85 % full"));
}

#[test]
fn a_new_broker_that_has_no_room_is_named() {
    for (limit, percent) in [(85, 82), (100, 97)] {
        let mut picture = on_three(4, 0, 12, MIB);
        let volume = volume(&mut picture, 3, 0);
        volume.used = volume.total / 100 * percent;
        let plan = Plan::of(
            &picture,
            &Options {
                disk_percent_max: Some(limit),
                ..Options::default()
            },
        );
        assert_eq!(plan.brokers[3].after.replicas, 0);
        assert_eq!(
            plan.notes,
            ["broker 3 does not get its share of replicas: its disks are too full"]
        );
    }
}

#[test]
fn brokers_that_share_a_rather_full_volume_are_evened_out() {
    let mut picture = on_three(4, 0, 12, MIB);
    for broker in 0..4 {
        let volume = volume(&mut picture, broker, 0);
        volume.used = volume.total / 1000 * 875;
    }
    assert_eq!(plan(&picture).brokers[3].after.replicas, 9);
}

#[test]
fn replicas_in_one_rack_are_spread_once_all_brokers_have_a_rack() {
    let mut picture = cluster(4, 2, 1);
    for replicas in [[0, 2], [2, 0], [1, 3], [3, 1]] {
        add(&mut picture, &replicas, MIB, 0);
    }
    let next = after(&picture, &plan(&picture));
    assert!(
        next.partitions
            .iter()
            .all(|it| it.brokers().iter().sum::<i32>() % 2 == 1)
    );
    picture.brokers.get_mut(&3).unwrap().rack = None;
    assert_eq!(plan(&picture).steps, []);
}

#[test]
fn log_directories_are_filled_by_their_size() {
    let mut picture = cluster(1, 0, 2);
    (0..40).for_each(|_| add(&mut picture, &[0], 100 * MIB, 0));
    volume(&mut picture, 0, 1).total *= 3;
    let plan = plan(&picture);
    assert_eq!(
        plan.brokers[0]
            .directories
            .iter()
            .map(|it| it.after.replicas)
            .collect::<Vec<_>>(),
        [10, 30]
    );
    assert!(
        plan.steps
            .iter()
            .all(|step| step.reason == Reason::Directory && step.directories[&0] == "/1")
    );
}

#[test]
fn excluded_topics_and_partitions_that_were_placed_by_hand_stay() {
    let picture = on_three(4, 0, 32, MIB);
    let placed_by_hand = picture.partitions[16..]
        .iter()
        .map(|partition| partition.name.clone())
        .collect();
    let options = Options {
        excluded_topics: vec!["t000000".to_owned()],
        placed_by_hand,
        ..Options::default()
    };
    assert_eq!(Plan::of(&picture, &options).steps, []);
    assert_eq!(
        Plan::of(
            &picture,
            &Options {
                excluded_topics: vec!["t0*".to_owned()],
                ..Options::default()
            }
        )
        .steps,
        []
    );
}

#[test]
fn traffic_is_the_growth_of_a_log_and_survives_its_cleaning() {
    let (mut meter, began) = (Meter::default(), Instant::now());
    let mut measured = |seconds, bytes| {
        let mut picture = on_three(3, 0, 1, bytes);
        meter.measure(
            &mut picture,
            began + Duration::from_secs(seconds),
            Duration::from_secs(20),
        );
        picture.partitions[0].traffic
    };
    let sizes = [(0, 5_000), (10, 6_000), (20, 9_000), (30, 100), (40, 600)];
    assert_eq!(
        sizes.map(|(seconds, bytes)| measured(seconds, bytes)),
        [0, 0, 200, 200, 150]
    );
}

#[test]
fn a_move_right_after_a_plan_is_a_users_unless_it_empties_a_broker_that_leaves() {
    for (excluded, held) in [(vec![], 1), (vec![3], 0)] {
        let on = |brokers: &[i32]| {
            let mut picture = cluster(4, 0, 1);
            add(&mut picture, brokers, MIB, 0);
            picture
        };
        let (mut memory, first) = (Memory::default(), on(&[0, 1]));
        memory.note_moves_by_hand(&first, &[].into(), Instant::now());
        memory
            .own_steps
            .insert(first.partitions[0].name.clone(), [vec![0, 1], vec![0, 3]]);
        memory.note_moves_by_hand(
            &on(&[0, 2]),
            &excluded.into_iter().collect(),
            Instant::now(),
        );
        assert_eq!(memory.placed_by_hand.len(), held);
    }
}

#[test]
fn leaders_that_consumers_read_much_from_are_spread() {
    let mut picture = cluster(2, 0, 1);
    [[0, 1], [0, 1], [1, 0], [1, 0]]
        .iter()
        .for_each(|brokers| add(&mut picture, brokers, MIB, 0));
    assert!(Plan::of(&picture, &Options::default()).steps.is_empty());
    let (mut meter, began) = (Meter::default(), Instant::now());
    for seconds in [0, 10] {
        let read = |index: usize| {
            (
                (picture.partitions[index].name.clone(), 0),
                seconds * 50 * MIB,
            )
        };
        let totals = [read(0), read(1)].into();
        meter.measure_reads(
            &mut picture,
            totals,
            began + Duration::from_secs(seconds),
            Duration::from_secs(5),
        );
    }
    let plan = Plan::of(&picture, &Options::default());
    assert_eq!(
        plan.brokers
            .iter()
            .map(|broker| broker.after.leader_traffic)
            .collect::<Vec<_>>(),
        [50 * MIB; 2]
    );
    assert_eq!(plan.copied_bytes(), 0);
}
