//! Errors that franz-go 1.22 passes to the application when a kill meets one of its requests.
//!
//! No broker can prevent them, and franz-go's tests stop at their first error. Such a test has no verdict yet.

use std::collections::{BTreeMap, BTreeSet};

const UNAVOIDABLE_ERRORS: [&str; 4] = [
    // The client gives an OffsetFetch up if its coordinator refuses the connection.
    "unable to join group session: unable to dial",
    // It takes a connection that closes before its first response for a mistake in the TLS or SASL settings.
    "unable to join group session: broker closed the connection immediately",
    // It does not retry this request.
    "AlterShareGroupOffsets group error: NOT_COORDINATOR",
    "AlterShareGroupOffsets group error: COORDINATOR_LOAD_IN_PROGRESS",
];

/// As in Kafka, a classic group is stored at SyncGroup, so the next coordinator does not know a member that had only
/// joined. The same error in a heartbeat would mean that a stored member was lost.
const UNKNOWN_MEMBER: &str = "unable to join group session: UNKNOWN_MEMBER_ID";

/// Returns the top-level tests that have failed, if an unavoidable error has ended each failed test and subtest.
/// `report` is the output of `go test -v`, and `client_log` has the clients' log lines.
pub(super) fn interrupted_tests<'a>(report: &'a str, client_log: &str) -> BTreeSet<&'a str> {
    let is_lost_in_sync = client_log
        .lines()
        .any(|line| line.contains("sync group failed") && line.contains("UNKNOWN_MEMBER_ID"));
    let is_unavoidable = |message: &&str| {
        UNAVOIDABLE_ERRORS
            .iter()
            .any(|error| message.contains(error))
            || is_lost_in_sync && message.contains(UNKNOWN_MEMBER)
    };

    let messages = messages_by_test(report);
    let failed: Vec<&str> = report
        .lines()
        .filter_map(|line| line.trim_start().strip_prefix("--- FAIL: "))
        .filter_map(|rest| rest.split_whitespace().next())
        .collect();
    // A subtest's own name may have a slash: `TestTxnEtl/range/848` is a sibling of `TestTxnEtl/range`.
    let has_failed_subtest = |test: &str| {
        let mut parents = failed.iter().filter_map(|other| other.split_once('/'));
        parents.any(|(parent, _)| parent == test)
    };
    let is_explained = |test: &&str| {
        let mut own = messages.get(test).into_iter().flatten();
        has_failed_subtest(test) || own.any(is_unavoidable)
    };

    if !failed.iter().all(is_explained) {
        return BTreeSet::new();
    }
    failed
        .into_iter()
        .filter(|test| !test.contains('/'))
        .collect()
}

/// Tests run in parallel, and a line such as `=== NAME  TestTxnEtl/range` says whose messages follow. A message begins
/// with its place in the source. Other lines are printed by any test at any time.
fn messages_by_test(report: &str) -> BTreeMap<&str, Vec<&str>> {
    let mut messages: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut test = "";
    for line in report.lines() {
        let mut words = line.split_whitespace();
        match words.next() {
            Some("===") => test = words.nth(1).unwrap_or_default(),
            Some(place) if place.contains("_test.go:") => {
                messages.entry(test).or_default().push(line)
            }
            _ => {}
        }
    }
    messages
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The report of a test with two failed subtests.
    fn report(first_error: &str, second_error: &str) -> String {
        format!(
            "=== RUN   TestEtl/range\n    etl_test.go:7: {first_error}\n\
             === NAME  TestEtl/range/848\n    sendErr: {first_error}\n    etl_test.go:7: {second_error}\n\
             --- FAIL: TestEtl (9s)\n    --- FAIL: TestEtl/range/848 (5s)\n--- PASS: TestPing (0s)\n"
        )
    }

    #[test]
    fn a_test_is_interrupted_only_by_an_error_of_its_own() {
        let unavoidable = UNAVOIDABLE_ERRORS[0];
        let interrupted = report("deleting topic", unavoidable);
        assert_eq!(interrupted_tests(&interrupted, ""), ["TestEtl"].into());

        let failed = report(unavoidable, "saw double offset");
        assert_eq!(interrupted_tests(&failed, ""), BTreeSet::new());
    }

    #[test]
    fn one_other_failure_is_final() {
        let report = report("", UNAVOIDABLE_ERRORS[0]) + "    --- FAIL: TestEtl/range (5s)\n";
        assert_eq!(interrupted_tests(&report, ""), BTreeSet::new());
    }

    #[test]
    fn a_member_may_be_unknown_in_a_sync_but_not_in_a_heartbeat() {
        let report = report("", UNKNOWN_MEMBER);
        let sync = "[WARN] sync group failed; group: g, err: UNKNOWN_MEMBER_ID";
        assert_eq!(interrupted_tests(&report, sync), ["TestEtl"].into());

        let heartbeat = "[INFO] heartbeat errored; group: g, err: UNKNOWN_MEMBER_ID";
        assert_eq!(interrupted_tests(&report, heartbeat), BTreeSet::new());
    }
}
