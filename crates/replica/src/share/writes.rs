//! A share partition's writes to the share coordinator, and their completion.

use super::partition::SharePartition;
use super::record_state::RecordState;

/// Records of one state, as the share coordinator stores them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateBatch {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset.
    pub last_offset: i64,
    /// The records' state.
    pub state: RecordState,
    /// How often they were delivered.
    pub delivery_count: i16,
}

/// State for the share coordinator. Its outcome is reported with [`SharePartition::written`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct StateWrite {
    /// The write's name, for [`SharePartition::written`].
    pub id: u64,
    /// The state epoch with which the state was loaded.
    pub state_epoch: i32,
    /// The epoch in which this broker leads the partition.
    pub leader_epoch: i32,
    /// All records below this offset are finished.
    pub start_offset: i64,
    /// How many records from the start offset on are finished.
    pub delivery_complete_count: i32,
    /// The ranges of records whose state has changed.
    pub batches: Vec<StateBatch>,
}

/// Records that were given up and belong in the group's dead-letter topic. Once they are there, or
/// the group no longer has one, they are reported with [`SharePartition::dead_lettered`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeadLetter {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset.
    pub last_offset: i64,
    /// How often the records were delivered.
    pub delivery_count: i16,
    /// Why they were given up.
    pub cause: DeadLetterCause,
}

/// Why a record was given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeadLetterCause {
    /// A consumer rejected it.
    Rejected,
    /// It was delivered as often as the group allows.
    DeliveryLimit,
}

/// A write whose outcome is not known yet.
#[derive(Debug, Default)]
pub(super) struct PendingWrite {
    /// The records whose state is provisional until then.
    pub(super) ranges: Vec<(i64, i64)>,
    pub(super) dead_letters: Vec<DeadLetter>,
}

/// Gathers the changes of one input.
#[derive(Debug, Default)]
pub(super) struct Changes {
    pub(super) batches: Vec<StateBatch>,
    pub(super) dead_letters: Vec<DeadLetter>,
}

impl Changes {
    pub(super) fn push(&mut self, batch: StateBatch, cause: DeadLetterCause) {
        if batch.state == RecordState::Archiving {
            self.dead_letters.push(DeadLetter {
                first_offset: batch.first_offset,
                last_offset: batch.last_offset,
                delivery_count: batch.delivery_count,
                cause,
            });
        }
        match self.batches.last_mut() {
            Some(last) if last.is_continued_by(&batch) => last.last_offset = batch.last_offset,
            _ => self.batches.push(batch),
        }
    }
}

impl StateBatch {
    fn is_continued_by(&self, next: &Self) -> bool {
        self.last_offset + 1 == next.first_offset
            && (self.state, self.delivery_count) == (next.state, next.delivery_count)
    }
}

impl SharePartition {
    /// Handles the outcome of a write. If it was refused, changes of records that a member holds
    /// are undone, and the member keeps them. Returns the records that go to the dead-letter topic
    /// now.
    pub fn written(&mut self, id: u64, is_stored: bool) -> Vec<DeadLetter> {
        let Some(pending) = self.writes.remove(&id) else {
            return Vec::new();
        };

        for (first, last) in &pending.ranges {
            if is_stored {
                self.confirm(id, *first, *last)
            } else {
                self.undo(id, *first, *last)
            }
        }
        self.advance_start();

        // Records that no member holds any more are given up, whether the write was stored or not.
        let is_given_up = is_stored || pending.ranges.is_empty();
        if is_given_up {
            pending.dead_letters
        } else {
            Vec::new()
        }
    }

    /// The records are in the dead-letter topic, or the group no longer has one.
    pub fn dead_lettered(&mut self, letter: &DeadLetter) -> Option<StateWrite> {
        let mut changes = Changes::default();
        let mut count = 0;
        for (first, run) in self
            .in_flight
            .isolate(letter.first_offset, letter.last_offset)
        {
            if run.state == RecordState::Archiving {
                run.state = RecordState::Archived;
                count += run.last - first + 1;
                changes.push(run.stored_as(first), letter.cause);
            }
        }

        self.delivery_complete_count += count as i32;
        self.write(changes, /* is_provisional */ false)
    }

    /// Returns the write that stores the changes; `None` if there are none. With `is_provisional`
    /// they count only once they are stored.
    pub(super) fn write(&mut self, changes: Changes, is_provisional: bool) -> Option<StateWrite> {
        (!changes.batches.is_empty()).then(|| self.begin_write(changes, is_provisional))
    }

    /// Returns a write that stores only the start offset.
    pub fn write_start(&mut self) -> StateWrite {
        self.begin_write(Changes::default(), /* is_provisional */ false)
    }

    fn begin_write(&mut self, changes: Changes, is_provisional: bool) -> StateWrite {
        let id = self.next_write;
        self.next_write += 1;
        let ranges: Vec<_> = if is_provisional {
            changes
                .batches
                .iter()
                .map(|batch| (batch.first_offset, batch.last_offset))
                .collect()
        } else {
            Vec::new()
        };
        self.writes.insert(
            id,
            PendingWrite {
                ranges,
                dead_letters: changes.dead_letters,
            },
        );

        StateWrite {
            id,
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start_offset: self.start_offset,
            delivery_complete_count: self.delivery_complete_count,
            // With back-off or a dead-letter topic, finished records get one state and delivery count, so that the
            // share coordinator can merge them. Other batches stay as they are.
            batches: changes
                .batches
                .into_iter()
                .map(|batch| self.mergeable(batch))
                .collect(),
        }
    }

    fn confirm(&mut self, id: u64, first: i64, last: i64) {
        for (_, run) in self
            .in_flight
            .isolate(first, last)
            .filter(|(_, run)| run.write == Some(id))
        {
            run.write = None;
            run.holder = None;
            self.may_have_available |= run.state == RecordState::Available;
        }
    }

    fn undo(&mut self, id: u64, first: i64, last: i64) {
        let mut timer_ms = None;
        for (first, run) in self
            .in_flight
            .isolate(first, last)
            .filter(|(_, run)| run.write == Some(id))
        {
            if run.state.is_terminal() {
                self.delivery_complete_count -= (run.last - first + 1) as i32;
            }
            run.write = None;
            run.state = RecordState::Acquired;
            run.waits_until_ms = None;
            let deadline_ms = run.holder.as_ref().map(|holder| holder.lock_deadline_ms);
            timer_ms = timer_ms.into_iter().chain(deadline_ms).min();
        }
        self.schedule(timer_ms);
    }
}
