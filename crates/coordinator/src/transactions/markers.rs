//! The markers that end transactions. They are handed to the driver until each partition has its marker.
//!
//! The *driver* is the shard's caller, which does the I/O. A transaction is *decided* from the commit of its
//! PrepareCommit or PrepareAbort until its completion is appended. Its `partitions` are then those without a
//! marker.

use klamm_protocol::ErrorCode;

use super::TransactionShard;
use super::step::{
    TransactionAnswer, TransactionMarkers, TransactionResponse, TransactionStep, WrittenMarkers,
};
use crate::answer::RequestContext;
use crate::bounds::{MARKERS_TAKEN_MAX, TRANSACTION_RETRY_MS};

impl TransactionShard {
    /// Answers once there are markers to send. There is only one sender, so an earlier call that
    /// still waits is answered with NOT_COORDINATOR.
    pub fn take_markers(&mut self, context: &RequestContext<'_>) -> TransactionStep {
        if let Some(error) = self.unavailable() {
            return TransactionStep::answer(
                context.request,
                TransactionResponse::Markers(Err(error)),
            );
        }

        let replaced = self
            .sender
            .replace(context.request)
            .map(|request| TransactionAnswer {
                request,
                response: TransactionResponse::Markers(Err(ErrorCode::NOT_COORDINATOR)),
            });
        TransactionStep {
            answers: replaced
                .into_iter()
                .chain(self.hand_out_markers())
                .collect(),
            write: None,
        }
    }

    /// Answers the driver's waiting request with unsent markers. `None` if either is missing.
    pub(super) fn hand_out_markers(&mut self) -> Option<TransactionAnswer> {
        if self.unsent.is_empty() {
            return None;
        }
        let request = self.sender.take()?;

        let count = self.unsent.len().min(MARKERS_TAKEN_MAX);
        let taken: Vec<_> = self.unsent.drain(..count).collect();

        // The queue has only ids. One whose transaction is no longer decided needs no markers.
        let markers = taken.into_iter().filter_map(|id| {
            let current = &self
                .transactions
                .get(&id)
                .filter(|entry| entry.is_decided())?
                .current;
            let partitions = current.partitions.iter();
            let partitions = partitions
                .flat_map(|(topic, indexes)| indexes.iter().map(|index| (topic.clone(), *index)));
            Some(TransactionMarkers {
                producer_id: current.producer_id,
                producer_epoch: current.producer_epoch,
                is_commit: current.state.is_commit(),
                coordinator_epoch: self.coordinator_epoch,
                transaction_version: current.client_version,
                partitions: partitions.collect(),
                transactional_id: id,
            })
        });
        let response = TransactionResponse::Markers(Ok(markers.collect()));
        Some(TransactionAnswer { request, response })
    }

    /// Reports which markers were written. A transaction with all its markers is completed. Missing
    /// markers are sent again later.
    pub fn markers_written(
        &mut self,
        context: &RequestContext<'_>,
        outcomes: Vec<WrittenMarkers>,
    ) -> TransactionStep {
        let mut completed = Vec::new();
        // Markers of an earlier epoch may be those of an earlier transaction: below transaction
        // version 2, the producer's epoch does not tell them apart.
        for outcome in outcomes
            .into_iter()
            .filter(|outcome| outcome.coordinator_epoch == self.coordinator_epoch)
        {
            // An outcome is stale if its transaction was completed meanwhile, or if the id has a later one.
            let entry = self.transactions.get_mut(&outcome.transactional_id);
            let Some(entry) = entry.filter(|entry| entry.is_decided()) else {
                continue;
            };
            let current = &mut entry.current;
            if (current.producer_id, current.producer_epoch)
                != (outcome.producer_id, outcome.producer_epoch)
            {
                continue;
            }

            // This progress is not stored. The next coordinator sends all markers again, which does
            // no harm.
            for (topic, index) in &outcome.written {
                // A topic is missing if all its markers were reported before.
                let Some(indexes) = current.partitions.get_mut(topic) else {
                    continue;
                };
                indexes.remove(index);
                if indexes.is_empty() {
                    current.partitions.remove(topic);
                }
            }

            if current.partitions.is_empty() {
                completed.push((
                    outcome.transactional_id,
                    Some(current.completed(context.now.wall_ms)),
                ))
            } else {
                // The timer hands out the remaining markers again.
                let retry_ms = context.now.monotonic_ms + TRANSACTION_RETRY_MS;
                self.agenda.insert((retry_ms, outcome.transactional_id));
            }
        }

        let response = TransactionResponse::Done(ErrorCode::NONE);
        let answers = vec![TransactionAnswer {
            request: context.request,
            response,
        }];
        TransactionStep {
            answers,
            write: self.write(completed, /* answer */ None),
        }
    }
}
