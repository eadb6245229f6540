//! Cancels and replaces records by their ids in other partitions.
//!
//! Producers spread records without a key over the partitions, so a task passes each one that has an id on to all other
//! partitions. A key moves when the inbox grows, so a cancellation with a key is passed on if it finds nothing.
//!
//! They are passed on as cancellations, in the task's transaction. Such a one arrives behind the record that it means,
//! and perhaps behind a later one with the same id. It therefore says when it was accepted, and removes only a record
//! from before.

use klamm_client::schedule::{CANCEL, DELAY_MS, SCHEDULE_ID};
use klamm_operations::schedules::format::{ACCEPTED_AT, ACCEPTED_BEFORE, Entry};
use klamm_streams::{Headers, ProcessResult, Record};

use crate::board::Board;
use crate::instruction::delay_ms;
use crate::ledger::{Bytes, Context};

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

    /// An entry with a delay was accepted that long before its due time, and any other says when. An earlier release
    /// has not stored that, so its entry is older than all.
    pub(crate) fn of_entry(entry: &Entry<'_>, partition: i32) -> Self {
        let text = |name: &str| {
            let header = entry
                .headers
                .iter()
                .rfind(|header| header.key == name.as_bytes())?;
            str::from_utf8(header.value?).ok().map(str::trim)
        };
        let append_ms = match text(DELAY_MS).and_then(delay_ms) {
            Some(delay_ms) => Some(entry.due_ms.saturating_sub(delay_ms)),
            None => text(ACCEPTED_AT).and_then(|text| text.parse().ok()),
        };
        Self {
            append_ms: append_ms.unwrap_or(i64::MIN),
            partition,
        }
    }

    pub(crate) fn is_of_cancellation(self) -> bool {
        self.partition == i32::MAX
    }
}

/// Has all other partitions remove their record with this key and id, if it was accepted earlier. Returns whether
/// there are any.
pub(crate) fn pass_on(
    board: &Board,
    context: &Context<'_>,
    key: Option<&Bytes>,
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
            key,
            value: None,
            timestamp: context.wall_clock_time(),
            headers: &headers,
        };
        context.forward_to(INBOX_SINK, record)?;
    }
    Ok(true)
}
