//! Cancels and replaces records by their ids in other partitions.
//!
//! Producers spread records without a key over the partitions, and a key moves when the inbox grows. So a task passes
//! a [`Removal`] on to each other partition that may have the earlier record.
//!
//! A removal travels as a cancellation, in the task's transaction. It arrives behind the record that it means, and
//! perhaps behind a later one with the same id. It therefore says when it was accepted, and removes only a record from
//! before. That also makes its order and its repeats harmless, so one for a partition that takes no writes can wait
//! in the store.
//!
//! Such a removal is *owed*. It is a row in the store `ledger.ids`, whose key begins with the partition.
//! `ledger.totals.owed` lists the partitions with such rows, and `ledger.save` stores that list.

use klamm_backlog::schedules::format::{ACCEPTED_AT, ACCEPTED_BEFORE, Entry, Owed, RECEIPT};
use klamm_client::schedule::{CANCEL, DELAY_MS, SCHEDULE_ID};
use klamm_streams::{Headers, ProcessError, ProcessResult, Record};

use crate::board::Board;
use crate::instruction::{Instruction, delay_ms};
use crate::ledger::{Bytes, Context, Ledger, is_too_long};
use crate::limits::TURN_RECORDS_MAX;

/// The name of the topology's sink for the inbox itself.
pub(crate) const INBOX_SINK: &str = "other-partitions";

/// A record's place among those with its id. The partition decides between two of one millisecond, so that they do not
/// replace each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AcceptedPosition {
    append_ms: i64,
    partition: i32,
}

impl AcceptedPosition {
    /// Returns the place of a cancellation, which wins against every record of its millisecond.
    fn of_cancellation(append_ms: i64) -> Self {
        Self {
            append_ms,
            partition: i32::MAX,
        }
    }

    /// Returns the place that a cancellation from another partition names; `None` for a producer's own.
    pub(crate) fn passed_on(headers: &Headers) -> Option<Self> {
        Self::from_text(headers.last(ACCEPTED_BEFORE)?.value.as_deref()?)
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

    fn from_text(text: &[u8]) -> Option<Self> {
        let (append_ms, partition) = str::from_utf8(text).ok()?.split_once('-')?;
        Some(Self {
            append_ms: append_ms.parse().ok()?,
            partition: partition.parse().ok()?,
        })
    }

    fn to_text(self) -> Bytes {
        format!("{}-{}", self.append_ms.max(0), self.partition).into_bytes()
    }
}

/// Asks another partition to remove its record with this key and id, if it was accepted earlier.
pub(crate) struct Removal<'a> {
    key: Option<&'a [u8]>,
    id: &'a [u8],
    accepted: AcceptedPosition,
}

impl<'a> Removal<'a> {
    /// Returns what a record of the inbox means for the other partitions; `None` if nothing.
    pub(crate) fn of(
        instruction: &Instruction<'a>,
        record: &Record<'a, Bytes, Bytes>,
        partition: i32,
    ) -> Option<Self> {
        let headers = record.headers;
        let append_ms = record.timestamp;
        let (id, accepted) = match instruction {
            Instruction::Cancel { id } if !is_everywhere(headers) => {
                (*id, AcceptedPosition::of_cancellation(append_ms))
            }
            Instruction::Deliver { .. } => {
                let accepted = AcceptedPosition {
                    append_ms,
                    partition,
                };
                (headers.last(SCHEDULE_ID)?.value.as_deref()?, accepted)
            }
            _ => return None,
        };

        let key = record.key.map(Vec::as_slice);
        (!is_too_long(key, id)).then_some(Self { key, id, accepted })
    }

    /// Returns the distance between the partitions that may have the earlier record; `None` if no other has it.
    fn stride(&self, has_removed: bool, key_modulus: i32) -> Option<i32> {
        match self.key {
            None => Some(1),
            // Its record may be from a producer with another hash. A miss is rare, so it may go everywhere.
            Some(_) if self.accepted.is_of_cancellation() => (!has_removed).then_some(1),
            Some(_) => Some(key_modulus.max(1)),
        }
    }

