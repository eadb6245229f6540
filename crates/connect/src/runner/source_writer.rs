//! Sends a source task's records, and tells in source order which of them are done.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use klamm_client::{Delivered, Delivery, DeliveryError, ErrorCode, ProducerRecord, SendError};

use super::pipeline::{Encoded, Failure, Pipeline};
use super::topic_creation::TopicCreation;
use super::{Run, Tolerance};
use crate::clients::{OwnedProducer, broker_error};
use crate::data::Map;
use crate::metrics::Counter;
use crate::plugins::SourceTaskHandle;
use crate::store::offsets::{SourceOffset, map_to_json};
use crate::{Error, Record, RecordMetadata, SourceRecord};

pub(super) struct SourceWriter {
    pub(super) producer: OwnedProducer,
    pub(super) pipeline: Pipeline,
    pub(super) tolerance: Arc<Tolerance>,
    pub(super) topics: Option<TopicCreation>,
    pub(super) in_flight: VecDeque<InFlight>,
}

pub(super) struct InFlight {
    pub(super) partition: Map,
    pub(super) offset: Map,
    /// `None` if the record was dropped or skipped.
    pub(super) delivery: Option<Delivery>,
}

impl SourceWriter {
    pub(super) async fn send(&mut self, run: &Run, records: Vec<SourceRecord>) -> Result<(), Error> {
        run.counters.add(Counter::Polled, records.len());
        let mut last_topic = None;
        for SourceRecord { record, source_partition, source_offset } in records {
            let original = self.tolerance.needs_original().then(|| Box::new(record.clone()));
            let encoded = match self.pipeline.encode(record) {
                Ok(encoded) => encoded,
                Err(failure) => self.recover(failure, original).await?,
            };
            let mut delivery = None;
            if let Some(Encoded { topic, partition, raw }) = encoded {
                if last_topic.as_ref() != Some(&topic) {
                    self.prepare(run, last_topic.insert(Arc::clone(&topic))).await?;
                }
                let headers = raw.headers();
                match self.producer.send(ProducerRecord { partition, ..raw.to_topic(&topic, &headers) }).await
                {
                    Ok(sent) => delivery = Some(sent),
                    Err(error) => self.refused(run, send_error(error))?,
                }
            }
            self.in_flight.push_back(InFlight {
                partition: source_partition,
                offset: source_offset,
                delivery,
            });
        }
        Ok(())
    }

    /// Hands the task the records that are done, up to the first one that is not, and notes their offsets.
    pub(super) fn settle(
        &mut self,
        run: &Run,
        task: &mut dyn SourceTaskHandle,
        done: &mut LatestOffsets,
    ) -> Result<(), Error> {
        let (mut record, mut written) = (SourceRecord::default(), 0);
        while let Some(oldest) = self.in_flight.front() {
            let metadata = match oldest.delivery.as_ref().map(Delivery::try_get) {
                None => None,
                Some(None) => break,
                Some(Some(Ok(Delivered { partition, offset, timestamp_ms }))) => {
                    Some(RecordMetadata { partition, offset, timestamp_ms })
                }
                Some(Some(Err(error))) => self.refused(run, delivery_error(&error)).map(|()| None)?,
            };
            let Some(InFlight { partition, offset, .. }) = self.in_flight.pop_front() else { break };
            (record.source_partition, record.source_offset) = (partition, offset);
            task.commit_record(&record, metadata);
            done.note(&record.source_partition, std::mem::take(&mut record.source_offset));
            written += usize::from(metadata.is_some());
        }
        run.counters.add(Counter::Written, written);
        Ok(())
    }

    async fn prepare(&mut self, run: &Run, topic: &str) -> Result<(), Error> {
        if let Some(topics) = &mut self.topics {
            topics.ensure(topic).await?;
        }
        run.note_topic(topic).await;
        Ok(())
    }

    async fn recover(
        &self,
        failure: Failure,
        original: Option<Box<Record>>,
    ) -> Result<Option<Encoded>, Error> {
        let retried = match original.as_deref() {
            Some(record) => self.tolerance.retry(failure, &|| self.pipeline.encode(record.clone())).await,
            None => Err(failure),
        };
        retried.or_else(|failure| self.tolerance.skip(failure, &original).map(|()| None))
    }

    /// Returns `Ok` if the task may go on without a record that the producer could not write.
    fn refused(&self, run: &Run, error: Error) -> Result<(), Error> {
        // A refusal ends a transaction, and an outage is not the record's fault.
        if !self.tolerance.tolerates || run.herder.is_exactly_once() || error.is_retriable() {
            return Err(Error::new("Unrecoverable exception from producer send callback").caused_by(error));
        }
        let class = "org.apache.kafka.connect.runtime.WorkerSourceTask".to_owned();
        self.tolerance.skip(Failure { stage: "KAFKA_PRODUCE", class, error }, &"a produced record")
    }
}

fn send_error(error: SendError) -> Error {
    match &error {
        SendError::UnknownTopic { topic, code: code @ ErrorCode::INVALID_TOPIC_EXCEPTION } => {
            broker_error(*code, format!("Invalid topics: [{topic}]"))
        }
        SendError::UnknownTopic { code, .. } => broker_error(*code, error.to_string()),
        SendError::TooLarge { .. } => broker_error(ErrorCode::MESSAGE_TOO_LARGE, error.to_string()),
        SendError::NoSuchPartition { .. } => Error::data(error.to_string()),
        _ => Error::retriable(error.to_string()),
    }
}

fn delivery_error(error: &DeliveryError) -> Error {
    match error {
        DeliveryError::Refused { code, .. } => broker_error(*code, error.to_string()),
        _ => Error::retriable(error.to_string()),
    }
}

/// The latest offset of each source partition. A run of records from one partition is serialized once.
#[derive(Default)]
pub(super) struct LatestOffsets {
    current: Option<(Map, Map)>,
    earlier: BTreeMap<String, SourceOffset>,
}

impl LatestOffsets {
    pub(super) fn note(&mut self, partition: &Map, offset: Map) {
        match &mut self.current {
            _ if offset.is_empty() => {}
            Some((known, latest)) if known == partition => *latest = offset,
            _ => {
                self.end_run();
                self.current = Some((partition.clone(), offset));
            }
        }
    }

    pub(super) fn list(&mut self) -> Vec<SourceOffset> {
        self.end_run();
        self.earlier.values().cloned().collect()
    }

    fn end_run(&mut self) {
        if let Some((partition, offset)) = self.current.take() {
            let partition = map_to_json(partition);
            self.earlier.insert(partition.to_string(), (partition, map_to_json(offset)));
        }
    }
}
