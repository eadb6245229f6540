//! State that piles up on the brokers: producer ids, and tombstones that wait for a replica.

use std::collections::BTreeMap;

use super::Severity::{Critical, Warning};
use super::{Finding, names};
use crate::nodes::Condition;

/// At this rate a client leaves a quarter of a million ids in a day, of about 250 bytes in each partition.
const PRODUCER_IDS_PER_HOUR_MAX: i64 = 10_000;

/// Reports the clients that take many producer ids, or were refused some. Each condition is one broker's report, so a
/// client's figures are summed.
pub(super) fn judge_producer_ids(conditions: &[&Condition]) -> Vec<Finding> {
    let mut clients = BTreeMap::<(&str, &str), (i64, i64)>::new();
    for taker in conditions
        .iter()
        .flat_map(|condition| &condition.producer_ids)
    {
        let (per_hour, refused) = clients.entry((&taker.user, &taker.client_id)).or_default();
        *per_hour = per_hour.saturating_add(taker.per_hour);
        *refused = refused.saturating_add(taker.refused);
    }

    let finding = |((user, client_id), (per_hour, refused)): ((&str, &str), (i64, i64))| {
        let what = format!(
            "Client {client_id:?} of user {user:?} has requested {per_hour} producer ids within an hour"
        );
        let advice = "change that application to reuse one producer instead of creating one for each request";

        if refused > 0 {
            let why = format!(
                "The brokers have rejected {refused} more requests for producer ids, so the client's new producers \
                 cannot write."
            );
            let finding = Finding::new(Critical, "producer-ids", what)
                .because(why)
                .step(advice);
            return Some(
                finding
                    .step("or raise the limit:")
                    .run("klamm config set --cluster klamm.producer.ids.per.hour.max=NUMBER"),
            );
        }

        (per_hour >= PRODUCER_IDS_PER_HOUR_MAX).then(|| {
            Finding::new(Warning, "producer-ids", what)
                .because(
                    "Each partition that the client writes to keeps those producer ids in memory for \
                     producer.id.expiration.ms.",
                )
                .step(advice)
                .step("until the application is fixed, limit the producer ids that each broker gives a client:")
                .run("klamm config set --cluster klamm.producer.ids.per.hour.max=NUMBER")
        })
    };
    clients.into_iter().filter_map(finding).collect()
}

pub(super) fn judge_compactions(conditions: &[&Condition]) -> Vec<Finding> {
    let mut replicas = BTreeMap::<i32, Vec<String>>::new();
    for held in conditions
        .iter()
        .flat_map(|condition| &condition.held_compactions)
    {
        replicas
            .entry(held.replica)
            .or_default()
            .push(format!("{}-{}", held.topic, held.partition));
    }

    let finding = |(id, partitions): (i32, Vec<String>)| {
        Finding::new(
            Warning,
            "compaction-waits",
            format!("Compaction is waiting for broker {id} in {}", names(&partitions)),
        )
        .because("Tombstones and transaction markers are kept until every replica has them, so these logs keep \
            growing.")
        .step(format!(
            "start broker {id}, or repair its disk. If it is permanently gone, reassign each topic to other brokers:"
        ))
        .run(
            "klamm partition reassign --topic TOPIC --to OTHER_BROKERS --replication-factor NUMBER --execute",
        )
    };
    replicas.into_iter().map(finding).collect()
}

pub(super) fn judge_uncleanable(id: i32, folders: &[String]) -> Option<Finding> {
    let what = format!(
        "Broker {id} cannot compact {}",
        names(folders.first().map(|_| folders)?)
    );
    Some(
        Finding::new(Warning, "compaction-fails", what)
            .because("The log contains a corrupt batch, which consumers cannot read, and it keeps growing.")
            .step("find the batch on that broker's machine:")
            .run("klamm log verify FOLDER")
            .step(
                "if another replica is in sync and intact, stop the broker, remove that directory, and start the \
                 broker again",
            ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nodes::{HeldCompaction, ProducerIdTaker};

    fn taking(per_hour: i64, refused: i64) -> Condition {
        let taker = ProducerIdTaker {
            user: "alice".into(),
            client_id: "shop-".into(),
            per_hour,
            refused,
        };
        Condition {
            producer_ids: vec![taker],
            ..Condition::default()
        }
    }

    #[test]
    fn a_log_that_cannot_be_compacted_is_named_with_its_broker() {
        assert_eq!(judge_uncleanable(2, &[]), None);
        assert_eq!(
            judge_uncleanable(2, &["/d/t-0".to_owned()]).unwrap().what,
            "Broker 2 cannot compact /d/t-0"
        );
    }

    #[test]
    fn the_ids_of_a_client_are_summed_over_the_brokers() {
        let half = taking(PRODUCER_IDS_PER_HOUR_MAX / 2, 0);
        assert_eq!(judge_producer_ids(&[&half]), []);
        let [finding] = &judge_producer_ids(&[&half, &half])[..] else {
            panic!("one finding")
        };
        assert_eq!(
            finding.what,
            r#"Client "shop-" of user "alice" has requested 10000 producer ids within an hour"#
        );
        assert_eq!(judge_producer_ids(&[&taking(5, 1)])[0].severity, Critical);
    }

    #[test]
    fn a_replica_that_holds_compaction_back_is_named_once() {
        let holding = |topic: &str| Condition {
            held_compactions: vec![HeldCompaction {
                topic: topic.into(),
                partition: 0,
                replica: 3,
                offsets: 9,
            }],
            ..Condition::default()
        };
        let findings = judge_compactions(&[&holding("a"), &holding("b"), &Condition::default()]);
        let [finding] = &findings[..] else {
            panic!("one finding")
        };
        assert!(
            finding.what.contains("broker 3")
                && finding.what.contains("a-0")
                && finding.what.contains("b-0")
        );
    }
}
