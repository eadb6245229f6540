//! Sends a source task's records, and tells in source order which of them are done.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use klamm_client::{
    Delivered, Delivery, DeliveryError, ErrorCode, Header, ProducerRecord, Records, SendError,
};

use super::pipeline::{EncodedRecord, Failure, Pipeline};
use super::sweep::Comparisons;
use super::tolerance::Stop;
use super::topic_creation::TopicCreation;
use super::{Run, Tolerance};
use crate::clients::{OwnedProducer, broker_error};
use crate::data::Map;
use crate::limits::KEY_SHOWN_BYTES_MAX;
use crate::metrics::Counter;
use crate::store::offsets::{SourceOffset, map_to_json};
use crate::unstable::{CommonHeaders, RawRecord, SourceTaskHandle, SweepOrder, unpack};
use crate::{Context, Copied, Error, Record, RecordMetadata, SourceRecord, TopicPartition};

pub(super) struct SourceWriter {
    pub(super) producer: OwnedProducer,
    pub(super) pipeline: Arc<Pipeline>,
    pub(super) comparisons: Comparisons,
    pub(super) tolerance: Arc<Tolerance>,
    pub(super) topics: Option<TopicCreation>,
    pub(super) common_headers: CommonHeaders,
    pub(super) in_flight: VecDeque<InFlight>,
}

pub(super) struct InFlight {
    origin: Origin,
    /// `None` if the record was dropped or skipped.
    pub(super) delivery: Option<Delivery>,
}

enum Origin {
    Record {
        partition: Map,
        offset: Map,
    },
    /// An offset of the worker's, which the task does not learn of.
    Worker {
        partition: Map,
        offset: Map,
    },
    /// A record of a fetched batch, with its offset there.
    Batch(Arc<BatchOrigin>, i64),
}

struct BatchOrigin {
    partition: Map,
    fetched_from: TopicPartition,
}

impl InFlight {
    /// Returns the record's offset if it is of this batch.
    fn offset_in(&self, batch: &Arc<BatchOrigin>) -> Option<i64> {
        match &self.origin {
            Origin::Batch(own, offset) if Arc::ptr_eq(own, batch) => Some(*offset),
            _ => None,
        }
    }
}

/// The topic that was created and noted last.
type PreparedTopic = Option<Arc<str>>;

impl SourceWriter {
    /// Sends the records of one poll, and queues them in `in_flight`. A record may also have only an offset to
    /// store, or stand for a whole batch that was fetched from another Kafka topic.
    pub(super) async fn send(
        &mut self,
        run: &Run,
        records: Vec<SourceRecord>,
    ) -> Result<(), Error> {
        let mut prepared = None;
        let mut before = self.in_flight.len();
        // A task can declare headers for all its records. They are encoded once here, unless a transform or the
        // header converter could make their bytes depend on the record.
        let common = self.pipeline.encode_common(self.common_headers.all());
        let common = common.as_ref().map(RawRecord::headers);

        for record in records {
            let is_offset_only = record.is_offset_only();
            let SourceRecord {
                mut record,
                source_partition: partition,
                source_offset: offset,
                batch,
            } = record;
            // A row that its topic already has is not sent, but its offset is stored.
            let is_offered = SweepOrder::take_offer(&mut record);
            let is_known = !is_offset_only
                && !self.comparisons.is_empty()
                && Box::pin(self.comparisons.observe(&record, is_offered)).await;
            if is_offset_only || is_known {
                self.in_flight.push_back(InFlight {
                    origin: Origin::Record { partition, offset },
                    delivery: None,
                });
                // Such a record does not count as polled.
                before += 1;
            } else if let Some(batch) = batch {
                self.send_batch(run, batch.records(), &record, partition, &mut prepared)
                    .await?;
            } else {
                let mut headers = None;
                if self.common_headers.are_for(&record.topic) {
                    // The encoded headers can only stand alone. Otherwise the plain ones pass the pipeline with the
                    // record.
                    match common.as_deref() {
                        Some(encoded) if record.headers.is_empty() => headers = Some(encoded),
                        _ => record.headers.extend_from_slice(self.common_headers.all()),
                    }
                }

                let delivery = self
                    .send_record(run, record, headers, &mut prepared)
                    .await
                    .map_err(|stop| {
                        let [partition, offset] =
                            [&partition, &offset].map(|map| map_to_json(map.clone()));
                        stop.naming_record(format_args!(
                            "with the source offset {offset} of {partition}"
                        ))
                    })?;
                self.in_flight.push_back(InFlight {
                    origin: Origin::Record { partition, offset },
                    delivery,
                });
            }
        }

        run.counters
            .add(Counter::Polled, self.in_flight.len() - before);
        Ok(())
    }

