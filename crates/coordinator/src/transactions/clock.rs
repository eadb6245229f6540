//! Timers: markers are sent again, transactions time out, unused ids expire.
//!
//! A transaction is *decided* once its PrepareCommit or PrepareAbort is committed. The `agenda` has such
//! transactions by the time of their next step.

use std::sync::Arc;

use klamm_protocol::ErrorCode;

use super::step::{TransactionAnswer, TransactionStep};
use super::transaction::{NO_PRODUCER_ID, Transaction, TransactionState};
use super::{Phase, TransactionShard};
use crate::bounds::{RECORD_OVERHEAD_BYTES, TIMEOUT_CHECK_PAUSE_MS_MIN, TIMER_WRITE_BYTES_MAX};
use crate::moment::Moment;

/// The changes to transactional ids in one write.
#[derive(Default)]
struct Changes {
    changes: Vec<(Arc<str>, Option<Transaction>)>,
    /// About the size of their records.
    bytes: usize,
}

impl Changes {
    /// Takes changes until the write is full.
    fn of(mut all: impl Iterator<Item = (Arc<str>, Option<Transaction>)>) -> Self {
        let mut changes = Self::default();
        while !changes.is_full()
            && let Some((id, next)) = all.next()
        {
            changes.push(id, next);
        }
        changes
    }

    fn push(&mut self, id: Arc<str>, next: Option<Transaction>) {
        let topics = next.iter().flat_map(|next| &next.partitions);
        let topics =
            topics.map(|(name, indexes)| name.len() + size_of::<i32>() * (indexes.len() + 2));
        self.bytes += RECORD_OVERHEAD_BYTES + id.len() + topics.sum::<usize>();
        self.changes.push((id, next));
    }

    fn is_full(&self) -> bool {
        self.bytes >= TIMER_WRITE_BYTES_MAX
    }
}

impl TransactionShard {
    /// Returns when [`TransactionShard::on_timer`] must be called next, if ever.
    #[must_use]
    pub fn next_deadline_ms(&self) -> Option<i64> {
        if self.phase != Phase::Active {
            return None;
        }
        let waiting = self.waiting.iter().find(|waiting| waiting.answer.is_some());
        let answer = waiting.map(|waiting| waiting.deadline_ms);
        let agenda = self.agenda.first().map(|(due_ms, _)| *due_ms);
        let checks = self.next_timeout_check_ms.min(self.next_expiry_ms);
        [answer, agenda, Some(checks)].into_iter().flatten().min()
    }

    /// Does one thing that is due. Call it until [`TransactionShard::next_deadline_ms`] lies in the future.
    pub fn on_timer(&mut self, now: Moment) -> TransactionStep {
        if self.phase != Phase::Active {
            return TransactionStep::default();
        }

        // This is the oldest uncommitted write that a request still waits for.
        let overdue = self
            .waiting
            .iter_mut()
            .find(|waiting| waiting.answer.is_some());
        if let Some(overdue) = overdue.filter(|waiting| waiting.deadline_ms <= now.monotonic_ms) {
            // The change may still be committed: the id stays busy until that is known.
            let answers = overdue
                .answer
                .take()
                .map(|TransactionAnswer { request, response }| {
                    let response = response.into_failure(ErrorCode::COORDINATOR_NOT_AVAILABLE);
                    TransactionAnswer { request, response }
                });
            return TransactionStep {
                answers: answers.into_iter().collect(),
                write: None,
            };
        }

        if self
            .agenda
            .first()
            .is_some_and(|(due_ms, _)| *due_ms <= now.monotonic_ms)
        {
            return self.go_on(now);
        }

        // A full write may have left ids out, so each of the two checks below then stays due.
        if self.next_timeout_check_ms <= now.monotonic_ms {
            let timed_out = self.time_out(now);
            if !timed_out.is_full() {
                self.plan_timeout_check(now);
            }
            return TransactionStep {
                answers: Vec::new(),
                write: self.write(timed_out.changes, /* answer */ None),
            };
        }

        if self.next_expiry_ms <= now.monotonic_ms {
            let expired = self.expire(now);
            if !expired.is_full() {
                self.next_expiry_ms =
                    now.monotonic_ms + self.settings.transaction_remove_expired_interval_ms;
            }
            return TransactionStep {
                answers: Vec::new(),
                write: self.write(expired.changes, /* answer */ None),
            };
        }
        TransactionStep::default()
    }

