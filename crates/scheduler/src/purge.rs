//! Deletes the records of the inbox that are committed and old enough. The inbox has no retention of its own,
//! which would not know what has been read.
//!
//! The *inbox* is the topic of the scheduled records, and the scheduler's group has its name. Each partition's *totals*
//! are in a state store, and say how far it has been read.

use std::collections::BTreeMap;
use std::convert::Infallible;

use klamm_backlog::offsets::look_up;
use klamm_backlog::{Error, schedules};
use klamm_client::{Admin, IsolationLevel, OffsetSpec, TopicPartition};
use tokio::time::sleep;

use crate::board::Board;
use crate::config::milliseconds;
use crate::limits::PURGE_INTERVAL;

pub(crate) async fn run(board: &Board, admin: &Admin) -> Infallible {
    let mut last_error = None;
    loop {
        sleep(PURGE_INTERVAL.min(board.config.inbox_retention.max(PURGE_INTERVAL / 60))).await;
        let error = purge(board, admin)
            .await
            .err()
            .map(|error| error.to_string());
        if error != last_error
            && let Some(error) = &error
        {
            tracing::warn!(
                "{} keeps growing, because its old records cannot be deleted: {error}",
                board.config.inbox.name()
            );
        }
        last_error = error;
    }
}

async fn purge(board: &Board, admin: &Admin) -> Result<(), Error> {
    let inbox = &board.config.inbox;
    // `clocks` has an entry for each partition whose task runs in this instance.
    let own: Vec<_> = board
        .notes()
        .clocks
        .keys()
        .map(|partition| TopicPartition::new(inbox.name(), *partition))
        .collect();
    if own.is_empty() {
        return Ok(());
    }

    let totals = schedules::totals(admin, inbox).await?;
    let committed = admin.list_group_offsets(inbox.name(), Some(&own)).await?;
    let kept_since = OffsetSpec::Timestamp(
        board
            .config
            .now_ms()
            .saturating_sub(milliseconds(board.config.inbox_retention))
            .max(0),
    );
    // A partition without a recent record is left out, so the retention sets it no bound.
    let recent = look_up(admin, &own, kept_since, IsolationLevel::ReadUncommitted).await?;

    let mut before = BTreeMap::new();
    for (partition, committed) in committed {
        // Both offsets must have passed a record. The totals outlive an inbox that was created again, and the group's
        // offset can be reset to beyond unread records.
        let read_offset = totals
            .get(&partition.partition)
            .map_or(0, |totals| totals.read_offset);
        let offset = committed
            .offset
            .min(read_offset)
            .min(recent.get(&partition).copied().unwrap_or(i64::MAX));
        if offset > 0 {
            before.insert(partition, Some(offset));
        }
    }

    let refused = admin
        .delete_records(&before)
        .await?
        .into_iter()
        .filter_map(|(partition, outcome)| Some((partition.to_string(), outcome.err()?)));
    let refused: Vec<_> = refused.collect();
    if refused.is_empty() {
        Ok(())
    } else {
        Err(Error::Refused(refused))
    }
}