    /// Stores an offset once the records before it are done.
    pub(super) fn add_offset(&mut self, partition: Map, offset: Map) {
        self.in_flight.push_back(InFlight {
            origin: Origin::Worker { partition, offset },
            delivery: None,
        });
    }

    /// Hands the task the records that are done, up to the first one that is not, and notes their offsets.
    pub(super) fn settle(
        &mut self,
        run: &Run,
        task: &mut dyn SourceTaskHandle,
        done: &mut LatestOffsets,
    ) -> Result<(), Error> {
        // The content of a sent record is not kept, so the task gets back only its source partition and offset.
        let mut record = SourceRecord::default();
        let mut copies = Vec::new();
        while let Some(oldest) = self.in_flight.front() {
            let metadata = match oldest.delivery.as_ref().map(Delivery::try_get) {
                // Nothing was sent for this entry, so it is done.
                None => None,
                // The broker has not answered yet.
                Some(None) => break,
                Some(Some(Ok(delivered))) => Some(metadata(delivered)),
                Some(Some(Err(error))) => {
                    self.refused(run, delivery_error(&error)).map(|()| None)?
                }
            };

            // The entry is removed only now, so no later call can pass a record that has failed the task.
            let Some(InFlight { origin, .. }) = self.in_flight.pop_front() else {
                break;
            };
            match origin {
                Origin::Record { partition, offset } => {
                    record.source_partition = partition;
                    record.source_offset = offset;
                    task.commit_record(&record, metadata);
                    done.note(
                        &record.source_partition,
                        std::mem::take(&mut record.source_offset),
                    );
                    run.counters
                        .add(Counter::Written, metadata.is_some().into());
                }
                Origin::Worker { partition, offset } => done.note(&partition, offset),
                Origin::Batch(batch, source_offset) => {
                    // The acknowledged records of a batch are reported in one call. A copy pairs a record's offset
                    // in the source topic with the place where it was written.
                    copies.clear();
                    copies.extend(metadata.map(|copy| Copied {
                        source_offset,
                        copy,
                    }));
                    while let Some(copy) = self.take_copy(&batch) {
                        copies.push(copy);
                    }
                    task.commit_copies(&batch.fetched_from, &copies);
                    // A dropped or skipped record has no copy, but its offset is done too.
                    done.note(
                        &batch.partition,
                        offset_map(
                            copies
                                .last()
                                .map_or(source_offset, |last| last.source_offset),
                        ),
                    );
                    run.counters.add(Counter::Written, copies.len());
                }
            }
        }
        Ok(())
    }

    /// Returns the offsets that hold once all records in flight are written.
    pub(super) fn offsets_in_flight(&self) -> Vec<SourceOffset> {
        let mut latest = LatestOffsets::default();
        let mut records = self.in_flight.iter().peekable();
        while let Some(record) = records.next() {
            match &record.origin {
                Origin::Record { partition, offset } | Origin::Worker { partition, offset } => {
                    latest.note(partition, offset.clone())
                }
                Origin::Batch(batch, _)
                    if records
                        .peek()
                        .is_some_and(|next| next.offset_in(batch).is_some()) => {}
                Origin::Batch(batch, offset) => latest.note(&batch.partition, offset_map(*offset)),
            }
        }
        latest.list()
    }

