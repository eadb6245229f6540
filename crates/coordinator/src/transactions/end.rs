//! EndTxn, and transactions that are ended because their producer is gone.
//!
//! From transaction version 2 on, the end of each transaction raises the producer's epoch. A
//! request with the old epoch is then a retry after a lost response. One with the present epoch
//! ends another transaction.
//!
//! A producer's last epoch is `i16::MAX - 1`, since `i16::MAX` is kept for fencing it. The epochs are then
//! *exhausted*, and it goes on with a new producer id and epoch 0.

use klamm_protocol::ErrorCode;

use super::TransactionShard;
use super::step::{TransactionResponse, TransactionStep, TransactionalProducer};
use super::transaction::{
    EndParameters, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, Transaction, TransactionState,
};
use crate::answer::RequestContext;
use crate::moment::Moment;

/// From this transaction version on, the end of each transaction raises the producer's epoch.
const EPOCH_BUMP_SINCE: i16 = 2;

/// The outcome of an EndTxn request.
enum Decision {
    /// The transaction ends.
    End(Transaction),
    /// It has ended in this way already, and the answer was lost.
    Repeated,
}

impl TransactionShard {
    /// EndTxn 0–5. `client_version` is the transaction version that the request shows. The caller supplies
    /// `unused_producer_id` if the producer's epochs are exhausted.
    pub fn end_transaction(
        &mut self,
        context: &RequestContext<'_>,
        producer: &TransactionalProducer<'_>,
        is_commit: bool,
        client_version: i16,
        unused_producer_id: Option<i64>,
    ) -> TransactionStep {
        let ending = EndParameters {
            is_commit,
            client_version,
            // The producer keeps its id, unless `decide_end` finds its epochs exhausted.
            next_producer_id: NO_PRODUCER_ID,
            now_ms: context.now.wall_ms,
        };
        let raises_epoch = client_version >= EPOCH_BUMP_SINCE;
        let decided = if raises_epoch {
            self.decide_end(context.now, producer, ending, unused_producer_id)
        } else {
            self.decide_old_end(context.now, producer, &ending)
        };

        // Below transaction version 2 the epoch does not change, and the response carries none.
        let told = |current: &Transaction| {
            if raises_epoch {
                (current.producer_id, current.producer_epoch)
            } else {
                (NO_PRODUCER_ID, NO_PRODUCER_EPOCH)
            }
        };
        let answer = |response| {
            TransactionStep::answer(context.request, TransactionResponse::Producer(response))
        };

        match decided {
            Ok(Decision::End(next)) => {
                // The response is sent when the decision is committed, before the markers are
                // written. It already has the id and epoch of the producer's next transaction.
                let response =
                    TransactionResponse::Producer(Ok(told(&next.completed(context.now.wall_ms))));
                self.change_for_client(context, producer.transactional_id, next, response)
            }
            Ok(Decision::Repeated) => answer(
                self.entry(producer.transactional_id)
                    .map(|entry| told(&entry.current)),
            ),
            Err(error) => answer(Err(error)),
        }
    }

    /// Decides an EndTxn of transaction version 2 or later.
    fn decide_end(
        &self,
        now: Moment,
        producer: &TransactionalProducer<'_>,
        ending: EndParameters,
        unused_producer_id: Option<i64>,
    ) -> Result<Decision, ErrorCode> {
        let entry = self.entry(producer.transactional_id)?;
        // An id is busy while an earlier change is unfinished, such as an uncommitted record or missing markers.
        if entry.is_busy(now) {
            return Err(self.busy_error(now));
        }

        let current = &entry.current;
        // A retry carries the epoch from before the end. If that end used up the epochs, it carries
        // the previous producer id.
        let follows_epoch =
            i32::from(current.producer_epoch) == i32::from(producer.producer_epoch) + 1;
        let follows_id = current.previous_producer_id == producer.producer_id
            && producer.producer_epoch == i16::MAX - 1
            && current.producer_epoch == 0;
        if current.producer_id != producer.producer_id && !follows_id {
            return Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING);
        }

        let is_repeated = follows_epoch || follows_id;
        let is_open = matches!(
            current.state,
            TransactionState::Ongoing | TransactionState::Empty
        );
        // Only a retry may have another epoch, and only while the transaction that it ended is the latest state.
        if current.producer_epoch != producer.producer_epoch && (is_open || !is_repeated) {
            return Err(ErrorCode::PRODUCER_FENCED);
        }

        // A time-out has used the epoch that is kept for fencing. The producer's own abort ends the
        // transaction once more, to give it another id.
        let needs_id = current.producer_epoch == i16::MAX && !current.state.is_commit();
        match current.state {
            // The coordinator has aborted the transaction, since a retry never changes its outcome.
            // Clients recover from this error, as they do below transaction version 2.
            TransactionState::CompleteAbort if is_repeated && ending.is_commit => {
                Err(ErrorCode::PRODUCER_FENCED)
            }
            TransactionState::CompleteCommit if is_repeated && !ending.is_commit => {
                Err(ErrorCode::INVALID_TXN_STATE)
            }
            _ if is_repeated && !needs_id => Ok(Decision::Repeated),
            // An empty transaction ends through the log too. That fences requests in flight, and a
            // deposed coordinator, which has missed the partitions, fails with a retriable error.
            _ => {
                // If the caller had no unused id at hand, the error makes the client try again.
                let next_producer_id = if current.is_epoch_exhausted() {
                    unused_producer_id.ok_or(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)?
                } else {
                    NO_PRODUCER_ID
                };
                // The state becomes PrepareCommit or PrepareAbort, with the next epoch.
                Ok(Decision::End(current.prepared(&EndParameters {
                    next_producer_id,
                    ..ending
                })))
            }
        }
    }

    fn decide_old_end(
        &self,
        now: Moment,
        producer: &TransactionalProducer<'_>,
        ending: &EndParameters,
    ) -> Result<Decision, ErrorCode> {
        let entry = self.entry(producer.transactional_id)?;
        if entry.current.producer_id != producer.producer_id {
            return Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING);
        }
        if entry.current.producer_epoch != producer.producer_epoch {
            return Err(ErrorCode::PRODUCER_FENCED);
        }
        if entry.is_busy(now) {
            return Err(self.busy_error(now));
        }

        match entry.current.state {
            TransactionState::Ongoing => Ok(Decision::End(entry.current.prepared(ending))),
            TransactionState::CompleteCommit if ending.is_commit => Ok(Decision::Repeated),
            TransactionState::CompleteAbort if !ending.is_commit => Ok(Decision::Repeated),
            _ => Err(ErrorCode::INVALID_TXN_STATE),
        }
    }

    /// Returns an open transaction as aborted, with a higher epoch that fences its producer.
    pub(super) fn fence(
        &self,
        current: &Transaction,
        next_producer_id: i64,
        now: Moment,
    ) -> Transaction {
        let raises_epoch = self.transaction_version >= EPOCH_BUMP_SINCE;
        let ending = EndParameters {
            is_commit: false,
            client_version: if raises_epoch {
                self.transaction_version
            } else {
                0
            },
            next_producer_id: if raises_epoch {
                next_producer_id
            } else {
                NO_PRODUCER_ID
            },
            now_ms: now.wall_ms,
        };

        if raises_epoch {
            current.prepared(&ending)
        } else {
            current.fenced().prepared(&ending)
        }
    }
}
