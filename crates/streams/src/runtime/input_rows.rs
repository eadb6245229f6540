//! Restores a store from the input topic that it mirrors, instead of a changelog.
//!
//! Other programs have written that topic. Their bytes may differ from the store's for equal keys, name their schema
//! in a header, or be unreadable. So each record is read as its source reads it, and written with the store's serdes.

use klamm_client::TopicPartition;

use super::StreamsError;
use super::input::raw_record;
use crate::config::StreamsConfig;
use crate::error::{BoxError, RecordOrigin, TaskError};
use crate::error_handler::{Decision, ErrorContext};
use crate::serde::outage;
use crate::task::state::StoreSlot;
use crate::task::{RawRecord, Reader, SERIALIZATION_EXCEPTION, TaskId};

pub(super) struct InputRows<'r> {
    pub task: TaskId,
    pub partition: &'r TopicPartition,
    pub store: &'r StoreSlot,
    pub reader: &'r dyn Reader,
    pub config: &'r StreamsConfig,
}

impl InputRows<'_> {
    /// Returns the record as it was stored; `None` if it was skipped.
    pub(super) fn restore(
        &self,
        record: klamm_client::Record<'_>,
    ) -> Result<Option<RawRecord>, StreamsError> {
        let mut record = raw_record(self.partition, record);
        if let Err(error) = self.reader.rewrite(&mut record, &self.store.spec) {
            self.skip(&record, error.into())?;
            return Ok(None);
        }

        let Some(key) = &record.key else {
            return Ok(None);
        };
        let value = record.value.as_deref();
        self.store
            .restore(key, value, record.timestamp, &record.headers)?;
        Ok(Some(record))
    }

    /// Skips an unreadable record if the deserialization handler does. Its dead letters were sent when the record
    /// was processed.
    fn skip(&self, record: &RawRecord, error: BoxError) -> Result<(), TaskError> {
        let RawRecord {
            topic,
            partition,
            offset,
            ..
        } = record;
        let failed = |cause| TaskError {
            task: self.task.to_string(),
            node: None,
            origin: Some(RecordOrigin {
                topic: topic.to_string(),
                partition: *partition,
                offset: *offset,
            }),
            cause,
        };

        // A serde that gave up waiting for its service says nothing about the record, so no handler
        // may skip it.
        if let Some(failure) = outage::take_failure() {
            return Err(failed(failure.into()));
        }

        let context = ErrorContext {
            // No operator runs during a restore, so the store's name stands in for one.
            node: self.store.spec.name(),
            task: self.task.to_string(),
            topic: Some(topic),
            partition: *partition,
            offset: *offset,
            timestamp: record.timestamp,
            headers: &record.headers,
            // The record could not be deserialized, so the handler gets only its bytes.
            key: None,
            value: None,
            error_type: SERIALIZATION_EXCEPTION,
            source_key: record.key.as_deref(),
            source_value: record.value.as_deref(),
        };
        let (decision, _dead_letters) = self
            .config
            .deserialization_handler()
            .handle(&context, &error);
        match decision {
            Decision::Resume => Ok(()),
            Decision::Fail => Err(failed(error)),
        }
    }
}