    /// Takes the oldest record if it is of this batch and acknowledged.
    fn take_copy(&mut self, batch: &Arc<BatchOrigin>) -> Option<Copied> {
        let oldest = self.in_flight.front()?;
        let source_offset = oldest.offset_in(batch)?;
        let copy = metadata(oldest.delivery.as_ref()?.try_get()?.ok()?);
        self.in_flight.pop_front();
        Some(Copied {
            source_offset,
            copy,
        })
    }

    /// Sends the records of a fetched batch to the topic and partition of `place`. `partition` is the source
    /// partition under which their offsets are stored.
    async fn send_batch(
        &mut self,
        run: &Run,
        records: &Records,
        place: &Record,
        partition: Map,
        prepared: &mut PreparedTopic,
    ) -> Result<(), Error> {
        let batch = Arc::new(BatchOrigin {
            partition,
            fetched_from: records.partition().clone(),
        });

        // Without transforms and with `ByteArrayConverter`, a record bypasses the pipeline. The header converter
        // matters only for a record that has headers.
        let keeps_content = self.pipeline.keeps_bytes(/* has_headers */ false);
        let keeps_headers = self.pipeline.keeps_bytes(/* has_headers */ true);

        if keeps_content {
            self.prepare(run, &place.topic, prepared).await?;
        }

        let mut headers = Vec::new();
        for read in records {
            let read = read.or_else(|error| {
                Err(error).context(format!("A record of {} is damaged", batch.fetched_from))
            })?;
            let delivery = if keeps_headers || (keeps_content && read.headers.is_empty()) {
                headers.clear();
                headers.extend(read.headers);
                let topic = &*place.topic;
                let partition = place.partition;
                let key = read.key;
                let value = read.value;
                let timestamp_ms = (read.timestamp >= 0).then_some(read.timestamp);
                let record = ProducerRecord {
                    topic,
                    partition,
                    timestamp_ms,
                    key,
                    value,
                    headers: &headers,
                };
                // `send` yields now and then, which would let the batch leave in small pieces.
                match self.producer.try_send(&record) {
                    Ok(Some(delivery)) => Some(delivery),
                    // The slow path waits for room or for metadata, and handles errors.
                    _ => self.produce(run, record).await?,
                }
            } else {
                self.send_record(run, unpack(place, &read), None, prepared)
                    .await
                    .map_err(|stop| {
                        let offset = read.offset;
                        let from = &batch.fetched_from;
                        stop.naming_record(format_args!(
                            "with the source offset {offset} of {from}"
                        ))
                    })?
            };
            self.in_flight.push_back(InFlight {
                origin: Origin::Batch(Arc::clone(&batch), read.offset),
                delivery,
            });
        }
        Ok(())
    }

