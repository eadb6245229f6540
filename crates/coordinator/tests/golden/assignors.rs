//! Assignments, each with the one before it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_coordinator::assignor::{ConsumerAssignor, Partitions, Subscriber, Subscribers};
use klamm_protocol::Uuid;
use serde_json::Value;

use crate::golden::rows;

#[test]
fn range() {
    compare(
        |it| ConsumerAssignor::Range.assign(it),
        "assignors/consumer-range.jsonl",
    );
}

#[test]
fn range_with_mixed_subscriptions() {
    compare(
        |it| ConsumerAssignor::Range.assign(it),
        "assignors/consumer-range-mixed.jsonl",
    );
}

#[test]
fn uniform() {
    compare(
        |it| ConsumerAssignor::Uniform.assign(it),
        "assignors/consumer-uniform.jsonl",
    );
}

#[test]
fn uniform_with_mixed_subscriptions() {
    compare(
        |it| ConsumerAssignor::Uniform.assign(it),
        "assignors/consumer-uniform-mixed.jsonl",
    );
}

/// Compares an assignor with a table of what Kafka's own decided.
pub(crate) fn compare(assign: impl Fn(&Subscribers) -> Vec<Partitions>, table: &str) {
    let mut wrong = Vec::new();
    for row in rows(table) {
        let subscribers = subscribers(&row);
        let assigned = assign(&subscribers);
        let is_right = if row["any_order"] == true {
            // Kafka's own result depends on the order of its hash maps. What all orders have in common is
            // compared.
            (row["counts"].is_null() || counts(&assigned) == numbers(&row["counts"]))
                && kept(&subscribers, &assigned) >= number(&row["kept_min"])
        } else {
            let expected = &row["result"];
            let expected: Vec<Partitions> = subscribers
                .members
                .iter()
                .map(|member| partitions(&expected[&*member.id]))
                .collect();
            assigned == expected
        };
        if !is_right {
            wrong.push(format!("{row}\n    gives {assigned:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Topics are numbered by their names, `t0` and so on, so that their ids are in the same order.
fn topic_id(name: &str) -> Uuid {
    Uuid::from_u128(
        1 + name
            .strip_prefix('t')
            .and_then(|number| number.parse::<u128>().ok())
            .expect("t0"),
    )
}

fn subscribers(row: &Value) -> Subscribers {
    let topics = row["topics"].as_object().unwrap();
    let mut members: Vec<Subscriber> = row["members"]
        .as_array()
        .unwrap()
        .iter()
        .map(|member| Subscriber {
            id: member["id"].as_str().unwrap().into(),
            instance_id: member["instance"].as_str().map(Into::into),
            topics: Arc::new(
                member["topics"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .map(|it| topic_id(it.as_str().unwrap()))
                    .collect(),
            ),
            assigned: Arc::new(partitions(&member["owned"])),
        })
        .collect();
    members.sort_by(|left, right| left.id.cmp(&right.id));
    let partition_counts: BTreeMap<Uuid, i32> = topics
        .iter()
        .map(|(name, count)| (topic_id(name), number(count) as i32))
        .collect();
    let is_uniform = members
        .windows(2)
        .all(|pair| pair[0].topics == pair[1].topics);
    Subscribers {
        members,
        partition_counts,
        is_uniform,
    }
}

fn partitions(topics: &Value) -> Partitions {
    let topics = topics.as_object().into_iter().flatten();
    let read = |(name, indexes): (&String, &Value)| {
        let indexes: BTreeSet<i32> = numbers(indexes)
            .into_iter()
            .map(|index| index as i32)
            .collect();
        (topic_id(name), indexes)
    };
    topics
        .map(read)
        .filter(|(_, indexes)| !indexes.is_empty())
        .collect()
}

fn number(value: &Value) -> usize {
    value.as_u64().expect("a number") as usize
}

fn numbers(value: &Value) -> Vec<usize> {
    value
        .as_array()
        .expect("numbers")
        .iter()
        .map(number)
        .collect()
}

fn counts(assigned: &[Partitions]) -> Vec<usize> {
    let mut counts: Vec<usize> = assigned
        .iter()
        .map(|partitions| partitions.values().map(BTreeSet::len).sum())
        .collect();
    counts.sort_unstable();
    counts
}

/// How many partitions stay with the member that had them.
fn kept(subscribers: &Subscribers, assigned: &[Partitions]) -> usize {
    let pairs = subscribers.members.iter().zip(assigned);
    pairs
        .flat_map(|(member, assigned)| {
            let owned = member.assigned.iter();
            owned.map(|(topic, indexes)| {
                assigned
                    .get(topic)
                    .map_or(0, |now| now.intersection(indexes).count())
            })
        })
        .sum()
}
