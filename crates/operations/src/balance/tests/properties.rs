//! The planner's promises, over generated clusters. `KLAMM_BALANCE_SEEDS` sets their number.

use std::collections::BTreeSet;
use std::io::Write;
use std::ops::Range;
use std::time::Instant;

use klamm_random::Random;

use super::clusters::{MIB, add, after, cluster, fence, lopsided, size, solvable, troubled};
use crate::balance::picture::Partition;
use crate::balance::{Measure, Options, Picture, Plan, Reason, State};

fn seeds() -> impl Iterator<Item = (u64, Random)> {
    let count = std::env::var("KLAMM_BALANCE_SEEDS").map_or(150, |text| text.parse().unwrap());
    (0..count).map(|seed| (seed, Random::new(seed)))
}

fn options(random: &mut Random) -> Options {
    Options {
        lost_brokers: if random.percent(70) {
            (0..8).collect()
        } else {
            BTreeSet::new()
        },
        excluded_brokers: random
            .percent(15)
            .then(|| random.index(8) as i32)
            .into_iter()
            .collect(),
        excluded_topics: random
            .percent(15)
            .then(|| "t000001".to_owned())
            .into_iter()
            .collect(),
        ..Options::default()
    }
}

/// Returns the replicas that are in sync, and the racks that have one.
fn safety(picture: &Picture, partition: &Partition) -> (usize, usize) {
    let in_sync = || {
        partition
            .replicas
            .iter()
            .filter(|replica| replica.is_in_sync)
    };
    let racks: BTreeSet<_> = in_sync()
        .map(|replica| &picture.brokers[&replica.broker].rack)
        .collect();
    (in_sync().count(), racks.len())
}

#[test]
fn a_plan_never_lowers_the_safety_of_a_partition_or_fills_a_disk() {
    for (seed, mut random) in seeds() {
        let (picture, options) = (troubled(&mut random), options(&mut random));
        let plan = Plan::of(&picture, &options);
        let next = after(&picture, &plan);
        for step in &plan.steps {
            let [old, new] = [&picture, &next].map(|it| it.partition(&step.partition).unwrap());
            let (was, is) = (safety(&picture, old), safety(&next, new));
            assert!(is.0 >= was.0 && is.1 >= was.1, "seed {seed}: {step:?}");
            assert_eq!(
                BTreeSet::from_iter(&step.after).len(),
                step.before.len(),
                "seed {seed}: {step:?}"
            );
            assert!(
                !old.is_moving && old.leader.is_some(),
                "seed {seed}: {step:?}"
            );
            assert!(
                !options.excludes(&step.partition.topic),
                "seed {seed}: {step:?}"
            );
            assert!(
                old.is_in_sync() || step.reason <= Reason::FullDisk || step.copies() == 0,
                "seed {seed}"
            );
            for id in step.adding() {
                assert_eq!(
                    picture.brokers[&id].state,
                    State::Serving,
                    "seed {seed}: {step:?}"
                );
                assert!(
                    !options.excluded_brokers.contains(&id),
                    "seed {seed}: {step:?}"
                );
            }
            for (id, path) in &step.directories {
                let directory = picture.brokers[id]
                    .directories
                    .iter()
                    .find(|it| it.path == *path)
                    .unwrap();
                assert!(!directory.is_cordoned, "seed {seed}: {step:?}");
            }
        }
        let percents = |picture: &Picture| -> Vec<u64> {
            let directories = picture
                .brokers
                .values()
                .flat_map(|broker| &broker.directories);
            directories
                .map(|directory| directory.volume.unwrap().percent_with(0))
                .collect()
        };
        let (old, new) = (percents(&picture), percents(&next));
        let fullest = old.iter().copied().max().unwrap_or(0);
        for (old, new) in old.iter().zip(&new) {
            assert!(
                *new <= fullest.clamp(85, 94).max(*old),
                "seed {seed}: from {old} to {new} %"
            );
        }
        let told = plan
            .brokers
            .iter()
            .flat_map(|it| &it.directories)
            .map(|it| it.percent_after.unwrap());
        assert_eq!(told.collect::<Vec<_>>(), new, "seed {seed}");
    }
}

#[test]
fn a_cluster_comes_to_rest_after_one_plan() {
    for (seed, mut random) in seeds() {
        let (picture, options) = (troubled(&mut random), options(&mut random));
        let next = after(&picture, &Plan::of(&picture, &options));
        assert_eq!(Plan::of(&next, &options).steps, [], "seed {seed}");
    }
}

#[test]
fn a_cluster_comes_to_rest_when_its_plans_are_given_up_half_way() {
    for (seed, mut random) in seeds().step_by(3) {
        let (mut picture, options) = (troubled(&mut random), options(&mut random));
        let mut last = Vec::new();
        let has_rested = (0..30).any(|_| {
            let mut plan = Plan::of(&picture, &options);
            plan.steps.truncate(plan.steps.len().div_ceil(2).max(4));
            picture = after(&picture, &plan);
            last = plan.steps;
            last.is_empty()
        });
        assert!(has_rested, "seed {seed}: {last:?}");
    }
}

