//! A partition as one share group sees it: the machine on the partition's leader.
//!
//! Records in flight are kept as *runs*: consecutive offsets with one state. A member's change of a run is
//! *provisional* until its write is stored. The run keeps its holder until then, so that the change can be undone.
//!
//! # How it is driven
//! The caller serialises all inputs. It loads the state from the share coordinator, then:
//! 1. reads the log from [`SharePartition::next_fetch_offset`] on and lets a member acquire what was
//!    read;
//! 2. sends every [`StateWrite`] to the share coordinator and reports the outcome with
//!    [`SharePartition::written`];
//! 3. brings every [`DeadLetter`] to the group's dead-letter topic and reports it with
//!    [`SharePartition::dead_lettered`];
//! 4. calls [`SharePartition::on_timer`] at [`SharePartition::next_deadline_ms`].
//!
//! # What it promises
//! - A record is held by one member at a time, until it is acknowledged or the lock has expired.
//! - The start offset passes a record only when its end is stored.
//! - No more records are in flight than the group's settings allow, but for the rest of a batch.
//! - With back-off, a record that failed is not delivered before its wait has ended, and holds no other back.

use std::collections::BTreeMap;

use super::backoff::Backoff;
use super::in_flight::{InFlight, Run};
use super::record_state::RecordState;
use super::writes::{Changes, DeadLetter, DeadLetterCause, PendingWrite, StateBatch, StateWrite};

/// The operator's settings for a share group's records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareRecordSettings {
    /// `share.delivery.count.limit`: how often a record is delivered.
    pub delivery_count_limit: i16,
    /// `share.record.lock.duration.ms`: how long a member holds a record.
    pub record_lock_duration_ms: i64,
    /// `share.partition.max.record.locks`: how many records may be in flight.
    pub max_record_locks: i64,
    /// `share.renew.acknowledge.enable`: whether members may prolong their locks.
    pub renew_acknowledge_enable: bool,
    /// Whether records that are given up go to a dead-letter topic. They stay in flight until it takes them.
    pub has_dead_letter_topic: bool,
    /// `None` if released records are delivered again at once, as in Kafka.
    pub backoff: Option<Backoff>,
}

/// The state that the share coordinator stored contradicts itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the stored state of offsets {first_offset} to {last_offset} is invalid")]
pub struct CorruptState {
    /// First offset of the state that makes no sense.
    pub first_offset: i64,
    /// Its last offset.
    pub last_offset: i64,
}

/// The records of one partition for one share group.
#[derive(Debug)]
pub struct SharePartition {
    pub(super) settings: ShareRecordSettings,
    pub(super) leader_epoch: i32,
    pub(super) state_epoch: i32,
    /// All records below this offset are finished.
    pub(super) start_offset: i64,
    /// The first offset that nobody has acquired yet.
    pub(super) next_offset: i64,
    pub(super) in_flight: InFlight,
    /// How many records from the start offset on are finished.
    pub(super) delivery_complete_count: i32,
    /// False when no record in flight is available.
    pub(super) may_have_available: bool,
    pub(super) next_write: u64,
    pub(super) writes: BTreeMap<u64, PendingWrite>,
    /// No lock expires, and no wait ends, before this time.
    timer_ms: Option<i64>,
    /// The records whose locks have expired since the caller last asked.
    expired_count: i64,
}

impl SharePartition {
    /// Loads a share partition from `start_offset` and the batches that the share coordinator
    /// stored. Also returns the records that were on their way to the dead-letter topic.
    ///
    /// # Errors
    /// If the state contradicts itself.
    pub fn load(
        settings: ShareRecordSettings,
        (leader_epoch, state_epoch): (i32, i32),
        start_offset: i64,
        batches: &[StateBatch],
    ) -> Result<(Self, Vec<DeadLetter>), CorruptState> {
        let mut partition = Self {
            settings,
            leader_epoch,
            state_epoch,
            start_offset,
            next_offset: start_offset,
            in_flight: InFlight::default(),
            delivery_complete_count: 0,
            may_have_available: true,
            next_write: 0,
            writes: BTreeMap::new(),
            timer_ms: None,
            expired_count: 0,
        };

        // This only collects the batches in the state `Archiving` as dead letters. Nothing is written.
        let mut changes = Changes::default();
        for batch in batches {
            partition.load_batch(batch)?;
            // The cause is not stored. Below the delivery limit, only a rejection gives a record up.
            let is_rejected = batch.delivery_count < partition.settings.delivery_count_limit;
            let cause = if is_rejected {
                DeadLetterCause::Rejected
            } else {
                DeadLetterCause::DeliveryLimit
            };
            changes.push(*batch, cause);
        }

        partition.advance_start();
        Ok((partition, changes.dead_letters))
    }

