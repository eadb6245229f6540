//! Acknowledging and releasing records.
//!
//! Records in flight are kept as *runs*: consecutive offsets with one state. `isolate` splits the runs at the bounds of
//! a range, and returns those inside. A *provisional* change is undone if the share coordinator does not store it.

use super::aborted::LogBatch;
use super::acquire::AcquiredRecords;
use super::in_flight::Run;
use super::partition::SharePartition;
use super::record_state::RecordState;
use super::writes::{Changes, DeadLetterCause, StateBatch, StateWrite};

const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const RENEW: i8 = 4;

/// A member's acknowledgement of a range of records: one type for all, or one for each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Acknowledgement<'a> {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset.
    pub last_offset: i64,
    /// 0 there is no such record, 1 accepted, 2 released, 3 rejected, 4 lock renewed.
    pub types: &'a [i8],
}

/// Why nothing was acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AcknowledgeError {
    /// A record is not acquired by the member.
    #[error("offset {0} is not acquired by this member")]
    NotAcquired(i64),
    /// A record was never delivered.
    #[error("offset {0} is beyond the last delivered record")]
    NeverDelivered(i64),
    /// The group's members may not renew locks.
    #[error("share.renew.acknowledge.enable is false for this group")]
    RenewDisabled,
}

/// Whether a partition's acknowledgements are valid: offsets ascend, and types are known. Locks may
/// be renewed only if the request says so (`may_renew`).
#[must_use]
pub fn are_well_formed(batches: &[Acknowledgement<'_>], may_renew: bool) -> bool {
    let type_max = if may_renew { RENEW } else { RENEW - 1 };
    let mut last_offset = -1;
    batches.iter().all(|batch| {
        let is_ascending =
            batch.first_offset >= last_offset && batch.first_offset <= batch.last_offset;
        last_offset = batch.last_offset;

        let count = batch.types.len() as u64;
        let fits = count == 1
            || batch
                .last_offset
                .abs_diff(batch.first_offset)
                .checked_add(1)
                == Some(count);
        is_ascending
            && count > 0
            && fits
            && batch
                .types
                .iter()
                .all(|kind| (GAP..=type_max).contains(kind))
    })
}

impl SharePartition {
    /// Applies a member's acknowledgements: all of them, or none.
    ///
    /// # Errors
    /// If any record is not acquired by the member.
    pub fn acknowledge(
        &mut self,
        member_id: &str,
        batches: &[Acknowledgement<'_>],
        now_ms: i64,
    ) -> Result<Option<StateWrite>, AcknowledgeError> {
        // Records below the start offset are finished or deleted, so their acknowledgements are ignored.
        let mut last_offset = i64::MIN;
        for batch in batches
            .iter()
            .filter(|batch| batch.last_offset >= self.start_offset)
        {
            // An overlap would acknowledge a record twice.
            if batch.first_offset <= last_offset {
                return Err(AcknowledgeError::NotAcquired(batch.first_offset));
            }
            self.check(member_id, batch)?;
            last_offset = batch.last_offset;
        }

        // All batches are checked before any is applied, so an error changes nothing.
        let mut changes = Changes::default();
        for batch in batches {
            for (first, last, kind) in batch.of_one_type() {
                self.apply(
                    first.max(self.start_offset),
                    last,
                    kind,
                    now_ms,
                    &mut changes,
                );
            }
        }
        // Released records begin their back-off, if the group has one.
        self.begin_waits(&changes.batches, now_ms);
        Ok(self.write(changes, /* is_provisional */ true))
    }

    /// Finishes what a member has just acquired if it is nothing but markers, and returns the write. The member then
    /// must not get it.
    ///
    /// librdkafka acknowledges no answer without a record, so the markers' locks would expire again and again. Kafka
    /// delivers them nevertheless, and so do groups without back-off or a dead-letter topic.
    pub fn pass_markers(
        &mut self,
        acquired: &[AcquiredRecords],
        batches: &[LogBatch],
        now_ms: i64,
    ) -> Option<StateWrite> {
        let is_acquired = |batch: &&LogBatch| {
            let mut ranges = acquired.iter();
            ranges.any(|range| {
                range.first_offset <= batch.last_offset && batch.base_offset <= range.last_offset
            })
        };
        if !self.counts_unfinished()
            || !batches
                .iter()
                .filter(is_acquired)
                .all(|batch| batch.is_marker)
        {
            return None;
        }

        let mut changes = Changes::default();
        for range in acquired {
            self.apply(
                range.first_offset,
                range.last_offset,
                GAP,
                now_ms,
                &mut changes,
            );
        }
        self.write(changes, /* is_provisional */ true)
    }

    /// Makes the records of a member that has left available again. They did not fail, so they get
    /// no back-off.
    pub fn release(&mut self, member_id: &str) -> Option<StateWrite> {
        let changes = self.take_back(member_id);
        self.write(changes, /* is_provisional */ true)
    }

    /// Releases the records of a member whose connection has ended without a goodbye. One of them may have made it
    /// crash, so they wait like records that failed.
    pub fn abandon(&mut self, member_id: &str, now_ms: i64) -> Option<StateWrite> {
        let changes = self.take_back(member_id);
        self.begin_waits(&changes.batches, now_ms);
        self.write(changes, /* is_provisional */ true)
    }

    fn take_back(&mut self, member_id: &str) -> Changes {
        let mut changes = Changes::default();
        let released = self.released_state();
        let held = self
            .in_flight
            .iter_mut()
            .filter(|(_, run)| run.is_held_by(member_id));
        let mut completed = 0;
        for (first, run) in held {
            let state = released(run);
            let cause = DeadLetterCause::DeliveryLimit;
            completed += provisionally(run, first, state, self.next_write, cause, &mut changes);
        }

        self.delivery_complete_count += completed as i32;
        changes
    }

    fn check(&self, member_id: &str, batch: &Acknowledgement<'_>) -> Result<(), AcknowledgeError> {
        let first_known = self.in_flight.first().map(|(first, _)| first);
        let last_known = self.in_flight.last_offset();
        let (Some(first_known), Some(last_known)) = (first_known, last_known) else {
            return Err(AcknowledgeError::NotAcquired(batch.first_offset));
        };
        if batch.last_offset > last_known {
            return Err(AcknowledgeError::NeverDelivered(batch.last_offset));
        }
        if batch.types.contains(&RENEW) && !self.settings.renew_acknowledge_enable {
            return Err(AcknowledgeError::RenewDisabled);
        }

        let first = batch.first_offset.max(self.start_offset).max(first_known);
        let mut runs = self.in_flight.within(first, batch.last_offset);
        match runs.find(|(_, _, run)| !run.is_held_by(member_id)) {
            Some((offset, _, _)) => Err(AcknowledgeError::NotAcquired(offset)),
            None => Ok(()),
        }
    }

    fn apply(&mut self, first: i64, last: i64, kind: i8, now_ms: i64, changes: &mut Changes) {
        // The whole range lies below the start offset.
        if first > last {
            return;
        }

        if kind == RENEW {
            let lock_deadline_ms = now_ms + self.settings.record_lock_duration_ms;
            let runs = self.in_flight.isolate(first, last);
            let holders = runs.filter_map(|(_, run)| run.holder.as_mut());
            for holder in holders {
                holder.lock_deadline_ms = lock_deadline_ms;
            }
            return;
        }

        // A released record becomes available, or is given up at the delivery limit. A record that is given up goes to
        // the dead-letter topic if there is one, and only then is `cause` used.
        let released = self.released_state();
        let given_up = self.given_up_state();
        let is_rejected = !matches!(kind, GAP | ACCEPT | RELEASE);
        let cause = if is_rejected {
            DeadLetterCause::Rejected
        } else {
            DeadLetterCause::DeliveryLimit
        };

        let mut completed = 0;
        for (first, run) in self.in_flight.isolate(first, last) {
            let state = match kind {
                GAP => RecordState::Archived,
                ACCEPT => RecordState::Acknowledged,
                RELEASE => released(run),
                _ => given_up,
            };
            completed += provisionally(run, first, state, self.next_write, cause, changes);
        }

        self.delivery_complete_count += completed as i32;
    }
}

/// Changes the state of a run provisionally, until the write `id` is stored. Returns how many
/// records the change finishes.
fn provisionally(
    run: &mut Run,
    first: i64,
    state: RecordState,
    id: u64,
    cause: DeadLetterCause,
    changes: &mut Changes,
) -> i64 {
    run.state = state;
    run.write = Some(id);
    changes.push(run.stored_as(first), cause);
    if state.is_terminal() {
        run.last - first + 1
    } else {
        0
    }
}

impl Run {
    /// Returns the run as the share coordinator stores it.
    pub(super) fn stored_as(&self, first_offset: i64) -> StateBatch {
        let Self {
            last,
            state,
            delivery_count,
            ..
        } = *self;
        StateBatch {
            first_offset,
            last_offset: last,
            state,
            delivery_count,
        }
    }
}

impl Acknowledgement<'_> {
    /// Returns how many of its offsets have this type.
    #[must_use]
    pub fn count_of(&self, kind: i8) -> u64 {
        match self.types {
            [only] if *only == kind => self.last_offset.abs_diff(self.first_offset) + 1,
            types => types.iter().filter(|each| **each == kind).count() as u64,
        }
    }

    /// The ranges of records that have the same type.
    fn of_one_type(&self) -> Vec<(i64, i64, i8)> {
        if let [kind] = self.types {
            return vec![(self.first_offset, self.last_offset, *kind)];
        }

        let mut first = self.first_offset;
        let same = self.types.chunk_by(|left, right| left == right);
        let ranges = same.map(|types| {
            let last = first + types.len() as i64 - 1;
            let range = (first, last, types[0]);
            first = last + 1;
            range
        });
        ranges.collect()
    }
}
