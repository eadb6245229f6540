//! Compares the stored position in the inbox with the cluster's, before Streams starts.
//!
//! The totals say what has been read, since they are committed with the pending records. The group's offsets are a
//! copy, which an operator can reset and a mirror can carry ahead.
//!
//! The *inbox* is the topic of the scheduled records, and the group has its name. The *totals* are the summary that
//! each of its partitions keeps in a state store.

use std::collections::BTreeMap;

use klamm_client::{Admin, GroupOffset, IsolationLevel, OffsetSpec, TopicPartition};
use klamm_operations::offsets::look_up;
use klamm_operations::{Error, schedules};

use crate::board::Board;
use crate::own_topics::common_modulus;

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
            "the inbox {inbox} belongs to {earlier}, and not to {target}"
        )]));
    }

    // The key modulus is the greatest common divisor of all partition counts that the inbox has had. An earlier release
    // stored none, but totals for each partition that the inbox had then.
    let count = totals.keys().next_back().map_or(0, |last| last + 1);
    for stored in totals.values() {
        let mut notes = board.notes();
        notes.key_modulus = common_modulus(notes.key_modulus, stored.key_modulus.unwrap_or(count));
    }

    let partitions: Vec<_> = totals
        .keys()
        .map(|partition| TopicPartition::new(inbox.name(), *partition))
        .collect();
    let starts = look_up(
        admin,
        &partitions,
        OffsetSpec::Earliest,
        IsolationLevel::ReadUncommitted,
    )
    .await?;

    let mut rewound = BTreeMap::new();
    for (partition, start_offset) in starts {
        let read_offset = totals[&partition.partition].read_offset;
        if read_offset < start_offset {
            // Unread records were deleted. The task counts them as lost when it reads its next record.
            board
                .notes()
                .overtaken_to
                .insert(partition.partition, start_offset);
        } else if committed
            .get(&partition)
            .is_some_and(|committed| committed.offset > read_offset)
        {
            // Streams would skip unread records. An offset that is behind can stay, since tasks ignore repeats.
            rewound.insert(partition, GroupOffset::new(read_offset));
        }
    }

    if !rewound.is_empty() {
        // The coordinator refuses this while another scheduler runs, which has made the same comparison.
        let _ = admin.alter_group_offsets(inbox.name(), &rewound).await;
    }
    Ok(())
}
