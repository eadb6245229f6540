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
#[ignore = "takes minutes; `scripts/long-checks workspace/ignored-tests` runs it"]
fn a_seed_gives_the_same_trace_twice() {
    for seed in REPEATED {
        assert_eq!(run(seed), run(seed), "seed {seed}");
    }
}

/// Of clusters as well.
#[test]
#[ignore = "takes minutes; `scripts/long-checks workspace/ignored-tests` runs it"]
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
    compare_with_another_process(&REPEATED[..1]);
}

#[test]
#[ignore = "stress: simulates each remaining suite twice"]
fn stress_a_seed_gives_the_same_trace_in_another_process() {
    compare_with_another_process(&REPEATED[1..]);
}

fn compare_with_another_process(seeds: &[u64]) {
    for &seed in seeds {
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
#[ignore = "takes minutes; `scripts/long-checks workspace/ignored-tests` runs it"]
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
    // The search finishes by itself. A deadline would cut it short on a busy machine.
    let (shorter, outcome) = klamm_sim::shrunk(&whole, std::time::Duration::from_hours(1));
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

#[test]
fn kept_runs_fail_when_they_miss_a_stored_state() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("kept.txt");
    let run_program = |flags: &str| {
        let output = Command::new(env!("CARGO_BIN_EXE_klamm-sim"))
            .current_dir(&directory)
            .args(flags.split(' '))
            .output()
            .unwrap();
        let errors = String::from_utf8(output.stderr).unwrap();
        (output.status.code(), errors)
    };

    std::fs::write(&file, "").unwrap();
    let (code, errors) = run_program("--kept kept.txt");
    assert!(code == Some(1) && errors.contains("no states"), "{errors}");

    let reached = "run --suite records --focus power --seed 1\nstate isr=1 elr=0 fenced=0\n";
    std::fs::write(&file, reached).unwrap();
    assert_eq!(run_program("--kept kept.txt"), (Some(0), String::new()));

    std::fs::write(&file, format!("{reached}state isr=9 elr=0 fenced=0\n")).unwrap();
    let (code, errors) = run_program("--kept kept.txt");
    assert_eq!(code, Some(1));
    for expected in [
        "1 of 2 states:\n  isr=9 elr=0 fenced=0\n",
        "--kept kept.txt --repair",
    ] {
        assert!(errors.contains(expected), "{errors}");
    }
}
