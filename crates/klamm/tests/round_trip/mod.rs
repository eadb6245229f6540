//! Every data tool carries an untidy cluster to a second one, is killed at a random step, and is run again. Exit
//! status 0 must mean that the second cluster has all that the tool promises.
//!
//! The clusters are embedded, and the tools are the real commands. `SEEDS=0..300` chooses the seeds of each test.

#![allow(
    clippy::print_stdout,
    reason = "a failure must show its seed and where the command was killed"
)]

mod facts;
mod site;
mod tools;
mod tripwire;
mod untidy;

use std::env;

use klamm_random::Random;

use self::site::Site;
use self::untidy::Untidy;

/// What a tool's test is given for one seed.
struct Trip {
    source: Site,
    target: Site,
    untidy: Untidy,
    random: Random,
}

fn run_seeds(tool: &str, carry: fn(&mut Trip)) {
    let chosen = env::var("SEEDS").unwrap_or("0..2".to_owned());
    let (first, end) = chosen.split_once("..").expect("SEEDS is FIRST..END");

    let mut crashes = 0;
    for seed in first.parse::<u64>().unwrap()..end.parse().unwrap() {
        println!("{tool}: seed {seed}");
        let source = Site::start(/* compacts */ true);
        let target = Site::start(/* compacts */ false);
        let untidy = Untidy::build(&source, &mut Random::new(seed));
        let mut trip = Trip {
            source,
            target,
            untidy,
            random: Random::of_part(seed, tool),
        };
        carry(&mut trip);
        crashes += trip.source.crashes() + trip.target.crashes();
    }
    println!("{tool}: seeds {chosen} passed with {crashes} crashes");
    assert!(
        crashes > 0,
        "no command was killed, so the steps are drawn from too wide a range"
    );
}

#[test]
fn a_restore_brings_the_whole_cluster_back() {
    run_seeds("restore", tools::back_up_and_restore);
}

#[test]
fn a_migration_moves_the_whole_cluster() {
    run_seeds("migrate", tools::migrate);
}

#[test]
fn an_exact_mirror_fails_over_with_all_records_and_offsets() {
    run_seeds("mirror", tools::mirror_and_promote);
}

#[test]
fn a_topic_copy_keeps_the_history_of_each_key_or_writes_nothing() {
    run_seeds("copy", tools::copy_topics);
}

#[test]
fn an_export_applies_to_equal_definitions() {
    run_seeds("apply", tools::export_and_apply);
}
