//! Offsets that count as processed only when the application says so.

use super::{Consumer, ConsumerRecord, Records};

impl Consumer {
    /// Limits automatic commits, [`Consumer::commit`] and [`Consumer::close`] to the records that were passed
    /// to [`Consumer::store_offset`] or [`Consumer::store_batch`].
    /// This is librdkafka's `enable.auto.offset.store=false`.
    #[must_use]
    pub fn with_manual_offset_store(self) -> Self {
        self.shared.state.lock().positions.store_manually();
        self
    }

    /// Marks a record and all earlier ones of its partition as processed, for the next commit. Returns false
    /// and stores nothing if the record is from before a seek or a revocation of its partition.
    pub fn store_offset(&self, record: &ConsumerRecord) -> bool {
        self.shared.state.lock().positions.store(record)
    }

    /// Marks a batch of [`Consumer::next`] and all earlier records of its partition as processed. Returns false
    /// and stores nothing if the batch is from before a seek or a revocation, or from a topic that was deleted.
    pub fn store_batch(&self, records: &Records) -> bool {
        let positions = &mut self.shared.state.lock().positions;
        records.version.is_some()
            && positions.store_before(records.partition(), records.version, records.next_offset())
    }
}
