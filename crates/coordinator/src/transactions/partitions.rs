//! AddPartitionsToTxn, AddOffsetsToTxn, and the verification that partitions were added.

use klamm_protocol::ErrorCode;

use super::step::{TransactionResponse, TransactionStep, TransactionalProducer};
use super::transaction::{Partitions, Transaction, TransactionState};
use super::{TransactionEntry, TransactionShard};
use crate::answer::RequestContext;
use crate::bounds::UNCOMMITTED_CHANGES_MAX;
use crate::moment::Moment;

impl TransactionShard {
    /// Makes partitions part of the producer's transaction, and begins one where there is none.
    /// `client_version` is the transaction version that the request shows.
    pub fn add_partitions<'p>(
        &mut self,
        context: &RequestContext<'_>,
        producer: &TransactionalProducer<'_>,
        partitions: impl IntoIterator<Item = (&'p str, i32)>,
        client_version: i16,
    ) -> TransactionStep {
        let mut added = Partitions::new();
        for (topic, index) in partitions {
            added.entry(topic.into()).or_default().insert(index);
        }

        let done =
            |error| TransactionStep::answer(context.request, TransactionResponse::Done(error));
        match self.decide_partitions(context.now, producer, &added, client_version) {
            Ok(Some(next)) => {
                let response = TransactionResponse::Done(ErrorCode::NONE);
                self.change_for_client(context, producer.transactional_id, next, response)
            }
            Ok(None) => done(ErrorCode::NONE),
            Err(error) => done(error),
        }
    }

    /// Returns the transaction's next state; `None` if it already has all of the partitions.
    fn decide_partitions(
        &self,
        now: Moment,
        producer: &TransactionalProducer<'_>,
        added: &Partitions,
        client_version: i16,
    ) -> Result<Option<Transaction>, ErrorCode> {
        let entry = self.entry(producer.transactional_id)?;
        // This check comes first, since the producer may already use the id that the pending change
        // gives it.
        let Some(base) = self.base_for_adding(entry, now) else {
            return Err(self.busy_error(now));
        };
        check_producer(base, producer)?;

        // Only the committed state answers at once. Partitions whose record is not committed yet are
        // written once more, so that this answer waits too.
        let known = &entry.current.partitions;
        let mut topics = added.iter();
        let has_all = topics.all(|(name, added)| {
            known
                .get(name)
                .is_some_and(|indexes| indexes.is_superset(added))
        });
        if entry.current.state == TransactionState::Ongoing && has_all {
            return Ok(None);
        }
        Ok(Some(base.with_partitions(
            added,
            client_version,
            now.wall_ms,
        )))
    }

    /// Returns the state that partitions are added to; `None` while the id is busy.
    ///
    /// A record that adds partitions or completes a transaction decides nothing about the producer, so
    /// the next one need not wait a round trip for its commit. A new epoch and a decision must commit first.
    fn base_for_adding<'e>(
        &self,
        entry: &'e TransactionEntry,
        now: Moment,
    ) -> Option<&'e Transaction> {
        let Some(last) = entry.uncommitted.last() else {
            return (!entry.is_busy(now)).then_some(&entry.current);
        };

        let has_room = entry.uncommitted.len() < UNCOMMITTED_CHANGES_MAX;
        if !has_room || entry.is_refused(now) || self.is_commit_overdue(now) {
            return None;
        }
        last.as_ref().filter(|last| {
            matches!(
                last.state,
                TransactionState::Ongoing
                    | TransactionState::CompleteCommit
                    | TransactionState::CompleteAbort
            )
        })
    }

    /// Checks that the producer's transaction has these partitions. Returns an error code for each,
    /// in their order.
    ///
    /// # Errors
    /// If the producer does not own its transactional id, or its transaction is about to end.
    pub fn verify_partitions<'p>(
        &self,
        producer: &TransactionalProducer<'_>,
        partitions: impl IntoIterator<Item = (&'p str, i32)>,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let current = &self.entry(producer.transactional_id)?.current;
        check_producer(current, producer)?;
        if current.state.is_prepared() {
            return Err(ErrorCode::CONCURRENT_TRANSACTIONS);
        }

        let verify = |(topic, index): (&str, i32)| {
            if current
                .partitions
                .get(topic)
                .is_some_and(|indexes| indexes.contains(&index))
            {
                ErrorCode::NONE
            } else {
                ErrorCode::TRANSACTION_ABORTABLE
            }
        };
        Ok(partitions.into_iter().map(verify).collect())
    }
}

fn check_producer(
    current: &Transaction,
    producer: &TransactionalProducer<'_>,
) -> Result<(), ErrorCode> {
    if current.producer_id != producer.producer_id {
        return Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING);
    }
    if current.producer_epoch == producer.producer_epoch {
        Ok(())
    } else {
        Err(ErrorCode::PRODUCER_FENCED)
    }
}
