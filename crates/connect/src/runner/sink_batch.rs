//! Consumed records that a sink task has not accepted yet.
//!
//! They are kept as bytes and decoded again for a retry, so the usual case copies nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_client::{Records, TopicPartition};
use klamm_records::TimestampType;

use super::Tolerance;
use super::dead_letters::Letter;
use super::pipeline::{Failure, Pipeline};
use crate::limits::{COMPRESSED_RECORD_BYTES_MIN, PUT_BYTES};
use crate::unstable::RawRecord;
use crate::{Error, Offsets, Record, SinkRecord};

pub(super) struct SinkBatch {
    pipeline: Pipeline,
    tolerance: Arc<Tolerance>,
    pending: Vec<Records>,
    bytes: usize,
    /// Records that must not go to the dead-letter queue a second time.
    skipped: BTreeSet<(TopicPartition, i64)>,
}

impl SinkBatch {
    pub(super) fn new(pipeline: Pipeline, tolerance: Arc<Tolerance>) -> Self {
        Self {
            pipeline,
            tolerance,
            pending: Vec::new(),
            bytes: 0,
            skipped: BTreeSet::new(),
        }
    }

    pub(super) fn push(&mut self, records: Records) {
        // A well compressed batch is far larger than it seems.
        let count = usize::try_from(records.header().count).unwrap_or(0);
        let is_compressed = records.header().attributes.compression_id() != 0;
        let least = if is_compressed {
            count.saturating_mul(COMPRESSED_RECORD_BYTES_MIN)
        } else {
            0
        };
        self.bytes += records.size().max(least);
        self.pending.push(records);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= PUT_BYTES
    }

    pub(super) fn forget(&mut self, partition: &TopicPartition) {
        self.pending
            .retain(|records| records.partition() != partition);
    }

    /// Empties the batch, and returns the offsets after its records.
    pub(super) fn accepted(&mut self) -> Offsets {
        self.bytes = 0;
        self.skipped.clear();
        self.pending
            .drain(..)
            .map(|records| (records.partition().clone(), records.next_offset()))
            .collect()
    }

    /// Returns the records for `put`, and how many were read. The others are dropped or safe in the
    /// dead-letter queue.
    pub(super) async fn decode(&mut self) -> Result<(Vec<SinkRecord>, usize), Error> {
        // The sizes bound the room, since a damaged batch may claim any count.
        let room = |records: &Records| records.size().min(records.header().count as usize);
        let mut decoded = Vec::with_capacity(self.pending.iter().map(room).sum());
        let mut count = 0;
        for records in &self.pending {
            let from = records.partition();
            let is_log_append_time =
                records.header().attributes.timestamp_type() == TimestampType::LogAppendTime;
            for read in records {
                let read = read.map_err(|error| {
                    Error::new(format!("{from} holds a damaged record: {error}"))
                })?;
                count += 1;
                // The thread may serve the worker's heartbeats too.
                tokio::task::consume_budget().await;

                // The shortcut needs no future. It gives up on headers, on transforms, and on a converter that has
                // to wait or fails.
                let record = match self.pipeline.decode_at_once(from, &read) {
                    Some(record) => record,
                    None => {
                        let record = match self.pipeline.decode(from, &read).await {
                            Ok(record) => record,
                            Err(_) if self.skipped.contains(&(from.clone(), read.offset)) => None,
                            Err(failure) => {
                                let recovered = self.recover(failure, from, &read).await?;
                                if recovered.is_none() {
                                    self.skipped.insert((from.clone(), read.offset));
                                }
                                recovered
                            }
                        };
                        // A transform has dropped the record, or `errors.tolerance` has skipped it.
                        let Some(record) = record else { continue };
                        record
                    }
                };

                // The task may report the record as bad later, and a dead letter needs the original bytes.
                let raw = self
                    .tolerance
                    .has_reporter()
                    .then(|| Arc::new(RawRecord::copy_of(&read)));
                let record =
                    SinkRecord::consumed(record, from, read.offset, is_log_append_time, raw);
                decoded.push(record.in_leader_epoch(records.header().partition_leader_epoch));
            }
        }

        // The dead letters must be acknowledged before the offsets of their records can be committed.
        self.tolerance.flush().await?;
        Ok((decoded, count))
    }

    /// Retries a record as the `errors.*` settings allow, and then skips it or fails. `None` if it is left out.
    async fn recover(
        &self,
        failure: Failure,
        from: &TopicPartition,
        read: &klamm_client::Record<'_>,
    ) -> Result<Option<Record>, Error> {
        match self
            .tolerance
            .retry(failure, || self.pipeline.decode(from, read))
            .await
        {
            Ok(record) => Ok(record),
            Err(failure) => {
                let letter = Letter {
                    topic: &from.topic,
                    partition: from.partition,
                    offset: read.offset,
                    raw: &RawRecord::copy_of(read),
                };
                self.tolerance
                    .skip_consumed(failure, letter)
                    .await
                    .map(|()| None)
            }
        }
    }
}
