//! `log.cleaner.io.max.bytes.per.second` holds a round of compaction, and nothing else waits for that round.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use klamm_broker::environment::{Clock, SystemClock};
use klamm_harness::in_process::{Node, Resource, requests};
use klamm_harness::waiting::until;
use klamm_log::disk::simulated::SimulatedDisk;
use klamm_protocol::ErrorCode;

use super::isolation::{create_changelog, is_compacted, turn_compaction_on};

const LIMIT: &str = "log.cleaner.io.max.bytes.per.second";

/// A round asks its throttle once for each large batch that it reads or writes. It asks more often only if it waits.
const QUESTIONS_OF_WAITING_ROUND: usize = 20;

/// The machine's clock. It counts the questions of rounds, since the throttle reads it for each.
#[derive(Default)]
struct CountingClock {
    questions: AtomicUsize,
}

impl Clock for CountingClock {
    fn now_ms(&self) -> i64 {
        SystemClock.now_ms()
    }

    fn monotonic_ms(&self) -> i64 {
        if std::thread::current().name() == Some("klamm-cleaner") {
            self.questions.fetch_add(1, Ordering::Relaxed);
        }
        SystemClock.monotonic_ms()
    }
}

/// Returns a node whose one thread for users' topics is held in a round of the topic `held`.
fn with_held_round() -> Node {
    let clock = Arc::new(CountingClock::default());
    let settings = [
        "log.dirs=/a",
        "log.retention.ms=-1",
        "log.cleaner.backoff.ms=20",
        &format!("{LIMIT}=1"),
    ];
    let mut node = Node::on_disk(&SimulatedDisk::seeded(1), &settings);
    node.clock = clock.clone();
    node.start();

    create_changelog(&node, "held");
    turn_compaction_on(&node, "held");
    until("the round waits", || {
        clock.questions.load(Ordering::Relaxed) >= QUESTIONS_OF_WAITING_ROUND
    });
    assert!(!is_compacted(&node, "held"));
    node
}

fn raise_limit(node: &Node) {
    let change = requests::change(Resource::AllBrokers, LIMIT, Some("1000000000"));
    let response = node.ask(&change, 1);
    assert_eq!(response.responses[0].error_code, ErrorCode::NONE);
}

#[test]
fn a_held_round_goes_on_when_the_limit_is_raised() {
    let node = with_held_round();
    raise_limit(&node);
    until("the topic is compacted", || is_compacted(&node, "held"));
}

#[test]
fn a_deletion_does_not_wait_for_a_held_round() {
    let node = with_held_round();
    node.delete_topic("held");
    create_changelog(&node, "held");

    // The round has also given its thread back.
    turn_compaction_on(&node, "held");
    raise_limit(&node);
    until("the new topic is compacted", || is_compacted(&node, "held"));
}

#[test]
fn a_stop_does_not_wait_for_a_held_round() {
    let mut node = with_held_round();
    node.stop();
    node.set(&[&format!("{LIMIT}=0")]);
    node.start();
    until("the topic is compacted", || is_compacted(&node, "held"));
}
