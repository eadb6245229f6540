//! The shard and its log: appends, commits and replay.
//!
//! A transaction is *decided* once its PrepareCommit or PrepareAbort is committed. It then waits in `unsent` for
//! its markers to be sent, or in the `agenda` for the timer to complete it or to send them again.

use std::sync::Arc;

use klamm_protocol::coordinator_record::{TransactionKey, TransactionValue};
use klamm_protocol::{DecodeError, DecodeErrorKind, ErrorCode};

use super::record::TransactionRecord;
use super::step::{TransactionAnswer, TransactionResponse, TransactionStep, TransactionWrite};
use super::transaction::{NO_PRODUCER_EPOCH, Transaction, TransactionState};
use super::{PendingChanges, TransactionEntry, TransactionShard};
use crate::answer::{RequestContext, RequestId, coordinator_error};
use crate::bounds::TRANSACTION_RETRY_MS;
use crate::moment::Moment;

impl TransactionShard {
    /// Reports that the last step's write is in the log, its first record at `base_offset`.
    pub fn appended(&mut self, write: TransactionWrite, base_offset: i64, now: Moment) {
        let TransactionWrite {
            records,
            changes,
            answer,
        } = write;
        debug_assert_eq!(records.len(), changes.len(), "each change has one record");

        let mut ids = Vec::with_capacity(changes.len());
        for (id, next) in changes {
            if let Some(entry) = self.transactions.get_mut(&id) {
                entry.uncommitted.push(next);
                ids.push(id);
            }
        }

        self.written_end = base_offset + records.len() as i64;
        let deadline_ms = now.monotonic_ms + self.settings.request_timeout_ms;
        self.waiting.push_back(PendingChanges {
            end_offset: self.written_end,
            deadline_ms,
            ids,
            answer,
        });
    }

    /// Reports that the last step's write failed with `error`, so nothing has changed. Returns the
    /// answer of the request that waited for it.
    #[must_use]
    pub fn append_failed(
        &mut self,
        write: TransactionWrite,
        error: ErrorCode,
        now: Moment,
    ) -> Vec<TransactionAnswer> {
        // A check for timed-out or expired ids stays due while it has more to write, and would fail again at once.
        let retry_ms = now.monotonic_ms + TRANSACTION_RETRY_MS;
        for due_ms in [&mut self.next_timeout_check_ms, &mut self.next_expiry_ms] {
            if *due_ms <= now.monotonic_ms {
                *due_ms = retry_ms;
            }
        }

        for (id, _) in write.changes {
            let Some(entry) = self.transactions.get(&id) else {
                continue;
            };
            if entry.is_decided() {
                // The record would have completed the transaction. No client retries that, so the timer does.
                self.agenda.insert((retry_ms, id));
            } else if entry.current.producer_epoch == NO_PRODUCER_EPOCH {
                // InitProducerId made this entry for a new id, which has no record in the log.
                self.transactions.remove(&id);
            }
        }

        let fail = |TransactionAnswer { request, response }| TransactionAnswer {
            request,
            response: response.into_failure(coordinator_error(error)),
        };
        write.answer.map(fail).into_iter().collect()
    }

    /// Reports the partition's high watermark. Applies the changes below `end_offset`, and returns
    /// their answers.
    #[must_use]
    pub fn committed(&mut self, end_offset: i64, now: Moment) -> Vec<TransactionAnswer> {
        self.committed_end = self.committed_end.max(end_offset.min(self.written_end));

        let mut answers = Vec::new();
        while self
            .waiting
            .front()
            .is_some_and(|first| first.end_offset <= self.committed_end)
        {
            if let Some(waiting) = self.waiting.pop_front() {
                for id in waiting.ids {
                    self.apply(id, now);
                }
                answers.extend(waiting.answer);
            }
        }
        answers.extend(self.hand_out_markers());
        answers
    }

