//! Positions inside a batch, for applications that take one record at a time.
//!
//! The rest of a batch goes back to the front of the buffer, so commits, seeks, pauses and rebalances treat
//! it like any other prefetched records.

use super::{BufferEntry, Content, Delivery, Positions};
use crate::consumer::records::UnreadRecords;
use crate::{ConsumerRecord, TopicPartition};

impl Delivery {
    pub(crate) fn partition_of_records(&self) -> Option<&TopicPartition> {
        match self {
            Self::Batch { partition, .. } => Some(partition),
            Self::Rest(unread) => Some(unread.batch().partition()),
            Self::End { .. } | Self::Failed(_) => None,
        }
    }
}

impl Positions {
    /// Takes back the unread records of the batch that `next` has just delivered.
    pub(crate) fn put_back(&mut self, unread: UnreadRecords) {
        let partition = unread.batch().partition().clone();
        if let (Some(state), Some(offset)) = (self.states.get_mut(&partition), unread.offset()) {
            state.position = offset;
            self.buffer.push_front(BufferEntry {
                partition,
                version: state.version,
                content: Content::Rest(unread),
            });
        }
    }

    /// Returns whether the next record is of the only partition that has unprocessed ones.
    /// [`Positions::next_record`] then does all that [`Positions::note_processed`] would do, if it
    /// returns a record.
    pub(crate) fn continues_batch(&self) -> bool {
        let Some(BufferEntry {
            partition,
            content: Content::Rest(_),
            ..
        }) = self.buffer.front()
        else {
            return false;
        };
        matches!(&self.unprocessed[..], [only] if only == partition)
    }

    /// Takes a record of the batch that was put back; `None` if it is used up or paused. Earlier records of its
    /// partition then count as processed.
    pub(crate) fn next_record(&mut self) -> Option<ConsumerRecord> {
        let BufferEntry {
            partition,
            content: Content::Rest(unread),
            ..
        } = self.buffer.front_mut()?
        else {
            return None;
        };
        let state = self
            .states
            .get_mut(partition)
            .filter(|state| !state.is_paused)?;
        let record = unread.take(state.version)?;

        if !self.is_store_manual {
            state.processed = state.position;
        }
        state.position = unread.offset().unwrap_or(unread.batch().next_offset());
        if self.unprocessed.last() != Some(partition) {
            self.unprocessed.push(partition.clone());
        }
        if unread.offset().is_none() {
            self.buffer.pop_front();
        }
        Some(record)
    }

    /// Marks a record as processed. False if it is from before a seek, a rebalance or a truncation.
    pub(crate) fn store(&mut self, record: &ConsumerRecord) -> bool {
        self.store_before(
            record.topic_partition(),
            Some(record.version),
            record.offset() + 1,
        )
    }

    /// Marks the records before `offset` as processed. False if they have not been delivered, or the partition
    /// has another version than a given one.
    pub(crate) fn store_before(
        &mut self,
        partition: &TopicPartition,
        version: Option<u64>,
        offset: i64,
    ) -> bool {
        let Some(state) = self.states.get_mut(partition) else {
            return false;
        };

        let is_delivered =
            version.is_none_or(|version| version == state.version) && offset <= state.position;
        if is_delivered {
            state.processed = state.processed.max(offset);
        }
        is_delivered
    }

    pub(crate) fn store_manually(&mut self) {
        self.is_store_manual = true;
        for state in self.states.values_mut() {
            state.is_store_manual = true;
        }
    }

    pub(crate) fn version(&self, partition: &TopicPartition) -> Option<u64> {
        self.states.get(partition).map(|state| state.version)
    }
}
