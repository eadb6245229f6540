//! The pace of the checks, and which panics end the process.

use std::os::unix::process::ExitStatusExt;
use std::process::Command;

use klamm_invariants::{Checker, ENTRIES_PER_STEP, Mode, set_mode, watch_this_thread};

/// Tells a test that it is the child process.
const CHILD_VARIABLE: &str = "KLAMM_TEST_IS_CHILD";
const SIGABRT: i32 = 6;

/// How a child process has ended.
#[derive(Debug, PartialEq)]
enum End {
    Passed,
    Aborted,
}

/// Runs `work` in a process of its own, since the mode belongs to the process.
fn assert_ends(mode: Mode, expected: End, work: fn()) {
    if std::env::var_os(CHILD_VARIABLE).is_some() {
        set_mode(mode);
        return work();
    }

    let child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", std::thread::current().name().unwrap()])
        .env(CHILD_VARIABLE, "1")
        .current_dir(env!("CARGO_TARGET_TMPDIR"))
        .output()
        .unwrap();

    let is_as_expected = match expected {
        End::Passed => String::from_utf8_lossy(&child.stdout).contains("ok. 1 passed"),
        End::Aborted => {
            child.status.signal() == Some(SIGABRT)
                && String::from_utf8_lossy(&child.stderr).contains("the reason")
        }
    };
    assert!(is_as_expected, "{child:?}");
}

/// Returns which of ten steps are checked, for a machine of this size.
fn checked_steps(entries: usize) -> Vec<usize> {
    let checker = Checker::default();
    let mut checked = Vec::new();
    for step in 0..10 {
        checker.after_step(|| {
            checked.push(step);
            entries
        });
    }
    checked
}

/// Runs `work` on a thread whose panic nobody looks at, as a runtime does with a task.
fn swallow(work: fn()) {
    assert!(std::thread::spawn(work).join().is_err());
}

#[test]
fn a_small_machine_is_checked_after_every_step_and_a_large_one_by_its_size() {
    assert_ends(Mode::Abort, End::Passed, || {
        assert_eq!(checked_steps(ENTRIES_PER_STEP - 1), Vec::from_iter(0..10));
        assert_eq!(checked_steps(3 * ENTRIES_PER_STEP), [0, 4, 8]);
    });
}

#[test]
fn nothing_is_checked_or_watched_when_the_checks_are_off() {
    assert_ends(Mode::Off, End::Passed, || {
        assert!(checked_steps(1).is_empty());
        swallow(|| {
            watch_this_thread();
            panic!("the reason");
        });
    });
}

#[test]
fn a_violation_aborts_although_its_panic_would_be_swallowed() {
    assert_ends(Mode::Abort, End::Aborted, || {
        swallow(|| Checker::default().after_step(|| panic!("the reason")));
    });
}

#[test]
fn any_panic_on_a_watched_thread_aborts() {
    assert_ends(Mode::Abort, End::Aborted, || {
        swallow(|| {
            watch_this_thread();
            checked_steps(1);
            panic!("the reason");
        });
    });
}

#[test]
fn a_panic_outside_of_a_check_stays_ordinary() {
    assert_ends(Mode::Abort, End::Passed, || {
        swallow(|| {
            checked_steps(1);
            panic!("the reason");
        });
    });
}
