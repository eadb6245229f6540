//! Assignments of share groups, each with the one before it.

use klamm_coordinator::assignor::{Partitions, Subscribers, simple};

use crate::golden::assignors::compare;

/// All partitions may be assigned.
fn assign(subscribers: &Subscribers) -> Vec<Partitions> {
    let counts = subscribers.partition_counts.iter();
    let assignable = counts
        .map(|(topic, count)| (*topic, (0..*count).collect()))
        .collect();
    simple::assign(subscribers, &assignable)
}

#[test]
fn simple() {
    compare(assign, "assignors/share-simple.jsonl");
}

#[test]
fn simple_with_mixed_subscriptions() {
    compare(assign, "assignors/share-simple-mixed.jsonl");
}