/// Balances a cluster that can be even, checks that it then rests, also while it grows, and returns the
/// measures that stay uneven with their skews.
fn misses(seed: u64, leaders: Range<u64>) -> Vec<(u64, Measure, f64)> {
    let picture = solvable(&mut Random::new(seed), leaders);
    let mut next = after(&picture, &Plan::of(&picture, &Options::default()));
    let again = Plan::of(&next, &Options::default());
    assert_eq!(again.steps, [], "seed {seed}");
    let uneven = Measure::ALL
        .into_iter()
        .filter(|&it| again.skew(it).is_uneven);
    let misses: Vec<_> = uneven.map(|it| (seed, it, again.skew(it).before)).collect();
    for partition in &mut next.partitions {
        partition.bytes += partition.bytes / 10;
    }
    assert!(
        !misses.is_empty() || Plan::of(&next, &Options::default()).steps.is_empty(),
        "seed {seed}"
    );
    misses
}

#[test]
fn a_cluster_that_can_be_even_ends_within_ten_percent_with_20_or_more_leaders_for_each_broker() {
    for (seed, _) in seeds().step_by(3) {
        assert_eq!(misses(seed, 20..40), []);
        assert_eq!(misses(seed, 40..100), []);
    }
}

/// One partition can carry a third of a broker's share here, and the search is not complete.
#[test]
fn with_8_to_19_leaders_only_the_leader_traffic_of_3_in_150_clusters_ends_between_10_and_15_percent()
 {
    let misses: Vec<_> = (0..150).flat_map(|seed| misses(seed, 8..20)).collect();
    let is_slight = |&(_, measure, percent): &(u64, Measure, f64)| {
        measure == Measure::LeaderTraffic && percent < 15.0
    };
    assert!(
        misses.len() <= 3 && misses.iter().all(is_slight),
        "{misses:?}"
    );
}

#[test]
fn a_new_broker_is_filled_with_hardly_more_copies_than_it_gets() {
    for (seed, mut random) in seeds().step_by(5) {
        let old = 3 + random.index(5);
        let mut picture = cluster(old, 0, 1);
        for _ in 0..random.within(100..300) {
            let (bytes, traffic) = (size(&mut random, MIB), size(&mut random, MIB / 16));
            add(&mut picture, &lopsided(&mut random, old, 3), bytes, traffic);
        }
        let mut picture = after(&picture, &Plan::of(&picture, &Options::default()));
        picture
            .brokers
            .insert(99, cluster(1, 0, 1).brokers[&0].clone());
        let plan = Plan::of(&picture, &Options::default());
        let got = plan.brokers.last().unwrap().after;
        let copies: usize = plan.steps.iter().map(|step| step.copies()).sum();
        assert!(
            copies as f64 <= got.replicas as f64 * 1.15,
            "seed {seed}: {copies} for {got:?}"
        );
        assert!(
            plan.copied_bytes() as f64 <= got.bytes as f64 * 1.25,
            "seed {seed}: {}",
            plan.summary()
        );
    }
}

/// Prints the times, which mean something only in an optimised build.
#[test]
#[ignore = "takes a minute without optimisation"]
fn plans_for_100_brokers_and_200_000_replicas() {
    // The name, the brokers that have replicas, the racks and the log directories.
    let shapes = [
        ("10 new brokers", 90, 0, 1),
        ("50 new brokers", 50, 4, 1),
        ("a lost broker", 100, 4, 1),
        ("3 racks, 4 log directories", 90, 3, 4),
    ];
    for (name, old, racks, directories) in shapes {
        let (mut random, mut picture) = (Random::new(1), cluster(100, racks, directories));
        for _ in 0..200_000_usize.div_ceil(3) {
            let (bytes, traffic) = (size(&mut random, MIB), size(&mut random, 1024));
            add(&mut picture, &lopsided(&mut random, old, 3), bytes, traffic);
        }
        if old == 100 {
            fence(&mut picture, 7);
        }
        let (options, began) = (
            Options {
                lost_brokers: [7].into(),
                ..Options::default()
            },
            Instant::now(),
        );
        let plan = Plan::of(&picture, &options);
        let took = began.elapsed().as_secs_f64();
        writeln!(
            std::io::stderr(),
            "{name}: planned in {took:.2} s to {}",
            plan.summary()
        )
        .unwrap();
        for measure in Measure::ALL {
            assert!(
                !plan.skew(measure).stays_uneven,
                "{name}: {measure} {:?}",
                plan.skew(measure)
            );
        }
    }
}
