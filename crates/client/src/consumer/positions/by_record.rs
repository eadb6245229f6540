//! Positions inside a batch, for applications that take one record at a time.
//!
//! The rest of a batch goes back to the front of the buffer, so commits, seeks, pauses and rebalances treat
//! it like any other prefetched records.

use super::{Content, Fetched, Positions};
use crate::ConsumerRecord;
use crate::consumer::records::Unread;

impl Positions {
    /// Takes back the unread records of the batch that `next` has just delivered.
    pub(crate) fn put_back(&mut self, unread: Unread) {
        let partition = unread.batch().partition().clone();
        if let (Some(state), Some(offset)) = (self.states.get_mut(&partition), unread.offset()) {
            state.position = offset;
            self.buffer.push_front(Fetched {
                partition,
                version: state.version,
                content: Content::Rest(unread),
            });
        }
    }

    /// Takes a record of the batch that was put back; `None` if it is used up or paused.
    pub(crate) fn next_record(&mut self) -> Option<ConsumerRecord> {
        let Fetched { partition, content: Content::Rest(unread), .. } = self.buffer.front_mut()? else {
            return None;
        };
        let state = self.states.get_mut(partition).filter(|state| !state.is_paused)?;
        let record = unread.take(state.version)?;
        state.position = unread.offset().unwrap_or(unread.batch().next_offset());
        self.unprocessed.push(partition.clone());
        if unread.offset().is_none() {
            self.buffer.pop_front();
        }
        Some(record)
    }

    /// Marks a record as processed. False if it is from before a seek, a rebalance or a truncation.
    pub(crate) fn store(&mut self, record: &ConsumerRecord) -> bool {
        let state = self.states.get_mut(record.topic_partition());
        let state = state.filter(|state| state.version == record.version && record.offset() < state.position);
        state.map(|state| state.processed = state.processed.max(record.offset() + 1)).is_some()
    }
}
