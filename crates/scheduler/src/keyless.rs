//! Cancels and replaces records that have an id and no key, in whichever partition they are.
//!
//! Producers spread such records over the partitions. So a task passes each of them on to all other partitions, as a
//! cancellation, in its transaction. That arrives behind the record that it means, and perhaps behind a later one with
//! the same id. It therefore says when it was accepted, and removes only a record from before.

use klamm_client::Header;
use klamm_client::schedule::{CANCEL, SCHEDULE_ID};
use klamm_operations::schedules::format::{ACCEPTED_AT, ACCEPTED_BEFORE, Entry};
use klamm_streams::{Headers, ProcessResult, Record};

use crate::board::Board;
use crate::ledger::Context;

/// The name of the topology's sink for the inbox itself.
pub(crate) const INBOX_SINK: &str = "other-partitions";

/// A record's place among those with its id. The partition decides between two of one millisecond, so that they do not
/// replace each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Accepted {
    pub(crate) append_ms: i64,
    pub(crate) partition: i32,
}

impl Accepted {
    /// Returns the place of a cancellation, which wins against every record of its millisecond.
    pub(crate) fn of_cancellation(append_ms: i64) -> Self {
        Self {
            append_ms,
            partition: i32::MAX,
        }
    }

    /// Returns the place that a cancellation from another partition names; `None` for a producer's own.
    pub(crate) fn passed_on(headers: &Headers) -> Option<Self> {
        let text = str::from_utf8(headers.last(ACCEPTED_BEFORE)?.value.as_deref()?).ok()?;
        let (append_ms, partition) = text.split_once('-')?;
        Some(Self {
            append_ms: append_ms.parse().ok()?,
            partition: partition.parse().ok()?,
        })
    }

    /// An entry that an earlier release has stored has no time, and is older than all.
    pub(crate) fn of_entry(entry: &Entry<'_>, partition: i32) -> Self {
        let is_time = |header: &&Header<'_>| header.key == ACCEPTED_AT.as_bytes();
        let text = entry
            .headers
            .iter()
            .rfind(is_time)
            .and_then(|header| header.value);
        let append_ms = text.and_then(|text| str::from_utf8(text).ok()?.parse().ok());
        Self {
            append_ms: append_ms.unwrap_or(i64::MIN),
            partition,
        }
    }

    pub(crate) fn is_of_cancellation(self) -> bool {
        self.partition == i32::MAX
    }
}

/// Has all other partitions remove their record with this id, if it was accepted earlier. Returns whether there are any.
pub(crate) fn pass_on(
    board: &Board,
    context: &Context<'_>,
    id: &[u8],
    accepted: Accepted,
) -> ProcessResult<bool> {
    let own = context.task_id().partition;
    let partition_count = board.notes().inbox_partitions;
    if partition_count < 2 {
        return Ok(false);
    }

    let mut headers = Headers::default();
    let place = format!("{}-{}", accepted.append_ms.max(0), accepted.partition);
    headers.add(CANCEL, Some(b"true"));
    headers.add(SCHEDULE_ID, Some(id));
    headers.add(ACCEPTED_BEFORE, Some(place.as_bytes()));

    for partition in (0..partition_count).filter(|partition| *partition != own) {
        board.notes().chosen_partition = Some(partition);
        let record = Record {
            key: None,
            value: None,
            timestamp: context.wall_clock_time(),
            headers: &headers,
        };
        context.forward_to(INBOX_SINK, record)?;
    }
    Ok(true)
}
