//! InitProducerId with a transactional id: a producer takes the id over, and the previous producer is fenced.

use std::sync::Arc;

use klamm_protocol::ErrorCode;

use super::step::{InitTransactionalProducer, TransactionResponse, TransactionStep};
use super::transaction::{NO_PRODUCER_ID, Transaction, TransactionState};
use super::{TransactionEntry, TransactionShard};
use crate::answer::RequestContext;
use crate::moment::Moment;

impl TransactionShard {
    /// Returns whether the next `init_producer_id` or `end_transaction` of this id may need an
    /// unused producer id.
    #[must_use]
    pub fn wants_producer_id(&self, transactional_id: &str) -> bool {
        let entry = self.transactions.get(transactional_id);
        self.unavailable().is_none() && entry.is_none_or(|entry| entry.current.is_epoch_exhausted())
    }

    /// InitProducerId 0–6. An open transaction of the producer before is aborted first: the answer is then
    /// CONCURRENT_TRANSACTIONS, and the client asks again.
    pub fn init_producer_id(
        &mut self,
        context: &RequestContext<'_>,
        request: &InitTransactionalProducer<'_>,
    ) -> TransactionStep {
        let (next, response) = match self.decide_init(context.now, request) {
            Ok(decided) => decided,
            Err(error) => {
                return TransactionStep::answer(
                    context.request,
                    TransactionResponse::Producer(Err(error)),
                );
            }
        };

        let id: Arc<str> = match self.transactions.get_key_value(request.transactional_id) {
            Some((id, _)) => Arc::clone(id),
            None => request.transactional_id.into(),
        };
        // A new id needs an entry that can be busy. It has no epoch until its record is committed,
        // and `append_failed` removes it again.
        if !self.transactions.contains_key(&id) {
            let current = Transaction::new(next.producer_id, context.now.wall_ms);
            self.transactions
                .insert(Arc::clone(&id), TransactionEntry::new(current));
        }
        self.change(&id, next, context.request, response)
    }

    /// Returns the id's next state, and the response to send once that is committed.
    fn decide_init(
        &self,
        now: Moment,
        request: &InitTransactionalProducer<'_>,
    ) -> Result<(Transaction, TransactionResponse), ErrorCode> {
        let timeout_ms = self.admit_timeout(request)?;
        self.unavailable().map_or(Ok(()), Err)?;

        let created;
        let current = match self.transactions.get(request.transactional_id) {
            // An id is busy while an earlier change is unfinished, such as an uncommitted record or missing
            // markers.
            Some(entry) if entry.is_busy(now) => return Err(self.busy_error(now)),
            Some(entry) => &entry.current,
            None => {
                created = Transaction::new(unused_producer_id(request)?, now.wall_ms);
                &created
            }
        };
        // A producer that goes on after an error sends its id and epoch (KIP-360). A known transactional id must
        // have that producer id, or have replaced it because its epochs were exhausted.
        if request
            .expected
            .is_some_and(|expected| !current.may_be_of(expected))
        {
            return Err(ErrorCode::PRODUCER_FENCED);
        }

        if current.state == TransactionState::Ongoing {
            // The abort raises the epoch. An unused producer id is supplied only if the epochs are exhausted.
            let next = self.fence(
                current,
                request.unused_producer_id.unwrap_or(NO_PRODUCER_ID),
                now,
            );
            return Ok((
                next,
                TransactionResponse::Producer(Err(ErrorCode::CONCURRENT_TRANSACTIONS)),
            ));
        }

        let expected = request.expected.map(|(_, epoch)| epoch);
        // A producer whose response was lost still has `last_producer_epoch`, the one before the present.
        let is_last =
            |epoch| epoch == current.producer_epoch || epoch == current.last_producer_epoch;
        let next = if current.is_epoch_exhausted() && expected.is_none_or(is_last) {
            let producer_id = unused_producer_id(request)?;
            // The new producer id begins at epoch 0. The old epoch is remembered for a producer that may retry.
            current.rotated(producer_id, timeout_ms, expected.is_some(), now.wall_ms)
        } else {
            // This raises the epoch, or repeats it for a retry. It fails for any other expected epoch.
            let next = current.initialized(timeout_ms, expected, now.wall_ms);
            next.map_err(|_| ErrorCode::PRODUCER_FENCED)?
        };

        let response = TransactionResponse::Producer(Ok((next.producer_id, next.producer_epoch)));
        Ok((next, response))
    }

    /// Validates the request, and returns the timeout of the producer's transactions.
    fn admit_timeout(&self, request: &InitTransactionalProducer<'_>) -> Result<i32, ErrorCode> {
        let settings = &self.settings;
        if request.transactional_id.is_empty() {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        if request.enable_two_phase_commit && !settings.transaction_two_phase_commit_enable {
            return Err(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
        }
        if request.keep_prepared {
            return Err(ErrorCode::UNSUPPORTED_VERSION);
        }

        if request.enable_two_phase_commit {
            return Ok(i32::MAX);
        }
        if (1..=settings.transaction_max_timeout_ms).contains(&request.timeout_ms) {
            Ok(request.timeout_ms)
        } else {
            Err(ErrorCode::INVALID_TRANSACTION_TIMEOUT)
        }
    }
}

/// Returns the producer id that the driver has supplied. Without one the client is told to try
/// again.
fn unused_producer_id(request: &InitTransactionalProducer<'_>) -> Result<i64, ErrorCode> {
    request
        .unused_producer_id
        .ok_or(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)
}
