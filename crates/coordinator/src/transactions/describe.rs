//! DescribeTransactions and ListTransactions.

use klamm_protocol::ErrorCode;

use super::TransactionShard;
use super::transaction::TransactionState;

/// A transactional id with its last transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionDescription {
    /// The transaction's state.
    pub state: TransactionState,
    /// The transaction's timeout.
    pub timeout_ms: i32,
    /// When it began, in milliseconds since 1970; −1 if there was none.
    pub start_ms: i64,
    /// Its producer.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// The partitions that it has records in, or that wait for their marker, by topic.
    pub partitions: Vec<(Box<str>, Vec<i32>)>,
}

/// One entry in a listing of transactional ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListedTransaction<'s> {
    /// The transactional id.
    pub transactional_id: &'s str,
    /// The state of its transaction.
    pub state: TransactionState,
    /// When it began, in milliseconds since 1970; −1 if there was none.
    pub start_ms: i64,
    /// Its producer.
    pub producer_id: i64,
}

impl TransactionShard {
    /// Describes the transactional id.
    ///
    /// # Errors
    /// If the id is unknown, or the shard is not active.
    pub fn describe(&self, transactional_id: &str) -> Result<TransactionDescription, ErrorCode> {
        let entry = self.entry(transactional_id).map_err(|error| match error {
            ErrorCode::INVALID_PRODUCER_ID_MAPPING => ErrorCode::TRANSACTIONAL_ID_NOT_FOUND,
            other => other,
        })?;

        let current = &entry.current;
        let partitions = current.partitions.iter();
        Ok(TransactionDescription {
            state: current.state,
            timeout_ms: current.timeout_ms,
            start_ms: current.start_ms,
            producer_id: current.producer_id,
            producer_epoch: current.producer_epoch,
            partitions: partitions
                .map(|(topic, indexes)| (topic.clone(), indexes.iter().copied().collect()))
                .collect(),
        })
    }

    /// Returns all transactional ids, in order.
    ///
    /// # Errors
    /// If the shard is not active.
    pub fn list(&self) -> Result<impl Iterator<Item = ListedTransaction<'_>>, ErrorCode> {
        self.unavailable().map_or(Ok(()), Err)?;
        Ok(self
            .transactions
            .iter()
            .map(|(id, entry)| ListedTransaction {
                transactional_id: id,
                state: entry.current.state,
                start_ms: entry.current.start_ms,
                producer_id: entry.current.producer_id,
            }))
    }
}