    /// Continues the decided transactions that are due: completes them, or sends their markers
    /// again.
    fn go_on(&mut self, now: Moment) -> TransactionStep {
        let mut completed = Changes::default();
        while !completed.is_full()
            && self
                .agenda
                .first()
                .is_some_and(|(due_ms, _)| *due_ms <= now.monotonic_ms)
        {
            let Some((_, id)) = self.agenda.pop_first() else {
                break;
            };

            let entry = self
                .transactions
                .get(&id)
                .filter(|entry| entry.is_decided());
            let Some(entry) = entry else { continue };
            if entry.current.partitions.is_empty() {
                completed.push(id, Some(entry.current.completed(now.wall_ms)))
            } else {
                self.unsent.push_back(id)
            }
        }

        let answers = self.hand_out_markers().into_iter().collect();
        TransactionStep {
            answers,
            write: self.write(completed.changes, None),
        }
    }

    /// Plans the next look for timed-out transactions: after the interval, or when a short one is due.
    pub(super) fn plan_timeout_check(&mut self, now: Moment) {
        let regular_ms = now.monotonic_ms + self.settings.transaction_abort_timed_out_interval_ms;
        let early = self
            .transactions
            .values()
            .filter_map(|entry| self.early_check_ms(&entry.current, now));
        self.next_timeout_check_ms = early.fold(regular_ms, i64::min);
    }

    /// Returns when an open transaction times out, if its timeout is shorter than the interval between looks.
    /// Its producer has asked for a quick end, and readers would otherwise wait many times as long.
    pub(super) fn early_check_ms(&self, transaction: &Transaction, now: Moment) -> Option<i64> {
        let is_short = i64::from(transaction.timeout_ms)
            < self.settings.transaction_abort_timed_out_interval_ms;
        if !is_short {
            return None;
        }
        let deadline_ms = transaction.deadline_ms()?;
        let left_ms = deadline_ms.saturating_sub(now.wall_ms).saturating_add(1);
        Some(
            now.monotonic_ms
                .saturating_add(left_ms.max(TIMEOUT_CHECK_PAUSE_MS_MIN)),
        )
    }

    /// Transactions that take too long are aborted, and their producers fenced.
    fn time_out(&mut self, now: Moment) -> Changes {
        let mut timed_out = Vec::new();
        for (id, entry) in &mut self.transactions {
            if entry.is_timed_out(now) && !entry.is_busy(now) {
                timed_out.push(Arc::clone(id));
            }
        }

        let aborted = timed_out.into_iter().map(|id| {
            let fenced = self.fence(&self.transactions[&id].current, NO_PRODUCER_ID, now);
            (id, Some(fenced))
        });
        Changes::of(aborted)
    }

    /// Ids that were not used for long are forgotten.
    fn expire(&mut self, now: Moment) -> Changes {
        self.ages.prune(now);
        let expiration_ms = self.settings.transactional_id_expiration_ms;
        let idle = self.transactions.iter().filter(|(_, entry)| {
            let is_open = entry.current.state == TransactionState::Ongoing
                || entry.current.state.is_prepared();
            let is_changing = !entry.uncommitted.is_empty() || entry.refused_until_ms.is_some();
            !is_changing
                && !is_open
                && self.ages.age_ms(entry.current.last_update_ms, now) >= expiration_ms
        });
        Changes::of(idle.map(|(id, _)| (Arc::clone(id), None)))
    }
}