    /// Writes the removal to a partition, and returns whether it has gone there.
    fn send(&self, board: &Board, context: &Context<'_>, partition: i32) -> ProcessResult<bool> {
        if !board.notes().own_topics.takes_writes(partition) {
            return Ok(false);
        }

        let mut headers = Headers::default();
        headers.add(CANCEL, Some(b"true"));
        headers.add(SCHEDULE_ID, Some(self.id));
        headers.add(ACCEPTED_BEFORE, Some(&self.accepted.to_text()));
        let key = self.key.map(<[u8]>::to_vec);
        let record = Record {
            key: key.as_ref(),
            value: None,
            timestamp: context.wall_clock_time(),
            headers: &headers,
        };

        // The partitioner clears a choice that Streams does not know yet.
        board.notes().chosen_partition = Some(partition);
        context.forward_to(INBOX_SINK, record)?;
        Ok(board.notes().chosen_partition.is_some())
    }
}

/// Whether all partitions have this cancellation already. The sender of one with a receipt writes it to each.
fn is_everywhere(headers: &Headers) -> bool {
    headers.last(RECEIPT).is_some() || AcceptedPosition::passed_on(headers).is_some()
}

/// Sends a task's removals, and keeps those for a partition that takes no writes until it does.
#[derive(Default)]
pub(crate) struct Outbox {
    /// The last row of the store that was sent. Beginning there skips the tombstones of the earlier ones.
    sent_until: Option<Bytes>,
}

impl Outbox {
    /// Passes a removal on to the partitions that may have its record. `has_removed` says whether this one had it.
    pub(crate) fn pass_on(
        &mut self,
        board: &Board,
        context: &Context<'_>,
        ledger: &mut Ledger<'_, '_>,
        removal: &Removal<'_>,
        has_removed: bool,
    ) -> ProcessResult {
        let (partition_count, key_modulus) = {
            let notes = board.notes();
            (notes.own_topics.task_count, notes.key_modulus)
        };
        let Some(stride) = removal.stride(has_removed, key_modulus) else {
            return Ok(());
        };

        let own = context.task_id().partition;
        for partition in (own % stride..partition_count).step_by(stride as usize) {
            if partition != own && !removal.send(board, context, partition)? {
                self.owe(ledger, removal, partition)?;
            }
        }
        Ok(())
    }

    fn owe(
        &mut self,
        ledger: &mut Ledger<'_, '_>,
        removal: &Removal<'_>,
        partition: i32,
    ) -> ProcessResult {
        let row = Owed {
            partition,
            key: removal.key,
            id: removal.id,
        }
        .to_bytes();

        // The latest removal of an id includes the earlier ones.
        let earlier = ledger.ids.get(&row)?;
        let earlier = earlier.as_deref().and_then(AcceptedPosition::from_text);
        let latest = earlier.map_or(removal.accepted, |earlier| earlier.max(removal.accepted));
        ledger.ids.put(&row, Some(&latest.to_text()))?;

        ledger.totals.owed.insert(partition);
        self.sent_until = None;
        Ok(())
    }

    /// Sends some of the removals that a partition is owed. Returns whether another call may send more.
    pub(crate) fn send_owed(
        &mut self,
        board: &Board,
        context: &Context<'_>,
        ledger: &mut Ledger<'_, '_>,
    ) -> ProcessResult<bool> {
        let own_topics = board.notes().own_topics.clone();
        let mut owed = ledger.totals.owed.iter().copied();
        let Some(partition) = owed.find(|partition| own_topics.takes_writes(*partition)) else {
            return Ok(false);
        };

        let first = Owed::prefix(partition);
        let sent_until = self.sent_until.take();
        let from = sent_until.filter(|row| row.starts_with(&first));
        let to = Owed::prefix(partition + 1);
        let rows = ledger
            .ids
            .range(Some(from.as_ref().unwrap_or(&first)), Some(&to))?;
        for (count, stored) in rows.enumerate() {
            if count >= TURN_RECORDS_MAX || context.is_output_full() {
                return Ok(true);
            }

            let (row, accepted) = stored?;
            let Some((owed, accepted)) =
                Owed::from_bytes(&row).zip(AcceptedPosition::from_text(&accepted))
            else {
                return Err(ProcessError::other("a stored cancellation is damaged"));
            };
            let removal = Removal {
                key: owed.key,
                id: owed.id,
                accepted,
            };
            if !removal.send(board, context, partition)? {
                return Ok(false);
            }
            // The row is deleted in the transaction that sends it.
            ledger.ids.put(&row, None)?;
            self.sent_until = Some(row);
        }

        self.sent_until = None;
        ledger.totals.owed.remove(&partition);
        ledger.save()?;
        Ok(!ledger.totals.owed.is_empty())
    }
}
