//! A few seeds, and the promise that a seed says everything.

use std::process::Command;

use klamm_sim::{Outcome, Scenario, Shape, Suite, simulate};

fn scenario(seed: u64) -> Scenario {
    Scenario::of_seed(seed, Shape::One)
}

fn run(seed: u64) -> Outcome {
    // A thread of its own, so that nothing that a thread keeps is shared between runs.
    std::thread::spawn(move || simulate(&scenario(seed)))
        .join()
        .expect("a run that ends")
}

/// One seed of each suite.
const REPEATED: [u64; 8] = [10, 11, 12, 13, 14, 15, 16, 17];

#[test]
#[ignore = "takes minutes; `.ci/long slow` runs it"]
fn a_seed_gives_the_same_trace_twice() {
    for seed in REPEATED {
        assert_eq!(run(seed), run(seed), "seed {seed}");
    }
}

/// Of clusters as well.
#[test]
#[ignore = "takes minutes; `.ci/long slow` runs it"]
fn a_cluster_gives_the_same_trace_twice() {
    for shape in [Shape::Three, Shape::Five, Shape::Separate] {
        let run = || {
            let scenario = Scenario {
                shape,
                ..scenario(1)
            };
            std::thread::spawn(move || simulate(&scenario))
                .join()
                .expect("a run that ends")
        };
        assert_eq!(run(), run(), "{shape:?}");
    }
}

/// Another process has other hash seeds, other addresses, and other times.
#[test]
fn a_seed_gives_the_same_trace_in_another_process() {
    for seed in REPEATED {
        let program = env!("CARGO_BIN_EXE_klamm-sim");
        let output = Command::new(program)
            .args(["--seed", &seed.to_string()])
            .output()
            .expect("it runs");
        let printed = String::from_utf8_lossy(&output.stdout);
        let trace = format!("trace {:016x} ", run(seed).recorded.hash);
        assert!(
            printed.contains(&trace),
            "seed {seed}: {trace} here, and there {printed}"
        );
    }
}

#[test]
#[ignore = "takes minutes; `.ci/long slow` runs it"]
fn nothing_goes_wrong_in_a_few_seeds() {
    for seed in 0..8 {
        let outcome = run(seed);
        assert!(
            outcome.recorded.violations.is_empty(),
            "seed {seed}: {:?}",
            outcome.recorded.violations
        );
        assert!(outcome.counts.seen > 0, "seed {seed} did nothing");
    }
}

#[test]
fn a_failing_run_gets_shorter_and_still_fails() {
    let plant = klamm_sim::Plant::named("wrong-offset");
    let whole = Scenario {
        plant,
        suite: Suite::Records,
        ..scenario(1)
    };
    let (shorter, outcome) = klamm_sim::shrunk(&whole, std::time::Duration::from_secs(120));
    assert!(!outcome.recorded.violations.is_empty());
    assert!(shorter.without.clients.len() > 2, "{:?}", shorter.without);
    assert_eq!(simulate(&shorter), outcome, "it can be repeated");
}

#[test]
fn a_broken_invariant_of_a_machine_fails_the_run() {
    let plant = klamm_sim::Plant::named("leader-left-out");
    let description = plant.expect("it is in the table").description();
    let is_found = |seed| {
        let scenario = Scenario {
            plant,
            suite: description.suite,
            focus: description.focus,
            ..Scenario::of_seed(seed, description.shape)
        };
        let violations = simulate(&scenario).recorded.violations;
        violations
            .iter()
            .any(|violation| violation.contains("the leader is in sync"))
    };
    assert!((0..10).any(is_found));
}
