//! Decides when the end of a partition is reported.
//!
//! A new leader may answer fetches with a high watermark below records that its predecessor has acknowledged,
//! and only ListOffsets refuses to name such an end (KIP-207). So each leader has to confirm its end once,
//! unless it has already handed out a record of its own epoch.

use super::{BufferEntry, Content, Positions, UNKNOWN};
use crate::TopicPartition;

/// The end of a partition, as far as its leader has named it.
#[derive(Debug, Default)]
pub(super) struct End {
    /// The end in the last answer to a fetch.
    fetched: Option<NamedEnd>,
    /// The end in the last answer to ListOffsets.
    confirmed: Option<NamedEnd>,
    /// The last end that was put into the buffer. Each is told once.
    told: Option<i64>,
    /// The position has reached an end that its leader has not confirmed.
    is_due: bool,
    is_asking: bool,
    retry_at_ms: i64,
    /// Rises with each `forget`, so that the answer to an earlier check is dropped.
    round: u64,
}

/// An end, and the epoch of the leader that named it.
#[derive(Debug, Clone, Copy)]
struct NamedEnd {
    offset: i64,
    leader_epoch: i32,
}

/// A leader that is to confirm the end of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EndCheck {
    pub(crate) partition: TopicPartition,
    version: u64,
    round: u64,
    leader_epoch: i32,
}

impl End {
    /// Forgets the answers so far and one that is in flight, since they are about another log or
    /// another position.
    pub(super) fn forget(&mut self) {
        *self = Self {
            round: self.round + 1,
            ..Self::default()
        };
    }

    pub(super) fn note_fetched(&mut self, offset: i64, leader_epoch: i32) {
        self.fetched = Some(NamedEnd {
            offset,
            leader_epoch,
        });
    }

    /// Returns the time at which a check may be sent, if one is wanted.
    pub(super) fn check_at_ms(&self) -> Option<i64> {
        (self.is_due && !self.is_asking).then_some(self.retry_at_ms)
    }
}

impl Positions {
    /// Puts the end into the buffer if it is reached and certain.
    pub(super) fn tell_end(&mut self, partition: &TopicPartition) {
        if !self.limits.tells_ends {
            return;
        }
        let Some(state) = self.states.get_mut(partition) else {
            return;
        };

        let end = &mut state.end;
        let offset = state.fetch_offset;
        end.is_due = false;
        // There is nothing to tell before the fetches have reached the end, or if this end was told already.
        let Some(fetched) = end
            .fetched
            .filter(|fetched| offset >= fetched.offset && end.told != Some(offset))
        else {
            return;
        };

        // The confirmed end may be above the fetched one, and must be reached too.
        let least = match end.confirmed {
            Some(confirmed) if confirmed.leader_epoch == fetched.leader_epoch => confirmed.offset,
            // A leader that has handed out a record of its own epoch need not confirm its end. `UNKNOWN` is below
            // all offsets, so it sets no bound.
            _ if state.fetched_epoch >= fetched.leader_epoch => UNKNOWN,
            _ => {
                // `take_end_checks` has the leader asked, and `end_checked` calls this again.
                end.is_due = true;
                return;
            }
        };
        if offset >= least {
            end.told = Some(offset);
            let partition = partition.clone();
            let content = Content::End { offset };
            self.buffer.push_back(BufferEntry {
                partition,
                version: state.version,
                content,
            });
        }
    }

    /// Returns the checks to send now. They count as sent.
    pub(crate) fn take_end_checks(&mut self, now_ms: i64) -> Vec<EndCheck> {
        if !self.limits.tells_ends {
            return Vec::new();
        }

        let mut checks = Vec::new();
        for (partition, state) in &mut self.states {
            let is_due = state.end.check_at_ms().is_some_and(|at_ms| at_ms <= now_ms);
            if is_due && let Some(NamedEnd { leader_epoch, .. }) = state.end.fetched {
                state.end.is_asking = true;
                let version = state.version;
                let round = state.end.round;
                checks.push(EndCheck {
                    partition: partition.clone(),
                    version,
                    round,
                    leader_epoch,
                });
            }
        }
        checks
    }

    /// Takes the answer to a check. Without an offset the check is repeated at `retry_at_ms`.
    pub(crate) fn end_checked(&mut self, check: &EndCheck, offset: Option<i64>, retry_at_ms: i64) {
        let Some(state) = self
            .states
            .get_mut(&check.partition)
            .filter(|state| state.version == check.version && state.end.round == check.round)
        else {
            return;
        };

        state.end.is_asking = false;
        match offset {
            Some(offset) => {
                state.end.confirmed = Some(NamedEnd {
                    offset,
                    leader_epoch: check.leader_epoch,
                })
            }
            None => state.end.retry_at_ms = retry_at_ms,
        }
        self.tell_end(&check.partition);
    }
}