    /// Makes the oldest uncommitted change of an id its current state.
    fn apply(&mut self, id: Arc<str>, now: Moment) {
        // An id keeps its entry while it has uncommitted changes, so it is always found.
        let Some(entry) = self.transactions.get_mut(&id) else {
            return;
        };
        let seen_open_ms = entry.seen_open_ms;
        let mut changes = std::mem::take(&mut entry.uncommitted).into_iter();
        // A change of `None` is the tombstone of an expired id.
        let Some(next) = changes.next().flatten() else {
            self.transactions.remove(&id);
            return;
        };

        // Markers are sent only now that the decision is committed. Otherwise the next coordinator
        // could decide differently.
        if next.state.is_prepared() {
            if next.partitions.is_empty() {
                self.agenda.insert((now.monotonic_ms, Arc::clone(&id)));
            } else {
                self.unsent.push_back(Arc::clone(&id));
            }
        }

        // A timeout that is shorter than the interval of the timeout checks brings the next check forward.
        if let Some(check_ms) = self.early_check_ms(&next, now) {
            self.next_timeout_check_ms = self.next_timeout_check_ms.min(check_ms);
        }

        let entry = TransactionEntry {
            uncommitted: changes.collect(),
            // The timeout also counts from when a check first saw the transaction open. Adding partitions must not
            // restart it.
            seen_open_ms: if next.state == TransactionState::Ongoing {
                seen_open_ms
            } else {
                None
            },
            ..TransactionEntry::new(next)
        };
        self.transactions.insert(id, entry);
    }

    /// Writes what becomes of one id, and answers when that is committed.
    pub(super) fn change(
        &self,
        id: &Arc<str>,
        next: Transaction,
        request: RequestId,
        response: TransactionResponse,
    ) -> TransactionStep {
        let answer = Some(TransactionAnswer { request, response });
        let write = self.write(vec![(Arc::clone(id), Some(next))], answer);
        TransactionStep {
            answers: Vec::new(),
            write,
        }
    }

    /// The same for a change that a producer's request makes. It is refused if the request has a
    /// newer transaction version than the cluster's version 0, whose records cannot store it.
    pub(super) fn change_for_client(
        &mut self,
        context: &RequestContext<'_>,
        transactional_id: &str,
        next: Transaction,
        response: TransactionResponse,
    ) -> TransactionStep {
        let Some((id, _)) = self.transactions.get_key_value(transactional_id) else {
            return TransactionStep::answer(
                context.request,
                response.into_failure(ErrorCode::NOT_COORDINATOR),
            );
        };
        let id = Arc::clone(id);
        if self.transaction_version > 0 || next.client_version == 0 {
            return self.change(&id, next, context.request, response);
        }

        let until_ms = context.now.monotonic_ms + i64::from(next.timeout_ms);
        self.transactions
            .entry(id)
            .and_modify(|entry| entry.refused_until_ms = Some(until_ms));
        TransactionStep::answer(
            context.request,
            response.into_failure(ErrorCode::UNSUPPORTED_VERSION),
        )
    }

    /// One write of several changes; `None` if there are none.
    pub(super) fn write(
        &self,
        changes: Vec<(Arc<str>, Option<Transaction>)>,
        answer: Option<TransactionAnswer>,
    ) -> Option<TransactionWrite> {
        if changes.is_empty() {
            return None;
        }

        let mut records = Vec::with_capacity(changes.len());
        for (id, next) in &changes {
            records.push(TransactionRecord::new(
                id,
                next.as_ref(),
                self.transaction_version,
            ));
        }
        Some(TransactionWrite {
            records,
            changes,
            answer,
        })
    }

    /// Replays one record as it lies in the log. Records of unknown kinds and versions are skipped,
    /// as in Kafka. They are left over from an upgrade that was rolled back.
    ///
    /// # Errors
    /// If the key or the value of a known kind cannot be read.
    pub fn replay_bytes(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), DecodeError> {
        let is_unknown = |error: &DecodeError| {
            matches!(
                error.kind(),
                DecodeErrorKind::UnknownRecord(_) | DecodeErrorKind::UnknownVersion { .. }
            )
        };

        let TransactionKey::TransactionLog(key) = match TransactionKey::decode(key) {
            Err(error) if is_unknown(&error) => return Ok(()),
            decoded => decoded?,
        };

        let Some(value) = value else {
            self.transactions.remove(key.transactional_id.as_ref());
            return Ok(());
        };
        let TransactionValue::TransactionLog(value) = match TransactionValue::decode(0, value) {
            Err(error) if is_unknown(&error) => return Ok(()),
            decoded => decoded?,
        };
        if let Some(current) = Transaction::from_value(&value) {
            let entry = TransactionEntry::new(current);
            self.transactions
                .insert(key.transactional_id.as_ref().into(), entry);
        }
        Ok(())
    }
}
