//! The inputs and outputs of a transaction shard.

use std::sync::Arc;

use klamm_protocol::ErrorCode;

use super::record::TransactionRecord;
use super::transaction::Transaction;
use crate::answer::RequestId;

/// A producer as its requests name it.
#[derive(Debug, Clone, Copy)]
pub struct TransactionalProducer<'a> {
    /// Its transactional id.
    pub transactional_id: &'a str,
    /// The producer id that it was given.
    pub producer_id: i64,
    /// The epoch that it was given.
    pub producer_epoch: i16,
}

/// InitProducerId with a transactional id.
#[derive(Debug, Clone, Copy)]
pub struct InitTransactionalProducer<'a> {
    /// The transactional id.
    pub transactional_id: &'a str,
    /// How long a transaction may take.
    pub timeout_ms: i32,
    /// Whether another coordinator decides about its transactions (KIP-939).
    pub enable_two_phase_commit: bool,
    /// Whether a transaction that waits for such a decision stays open.
    pub keep_prepared: bool,
    /// The producer id and epoch of a producer that goes on after an error.
    pub expected: Option<(i64, i16)>,
    /// An unused producer id, if [`wants_producer_id`](super::TransactionShard::wants_producer_id)
    /// asks for one.
    pub unused_producer_id: Option<i64>,
}

/// The answer to one request. Every request gets exactly one.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct TransactionAnswer {
    /// The request it belongs to.
    pub request: RequestId,
    /// The response to send.
    pub response: TransactionResponse,
}

/// A response of one of the calls that a transaction shard answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransactionResponse {
    /// To `init_producer_id` and `end_transaction`: the id and epoch that the producer goes on with.
    Producer(Result<(i64, i16), ErrorCode>),
    /// To `add_partitions` and `markers_written`.
    Done(ErrorCode),
    /// To `take_markers`: an error if another caller or coordinator sends them.
    Markers(Result<Vec<TransactionMarkers>, ErrorCode>),
}

impl TransactionResponse {
    /// Returns the response to send instead if the records behind this one could not be committed.
    pub(super) fn into_failure(self, error: ErrorCode) -> Self {
        match self {
            Self::Producer(_) => Self::Producer(Err(error)),
            Self::Done(_) => Self::Done(error),
            Self::Markers(_) => Self::Markers(Err(error)),
        }
    }
}

/// The markers that end one transaction. Each partition's leader has to write its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionMarkers {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The producer whose transaction ends.
    pub producer_id: i64,
    /// The epoch that the marker has.
    pub producer_epoch: i16,
    /// Whether the transaction is committed.
    pub is_commit: bool,
    /// The epoch of this coordinator: markers of an earlier one are refused.
    pub coordinator_epoch: i32,
    /// The version of the transaction protocol that the producer speaks.
    pub transaction_version: i16,
    /// The partitions that still lack their marker.
    pub partitions: Vec<(Box<str>, i32)>,
}

/// The outcome of writing one transaction's markers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrittenMarkers {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The producer that the markers named.
    pub producer_id: i64,
    /// The epoch that the markers had.
    pub producer_epoch: i16,
    /// The epoch of the coordinator that handed them out.
    pub coordinator_epoch: i32,
    /// The partitions that need no marker any more. All others are tried again.
    pub written: Vec<(Box<str>, i32)>,
}

/// The outputs of one input.
#[derive(Debug, Default, PartialEq)]
#[must_use]
pub struct TransactionStep {
    /// May leave at once.
    pub answers: Vec<TransactionAnswer>,
    /// Must be appended before the next input, and handed back with
    /// [`appended`](super::TransactionShard::appended) or
    /// [`append_failed`](super::TransactionShard::append_failed).
    pub write: Option<TransactionWrite>,
}

impl TransactionStep {
    pub(super) fn answer(request: RequestId, response: TransactionResponse) -> Self {
        Self {
            answers: vec![TransactionAnswer { request, response }],
            write: None,
        }
    }
}

/// Records for one batch, and what happens when they are committed.
#[derive(Debug, PartialEq)]
#[must_use]
pub struct TransactionWrite {
    /// At least one; to be appended in this order, as one batch.
    pub records: Vec<TransactionRecord>,
    /// The state in each record; `None` for an expired id.
    pub(super) changes: Vec<(Arc<str>, Option<Transaction>)>,
    pub(super) answer: Option<TransactionAnswer>,
}
