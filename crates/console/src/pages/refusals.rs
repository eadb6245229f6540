//! Names the right that a refused request lacks.
//!
//! The cluster's refusal names only a type of resource. The address tells which rights its page or change needs,
//! and the cluster tells which of those on topics the visitor has.

use klamm_client::AclOperation::{
    Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use klamm_client::AclResourceType;

use super::reset;
use crate::limits::PAGE_ROWS;
use crate::problem::{Need, Problem};
use crate::visit::Visit;

/// Returns the problem with the missing rights in front, if it is a refusal and they are known.
pub(super) async fn explained(
    visit: &Visit,
    problem: Problem,
    needs: fn(&Visit) -> Vec<Need>,
) -> Problem {
    let Some(kind) = problem.denied else {
        return problem;
    };

    let mut missing: Vec<_> = needs(visit)
        .into_iter()
        .filter(|need| need.kind == kind)
        .collect();
    // A reset of offsets can need many topics, so the request and the message are bounded.
    missing.truncate(PAGE_ROWS);

    if kind == AclResourceType::Topic && !missing.is_empty() {
        let names: Vec<_> = missing.iter().map(|need| need.name.clone()).collect();
        let Ok(granted) = visit
            .cluster
            .admin
            .authorized_operations_on_names(&names)
            .await
        else {
            return problem;
        };
        // The answer has the rights of each name, in the order of `missing`.
        let mut granted = granted.into_iter();
        missing.retain(|need| {
            granted
                .next()
                .is_some_and(|rights| !rights.contains(&need.operation))
        });
    }

    problem.needing(&missing)
}

/// Returns the rights that the page or file at the visit's address needs.
pub(super) fn of_page(visit: &Visit) -> Vec<Need> {
    match visit.segments()[..] {
        ["topics", topic]
        | [
            "topics",
            topic,
            "records" | "dead-letters" | "export.jsonl" | "export.csv",
            ..,
        ] => {
            vec![Need::topic(Read, topic)]
        }
        ["topics", topic, "settings"] => {
            vec![
                Need::topic(Describe, topic),
                Need::topic(DescribeConfigs, topic),
            ]
        }
        ["topics", topic, "produce"] => vec![Need::topic(Write, topic)],
        ["topics", topic, "delete"] => vec![Need::topic(Delete, topic)],
        ["topics" | "queues" | "schedules", topic, ..] => vec![Need::topic(Describe, topic)],
        // The form that resets a group's offsets may name a topic in the address.
        ["groups" | "streams", group, ..] => {
            let topic = visit
                .fields
                .has("topic")
                .then(|| Need::topic(Describe, visit.fields.get("topic")));
            [Need::group(Describe, group)]
                .into_iter()
                .chain(topic)
                .collect()
        }
        ["transactions", id] => vec![Need::transactional_id(Describe, id)],
        ["acls" | "users" | "quorum"] => vec![Need::cluster(Describe)],
        ["quotas"] => vec![Need::cluster(DescribeConfigs)],
        _ => Vec::new(),
    }
}

/// Returns the rights that the change at the visit's address needs.
pub(super) fn of_change(visit: &Visit) -> Vec<Need> {
    match visit.segments()[..] {
        ["new-topic"] => vec![Need::topic(Create, visit.fields.get("name").trim())],
        ["topics", topic, "partitions"] => vec![Need::topic(Alter, topic)],
        ["topics", topic, "settings"] => vec![Need::topic(AlterConfigs, topic)],
        ["topics", topic, "delete"] => vec![Need::topic(Delete, topic)],
        ["topics", topic, "produce"] => vec![Need::topic(Write, topic)],
        // Sending names the right on its target itself.
        ["topics", topic, ..] => vec![Need::topic(Read, topic)],
        ["groups", group] => vec![Need::group(Delete, group)],
        ["groups", group, "reset"] => {
            let topics = reset::planned_topics(visit)
                .into_iter()
                .map(|topic| Need::topic(Read, &topic));
            [Need::group(Read, group)]
                .into_iter()
                .chain(topics)
                .collect()
        }
        ["transactions", id] => vec![Need::transactional_id(Write, id)],
        ["acls" | "users"] => vec![Need::cluster(Alter)],
        ["quotas"] => vec![Need::cluster(AlterConfigs)],
        _ => Vec::new(),
    }
}