    fn load_batch(&mut self, batch: &StateBatch) -> Result<(), CorruptState> {
        let StateBatch {
            first_offset,
            last_offset,
            state,
            delivery_count,
        } = *batch;
        // Batches must ascend without overlap, and the offset after the last one must not overflow.
        if first_offset < self.next_offset || last_offset < first_offset || last_offset == i64::MAX
        {
            return Err(CorruptState {
                first_offset,
                last_offset,
            });
        }

        if self.next_offset < first_offset {
            // These records were acquired when the earlier leader was lost, so they have no stored
            // state.
            let last = first_offset - 1;
            let run = Run::free(
                self.next_offset,
                last,
                RecordState::Available,
                /* delivery_count */ 0,
            );
            self.in_flight.insert(self.next_offset, run);
        }

        // Locks are not stored, so no member holds a loaded record.
        let state = if state == RecordState::Acquired {
            RecordState::Available
        } else {
            state
        };
        self.in_flight.insert(
            first_offset,
            Run::free(first_offset, last_offset, state, delivery_count),
        );
        self.next_offset = last_offset + 1;
        if state.is_terminal() {
            self.delivery_complete_count += (last_offset - first_offset + 1) as i32;
        }
        Ok(())
    }

    /// Changes the settings; locks and waits keep their deadlines. Turning back-off off ends all waits.
    pub fn set_settings(&mut self, settings: ShareRecordSettings) {
        if self.settings.backoff.is_some() && settings.backoff.is_none() {
            for (_, run) in self.in_flight.iter_mut() {
                run.waits_until_ms = None;
            }
            self.may_have_available = true;
        }
        self.settings = settings;
    }

    /// The epoch in which this broker leads the partition.
    #[must_use]
    pub fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// The epoch of the stored state, which changes when the group's offsets are altered.
    #[must_use]
    pub fn state_epoch(&self) -> i32 {
        self.state_epoch
    }

    /// Returns how many records were given up and are not in the dead-letter topic yet.
    #[must_use]
    pub fn dead_letters_due(&self) -> i64 {
        let due = self
            .in_flight
            .iter()
            .filter(|(_, run)| run.state == RecordState::Archiving);
        due.map(|(first, run)| run.last - first + 1).sum()
    }

    /// Returns the offset below which all records are finished.
    #[must_use]
    pub fn start_offset(&self) -> i64 {
        self.start_offset
    }

    /// The first offset that was never delivered.
    #[must_use]
    pub fn next_offset(&self) -> i64 {
        self.next_offset
    }

    /// How many records are in flight, finished ones behind others included.
    #[must_use]
    pub fn in_flight_count(&self) -> i64 {
        if self.in_flight.is_empty() {
            0
        } else {
            self.next_offset - self.start_offset
        }
    }

    /// The first offset that a member could acquire, `None` while too many records are in flight.
    pub fn next_fetch_offset(&mut self) -> Option<i64> {
        if self.may_have_available {
            let available = self.in_flight.iter().find(|(_, run)| run.is_available());
            if let Some((first, _)) = available {
                return Some(first);
            }
            self.may_have_available = false;
        }
        (self.room_for_new() > 0).then_some(self.next_offset)
    }

    /// Drops the records below the log's new start offset. Returns how many of them were not finished; markers and
    /// compacted offsets that nobody has read count too.
    pub fn log_start_moved(&mut self, log_start_offset: i64) -> i64 {
        if log_start_offset <= self.start_offset {
            return 0;
        }

        let never_acquired = (log_start_offset - self.next_offset).max(0);
        let mut unfinished = 0;
        for (first, run) in self.in_flight.take_below(log_start_offset) {
            let count = run.last - first + 1;
            if run.state.is_terminal() {
                self.delivery_complete_count -= count as i32;
            } else {
                unfinished += count;
            }
        }

        self.start_offset = log_start_offset;
        self.next_offset = self.next_offset.max(log_start_offset);
        self.advance_start();
        never_acquired + unfinished
    }

    /// When [`SharePartition::on_timer`] is to be called next, if ever.
    #[must_use]
    pub fn next_deadline_ms(&self) -> Option<i64> {
        self.timer_ms
    }

