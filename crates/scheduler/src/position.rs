//! Compares the stored position in the inbox with the cluster's, before Streams starts.
//!
//! The totals say what has been read, since they are committed with the pending records. The group's offsets are a
//! copy, which an operator can reset and a mirror can carry ahead.
//!
//! The *inbox* is the topic of the scheduled records, and the group has its name. The *totals* are the summary that
//! each of its partitions keeps in a state store. Their `read_offset` is the offset of the first unread record. The
//! *board* is the state that the Streams tasks share, and the *target* is the topic that they deliver to.

use std::collections::BTreeMap;

use klamm_backlog::offsets::look_up;
use klamm_backlog::schedules::format::Totals;
use klamm_backlog::{Error, schedules};
use klamm_client::{
    Admin, ErrorCode, GroupOffset, IsolationLevel, OffsetSpec, Outcomes, TopicPartition,
};

use crate::board::Board;
use crate::own_topics::common_modulus;

/// Rewinds the group where it would skip unread records, and notes on the board what the tasks need from the totals.
/// Streams must not start after an error. The caller tries again if the error is retriable.
pub(crate) async fn reconcile(board: &Board, admin: &Admin) -> Result<(), Error> {
    let inbox = &board.config.inbox;
    // The offsets come before the totals, so that a running scheduler cannot put them ahead.
    let all_partitions = None;
    let committed = admin
        .list_group_offsets(inbox.name(), all_partitions)
        .await?;
    let totals = schedules::totals(admin, inbox).await?;

    let target = &board.config.target;
    if let Some(other) = totals.values().find(|totals| totals.target != *target) {
        let inbox = inbox.name();
        let earlier = &other.target;
        return Err(Error::Obstacles(vec![format!(
            "the inbox topic {inbox} delivers to {earlier}, not to {target}; each inbox topic has only one target topic"
        )]));
    }

    restore_key_modulus(board, &totals);

    // The group can have an offset in a partition that no scheduler has read, and that has no totals yet.
    let partition_count = board.notes().own_topics.inbox.count();
    let partitions: Vec<_> = (0..partition_count)
        .map(|partition| TopicPartition::new(inbox.name(), partition))
        .filter(|partition| {
            totals.contains_key(&partition.partition) || committed.contains_key(partition)
        })
        .collect();
    let starts = look_up(
        admin,
        &partitions,
        OffsetSpec::Earliest,
        IsolationLevel::ReadUncommitted,
    )
    .await?;

    board.notes().skipped.clear();
    let mut rewound = BTreeMap::new();
    for (partition, start_offset) in starts {
        let stored = totals.get(&partition.partition);
        let read_offset = stored.map_or(start_offset, |stored| stored.read_offset);
        if read_offset < start_offset {
            // Unread records were deleted. The task counts them as lost when it reads its next record.
            board
                .notes()
                .overtaken_to
                .insert(partition.partition, start_offset);
        }

        if let Some(committed) = committed.get(&partition)
            && let Some(offset) = rewound_offset(committed.offset, read_offset, start_offset)
        {
            // A task whose totals were lost cannot recognize repeats, so a rewind would deliver its records again.
            if stored.is_none() && schedules::was_served(admin, inbox, partition.partition).await? {
                tracing::warn!(
                    "a scheduler has read {partition}, but its stored progress is missing; continuing from the group's \
                     offset {}, which skips any unread records below it",
                    committed.offset
                );
                let skipped = offset..committed.offset;
                board.notes().skipped.push((partition.partition, skipped));
                continue;
            }
            rewound.insert(partition, GroupOffset::new(offset));
        }
    }

    if rewound.is_empty() {
        return Ok(());
    }
    check_rewind(admin.alter_group_offsets(inbox.name(), &rewound).await?)
}

/// Restores the greatest common divisor of all partition counts that the inbox has had.
///
/// A record replaces the pending one of its key, which may be in another partition if the inbox has grown. All
/// partitions that a key has had are equal modulo this divisor, so a task asks only those to remove the earlier record.
fn restore_key_modulus(board: &Board, totals: &BTreeMap<i32, Totals>) {
    // An earlier release stored no modulus, but totals for each partition that the inbox had then.
    let count = totals.keys().next_back().map_or(0, |last| last + 1);
    let mut notes = board.notes();
    for stored in totals.values() {
        notes.key_modulus = common_modulus(notes.key_modulus, stored.key_modulus.unwrap_or(count));
    }
}

/// Returns the offset of the first unread record that still exists, if the group is beyond it. A group that is behind
/// can stay: tasks ignore repeats, and Streams reads from the log start offset if the group is below that.
fn rewound_offset(committed_offset: i64, read_offset: i64, start_offset: i64) -> Option<i64> {
    let first_unread = read_offset.max(start_offset);
    (committed_offset > first_unread).then_some(first_unread)
}

/// Fails if the coordinator has refused to rewind a partition, unless the reason is that the group has members.
///
/// It answers `UNKNOWN_MEMBER_ID` then. The first of those schedulers has made the same comparison before it joined,
/// and nobody could reset the offsets since.
fn check_rewind(outcomes: Outcomes<TopicPartition, ()>) -> Result<(), Error> {
    let mut refused = Vec::new();
    for (partition, outcome) in outcomes {
        if let Err(refusal) = outcome
            && refusal.code != ErrorCode::UNKNOWN_MEMBER_ID
        {
            refused.push((format!("rewinding the group in {partition}"), refusal));
        }
    }
    if refused.is_empty() {
        Ok(())
    } else {
        Err(Error::Refused(refused))
    }
}

#[cfg(test)]
mod tests {
    use klamm_client::Refusal;

    use super::*;

    #[test]
    fn a_group_that_is_ahead_returns_to_the_first_unread_record_that_exists() {
        assert_eq!(rewound_offset(100, 10, 0), Some(10));
        assert_eq!(rewound_offset(100, 10, 20), Some(20));
        assert_eq!(rewound_offset(15, 10, 20), None);
        assert_eq!(rewound_offset(10, 10, 0), None);
    }

    #[test]
    fn a_refused_rewind_fails_unless_the_group_has_members() {
        let refused_with = |code| {
            let refusal = Refusal {
                code,
                message: None,
            };
            check_rewind(vec![
                (TopicPartition::new("inbox", 0), Ok(())),
                (TopicPartition::new("inbox", 1), Err(refusal)),
            ])
        };
        assert!(refused_with(ErrorCode::UNKNOWN_MEMBER_ID).is_ok());
        assert!(refused_with(ErrorCode::GROUP_AUTHORIZATION_FAILED).is_err());
        assert!(refused_with(ErrorCode::REQUEST_TIMED_OUT).is_err());
    }
}
