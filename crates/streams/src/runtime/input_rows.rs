//! Restores a store from the input topic that it mirrors, instead of a changelog.
//!
//! Other programs have written that topic. Their bytes may differ from the store's for equal keys, name their schema
//! in a header, or be unreadable. So each record is read as its source reads it, and written with the store's serdes.

use klamm_client::TopicPartition;

use super::StreamsError;
use super::active::raw_record;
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
    pub(super) fn restore(&self, record: klamm_client::Record<'_>) -> Result<(), StreamsError> {
        let mut record = raw_record(self.partition, record);
        if let Err(error) = self.reader.rewrite(&mut record, &self.store.spec) {
            return Ok(self.skip(&record, error.into())?);
        }

        let Some(key) = &record.key else {
            return Ok(());
        };
        Ok(self.store.restore(
            key,
            record.value.as_deref(),
            record.timestamp,
            &record.headers,
        )?)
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
            node: self.store.spec.name(),
            task: self.task.to_string(),
            topic: Some(topic),
            partition: *partition,
            offset: *offset,
            timestamp: record.timestamp,
            headers: &record.headers,
            key: None,
            value: None,
            error_type: SERIALIZATION_EXCEPTION,
            source_key: record.key.as_deref(),
            source_value: record.value.as_deref(),
        };
        let (decision, _) = self
            .config
            .deserialization_handler()
            .handle(&context, &error);
        match decision {
            Decision::Resume => Ok(()),
            Decision::Fail => Err(failed(error)),
        }
    }
}
