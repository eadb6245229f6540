//! Timers: requests time out, states of deleted topics are removed, and old snapshots are rewritten.
//!
//! The log is not compacted: it is deleted up to the oldest snapshot that counts. An idle share partition
//! would hold all later ones up, so it gets a new snapshot periodically.

use std::sync::Arc;

use klamm_protocol::{ErrorCode, Uuid};

use super::record::ShareStateRecord;
use super::state::{SharePartitionState, ShareStateKey};
use super::step::{ShareStateStep, ShareStateWrite, refused};
use super::{Phase, ShareStateShard};
use crate::bounds::{RECORD_OVERHEAD_BYTES, TIMER_WRITE_BYTES_MAX};
use crate::moment::Moment;

impl ShareStateShard {
    /// Returns when [`ShareStateShard::on_timer`] must be called next, if ever.
    #[must_use]
    pub fn next_deadline_ms(&self) -> Option<i64> {
        if self.phase != Phase::Active {
            return None;
        }
        let answer = self.waiting.front().map(|waiting| waiting.deadline_ms);
        let tombstones = (!self.deleted_topics.is_empty()).then_some(self.paused_until_ms);
        let snapshots = self.next_cold_snapshots_ms.max(self.paused_until_ms);
        answer
            .into_iter()
            .chain(tombstones)
            .chain([snapshots])
            .min()
    }

    /// Does one thing that is due. Call it until [`ShareStateShard::next_deadline_ms`] lies in the future.
    pub fn on_timer(&mut self, now: Moment) -> ShareStateStep {
        if self.phase != Phase::Active {
            return ShareStateStep::default();
        }

        // The oldest answer that waits for a commit is the first to time out.
        let overdue = self
            .waiting
            .pop_front_if(|waiting| waiting.deadline_ms <= now.monotonic_ms);
        if let Some(waiting) = overdue {
            let answer = refused(waiting.answer.request, ErrorCode::COORDINATOR_NOT_AVAILABLE);
            return ShareStateStep {
                answers: vec![answer],
                write: None,
            };
        }

        // The timer's writes pause for a while after the log has refused one.
        if self.paused_until_ms > now.monotonic_ms {
            return ShareStateStep::default();
        }

        // Each of the two jobs below may take several writes, so it stays due until it finds nothing to write.
        if !self.deleted_topics.is_empty() {
            let records = self.tombstones();
            if records.is_empty() {
                self.deleted_topics.clear();
            }
            return unanswered(records);
        }

        if self.next_cold_snapshots_ms <= now.monotonic_ms {
            let records = self.cold_snapshots(now);
            if records.is_empty() {
                self.next_cold_snapshots_ms =
                    now.monotonic_ms + self.settings.cold_snapshot_interval_ms;
            }
            return unanswered(records);
        }
        ShareStateStep::default()
    }

    /// Returns new snapshots of the share partitions whose latest one is old. Returns none if all
    /// latest snapshots are such renewals and no update follows them, since the log then does not grow.
    fn cold_snapshots(&self, now: Moment) -> Vec<ShareStateRecord> {
        if self
            .states
            .values()
            .all(|state| state.created_ms != state.written_ms && state.updates == 0)
        {
            return Vec::new();
        }

        let interval_ms = self.settings.cold_snapshot_interval_ms;
        let cold = self.states.iter().filter(|(_, state)| {
            !(0..interval_ms).contains(&now.wall_ms.saturating_sub(state.written_ms))
        });

        let renewed = |(key, state): (&Arc<ShareStateKey>, &SharePartitionState)| {
            let state = SharePartitionState {
                snapshot_epoch: state.snapshot_epoch + 1,
                written_ms: now.wall_ms,
                ..state.clone()
            };
            ShareStateRecord::snapshot(key, &state)
        };
        for_one_write(cold).map(renewed).collect()
    }

    /// Starts deleting the states of these deleted topics. The timer, which is due now, writes the
    /// tombstones.
    pub fn topics_deleted(&mut self, topics: impl Iterator<Item = Uuid>) {
        if self.phase == Phase::Active {
            self.deleted_topics.extend(topics);
        }
    }

    fn tombstones(&self) -> Vec<ShareStateRecord> {
        let gone = self
            .states
            .iter()
            .filter(|(key, _)| self.deleted_topics.contains(&key.topic_id));
        for_one_write(gone)
            .map(|(key, _)| ShareStateRecord::tombstone(key))
            .collect()
    }
}

/// Takes as many states as one write has room for, and at least one.
fn for_one_write<'s>(
    states: impl Iterator<Item = (&'s Arc<ShareStateKey>, &'s SharePartitionState)>,
) -> impl Iterator<Item = (&'s Arc<ShareStateKey>, &'s SharePartitionState)> {
    let mut bytes = 0;
    states.take_while(move |(key, state)| {
        let has_room = bytes < TIMER_WRITE_BYTES_MAX;
        bytes += RECORD_OVERHEAD_BYTES + key.group_id.len() + size_of_val(&state.batches[..]);
        has_room
    })
}

fn unanswered(records: Vec<ShareStateRecord>) -> ShareStateStep {
    let write = (!records.is_empty()).then_some(ShareStateWrite {
        records,
        answer: None,
    });
    ShareStateStep {
        answers: Vec::new(),
        write,
    }
}
