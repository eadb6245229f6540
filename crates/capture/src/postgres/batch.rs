//! The records that wait for the worker, within bounds.

use klamm_connect_api::SourceRecord;

use super::settings::Capture;
use crate::limits::{BATCH_RECORDS, EVENT_BATCH_BYTES};

#[derive(Default)]
pub(super) struct Batch {
    records: Vec<SourceRecord>,
    bytes: usize,
}

impl Batch {
    /// Adds the offset of the gaps, if they have changed.
    pub(super) fn push_gaps(&mut self, capture: &Capture) {
        if let Some(record) = capture.common.coverage.take_record() {
            self.push(record);
        }
    }

    pub(super) fn push(&mut self, record: SourceRecord) {
        self.bytes += record.value.value.memory_size();
        self.records.push(record);
    }

    pub(super) fn has_room(&self) -> bool {
        self.records.len() < BATCH_RECORDS && self.bytes < EVENT_BATCH_BYTES
    }

    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Takes the records. The next batch gets room for as many, so that a busy stream does not grow
    /// it step by step.
    pub(super) fn take(&mut self) -> Vec<SourceRecord> {
        let next = Vec::with_capacity(self.records.len().min(BATCH_RECORDS) + 2);
        self.bytes = 0;
        std::mem::replace(&mut self.records, next)
    }
}