    /// Releases the records whose locks have expired, and ends the waits that are over.
    pub fn on_timer(&mut self, now_ms: i64) -> Option<StateWrite> {
        if self.timer_ms.is_none_or(|timer_ms| timer_ms > now_ms) {
            return None;
        }

        let mut changes = Changes::default();
        let mut completed = 0;
        let mut next_ms = None;
        let released = self.released_state();
        for (first, run) in self.in_flight.iter_mut() {
            run.waits_until_ms = run.waits_until_ms.filter(|until_ms| *until_ms > now_ms);
            if run
                .lock_deadline_ms()
                .is_some_and(|deadline_ms| deadline_ms <= now_ms)
            {
                run.state = released(run);
                run.holder = None;
                self.expired_count += run.last - first + 1;
                if run.state.is_terminal() {
                    completed += run.last - first + 1;
                }
                changes.push(run.stored_as(first), DeadLetterCause::DeliveryLimit);
            }
            next_ms = [next_ms, run.lock_deadline_ms(), run.waits_until_ms]
                .into_iter()
                .flatten()
                .min();
        }

        self.delivery_complete_count += completed as i32;
        self.may_have_available = true;
        self.timer_ms = next_ms;
        // An expired lock counts as a failure, so its records begin their back-off.
        self.begin_waits(&changes.batches, now_ms);
        // The records have no holder to return to, so the change stands even if the write fails.
        self.write(changes, /* is_provisional */ false)
    }

    /// Returns the number of records whose locks have expired since the last call.
    pub fn take_expired_count(&mut self) -> i64 {
        std::mem::take(&mut self.expired_count)
    }

    /// Returns a function that gives the state of a run after its release.
    pub(super) fn released_state(&self) -> impl Fn(&Run) -> RecordState + use<> {
        let given_up = self.given_up_state();
        let limit = self.settings.delivery_count_limit;
        move |run| {
            if run.delivery_count >= limit {
                given_up
            } else {
                RecordState::Available
            }
        }
    }

    /// Returns the state of a record that is not delivered again.
    pub(super) fn given_up_state(&self) -> RecordState {
        if self.settings.has_dead_letter_topic {
            RecordState::Archiving
        } else {
            RecordState::Archived
        }
    }

    /// Calls for [`SharePartition::on_timer`] at `deadline_ms` at the latest.
    pub(super) fn schedule(&mut self, deadline_ms: Option<i64>) {
        self.timer_ms = self.timer_ms.into_iter().chain(deadline_ms).min();
    }

    /// Advances the start offset past the finished records.
    pub(super) fn advance_start(&mut self) {
        while let Some((first, run)) = self.in_flight.pop_finished() {
            self.delivery_complete_count -= (run.last - first + 1) as i32;
            self.start_offset = run.last + 1;
        }
        if let Some((first, _)) = self.in_flight.first() {
            self.start_offset = first;
        } else if self.start_offset < self.next_offset {
            self.start_offset = self.next_offset;
        }

        if self.counts_unfinished() {
            self.delivery_complete_count += self.in_flight.merge_finished() as i32;
        }
    }

    /// Checks everything that always holds.
    ///
    /// # Panics
    /// If something does not.
    pub fn check_invariants(&self) {
        let mut end = self.start_offset;
        let mut finished = 0;
        for (first, run) in self.in_flight.iter() {
            assert!(first >= end && run.last >= first, "runs overlap at {first}");
            assert!(
                run.state != RecordState::Acquired || run.holder.is_some(),
                "{first} is held by nobody"
            );
            assert!(
                run.write.is_none_or(|id| self.writes.contains_key(&id)),
                "{first} waits for no write"
            );
            assert!(
                run.write.is_none() || run.holder.is_some(),
                "{first} cannot be undone"
            );

            if let Some(holder) = &run.holder
                && run.is_acquired()
            {
                let timer_ms = self.timer_ms.expect("a lock has a timer");
                assert!(
                    timer_ms <= holder.lock_deadline_ms,
                    "the lock of {first} never expires"
                );
            }
            if let Some(until_ms) = run.waits_until_ms {
                assert_eq!(
                    run.state,
                    RecordState::Available,
                    "{first} waits for no delivery"
                );
                assert!(
                    self.timer_ms.is_some_and(|timer_ms| timer_ms <= until_ms),
                    "{first} waits for ever"
                );
            }

            if run.state.is_terminal() {
                finished += run.last - first + 1;
            }
            end = run.last + 1;
        }

        assert!(end <= self.next_offset, "in flight, but never acquired");
        assert_eq!(
            finished,
            i64::from(self.delivery_complete_count),
            "finished records"
        );
        let available = self.in_flight.iter().any(|(_, run)| run.is_available());
        assert!(
            self.may_have_available || !available,
            "an available record is overlooked"
        );
    }

    /// Returns about how many entries [`Self::check_invariants`] visits.
    pub fn entry_count(&self) -> usize {
        self.in_flight.run_count()
    }
}
