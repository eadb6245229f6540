//! Which batches of the log belong to aborted transactions.

use std::collections::BTreeSet;

/// A batch of the log that was read for a share group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogBatch {
    /// The batch's first offset.
    pub base_offset: i64,
    /// Its last offset.
    pub last_offset: i64,
    /// Its position in the bytes that were read.
    pub position: usize,
    /// The producer, if the batch belongs to a transaction.
    pub transactional_producer: Option<i64>,
    /// Whether it is a transaction's marker, and so has no record for a member.
    pub is_marker: bool,
    /// Whether it is the marker that aborts its producer's transaction.
    pub is_abort_marker: bool,
    /// Whether its transaction was aborted: its records are not delivered.
    pub is_aborted: bool,
}

/// Marks the batches whose transactions were aborted. `aborted` has the producer and the first offset
/// of each aborted transaction that reaches into the batches.
pub fn mark_aborted(batches: &mut [LogBatch], aborted: &[(i64, i64)]) {
    let mut waiting = aborted.to_vec();
    waiting.sort_by_key(|(_, first_offset)| *first_offset);
    let mut waiting = waiting.into_iter().peekable();

    let mut open = BTreeSet::new();
    for batch in batches {
        while let Some((producer_id, _)) = waiting.next_if(|(_, first)| *first <= batch.last_offset)
        {
            open.insert(producer_id);
        }
        match batch.transactional_producer {
            Some(producer_id) if batch.is_abort_marker => _ = open.remove(&producer_id),
            Some(producer_id) => batch.is_aborted = open.contains(&producer_id),
            None => {}
        }
    }
}
