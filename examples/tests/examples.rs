//! Every example prints the output that its README shows.

use std::process::Command;

/// Returns the output of a run, and that of the README.
fn outputs(arguments: &[&str]) -> [String; 2] {
    let run = Command::new(env!("CARGO_BIN_EXE_klamm-examples"))
        .args(arguments)
        .output()
        .unwrap();
    assert!(
        run.status.success(),
        "{arguments:?}: {}",
        String::from_utf8_lossy(&run.stderr)
    );
    let readme = std::fs::read_to_string(format!("{}/README.md", arguments[0])).unwrap();
    let shown = readme
        .split("```")
        .find_map(|block| block.strip_prefix("text\n"))
        .unwrap();
    [String::from_utf8(run.stdout).unwrap(), shown.to_owned()]
}

#[test]
fn examples_print_what_their_pages_show() {
    for name in [
        "activity-tracking",
        "metrics",
        "log-aggregation",
        "stream-processing",
        "event-sourcing",
        "commit-log",
    ] {
        let [printed, shown] = outputs(&[name]);
        assert_eq!(printed, shown, "{name}");
    }
}

#[test]
fn every_mail_has_the_same_attempts_whichever_worker_gets_it() {
    let [printed, shown] = outputs(&["messaging"]).map(|output| {
        let without_worker = |line: &str| {
            line.split_once("  ")
                .map_or(line, |(_, rest)| rest)
                .to_owned()
        };
        let mut attempts = Vec::from_iter(output.lines().map(without_worker));
        attempts.sort();
        attempts
    });
    assert_eq!(printed, shown);
}

#[test]
fn runs_against_one_address_do_not_see_each_other() {
    let broker = klamm_embedded::Broker::start();
    for _ in 0..2 {
        let [printed, shown] = outputs(&["commit-log", broker.bootstrap_servers()]);
        assert_eq!(printed, shown);
    }
}
