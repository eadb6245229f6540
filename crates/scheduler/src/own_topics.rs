//! Looks up the inbox and the changelogs: how many partitions they have, and which of those take writes.
//!
//! The *inbox* is the topic of the scheduled records. The *board* is the state that the Streams tasks share with the
//! loops that run beside them.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_client::{Admin, AdminError, ConfigResource};
use tokio::time::Instant;

use crate::board::{Board, Cause};
use crate::writable::{OwnTopics, Partitions, min_isr};

/// Returns the greatest common divisor of two numbers of partitions. Zero stands for none.
///
/// Clients choose a partition as a key's hash modulo the number of partitions. Whatever the hash, a key's partitions
/// before and after a growth are therefore equal modulo this divisor.
pub(crate) fn common_modulus(first: i32, second: i32) -> i32 {
    if second == 0 {
        first
    } else {
        common_modulus(second, first % second)
    }
}

/// Notes the present state on the board. A task needs it from its first record on.
pub(crate) async fn look_up(board: &Board, admin: &Admin) -> Result<(), AdminError> {
    let inbox = &board.config.inbox;
    let [pending, ids, totals] = inbox.changelogs();
    let names = [inbox.name().to_owned(), pending.clone(), ids, totals];

    let resources: Vec<_> = names.iter().map(ConfigResource::topic).collect();
    let minimums: BTreeMap<_, _> = admin
        .describe_configs(&resources, /* include_documentation */ false)
        .await?
        .into_iter()
        .filter_map(|(resource, settings)| Some((resource.name, min_isr(&settings.ok()?))))
        .collect();

    let mut found = OwnTopics::default();
    for (name, described) in admin.describe_topics(&names).await? {
        let topic = described.map_err(|refusal| AdminError::Refused {
            what: format!("topic {name}"),
            refusal,
        })?;
        // A topic whose settings cannot be seen counts as having a `min.insync.replicas` of 1.
        let partitions = Partitions::of(&topic, minimums.get(&name).copied().unwrap_or(1));
        // The changelogs grow before the inbox, so the counts can differ.
        found.task_count = found.task_count.max(partitions.count());

        // The group's coordinator creates a deleted changelog again at once, so only its id shows the deletion.
        if name == pending {
            board.notes().changelog_id = topic.id.to_string();
        }
        if name == inbox.name() {
            found.inbox = partitions;
        } else {
            found.changelogs.push(partitions);
        }
    }

    let problem = found.first_obstacle().map(|reason| {
        format!(
            "the delayed records in a partition of the inbox topic are on hold, because {reason}"
        )
    });
    board.set_problem(Cause::OwnTopics, problem);

    let mut notes = board.notes();
    // The modulus covers all sizes that the inbox has had. It tells which partitions may have a key's earlier record.
    for count in [found.inbox.count(), found.task_count] {
        notes.key_modulus = common_modulus(notes.key_modulus, count);
    }
    // Other tasks may hold cancellations for such a partition, so its deliveries wait a while after it recovers.
    for partition in (0..found.task_count).filter(|partition| !found.takes_writes(*partition)) {
        notes.barrier.note_unwritable(partition, Instant::now());
    }
    notes.own_topics = Arc::new(found);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keys_partitions_agree_in_the_common_modulus() {
        for (before, after, expected) in [(4, 12, 4), (4, 6, 2), (3, 4, 1), (0, 5, 5)] {
            let modulus = common_modulus(before, after);
            assert_eq!(modulus, expected);
            if before > 0 {
                for hash in 0..100 {
                    assert_eq!(hash % before % modulus, hash % after % modulus);
                }
            }
        }
    }
}