    /// Transforms, converts and sends one record. Returns `None` if it is dropped or skipped. `headers` are the
    /// encoded common headers, for a record without its own.
    async fn send_record(
        &mut self,
        run: &Run,
        record: Record,
        headers: Option<&[Header<'_>]>,
        prepared: &mut PreparedTopic,
    ) -> Result<Option<Delivery>, Stop> {
        // The pipeline consumes the record, so it is cloned if a retry or the error log could need it.
        let original = self
            .tolerance
            .needs_original()
            .then(|| Box::new(record.clone()));
        let encoded = match self.pipeline.encode(record).await {
            Ok(encoded) => encoded,
            Err(failure) => self.recover(failure, original).await?,
        };

        let Some(EncodedRecord {
            topic,
            partition,
            raw,
        }) = encoded
        else {
            return Ok(None);
        };

        self.prepare(run, &topic, prepared).await?;
        let own = raw.headers();
        let record = ProducerRecord {
            partition,
            ..raw.to_topic(&topic, headers.unwrap_or(&own))
        };
        Ok(self.produce(run, record).await?)
    }

    async fn produce(
        &self,
        run: &Run,
        record: ProducerRecord<'_>,
    ) -> Result<Option<Delivery>, Error> {
        let topic = record.topic;
        let key = record.key;
        match self.producer.send(record).await {
            Ok(delivery) => Ok(Some(delivery)),
            Err(error) => self
                .refused(run, send_error(error, topic, key))
                .map(|()| None),
        }
    }

    /// Checks that `klamm.topics` allows the topic, creates it as `topic.creation.*` says, and tracks it as used.
    async fn prepare(
        &mut self,
        run: &Run,
        topic: &Arc<str>,
        prepared: &mut PreparedTopic,
    ) -> Result<(), Error> {
        if prepared
            .as_ref()
            .is_some_and(|known| Arc::ptr_eq(known, topic) || known == topic)
        {
            return Ok(());
        }

        self.pipeline.scope.require(topic)?;
        if let Some(topics) = &mut self.topics {
            topics.ensure(topic).await?;
        }
        run.note_topic(prepared.insert(Arc::clone(topic))).await;
        Ok(())
    }

    async fn recover(
        &self,
        failure: Failure,
        original: Option<Box<Record>>,
    ) -> Result<Option<EncodedRecord>, Stop> {
        let retried = match original.as_deref() {
            Some(record) => {
                self.tolerance
                    .retry(failure, || self.pipeline.encode(record.clone()))
                    .await
            }
            None => Err(failure),
        };
        retried.or_else(|failure| self.tolerance.skip(failure, &original).map(|()| None))
    }

    /// Returns `Ok` if the task may go on without a record that the producer could not write.
    fn refused(&self, run: &Run, error: Error) -> Result<(), Error> {
        // A refusal ends a transaction, and an outage is not the record's fault.
        if !self.tolerance.tolerates || run.herder.is_exactly_once() || error.is_retriable() {
            return Err(
                Error::new("Unrecoverable exception from producer send callback").caused_by(error),
            );
        }

        let class = "org.apache.kafka.connect.runtime.WorkerSourceTask".to_owned();
        let failure = Failure {
            stage: "KAFKA_PRODUCE",
            class,
            error,
            is_of_record: true,
        };
        self.tolerance
            .skip(failure, &"a produced record")
            .map_err(Stop::into_error)
    }
}

fn metadata(
    Delivered {
        partition,
        offset,
        timestamp_ms,
    }: Delivered,
) -> RecordMetadata {
    RecordMetadata {
        partition,
        offset,
        timestamp_ms,
    }
}

fn offset_map(offset: i64) -> Map {
    Map::from([("offset", offset.into())])
}

fn send_error(error: SendError, topic: &str, key: Option<&[u8]>) -> Error {
    match &error {
        SendError::UnknownTopic {
            topic,
            code: code @ ErrorCode::INVALID_TOPIC_EXCEPTION,
        } => broker_error(*code, format!("Invalid topics: [{topic}]")),
        // The record is not at fault, and `errors.tolerance=all` would skip all records of the topic.
        SendError::UnknownTopic {
            code: ErrorCode::POLICY_VIOLATION,
            ..
        } => Error::retriable(format!(
            "topic {topic} does not exist, and a topic rule prevents its creation; klamm topic create shows why"
        )),
        SendError::UnknownTopic { code, .. } => broker_error(*code, error.to_string()),
        SendError::TooLarge { .. } => broker_error(
            ErrorCode::MESSAGE_TOO_LARGE,
            format!(
                "{error} (topic {topic}{}). Raise producer.override.max.request.size, and the topic's \
                 max.message.bytes",
                shown_key(key)
            ),
        ),
        SendError::NoSuchPartition { .. } => Error::data(error.to_string()),
        _ => Error::retriable(error.to_string()),
    }
}

/// Returns the end of a key that is text. JSON has its schema first, and its values last.
fn shown_key(key: Option<&[u8]>) -> String {
    let text = key.and_then(|key| str::from_utf8(key).ok());
    let Some(text) = text.filter(|text| !text.contains(char::is_control)) else {
        return String::new();
    };
    match text.floor_char_boundary(text.len().saturating_sub(KEY_SHOWN_BYTES_MAX)) {
        0 => format!(", key {text}"),
        start => format!(", key ...{}", &text[start..]),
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
            self.earlier
                .insert(partition.to_string(), (partition, map_to_json(offset)));
        }
    }
}
