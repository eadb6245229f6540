//! Turns the last events of lost rows into what a real delete sends: a delete event and a tombstone.
//!
//! Both are needed, since some sinks and transforms skip tombstones, and compaction does not remove
//! a key for an event. They go to the partition that has the key, which the key's hash no longer
//! names if partitions were added.
//!
//! A lost row has an event in the topic, but a new snapshot of its table no longer has it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use futures_util::future::try_join_all;
use klamm_client::{Consumer, Producer, ProducerRecord};
use tokio::time::Instant;

use super::reading::Reading;
use crate::data::Value;
use crate::limits::{SWEEP_BATCH_BYTES, SWEEP_BATCH_RECORDS};
use crate::runner::pipeline::Pipeline;
use crate::unstable::SweepOrder;
use crate::{Context, Error};

/// A batch ends after this time, so that the task obeys a pause or a stop.
const BATCH_TIME: Duration = Duration::from_secs(1);
/// Each time of an event and of its `source` block, with its unit in nanoseconds.
const TIMES: [(&str, i64); 3] = [("ts_ms", 1_000_000), ("ts_us", 1000), ("ts_ns", 1)];

/// A record's partition and offset.
pub(super) type RecordPosition = (i32, i64);

pub(super) struct Deletes {
    reading: Reading,
    /// The position of each lost row's last event. It is removed when `next` has made its delete.
    pub(super) places: BTreeSet<RecordPosition>,
    /// Whether the reading has passed all `places`. Any that remain are no longer in the topic.
    pub(super) is_read: bool,
}

pub(super) struct Delete {
    partition: i32,
    key: Option<Vec<u8>>,
    event: Option<Vec<u8>>,
}

impl Deletes {
    pub(super) fn start(
        consumer: Consumer,
        topic: &str,
        places: BTreeSet<RecordPosition>,
    ) -> Result<Self, Error> {
        let mut ranges: BTreeMap<i32, Range<i64>> = BTreeMap::new();
        for (partition, offset) in &places {
            ranges.entry(*partition).or_insert(*offset..*offset).end = offset + 1;
        }
        Ok(Self {
            reading: Reading::start(consumer, topic, ranges)?,
            places,
            is_read: false,
        })
    }

    /// Returns the next batch, which may be empty.
    pub(super) async fn next(
        &mut self,
        pipeline: &Pipeline,
        order: &SweepOrder,
    ) -> Result<Vec<Delete>, Error> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        let began = Instant::now();
        while batch.len() < SWEEP_BATCH_RECORDS
            && bytes < SWEEP_BATCH_BYTES
            && began.elapsed() < BATCH_TIME
        {
            let Some((records, _range_end)) = self.reading.next().await? else {
                self.is_read = true;
                break;
            };

            let partition = records.partition().partition;
            for record in &records {
                // The thread may serve the worker's heartbeats too, and one fetch has many records.
                tokio::task::consume_budget().await;

                let record = record.context("the topic has a damaged record")?;
                // Whole ranges are read, so the records between and after the wanted ones come too.
                if !self.places.remove(&(partition, record.offset)) {
                    continue;
                }

                let mut event = pipeline
                    .decode_value(&order.topic, &record)
                    .await
                    .map_err(|failure| failure.error)?;
                // The source decides whether the delete repeats the row, which may predate the masking of a column.
                make_delete(&mut event.value, order.shows_rows)?;
                let event = pipeline
                    .encode_value(&order.topic, &event)
                    .await
                    .map_err(|failure| failure.error)?;
                bytes += event.as_ref().map_or(0, Vec::len);
                batch.push(Delete {
                    partition,
                    key: record.key.map(<[u8]>::to_vec),
                    event,
                });
            }
        }
        Ok(batch)
    }
}

/// Writes each delete's event and then its tombstone, and waits until all are acknowledged.
pub(super) async fn write(
    producer: &Producer,
    has_transactions: bool,
    topic: &str,
    batch: &[Delete],
) -> Result<(), Error> {
    if has_transactions {
        producer
            .begin_transaction()
            .context("cannot begin a transaction")?;
    }

    let mut deliveries = Vec::with_capacity(2 * batch.len());
    for Delete {
        partition,
        key,
        event,
    } in batch
    {
        for value in [event.as_deref(), None] {
            let partition = Some(*partition);
            let key = key.as_deref();
            let record = ProducerRecord {
                partition,
                key,
                value,
                ..ProducerRecord::new(topic)
            };
            deliveries.push(
                producer
                    .send(record)
                    .await
                    .context("a record cannot be sent")?,
            );
        }
    }

    try_join_all(deliveries)
        .await
        .context("a record was refused")?;
    if has_transactions {
        producer
            .commit_transaction()
            .await
            .context("the transaction was not committed")?;
    }
    Ok(())
}

/// The event keeps its position in the log, since the row's loss has none. Its times become the present.
fn make_delete(event: &mut Value, shows_row: bool) -> Result<(), Error> {
    let field = |name: &str| event.field(name).cloned().unwrap_or(Value::Null);
    let before = if shows_row {
        field("after")
    } else {
        Value::Null
    };
    let mut source = field("source");

    let now_ns = jiff::Timestamp::now().as_nanosecond() as i64;
    for (name, unit_ns) in TIMES {
        replace(&mut source, name, Value::Int64(now_ns / unit_ns))?;
        replace(event, name, Value::Int64(now_ns / unit_ns))?;
    }

    for name in ["after", "transaction", "updateDescription"] {
        replace(event, name, Value::Null)?;
    }
    replace(event, "before", before)?;
    replace(event, "source", source)?;
    replace(event, "op", "d".into())
}

/// Sets a field if the value has it.
fn replace(value: &mut Value, name: &str, new: Value) -> Result<(), Error> {
    match value {
        Value::Struct(fields) if fields.get(name).is_some() => fields.put(name, new)?,
        Value::Map(fields) if fields.get(name).is_some() => drop(fields.insert(name, new)),
        _ => {}
    }
    Ok(())
}
